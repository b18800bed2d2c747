//! The steps of a move, as its source and its target apply them. `sharded/migration.rs` drives them.
//!
//! The source freezes the range before the first key is copied, and the target owns it only after
//! the last. So at any time at most one group serves a key.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{BUSY, GroupId, Partitioning, Range, Shard};
use crate::state::Answer;
use crate::state::watch::Values;

/// A chunk ends at any of these limits, so that other entries of the two groups wait only briefly.
const CHUNK_KEYS: usize = 500;
const CHUNK_BYTES: usize = 256 << 10;
const CHUNK_SCANNED_KEYS: usize = 4000;

/// A move at its source. A group moves one range at a time, and never cancels a move.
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

    pub(super) fn start_move(
        &mut self,
        number: u64,
        mut range: Range,
        to: GroupId,
        is_frozen: bool,
    ) -> Answer {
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

    /// The chunk of a move that starts at a key. Returns `None` if that move is not being copied, or
    /// if a transaction that was prepared before the freeze still has locks in the range.
    pub(in crate::state) fn chunk_to_copy(
        &self,
        values: &Values,
        number: u64,
        from: &Arc<str>,
    ) -> Option<Chunk> {
        let Move { range, stage, .. } = self.moving.as_ref().filter(|one| one.number == number)?;
        let MoveStage::Copying { is_frozen } = *stage else { return None };
        (!is_frozen || !self.has_locks_in(range)).then(|| self.chunk(values, range, from))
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

    pub(super) fn install(
        &mut self,
        values: &mut Values,
        (source, number): (GroupId, u64),
        range: &Range,
        entries: Vec<(Arc<str>, Arc<str>)>,
        is_last: bool,
    ) -> Answer {
        // A chunk that arrives late, or again from a new leader, must not overwrite newer values.
        if self.installed.get(&source).is_some_and(|last| number <= *last) {
            return Answer::Written;
        }
        // The range may be coming back before its old keys are deleted. And a list that has read
        // this group, but not yet the source, would miss the range.
        let is_leaving = self.moving.as_ref().is_some_and(|one| one.range.overlaps(range));
        if is_leaving || (is_last && self.has_locks_in(range)) {
            return BUSY;
        }
        for (key, value) in entries {
            values.insert(key, value);
        }
        if is_last {
            self.installed.insert(source, number);
            self.map.assign(range, self.group);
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
