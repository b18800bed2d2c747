//! Merges campaign parts that ran on separate machines.
//!
//! For example, after `explore --part 1/2` and `explore --part 2/2`, we check that both logs belong
//! to the same search, copy their kept runs into one directory, and combine the logs in time order.

use std::path::{Path, PathBuf};

use splitbrain_config::usage::usage;
use splitbrain_judge as judge;
use splitbrain_record::{Diagnostic, SuitePlan, SuiteRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::sparse::{Links, copy};
use splitbrain_results::{abandoned, summary};

use super::log::{self, Log};

/// The results from a whole campaign, or from one part.
#[derive(Clone)]
pub struct Results {
    /// The directory with the kept runs.
    pub directory: SuiteDirectory,
    /// The kept runs' records, and the overall result.
    pub summary: SuiteRecord,
    /// Every run, whether or not its files were kept.
    pub log: Log,
}

/// Returns whether `path` is a campaign directory.
pub fn is_campaign(path: &Path) -> bool {
    path.join(log::FILE).is_file()
}

/// Opens the parts and checks that they belong together.
pub fn open(paths: &[PathBuf]) -> anyhow::Result<Vec<Results>> {
    let mut parts = Vec::new();
    for path in paths {
        let (directory, summary) = summary::open(path)?;
        let part = Results { directory, summary, log: Log::read(path)? };

        if let Some(problem) = why_unfit(&part, &parts) {
            return Err(usage(Diagnostic::new(
                format!("{} {problem}", path.display()),
                "give each part of one `explore --part` once, after it has finished",
            )));
        }
        parts.push(part);
    }
    Ok(parts)
}

/// Returns why a part cannot be merged with the `earlier` parts, or `None` if it can.
fn why_unfit(part: &Results, earlier: &[Results]) -> Option<String> {
    let header = &part.log.header;
    for other in earlier {
        if !header.belongs_with(&other.log.header) {
            return Some(format!(
                "belongs to a different search than {}",
                other.directory.path().display()
            ));
        }
        if let Some(why) = header.why_other_programs(&other.log.header.programs) {
            return Some(why);
        }
        if header.part == other.log.header.part {
            return Some(format!("is part {} again", header.part.0));
        }
    }

    let is_running = abandoned::writer(part.directory.path()).is_some_and(|writer| writer.alive);
    is_running.then(|| "is still running".to_string())
}

/// Copies all parts' kept runs to `directory`, and writes the merged log and summary there. `parts`
/// must not be empty.
pub fn merge(parts: &[Results], directory: SuiteDirectory) -> anyhow::Result<Results> {
    let mut whole = parts[0].without_runs(directory);
    for part in parts {
        whole.add(part)?;
    }
    whole.log.header.duplicate_images =
        parts.iter().map(|part| part.log.header.duplicate_images).sum();
    whole.log.trials.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));

    let plans = parts.iter().map(|part| &part.summary.plan);
    let numbers = parts.iter().map(|part| part.log.header.part.0);
    whole.summary = judge::conclude(SuiteRecord {
        plan: SuitePlan::join(numbers.zip(plans), parts[0].log.header.part.1),
        discarded: whole.log.discarded(&whole.summary.runs),
        took: parts.iter().map(|part| part.summary.took).max().unwrap_or_default(),
        ..whole.summary
    });

    whole.log.write(whole.directory.path())?;
    whole.directory.write_summary(&whole.summary)?;
    Ok(whole)
}

impl Results {
    /// Returns empty results for the merged campaign in `directory`, based on this part's header
    /// and summary.
    fn without_runs(&self, directory: SuiteDirectory) -> Results {
        let mut whole = Results { directory, ..self.clone() };
        whole.log.header.part = (1, 1);
        whole.log.header.command = None;
        whole.log.trials.clear();

        whole.summary.runs.clear();
        whole.summary.directory = whole.directory.path().display().to_string();
        whole
    }

    /// Adds a part's trials and records, and copies its kept runs.
    fn add(&mut self, part: &Results) -> anyhow::Result<()> {
        for trial in &part.log.trials {
            let source = part.directory.run(&trial.name);
            if source.path().exists() {
                copy(source.path(), self.directory.run(&trial.name).path(), Links::Skip)?;
            }
        }
        self.log.trials.extend(part.log.trials.clone());
        self.summary.runs.extend(part.summary.runs.clone());
        Ok(())
    }
}
