//! Generates small random register and set histories. We simulate a store that may be buggy, and
//! then corrupt the result, e.g. by changing the value that a read returned. This gives us a mix of
//! legal and illegal histories to test the checkers with.

use rand::RngExt;

use super::{complete, invoked, key, stamp};
use crate::operation::{Consistency, Key, NodeId, Op, Outcome, Reason, Reply, Value};
use crate::seed::Stream;
use crate::{History, Micros, Operation, Origin, Timestamp};

/// The kind of operations in a random history.
#[derive(Clone, Copy)]
pub enum Model {
    Registers {
        keys: usize,
    },
    /// Values repeat, keys are deleted, and a refused compare-and-set may not report what it saw.
    Repeats {
        keys: usize,
    },
    /// Like `Repeats`, but with unique values.
    Residue {
        keys: usize,
    },
    Set,
}

/// Simulates a store that may have occasional bugs, and then randomly moves some events and alters
/// some responses. Every operation has its own client.
pub fn random(random: &mut Stream, model: Model) -> History {
    let count = random.random_range(3..=10);
    let mut store = Store::new(random.random_range(0..3) == 0, random.random_range(3..10));
    let mut pending: Vec<PendingCall> = Vec::new();
    let mut operations: Vec<Operation> = Vec::new();
    let mut seq = 0;
    let width = random.random_range(2..=4);
    while operations.len() < count || pending.iter().any(|call| !call.done) {
        let open: Vec<usize> = (0..pending.len()).filter(|i| !pending[*i].done).collect();
        let may_open = operations.len() < count && open.len() < width;
        if may_open && (open.is_empty() || random.random_range(0..3) == 0) {
            let op = store.operation(random, model);
            let unknown = !op.is_read() && random.random_range(0..6) == 0;
            let client = operations.len() as u32;
            pending.push(PendingCall { reply: None, done: false, unknown });
            let node = Some(NodeId(1 + (client % 3) as u16));
            operations.push(Operation { node, ..invoked(client, op, stamp(seq)) });
            seq += 1;
            continue;
        }
        let index = open[random.random_range(0..open.len())];
        let call = &mut pending[index];
        match call.reply.take() {
            // An operation with an unknown outcome may never take effect.
            None if call.unknown && random.random_range(0..2) == 0 => call.done = true,
            None => call.reply = Some(store.answer(random, &operations[index].op)),
            Some(reply) => {
                call.done = true;
                if !call.unknown {
                    operations[index].completed = Some(stamp(seq));
                    operations[index].outcome = Outcome::Ok(reply);
                    seq += 1;
                }
            }
        }
    }
    let workload = match model {
        Model::Registers { .. } | Model::Repeats { .. } | Model::Residue { .. } => "register",
        Model::Set => "set",
    };
    if random.random_range(0..2) == 0 {
        append_final_reads(random, &mut store, &mut operations, seq, model);
    }
    // Histories with deletes or repeated values tolerate more edits.
    let is_silent = matches!(model, Model::Repeats { .. } | Model::Residue { .. });
    let edits = if is_silent { 5 } else { 4 };
    for _ in 0..random.random_range(0..edits) {
        match random.random_range(0..2) {
            0 => move_event(random, &mut operations),
            _ => alter_answer(random, &mut operations, &store),
        }
    }
    if is_silent {
        silence_refusals(random, &mut operations);
    }
    complete(workload, operations)
}

/// Removes the observed value from some refused compare-and-sets.
fn silence_refusals(random: &mut Stream, operations: &mut [Operation]) {
    for operation in operations {
        let refused = matches!(operation.reply(), Some(Reply::Compared { swapped: false, .. }));
        if refused && random.random_range(0..2) == 0 {
            operation.outcome = Outcome::Fail(Reason::new(Reason::MISMATCH));
        }
    }
}

/// The register keys.
const REGISTERS: [&str; 2] = ["r0", "r1"];

/// The set elements' keys, indexed by value.
const ELEMENTS: [&str; 11] = [
    "s/000", "s/001", "s/002", "s/003", "s/004", "s/005", "s/006", "s/007", "s/008", "s/009",
    "s/010",
];

struct PendingCall {
    reply: Option<Reply>,
    done: bool,
    unknown: bool,
}

