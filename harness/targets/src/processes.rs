//! The list of a run's processes.
//!
//! For example, two workers with a database and the user's commands are:
//!
//! ```text
//! n1  n1        node
//! n2  n2        node
//! n3  db        service
//! n4  commands  commands
//! ```
//!
//! The list has the same entries throughout a run, but their settings and membership can change.

use std::collections::BTreeMap;
use std::fmt;

use splitbrain_history::operation::NodeId;

/// The name by which faults, triggers and logs refer to the user's commands.
pub const COMMANDS: &str = "commands";

/// Values for some of a target's settings, by name. An empty value unsets a setting.
pub type Settings = BTreeMap<String, String>;

/// One process in a run, along with its children.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    /// The name in reports and logs, such as `n2`, `agent-1` or `db.n3`.
    pub name: String,
    /// What the process is for.
    pub role: ProcessRole,
    /// The settings that have changed since the run began. They apply from the next start on.
    pub settings: Settings,
    /// Whether the process belongs to its cluster now.
    pub membership: Membership,
}

/// What a process is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ProcessRole {
    /// A node of the system under test.
    #[default]
    Node,
    /// Something that the nodes depend on, such as a node of their database.
    Service,
    /// An extra process beside this node. It shares the node's links, settings and membership.
    Sidecar(NodeId),
    /// The parent of the user's commands.
    Commands,
}

/// A node's place in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The node is a spare, or has left. It doesn't run, and nothing restarts it.
    Outside,
    /// The node runs, and faults can hit it, but it has no clients yet.
    Joining,
    /// The node must serve clients, and hold its share of the data.
    Member,
}

/// All processes in a run, by their run-wide IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProcessList(BTreeMap<NodeId, Process>);

impl ProcessList {
    /// Appends a process, which gets the next ID.
    pub fn push(&mut self, name: String, role: ProcessRole, membership: Membership) {
        let id = NodeId(self.count() + 1);
        self.0.insert(id, Process { name, role, settings: Settings::new(), membership });
    }

    /// Returns the number of processes, which is also the highest ID.
    pub fn count(&self) -> u16 {
        self.0.len() as u16
    }

    /// Returns the processes that satisfy a condition, in order.
    pub fn select(&self, is_wanted: impl Fn(&Process) -> bool) -> Vec<NodeId> {
        self.0.iter().filter(|(_, process)| is_wanted(process)).map(|(id, _)| *id).collect()
    }

    /// Returns the names of all processes other than the nodes, whose names are their IDs.
    pub fn names(&self) -> BTreeMap<NodeId, String> {
        let others = self.0.iter().filter(|(_, process)| process.role != ProcessRole::Node);
        others.map(|(id, process)| (*id, process.name.clone())).collect()
    }

    /// Changes a node and its sidecars.
    pub fn update(&mut self, node: NodeId, change: impl Fn(&mut Process)) {
        for (id, process) in &mut self.0 {
            if *id == node || process.role == ProcessRole::Sidecar(node) {
                change(process);
            }
        }
    }
}

impl std::ops::Index<NodeId> for ProcessList {
    type Output = Process;

    fn index(&self, id: NodeId) -> &Process {
        &self.0[&id]
    }
}

/// An auxiliary process: a sidecar of one node, or a dependency in Compose or Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sidecar {
    /// The process's name in the target description.
    pub name: String,
    /// The node that the sidecar belongs to; `None` for a service.
    pub parent: Option<NodeId>,
}

/// Formats a service as `locks`, and a sidecar of `n1` as `agent-1`.
impl fmt::Display for Sidecar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parent {
            Some(of) => write!(f, "{}-{}", self.name, of.0),
            None => f.write_str(&self.name),
        }
    }
}
