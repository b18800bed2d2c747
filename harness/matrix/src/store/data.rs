//! A node's data, and how each operation reads or changes it.
//!
//! We keep every change to a key, ordered by time, and replay the changes to get the key's value.
//! For example, if n1 adds 2 to a counter while n2 adds 3, both nodes read 5 once they have
//! exchanged changes. To serve a stale read, we simply stop replaying at an earlier time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use splitbrain_history::operation::stream::Message;
use splitbrain_history::operation::{
    ClientId, Key, Op, Reply, Siblings, Step, StepReply, Token, Transaction, Value,
};

/// Microseconds on the wall clock, which all nodes share.
pub(super) type Time = u64;

/// A key's content: no value if the key is absent, one value for a register, and any number for a
/// list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Row {
    pub values: Vec<Value>,
    /// A lock's fencing token, or the highest token that a resource has seen.
    token: u64,
    /// A lock's holder, its time to live in milliseconds, and the time when the lease started.
    lease: Option<(ClientId, u32, Time)>,
}

/// A change to one key. All kinds except `Put` merge with concurrent changes from other nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Change {
    Put(Row),
    Add(i64),
    Append { value: Value, replaces: Vec<Value> },
}

impl Row {
    fn from_value(value: Option<Value>) -> Row {
        Row { values: value.into_iter().collect::<Vec<_>>(), ..Row::default() }
    }

    pub(super) fn value(&self) -> Option<Value> {
        self.values.first().copied()
    }

    /// Returns a lock's holder and its time to live in milliseconds, or `None` if the lock is free
    /// or its lease has expired by `now`.
    fn live_lease(&self, now: Time) -> Option<(ClientId, u32)> {
        let (holder, ttl_ms, began) = self.lease?;
        let expiry = began + u64::from(ttl_ms) * 1000;
        (now < expiry).then_some((holder, ttl_ms))
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Put(row) => *self = row.clone(),
            Change::Add(by) => self.values = vec![Value(self.value().map_or(0, |sum| sum.0) + by)],
            Change::Append { value, replaces } => {
                self.values.retain(|old| !replaces.contains(old));
                self.values.push(*value);
            }
        }
    }
}

/// Each key's changes, ordered by time and then by node.
pub(super) type Data = BTreeMap<Key, BTreeMap<(Time, usize), Change>>;

/// One operation in progress. It sees the data as of the time `at`, and its own changes.
pub(super) struct Execution<'a> {
    pub data: &'a Data,
    pub at: Time,
    /// Whether we replicate the changes themselves rather than the resulting rows.
    pub merges: bool,
    pub changes: BTreeMap<Key, Change>,
}

