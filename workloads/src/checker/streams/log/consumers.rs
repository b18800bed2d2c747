//! What each consumer got: every message of its logs, once, in the order of offsets. And which
//! messages nobody got, although somebody passed over them.

use rustc_hash::FxHashMap;

use super::stored::Stored;
use super::{Action, Before, History, How, LogId, Message, Operation, Passed, Proof, Step, push};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::history::OperationId;
use crate::operation::ClientId;
use crate::verdict::AnomalyKind;

/// What no consumer proves anything of.
#[derive(Debug, Default)]
pub(super) struct Consumed {
    /// Acknowledged messages that nobody got or passed over.
    pub(super) unread: u64,
    /// How often messages came again, perhaps after their logs had been shared out anew.
    pub(super) repeated: u64,
}

/// Follows all consumers.
pub(super) fn check(
    history: &History,
    stored: &Stored,
    findings: &mut Findings<Proof>,
) -> Consumed {
    let mut group = Group {
        stored,
        next_read: next_read(stored),
        is_shared: !history.tells_rebalances && subscribers(history) > 1,
        is_certain: !history.operations.iter().any(is_unanswered_poll),
        skips: Vec::new(),
        starts: Vec::new(),
        repeated: 0,
    };
    let mut consumers: FxHashMap<ClientId, Consumer> = FxHashMap::default();
    for (id, operation) in numbered(&history.operations) {
        let consumer = consumers.entry(operation.client).or_default();
        match &operation.what {
            Action::Choose { .. } if operation.is_failed => {}
            Action::Choose { logs, how } => {
                consumer.choose(logs, *how);
                let ended = operation.ended.filter(|_| !logs.is_empty());
                consumer.chosen = ended.map(|ended| (id, ended));
            }
            Action::Transaction { steps, rebalanced } => {
                // One that was not committed leaves the consumer where it was.
                let kept = (!operation.is_done()).then(|| consumer.positions.clone());
                let polls = steps.iter().filter_map(|step| match step {
                    Step::Poll(messages) => Some(messages),
                    Step::Send { .. } => None,
                });
                for message in polls.flatten() {
                    let is_moved = rebalanced.contains(&message.log);
                    group.take(consumer, *message, id, is_moved, findings);
                }
                if let Some(kept) = kept {
                    consumer.positions = kept;
                }
            }
        }
    }
    let unread = lost(history, stored, furthest(group.skips), furthest(group.starts), findings);
    Consumed { unread, repeated: group.repeated }
}

/// Whether a consumer may have got messages that nobody tells of, and have gone on behind them.
fn is_unanswered_poll(operation: &Operation) -> bool {
    let is_empty = |step: &Step| matches!(step, Step::Poll(messages) if messages.is_empty());
    operation.is_unknown() && operation.what.steps().iter().any(is_empty)
}

/// How many consumers subscribed.
fn subscribers(history: &History) -> usize {
    let subscribed = history.operations.iter().filter(|it| {
        matches!(it.what, Action::Choose { how: How::Subscribed, .. }) && !it.is_failed
    });
    let mut clients: Vec<ClientId> = subscribed.map(|it| it.client).collect();
    clients.sort_unstable();
    clients.dedup();
    clients.len()
}

/// For each slot the first from it on that somebody got.
fn next_read(stored: &Stored) -> Vec<u32> {
    let mut next = stored.slots.len() as u32;
    let mut all = vec![next; stored.slots.len()];
    for (index, slot) in stored.slots.iter().enumerate().rev() {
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
    /// The last message that it got of each log that it still has.
    positions: FxHashMap<LogId, Position>,
    /// How it came to its logs, if it was ever told.
    how: Option<How>,
    /// The operation that told it, and when that had ended.
    chosen: Option<(OperationId, u64)>,
}

#[derive(Clone, Copy)]
struct Position {
    slot: u32,
    by: OperationId,
}

impl Consumer {
    fn choose(&mut self, logs: &[LogId], how: How) {
        self.how = Some(how);
        if how == How::AssignedFromBeginning {
            self.positions.clear();
        }
        self.positions.retain(|log, _| logs.contains(log));
    }
}

/// That a consumer passed over messages of a log: all up to a slot without it, from one on.
struct Skip {
    /// The log, and the first slot; or when the consumer was given the log, if it passed over what was
    /// sent from then on.
    from: (LogId, u64),
    to: u32,
    passed: Passed,
}

/// Sorts skips, and lets each reach as far as the furthest before it. Slots of later logs are greater, so
/// none reaches into another log.
fn furthest(mut skips: Vec<Skip>) -> Vec<Skip> {
    skips.sort_by_key(|skip| skip.from);
    for index in 1..skips.len() {
        let Skip { to, passed, .. } = skips[index - 1];
        if to > skips[index].to {
            skips[index].to = to;
            skips[index].passed = passed;
        }
    }
    skips
}

/// Who passed over a slot.
fn passed(skips: &[Skip], from: (LogId, u64), slot: u32) -> Option<Passed> {
    let before = skips.partition_point(|skip| skip.from <= from);
    skips[..before].last().filter(|skip| slot < skip.to).map(|skip| skip.passed)
}

struct Group<'s> {
    stored: &'s Stored,
    next_read: Vec<u32>,
    /// Whether several consumers share logs, and nobody says when they were shared out anew.
    is_shared: bool,
    /// Whether all polls were answered. Otherwise a consumer may begin behind messages that came to
    /// somebody whose answer got lost.
    is_certain: bool,
    /// By slot.
    skips: Vec<Skip>,
    /// By time.
    starts: Vec<Skip>,
    repeated: u64,
}

