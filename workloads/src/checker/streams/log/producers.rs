//! The order of sends: a message whose send ended before another one's began has the smaller offset.

use super::stored::Stored;
use super::{History, LogId, Message, Proof, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::verdict::AnomalyKind;

/// A message that was acknowledged.
struct Acknowledged {
    log: LogId,
    ended: u64,
    offset: u64,
    by: OperationId,
}

/// Compares the offsets of all sends.
pub(super) fn check(history: &History, stored: &Stored, findings: &mut Findings<Proof>) {
    let is_done = |id: &OperationId| stored.is_done(history, *id);
    let operations = || numbered(&history.operations).filter(|(id, _)| is_done(id));
    let mut all: Vec<Acknowledged> = Vec::new();
    let mut own: Vec<(LogId, u64)> = Vec::new();
    for (by, operation) in operations() {
        own.clear();
        for (log, value, offset) in operation.what.sent() {
            let Some(offset) = offset.or_else(|| stored.offset(log, value)) else { continue };
            all.extend(operation.ended.map(|ended| Acknowledged { log, ended, offset, by }));
            // The steps of one operation follow each other.
            match own.iter_mut().find(|(of, _)| *of == log) {
                None => own.push((log, offset)),
                Some((_, last)) => {
                    if *last > offset {
                        let at = Message { log, offset, value };
                        let proof = Proof::SentBefore { at, by, offset: *last };
                        push(findings, AnomalyKind::OutOfOrder, by, proof);
                    }
                    *last = offset;
                }
            }
        }
    }
    all.sort_unstable_by_key(|it| (it.log, it.ended));
    // Of those that ended up to each, the one with the greatest offset.
    let mut greatest: Vec<usize> = (0..all.len()).collect();
    for index in 1..all.len() {
        let before = &all[greatest[index - 1]];
        if before.log == all[index].log && before.offset > all[index].offset {
            greatest[index] = greatest[index - 1];
        }
    }
    for (id, operation) in operations() {
        for (log, value, offset) in operation.what.sent() {
            let Some(offset) = offset.or_else(|| stored.offset(log, value)) else { continue };
            let before = all.partition_point(|it| (it.log, it.ended) < (log, operation.began));
            let Some(last) = before.checked_sub(1).map(|index| &all[greatest[index]]) else {
                continue;
            };
            if last.log == log && last.offset > offset {
                let at = Message { log, offset, value };
                let proof = Proof::SentBefore { at, by: last.by, offset: last.offset };
                push(findings, AnomalyKind::OutOfOrder, id, proof);
            }
        }
    }
}
