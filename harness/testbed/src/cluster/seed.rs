//! Lets the first node become the leader before the others start and join it.

use std::collections::BTreeMap;
use std::sync::Arc;

use splitbrain_history::operation::{Key, Op, OpKind, Outcome, Value};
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
pub(super) async fn await_seed(target: &Target, topology: &Arc<Topology>) {
    let description = target.description();
    // A target with `ready` defines for itself what the next node waits for.
    let is_awaited = has_seed(description)
        && description.launch.one_by_one.at_first_start()
        && description.status.ready.is_none();
    if target.nodes() == 1 || !is_awaited {
        return;
    }

    let limit = description.timeouts().start / 3;
    if description.reports_leader() {
        timeout(limit, await_leader_role(target, topology)).await.ok();
    } else if shows_leadership_by_writing(description) {
        timeout(limit, await_accepted_write(target, topology)).await.ok();
    }
}

/// Returns whether nodes join through a seed, but start without waiting for it.
pub(super) fn is_unawaited(description: &Description) -> bool {
    has_seed(description) && !description.launch.one_by_one.at_first_start()
}

fn has_seed(description: &Description) -> bool {
    let mut names = description.node_commands().flat_map(template::names);
    description.launch.first.is_some()
        || names.any(|name| name.starts_with("seed.") || name.starts_with("n1."))
}

/// Returns whether a seed that leads would accept a write. It may not if `after` steps still have
/// to set up the store.
fn shows_leadership_by_writing(description: &Description) -> bool {
    let client = &description.client;
    description.general.leaders.is_one()
        && description.launch.after.is_empty()
        && (client.driver.is_some() || client.requests().contains_key(&OpKind::Write))
}

async fn await_leader_role(target: &Target, topology: &Topology) {
    let limit = target.description().timeouts().status;
    while let Some(status) = target.status(topology, topology.first(), limit).await
        && !status.replicas.iter().any(|replica| replica.role == Role::Leader)
    {
        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until the seed accepts a write, to a key that no workload reads.
async fn await_accepted_write(target: &Target, topology: &Arc<Topology>) {
    let limit = target.description().timeouts().status;
    let address = topology.nodes[&topology.first()].client;
    let write = Op::Write { key: Key::new("preflight"), value: Value(1) };

    loop {
        let outcome = target
            .client(topology, topology.first(), address, &BTreeMap::new(), limit)
            .call(&write)
            .await;
        if matches!(outcome, Outcome::Ok(_)) || outcome.is_unsupported() {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
