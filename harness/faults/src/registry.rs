//! The list of all faults, and the enum over them.

use std::ops::{Deref, DerefMut};

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize};
use splitbrain_history::seed::Stream;
use splitbrain_record::FaultKind;

use super::trigger::Trigger;
use super::{
    Fault, Feature, HasSelector, Prerequisite, Problem, Selector, admin, clock, disk, network,
    process,
};

/// A registered kind of fault.
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    /// The kind, as runs record it.
    pub id: FaultKind,
    /// The name in suites and reports.
    pub name: &'static str,
    /// The line that `splitbrain list faults` prints.
    pub summary: &'static str,
    /// Returns the [`Fault::examples`] of this kind.
    pub examples: fn() -> Vec<AnyFault>,
    /// Returns the [`Fault::prerequisite`] of this kind.
    pub prerequisite: fn() -> Option<Prerequisite>,
    /// Returns the JSON Schema for the fault's parameters.
    pub schema: fn(&mut SchemaGenerator) -> Schema,
}

/// Generates [`AnyFault`] and [`KINDS`] from one entry per fault: `Kind => path::Type.node:
/// "summary"`. `.node` names the field with the fault's selector; a fault without one implements
/// [`HasSelector`] itself.
macro_rules! registry {
    ($($kind:ident => $group:ident::$file:ident::$fault:ident $(.$node:ident)?: $summary:literal,)+) => {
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
            id: FaultKind::$kind,
            name: FaultKind::$kind.name(),
            summary: $summary,
            examples: || $group::$file::$fault::examples().into_iter().map(AnyFault::$fault).collect(),
            prerequisite: $group::$file::$fault::prerequisite,
            schema: $group::$file::$fault::json_schema,
        },)+];

        impl AnyFault {
            /// Returns the fault's kind.
            pub fn kind(&self) -> FaultKind {
                match self { $(AnyFault::$fault(_) => FaultKind::$kind,)+ }
            }

            /// Deserializes a fault's parameters. Returns `None` if `kind` is unknown.
            pub fn read<'de, D: Deserializer<'de>>(
                kind: &str,
                deserializer: D,
            ) -> Option<Result<AnyFault, D::Error>> {
                // If the compiler reports a missing kind here, add its entry to `registry!` below.
                Some(match kind.parse().ok()? {
                    $(FaultKind::$kind => Deserialize::deserialize(deserializer).map(AnyFault::$fault),)+
                })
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
    Kill => process::kill::Kill.node:
        "kill nodes with SIGKILL; restart them on the same data",
    Stop => process::stop::Stop.node:
        "stop nodes with SIGTERM; restart them on the same data",
    Restart => process::restart::Restart.node:
        "restart nodes one after the other; with `set`, upgrade or reconfigure them for good",
    Restore => admin::restore::Restore.node:
        "back up a node, destroy the cluster, and go on with the restored backup",
    Wipe => disk::wipe::Wipe.node:
        "kill a node and delete its data; restart it with an empty disk",
    Pause => process::pause::Pause.node:
        "freeze nodes with SIGSTOP; resume them with SIGCONT",
    Slow => process::slow::Slow.node:
        "slow nodes down: stop and resume them many times a second",
    Stall => process::stall::Stall.node:
        "stop a thread at a function and freeze its process; that thread returns late",
    Promote => admin::promote::Promote.node:
        "tell a node to become the leader, as an operator would",
    Membership => admin::membership::Membership.node:
        "add, remove or replace a cluster member while clients use it",
    Partition => network::partition::Partition:
        "cut links between nodes: isolate, halves, majorities-ring, bridge, ...",
    Delay => network::delay::Delay.node:
        "delay the traffic on nodes' links",
    Bandwidth => network::bandwidth::Bandwidth.node:
        "limit the bandwidth of nodes' links",
    Reset => network::reset::Reset.node:
        "reset nodes' open connections, once or repeatedly",
    HalfOpen => network::half_open::HalfOpen.node:
        "make nodes forget their connections; the other ends do not notice",
    Packet => network::packet::Packet.node:
        "drop, duplicate or reorder TCP and UDP packets between nodes",
    PowerFailure => disk::power_failure::PowerFailure.node:
        "simulate a power failure: unsynced data is lost",
    DiskTorn => disk::torn::DiskTorn.node:
        "simulate a power failure that leaves writes partly on disk",
    DiskFull => disk::full::DiskFull.node:
        "leave no free space on nodes' disks",
    DiskError => disk::error::DiskError.node:
        "make nodes' writes or syncs fail with an I/O error",
    DiskSlow => disk::slow::DiskSlow.node:
        "delay every sync on nodes' disks",
    DiskFlip => disk::flip::DiskFlip.node:
        "kill a node, flip one bit of its data, and restart it",
    DiskTruncate => disk::truncate::DiskTruncate.node:
        "kill a node, truncate one of its files, and restart it",
    DiskRollback => disk::rollback::DiskRollback.node:
        "kill a node, restore an old copy of its data, and restart it",
    Syscall => disk::syscall::Syscall:
        "delay one system call on a file, or make it fail",
    ClockDrift => clock::drift::ClockDrift.node:
        "make nodes' clocks run too slow or too fast",
    ClockJump => clock::jump::ClockJump.node:
        "set nodes' clocks forward or back",
    ClockStrobe => clock::strobe::ClockStrobe.node:
        "set nodes' wall clocks forward and back many times",
    Task => admin::task::RunTask.node:
        "run one of the target's operator tasks, such as resharding",
    Command => admin::command::CommandFault.node:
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

    /// Returns the selector that the victims depend on, even if it doesn't select them itself. For
    /// example, a `bridge` partition's selector chooses the bridge, which is not a victim.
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
