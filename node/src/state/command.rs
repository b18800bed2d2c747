//! The state machine's commands, queries and responses, and their size limits.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::configuration::Configuration;
use super::lock::{LockAction, LockCommand, LockView};
use super::resource::ResourceWrite;
use super::shard::{Placement, Scope, ShardCommand};
use super::statement::{Row, Statement};
use super::watch::Event;

/// The maximum key size. Keys appear in URLs, which clients and proxies limit to about twice this.
pub(crate) const KEY_BYTES_MAX: usize = 4 << 10;

/// The maximum value size. A write is sent in one frame, and a larger one would delay the
/// heartbeats behind it.
pub(crate) const VALUE_BYTES_MAX: usize = 64 << 10;

/// The maximum number of entries in a list. We build lists in the event loop, and this many entries
/// take tens of milliseconds.
pub(crate) const LIST_ENTRIES_MAX: usize = 100_000;

/// The maximum total size of keys and values in a list. A forwarded list must fit into one frame.
pub(crate) const LIST_BYTES_MAX: usize = 8 << 20;

pub(crate) const IDEMPOTENCY_KEY_BYTES_MAX: usize = 128;

/// The most comparisons in a transaction, and the most operations in each branch. etcd has the same
/// default.
pub(crate) const TRANSACTION_MAX: usize = 128;

/// The size limit for a transaction's results, which we store with its idempotency key and send in
/// one frame.
pub(crate) const RESULTS_BYTES_MAX: usize = 1 << 20;

/// A log entry's payload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) command: Command,
    /// The idempotency key. A change without one is executed every time it is sent.
    pub(crate) key: Option<Arc<str>>,
}

