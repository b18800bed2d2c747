//! Checks that each consumer gets every message of its logs once and in order, and finds messages
//! that were skipped and never polled.

use rustc_hash::{FxHashMap, FxHashSet};

use super::offsets::OffsetIndex;
use super::{
    Action, AssignMode, Gap, GapStart, History, LogId, LogViolation, Message, Operation, Step, push,
};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::operation::ClientId;
use crate::verdict::AnomalyKind;

/// Counts of observations that prove neither a violation nor its absence.
#[derive(Debug, Default)]
pub(super) struct UndecidedCounts {
    /// Acknowledged messages that no consumer got or skipped.
    pub(super) unread: u64,
    /// Such messages of unanswered transactions, of which a consumer got another message.
    pub(super) torn: u64,
    /// Repeated deliveries that an unrecorded rebalance may explain.
    pub(super) repeated: u64,
}

/// Replays the polls of all consumers.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) -> UndecidedCounts {
    let mut checker = ConsumerChecker {
        offsets,
        next_read: next_read(offsets),
        is_shared: !history.records_rebalances && subscribers(history) > 1,
        is_certain: !history.operations.iter().any(is_unanswered_poll),
        skips: Vec::new(),
        starts: Vec::new(),
        repeated: 0,
    };
    let mut consumers: FxHashMap<ClientId, Consumer> = FxHashMap::default();
    let mut ends = FxHashMap::default();
    for (id, operation) in numbered(&history.operations) {
        let consumer = consumers.entry(operation.client).or_default();
        match &operation.what {
            Action::Assign { .. } if operation.is_failed => {}
            Action::Assign { logs, mode } => {
                consumer.assign(logs, *mode);
                let ended = operation.ended.filter(|_| !logs.is_empty());
                consumer.assignment = ended.map(|ended| (id, ended));
            }
            Action::Transaction { steps, rebalanced } => {
                // A transaction that was not committed leaves the consumer's position unchanged.
                let kept = (!operation.is_done()).then(|| consumer.positions.clone());
                for step in steps {
                    match step {
                        Step::Poll(messages) => {
                            for message in messages {
                                let is_moved = rebalanced.contains(&message.log);
                                checker.record(consumer, *message, id, is_moved, findings);
                            }
                        }
                        Step::Seek { log, offset } => drop(consumer.seeks.insert(*log, *offset)),
                        Step::End { log, offset, since } => {
                            ends.insert(*log, (id, *offset, *since));
                        }
                        Step::Send { .. } => {}
                    }
                }
                if let Some(kept) = kept {
                    consumer.positions = kept;
                }
            }
        }
    }
    find_missing_at_end(history, &ends, findings);
    let counts =
        find_lost(history, offsets, furthest(checker.skips), furthest(checker.starts), findings);
    UndecidedCounts { repeated: checker.repeated, ..counts }
}

/// Returns whether a poll may have consumed messages that the history does not record.
fn is_unanswered_poll(operation: &Operation) -> bool {
    let is_empty = |step: &Step| matches!(step, Step::Poll(messages) if messages.is_empty());
    operation.is_unknown() && operation.what.steps().iter().any(is_empty)
}

/// Counts the consumers that subscribed.
fn subscribers(history: &History) -> usize {
    let subscribed = history.operations.iter().filter(|operation| {
        matches!(operation.what, Action::Assign { mode: AssignMode::Subscribed, .. })
            && !operation.is_failed
    });
    let mut clients: Vec<ClientId> = subscribed.map(|operation| operation.client).collect();
    clients.sort_unstable();
    clients.dedup();
    clients.len()
}

/// Returns, for each slot, the first polled slot at or after it.
fn next_read(offsets: &OffsetIndex) -> Vec<u32> {
    let mut next = offsets.slots.len() as u32;
    let mut all = vec![next; offsets.slots.len()];
    for (index, slot) in offsets.slots.iter().enumerate().rev() {
        if slot.reader.is_some() {
            next = index as u32;
        }
        all[index] = next;
    }
    all
}

