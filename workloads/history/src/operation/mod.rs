//! The operations that workloads, targets and checkers share.
//!
//! A workload generates [`Op`]s, a target executes each and returns an [`Outcome`], and a checker
//! reads both. For example, a write of 7 to `r3` may become an etcd put, which yields
//! `Ok(Written)`, or `Info("timeout")` if etcd doesn't respond. Nothing else passes between the
//! three, so any workload runs on any target with the right [`Capability`]s.

mod capability;
mod intern;
pub mod lock;
pub mod queue;
mod reason;
mod siblings;
pub mod stream;
mod transaction;

use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize};

use crate::InvalidValue;

pub use capability::Capability;
pub use lock::Token;
pub use reason::Reason;
pub use siblings::Siblings;
pub use transaction::{Condition, Step, StepReply, Transaction};

/// A key in the store. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Key(pub Arc<str>);

impl Key {
    /// Creates a key.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self(Arc::from(text.as_ref()))
    }

    /// Returns the key as a string.
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A stored value. Splitbrain's workloads write each value at most once, which lets the exact
/// checkers run in near-linear time. Imported histories may repeat values, and may hold strings
/// ([`Value::intern`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Value(pub i64);

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.as_interned() {
            Some(word) => f.write_str(&word),
            None => self.0.fmt(f),
        }
    }
}

/// A node in the target's cluster, numbered from 1 and written `n1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(try_from = "String", into = "String")]
#[cfg_attr(feature = "full", schemars(extend("pattern" = "^n[1-9][0-9]*$", "examples" = ["n1"])))]
pub struct NodeId(pub u16);

impl NodeId {
    /// Returns the nodes `n1` to `n<count>`.
    pub fn first(count: u16) -> impl Iterator<Item = NodeId> {
        (1..=count).map(NodeId)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl FromStr for NodeId {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        match text.strip_prefix('n').and_then(|digits| digits.parse().ok()) {
            Some(number) if number > 0 => Ok(NodeId(number)),
            _ => Err(InvalidValue::new("a node such as \"n1\"", text)),
        }
    }
}

impl TryFrom<String> for NodeId {
    type Error = InvalidValue;

    fn try_from(text: String) -> Result<Self, InvalidValue> {
        text.parse()
    }
}

impl From<NodeId> for String {
    fn from(node: NodeId) -> String {
        node.to_string()
    }
}

/// A logical client (Jepsen's process), which has at most one open operation. After an
/// [`Outcome::Info`] it continues under a new ID, because that operation may stay open forever.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct ClientId(pub u32);

impl ClientId {
    /// The pseudo-client that writes an imported history's initial values.
    pub const INITIAL: ClientId = ClientId(u32::MAX);

    /// The first client that keeps a watch open at one node, apart from the load.
    pub const FIRST_WATCHER: ClientId = ClientId(4_000_000_000);

    /// Returns whether this client is numbered from [`ClientId::FIRST_WATCHER`].
    #[inline]
    pub fn is_watcher(self) -> bool {
        (ClientId::FIRST_WATCHER..ClientId::INITIAL).contains(&self)
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            ClientId::INITIAL => f.write_str("init"),
            ClientId(number) if self.is_watcher() => {
                write!(f, "watcher{}", number - ClientId::FIRST_WATCHER.0)
            }
            ClientId(number) => write!(f, "c{number}"),
        }
    }
}

/// The consistency that a read requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    /// The strongest read that the target offers with its settings. Checked as linearizable.
    #[default]
    Linearizable,
    /// The contacted node's own state, however stale. Used to compare replicas.
    Local,
    /// The contacted node's state, provided that it includes everything this client has written or
    /// read. Checked against the session guarantees.
    Session,
    /// The contacted node's state, provided that it is at most this many milliseconds old. Checked
    /// as a read that may have begun that much earlier.
    Bounded(u32),
}

