//! The steps of a move, as its source and its target apply them. `sharded/migration.rs` drives them.
//!
//! The source freezes the range before the first key is copied, and the target owns it only after
//! the last. So at any time at most one group serves a key.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{BUSY, GroupId, Partitioning, Range, Shard};
use crate::state::watch::Values;
use crate::state::{Answer, Refusal};

/// A chunk ends at any of these limits, so that other entries of the two groups wait only briefly.
const CHUNK_KEYS: usize = 500;
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_SCANNED_KEYS: usize = 4000;

/// A move at its source. A group moves one range at a time, and cancels a move only if its
/// target has refused it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Move {
    /// The index of the entry that started it.
    pub(crate) number: u64,
    pub(crate) range: Range,
    pub(crate) to: GroupId,
    pub(crate) stage: MoveStage,
}

impl Move {
    /// Whether this is the move with this number, and its keys are still being copied.
    fn is_copying(&self, number: u64) -> bool {
        self.number == number && matches!(self.stage, MoveStage::Copying { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MoveStage {
    /// The keys are copied. The range is not frozen with `move-order=flip-first`.
    Copying { is_frozen: bool },
    /// The target owns the range. The keys from `next` on are still to be deleted here.
    Dropping { next: Arc<str> },
}

/// How the last move from a source has ended at its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EndedMove {
    number: u64,
    is_refused: bool,
}

/// The fields of [`ShardCommand::Install`](super::ShardCommand::Install).
pub(super) struct Installation {
    pub(super) source: GroupId,
    pub(super) number: u64,
    pub(super) range: Range,
    pub(super) entries: Vec<(Arc<str>, Arc<str>)>,
    pub(super) is_last: bool,
}

const FULL: Answer = Answer::Refused(Refusal::QuotaExceeded);

/// Some keys of a range with their values, and the key at which the next chunk starts.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) entries: Vec<(Arc<str>, Arc<str>)>,
    pub(crate) next: Option<Arc<str>>,
}

impl Shard {
    /// The range in which this group executes nothing, although its map still names it.
    pub(crate) fn frozen(&self) -> Option<&Range> {
        let moving = self.moving.as_ref()?;
        (moving.stage == MoveStage::Copying { is_frozen: true }).then_some(&moving.range)
    }

    pub(crate) fn is_frozen_in(&self, range: &Range) -> bool {
        self.frozen().is_some_and(|frozen| frozen.overlaps(range))
    }

    /// Applies [`ShardCommand::Move`](super::ShardCommand::Move), the entry at index `number`: starts to
    /// move `range` from this group to the group `to`. The operator repeats that command while the answer
    /// is `BUSY`. Once this group has nothing to move, the answer is the owner of the range's start.
    pub(super) fn start_move(
        &mut self,
        number: u64,
        mut range: Range,
        to: GroupId,
        is_frozen: bool,
    ) -> Answer {
        // If the target was full and refused this move, the operator is told so once.
        let is_same = |cancelled: &mut Move| cancelled.to == to && cancelled.range.overlaps(&range);
        if self.cancelled.take_if(is_same).is_some() {
            return FULL;
        }

        // Nothing is to be moved if another group owns the start of the range, or if this one is the
        // target. But a move that is still under way here must end first.
        let placement = self.map.placement(&range.start);
        let is_leaving = self.moving.as_ref().is_some_and(|moving| moving.range.overlaps(&range));
        let has_nothing_to_move = placement.group != self.group || to == self.group;
        if has_nothing_to_move && !is_leaving {
            return self.owner_of(&range.start);
        }

        // A group moves one range at a time. During another move, a later repetition starts this one.
        if self.moving.is_none() {
            // The move stops where this group's range ends; `None` is after every position.
            range.end = [range.end, placement.range.end].into_iter().flatten().min();
            self.moving = Some(Move { number, range, to, stage: MoveStage::Copying { is_frozen } });
        }
        BUSY
    }

    /// The chunk of a move that starts at a key. Returns `None` if that move is not being copied.
    pub(in crate::state) fn chunk_to_copy(
        &self,
        values: &Values,
        number: u64,
        from: &Arc<str>,
    ) -> Option<Chunk> {
        let moving = self.moving.as_ref()?;
        if !moving.is_copying(number) {
            return None;
        }
        Some(self.chunk(values, &moving.range, from))
    }

    /// The entries of a range from the key `from` on, up to the limits of a chunk.
    fn chunk(&self, values: &Values, range: &Range, from: &Arc<str>) -> Chunk {
        // With range partitioning, the keys of a range are adjacent. With hash partitioning they
        // are scattered, and all keys must be scanned.
        let is_sorted = self.partitioning == Partitioning::Range;
        let start = if is_sorted { from.max(&range.start) } else { from };
        let candidates =
            values.iter_from(start).take_while(|(key, _)| !is_sorted || range.ends_after(key));

        let mut entries = Vec::new();
        let mut bytes = 0;
        for (scanned, (key, value)) in candidates.enumerate() {
            let is_full = entries.len() == CHUNK_KEYS || bytes >= CHUNK_BYTES;
            if is_full || scanned == CHUNK_SCANNED_KEYS {
                return Chunk { entries, next: Some(Arc::clone(key)) };
            }
            if range.contains(&self.partitioning.position(key)) {
                bytes += key.len() + value.len();
                entries.push((Arc::clone(key), Arc::clone(value)));
            }
        }
        Chunk { entries, next: None }
    }

    /// Deletes the keys of one chunk. Returns the key at which the next chunk starts.
    fn delete_chunk(
        &self,
        values: &mut Values,
        range: &Range,
        from: &Arc<str>,
    ) -> Option<Arc<str>> {
        let Chunk { entries, next } = self.chunk(values, range, from);
        for (key, _) in entries {
            values.remove(&key);
        }
        next
    }

    /// Stores a chunk at the target of a move. With the last chunk, this group becomes the range's owner.
    /// `is_full` says whether the group has reached its quota.
    ///
    /// The moves from one source have increasing numbers, and `self.ended` has the last one that has ended.
    pub(super) fn install(
        &mut self,
        values: &mut Values,
        installation: Installation,
        is_full: bool,
    ) -> Answer {
        let Installation { source, number, range, entries, is_last } = installation;

        // A chunk that arrives late, or again from a new leader, must not overwrite newer values.
        if let Some(ended) = self.ended.get(&source)
            && number <= ended.number
        {
            return if ended.is_refused { FULL } else { Answer::Written };
        }
        // The range may be coming back before its old keys are deleted.
        if self.moving.as_ref().is_some_and(|own| own.range.overlaps(&range)) {
            return BUSY;
        }

        // A full group refuses the whole move, and deletes the chunks that it has stored so far.
        if is_full {
            self.ended.insert(source, EndedMove { number, is_refused: true });
            self.delete_copy(values, &range);
            return FULL;
        }

        for (key, value) in entries {
            values.insert(key, value);
        }
        if is_last {
            self.ended.insert(source, EndedMove { number, is_refused: false });
            self.map.assign(&range, self.group);
        }
        Answer::Written
    }

    /// Deletes what a refused move has installed. A later move would otherwise revive deleted keys.
    fn delete_copy(&self, values: &mut Values, range: &Range) {
        let mut from = Some(Arc::default());
        while let Some(start) = from {
            from = self.delete_chunk(values, range, &start);
        }
    }

    pub(super) fn cancel_move(&mut self, number: u64) -> Answer {
        if let Some(moving) = self.moving.take_if(|moving| moving.is_copying(number)) {
            self.cancelled = Some(moving);
        }
        Answer::Written
    }

    /// Gives up the range of a move, and deletes its next chunk. The move ends with the last one.
    pub(super) fn drop_chunk(&mut self, values: &mut Values, number: u64) -> Answer {
        let Some(moving) = self.moving.take_if(|moving| moving.number == number) else {
            return Answer::Written;
        };
        self.map.assign(&moving.range, moving.to);

        let from = match &moving.stage {
            MoveStage::Copying { .. } => Arc::default(),
            MoveStage::Dropping { next } => Arc::clone(next),
        };
        if let Some(next) = self.delete_chunk(values, &moving.range, &from) {
            self.moving = Some(Move { stage: MoveStage::Dropping { next }, ..moving });
        }
        Answer::Written
    }
}
