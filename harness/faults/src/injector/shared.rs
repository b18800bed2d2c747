//! What all of a run's fault tasks share, and the view of the cluster from which they choose victims.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::FaultId;
use splitbrain_targets::GroupId;
use splitbrain_testbed::clock::micros;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Injector;
use crate::reservations::Reservations;
use crate::schedule::PlannedFault;
use crate::{ClusterView, GroupView};

/// State shared by a run's fault tasks.
#[derive(Clone)]
pub(super) struct SharedState {
    pub(super) injector: Injector,
    /// The moment that the plan's times are relative to.
    pub(super) began: Micros,
    pub(super) reservations: Arc<Reservations>,
    pub(super) in_order: bool,
    pub(super) regions: BTreeMap<String, Vec<NodeId>>,
    pub(super) faults: BTreeMap<FaultId, PlannedFault>,
    /// Whether the target has failed during an injection or a heal.
    pub(super) failed: watch::Sender<bool>,
}

impl SharedState {
    /// Returns the latest cluster state, from which a fault chooses its victims. `leader` and
    /// `followers` refer to `group`, and are empty without a group. The caller fills in `faulted`
    /// (the nodes under other faults) and `source` (the node where the trigger fired).
    pub(super) fn view(&self, group: Option<GroupId>) -> ClusterView {
        let status = self.injector.status.borrow();
        let nodes: Vec<NodeId> = status.nodes().collect();

        let leader = group.and_then(|group| status.leader(group));
        let has_replica = |node| group.is_some_and(|group| status.replica(node, group).is_some());
        let is_follower = |node: &NodeId| Some(*node) != leader && has_replica(*node);
        let followers = nodes.iter().copied().filter(is_follower).collect();

        let mut groups = BTreeMap::new();
        for (id, members) in status.members() {
            groups.insert(id, GroupView { members, leader: status.leader(id) });
        }

        ClusterView {
            nodes,
            role: self.injector.testbed.layout().role,
            leaders: self.injector.testbed.layout().leaders,
            groups,
            group,
            leader,
            followers,
            services: self.injector.testbed.layout().services.clone(),
            spares: self.injector.testbed.spares(),
            neighbors: self.injector.testbed.layout().neighbors.clone(),
            names: self.injector.names(),
            faulted: BTreeSet::new(),
            regions: self.regions.clone(),
            source: None,
        }
    }

    /// Converts a time in the plan to an instant.
    pub(super) fn instant_at(&self, time: Duration) -> Instant {
        let since_run_began = Micros(self.began.0 + micros(time).0);
        self.injector.clock.instant(since_run_began).into()
    }

    /// Returns the nodes to which `processes` belong.
    pub(super) fn nodes_of(&self, processes: &[NodeId]) -> BTreeSet<NodeId> {
        processes.iter().map(|process| self.injector.testbed.layout().parent(*process)).collect()
    }
}
