//! Sends some session reads to other nodes, with the session's token.
//!
//! A node has usually applied what its own clients have seen, so a store that ignores the token looks
//! correct until a session changes its node. The client returns after each such read, which keeps the load
//! spread over the nodes.

use std::collections::VecDeque;

use splitbrain_history::Origin;
use splitbrain_history::operation::{Consistency, NodeId, Op, Outcome};

use super::clients::Worker;

/// One of this many session reads of a roaming client goes to another node.
const INTERVAL: u64 = 3;

/// The visits of one client to other nodes.
pub(super) struct Roaming {
    /// The nodes to visit, the next one first; none if the client stays.
    nodes: VecDeque<NodeId>,
    reads: u64,
}

impl Roaming {
    /// Only every second client roams, so that one unreachable node cannot block all of them.
    pub(super) fn new(slot: usize, other_nodes: Vec<NodeId>) -> Roaming {
        let nodes = if slot.is_multiple_of(2) { other_nodes.into() } else { VecDeque::new() };
        Roaming { nodes, reads: 0 }
    }

    /// Executes an operation, at another node if a visit is due.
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
