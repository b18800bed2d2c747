//! The kinds of fault, and what the judge and the reports need to know about each.
//!
//! To add a fault, start with a variant here. The compiler will then ask for its row below, its
//! registry entry and its parameters in the matrix. Reports refer to the fault by its noun, unless
//! you give it a better phrase.

#![expect(missing_docs, reason = "strum generates `into_str` without documentation")]

use std::str::FromStr;

use schemars::JsonSchema;
use serde::de::IntoDeserializer as _;
use serde::{Deserialize, Serialize};

/// A kind of fault, by the name that suites and reports use.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    strum::Display,
    strum::IntoStaticStr,
    JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum FaultKind {
    /// Kill nodes with SIGKILL; restart them on the same data.
    Kill,
    /// Stop nodes with SIGTERM; restart them on the same data.
    Stop,
    /// Restart nodes one after the other, optionally with other settings that last.
    Restart,
    /// Take a backup, destroy the cluster, and rebuild it from the backup.
    Restore,
    /// Kill a node and delete its data; restart it with an empty disk.
    Wipe,
    /// Freeze nodes with SIGSTOP; resume them with SIGCONT.
    Pause,
    /// Slow nodes down: stop and resume them many times a second.
    Slow,
    /// Stop a thread at a function and freeze its process; that thread returns late.
    Stall,
    /// Tell a node to become the leader, as an operator would.
    Promote,
    /// Add, remove or replace a cluster member while clients use it.
    Membership,
    /// Cut links between nodes: isolate, halves, majorities-ring, bridge and others.
    Partition,
    /// Delay the traffic on nodes' links.
    Delay,
    /// Limit the bandwidth of nodes' links.
    Bandwidth,
    /// Reset nodes' open connections, once or repeatedly.
    Reset,
    /// Make nodes forget their connections; the other ends do not notice.
    HalfOpen,
    /// Drop, duplicate or reorder TCP and UDP packets between nodes.
    Packet,
    /// Simulate a power failure: unsynced data is lost.
    PowerFailure,
    /// Simulate a power failure that leaves writes partly on disk.
    DiskTorn,
    /// Leave no free space on nodes' disks.
    DiskFull,
    /// Make nodes' writes or syncs fail with an I/O error.
    DiskError,
    /// Delay every sync on nodes' disks.
    DiskSlow,
    /// Kill a node, flip one bit of its data, and restart it.
    DiskFlip,
    /// Kill a node, truncate one of its files, and restart it.
    DiskTruncate,
    /// Kill a node, restore an old copy of its data, and restart it.
    DiskRollback,
    /// Delay one system call on a file, or make it fail.
    Syscall,
    /// Make nodes' clocks run too slow or too fast.
    ClockDrift,
    /// Set nodes' clocks forward or back.
    ClockJump,
    /// Set nodes' wall clocks forward and back many times.
    ClockStrobe,
    /// Run one of the target's operator tasks, such as resharding.
    Task,
    /// Run a command that breaks something, and one that heals it.
    Command,
}

/// How a fault ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultEnding {
    /// We undo the fault, for example by reconnecting a link.
    Heal,
    /// The victims are down, and we restart them.
    Restart,
    /// We undo the fault, and restart any victims that it caused to exit.
    RestartIfExited,
    /// The fault is a one-off action, so there is nothing to undo.
    ByItself,
    /// The step changes the cluster for good, and ends when that change is complete.
    Lasting,
}

/// What a fault does to its victims' ability to work.
#[derive(PartialEq)]
enum Impact {
    Blocks,
    Degrades,
}

/// What the judge and the reports know about a kind of fault.
struct Properties {
    noun: &'static str,
    ending: FaultEnding,
    impact: Impact,
}

impl FaultKind {
    fn properties(self) -> Properties {
        use FaultEnding::{ByItself, Heal, Lasting, Restart, RestartIfExited};
        use Impact::{Blocks, Degrades};

        let (noun, ending, impact) = match self {
            Self::Kill => ("kill", Restart, Blocks),
            Self::Stop => ("stop", Restart, Blocks),
            Self::Restart => ("restart", Lasting, Blocks),
            Self::Restore => ("restore", Lasting, Blocks),
            Self::Wipe => ("wipe", Restart, Blocks),
            Self::Pause => ("pause", Heal, Blocks),
            Self::Slow => ("slow CPU", Heal, Degrades),
            Self::Stall => ("stall", Heal, Blocks),
            Self::Promote => ("promotion", ByItself, Blocks),
            Self::Membership => ("membership change", Lasting, Blocks),
            Self::Partition => ("partition", Heal, Blocks),
            Self::Delay => ("network delay", Heal, Degrades),
            Self::Bandwidth => ("bandwidth", Heal, Degrades),
            Self::Reset => ("connection reset", Heal, Blocks),
            Self::HalfOpen => ("silent disconnect", Heal, Blocks),
            Self::Packet => ("unreliable network", Heal, Degrades),
            Self::PowerFailure => ("power failure", Restart, Blocks),
            Self::DiskTorn => ("power failure with torn writes", Restart, Blocks),
            Self::DiskFull => ("disk full", RestartIfExited, Blocks),
            Self::DiskError => ("disk error", RestartIfExited, Blocks),
            Self::DiskSlow => ("slow disk", Heal, Degrades),
            Self::DiskFlip => ("disk flip", Restart, Blocks),
            Self::DiskTruncate => ("disk truncate", Restart, Blocks),
            Self::DiskRollback => ("disk rollback", Restart, Blocks),
            Self::Syscall => ("syscall", ByItself, Blocks),
            Self::ClockDrift => ("clock drift", Heal, Degrades),
            Self::ClockJump => ("clock jump", Heal, Degrades),
            Self::ClockStrobe => ("clock strobe", Heal, Degrades),
            Self::Task => ("task", ByItself, Blocks),
            Self::Command => ("command", Heal, Blocks),
        };
        Properties { noun, ending, impact }
    }

    /// Returns the name in suites, such as `disk-slow`.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }

    /// Returns what an operator would call the fault, such as "slow disk".
    pub fn noun(self) -> &'static str {
        self.properties().noun
    }

    /// Returns how the fault ends.
    pub fn ending(self) -> FaultEnding {
        self.properties().ending
    }

    /// Returns whether the fault takes something away, like a kill does. A wrong clock or a slow
    /// disk may be harmless.
    pub fn blocks(self) -> bool {
        self.properties().impact == Impact::Blocks
    }
}

impl FromStr for FaultKind {
    type Err = serde::de::value::Error;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::deserialize(name.into_deserializer())
    }
}
