//! Waits for key owners to become known in a sharded store, at the points where a run needs them.

use std::collections::BTreeSet;

use anyhow::bail;
use splitbrain_history::operation::{Key, Op};
use splitbrain_record::Diagnostic;
use splitbrain_targets::{GroupId, Target};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::status::ClusterStatus;

use crate::suite::plan::PlannedRun;

/// We need to know the owners for this many workload keys before the load starts.
const FIRST_KEYS: usize = 64;

const HELP: &str = "docs/reference/targets.md explains `group`, `replicas` and `owner`";

/// Waits until the workload's first keys, and any keys that faults refer to (as in `leader of
/// KEY`), have owners that are ready. In a sharded store, a key's owner is the replica group that
/// holds it. We have to wait because a store may create its groups some time after its nodes start
/// responding.
pub(crate) async fn await_owners(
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

    // The timeout itself isn't an error. But an owner that no node reports is, and it's probably a
    // mistake in the target.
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

/// Refreshes the owners for these operations' keys. If the store doesn't respond, we keep the last
/// known owners.
pub(crate) async fn refresh_owners(target: &Target, cluster: &Cluster, operations: &[Op]) {
    let Some(owners) = cluster.status().borrow().owners() else { return };
    let keys: Vec<&Key> = operations.iter().flat_map(Op::keys).collect();
    owners.refresh(&keys, target.description().timeouts().settle).await.ok();
}

fn quoted_names(groups: &BTreeSet<GroupId>) -> String {
    groups.iter().map(|group| format!("`{group}`")).collect::<Vec<_>>().join(", ")
}
