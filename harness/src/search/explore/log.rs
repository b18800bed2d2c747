//! `explore.jsonl`: a header, and a line for each run. The report, `--resume` and `merge` need nothing
//! else to know what a search has done.

use std::io::Write as _;
use std::path::Path;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{RunResult, Symptom};

use crate::config::units::Time;
use crate::config::usage::usage;
use crate::results::nofollow::{self, Access};

/// The name of the file.
pub(super) const FILE: &str = "explore.jsonl";

/// The version of its format.
pub(super) const VERSION: u32 = 4;

/// The first line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    pub version: u32,
    /// The target with its settings, and the level that it promises.
    pub target: String,
    /// A hash of its description, and of the workload if the user has chosen one.
    pub description: String,
    /// The pattern of the names of the shapes.
    pub shapes: String,
    pub seed: String,
    /// The number of this part, and the number of parts.
    pub part: (u64, u64),
    /// The command line; `None` for merged parts.
    pub command: Option<String>,
}

impl Header {
    /// Formats the fields that must be equal for `merge` and `--resume`.
    pub(super) fn search(&self) -> String {
        let Header { target, description, shapes, .. } = self;
        format!("the shapes `{shapes}` on {target} (description {description})")
    }
}

/// A run of the search.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Trial {
    /// The number of its plan.
    pub number: u64,
    /// The name of its directory.
    pub name: String,
    /// Whether it repeats an earlier run of that plan.
    pub is_rerun: bool,
    pub shape: String,
    pub nodes: u16,
    pub workload: String,
    /// The time from the start of the search to the end of the run.
    pub seconds: f64,
    pub result: RunResult,
    pub why: String,
    /// The anomalies and broken gates, the most severe first.
    pub symptoms: Vec<Symptom>,
    /// Whether all its faults began, and at least one took effect.
    pub is_complete: bool,
    /// The election time, if the run has measured it.
    pub election: Option<Time>,
    /// The states of the cluster that no earlier run had reached.
    pub states: Vec<String>,
    /// The plan, as a suite.
    pub plan: String,
}

/// The contents of the file.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Log {
    pub header: Header,
    pub trials: Vec<Trial>,
}

impl Log {
    /// Reads the log in `directory`. Ignores an incomplete last line, which a killed search can leave.
    pub(super) fn read(directory: &Path) -> anyhow::Result<Log> {
        let path = directory.join(FILE);
        let refuse = |problem: String| {
            usage(format!(
                "{}: {problem}\n  = help: give a directory that `explore` of this release has written",
                path.display()
            ))
        };
        let text = std::fs::read_to_string(&path).map_err(|error| refuse(error.to_string()))?;
        let mut lines = text[..text.rfind('\n').unwrap_or(0)].lines();
        let header = serde_json::from_str::<Header>(lines.next().unwrap_or_default()).ok();
        let is_valid = |header: &Header| {
            header.version == VERSION && (1..=header.part.1).contains(&header.part.0)
        };
        let header = header.filter(is_valid);
        let header = header.ok_or_else(|| refuse(format!("expected version {VERSION}")))?;
        let trials = (2..).zip(lines).map(|(number, line)| {
            let refuse = |problem: &str| refuse(format!("line {number}: {problem}"));
            let trial: Trial =
                serde_json::from_str(line).map_err(|error| refuse(&error.to_string()))?;
            // `merge` makes a path of the name.
            match trial.name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-') {
                true if !trial.name.is_empty() => Ok(trial),
                _ => Err(refuse("expected the name of a run")),
            }
        });
        Ok(Log { header, trials: trials.collect::<Result<_, _>>()? })
    }

    /// Replaces the file in `directory`.
    pub(super) fn write(&self, directory: &Path) -> anyhow::Result<()> {
        let mut text = serde_json::to_string(&self.header)? + "\n";
        for trial in &self.trials {
            text += &(serde_json::to_string(trial)? + "\n");
        }
        crate::results::directory::write(&directory.join(FILE), text)
    }

    /// Adds a run, here and in the file.
    pub(super) fn append(&mut self, directory: &Path, trial: Trial) -> anyhow::Result<()> {
        let (path, line) = (directory.join(FILE), serde_json::to_string(&trial)? + "\n");
        self.trials.push(trial);
        nofollow::open(&path, Access::Append)
            .and_then(|mut file| file.write_all(line.as_bytes()))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the first run of each plan.
    pub(super) fn plans(&self) -> impl Iterator<Item = &Trial> + Clone {
        self.trials.iter().filter(|trial| !trial.is_rerun)
    }

    /// Returns the repetitions of a plan.
    pub(super) fn reruns(&self, number: u64) -> impl Iterator<Item = &Trial> + Clone {
        self.trials.iter().filter(move |trial| trial.is_rerun && trial.number == number)
    }

    /// Returns the time that the search has taken.
    pub(super) fn seconds(&self) -> f64 {
        self.trials.iter().map(|trial| trial.seconds).fold(0.0, f64::max)
    }

    /// Returns the election time, if it was measured.
    pub(super) fn election(&self) -> Option<Time> {
        self.trials.iter().find_map(|trial| trial.election)
    }
}
