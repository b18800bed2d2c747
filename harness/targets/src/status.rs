//! The status that a node reports: one replica for each replication group that it takes part in.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{GroupId, Role};

/// A node's response to a status request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The replicas on the node, at most one per group. A router or a controller has none.
    pub replicas: Vec<Replica>,
}

impl From<Replica> for NodeStatus {
    fn from(replica: Replica) -> NodeStatus {
        NodeStatus { replicas: vec![replica] }
    }
}

/// One replication group member's state, as its node reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// The group that the replica belongs to.
    pub group: GroupId,
    /// The replica's role; [`Role::Up`] if the store reports none.
    pub role: Role,
    /// The replica's epoch (Raft's term), if it reports one.
    pub epoch: Option<u64>,
    /// The node that the replica regards as the leader.
    pub leader: Option<NodeId>,
    /// The replica's progress in the log.
    pub position: Position,
    /// The commit index, only if the replica reports one. `position` falls back to the applied index.
    pub committed: Option<u64>,
    /// The replication delay that the store itself reports.
    pub reported_delay: Option<Micros>,
}

impl Replica {
    /// Creates a replica in the default group, with only its role known.
    pub fn new(role: Role) -> Replica {
        Replica {
            group: GroupId::DEFAULT,
            role,
            epoch: None,
            leader: None,
            position: Position::Unknown,
            committed: None,
            reported_delay: None,
        }
    }
}

/// A replica's progress in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The target has no position pointers, or this status contains no position.
    Unknown,
    /// How far the replica is behind the leader, in the store's own unit, rounded up.
    Lag(u64),
    /// Indices in the group's log.
    Log {
        /// The last index applied to the state machine.
        applied: u64,
        /// The last index that the replica knows to be committed.
        committed: u64,
    },
}

impl Position {
    /// Returns the applied index, if the replica reports one.
    pub fn applied(self) -> Option<u64> {
        match self {
            Position::Log { applied, .. } => Some(applied),
            Position::Unknown | Position::Lag(_) => None,
        }
    }

    /// Returns the commit index, if the replica reports one.
    pub fn committed(self) -> Option<u64> {
        match self {
            Position::Log { committed, .. } => Some(committed),
            Position::Unknown | Position::Lag(_) => None,
        }
    }

    /// Returns whether the replica is known to have applied the index `goal`, or to have no lag.
    pub fn has_reached(self, goal: Option<u64>) -> bool {
        match self {
            Position::Unknown => false,
            Position::Lag(lag) => lag == 0,
            Position::Log { applied, .. } => goal.is_some_and(|goal| applied >= goal),
        }
    }
}
