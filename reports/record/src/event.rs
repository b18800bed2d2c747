//! The lines of `events.jsonl`: everything that happens in a run except the operations of clients.

use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId};

use super::{
    Assertion, Bypass, CommandKind, Decrease, EarlyViolation, Execution, FaultId, FaultRecord,
    GroupId, Leadership, Link, NetworkFinding, RegionsRecord, ReplicaComparison, ReplicaRecord,
    RunSetup, StopRecord, UserCheckRecord,
};

/// One line of `events.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventRecord {
    /// The time since the start of the run, on the same clock as the history.
    pub us: Micros,
    /// The event.
    pub event: Event,
}

/// An event of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Event {
    /// The first event: what is run, and the criteria by which it is judged.
    Setup(Box<RunSetup>),
    /// The run entered a phase.
    Phase(Phase),
    /// Another machine is ready to run nodes. Its events get their times when they reach the harness.
    Host {
        /// Its name.
        name: String,
        /// Its nodes, sidecars and services.
        nodes: Vec<NodeId>,
        /// How many microseconds its wall clock is ahead of the harness's, give or take half a round trip.
        clock_offset_us: i64,
        /// The shortest round trip to it.
        round_trip: Micros,
    },
    /// The driver has logged in to a database that the user runs. Nothing has been written yet.
    Connected {
        /// The node that stands for the URL.
        node: NodeId,
        /// What the server reports.
        identity: crate::Identity,
    },
    /// A process of the target changed its state.
    Process {
        /// The node or sidecar.
        node: NodeId,
        /// The process id.
        pid: u32,
        /// The change.
        change: ProcessChange,
    },
    /// A process that a node had started itself exited, and no fault explains that.
    WorkerExited {
        /// The node.
        node: NodeId,
        /// The process id.
        pid: u32,
        /// How it exited.
        exit: WorkerExit,
    },
    /// A node still ran when `timeouts.stop` was over. Nothing restarts it if it exits after the heal.
    StopOverdue {
        /// The node.
        node: NodeId,
    },
    /// A node reported a different role, epoch or leader than at the previous poll. In a sharded
    /// store this is the highest role among its replicas, without epoch and leader.
    Role {
        /// The node.
        node: NodeId,
        /// Its role; `Silent` if it did not answer.
        role: Role,
        /// Its epoch (Raft's term), if it reports one.
        epoch: Option<u64>,
        /// The node that it considers the leader.
        leader: Option<NodeId>,
    },
    /// A node of a sharded store reported other groups or roles than before, or answers again.
    Replicas {
        /// The node.
        node: NodeId,
        /// All its replicas; none if it holds no data.
        replicas: Vec<ReplicaRecord>,
    },
    /// A node confirmed that it has become the leader.
    Led(Leadership),
    /// A node reported a lower epoch than at the previous poll.
    EpochFell(Decrease),
    /// A node reported a lower committed position than at the previous poll.
    CommitFell(Decrease),
    /// A sharded store named the owner of a key for the first time, or named another one.
    Owner {
        /// The key.
        key: Key,
        /// The group that owns it.
        group: GroupId,
        /// For a move, the time at which the former owner was last confirmed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        moved_after: Option<Micros>,
    },
    /// A node enters a function regularly. Only the recording of a sweep over stall points has these.
    FunctionRan {
        /// The node.
        node: NodeId,
        /// Whether it was a leader.
        is_leader: bool,
        /// The name of the function.
        function: String,
    },
    /// For the first time, a node changed its data directory while it was serving. Only runs with a
    /// power cut look for that.
    DataChanged {
        /// The node.
        node: NodeId,
    },
    /// A node stored the load's writes in a file outside its data directory.
    KeysOutsideData {
        /// The file's path, relative to the run directory if it is in there.
        file: String,
    },
    /// A fault reached its next step.
    Fault {
        /// The fault.
        fault: FaultId,
        /// The step.
        step: FaultStep,
    },
    /// The final record of a planned fault, without the measures that the judge adds.
    FaultEnded(Box<FaultRecord>),
    /// A node has applied everything that was committed when a fault was healed.
    CaughtUp {
        /// The fault.
        fault: FaultId,
        /// The node.
        node: NodeId,
    },
    /// The replication lag of a node changed.
    Lag {
        /// The node.
        node: NodeId,
        /// The group in which it lags.
        #[serde(default, skip_serializing_if = "GroupId::is_default")]
        group: GroupId,
        /// The age of the oldest committed entry that the node has not applied.
        behind: Micros,
        /// The lag in log positions, in the unit of the store.
        positions: u64,
        /// The lag that the node itself reports, if it does.
        reported: Option<Micros>,
    },
    /// A proxy dropped a connection from a process that does not belong to the run.
    UnknownPeer {
        /// The name of the listener that it reached.
        link: String,
        /// A description of the process.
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
    /// The planned backup and its restore ended.
    Backup(Backup),
    /// All operations of the load have ended.
    LoadEnded {
        /// The number of arrivals that timed out waiting for a free client.
        shed: u64,
        /// The share of CPU time that other programs used during the load, from 0 to 1.
        background_cpu: Option<f64>,
    },
    /// The result of waiting for the healed cluster.
    Settling(Settling),
    /// The nodes' data was compared: a sample during the load, or all of it after the heal.
    Compared(ReplicaComparison),
    /// The cluster did not come back from the audit's restart, for this reason.
    RestartFailed(String),
    /// The audit reached its deadline before it was done.
    AuditTimedOut,
    /// The user's workload has these commands.
    Commands(Vec<(String, CommandKind)>),
    /// One of them ended.
    Executed(Execution),
    /// The commands of the user's workload have used the store.
    Activity(crate::Activity),
    /// A process reported an assertion. Repeated reports of the same state are left out.
    Assertion(Assertion),
    /// The first assertion line that could not be read, with its file and the reason.
    MalformedAssertion(String),
    /// A user's check ended.
    Check(UserCheckRecord),
    /// Traffic bypassed the proxies at some time during the load.
    Bypass(Bypass),
    /// The network differed from a real one at some time during the run.
    Network(NetworkFinding),
    /// The planned and the measured delays between regions.
    Regions(RegionsRecord),
    /// The log of a node has a line that the description lists under `crash`.
    CrashLogged {
        /// The node.
        node: NodeId,
        /// The first such line.
        line: String,
    },
    /// A node's log contains the `log` of a known bug.
    KnownBugLogged {
        /// The node.
        node: NodeId,
        /// The start of the node after which it logged the text. The first start is 1.
        start: usize,
        /// The text that the known bug names.
        text: String,
    },
    /// The log line that most likely explains a node's crash. No result depends on it.
    CrashCause {
        /// The node.
        node: NodeId,
        /// The line.
        line: String,
    },
    /// The harness got no CPU for this long, up to now. Its clients, timers and proxies stood still.
    Starved(Micros),
    /// A Kubernetes port-forward was broken for this long, up to now, so our clients could not reach a pod.
    PortForwardBroken(Micros),
    /// A thread of a node was runnable but had no processor.
    NodeStarved {
        /// The node that waited longest.
        node: NodeId,
        /// Its run-queue delay.
        waited: Micros,
        /// The length of the interval, up to now, in which that was measured.
        during: Micros,
    },
    /// A signal ended the run early.
    Interrupted,
    /// This error of the environment ended the run early.
    Aborted(String),
    /// One of our instruments has died, or could not behave like the real thing. Nothing that was observed
    /// since counts against the store.
    InstrumentFailed {
        /// The error, with advice.
        why: String,
        /// It happened at most this long before the event.
        within: Micros,
    },
    /// A thread of the harness panicked during the run, with this message.
    Panicked(String),
    /// A remark for people. No logic reads it.
    Note(String),
}

