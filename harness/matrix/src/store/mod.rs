//! The test store: three nodes that support every operation in every workload.
//!
//! Each node appends its own writes to a log, and copies the other nodes' logs. Leaders are fixed,
//! so there are no elections. For example, in the single-leader model, n2 forwards a client's write
//! to n1. n1 executes the write and logs it, and n2 and n3 fetch the entry the next time they poll.
//!
//! A leader replicates whole values. This is the hardest case for the harness, because any later
//! write repairs a damaged key.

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

    /// Returns how many nodes accept writes. The writers are always the lowest-numbered nodes.
    fn writers(self) -> usize {
        if self.groups() == 0 { NODES } else { self.groups() }
    }

    /// Returns the node that leads a key, if the model has leaders.
    pub fn leader_of(self, key: &Key) -> Option<usize> {
        (crc32c::crc32c(key.as_str().as_bytes()) as usize).checked_rem(self.groups())
    }
}

/// A bug that the harness must notice. No flaw is visible in a node's status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Flaw {
    /// A restarted node has no data.
    ForgetsEverything,
    /// A restarted node lacks the effects of its last entries.
    ForgetsTail,
    /// A restarted node counts the entries that it missed, but does not apply them.
    SkipsEntries,
    /// After a restart, each write is executed once more a little later.
    AppliesTwice,
    /// After a restart, reads return old data. Final reads do not.
    StaleReads,
    /// A restarted node replicates, but rejects client requests.
    NodeStaysOut,
    /// A restarted node refuses to change the keys in its last entry.
    KeyStaysOut,
    /// A follower that is cut off executes operations itself, and drops them afterwards.
    SplitBrain,
    /// The log is never synced.
    NeverSyncs,
}

/// A harmless quirk in a correct store. The harness must not report it as a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Variant {
    /// A restart takes 12 s.
    SlowStart,
    /// A node exits 12 s after SIGTERM.
    SlowStop,
    /// A status request takes 600 ms.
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

/// Returns the command-line name for a model, flaw or variant.
pub fn name(value: impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_string()
}