/// A client's request to a store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Op {
    /// Reads one key.
    Read {
        key: Key,
        #[serde(default, skip_serializing_if = "is_linearizable")]
        consistency: Consistency,
    },
    /// Writes one key unconditionally.
    Write { key: Key, value: Value },
    /// Writes one key if it has the value `expect` (`None`: if it is absent). Returns the previous
    /// value.
    CompareAndSet { key: Key, expect: Option<Value>, value: Value },
    /// Removes one key.
    Delete { key: Key },
    /// Reads all keys with a prefix, in one snapshot.
    List {
        prefix: Key,
        #[serde(default, skip_serializing_if = "is_linearizable")]
        consistency: Consistency,
    },
    /// Atomically adds to a key's number. An absent key counts as 0.
    Increment { key: Key, by: i64 },
    /// Adds to a key's number without returning the sum. [`Op::Read`] returns the total.
    Add { key: Key, by: i64 },
    /// Reads a key's concurrent values.
    ReadSiblings {
        key: Key,
        #[serde(default, skip_serializing_if = "is_linearizable")]
        consistency: Consistency,
    },
    /// Writes a value that replaces the values from an earlier read, `seen`, and keeps all others
    /// as its siblings. The store only gets `seen`'s context.
    WriteSiblings { key: Key, value: Value, seen: Box<Siblings> },
    /// Atomically appends to a key's list. An absent key is an empty list.
    Append { key: Key, value: Value },
    /// Reads a key's whole list.
    ReadList {
        key: Key,
        #[serde(default, skip_serializing_if = "is_linearizable")]
        consistency: Consistency,
    },
    /// Appends to a queue, provided that exactly `at` elements were enqueued before.
    Enqueue { queue: Key, value: Value, at: u32 },
    /// Removes a queue's first element, provided that exactly `at` elements were dequeued before.
    Dequeue { queue: Key, at: u32 },
    /// Reads a queue's elements without removing them.
    ReadQueue {
        queue: Key,
        #[serde(default, skip_serializing_if = "is_linearizable")]
        consistency: Consistency,
    },
    /// Acquires a free lock for at least `ttl_ms` milliseconds. If `holder` already holds it,
    /// restarts its time to live.
    Acquire { lock: Key, holder: ClientId, ttl_ms: u32 },
    /// Restarts a lock's time to live, if the lock is still held under `token`.
    Renew { lock: Key, holder: ClientId, token: Token },
    /// Releases a lock, if it is still held under `token`.
    Release { lock: Key, holder: ClientId, token: Token },
    /// Writes a lock-protected resource, unless the resource has seen a greater fencing token.
    WriteGuarded { resource: Key, value: Value, token: Token },
    /// Reads a lock-protected resource.
    ReadGuarded {
        resource: Key,
        #[serde(default, skip_serializing_if = "is_linearizable")]
        consistency: Consistency,
    },
    /// Returns the changes to keys with a prefix, starting at revision `from`. It may stop after
    /// any number of changes, and stays open for at most `wait_ms` milliseconds.
    Watch { prefix: Key, from: u64, wait_ms: u32 },
    /// Appends a message to a log.
    Send { log: Key, value: Value },
    /// Returns a log's messages, starting at offset `from`. It may stop after any number of
    /// messages, but a final poll only comes back empty if there are none.
    Poll { log: Key, from: u64 },
    /// Executes several steps atomically.
    Transaction(Box<Transaction>),
    /// Executes the write `op` under an idempotency key. If the request is sent again, the store
    /// must not repeat the write, and must return the first reply.
    Once { request: RequestKey, op: Box<Op> },
}

/// An idempotency key. It's unique to one request in a run, and shared by that request's retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct RequestKey(pub u64);

impl fmt::Display for RequestKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "q{}", self.0)
    }
}

fn is_linearizable(consistency: &Consistency) -> bool {
    *consistency == Consistency::Linearizable
}

