//! Joins the parts of a campaign that ran on several machines.

use std::path::{Path, PathBuf};

use splitbrain_judge::ExitCode;
use splitbrain_record::{Diagnostic, RunRecord, RunResult, SuiteRecord};
use splitbrain_testbed::config::usage::usage;
use splitbrain_testbed::results::directory::SuiteDirectory;
use splitbrain_testbed::results::sparse::{Links, copy};
use splitbrain_testbed::results::{abandoned, summary};

use super::log::{self, Kind, Log};
use super::trial::Trial;

/// The results of a campaign, or of a part of it.
#[derive(Clone)]
pub struct Results {
    /// The directory with the kept runs.
    pub directory: SuiteDirectory,
    /// Their records, and the result of the whole.
    pub summary: SuiteRecord,
    /// All runs.
    pub log: Log,
}

/// Returns whether `path` is the directory of a campaign.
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

/// Returns why a part cannot be merged with the `earlier` ones, if it cannot.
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

/// Copies the kept runs of all parts to `directory`, and writes their log and summary there. The result is
/// the worst of the parts, and no pass if one is missing. `parts` must not be empty.
pub fn merge(parts: &[Results], directory: SuiteDirectory) -> anyhow::Result<Results> {
    let worst = parts.iter().max_by_key(|part| part.summary.result).expect("there is a part");
    let (number, of) = worst.log.header.part;

    let mut whole = worst.without_runs(directory);
    for part in parts {
        whole.add(part)?;
    }
    whole.log.trials.sort_by(|a, b| a.seconds.total_cmp(&b.seconds));

    let summary = &mut whole.summary;
    if summary.result != RunResult::Pass {
        summary.exit_reason = format!("part {number}: {}", summary.exit_reason);
    } else if (parts.len() as u64) < of {
        summary.result = RunResult::Undecided;
        summary.exit_reason = format!("only {} of {of} parts were given", parts.len());
    }
    summary.exit_code = ExitCode::from_result(summary.result) as u8;

    whole.log.write(whole.directory.path())?;
    whole.directory.write_summary(&whole.summary)?;
    Ok(whole)
}

impl Results {
    /// Returns the header and the result of this part as those of a whole campaign in `directory`, which has
    /// no runs yet.
    fn without_runs(&self, directory: SuiteDirectory) -> Results {
        let mut whole = Results { directory, ..self.clone() };
        whole.log.header.part = (1, 1);
        whole.log.header.command = None;
        whole.log.trials.clear();

        whole.summary.runs.clear();
        whole.summary.planned = None;
        whole.summary.directory = whole.directory.path().display().to_string();
        whole
    }

    /// Adds the trials and the records of a part, and copies its kept runs.
    fn add(&mut self, part: &Results) -> anyhow::Result<()> {
        // Each part of a sweep makes its own recordings, and numbers the points by them.
        let rename = |name: &str| match part.log.header.kind {
            Kind::StallSweep => format!("part-{}-{name}", part.log.header.part.0),
            Kind::Explore | Kind::Shrink | Kind::Replay => name.to_string(),
        };

        for trial in &part.log.trials {
            let name = rename(&trial.name);
            let source = part.directory.run(&trial.name);
            if source.path().exists() {
                copy(source.path(), self.directory.run(&name).path(), Links::Skip)?;
            }
            self.log.trials.push(Trial { name, plan: rename(&trial.plan), ..trial.clone() });
        }

        for record in &part.summary.runs {
            let name = rename(&record.name);
            self.summary.runs.push(RunRecord { directory: name.clone(), name, ..record.clone() });
        }
        Ok(())
    }
}