/// The outcome of a backup and its restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Backup {
    /// The copy was restored and read.
    Restored {
        /// The number of keys in the copy.
        keys: u64,
    },
    /// It failed with this error.
    Failed(String),
}

/// The outcome of waiting until every node of the healed cluster has applied all committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Settling {
    /// The cluster settled this long after the last heal.
    After(Micros),
    /// All nodes were ready, but none reports a log position or a lag.
    NoPositions,
    /// One primary serves. After the user's own failover, the other nodes need not come back.
    HasPrimary,
    /// The cluster did not settle in time.
    Never {
        /// The nodes that were down, behind, or did not follow the leader.
        behind: Vec<NodeId>,
        /// A description of their states.
        why: String,
    },
}

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Processes are being started.
    Start,
    /// Every node answers, and all agree on the leader.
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
    /// They are ready again. The final state is read once more, and some keys are written.
    Restarted,
    /// All processes are gone. This is the last event.
    Stopped,
}

/// A change in the state of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessChange {
    /// It was started.
    Started,
    /// It exited.
    Exited {
        /// The wait status, such as "exit code 1" or "signal SIGKILL".
        status: String,
        /// The cause of the exit.
        cause: ExitCause,
    },
    /// The kernel reported it as stopped.
    Stopped,
    /// It was continued.
    Continued,
}

/// The cause of the exit of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ExitCause {
    /// A signal from the harness.
    Requested,
    /// The process itself, whatever its exit code.
    Crash,
    /// A fault after which exiting with an error is correct, such as a failing disk.
    Fault,
    /// A SIGKILL that the harness did not send, most likely from the OOM killer, or a full results disk.
    Environment,
}

/// The exit of a process behind a node's main process. A text is the wait status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WorkerExit {
    /// It panicked or died of a program error.
    Crashed(String),
    /// It served the clients, and ended with an error or by a signal. Its supervisor may have caused that.
    Failed(String),
    /// It served the clients, and the kernel does not tell how it ended.
    Unknown,
}

/// The role that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The leader.
    Leader,
    /// A follower.
    Follower,
    /// A candidate in an election.
    Candidate,
    /// The node answers, but its status has no role.
    Up,
    /// The node did not answer.
    Silent,
}

/// A step of a fault. An injected fault goes through all steps but `Skipped`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultStep {
    /// The injection began.
    Requested {
        /// The nodes that it targets, after roles were resolved.
        victims: Vec<NodeId>,
        /// The links that it affects.
        links: Vec<Link>,
    },
    /// The kernel or the proxies confirmed that it is active.
    InForce,
    /// The heal began.
    HealRequested,
    /// The kernel or the proxies confirmed that it is over.
    Healed,
    /// It was not injected.
    Skipped {
        /// The reason.
        reason: String,
    },
}
