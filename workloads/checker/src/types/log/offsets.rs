//! Combines acknowledgements and polls into an index that says which message is at each offset.
//!
//! Offsets may have gaps, so we number the known messages consecutively, and call these numbers
//! *slots*. For example, if the only known offsets are 0, 2 and 5, they get slots 0, 1 and 2.

use rustc_hash::FxHashMap;
use splitbrain_history::OperationId;
use splitbrain_history::operation::Value;
use splitbrain_history::verdict::AnomalyKind;

use super::{History, LogId, LogViolation, Message, report};
use crate::support::findings::Findings;
use crate::support::observation::numbered;

/// All messages whose offset is known.
pub(super) struct OffsetIndex {
    /// The entries, sorted by log and offset.
    pub(super) slots: Vec<OffsetEntry>,
    /// Each log's first slot, followed by the total number of slots.
    firsts: Vec<u32>,
    sends: FxHashMap<(LogId, Value), Sends>,
    /// For each operation, whether polling one of its messages proved that it was committed.
    is_proven_committed: Vec<bool>,
}

/// A known offset and its message.
pub(super) struct OffsetEntry {
    pub(super) at: Message,
    /// The first operation, in order of invocation, that polled the message.
    pub(super) reader: Option<OperationId>,
}

/// The sends of one message.
struct Sends {
    /// The first send that may have succeeded. If all sends failed, the first one.
    by: OperationId,
    /// The number of sends that may have succeeded.
    possible: u32,
    /// The message's lowest offset, and the operation that reported it.
    first_copy: Option<(u64, OperationId)>,
    /// The number of offsets that hold the message.
    copies: u32,
    is_read: bool,
}

/// An operation's report that a message is at an offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OffsetClaim {
    log: LogId,
    offset: u64,
    value: Value,
    is_sent: bool,
    by: OperationId,
}

impl OffsetClaim {
    fn message(&self) -> Message {
        Message { log: self.log, offset: self.offset, value: self.value }
    }
}

impl OffsetIndex {
    /// Builds the index, and reports claims that contradict each other or the sends. A *claim* is a
    /// response, to a poll or a committed send, saying that a message is at an offset.
    pub(super) fn new(history: &History, findings: &mut Findings<LogViolation>) -> Self {
        let mut offsets = OffsetIndex {
            slots: Vec::new(),
            firsts: Vec::with_capacity(history.logs.len() + 1),
            sends: sends(history),
            is_proven_committed: vec![false; history.operations.len()],
        };

        // Handle the polls first, because a send with no response counts as committed once
        // `mark_read` records that its message was polled.
        let mut claims = Vec::new();
        for (by, operation) in numbered(&history.operations) {
            for Message { log, offset, value } in operation.what.polled() {
                claims.push(OffsetClaim { log, offset, value, is_sent: false, by });
                offsets.mark_read(log, value);
            }
        }
        for (by, operation) in numbered(&history.operations) {
            if !offsets.is_committed(history, by) {
                continue;
            }
            for (log, value, offset) in operation.what.sent() {
                let Some(offset) = offset else { continue };
                claims.push(OffsetClaim { log, offset, value, is_sent: true, by });
            }
        }

        claims.sort_unstable();
        for same_offset in claims.chunk_by(|a, b| (a.log, a.offset) == (b.log, b.offset)) {
            offsets.record_offset(same_offset, history.allows_duplicates, findings);
        }

        // `firsts` holds the index in `slots` at which each log begins, followed by the total
        // number of slots. `record_offset` only filled it up to the last log with a claim.
        offsets.firsts.resize(history.logs.len() + 1, offsets.slots.len() as u32);
        offsets
    }

    /// Records that a message was polled.
    fn mark_read(&mut self, log: LogId, value: Value) {
        if let Some(sends) = self.sends.get_mut(&(log, value)) {
            sends.is_read = true;
            self.is_proven_committed[sends.by.0 as usize] |= sends.possible == 1;
        }
    }

    /// Records all claims about one offset, which are sorted by message.
    fn record_offset(
        &mut self,
        claims: &[OffsetClaim],
        allows_duplicates: bool,
        findings: &mut Findings<LogViolation>,
    ) {
        // The offset holds what its first poll returned, or else what a send was told.
        let read = claims.iter().filter(|claim| !claim.is_sent).min_by_key(|claim| claim.by);
        let first = read.unwrap_or(&claims[0]);
        self.firsts.resize(first.log as usize + 1, self.slots.len() as u32);
        self.slots.push(OffsetEntry { at: first.message(), reader: read.map(|claim| claim.by) });

        for same_message in claims.chunk_by(|a, b| a.value == b.value) {
            let claim = &same_message[0];
            if claim.value != first.value {
                let at = claim.message();
                let proof = LogViolation::OtherMessage { at, other: first.value, by: first.by };
                report(findings, AnomalyKind::InconsistentOffsets, claim.by, proof);
            }
            self.record_copy(claim, allows_duplicates, findings);
        }
    }

