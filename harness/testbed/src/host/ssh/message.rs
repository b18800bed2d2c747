//! The calls and reports on the channel between the harness and an agent.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, SocketAddrV4};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use splitbrain_config::from_json;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_targets::description::to_json;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_targets::{Question, Target};
use splitbrain_tracer::TraceCall;

use crate::host::breakpoints::FileCall;
use crate::host::files::{DataChange, DataDir};
use crate::host::{Instrument, Replacement, Signal};
use crate::network::proxies::{OtherHost, ProxyRoute};
use crate::network::remote::LinksCall;
use crate::process::handle::Exit;

/// The silence after which the other side counts as gone. An agent has ended its nodes a moment later,
/// within five seconds of a cut.
pub(super) const SILENCE: Duration = Duration::from_secs(3);

/// A call to an agent. Most are methods of `Host` or `NodeFiles`, and return the same.
#[derive(Serialize, Deserialize)]
pub(super) enum SshCall {
    /// Returns an [`Inspection`] for a target, and checks that these other programs exist.
    Inspect(PortableTarget, Vec<PathBuf>),
    /// Returns the wall clock, in microseconds since 1970.
    Time,
    /// Returns [`Prepared`]. The calls below need it first.
    Prepare(Box<Setup>),
    /// Connects to the agents of the other hosts.
    Join(Vec<OtherHost>),
    Start {
        node: NodeId,
        program: Option<Replacement>,
        has_rejoined: bool,
    },
    Signal(NodeId, Signal),
    ForbidWrites(NodeId, bool),
    MainProcess(NodeId),
    Processes(NodeId),
    ExitStatus(NodeId, Duration),
    Program(NodeId),
    Trace(NodeId, TraceCall),
    /// Expands a command line for a node, and runs it.
    Run(NodeId, String, Duration),
    SetCleanup(NodeId, Option<String>),
    Ask(Box<Question>),
    /// Expands and writes one of the description's `files`, or writes the bytes as one of its `copies`.
    Configure {
        node: NodeId,
        name: String,
        is_private: bool,
    },
    /// Returns whether a file in a node's directory exists. Its contents are the bytes of the frame.
    Read(NodeId, PathBuf),
    /// Replaces a file in a node's directory by the bytes of the frame.
    Write(NodeId, PathBuf),
    ListData(NodeId, DataDir),
    ChangeData(NodeId, DataChange),
    /// Answered after a [`Report::Log`] for all that the nodes have printed.
    CopyLogs,
    IsWaiting(u64),
    /// Makes a held system call fail with this `errno`.
    Fail(u64, i32),
    /// Lets the held system call with this number continue.
    Release(u64),
    Links(LinksCall),
    /// Kills the nodes, and sends their files.
    Shutdown,
}

impl From<LinksCall> for SshCall {
    fn from(call: LinksCall) -> SshCall {
        SshCall::Links(call)
    }
}

/// A report of an agent. Paths are relative to the directory of the node.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    Event(Event),
    /// A node is about to execute its program as this process.
    Forked(NodeId, u32),
    Exited(Exit),
    /// A system call waits until its number is released.
    Held {
        number: u64,
        node: NodeId,
        call: FileCall,
        files: Vec<PathBuf>,
    },
    /// The bytes of the frame were appended to a log.
    Log(NodeId, PathBuf),
    /// More bytes of the assertion file that belongs to this start of a node.
    Assertions(NodeId, crate::assertions::files::RemoteFile),
    /// A file exists. It has only zeros besides the blocks that follow.
    File {
        node: NodeId,
        name: PathBuf,
        length: u64,
        mode: u32,
    },
    /// The bytes of the frame are at this offset of a file.
    Block(NodeId, PathBuf, u64),
    /// The host cannot continue the run, for this reason.
    Unusable(String),
}

/// A target in a form that another machine can open.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct PortableTarget {
    kind: String,
    nodes: u16,
    settings: BTreeMap<String, String>,
    set: BTreeMap<String, String>,
    own: Option<Json>,
}

impl PortableTarget {
    pub(super) fn from_target(target: &Target) -> PortableTarget {
        let TargetSpec { kind, nodes, settings, set, own } = target.spec().clone();
        PortableTarget { kind, nodes, settings, set, own: own.as_deref().map(to_json) }
    }

    /// Finds the programs on this machine. Blocks while `version` and `check` run.
    pub(super) fn open(self) -> anyhow::Result<Arc<Target>> {
        let PortableTarget { kind, nodes, settings, set, own } = self;
        let own = own.as_ref().map(from_json).transpose().map_err(anyhow::Error::msg)?;
        Ok(splitbrain_targets::open(&TargetSpec {
            kind,
            nodes,
            settings,
            set,
            own: own.map(Arc::new),
        })?)
    }
}

/// What a host offers for a target.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inspection {
    /// The version that the store's program reports there.
    pub version: String,
    /// The SHA-256 of that program; `None` for the built-in store.
    pub sha256: Option<String>,
    /// Why the file layer cannot be mounted there, if it cannot.
    pub cannot_mount: Option<String>,
    /// Why system calls cannot be intercepted there, if they cannot.
    pub cannot_intercept: Option<String>,
    /// Why nodes cannot be traced there, if they cannot.
    pub cannot_trace: Option<String>,
}

/// An agent's part of a run.
#[derive(Serialize, Deserialize)]
pub(super) struct Setup {
    pub(super) target: PortableTarget,
    pub(super) topology: Json,
    /// The processes that run on this host.
    pub(super) own: Vec<NodeId>,
    pub(super) instruments: BTreeSet<Instrument>,
    pub(super) proxies: Vec<ProxyRoute>,
    /// Whether a node will be upgraded to a copy of its program.
    pub(super) copies_program: bool,
    /// The secret with which the machines of the run open tunnels.
    pub(super) secret: String,
    /// The port, at the run's loopback address, to which `ssh` forwards the harness's connections.
    pub(super) forwarded: SocketAddrV4,
}

/// The answer to [`SshCall::Prepare`].
#[derive(Serialize, Deserialize)]
pub(super) struct Prepared {
    pub(super) has_file_layer: bool,
    /// The address at which other hosts open tunnels to this one.
    pub(super) tunnel: SocketAddr,
    /// The addresses of all its interfaces.
    pub(super) addresses: Vec<IpAddr>,
}
