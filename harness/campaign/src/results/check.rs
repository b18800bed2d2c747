//! Judges each of a command's runs again, and compares the new result with the recorded one.
//!
//! For example, if `summary.json` says that a run passed but its history now fails, the two
//! judgements contradict each other, and we report a harness bug. If another release recorded the
//! run, its judge may differ from ours, and the worse result counts.

use std::cmp::Ordering;

use splitbrain_judge as judge;
use splitbrain_record::{Cause, ExitCode, RunRecord, RunResult, SuiteRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::VERSION;

use super::{Effort, rejudge, unsaved_failures};

/// Results that were judged again.
pub struct Checked {
    /// The new summary.
    pub summary: SuiteRecord,
    /// For each of its runs, how the new result compares with the recorded one.
    pub notes: Vec<String>,
    /// Set if another release gave the same runs a better verdict.
    pub stricter: Option<String>,
}

/// Judges every run in a suite, a search or a proof again, and then the goals.
pub fn check(suite: &SuiteDirectory, report: &dyn Fn(Effort)) -> anyhow::Result<Checked> {
    let mut summary = suite.read_summary()?;
    let unsaved = unsaved_failures(suite, &summary);

    let mut notes = Vec::new();
    for recorded in std::mem::take(&mut summary.runs) {
        let (run, note) = match rejudge(suite.run(&recorded.directory).path(), report)? {
            Some((run, _)) => compare(run, recorded, &mut summary),
            None => (without_files(recorded), "has no history or no events".to_string()),
        };
        notes.push(note);
        summary.runs.push(run);
    }
    for run in unsaved {
        notes.push("failed, but was not saved in the summary".to_string());
        summary.runs.push(run);
    }

    let recorded = summary.result;
    let summary = judge::conclude(summary);
    let is_stricter = summary.version != VERSION && summary.result > recorded;
    let stricter = is_stricter.then(|| {
        let version = &summary.version;
        format!("the result was {recorded} for Splitbrain {version}, but this release is stricter")
    });
    Ok(Checked { summary, notes, stricter })
}

/// Adds what only the summary knows about a run to its new record.
pub fn in_place_of(recorded: &RunRecord, run: RunRecord) -> RunRecord {
    let RunRecord { name, id, directory, crash_images, .. } = recorded.clone();
    RunRecord { name, id, directory, crash_images, ..run }
}

/// Returns the record for a run that cannot be judged again.
fn without_files(recorded: RunRecord) -> RunRecord {
    let never_started = recorded.result == RunResult::Environment;
    let cause = if never_started { Cause::Setup } else { Cause::Interrupted };
    let why = recorded.why.clone();
    judge::without_files(recorded, cause, why)
}

/// Returns the record that counts, and a note on how the new result compares with the recorded one.
/// If the two contradict each other, we add a gap to `summary`.
fn compare(run: RunRecord, recorded: RunRecord, summary: &mut SuiteRecord) -> (RunRecord, String) {
    let run = in_place_of(&recorded, run);
    if run.result == recorded.result && run.verdict == recorded.verdict {
        return (run, "same result as in the run".to_string());
    }

    if summary.version != VERSION {
        return compare_across_releases(run, recorded, &summary.version);
    }

    let was = format!("{} with verdict {}", recorded.result, recorded.verdict);
    let note = format!("was {was} in the run; now: {}", run.why);
    if recorded.result == RunResult::Environment {
        // An environment error doesn't always show up in the events, so the recorded error still
        // counts.
        (std::cmp::max_by_key(recorded, run, |record| record.result), note)
    } else if run.result == RunResult::Undecided {
        // This is no contradiction: the files may have been truncated, by a full disk or
        // afterwards.
        (run, note)
    } else {
        summary.plan.add_gap(Cause::HarnessBug, ExitCode::HarnessBug.meaning());
        let note = format!("WAS {was} IN THE RUN; now: {}", run.why);
        (run, note)
    }
}

/// Returns the record that counts for a run that the build `version` recorded, and a note. Its result never
/// improves, because that build may have checked a requirement that ours no longer has.
pub fn compare_across_releases(
    run: RunRecord,
    recorded: RunRecord,
    version: &str,
) -> (RunRecord, String) {
    let was = format!("was {} for Splitbrain {version}", recorded.result);
    match run.result.cmp(&recorded.result) {
        Ordering::Greater => {
            let note = format!("{was}, but this release judges it more strictly: {}", run.why);
            (run, note)
        }
        Ordering::Less => {
            let note = format!(
                "{was}, which stands although it would now be {}: {}",
                run.result, recorded.why
            );
            (recorded, note)
        }
        Ordering::Equal => {
            let note = format!("{was} too, but its history's verdict is now {}", run.verdict);
            (run, note)
        }
    }
}
