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
use splitbrain_targets::ProcessRole;
use splitbrain_targets::Settings;
use splitbrain_targets::description::to_json;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_targets::{Question, Target};
use splitbrain_tracer::TraceCall;

use crate::host::breakpoints::FileCall;
use crate::host::files::{DataChange, DataDir};
use crate::host::{Instrument, Signal, Start};
use crate::network::proxies::{OtherHost, ProxyRoute};
use crate::network::remote::LinksCall;
use crate::process::handle::Exit;

/// If we hear nothing from the other side for this long, we consider it gone. An agent kills its
/// nodes right after that, within five seconds of losing the connection.
pub(super) const SILENCE: Duration = Duration::from_secs(3);

/// A call to an agent. Most calls mirror a `Host` or `NodeFiles` method, and return the same value.
#[derive(Serialize, Deserialize)]
pub(super) enum SshCall {
    /// Returns an [`Inspection`] for a target, and checks that it works with these other settings.
    Inspect(PortableTarget, Vec<Settings>),
    /// Returns the wall clock, in microseconds since 1970.
    Time,
    /// Returns [`Prepared`]. This must come before any of the calls below.
    Prepare(Box<Setup>),
    /// Connects to the other hosts' agents.
    Join(Vec<OtherHost>),
    Start(NodeId, Start),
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
    /// Expands and writes one of the target's `files`, or writes the frame's bytes as one of its
    /// `copies`.
    Configure {
        node: NodeId,
        name: String,
        is_private: bool,
    },
    /// Returns whether a file exists in a node's directory. The response frame carries the file's
    /// contents.
    Read(NodeId, PathBuf),
    /// Replaces a file in a node's directory with the frame's bytes.
    Write(NodeId, PathBuf),
    ListData(NodeId, DataDir),
    ChangeData(NodeId, DataChange),
    /// Sends everything that the nodes have printed as [`Report::Log`], and then responds.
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

/// A report from an agent. Paths are relative to the node's directory.
#[derive(Serialize, Deserialize)]
pub(super) enum Report {
    Event(Event),
    /// A node is about to execute its program as this process.
    Forked(NodeId, u32),
    Exited(Exit),
    /// A system call is being held until the harness releases this number.
    Held {
        number: u64,
        node: NodeId,
        call: FileCall,
        files: Vec<PathBuf>,
    },
    /// The frame's bytes were appended to a log.
    Log(NodeId, PathBuf),
    /// The frame carries more bytes from one of a node's assertion files.
    Assertions(NodeId, crate::assertions::files::RemoteFile),
    /// Announces a file. Its contents are all zeros, except for the blocks that follow.
    File {
        node: NodeId,
        name: PathBuf,
        length: u64,
        mode: u32,
    },
    /// The frame's bytes belong at this offset in a file.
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
        let TargetSpec { kind, nodes, settings, set, own, .. } = target.spec().clone();
        PortableTarget { kind, nodes, settings, set, own: own.as_deref().map(to_json) }
    }

    /// Finds the programs on this machine. Blocks while `version` and `check` run.
    pub(super) fn open(self) -> anyhow::Result<Arc<Target>> {
        let PortableTarget { kind, nodes, settings, set, own } = self;
        let own = own.as_ref().map(from_json).transpose()?;
        Ok(splitbrain_targets::open(&TargetSpec {
            role: ProcessRole::Node,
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
    /// The version that the store's program reports on this host.
    pub version: String,
    /// The SHA-256 hash of the store's program; `None` for the built-in store.
    pub sha256: Option<String>,
    /// Why the file layer can't be mounted on this host; `None` if it can.
    pub cannot_mount: Option<String>,
    /// Why system calls can't be intercepted on this host; `None` if they can.
    pub cannot_intercept: Option<String>,
    /// Why nodes can't be traced on this host; `None` if they can.
    pub cannot_trace: Option<String>,
}

/// What an agent needs to know about a run.
#[derive(Serialize, Deserialize)]
pub(super) struct Setup {
    pub(super) target: PortableTarget,
    pub(super) topology: Json,
    /// The processes that run on this host.
    pub(super) own: Vec<NodeId>,
    pub(super) instruments: BTreeSet<Instrument>,
    pub(super) proxies: Vec<ProxyRoute>,
    /// The secret that the run's machines use to open tunnels.
    pub(super) secret: String,
    /// The port on the run's loopback address that `ssh` forwards the harness's connections to.
    pub(super) forwarded: SocketAddrV4,
}

/// The response to [`SshCall::Prepare`].
#[derive(Serialize, Deserialize)]
pub(super) struct Prepared {
    pub(super) has_file_layer: bool,
    /// The address that other hosts use to open tunnels to this host.
    pub(super) tunnel: SocketAddr,
    /// The addresses of all interfaces on this host.
    pub(super) addresses: Vec<IpAddr>,
}