    /// Records one *copy* of a message: an offset at which it is stored, according to `claim`. Each
    /// send that may have succeeded explains one copy. Reports the copy if the message was never
    /// sent, if all its sends failed, or if it has more copies than sends and the history does not
    /// allow that.
    fn record_copy(
        &mut self,
        claim: &OffsetClaim,
        allows_duplicates: bool,
        findings: &mut Findings<LogViolation>,
    ) {
        let at = claim.message();
        let Some(sends) = self.sends.get_mut(&(claim.log, claim.value)) else {
            let proof = LogViolation::Unsent { at, failed: None };
            return report(findings, AnomalyKind::Phantom, claim.by, proof);
        };
        if sends.possible == 0 {
            let proof = LogViolation::Unsent { at, failed: Some(sends.by) };
            return report(findings, AnomalyKind::AbortedRead, claim.by, proof);
        }

        sends.copies += 1;
        let Some((also, by)) = sends.first_copy else {
            sends.first_copy = Some((claim.offset, claim.by));
            return;
        };
        if sends.copies > sends.possible && !allows_duplicates {
            let proof = LogViolation::StoredTwice { at, also, by };
            report(findings, AnomalyKind::Duplicate, claim.by, proof);
        }
    }

    /// Returns whether an operation was committed: it was acknowledged, or one of its messages was
    /// polled.
    pub(super) fn is_committed(&self, history: &History, id: OperationId) -> bool {
        let operation = &history.operations[id.0 as usize];
        operation.is_done() || operation.is_unknown() && self.is_proven_committed[id.0 as usize]
    }

    /// Counts the messages that have more offsets than sends.
    pub(super) fn duplicated(&self) -> usize {
        self.sends.values().filter(|sends| sends.copies > sends.possible).count()
    }

    /// Returns the slot of an offset that was polled or acknowledged.
    pub(super) fn slot(&self, log: LogId, offset: u64) -> Option<u32> {
        let found = self.slots_of(log).binary_search_by_key(&offset, |slot| slot.at.offset);
        found.ok().map(|index| self.first(log) + index as u32)
    }

    fn slots_of(&self, log: LogId) -> &[OffsetEntry] {
        let log = log as usize;
        &self.slots[self.firsts[log] as usize..self.firsts[log + 1] as usize]
    }

    /// Returns a log's first slot.
    pub(super) fn first(&self, log: LogId) -> u32 {
        self.firsts[log as usize]
    }

    /// Returns a log's first slot at or after an offset.
    pub(super) fn first_from(&self, log: LogId, offset: u64) -> u32 {
        self.first(log) + self.slots_of(log).partition_point(|slot| slot.at.offset < offset) as u32
    }

    /// Returns a message's sender, if only one operation could have sent it.
    pub(super) fn sender(&self, message: Message) -> Option<OperationId> {
        let sends = self.sends.get(&(message.log, message.value))?;
        (sends.possible == 1).then_some(sends.by)
    }

    /// Returns a message's offset, if only one operation could have sent it.
    pub(super) fn offset(&self, log: LogId, value: Value) -> Option<u64> {
        let sends = self.sends.get(&(log, value)).filter(|sends| sends.possible == 1)?;
        sends.first_copy.map(|(offset, _)| offset)
    }

    /// Returns whether a message was polled. If it was sent several times, only the copy at
    /// `offset` counts.
    pub(super) fn is_polled(&self, log: LogId, value: Value, offset: Option<u64>) -> bool {
        let sends = &self.sends[&(log, value)];
        match offset.and_then(|offset| self.slot(log, offset)) {
            Some(slot) if sends.possible > 1 => self.slots[slot as usize].reader.is_some(),
            _ => sends.is_read,
        }
    }
}

fn sends(history: &History) -> FxHashMap<(LogId, Value), Sends> {
    let mut all: FxHashMap<(LogId, Value), Sends> = FxHashMap::default();
    for (by, operation) in numbered(&history.operations) {
        for (log, value, _) in operation.what.sent() {
            let none = Sends { by, possible: 0, first_copy: None, copies: 0, is_read: false };
            let sends = all.entry((log, value)).or_insert(none);
            if !operation.is_failed || history.reads_uncommitted {
                if sends.possible == 0 {
                    sends.by = by;
                }
                sends.possible += 1;
            }
        }
    }
    all
}
