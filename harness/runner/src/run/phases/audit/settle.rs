//! Waits for the healed cluster to settle: all nodes must be ready, have their replicas open, and
//! have applied all committed entries.
//!
//! For example, say n3 restarts, and the commit index is 500 when the cluster becomes ready. We
//! wait until every node has applied entry 500. If n3 is still behind at the timeout, we record
//! that it never settled.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::wording::row;
use splitbrain_record::{Event, Settling};
use splitbrain_results::secret;
use splitbrain_targets::{GroupId, Position, Target};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::status::ClusterStatus;
use tokio::time::timeout;

use crate::run::phases::audit::patience::patience;
use crate::run::phases::audit::stage::Stage;
use crate::run::shared::demands::catch_up_timeout;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::demands::may_lose_nodes;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::tolerated::missing_nodes;
use crate::run::shared::tolerated::retired_nodes;
use crate::run::shared::waits::STABLE_FOR;
use crate::run::shared::waits::await_stable;
use crate::run::shared::waits::sleep_unstarved;
use crate::run::shared::workload::Workload;

/// Waits for the cluster, and records the result. `before` is its status before the load.
pub(super) async fn settle(
    workload: &Workload<'_>,
    stage: Stage,
    before: &ClusterStatus,
) -> Settling {
    let exited = missing_nodes(&workload.cluster, &workload.events).await;
    let settling = if may_lose_nodes(workload.plan, &workload.target) {
        await_primary(workload).await
    } else if exited.is_empty() {
        await_settled(workload, stage, before).await
    } else {
        with_nodes_down(&workload.target, &workload.cluster, exited).await
    };

    match (stage, &settling) {
        (Stage::Restarted, Settling::Never { why, .. }) => {
            workload.events.emit_own(Event::RestartFailed(why.clone()));
        }
        (Stage::Healed, _) | (_, Settling::Never { .. }) => {
            workload.events.emit_own(Event::Settling(settling.clone()));
        }
        _ => {}
    }
    settling
}

/// Waits until the responding nodes agree on one leader.
async fn await_primary(workload: &Workload<'_>) -> Settling {
    let began = Instant::now();
    let is_ready = |status: &ClusterStatus| has_primary(status, began);

    let deadline = sleep_unstarved(
        &workload.events,
        workload.clock,
        workload.clock.now(),
        settle_timeout(&workload.target),
    );
    match await_stable(&workload.cluster, workload.clock, STABLE_FOR, deadline, is_ready).await {
        Some(_) => Settling::HasPrimary,
        None => {
            unsettled(
                &workload.target,
                &workload.cluster,
                &workload.events,
                &ClusterStatus::default(),
            )
            .await
        }
    }
}

/// Handles a cluster with nodes down. It can't settle, so we only wait for one fresh status from
/// the surviving nodes. Survivors that haven't caught up count as behind too, but we don't blame
/// them, since they may have lost their majority.
async fn with_nodes_down(target: &Target, cluster: &Cluster, exited: Vec<NodeId>) -> Settling {
    let began = Instant::now();
    let others_answer = |status: &ClusterStatus| {
        status.since(began).silent_nodes().iter().all(|node| exited.contains(node))
    };
    let mut status = cluster.status();
    let limit = target.description().timeouts().status;
    timeout(limit, status.wait_for(others_answer)).await.ok();

    let recent = status.borrow().since(began);
    let lagging = recent.lagging_nodes(&recent.commit_indices());
    let mut behind: BTreeSet<NodeId> = lagging.into_iter().map(|(node, _)| node).collect();
    behind.extend(&exited);

    let reasons: Vec<String> = exited.iter().map(|node| format!("{node} is down")).collect();
    Settling::Never { behind: behind.into_iter().collect(), why: reasons.join(", ") }
}

/// Waits for three things in turn: each group has as many replicas as `before` the load, the
/// cluster is ready, and every node has applied what was committed by then. Returns how long that
/// took, or which nodes stayed behind. We skip the third step if the nodes don't report log
/// positions.
async fn await_settled(workload: &Workload<'_>, stage: Stage, before: &ClusterStatus) -> Settling {
    let limit = catch_up_timeout(workload.plan, &workload.target);
    // Note the current time on both the run's event clock and the status polling clock.
    let healed = workload.clock.now();
    let began = Instant::now();
    let retired = &retired_nodes(&workload.events);
    let members_only = |status: &ClusterStatus| status.clone().without_all(retired);
    let settled_at = |at: Micros| Settling::After(Micros(at.0.saturating_sub(healed.0)));

    // After a heal or a restart, a returning node may still disrupt a cluster that looks ready.
    // Rewrites disturb nothing, so one fresh status is enough after those. On a crash image, the
    // last node is already back.
    let period = match stage {
        _ if workload.plan.image().is_some() => Duration::ZERO,
        Stage::Healed | Stage::Restarted => STABLE_FOR,
        Stage::Rewritten | Stage::RewrittenAfterRestart => Duration::ZERO,
    };

    if period.is_zero() {
        workload.cluster.poll_now();
    }

    // Ignore a timeout, since the judge reports any replica that never comes back.
    let mut status = workload.cluster.status();
    let ready_limit = patience(workload, limit);
    timeout(ready_limit, status.wait_for(|status| has_all_replicas(status, before))).await.ok();

    let deadline =
        sleep_unstarved(&workload.events, workload.clock, workload.clock.now(), ready_limit);
    let ready_since = await_stable(&workload.cluster, workload.clock, period, deadline, |status| {
        members_only(status).since(began).is_ready()
    })
    .await;

    // The nodes only have to reach the commit indices as of now. They might never reach the latest
    // ones, because stores keep committing their own entries.
    let when_ready = members_only(&status.borrow());
    let goals = when_ready.commit_indices();
    let Some(ready_since) = ready_since else {
        return unsettled(&workload.target, &workload.cluster, &workload.events, &when_ready).await;
    };
    if !when_ready.has_positions() {
        return Settling::NoPositions;
    }
    if when_ready.is_settled(&goals) {
        return settled_at(ready_since);
    }

    let deadline = sleep_unstarved(&workload.events, workload.clock, healed, limit);
    match await_stable(&workload.cluster, workload.clock, period, deadline, |status| {
        members_only(status).is_settled(&goals)
    })
    .await
    {
        Some(since) => settled_at(since),
        None => unsettled(&workload.target, &workload.cluster, &workload.events, &when_ready).await,
    }
}

