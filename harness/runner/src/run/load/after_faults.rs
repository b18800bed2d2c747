//! `stop: after-faults` and `after-failover`: end the load as soon as more of it would not change the result.

use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_judge::measure::failover;
use splitbrain_record::{Event, ExitCause, ProcessChange};

use super::extension::ended_now;
use crate::run::ActiveRun;

/// The acknowledged writes after the last heal: more than the evidence of a run requires.
const WRITES: u64 = 40;

impl ActiveRun<'_> {
    /// Waits until the store has recovered from the faults that have `ended`, has had its time for that, has
    /// `failed` in one of them, or has crashed.
    pub(crate) async fn outcome_is_certain(
        &self,
        ended: impl Future<Output = ()>,
        failed: impl Future<Output = ()>,
    ) {
        let recovery = async {
            ended.await;
            join_all(self.workloads().map(ActiveRun::await_recovery)).await;
        };

        tokio::select! {
            () = recovery => {}
            () = failed => {}
            () = self.await_crash() => {}
        }
    }

    /// Waits until the healed store has served enough of this workload, or has had its time for that.
    async fn await_recovery(&self) {
        let served = async {
            match &self.commands {
                Some(commands) => commands.await_requests(WRITES).await,
                None => self.await_writes(WRITES).await,
            }
        };
        tokio::time::timeout(self.settle_timeout(), served).await.ok();
    }

    /// Waits until clients have seen a failover, and the store has been stable since.
    pub(crate) async fn await_failover(&self) -> anyhow::Result<()> {
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let events = self.events.records();
            if self
                .with_history(move |history| failover::is_over(&ended_now(history), &events))
                .await?
            {
                return Ok(());
            }
        }
    }

    async fn await_crash(&self) {
        let mut events = self.events.subscribe();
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
}
