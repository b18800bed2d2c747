//! The list of all faults, and the enum over them.

use std::ops::{Deref, DerefMut};

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize};
use splitbrain_history::seed::Stream;

use super::trigger::Trigger;
use super::{
    Fault, Feature, HasSelector, Prerequisite, Problem, Selector, admin, clock, disk, network,
    process,
};

/// A registered kind of fault.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The name in suites and reports.
    pub name: &'static str,
    /// The line that `splitbrain list faults` prints.
    pub summary: &'static str,
    /// Returns the [`Fault::examples`] of this kind.
    pub examples: fn() -> Vec<AnyFault>,
    /// Returns the [`Fault::prerequisite`] of this kind.
    pub prerequisite: fn() -> Option<Prerequisite>,
    /// Returns the JSON Schema of its parameters.
    pub schema: fn(&mut SchemaGenerator) -> Schema,
}

/// Generates [`AnyFault`] and [`KINDS`] from one entry per fault: `path::Type.node = "name":
/// "summary"`. `.node` names the field with the fault's selector; a fault without one implements
/// [`HasSelector`] itself.
macro_rules! registry {
    ($($group:ident::$file:ident::$fault:ident $(.$node:ident)? = $name:literal: $summary:literal,)+) => {
        $($(impl HasSelector for $group::$file::$fault {
            fn selector(&self) -> Option<Selector> {
                self.$node.clone().into()
            }

            fn node_key(&mut self) -> Option<&mut Selector> {
                (&mut self.$node).into()
            }
        })?)+

        /// A fault of any kind. Dereferences to [`Fault`].
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(untagged)]
        pub enum AnyFault {
            $(#[doc = $summary] $fault($group::$file::$fault),)+
        }

        /// All kinds of fault, in the order of `splitbrain list faults`.
        pub const KINDS: &[Kind] = &[$(Kind {
            name: $name,
            summary: $summary,
            examples: || $group::$file::$fault::examples().into_iter().map(AnyFault::$fault).collect(),
            prerequisite: $group::$file::$fault::prerequisite,
            schema: $group::$file::$fault::json_schema,
        },)+];

        impl AnyFault {
            /// Returns the name of the fault's kind.
            pub fn kind(&self) -> &'static str {
                match self { $(AnyFault::$fault(_) => $name,)+ }
            }

            /// Deserializes the parameters of a fault. Returns `None` if `kind` is unknown.
            pub fn read<'de, D: Deserializer<'de>>(
                kind: &str,
                deserializer: D,
            ) -> Option<Result<AnyFault, D::Error>> {
                match kind {
                    $($name => Some(Deserialize::deserialize(deserializer).map(AnyFault::$fault)),)+
                    _ => None,
                }
            }
        }

        impl Deref for AnyFault {
            type Target = dyn Fault;

            fn deref(&self) -> &Self::Target {
                match self { $(AnyFault::$fault(fault) => fault,)+ }
            }
        }

        impl DerefMut for AnyFault {
            fn deref_mut(&mut self) -> &mut Self::Target {
                match self { $(AnyFault::$fault(fault) => fault,)+ }
            }
        }
    };
}

