//! The outcome of a user's check: a command that examines the healed cluster or the history.

use serde::{Deserialize, Serialize};

/// One execution of a user's check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserCheckRecord {
    /// Its name in the suite.
    pub name: String,
    /// How its command ended.
    pub end: CheckEnd,
    /// The last lines of its standard output and standard error.
    pub output: Vec<String>,
}

/// The way in which the command of a check ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CheckEnd {
    /// It exited with this code. As in a shell, 127 means that the program was not found, and 128 + N
    /// that signal N ended it.
    Exited(u16),
    /// It has no exit code, for this reason.
    Unfinished(String),
}
