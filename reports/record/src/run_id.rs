//! A run's identity. Its name is derived from the identity, and only a migration parses names.
//!
//! For example, the control in the third of 20 repetitions of the canary `stale` is named
//! `stale-03-control`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

/// The maximum length of a test's or a run's name.
pub const NAME_MAX: usize = 64;

/// The name of a search's test. No test in a suite can have it.
const SEARCH: &str = "(search)";

/// A test, as `--only` selects it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TestId {
    /// The guarantee that a standard test checks, if the target has several.
    pub guarantee: Option<String>,
    /// The test's name, without the guarantee.
    pub name: String,
    /// Whether the test belongs to the standard suite.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_standard: bool,
}

impl TestId {
    /// Returns the test that a search's own plans belong to.
    pub fn search() -> TestId {
        TestId { guarantee: None, name: SEARCH.to_string(), is_standard: false }
    }
}

impl fmt::Display for TestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.guarantee {
            Some(guarantee) => write!(f, "{guarantee}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Identifies a run within one command's results.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunId {
    /// The test that the run belongs to.
    pub test: TestId,
    /// The repetition, under `run --repeat`.
    pub repetition: Option<Numbered>,
    /// What the run does for its test.
    pub role: RunRole,
    /// Set if the run replays a plan that has run before.
    pub replay: Option<Rerun>,
    /// Counts from one. A later attempt takes an earlier one's place, and has the same name.
    pub attempt: u32,
}

/// One of a known number of runs.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Numbered {
    /// Counts from one.
    pub number: u32,
    /// The number of runs.
    pub of: u32,
}

impl Numbered {
    /// Returns the numbers for `times` runs. A single run has no number.
    pub fn all(times: u32) -> impl Iterator<Item = Option<Numbered>> {
        (1..=times).map(move |number| (times > 1).then_some(Numbered { number, of: times }))
    }
}

/// Pads the number, so that the names sort in order.
impl fmt::Display for Numbered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:01$}", self.number, self.of.to_string().len())
    }
}

/// What a run does for its test.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum RunRole {
    /// The test itself.
    Test,
    /// A canary's control.
    Control,
    /// A canary's target without faults.
    FaultFree,
    /// A failed test with other settings.
    Alternative(u32),
    /// The test with another of its final commands.
    Final(u32),
    /// A standard test that failed early, without the fault that provoked the failure.
    Rest,
    /// A plan that a search made up.
    Explored(u64),
    /// A run from which crash images are cut.
    Recording(u64),
    /// A recovery from a crash image.
    Image(u64),
    /// A plan that `shrink` tries.
    Shrunk(Candidate),
}

/// One of the plans that `shrink` tries.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Candidate {
    /// The plan as it was recorded.
    Recorded,
    /// A smaller plan.
    Step(u64),
    /// A smaller plan that has failed, and whose failure rate we measure.
    Result(u64),
}

/// Why a plan runs again. Unlike an attempt, a replay counts beside the earlier runs.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Rerun {
    /// `replay -n` measures a failure rate.
    Sample(Numbered),
    /// A search repeats a plan of its own.
    Again(u32),
    /// A proof tests the old build.
    Old(u32),
    /// A proof tests the new build.
    New(u32),
}

impl RunId {
    /// Returns the first attempt at one of a suite's own tests.
    pub fn own(name: &str) -> RunId {
        RunId::new(TestId { guarantee: None, name: name.to_string(), is_standard: false })
    }

    /// Returns the first attempt at a test.
    pub fn new(test: TestId) -> RunId {
        RunId { test, repetition: None, role: RunRole::Test, replay: None, attempt: 1 }
    }

    /// Returns another run of the same test and repetition.
    pub fn with_role(&self, role: RunRole) -> RunId {
        RunId { role, replay: None, attempt: 1, ..self.clone() }
    }

    /// Returns a replay of this run.
    pub fn with_replay(&self, replay: Option<Rerun>) -> RunId {
        RunId { replay, attempt: 1, ..self.clone() }
    }