/// A key-value store that, if `broken`, sometimes loses a write or responds from an older state.
struct Store {
    states: Vec<Vec<(Key, Value)>>,
    written: Vec<Value>,
    broken: bool,
    /// Sets the operation mix. A draw from `0..10` is a read below 3, a write below this value, and
    /// otherwise a compare-and-set.
    writes: u32,
}

impl Store {
    fn new(broken: bool, writes: u32) -> Self {
        Store { states: vec![Vec::new()], written: Vec::new(), broken, writes }
    }

    #[inline]
    fn operation(&mut self, random: &mut Stream, model: Model) -> Op {
        let value = match model {
            Model::Repeats { .. } => Value(random.random_range(1..=3)),
            Model::Registers { .. } | Model::Residue { .. } | Model::Set => {
                Value(self.written.len() as i64 + 1)
            }
        };
        let consistency = Consistency::Linearizable;
        let op = match model {
            Model::Set if random.random_range(0..10) < 4 => {
                Op::List { prefix: key("s/"), consistency }
            }
            Model::Set => Op::Write { key: key(ELEMENTS[value.0 as usize]), value },
            Model::Repeats { keys } | Model::Residue { keys }
                if random.random_range(0..10) == 0 =>
            {
                Op::Delete { key: key(REGISTERS[random.random_range(0..keys)]) }
            }
            Model::Registers { keys } | Model::Repeats { keys } | Model::Residue { keys } => {
                let key = key(REGISTERS[random.random_range(0..keys)]);
                let expect = match random.random_range(0..8) {
                    0 => self.any_value(random),
                    _ => self.state().iter().find(|entry| entry.0 == key).map(|entry| entry.1),
                };
                match random.random_range(0..10) {
                    0..3 => Op::Read { key, consistency },
                    draw if draw < self.writes => Op::Write { key, value },
                    _ => Op::CompareAndSet { key, expect, value },
                }
            }
        };
        if !op.is_read() {
            self.written.push(value);
        }
        op
    }

    fn state(&self) -> &Vec<(Key, Value)> {
        self.states.last().unwrap()
    }

    /// Usually returns a value that was written, but sometimes `None` or a value that never was.
    fn any_value(&self, random: &mut Stream) -> Option<Value> {
        match random.random_range(0..12) {
            0 => Some(Value(99)),
            1 => None,
            _ if self.written.is_empty() => None,
            _ => Some(self.written[random.random_range(0..self.written.len())]),
        }
    }

    fn answer(&mut self, random: &mut Stream, op: &Op) -> Reply {
        let is_bug = self.broken && random.random_range(0..5) == 0;
        let mut state = self.state().clone();
        if is_bug {
            state = self.states[random.random_range(0..self.states.len())].clone();
        }
        let held = state.iter().find(|entry| entry.0 == *op.key()).map(|entry| entry.1);
        let mut put = |value: Value| {
            state.retain(|entry| entry.0 != *op.key());
            state.push((op.key().clone(), value));
            state.sort();
        };
        let reply = match op {
            Op::Read { .. } => return Reply::Read(held),
            Op::List { .. } => return Reply::Listed(state.iter().map(|entry| entry.1).collect()),
            Op::Write { value, .. } => {
                put(*value);
                Reply::Written
            }
            Op::CompareAndSet { expect, value, .. } => {
                if held == *expect {
                    put(*value);
                }
                Reply::Compared { swapped: held == *expect, observed: held }
            }
            Op::Delete { key } => {
                state.retain(|entry| entry.0 != *key);
                Reply::Deleted
            }
            other => panic!("no random history does \"{other}\""),
        };
        if !(is_bug && random.random_range(0..2) == 0) {
            self.states.push(state);
        }
        reply
    }
}

fn append_final_reads(
    random: &mut Stream,
    store: &mut Store,
    operations: &mut Vec<Operation>,
    mut seq: u64,
    model: Model,
) {
    let consistency = Consistency::Linearizable;
    let ops = match model {
        Model::Set => vec![Op::List { prefix: key("s/"), consistency }],
        Model::Registers { keys } | Model::Repeats { keys } | Model::Residue { keys } => {
            REGISTERS[..keys].iter().map(|name| Op::Read { key: key(name), consistency }).collect()
        }
    };
    for op in ops {
        let outcome = Outcome::Ok(store.answer(random, &op));
        let read = invoked(operations.len() as u32, op, stamp(seq));
        let completed = Some(stamp(seq + 1));
        operations.push(Operation {
            node: None,
            origin: Origin::Final,
            completed,
            outcome,
            ..read
        });
        seq += 2;
    }
}

