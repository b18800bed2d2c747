//! The record for a whole suite, as stored in `summary.json`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;

use super::{Cause, DatabaseRecord, RunOutcome, RunRecord, RunResult, Scenario, SuitePlan};

/// A suite's results.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SuiteRecord {
    /// The [`SCHEMA_VERSION`](super::SCHEMA_VERSION) that the file was written with.
    pub schema_version: u32,
    /// The suite's name.
    pub suite: String,
    /// The suite file's SHA-256, in hexadecimal.
    pub suite_sha256: Option<String>,
    /// The seed for the plans, in hexadecimal.
    pub seed: String,
    /// The start time, in RFC 3339.
    pub started: String,
    /// How long the whole suite took.
    pub took: Micros,
    /// The Splitbrain version.
    pub version: String,
    /// The command line.
    pub command: String,
    /// The results directory, such as `runs/20261121-095148-release`.
    pub directory: String,
    /// The machine.
    pub host: HostRecord,
    /// What the command set out to test.
    pub plan: SuitePlan,
    /// The runs, in plan order.
    pub runs: Vec<RunRecord>,
    /// The other logged runs: those whose files were discarded, and those that another attempt replaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub discarded: Vec<RunOutcome>,
    /// Which part of the suite these runs make up, if it is split between machines.
    pub part: Option<PartRecord>,
    /// The N in `run --repeat N`, if given.
    pub repeat: Option<u32>,
    /// Whether the runs test the user's own settings (`run SUITE --set`). If so, the report starts
    /// with what those settings can lose, and each control repeats a failed run with different
    /// settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_answer: bool,
    /// The settings that were given with `--set`, including `nodes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_settings: Vec<String>,
    /// With `has_answer`, the runs in all suites that ship with the store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<Scenario>,
    /// The summary for `run --url`.
    pub database: Option<DatabaseRecord>,
    /// The result, which follows from `plan`, `runs` and `discarded` alone.
    pub result: RunResult,
    /// The command's exit code.
    pub exit_code: u8,
    /// The reason for the exit code, such as "every run ended as expected".
    pub exit_reason: String,
}

impl SuiteRecord {
    /// Returns whether this is a split suite's part that had no runs to execute. Such a part is
    /// done, but tested nothing.
    pub fn is_empty_part(&self) -> bool {
        self.part.is_some() && self.plan.goals.is_empty() && self.plan.gaps.is_empty()
    }

    /// Returns whether the command has not finished, or never did.
    pub fn is_unfinished(&self) -> bool {
        self.plan.gaps.iter().any(|gap| gap.cause == Cause::Interrupted)
    }

    /// Returns the planned tests that have no run, by name.
    pub fn not_started(&self) -> Vec<&str> {
        let tests = self.plan.goals.iter().filter(|goal| goal.is_test());
        let names = tests.map(|test| test.name.as_str());
        names.filter(|name| self.runs.iter().all(|run| run.name != *name)).collect()
    }
}

/// One part of a split suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PartRecord {
    /// This part's number, starting at 1.
    pub number: u32,
    /// The number of parts.
    pub of: u32,
}

/// The machine that ran a suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HostRecord {
    /// The number of available CPUs.
    pub processors: u32,
    /// The kernel's name and release.
    pub kernel: String,
}
