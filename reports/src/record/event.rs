//! What happened around the clients, one line of `events.jsonl` each: phases, processes, roles,
//! and every step of every fault.

use serde::{Deserialize, Serialize};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{ClientId, Key, NodeId};
use splitbrain_workloads::verdict::AnomalyKind;

/// One line of `events.jsonl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventRecord {
    /// When, on the clock of the history.
    pub us: Micros,
    /// What.
    pub event: Event,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// The run entered a phase.
    Phase(Phase),
    /// A process of the target changed.
    Process {
        /// Whose process.
        node: NodeId,
        /// Its process id.
        pid: u32,
        /// What became of it.
        change: ProcessChange,
    },
    /// A sampled node reported a role, epoch or leader other than in the sample before.
    Role {
        /// Who.
        node: NodeId,
        /// What it says it is; `Silent` when it did not answer the sampler.
        role: Role,
        /// The epoch it is in, where it says so.
        epoch: Option<u64>,
        /// Whom it takes for the leader.
        leader: Option<NodeId>,
    },
    /// A step in the life of a fault.
    Fault {
        /// Which one.
        fault: FaultId,
        /// Which step.
        step: FaultStep,
    },
    /// A node holds everything that was committed when a fault was healed.
    CaughtUp {
        /// Which fault.
        fault: FaultId,
        /// Who.
        node: NodeId,
    },
    /// How far a node is behind the leader by its own status, when that has changed.
    Lag {
        /// Who.
        node: NodeId,
        /// For how long the leader has had something committed that this node has not applied.
        behind: Micros,
        /// How many positions it is behind, in the unit of the store.
        positions: u64,
        /// How long it is by the node's own word, if it has one for that.
        says: Option<Micros>,
    },
    /// A connection from a process that is none of ours was dropped at a proxy.
    Stranger {
        /// The link whose listener it reached.
        link: String,
        /// What is known of the caller.
        caller: String,
    },
    /// The nodes were seen, for the first time in this run, in this state, with names and numbers
    /// forgotten.
    State(String),
    /// The checkers have found a violation in the history so far, the first of the run.
    ViolationFound {
        /// Its name as far as it is known by now.
        kind: AnomalyKind,
        /// What it happened to.
        key: Key,
        /// Whose operation showed it.
        client: ClientId,
        /// In a few words.
        what: String,
    },
    /// The run is stopped early: all nodes stood still, and their data was copied as it was.
    Frozen {
        /// Whose data was copied.
        nodes: Vec<NodeId>,
    },
    /// The result of waiting for the healed cluster. If the final reads differ between nodes, the run
    /// waits again, and reports only a failure.
    Settling(Settling),
    /// The result of the write after the final reads.
    FinalWrite(FinalWrite),
    /// Splitbrain itself did not get to run for this long, up to now. Its clients, timers and proxies
    /// stood still.
    Starved(Micros),
    /// Anything else worth a line, in words.
    Note(String),
}

/// Whether every node of the healed cluster applied all committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Settling {
    /// Yes, this long after the last heal.
    After(Micros),
    /// All nodes were ready, but none reports a log position or a lag.
    NoPositions,
    /// No.
    Never {
        /// The nodes that were down, behind, or did not follow the leader.
        behind: Vec<NodeId>,
        /// What was wrong with them.
        why: String,
    },
}

/// Whether the healed cluster accepted a write. That write is not part of the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinalWrite {
    /// Yes.
    Accepted {
        /// The node that acknowledged it.
        node: NodeId,
        /// The time since the first attempt.
        after: Micros,
    },
    /// No node did.
    Refused {
        /// For how long writes were tried.
        tried_for: Micros,
        /// The last attempt and its outcome, in words.
        last: String,
    },
    /// A node reported success with this invalid answer.
    NotUnderstood(String),
    /// No write was tried, for this reason.
    Skipped(String),
}

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Processes are being started.
    Start,
    /// Every node answered and one leads.
    Ready,
    /// Clients and faults are at work.
    Load,
    /// Client connections are being closed.
    CloseClients,
    /// Faults are being healed.
    Heal,
    /// Waiting until every node has applied all that is committed.
    Quiesce,
    /// Reading what is left.
    FinalReads,
    /// Everything is stopped.
    Stopped,
}

/// What became of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessChange {
    /// It was started.
    Started,
    /// It is gone.
    Exited {
        /// The wait status in words, such as "exit code 1" or "signal SIGKILL".
        status: String,
        /// Whether the harness ended it.
        by_us: bool,
    },
    /// The kernel reported it stopped.
    Stopped,
    /// It was continued.
    Continued,
}

/// What a node says it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It leads.
    Leader,
    /// It follows.
    Follower,
    /// It stands for election.
    Candidate,
    /// It answers, and nobody can tell whether it leads.
    Up,
    /// It did not answer.
    Silent,
}

/// The number of a fault in its plan, from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FaultId(pub u32);

/// A step in the life of a fault. A fault that took hold goes through all but `Skipped`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultStep {
    /// The nemesis began to inject it.
    Requested {
        /// The nodes it is aimed at, after roles were resolved.
        victims: Vec<NodeId>,
        /// The directed links it cuts, such as `n1->n2` or `client->n3`.
        links: Vec<String>,
    },
    /// The kernel or the links confirmed that it is in force.
    InForce,
    /// The nemesis began to heal it.
    HealRequested,
    /// The kernel or the links confirmed that it is over.
    Healed,
    /// It was not injected.
    Skipped {
        /// Why.
        reason: String,
    },
}
