//! Implements `stop: after-faults` and `after-failover`, which end the load as soon as continuing
//! wouldn't change the result.

use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_judge::measure::failover;
use splitbrain_record::{Event, ExitCause, ProcessChange};

use super::extension::ended_now;
use crate::run::audit::{settle_timeout, with_history};
use crate::run::load::drive::await_writes;
use crate::run::{Run, Workload};

/// How many acknowledged writes we wait for after the last heal, over all workloads.
const WRITES: u64 = 40;

/// Waits until the outcome is known. Either the faults have `ended` and the store recovered or ran
/// out of time, or the store `failed` during a fault, or it crashed.
pub(super) async fn outcome_is_certain(
    run: &Run<'_>,
    ended: impl Future<Output = ()>,
    failed: impl Future<Output = ()>,
) {
    let recovery = async {
        ended.await;
        let writes = WRITES.div_ceil(run.workloads.len() as u64);
        join_all(run.workloads().map(|workload| await_recovery(workload, writes))).await;
    };

    tokio::select! {
        () = recovery => {}
        () = failed => {}
        () = await_crash(run) => {}
    }
}

/// Waits until the healed store has served enough of this workload, or runs out of time.
async fn await_recovery(workload: &Workload<'_>, writes: u64) {
    let served = async {
        match &workload.commands {
            Some(commands) => commands.await_requests(writes).await,
            None => await_writes(&workload.clients, writes).await,
        }
    };
    tokio::time::timeout(settle_timeout(&workload.target), served).await.ok();
}

/// Waits until clients have seen a failover, and the store has been stable since.
pub(super) async fn await_failover(workload: &Workload<'_>) -> anyhow::Result<()> {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let events = workload.events.records();
        if with_history(&workload.clients, &workload.events, &workload.directory, move |history| {
            failover::is_over(&ended_now(history), &events)
        })
        .await?
        {
            return Ok(());
        }
    }
}

async fn await_crash(run: &Run<'_>) {
    let mut events = run.events.subscribe();
    while let Some(record) = events.recv().await {
        if let Event::Process {
            change: ProcessChange::Exited { cause: ExitCause::Crash, .. },
            ..
        } = record.event
        {
            return;
        }
    }
    std::future::pending().await
}
