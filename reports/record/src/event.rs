//! The lines in `events.jsonl`, which record everything that happens in a run except client
//! operations.
//!
//! For example, killing n1 logs `Fault` events as the injection starts and becomes active, a
//! `Process` event when n1 exits, and a `Role` event when n2 takes over as leader. The judge later
//! reconstructs the run from these events and the history alone.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId};

use super::{
    Assertion, Bypass, CommandKind, Decrease, DiskDamage, EarlyViolation, Execution, FaultId,
    FaultRecord, GroupId, Leadership, Link, NetworkFinding, RegionsRecord, ReplicaComparison,
    ReplicaRecord, RunSetup, StopRecord, UserCheckRecord,
};

/// One line of `events.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EventRecord {
    /// The time since the run started, on the same clock as the history.
    pub us: Micros,
    /// The event.
    pub event: Event,
}

/// Something that happened during a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// The first event: what we are running, and the criteria for judging it.
    Setup(Box<RunSetup>),
    /// The run entered a phase.
    Phase(Phase),
    /// The driver logged in to a database that the user runs. Nothing has been written yet.
    Connected {
        /// The node that stands for the URL.
        node: NodeId,
        /// What the server reports.
        identity: crate::Identity,
    },
    /// One of the target's processes changed state.
    Process {
        /// The node or sidecar.
        node: NodeId,
        /// The process id.
        pid: u32,
        /// The change.
        change: ProcessChange,
    },
    /// A node's child process exited, and no fault explains it.
    WorkerExited {
        /// The node.
        node: NodeId,
        /// The process id.
        pid: u32,
        /// How the process exited.
        exit: WorkerExit,
    },
    /// A node stopped on purpose after a disk error, and is being restarted.
    SafeStop {
        /// The node.
        node: NodeId,
        /// What the node did, such as "refused requests".
        how: String,
        /// The log line that most likely gives its reason.
        line: Option<String>,
    },
    /// A node was still running when `timeouts.stop` expired. If it exits after the heal, nothing
    /// restarts it.
    StopOverdue {
        /// The node.
        node: NodeId,
    },
    /// A node reported a different role, epoch or leader than in the previous poll. In a sharded
    /// store, this is the highest role among the node's replicas, with no epoch or leader.
    Role {
        /// The node.
        node: NodeId,
        /// The node's role, or `Silent` if it did not respond.
        role: Role,
        /// The node's epoch (Raft's term), if it reports one.
        epoch: Option<u64>,
        /// Who the node considers the leader.
        leader: Option<NodeId>,
    },
    /// A node in a sharded store reported different groups or roles than before, or is responding
    /// again.
    Replicas {
        /// The node.
        node: NodeId,
        /// All the node's replicas. Empty if it holds no data.
        replicas: Vec<ReplicaRecord>,
    },
    /// A node confirmed that it became the leader.
    Led(Leadership),
    /// A node reported a lower epoch than at the previous poll.
    EpochFell(Decrease),
    /// A node reported a lower committed position than at the previous poll.
    CommitFell(Decrease),
    /// A sharded store reported a key's owner for the first time, or reported a new owner.
    Owner {
        /// The key.
        key: Key,
        /// The group that owns the key.
        group: GroupId,
        /// For a move, when we last confirmed the previous owner.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        moved_after: Option<Micros>,
    },
    /// A node changed its data directory for the first time while serving. We only watch for this
    /// in runs with a power failure.
    DataChanged {
        /// The node.
        node: NodeId,
    },
    /// What the nodes used during the load. Only the standard suite's first tests observe this.
    Used(super::Resources),
    /// The programs, libraries and scripts that the nodes have loaded. A run may have several such events.
    Loaded(Vec<super::LoadedFile>),
    /// A node stored the load's writes in a file outside its data directory.
    KeysOutsideData {
        /// The file's path, relative to the run directory if it is inside it.
        file: String,
    },
    /// A fault reached its next step.
    Fault {
        /// The fault.
        fault: FaultId,
        /// The step.
        step: FaultStep,
    },
    /// A planned fault's final record, without the measurements that the judge adds.
    FaultEnded(Box<FaultRecord>),
    /// A fault has damaged a node's files. After a power failure, we learn this once the node has
    /// restarted.
    DiskDamaged {
        /// The node.
        node: NodeId,
        /// What happened to its files.
        damage: DiskDamage,
    },
    /// A node finished applying everything that was committed when a fault was healed.
    CaughtUp {
        /// The fault.
        fault: FaultId,
        /// The node.
        node: NodeId,
    },
    /// A node's replication lag changed.
    Lag {
        /// The node.
        node: NodeId,
        /// The group in which the node lags.
        #[serde(default, skip_serializing_if = "GroupId::is_default")]
        group: GroupId,
        /// The age of the oldest committed entry that the node has not applied.
        behind: Micros,
        /// The lag in log positions, in the store's own unit.
        positions: u64,
        /// The lag that the node itself reports, if any.
        reported: Option<Micros>,
    },
    /// A proxy dropped a connection from a process that does not belong to the run.
    UnknownPeer {
        /// The listener that the connection reached.
        link: String,
        /// Describes the connecting process.
        caller: String,
    },
    /// The live check found its first violation.
    ViolationFound(EarlyViolation),
    /// The live check ended prematurely, for this reason.
    LiveCheckFailed(String),
    /// All nodes were paused and their data was copied.
    Frozen {
        /// The nodes whose data was copied.
        nodes: Vec<NodeId>,
    },
    /// The load was stopped because of a violation.
    StoppedEarly(StopRecord),
    /// The remaining steps were skipped, because the nodes did not serve in time after the last one. The
    /// text says what was lacking, which did not prove a failure.
    StepsAbandoned(String),
    /// The planned backup and its restore ended.
    Backup(Backup),
    /// A node has joined or left the cluster, whose members are now these.
    Members(Vec<NodeId>),
    /// The voters that the leader lists between faults, once the members have changed.
    Voters(Vec<NodeId>),
    /// All load operations have ended.
    LoadEnded {
        /// The number of arrivals that timed out waiting for a free client.
        shed: u64,
    },
    /// The result of waiting for the healed cluster.
    Settling(Settling),
    /// We compared the nodes' data: a sample during the load, or all data after the heal.
    Compared(ReplicaComparison),
    /// The cluster did not come back from the audit's restart, for this reason.
    RestartFailed(String),
    /// The audit reached its deadline before it was done.
    AuditTimedOut,
    /// The user's workload has these commands.
    Commands(Vec<(String, CommandKind)>),
    /// One of the user's commands ended.
    Executed(Execution),
    /// The user's commands used the store.
    Activity(crate::Activity),
    /// A process reported an assertion. We omit repeated reports with the same state.
    Assertion(Assertion),
    /// The first assertion line that could not be read, with its file and the reason.
    MalformedAssertion(String),
    /// A user's check ended.
    Check(UserCheckRecord),
    /// Traffic bypassed the proxies at some time during the load.
    Bypass(Bypass),
    /// The network differed from a real network at some point during the run.
    Network(NetworkFinding),
    /// The planned and the measured delays between regions.
    Regions(RegionsRecord),
    /// A node's log has one of the target's `crash` strings, or a runtime's report of a panic.
    CrashLogged {
        /// The node.
        node: NodeId,
        /// Which start of this node logged it, counting from 1, if we know that.
        start: Option<usize>,
        /// The matching line or, if that only introduces an error, the error.
        line: String,
        /// The innermost frames in the store's own code, if the node printed a stack trace.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        frames: Vec<String>,
        /// Whether a `crash` string matched.
        is_listed: bool,
    },
    /// A node's log contains a known bug's `log` text.
    KnownBugLogged {
        /// The node.
        node: NodeId,
        /// Which start of this node logged the text, counting from 1.
        start: usize,
        /// The text that the known bug names.
        text: String,
    },
    /// The log line that most likely explains why a process crashed. A later event for the same
    /// process replaces this one.
    CrashCause {
        /// The node.
        node: NodeId,
        /// Which start of this node crashed, counting from 1; `None` for the first that did.
        start: Option<usize>,
        /// The line.
        line: String,
        /// The innermost frames in the store's own code, if the node printed a stack trace.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        frames: Vec<String>,
        /// Why we chose this line.
        #[serde(default)]
        clue: Clue,
    },
    /// The harness got no CPU for this long, ending now. Its clients, timers and proxies were
    /// stalled.
    Starved(Micros),
    /// A Kubernetes port-forward was broken for this long, ending now, so our clients could not
    /// reach a pod.
    PortForwardBroken(Micros),
    /// One of a node's threads was runnable, but had to wait for a CPU.
    NodeStarved {
        /// The node that waited longest.
        node: NodeId,
        /// The node's run-queue delay.
        waited: Micros,
        /// The measurement interval's length. The interval ends now.
        during: Micros,
    },
    /// A signal ended the run early.
    Interrupted,
    /// This environment error ended the run early.
    Aborted(String),
    /// One of our instruments died, or couldn't behave like the real thing. Nothing we observe from
    /// then on counts against the store.
    InstrumentFailed {
        /// The error, with advice.
        why: String,
        /// The failure happened at most this long before the event.
        within: Micros,
    },
    /// A harness thread panicked during the run, with this message.
    Panicked(String),
    /// The load has gone on well past its duration, for lack of this evidence.
    LoadExtended(String),
    /// A human-readable note. No logic depends on it.
    Note(String),
}

