//! `splitbrain check` on results that are too old to migrate. We can still read their histories,
//! but not their events.
//!
//! The recorded result covers the gates and the evidence, so it stands unless a history's verdict
//! has changed. For example, a canary whose history still fails stays a pass, and a run that failed
//! because of a crash still fails.

use std::path::Path;

use splitbrain_history::verdict::Verdict;
use splitbrain_record::migrate::OutlineRun;
use splitbrain_record::{ExitCode, RunResult};
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::summary;

use super::source::Source;
use super::{Args, Timer, judge_file, note, runs};
use crate::cli::failure::Failure;

/// What we tell the user about such results.
pub(super) const LIMITS: &str = "an early build wrote these results, so only their histories were \
                                 checked again, and not their gates or evidence";

/// The outcome of checking the histories.
pub(super) struct CheckedOutline {
    /// One line for each run.
    lines: String,
    pub result: RunResult,
}

impl CheckedOutline {
    pub(super) fn report(&self) -> String {
        let code = ExitCode::from_result(self.result) as u8;
        format!("{}\nexit {code}: {}; {LIMITS}\n", self.lines, self.result)
    }
}

/// Checks the suite or the run at `path`. Returns `None` unless it is too old to migrate.
pub(super) fn check(path: &Path, args: &Args) -> Result<Option<CheckedOutline>, Failure> {
    // Another level makes the recorded results meaningless.
    if args.consistency.is_some() {
        return Ok(None);
    }
    let Some((suite, outline)) = summary::open_outline(path)? else { return Ok(None) };

    let mut checked = CheckedOutline { lines: String::new(), result: outline.result };
    for run in &outline.runs {
        for workload in std::iter::once(run).chain(&run.alongside) {
            let (result, note) = check_history(&suite.run(&run.directory), workload, args)?;
            checked.lines += &runs::line(result, &run.name, &note);
            checked.result = checked.result.max(result);
        }
    }
    Ok(Some(checked))
}

/// Returns the result for one workload of a run, and a note on its history.
fn check_history(
    run: &RunDirectory,
    recorded: &OutlineRun,
    args: &Args,
) -> Result<(RunResult, String), Failure> {
    let directory =
        recorded.subdirectory.as_ref().map_or_else(|| run.clone(), |name| run.inner(name));
    if !directory.history().is_file() {
        return Ok((recorded.result.max(RunResult::Undecided), "has no history".to_string()));
    }

    let judged = judge_file(&Source::open(&directory.history())?, args, &mut Timer::new(args))?;
    let verdict = judged.assessment.verdict;
    let why = note(&judged);
    if verdict == recorded.verdict {
        return Ok((recorded.result, format!("same verdict as in the run ({verdict}): {why}")));
    }

    let at_least = if verdict == Verdict::Fail { RunResult::Fail } else { RunResult::Undecided };
    let note =
        format!("the verdict was {} in the run, and is now {verdict}: {why}", recorded.verdict);
    Ok((recorded.result.max(at_least), note))
}
