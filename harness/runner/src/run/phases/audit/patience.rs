//! How long the audit waits for a store that does not respond.
//!
//! For example, if the store has accepted no write since the last heal, the run has already failed.
//! We still try the final reads, because they may show lost data, but we don't grant each of them
//! the whole time limit again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use splitbrain_judge::ongoing;

use crate::run::shared::context::Run;
use crate::run::shared::history::with_history;
use crate::run::shared::workload::Workload;

/// Finds out whether the store has broken down, and if so tells all workloads.
pub(super) async fn note_breakdown(run: &Run<'_>) -> anyhow::Result<()> {
    for workload in run.workloads() {
        let events = workload.events.records();
        if with_history(workload, move |history| ongoing::has_broken_down(&events, &history))
            .await?
        {
            run.workloads().for_each(|each| each.has_broken_down.store(true, Ordering::Relaxed));
            break;
        }
    }
    Ok(())
}

/// Returns how long we wait for a response that is normally due within `limit`.
pub(super) fn patience(workload: &Workload<'_>, limit: Duration) -> Duration {
    if workload.has_broken_down.load(Ordering::Relaxed) { limit / 4 } else { limit }
}
