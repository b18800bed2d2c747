//! Remembers how each node starts next, and keeps starts from overlapping with what they would
//! disturb.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::Occasion;
use tokio::sync::RwLock;

/// The state of a cluster's starts and restarts.
#[derive(Default)]
pub(super) struct Starts {
    /// How each node starts next. A node that isn't listed has never been started.
    pub occasions: Mutex<BTreeMap<NodeId, Occasion>>,
    /// Starting or resuming a node, or touching its data, takes the read lock. A freeze takes the
    /// write lock to prevent all that.
    pub activity: RwLock<()>,
    /// Held while we start a node outside of any fault, so that a kill can't overtake the start.
    pub starting: tokio::sync::Mutex<()>,
    /// With `one-by-one`, held while a restart waits for its turn.
    pub restart_turn: tokio::sync::Mutex<()>,
    /// With `one-by-one`, the node that was restarted last, until it is ready.
    pub restarting: Mutex<Option<NodeId>>,
}
