//! Assertions reported by nodes and by the user's commands.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

use super::CheckName;

/// One assertion report.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Assertion {
    /// The message, which identifies the assertion.
    pub message: String,
    /// What the report says.
    pub state: AssertionState,
    /// The process that sent the report.
    pub reporter: Reporter,
    /// For a failure, its place in the source code, as `FILE:LINE`.
    pub location: Option<String>,
    /// For a failure, the first part of its details, as JSON.
    pub details: Option<String>,
}

/// What a report says about its assertion.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum AssertionState {
    /// The assertion should hold at least once, but hasn't yet: it was only declared, or is a
    /// "sometimes" assertion that was false.
    Awaited,
    /// A "sometimes" assertion was true, or a "reachable" assertion was reached.
    Reached,
    /// An "always" assertion was true.
    Held,
    /// An "always" assertion was false, or an "unreachable" assertion was reached.
    Failed,
}

/// A process that reports assertions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Reporter {
    /// A node, sidecar or service.
    Node(NodeId),
    /// The [`Execution`](super::Execution) with this number.
    Execution(u32),
}

/// Where and when an assertion or a command failed to hold.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Incident {
    /// The assertion or the command.
    pub check: CheckName,
    /// When the assertion was read, or the command ended.
    pub at: Micros,
    /// The node's or command's name.
    pub process: String,
    /// See [`Assertion::location`].
    pub location: Option<String>,
    /// For an assertion, [`Assertion::details`]. For a command, the names of its failed tests.
    pub details: Option<String>,
    /// The exit code, if a command failed.
    pub exit_code: Option<u16>,
    /// The directory with the process's output, relative to the run directory.
    pub directory: String,
    /// A command's last lines of output.
    pub output: Vec<String>,
}

/// Tracks the assertions that should hold at least once, over one run or many. Assertions are
/// identified by their messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AssertionCoverage {
    /// The assertions that a process reported as [`AssertionState::Awaited`].
    pub awaited: BTreeSet<String>,
    /// The assertions that the suite requires; `*` stands for all of `awaited`.
    pub required: BTreeSet<String>,
    /// The assertions that held at least once.
    pub held: BTreeSet<String>,
}

impl AssertionCoverage {
    const ALL: &str = "*";

    /// Combines the coverage of several runs.
    pub fn sum<'a>(runs: impl IntoIterator<Item = &'a AssertionCoverage>) -> AssertionCoverage {
        let mut sum = AssertionCoverage::default();
        for run in runs {
            sum.awaited.extend(run.awaited.iter().cloned());
            sum.required.extend(run.required.iter().cloned());
            sum.held.extend(run.held.iter().cloned());
        }
        sum
    }

    /// Returns whether no assertion was reported or required.
    pub fn is_empty(&self) -> bool {
        *self == AssertionCoverage::default()
    }

    /// Returns the awaited or required assertions that never held.
    pub fn never_held(&self) -> Vec<String> {
        let all = self.awaited.union(&self.required);
        all.filter(|message| *message != Self::ALL && !self.held.contains(*message))
            .cloned()
            .collect()
    }

    /// Returns the required assertions that never held. This includes `*` if no assertion was
    /// reported at all.
    pub fn missing(&self) -> Vec<String> {
        if self.awaited.is_empty() && self.held.is_empty() {
            return self.required.iter().cloned().collect::<Vec<_>>();
        }

        let mut missing = self.never_held();
        missing
            .retain(|message| self.required.contains(Self::ALL) || self.required.contains(message));
        missing
    }
}
