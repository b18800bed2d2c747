//! `stop: after-faults`: ends the load as soon as more of it would not change the result.

use futures_util::future::join_all;
use splitbrain_record::{Event, ExitCause, ProcessChange};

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
                // The first round of commands may have begun before the heal.
                Some(commands) => commands.await_successes(2 * u64::from(self.plan.clients)).await,
                None => self.await_writes(WRITES).await,
            }
        };
        tokio::time::timeout(self.settle_timeout(), served).await.ok();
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
