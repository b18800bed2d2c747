//! Which message is stored where: what acknowledgements and polls say together.

use rustc_hash::FxHashMap;

use super::{History, LogId, Message, Proof, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::operation::Value;
use crate::verdict::AnomalyKind;

/// All messages whose offset is known.
pub(super) struct Stored {
    /// By log and offset.
    pub(super) slots: Vec<Slot>,
    /// The first slot of each log, and behind them the number of all.
    firsts: Vec<u32>,
    sends: FxHashMap<(LogId, Value), Sends>,
    /// Of each operation of unknown outcome whether it must have been done, as a message of it came.
    proven: Vec<bool>,
}

/// One offset.
pub(super) struct Slot {
    pub(super) at: Message,
    /// Who got the message first, by order of beginning.
    pub(super) reader: Option<OperationId>,
}

/// The sends of one message.
struct Sends {
    /// The first that may have been done, or else the first.
    by: OperationId,
    /// How many may have been done.
    possible: u32,
    /// Where the message was found first, and who said so.
    found: Option<(u64, OperationId)>,
    /// At how many offsets.
    offsets: u32,
    is_read: bool,
}

/// That a message is at an offset, as somebody says.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Said {
    log: LogId,
    offset: u64,
    value: Value,
    is_sent: bool,
    by: OperationId,
}

impl Stored {
    /// Puts together what is said, and finds what contradicts itself.
    pub(super) fn of(history: &History, findings: &mut Findings<Proof>) -> Self {
        let mut stored = Stored {
            slots: Vec::new(),
            firsts: Vec::with_capacity(history.logs.len() + 1),
            sends: sends(history),
            proven: vec![false; history.operations.len()],
        };
        let mut all = Vec::new();
        for (by, operation) in numbered(&history.operations) {
            for Message { log, offset, value } in operation.what.polled() {
                all.push(Said { log, offset, value, is_sent: false, by });
                if let Some(sends) = stored.sends.get_mut(&(log, value)) {
                    sends.is_read = true;
                    stored.proven[sends.by.0 as usize] |= sends.possible == 1;
                }
            }
        }
        for (by, _) in numbered(&history.operations).filter(|(by, _)| stored.is_done(history, *by))
        {
            for (log, value, offset) in history.operations[by.0 as usize].what.sent() {
                let said = |offset| Said { log, offset, value, is_sent: true, by };
                all.extend(offset.map(said));
            }
        }
        all.sort_unstable();
        for same in all.chunk_by(|a, b| (a.log, a.offset) == (b.log, b.offset)) {
            stored.take(same, findings);
        }
        stored.firsts.resize(history.logs.len() + 1, stored.slots.len() as u32);
        stored
    }

    /// Takes in all that is said of one offset.
    fn take(&mut self, said: &[Said], findings: &mut Findings<Proof>) {
        let message = |it: &Said| Message { log: it.log, offset: it.offset, value: it.value };
        let read = said.iter().filter(|it| !it.is_sent).min_by_key(|it| it.by);
        let first = read.unwrap_or(&said[0]);
        self.firsts.resize(first.log as usize + 1, self.slots.len() as u32);
        self.slots.push(Slot { at: message(first), reader: read.map(|it| it.by) });
        for same in said.chunk_by(|a, b| a.value == b.value) {
            let it = &same[0];
            if it.value != first.value {
                let proof =
                    Proof::OtherMessage { at: message(it), other: first.value, by: first.by };
                push(findings, AnomalyKind::InconsistentOffsets, it.by, proof);
            }
            let sends = self.sends.get_mut(&(it.log, it.value));
            let Some(sends) = sends.filter(|sends| sends.possible > 0) else {
                let failed = self.sends.get(&(it.log, it.value)).map(|sends| sends.by);
                let kind = match failed {
                    None => AnomalyKind::Phantom,
                    Some(_) => AnomalyKind::AbortedRead,
                };
                push(findings, kind, it.by, Proof::Unsent { at: message(it), failed });
                continue;
            };
            sends.offsets += 1;
            match sends.found {
                None => sends.found = Some((it.offset, it.by)),
                Some((also, by)) if sends.offsets > sends.possible => {
                    let proof = Proof::StoredTwice { at: message(it), also, by };
                    push(findings, AnomalyKind::Duplicate, it.by, proof);
                }
                Some(_) => {}
            }
        }
    }

    /// Whether the sends of an operation were done: acknowledged, or proven by who got one of them.
    pub(super) fn is_done(&self, history: &History, id: OperationId) -> bool {
        let operation = &history.operations[id.0 as usize];
        operation.is_done() || operation.is_unknown() && self.proven[id.0 as usize]
    }

    /// The slot of an offset that somebody got or was told of.
    pub(super) fn slot(&self, log: LogId, offset: u64) -> Option<u32> {
        let first = self.firsts[log as usize];
        let slots = &self.slots[first as usize..self.firsts[log as usize + 1] as usize];
        let found = slots.binary_search_by_key(&offset, |slot| slot.at.offset);
        found.ok().map(|index| first + index as u32)
    }

    /// The first slot of a log.
    pub(super) fn first(&self, log: LogId) -> u32 {
        self.firsts[log as usize]
    }

    /// Who sent a message, if only one operation can have.
    pub(super) fn sender(&self, message: Message) -> Option<OperationId> {
        let sends = self.sends.get(&(message.log, message.value))?;
        (sends.possible == 1).then_some(sends.by)
    }

    /// Where a message is that one operation sent, whoever says so.
    pub(super) fn offset(&self, log: LogId, value: Value) -> Option<u64> {
        let sends = self.sends.get(&(log, value)).filter(|sends| sends.possible == 1)?;
        sends.found.map(|(offset, _)| offset)
    }

    /// Whether a message came to somebody. If it was sent several times, that of this offset.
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
            if !operation.is_failed {
                if sends.possible == 0 {
                    sends.by = by;
                }
                sends.possible += 1;
            }
        }
    }
    all
}
