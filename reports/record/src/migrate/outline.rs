//! The fields of `summary.json` that all versions share. We read only these from results that are
//! too old to convert.

use serde::Deserialize;
use splitbrain_history::verdict::Verdict;

use crate::RunResult;

/// What any version of `summary.json` says about its runs.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Outline {
    /// The suite's result.
    pub result: RunResult,
    /// The runs whose files were kept.
    pub runs: Vec<OutlineRun>,
}

/// What any version of `summary.json` says about a run.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct OutlineRun {
    /// The run's name.
    pub name: String,
    /// The run directory, relative to the suite directory.
    pub directory: String,
    /// The subdirectory with the history, if this is not the run's first workload.
    pub subdirectory: Option<String>,
    /// The checkers' combined verdict.
    pub verdict: Verdict,
    /// The run's result. A canary passes although its verdict is `Fail`.
    pub result: RunResult,
    /// The run's other workloads.
    #[serde(default)]
    pub alongside: Vec<OutlineRun>,
}
