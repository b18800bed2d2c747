//! Decides when a node with an empty disk may vote, both in a new cluster and after losing its
//! disk.
//!
//! A node that lost its disk has forgotten its confirmations and votes. For example, suppose n1 and
//! n3 hold a write that n2 lacks, and n3 loses its disk. If n3 could vote right away, it could
//! elect n2, and the write would be lost. It could also support a deposed leader.
//!
//! # Admission
//!
//! Every disk has a random [`Incarnation`]. When a leader sees a new one, it stops counting that
//! node and appends a no-op entry, the *marker*. It admits the disk once the marker is on that disk
//! and on a majority of the others. Every later leader then has the marker, so it wasn't elected
//! with a vote from the old disk. And everything that the old disk confirmed precedes the marker,
//! so the new disk has it again. Merely asking the others for their state would not be safe
//! (Michael et al., "Recovering shared objects without stable storage", DISC 2017).
//!
//! # Bootstrap
//!
//! An empty node can't tell a new cluster from a lost disk. So it votes only once every other
//! initial member has confirmed that it was empty too, at some time after this disk was created.
//! That is why a cluster's first start needs all nodes.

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
    /// The identity that we last wrote to the log.
    identity: DiskIdentity,
    /// Whether this disk may vote. It becomes true only once the voting identity is durable.
    votes: bool,
    /// The bootstrap state, while the node is empty and hasn't met a leader.
    bootstrap: Option<Bootstrap>,
}

#[derive(Debug, Default)]
struct Bootstrap {
    heard: BTreeMap<NodeId, Incarnation>,
    /// The nodes that learned about this disk while they were still empty.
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

    /// Adds our incarnation to a response for the leader, unless this disk took part in the
    /// bootstrap.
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
    /// Adopts the identity found at startup. A new disk gets a random incarnation.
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

    /// Handles an election timeout on a node that may not campaign.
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

    /// Becomes a voter if all other initial members learned about this disk while they were empty.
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
