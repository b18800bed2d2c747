//! The test store: three nodes that execute every operation of every workload.
//!
//! Each node appends its own writes to a log, and copies the logs of the others. Leaders are fixed, so
//! there is no election. A leader replicates whole values, which is the hardest case for the harness: any
//! later write repairs a damaged key.

pub mod client;
mod data;
pub mod driver;
mod log_file;
mod protocol;
pub mod replica;
pub mod server;

use clap::ValueEnum;
use splitbrain_history::operation::Key;

/// The number of nodes. They are numbered from 0, so node 0 is `n1`.
pub const NODES: usize = 3;

/// A replication model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Model {
    /// `n1` executes everything, and the others forward to it.
    SingleLeader,
    /// `n1` leads half of the keys, and `n2` the other half.
    Sharded,
    /// Every node executes operations on its own.
    MultiLeader,
    /// Every node executes operations together with one other node.
    Leaderless,
}

impl Model {
    /// Returns the number of groups with a leader. Node `i` leads group `i`.
    pub fn groups(self) -> usize {
        match self {
            Model::SingleLeader => 1,
            Model::Sharded => 2,
            Model::MultiLeader | Model::Leaderless => 0,
        }
    }

    /// Returns the number of nodes that accept writes, which are the first ones.
    fn writers(self) -> usize {
        if self.groups() == 0 { NODES } else { self.groups() }
    }

    /// Returns the node that leads a key, if the model has leaders.
    pub fn leader_of(self, key: &Key) -> Option<usize> {
        (crc32c::crc32c(key.as_str().as_bytes()) as usize).checked_rem(self.groups())
    }
}

/// A bug that the harness must notice. None shows in the status of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Flaw {
    /// A restarted node has no data.
    ForgetsEverything,
    /// A restarted node lacks the effects of its last entries.
    ForgetsTail,
    /// A restarted node counts the entries that it has missed, but does not apply them.
    SkipsEntries,
    /// After a restart, each write is executed once more a little later.
    AppliesTwice,
    /// After a restart, reads return old data. Final reads do not.
    StaleReads,
    /// A restarted node replicates, but refuses its clients.
    NodeStaysOut,
    /// A restarted node refuses to change the keys of its last entry.
    KeyStaysOut,
    /// A follower that is cut off executes operations itself, and drops them afterwards.
    SplitBrain,
    /// The log is never synced.
    NeverSyncs,
}

/// A habit of a correct store, for which the harness must not blame it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Variant {
    /// A restart takes 12 s.
    SlowStart,
    /// A node exits 12 s after SIGTERM.
    SlowStop,
    /// The status takes 600 ms.
    SlowStatus,
    /// The node is a child of `sh -c`.
    BehindShell,
    /// The node is a child of a process that restarts it.
    Supervised,
    /// The node calls `abort` when its disk fails.
    AbortsOnDiskError,
    /// A local read shows an entry only 700 ms after the status does.
    DelayedVisibility,
}

/// Returns the name of a model, flaw or variant on the command line.
pub fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_string()
}
