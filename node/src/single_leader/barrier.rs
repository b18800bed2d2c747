//! The durability barrier: what may only be said once it is on disk waits here, and nowhere else.
//!
//! The core gathers what must be written ([`WalRecord`]s) while it handles inputs, and hands them to the
//! log as one batch under one token. Whatever depends on them, such as a vote, an
//! acknowledgement, the leader's own count towards a commit or a claim, is held under the token
//! and released by [`Barrier::on_flushed`] alone. Tokens are flushed in the order in which they were
//! submitted.

use std::collections::VecDeque;

use super::hard_state::Ballot;
use super::log::{ENTRY_OVERHEAD, WalRecord};
use super::message::Message;
use crate::storage::wal::Token;
use crate::types::{EntryId, LeaderId, NodeId};

/// Something that depends on what was written before it.
#[derive(Clone, Debug)]
pub(crate) enum AfterSync {
    /// A message that speaks of durable things.
    Send(NodeId, Message),
    /// The log is on disk up to this entry.
    Durable(EntryId),
    /// The node's vote for itself in this epoch counts.
    OwnVote(u64),
    /// The node's promise to its own ballot in this epoch counts.
    OwnPromise(u64, Ballot),
    /// The node's acceptance of its own proposal in this epoch counts.
    OwnAcceptance(u64, Ballot),
    /// The node's claim is on disk, so it may act on it.
    Lead(LeaderId),
    /// That the node votes is on disk, so it does.
    BecomeVoter,
}

impl AfterSync {
    /// Whether it says that entries are on this disk.
    pub(crate) fn confirms_entries(&self) -> bool {
        matches!(self, AfterSync::Durable(_) | AfterSync::Send(_, Message::Matched { .. }))
    }
}

/// Notes on their way to disk and what waits for them.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    gathered: Vec<WalRecord>,
    submitted: Token,
    flushed: Token,
    held: VecDeque<(Token, AfterSync)>,
    /// The memory of all notes since the start, and of those that are on disk.
    written_bytes: u64,
    flushed_bytes: u64,
    /// `written_bytes` at the end of each batch that is not on disk yet.
    batch_ends: VecDeque<(Token, u64)>,
}

/// Most actions that wait for the disk. While a disk hangs, every heartbeat adds two.
const HELD_MAX: usize = 65_536;

impl Barrier {
    /// Adds to the batch that is being gathered.
    pub(crate) fn write(&mut self, record: WalRecord) {
        self.written_bytes += ENTRY_OVERHEAD;
        if let WalRecord::Entry(entry) = &record {
            self.written_bytes += entry.change.0.len() as u64;
        }
        self.gathered.push(record);
    }

    /// The memory of the notes that are not on disk yet.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.written_bytes - self.flushed_bytes
    }

    /// Whether further messages are dropped instead of held, as if the network had lost them.
    pub(crate) fn is_full(&self) -> bool {
        self.held.len() >= HELD_MAX
    }

    #[cfg(test)]
    pub(crate) fn held(&self) -> usize {
        self.held.len()
    }

    /// The token of the newest note written.
    pub(crate) fn newest(&self) -> Token {
        if self.gathered.is_empty() { self.submitted } else { Token(self.submitted.0 + 1) }
    }

    /// Whether everything up to a token is on disk.
    pub(crate) fn is_flushed(&self, token: Token) -> bool {
        token <= self.flushed
    }

    /// Holds something until all that was written so far is on disk. Gives it back if it is
    /// already.
    pub(crate) fn hold(&mut self, held: AfterSync) -> Option<AfterSync> {
        let token = self.newest();
        if self.is_flushed(token) {
            return Some(held);
        }
        if !(self.is_full() && matches!(held, AfterSync::Send(..))) {
            self.held.push_back((token, held));
        }
        None
    }

    /// Closes the batch: what the log must now write, if anything.
    pub(crate) fn submit(&mut self) -> Option<(Vec<WalRecord>, Token)> {
        if self.gathered.is_empty() {
            return None;
        }
        self.submitted.0 += 1;
        self.batch_ends.push_back((self.submitted, self.written_bytes));
        Some((std::mem::take(&mut self.gathered), self.submitted))
    }

    /// The log reports that a batch and all before it are on disk. Returns what that releases.
    pub(crate) fn on_flushed(&mut self, token: Token) -> Vec<AfterSync> {
        self.flushed = self.flushed.max(token);
        let batches = self.batch_ends.partition_point(|(batch, _)| *batch <= token);
        if let Some((_, end)) = self.batch_ends.drain(..batches).next_back() {
            self.flushed_bytes = end;
        }
        let released = self.held.partition_point(|(needs, _)| *needs <= self.flushed);
        self.held.drain(..released).map(|(_, held)| held).collect()
    }
}