/// A pattern that matches each operation with a single key or prefix, and binds it to `$key`.
macro_rules! with_one_key {
    ($key:ident) => {
        Op::Read { key: $key, .. }
            | Op::Write { key: $key, .. }
            | Op::CompareAndSet { key: $key, .. }
            | Op::Delete { key: $key }
            | Op::List { prefix: $key, .. }
            | Op::Increment { key: $key, .. }
            | Op::Add { key: $key, .. }
            | Op::ReadSiblings { key: $key, .. }
            | Op::WriteSiblings { key: $key, .. }
            | Op::Append { key: $key, .. }
            | Op::ReadList { key: $key, .. }
            | Op::Enqueue { queue: $key, .. }
            | Op::Dequeue { queue: $key, .. }
            | Op::ReadQueue { queue: $key, .. }
            | Op::Acquire { lock: $key, .. }
            | Op::Renew { lock: $key, .. }
            | Op::Release { lock: $key, .. }
            | Op::Watch { prefix: $key, .. }
            | Op::Send { log: $key, .. }
            | Op::Poll { log: $key, .. }
            | Op::WriteGuarded { resource: $key, .. }
            | Op::ReadGuarded { resource: $key, .. }
    };
}

impl Op {
    /// Returns a transaction without conditions.
    pub fn transaction(steps: Vec<Step>) -> Op {
        Op::Transaction(Box::new(Transaction { then: steps, ..Transaction::default() }))
    }

    /// Returns the operation's kind, for statistics. [`Op::Once`] only adds an idempotency key, so
    /// it has the wrapped operation's kind.
    pub fn kind(&self) -> OpKind {
        match self {
            Op::Read { .. } => OpKind::Read,
            Op::Write { .. } => OpKind::Write,
            Op::CompareAndSet { .. } => OpKind::CompareAndSet,
            Op::Delete { .. } => OpKind::Delete,
            Op::List { .. } => OpKind::List,
            // Both add to a number, but only `Increment` returns the sum.
            Op::Increment { .. } => OpKind::Increment,
            Op::Add { .. } => OpKind::Add,
            Op::ReadSiblings { .. } => OpKind::ReadSiblings,
            Op::WriteSiblings { .. } => OpKind::WriteSiblings,
            Op::Append { .. } => OpKind::Append,
            Op::ReadList { .. } => OpKind::ReadList,
            Op::Enqueue { .. } => OpKind::Enqueue,
            Op::Dequeue { .. } => OpKind::Dequeue,
            Op::ReadQueue { .. } => OpKind::ReadQueue,
            Op::Acquire { .. } => OpKind::Acquire,
            Op::Renew { .. } => OpKind::Renew,
            Op::Release { .. } => OpKind::Release,
            Op::WriteGuarded { .. } => OpKind::WriteGuarded,
            Op::ReadGuarded { .. } => OpKind::ReadGuarded,
            Op::Watch { .. } => OpKind::Watch,
            Op::Send { .. } => OpKind::Send,
            Op::Poll { .. } => OpKind::Poll,
            Op::Transaction(transaction) if transaction.is_read() => OpKind::ReadTransaction,
            Op::Transaction(_) => OpKind::Transaction,
            Op::Once { op, .. } => op.kind(),
        }
    }

    /// Returns the key. For [`Op::List`] that's the prefix, and for a transaction, its first step's
    /// key.
    #[inline]
    pub fn key(&self) -> &Key {
        /// The key for a transaction without steps.
        static NOTHING: LazyLock<Key> = LazyLock::new(|| Key::new(""));
        match self {
            with_one_key!(key) => key,
            Op::Transaction(transaction) => transaction.then.first().map_or(&NOTHING, Step::key),
            Op::Once { op, .. } => op.key(),
        }
    }