registry! {
    process::kill::Kill.node = "kill":
        "kill nodes with SIGKILL; restart them on the same data",
    process::stop::Stop.node = "stop":
        "stop nodes with SIGTERM; restart them on the same data",
    process::rolling_restart::RollingRestart = "rolling-restart":
        "restart every node with SIGTERM, one after the other",
    process::upgrade::Upgrade.node = "upgrade":
        "restart nodes with another program on the same data, then downgrade",
    disk::wipe::Wipe.node = "wipe":
        "kill a node and delete its data; restart it with an empty disk",
    process::pause::Pause.node = "pause":
        "freeze nodes with SIGSTOP; resume them with SIGCONT",
    process::slow::Slow.node = "slow":
        "slow nodes down: stop and resume them many times a second",
    process::stall::Stall.node = "stall":
        "stop a thread at a function and freeze its process; that thread returns late",
    admin::promote::Promote.node = "promote":
        "tell a node to become the leader, as an operator would",
    admin::membership::Membership.node = "membership":
        "add, remove or replace a cluster member while clients use it",
    network::partition::Partition = "partition":
        "cut links between nodes: isolate, halves, majorities-ring, bridge, ...",
    network::delay::Delay.node = "delay":
        "delay the traffic on nodes' links",
    network::bandwidth::Bandwidth.node = "bandwidth":
        "limit the bandwidth of nodes' links",
    network::reset::Reset.node = "reset":
        "reset nodes' open connections, once or repeatedly",
    network::half_open::HalfOpen.node = "half-open":
        "make nodes forget their connections; the other ends do not notice",
    network::packet::Packet.node = "packet":
        "drop, duplicate or reorder TCP and UDP packets between nodes",
    disk::loss::DiskLoss.node = "disk-loss":
        "simulate a power failure: unsynced data is lost",
    disk::torn::DiskTorn.node = "disk-torn":
        "simulate a power failure that leaves writes partly on disk",
    disk::full::DiskFull.node = "disk-full":
        "leave no free space on nodes' disks",
    disk::error::DiskError.node = "disk-error":
        "make nodes' writes or syncs fail with an I/O error",
    disk::slow::DiskSlow.node = "disk-slow":
        "delay every sync on nodes' disks",
    disk::flip::DiskFlip.node = "disk-flip":
        "kill a node, flip one bit of its data, and restart it",
    disk::truncate::DiskTruncate.node = "disk-truncate":
        "kill a node, truncate one of its files, and restart it",
    disk::rollback::DiskRollback.node = "disk-rollback":
        "kill a node, restore an old copy of its data, and restart it",
    disk::syscall::Syscall = "syscall":
        "delay one system call on a file, or make it fail",
    clock::drift::ClockDrift.node = "clock-drift":
        "make nodes' clocks run too slow or too fast",
    clock::jump::ClockJump.node = "clock-jump":
        "set nodes' clocks forward or back",
    clock::strobe::ClockStrobe.node = "clock-strobe":
        "set nodes' wall clocks forward and back many times",
    admin::task::RunTask.node = "task":
        "run one of the target's operator tasks, such as resharding",
    admin::command::Command.node = "command":
        "run a command that breaks something, and one that heals it",
}

impl AnyFault {
    /// Returns a copy in which all plan-time random choices have been made.
    pub fn randomized(&self, nodes: u16, rng: &mut Stream) -> AnyFault {
        let mut fault = self.clone();
        fault.draw(nodes, rng);
        if let Some(node) = fault.node_key() {
            node.draw(nodes, rng);
        }
        fault
    }

    /// Validates all parameters for a cluster of `nodes` nodes.
    pub fn problems(&self, nodes: u16) -> Vec<Problem> {
        let selector = self.clone().node_key().map(|node| node.problems(nodes, &["node"]));
        [selector.unwrap_or_default(), self.validate(nodes)].concat()
    }

    /// Returns whether the victims depend on which node is the leader.
    pub fn targets_leader(&self) -> bool {
        self.role().is_some_and(|role| role.is_leader()) || self.needs().has(Feature::Leader)
    }

    /// Returns the selector on which the victims depend, even if it does not select them.
    pub fn role(&self) -> Option<Selector> {
        match self {
            AnyFault::Partition(partition) => partition.role(),
            other => other.selector(),
        }
    }

    /// Returns the name by which the fault selects its victims. For `source`, that is the name in its `trigger`.
    pub fn named(&self, trigger: Option<&Trigger>) -> Option<String> {
        match self.role()? {
            Selector::Source => trigger?.node.as_ref()?.name().map(String::from),
            selector => selector.name().map(String::from),
        }
    }

    /// Returns the parameters as a JSON object.
    pub fn parameters(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::to_value(self)
    }
}
