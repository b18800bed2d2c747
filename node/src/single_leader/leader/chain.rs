//! The leader's side of `topology=chain`: cascading replication, as in MySQL and PostgreSQL.
//!
//! The leader sends entries to one follower, which relays them to the next. Heartbeats and
//! responses still travel directly, so commits, leases and the in-sync set work as in a star.
//!
//! The chain follows the node numbers, starting after the leader. For example, if n2 leads four
//! nodes, entries flow from n2 to n3, n4 and then n1. If n4 stops responding, n3 relays straight to
//! n1.
//!
//! The leader serves a follower directly if that follower isn't responding, is far behind, or isn't
//! in replicate mode. It also does so for a while if a follower gets no entries from its parent,
//! since parents never retransmit.

use std::time::Duration;

use super::{Leader, Progress};
use crate::settings::{CHAIN_TIMEOUT_HEARTBEATS, Topology};
use crate::single_leader::context::Context;
use crate::single_leader::follower::chain_order;
use crate::single_leader::message::{APPEND_ENTRIES_MAX, Message};
use crate::types::{EntryId, NodeId};

/// After this many heartbeats, a bypassed follower may rejoin the chain.
const RETRY_HEARTBEATS: u32 = 20;

impl Leader {
    /// Assigns each follower its parent, at most once per heartbeat interval.
    pub(super) fn arrange_chain(&mut self, cx: &mut Context) {
        if cx.settings.topology == Topology::Star || cx.now < self.arrange_chain_at {
            return;
        }
        let heartbeat = cx.settings.heartbeat;
        self.arrange_chain_at = cx.now + heartbeat;

        let mut order = cx.membership.peers().to_vec();
        order.sort_unstable_by_key(|node| chain_order(cx.me, *node));
        self.assign_parents(cx, &order, heartbeat);

        for node in order {
            let upstream = self.progress(node).parent().unwrap_or(cx.me);
            let downstream = self.downstream_of(cx, node);
            cx.send(node, Message::ChainPosition { leader_id: self.id, upstream, downstream });
        }
    }

    /// Links the followers that keep up into a chain, in `order`. Each one gets its entries from
    /// its parent, the follower before it. The leader directly serves the first follower, and any
    /// that are left out.
    fn assign_parents(&mut self, cx: &Context, order: &[NodeId], heartbeat: Duration) {
        let timeout = CHAIN_TIMEOUT_HEARTBEATS * heartbeat;
        let mut tail = None;
        let mut has_parent_left = false;

        for &node in order {
            let is_parent = self.followers().any(|(_, other)| other.parent() == Some(node));
            let progress = self.progress(node);
            let stalled = progress.track_stall(cx.log.last_index(), cx.now);
            if has_parent_left {
                // An upstream node just left the chain, so it may not be this node's fault that it
                // got nothing.
                progress.reset_stall();
            } else if progress.parent().is_some() && stalled.is_some_and(|time| time >= timeout) {
                progress.bypass_until(cx.now + RETRY_HEARTBEATS * heartbeat);
            }

            if belongs_in_chain(cx, progress, timeout) {
                progress.set_parent(tail);
                tail = Some(node);
            } else {
                progress.set_parent(None);
                has_parent_left |= is_parent;
            }
        }
    }

    /// The follower that `node` relays to, and the last entry that this follower is known to have.
    fn downstream_of(&self, cx: &Context, node: NodeId) -> Option<(NodeId, EntryId)> {
        let (child, progress) =
            self.followers().find(|(_, progress)| progress.parent() == Some(node))?;
        let held = cx.log.id_at(progress.matched())?;
        Some((child, held))
    }
}

/// Whether a follower is in replicate mode, is at most one message behind, responded within
/// `timeout`, and isn't bypassed.
fn belongs_in_chain(cx: &Context, progress: &Progress, timeout: Duration) -> bool {
    progress.is_replicating()
        && progress.matched() > 0
        && cx.log.last_index() - progress.matched() <= APPEND_ENTRIES_MAX as u64
        && cx.now.saturating_sub(progress.heard()) < timeout
        && !progress.is_bypassed(cx.now)
}
