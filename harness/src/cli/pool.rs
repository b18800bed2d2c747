//! Gives a command a pool for its clusters, and turns a signal into the command's exit code.

use splitbrain_record::ExitCode;
use splitbrain_runner::pool::Pool;

use super::failure::{CommandResult, Failure};
use super::screen::eprint;

/// Runs a command that starts clusters, and kills all their processes afterwards.
pub(super) fn with_pool(workers: u32, command: &dyn Fn(&Pool) -> CommandResult) -> CommandResult {
    with_notifying_pool(workers, eprint, command)
}

/// Like [`with_pool`], but calls `notify` with a message when a signal arrives.
pub(super) fn with_notifying_pool(
    workers: u32,
    notify: fn(&str),
    command: &dyn Fn(&Pool) -> CommandResult,
) -> CommandResult {
    let pool = Pool::start(workers, notify)?;
    let result = match command(&pool) {
        Err(Failure { code: ExitCode::Interrupted, .. }) => Ok(ExitCode::Undecided),
        result => result,
    };

    let signals = pool.signals.clone();
    pool.shutdown()?;
    result.map(|code| signals.exit_code(code))
}