/// The consumer of one client.
#[derive(Default)]
struct Consumer {
    /// The last polled message of each log that is still assigned.
    positions: FxHashMap<LogId, Position>,
    /// The offsets that it has moved to since then.
    seeks: FxHashMap<LogId, u64>,
    /// The kind of its last assignment, if it had one.
    mode: Option<AssignMode>,
    /// The ID and the completion of its last assignment.
    assignment: Option<(OperationId, u64)>,
}

#[derive(Clone, Copy)]
struct Position {
    slot: u32,
    by: OperationId,
}

impl Consumer {
    fn assign(&mut self, logs: &[LogId], mode: AssignMode) {
        self.mode = Some(mode);
        if mode == AssignMode::AssignedFromBeginning {
            self.positions.clear();
        }
        self.positions.retain(|log, _| logs.contains(log));
    }
}

/// The messages of a log that a consumer skipped, up to but excluding the slot `to`.
struct Skip {
    /// The log, and the first skipped slot. In `starts` the time of the assignment replaces the
    /// slot.
    from: (LogId, u64),
    to: u32,
    gap: Gap,
}

/// Sorts skips and extends each to the furthest end among those before it. Later logs have greater
/// slots, so no skip extends into another log.
fn furthest(mut skips: Vec<Skip>) -> Vec<Skip> {
    skips.sort_by_key(|skip| skip.from);
    for index in 1..skips.len() {
        let Skip { to, gap, .. } = skips[index - 1];
        if to > skips[index].to {
            skips[index].to = to;
            skips[index].gap = gap;
        }
    }
    skips
}

/// Returns a gap that covers `slot` and starts at or before `from`.
fn find_gap(skips: &[Skip], from: (LogId, u64), slot: u32) -> Option<Gap> {
    let before = skips.partition_point(|skip| skip.from <= from);
    skips[..before].last().filter(|skip| slot < skip.to).map(|skip| skip.gap)
}

struct ConsumerChecker<'s> {
    offsets: &'s OffsetIndex,
    next_read: Vec<u32>,
    /// Whether several consumers share logs and the history does not record rebalances.
    is_shared: bool,
    /// Whether all polls were answered. Otherwise a consumer may start after messages that an
    /// unanswered poll consumed.
    is_certain: bool,
    /// Skips that start at a known slot.
    skips: Vec<Skip>,
    /// Skips of the messages that were sent after an assignment.
    starts: Vec<Skip>,
    repeated: u64,
}

impl ConsumerChecker<'_> {
    fn record(
        &mut self,
        consumer: &mut Consumer,
        at: Message,
        id: OperationId,
        is_moved: bool,
        findings: &mut Findings<LogViolation>,
    ) {
        let Some(slot) = self.offsets.slot(at.log, at.offset) else { return };
        let last = consumer.positions.get(&at.log).copied().filter(|_| !is_moved);
        let is_shared = self.is_shared && consumer.mode == Some(AssignMode::Subscribed);
        let after = (id, at.offset);
        let skip =
            |from, before| Skip { from: (at.log, from), to: slot, gap: Gap { before, after } };
        if let Some(from) = consumer.seeks.remove(&at.log) {
            if at.offset < from {
                push(
                    findings,
                    AnomalyKind::NonmonotonicPoll,
                    id,
                    LogViolation::BeforeSeek { at, from },
                );
            }
            let first = self.offsets.first_from(at.log, from);
            self.passed_over(skip(u64::from(first), GapStart::Seek(from)), findings);
            consumer.positions.insert(at.log, Position { slot, by: id });
            return;
        }
        match (last, consumer.mode, consumer.assignment) {
            (None, Some(AssignMode::AssignedFromBeginning), _) => {
                self.skips.push(skip(u64::from(self.offsets.first(at.log)), GapStart::Beginning));
            }
            (None, ..) if is_moved || !self.is_certain => {}
            (None, None, _) => {
                self.skips.push(skip(u64::from(self.offsets.first(at.log)), GapStart::Beginning));
            }
            (None, Some(_), Some((by, ended))) => {
                self.starts.push(skip(ended, GapStart::Assignment(by)))
            }
            (None, Some(_), None) => {}
            // A rebalance between two operations may have revoked the log and assigned it again.
            (Some(last), ..) if is_shared && last.by != id => {
                self.repeated += u64::from(slot <= last.slot);
            }
            (Some(last), ..) => {
                let offset = self.offsets.slots[last.slot as usize].at.offset;
                if slot <= last.slot {
                    let proof = LogViolation::WentBack { at, by: last.by, offset };
                    push(findings, AnomalyKind::NonmonotonicPoll, id, proof);
                }
                let first = u64::from(last.slot) + 1;
                self.passed_over(skip(first, GapStart::Message(last.by, offset)), findings);
            }
        }
        consumer.positions.insert(at.log, Position { slot, by: id });
    }

    /// Records a skip unless it is empty, and reports its first message that another poll got.
    fn passed_over(&mut self, skip: Skip, findings: &mut Findings<LogViolation>) {
        if skip.from.1 >= u64::from(skip.to) {
            return;
        }
        let missed = self.next_read[skip.from.1 as usize];
        let read = &self.offsets.slots[missed as usize];
        if let Some(reader) = read.reader.filter(|_| missed < skip.to) {
            let proof = LogViolation::Skipped { at: read.at, gap: skip.gap, reader };
            push(findings, AnomalyKind::PollSkip, skip.gap.after.0, proof);
        }
        self.skips.push(skip);
    }
}

