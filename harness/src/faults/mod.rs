//! What can be broken: the faults, one per file, and the registry of them.
//!
//! A fault goes through three hands. A suite *specifies* it with roles (`kill: { node: leader }`);
//! the plan *draws* what chance decides, so that a plan names `n2` where the suite said `random`
//! (roles stay roles: who leads is known only when it is time); at injection the fault is
//! *resolved* against a [`ClusterView`] of the cluster into its victims and an [`Action`], which begins,
//! keeps at it, undoes and judges what was seen, through [`Testbed`]. All of a fault stands in its own file.
//! Waiting for the time or the condition and healing in time are the injector's work.
//!
//! Two rules hold for every fault. A node that is under a fault is never hit by a second one of the
//! same [`Resource`], since nobody could tell whose effect was seen. And a fault that cannot begin yet,
//! because its node is under another one or nobody plays its role, waits, bounded by
//! [`WAIT_AT_MOST`], and is then skipped; either is said in the events.
//!
//! A new fault is one file with an implementation of [`Fault`], one line in the registry at the end
//! of this file, and one section in docs/manual.md, which `explain` prints; reading, writing,
//! `validate`, `list` and the timeline follow.

mod action;
pub mod admin;
mod catch_up;
pub mod clock;
pub mod disk;
mod injector;
pub mod network;
pub mod process;
pub mod schedule;
mod selector;
pub mod support;
#[cfg(test)]
mod tests;
mod view;

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
pub use crate::config::{Check, Problem};

use crate::store::files::FileRole;
use crate::testbed::{Instrument, Replacement};
pub use action::{Action, ActivePeriod, Evidence, FaultContext, ResolvedFault};
pub use admin::command::Command;
pub use admin::membership::{Change, Membership};
pub use admin::promote::Promote;
pub use clock::drift::{ClockDrift, ClockRate};
pub use clock::jump::{ClockJump, ClockKind, JumpDirection};
pub use disk::error::DiskError;
pub use disk::flip::DiskFlip;
pub use disk::full::DiskFull;
pub use disk::loss::DiskLoss;
pub use disk::rollback::DiskRollback;
pub use disk::slow::DiskSlow;
pub use disk::torn::DiskTorn;
pub use disk::truncate::DiskTruncate;
pub use disk::wipe::Wipe;
pub use injector::{Injection, Injector};
pub use network::bandwidth::{Bandwidth, BytesPerSecond};
pub use network::delay::Delay;
pub use network::half_open::HalfOpen;
pub use network::partition::{
    Direction, Flap, Members, OneWay, Partition, PartitionForm, Scope, Side,
};
pub use network::reset::Reset;
pub use network::slow_close::SlowClose;
pub use process::kill::Kill;
pub use process::pause::Pause;
pub use process::rolling_restart::RollingRestart;
pub use process::slow::Slow;
pub use process::stop::Stop;
pub use process::upgrade::Upgrade;
pub use selector::Selector;
pub use support::stored_byte::Bytes;
pub use view::{ClusterView, Skip};

/// How long the injector waits for a role that nobody plays, such as a leader during an election,
/// or for the heal of the fault that a node is under, before it skips the fault. Longer than an
/// election of any target with default timeouts and than a restart on a busy machine, short enough
/// that a fault is not taken for one of a later moment.
pub const WAIT_AT_MOST: Duration = Duration::from_secs(5);

/// What of a node a fault takes for itself: two faults of one lane never hit one node at a time,
/// since nobody could tell whose effect was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// The node as a whole: its process, its links, its disk.
    Node,
    /// Its clocks, which show by themselves how wrong they are.
    Clock,
}

/// Whom a fault is aimed at, where one selector says it all. The registry implements it for every
/// fault that has a parameter for that.
pub trait Aimed {
    /// The selector.
    fn aimed_at(&self) -> Option<Selector> {
        None
    }

