//! The result of reading a history file: its operations, in the representation that its model's checker needs.

use std::str::FromStr;

use super::{Ambiguity, Format};
use crate::checker::streams::{jobs, log, watches};
use crate::history::{History, Kind};
use crate::model::counter::Counter;
use crate::model::key_value::KeyValue;
use crate::model::mutex::Mutex;
use crate::model::queue::Queue;
use crate::model::set::Set;
use crate::model::{CallOf, Model};

/// A parsed history file.
#[derive(Clone, Debug)]
pub struct ParsedFile {
    /// The operations.
    pub history: ParsedHistory,
    /// The format, as given or detected.
    pub format: Format,
    /// Notes for the report, and caveats about the verdict.
    pub remarks: Vec<Remark>,
    /// The parts of the file that allow another interpretation.
    pub ambiguities: Vec<Ambiguity>,
}

/// A note on how a file was interpreted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark {
    /// How the events were ordered, and why.
    Order(String),
    /// Why the file's processes were not used as clients.
    Clients(String),
    /// Where the file is truncated.
    CutOff(String),
    /// The initial value that was assumed, and why.
    Initial(String),
    /// Why the file has too little information for a pass.
    NoPass(String),
    /// Why the file has too little information to prove a violation.
    NoProof(String),
    /// The verdict under one interpretation of an ambiguous file.
    Interpretation(String),
    /// The checks that were skipped, and why.
    Unchecked(String),
    /// Some events have no time, so line numbers stand in: line 12 is at 12 ms.
    NoTimes,
}

consistency_checker::named_enum! {
    /// The data types that an imported history can be about: the values of `--model`.
    pub enum ModelName {
        /// Registers with reads, writes and compare-and-sets.
        Register "register",
        /// A map of strings with get, put and append.
        KeyValue "key-value",
        /// Transactions over registers.
        MultiRegister "multi-register",
        /// Transactions over registers, with predicate reads.
        Predicate "predicate",
        /// One lock.
        Mutex "mutex",
        /// Sets.
        Set "set",
        /// Transactions over append-only lists.
        ListAppend "list-append",
        /// Bank accounts that must not be overdrawn.
        Bank "bank",
        /// Bank accounts that may be overdrawn.
        BankWithDebts "bank-with-debts",
        /// Counters.
        Counter "counter",
        /// Increment-only counters, several of which are read at once.
        Monotonic "monotonic",
        /// A first-in, first-out queue.
        FifoQueue "fifo-queue",
        /// A queue without ordering guarantees.
        UnorderedQueue "unordered-queue",
        /// A generator of unique IDs.
        UniqueIds "unique-ids",
        /// Sets whose reads must show a prefix of the insertions.
        InsertionOrder "insertion-order",
        /// Logs with offsets, as in Kafka.
        Log "log",
        /// A job scheduler.
        Jobs "jobs",
        /// Watches of one key.
        Watch "watch",
    }
}

impl ModelName {
    /// The names that other tools use for some of the models.
    pub const ALIASES: [(&'static str, ModelName); 9] = [
        ("cas-register", ModelName::Register),
        ("kv", ModelName::KeyValue),
        ("rw-register", ModelName::MultiRegister),
        ("closed-predicate", ModelName::Predicate),
        ("set-full", ModelName::Set),
        ("append", ModelName::ListAppend),
        ("queue", ModelName::UnorderedQueue),
        ("causal-reverse", ModelName::InsertionOrder),
        ("kafka", ModelName::Log),
    ];
}

impl FromStr for ModelName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let own = ModelName::ALL.into_iter().map(|model| (model.name(), model));
        let mut known = own.chain(ModelName::ALIASES);
        known.find(|(name, _)| *name == text).map(|(_, model)| model).ok_or_else(|| {
            let names = ModelName::ALL.map(ModelName::name).join(", ");
            format!("expected one of {names}, got \"{text}\"")
        })
    }
}

