//! The durability barrier, where actions wait until the records that they depend on are on disk.
//!
//! We write all records from one input batch together, under one token, and tokens are flushed in
//! order. For example, a node that votes for n2 writes the vote under token 7, and holds its reply
//! here until token 7 is flushed. If it replied first and then crashed, it could forget the vote
//! and vote again.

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
    /// The in-memory size of all records written since startup. `flushed_bytes` is the part that is
    /// on disk.
    written_bytes: u64,
    flushed_bytes: u64,
    /// The value of `written_bytes` after each batch that isn't on disk yet.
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

    /// The in-memory size of all records that aren't on disk yet.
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

    /// The token that covers the most recently written record.
    pub(crate) fn newest(&self) -> Token {
        if self.gathered.is_empty() { self.submitted } else { Token(self.submitted.0 + 1) }
    }

    pub(crate) fn is_flushed(&self, token: Token) -> bool {
        token <= self.flushed
    }

    /// Holds an action until all records so far are on disk. Returns the action if they already
    /// are.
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

    /// Records a flush, and returns the actions that it releases.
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
