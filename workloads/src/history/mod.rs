//! A history: all operations of a run, in the one order in which the recorder saw them.
//!
//! Two operations are ordered in real time when one's completion has a smaller sequence number
//! than the other's invocation; otherwise they are concurrent. Clocks order nothing: the
//! microseconds are for people.
//!
//! The file format is JSON lines ([`jsonl`]). A header, one line per event, and a trailer that
//! holds the count, so that a cut-off file is known:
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
//! `waited` stands only where every client was busy when the operation was to be sent.

mod error;
pub mod jsonl;
mod kind;
pub mod level;
mod operations;

use serde::{Deserialize, Serialize};

pub use error::HistoryError;
pub use kind::Kind;
pub use operations::{Disorder, Operations, SEQ_MAX};

use crate::operation::{ClientId, NodeId, Op, Outcome, Reply};
use level::Level;

/// The version of the file format that this build writes.
pub const FORMAT_VERSION: u32 = 1;

/// The first line of a history file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// [`FORMAT_VERSION`] of the writer.
    pub history: u32,
    /// Name of the workload, which says which checkers apply.
    #[serde(rename = "workload")]
    pub kind: Kind,
    /// How many nodes the target had.
    pub nodes: u16,
    /// What the target promises, if that is not the strongest level.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Level>,
    /// Whether some reads are of rows that match a condition.
    #[serde(skip)]
    pub reads_by_condition: bool,
    /// Why the operations say less than the file, so that no order of them is a proof.
    #[serde(skip)]
    pub no_pass_reason: Option<String>,
    /// Whether the file orders only the operations of each client. The order of the events of different
    /// clients is then arbitrary, and no verdict may depend on it.
    #[serde(skip)]
    pub lacks_real_time: bool,
}

impl Header {
    /// The header of a history of this build, of a target that promises the strongest level.
    pub fn new(kind: impl Into<Kind>, nodes: u16) -> Header {
        Header {
            history: FORMAT_VERSION,
            kind: kind.into(),
            nodes,
            consistency: None,
            reads_by_condition: false,
            no_pass_reason: None,
            lacks_real_time: false,
        }
    }
}

/// The position of an operation in its history, by order of invocation, from zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct OperationId(pub u32);

/// When the recorder saw something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Place in the one order of the run.
    pub seq: u64,
    /// Time since the start of the run. For people and measures; it orders nothing.
    pub at: Micros,
}

/// Microseconds since the start of the run, on the recorder's monotonic clock.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Micros(pub u64);

impl Micros {
    /// In seconds, for display and plots.
    pub fn as_secs_f64(self) -> f64 {
        self.0 as f64 / 1e6
    }
}

/// One operation of a client, from invocation to what its client last knew of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Its place by order of invocation.
    pub id: OperationId,
    /// Who called.
    pub client: ClientId,
    /// The node the client talked to, where that is known.
    pub node: Option<NodeId>,
    /// What was asked.
    pub op: Op,
    /// Whether it is one of the reads at the end, after the heal, of what is left.
    pub is_final: bool,
    /// How long whoever wanted it had waited for a free client before. Zero where a client was free,
    /// and where clients ask as fast as they can.
    pub waited: Micros,
    /// Before the first byte was sent.
    pub invoked: Stamp,
    /// After the last byte of the answer was read, or when the client gave up; `None` when the
    /// history ends first. Of an operation that ended [`Outcome::Info`] it is no upper bound.
    pub completed: Option<Stamp>,
    /// How it ended. An operation that was still open at the end is `Info("open")`.
    pub outcome: Outcome,
}

impl Operation {
    /// The answer, if the operation certainly happened.
    pub fn reply(&self) -> Option<&Reply> {
        match &self.outcome {
            Outcome::Ok(reply) => Some(reply),
            Outcome::Fail(_) | Outcome::Info(_) => None,
        }
    }

    /// The end of the operation in real-time order: for [`Outcome::Ok`] and [`Outcome::Fail`] its
    /// completion, else `None`, which is "after everything".
    pub fn ended(&self) -> Option<u64> {
        match self.outcome {
            Outcome::Ok(_) | Outcome::Fail(_) => self.completed.map(|stamp| stamp.seq),
            Outcome::Info(_) => None,
        }
    }
}

/// All operations of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// What the file says of itself.
    pub header: Header,
    /// By order of invocation; `operations[i].id == i`.
    pub operations: Operations,
    /// Whether the trailer was there. A checker must not pass a history that is cut off.
    pub complete: bool,
}

impl History {
    /// The operation of an id of this history.
    ///
    /// # Panics
    ///
    /// If the id is of another, longer history.
    pub fn operation(&self, id: OperationId) -> &Operation {
        &self.operations[id.0 as usize]
    }

    /// How many operations clients asked for. What was there at first counts as none.
    pub fn client_operations(&self) -> usize {
        let initial = self.operations.iter().take_while(|it| it.client == ClientId::INITIAL);
        self.operations.len() - initial.count()
    }

    /// Returns a history of another kind, for a checker that reduces its problem to that of another checker.
    /// `operations` must be in invocation order, with consecutive IDs.
    pub(crate) fn translated(&self, kind: Kind, operations: Vec<Operation>) -> History {
        let header = Header { kind, ..self.header.clone() };
        History { header, operations: Operations::in_order(operations), complete: self.complete }
    }

    /// The beginning of a history whose other events are missing, whatever numbers the places had.
    pub(crate) fn into_truncated(self) -> Self {
        let mut operations = self.operations.into_vec();
        let mut stamps: Vec<&mut Stamp> = operations
            .iter_mut()
            .flat_map(|it| [Some(&mut it.invoked), it.completed.as_mut()].into_iter().flatten())
            .collect();
        stamps.sort_unstable_by_key(|stamp| stamp.seq);
        for (stamp, seq) in stamps.into_iter().zip(0..) {
            stamp.seq = seq;
        }
        History { operations: Operations::in_order(operations), complete: false, ..self }
    }

    /// Whether no event is missing before its last one: our recorder numbers them one by one, from
    /// zero. Of a history that is cut off, only such a beginning proves anything.
    pub fn is_beginning(&self) -> bool {
        let seqs = self.operations.iter().flat_map(|operation| {
            [Some(operation.invoked), operation.completed].into_iter().flatten()
        });
        // No two share a number, so the largest says whether one is missing.
        let (count, last) =
            seqs.fold((0, None), |(count, last), stamp| (count + 1, last.max(Some(stamp.seq))));
        last.is_none_or(|last| last + 1 == count)
    }
}

#[cfg(test)]
pub(crate) mod tests;
