//! The system under test: how to start it, reach it and talk to it.
//!
//! Every store is a [`Description`]: data, which suites bring along or name. The built-in store and
//! the others that are known by name have theirs in `workloads/targets/`. A target knows no fault, no
//! workload and no checker, and it starts nothing by itself: `run` asks it for command lines and hands
//! them to the reaper.

pub mod target;
pub mod spec;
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
pub(crate) mod like;
pub(crate) mod merge;
mod names;
mod position;
pub(crate) mod problems;
pub(crate) mod program;
pub(crate) mod request;
mod role;
mod shell;
pub(crate) mod template;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use async_trait::async_trait;
use splitbrain_reports::record::Role;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{NodeId, Op, Outcome};
use thiserror::Error;

use self::clock::{ClockControl, NodeClock};
use self::description::Description;
use self::driver::Driver;
use crate::results::secret;
use crate::testbed::host::local::command::Commands;

pub use catalog::{kinds, kinds_of, open};
pub use position::Position;

/// A target that cannot be used on this machine. The exit code is 4.
#[derive(Debug, Error)]
#[error("{what}\n  = help: {help}")]
pub struct Unusable {
    /// What is missing.
    pub what: String,
    /// The line that mends it.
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

    /// The lines of its logs, of whatever start, with one of some texts in them.
    pub fn lines_with(&self, texts: &[String]) -> Vec<String> {
        let is_wanted = |line: &&str| texts.iter().any(|text| line.contains(text.as_str()));
        let logs = LOGS.iter().filter(|_| !texts.is_empty());
        let logs = logs.filter_map(|log| std::fs::read(self.folder.join(log)).ok());
        let found = logs.flat_map(|log| {
            let log = String::from_utf8_lossy(&log).into_owned();
            log.lines().filter(is_wanted).map(secret::masked).collect::<Vec<_>>()
        });
        found.collect()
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
    pub commands: Option<Commands>,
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

/// What a node says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// What it says it is.
    pub role: Role,
    /// When it was asked. The status describes some later moment.
    pub asked: Instant,
    /// The epoch it is in, if it reports one.
    pub epoch: Option<u64>,
    /// Whom it takes for the leader.
    pub leader: Option<NodeId>,
    /// How far it is in the log.
    pub position: Position,
    /// How far it says that it is behind, where a target has a word for that.
    pub says_behind: Option<Micros>,
    /// The members that vote, and those that do not yet, as it knows them; empty where a target
    /// does not say.
    pub voters: Vec<NodeId>,
    /// See `voters`.
    pub learners: Vec<NodeId>,
}

impl NodeStatus {
    /// The status of a node that was asked just now and reports only its role.
    pub fn new(role: Role) -> NodeStatus {
        NodeStatus {
            role,
            asked: Instant::now(),
            epoch: None,
            leader: None,
            position: Position::Unknown,
            says_behind: None,
            voters: Vec::new(),
            learners: Vec::new(),
        }
    }
}

/// A change of which nodes are the cluster, as an operator asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// This node becomes a member.
    Add(NodeId),
    /// This one is none any more.
    Remove(NodeId),
}

/// Why a request to a node did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// It may succeed later.
    NotYet(String),
    /// It cannot succeed, for example because its program does not exist.
    Never(String),
}

impl From<Unanswered> for String {
    fn from((Unanswered::NotYet(why) | Unanswered::Never(why)): Unanswered) -> String {
        why
    }
}

/// A system under test. [`described`] has the one for all descriptions; tests have others.
#[async_trait]
pub trait Target: Send + Sync {
    /// Its name in suites and reports.
    fn name(&self) -> &str;

    /// How many nodes it is to have.
    fn nodes(&self) -> u16;

    /// How many more nodes may be started that are no members at first. They come after the
    /// others in number.
    fn spares(&self) -> u16 {
        0
    }

    /// How many processes there are in all: nodes, spares, what they share, and their agents.
    fn processes(&self) -> u16 {
        self.nodes() + self.spares() + self.beside().len() as u16
    }

    /// The processes that are no nodes, behind the others in number.
    fn beside(&self) -> BTreeMap<NodeId, Sidecar> {
        self.description().beside(self.nodes() + self.spares())
    }

