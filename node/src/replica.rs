//! The interface between the server and a replication model.
//!
//! A [`Replica`] is a deterministic state machine, with no clock, I/O, threads or randomness of its
//! own. Messages, log records and snapshots cross this interface as bytes, so the event loop,
//! storage and transport work with any model.
//!
//! For example, the server passes in a client's write as `Input::Request`, and gets back
//! `Effect::Persist` and `Effect::Send`. It carries those out, and later passes in `Input::Flushed`
//! and the peers' responses. The replica then returns `Effect::Reply`.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use crate::request::{Outcome, Request, RequestId};
use crate::settings::Model;
use crate::state::Configuration;
use crate::storage::wal::{Record, Token};
use crate::types::{NodeId, Now, WallTime};

pub(crate) trait Replica {
    /// Handles one input. Its effects are collected until [`Replica::finish`].
    fn step(&mut self, now: Now, input: Input);

    /// Ends a batch of inputs. The caller must carry out the effects in order.
    fn finish(&mut self, now: Now) -> Vec<Effect>;

    /// When the caller must next send [`Input::Tick`].
    fn next_timer(&self) -> Now;

    fn status(&self) -> Status;
}

/// Creates a model's replica at time zero. Fails if the data cannot be decoded.
pub(crate) type Open = fn(&Startup, &Model) -> anyhow::Result<Box<dyn Replica>>;

/// Everything that a replica starts from, besides its settings.
#[derive(Debug, Default)]
pub(crate) struct Startup {
    pub(crate) me: NodeId,
    /// The other initial members; `None` for a node that waits to be added to a cluster.
    pub(crate) initial_peers: Option<Vec<NodeId>>,
    /// Seeds all randomness. It must be different at every start.
    pub(crate) seed: u64,
    /// The image from the last [`Effect::Save`].
    pub(crate) snapshot: Option<Vec<u8>>,
    /// Whether the snapshot is valid even if the log ends before it.
    pub(crate) snapshot_stands_alone: bool,
    pub(crate) records: Vec<Record>,
    /// Whether earlier records were purged.
    pub(crate) purged: bool,
    /// The number of lines in the archive.
    pub(crate) archived: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// A frame from the peer port. Neither sender nor payload can be trusted.
    Frame {
        from: NodeId,
        payload: Vec<u8>,
    },
    /// A client's request. After the deadline the client no longer waits.
    Request {
        id: RequestId,
        request: Request,
        deadline: Now,
    },
    /// This [`Effect::Persist`] and all earlier ones are on disk.
    Flushed(Token),
    /// An [`Effect::Save`] is on disk.
    Saved {
        number: u64,
        bytes: u64,
    },
    /// An [`Effect::Compute`] job finished.
    Computed {
        number: u64,
    },
    /// The response to an [`Effect::Lock`].
    Lock {
        number: u64,
        response: LockResponse,
    },
    /// The frame with this receipt was dropped before its first byte was sent.
    Unsent(u64),
    /// The connection to a node broke, and the last frames may be lost.
    LinkLost(NodeId),
    /// The last connection from a node closed. This is a hint that the node has crashed.
    Closed(NodeId),
    /// The wall clock, sent with every batch. It can step back.
    Clock(WallTime),
    Tick,
}

#[derive(Debug)]
pub(crate) enum Effect {
    /// Sends a frame at most once. If a `replaceable` frame is still queued, the next one may
    /// replace it. If a frame with a `receipt` is dropped before being sent, the replica gets
    /// [`Input::Unsent`].
    Send {
        to: NodeId,
        payload: Vec<u8>,
        replaceable: bool,
        receipt: Option<u64>,
    },
    /// Appends to the write-ahead log.
    Persist {
        records: Vec<Record>,
        token: Token,
    },
    /// Lets the server delete this many log records, counted from the start of
    /// [`Startup::records`].
    Purge {
        records: u64,
    },
    /// Writes a file into the archive, before any later record is persisted.
    Archive {
        name: String,
        lines: Job<Vec<u8>>,
    },
    /// Replaces the snapshot. With `blocks_log`, later records aren't persisted until the snapshot
    /// is saved.
    Save {
        number: u64,
        image: Job<Vec<u8>>,
        stands_alone: bool,
        blocks_log: bool,
    },
    /// Runs and drops a job on another thread. If `number` is set, the replica then gets
    /// [`Input::Computed`].
    Compute {
        number: Option<u64>,
        job: Job<()>,
    },
    Reply {
        id: RequestId,
        outcome: Outcome,
    },
    /// Sends a request to the lock service.
    Lock {
        number: u64,
        request: LockRequest,
    },
    /// The nodes that the server must stay connected to from now on.
    Members(Arc<Configuration>),
    /// A line for the operator's log.
    Log(Severity, String),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Severity {
    Info,
    Warning,
    Error,
}

/// Work that grows with the size of the data, and so must not run in the event loop.
#[derive(Clone)]
pub(crate) struct Job<T>(Arc<dyn Fn() -> T + Send + Sync>);

impl<T> Job<T> {
    pub(crate) fn new(work: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Job(Arc::new(work))
    }

    pub(crate) fn run(&self) -> T {
        self.0()
    }
}

impl<T> fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Job")
    }
}

/// A request to an external lock service. The server adds the lock's name, holder and lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockRequest {
    Acquire,
    Renew { token: u64 },
    Release { token: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LockResponse {
    /// The node holds the lock with this fencing token. It was granted at some point after the
    /// request was sent.
    Held {
        token: u64,
    },
    NotHeld,
    /// No usable response arrived.
    Unknown,
}

/// The model's contribution to `/status`, `/members` and `/metrics`.
#[derive(Debug)]
pub(crate) struct Status {
    /// An object whose fields go into `GET /status`.
    pub(crate) fields: Value,
    /// The body of `GET /members`.
    pub(crate) members: Value,
    pub(crate) metrics: Vec<Metric>,
}

/// A Prometheus metric. It is a counter if its name ends in `_total`, and otherwise a gauge.
#[derive(Debug)]
pub(crate) struct Metric {
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    /// Each sample's labels, such as `{peer="n2"}` or an empty string, and its value.
    pub(crate) samples: Vec<(String, String)>,
}

impl Metric {
    pub(crate) fn single(name: &'static str, help: &'static str, value: impl ToString) -> Self {
        Metric { name, help, samples: vec![(String::new(), value.to_string())] }
    }

    pub(crate) fn per_peer<V: ToString>(
        name: &'static str,
        help: &'static str,
        values: impl Iterator<Item = (NodeId, V)>,
    ) -> Self {
        let sample = |(peer, value): (_, V)| (format!("{{peer=\"{peer}\"}}"), value.to_string());
        Metric { name, help, samples: values.map(sample).collect() }
    }
}