    /// Returns all keys that the operation names, possibly with repetitions. A prefix is not a key.
    pub fn keys(&self) -> Vec<&Key> {
        match self {
            Op::List { .. } | Op::Watch { .. } => Vec::new(),
            Op::Transaction(transaction) => {
                let steps = transaction.then.iter().chain(&transaction.otherwise).map(Step::key);
                transaction.conditions.iter().map(|Condition(key, _)| key).chain(steps).collect()
            }
            Op::Once { op, .. } => op.keys(),
            other => vec![other.key()],
        }
    }

    /// Replaces every key and every prefix that the operation names with `rename`'s result.
    pub fn rename_keys(&mut self, rename: &impl Fn(&Key) -> Key) {
        match self {
            with_one_key!(key) => *key = rename(key),
            Op::Transaction(transaction) => transaction.rename_keys(rename),
            Op::Once { op, .. } => op.rename_keys(rename),
        }
    }

    /// Returns the keys that the operation tried to change. This includes a rejected write's keys,
    /// because a buggy store may apply a write that it claims to reject.
    pub fn written_keys(&self, outcome: &Outcome) -> Vec<&Key> {
        if self.is_read() || outcome.is_unmet_condition() { Vec::new() } else { self.keys() }
    }

    /// Returns the value that a single operation writes or appends; `Some(None)` for a delete.
    pub fn written_value(&self) -> Option<Option<Value>> {
        match *self {
            Op::Write { value, .. }
            | Op::CompareAndSet { value, .. }
            | Op::Append { value, .. } => Some(Some(value)),
            Op::Delete { .. } => Some(None),
            _ => None,
        }
    }

    /// Returns the value that the request carries, for any data type. A transaction has no single
    /// value.
    pub fn sent_value(&self) -> Option<Value> {
        match self {
            Op::Write { value, .. }
            | Op::CompareAndSet { value, .. }
            | Op::Append { value, .. }
            | Op::WriteSiblings { value, .. }
            | Op::Enqueue { value, .. }
            | Op::Send { value, .. }
            | Op::WriteGuarded { value, .. } => Some(*value),
            Op::Once { op, .. } => op.sent_value(),
            Op::Read { .. }
            | Op::Delete { .. }
            | Op::List { .. }
            | Op::ReadList { .. }
            | Op::Increment { .. }
            | Op::Add { .. }
            | Op::ReadSiblings { .. }
            | Op::Dequeue { .. }
            | Op::ReadQueue { .. }
            | Op::Acquire { .. }
            | Op::Renew { .. }
            | Op::Release { .. }
            | Op::ReadGuarded { .. }
            | Op::Watch { .. }
            | Op::Poll { .. }
            | Op::Transaction(_) => None,
        }
    }

    /// Returns whether the store confirmed that the operation changed its data.
    pub fn is_acknowledged_write(&self, outcome: &Outcome) -> bool {
        matches!(outcome, Outcome::Ok(_)) && !self.is_read() && !outcome.is_unmet_condition()
    }

    /// Returns whether this is a read with [`Consistency::Local`].
    #[inline]
    pub fn is_local(&self) -> bool {
        matches!(
            self,
            Op::Read { consistency: Consistency::Local, .. }
                | Op::List { consistency: Consistency::Local, .. }
                | Op::ReadSiblings { consistency: Consistency::Local, .. }
                | Op::ReadList { consistency: Consistency::Local, .. }
                | Op::ReadQueue { consistency: Consistency::Local, .. }
                | Op::ReadGuarded { consistency: Consistency::Local, .. }
        )
    }

    /// Returns whether the operation is read-only.
    #[inline]
    pub fn is_read(&self) -> bool {
        match self {
            Op::Read { .. }
            | Op::List { .. }
            | Op::ReadSiblings { .. }
            | Op::ReadList { .. }
            | Op::ReadQueue { .. }
            | Op::Watch { .. }
            | Op::Poll { .. }
            | Op::ReadGuarded { .. } => true,
            Op::Transaction(transaction) => transaction.is_read(),
            Op::Once { op, .. } => op.is_read(),
            Op::Write { .. }
            | Op::CompareAndSet { .. }
            | Op::Delete { .. }
            | Op::Increment { .. }
            | Op::Add { .. }
            | Op::WriteSiblings { .. }
            | Op::Append { .. }
            | Op::Enqueue { .. }
            | Op::Dequeue { .. }
            | Op::Acquire { .. }
            | Op::Renew { .. }
            | Op::Release { .. }
            | Op::Send { .. }
            | Op::WriteGuarded { .. } => false,
        }
    }

