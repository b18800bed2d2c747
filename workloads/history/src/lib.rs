//! A history records all operations in a run, in the order in which the recorder observed their
//! events.
//!
//! One operation precedes another in real time if its completion has a smaller sequence number than
//! the other's invocation. Otherwise they are concurrent. Timestamps never order operations.
//!
//! The file format is JSON lines ([`jsonl`]): a header, one line per event, and a trailer with the
//! event count, which lets us detect truncation. In this example, client 3 writes 7 to `r3`. Client
//! 4's read starts after that write completed, but times out, so its outcome is unknown:
//!
//! ```text
//! {"history":1,"workload":"register","nodes":3}
//! {"seq":0,"us":1520,"client":3,"node":"n1","invoke":{"write":{"key":"r3","value":7}}}
//! {"seq":1,"us":1900,"client":3,"ok":"written"}
//! {"seq":2,"us":2000,"client":4,"node":"n2","waited":300,"invoke":{"read":{"key":"r3"}}}
//! {"seq":3,"us":2500,"client":4,"info":"timeout"}
//! {"end":{"events":4}}
//! ```
//!
//! `waited` is only present if all clients were busy when the operation was due. A completion has
//! `node` if the response came from a different node than the invocation names, and `via` if the
//! client was redirected there.
//!
//! An invocation that is not part of the load names its [`Origin`] with `"final":true`,
//! `"rewrite":true`, `"backup":true` or `"probe":true`.
//!
//! Start with [`History`] and [`operation::Op`]. [`level`] defines the consistency levels,
//! [`verdict`] has the checkers' results, and `seed` has reproducible random streams.

mod error;
mod invalid_value;
#[cfg(feature = "full")]
pub mod jsonl;
mod kind;
pub mod level;
mod lines;
pub mod names;
pub mod operation;
mod operations;
#[cfg(feature = "full")]
pub mod seed;
#[cfg(feature = "full")]
#[doc(hidden)]
pub mod testing;
pub mod verdict;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Add, Sub};

pub use error::HistoryError;
pub use invalid_value::InvalidValue;
pub use kind::Kind;
pub use lines::{OPERATIONS_MAX, completion_seq, line};
pub use operations::{InvalidOperations, Operations, SEQ_MAX};

use crate::operation::{ClientId, NodeId, Op, Outcome, Reply};
use level::Level;

/// The file format version that this build writes.
pub const FORMAT_VERSION: u32 = 1;

/// A history file's first line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The writer's [`FORMAT_VERSION`].
    pub history: u32,
    /// The kind of history, which determines the checkers.
    #[serde(rename = "workload")]
    pub kind: Kind,
    /// How many nodes the target has.
    pub nodes: u16,
    /// The nodes that don't serve clients, such as controllers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_clients: Vec<NodeId>,
    /// The target's consistency level, if it is not the strongest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Level>,
    /// If set, why the history must not pass: the importer had to drop information that could
    /// reveal a violation.
    #[serde(skip)]
    pub no_pass_reason: Option<String>,
    /// Whether the file orders only each client's own operations. The order between clients is then
    /// arbitrary, and no verdict may depend on it.
    #[serde(skip)]
    pub lacks_real_time: bool,
    /// How many probe events the reader left out before the last event that it kept. Each one
    /// explains a gap in the sequence numbers.
    #[serde(skip)]
    pub probe_events: u64,
}

impl Header {
    /// Creates a header for a target that guarantees the strongest level.
    pub fn new(kind: impl Into<Kind>, nodes: u16) -> Header {
        Header {
            history: FORMAT_VERSION,
            kind: kind.into(),
            nodes,
            without_clients: Vec::new(),
            consistency: None,
            no_pass_reason: None,
            lacks_real_time: false,
            probe_events: 0,
        }
    }

    /// Returns the level to check. This is the `requested` level if there is one, and otherwise the
    /// header's. A requested level without a conflict rule inherits the header's rule.
    pub fn level_for(&self, requested: Option<Level>) -> Option<Level> {
        requested.map(|level| level.or_conflicts_of(self.consistency)).or(self.consistency)
    }

    /// Returns the nodes that serve clients.
    pub fn client_nodes(&self) -> impl Iterator<Item = NodeId> {
        NodeId::first(self.nodes).filter(|node| !self.without_clients.contains(node))
    }
}