    /// What the suite set, for the report.
    fn settings(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// The program of every node.
    fn program(&self) -> &Path;

    /// The version the program reports.
    fn version(&self) -> &str;

    /// What else is known of it.
    fn description(&self) -> &Description {
        static NOTHING: LazyLock<Description> = LazyLock::new(Description::default);
        &NOTHING
    }

    /// Whether a node can be asked for what it holds itself.
    fn reads_locally(&self) -> bool {
        true
    }

    /// Whether, as it is set, it promises to serve as long as a majority of its nodes is up and
    /// connected, without anybody's help.
    fn promises_progress(&self) -> bool {
        false
    }

    /// The program and the arguments that start one node.
    ///
    /// # Errors
    ///
    /// When they cannot be made of the description.
    fn command(
        &self,
        node: NodeId,
        topology: &Topology,
        is_first: bool,
    ) -> anyhow::Result<Vec<String>>;

    /// Environment variables of a node.
    fn environment(&self, _node: NodeId, _wiring: &Topology) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// The files that a node finds in its folder at its first start.
    ///
    /// # Errors
    ///
    /// When a value cannot be put into a script safely.
    fn files(&self, _node: NodeId, _wiring: &Topology) -> anyhow::Result<BTreeMap<String, String>> {
        Ok(BTreeMap::new())
    }

    /// The words of a command line that is about a node.
    ///
    /// # Errors
    ///
    /// For a line without words.
    fn words(&self, line: &str, _node: NodeId, _wiring: &Topology) -> anyhow::Result<Vec<String>> {
        shlex::split(line).with_context(|| format!("expected a command line, got `{line}`"))
    }

    /// The arguments that give a node a file layer which takes its orders from a folder; `None` when
    /// the target has no such layer.
    fn disk_layer(&self, _folder: &Path) -> Option<Vec<String>> {
        None
    }

    /// The arguments that give a node clocks which a file makes wrong; `None` when the target has no
    /// such clocks.
    fn clock_control(&self, _file: &Path) -> Option<Vec<String>> {
        None
    }

    /// The environment variables that let a file make a node's wall clock wrong, for one that is
    /// given no arguments for it; none by default.
    fn clock_environment(&self, _file: &Path) -> Vec<(String, String)> {
        Vec::new()
    }

    /// How that file says how wrong the clocks are.
    fn clock_words(&self, control: &ClockControl) -> String {
        control.words()
    }

    /// Why, as it is set, it cannot be put under a fault of this kind and form that its kind of
    /// target can be put under; `None` if it can.
    fn refuses(&self, _kind: &str, _form: &str) -> Option<String> {
        None
    }

    /// What one node says of its clocks, asked at its real port. Nothing by default.
    async fn clock(&self, _: &Topology, _: NodeId, _limit: Duration) -> Option<NodeClock> {
        None
    }

    /// What one node says of itself, asked at its real port; `None` when it does not answer
    /// within `limit`.
    async fn status(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Option<NodeStatus>;

    /// Asks whether a node that was started is ready.
    ///
    /// # Errors
    ///
    /// Why it is not: what the node, the command or the driver answered.
    async fn ready(
        &self,
        topology: &Topology,
        node: NodeId,
        limit: Duration,
    ) -> Result<(), String> {
        self.status(topology, node, limit).await.map(drop).ok_or_else(|| "no answer".to_string())
    }

    /// Tries one step of `after`, and returns its answer; `None` when there is no such step.
    async fn join(
        &self,
        _wiring: &Topology,
        _step: usize,
        _limit: Duration,
    ) -> Option<Result<String, Unanswered>> {
        None
    }

    /// What the description says of the status and no node says, though all are well. Of a cluster
    /// that `is_late` at least what was answered.
    async fn misread(
        &self,
        _wiring: &Topology,
        _is_late: bool,
        _limit: Duration,
    ) -> Option<String> {
        None
    }

    /// Tells one node to lead, at its real port. A target that cannot refuses the fault.
    ///
    /// # Errors
    ///
    /// The answer of a target that refused, or why no answer came.
    async fn promote(&self, _: &Topology, _: NodeId, _limit: Duration) -> Result<(), String> {
        Err("the target has no `promote`".to_string())
    }

    /// Asks one node for a change of the members, at its real port. The error is its answer.
    async fn change_members(
        &self,
        _wiring: &Topology,
        _via: NodeId,
        _change: MemberChange,
        _limit: Duration,
    ) -> Result<(), String> {
        Err("the target cannot change its members".to_string())
    }

    /// A client that talks to one node through the given address, a proxy, and gives up after
    /// `limit`. `others` are its ways to the other nodes, for a target that redirects: one hop, since
    /// who redirects has done nothing.
    fn client(
        &self,
        topology: &Arc<Topology>,
        address: SocketAddr,
        others: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client>;
}

/// A connection of one logical client to one node.
#[async_trait]
pub trait Client: Send {
    /// Carries out one operation and says how it ended. Never retries: every end that is not
    /// certain is [`Outcome::Info`].
    async fn call(&mut self, op: &Op) -> Outcome;

    /// Carries out one of the last reads of a run, which decide what was lost. So it gets the newest value,
    /// even if the target is set to answer other reads with old ones.
    async fn call_finally(&mut self, op: &Op) -> Outcome {
        self.call(op).await
    }

    /// The last answer, as the store gave it.
    fn answered(&self) -> String {
        "no text".to_string()
    }

    /// The command line that asks the same, for people.
    fn by_hand(&self, _op: &Op) -> Option<String> {
        None
    }

    /// How far it has seen, in the target's own words, if it keeps count for session reads.
    fn seen(&self) -> Option<String> {
        None
    }

    /// It goes on for a client that has seen so much.
    fn goes_on_from(&mut self, _seen: Option<String>) {}
}
