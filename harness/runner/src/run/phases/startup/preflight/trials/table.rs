//! The table of trials: for each kind of operation, what to send and what to expect.

use splitbrain_history::operation::{
    Capability, Condition, Consistency, Key, Op, OpKind, Step, Token, Transaction, Value,
};

use super::{Expect, Scratch, Usage};

// These values are distinctive, so a wrong JSON pointer is unlikely to find them in a revision,
// offset or count.
const FIRST: Value = Value(7_001);
const SECOND: Value = Value(7_002);

/// A placeholder for the last grant's token, which the runner fills in.
const GRANTED: Token = Token(0);

/// How long a watch stays open. Stores send past events with a short delay.
const WATCH_MS: u32 = 300;

/// An operation and its expected outcome.
pub(crate) type Probe = (Op, Expect);

type Script = fn(&Scratch<'_>) -> Vec<Probe>;

/// One row of [`TRIALS`].
pub(crate) struct Trial {
    /// The operations that the trial covers, for messages.
    pub name: &'static str,
    /// Whether a workload sends these operations.
    pub is_needed: fn(&Usage) -> bool,
    /// The probes for one attempt, in order.
    pub script: Script,
    /// Alternative probes to try if `script` gets an error from the store.
    pub fallback: Option<Script>,
}

impl Trial {
    const fn new(name: &'static str, is_needed: fn(&Usage) -> bool, script: Script) -> Trial {
        Trial { name, is_needed, script, fallback: None }
    }
}

/// All trials. Later trials rely on operations that earlier trials tested.
pub(crate) static TRIALS: &[Trial] = &[
    Trial::new("read and write", has_registers, register),
    Trial::new("compare-and-set", |usage| usage.has(OpKind::CompareAndSet), compare_and_set),
    Trial::new("delete", |usage| usage.has(OpKind::Delete), delete),
    Trial::new("list", |usage| usage.has(OpKind::List), list),
    Trial::new("increment", |usage| usage.has(OpKind::Increment), increment),
    Trial::new("add", |usage| usage.has(OpKind::Add), add),
    Trial::new("siblings", |usage| usage.has(OpKind::WriteSiblings), siblings),
    Trial::new("append", |usage| usage.has(OpKind::Append), append),
    Trial::new("batches", |usage| usage.needs(Capability::Batch), batch),
    Trial::new("transactions on lists", has_list_transactions, list_transaction),
    Trial::new("conditional transactions", has_conditional_transactions, conditional_transaction),
    Trial::new("queue", |usage| usage.has(OpKind::Enqueue), queue),
    Trial::new("lock", |usage| usage.has(OpKind::Acquire), lock),
    Trial::new("fencing tokens", |usage| usage.has(OpKind::WriteGuarded), fencing),
    Trial::new("watch", |usage| usage.has(OpKind::Watch), watch),
    Trial { fallback: Some(fixed_logs), ..Trial::new("log", |usage| usage.has(OpKind::Send), log) },
];

/// Returns whether the workload uses registers. Sets don't count, because they're only read as a
/// whole, which is all that a message queue can offer.
fn has_registers(usage: &Usage) -> bool {
    (usage.has(OpKind::Write) || usage.has(OpKind::CompareAndSet)) && !usage.has(OpKind::List)
}

fn has_list_transactions(usage: &Usage) -> bool {
    usage.needs(Capability::TransactionalAppend)
}

fn has_conditional_transactions(usage: &Usage) -> bool {
    usage.has(OpKind::Transaction) && usage.needs(Capability::Transaction)
}

fn register(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [key, absent] = ['a', 'b'].map(|label| scratch.key(label, OpKind::Write));

    // The second write exposes a request template that's missing `{key}`. We never read it back, so
    // attempts can share its key.
    let mut probes = vec![write(&key, FIRST), write(&Key::new("preflight"), SECOND)];
    probes.extend(at_each_level(scratch, read, &key, Expect::Value(FIRST)));
    probes.push((read(absent, Consistency::Linearizable), Expect::Absent));
    probes
}

fn compare_and_set(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [key, absent] = ['a', 'b'].map(|label| scratch.key(label, OpKind::CompareAndSet));
    let swap = |key: &Key, expect| Op::CompareAndSet { key: key.clone(), expect, value: SECOND };

    vec![
        write(&key, FIRST),
        holds(&key, FIRST),
        (swap(&key, Some(Value(1))), Expect::Mismatch(FIRST)),
        (swap(&key, Some(FIRST)), Expect::Success),
        holds(&key, SECOND),
        // A target doesn't have to support swapping an absent key.
        (swap(&absent, None), Expect::Valid),
    ]
}

fn delete(scratch: &Scratch<'_>) -> Vec<Probe> {
    let key = scratch.key('a', OpKind::Write);

    vec![
        write(&key, FIRST),
        holds(&key, FIRST),
        (Op::Delete { key: key.clone() }, Expect::Success),
        (read(key, Consistency::Linearizable), Expect::NoValue),
    ]
}

fn list(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [key, absent] = ['a', 'b'].map(|label| scratch.key(label, OpKind::Write));
    let list = |key, consistency| Op::List { prefix: prefix_of(&key), consistency };

    let mut probes = vec![write(&key, FIRST)];
    probes.extend(at_each_level(scratch, list, &key, Expect::Value(FIRST)));
    probes.push((list(absent, Consistency::Linearizable), Expect::Without(FIRST)));
    probes
}

fn increment(scratch: &Scratch<'_>) -> Vec<Probe> {
    counter(scratch, Op::Increment { key: scratch.key('a', OpKind::Increment), by: 1 })
}

fn add(scratch: &Scratch<'_>) -> Vec<Probe> {
    counter(scratch, Op::Add { key: scratch.key('a', OpKind::Add), by: 1 })
}

fn counter(scratch: &Scratch<'_>, update: Op) -> Vec<Probe> {
    let reads = at_each_level(scratch, read, update.key(), Expect::AnyValue);
    [vec![(update, Expect::Success)], reads].concat()
}

fn siblings(scratch: &Scratch<'_>) -> Vec<Probe> {
    let key = scratch.key('a', OpKind::WriteSiblings);
    let read = |key, consistency| Op::ReadSiblings { key, consistency };
    // The runner fills in the siblings from the last read.
    let write = |value| Op::WriteSiblings { key: key.clone(), value, seen: Box::default() };

    let mut probes = vec![
        (write(FIRST), Expect::Success),
        (read(key.clone(), Consistency::Linearizable), Expect::Value(FIRST)),
    ];
    if !scratch.usage.is_shipped {
        probes.push((read(key.clone(), Consistency::Linearizable), Expect::Context));
    }
    probes.push((write(SECOND), Expect::Success));
    probes.extend(at_each_level(scratch, read, &key, Expect::Value(SECOND)));
    probes
}

fn append(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [key, absent] = ['a', 'b'].map(|label| scratch.key(label, OpKind::Append));
    let mut append = Op::Append { key: key.clone(), value: FIRST };
    if let Some(request) = scratch.request() {
        append = Op::Once { request, op: Box::new(append) };
    }

    let mut probes = vec![(append, Expect::Success)];
    probes.extend(at_each_level(scratch, read_list, &key, Expect::Value(FIRST)));
    probes.push((read_list(absent, Consistency::Linearizable), Expect::Without(FIRST)));
    probes
}

fn batch(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [first, second, absent] =
        ['a', 'b', 'c'].map(|label| scratch.key(label, OpKind::Transaction));
    let steps = vec![Step::Write(first.clone(), FIRST), Step::Write(second.clone(), SECOND)];

    let mut probes = vec![(Op::transaction(steps), Expect::Success), holds(&first, FIRST)];
    probes.extend(at_each_level(scratch, read, &second, Expect::Value(SECOND)));
    probes.push((read(absent, Consistency::Linearizable), Expect::Absent));
    probes
}

fn list_transaction(scratch: &Scratch<'_>) -> Vec<Probe> {
    let key = scratch.key('a', OpKind::Transaction);

    let mut probes = vec![
        (Op::transaction(vec![Step::Append(key.clone(), FIRST)]), Expect::Success),
        (Op::transaction(vec![Step::ReadList(key.clone())]), Expect::Value(FIRST)),
    ];
    probes.extend(at_each_level(scratch, read_list, &key, Expect::Value(FIRST)));
    probes
}

fn conditional_transaction(scratch: &Scratch<'_>) -> Vec<Probe> {
    let keys = ['a', 'b'].map(|label| scratch.key(label, OpKind::Transaction));
    // A bank opens its accounts in this way.
    let create_all = Op::Transaction(Box::new(Transaction {
        conditions: keys.iter().map(|key| Condition(key.clone(), None)).collect(),
        then: keys.iter().map(|key| Step::Write(key.clone(), FIRST)).collect(),
        otherwise: Vec::new(),
    }));

    let [key, _] = keys;
    let mut probes = vec![
        (create_all, Expect::Success),
        (Op::transaction(vec![Step::Read(key.clone())]), Expect::Value(FIRST)),
        (write_if(&key, Some(Value(1)), SECOND), Expect::Unmet),
        (write_if(&key, Some(FIRST), SECOND), Expect::Success),
    ];
    probes.extend(at_each_level(scratch, read, &key, Expect::Value(SECOND)));
    probes
}

fn queue(scratch: &Scratch<'_>) -> Vec<Probe> {
    let queue = scratch.key('a', OpKind::Enqueue);
    let read = |queue, consistency| Op::ReadQueue { queue, consistency };
    let enqueue = Op::Enqueue { queue: queue.clone(), value: FIRST, at: 0 };

    let mut probes = vec![(enqueue, Expect::Success)];
    probes.extend(at_each_level(scratch, read, &queue, Expect::Value(FIRST)));
    probes.push((Op::Dequeue { queue, at: 0 }, Expect::Value(FIRST)));
    probes
}

fn lock(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [lock, contended] = ['a', 'b'].map(|label| scratch.key(label, OpKind::Acquire));
    let holder = scratch.holder(0);

    let mut probes = vec![(acquire(scratch, &lock, 0), Expect::Success)];
    if scratch.usage.has(OpKind::Renew) {
        probes.push((Op::Renew { lock: lock.clone(), holder, token: GRANTED }, Expect::Success));
    }
    probes.extend([
        (Op::Release { lock, holder, token: GRANTED }, Expect::Success),
        (acquire(scratch, &contended, 0), Expect::Success),
        (acquire(scratch, &contended, 1), Expect::Valid),
    ]);
    probes
}

fn fencing(scratch: &Scratch<'_>) -> Vec<Probe> {
    let lock = scratch.key('a', OpKind::Acquire);
    let resource = scratch.key('b', OpKind::ReadGuarded);
    let read = |resource, consistency| Op::ReadGuarded { resource, consistency };
    let write = Op::WriteGuarded { resource: resource.clone(), value: FIRST, token: GRANTED };

    let mut probes = vec![(acquire(scratch, &lock, 0), Expect::Success), (write, Expect::Success)];
    probes.extend(at_each_level(scratch, read, &resource, Expect::Value(FIRST)));
    probes
}

fn watch(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [key, absent] = ['a', 'b'].map(|label| scratch.key(label, OpKind::Write));
    let watch = |key| Op::Watch { prefix: prefix_of(key), from: 1, wait_ms: WATCH_MS };

    vec![
        write(&key, FIRST),
        (watch(&key), Expect::Event(key.clone(), FIRST)),
        (watch(&absent), Expect::Valid),
    ]
}

fn log(scratch: &Scratch<'_>) -> Vec<Probe> {
    let [log, empty] = ['a', 'b'].map(|label| scratch.key(label, OpKind::Send));

    vec![
        (Op::Send { log: log.clone(), value: FIRST }, Expect::Success),
        (Op::Poll { log, from: 0 }, Expect::Value(FIRST)),
        (Op::Poll { log: empty, from: 0 }, Expect::Without(FIRST)),
    ]
}

/// Detects a store that only has the workload's logs, such as one topic's partitions. We can't send
/// it any messages, because the workload would see them.
fn fixed_logs(scratch: &Scratch<'_>) -> Vec<Probe> {
    vec![
        (Op::Poll { log: scratch.usage.key(OpKind::Send), from: 0 }, Expect::Success),
        (Op::Poll { log: scratch.key('a', OpKind::Send), from: 0 }, Expect::Error),
    ]
}

fn write(key: &Key, value: Value) -> Probe {
    (Op::Write { key: key.clone(), value }, Expect::Success)
}

/// Returns a transaction that writes `value` if the key holds `expected`, and otherwise reads it.
fn write_if(key: &Key, expected: Option<Value>, value: Value) -> Op {
    Op::Transaction(Box::new(Transaction {
        conditions: vec![Condition(key.clone(), expected)],
        then: vec![Step::Write(key.clone(), value)],
        otherwise: vec![Step::Read(key.clone())],
    }))
}

fn holds(key: &Key, value: Value) -> Probe {
    (read(key.clone(), Consistency::Linearizable), Expect::Value(value))
}

fn read(key: Key, consistency: Consistency) -> Op {
    Op::Read { key, consistency }
}

fn read_list(key: Key, consistency: Consistency) -> Op {
    Op::ReadList { key, consistency }
}

fn acquire(scratch: &Scratch<'_>, lock: &Key, holder: u32) -> Op {
    let ttl_ms = scratch.usage.ttl_ms();
    Op::Acquire { lock: lock.clone(), holder: scratch.holder(holder), ttl_ms }
}

/// Returns a read of `key` for each consistency level that the run reads at.
fn at_each_level(
    scratch: &Scratch<'_>,
    read: impl Fn(Key, Consistency) -> Op,
    key: &Key,
    expect: Expect,
) -> Vec<Probe> {
    scratch.usage.levels().map(|level| (read(key.clone(), level), expect.clone())).collect()
}

/// Strips a key's trailing number, turning `s/007` into `s/`.
fn prefix_of(key: &Key) -> Key {
    Key::new(key.as_str().trim_end_matches(|c: char| c.is_ascii_digit()))
}