    /// Returns whether `reply` has the right form for this operation.
    ///
    /// `Add`, unlike `Increment`, returns no sum. `Missed` says that a queue operation named an outdated
    /// position and changed nothing. `Once` only adds an idempotency key to another operation.
    pub fn is_answered_by(&self, reply: &Reply) -> bool {
        match (self, reply) {
            (Op::Read { .. } | Op::ReadGuarded { .. }, Reply::Read(_))
            | (Op::Write { .. } | Op::Add { .. } | Op::WriteSiblings { .. }, Reply::Written)
            | (Op::ReadSiblings { .. }, Reply::Siblings(_))
            | (Op::WriteGuarded { .. }, Reply::Written | Reply::StaleToken)
            | (Op::Acquire { .. }, Reply::Granted { .. } | Reply::Denied { .. })
            | (Op::Renew { .. } | Op::Release { .. }, Reply::WasHeld(_))
            | (Op::CompareAndSet { .. }, Reply::Compared { .. })
            | (Op::Delete { .. }, Reply::Deleted)
            | (Op::Watch { .. }, Reply::Watched(_))
            | (Op::Send { .. }, Reply::Sent { .. })
            | (Op::Poll { .. }, Reply::Polled(_))
            | (Op::List { .. } | Op::ReadList { .. } | Op::ReadQueue { .. }, Reply::Listed(_))
            | (Op::Enqueue { .. }, Reply::Enqueued | Reply::Missed { .. })
            | (Op::Dequeue { .. }, Reply::Dequeued(_) | Reply::Missed { .. })
            | (Op::Increment { .. }, Reply::Incremented(_))
            | (Op::Append { .. }, Reply::Appended) => true,
            (Op::Transaction(transaction), Reply::Transacted { succeeded, results }) => {
                // `succeeded` says whether the conditions held, and so which of the two branches ran.
                let steps = transaction.side(*succeeded);
                steps.len() == results.len()
                    && steps.iter().zip(results).all(|(step, reply)| step.is_answered_by(reply))
            }
            (Op::Once { op, .. }, reply) => op.is_answered_by(reply),
            _ => false,
        }
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Op::Read { key, .. } => write!(f, "read {key}"),
            Op::Write { key, value } => write!(f, "write {key}={value}"),
            Op::CompareAndSet { key, expect: Some(expect), value } => {
                write!(f, "cas {key} {expect}->{value}")
            }
            Op::CompareAndSet { key, expect: None, value } => {
                write!(f, "cas {key} absent->{value}")
            }
            Op::Delete { key } => write!(f, "delete {key}"),
            Op::List { prefix, .. } => write!(f, "list {prefix}*"),
            // These differ only in their reply: `Increment` returns the sum.
            Op::Increment { key, by } | Op::Add { key, by } => write!(f, "add {by} to {key}"),
            Op::ReadSiblings { key, .. } => write!(f, "read {key}"),
            Op::WriteSiblings { key, value, seen } if seen.values.is_empty() => {
                write!(f, "write {key}={value}")
            }
            Op::WriteSiblings { key, value, seen } => write!(f, "write {key}={value} over {seen}"),
            Op::Append { key, value } => write!(f, "append {value} to {key}"),
            Op::ReadList { key, .. } => write!(f, "read {key}"),
            Op::Enqueue { queue, value, .. } => write!(f, "enqueue {value} to {queue}"),
            Op::Dequeue { queue, .. } => write!(f, "dequeue {queue}"),
            Op::ReadQueue { queue, .. } => write!(f, "read {queue}"),
            Op::Acquire { lock, .. } => write!(f, "acquire {lock}"),
            Op::Renew { lock, token, .. } => write!(f, "renew {lock} (token {token})"),
            Op::Release { lock, token, .. } => write!(f, "release {lock} (token {token})"),
            Op::WriteGuarded { resource, value, token } => {
                write!(f, "write {resource}={value} (token {token})")
            }
            Op::ReadGuarded { resource, .. } => write!(f, "read {resource}"),
            Op::Watch { from, .. } => write!(f, "watch from {from}"),
            Op::Send { log, value } => write!(f, "send {value} to {log}"),
            Op::Poll { log, from } => write!(f, "poll {log} from {from}"),
            Op::Transaction(transaction) => transaction.fmt(f),
            // `request` is the idempotency key.
            Op::Once { request, op } => write!(f, "{request}: {op}"),
        }
    }
}

