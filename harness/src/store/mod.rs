//! The system under test: how to start it, probe it and send it operations.
//!
//! A [`Description`](description::Description) is a store as data. A
//! [`TargetSpec`](spec::TargetSpec) is a suite's choice of a description and its settings. [`open`]
//! turns that into a [`Target`], which expands command lines, probes nodes and creates [`Client`]s.
//! Nodes are started by the testbed.

mod answer;
pub(crate) mod catalog;
pub mod clock;
pub mod description;
pub mod disk;
pub mod driver;
mod faketime;
pub mod files;
pub(crate) mod http;
pub(crate) mod keys;
mod launcher;
pub(crate) mod like;
pub(crate) mod merge;
mod names;
pub(crate) mod problems;
pub(crate) mod program;
pub(crate) mod request;
mod role;
mod shell;
pub mod spec;
mod status;
pub mod target;
pub(crate) mod template;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use splitbrain_workloads::operation::{NodeId, Op, Outcome};
use thiserror::Error;

use self::driver::Driver;

pub use catalog::{kinds, kinds_of, open};
pub use launcher::{Child, Launcher};
pub use status::{GroupId, NodeStatus, Position, Replica};
pub(crate) use target::LIBFAKETIME;
pub use target::Target;

/// A problem with this machine that prevents a run, such as a missing program. The exit code is 4.
#[derive(Debug, Error)]
#[error("{what}\n  = help: {help}")]
pub struct SetupError {
    /// The problem.
    pub what: String,
    /// A hint on how to fix it.
    pub help: String,
}

/// The addresses and the folder of one node.
#[derive(Debug)]
pub struct Endpoints {
    /// Where it really listens for clients. The harness samples status here, past all proxies.
    pub client: SocketAddr,
    /// Where it really listens for peers.
    pub peer: SocketAddr,
    /// What it must dial to reach each other node: a proxy.
    pub dial: BTreeMap<NodeId, SocketAddr>,
    /// What it may tell its peers to dial: a proxy that asks the kernel who dialled.
    pub advertised: Option<SocketAddr>,
    /// Where its logs and its data are.
    pub folder: PathBuf,
    /// How long its logs were when it was last started.
    logged_before: [AtomicU64; LOGS.len()],
}

/// The logs of a node.
const LOGS: [&str; 2] = ["stdout.log", "stderr.log"];

impl Endpoints {
    /// A node that listens at these addresses.
    pub fn at(client: SocketAddr, peer: SocketAddr) -> Endpoints {
        let (dial, folder) = (BTreeMap::new(), PathBuf::new());
        Endpoints {
            client,
            peer,
            dial,
            advertised: None,
            folder,
            logged_before: Default::default(),
        }
    }

    /// What is logged from now on is of a new start.
    pub fn begins_log(&self) {
        for (log, before) in LOGS.iter().zip(&self.logged_before) {
            let length = std::fs::metadata(self.folder.join(log)).map_or(0, |it| it.len());
            before.store(length, Ordering::Relaxed);
        }
    }

    /// Whether a text stands in what was logged since the last start.
    fn logged(&self, text: &str) -> bool {
        LOGS.iter().zip(&self.logged_before).any(|(log, before)| {
            let mut bytes = Vec::new();
            let read = std::fs::File::open(self.folder.join(log)).and_then(|mut file| {
                file.seek(SeekFrom::Start(before.load(Ordering::Relaxed)))?;
                file.read_to_end(&mut bytes)
            });
            read.is_ok() && String::from_utf8_lossy(&bytes).contains(text)
        })
    }
}

/// A cluster's addresses, and the name that keeps it apart from all other clusters.
#[derive(Default)]
pub struct Topology {
    /// Unique per run: a node of a former run that is still alive must not be believed.
    pub token: String,
    /// `{cluster.password}`: random letters and digits, different in every run. `None` if the description
    /// does not use it, because a store without a password can refuse a client that sends one.
    pub password: Option<String>,
    /// Holds the link through which the nodes' folders have plain paths, if they need one.
    pub link_directory: Option<tempfile::TempDir>,
    /// By node: the members, the spares and then the processes that are no nodes.
    pub nodes: BTreeMap<NodeId, Endpoints>,
    /// Which of them are no nodes. Faults know them by their number.
    pub beside: BTreeMap<NodeId, Sidecar>,
    /// Runs commands, for what can only be asked so.
    pub commands: Option<Arc<dyn Launcher>>,
    /// The program that carries out the operations of clients, if that is not done here.
    pub driver: Option<Arc<Driver>>,
    /// By which other names nodes call each other.
    pub learned: Mutex<BTreeMap<String, NodeId>>,
}

