//! The writes whose clients wait at a leader, from the append to the acknowledgement.

use std::collections::VecDeque;

use crate::single_leader::routing::Caller;
use crate::state::Answer;
use crate::types::{EntryId, Now};

/// Both queues are in log order.
#[derive(Debug, Default)]
pub(crate) struct WaitingWrites {
    appended: VecDeque<(EntryId, Caller)>,
    applied: VecDeque<(EntryId, Caller, Answer)>,
    answer_bytes: u64,
}

impl WaitingWrites {
    pub(crate) fn push(&mut self, id: EntryId, caller: Caller) {
        self.appended.push_back((id, caller));
    }

    /// Keeps the answer of an applied entry if a client waits for it.
    pub(crate) fn on_applied(&mut self, id: EntryId, answer: Answer) {
        if self.appended.front().is_some_and(|(first, _)| *first == id)
            && let Some((_, caller)) = self.appended.pop_front()
        {
            self.answer_bytes += size(&answer);
            self.applied.push_back((id, caller, answer));
        }
    }

    /// Removes the oldest applied write if its index is acknowledged.
    pub(crate) fn pop_acknowledged(
        &mut self,
        acknowledged: u64,
    ) -> Option<(EntryId, Caller, Answer)> {
        self.applied.front().filter(|(id, ..)| id.index <= acknowledged)?;
        self.applied.pop_front().inspect(|(.., answer)| self.answer_bytes -= size(answer))
    }

    /// Forgets the clients that have timed out. Their entries stay in the log.
    pub(crate) fn expire(&mut self, now: Now) {
        self.appended.retain(|(_, caller)| caller.deadline > now);
        self.applied.retain(|(_, caller, _)| caller.deadline > now);
        self.answer_bytes = self.applied.iter().map(|(.., answer)| size(answer)).sum();
    }

    /// The memory of the writes that are applied and not acknowledged; 0 if there are none.
    pub(crate) fn answer_bytes(&self) -> u64 {
        self.answer_bytes
    }

    pub(crate) fn into_callers(self) -> impl Iterator<Item = Caller> {
        let applied = self.applied.into_iter().map(|(_, caller, _)| caller);
        applied.chain(self.appended.into_iter().map(|(_, caller)| caller))
    }
}

fn size(answer: &Answer) -> u64 {
    (size_of::<(EntryId, Caller)>() + answer.bytes()) as u64
}
