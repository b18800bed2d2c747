//! The final audit, which examines the healed cluster in the same way for every workload and model.
//!
//! 1. Read the final state: [`settle`], [`compare`] the replicas, and send the [`final_reads`].
//! 2. [`rewrite`] some keys, and read them again.
//! 3. [`restart`] all nodes, and repeat both steps.
//!
//! The order matters: a read can repair a replica, a write can repair a key, and a restart can repair a
//! node. For the same reason the audit ends as soon as a violation is proven. It decides nothing else: its
//! operations go into the history, and the checkers judge them with the load.

mod compare;
mod connections;
mod final_reads;
mod followers;
mod replicas;
mod restart;
mod rewrite;
mod sample;
mod settle;

use std::collections::BTreeSet;
use std::time::Duration;

use consistency_checker::check::failing_final_state;
use futures_util::future::try_join_all;
use splitbrain_history::operation::{Consistency, Key, NodeId};
use splitbrain_history::{History, Micros};
use splitbrain_judge::ongoing;
use splitbrain_record::{Event, KnownBug, Phase, Restart, Settling};
use splitbrain_workloads::WorkloadSpec;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

pub(super) use self::compare::convergence_timeout;
pub(super) use self::restart::planned_restart;
use splitbrain_testbed::status::ClusterStatus;

use super::ActiveRun;
use super::commands::CommandLoad;
use super::evaluate::read_history;
use crate::suite::stop::is_provable_early;

/// The pause before a request is sent again. A store may refuse at once during a whole election.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The occasions on which the audit reads the final state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Healed,
    Rewritten,
    Restarted,
    RewrittenAfterRestart,
}

