//! The names of the rules that keep a broken or unknown check from deciding a run. The judge has
//! the table of their conditions.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A row in the table of excuses; see `docs/internals/judge.md`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Excuse {
    /// A node stopped because its disk failed.
    SafeStop,
    /// A node refused to run on data that a fault had damaged.
    DamagedData,
    /// An entry in `known` matches.
    KnownBug,
    /// This follows from a known bug that appeared in the same run.
    KnownConsequence,
    /// The run is a canary, and is meant to show this.
    Canary,
    /// The run is a canary's control, whose store may refuse to work under the canary's faults.
    Control,
    /// The test's `evidence` needs only one fault to take effect.
    AnyFault,
    /// A known bug kept the test from verifying the data. Another test must make up for that.
    Unverified,
    /// Our own instruments may have caused this.
    Artifact,
    /// The store may have been slow only because the machine was overloaded.
    Overload,
}

impl Excuse {
    /// Returns whether a run can pass with this excuse. Otherwise it is undecided.
    pub fn allows_pass(self) -> bool {
        !matches!(self, Excuse::Artifact | Excuse::Overload)
    }
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