/// An operation's index in its history, in invocation order, starting at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct OperationId(pub u32);

/// When an event happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timestamp {
    /// The event's position in the run's total order.
    pub seq: u64,
    /// The time since the run started, for reports and measurements.
    pub at: Micros,
}

/// Microseconds since the run started, on the recorder's monotonic clock.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Micros(pub u64);

impl Add for Micros {
    type Output = Micros;

    #[inline]
    fn add(self, other: Micros) -> Micros {
        Micros(self.0 + other.0)
    }
}

impl Sub for Micros {
    type Output = Micros;

    #[inline]
    fn sub(self, other: Micros) -> Micros {
        Micros(self.0 - other.0)
    }
}

impl Micros {
    /// Returns the time since `earlier`, or zero if that is later.
    pub fn saturating_sub(self, earlier: Micros) -> Micros {
        Micros(self.0.saturating_sub(earlier.0))
    }

    /// Returns the time in seconds.
    pub fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e6
    }
}

/// Why an operation was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The operation is part of the load, and waited this long for a free client.
    Load(Micros),
    /// The audit reads the final state.
    Final,
    /// The audit writes a key again, or watches for that write.
    Rewrite,
    /// The operation reads a restored backup. It begins when the backup does.
    Backup,
    /// The harness is examining the store, either in the preflight or to sample the replicas.
    /// Probes never change the workload's keys, and checkers don't see them.
    Probe,
}

impl Origin {
    /// An operation in the load that did not wait for a client.
    pub const LOAD: Origin = Origin::Load(Micros(0));

    /// Returns the origin for a format that only marks its final reads.
    pub fn final_if(is_final: bool) -> Origin {
        if is_final { Origin::Final } else { Origin::LOAD }
    }

    /// Returns how long the operation was queued for a free client. Always zero in a closed loop.
    pub fn waited(self) -> Micros {
        if let Origin::Load(waited) = self { waited } else { Micros(0) }
    }
}

/// One client operation: its request, timing and outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The index in the history.
    pub id: OperationId,
    /// The calling client.
    pub client: ClientId,
    /// The last node that the client asked, and thus the node that responded, if known.
    pub node: Option<NodeId>,
    /// The node that the client asked first, if it was redirected from there.
    pub via: Option<NodeId>,
    /// The request.
    pub op: Op,
    /// Why the operation was sent.
    pub origin: Origin,
    /// The invocation time, taken before the first byte was sent.
    pub invoked: Timestamp,
    /// The completion time, taken after the whole response was read or when the client gave up;
    /// `None` if the history ends first. An [`Outcome::Info`] operation may still take effect
    /// later.
    pub completed: Option<Timestamp>,
    /// The outcome. An operation that was still open at the end is `Info("open")`.
    pub outcome: Outcome,
}

impl Operation {
    /// Returns whether the operation is part of the load.
    #[inline]
    pub fn is_load(&self) -> bool {
        matches!(self.origin, Origin::Load(_)) && !self.is_standing()
    }

    /// Returns whether this is a watch that stays open at its node, beside the load. Only its events
    /// count: it says nothing about how well the node serves requests.
    #[inline]
    pub fn is_standing(&self) -> bool {
        self.client.is_watcher() && matches!(self.op, Op::Watch { .. })
    }

    /// Returns whether the operation can show that clients reached a node, or that it served them.
    #[inline]
    pub fn is_traffic(&self) -> bool {
        !self.is_final() && !self.is_standing()
    }

    /// Returns whether this is one of the final reads after the heal.
    #[inline]
    pub fn is_final(&self) -> bool {
        self.origin == Origin::Final
    }

    /// Returns the node that the client asked first, if known.
    pub fn first_node(&self) -> Option<NodeId> {
        self.via.or(self.node)
    }

    /// Returns the nodes that the operation is known to have been sent to.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.via.into_iter().chain(self.node)
    }

    /// Returns the reply, if the operation succeeded.
    #[inline]
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        }
    }

    /// Returns the sequence number by which the operation had certainly finished; `None` if it is
    /// indeterminate.
    #[inline]
    pub fn ended(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Ok(_) | Outcome::Fail(_) => self.completed.map(|stamp| stamp.seq),
            Outcome::Info(_) => None,
        }
    }
}

/// All operations in a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The file's first line.
    pub header: Header,
    /// The operations in invocation order: `operations[i].id == i`.
    pub operations: Operations,
    /// Whether the trailer was present. A checker must not pass a truncated history.
    pub complete: bool,
}