/// The kinds of [`Op`], in the order in which reports list them. Read-only transactions have
/// their own kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "named after the variants of `Op`")]
#[derive(strum::Display, strum::EnumIter, strum::IntoStaticStr, strum::VariantNames)]
#[strum(serialize_all = "kebab-case")]
pub enum OpKind {
    Read,
    Write,
    CompareAndSet,
    Delete,
    List,
    Increment,
    Add,
    ReadSiblings,
    WriteSiblings,
    Append,
    ReadList,
    Transaction,
    ReadTransaction,
    Enqueue,
    Dequeue,
    ReadQueue,
    Acquire,
    Renew,
    Release,
    WriteGuarded,
    ReadGuarded,
    Watch,
    Send,
    Poll,
}

impl OpKind {
    /// Returns the name used on the command line and in reports.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The store's response to a completed operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Reply {
    /// The reply to [`Op::Read`] and [`Op::ReadGuarded`]. `None` means absent.
    Read(Option<Value>),
    /// The reply to [`Op::Write`], [`Op::Add`], [`Op::WriteSiblings`], and an accepted
    /// [`Op::WriteGuarded`].
    Written,
    /// The reply to [`Op::CompareAndSet`].
    Compared {
        /// Whether the comparison succeeded, so that the key was written.
        swapped: bool,
        /// The key's previous value; `None` means absent.
        observed: Option<Value>,
    },
    /// The reply to [`Op::Delete`].
    Deleted,
    /// The reply to [`Op::List`], with the values in key order, and to [`Op::ReadList`] and
    /// [`Op::ReadQueue`], with the elements from first to last. We omit the keys, because workloads
    /// that use `List` derive each key from its value.
    Listed(Vec<Value>),
    /// The reply to [`Op::Increment`], with the new sum.
    Incremented(Value),
    /// The reply to [`Op::ReadSiblings`].
    Siblings(Box<Siblings>),
    /// The reply to [`Op::Append`].
    Appended,
    /// The reply to [`Op::Enqueue`].
    Enqueued,
    /// The reply to [`Op::Dequeue`]. `None` means that the queue was empty.
    Dequeued(Option<Value>),
    /// An [`Op::Enqueue`] or [`Op::Dequeue`] had an outdated position, and changed nothing.
    Missed {
        /// The current position, for the next attempt.
        next: u32,
    },
    /// The reply to a successful [`Op::Acquire`].
    Granted {
        /// The grant's fencing token.
        token: Token,
    },
    /// The reply to [`Op::Acquire`] when another client holds the lock.
    Denied {
        /// The current holder.
        holder: ClientId,
        /// The current holder's token.
        token: Token,
    },
    /// The reply to [`Op::Renew`] and [`Op::Release`]: whether the lock was still held under the
    /// token. If not, nothing changed.
    WasHeld(bool),
    /// An [`Op::WriteGuarded`] was rejected, because the resource had seen a higher token.
    StaleToken,
    /// The reply to [`Op::Watch`].
    Watched(Box<stream::Watched>),
    /// The reply to [`Op::Send`].
    Sent {
        /// The message's offset.
        offset: u64,
    },
    /// The reply to [`Op::Poll`], with the messages in delivery order.
    Polled(Vec<stream::Message>),
    /// The reply to [`Op::Transaction`].
    Transacted {
        /// Whether all conditions held, so that `then` was executed.
        succeeded: bool,
        /// One reply for each step in the branch that ran.
        results: Vec<StepReply>,
    },
}