/// The outcome of taking and restoring a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Backup {
    /// The copy was restored and read.
    Restored {
        /// The number of keys in the copy.
        keys: u64,
    },
    /// The backup or restore failed with this error.
    Failed(String),
}

/// The outcome of waiting for every node in the healed cluster to apply all committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Settling {
    /// The cluster settled this long after the last heal.
    After(Micros),
    /// All nodes were ready, but none reports a log position or a lag.
    NoPositions,
    /// One primary is serving. After the user's own failover, the other nodes don't have to come
    /// back.
    HasPrimary,
    /// The cluster did not settle in time.
    Never {
        /// The nodes that were down, behind, or did not follow the leader.
        behind: Vec<NodeId>,
        /// Describes the state of those nodes.
        why: String,
    },
}

/// A run's phases, in order.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Processes are being started.
    Start,
    /// Every node responds, and all agree on the leader.
    Ready,
    /// Clients send operations, and faults are injected.
    Load,
    /// The planned duration is over, and the faults are being healed. The load may go on.
    Heal,
    /// Client connections are being closed.
    CloseClients,
    /// The run waits until every node has applied all committed entries, or until the nodes converge.
    Quiesce,
    /// The final state is being read.
    FinalReads,
    /// Some keys are written and read once more.
    Rewrite,
    /// All nodes are killed and restarted.
    Restart,
    /// The nodes are ready again. We read the final state once more, and write some keys.
    Restarted,
    /// All processes are gone. This is the last event.
    Stopped,
}