/// Describes the nodes that are missing entries that were committed as of `earlier`. A running node
/// may respond to status requests with an error, for example if it can't load its data, so we quote
/// that error.
async fn unsettled(
    target: &Target,
    cluster: &Cluster,
    events: &EventLog,
    earlier: &ClusterStatus,
) -> Settling {
    let status = cluster.status().borrow().clone().without_all(&retired_nodes(events));
    let topology = cluster.topology();
    let mut lagging = status.lagging_nodes(&earlier.commit_indices());

    for (node, why) in &mut lagging {
        if has_advanced(*node, earlier, &status) {
            why.push_str(" after some progress");
        }
        if !status.answers(*node)
            && let Some(error) = target.status_error(&topology, *node).await
        {
            *why = format!("{why} ({})", secret::masked(&error));
        }
    }
    let rivals = if has_one_leader(target) { rival_leaders(&status) } else { None };
    never_settled(lagging, rivals, &status)
}

/// Names the nodes that all claim to lead one group. We can't tell which of them is stuck.
fn rival_leaders(status: &ClusterStatus) -> Option<String> {
    status.groups().into_iter().find_map(|group| {
        let leaders: Vec<String> =
            status.leaders(group).map(|(node, _)| node.to_string()).collect();
        let claim = format!("{} each claim to be the leader{}", row(&leaders), group.suffix());
        (leaders.len() > 1).then_some(claim)
    })
}

fn has_advanced(node: NodeId, earlier: &ClusterStatus, now: &ClusterStatus) -> bool {
    now.groups().into_iter().any(|group| {
        match [earlier, now]
            .map(|status| status.replica(node, group).map(|replica| replica.position))
        {
            [Some(Position::Log { applied: before, .. }), Some(Position::Log { applied, .. })] => {
                applied > before
            }
            [Some(Position::Lag(before)), Some(Position::Lag(lag))] => lag < before,
            _ => false,
        }
    })
}

/// Returns whether any nodes responded since `began`, and they agree on one leader.
fn has_primary(status: &ClusterStatus, began: Instant) -> bool {
    let recent = status.since(began);
    recent.nodes().any(|node| recent.answers(node)) && recent.is_group_ready(GroupId::DEFAULT)
}

/// Returns whether every group has at least as many replicas as before, apart from former members.
/// A restarted node may be slow to open its replicas.
fn has_all_replicas(status: &ClusterStatus, before: &ClusterStatus) -> bool {
    let members: Vec<NodeId> = status.nodes().collect();
    let before = before.members();
    let mut groups = status.members().into_iter();
    groups.all(|(group, nodes)| {
        let remaining =
            before.get(&group).into_iter().flatten().filter(|node| members.contains(node));
        nodes.len() >= remaining.count()
    })
}

/// Builds the result from the lagging nodes and the reason for each. If several nodes claim to lead,
/// we report that instead, because we can't tell which one the others should follow.
fn never_settled(
    nodes: Vec<(NodeId, String)>,
    rivals: Option<String>,
    status: &ClusterStatus,
) -> Settling {
    let reasons: Vec<String> = nodes.iter().map(|(node, why)| format!("{node} {why}")).collect();
    let why = if let Some(rivals) = rivals {
        rivals
    } else if reasons.is_empty() {
        why_unsteady(status)
    } else {
        reasons.join(", ")
    };
    Settling::Never { behind: nodes.into_iter().map(|(node, _)| node).collect(), why }
}

/// Explains why a cluster never settled, although no node is behind in its last `status`.
fn why_unsteady(status: &ClusterStatus) -> String {
    let has_leader = status.groups().into_iter().any(|group| status.leader(group).is_some());
    match status.nodes().collect::<Vec<_>>()[..] {
        [only] if has_leader => format!("{only} did not keep responding as the leader"),
        [only] => format!("{only} did not keep responding"),
        _ if has_leader => "the nodes did not agree on one leader".to_string(),
        _ => "the nodes did not all keep responding".to_string(),
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role;
    use splitbrain_targets::Replica;

    use super::*;

    #[test]
    fn only_several_nodes_with_a_leader_can_disagree_on_it() {
        let why = |nodes, role| {
            let replicas = NodeId::first(nodes).map(|node| (node, Some(Replica::new(role))));
            why_unsteady(&replicas.collect())
        };

        assert_eq!(why(1, Role::Up), "n1 did not keep responding");
        assert_eq!(why(3, Role::Up), "the nodes did not all keep responding");
        assert_eq!(why(1, Role::Leader), "n1 did not keep responding as the leader");
        assert_eq!(why(3, Role::Leader), "the nodes did not agree on one leader");
    }
}