impl History {
    /// Returns an operation by its ID, which must come from this history.
    #[inline]
    pub fn operation(&self, id: OperationId) -> &Operation {
        &self.operations[id.0 as usize]
    }

    /// Returns the clients that sent an operation.
    pub fn clients(&self) -> BTreeSet<ClientId> {
        self.operations.iter().map(|operation| operation.client).collect()
    }

    /// Returns the nodes that an operation was sent to. Histories from other tools name none.
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.operations.iter().filter_map(|operation| operation.node).collect()
    }

    /// Returns whether any operation is marked as a final read.
    pub fn has_final_reads(&self) -> bool {
        self.operations.iter().rev().any(|read| read.is_final())
    }

    /// Returns whether `last_read`, the last read of some data, shows that data's final state. If
    /// so, a write that's missing from it is lost rather than just late. Other tools seldom mark
    /// their final reads, so in an imported history (which has no nodes), every last read counts.
    pub fn shows_final_state(&self, last_read: OperationId) -> bool {
        self.header.nodes == 0 || self.operation(last_read).is_final()
    }

    /// Returns a predicate that tells whether a read was sent before its data was last written. The
    /// audit rewrites some keys after its first final reads, so those reads no longer show the
    /// final state.
    pub fn precedes_last_write(&self) -> impl Fn(&Operation) -> bool + use<'_> {
        let mut last_writes = BTreeMap::new();
        for write in self.operations.iter().skip_while(|operation| !operation.is_final()) {
            last_writes.extend(
                write.op.written_keys(&write.outcome).into_iter().map(|key| (key, write.id)),
            );
        }
        let last_of_all = last_writes.values().max().copied();

        move |read| match &read.op.keys()[..] {
            [key] => last_writes.get(key).is_some_and(|last| read.id < *last),
            _ => last_of_all.is_some_and(|last| read.id < last),
        }
    }

    /// Like [`History::precedes_last_write`], but only for final reads in our own runs. Other tools
    /// don't read again after a late write.
    pub fn is_superseded_final_read(&self) -> impl Fn(&Operation) -> bool + use<'_> {
        let precedes_last_write = self.precedes_last_write();
        move |read| self.header.nodes > 0 && read.is_final() && precedes_last_write(read)
    }

    /// Returns the number of operations, not counting those that set up initial values.
    pub fn client_operations(&self) -> usize {
        let initial = self.operations.iter().take_while(|op| op.client == ClientId::INITIAL);
        self.operations.len() - initial.count()
    }

    /// Returns a copy with a different kind and operations, so that one checker can reduce its
    /// problem to another checker's. `operations` must be in invocation order, with consecutive
    /// IDs.
    pub fn translated(&self, kind: Kind, operations: Vec<Operation>) -> History {
        let header = Header { kind, ..self.header.clone() };
        History { header, operations: Operations::in_order(operations), complete: self.complete }
    }

    /// Marks the history as truncated, and renumbers its events so that [`History::is_prefix`]
    /// holds.
    pub fn into_truncated(self) -> Self {
        let mut operations = self.operations.into_vec();
        let mut stamps: Vec<&mut Timestamp> = operations
            .iter_mut()
            .flat_map(|op| [Some(&mut op.invoked), op.completed.as_mut()].into_iter().flatten())
            .collect();
        stamps.sort_unstable_by_key(|stamp| stamp.seq);
        for (stamp, seq) in stamps.into_iter().zip(0..) {
            stamp.seq = seq;
        }
        let header = Header { probe_events: 0, ..self.header };
        History { header, operations: Operations::in_order(operations), complete: false }
    }

    /// Returns whether the sequence numbers run from 0 without a gap. A truncated history can prove
    /// a violation only if no earlier event is missing.
    pub fn is_prefix(&self) -> bool {
        let stamps = self.operations.iter().flat_map(|operation| {
            [Some(operation.invoked), operation.completed].into_iter().flatten()
        });

        let mut count: u64 = 0;
        let mut last: Option<u64> = None;
        for stamp in stamps {
            count += 1;
            last = last.max(Some(stamp.seq));
        }

        // Sequence numbers are distinct, so the largest one reveals any gap.
        last.is_none_or(|last| last + 1 == count + self.header.probe_events)
    }
}
