//! Resumes the load for a moment, if it ended before the cluster had recovered.
//!
//! Probes show that a node answers. Only the workload and its checkers show that the answers are right:
//! a restarted node may acknowledge writes and drop them, or hand out old fencing tokens again.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use splitbrain_reports::record::{Purpose, Settling};
use splitbrain_workloads::history::{History, Micros};
use tokio::sync::watch;

use crate::run::ActiveRun;

/// The load has exercised the healed cluster if that acknowledged this many writes, and each node that
/// serves clients served this many operations.
const WRITES: u64 = 30;
const OPERATIONS_AT_EACH_NODE: u64 = 10;

/// The resumed load lasts at least this long, so that it also has the workload's rarer operations.
const DURATION_MIN: Duration = Duration::from_secs(1);

impl ActiveRun<'_> {
    /// Returns whether the load must be resumed. A violation in the final state is left as it is, because
    /// more writes might repair it.
    pub(super) async fn needs_more_load(&self, settling: &Settling) -> anyhow::Result<bool> {
        let Some(faults) = self.time_of_faults() else { return Ok(false) };
        let is_test = self.plan.purpose == Purpose::Test && self.by_hand.is_none();
        let must_serve = is_test && self.may_write();
        if !must_serve || matches!(settling, Settling::Never { .. }) {
            return Ok(false);
        }

        let history = self.history_so_far().await?;
        Ok(!has_load_since(&history, faults.to) && !self.final_state_fails().await?)
    }

    /// Runs the workload until [`WRITES`] are acknowledged, and at most as long as before.
    pub(super) async fn resume_load(&self) -> anyhow::Result<()> {
        let limit = self.plan.duration.duration().min(self.settle_timeout());
        let (stop, is_stopped) = watch::channel(false);
        let mut load = pin!(self.new_load().await?.drive(limit, is_stopped));

        let enough =
            async { tokio::join!(self.await_writes(WRITES), tokio::time::sleep(DURATION_MIN)) };
        tokio::select! {
            ended = &mut load => ended?,
            _ = enough => {
                stop.send_replace(true);
                load.await?
            }
        };
        self.clients.close_connections().await
    }
}

/// Returns whether the load has exercised the cluster since it was `healed`, as [`WRITES`] defines it.
fn has_load_since(history: &History, healed: Micros) -> bool {
    let mut writes = 0;
    let mut served = BTreeMap::<_, u64>::new();
    for operation in &history.operations {
        if operation.is_final || operation.reply().is_none() {
            continue;
        }

        // A node that served only before the heal gets an entry too, which stays at zero.
        let at_node = served.entry(operation.first_node()).or_default();
        if operation.invoked.at > healed {
            *at_node += 1;
            writes += u64::from(!operation.op.is_read());
        }
    }

    writes >= WRITES && served.values().all(|count| *count >= OPERATIONS_AT_EACH_NODE)
}
