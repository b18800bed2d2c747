//! Keeps the exit code, `summary.json` and the last line on the screen consistent when something
//! goes wrong outside the runs, such as an unwritable report, a failed cleanup or a panic.
//!
//! For example, if every run passes but `report.txt` can't be written, the summary already says 0.
//! We update it with the environment error, and print the new exit code.

use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use splitbrain_judge as judge;
use splitbrain_record::{Cause, ExitCode, RunResult, SuiteRecord};
use splitbrain_reports::text::{self, Style};
use splitbrain_results::directory::SuiteDirectory;

use super::screen::{eprint, print};

/// The directory where this command writes its summary.
static RESULTS: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Remembers the directory that holds the command's summary.
pub(super) fn track(directory: &Path) {
    *RESULTS.lock() = Some(directory.to_path_buf());
}

/// Returns the final exit code. If the summary and the screen show a different code, we correct
/// them first.
pub(super) fn reconcile(code: ExitCode) -> ExitCode {
    let tracked = RESULTS.lock().take();
    let Some(directory) = tracked.as_deref().map(SuiteDirectory::at) else { return code };
    let Ok(mut summary) = directory.read_summary() else { return code };

    let announced = summary.exit_code;
    let code = amend(&mut summary, code);
    if summary.exit_code != announced {
        if let Err(error) = directory.write_summary(&summary) {
            eprint(&format!("error: {error:#}"));
        }
        print(&text::verdict(summary.exit_code, &summary.exit_reason, &Style::default()));
    }
    code
}

/// Adds a problem outside the runs to the summary's plan, so that `check` sees it too.
fn amend(summary: &mut SuiteRecord, code: ExitCode) -> ExitCode {
    let cause = match code {
        _ if summary.exit_code == code as u8 => return code,
        ExitCode::Environment => Cause::Setup,
        ExitCode::HarnessBug => Cause::HarnessBug,
        ExitCode::Interrupted | ExitCode::Terminated => Cause::Interrupted,
        ExitCode::Pass | ExitCode::Fail | ExitCode::Undecided | ExitCode::Usage => return code,
    };
    summary.plan.add_gap(cause, code.meaning());
    *summary = judge::conclude(summary.clone());

    let code = if summary.result == RunResult::Fail { ExitCode::Fail } else { code };
    summary.exit_code = code as u8;
    code
}

#[cfg(test)]
mod tests {
    use splitbrain_results::summary::empty;

    use super::*;

    #[test]
    fn a_late_error_replaces_a_pass_but_not_a_failure() {
        let mut passed = empty(RunResult::Pass);
        assert_eq!(amend(&mut passed, ExitCode::HarnessBug), ExitCode::HarnessBug);
        assert_eq!((passed.result, passed.exit_code), (RunResult::HarnessBug, 70));

        let mut failed = empty(RunResult::Fail);
        failed.discarded.push(splitbrain_record::RunOutcome {
            name: "a".to_string(),
            id: splitbrain_record::RunId::own("a"),
            verified: Default::default(),
            result: RunResult::Fail,
            why: String::new(),
            assertions: Default::default(),
        });
        assert_eq!(amend(&mut failed, ExitCode::Environment), ExitCode::Fail);
        assert_eq!(failed.result, RunResult::Fail);
    }
}