/// The operations of a history file.
#[derive(Clone, Debug)]
pub enum ParsedHistory {
    /// A history that Splitbrain's own operations can express.
    Operations(History),
    /// A map of strings.
    KeyValue(Calls<KeyValue>),
    /// A lock.
    Mutex(Calls<Mutex>),
    /// Sets with removals.
    Set(Calls<Set>),
    /// Counters.
    Counter(Calls<Counter>),
    /// A queue without ordering guarantees.
    UnorderedQueue(Calls<Queue>),
    /// Logs with offsets.
    Log(log::History),
    /// A job scheduler.
    Jobs(Vec<jobs::Operation>),
    /// Watches of one key.
    Watch(Vec<watches::Operation>),
}

/// A history of calls to a sequential model.
#[derive(Clone, Debug)]
pub struct Calls<M: Model> {
    /// The model, with its initial state.
    pub model: M,
    /// The calls, except those that failed or carry no information.
    pub calls: Vec<CallOf<M>>,
    /// The indices of the calls that the file marks as final.
    pub finals: Vec<usize>,
    /// Why those calls do not show the final state of every node, if one of them got no answer.
    pub final_doubt: Option<String>,
    /// The updates that failed. At read uncommitted, a final read may show those that were open during it.
    pub failed_updates: Vec<CallOf<M>>,
    /// The number of operations in the file, including those omitted from `calls`.
    pub operations: usize,
    /// Why a linearization of `calls` would not prove the whole history correct.
    pub no_pass_reason: Option<String>,
}

impl<M: Model> Calls<M> {
    fn into_truncated(self) -> Self {
        let reason = "no violation was found before the file ends too early".to_string();
        Calls { no_pass_reason: Some(reason), ..self }
    }
}

impl ParsedHistory {
    /// Returns the model that the history is judged by.
    pub fn model(&self) -> ModelName {
        match self {
            Self::Operations(history) => match history.header.kind {
                Kind::Set => ModelName::Set,
                Kind::Append => ModelName::ListAppend,
                // Plain "bank" allows overdrafts as a kind of history, but forbids them as a model.
                Kind::Bank => ModelName::BankWithDebts,
                Kind::SolventBank => ModelName::Bank,
                Kind::UniqueIds => ModelName::UniqueIds,
                Kind::InsertionOrder => ModelName::InsertionOrder,
                Kind::Queue => ModelName::FifoQueue,
                Kind::Watch => ModelName::Watch,
                Kind::Log | Kind::LogWithDuplicates => ModelName::Log,
                Kind::Jobs => ModelName::Jobs,
                Kind::RwRegister => ModelName::MultiRegister,
                _ => ModelName::Register,
            },
            Self::KeyValue(_) => ModelName::KeyValue,
            Self::Mutex(_) => ModelName::Mutex,
            Self::Set(_) => ModelName::Set,
            Self::Counter(_) => ModelName::Counter,
            Self::UnorderedQueue(_) => ModelName::UnorderedQueue,
            Self::Log(_) => ModelName::Log,
            Self::Jobs(_) => ModelName::Jobs,
            Self::Watch(_) => ModelName::Watch,
        }
    }

    /// Returns the number of client operations.
    pub fn operations(&self) -> usize {
        match self {
            Self::Operations(history) => history.client_operations(),
            Self::KeyValue(Calls { operations, .. })
            | Self::Mutex(Calls { operations, .. })
            | Self::Set(Calls { operations, .. })
            | Self::Counter(Calls { operations, .. })
            | Self::UnorderedQueue(Calls { operations, .. }) => *operations,
            Self::Log(history) => history.operations.len(),
            Self::Jobs(operations) => operations.len(),
            Self::Watch(operations) => operations.len(),
        }
    }

    /// Marks the history as truncated, so that it can fail but not pass. Returns `None` if the model's checker
    /// needs the whole history.
    pub(super) fn into_truncated(self) -> Option<Self> {
        Some(match self {
            Self::Operations(history) => Self::Operations(history.into_truncated()),
            Self::KeyValue(calls) => Self::KeyValue(calls.into_truncated()),
            Self::Mutex(calls) => Self::Mutex(calls.into_truncated()),
            Self::Set(calls) => Self::Set(calls.into_truncated()),
            Self::Counter(calls) => Self::Counter(calls.into_truncated()),
            Self::UnorderedQueue(calls) => Self::UnorderedQueue(calls.into_truncated()),
            Self::Log(_) | Self::Jobs(_) | Self::Watch(_) => return None,
        })
    }
}