    /// The same, for chance to decide who is meant.
    fn aim(&mut self) -> Option<&mut Selector> {
        None
    }
}

/// A kind of fault: its parameters as a suite writes them, and what they come to.
pub trait Fault: Aimed {
    /// The parameters in words, such as "leader" or "leader from peers and clients". Reports add
    /// how long.
    fn describe(&self) -> String {
        self.aimed_at().map_or_else(String::new, |node| node.to_string())
    }

    /// Which form of the kind this is, where there are several; coverage is counted by it.
    fn form(&self) -> &'static str {
        ""
    }

    /// What is done to the links that it names; `None` if it is no fault of links.
    fn on_links(&self) -> Option<OnLinks> {
        None
    }

    /// What the nodes must be started with.
    fn instrument(&self) -> Option<Instrument> {
        None
    }

    /// What of its victims it takes for itself.
    fn lane(&self) -> Resource {
        match self.instrument() {
            Some(Instrument::Clock) => Resource::Clock,
            Some(Instrument::Disk) | None => Resource::Node,
        }
    }

    /// Whether its victim is the leader, so that it changes with the leadership.
    fn is_aimed_at_the_leader(&self) -> bool {
        self.aimed_at() == Some(Selector::Leader)
    }

    /// Whether somebody must be known to lead.
    fn needs_a_leader(&self) -> bool {
        self.is_aimed_at_the_leader() || self.aimed_at() == Some(Selector::Follower)
    }

    /// Whether clients still hear from the victims while the fault is in force.
    fn victim_serves(&self) -> bool {
        true
    }

    /// The program that nodes are started as instead of the target's own. It must be there before
    /// anything is started.
    fn replacement(&self) -> Option<Replacement> {
        None
    }

    /// What the store keeps in the files that it damages, if they are chosen by that.
    fn role_of_files(&self) -> Option<FileRole> {
        None
    }

    /// The command lines that it runs, each with its key.
    fn command_lines(&self) -> Vec<(&'static str, &str)> {
        Vec::new()
    }

    /// Whether it needs a spare node.
    fn needs_spare(&self) -> bool {
        false
    }

    /// How long it prepares before it is in force.
    fn prepares(&self) -> Time {
        Time::ZERO
    }

    /// The shortest time in force in which a cluster of so many nodes can show its effect, where
    /// that takes turns.
    fn shortest(&self, _nodes: u16) -> Time {
        Time::ZERO
    }

    /// Everything that makes no sense for a cluster of so many nodes; empty when all is well.
    fn problems(&self, nodes: u16) -> Vec<Problem> {
        let aimed = self.aimed_at().map(|node| node.problems(nodes, &["node"]));
        aimed.into_iter().flatten().chain(self.own_problems(nodes)).collect()
    }

    /// Those of the parameters that belong to this kind alone.
    fn own_problems(&self, _nodes: u16) -> Vec<Problem> {
        Vec::new()
    }

    /// Draws everything that chance decides beside [`Aimed::aim`]. Drawing twice changes nothing.
    fn draw(&mut self, _nodes: u16, _rng: &mut Stream) {}

    /// What is to be done now.
    ///
    /// # Errors
    ///
    /// [`Skip`] when the fault cannot be injected as the cluster stands.
    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip>;
}

/// What `list` and `explain` know of a kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    /// Its name in suites and reports.
    pub name: &'static str,
    /// One line for `list`.
    pub summary: &'static str,
}

