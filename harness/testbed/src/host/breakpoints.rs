//! Breakpoints on the system calls that a node uses to change its files.
//!
//! We hold a matching call before the kernel executes it, until every receiver has dropped it. The
//! node's other threads keep running. For example, to crash a node just before it renames a file, a
//! fault sets a breakpoint on `Rename`, receives the held call, and kills the node.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use nix::errno::Errno;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_targets::description::FilePattern;
use tokio::sync::mpsc;

/// A family of system calls.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum FileCall {
    /// write(2), writev(2), and their variants with an offset.
    Write,
    /// fsync(2), fdatasync(2) and sync_file_range(2).
    Sync,
    /// rename(2), renameat(2) and renameat2(2).
    Rename,
    /// unlink(2) and unlinkat(2).
    Unlink,
    /// truncate(2), ftruncate(2) and fallocate(2).
    Truncate,
}

impl FileCall {
    /// All families.
    pub const ALL: [FileCall; 5] =
        [FileCall::Write, FileCall::Sync, FileCall::Rename, FileCall::Unlink, FileCall::Truncate];

    /// Returns the family's name in reports.
    pub fn name(self) -> &'static str {
        ["write", "sync", "rename", "unlink", "truncate"][self as usize]
    }
}

/// The host's handle to a waiting call. Dropping it lets the kernel execute the call.
pub trait Waiting: Send + Sync {
    /// Returns whether the call is still waiting, according to the kernel.
    fn is_waiting(&self) -> bool;

    /// Makes the call return an error without being executed. Returns whether it was still waiting.
    fn fail(&self, error: Errno) -> bool;
}

/// A call that is waiting at a breakpoint.
#[derive(Clone)]
pub struct HeldCall {
    /// The node that made the call.
    pub node: NodeId,
    /// The call's family.
    pub call: FileCall,
    /// The files involved, relative to the data directory: either one file, or the old and new
    /// names.
    pub files: Vec<PathBuf>,
    /// The call continues when the last clone of this is dropped.
    pub waiting: Arc<dyn Waiting>,
}

impl fmt::Display for HeldCall {
    /// Writes, for example, "rename of a.tmp to a".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files: Vec<String> = self.files.iter().map(|file| file.display().to_string()).collect();
        write!(f, "{} of {}", self.call.name(), files.join(" to "))
    }
}

/// A cluster's breakpoints.
#[derive(Default)]
pub struct Breakpoints(Mutex<Vec<Breakpoint>>);

struct Breakpoint {
    call: FileCall,
    files: Option<FilePattern>,
    condition: Box<dyn Fn(NodeId) -> bool + Send>,
    hits: mpsc::UnboundedSender<HeldCall>,
}

impl Breakpoints {
    /// Sets a breakpoint on all nodes, until the receiver is dropped. Without a pattern, it matches
    /// every file in the data directory. Only nodes that were started with
    /// [`Instrument::Calls`](super::Instrument::Calls) can hit it.
    ///
    /// For each matching call, we pass the node to `condition`, which decides whether to hold the
    /// call. It runs on the intercepting thread, because waking the receiver would cost several
    /// times as much as the interception.
    pub fn set(
        &self,
        call: FileCall,
        files: Option<FilePattern>,
        condition: impl Fn(NodeId) -> bool + Send + 'static,
    ) -> mpsc::UnboundedReceiver<HeldCall> {
        let (hits, receiver) = mpsc::unbounded_channel();
        self.0.lock().push(Breakpoint { call, files, condition: Box::new(condition), hits });
        receiver
    }

    /// Returns the number of breakpoints.
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Returns whether any breakpoint is set on this family. If not, a host can skip looking up the
    /// call's file.
    pub fn has(&self, call: FileCall) -> bool {
        let mut list = self.0.lock();
        list.retain(|breakpoint| !breakpoint.hits.is_closed());
        list.iter().any(|breakpoint| breakpoint.call == call)
    }

    /// Passes a call to the receivers of all breakpoints that it matches.
    pub fn offer(&self, held: &HeldCall) {
        for Breakpoint { call, files, condition, hits } in self.0.lock().iter() {
            let matches = |file: &PathBuf| files.as_ref().is_none_or(|files| files.matches(file));
            if *call == held.call && held.files.iter().any(matches) && condition(held.node) {
                hits.send(held.clone()).ok();
            }
        }
    }
}
