//! Client requests and their outcomes, independent of HTTP.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::state::{Answer, Change, InvalidRequest, Query, check_key, check_value};
use crate::types::{EntryId, NodeId};

/// The maximum request timeout.
pub(crate) const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// A request's ID, unique within the process that received it.
pub(crate) type RequestId = u64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Write(Change),
    /// A read with the strongest consistency that the settings offer.
    Read(Query),
    /// A read from the receiving node's applied state.
    ReadLocal(Query),
    /// An operator wants the receiving node to lead.
    Promote,
    Configure(ConfigurationChange),
    /// A read that sees every write acknowledged at least `max_staleness_ms` ago.
    ReadBounded {
        query: Query,
        max_staleness_ms: u64,
    },
    /// A read that must see at least the entry `after`.
    ReadAfter {
        query: Query,
        after: EntryId,
    },
    Mergeable(MergeableRequest),
}

/// Requests that only the multi-leader and leaderless models support.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MergeableRequest {
    /// Adds to a counter, without returning the sum.
    Add { key: Arc<str>, by: i64 },
    /// With `local`, only the receiving node's own data is read.
    ReadSiblings { key: Arc<str>, local: bool },
    /// Writes `value`, replacing the siblings returned by the read that supplied `context`. An
    /// empty context replaces none.
    WriteSiblings { key: Arc<str>, value: Arc<str>, context: Arc<str> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ConfigurationChange {
    /// Adds a learner, which becomes a voter when it has caught up.
    Add {
        node: NodeId,
        address: SocketAddr,
    },
    Remove {
        node: NodeId,
    },
}

impl Request {
    /// Whether the request can change the state. A request that can't always fails definitely.
    pub(crate) fn is_write(&self) -> bool {
        match self {
            Request::Mergeable(request) => {
                !matches!(request, MergeableRequest::ReadSiblings { .. })
            }
            _ => matches!(self, Request::Write(_) | Request::Configure(_)),
        }
    }

    /// Checks the request against the store's limits.
    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            Request::Write(change) => change.validate_request(),
            Request::Read(query)
            | Request::ReadLocal(query)
            | Request::ReadBounded { query, .. }
            | Request::ReadAfter { query, .. } => query.validate(),
            Request::Mergeable(
                MergeableRequest::Add { key, .. } | MergeableRequest::ReadSiblings { key, .. },
            ) => check_key(key),
            Request::Mergeable(MergeableRequest::WriteSiblings { key, value, .. }) => {
                check_key(key).and(check_value(value))
            }
            Request::Configure(ConfigurationChange::Add { node: NodeId(0), .. }) => {
                Err(InvalidRequest::NodeZero)
            }
            Request::Configure(_) | Request::Promote => Ok(()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Done {
        answer: Answer,
        source: Source,
    },
    Failed(Failure),
    /// A response from a model that has no roles and no shared log.
    Answered(Answer),
}

/// The node that executed a request, and its position at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Source {
    pub(crate) node: NodeId,
    pub(crate) role: RoleName,
    pub(crate) epoch: u64,
    /// For a write, its log index. For a read, the last applied index.
    pub(crate) index: u64,
    /// The ID of the entry at `index`; `None` if there is no entry yet.
    pub(crate) gtid: Option<EntryId>,
    pub(crate) leader: Option<NodeId>,
    /// Entries known to be committed but not applied; `None` without a leader.
    pub(crate) lag_entries: Option<u64>,
    /// An upper bound on how stale the state is, if known.
    pub(crate) lag_ms: Option<u64>,
    /// Set for writes.
    pub(crate) acknowledgement: Option<Acknowledgement>,
}

/// Which nodes held a write when it was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Acknowledgement {
    /// Only the leader.
    Async,
    /// The leader and `replicas` followers.
    SemiSync,
    /// Only the leader, because no follower confirmed in time.
    AsyncFallback,
    /// The leader and all standbys.
    Sync,
    Quorum,
    /// The in-sync replicas.
    Isr,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RoleName {
    Follower,
    Candidate,
    Leader,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    /// Whether the request definitely had no effect and never will.
    pub(crate) definite: bool,
    pub(crate) message: Arc<str>,
    /// The node that the client should ask instead.
    pub(crate) leader: Option<NodeId>,
}

impl Failure {
    pub(crate) fn definite(kind: FailureKind, message: impl AsRef<str>) -> Self {
        Failure { kind, definite: true, message: Arc::from(message.as_ref()), leader: None }
    }
}

/// Why a request failed. `node/http-api.md` explains each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureKind {
    NoLeader,
    NotLeader,
    LeadershipLost,
    ForwardLost,
    NotEnoughReplicas,
    Overloaded,
    TooLarge,
    Learner,
    TooStale,
    PositionLost,
    ConfigurationRefused,
    ChangeInProgress,
    Unsupported,
    NoReplica,
    QuorumMissed,
    BadRequest,
}