impl Group<'_> {
    fn take(
        &mut self,
        consumer: &mut Consumer,
        at: Message,
        id: OperationId,
        is_moved: bool,
        findings: &mut Findings<Proof>,
    ) {
        let Some(slot) = self.stored.slot(at.log, at.offset) else { return };
        let last = consumer.positions.get(&at.log).copied().filter(|_| !is_moved);
        let is_shared = self.is_shared && consumer.how == Some(How::Subscribed);
        let after = (id, at.offset);
        let skip = |from, before| Skip {
            from: (at.log, from),
            to: slot,
            passed: Passed { before, after },
        };
        match (last, consumer.how, consumer.chosen) {
            (None, Some(How::AssignedFromBeginning), _) => {
                self.skips.push(skip(u64::from(self.stored.first(at.log)), Before::Beginning));
            }
            (None, ..) if is_moved || !self.is_certain => {}
            (None, None, _) => {
                self.skips.push(skip(u64::from(self.stored.first(at.log)), Before::Beginning));
            }
            (None, Some(_), Some((by, ended))) => self.starts.push(skip(ended, Before::Chosen(by))),
            (None, Some(_), None) => {}
            // Between two operations it may have lost the log and got it back.
            (Some(last), ..) if is_shared && last.by != id => {
                self.repeated += u64::from(slot <= last.slot);
            }
            (Some(last), ..) => {
                let offset = self.stored.slots[last.slot as usize].at.offset;
                if slot <= last.slot {
                    let proof = Proof::Back { at, by: last.by, offset };
                    push(findings, AnomalyKind::NonmonotonicPoll, id, proof);
                } else if slot > last.slot + 1 {
                    let skip = skip(u64::from(last.slot) + 1, Before::Message(last.by, offset));
                    let missed = self.next_read[last.slot as usize + 1];
                    let read = &self.stored.slots[missed as usize];
                    if let Some(reader) = read.reader.filter(|_| missed < slot) {
                        let proof = Proof::Skipped { at: read.at, passed: skip.passed, reader };
                        push(findings, AnomalyKind::PollSkip, id, proof);
                    }
                    self.skips.push(skip);
                }
            }
        }
        consumer.positions.insert(at.log, Position { slot, by: id });
    }
}

/// Finds the messages that somebody passed over and nobody got, and counts those of which nobody can
/// tell.
fn lost(
    history: &History,
    stored: &Stored,
    skips: Vec<Skip>,
    starts: Vec<Skip>,
    findings: &mut Findings<Proof>,
) -> u64 {
    let mut unread = 0;
    for (id, operation) in numbered(&history.operations) {
        if !stored.is_done(history, id) {
            continue;
        }
        for (log, value, offset) in operation.what.sent() {
            if stored.is_read(log, value, offset) {
                continue;
            }
            let slot = offset.and_then(|offset| stored.slot(log, offset));
            let over = slot.and_then(|slot| {
                let by_slot = passed(&skips, (log, u64::from(slot)), slot);
                by_slot.or_else(|| passed(&starts, (log, operation.began), slot))
            });
            match over {
                Some(passed) => {
                    let at = Message { log, offset: offset.unwrap_or_default(), value };
                    push(findings, AnomalyKind::LostWrite, id, Proof::Lost { at, passed });
                }
                // Of one that nobody acknowledged nothing is known but that the rest of it was done.
                None => unread += u64::from(operation.is_done()),
            }
        }
    }
    unread
}
