//! Reads the keys of the elements that a set's final lists lack, before we call them lost.
//!
//! For example, a store may return only the first 100 elements of a list. If the key of element 101
//! exists, the checkers know that it is not lost.

use std::collections::VecDeque;

use consistency_checker::final_state::unlisted::unlisted_keys;
use futures_util::future::try_join_all;
use rand::seq::SliceRandom;
use splitbrain_history::operation::{Consistency, Key, NodeId, Op, Outcome, Reply};
use splitbrain_history::{Kind, Micros};
use splitbrain_testbed::clock::micros;
use tokio::time::sleep;

use crate::run::phases::audit::connections::{Connections, RETRY_PAUSE, connect};
use crate::run::phases::audit::final_reads::send_final_reads;
use crate::run::shared::demands::{has_one_leader, settle_timeout};
use crate::run::shared::history::with_history;
use crate::run::shared::nodes::running_nodes;
use crate::run::shared::waits::extended;
use crate::run::shared::workload::Workload;

/// Reads as many of the unlisted keys as a quarter of `settle` allows, and lists their sets again.
pub(super) async fn look_up_unlisted(workload: &Workload<'_>) -> anyhow::Result<()> {
    if workload.plan.workload.kind() != Kind::Set {
        return Ok(());
    }
    let mut keys = with_history(workload, |history| unlisted_keys(&history)).await?;
    if keys.is_empty() {
        return Ok(());
    }

    // If time runs out, the keys that we did read should be a fair sample.
    keys.shuffle(&mut workload.plan.seed.stream("lookups"));
    let nodes = running_nodes(workload.plan, &workload.target, &workload.cluster).await;
    let began = workload.clock.now();
    let shares = workload.clients.shares(&keys);
    try_join_all(shares.map(|share| look_up_share(workload, &nodes, share, began))).await?;

    // An element may have arrived between the last list and its lookup.
    let keys = keys.into_iter().collect();
    let lists = workload.plan.workload.final_reads(&keys, Consistency::Linearizable);
    send_final_reads(workload, &lists).await
}

/// Looks up keys from one client, until all are served or time runs out.
async fn look_up_share(
    workload: &Workload<'_>,
    nodes: &[NodeId],
    keys: &[Key],
    began: Micros,
) -> anyhow::Result<()> {
    let mut client = connect(&workload.cluster, &workload.clients, nodes).await?;
    let limit = settle_timeout(&workload.target) / 4;
    let is_late = || {
        let elapsed = workload.clock.now() - began;
        elapsed >= micros(limit) && elapsed >= micros(extended(&workload.events, limit, began))
    };

    let mut pending: VecDeque<&Key> = keys.iter().collect();
    while let Some(key) = pending.pop_front() {
        match look_up(&mut client, key, has_one_leader(&workload.target)).await {
            Lookup::Served => {}
            Lookup::Unserved => {
                pending.push_back(key);
                sleep(RETRY_PAUSE).await;
            }
            Lookup::Unsupported => break,
        }
        if is_late() {
            break;
        }
    }
    Ok(())
}

/// How the reads of one key ended.
enum Lookup {
    Served,
    Unserved,
    /// The store can't read single elements, as a message queue can't.
    Unsupported,
}

/// Reads a key at each node in turn, until one has it. With a single leader, the first response
/// decides, as it does for the list.
async fn look_up(client: &mut Connections, key: &Key, has_one_leader: bool) -> Lookup {
    let read = Op::Read { key: key.clone(), consistency: Consistency::Linearizable };

    let mut lookup = Lookup::Unserved;
    for node in client.nodes_for(&read) {
        match client.at(node).final_read(&read).await {
            Outcome::Ok(Reply::Read(None)) if !has_one_leader => lookup = Lookup::Served,
            Outcome::Ok(_) => return Lookup::Served,
            outcome if outcome.is_unsupported() => return Lookup::Unsupported,
            Outcome::Fail(_) | Outcome::Info(_) => {}
        }
    }
    lookup
}
