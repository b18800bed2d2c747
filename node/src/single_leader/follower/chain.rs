//! The follower's side of `topology=chain`; see `leader/chain.rs`.
//!
//! Relayed entries are only accepted for the leader that the node already follows, so they cannot
//! bypass fencing or a vote. Both ends check the order of the chain, so entries never travel in a
//! circle, even while some nodes have an outdated position.

use super::{Follower, matches_log};
use crate::settings::Topology;
use crate::single_leader::context::Context;
use crate::single_leader::log::Entry;
use crate::single_leader::message::{APPEND_BYTES_MAX, APPEND_ENTRIES_MAX, Message};
use crate::types::{EntryId, LeaderId, NodeId};

/// A follower's position in the chain of one leader.
#[derive(Debug)]
pub(crate) struct ChainPosition {
    leader_id: LeaderId,
    upstream: Option<NodeId>,
    /// The next node, and the last index that was relayed to it.
    downstream: Option<(NodeId, u64)>,
    /// The log is known to match the leader's up to this index.
    matched: u64,
}

impl ChainPosition {
    pub(crate) fn unknown(leader_id: LeaderId) -> Self {
        ChainPosition { leader_id, upstream: None, downstream: None, matched: 0 }
    }

    /// The node from which the entries of a leader come.
    pub(crate) fn upstream(&self, leader_id: LeaderId) -> NodeId {
        self.upstream.filter(|_| self.leader_id == leader_id).unwrap_or(leader_id.node)
    }

    pub(crate) fn truncate_after(&mut self, index: u64) {
        self.matched = self.matched.min(index);
        self.downstream = self.downstream.map(|(node, relayed)| (node, relayed.min(index)));
    }

    fn under(&mut self, leader_id: LeaderId) -> &mut Self {
        if self.leader_id != leader_id {
            *self = ChainPosition::unknown(leader_id);
        }
        self
    }
}

/// The order of the chain: by node number, starting at the leader and wrapping around.
pub(crate) fn chain_order(leader: NodeId, node: NodeId) -> u16 {
    node.0.wrapping_sub(leader.0)
}

impl Follower {
    /// In a chain the leader's heartbeats lag behind the relayed entries, so the highest match is
    /// remembered.
    pub(super) fn extend_match(&self, cx: &mut Context, index: u64) -> u64 {
        if cx.settings.topology == Topology::Star {
            return index;
        }
        let chain = cx.chain.under(self.leader_id);
        chain.matched = chain.matched.max(index).min(cx.log.last_index());
        chain.matched
    }

    pub(super) fn on_chain_position(
        &self,
        cx: &mut Context,
        upstream: NodeId,
        downstream: Option<(NodeId, EntryId)>,
    ) {
        let downstream = downstream.filter(|(node, _)| self.precedes(cx.me, *node));
        let chain = cx.chain.under(self.leader_id);
        chain.upstream = Some(upstream);
        chain.downstream = downstream.map(|(node, held)| match chain.downstream {
            Some((same, relayed)) if same == node => (node, relayed.max(held.index)),
            _ => (node, held.index),
        });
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

    /// Relays new entries without waiting for the disk. If they are already compacted, the leader
    /// notices the stall.
    pub(super) fn relay(&self, cx: &mut Context) {
        let (leader_id, committed) = (self.leader_id, cx.freshness.leader_committed);
        let matched = cx.chain.matched.min(cx.log.last_index());
        while cx.chain.leader_id == leader_id
            && let Some((to, relayed)) = cx.chain.downstream.filter(|(_, index)| *index < matched)
            && let Some(prev) = cx.log.id_at(relayed)
        {
            let count = APPEND_ENTRIES_MAX.min((matched - relayed) as usize);
            let entries = cx.log.slice(relayed + 1, count, APPEND_BYTES_MAX);
            cx.counters.relayed += entries.len() as u64;
            cx.chain.downstream = Some((to, relayed + entries.len() as u64));
            cx.send(to, Message::Relayed { leader_id, prev, entries, committed });
        }
    }

    fn precedes(&self, one: NodeId, other: NodeId) -> bool {
        chain_order(self.leader_id.node, one) < chain_order(self.leader_id.node, other)
    }
}