/// Moves one event to another position, and renumbers all events.
fn move_event(random: &mut Stream, operations: &mut [Operation]) {
    let mut events: Vec<(usize, bool)> = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        events.push((index, false));
        events.extend(operation.completed.map(|_| (index, true)));
    }
    events.sort_by_key(|(index, is_end)| {
        let operation = &operations[*index];
        if *is_end { operation.completed.unwrap().seq } else { operation.invoked.seq }
    });
    let from = random.random_range(0..events.len());
    let event = events.remove(from);
    let partner = events.iter().position(|other| other.0 == event.0);
    let (low, high) = match (event.1, partner) {
        (true, Some(partner)) => (partner + 1, events.len()),
        (false, Some(partner)) => (0, partner),
        (_, None) => (0, events.len()),
    };
    events.insert(random.random_range(low..=high), event);
    for (seq, (index, is_end)) in events.into_iter().enumerate() {
        let stamp = stamp(seq as u64);
        if is_end {
            operations[index].completed = Some(stamp);
        } else {
            operations[index].invoked = stamp;
        }
    }
    operations.sort_by_key(|operation| operation.invoked.seq);
}

/// Alters one operation's outcome.
fn alter_answer(random: &mut Stream, operations: &mut [Operation], store: &Store) {
    let index = random.random_range(0..operations.len());
    let other = store.any_value(random);
    match &mut operations[index].outcome {
        Outcome::Ok(Reply::Read(seen)) => *seen = other,
        Outcome::Ok(Reply::Compared { swapped, observed }) => match random.random_range(0..3) {
            0 => *swapped = !*swapped,
            _ => *observed = other,
        },
        Outcome::Ok(Reply::Listed(values)) => match random.random_range(0..4) {
            0 if !values.is_empty() => {
                values.remove(random.random_range(0..values.len()));
            }
            1 if !values.is_empty() => values.push(values[values.len() - 1]),
            _ => {
                values.extend(other);
                values.sort();
            }
        },
        outcome @ Outcome::Ok(_) => {
            *outcome = match random.random_range(0..2) {
                0 => Outcome::Fail(Reason::new("refused")),
                _ => Outcome::Info(Reason::new("timeout")),
            };
        }
        _ => {}
    }
}

/// Moves one operation's invocation or completion to an unused position.
pub fn move_end(random: &mut Stream, operations: &mut [Operation], index: usize) {
    // Double all sequence numbers, which frees the odd ones.
    let spread = |stamp: &mut Timestamp| stamp.seq = 2 * stamp.seq + 2;
    for operation in operations.iter_mut() {
        spread(&mut operation.invoked);
        operation.completed.as_mut().map(spread);
    }
    let last =
        operations.iter().filter_map(|operation| operation.completed).map(|stamp| stamp.seq).max();
    let last = last.unwrap_or(1) + 2;
    let operation = &mut operations[index];
    let stamp = |seq: u64| Timestamp { seq: seq | 1, at: Micros(seq * 500) };
    match &mut operation.completed {
        Some(completed) if random.random_range(0..2) == 0 => {
            *completed = stamp(random.random_range(operation.invoked.seq + 1..=last));
        }
        completed => {
            let before = completed.map_or(last, |completed| completed.seq);
            operation.invoked = stamp(random.random_range(0..before));
        }
    }
}

/// Generates operations for three sequential clients; `next` supplies each request and outcome.
pub fn three_clients(
    stream: &mut Stream,
    mut next: impl FnMut(&mut Stream, u32) -> (Op, Outcome),
) -> Vec<Operation> {
    let count = stream.random_range(6..=16);
    let mut open: Vec<Option<usize>> = vec![None; 3];
    let mut operations: Vec<Operation> = Vec::new();
    let mut seq = 0;
    while operations.len() < count || open.iter().any(Option::is_some) {
        let client = stream.random_range(0..open.len());
        let stamp = stamp(seq);
        match open[client].take() {
            Some(index) => {
                let operation: &mut Operation = &mut operations[index];
                operation.completed = Some(stamp);
            }
            None if operations.len() < count => {
                let (op, outcome) = next(stream, client as u32);
                open[client] = Some(operations.len());
                operations.push(Operation { outcome, ..invoked(client as u32, op, stamp) });
            }
            None => continue,
        }
        seq += 1;
    }
    operations
}
