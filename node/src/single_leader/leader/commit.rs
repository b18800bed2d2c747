//! Decides when a write is committed, and when it is acknowledged. Implements the switches
//! `replication`, `level` and `wait-point`.
//!
//! For example, with `replication=quorum`, suppose the leader has synced entry 9, and its two
//! followers have confirmed 7 and 4. A majority then has entry 7, so we commit and acknowledge up
//! to there.
//!
//! Reads see committed entries, while writers get their response once their entry is acknowledged.
//! The two indices differ with `wait-point=after-commit`, where a write is visible before followers
//! confirm it, and with `level=applied`, because followers only apply what is already committed.
//!
//! **Semi-sync.** If no confirmation arrives within `fallback`, the leader acknowledges writes once
//! they are on its own disk. It goes back to waiting when enough followers have caught up with
//! everything that it acknowledged (MySQL manual, "Semisynchronous Replication").
//!
//! **In-sync replicas.** A follower is in sync if it has everything that the leader had at some
//! point in the last `replica-lag` (Kafka's `replica.lag.time.max.ms`). Kafka stores the set in its
//! controller. Here only the leader knows it, and elections use a larger quorum instead.

use super::writes::AppliedWrite;
use super::{Leader, nth_highest};
use crate::request::{Acknowledgement, Outcome, Source};
use crate::settings::{Bug, Fallback, Level, Replication, Settings, Standbys, WaitPoint};
use crate::single_leader::action::Event;
use crate::single_leader::context::Context;
use crate::single_leader::log::AppliedEntry;
use crate::types::{NodeId, Now};

impl Leader {
    /// Must be called whenever the leader's disk or a follower confirms something.
    pub(crate) fn on_progress(&mut self, cx: &mut Context) {
        self.admit_disks(cx);
        self.promote_learner(cx);

        if self.degraded && self.semi_sync_index(cx, cx.settings.level) >= self.acknowledged {
            self.degraded = false;
            self.waiting_since = None;
            cx.report(Event::NoLongerDegraded);
        }
        self.advance(cx);
    }

    /// Raises the acknowledged index and the commit index as far as the confirmations allow.
    fn advance(&mut self, cx: &mut Context) {
        let level = cx.settings.level;
        let confirmed = self.confirmed_index(cx, level);
        let committed = match cx.settings.wait_point {
            WaitPoint::AfterCommit => cx.durable,
            WaitPoint::AfterSync if level == Level::Applied => {
                self.confirmed_index(cx, Level::Durable)
            }
            WaitPoint::AfterSync => confirmed,
        };

        if self.may_commit(cx, confirmed) && confirmed > self.acknowledged {
            self.acknowledged = confirmed;
            self.waiting_since = None;
        }
        if self.may_commit(cx, committed) {
            self.commit(cx, committed);
        }
        self.answer_acknowledged_writes(cx);
    }

    /// Whether confirmations are enough to commit the entry at `index`. They aren't for an entry
    /// from an earlier epoch, which a later leader can replace even if a majority holds it (Raft
    /// paper, section 5.4.2 and figure 8).
    fn may_commit(&self, cx: &Context, index: u64) -> bool {
        !commits_own_epoch(cx) || self.has_created(cx, index)
    }

    fn answer_acknowledged_writes(&mut self, cx: &mut Context) {
        while let Some(write) = self.writes.pop_acknowledged(self.acknowledged) {
            let AppliedWrite { id, caller, answer } = write;
            let source = Source {
                // The log may have compacted the entry by now.
                gtid: Some(id),
                acknowledgement: Some(acknowledgement(&cx.settings, self.degraded)),
                ..self.source(cx, id.index)
            };
            cx.reply(caller, Outcome::Done { answer, source });
        }
    }

    pub(super) fn has_created(&self, cx: &Context, index: u64) -> bool {
        cx.log.id_at(index).is_some_and(|id| id.leader_id == self.id)
    }

    /// Commits up to `index`. A leader applies entries immediately, regardless of `apply-delay`.
    fn commit(&mut self, cx: &mut Context, index: u64) {
        cx.raise_commit_index(index);
        while cx.state.applied() < cx.committed {
            let AppliedEntry { id, lock, mut answer } = cx.apply_next();
            if let Some(name) = lock {
                self.locks.update(&name, cx.state.lock(&name), cx.now);
                self.locks.add_time_left(&name, &mut answer, cx.now);
            }
            self.writes.on_applied(id, answer);
        }
    }

