//! Checks that each consumer gets every message in its logs once and in order, and finds messages
//! that were skipped and never polled.
//!
//! For example, suppose a log holds the acknowledged messages a, b and c, and a consumer gets a and
//! then c. If another consumer got b, that is a `poll-skip`. If nobody did, it is a `lost-write`.

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::OperationId;
use splitbrain_history::operation::{ClientId, Value};
use splitbrain_history::verdict::AnomalyKind;

use super::offsets::OffsetIndex;
use super::{
    Action, AssignMode, Gap, GapStart, History, LogId, LogViolation, Message, Operation, Step,
    report,
};
use crate::support::findings::Findings;
use crate::support::observation::numbered;

/// Counts the observations that prove neither a violation nor its absence.
#[derive(Debug, Default)]
pub(super) struct UndecidedCounts {
    /// Acknowledged messages that no consumer got or skipped.
    pub(super) unread: u64,
    /// Messages that no consumer got or skipped, from a transaction that got no response but had
    /// another message delivered.
    pub(super) torn: u64,
    /// Repeated deliveries that an unrecorded rebalance may explain.
    pub(super) repeated: u64,
}

/// Replays all consumers' polls, and reports the messages that they skipped or got out of order, as
/// well as lost messages. Returns counts for what remains undecided.
pub(super) fn check(
    history: &History,
    offsets: &OffsetIndex,
    findings: &mut Findings<LogViolation>,
) -> UndecidedCounts {
    let mut checker = ConsumerChecker::new(history, offsets);
    let mut consumers: FxHashMap<ClientId, Consumer> = FxHashMap::default();
    for (id, operation) in numbered(&history.operations) {
        let consumer = consumers.entry(operation.client).or_default();
        match &operation.what {
            Action::Assign { .. } if operation.is_failed => {}
            Action::Assign { logs, mode } => consumer.assign(logs, *mode, id, operation.ended),
            Action::Transaction { steps, rebalanced } => {
                // We also check the polls in a transaction that was not acknowledged, but assume
                // that the consumer rolls them back and returns to its previous positions.
                let positions_to_restore =
                    if operation.is_done() { None } else { Some(consumer.positions.clone()) };
                checker.replay_steps(consumer, id, steps, rebalanced, findings);
                if let Some(positions) = positions_to_restore {
                    consumer.positions = positions;
                }
            }
        }
    }

    find_missing_at_end(history, &checker.ends, findings);

    // A message that a consumer skipped is lost if no other poll returned it. `skips` start at a
    // known place in the log. `assignment_skips` come from consumers whose starting place is
    // unknown, and only cover the messages that were sent after the assignment.
    let skips = index_skips(checker.skips);
    let assignment_skips = index_skips(checker.assignment_skips);
    let counts = find_lost(history, offsets, &skips, &assignment_skips, findings);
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

/// One client's consumer.
#[derive(Default)]
struct Consumer {
    /// The last message polled from each log that is still assigned.
    positions: FxHashMap<LogId, Position>,
    /// The offsets that the consumer has moved to since those polls.
    seeks: FxHashMap<LogId, u64>,
    /// What kind of assignment the consumer last had, if any.
    mode: Option<AssignMode>,
    /// The last assignment's ID and completion.
    assignment: Option<(OperationId, u64)>,
}

#[derive(Clone, Copy)]
struct Position {
    slot: u32,
    by: OperationId,
}

impl Consumer {
    /// Applies the assignment `id`, which completed at `ended`.
    fn assign(&mut self, logs: &[LogId], mode: AssignMode, id: OperationId, ended: Option<u64>) {
        self.mode = Some(mode);
        self.assignment = if logs.is_empty() { None } else { ended.map(|ended| (id, ended)) };

        if mode == AssignMode::AssignedFromBeginning {
            self.positions.clear();
        }
        self.positions.retain(|log, _| logs.contains(log));
    }
}

/// The messages that a consumer skipped in a log, up to but excluding the slot `to`.
struct Skip {
    log: LogId,
    /// The first skipped slot. In `assignment_skips`, this is the assignment time instead.
    from: u64,
    to: u32,
    gap: Gap,
}

/// A message that the poll `by` returned.
#[derive(Clone, Copy)]
struct Delivery {
    at: Message,
    slot: u32,
    by: OperationId,
}

impl Delivery {
    /// Returns the skip that starts at `from`, and ends with this delivery.
    fn skip_from(self, from: u64, before: GapStart) -> Skip {
        let gap = Gap { before, poll: self.by, after: self.at.offset };
        Skip { log: self.at.log, from, to: self.slot, gap }
    }
}

/// The last operation that found a log's end, with the fields from its [`Step::End`].
struct LogEnd {
    by: OperationId,
    offset: u64,
    since: u64,
}

/// Prepares skips for the binary search in [`find_gap`]: sorts them, and extends each skip to the
/// furthest end among the skips before it. Later logs have higher slots, so no skip extends into
/// another log.
fn index_skips(mut skips: Vec<Skip>) -> Vec<Skip> {
    skips.sort_by_key(|skip| (skip.log, skip.from));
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
fn find_gap(skips: &[Skip], log: LogId, from: u64, slot: u32) -> Option<Gap> {
    let before = skips.partition_point(|skip| (skip.log, skip.from) <= (log, from));
    skips[..before].last().filter(|skip| slot < skip.to).map(|skip| skip.gap)
}

/// Follows all consumers' positions, and collects what they skipped.
struct ConsumerChecker<'s> {
    offsets: &'s OffsetIndex,
    /// For each slot, the first polled slot at or after it.
    next_read: Vec<u32>,
    /// Whether several consumers share logs and the history does not record rebalances.
    has_unrecorded_rebalances: bool,
    /// Whether all polls got a response. If not, a consumer may start after messages that a poll
    /// consumed without us knowing.
    are_polls_answered: bool,
    /// Skips that start at a known slot.
    skips: Vec<Skip>,
    /// Skips that cover the messages sent after an assignment.
    assignment_skips: Vec<Skip>,
    ends: FxHashMap<LogId, LogEnd>,
    /// See [`UndecidedCounts::repeated`].
    repeated: u64,
}

impl<'s> ConsumerChecker<'s> {
    fn new(history: &History, offsets: &'s OffsetIndex) -> Self {
        ConsumerChecker {
            offsets,
            next_read: next_read(offsets),
            has_unrecorded_rebalances: !history.records_rebalances && subscribers(history) > 1,
            are_polls_answered: !history.operations.iter().any(is_unanswered_poll),
            skips: Vec::new(),
            assignment_skips: Vec::new(),
            ends: FxHashMap::default(),
            repeated: 0,
        }
    }

    /// Applies the steps in transaction `id` to its consumer, and checks each message that it
    /// polled. `rebalanced` holds the logs that a rebalance revoked or assigned in the meantime,
    /// which may have moved the consumer's position in them.
    fn replay_steps(
        &mut self,
        consumer: &mut Consumer,
        id: OperationId,
        steps: &[Step],
        rebalanced: &[LogId],
        findings: &mut Findings<LogViolation>,
    ) {
        for step in steps {
            match step {
                Step::Poll(messages) => {
                    for message in messages {
                        let is_moved = rebalanced.contains(&message.log);
                        self.record_message(consumer, *message, id, is_moved, findings);
                    }
                }
                Step::Seek { log, offset } => {
                    consumer.seeks.insert(*log, *offset);
                }
                // A final poll found the log's end at `offset`. The log's final polls began at time
                // `since`. The caller later looks for the messages that they are missing.
                Step::End { log, offset, since } => {
                    self.ends.insert(*log, LogEnd { by: id, offset: *offset, since: *since });
                }
                Step::Send { .. } => {}
            }
        }
    }

    /// Moves a consumer to a message that it polled, and checks how it got there. `is_moved` says
    /// whether a rebalance invalidated its previous position.
    fn record_message(
        &mut self,
        consumer: &mut Consumer,
        at: Message,
        by: OperationId,
        is_moved: bool,
        findings: &mut Findings<LogViolation>,
    ) {
        let Some(slot) = self.offsets.slot(at.log, at.offset) else { return };
        let delivery = Delivery { at, slot, by };
        let previous = consumer.positions.insert(at.log, Position { slot, by });

        if let Some(from) = consumer.seeks.remove(&at.log) {
            self.check_after_seek(delivery, from, findings);
        } else if !is_moved && let Some(previous) = previous {
            self.check_after_previous(consumer, delivery, previous, findings);
        } else {
            self.record_first_delivery(consumer, delivery, is_moved);
        }
    }

    /// Checks the first delivery after a seek to the offset `from`.
    fn check_after_seek(
        &mut self,
        delivery: Delivery,
        from: u64,
        findings: &mut Findings<LogViolation>,
    ) {
        let Delivery { at, by, .. } = delivery;
        if at.offset < from {
            let proof = LogViolation::BeforeSeek { at, from };
            report(findings, AnomalyKind::NonmonotonicPoll, by, proof);
        }

        let first = u64::from(self.offsets.first_from(at.log, from));
        self.record_skip(delivery.skip_from(first, GapStart::Seek(from)), findings);
    }

    /// Checks that `delivery`, a message that a consumer polled, directly follows the `previous`
    /// message that it got from the same log. Offsets may have gaps, so we compare *slots*, which
    /// number the known messages consecutively in offset order.
    fn check_after_previous(
        &mut self,
        consumer: &Consumer,
        delivery: Delivery,
        previous: Position,
        findings: &mut Findings<LogViolation>,
    ) {
        let went_back = delivery.slot <= previous.slot;

        // Between two operations, a rebalance may have revoked the log and reassigned it at a
        // different position. If the history wouldn't show that, a gap proves nothing, and we only
        // count a repeated message, which makes the verdict `unknown`.
        let may_be_rebalanced = self.has_unrecorded_rebalances
            && consumer.mode == Some(AssignMode::Subscribed)
            && previous.by != delivery.by;
        if may_be_rebalanced {
            self.repeated += u64::from(went_back);
            return;
        }

        let offset = self.offsets.slots[previous.slot as usize].at.offset;
        if went_back {
            let proof = LogViolation::WentBack { at: delivery.at, by: previous.by, offset };
            report(findings, AnomalyKind::NonmonotonicPoll, delivery.by, proof);
        }

        // The consumer skipped the slots between the two messages, if there are any.
        let expected_slot = u64::from(previous.slot) + 1;
        let skip = delivery.skip_from(expected_slot, GapStart::Message(previous.by, offset));
        self.record_skip(skip, findings);
    }

    /// Records what a consumer without a position skipped, if we know where it had to start.
    fn record_first_delivery(&mut self, consumer: &Consumer, delivery: Delivery, is_moved: bool) {
        let is_start_known = self.are_polls_answered && !is_moved;
        let starts_at_beginning = match consumer.mode {
            Some(mode) => mode == AssignMode::AssignedFromBeginning,
            None => is_start_known,
        };

        if starts_at_beginning {
            let first = u64::from(self.offsets.first(delivery.at.log));
            self.skips.push(delivery.skip_from(first, GapStart::Beginning));
        } else if is_start_known && let Some((assignment, ended)) = consumer.assignment {
            self.assignment_skips.push(delivery.skip_from(ended, GapStart::Assignment(assignment)));
        }
    }

    /// Records a skip unless it is empty, and reports the first skipped message that another poll
    /// got.
    fn record_skip(&mut self, skip: Skip, findings: &mut Findings<LogViolation>) {
        if skip.from >= u64::from(skip.to) {
            return;
        }

        let missed = self.next_read[skip.from as usize];
        let read = &self.offsets.slots[missed as usize];
        if missed < skip.to
            && let Some(reader) = read.reader
        {
            let proof = LogViolation::Skipped { at: read.at, gap: skip.gap, reader };
            report(findings, AnomalyKind::PollSkip, skip.gap.poll, proof);
        }
        self.skips.push(skip);
    }
}

/// Reports messages that are missing from their log's final polls, even though they had been
/// acknowledged or polled earlier. For each log, `ends` holds the final poll that found its end.
fn find_missing_at_end(
    history: &History,
    ends: &FxHashMap<LogId, LogEnd>,
    findings: &mut Findings<LogViolation>,
) {
    // The messages that we don't need to report, because they are in the final logs or already
    // reported.
    let mut accounted_for = final_messages(history, ends);

    for (id, operation) in numbered(&history.operations) {
        if !operation.is_done() {
            continue;
        }
        let sent_with_offset = operation
            .what
            .sent()
            .filter_map(|(log, value, offset)| Some(Message { log, offset: offset?, value }));

        for message in sent_with_offset.chain(operation.what.polled()) {
            if let Some(end) = ends.get(&message.log)
                && operation.is_before(&history.operations[end.by.0 as usize])
                && !accounted_for.contains(&(message.log, message.value))
            {
                accounted_for.insert((message.log, message.value));
                let proof = LogViolation::MissingAtEnd { at: message, by: end.by };
                report(findings, AnomalyKind::LostWrite, id, proof);
            }
        }
    }
}

/// Returns the messages that count as being in the final logs. That is every message polled by the
/// client who found the end, and every message before the end that any client polled after the
/// final polls began.
fn final_messages(history: &History, ends: &FxHashMap<LogId, LogEnd>) -> FxHashSet<(LogId, Value)> {
    let mut messages = FxHashSet::default();
    for operation in &history.operations {
        for at in operation.what.polled() {
            let Some(end) = ends.get(&at.log) else { continue };
            let is_same_client = history.operations[end.by.0 as usize].client == operation.client;
            if is_same_client || (operation.began >= end.since && at.offset < end.offset) {
                messages.insert((at.log, at.value));
            }
        }
    }
    messages
}

/// Looks at each message from a committed transaction that no consumer got. If a consumer skipped
/// it, we report it as lost. Otherwise it may still be in the log, so we only count it.
///
/// A transaction counts as *committed* if it was acknowledged, or if it got no response but a
/// consumer got one of its messages. A message's *slot* is its position among all messages with a
/// known offset.
fn find_lost(
    history: &History,
    offsets: &OffsetIndex,
    skips: &[Skip],
    assignment_skips: &[Skip],
    findings: &mut Findings<LogViolation>,
) -> UndecidedCounts {
    let mut counts = UndecidedCounts::default();
    for (id, operation) in numbered(&history.operations) {
        if !offsets.is_committed(history, id) {
            continue;
        }

        for (step, (log, value, offset)) in operation.what.sent().enumerate() {
            if offsets.is_polled(log, value, offset) {
                continue;
            }

            // `find_gap` looks for a skip that starts at or before its third argument, and ends
            // after the slot in its fourth. `skips` start at a slot, so we pass the slot twice.
            // `assignment_skips` start at a time, because a consumer may start anywhere after an
            // assignment, but must get every message that is sent from then on.
            if let Some(offset) = offset
                && let Some(slot) = offsets.slot(log, offset)
                && let Some(gap) = find_gap(skips, log, u64::from(slot), slot)
                    .or_else(|| find_gap(assignment_skips, log, operation.began, slot))
            {
                let proof = LogViolation::Lost { at: Message { log, offset, value }, gap };
                report(findings, AnomalyKind::LostWrite, id, proof);
                continue;
            }
            if operation.is_done() {
                counts.unread += 1;
                continue;
            }

            // The transaction got no response, and consumers got some of its messages but not this
            // one. It is *torn*, provided that this message was sent at all. If consumers only get
            // committed messages, all its sends took place. With `reads_uncommitted`, it may have
            // been aborted before this send, and we can only rule that out if a later send's
            // message was polled.
            let mut remaining = operation.what.sent().skip(step);
            let was_sent =
                remaining.any(|(log, value, offset)| offsets.is_polled(log, value, offset));
            if was_sent || !history.reads_uncommitted {
                counts.torn += 1;
            }
        }
    }
    counts
}
