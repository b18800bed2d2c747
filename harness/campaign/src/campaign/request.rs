//! What the user asked `splitbrain run` for, so that a later command can build on its results.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_record::Waiver;

/// The arguments behind one suite's results.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Request {
    /// The suite's path or name, as given; `None` for the default suite.
    pub suite: Option<String>,
    /// All suites that the command named.
    pub suites: Vec<String>,
    /// `--standard`
    pub standard: bool,
    /// Each `--set`, with its password masked.
    pub set: Vec<String>,
    /// Each `--upgrade-from`, with its password masked.
    pub upgrade_from: Vec<String>,
    /// `--rollback`
    pub rollback: bool,
    /// `--accept-bugs`
    pub accept_bugs: bool,
    /// `--waive`
    pub waive: Vec<Waiver>,
    /// Whether the command selected only some of the suite's tests.
    pub is_partial: bool,
    /// A hash of the description and the settings that the standard tests measured. It stays the
    /// same when the store's program is rebuilt.
    pub target: Option<String>,
}
