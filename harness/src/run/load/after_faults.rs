//! `stop: after-faults`: ends the load as soon as more of it would not change the result.

use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_reports::judge::successes_required;
use splitbrain_reports::record::{Event, ExitCause, ProcessChange};

use crate::run::ActiveRun;

/// The acknowledged writes after the last heal: more than the evidence of a run requires.
const WRITES: u64 = 40;

/// The longest wait for a kind of operation that has succeeded too seldom.
const EVIDENCE_WAIT: Duration = Duration::from_secs(5);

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
            join_all(self.workloads().map(ActiveRun::await_evidence)).await;
        };

        tokio::select! {
            () = recovery => {}
            () = failed => {}
            () = self.await_crash() => {}
        }
    }

    /// Waits until the healed store has served enough of this workload, or has had its time for that.
    async fn await_evidence(&self) {
        // The final audit judges a store that does not serve.
        let limit = self.target.description().timeouts().settle;
        if tokio::time::timeout(limit, self.await_writes(WRITES)).await.is_ok() {
            tokio::time::timeout(EVIDENCE_WAIT, self.await_each_kind()).await.ok();
        }
    }

    /// Waits until each kind of operation has succeeded as often as the judge requires.
    async fn await_each_kind(&self) {
        for kind in self.plan.workload.kinds() {
            while self.clients.recorder.successes_of(kind) < successes_required(kind) {
                tokio::time::sleep(Duration::from_millis(50)).await;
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