    /// Returns whether the run serves crash images: it records them, or recovers from one.
    pub fn is_for_images(&self) -> bool {
        matches!(self.role, RunRole::Recording(_) | RunRole::Image(_))
    }

    /// Returns whether a search made up the run's plan.
    pub fn is_searched(&self) -> bool {
        self.test.name == SEARCH
    }

    /// Returns the directory to which this attempt moves when another takes its place.
    pub fn superseded_directory(&self) -> String {
        match self.attempt {
            1 => format!("{self}.first-attempt"),
            attempt => format!("{self}.attempt-{attempt}"),
        }
    }

    fn suffix(&self) -> String {
        let repetition = self.repetition.map(|number| format!("-{number}")).unwrap_or_default();
        let role = match self.role {
            RunRole::Test => String::new(),
            RunRole::Control => "-control".to_string(),
            RunRole::FaultFree => "-fault-free".to_string(),
            RunRole::Alternative(number) => format!("-alternative-{number}"),
            RunRole::Final(number) => format!("-final-{number}"),
            RunRole::Rest => "-rest".to_string(),
            RunRole::Explored(number) => format!(".explored-{number:04}"),
            RunRole::Recording(number) => format!(".recording-{number:04}"),
            RunRole::Image(number) => format!(".image-{number:04}"),
            RunRole::Shrunk(Candidate::Recorded) => ".recorded".to_string(),
            RunRole::Shrunk(Candidate::Step(number)) => format!(".step-{number}"),
            RunRole::Shrunk(Candidate::Result(number)) => format!(".result-{number}"),
        };
        let replay = match self.replay {
            None => String::new(),
            Some(Rerun::Sample(number)) => format!("-{number}"),
            Some(Rerun::Again(number)) => format!("-again-{number}"),
            Some(Rerun::Old(number)) => format!("-old-{number}"),
            Some(Rerun::New(number)) => format!("-new-{number}"),
        };
        repetition + &role + &replay
    }
}

/// The run's name, which is also its directory's name.
impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = self.suffix();

        // The results of `explore` and `shrink` have only one test, so its name would add nothing.
        if self.is_searched() || matches!(self.role, RunRole::Shrunk(_)) {
            return f.pad(suffix.trim_start_matches(['.', '-']));
        }

        // The name must be valid in the run's `plan.yaml`.
        let room =
            if suffix.is_empty() { usize::MAX } else { NAME_MAX.saturating_sub(suffix.len()) };
        let test: String = self.test.to_string().chars().take(room).collect();
        f.pad(&(test + &suffix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_derived_from_all_but_the_attempt() {
        let guarantee = Some("strict".to_string());
        let standard = RunId::new(TestId { guarantee, name: "kill".into(), is_standard: true });
        let repetition = Some(Numbered { number: 3, of: 20 });
        let own = RunId { repetition, ..RunId::own("stale") };

        let names = [
            RunId { attempt: 2, ..standard.clone() },
            standard.with_role(RunRole::Image(7)),
            own.with_role(RunRole::Control),
            own.with_role(RunRole::Final(2)).with_replay(Some(Rerun::Old(4))),
            RunId::new(TestId::search())
                .with_role(RunRole::Explored(2))
                .with_replay(Some(Rerun::Again(1))),
        ];
        assert_eq!(
            names.map(|id| id.to_string()),
            [
                "strict.kill",
                "strict.kill.image-0007",
                "stale-03-control",
                "stale-03-final-2-old-4",
                "explored-0002-again-1"
            ]
        );
    }

    #[test]
    fn a_long_name_keeps_its_suffix() {
        let name = RunId::own(&"x".repeat(NAME_MAX)).with_replay(Some(Rerun::New(12))).to_string();
        assert!(name.len() == NAME_MAX && name.ends_with("x-new-12"), "{name}");
    }
}