/// The environment variable in which every process of a run finds [`Topology::password`].
pub const PASSWORD_VARIABLE: &str = "SPLITBRAIN_PASSWORD";

/// A process that is no node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sidecar {
    /// Its name in the description.
    pub name: String,
    /// Whose it is, such as the agent of a node; nobody's if all nodes share it.
    pub of: Option<NodeId>,
}

/// `locks`, or `agent-1` for that of `n1`.
impl fmt::Display for Sidecar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.of {
            Some(of) => write!(f, "{}-{}", self.name, of.0),
            None => f.write_str(&self.name),
        }
    }
}

impl Topology {
    /// The environment variables that nodes, commands and the driver all get.
    pub fn environment(&self) -> BTreeMap<String, String> {
        self.password.iter().map(|password| (PASSWORD_VARIABLE.into(), password.clone())).collect()
    }

    /// The node to which a process belongs; itself, unless it is an agent of one.
    pub fn owner(&self, process: NodeId) -> NodeId {
        self.beside.get(&process).and_then(|it| it.of).unwrap_or(process)
    }

    /// The process that is called so by a node.
    fn beside(&self, name: &str, node: NodeId) -> Option<NodeId> {
        let is_meant = |it: &Sidecar| it.name == name && it.of.is_none_or(|of| of == node);
        self.beside.iter().find_map(|(id, it)| is_meant(it).then_some(*id))
    }

    /// A node is called so from now on.
    fn learn(&self, name: String, node: NodeId) {
        self.learned.lock().expect("no holder of this lock panics").insert(name, node);
    }

    /// The node that a store means: by name, number, address or whatever it calls it.
    fn node_of(&self, text: &str) -> Option<NodeId> {
        if let Some(node) = self.learned.lock().expect("no holder of this lock panics").get(text) {
            return Some(*node);
        }
        let number = text.parse().ok().map(NodeId);
        if let Some(node) = text.parse().ok().or(number).filter(|it| self.nodes.contains_key(it)) {
            return Some(node);
        }
        let is_named = |address: &SocketAddr| {
            let rest = text.split_once(&address.to_string()).map(|(_, rest)| rest);
            rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
        };
        self.nodes.iter().find_map(|(node, at)| {
            let own = [Some(at.client), Some(at.peer), at.advertised];
            let dialled = self.nodes.values().filter_map(|other| other.dial.get(node).copied());
            own.into_iter().flatten().chain(dialled).any(|it| is_named(&it)).then_some(*node)
        })
    }
}

/// A change of cluster membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds this node.
    Add(NodeId),
    /// Removes this node.
    Remove(NodeId),
}

/// The failure of a probe or an administrative request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestError {
    /// A retry may succeed.
    Transient(String),
    /// A retry cannot succeed, for example because the program does not exist.
    Permanent(String),
}

impl From<RequestError> for String {
    fn from((RequestError::Transient(why) | RequestError::Permanent(why)): RequestError) -> String {
        why
    }
}

/// A connection of one logical client to one node.
#[async_trait]
pub trait Client: Send {
    /// Executes one operation, without retries. Every uncertain result is [`Outcome::Info`].
    async fn call(&mut self, op: &Op) -> Outcome;

    /// Executes a final read. Final reads decide what was lost, so this returns the newest value
    /// even if the target is configured for stale reads.
    async fn call_final(&mut self, op: &Op) -> Outcome {
        self.call(op).await
    }

    /// Returns the store's last answer, for messages.
    fn last_answer(&self) -> String {
        "no text".to_string()
    }

    /// Returns a `curl` command that sends the same request, if the store uses HTTP.
    fn as_curl(&self, _op: &Op) -> Option<String> {
        None
    }

    /// Returns the position of this client's session, in the store's own format.
    fn session_position(&self) -> Option<String> {
        None
    }

    /// Resumes a session at this position.
    fn resume_session(&mut self, _position: Option<String>) {}
}
