//! The result of the probes that ask whether the healed cluster serves what it served before.

use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

/// The result of all probes. The history has each attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum Serving {
    /// Every probe succeeded.
    Served(Probed),
    /// Some probes failed until time was up.
    Failed {
        /// The time of the first attempt.
        from: Micros,
        /// The end of the last attempt.
        to: Micros,
        /// The last attempts of at most ten of them, the most recent first.
        failures: Vec<Unserved>,
    },
    /// Every probe succeeded in the end, but one read broke the promise of linearizability.
    Stale(StaleProbe),
    /// No write was probed, for this reason.
    Skipped(String),
}

/// A read of a probe that missed an earlier write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StaleProbe {
    /// The read, as a report shows it.
    pub operation: String,
    /// The node that answered.
    pub node: NodeId,
    /// What it returned.
    pub answer: String,
    /// The earlier event that rules this answer out, as a clause.
    pub expected: String,
}

/// What the probes covered.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Probed {
    /// The kinds of operation that some node served.
    pub kinds: u64,
    /// The nodes whose answers could be compared with those before the faults.
    pub nodes: u64,
    /// The keys that accepted a write.
    pub keys: u64,
    /// Whether some key got several kinds of write, of which only the first met it as the faults had left it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_several_writes: bool,
    /// The reads of a set's elements; `None` if the run has no need or no request for them.
    pub key_reads: Option<KeyReads>,
}

/// Which elements of the final lists were not also read by their keys. By default all were.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyReads {
    /// The most elements that were read of each list, if one had more.
    pub limit: Option<u32>,
    /// Whether such reads failed at some node or level before the load, and so were not required there.
    pub is_unsupported: bool,
}

/// The last attempt of a probe that never succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unserved {
    /// What the probe tested.
    pub scope: ProbeScope,
    /// The operation that failed, such as `write r3=7`.
    pub operation: String,
    /// Whether that operation changes data.
    pub is_write: bool,
    /// The node that it was sent to; the leader if several were asked.
    pub node: NodeId,
    /// The answer.
    pub failure: ProbeFailure,
}

/// What a probe tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeScope {
    /// Some node serves this kind of operation.
    Kind,
    /// This node serves the operation, or refuses it as a healthy node does.
    Node(NodeId),
    /// Some node accepts a write of this key.
    Key,
}

/// How a probe failed. Each variant has the store's reason, or a description of its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeFailure {
    /// The operation was not served.
    Error(String),
    /// A list has an element, but a read of its key returned something else.
    NotAtKey(String),
    /// Another node answered the same read differently, in the way that the text says.
    Differs(String),
    /// A probe's write was acknowledged, but a read of its key does not show it.
    WriteNotShown,
    /// After a probe's write, a list or a queue lacks this element of its final read.
    ElementLost(i64),
    /// Healthy nodes refuse this operation too, but none did so for this reason before the faults.
    NewRefusal(String),
    /// The node reported success with an invalid answer. The store or its description is wrong.
    NotUnderstood(String),
}
