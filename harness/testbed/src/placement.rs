//! Decides how the nodes of a target reach each other. The choice depends on the description, the hosts
//! and the kernel, and never on the faults, so all runs of a suite test the same network.

use splitbrain_record::{Diagnostic, NetworkPath};
use splitbrain_targets::description::Description;

use super::host::ssh::HostName;
use super::linux::namespace;

/// Where the nodes of a run are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement(pub(super) Kind);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Processes of this machine, each node in its own network namespace.
    Namespaces,
    /// Processes that share the network of this machine, for this reason.
    Loopback(String),
    /// Processes on machines that SSH reaches.
    Hosts(Vec<HostName>),
    Containers,
    Pods,
    /// Another program has started them.
    External,
}

impl Placement {
    /// Places the nodes on `hosts`, or on this machine if there are none.
    pub fn choose(description: &Description, hosts: &[HostName]) -> Placement {
        Placement(if !hosts.is_empty() {
            Kind::Hosts(hosts.to_vec())
        } else if description.containers.compose.is_some() {
            Kind::Containers
        } else if description.has_pods() {
            Kind::Pods
        } else if !description.has_own_processes() {
            Kind::External
        } else if let Some(why) = description.needs_shared_network() {
            Kind::Loopback(why)
        } else if let Some(why) = namespace::refusal_of_kernel() {
            Kind::Loopback(why.to_string())
        } else {
            Kind::Namespaces
        })
    }

    /// Returns the path of the traffic between nodes; `None` if it does not pass the harness.
    pub fn path(&self) -> Option<NetworkPath> {
        match &self.0 {
            Kind::Namespaces | Kind::Containers => Some(NetworkPath::Switch),
            Kind::Loopback(why) => Some(NetworkPath::Proxies { why: why.clone() }),
            Kind::Hosts(_) => {
                Some(NetworkPath::Proxies { why: "the nodes are on other hosts".into() })
            }
            Kind::Pods => Some(NetworkPath::Pods),
            Kind::External => None,
        }
    }

    /// Returns whether faults act through the kernel and the files of this machine.
    pub fn is_on_this_machine(&self) -> bool {
        !matches!(self.0, Kind::Hosts(_))
    }

    /// Returns whether the nodes have the `localhost` of this machine.
    pub fn shares_localhost(&self) -> bool {
        matches!(self.0, Kind::Loopback(_))
    }

    /// Returns whether the harness sees the nodes start and exit.
    pub fn owns_nodes(&self) -> bool {
        self.0 != Kind::External
    }

    /// Checks that the traffic between nodes passes a packet switch. `subject` is what needs one.
    ///
    /// # Errors
    ///
    /// Why there is none, and how to get one.
    pub fn require_switch(&self, subject: &str) -> Result<(), Diagnostic> {
        let why = match self.path() {
            Some(NetworkPath::Switch) => return Ok(()),
            Some(NetworkPath::Proxies { why }) => why,
            Some(NetworkPath::Pods) | None => "splitbrain does not start the nodes".to_string(),
        };
        Err(Diagnostic {
            message: format!("{subject} needs a separate network for each node: {why}"),
            help: namespace::HELP.to_string(),
        })
    }
}
