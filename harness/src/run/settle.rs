//! Waits until the healed cluster is quiet: all nodes are ready and have applied what is committed.

use std::time::Instant;

use splitbrain_reports::record::{Role, Settling};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::{Run, SETTLE_BOUND};
use crate::store::{NodeStatus, Position};
use crate::testbed::status::{self, Picture};

impl Run<'_> {
    /// Waits until the nodes agree on a leader and have applied what is committed at that time, for
    /// [`SETTLE_BOUND`] at most. The goal is fixed, because stores also commit entries of their own.
    pub(super) async fn settle(&self) -> Settling {
        let ended = NodeId::first(self.target.nodes()).filter(|node| self.cluster.has_ended(*node));
        let ended: Vec<(NodeId, String)> = ended.map(|node| (node, "is down".into())).collect();
        if !ended.is_empty() {
            return never(ended);
        }
        let (began, now) = (self.clock.now(), Instant::now());
        let after = |at: Micros| Settling::After(Micros(at.0.saturating_sub(began.0)));
        let is_ready = |picture: &Picture| {
            status::ready(picture) && picture.values().flatten().all(|status| status.asked >= now)
        };
        let mut picture = self.sampler.picture();
        let Some(since) = self.hold(SETTLE_BOUND, is_ready).await else {
            let picture = picture.borrow();
            return never(behind(&picture, status::committed(&picture)));
        };
        if !status::has_positions(&picture.borrow()) {
            return Settling::NoPositions;
        }
        let goal = status::committed(&picture.borrow());
        if status::applied(&picture.borrow(), goal) {
            return after(since);
        }
        let caught_up = picture.wait_for(|picture| status::applied(picture, goal));
        let caught_up = tokio::time::timeout_at((now + SETTLE_BOUND).into(), caught_up);
        match caught_up.await.is_ok_and(|picture| picture.is_ok()) {
            true => after(self.clock.now()),
            false => never(behind(&picture.borrow(), goal)),
        }
    }
}

fn never(nodes: Vec<(NodeId, String)>) -> Settling {
    let why: Vec<String> = nodes.iter().map(|(node, why)| format!("{node} {why}")).collect();
    let why = match why.is_empty() {
        true => "the nodes did not agree on one leader".to_string(),
        false => why.join(", "),
    };
    Settling::Never { behind: nodes.into_iter().map(|(node, _)| node).collect(), why }
}

/// The nodes that have not caught up, each with the reason. A leader is never behind: of two leaders,
/// each has data of its own.
fn behind(picture: &Picture, goal: Option<u64>) -> Vec<(NodeId, String)> {
    let leader = status::leader(picture);
    let why = |status: &Option<NodeStatus>| {
        let Some(status) = status else { return Some("does not answer".to_string()) };
        match (status.role, status.position, goal) {
            (Role::Leader, ..) => None,
            (Role::Follower | Role::Candidate, ..) if leader.is_none() => {
                Some("has no leader".to_string())
            }
            (Role::Follower | Role::Candidate, ..) if status.leader != leader => {
                leader.map(|leader| format!("does not follow {leader}"))
            }
            (_, Position::Log { applied, .. }, Some(goal)) if applied < goal => {
                Some(format!("has applied {applied} of {goal}"))
            }
            (_, Position::Lag(lag @ 1..), _) => Some(format!("has a lag of {lag}")),
            (_, Position::Unknown, _) if status::has_positions(picture) => {
                Some("reports no position".to_string())
            }
            _ => None,
        }
    };
    picture.iter().filter_map(|(node, status)| Some((*node, why(status)?))).collect()
}
