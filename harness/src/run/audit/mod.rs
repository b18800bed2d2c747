//! The final audit, which examines the healed cluster in the same way for every workload and model.
//!
//! | question | collected by | judged by |
//! |---|---|---|
//! | Are the replicas equal? | [`compare`]: local reads at every node | the checker `agreement` |
//! | Are the writes durable? | [`final_reads`]: reads of every written key | the checker `lost-write` |
//! | Does the cluster serve? | [`serving`]: probes of each kind of operation, node and key | the gate `serving` |
//!
//! The order matters: an ordinary read can repair a replica, and a write can repair a key. The audit
//! decides only when to stop waiting, and whether to [`resume`] the load after the first comparison.

mod answers;
mod compare;
mod connections;
mod effect;
mod elements;
mod expectation;
mod final_reads;
mod followers;
mod probe;
mod read_back;
mod replicas;
mod requirements;
mod resume;
mod retry;
mod sample;
mod serving;
mod settle;

use std::time::Duration;

use splitbrain_reports::record::{Event, Phase, Settling};
use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::judge::final_state_fails;
use splitbrain_workloads::operation::{Consistency, NodeId, Op};
use splitbrain_workloads::workload::WorkloadSpec;
use tokio::task::spawn_blocking;

pub(super) use self::compare::convergence_timeout;
pub(super) use self::elements::ReadableLevels;
use super::ActiveRun;
use super::evaluate::read_history;
use crate::testbed::status::ClusterStatus;

/// The shortest pause before the final state is read again.
const REREAD_PAUSE: Duration = Duration::from_millis(250);

/// A starved machine extends a timeout by at most this many times its length.
const EXTENSIONS_MAX: u32 = 4;

impl ActiveRun<'_> {
    /// Audits the healed cluster. `before` is its status before the load.
    pub(super) async fn audit(&self, before: &ClusterStatus) -> anyhow::Result<()> {
        let healed = self.clock.now();
        self.events.emit_own(Event::Phase(Phase::Quiesce));

        // Without a leader there are no positions to wait for, and waiting would count as convergence.
        let settling;
        if self.target.description().general.leaders.is_one() {
            settling = self.settle(before).await;
            self.read_final_state(healed, &settling).await?;
        } else {
            self.read_final_state(healed, &Settling::NoPositions).await?;
            settling = self.settle(before).await;
        }

        let serving = self.probe_serving(&settling).await?;
        self.events.emit_own(Event::Serving(serving));
        self.clients.close_connections().await
    }

    /// Compares the replicas, and reads all data. The answers go into the history, for the checkers.
    /// `settling` says whether the nodes have caught up with the log since the faults were `healed`.
    ///
    /// Replicas can agree while an acknowledged write still waits in a queue or a hint. If the store may
    /// answer with old data, both steps are therefore repeated until nothing is missing or time is up.
    async fn read_final_state(&self, healed: Micros, settling: &Settling) -> anyhow::Result<()> {
        let mut comparison = self.begin_comparison(healed, settling).await?;
        self.compare(&mut comparison).await;

        // If the load ended before the cluster had recovered, run more of it and compare again.
        if self.needs_more_load(settling).await? {
            self.resume_load().await?;
            // It is not known which nodes have caught up with the new writes.
            let unknown = Settling::NoPositions;
            // The judge measures from events how long the replicas took to agree after the heal, so a
            // second comparison must emit none.
            comparison = self.begin_comparison(self.clock.now(), &unknown).await?.without_events();
            self.compare(&mut comparison).await;
        }

        self.events.emit_own(Event::Phase(Phase::FinalReads));
        let reads = self.reads_of_all_data(Consistency::Linearizable);
        // A follower can hold the right data and still answer wrongly, so followers get the reads too.
        if !matches!(settling, Settling::Never { .. }) {
            self.read_at_followers(&reads).await?;
        }

        loop {
            // This is decided before the reads, so that the last ones begin after the time is up.
            let may_repeat = !self.is_late(&comparison) && self.may_read_old_data();
            self.send_final_reads(&reads).await?;
            let must_repeat = may_repeat && self.final_state_fails().await?;
            if !must_repeat {
                return Ok(());
            }

            tokio::time::sleep(REREAD_PAUSE.max(comparison.elapsed() / 4)).await;
            self.compare(&mut comparison).await;
        }
    }

    fn reads_of_all_data(&self, consistency: Consistency) -> Vec<Op> {
        self.plan.workload.final_reads(&self.clients.recorder.written_keys(), consistency)
    }

    /// Returns whether the promise under test allows a read to miss an acknowledged write.
    fn may_read_old_data(&self) -> bool {
        use WorkloadSpec::{Bank, BoundedReads, Sessions, Siblings, UniqueIds, Watch};

        self.plan.consistency.is_some_and(|level| !level.is_strongest())
            || matches!(
                self.plan.workload,
                Bank(_) | BoundedReads(_) | Sessions(_) | Siblings(_) | UniqueIds(_) | Watch(_)
            )
    }

    /// Returns whether the final reads so far already show a violation.
    async fn final_state_fails(&self) -> anyhow::Result<bool> {
        let history = self.history_so_far().await?;
        Ok(spawn_blocking(move || final_state_fails(history)).await?)
    }

    async fn history_so_far(&self) -> anyhow::Result<History> {
        let recorder = self.clients.recorder.clone();
        let path = self.directory.history();
        let read = move || {
            recorder.flush()?;
            read_history(&path)
        };
        spawn_blocking(read).await?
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
    fn extended(&self, timeout: Duration, from: Micros) -> Duration {
        let starved = Duration::from_micros(self.events.starved_since(from).0);
        timeout + starved.min(timeout * EXTENSIONS_MAX)
    }

    /// Returns whether the healed store must accept writes without the help of an operator.
    fn may_write(&self) -> bool {
        self.target.description().admin.final_write != Some(false)
    }

    fn settle_timeout(&self) -> Duration {
        self.target.description().timeouts().settle
    }
}
