//! The facts about a cluster that never change during a run.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Leaders;
use splitbrain_targets::description::{FilePattern, FileRole, Task};
use splitbrain_targets::{ProcessList, ProcessRole, Target, Timeouts, Topology};

/// Which processes a cluster has, and what its target says about them.
#[derive(Clone, Debug, Default)]
pub struct Layout {
    /// The role that this cluster's nodes play in the run.
    pub role: ProcessRole,
    /// How many leaders the store has.
    pub leaders: Leaders,
    /// The timeouts for waiting on the store.
    pub timeouts: Timeouts,
    /// The target's tasks, by name.
    pub tasks: BTreeMap<String, Task>,
    /// The files that have each role, if the target names them.
    pub files: BTreeMap<FileRole, FilePattern>,

    /// Every process that has a log, including those in services.
    pub processes: Vec<NodeId>,
    /// The processes that all nodes share, such as a lock service.
    pub services: Vec<NodeId>,
    /// This cluster's processes that have links of their own, including the spares.
    pub link_ends: Vec<NodeId>,
    /// If this cluster is a service, the outside processes that it communicates with.
    pub neighbors: Vec<NodeId>,
    /// The node that each process belongs to.
    pub parents: BTreeMap<NodeId, NodeId>,
}

impl Layout {
    /// Describes a target's cluster. `inner` has its services' layouts.
    pub(crate) fn new(
        target: &Target,
        topology: &Topology,
        inner: &[&Layout],
        all: &ProcessList,
        neighbors: Vec<NodeId>,
    ) -> Layout {
        let mut parents = BTreeMap::new();
        parents.extend(topology.nodes.keys().map(|process| (*process, topology.parent(*process))));
        inner.iter().for_each(|service| parents.extend(&service.parents));

        let mut services = all.select(|process| process.role == ProcessRole::Service);
        services.retain(|process| !target.is_node(*process) && parents.contains_key(process));

        let description = target.description();
        Layout {
            role: target.spec().role,
            leaders: description.general.leaders,
            timeouts: description.timeouts(),
            tasks: description.admin.tasks.clone(),
            files: description.launch.on_disk.clone(),
            processes: parents.keys().copied().collect(),
            services,
            link_ends: topology.link_ends().collect(),
            neighbors,
            parents,
        }
    }

    /// Returns the node that a sidecar belongs to. Any other process is its own parent.
    pub fn parent(&self, process: NodeId) -> NodeId {
        self.parents.get(&process).copied().unwrap_or(process)
    }
}