/// Reports the messages that were acknowledged or polled before a consumer reached the end of their log
/// without them. `ends` has the last such operation of each log, with the fields of its [`Step::End`].
fn find_missing_at_end(
    history: &History,
    ends: &FxHashMap<LogId, (OperationId, u64, u64)>,
    findings: &mut Findings<LogViolation>,
) {
    let end = |log| ends.get(&log).map(|(id, ..)| (*id, &history.operations[id.0 as usize]));
    // The messages that are in the final log or already reported.
    let mut settled = FxHashSet::default();
    for operation in &history.operations {
        let is_final = |at: &Message| {
            ends.get(&at.log).is_some_and(|&(end, offset, since)| {
                history.operations[end.0 as usize].client == operation.client
                    || operation.began >= since && at.offset < offset
            })
        };
        settled.extend(operation.what.polled().filter(is_final).map(|at| (at.log, at.value)));
    }
    for (id, operation) in numbered(&history.operations).filter(|(_, one)| one.is_done()) {
        let sent = operation.what.sent();
        let sent =
            sent.filter_map(|(log, value, offset)| Some(Message { log, offset: offset?, value }));
        for at in sent.chain(operation.what.polled()) {
            if let Some((by, _)) = end(at.log).filter(|(_, end)| operation.is_before(end))
                && settled.insert((at.log, at.value))
            {
                push(findings, AnomalyKind::LostWrite, id, LogViolation::MissingAtEnd { at, by });
            }
        }
    }
}

/// Reports the messages that a consumer skipped and none got. Counts the committed messages that
/// no consumer reached.
fn find_lost(
    history: &History,
    offsets: &OffsetIndex,
    skips: Vec<Skip>,
    starts: Vec<Skip>,
    findings: &mut Findings<LogViolation>,
) -> UndecidedCounts {
    let mut counts = UndecidedCounts::default();
    for (id, operation) in numbered(&history.operations) {
        if !offsets.is_done(history, id) {
            continue;
        }
        for (step, (log, value, offset)) in operation.what.sent().enumerate() {
            if offsets.is_read(log, value, offset) {
                continue;
            }
            let slot = offset.and_then(|offset| offsets.slot(log, offset));
            let over = slot.and_then(|slot| {
                let by_slot = find_gap(&skips, (log, u64::from(slot)), slot);
                by_slot.or_else(|| find_gap(&starts, (log, operation.began), slot))
            });
            let mut later = operation.what.sent().skip(step);
            let was_sent = later.any(|(log, value, offset)| offsets.is_read(log, value, offset));
            match over {
                Some(gap) => {
                    let at = Message { log, offset: offset.unwrap_or_default(), value };
                    push(findings, AnomalyKind::LostWrite, id, LogViolation::Lost { at, gap });
                }
                None if operation.is_done() => counts.unread += 1,
                // The transaction may have been aborted before this message was sent.
                None if history.reads_uncommitted && !was_sent => {}
                None => counts.torn += 1,
            }
        }
    }
    counts
}
