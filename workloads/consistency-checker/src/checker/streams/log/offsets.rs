//! Combines acknowledgements and polls into an index of the message at each offset.

use rustc_hash::FxHashMap;

use super::{History, LogId, LogViolation, Message, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::operation::Value;
use crate::verdict::AnomalyKind;

/// All messages whose offset is known.
pub(super) struct OffsetIndex {
    /// Sorted by log and offset.
    pub(super) slots: Vec<OffsetEntry>,
    /// The first slot of each log, followed by the number of all slots.
    firsts: Vec<u32>,
    sends: FxHashMap<(LogId, Value), Sends>,
    /// For each operation, whether a poll of one of its messages proves that it was committed.
    proven: Vec<bool>,
}

/// A known offset and its message.
pub(super) struct OffsetEntry {
    pub(super) at: Message,
    /// The first operation, in order of invocation, that polled the message.
    pub(super) reader: Option<OperationId>,
}

/// The sends of one message.
struct Sends {
    /// The first send that may have succeeded, or else the first.
    by: OperationId,
    /// The number of sends that may have succeeded.
    possible: u32,
    /// The message's lowest offset, and the operation that reported it.
    found: Option<(u64, OperationId)>,
    /// The number of offsets that hold the message.
    offsets: u32,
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

impl OffsetIndex {
    /// Builds the index, and reports claims that contradict each other.
    pub(super) fn of(history: &History, findings: &mut Findings<LogViolation>) -> Self {
        let mut offsets = OffsetIndex {
            slots: Vec::new(),
            firsts: Vec::with_capacity(history.logs.len() + 1),
            sends: sends(history),
            proven: vec![false; history.operations.len()],
        };
        let mut all = Vec::new();
        for (by, operation) in numbered(&history.operations) {
            for Message { log, offset, value } in operation.what.polled() {
                all.push(OffsetClaim { log, offset, value, is_sent: false, by });
                if let Some(sends) = offsets.sends.get_mut(&(log, value)) {
                    sends.is_read = true;
                    offsets.proven[sends.by.0 as usize] |= sends.possible == 1;
                }
            }
        }
        for (by, _) in numbered(&history.operations).filter(|(by, _)| offsets.is_done(history, *by))
        {
            for (log, value, offset) in history.operations[by.0 as usize].what.sent() {
                let claims = |offset| OffsetClaim { log, offset, value, is_sent: true, by };
                all.extend(offset.map(claims));
            }
        }
        all.sort_unstable();
        for same in all.chunk_by(|a, b| (a.log, a.offset) == (b.log, b.offset)) {
            offsets.record(same, history.allows_duplicates, findings);
        }
        offsets.firsts.resize(history.logs.len() + 1, offsets.slots.len() as u32);
        offsets
    }

    /// Records all claims about one offset.
    fn record(
        &mut self,
        claims: &[OffsetClaim],
        allows_duplicates: bool,
        findings: &mut Findings<LogViolation>,
    ) {
        let message = |claim: &OffsetClaim| Message {
            log: claim.log,
            offset: claim.offset,
            value: claim.value,
        };
        let read = claims.iter().filter(|claim| !claim.is_sent).min_by_key(|claim| claim.by);
        let first = read.unwrap_or(&claims[0]);
        self.firsts.resize(first.log as usize + 1, self.slots.len() as u32);
        self.slots.push(OffsetEntry { at: message(first), reader: read.map(|claim| claim.by) });
        for same in claims.chunk_by(|a, b| a.value == b.value) {
            let claim = &same[0];
            if claim.value != first.value {
                let proof = LogViolation::OtherMessage {
                    at: message(claim),
                    other: first.value,
                    by: first.by,
                };
                push(findings, AnomalyKind::InconsistentOffsets, claim.by, proof);
            }
            let sends = self.sends.get_mut(&(claim.log, claim.value));
            let Some(sends) = sends.filter(|sends| sends.possible > 0) else {
                let failed = self.sends.get(&(claim.log, claim.value)).map(|sends| sends.by);
                let kind = match failed {
                    None => AnomalyKind::Phantom,
                    Some(_) => AnomalyKind::AbortedRead,
                };
                push(findings, kind, claim.by, LogViolation::Unsent { at: message(claim), failed });
                continue;
            };
            sends.offsets += 1;
            match sends.found {
                None => sends.found = Some((claim.offset, claim.by)),
                Some((also, by)) if sends.offsets > sends.possible && !allows_duplicates => {
                    let proof = LogViolation::StoredTwice { at: message(claim), also, by };
                    push(findings, AnomalyKind::Duplicate, claim.by, proof);
                }
                Some(_) => {}
            }
        }
    }

    /// Returns whether an operation was committed: it was acknowledged, or one of its messages was
    /// polled.
    pub(super) fn is_done(&self, history: &History, id: OperationId) -> bool {
        let operation = &history.operations[id.0 as usize];
        operation.is_done() || operation.is_unknown() && self.proven[id.0 as usize]
    }

    /// Counts the messages that have more offsets than sends.
    pub(super) fn duplicated(&self) -> usize {
        self.sends.values().filter(|sends| sends.offsets > sends.possible).count()
    }

    /// Returns the slot of an offset that was polled or acknowledged.
    pub(super) fn slot(&self, log: LogId, offset: u64) -> Option<u32> {
        let first = self.firsts[log as usize];
        let slots = &self.slots[first as usize..self.firsts[log as usize + 1] as usize];
        let found = slots.binary_search_by_key(&offset, |slot| slot.at.offset);
        found.ok().map(|index| first + index as u32)
    }

    /// Returns the first slot of a log.
    pub(super) fn first(&self, log: LogId) -> u32 {
        self.firsts[log as usize]
    }

    /// Returns the first slot of a log at or after an offset.
    pub(super) fn first_from(&self, log: LogId, offset: u64) -> u32 {
        let (first, end) = (self.firsts[log as usize], self.firsts[log as usize + 1]);
        let slots = &self.slots[first as usize..end as usize];
        first + slots.partition_point(|slot| slot.at.offset < offset) as u32
    }

    /// Returns the sender of a message, if only one operation can have sent it.
    pub(super) fn sender(&self, message: Message) -> Option<OperationId> {
        let sends = self.sends.get(&(message.log, message.value))?;
        (sends.possible == 1).then_some(sends.by)
    }

    /// Returns the offset of a message that only one operation can have sent.
    pub(super) fn offset(&self, log: LogId, value: Value) -> Option<u64> {
        let sends = self.sends.get(&(log, value)).filter(|sends| sends.possible == 1)?;
        sends.found.map(|(offset, _)| offset)
    }

    /// Returns whether a message was polled. If it was sent several times, only the copy at
    /// `offset` counts.
    pub(super) fn is_read(&self, log: LogId, value: Value, offset: Option<u64>) -> bool {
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
            let none = Sends { by, possible: 0, found: None, offsets: 0, is_read: false };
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
