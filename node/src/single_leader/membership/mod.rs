//! Cluster membership, changed one node at a time through log entries (Raft thesis, chapter 4).
//!
//! A configuration takes effect as soon as its entry is in a node's log, and is undone if the entry
//! is truncated. Consecutive configurations differ by one voter, so their majorities intersect. For
//! example, when we add n4 to {n1, n2, n3}, any two old members overlap any three new ones.
//!
//! To keep configurations consecutive, a leader starts a change only when a majority has both the
//! current configuration and an entry from the leader's own epoch on disk (Ongaro, "Bug in
//! single-server membership changes", raft-dev, 10 July 2015). We refuse changes under settings
//! that let a minority acknowledge writes but still guarantee not to lose them
//! (`Settings::check_change`).
//!
//! A node joins as a learner, and a second entry makes it a voter once it has caught up. A leader
//! that removes itself keeps leading, without counting itself, until that entry is committed.

mod disk;

use std::sync::Arc;

pub(crate) use disk::DiskStatus;

use super::action::{Action, Event};
use super::context::Context;
use super::invariants::Invariants;
use super::log::Entry;
use super::message::Message;
use super::{Core, Role};
use crate::state::{Command, Configuration};
use crate::types::{EntryId, NodeId};

/// The configuration in effect.
#[derive(Debug)]
pub(crate) struct Membership {
    /// The configuration to use until the log has one. Empty for a node that is waiting to be
    /// added.
    initial: Arc<Configuration>,
    current: Arc<Configuration>,
    id: EntryId,
    peers: Vec<NodeId>,
    voters: usize,
    /// Whether a member told us that we were removed, and we haven't heard from a leader since.
    pub(crate) was_told_removed: bool,
}

impl Membership {
    pub(crate) fn initial(me: NodeId, peers: Option<Vec<NodeId>>) -> Self {
        let members = peers.map(|peers| Configuration::initial(peers.into_iter().chain([me])));
        Membership {
            initial: Arc::new(members.unwrap_or_default()),
            current: Arc::default(),
            id: EntryId::ORIGIN,
            peers: Vec::new(),
            voters: 0,
            was_told_removed: false,
        }
    }

    pub(crate) fn configuration(&self) -> &Arc<Configuration> {
        &self.current
    }

    /// The entry that holds the configuration, or the origin for the initial configuration.
    pub(crate) fn id(&self) -> EntryId {
        self.id
    }

    /// The other members, in ascending order.
    pub(crate) fn peers(&self) -> &[NodeId] {
        &self.peers
    }

    pub(crate) fn voters(&self) -> usize {
        self.voters
    }

    pub(crate) fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.current.member(node).is_some()
    }

    pub(crate) fn is_voter(&self, node: NodeId) -> bool {
        self.current.member(node).is_some_and(|member| member.voter)
    }
}

impl Context {
    pub(crate) fn is_voter(&self) -> bool {
        self.disk.votes() && self.membership.is_voter(self.me) && !self.membership.was_told_removed
    }

    /// Whether this node may run for leader. It still may if its removal isn't committed yet: it
    /// may be the only node with that entry, and then no other node can win (Raft thesis, section
    /// 4.2.2).
    pub(crate) fn may_campaign(&self) -> bool {
        let membership = &self.membership;
        let is_leaving = membership.id.index > self.committed && !membership.contains(self.me);
        self.is_voter() || (is_leaving && self.disk.votes() && !membership.was_told_removed)
    }

    pub(crate) fn is_removed(&self) -> bool {
        let membership = &self.membership;
        membership.was_told_removed || (membership.id.index > 0 && !membership.contains(self.me))
    }

    /// If a new entry holds a configuration, puts that into effect.
    pub(crate) fn configure_by(&mut self, entry: &Entry) {
        if entry.change.is_configuration()
            && let Command::Configuration(members) = entry.change.decode().command
        {
            self.configure(Arc::new(members), entry.id);
        }
    }

    /// Switches to the latest configuration in the log or, failing that, in the snapshot.
    pub(crate) fn reload_configuration(&mut self) {
        let last = self.log.after(0).filter(|entry| entry.change.is_configuration()).last();
        if let Some(entry) = last.cloned() {
            return self.configure_by(&entry);
        }

        let initial = || (0, Arc::clone(&self.membership.initial));
        let (index, members) = self.snapshots.base.state.configuration().unwrap_or_else(initial);
        self.configure(members, self.log.epochs().id_at(index).unwrap_or(EntryId::ORIGIN));
    }

    fn configure(&mut self, members: Arc<Configuration>, id: EntryId) {
        let nodes = members.members().map(|(node, _)| node);
        self.membership.peers = nodes.filter(|node| *node != self.me).collect();
        self.membership.voters = members.voters().count();
        self.membership.current = Arc::clone(&members);
        self.membership.id = id;

        self.invariants = Invariants::promised_by(&self.settings, self.membership.voters);
        self.actions.push(Action::Members(members));
    }

    /// Tells a non-member that it was removed, if our configuration is committed.
    pub(crate) fn notify_removed(&mut self, node: NodeId) {
        let index = self.membership.id.index;
        if (1..=self.committed).contains(&index) {
            self.send(node, Message::Removed { index });
        }
    }
}

impl Core {
    pub(crate) fn hand_over_if_removed(&mut self) {
        if let Role::Leader(leader) = &self.role
            && leader.is_removed(&self.cx)
        {
            let leader_id = leader.id;
            let successor = leader.successor();
            self.become_idle("has been removed");
            if let Some(successor) = successor {
                self.cx.send_for_election(successor, Message::TimeoutNow { leader_id });
            }
        }
    }

    /// Handles a notice that we were removed. The notice is a response to an election request, so
    /// we ignore it if we now hear from a leader.
    pub(crate) fn on_removed(&mut self, index: u64) {
        let own = &self.cx.membership;
        let knows_better =
            own.id.index > index || (own.id.index == index && own.is_voter(self.cx.me));
        if !knows_better && !own.was_told_removed && !self.hears_leader() {
            self.cx.membership.was_told_removed = true;
            self.become_idle("has been removed");
            self.cx.report(Event::Removed(index));
        }
    }
}
