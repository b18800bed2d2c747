//! Sends some session reads to other nodes, along with the session's token.
//!
//! A node has usually applied whatever its own clients have seen, so a store that ignores the token
//! looks correct until a session switches nodes. For example, a client writes on n1 and then reads
//! on n2, which must honor the token and return that write. The client goes back to n1 after the
//! read, which keeps the load spread across the nodes.

use crate::run::shared::clients::Worker;

use std::collections::VecDeque;

use splitbrain_history::Origin;
use splitbrain_history::operation::{Consistency, NodeId, Op, Outcome};

/// A roaming client sends one in this many session reads to another node.
const INTERVAL: u64 = 3;

/// Tracks one client's visits to other nodes.
pub(super) struct Roaming {
    /// The nodes to visit, in order. Empty if this client doesn't roam.
    nodes: VecDeque<NodeId>,
    reads: u64,
}

impl Roaming {
    /// Only every other client roams, so that one unreachable node can't block them all.
    pub(super) fn new(slot: usize, other_nodes: Vec<NodeId>) -> Roaming {
        let nodes = if slot.is_multiple_of(2) { other_nodes.into() } else { VecDeque::new() };
        Roaming { nodes, reads: 0 }
    }

    /// Executes an operation, on another node if a visit is due.
    pub(super) async fn call(&mut self, worker: &mut Worker, op: &Op, origin: Origin) -> Outcome {
        match self.destination(op) {
            Some(node) => worker.visit(node, op, origin).await,
            None => worker.call(op, origin).await,
        }
    }

    fn destination(&mut self, op: &Op) -> Option<NodeId> {
        if !matches!(op, Op::Read { consistency: Consistency::Session, .. }) {
            return None;
        }
        self.reads += 1;
        if !self.reads.is_multiple_of(INTERVAL) {
            return None;
        }

        let node = self.nodes.pop_front()?;
        self.nodes.push_back(node);
        Some(node)
    }
}