    /// The highest index confirmed by all the nodes that the `replication` setting requires.
    fn confirmed_index(&self, cx: &Context, level: Level) -> u64 {
        let own = cx.durable;
        let followers = self.followers();
        match cx.settings.replication {
            _ if cx.has_bug(Bug::AcknowledgeBeforeReplication) => own,
            // The majority need not include the leader's own disk.
            Replication::Quorum => {
                self.majority_value(cx, own, |progress| progress.confirmed(level))
            }
            Replication::Async => own,
            Replication::SemiSync if self.degraded => own,
            Replication::SemiSync => own.min(self.semi_sync_index(cx, level)),
            Replication::Sync => followers
                .filter(|(node, progress)| progress.is_voter() && is_standby(&cx.settings, *node))
                .map(|(_, progress)| progress.confirmed(level))
                .fold(own, u64::min),
            Replication::Isr if self.has_too_few_in_sync(cx) => 0,
            Replication::Isr => followers
                .filter(|(_, progress)| progress.is_in_sync())
                .map(|(_, progress)| progress.confirmed(level))
                .fold(own, u64::min),
        }
    }

    /// The last index that `replicas` followers have confirmed.
    fn semi_sync_index(&self, cx: &Context, level: Level) -> u64 {
        let confirmed = self.followers.values().map(|progress| progress.confirmed(level));
        nth_highest(cx.settings.replicas.into(), confirmed)
    }

    pub(crate) fn is_degraded(&self) -> bool {
        self.degraded
    }

    pub(super) fn fallback_at(&self, cx: &Context) -> Option<Now> {
        match (cx.settings.replication, cx.settings.fallback) {
            (Replication::SemiSync, Fallback::After(timeout)) if !self.degraded => {
                self.waiting_since.map(|since| since + timeout)
            }
            _ => None,
        }
    }

    pub(super) fn check_fallback(&mut self, cx: &mut Context) {
        if self.fallback_at(cx).is_some_and(|at| at <= cx.now) {
            self.degraded = true;
            cx.counters.fallbacks += 1;
            cx.report(Event::Degraded);
            // Don't call `on_progress` here: we must acknowledge the waiting writes before
            // comparing the followers with the acknowledged index.
            self.advance(cx);
        }
    }

    pub(super) fn has_too_few_in_sync(&self, cx: &Context) -> bool {
        let size = || 1 + self.followers.values().filter(|progress| progress.is_in_sync()).count();
        cx.settings.has_in_sync_set() && size() < cx.settings.min_in_sync.into()
    }

    pub(super) fn maybe_join_in_sync_set(&mut self, cx: &mut Context, node: NodeId) {
        if !cx.settings.has_in_sync_set() {
            return;
        }

        // A follower applies only committed entries, and nothing commits while the set is too
        // small. So a follower must be able to rejoin before it has applied its entries.
        let level = match cx.settings.level {
            Level::Applied => Level::Durable,
            level => level,
        };
        let progress = self.progress(node);
        progress.track_lag(level, cx.log.last_index(), cx.now);

        let keeps_up = progress.counts() && progress.lag(cx.now) <= cx.settings.replica_lag;
        if !progress.is_in_sync() && keeps_up && progress.confirmed(level) >= cx.committed {
            progress.join_in_sync_set();
            cx.report(Event::InSync(node));
        }
    }

    pub(super) fn shrink_in_sync_set(&mut self, cx: &mut Context) {
        if !cx.settings.has_in_sync_set() {
            return;
        }

        let mut has_shrunk = false;
        for (node, progress) in &mut self.followers {
            if progress.is_in_sync() && progress.lag(cx.now) > cx.settings.replica_lag {
                progress.leave_in_sync_set();
                cx.report(Event::FellBehind(*node));
                has_shrunk = true;
            }
        }
        if has_shrunk {
            self.on_progress(cx);
        }
    }
}

pub(super) fn commits_own_epoch(cx: &Context) -> bool {
    cx.settings.commit_own_epoch && !cx.has_bug(Bug::CommitOlderEpoch)
}

fn is_standby(settings: &Settings, node: NodeId) -> bool {
    match &settings.standbys {
        Standbys::All => true,
        Standbys::Named(named) => named.contains(&node.0),
    }
}

pub(crate) fn acknowledgement(settings: &Settings, degraded: bool) -> Acknowledgement {
    match settings.replication {
        Replication::Quorum => Acknowledgement::Quorum,
        Replication::Async => Acknowledgement::Async,
        Replication::SemiSync if degraded => Acknowledgement::AsyncFallback,
        Replication::SemiSync => Acknowledgement::SemiSync,
        Replication::Sync => Acknowledgement::Sync,
        Replication::Isr => Acknowledgement::Isr,
    }
}
