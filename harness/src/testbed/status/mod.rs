//! Who says it leads: samples the status of every node at its real port, past all proxies.
//!
//! One task a node, so that a paused node delays nobody else's sample. Faults aim by the picture
//! it holds, conditions wait on it, and the journal gets every change.

pub(crate) mod lag;
pub mod states;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use splitbrain_reports::record::{Event, Role};
use splitbrain_workloads::operation::NodeId;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::events::EventLog;
use crate::store::{NodeStatus, Position, Target, Topology};
use crate::testbed::status::lag::Lags;
use crate::testbed::status::states::States;

/// Time between two samples of a node. Ten samples fit into the shortest election time-out that
/// survives a busy machine, and the cost is twenty small requests a second and node.
const INTERVAL: Duration = Duration::from_millis(50);

/// How long a node may take to answer before it counts as silent. A healthy node answers within
/// a few milliseconds, on a busy machine within some tens.
const LIMIT: Duration = Duration::from_millis(300);

/// The last sample of every node; `None` for one that did not answer.
pub type Picture = BTreeMap<NodeId, Option<NodeStatus>>;

/// Samples until dropped.
pub struct Sampler {
    picture: watch::Receiver<Picture>,
    tasks: JoinSet<()>,
}

impl Sampler {
    /// Begins to sample all nodes. A spare is in the picture only while it answers.
    pub fn start(target: Arc<Target>, topology: Arc<Topology>, events: Arc<EventLog>) -> Sampler {
        let founders = target.nodes();
        let is_spare = move |node: NodeId| node.0 > founders;
        let founders = topology.nodes.keys().filter(|node| !is_spare(**node));
        let silent: Picture = founders.map(|node| (*node, None)).collect();
        let (sender, picture) = watch::channel(silent);
        let sender = Arc::new(sender);
        let seen = Arc::new(Mutex::new((States::default(), Lags::default())));
        let mut tasks = JoinSet::new();
        for node in topology.nodes.keys().copied().filter(|it| !topology.beside.contains_key(it)) {
            let (target, topology) = (target.clone(), topology.clone());
            let (events, sender) = (events.clone(), sender.clone());
            let seen = seen.clone();
            tasks.spawn(async move {
                let mut said = is_spare(node).then(|| summary(None));
                loop {
                    let asked = events.now();
                    let status = target.status(&topology, node, LIMIT).await;
                    let says = summary(status.as_ref());
                    if said != Some(says) {
                        let (role, epoch, leader) = says;
                        events.emit(Event::Role { node, role, epoch, leader });
                        said = Some(says);
                    }
                    sender.send_modify(|picture| match status {
                        None if is_spare(node) => drop(picture.remove(&node)),
                        status => drop(picture.insert(node, status)),
                    });
                    let new = {
                        let mut seen = seen.lock().expect("no holder of this lock panics");
                        let (states, lags) = &mut *seen;
                        let picture = sender.borrow();
                        let lag = lags.look(&picture, node, asked, events.now());
                        [states.look(&picture).map(Event::State), lag]
                    };
                    new.into_iter().flatten().for_each(|event| events.emit(event));
                    tokio::time::sleep(INTERVAL).await;
                }
            });
        }
        Sampler { picture, tasks }
    }

    /// Ends all sampling and waits for it.
    pub async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }

    /// The picture, to look at and to wait on.
    pub fn picture(&self) -> watch::Receiver<Picture> {
        self.picture.clone()
    }
}

fn summary(status: Option<&NodeStatus>) -> (Role, Option<u64>, Option<NodeId>) {
    match status {
        Some(status) => (status.role, status.epoch, status.leader),
        None => (Role::Silent, None, None),
    }
}

/// The node that leads: of those that say so, the one in the highest epoch.
pub fn leader(picture: &Picture) -> Option<NodeId> {
    leaders(picture).max().map(|(_, node)| node)
}

/// All nodes that say they lead, with their epochs.
pub fn leaders(picture: &Picture) -> impl Iterator<Item = (Option<u64>, NodeId)> {
    picture.iter().filter_map(|(node, status)| match status {
        Some(status) if status.role == Role::Leader => Some((status.epoch, *node)),
        _ => None,
    })
}

/// Whether the cluster is of one mind: one leader whom all nodes follow in its epoch.
pub fn agreed(picture: &Picture) -> Option<NodeId> {
    let leader = leader(picture)?;
    let epoch = picture[&leader].as_ref()?.epoch;
    let follows = |status: &Option<NodeStatus>| {
        status.as_ref().is_some_and(|s| s.leader == Some(leader) && s.epoch == epoch)
    };
    picture.values().all(follows).then_some(leader)
}

/// Whether the cluster can serve, as far as anybody can tell: all nodes follow one leader, or all
/// answer where nobody says who leads.
pub fn ready(picture: &Picture) -> bool {
    let is_up = |status: &Option<NodeStatus>| status.as_ref().is_some_and(|it| it.role == Role::Up);
    agreed(picture).is_some() || picture.values().all(is_up)
}

/// The highest commit index that any node reports.
pub fn committed(picture: &Picture) -> Option<u64> {
    picture.values().flatten().filter_map(|status| status.position.committed()).max()
}

/// Whether any node reports a position.
pub fn has_positions(picture: &Picture) -> bool {
    picture.values().flatten().any(|status| status.position != Position::Unknown)
}

/// Whether the cluster can serve, and every node is known to have caught up with this commit index.
pub fn applied(picture: &Picture, committed: Option<u64>) -> bool {
    ready(picture)
        && picture.values().flatten().all(|status| status.position.has_reached(committed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn says(role: Role, epoch: u64, leader: u16, applied: u64) -> Option<NodeStatus> {
        Some(NodeStatus {
            epoch: Some(epoch),
            leader: Some(NodeId(leader)),
            position: Position::Log { applied, committed: 9 },
            ..NodeStatus::new(role)
        })
    }

    fn picture(statuses: [Option<NodeStatus>; 3]) -> Picture {
        NodeId::first(3).zip(statuses).collect()
    }

    #[test]
    fn of_two_leaders_the_one_in_the_higher_epoch_leads() {
        let two = picture([
            says(Role::Leader, 1, 1, 9),
            says(Role::Leader, 2, 2, 9),
            says(Role::Follower, 2, 2, 9),
        ]);
        assert_eq!(leader(&two), Some(NodeId(2)));
        assert_eq!(agreed(&two), None, "the zombie does not follow");
    }

    #[test]
    fn a_silent_or_lagging_node_has_not_applied_everything() {
        let leads = says(Role::Leader, 1, 1, 9);
        let follows = says(Role::Follower, 1, 1, 9);
        assert!(applied(&picture([leads.clone(), follows.clone(), follows.clone()]), Some(9)));
        let lags = says(Role::Follower, 1, 1, 8);
        assert!(!applied(&picture([leads.clone(), follows.clone(), lags]), Some(9)));
        assert!(!applied(&picture([leads, follows, None]), Some(9)));
    }
}