impl ActiveRun<'_> {
    /// Audits all workloads, until that is done or its deadline has passed. `before` is the cluster's
    /// status before the load, which lasted for `load`.
    pub(super) async fn audit(&self, before: &ClusterStatus, load: Duration) -> anyhow::Result<()> {
        // A slow store has written less, so the time for reading its data is in proportion to the load.
        let limit = 5 * (load + self.catch_up_timeout())
            + 2 * self.target.description().timeouts().start
            + self.commands.as_ref().map_or(Duration::ZERO, CommandLoad::time_for_finals);
        let deadline = timeout(2 * limit, self.sleep_unstarved(self.clock.now(), limit));
        tokio::select! {
            result = self.run_stages(before) => result?,
            _ = deadline => self.events.emit(Event::AuditTimedOut),
        }
        self.close_connections().await
    }

    /// Takes all workloads through each stage together, because the restart affects them all.
    async fn run_stages(&self, before: &ClusterStatus) -> anyhow::Result<()> {
        self.events.emit(Event::Phase(Phase::Quiesce));
        self.run_stage(Stage::Healed, before).await?;
        if self.built_in_workloads().next().is_none() || self.has_new_damage().await? {
            return Ok(());
        }

        // Replicas that are still missing are not waited for again.
        let before = &self.cluster.status().borrow().clone();
        if self.may_write() {
            self.events.emit(Event::Phase(Phase::Rewrite));
            self.run_stage(Stage::Rewritten, before).await?;
        }

        let restart = planned_restart(self.plan, self.target.description());
        if restart == Restart::Nothing || self.has_new_damage().await? {
            return Ok(());
        }
        if !self.restart_all(restart).await? {
            return Ok(());
        }

        self.run_stage(Stage::Restarted, before).await?;
        if self.may_write() && !self.has_new_damage().await? {
            self.run_stage(Stage::RewrittenAfterRestart, before).await?;
        }
        Ok(())
    }

    async fn run_stage(&self, stage: Stage, before: &ClusterStatus) -> anyhow::Result<()> {
        try_join_all(self.workloads().map(|workload| workload.examine(stage, before))).await?;
        Ok(())
    }

    /// Runs one stage for this workload.
    async fn examine(&self, stage: Stage, before: &ClusterStatus) -> anyhow::Result<()> {
        // Final commands may change the data, so they run only once.
        if let Some(commands) = &self.commands {
            if stage == Stage::Healed {
                self.settle(stage, before).await;
                commands.run_finals().await?;
            }
            return Ok(());
        }

        let keys = match stage {
            Stage::Healed | Stage::Restarted => self.clients.recorder.written_keys(),
            Stage::Rewritten | Stage::RewrittenAfterRestart => self.rewrite_keys(stage).await?,
        };
        if matches!(stage, Stage::Rewritten | Stage::RewrittenAfterRestart) && keys.is_empty() {
            return Ok(());
        }

        // Without a leader there are no positions to wait for, and waiting would count as convergence.
        let began = self.clock.now();
        if stage == Stage::Healed && !self.has_one_leader() {
            self.read_final_state(stage, &keys, began, &Settling::NoPositions).await?;
            self.settle(stage, before).await;
            return Ok(());
        }

        let settling = self.while_nudging(self.settle(stage, before)).await;
        if stage == Stage::Restarted && matches!(settling, Settling::Never { .. }) {
            return Ok(());
        }
        self.read_final_state(stage, &keys, began, &settling).await
    }

    /// Compares the replicas of `keys`, and reads them.
    ///
    /// Replicas can agree while an acknowledged write still waits in a queue or a hint. If the store may
    /// return old data, we therefore read the affected keys again until nothing is missing or time is up.
    async fn read_final_state(
        &self,
        stage: Stage,
        keys: &BTreeSet<Key>,
        began: Micros,
        settling: &Settling,
    ) -> anyhow::Result<()> {
        let mut reads = self.plan.workload.final_reads(keys, Consistency::Linearizable);
        // In a sharded store, the owner of a key says which nodes have a replica of it.
        self.refresh_owners(&reads).await;

        let mut comparison = self.begin_comparison(stage, keys, began, settling).await?;
        self.while_nudging(self.compare(&mut comparison)).await;

        if stage == Stage::Healed {
            self.events.emit_own(Event::Phase(Phase::FinalReads));
            if !matches!(settling, Settling::Never { .. }) {
                self.read_at_followers(&reads).await?;
            }
        }

        loop {
            // This is decided before the reads, so that the last ones begin after the time is up.
            let may_repeat = !self.is_late(&comparison) && self.may_read_old_data();
            self.send_final_reads(&reads).await?;
            if !may_repeat {
                return Ok(());
            }
            let Some(failing) = self.with_history(failing_final_state).await? else {
                return Ok(());
            };

            // Repeating the reads that were right would give each of them another chance to be stale.
            let again = self.plan.workload.final_reads(&failing, Consistency::Linearizable);
            if !again.is_empty() {
                reads = again;
            }
            comparison.suspects = failing;

            sleep(RETRY_PAUSE.max(comparison.elapsed() / 4)).await;
            self.compare(&mut comparison).await;
        }
    }

    /// Returns whether the guarantee under test, or a known bug, allows a read to miss an acknowledged write.
    fn may_read_old_data(&self) -> bool {
        use WorkloadSpec::{Bank, BoundedReads, Sessions, Siblings, UniqueIds, Watch};

        let mut known = self.plan.known.iter().flat_map(KnownBug::anomalies);
        self.plan.consistency.is_some_and(|level| !level.is_strongest())
            || known.any(is_provable_early)
            || matches!(
                self.plan.workload,
                Bank(_) | BoundedReads(_) | Sessions(_) | Siblings(_) | UniqueIds(_) | Watch(_)
            )
    }

    /// Returns whether the audit must stop, because its next step could repair damage that fails the run.
    async fn has_new_damage(&self) -> anyhow::Result<bool> {
        self.record_known_bugs().await?;
        for workload in self.built_in_workloads() {
            let events = workload.events.records();
            if workload
                .with_history(move |history| ongoing::has_new_damage(&events, history))
                .await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Applies a function to the history so far, on a thread that may block.
    pub(super) async fn with_history<T: Send + 'static>(
        &self,
        function: impl FnOnce(History) -> T + Send + 'static,
    ) -> anyhow::Result<T> {
        let recorder = self.clients.recorder.clone();
        let path = self.directory.history();
        let retired = self.retired_nodes();
        let apply = move || {
            recorder.flush()?;
            let mut history = read_history(&path)?;
            history.header.without_clients.extend(retired);
            Ok(function(history))
        };
        spawn_blocking(apply).await?
    }

    /// Returns the members that serve clients and whose processes have not exited.
    async fn running_nodes(&self) -> Vec<NodeId> {
        let mut exited = self.cluster.exited_nodes().await;
        if self.may_lose_nodes() {
            exited.extend(self.cluster.status().borrow().silent_nodes());
        }
        self.target.client_nodes().into_iter().filter(|node| !exited.contains(node)).collect()
    }

    /// Returns the timeout of a wait that began at `from`, plus the time in which the store could not
    /// work because it had no processor.
    pub(super) fn extended(&self, timeout: Duration, from: Micros) -> Duration {
        timeout + Duration::from_micros(self.events.starved_since(from).0)
    }

    /// Sleeps until the store has had `limit` to work since `from`.
    async fn sleep_unstarved(&self, from: Micros, limit: Duration) {
        let elapsed = || Duration::from_micros((self.clock.now() - from).0);
        while let Some(rest) = self.extended(limit, from).checked_sub(elapsed()) {
            sleep(rest).await;
        }
    }

    /// Returns whether the healed store must accept writes without the help of an operator.
    pub(super) fn may_write(&self) -> bool {
        self.target.description().admin.final_write != Some(false)
    }

    pub(super) fn has_one_leader(&self) -> bool {
        self.target.description().general.leaders.is_one()
    }

    pub(super) fn settle_timeout(&self) -> Duration {
        self.target.description().timeouts().settle
    }
}
