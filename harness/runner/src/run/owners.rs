//! The moments at which a run waits for the owners of keys in a sharded store.

use std::collections::BTreeSet;

use anyhow::bail;
use splitbrain_history::operation::{Key, Op};
use splitbrain_record::Diagnostic;
use splitbrain_targets::{GroupId, Target};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::status::ClusterStatus;

use crate::suite::plan::PlannedRun;

/// The number of the workload's keys whose owners must be known before the load.
const FIRST_KEYS: usize = 64;

const HELP: &str = "docs/reference/targets.md explains `group`, `replicas` and `owner`";

/// In a sharded store, each key has an owner: the group of replicas that holds it. A store may create
/// its groups some time after its nodes answer. So this waits until the first keys of the workload and
/// the keys that faults name, as in `leader of KEY`, have owners, and those are ready.
pub(super) async fn await_owners(
    plan: &PlannedRun,
    target: &Target,
    cluster: &Cluster,
) -> anyhow::Result<()> {
    let Some(owners) = cluster.status().borrow().owners() else { return Ok(()) };
    let bound = target.description().timeouts().start;

    let roles: Vec<_> = plan.faults.iter().filter_map(|planned| planned.fault.role()).collect();
    let keys_of_faults: Vec<&Key> = roles.iter().filter_map(|role| role.key()).collect();
    keys_of_faults.iter().for_each(|key| owners.watch(key));

    let reads = plan.workload.first_reads(Default::default());
    let keys: Vec<&Key> =
        reads.iter().flat_map(Op::keys).take(FIRST_KEYS).chain(keys_of_faults).collect();
    owners.refresh(&keys, bound).await.map_err(|why| Diagnostic::new(why, HELP))?;

    let is_ready =
        |status: &ClusterStatus| status.is_ready() && owners.groups().is_subset(&status.groups());
    let mut status = cluster.status();
    tokio::time::timeout(bound, status.wait_for(is_ready)).await.ok();

    // The timeout itself is no error. An owner that no node reports is one, probably of the
    // description.
    let hosted = status.borrow().groups();
    let unknown: BTreeSet<GroupId> = &owners.groups() - &hosted;
    if !unknown.is_empty() {
        let message = format!(
            "`owner` names {}, but the nodes' status has only {}",
            quoted_names(&unknown),
            quoted_names(&hosted)
        );
        bail!(Diagnostic::new(message, HELP));
    }
    Ok(())
}

/// Updates the owners of the keys of these operations. If the store does not answer, the last
/// known owners remain.
pub(super) async fn refresh_owners(target: &Target, cluster: &Cluster, operations: &[Op]) {
    let Some(owners) = cluster.status().borrow().owners() else { return };
    let keys: Vec<&Key> = operations.iter().flat_map(Op::keys).collect();
    owners.refresh(&keys, target.description().timeouts().settle).await.ok();
}

fn quoted_names(groups: &BTreeSet<GroupId>) -> String {
    groups.iter().map(|group| format!("`{group}`")).collect::<Vec<_>>().join(", ")
}
