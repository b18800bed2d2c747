//! Waits until the cluster is ready, and explains why if it never is.

use crate::run::shared::waits::STABLE_FOR;
use crate::run::shared::waits::await_stable;
use crate::run::shared::workload::Workload;

use std::time::Duration;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Event, Phase};
use splitbrain_targets::{GroupId, Target};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::status::ClusterStatus;

/// Waits until all nodes respond and, in a single-leader store, agree on the leader. Fails
/// immediately if a process exits, because nothing would restart it.
pub(crate) async fn await_ready(workload: &Workload<'_>) -> anyhow::Result<()> {
    let bound = workload.target.description().timeouts().start;
    let stable = tokio::select! {
        stable = await_stable(&workload.cluster, workload.clock, STABLE_FOR, tokio::time::sleep(bound), ClusterStatus::is_ready) => stable,
        ended = workload.cluster.exit_before_ready() => anyhow::bail!(ended),
        mistake = workload.cluster.target_mistake() => return Err(mistake),
    };
    if stable.is_none() {
        return Err(explain_not_ready(&workload.target, &workload.cluster, bound).await);
    }

    workload.cluster.links().nodes_started()?;
    workload.events.emit(Event::Phase(Phase::Ready));
    Ok(())
}

/// Returns the error for a cluster that did not become ready within `bound`.
async fn explain_not_ready(target: &Target, cluster: &Cluster, bound: Duration) -> anyhow::Error {
    let topology = cluster.topology();
    let silent = cluster.status().borrow().silent_nodes();

    // If we misread the status, anything that we could say about leaders would be wrong.
    if silent.is_empty()
        && let Some(mistake) = target.diagnose_status(&topology, false, bound).await
    {
        return Diagnostic::new(mistake, "correct this key in the target").into();
    }

    let (what, cause) = match silent.first() {
        Some(node) => {
            let names: Vec<String> = silent.iter().map(NodeId::to_string).collect();
            let what = format!("{} did not respond", names.join(", "));
            (what, cluster.why_not_ready(*node).await)
        }
        None => {
            let status = cluster.status().borrow().clone();
            let what = "the nodes do not all follow one leader".to_string();
            (what, describe_leaders(&status).to_string())
        }
    };

    let diagnosis = match target.diagnose_status(&topology, true, bound).await {
        Some(diagnosis) => format!("; {diagnosis}"),
        None => String::new(),
    };
    anyhow::anyhow!("{what} within {} s of the start{diagnosis}\n  {cause}", bound.as_secs())
}

/// For a cluster that never became ready, describes its leaders and suggests what to try next.
fn describe_leaders(status: &ClusterStatus) -> Diagnostic {
    let unready = status.groups().into_iter().find(|group| !status.is_group_ready(*group));
    let group = unready.unwrap_or(GroupId::DEFAULT);
    if !group.is_default() {
        return describe_leaders_of_shard(status, group);
    }

    let leaders: Vec<String> = status.leaders(group).map(|(node, _)| node.to_string()).collect();
    let (seen, help) = match &leaders[..] {
        [] => (
            "no node claims to be the leader".to_string(),
            "check that `leader` or `role` points to the right field; if the store is leaderless, add `leaders: none` to the target; otherwise see",
        ),
        [leader] => (format!("only {leader} claims to be the leader"), "see"),
        _ => (
            format!("{} nodes claim to be the leader: {}", leaders.len(), leaders.join(", ")),
            "if every node accepts writes, add `leaders: many` to the target; if the store is sharded, `group` and `owner`; otherwise see",
        ),
    };
    Diagnostic::new(
        format!("= note: {seen}"),
        format!("{help} the logs in the run's nodes/ directory"),
    )
}

/// Like [`describe_leaders`], but for one group in a sharded store. Says which leader each replica
/// follows.
fn describe_leaders_of_shard(status: &ClusterStatus, group: GroupId) -> Diagnostic {
    let mut views = Vec::new();
    for (node, replica) in status.replicas(group) {
        let leader = replica.leader.map_or("no node".to_string(), |leader| leader.to_string());
        let epoch = replica.epoch.map_or(String::new(), |epoch| format!(" in epoch {epoch}"));
        views.push(format!("{node} names {leader} as the leader{epoch}"));
    }

    let note = format!("= note: in group {group}, {}", views.join(", "));
    Diagnostic::new(note, "see the logs in the run's nodes/ directory")
}
