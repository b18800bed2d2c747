//! The writes whose clients wait at a leader, from the append to the acknowledgement.

use std::collections::VecDeque;

use super::leader::Origin;
use super::{EntryId, Now};
use crate::state::Answer;

/// Both queues are in log order.
#[derive(Debug, Default)]
pub(super) struct Writes {
    /// Appended and not yet applied.
    appended: VecDeque<Write>,
    /// Applied and not yet acknowledged.
    applied: VecDeque<(Write, Answer)>,
    /// The size of `applied` in memory.
    answer_bytes: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) id: EntryId,
    pub(super) origin: Origin,
    pub(super) deadline: Now,
}

impl Writes {
    pub(super) fn push(&mut self, write: Write) {
        self.appended.push_back(write);
    }

    /// Keeps the answer of an applied entry if a client waits for it.
    pub(super) fn on_applied(&mut self, id: EntryId, answer: Answer) {
        if self.appended.front().is_some_and(|write| write.id == id)
            && let Some(write) = self.appended.pop_front()
        {
            self.answer_bytes += size(&answer);
            self.applied.push_back((write, answer));
        }
    }

    /// Removes the oldest applied write if its index is acknowledged.
    pub(super) fn pop_acknowledged(&mut self, acknowledged: u64) -> Option<(Write, Answer)> {
        self.applied.front().filter(|(write, _)| write.id.index <= acknowledged)?;
        self.applied.pop_front().inspect(|(_, answer)| self.answer_bytes -= size(answer))
    }

    /// Forgets the clients that have timed out. Their entries stay in the log.
    pub(super) fn expire(&mut self, now: Now) {
        self.appended.retain(|write| write.deadline > now);
        self.applied.retain(|(write, _)| write.deadline > now);
        self.answer_bytes = self.applied.iter().map(|(_, answer)| size(answer)).sum();
    }

    /// The memory of the writes that are applied and not acknowledged; 0 if there are none.
    pub(super) fn answer_bytes(&self) -> u64 {
        self.answer_bytes
    }

    pub(super) fn into_origins(self) -> impl Iterator<Item = Origin> {
        self.applied.into_iter().map(|(write, _)| write).chain(self.appended).map(|w| w.origin)
    }
}

fn size(answer: &Answer) -> u64 {
    (size_of::<Write>() + answer.bytes()) as u64
}
