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

    pub(super) fn start_move(
        &mut self,
        number: u64,
        mut range: Range,
        to: GroupId,
        is_frozen: bool,
    ) -> Answer {
        // The operator repeats the command until the move has ended, and must learn that it failed.
        let is_same = |cancelled: &mut Move| cancelled.to == to && cancelled.range.overlaps(&range);
        if self.cancelled.take_if(is_same).is_some() {
            return FULL;
        }

        let own = self.map.placement(&range.start);
        let is_leaving = self.moving.as_ref().is_some_and(|one| one.range.overlaps(&range));
        if !is_leaving && (own.group != self.group || to == self.group) {
            return self.owner_of(&range.start);
        }
        if self.moving.is_none() {
            range.end = [range.end, own.range.end].into_iter().flatten().min();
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
        let Move { range, stage, .. } = self.moving.as_ref().filter(|one| one.number == number)?;
        matches!(stage, MoveStage::Copying { .. }).then(|| self.chunk(values, range, from))
    }

    fn chunk(&self, values: &Values, range: &Range, from: &Arc<str>) -> Chunk {
        let is_sorted = self.partitioning == Partitioning::Range;
        let from = if is_sorted { from.max(&range.start) } else { from };
        let keys =
            values.iter_from(from).take_while(|(key, _)| !is_sorted || range.ends_after(key));
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for (scanned, (key, value)) in keys.enumerate() {
            if entries.len() == CHUNK_KEYS || bytes >= CHUNK_BYTES || scanned == CHUNK_SCANNED_KEYS
            {
                return Chunk { entries, next: Some(Arc::clone(key)) };
            }
            if range.contains(&self.partitioning.position(key)) {
                bytes += key.len() + value.len();
                entries.push((Arc::clone(key), Arc::clone(value)));
            }
        }
        Chunk { entries, next: None }
    }

    /// `is_full` says whether the group has reached its quota.
    pub(super) fn install(
        &mut self,
        values: &mut Values,
        installation: Installation,
        is_full: bool,
    ) -> Answer {
        let Installation { source, number, range, entries, is_last } = installation;

        // A chunk that arrives late, or again from a new leader, must not overwrite newer values.
        if let Some(ended) = self.ended.get(&source).filter(|ended| number <= ended.number) {
            return if ended.is_refused { FULL } else { Answer::Written };
        }
        // The range may be coming back before its old keys are deleted.
        if self.moving.as_ref().is_some_and(|own| own.range.overlaps(&range)) {
            return BUSY;
        }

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
            let Chunk { entries, next } = self.chunk(values, range, &start);
            for (key, _) in entries {
                values.remove(&key);
            }
            from = next;
        }
    }

    pub(super) fn cancel_move(&mut self, number: u64) -> Answer {
        let is_copied =
            |own: &mut Move| own.number == number && matches!(own.stage, MoveStage::Copying { .. });
        if let Some(moving) = self.moving.take_if(is_copied) {
            self.cancelled = Some(moving);
        }
        Answer::Written
    }

    pub(super) fn drop_chunk(&mut self, values: &mut Values, number: u64) -> Answer {
        let Some(moving) = self.moving.take_if(|one| one.number == number) else {
            return Answer::Written;
        };
        let from = match &moving.stage {
            MoveStage::Copying { .. } => Arc::default(),
            MoveStage::Dropping { next } => Arc::clone(next),
        };
        self.map.assign(&moving.range, moving.to);
        let Chunk { entries, next } = self.chunk(values, &moving.range, &from);
        for (key, _) in entries {
            values.remove(&key);
        }
        self.moving = next.map(|next| Move { stage: MoveStage::Dropping { next }, ..moving });
        Answer::Written
    }
}
