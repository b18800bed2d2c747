//! Decides where a target's nodes run, and how they reach each other.
//!
//! The choice depends on the target and the kernel, but never on the faults, so all
//! tests in a suite use the same network. For example, local nodes normally get network namespaces
//! and the packet switch. If the kernel won't let us create namespaces, they share the machine's
//! network and talk through proxies.

use splitbrain_record::{Diagnostic, NetworkPath};
use splitbrain_targets::description::Description;

use super::machine::KernelFeature;

/// Where a run's nodes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement(pub(super) Kind);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Processes on this machine, each node in its own network namespace.
    Namespaces,
    /// Processes that share this machine's network. The string says why they have no namespaces.
    Loopback(String),
    Containers,
    Pods,
    /// Nodes that another program started.
    External,
}

impl Placement {
    /// Decides where a target's nodes run.
    pub fn choose(description: &Description) -> Placement {
        Placement(if description.containers.compose.is_some() {
            Kind::Containers
        } else if description.has_pods() {
            Kind::Pods
        } else if !description.has_own_processes() {
            Kind::External
        } else if let Some(why) = description.needs_shared_network() {
            Kind::Loopback(why)
        } else if let Err(Diagnostic { message, help }) = KernelFeature::Networks.check() {
            Kind::Loopback(format!("{message}; to get namespaces, {help}"))
        } else {
            Kind::Namespaces
        })
    }

    /// Returns the path that traffic between nodes takes, or `None` if it doesn't go through the
    /// harness.
    pub fn path(&self) -> Option<NetworkPath> {
        match &self.0 {
            Kind::Namespaces | Kind::Containers => Some(NetworkPath::Switch),
            Kind::Loopback(why) => Some(NetworkPath::Proxies { why: why.clone() }),
            Kind::Pods => Some(NetworkPath::Pods),
            Kind::External => None,
        }
    }

    /// Returns whether the nodes share this machine's `localhost`.
    pub fn shares_localhost(&self) -> bool {
        matches!(self.0, Kind::Loopback(_))
    }

    /// Returns whether the harness sees the nodes start and exit.
    pub fn owns_nodes(&self) -> bool {
        self.0 != Kind::External
    }

    /// Checks that traffic between nodes goes through a packet switch. `subject` names the feature
    /// that needs it.
    ///
    /// # Errors
    ///
    /// If there is no switch. The error says why, and how to get one.
    pub fn require_switch(&self, subject: &str) -> Result<(), Diagnostic> {
        let help = "see \"The network\" in docs/reference/targets.md";
        let Diagnostic { message, help } = match self.path() {
            Some(NetworkPath::Switch) => return Ok(()),
            Some(NetworkPath::Proxies { why }) => {
                KernelFeature::Networks.check().err().unwrap_or(Diagnostic::new(why, help))
            }
            Some(NetworkPath::Pods) | None => {
                Diagnostic::new("splitbrain does not start the nodes", help)
            }
        };
        let message = format!("{subject} needs a separate network for each node: {message}");
        Err(Diagnostic { message, help })
    }
}
