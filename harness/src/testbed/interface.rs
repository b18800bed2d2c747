//! The cluster as faults see it: methods that change it, and methods that observe it.
//!
//! The running cluster implements this trait. So does a test whose methods change nothing, where the
//! report must say "no effect". Therefore a fault proves its effect only with the observing methods:
//! the kernel's processes, wait statuses and files, the counters of the target's own traffic, and the
//! status of the nodes. The return value of a changing method proves nothing.

use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use splitbrain_reports::record::{Link, TargetFailure};
use splitbrain_workloads::operation::NodeId;

use crate::store::MemberChange;
use crate::store::clock::ClockReading;
use crate::store::disk::{DiskOrders, DiskReport};
use crate::store::files::{FilePattern, FileRole};
use crate::testbed::host::local::ExitStatus;
use crate::testbed::network::{DialPolicy, HalfOpen, LinkEvidence, LinkProfile};
use crate::testbed::host::local::process_table::ProcessStat;
use crate::testbed::status::ClusterStatus;

/// Does the same to several nodes at once, and waits until it is done to all of them, whatever one
/// of them fails to do.
pub(crate) async fn at_all<'n, F: Future<Output = anyhow::Result<()>>>(
    nodes: impl IntoIterator<Item = &'n NodeId>,
    act: impl Fn(NodeId) -> F,
) -> anyhow::Result<()> {
    let done = join_all(nodes.into_iter().map(|node| act(*node))).await;
    let mut failed = Vec::new();
    for error in done.into_iter().filter_map(Result::err) {
        failed.push(error.downcast::<TargetFailure>()?);
    }
    let merged = failed.into_iter().reduce(|first, next| TargetFailure {
        summary: format!("{}; {}", first.summary, next.summary),
        log_line: first.log_line.or(next.log_line),
        details: first.details + &next.details,
    });
    merged.map_or(Ok(()), |failure| Err(failure.into()))
}

/// Instrumentation that a node must be started with, so that a fault can reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Instrument {
    /// A file layer that injects disk faults.
    Disk,
    /// Clocks that can be skewed.
    Clock,
}

/// What is to be done to a data directory.
pub type DataChange = Box<dyn FnOnce(&Path) -> anyhow::Result<()> + Send>;

/// A cluster, as actions see it. What the target itself fails to do is a [`TargetFailure`].
#[async_trait]
pub trait Testbed: Send + Sync {
    /// Kills all processes of a node; returns when the kernel has reported their end.
    async fn kill(&self, node: NodeId) -> anyhow::Result<()>;

    /// Asks a node's process to end by SIGTERM; returns when the kernel has reported its end, or
    /// when it has not ended within a bound, which is no error.
    async fn terminate(&self, node: NodeId) -> anyhow::Result<()>;

    /// Starts a node's process again; returns when the node answers.
    async fn restart(&self, node: NodeId) -> anyhow::Result<()>;

    /// Stops all processes of a node; returns when the kernel has reported them stopped.
    async fn pause(&self, node: NodeId) -> anyhow::Result<()>;

    /// Continues all processes of a node; returns when the kernel has reported the first one
    /// continued.
    async fn resume(&self, node: NodeId) -> anyhow::Result<()>;

    /// Changes the data of a node that has no process; `change` gets its directory.
    async fn change_data(&self, node: NodeId, change: DataChange) -> anyhow::Result<()>;

    /// Copies the data of a node to a folder that does not exist yet; the node stands still meanwhile.
    async fn copy_data(&self, node: NodeId, to: PathBuf) -> anyhow::Result<()>;

    /// Starts a node's process; returns at once, whatever becomes of it.
    async fn launch(&self, node: NodeId) -> anyhow::Result<()>;

    /// From now on a node that ends by itself does so because of a fault, and is no crash.
    async fn tolerate_end(&self, node: NodeId) -> anyhow::Result<()>;

    /// Takes that back, and starts the node if it has ended; returns when it answers.
    async fn revive(&self, node: NodeId) -> anyhow::Result<()>;

    /// Gives a node's file layer its orders, in place of those before.
    async fn order_disk(&self, node: NodeId, orders: DiskOrders) -> anyhow::Result<()>;

    /// Lets a node's process write to no file any more, or to all again. One that has ended is
    /// left alone.
    async fn limit_files(&self, node: NodeId, limited: bool) -> anyhow::Result<()>;

    /// Lets a node's clocks run at a rate.
    async fn clock_rate(&self, node: NodeId, rate: f64) -> anyhow::Result<()>;

    /// Sets a node's wall clock so many milliseconds ahead of what is right.
    async fn wall_clock(&self, node: NodeId, offset_ms: i64) -> anyhow::Result<()>;

    /// Puts a node's steady clock ahead.
    async fn steady_clock(&self, node: NodeId, by: Duration) -> anyhow::Result<()>;

    /// What a node says of its clocks, beside ours; `None` when it does not answer.
    async fn clock(&self, node: NodeId) -> Option<ClockReading>;

    /// Tells a node to lead. Returns the store's refusal, if any; a command that fails is an error.
    async fn promote(&self, node: NodeId) -> anyhow::Result<Option<String>>;

