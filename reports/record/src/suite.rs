//! The record of a whole suite, which is the content of `summary.json`.

use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;

use super::{DatabaseRecord, RunOutcome, RunRecord, RunResult, Scenario, SuitePlan};

/// The results of a suite.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SuiteRecord {
    /// The [`SCHEMA_VERSION`](super::SCHEMA_VERSION) of the writer.
    pub schema_version: u32,
    /// The name of the suite.
    pub suite: String,
    /// The SHA-256 of the suite's file, in hexadecimal.
    pub suite_sha256: Option<String>,
    /// The seed of the plans, in hexadecimal.
    pub seed: String,
    /// The start time, in RFC 3339.
    pub started: String,
    /// The duration of the whole suite.
    pub took: Micros,
    /// The version of Splitbrain.
    pub version: String,
    /// The command line.
    pub command: String,
    /// The directory of the results, such as `runs/20261121-095148-release`.
    pub directory: String,
    /// The machine.
    pub host: HostRecord,
    /// What the command set out to test.
    pub plan: SuitePlan,
    /// The runs, in the order of the plan.
    pub runs: Vec<RunRecord>,
    /// The runs whose files a search has not kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub discarded: Vec<RunOutcome>,
    /// The names of the runs that were repeated alone, because the machine was overloaded the first time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeated: Vec<String>,
    /// The part of the suite that these runs are, if it is split between machines.
    pub part: Option<PartRecord>,
    /// The N of `run --repeat N`, if it was given. The name of every test then ends with `-NUMBER`.
    pub repeat: Option<u32>,
    /// Whether the runs test the user's own settings (`run SUITE --set`), so that the report begins
    /// with what these lose. Each control then repeats a failed run with other settings.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_answer: bool,
    /// The names of the settings that `--set` gave, including `nodes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_settings: Vec<String>,
    /// With `has_answer`, the runs of all suites that ship with the store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<Scenario>,
    /// The summary of `run --url`.
    pub database: Option<DatabaseRecord>,
    /// The result, which follows from `plan`, `runs` and `discarded` alone.
    pub result: RunResult,
    /// The exit code of the command.
    pub exit_code: u8,
    /// The reason for the exit code, such as "every run ended as expected".
    pub exit_reason: String,
}

impl SuiteRecord {
    /// Returns whether this is a part of a suite that had no runs to execute. It is done, but has tested
    /// nothing.
    pub fn is_empty_part(&self) -> bool {
        self.part.is_some() && self.plan.goals.is_empty() && self.plan.gaps.is_empty()
    }

    /// Adds a run at its place in the plan, instead of any earlier run with its name.
    pub fn insert_run(&mut self, run: RunRecord) {
        self.runs.retain(|other| other.name != run.name);
        self.runs.push(run);

        let goals = &self.plan.goals;
        self.runs.sort_by_cached_key(|run| goals.iter().position(|goal| goal.name == run.name));
    }

    /// Returns the names of the planned tests that have no run.
    pub fn not_started(&self) -> Vec<&str> {
        let tests = self.plan.goals.iter().filter(|goal| goal.is_test());
        let names = tests.map(|test| test.name.as_str());
        names.filter(|name| self.runs.iter().all(|run| run.name != *name)).collect()
    }
}

/// One part of a split suite, and the values that must be equal for parts to be merged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartRecord {
    /// The number of this part, from one.
    pub number: u32,
    /// The number of parts.
    pub of: u32,
    /// The names of the runs of all parts, in order.
    pub suite_runs: Vec<String>,
    /// The SHA-256 of the plans of all these runs and of their input files, in hexadecimal.
    pub plans: String,
    /// The SHA-256 of the Splitbrain program, in hexadecimal.
    pub build: String,
}

/// The machine that ran a suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HostRecord {
    /// The number of available CPUs.
    pub processors: u32,
    /// The name and release of the kernel.
    pub kernel: String,
}
