//! The reasons why a checker can neither pass nor fail a history.

use splitbrain_history::names::counted;
use splitbrain_history::operation::{ClientId, Key, NodeId, Value};

/// Why a checker's verdict is unknown. The message becomes the judgement's summary.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum Undecidable {
    #[error("the history is truncated")]
    Truncated,
    #[error("the checker crashed: {0}")]
    Crashed(String),

    // The history has operations that the checker doesn't understand.
    #[error("a {data_type} with \"{op}\" is undecided")]
    UnsupportedOperation { data_type: &'static str, op: String },
    #[error("expected {expected}, got \"{op}\"")]
    UnexpectedOperation { expected: &'static str, op: String },
    #[error("\"{0}\" is neither a read nor a write of a register or a list")]
    UnsupportedStep(String),
    #[error("an increment by {0}: only increments by one can be told apart")]
    LargeIncrement(i64),
    #[error("lists over registers are undecided")]
    ListsOverRegisters,
    #[error("{0} is used as a register and as a list")]
    RegisterAndList(Key),
    #[error("{0} is a list that was deleted: undecided")]
    DeletedList(Key),

    // A read does not identify the write that it saw.
    #[error("{0} was added more than once: undecided")]
    AddedTwice(Value),
    #[error("{0} was added under several keys: undecided")]
    AddedUnderSeveralKeys(Value),
    #[error("{value} was appended to {key} twice: undecided")]
    AppendedTwice { key: Key, value: Value },
    #[error("{key}={value} is written twice; expected unique values")]
    WrittenTwice { key: Key, value: Value },
    #[error("{0} was made more than once, so its events are indistinguishable")]
    RepeatedChange(String),
    /// The transaction parser describes the first such read.
    #[error("{0}")]
    Ambiguous(String),

    // The order of some operations is unknown.
    #[error("two clients wrote {0}, so the order of its values is unknown")]
    TwoWriters(Key),
    #[error("{0} has two operations open at the same time, so their order is unknown")]
    ConcurrentClient(ClientId),
    #[error("{0} is undecided: the order within one client's batch of dequeues is unknown")]
    UnorderedBatch(Key),
    #[error(
        "the file does not say which transaction ended before another one began, so it cannot \
         show that it satisfies {level}; ask for a level without real time, such as \
         --consistency strong-session-serializable"
    )]
    NoRealTime { level: &'static str },
    #[error(
        "transactions overwrote uncommitted values that they had read from each other, which is \
         a dirty write only if the store writes in place; read-committed is violated either way"
    )]
    MaybeDirtyWrite,
    #[error("this history does not show whether it satisfies {level}")]
    Inconclusive { level: &'static str },

    // The final reads don't show the final state.
    #[error("no final read shows what the nodes hold")]
    NoFinalReads,
    #[error("no final read of {0} got a response")]
    NoFinalRead(String),
    #[error("there is no final local read of {key} from {node}, so it cannot be compared")]
    NoLocalRead { key: String, node: NodeId },
    #[error("no node claims to be a replica of {0}")]
    NoReplica(String),
    #[error("{node} served a local read of {key}, but at the end reports that it is not a replica")]
    FormerReplica { key: String, node: NodeId },

    // The search is too large.
    #[error("time ran out before {} were checked", counted(*transactions, "transaction"))]
    OutOfTime { transactions: u64 },
    #[error("the versions of {} have too many possible orders", counted(*transactions, "transaction"))]
    TooManyOrders { transactions: u64 },
    #[error("{key} with {} is undecided: {why}", counted(*calls, "call"))]
    SearchGaveUp { key: Key, calls: u64, why: String },
    #[error(
        "the whole-set reads expand to {0} element reads, which is too many for this level; \
         linearizable has no such limit"
    )]
    TooManyElementReads(usize),
}

impl Undecidable {
    /// Creates the error for an operation that the checker for `data_type` doesn't know.
    pub(crate) fn unsupported(data_type: &'static str, op: impl ToString) -> Undecidable {
        Undecidable::UnsupportedOperation { data_type, op: op.to_string() }
    }

    /// Creates the error for an operation outside the few that a checker accepts.
    pub(crate) fn unexpected(expected: &'static str, op: impl ToString) -> Undecidable {
        Undecidable::UnexpectedOperation { expected, op: op.to_string() }
    }
}
