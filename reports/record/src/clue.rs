//! Observations that point toward a failure's cause. No verdict depends on them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// What a power failure or another disk fault did to one node's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskDamage {
    /// The damaged files.
    pub files: Vec<DamagedFile>,
    /// How many more files were damaged.
    pub omitted: u64,
    /// The directory with the copies, relative to the node's directory. `None` if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copies: Option<String>,
}

/// A file as a fault left it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DamagedFile {
    /// The path, relative to the data directory.
    pub path: String,
    /// The first ranges that were lost or changed, each as its start and the offset past its end.
    /// Empty if the whole file is gone, or is an earlier version.
    pub ranges: Vec<(u64, u64)>,
    /// The total length of all ranges, including those that are not listed.
    pub bytes: u64,
    /// The file's length after the fault, or `None` if it is gone.
    pub length: Option<u64>,
    /// Whether the run has a copy.
    pub is_copied: bool,
}

/// The log lines that set a failed run apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnusualLines {
    /// How many passing runs lack these lines. With none, we only know that the lines first appeared
    /// after a fault.
    pub passing_runs: u64,
    /// The lines, most telling first.
    pub lines: Vec<UnusualLine>,
}

/// The first of several log lines that differ only in numbers and paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnusualLine {
    /// When it was logged.
    pub at: Micros,
    /// The node that logged it.
    pub node: NodeId,
    /// The line, shortened and with secrets masked.
    pub text: String,
    /// How many such lines all nodes logged.
    pub count: u64,
}
