//! The follower's side of `topology=chain`; see `leader/chain.rs`.
//!
//! We only accept relayed entries from the leader that we already follow, so relaying can't bypass
//! fencing or a vote. Sender and receiver both check the chain order, so entries never travel in a
//! circle, even while some nodes have an outdated position. For example, with n1 as leader, n2 may
//! relay to n3, but n3 never relays to n2.

use super::{Follower, matches_log};
use crate::settings::Topology;
use crate::single_leader::context::Context;
use crate::single_leader::log::Entry;
use crate::single_leader::message::{APPEND_BYTES_MAX, APPEND_ENTRIES_MAX, Message};
use crate::types::{EntryId, LeaderId, NodeId};

/// A follower's position in one leader's chain.
#[derive(Debug)]
pub(crate) struct ChainPosition {
    leader_id: LeaderId,
    upstream: Option<NodeId>,
    downstream: Option<Downstream>,
    /// The log is known to match the leader's up to this index.
    matched: u64,
}

/// The next node in the chain.
#[derive(Clone, Copy, Debug)]
struct Downstream {
    node: NodeId,
    /// The last index that we relayed to the node, or that it is known to have.
    relayed: u64,
}

impl ChainPosition {
    pub(crate) fn unknown(leader_id: LeaderId) -> Self {
        ChainPosition { leader_id, upstream: None, downstream: None, matched: 0 }
    }

    /// The node that we get this leader's entries from.
    pub(crate) fn upstream(&self, leader_id: LeaderId) -> NodeId {
        match self.upstream {
            Some(upstream) if self.leader_id == leader_id => upstream,
            _ => leader_id.node,
        }
    }

    pub(crate) fn truncate_after(&mut self, index: u64) {
        self.matched = self.matched.min(index);
        if let Some(downstream) = &mut self.downstream {
            downstream.relayed = downstream.relayed.min(index);
        }
    }

    /// Starts relaying to `node`, which has the entries up to `held`. We don't resend what we
    /// already relayed.
    fn set_downstream(&mut self, node: NodeId, held: u64) {
        let relayed = match self.downstream {
            Some(current) if current.node == node => current.relayed.max(held),
            _ => held,
        };
        self.downstream = Some(Downstream { node, relayed });
    }

    /// Returns our position in this leader's chain, discarding any position in another leader's
    /// chain.
    fn for_leader(&mut self, leader_id: LeaderId) -> &mut Self {
        if self.leader_id != leader_id {
            *self = ChainPosition::unknown(leader_id);
        }
        self
    }
}

/// The chain order: by node number, starting at the leader and wrapping around.
pub(crate) fn chain_order(leader: NodeId, node: NodeId) -> u16 {
    node.0.wrapping_sub(leader.0)
}

impl Follower {
    /// In a chain, the leader's heartbeats lag behind the relayed entries, so we remember the
    /// highest match.
    pub(super) fn extend_match(&self, cx: &mut Context, index: u64) -> u64 {
        if cx.settings.topology == Topology::Star {
            return index;
        }
        let chain = cx.chain.for_leader(self.leader_id);
        chain.matched = chain.matched.max(index).min(cx.log.last_index());
        chain.matched
    }

    pub(super) fn on_chain_position(
        &self,
        cx: &mut Context,
        upstream: NodeId,
        downstream: Option<(NodeId, EntryId)>,
    ) {
        let me = cx.me;
        let chain = cx.chain.for_leader(self.leader_id);
        chain.upstream = Some(upstream);
        match downstream {
            Some((node, held)) if self.precedes(me, node) => chain.set_downstream(node, held.index),
            _ => chain.downstream = None,
        }

        self.relay(cx);
    }

    pub(super) fn on_relayed(
        &self,
        cx: &mut Context,
        from: NodeId,
        prev: EntryId,
        entries: Vec<Entry>,
        committed: u64,
    ) {
        if self.precedes(from, cx.me)
            && matches_log(cx, prev)
            && let Some(matched) = self.store(cx, prev, entries)
        {
            self.on_stored(cx, self.round, matched, committed);
        }
    }

    /// Relays new entries without waiting for the disk. If we already compacted them, we send
    /// nothing, and the leader notices the stall.
    pub(super) fn relay(&self, cx: &mut Context) {
        let leader_id = self.leader_id;
        if cx.chain.leader_id != leader_id {
            return;
        }

        let committed = cx.freshness.leader_committed;
        let matched = cx.chain.matched.min(cx.log.last_index());
        while let Some(Downstream { node, relayed }) = cx.chain.downstream
            && relayed < matched
            && let Some(prev) = cx.log.id_at(relayed)
        {
            let count_max = APPEND_ENTRIES_MAX.min((matched - relayed) as usize);
            let entries = cx.log.slice(relayed + 1, count_max, APPEND_BYTES_MAX);
            let count = entries.len() as u64;

            cx.counters.relayed += count;
            cx.chain.downstream = Some(Downstream { node, relayed: relayed + count });
            cx.send(node, Message::Relayed { leader_id, prev, entries, committed });
        }
    }

    fn precedes(&self, node: NodeId, other: NodeId) -> bool {
        chain_order(self.leader_id.node, node) < chain_order(self.leader_id.node, other)
    }
}
