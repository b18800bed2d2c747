//! Implements `stop: after-faults` and `after-failover`, which end the load as soon as continuing
//! wouldn't change the result.

use crate::run::shared::context::Run;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::history::ended_now;
use crate::run::shared::history::with_history;
use crate::run::shared::workload::Workload;

use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_judge::measure::failover;
use splitbrain_record::{Event, ExitCause, ProcessChange};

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
        let writes = WRITES.div_ceil(run.loads.len() as u64);
        let served = join_all(run.loads.iter().map(|load| load.await_requests(writes)));
        tokio::time::timeout(settle_timeout(&run.target), served).await.ok();
    };

    tokio::select! {
        () = recovery => {}
        () = failed => {}
        () = await_crash(run) => {}
    }
}

/// Waits until clients have seen a failover, and the store has been stable since.
pub(super) async fn await_failover(workload: &Workload<'_>) -> anyhow::Result<()> {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let events = workload.events.records();
        if with_history(workload, move |history| failover::is_over(&ended_now(history), &events))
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
