//! A group's replicated shard state: the ranges that it owns, the range that it is moving away, and
//! its prepared transactions.
//!
//! We check every command against this state when applying it, and every read when serving it. So a
//! router with an outdated map can send a request to the wrong group, but can't get it executed
//! there. For example, if g1 has handed `k` over to g2, a put to `k` may still enter g1's log.
//! Applying it changes nothing, and responds that g2 is the owner.

mod command;
mod map;
mod moves;
#[cfg(test)]
mod tests;
mod transactions;
mod waiting;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(crate) use command::{Listing, Scope, ShardCommand, TransactionId, Writes};
pub use map::Partitioning;
pub(crate) use map::{GroupId, Placement, Range, ShardMap};
pub(crate) use moves::{Chunk, Move, MoveStage};
use moves::{EndedMove, Installation};
pub(crate) use transactions::Prepared;

use super::watch::Values;
use super::{Answer, Command, Query, Refusal, list_within_limits};

/// The response to a request that may succeed later, because its keys are locked or their range is
/// frozen.
const BUSY: Answer = Answer::Refused(Refusal::Busy);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shard {
    group: GroupId,
    partitioning: Partitioning,
    /// False with `ownership-check=router`.
    checks_ownership: bool,
    /// The shard map, which is only exact for this group's own ranges. For other ranges, it names
    /// the group that we handed the range to, or else the initial owner.
    map: ShardMap,
    moving: Option<Move>,
    /// A move that its target refused. We keep it until we have told the operator.
    cancelled: Option<Move>,
    /// For each source group, the last incoming move that ended.
    ended: BTreeMap<GroupId, EndedMove>,
    /// The keys that writers are waiting to lock, each with the log index where its writer was last
    /// refused.
    waiting: BTreeMap<Arc<str>, u64>,
    prepared: BTreeMap<TransactionId, Prepared>,
    /// The committed transactions that this group is the anchor for, each with the other groups'
    /// writes.
    decisions: BTreeMap<TransactionId, BTreeMap<GroupId, Writes>>,
}

impl Shard {
    pub(crate) fn new(
        group: GroupId,
        partitioning: Partitioning,
        map: ShardMap,
        checks_ownership: bool,
    ) -> Self {
        Shard {
            group,
            partitioning,
            checks_ownership,
            map,
            moving: None,
            cancelled: None,
            ended: BTreeMap::new(),
            waiting: BTreeMap::new(),
            prepared: BTreeMap::new(),
            decisions: BTreeMap::new(),
        }
    }

    pub(crate) fn map(&self) -> &ShardMap {
        &self.map
    }