/// How surely a log line gives the reason for a crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Clue {
    /// It is the message with which a runtime or an assertion ends a process.
    #[default]
    Fatal,
    /// It is among the last errors.
    Error,
    /// It is only the last line.
    LastLine,
}

/// A change in a process's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessChange {
    /// The process was started.
    Started,
    /// The process exited.
    Exited {
        /// The wait status, such as "exit code 1" or "signal SIGKILL".
        status: String,
        /// Why the process exited.
        cause: ExitCause,
    },
    /// The kernel reported the process as stopped.
    Stopped,
    /// The process was resumed.
    Continued,
}

/// Why a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ExitCause {
    /// A signal from the harness.
    Requested,
    /// The process exited on its own, with any exit code.
    Crash,
    /// A fault where exiting with an error is the correct response, such as a failing disk.
    Fault,
    /// A SIGKILL that the harness did not send, most likely from the OOM killer, or a full results disk.
    Environment,
}

/// How a node's child process exited. The strings hold the wait status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WorkerExit {
    /// The process panicked or died from a program error.
    Crashed(String),
    /// The process was serving clients, and exited with an error or a signal. Its supervisor may
    /// have caused this.
    Failed(String),
    /// The process was serving clients, and the kernel doesn't tell us how it exited.
    Unknown,
    /// The process was a long-lived helper, and the kernel doesn't tell us how it exited.
    Hidden,
}

/// The role that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The leader.
    Leader,
    /// A follower.
    Follower,
    /// A candidate in an election.
    Candidate,
    /// The node responds, but its status has no role.
    Up,
    /// The node did not respond.
    Silent,
}

/// A step in a fault's life cycle. An injected fault goes through every step except `Skipped`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FaultStep {
    /// The injection started.
    Requested {
        /// The nodes that the fault targets, after resolving roles.
        victims: Vec<NodeId>,
        /// The links that the fault affects.
        links: Vec<Link>,
    },
    /// The kernel or the proxies confirmed that the fault is active.
    InForce,
    /// The heal started.
    HealRequested,
    /// The kernel or the proxies confirmed that the fault is over.
    Healed,
    /// The fault was not injected.
    Skipped {
        /// The reason.
        reason: String,
    },
}
