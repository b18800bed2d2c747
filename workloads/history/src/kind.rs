//! A history's kind, which determines its checkers.

#![expect(missing_docs, reason = "the variants are workloads, and strum generates `into_str`")]

use std::fmt;

use serde::{Deserialize, Serialize};
use strum::IntoEnumIterator as _;

/// The workload that produced a history, or an imported history's model.
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    strum::EnumIter,
    strum::EnumString,
    strum::IntoStaticStr,
)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(from = "String", into = "String")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum Kind {
    Register,
    Set,
    Append,
    Counter,
    Bank,
    Batch,
    UniqueIds,
    Sessions,
    BoundedReads,
    Deletes,
    IdempotentRetry,
    Queue,
    Lock,
    Siblings,
    CounterWithoutSums,
    Watch,
    Log,
    LogWithDuplicates,
    Jobs,
    Commands,
    // Only importers produce the following kinds.
    SolventBank,
    RwRegister,
    /// A name that this version doesn't know. We can read these histories, but have no checkers for
    /// them.
    #[strum(default)]
    Unknown(String),
}

impl Kind {
    /// Returns the name used in suites and history headers.
    pub const fn name(&self) -> &str {
        match self {
            Kind::Unknown(name) => name.as_str(),
            known => known.into_str(),
        }
    }

    /// Returns the names of all known kinds.
    pub fn names() -> Vec<String> {
        Kind::iter().filter(|kind| !matches!(kind, Kind::Unknown(_))).map(String::from).collect()
    }
}

impl From<String> for Kind {
    fn from(name: String) -> Kind {
        Kind::from(name.as_str())
    }
}

impl From<Kind> for String {
    fn from(kind: Kind) -> String {
        kind.name().to_string()
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
