//! Records the outcome of user checks: commands that examine the healed cluster or the history.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A single execution of one user check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserCheckRecord {
    /// The check's name in the suite.
    pub name: String,
    /// How the check's command ended.
    pub end: CheckEnd,
    /// The command's last lines of standard output and standard error.
    pub output: Vec<String>,
}

/// How a check's command ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CheckEnd {
    /// The command exited with this code. As in a shell, 127 means that the program was not found,
    /// and 128 + N means that signal N killed it.
    Exited(u16),
    /// The command has no exit code, for this reason.
    Unfinished(String),
}
