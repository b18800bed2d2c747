//! Tracks the writes that clients are waiting for, from when the leader appends them until it
//! acknowledges them.

use std::collections::VecDeque;

use crate::single_leader::routing::Caller;
use crate::state::Answer;
use crate::types::{EntryId, Now};

/// The writes that clients are waiting for. Both queues are in log order.
#[derive(Debug, Default)]
pub(crate) struct WaitingWrites {
    appended: VecDeque<(EntryId, Caller)>,
    applied: VecDeque<AppliedWrite>,
    answer_bytes: u64,
}

/// An applied write, whose caller gets the response once the write is acknowledged.
#[derive(Debug)]
pub(crate) struct AppliedWrite {
    pub(crate) id: EntryId,
    pub(crate) caller: Caller,
    pub(crate) answer: Answer,
}

impl WaitingWrites {
    pub(crate) fn push(&mut self, id: EntryId, caller: Caller) {
        self.appended.push_back((id, caller));
    }

    /// Keeps an applied entry's result, if a client is waiting for it.
    pub(crate) fn on_applied(&mut self, id: EntryId, answer: Answer) {
        if self.appended.front().is_some_and(|(first, _)| *first == id)
            && let Some((_, caller)) = self.appended.pop_front()
        {
            self.answer_bytes += size(&answer);
            self.applied.push_back(AppliedWrite { id, caller, answer });
        }
    }

    /// Removes the oldest applied write if its index is acknowledged.
    pub(crate) fn pop_acknowledged(&mut self, acknowledged: u64) -> Option<AppliedWrite> {
        if self.applied.front()?.id.index > acknowledged {
            return None;
        }
        let write = self.applied.pop_front()?;
        self.answer_bytes -= size(&write.answer);
        Some(write)
    }

    /// Forgets the clients that have timed out. Their entries stay in the log.
    pub(crate) fn expire(&mut self, now: Now) {
        self.appended.retain(|(_, caller)| caller.deadline > now);
        self.applied.retain(|write| write.caller.deadline > now);
        self.answer_bytes = self.applied.iter().map(|write| size(&write.answer)).sum();
    }

    /// The memory used by writes that are applied but not yet acknowledged; 0 if there are none.
    pub(crate) fn answer_bytes(&self) -> u64 {
        self.answer_bytes
    }

    pub(crate) fn into_callers(self) -> impl Iterator<Item = Caller> {
        let applied = self.applied.into_iter().map(|write| write.caller);
        applied.chain(self.appended.into_iter().map(|(_, caller)| caller))
    }
}

fn size(answer: &Answer) -> u64 {
    (size_of::<(EntryId, Caller)>() + answer.bytes()) as u64
}
