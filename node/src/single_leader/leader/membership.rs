//! The leader's side of membership: configuration changes, and admitting new disks.
//!
//! For example, to add n4, we first append a configuration with n4 as a learner. Once n4 has caught
//! up and its disk is admitted, we append a second configuration that makes it a voter.
//!
//! `membership/mod.rs` and `membership/disk.rs` explain the rules and why they are safe.

use super::progress::{Disk, DiskChange};
use super::{Leader, Progress};
use crate::request::{ConfigurationChange, Failure, FailureKind};
use crate::settings::Bug;
use crate::single_leader::action::Event;
use crate::single_leader::context::Context;
use crate::single_leader::message::Message;
use crate::single_leader::routing::Caller;
use crate::state::{Command, Configuration, MEMBERS_MAX, Member};
use crate::types::{NodeId, Now};

/// A learner becomes a voter once it is at most this many entries behind. That is tens of
/// milliseconds' worth of writes, which the new majority may have to wait for.
const LEARNER_LAG_MAX: u64 = 1024;

impl Leader {
    pub(super) fn change_members(
        &mut self,
        cx: &mut Context,
        caller: Caller,
        change: ConfigurationChange,
    ) {
        match self.next_configuration(cx, change) {
            Ok(next) => {
                let id = self.append(cx, &Command::Configuration(next).into());
                self.writes.push(id, caller);
            }
            Err(failure) => cx.fail(caller, failure),
        }
    }

    /// Returns the configuration after a change, or the reason why the change isn't possible now.
    fn next_configuration(
        &self,
        cx: &Context,
        change: ConfigurationChange,
    ) -> Result<Configuration, Failure> {
        let next = changed_configuration(cx, change)?;
        let removed = match change {
            ConfigurationChange::Add { .. } => None,
            ConfigurationChange::Remove { node } => Some(node),
        };

        // While a learner catches up, the only possible change is its removal.
        let learner = cx.membership.configuration().learner();
        if let Some(learner) = learner
            && removed != Some(learner)
        {
            return Err(busy(format!("{learner} is being added and has not caught up")));
        }

        // With the seeded bug, we skip the remaining checks.
        if cx.has_bug(Bug::ChangeTwiceAtOnce) {
            return Ok(next);
        }
        if !self.may_change_members(cx) {
            return Err(busy(format!(
                "no majority is known to have the last change of members, entry {}, and an entry \
                 of this leader",
                cx.membership.id().index
            )));
        }

        // If there is a learner, that is the node being removed, so the majority doesn't change.
        if let Some(voter) = removed
            && learner.is_none()
        {
            self.check_remaining_majority(cx, &next, voter)?;
        }
        Ok(next)
    }

    /// Refuses to remove a voter unless a majority of the remaining voters is responding.
    fn check_remaining_majority(
        &self,
        cx: &Context,
        next: &Configuration,
        removed: NodeId,
    ) -> Result<(), Failure> {
        let heard = self.responsive_voters(cx, next);
        let needed = next.voters().count() / 2 + 1;
        if heard < needed {
            return Err(refused(format!(
                "without {removed} the majority is {needed} nodes, but only {heard} of the \
                 remaining nodes respond; help: bring one back first"
            )));
        }
        Ok(())
    }

    /// Whether a majority has both the current configuration and one of this leader's entries on
    /// disk.
    fn may_change_members(&self, cx: &Context) -> bool {
        let index = self.majority_value(cx, cx.durable, Progress::matched);
        let has_own_entry = self.has_created(cx, index) || cx.has_bug(Bug::ChangeBeforeOwnCommit);
        index >= cx.membership.id().index && has_own_entry
    }

    /// Counts the responsive voters in `next`. A node that never responded to this leader doesn't
    /// count: it may have lost its disk, and then no majority would be left to undo the change.
    fn responsive_voters(&self, cx: &Context, next: &Configuration) -> usize {
        let since = cx.now.saturating_sub(cx.settings.election_timeout_max());
        next.voters().filter(|node| self.is_responsive(*node, since)).count()
    }

    /// Whether `node` is this leader, or a follower whose confirmations count and that has
    /// responded since `since`.
    fn is_responsive(&self, node: NodeId, since: Now) -> bool {
        match self.followers.get(&node) {
            Some(progress) => {
                progress.counts() && progress.disk().is_some() && progress.heard() >= since
            }
            None => node == self.id.node,
        }
    }

    /// Makes `followers` match a configuration that was just appended.
    pub(super) fn track_members(&mut self, cx: &Context) {
        self.followers.retain(|node, _| cx.membership.contains(*node));
        for node in cx.membership.peers() {
            let voter = cx.membership.is_voter(*node);
            let new = || Progress::probing(cx.log.last_index() + 1, cx.now, voter);
            self.followers.entry(*node).or_insert_with(new).on_configured(voter);
        }
    }

