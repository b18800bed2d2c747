//! The steps in a range move, as the source and target groups apply them. `sharded/migration.rs`
//! drives them.
//!
//! The source freezes the range before the first key is copied, and the target owns it only after
//! the last, so at most one group serves a key at any time. For example, while a range moves from
//! g1 to g2, a put to it gets `Busy` from g1. After g1 applies `Drop`, the put is redirected to g2.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{BUSY, GroupId, Partitioning, Range, Shard};
use crate::state::watch::Values;
use crate::state::{Answer, Refusal};

/// A chunk ends when it hits any of these limits, so that it doesn't hold up the two groups' other
/// entries for long.
const CHUNK_KEYS: usize = 500;
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_SCANNED_KEYS: usize = 4000;

/// A move, as its source sees it. A group moves one range at a time, and cancels a move only if the
/// target refuses it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Move {
    /// Identifies the move: the log index where it started.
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
    /// The keys are being copied. With `move-order=flip-first`, the range isn't frozen meanwhile.
    Copying { is_frozen: bool },
    /// The target owns the range. We still have to delete our keys from `next` on.
    Dropping { next: Arc<str> },
}

/// How a source's last move to this group ended.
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

/// Some keys from a range with their values, and the key where the next chunk starts.
#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) entries: Vec<(Arc<str>, Arc<str>)>,
    pub(crate) next: Option<Arc<str>>,
}

impl Shard {
    /// The range that this group has stopped serving for a move, although its map still lists it as
    /// the owner.
    pub(crate) fn frozen(&self) -> Option<&Range> {
        let moving = self.moving.as_ref()?;
        (moving.stage == MoveStage::Copying { is_frozen: true }).then_some(&moving.range)
    }

    pub(crate) fn is_frozen_in(&self, range: &Range) -> bool {
        self.frozen().is_some_and(|frozen| frozen.overlaps(range))
    }

    /// Applies [`ShardCommand::Move`](super::ShardCommand::Move) at log index `number`: starts
    /// moving `range` from this group to the group `to`. The router repeats the command for as long
    /// as the response is `BUSY`. Once this group has nothing to move, the response names the group
    /// that owns the range's start.
    pub(super) fn start_move(
        &mut self,
        number: u64,
        mut range: Range,
        to: GroupId,
        is_frozen: bool,
    ) -> Answer {
        // If the target was full and refused this move, we report that once.
        let is_same = |cancelled: &mut Move| cancelled.to == to && cancelled.range.overlaps(&range);
        if self.cancelled.take_if(is_same).is_some() {
            return FULL;
        }

        // There is nothing to move if another group owns the range's start, or if we are the
        // target. But if we are still moving part of the range, that must finish first.
        let placement = self.map.placement(&range.start);
        let is_leaving = self.moving.as_ref().is_some_and(|moving| moving.range.overlaps(&range));
        let has_nothing_to_move = placement.group != self.group || to == self.group;
        if has_nothing_to_move && !is_leaving {
            return self.owner_of(&range.start);
        }

        // A group moves one range at a time. If another move is under way, a later retry will start
        // this one.
        if self.moving.is_none() {
            // The move stops where this group's range ends; `None` means unbounded.
            range.end = [range.end, placement.range.end].into_iter().flatten().min();
            self.moving = Some(Move { number, range, to, stage: MoveStage::Copying { is_frozen } });
        }
        BUSY
    }

    /// Returns the chunk that starts at key `from`, or `None` if move `number` isn't in its copying
    /// stage.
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

    /// Collects one chunk from `range`, starting at key `from`.
    fn chunk(&self, values: &Values, range: &Range, from: &Arc<str>) -> Chunk {
        // With range partitioning, a range's keys are adjacent. With hash partitioning they are
        // scattered, so we must scan all keys.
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

    /// Deletes one chunk's keys. Returns the key where the next chunk starts.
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

    /// Stores a chunk at a move's target. With the last chunk, this group becomes the range's
    /// owner. `is_full` says whether the group has reached its quota.
    ///
    /// Moves from the same source have increasing numbers, and `self.ended` holds the last one that
    /// ended.
    pub(super) fn install(
        &mut self,
        values: &mut Values,
        installation: Installation,
        is_full: bool,
    ) -> Answer {
        let Installation { source, number, range, entries, is_last } = installation;

        // A chunk that arrives late, or that a new leader resends, must not overwrite newer values.
        if let Some(ended) = self.ended.get(&source)
            && number <= ended.number
        {
            return if ended.is_refused { FULL } else { Answer::Written };
        }
        // The range may be coming back to us before we have deleted its old keys.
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

    /// Deletes the keys that a refused move installed. Otherwise, a later move would resurrect
    /// deleted keys.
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

    /// Gives up a moved range, and deletes its next chunk. The move ends with the last chunk.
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
