//! Checks that messages are stored in the order they were sent. For example, if a is acknowledged
//! at offset 7 before b is sent, b must not be stored at offset 5.

use splitbrain_history::OperationId;
use splitbrain_history::verdict::AnomalyKind;

use super::offsets::OffsetIndex;
use super::{History, LogId, LogViolation, Message, Operation, report};
use crate::support::findings::Findings;
use crate::support::observation::numbered;

/// An acknowledged send with a known offset.
struct AcknowledgedSend {
    log: LogId,
    ended: u64,
    offset: u64,
    by: OperationId,
}

/// Reports committed sends that got a lower offset than an earlier send to the same log.
///
/// An operation is a transaction, and can have several sends. It counts as *committed* if it was
/// acknowledged, or if it got no response (no `ended`) but a consumer got one of its messages. We
/// only compare sends whose offset we know, from their response or from a poll.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) {
    let committed =
        || numbered(&history.operations).filter(|(id, _)| offsets.is_committed(history, *id));

    // Compare the sends within each operation, and collect the acknowledged ones.
    let mut sends: Vec<AcknowledgedSend> = Vec::new();
    // For each log, the offset that the current operation's previous send got.
    let mut last_offsets = Vec::new();
    for (by, operation) in committed() {
        last_offsets.clear();
        for at in stored_messages(operation, offsets) {
            if let Some(ended) = operation.ended {
                sends.push(AcknowledgedSend { log: at.log, ended, offset: at.offset, by });
            }
            check_after_previous_send(at, by, &mut last_offsets, findings);
        }
    }

    // Compare each send with the sends that were acknowledged before its operation began.
    let sends = SendIndex::new(sends);
    for (id, operation) in committed() {
        for at in stored_messages(operation, offsets) {
            if let Some(earlier) = sends.greatest_before(at.log, operation.began)
                && earlier.offset > at.offset
            {
                let proof = LogViolation::SentBefore { at, by: earlier.by, offset: earlier.offset };
                report(findings, AnomalyKind::OutOfOrder, id, proof);
            }
        }
    }
}

/// Returns the messages that an operation sent, if their offsets are known.
fn stored_messages(operation: &Operation, offsets: &OffsetIndex) -> impl Iterator<Item = Message> {
    operation.what.sent().filter_map(move |(log, value, reported)| {
        let offset = reported.or_else(|| offsets.offset(log, value))?;
        Some(Message { log, offset, value })
    })
}

/// Compares a send with the previous send that the operation `by` made to the same log, since an
/// operation's steps run in sequence. `last_offsets` holds that previous send's offset for each
/// log.
fn check_after_previous_send(
    at: Message,
    by: OperationId,
    last_offsets: &mut Vec<(LogId, u64)>,
    findings: &mut Findings<LogViolation>,
) {
    let Some((_, last)) = last_offsets.iter_mut().find(|(log, _)| *log == at.log) else {
        last_offsets.push((at.log, at.offset));
        return;
    };

    if *last > at.offset {
        let proof = LogViolation::SentBefore { at, by, offset: *last };
        report(findings, AnomalyKind::OutOfOrder, by, proof);
    }
    *last = at.offset;
}

/// Finds the highest offset that had been acknowledged in a log at a given time.
struct SendIndex {
    /// The sends, sorted by log and completion.
    sends: Vec<AcknowledgedSend>,
    /// For each prefix within a log, the index of the send with the highest offset.
    greatest: Vec<usize>,
}

impl SendIndex {
    fn new(mut sends: Vec<AcknowledgedSend>) -> SendIndex {
        sends.sort_unstable_by_key(|send| (send.log, send.ended));

        let mut greatest: Vec<usize> = (0..sends.len()).collect();
        for index in 1..sends.len() {
            let before = &sends[greatest[index - 1]];
            if before.log == sends[index].log && before.offset > sends[index].offset {
                greatest[index] = greatest[index - 1];
            }
        }
        SendIndex { sends, greatest }
    }

    /// Returns the send with the highest offset, among the sends to `log` that ended before the
    /// event `time`.
    fn greatest_before(&self, log: LogId, time: u64) -> Option<&AcknowledgedSend> {
        let before = self.sends.partition_point(|send| (send.log, send.ended) < (log, time));
        let send = &self.sends[self.greatest[before.checked_sub(1)?]];
        if send.log == log { Some(send) } else { None }
    }
}
