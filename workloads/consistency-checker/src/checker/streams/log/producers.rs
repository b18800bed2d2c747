//! Checks that a message whose send ended before another's began has the smaller offset.

use super::offsets::OffsetIndex;
use super::{History, LogId, LogViolation, Message, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::verdict::AnomalyKind;

/// An acknowledged send with a known offset.
struct AcknowledgedSend {
    log: LogId,
    ended: u64,
    offset: u64,
    by: OperationId,
}

/// Compares the offsets of all sends.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) {
    let is_done = |id: &OperationId| offsets.is_done(history, *id);
    let operations = || numbered(&history.operations).filter(|(id, _)| is_done(id));
    let mut all: Vec<AcknowledgedSend> = Vec::new();
    let mut own: Vec<(LogId, u64)> = Vec::new();
    for (by, operation) in operations() {
        own.clear();
        for (log, value, offset) in operation.what.sent() {
            let Some(offset) = offset.or_else(|| offsets.offset(log, value)) else { continue };
            all.extend(operation.ended.map(|ended| AcknowledgedSend { log, ended, offset, by }));
            // The steps of one operation follow each other.
            match own.iter_mut().find(|(of, _)| *of == log) {
                None => own.push((log, offset)),
                Some((_, last)) => {
                    if *last > offset {
                        let at = Message { log, offset, value };
                        let proof = LogViolation::SentBefore { at, by, offset: *last };
                        push(findings, AnomalyKind::OutOfOrder, by, proof);
                    }
                    *last = offset;
                }
            }
        }
    }
    all.sort_unstable_by_key(|send| (send.log, send.ended));
    // For each prefix within a log, the send with the greatest offset.
    let mut greatest: Vec<usize> = (0..all.len()).collect();
    for index in 1..all.len() {
        let before = &all[greatest[index - 1]];
        if before.log == all[index].log && before.offset > all[index].offset {
            greatest[index] = greatest[index - 1];
        }
    }
    for (id, operation) in operations() {
        for (log, value, offset) in operation.what.sent() {
            let Some(offset) = offset.or_else(|| offsets.offset(log, value)) else { continue };
            let before =
                all.partition_point(|send| (send.log, send.ended) < (log, operation.began));
            let Some(last) = before.checked_sub(1).map(|index| &all[greatest[index]]) else {
                continue;
            };
            if last.log == log && last.offset > offset {
                let at = Message { log, offset, value };
                let proof = LogViolation::SentBefore { at, by: last.by, offset: last.offset };
                push(findings, AnomalyKind::OutOfOrder, id, proof);
            }
        }
    }
}