impl Execution<'_> {
    /// Executes any operation except a watch. Queue operations must already be encoded as
    /// transactions.
    pub(super) fn execute(&mut self, op: &Op) -> Reply {
        // A row is one key's content: no value if the key is absent, one value for a register, and
        // any number for a list or a log.
        let key = op.key();
        let row = self.row(key);

        match op {
            Op::Read { .. } | Op::ReadGuarded { .. } => Reply::Read(row.value()),
            Op::ReadList { .. } => Reply::Listed(row.values),
            Op::List { prefix, .. } => Reply::Listed(self.list(prefix)),
            Op::ReadSiblings { .. } => {
                // The context lists the values that were read, so that a later write can replace them.
                let context = serde_json::to_string(&row.values).expect("numbers are JSON");
                Reply::Siblings(Box::new(Siblings {
                    values: row.values.into_iter().collect(),
                    context,
                }))
            }
            Op::Poll { from, .. } => {
                let messages =
                    (0..).zip(row.values).map(|(offset, value)| Message { offset, value });
                Reply::Polled(messages.skip(*from as usize).collect())
            }
            Op::Acquire { .. } | Op::Renew { .. } | Op::Release { .. } => {
                self.execute_on_lock(op, row)
            }
            Op::Transaction(transaction) => self.transact(transaction),
            Op::Once { request, op } => {
                // A separate marker key records that we executed this request, so a retry changes
                // nothing. The reply is always the same, because workloads only send appends this
                // way.
                let marker = Key::new(format!("request-{request}"));
                if self.row(&marker).values.is_empty() {
                    self.change(&marker, Change::Add(1));
                    self.execute(op);
                }
                Reply::Appended
            }
            write => {
                let (change, reply) = effect_of(write, &row);
                if let Some(change) = change {
                    self.change(key, change);
                }
                reply
            }
        }
    }

    /// Acquires, renews or releases the lock whose state is `row`, at the time `self.at`. Each new lease
    /// gets the next fencing token, and only a request with that token can renew or release it.
    fn execute_on_lock(&mut self, op: &Op, mut row: Row) -> Reply {
        let lease = row.live_lease(self.at);
        let current_token = Token(row.token);

        let reply = match (op, lease) {
            (Op::Acquire { holder: asking, .. }, Some((holder, _))) if *asking != holder => {
                return Reply::Denied { holder, token: current_token };
            }
            (Op::Acquire { holder, ttl_ms, .. }, _) => {
                // A holder that acquires its lock again keeps its token.
                if lease.is_none() {
                    row.token += 1;
                }
                row.lease = Some((*holder, *ttl_ms, self.at));
                Reply::Granted { token: Token(row.token) }
            }
            (Op::Renew { token, .. }, Some((holder, ttl_ms))) if *token == current_token => {
                row.lease = Some((holder, ttl_ms, self.at));
                Reply::WasHeld(true)
            }
            (Op::Release { token, .. }, Some(_)) if *token == current_token => {
                row.lease = None;
                Reply::WasHeld(true)
            }
            _ => return Reply::WasHeld(false),
        };
        self.change(op.key(), Change::Put(row));
        reply
    }

    fn transact(&mut self, transaction: &Transaction) -> Reply {
        let succeeded = transaction
            .conditions
            .iter()
            .all(|expected| self.row(&expected.0).value() == expected.1);
        let results =
            transaction.side(succeeded).iter().map(|step| self.execute_step(step)).collect();
        Reply::Transacted { succeeded, results }
    }

    fn execute_step(&mut self, step: &Step) -> StepReply {
        let change = match step {
            Step::Read(key) => return StepReply::Read(self.row(key).value()),
            Step::ReadList(key) => return StepReply::Listed(self.row(key).values),
            Step::Write(_, value) => put(Some(*value)),
            Step::Delete(_) => put(None),
            Step::Increment(_, by) => Change::Add(*by),
            Step::Append(_, value) => append(*value),
        };
        self.change(step.key(), change);
        StepReply::Done
    }

    fn list(&self, prefix: &Key) -> Vec<Value> {
        let keys = self.data.keys().filter(|key| key.as_str().starts_with(prefix.as_str()));
        keys.flat_map(|key| self.row(key).values).collect()
    }

    /// Returns a key's content after applying its changes up to `at`, plus this execution's own
    /// changes.
    fn row(&self, key: &Key) -> Row {
        let stored = self.data.get(key).into_iter().flatten();
        let visible = stored.filter(|((time, _), _)| *time <= self.at).map(|(_, change)| change);

        let mut row = Row::default();
        for change in visible.chain(self.changes.get(key)) {
            row.apply(change);
        }
        row
    }

    /// Records a change. If changes don't merge, we record the resulting row instead.
    fn change(&mut self, key: &Key, change: Change) {
        let mut row = self.row(key);
        row.apply(&change);
        self.changes.insert(key.clone(), if self.merges { change } else { Change::Put(row) });
    }
}

/// Returns the change that a write makes to a key whose content is `row`, along with the reply. The
/// change is `None` if the write is refused.
fn effect_of(write: &Op, row: &Row) -> (Option<Change>, Reply) {
    match *write {
        Op::Write { value, .. } => (Some(put(Some(value))), Reply::Written),
        Op::Delete { .. } => (Some(put(None)), Reply::Deleted),
        Op::CompareAndSet { expect, value, .. } => {
            let swapped = row.value() == expect;
            (swapped.then(|| put(Some(value))), Reply::Compared { swapped, observed: row.value() })
        }
        // `Add` and `Increment` make the same change, but only `Increment` returns the new sum.
        Op::Add { by, .. } => (Some(Change::Add(by)), Reply::Written),
        Op::Increment { by, .. } => {
            let sum = row.value().map_or(0, |sum| sum.0) + by;
            (Some(Change::Add(by)), Reply::Incremented(Value(sum)))
        }
        // `Append` is for a list. `Send` is for a log, and also returns the value's offset.
        Op::Append { value, .. } => (Some(append(value)), Reply::Appended),
        Op::Send { value, .. } => {
            (Some(append(value)), Reply::Sent { offset: row.values.len() as u64 })
        }
        Op::WriteSiblings { value, ref seen, .. } => {
            // The context lists the values that the client read, which this write replaces. A blind
            // write has an empty context, which doesn't parse, so it replaces nothing.
            let replaces = serde_json::from_str(&seen.context).unwrap_or_default();
            (Some(Change::Append { value, replaces }), Reply::Written)
        }
        // `row.token` is the highest fencing token that this key has seen.
        Op::WriteGuarded { token, .. } if token.0 < row.token => (None, Reply::StaleToken),
        Op::WriteGuarded { value, token, .. } => (
            Some(Change::Put(Row { token: token.0, ..Row::from_value(Some(value)) })),
            Reply::Written,
        ),
        _ => unreachable!("`{write}` is not a write of one key"),
    }
}

fn put(value: Option<Value>) -> Change {
    Change::Put(Row::from_value(value))
}

fn append(value: Value) -> Change {
    Change::Append { value, replaces: Vec::new() }
}