/// Makes the enum over all faults, and their list, from one line per fault: its type with the
/// parameter that says whom it is aimed at, its name in suites and reports, and what `list` says of
/// it.
macro_rules! registry {
    ($($fault:ident $(.$node:ident)? = $name:literal: $summary:literal,)+) => {
        $($(impl Aimed for $fault {
            fn aimed_at(&self) -> Option<Selector> {
                self.$node.clone().into()
            }

            fn aim(&mut self) -> Option<&mut Selector> {
                (&mut self.$node).into()
            }
        })?)+

        /// Any fault of the registry; what it can do is said by [`Fault`].
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(untagged)]
        pub enum AnyFault {
            $(#[doc = concat!("A [`", stringify!($fault), "`].")] $fault($fault),)+
        }

        /// Every kind of fault, in the order in which `list` prints them.
        pub const KINDS: &[Kind] = &[$(Kind { name: $name, summary: $summary },)+];

        impl AnyFault {
            /// The name of the kind.
            pub fn kind(&self) -> &'static str {
                match self { $(AnyFault::$fault(_) => $name,)+ }
            }

            /// Reads the parameters of a fault of a kind; `None` for a kind that does not exist.
            ///
            /// # Errors
            ///
            /// Those of the deserializer.
            pub(crate) fn read<'de, D: Deserializer<'de>>(
                kind: &str,
                deserializer: D,
            ) -> Option<Result<AnyFault, D::Error>> {
                match kind {
                    $($name => Some($fault::deserialize(deserializer).map(AnyFault::$fault)),)+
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
    Kill.node = "kill": "kill nodes with SIGKILL; start them again on the same data",
    Stop.node = "stop": "stop nodes with SIGTERM; start them again on the same data",
    RollingRestart = "rolling-restart": "restart every node with SIGTERM, one after the other",
    Upgrade.node = "upgrade": "restart nodes with another program on the same data, and go back",
    Wipe.node = "wipe": "kill a node and delete its data; start it with an empty disk",
    Pause.node = "pause": "freeze nodes with SIGSTOP; continue them with SIGCONT",
    Slow.node = "slow": "slow nodes down: stop and continue them many times a second",
    Promote.node = "promote": "tell a node to become the leader, as an operator would",
    Membership.node = "membership":
        "add, remove or replace a member of the cluster while clients use it",
    Partition = "partition":
        "cut links between nodes: isolate, halves, majorities-ring, bridge, ...",
    Delay.node = "delay": "delay the bytes on the links of nodes",
    Bandwidth.node = "bandwidth": "limit the bytes per second on the links of nodes",
    Reset.node = "reset": "reset the open connections of nodes, once or repeatedly",
    HalfOpen.node = "half-open": "make nodes forget their connections; the other ends do not notice",
    SlowClose.node = "slow-close": "delay the end of connections, but not their bytes",
    DiskLoss.node = "disk-loss": "cut the power of nodes: data that was not synced is lost",
    DiskTorn.node = "disk-torn":
        "cut the power of nodes in the middle of writes: only parts are on the disk",
    DiskFull.node = "disk-full": "leave no free space on the disks of nodes",
    DiskError.node = "disk-error": "make writes or syncs of nodes fail with an input/output error",
    DiskSlow.node = "disk-slow": "delay every sync of nodes",
    DiskFlip.node = "disk-flip": "kill a node, flip one bit of its data, and start it again",
    DiskTruncate.node = "disk-truncate":
        "kill a node, cut off the end of one of its files, and start it again",
    DiskRollback.node = "disk-rollback":
        "kill a node, put back an old copy of its data, and start it again",
    ClockDrift.node = "clock-drift": "make the clocks of nodes run too slow or too fast",
    ClockJump.node = "clock-jump": "set a clock of nodes forward or back",
    Command.node = "command": "run a command that breaks something, and one that mends it",
}

impl AnyFault {
    /// The same fault with everything drawn that chance decides.
    pub fn drawn(&self, nodes: u16, rng: &mut Stream) -> AnyFault {
        let mut fault = self.clone();
        fault.draw(nodes, rng);
        if let Some(node) = fault.aim() {
            node.draw(nodes, rng);
        }
        fault
    }

    /// The parameters by key, for writing.
    ///
    /// # Errors
    ///
    /// None as long as parameters are plain data.
    pub(crate) fn parameters(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::to_value(self)
    }
}
