//! Appends, truncates, commits and applies entries. Implements the switches `apply-delay` and
//! `promote-by`.
//!
//! With `apply-delay`, a follower applies an entry only that long after the leader wrote it (MySQL
//! `SOURCE_DELAY`, PostgreSQL `recovery_min_apply_delay`). For example, with a 10 s delay, an entry
//! that is already 3 s old when we commit it waits another 7 s.
//!
//! Computing the age means comparing two nodes' wall clocks, so we cap the wait at the delay.
//! Snapshots are installed without delay.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Entry, WalRecord};
use crate::settings::PromoteBy;
use crate::single_leader::action::{Action, Event};
use crate::single_leader::context::Context;
use crate::state::{Answer, ApplyContext, Change, Command, Query, State};
use crate::types::{EntryId, LeaderId, Now};

/// The committed entries that wait to be applied, oldest first.
#[derive(Debug, Default)]
pub(crate) struct DelayedApply(VecDeque<DelayedEntry>);

#[derive(Debug)]
struct DelayedEntry {
    index: u64,
    /// When to apply the entry.
    due: Now,
}

impl DelayedApply {
    pub(crate) fn next_timer(&self) -> Option<Now> {
        self.0.front().map(|entry| entry.due)
    }

    /// Entries are applied in order, so an entry is never due before the previous one.
    fn push(&mut self, index: u64, due: Now) {
        let previous = self.0.back().map_or(Now::ZERO, |entry| entry.due);
        self.0.push_back(DelayedEntry { index, due: due.max(previous) });
    }

    /// Removes the entries that are due, and returns the last one's index.
    fn take_due(&mut self, now: Now) -> Option<u64> {
        let count = self.0.partition_point(|entry| entry.due <= now);
        self.0.drain(..count).next_back().map(|entry| entry.index)
    }
}

/// The result of [`Context::apply_next`].
pub(crate) struct AppliedEntry {
    pub(crate) id: EntryId,
    /// The lock's name, if the entry is a lock command.
    pub(crate) lock: Option<Arc<str>>,
    pub(crate) answer: Answer,
}

impl Context {
    pub(crate) fn append(&mut self, entry: Entry) {
        self.log.push(entry.clone());
        self.configure_by(&entry);
        self.barrier.write(WalRecord::Entry(entry));
        self.counters.appended += 1;
    }

    /// Removes the entries after `index` because they conflict with a leader's log, and rolls back
    /// any that were applied.
    pub(crate) fn truncate_after(&mut self, index: u64, leader_id: LeaderId) {
        self.check_truncation(index);
        self.drop_snapshots_after(index);
        self.delayed.0.retain(|entry| entry.index <= index);
        self.chain.truncate_after(index);

        let removed_configuration = self.archive_after(index, leader_id);
        if removed_configuration {
            self.reload_configuration();
        }
        self.barrier.write(WalRecord::Truncate(index));

        self.durable = self.durable.min(index);
        self.committed = self.committed.min(index);
        if self.state.applied() > index {
            let state = self.state_at(index);
            let old = std::mem::replace(&mut self.state, state);
            self.free(old);
        }
    }

    /// Moves the entries after an index from the log to the archive. Returns whether one of them
    /// was a configuration.
    pub(super) fn archive_after(&mut self, index: u64, leader_id: LeaderId) -> bool {
        let entries = self.log.truncate_after(index);
        let Some(after) = entries.first().map(|first| first.id.index - 1) else { return false };
        let has_configuration = entries.iter().any(|entry| entry.change.is_configuration());

        let committed = self.committed;
        let count = entries.len() as u64;
        self.counters.truncated += count;
        self.report(Event::Truncated {
            after,
            entries: count,
            committed: committed.saturating_sub(after),
        });
        self.actions.push(Action::Archive { entries, committed, leader_id });
        has_configuration
    }