    /// Makes the learner a voter, if it has caught up and its disk is admitted.
    pub(super) fn promote_learner(&mut self, cx: &mut Context) {
        let Some(node) = cx.membership.configuration().learner() else { return };
        let Some(progress) = self.followers.get(&node) else { return };
        let is_ready = cx.log.last_index().saturating_sub(progress.matched()) <= LEARNER_LAG_MAX
            && progress.matched() >= cx.membership.id().index
            && progress.marker().is_none()
            && progress.disk().is_some_and(|disk| disk.votes);

        if is_ready
            && self.may_change_members(cx)
            && let Some(member) = cx.membership.configuration().member(node)
        {
            let next = cx.membership.configuration().with(node, Member { voter: true, ..member });
            self.append(cx, &Command::Configuration(next).into());
            cx.report(Event::LearnerPromoted(node));
        }
    }

    /// Whether this leader has removed itself, and that entry is committed and acknowledged.
    pub(crate) fn is_removed(&self, cx: &Context) -> bool {
        let removal = cx.membership.id().index;
        !cx.membership.is_voter(cx.me) && cx.committed.min(self.acknowledged) >= removal
    }

    /// The voter with the longest log.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        let voters = self.followers().filter(|(_, progress)| progress.counts());
        voters.max_by_key(|(_, progress)| progress.matched()).map(|(node, _)| node)
    }

    pub(super) fn on_disk_seen(&mut self, cx: &mut Context, from: NodeId, disk: Disk) {
        match self.progress(from).on_disk_seen(disk, cx.log.last_index() + 1, cx.now) {
            DiskChange::None => {}
            DiskChange::UnawareOfAdmission => self.send_admission(cx, from),
            DiskChange::New => {
                self.append(cx, &Command::Noop.into());
                cx.report(Event::NewDisk(from));
            }
        }
    }

    /// Admits each new disk once its marker entry is on that disk, and on a majority not counting
    /// it.
    pub(super) fn admit_disks(&mut self, cx: &mut Context) {
        if self.followers.values().all(|progress| progress.marker().is_none()) {
            return;
        }

        let replicated = if cx.settings.majority {
            self.majority_value(cx, cx.durable, Progress::matched)
        } else {
            cx.durable
        };

        for node in cx.membership.peers().to_vec() {
            let progress = self.progress(node);
            if let Some(marker) = progress.marker()
                && replicated >= marker
                && progress.matched() >= marker
            {
                progress.admit_disk();
                cx.report(Event::DiskAdmitted(node));
                self.send_admission(cx, node);
                self.maybe_join_in_sync_set(cx, node);
            }
        }
    }

    fn send_admission(&mut self, cx: &mut Context, to: NodeId) {
        if let Some(incarnation) = self.progress(to).disk().and_then(|disk| disk.incarnation) {
            cx.send(to, Message::Admitted { leader_id: self.id, incarnation });
        }
    }
}

/// Applies a change to the current configuration. Fails if the change is invalid, so that retrying
/// won't help.
fn changed_configuration(
    cx: &Context,
    change: ConfigurationChange,
) -> Result<Configuration, Failure> {
    let current = cx.membership.configuration();
    let next = match change {
        ConfigurationChange::Add { node, .. } if cx.membership.contains(node) => {
            return Err(refused(format!("{node} is already a member")));
        }
        ConfigurationChange::Add { node, address } => {
            current.with(node, Member { voter: false, address: Some(address) })
        }
        ConfigurationChange::Remove { node } if !cx.membership.contains(node) => {
            return Err(refused(format!("{node} is not a member")));
        }
        ConfigurationChange::Remove { node } => current.without(node),
    };
    if next.members().count() > MEMBERS_MAX {
        return Err(refused(format!("expected at most {MEMBERS_MAX} members")));
    }

    // We count an added node as a voter, since it will become one.
    let voters: Vec<u16> = match change {
        ConfigurationChange::Add { .. } => next.members().map(|(node, _)| node.0).collect(),
        ConfigurationChange::Remove { .. } => next.voters().map(|node| node.0).collect(),
    };
    let allowed = cx.settings.check_change(cx.membership.voters(), &voters);
    allowed.map_err(|error| refused(error.with_help()))?;
    Ok(next)
}

fn refused(why: String) -> Failure {
    Failure::definite(FailureKind::ConfigurationRefused, why)
}

/// The error for a change that must wait for an earlier one.
fn busy(why: String) -> Failure {
    Failure::definite(FailureKind::ChangeInProgress, format!("{why}; help: ask again later"))
}
