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

/// Finds out whether the run has already failed, and if so tells all workloads.
pub(super) async fn note_failure(run: &Run<'_>) -> anyhow::Result<()> {
    if run.has_failed_live_check() || has_broken_down(run).await? {
        run.workloads().for_each(|workload| workload.has_failed.store(true, Ordering::Relaxed));
    }
    Ok(())
}

async fn has_broken_down(run: &Run<'_>) -> anyhow::Result<bool> {
    for workload in run.workloads() {
        let events = workload.events.records();
        let judge = move |history| ongoing::has_broken_down(&events, &history);
        if with_history(workload, judge).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether the run had failed before its audit began.
pub(super) fn has_failed(workload: &Workload<'_>) -> bool {
    workload.has_failed.load(Ordering::Relaxed)
}

/// Returns how long we wait for a response that is normally due within `limit`.
pub(super) fn patience(workload: &Workload<'_>, limit: Duration) -> Duration {
    if has_failed(workload) { limit / 4 } else { limit }
}
