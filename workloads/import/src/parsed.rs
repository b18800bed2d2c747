//! The result of reading a history file: its operations, in the representation that its model's checker needs.

use std::str::FromStr;

use consistency_checker::check::{AnyHistory, ModelHistory};
use consistency_checker::search::model::Calls;
use splitbrain_history::{History, InvalidValue, Kind};
use strum::{IntoEnumIterator as _, VariantNames as _};

use super::Format;

/// A parsed history file.
#[derive(Clone, Debug)]
pub struct ParsedFile {
    /// The operations.
    pub history: ParsedHistory,
    /// The format, as given or detected.
    pub format: Format,
    /// Notes for the report.
    pub remarks: Vec<Remark>,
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
    /// The checks that were skipped, and why.
    Unchecked(String),
    /// Some events have no time, so we use line numbers instead: line 12 is at 12 ms.
    NoTimes,
}

/// The data type that an imported history describes, as given with `--model`.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    strum::Display,
    strum::EnumIter,
    strum::IntoStaticStr,
    strum::VariantNames,
)]
#[strum(serialize_all = "kebab-case")]
pub enum ModelName {
    /// Registers with reads, writes and compare-and-sets.
    Register,
    /// A map of strings with get, put and append.
    KeyValue,
    /// Transactions over registers.
    MultiRegister,
    /// Locks without leases.
    Mutex,
    /// Grow-only sets.
    Set,
    /// Transactions over append-only lists.
    ListAppend,
    /// Bank accounts that must not be overdrawn.
    Bank,
    /// Bank accounts that may be overdrawn.
    BankWithDebts,
    /// Counters.
    Counter,
    /// A first-in, first-out queue.
    FifoQueue,
    /// A queue without ordering guarantees.
    UnorderedQueue,
    /// A generator of unique IDs.
    UniqueIds,
    /// Logs with offsets, as in Kafka.
    Log,
}

impl ModelName {
    /// Returns the name used on the command line and in reports.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

impl ModelName {
    /// Other tools' names for some models.
    pub const ALIASES: [(&'static str, ModelName); 7] = [
        ("cas-register", ModelName::Register),
        ("kv", ModelName::KeyValue),
        ("rw-register", ModelName::MultiRegister),
        ("set-full", ModelName::Set),
        ("append", ModelName::ListAppend),
        ("queue", ModelName::UnorderedQueue),
        ("kafka", ModelName::Log),
    ];
}

impl FromStr for ModelName {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let own = ModelName::iter().map(|model| (model.name(), model));
        let mut known = own.chain(ModelName::ALIASES);
        known.find(|(name, _)| *name == text).map(|(_, model)| model).ok_or_else(|| {
            let names = ModelName::VARIANTS.join(", ");
            InvalidValue::new(format!("one of {names}"), text)
        })
    }
}

/// A history file's operations.
#[derive(Clone, Debug)]
pub enum ParsedHistory {
    /// A history that Splitbrain's own operations can express.
    Operations(History),
    /// A history of any other data type.
    Model(ModelHistory),
}

impl<'h> From<&'h ParsedHistory> for AnyHistory<'h> {
    fn from(history: &'h ParsedHistory) -> Self {
        match history {
            ParsedHistory::Operations(history) => AnyHistory::Operations(history),
            ParsedHistory::Model(history) => AnyHistory::Model(history),
        }
    }
}

impl ParsedHistory {
    /// Returns the model that the history is checked against.
    pub fn model(&self) -> ModelName {
        match self {
            Self::Operations(history) => match history.header.kind {
                Kind::Set => ModelName::Set,
                Kind::Append => ModelName::ListAppend,
                // The names are confusing: the history kind "bank" allows overdrafts, but the model
                // "bank" forbids them.
                Kind::Bank => ModelName::BankWithDebts,
                Kind::SolventBank => ModelName::Bank,
                Kind::UniqueIds => ModelName::UniqueIds,
                Kind::Queue => ModelName::FifoQueue,
                Kind::Log | Kind::LogWithDuplicates => ModelName::Log,
                Kind::RwRegister => ModelName::MultiRegister,
                _ => ModelName::Register,
            },
            Self::Model(history) => history.name().parse().expect("it is the name of a model"),
        }
    }

    /// Returns the number of client operations.
    pub fn operations(&self) -> usize {
        match self {
            Self::Operations(history) => history.client_operations(),
            Self::Model(history) => history.operations(),
        }
    }

    /// Marks the history so that it can fail but not pass, and records why. Returns `None` for a
    /// log, whose checker needs the complete history.
    pub(super) fn without_pass(mut self, why: &str) -> Option<Self> {
        let reason = match &mut self {
            Self::Operations(history) => &mut history.header.no_pass_reason,
            Self::Model(
                ModelHistory::KeyValue(Calls { no_pass_reason, .. })
                | ModelHistory::Mutex(Calls { no_pass_reason, .. })
                | ModelHistory::Counter(Calls { no_pass_reason, .. })
                | ModelHistory::UnorderedQueue(Calls { no_pass_reason, .. }),
            ) => no_pass_reason,
            Self::Model(ModelHistory::Log(_)) => return None,
        };
        *reason = Some(why.to_string());
        Some(self)
    }

    /// Like [`ParsedHistory::without_pass`], for a truncated file.
    pub(super) fn into_truncated(self) -> Option<Self> {
        match self {
            Self::Operations(history) => Some(Self::Operations(history.into_truncated())),
            other => other.without_pass("no violation was found, but the file is truncated"),
        }
    }
}
