//! The leader's side of `topology=chain`: cascading replication, as in MySQL and PostgreSQL.
//!
//! The leader sends entries to one follower, which relays them to the next. Heartbeats and
//! responses still travel directly, so commits, leases and the in-sync set work as in a star.
//!
//! The chain follows the node numbers, starting after the leader. It leaves out followers that are
//! silent, far behind, or not replicating; the leader serves those itself. A follower that gets no
//! entries from its parent is also served by the leader for a while. Parents never retransmit.

use super::Leader;
use crate::settings::{CHAIN_TIMEOUT_HEARTBEATS, Topology};
use crate::single_leader::context::Context;
use crate::single_leader::follower::chain_order;
use crate::single_leader::message::{APPEND_ENTRIES_MAX, Message};

/// After this many heartbeats, a bypassed follower is put into the chain again.
const RETRY_HEARTBEATS: u32 = 20;

impl Leader {
    /// Assigns each follower its parent, at most once per heartbeat interval.
    pub(super) fn arrange_chain(&mut self, cx: &mut Context) {
        if cx.settings.topology == Topology::Star || cx.now < self.arrange_chain_at {
            return;
        }
        let (now, heartbeat, last) = (cx.now, cx.settings.heartbeat, cx.log.last_index());
        let timeout = CHAIN_TIMEOUT_HEARTBEATS * heartbeat;
        self.arrange_chain_at = now + heartbeat;
        let mut order = cx.membership.peers().to_vec();
        order.sort_unstable_by_key(|node| chain_order(cx.me, *node));
        let (mut parent, mut has_gap) = (None, false);
        for node in &order {
            let progress = self.progress(*node);
            let stalled = progress.track_stall(last, now);
            if progress.parent().is_some() && stalled.is_some_and(|time| time >= timeout) {
                // Only the first stalled follower is bypassed: those after it had nothing to get.
                if has_gap {
                    progress.reset_stall();
                } else {
                    progress.bypass_until(now + RETRY_HEARTBEATS * heartbeat);
                }
            }
            let is_in_chain = progress.is_replicating()
                && progress.matched() > 0
                && last - progress.matched() <= APPEND_ENTRIES_MAX as u64
                && now.saturating_sub(progress.heard()) < timeout
                && !progress.is_bypassed(now);
            progress.set_parent(if is_in_chain { parent.replace(*node) } else { None });
            has_gap |= !is_in_chain;
        }
        for node in order {
            let upstream = self.progress(node).parent().unwrap_or(cx.me);
            let child = self.followers().find(|(_, one)| one.parent() == Some(node));
            let downstream =
                child.and_then(|(child, one)| Some((child, cx.log.id_at(one.matched())?)));
            cx.send(node, Message::ChainPosition { leader_id: self.id, upstream, downstream });
        }
    }
}
