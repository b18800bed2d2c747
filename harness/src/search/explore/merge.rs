//! Joins the coverage and the findings of the parts of a search.

use std::path::{Path, PathBuf};

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::{RunResult, SuiteRecord};
use splitbrain_reports::text::ExploreReport;

use super::log::{self, Header, Log, Trial};
use super::outcome;
use crate::config::usage::usage;
use crate::results::directory::SuiteDirectory;
use crate::results::sparse::{Links, copy};
use crate::results::{abandoned, summary};

/// The parts of one search.
pub struct Parts(Vec<(SuiteDirectory, SuiteRecord, Log)>);

impl Parts {
    /// Returns whether `path` is the directory of a search.
    pub fn is_search(path: &Path) -> bool {
        path.join(log::FILE).is_file()
    }

    /// Opens the parts and checks that they belong together. `paths` must not be empty.
    pub fn open(paths: &[PathBuf]) -> anyhow::Result<Parts> {
        let mut parts: Vec<(SuiteDirectory, SuiteRecord, Log)> = Vec::new();
        for path in paths {
            let ((directory, summary), log) = (summary::open(path)?, Log::read(path)?);
            let mut earlier = parts.iter().map(|(_, _, log)| &log.header);
            let shared = |header: &Header| {
                format!("one of {} parts with {}", header.part.1, header.search())
            };
            let own = shared(&log.header);
            let problem = match earlier.clone().next().map(shared) {
                Some(first) if first != own => format!("is {own}, expected {first}"),
                _ if earlier.any(|header| header.part == log.header.part) => {
                    format!("is part {} again", log.header.part.0)
                }
                _ if abandoned::writer(path).is_some_and(|writer| writer.alive) => {
                    "is still running".to_string()
                }
                _ => {
                    parts.push((directory, summary, log));
                    continue;
                }
            };
            return Err(usage(format!(
                "{} {problem}\n  = help: give each part of one `explore --part` once, when it has ended",
                path.display()
            )));
        }
        Ok(Parts(parts))
    }

    /// Copies the failed runs to `directory`, and writes the files of the whole search there.
    pub fn merge(&self, directory: &SuiteDirectory) -> anyhow::Result<(ExploreReport, ExitCode)> {
        let (_, first_summary, Log { header, .. }) = &self.0[0];
        let mut merged = Log {
            header: Header { part: (1, 1), command: None, ..header.clone() },
            trials: Vec::new(),
        };
        let mut whole = SuiteRecord {
            runs: Vec::new(),
            directory: directory.path().display().to_string(),
            ..first_summary.clone()
        };
        let mut doubts = Vec::new();
        for (source, summary, log) in &self.0 {
            for Trial { name, .. } in &log.trials {
                if source.run(name).path().exists() {
                    copy(source.run(name).path(), directory.run(name).path(), Links::Skip)?;
                }
            }
            if summary.result != RunResult::Pass {
                doubts.push(format!("part {}: {}", log.header.part.0, summary.exit_reason));
            }
            whole.runs.extend(summary.runs.iter().cloned());
            merged.trials.extend(log.trials.iter().cloned());
        }
        merged.trials.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        merged.write(directory.path())?;
        let (given, of) = (self.0.len() as u64, header.part.1);
        doubts.extend((given < of).then(|| format!("only {given} of {of} parts were given")));
        let doubt = doubts.first().map(String::as_str);
        let (report, result) = outcome::report(&merged, directory, &[], doubt);
        outcome::save(&report, result, whole, directory)?;
        Ok((report, ExitCode::of(result)))
    }
}
