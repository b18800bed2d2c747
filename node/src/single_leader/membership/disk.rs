//! When a node with an empty disk may vote: at the bootstrap, and after it has lost its disk.
//!
//! A node that has lost its disk has forgotten its confirmations and votes. If it counted at once,
//! it could elect a node that lacks acknowledged writes, or support a deposed leader.
//!
//! # Admission
//!
//! Every disk has a random [`Incarnation`]. A leader that sees a new one stops counting the node
//! and appends a no-op entry, the *marker*. It admits the disk when the marker is on that disk and
//! on a majority of the others. Every later leader then has the marker, so it was not elected with
//! a vote of the old disk; and all that the old disk confirmed precedes the marker, so the new disk
//! has it again. Merely asking the others for their state would not be safe (Michael et al.,
//! "Recovering shared objects without stable storage", DISC 2017).
//!
//! # Bootstrap
//!
//! An empty node cannot tell a new cluster from a lost disk. So it votes only when every other
//! initial member has confirmed that it was empty too, at a time after this disk was created. The
//! first start therefore needs all nodes.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt;

use crate::single_leader::Core;
use crate::single_leader::action::Event;
use crate::single_leader::barrier::AfterSync;
use crate::single_leader::disk_identity::{DiskIdentity, Incarnation, VoterStatus};
use crate::single_leader::log::{SharedBytes, WalRecord};
use crate::single_leader::message::Message;
use crate::types::{LeaderId, NodeId};

#[derive(Debug, Default)]
pub(crate) struct DiskStatus {
    /// As last written.
    identity: DiskIdentity,
    /// Becomes true only when the identity that votes is on disk.
    votes: bool,
    /// `Some` while the node is empty and has met no leader.
    bootstrap: Option<Bootstrap>,
}

#[derive(Debug, Default)]
struct Bootstrap {
    heard: BTreeMap<NodeId, Incarnation>,
    /// The nodes that had heard of this disk while they were empty.
    heard_by: BTreeSet<NodeId>,
}

impl DiskStatus {
    pub(crate) fn votes(&self) -> bool {
        self.votes
    }

    pub(crate) fn record(&self) -> WalRecord {
        WalRecord::Disk(self.identity.clone())
    }

    pub(crate) fn end_bootstrap(&mut self) {
        self.bootstrap = None;
    }

    /// Adds the incarnation to a response for the leader, unless the disk is a bootstrapped one.
    pub(crate) fn tag(&self, message: Message) -> Message {
        let is_first_disk =
            self.votes && matches!(self.identity.status, VoterStatus::Bootstrapped(_));
        match self.identity.incarnation {
            Some(incarnation) if !is_first_disk && message.responds_to().is_some() => {
                Message::WithIncarnation {
                    incarnation,
                    votes: self.votes,
                    response: SharedBytes::from_message(&message),
                }
            }
            _ => message,
        }
    }
}

impl Core {
    /// Adopts the identity that the node has found at its start. A new disk gets an incarnation.
    pub(crate) fn load_disk_identity(&mut self, identity: DiskIdentity, may_bootstrap: bool) {
        let cx = &mut self.cx;
        let votes = identity.votes();
        let bootstrap = if may_bootstrap && !votes { Some(Bootstrap::default()) } else { None };
        cx.disk = DiskStatus { identity, votes, bootstrap };

        if cx.disk.identity.incarnation.is_none() {
            cx.disk.identity.incarnation = Some(cx.rng.random_range(1..u64::MAX));
            cx.barrier.write(cx.disk.record());
        }
        if !votes {
            self.timer.deadline = cx.now;
        }
    }

    /// The election timer of a node that may not campaign.
    pub(crate) fn tick_non_voter(&mut self) {
        if self.cx.disk.bootstrap.is_none() {
            return self.become_idle("suspects its leader");
        }

        self.timer.deadline = self.cx.now + self.cx.settings.heartbeat;
        self.try_bootstrap();
        for peer in self.cx.membership.peers().to_vec() {
            self.send_bootstrap(peer, true);
        }
    }

    fn send_bootstrap(&mut self, to: NodeId, asks: bool) {
        let DiskStatus { identity, bootstrap, .. } = &self.cx.disk;
        let heard = match (&identity.status, bootstrap) {
            (VoterStatus::Bootstrapped(heard), _) => heard.clone(),
            (_, Some(bootstrap)) => bootstrap.heard.clone().into_iter().collect(),
            (_, None) => return,
        };
        if let Some(incarnation) = identity.incarnation {
            self.cx.send_after_sync(to, Message::Bootstrap { incarnation, heard, asks });
        }
    }

    pub(crate) fn on_bootstrap(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        heard: &[(NodeId, Incarnation)],
        asks: bool,
    ) {
        let DiskStatus { identity, bootstrap, .. } = &mut self.cx.disk;
        if let Some(bootstrap) = bootstrap {
            bootstrap.heard.insert(from, incarnation);
            if identity.incarnation.is_some_and(|own| heard.contains(&(self.cx.me, own))) {
                bootstrap.heard_by.insert(from);
            }
            self.try_bootstrap();
        }

        if asks {
            self.send_bootstrap(from, false);
        }
    }

    /// Becomes a voter if all other initial members have heard of this disk while they were empty.
    fn try_bootstrap(&mut self) {
        if let Some(Bootstrap { heard, heard_by }) = &self.cx.disk.bootstrap
            && heard_by.len() == self.cx.membership.peers().len()
        {
            self.become_voter(VoterStatus::Bootstrapped(heard.clone().into_iter().collect()));
        }
    }

    pub(crate) fn on_admitted(
        &mut self,
        from: NodeId,
        leader_id: LeaderId,
        incarnation: Incarnation,
    ) {
        let is_own_disk = self.cx.disk.identity.incarnation == Some(incarnation);
        if is_own_disk && self.follows(from) && self.cx.hard.leader_id() == leader_id {
            self.become_voter(VoterStatus::Admitted);
        }
    }

    fn become_voter(&mut self, status: VoterStatus) {
        if !self.cx.disk.identity.votes() {
            self.cx.disk.identity.status = status;
            self.cx.barrier.write(self.cx.disk.record());
            self.after_sync(AfterSync::BecomeVoter);
        }
    }

    pub(crate) fn on_voter_status_durable(&mut self) {
        self.cx.disk.votes = true;
        self.cx.disk.end_bootstrap();
        self.reset_timer();
        self.cx.report(Event::MayVote);
    }
}
