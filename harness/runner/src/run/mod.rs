//! Executes runs. Each run has one cluster, one fault plan, and usually one workload.
//!
//! ```text
//! phases/      create -> startup -> load -> heal -> audit -> checks
//! loads/       generated operations, the user's commands, or the prompt
//! observers/   watch the nodes and the machine
//! shared/      clients, recording, faults and waits
//! ```
//!
//! Each folder only imports those below it.
//!
//! [`execute`] goes through the phases and writes the history and events, but decides nothing.
//! [`evaluate`](crate::evaluate) then hands those files to the judge. For example, if the disk fills up during the
//! load, we record the abort as an event, and the judge still checks the partial history for
//! violations. Each additional workload has its own clients, history, events and audit.

mod loads;
mod observers;
pub(crate) mod phases;
mod setup;
pub(crate) mod shared;

use splitbrain_record::{Event, RunSetup};

pub use self::loads::prompt;
pub use self::phases::create::RunContext;
pub use self::setup::{not_applicable, setup};
pub use self::shared::recording::Listener;
use crate::panics;
use crate::run::phases::create::begin;
use crate::run::phases::run_and_stop;
use crate::run::shared::crash_lines::keep_crash_lines;
use splitbrain_results::secret;
use splitbrain_testbed::linux::sandbox::with_outer_paths;

use crate::suite::plan::PlannedRun;

/// Executes a run. All its processes are gone when this returns.
///
/// # Errors
///
/// Only if the run's files can't be written. Any other error is recorded as [`Event::Aborted`].
pub async fn execute(
    plan: &PlannedRun,
    setup: RunSetup,
    context: RunContext,
) -> anyhow::Result<()> {
    let interrupt = context.interrupt.clone();
    // Ignore panics that happened before this run.
    let earlier_panics = panics::count();
    let plans = plan.by_workload();
    keep_crash_lines(plan, &context.target);

    let (recording, started) = begin(&plans, Some(setup), context).await?;
    let result = match started {
        Ok(run) => run_and_stop(&run).await,
        // An interrupt makes startup fail, but that's not a cluster error.
        Err(_) if *interrupt.borrow() => {
            recording.events.emit(Event::Interrupted);
            Ok(())
        }
        Err(error) => Err(error),
    };

    if let Err(error) = result {
        let why = with_outer_paths(secret::masked(&format!("{error:#}")));
        recording.events.emit(Event::Aborted(why));
    }
    if let Some(message) = panics::first_after(earlier_panics) {
        recording.events.emit(Event::Panicked(secret::masked(&message)));
    }
    recording.finish().await
}