impl Reply {
    /// Returns whether two replies to `read` show the same data. We ignore sibling contexts and the
    /// order of set elements, since these may differ between nodes that agree.
    pub fn has_same_data(&self, other: &Reply, read: &Op) -> bool {
        match (self, other) {
            (Reply::Siblings(left), Reply::Siblings(right)) => left.values == right.values,
            (Reply::Listed(left), Reply::Listed(right)) if matches!(read, Op::List { .. }) => {
                left == right || sorted(left) == sorted(right)
            }
            _ => self == other,
        }
    }
}

fn sorted(elements: &[Value]) -> Vec<Value> {
    let mut elements = elements.to_vec();
    elements.sort_unstable();
    elements
}

/// An operation's outcome from its client's point of view, as in Jepsen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The operation took effect between its invocation and its completion.
    Ok(Reply),
    /// The operation did not take effect and never will.
    Fail(Reason),
    /// Indeterminate: the operation may have taken effect, or may do so at any later time.
    Info(Reason),
}

/// What's wrong with a response that reported success but isn't a valid [`Reply`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvalidResponse {
    /// The response contains a value that is not an integer. Clients write only integers.
    Value,
    /// The response cannot be parsed, or a required field is missing or has the wrong type.
    Form,
    /// The bytes that came back are not HTTP.
    NotHttp,
}

impl InvalidResponse {
    fn name(self) -> &'static str {
        match self {
            InvalidResponse::Value => "phantom-value",
            InvalidResponse::Form => "malformed-response",
            InvalidResponse::NotHttp => "not-http",
        }
    }
}

impl Outcome {
    /// Returns the outcome for an invalid response; see [`Reason::invalid_response`].
    pub fn invalid(kind: InvalidResponse, text: &str) -> Outcome {
        Outcome::Info(Reason::invalid_response(kind, text))
    }

    /// The inverse of [`Outcome::invalid`]. Returns `None` for all other outcomes.
    #[inline]
    pub fn as_invalid(&self) -> Option<(InvalidResponse, &str)> {
        match self {
            Outcome::Info(reason) => reason.as_invalid_response(),
            Outcome::Ok(_) | Outcome::Fail(_) => None,
        }
    }

    /// Returns whether the store changed nothing because a condition did not hold.
    #[inline]
    pub fn is_unmet_condition(&self) -> bool {
        match self {
            Outcome::Ok(reply) => matches!(
                reply,
                Reply::Compared { swapped: false, .. }
                    | Reply::Transacted { succeeded: false, .. }
                    | Reply::Denied { .. }
                    | Reply::Missed { .. }
                    | Reply::Dequeued(None)
                    | Reply::StaleToken
                    | Reply::WasHeld(false)
            ),
            Outcome::Fail(reason) => matches!(&*reason.0, Reason::MISMATCH | Reason::ABSENT),
            Outcome::Info(_) => false,
        }
    }

    /// Returns whether the node responded that it doesn't replicate the key.
    pub fn is_no_replica(&self) -> bool {
        matches!(self, Outcome::Fail(reason) if &*reason.0 == Reason::NO_REPLICA)
    }

    /// Returns whether a node rejected the request, as a follower does if only the leader serves.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Outcome::Fail(reason) if &*reason.0 != Reason::NOT_SENT)
            && !self.is_unsupported()
    }

    /// Returns whether the operation wasn't sent because the target doesn't support it.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Outcome::Fail(reason) if &*reason.0 == Reason::UNSUPPORTED)
    }
}
