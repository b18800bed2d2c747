//! The durability barrier: every action that depends on the disk waits here.
//!
//! The records of one batch of inputs are written together under one token. A vote, a confirmation
//! or any other action that depends on them is held until that token is flushed. Tokens are flushed
//! in order.

use std::collections::VecDeque;

use super::hard_state::Ballot;
use super::log::{ENTRY_OVERHEAD, WalRecord};
use super::message::Message;
use crate::storage::wal::Token;
use crate::types::{EntryId, LeaderId, NodeId};

/// An action that must wait until the records before it are on disk.
#[derive(Clone, Debug)]
pub(crate) enum AfterSync {
    Send(NodeId, Message),
    /// Count the log as durable up to this entry.
    Durable(EntryId),
    /// Count the node's own vote, promise or acceptance in an epoch.
    OwnVote(u64),
    OwnPromise(u64, Ballot),
    OwnAcceptance(u64, Ballot),
    /// Start leading without votes.
    Lead(LeaderId),
    BecomeVoter,
}

impl AfterSync {
    pub(crate) fn confirms_entries(&self) -> bool {
        matches!(self, AfterSync::Durable(_) | AfterSync::Send(_, Message::Matched { .. }))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Barrier {
    gathered: Vec<WalRecord>,
    submitted: Token,
    flushed: Token,
    held: VecDeque<(Token, AfterSync)>,
    /// The memory of all records since the start, and of those that are on disk.
    written_bytes: u64,
    flushed_bytes: u64,
    /// `written_bytes` at the end of each batch that is not on disk yet.
    batch_ends: VecDeque<(Token, u64)>,
}

/// The maximum number of actions that wait for the disk. While a disk hangs, every heartbeat adds
/// two.
const HELD_MAX: usize = 65_536;

impl Barrier {
    pub(crate) fn write(&mut self, record: WalRecord) {
        self.written_bytes += ENTRY_OVERHEAD;
        if let WalRecord::Entry(entry) = &record {
            self.written_bytes += entry.change.0.len() as u64;
        }
        self.gathered.push(record);
    }

    /// The memory of the records that are not on disk yet.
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

    /// The token of the last record that was written.
    pub(crate) fn newest(&self) -> Token {
        if self.gathered.is_empty() { self.submitted } else { Token(self.submitted.0 + 1) }
    }

    pub(crate) fn is_flushed(&self, token: Token) -> bool {
        token <= self.flushed
    }

    /// Holds an action until all records so far are on disk. Returns it if they already are.
    pub(crate) fn hold(&mut self, held: AfterSync) -> Option<AfterSync> {
        let token = self.newest();
        if self.is_flushed(token) {
            return Some(held);
        }

        let is_dropped = self.is_full() && matches!(held, AfterSync::Send(..));
        if !is_dropped {
            self.held.push_back((token, held));
        }
        None
    }

    /// Ends the batch, and returns its records if it has any.
    pub(crate) fn submit(&mut self) -> Option<(Vec<WalRecord>, Token)> {
        if self.gathered.is_empty() {
            return None;
        }
        self.submitted.0 += 1;
        self.batch_ends.push_back((self.submitted, self.written_bytes));
        Some((std::mem::take(&mut self.gathered), self.submitted))
    }

    /// Returns the actions that are now due.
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