impl From<Command> for Change {
    fn from(command: Command) -> Self {
        Change { command, key: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Command {
    /// Does nothing. Used as a new leader's first entry, and as the marker for a new disk.
    Noop,
    Put {
        key: Arc<str>,
        value: Arc<str>,
    },
    /// `None` expects the key to be absent.
    CompareAndSet {
        key: Arc<str>,
        expect: Option<Arc<str>>,
        value: Arc<str>,
    },
    Delete {
        key: Arc<str>,
    },
    /// An absent key counts as 0.
    Increment {
        key: Arc<str>,
        by: i64,
    },
    /// An absent key counts as an empty list.
    Append {
        key: Arc<str>,
        value: Arc<str>,
    },
    Transaction(Transaction),
    Lock(LockCommand),
    Resource(ResourceWrite),
    /// A statement that each node evaluates when it applies it.
    Statement(Statement),
    /// A statement that the leader has evaluated.
    Row {
        statement: Statement,
        row: Row,
    },
    /// The cluster's members. Only a leader creates this command.
    // Its position in this enum is `CONFIGURATION_TAG`.
    Configuration(Configuration),
    Shard(Box<ShardCommand>),
}

/// The first byte in an encoded configuration. It lets us search a log without decoding it.
const CONFIGURATION_TAG: u8 = 11;

impl Change {
    pub(crate) fn is_configuration(encoded: &[u8]) -> bool {
        encoded.first() == Some(&CONFIGURATION_TAG)
    }
}

impl Command {
    /// The command's key, if it changes exactly one key.
    pub(crate) fn key(&self) -> Option<&Arc<str>> {
        match self {
            Command::Put { key, .. }
            | Command::CompareAndSet { key, .. }
            | Command::Delete { key }
            | Command::Increment { key, .. }
            | Command::Append { key, .. }
            | Command::Statement(Statement { key, .. })
            | Command::Row { statement: Statement { key, .. }, .. } => Some(key),
            Command::Noop
            | Command::Transaction(_)
            | Command::Lock(_)
            | Command::Resource(_)
            | Command::Configuration(_)
            | Command::Shard(_) => None,
        }
    }

    pub(super) fn may_add_data(&self) -> bool {
        match self {
            Command::Noop
            | Command::Delete { .. }
            | Command::Lock(_)
            | Command::Configuration(_) => false,
            Command::Transaction(Transaction { success, failure, .. }) => {
                let adds =
                    |step| !matches!(step, &Operation::Get { .. } | &Operation::Delete { .. });
                success.iter().chain(failure).any(adds)
            }
            Command::Shard(command) => command.may_add_data(),
            _ => true,
        }
    }

    /// The command as the client sent it, before the leader evaluated it.
    pub(crate) fn as_asked(&self) -> Cow<'_, Command> {
        match self {
            Command::Row { statement, .. } => Cow::Owned(Command::Statement(statement.clone())),
            command => Cow::Borrowed(command),
        }
    }
}

/// A transaction, as in etcd: if all comparisons hold, we execute `success` atomically, and
/// otherwise `failure`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Transaction {
    #[serde(default)]
    pub(crate) compare: Vec<Comparison>,
    #[serde(default)]
    pub(crate) success: Vec<Operation>,
    #[serde(default)]
    pub(crate) failure: Vec<Operation>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Comparison {
    pub(crate) key: Arc<str>,
    #[serde(default)]
    pub(crate) op: Relation,
    /// `None` stands for an absent key, and sorts before every value.
    // In JSON it must be an explicit `null`, so that a forgotten field is an error.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(crate) value: Option<Arc<str>>,
}

/// Compares the stored value with the given one, byte by byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Relation {
    #[default]
    #[serde(rename = "=")]
    Equal,
    #[serde(rename = "!=")]
    NotEqual,
    #[serde(rename = "<")]
    Less,
    #[serde(rename = ">")]
    Greater,
}

/// One step in a transaction. It sees the effects of earlier steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Operation {
    Get { key: Arc<str> },
    Put { key: Arc<str>, value: Arc<str> },
    Delete { key: Arc<str> },
    Increment { key: Arc<str>, by: i64 },
    Append { key: Arc<str>, value: Arc<str> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Query {
    Get {
        key: Arc<str>,
    },
    /// All keys with a prefix, in key order, from one consistent state.
    List {
        prefix: Arc<str>,
    },
    Lock {
        name: Arc<str>,
    },
    Resource {
        name: Arc<str>,
    },
    /// The changes to all keys with a prefix, starting at revision `from`.
    Changes {
        prefix: Arc<str>,
        from: u64,
    },
    /// One group's part of a cross-shard read, ignoring locks.
    Scope(Box<Scope>),
    /// Asks which group owns a key. The router handles this query itself.
    Owner {
        key: Arc<str>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Written,
    /// `observed` is the value before the command; `None` if the key was absent.
    Compared {
        swapped: bool,
        observed: Option<Arc<str>>,
    },
    Deleted {
        existed: bool,
    },
    /// The value that a get read, an increment's new total, or the value that a statement wrote.
    Value(Option<Arc<str>>),
    Entries(Vec<(Arc<str>, Arc<str>)>),
    Appended {
        length: u64,
    },
    Transacted {
        succeeded: bool,
        #[serde(deserialize_with = "crate::codec::nested")]
        results: Vec<Answer>,
    },
    /// We had seen the idempotency key before. Holds the first execution's index and response.
    Repeated {
        first: u64,
        #[serde(deserialize_with = "crate::codec::nested")]
        answer: Box<Answer>,
    },
    /// The command changed nothing.
    Refused(Refusal),
    /// For a command, `done` says whether it succeeded. `held` is the lock afterwards.
    Lock {
        done: Option<(LockAction, bool)>,
        held: Option<LockView>,
    },
    /// `greatest` is the highest fencing token that the resource has seen.
    Resource {
        value: Option<Arc<str>>,
        greatest: Option<u64>,
    },
    /// A key's concurrent values, and the context that a write needs to replace them.
    Siblings {
        values: Vec<Arc<str>>,
        context: Arc<str>,
    },
    /// The changes for a watch. `events` omits changes with a revision below `oldest`.
    Changes {
        events: Vec<Event>,
        oldest: u64,
    },
    /// The watch asked for a revision before `oldest`, the first one whose changes the node still
    /// has.
    Compacted {
        oldest: u64,
    },
    /// The range that contains a key, and its owner. When a group returns this, it didn't execute
    /// the request.
    Owner(Box<Placement>),
}

/// Why a command was refused. `node/http-api.md` explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    NotANumber,
    Overflow,
    NotAList,
    TooLarge,
    KeyReused {
        first: u64,
    },
    TooManyLocks,
    StaleToken {
        token: u64,
        greatest: u64,
    },
    QuotaExceeded,
    WrongType,
    TooManySiblings,
    /// A key is locked by a transaction, or its range is frozen.
    Busy,
    /// The group holds no locks for this transaction.
    NotPrepared,
}

impl Answer {
    /// The approximate size in memory.
    pub(crate) fn bytes(&self) -> usize {
        const BARE: usize = 64;
        let text = |text: &Option<Arc<str>>| text.as_ref().map_or(0, |text| text.len());
        BARE + match self {
            Answer::Compared { observed, .. } => text(observed),
            Answer::Value(value) => text(value),
            Answer::Entries(entries) => {
                entries.iter().map(|(key, value)| BARE + key.len() + value.len()).sum()
            }
            Answer::Transacted { results, .. } => results.iter().map(Answer::bytes).sum(),
            Answer::Repeated { answer, .. } => answer.bytes(),
            Answer::Lock { held, .. } => held.as_ref().map_or(0, |view| view.lock.holder.len()),
            Answer::Resource { value, .. } => text(value),
            Answer::Siblings { values, context } => {
                context.len() + values.iter().map(|value| BARE + value.len()).sum::<usize>()
            }
            Answer::Changes { events, .. } => events.iter().map(Event::bytes).sum(),
            Answer::Written
            | Answer::Compacted { .. }
            | Answer::Owner(_)
            | Answer::Deleted { .. }
            | Answer::Appended { .. }
            | Answer::Refused(_) => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_recognized_by_its_first_byte() {
        let encoded = |command: Command| {
            postcard::to_allocvec(&Change::from(command)).expect("a change encodes")
        };
        let configuration = encoded(Command::Configuration(Configuration::default()));
        assert!(Change::is_configuration(&configuration));
        let row = Command::Row {
            statement: "set k = now()".parse().expect("a statement"),
            row: "set k = now()"
                .parse::<Statement>()
                .expect("a statement")
                .row(&mut super::super::ApplyContext { now: 1, rng: &mut rng() }),
        };
        for other in [Command::Noop, Command::Delete { key: "k".into() }, row] {
            assert!(!Change::is_configuration(&encoded(other)));
        }
    }

    fn rng() -> rand_xoshiro::Xoshiro256PlusPlus {
        rand_xoshiro::rand_core::SeedableRng::seed_from_u64(0)
    }
}
