//! How far a node is in the replicated log, by its own status.

/// What a node reports of its progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The description names no position, or this status has none.
    Unknown,
    /// It is this far behind, in the unit of the store, rounded up.
    Lag(u64),
    /// Indices in the log that all nodes share.
    Log {
        /// Up to where its state machine has applied.
        applied: u64,
        /// Up to where it knows entries to be committed.
        committed: u64,
    },
}

impl Position {
    /// The applied index, if the node reports one.
    pub fn applied(self) -> Option<u64> {
        match self {
            Position::Log { applied, .. } => Some(applied),
            Position::Unknown | Position::Lag(_) => None,
        }
    }

    /// The commit index, if the node reports one.
    pub fn committed(self) -> Option<u64> {
        match self {
            Position::Log { committed, .. } => Some(committed),
            Position::Unknown | Position::Lag(_) => None,
        }
    }

    /// Whether the node is known to have caught up: it has applied the index `goal`, or has no lag.
    pub fn has_reached(self, goal: Option<u64>) -> bool {
        match self {
            Position::Unknown => false,
            Position::Lag(lag) => lag == 0,
            Position::Log { applied, .. } => goal.is_some_and(|goal| applied >= goal),
        }
    }
}
