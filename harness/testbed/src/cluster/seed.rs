//! Lets the first node become the leader before the others start and join it.

use splitbrain_record::Role;
use splitbrain_targets::description::Description;
use splitbrain_targets::{Target, Topology, template};
use tokio::time::{sleep, timeout};

use crate::host::POLL_INTERVAL;

/// If the other nodes join through the seed node, waits until the seed is the leader. Many
/// stores only try to join once.
///
/// The seed may need the other nodes' votes to become leader, so we only wait briefly, and
/// timing out is not an error.
pub(super) async fn await_seed(target: &Target, topology: &Topology) {
    let description = target.description();
    if target.nodes() == 1 || !joins_a_leading_seed(description) {
        return;
    }

    let timeouts = description.timeouts();
    let leads = async {
        while let Some(status) = target.status(topology, topology.first(), timeouts.status).await
            && !status.replicas.iter().any(|replica| replica.role == Role::Leader)
        {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(timeouts.start / 3, leads).await.ok();
}

/// Returns whether we should wait for the seed to lead. A target with `ready` defines for itself
/// what the next node waits for.
fn joins_a_leading_seed(description: &Description) -> bool {
    let mut names = description.node_commands().flat_map(template::names);
    let has_seed = description.launch.first.is_some()
        || names.any(|name| name.starts_with("seed.") || name.starts_with("n1."));

    has_seed
        && description.launch.one_by_one.at_first_start()
        && description.reports_leader()
        && description.status.ready.is_none()
}