    /// This group's ranges, including any frozen range.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range> {
        let own = self.map.placements().filter(|placement| placement.group == self.group);
        own.map(|placement| placement.range)
    }

    pub(crate) fn moving(&self) -> Option<&Move> {
        self.moving.as_ref()
    }

    pub(crate) fn prepared(&self) -> &BTreeMap<TransactionId, Prepared> {
        &self.prepared
    }

    pub(crate) fn decisions(&self) -> &BTreeMap<TransactionId, BTreeMap<GroupId, Writes>> {
        &self.decisions
    }

    /// Returns the refusal for the command at `index`, if this group must not execute it now.
    pub(super) fn refuse_command(&mut self, index: u64, command: &Command) -> Option<Answer> {
        let (refusal, written) = match command {
            Command::Transaction(transaction) => {
                let scope = transaction.scope();
                (self.refuse_scope(&scope), scope.writes)
            }
            command => {
                let key = command.key()?;
                (self.refuse_key(key, true), [Arc::clone(key)].into())
            }
        };

        match refusal {
            Some(_) => self.start_waiting(index, &written),
            None => self.stop_waiting(&written),
        }
        refusal
    }

    /// Handles the queries that we must refuse, or that ask about ownership. Returns `None` to read
    /// the values normally.
    pub(super) fn intercept_query(&self, query: &Query) -> Option<Answer> {
        match query {
            Query::Get { key } => self.refuse_key(key, false),
            Query::List { prefix } => {
                let refusal = self.refuse_range(&self.partitioning.positions_of_prefix(prefix));
                refusal.or_else(|| self.is_prefix_locked(prefix).then_some(BUSY))
            }
            Query::Owner { key } => Some(self.owner_of(&self.partitioning.position(key))),
            _ => None,
        }
    }

    /// Refuses unless this group serves every position in `range`.
    fn refuse_range(&self, range: &Range) -> Option<Answer> {
        for placement in self.map.placements() {
            if placement.group != self.group && placement.range.overlaps(range) {
                return Some(Answer::Owner(Box::new(placement)));
            }
        }
        self.is_frozen_in(range).then_some(BUSY)
    }

    /// Refuses unless this group can now read and write the keys that a scope names.
    fn refuse_scope(&self, scope: &Scope) -> Option<Answer> {
        let for_reads = scope.reads.iter().find_map(|key| self.refuse_key(key, false));
        for_reads.or_else(|| scope.writes.iter().find_map(|key| self.refuse_key(key, true)))
    }

    /// Refuses a key that this group does not serve, or that a transaction has locked.
    fn refuse_key(&self, key: &str, for_write: bool) -> Option<Answer> {
        self.refuse_foreign(key).or_else(|| self.is_locked(key, for_write).then_some(BUSY))
    }

    /// Refuses a key that another group owns, or whose range is frozen.
    fn refuse_foreign(&self, key: &str) -> Option<Answer> {
        let position = self.partitioning.position(key);
        if self.checks_ownership && self.map.owner(&position) != self.group {
            return Some(self.owner_of(&position));
        }
        self.frozen().is_some_and(|range| range.contains(&position)).then_some(BUSY)
    }

    fn owner_of(&self, position: &str) -> Answer {
        Answer::Owner(Box::new(self.map.placement(position)))
    }

    /// Reads the existing keys in a scope, ignoring locks.
    pub(super) fn read(&self, values: &Values, scope: &Scope) -> Answer {
        if let Some(refusal) = scope.keys().find_map(|key| self.refuse_foreign(key)) {
            return refusal;
        }
        if let Some(refusal) = scope.listed_ranges().find_map(|range| self.refuse_range(range)) {
            return refusal;
        }

        let named = scope.keys().filter_map(|key| Some((key, values.get(key)?)));
        let listed = scope.listing.iter().flat_map(|listing| values.with_prefix(&listing.prefix));
        // During a move, a group holds keys that it does not own.
        let is_expected = |key: &str| {
            let position = self.partitioning.position(key);
            scope.listed_ranges().any(|range| range.contains(&position))
        };

        let entries = named.chain(listed.filter(|(key, _)| is_expected(key)));
        list_within_limits(entries).unwrap_or(Answer::Refused(Refusal::TooLarge))
    }

    /// Applies the entry at `index`, which is a step in a move or in two-phase commit. `is_full`
    /// says whether the group has reached its quota.
    pub(super) fn carry_out(
        &mut self,
        values: &mut Values,
        index: u64,
        command: ShardCommand,
        is_full: bool,
    ) -> Answer {
        match command {
            // A move: the source starts it, and the target installs the keys in chunks. Then the source
            // drops its own copy, or cancels the move if the target has refused it.
            ShardCommand::Move { range, to, freezes } => self.start_move(index, range, to, freezes),
            ShardCommand::Install { source, number, range, entries, is_last } => {
                let installation = Installation { source, number, range, entries, is_last };
                self.install(values, installation, is_full)
            }
            ShardCommand::Drop { number } => self.drop_chunk(values, number),
            ShardCommand::Cancel { number } => self.cancel_move(number),

            // Writers that were last refused at or before index `upto` no longer count as waiting for locks.
            ShardCommand::ExpireWaiting { upto } => {
                self.waiting.retain(|_, refused_at| *refused_at > upto);
                Answer::Written
            }

            // Two-phase commit: every participant prepares. One of them, the anchor, commits with
            // `Decide`, which also records the decision. The others get `Commit`, and then the anchor can
            // `Forget` it.
            ShardCommand::Prepare { id, anchor, scope } => {
                self.prepare(values, index, id, Prepared { anchor, scope })
            }
            ShardCommand::Decide { id, writes } => self.decide(values, id, writes),
            ShardCommand::Commit { id, writes } => self.commit(values, id, writes),
            // This group has decided to commit, so it is too late to abort.
            ShardCommand::Abort { id } if self.decisions.contains_key(&id) => BUSY,
            ShardCommand::Abort { id } => {
                self.prepared.remove(&id);
                Answer::Written
            }
            ShardCommand::Forget { id } => {
                self.decisions.remove(&id);
                Answer::Written
            }
        }
    }
}