    /// Rebuilds the state as of `index`, from the base snapshot and the log.
    fn state_at(&mut self, index: u64) -> State {
        let mut state = self.snapshots.base.state.clone();
        let context = &mut ApplyContext { now: self.wall.0, rng: &mut self.statement_rng };
        for entry in self.log.after(0).take_while(|entry| entry.id.index <= index) {
            state.apply_in(entry.id.index, entry.change.decode(), context);
        }
        state
    }

    pub(crate) fn raise_commit_index(&mut self, index: u64) {
        self.counters.committed += index.saturating_sub(self.committed);
        self.committed = self.committed.max(index);
    }

    /// Commits the entries up to `index`, and applies them now or after `apply-delay`.
    pub(crate) fn commit_as_follower(&mut self, index: u64) {
        let before = self.committed;
        if index <= before {
            return;
        }
        self.raise_commit_index(index);

        let delay = self.settings.apply_delay;
        if delay.is_zero() {
            return self.apply_upto(index);
        }
        for entry in self.log.after(before).take_while(|entry| entry.id.index <= index) {
            let age = self.wall.since(entry.written);
            self.delayed.push(entry.id.index, self.now + delay.saturating_sub(age));
        }
        self.apply_due();
    }

    pub(crate) fn apply_due(&mut self) {
        if let Some(index) = self.delayed.take_due(self.now) {
            self.apply_upto(index);
        }
    }

    fn apply_upto(&mut self, index: u64) {
        while self.state.applied() < index {
            self.apply_next();
        }
    }

    /// Applies one committed entry.
    pub(crate) fn apply_next(&mut self) -> AppliedEntry {
        let index = self.state.applied() + 1;
        let Some(entry) = self.log.get(index) else {
            self.stop_for_missing_entry(index, "it is committed");
        };

        let id = entry.id;
        let change = entry.change.decode();
        let lock = match &change.command {
            Command::Lock(command) => Some(Arc::clone(command.name())),
            _ => None,
        };

        let context = &mut ApplyContext { now: self.wall.0, rng: &mut self.statement_rng };
        let answer = self.state.apply_in(index, change, context);
        self.counters.applied += 1;
        AppliedEntry { id, lock, answer: self.early_answers.remove(&id).unwrap_or(answer) }
    }

    /// Prepares a new leader's log. With `promote-by=applied`, we drop all unapplied entries, even
    /// acknowledged ones, like a MySQL failover that discards the relay log.
    pub(crate) fn prepare_log_for_leading(&mut self, leader_id: LeaderId) {
        match self.settings.promote_by {
            PromoteBy::Received => self.apply_upto(self.committed),
            PromoteBy::Applied if self.state.applied() < self.log.last_index() => {
                self.truncate_after(self.state.applied(), leader_id);
            }
            PromoteBy::Applied => {}
        }
        self.delayed.0.clear();
    }

    /// For the bug `compare-before-replication`.
    pub(crate) fn answer_early(&mut self, id: EntryId, change: &Change) {
        if let Command::CompareAndSet { key, expect, .. } = &change.command
            && let Some(Answer::Value(observed)) = self.state.read(&Query::Get { key: key.clone() })
        {
            self.early_answers
                .insert(id, Answer::Compared { swapped: observed == *expect, observed });
        }
    }

    /// For the bug `apply-twice`.
    pub(crate) fn apply_log_uncounted(&mut self) {
        let context = &mut ApplyContext { now: self.wall.0, rng: &mut self.statement_rng };
        for entry in self.log.after(self.state.applied()) {
            self.state.apply_uncounted(entry.change.decode(), context);
        }
    }

    /// For the bug `snapshot-without-last-entry`.
    pub(super) fn state_without_last_entry(&mut self) -> State {
        let applied = self.state.applied();
        let mut state = self.state_at(applied - 1);
        let context = &mut ApplyContext { now: self.wall.0, rng: &mut self.statement_rng };
        state.apply_in(applied, Command::Noop.into(), context);
        state
    }
}