    /// Asks a node for a change of the members. The store's answer is ignored, because it can be lost;
    /// a command that fails is an error.
    async fn change_members(&self, via: NodeId, change: MemberChange) -> anyhow::Result<()>;

    /// The nodes that may be started and added to the cluster, and are no members at first.
    fn spares(&self) -> Vec<NodeId>;

    /// Waits until every other node has applied all that any of them knows to be committed now.
    async fn replicated_without(&self, node: NodeId) -> anyhow::Result<()>;

    /// Cuts links; returns when no byte is under way on them any more.
    async fn cut(&self, links: &[Link], dials: DialPolicy) -> anyhow::Result<()>;

    /// Lets links flow again that were cut with the same `dials`.
    async fn heal(&self, links: &[Link], dials: DialPolicy) -> anyhow::Result<()>;

    /// Makes links slow; what passes from now on is late.
    async fn shape(&self, links: &[Link], shape: LinkProfile) -> anyhow::Result<()>;

    /// Takes one such shape back. What is already queued keeps its time.
    async fn unshape(&self, links: &[Link], shape: LinkProfile) -> anyhow::Result<()>;

    /// Resets every established connection that uses one of these links.
    async fn reset(&self, links: &[Link]) -> anyhow::Result<()>;

    /// Leaves every established connection over these links half open: the ends of the nodes that
    /// forget are reset, the others hear nothing until what is returned is dropped.
    async fn half_open(&self, links: &[Link], who_forgets: &[NodeId]) -> anyhow::Result<HalfOpen>;

    /// From its next start on a node runs this program; `None` for the target's own.
    async fn install(&self, node: NodeId, program: Option<&Replacement>) -> anyhow::Result<()>;

    /// The program that a node runs now, as the kernel has it; `None` when it runs none.
    async fn program(&self, node: NodeId) -> Option<Program>;

    /// Runs a command that somebody gave us, about a node: its exit code, and what it printed.
    async fn run(&self, node: NodeId, line: &str) -> anyhow::Result<(u16, String)>;

    /// The exit code of a command that only looks.
    async fn probe(&self, node: NodeId, line: &str) -> anyhow::Result<u16>;

    /// Returns a status in which no sample is older than this call.
    async fn fresh_status(&self) -> ClusterStatus;

    /// Whether a node is ready to serve now, as after a start.
    async fn is_ready(&self, node: NodeId) -> bool;

    /// The process of a node, as the kernel's table has it now; `None` when there is none.
    fn process(&self, node: NodeId) -> Option<ProcessStat>;

    /// The node to which a process belongs; itself, unless it is an agent of one.
    fn owner(&self, process: NodeId) -> NodeId {
        process
    }

    /// All living processes of a node, with whatever its first one started.
    fn processes(&self, node: NodeId) -> Vec<ProcessStat> {
        self.process(node).into_iter().collect()
    }

    /// How the latest process of a node ended, as the kernel reported it; `None` while it lives.
    fn exit(&self, node: NodeId) -> Option<ExitStatus>;

    /// Where the data of a node is, for looking at it.
    fn data(&self, node: NodeId) -> PathBuf;

    /// Which files the target keeps this in, if its description says so.
    fn files_with(&self, _role: FileRole) -> Option<FilePattern> {
        None
    }

    /// What a node's file layer counted; `None` when the target has none that takes orders.
    fn disk_report(&self, node: NodeId) -> Option<DiskReport>;

    /// Whether the kernel's table of limits says that a node's process may write to no file.
    fn may_write_no_file(&self, node: NodeId) -> bool;

    /// The counters of a link; `None` when there is no such link.
    fn traffic(&self, link: Link) -> Option<LinkEvidence>;
}

/// Another program for a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Replacement {
    /// The target's own under another path: a copy, in the folder of the run.
    Copy,
    /// This file.
    File(PathBuf),
}

/// The program of a running process: `/proc/<pid>/exe`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The file it was started from, as the kernel names it.
    pub path: PathBuf,
    /// SHA-256 of the file's contents, read through the kernel's link, in hexadecimal.
    pub sha256: String,
}

/// What the file system says of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataDirectory {
    /// The inode of the directory and when it was made, which together name one directory.
    pub identity: (u64, Option<std::time::SystemTime>),
    /// Bytes of all files in it.
    pub bytes: u64,
}

impl DataDirectory {
    /// Looks at a directory; `None` when there is none. Files that go meanwhile are not counted.
    pub fn of(path: &std::path::Path) -> Option<DataDirectory> {
        use std::os::unix::fs::MetadataExt;
        let directory = std::fs::metadata(path).ok().filter(std::fs::Metadata::is_dir)?;
        let identity = (directory.ino(), directory.created().ok());
        Some(DataDirectory { identity, bytes: bytes_in(path) })
    }
}

fn bytes_in(path: &std::path::Path) -> u64 {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)))
        .map(|(path, metadata)| if metadata.is_dir() { bytes_in(&path) } else { metadata.len() })
        .sum()
}
