//! The moments at which a run waits for the owners of keys in a sharded store.

use std::collections::BTreeSet;

use anyhow::{anyhow, ensure};
use splitbrain_workloads::operation::{Key, Op};

use super::Run;
use crate::store::GroupId;
use crate::testbed::status::ClusterStatus;

/// The number of the workload's keys whose owners must be known before the load.
const FIRST_KEYS: usize = 64;

impl Run<'_> {
    /// Waits until the keys that faults name and the first keys of the workload have owners, and those are
    /// ready. A store may create its groups some time after its nodes answer.
    pub(super) async fn await_owners(&self) -> anyhow::Result<()> {
        let Some(owners) = self.cluster.status().borrow().owners() else { return Ok(()) };
        let roles: Vec<_> =
            self.plan.faults.iter().filter_map(|fault| fault.fault.role()).collect();
        let named: Vec<&Key> = roles.iter().filter_map(|role| role.key()).collect();
        named.iter().for_each(|key| owners.watch(key));
        let reads = self.plan.workload.first_reads(Default::default());
        let keys: Vec<&Key> =
            reads.iter().flat_map(Op::keys).take(FIRST_KEYS).chain(named).collect();
        let help = "= help: docs/targets.md explains `group`, `replicas` and `owner`";
        let bound = self.target.description().timeouts().start;
        owners.refresh(&keys, bound).await.map_err(|why| anyhow!("{why}\n  {help}"))?;

        let is_ready = |status: &ClusterStatus| {
            status.is_ready() && owners.groups().is_subset(&status.groups())
        };
        let mut status = self.cluster.status();
        tokio::time::timeout(bound, status.wait_for(is_ready)).await.ok();
        let hosted = status.borrow().groups();
        let unknown: BTreeSet<GroupId> = &owners.groups() - &hosted;
        let names = |groups: &BTreeSet<GroupId>| {
            groups.iter().map(|group| format!("`{group}`")).collect::<Vec<_>>().join(", ")
        };
        ensure!(
            unknown.is_empty(),
            "`owner` names {}, but the status of the nodes has only {}\n  {help}",
            names(&unknown),
            names(&hosted)
        );
        Ok(())
    }

    /// Updates the owners of the keys of these operations. If the store does not answer, the last
    /// known owners remain.
    pub(super) async fn refresh_owners(&self, operations: &[Op]) {
        let Some(owners) = self.cluster.status().borrow().owners() else { return };
        let keys: Vec<&Key> = operations.iter().flat_map(Op::keys).collect();
        owners.refresh(&keys, self.target.description().timeouts().settle).await.ok();
    }
}
