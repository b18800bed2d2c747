//! Checks the guarantees that Kafka, Redpanda and NATS give to a log's producers and consumers.
//!
//! For example, suppose a producer is told that its message is at offset 5, but a consumer later
//! gets a different message at offset 5. An offset can only have one message, so we report
//! `inconsistent-offsets`.
//!
//! | guarantee | anomalies |
//! |---|---|
//! | an acknowledged message stays | `lost-write`: it was skipped and never polled, or is missing at the end |
//! | an offset has one message | `inconsistent-offsets` |
//! | a message is stored once | `duplicate`: it has two offsets, unless the history allows that |
//! | messages are stored in the order they were sent | `out-of-order` |
//! | a consumer gets every message, once, in offset order | `poll-skip`, `nonmonotonic-poll` |
//! | a consumer only gets committed messages | `phantom`, `aborted-read`, `future-read`, `g1c` |
//!
//! The first five guarantees are from Kafka's manual (Introduction, "Guarantees"; KafkaConsumer).
//! The last is `isolation.level=read_committed`. We assume that:
//!
//! - One operation's steps form one transaction, which is delivered completely or not at all.
//!   Offsets may have gaps.
//! - No message is deleted by retention or compaction.
//! - A consumer that was never assigned a log starts at the first message. After an assignment or
//!   subscription, it may start anywhere, but gets all messages sent from then on. It keeps its
//!   position in a log that it already had, as `KafkaConsumer.assign` does.
//! - After a failed transaction, a consumer returns to its previous position.
//! - A rebalance may move a subscribed consumer. If the history does not record rebalances, we only
//!   check the order between polls if the group has a single consumer.
//!
//! The check takes O(n log n) time for n messages sent and polled.

mod commits;
mod consumers;
mod explain;
mod offsets;
mod producers;
mod run;

use splitbrain_history::OperationId;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Value};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};

use crate::support::findings::{Findings, Rank};
use crate::support::observation::Observation;
use consumers::UndecidedCounts;
use offsets::OffsetIndex;
pub use run::check_run;

pub(crate) const NAME: &str = "log";

/// The operations that producers and consumers performed on a set of logs.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The log names, indexed by [`LogId`].
    pub logs: Vec<Key>,
    /// The operations in invocation order. One client's operations do not overlap.
    pub operations: Vec<Operation>,
    /// Whether operations record their consumer's rebalances.
    pub records_rebalances: bool,
    /// Whether one send may store its message at several offsets.
    pub allows_duplicates: bool,
    /// Whether consumers may get messages from transactions that are open or have failed.
    pub reads_uncommitted: bool,
}

/// One log operation.
pub type Operation = Observation<Action>;

/// A log's index in [`History::logs`]. A log is a topic partition, or a stream.
pub type LogId = u32;

/// A log request and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// From now on, the client's consumer reads exactly these logs.
    Assign {
        /// The logs.
        logs: Vec<LogId>,
        /// The kind of assignment, which determines where the consumer starts.
        mode: AssignMode,
    },
    /// Sends and polls, in order.
    Transaction {
        /// The steps. In a failed transaction, they may have results from before the failure.
        steps: Vec<Step>,
        /// The logs that a rebalance revoked or assigned during this operation.
        rebalanced: Vec<LogId>,
    },
}

/// How a consumer got its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AssignMode {
    /// The client assigned the logs.
    Assigned,
    /// The client assigned the logs, and moved to their first messages.
    AssignedFromBeginning,
    /// The consumer group distributes the logs.
    Subscribed,
}

/// One step in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A message was sent.
    Send {
        /// The destination.
        log: LogId,
        /// The message.
        value: Value,
        /// The offset, if the broker reported it.
        offset: Option<u64>,
    },
    /// The messages that a poll returned. Messages from the same log are in delivery order.
    Poll(Vec<Message>),
    /// The consumer moved to an offset, and its next poll must get every message from there on.
    Seek {
        /// The log.
        log: LogId,
        /// The lowest offset to return.
        offset: u64,
    },
    /// The final polls read a log's newest state from the beginning, and this poll found its end.
    End {
        /// The log.
        log: LogId,
        /// The offset from which the poll returned nothing.
        offset: u64,
        /// The sequence number at which the log's first final poll, by any client, was invoked.
        since: u64,
    },
}

/// A message that a consumer got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// The log that the message came from.
    pub log: LogId,
    /// The message's offset in its log.
    pub offset: u64,
    /// The message.
    pub value: Value,
}

impl Action {
    /// Returns a transaction's steps, or no steps for an assignment.
    pub fn steps(&self) -> &[Step] {
        match self {
            Action::Transaction { steps, .. } => steps,
            Action::Assign { .. } => &[],
        }
    }

    /// Returns the sent messages, with their reported offsets.
    pub fn sent(&self) -> impl Iterator<Item = (LogId, Value, Option<u64>)> {
        self.steps().iter().filter_map(|step| match step {
            Step::Send { log, value, offset } => Some((*log, *value, *offset)),
            _ => None,
        })
    }

    /// Returns the polled messages.
    pub fn polled(&self) -> impl Iterator<Item = Message> {
        let polls = self.steps().iter().filter_map(|step| match step {
            Step::Poll(messages) => Some(messages),
            _ => None,
        });
        polls.flatten().copied()
    }
}

/// Judges all guarantees. The verdict is `unknown` if no message was polled, or if no consumer got
/// as far as some acknowledged message, which may therefore still exist.
pub fn check(history: &History) -> Judgement {
    let mut findings = Findings::new();
    let offsets = OffsetIndex::new(history, &mut findings);
    producers::check(history, &offsets, &mut findings);
    let cycles = commits::check(history, &offsets, &mut findings);

    if history.reads_uncommitted {
        findings.retain(|found| found.kind != AnomalyKind::G1c && !is_indirect(found.proof));
    }

    let undecided = consumers::check(history, &offsets, &mut findings);

    let (verdict, summary) = summarize(history, &offsets, &undecided);
    findings
        .judge(NAME, verdict, summary, |candidate| explain::anomaly(history, &cycles, candidate))
}

/// Returns the verdict and summary to use if there is no anomaly.
fn summarize(
    history: &History,
    offsets: &OffsetIndex,
    undecided: &UndecidedCounts,
) -> (Verdict, String) {
    let polled = offsets.slots.iter().filter(|slot| slot.reader.is_some()).count() as u64;
    if polled == 0 {
        let why = "no client polled a message, so nothing can be checked";
        return (Verdict::Unknown, why.to_string());
    }
    if let Some(why) = why_undecided(undecided) {
        return (Verdict::Unknown, why);
    }

    let logs = counted(history.logs.len() as u64, "log");
    let messages = counted(polled, "message");
    let twice = match offsets.duplicated() {
        0 => "none twice".to_string(),
        number => format!("{number} stored more than once as allowed"),
    };
    (Verdict::Pass, format!("{messages} in {logs}: none lost, {twice}, all in order"))
}

/// Returns the reason for `unknown`, unless all counts are zero.
fn why_undecided(counts: &UndecidedCounts) -> Option<String> {
    if counts.unread > 0 {
        Some(format!(
            "no client got {}, and no client is known to have passed over them: they may be lost",
            counted(counts.unread, "acknowledged message")
        ))
    } else if counts.torn > 0 {
        Some(format!(
            "a transaction without a response was delivered in part: no client got {} of it, \
             which may be lost",
            counted(counts.torn, "message")
        ))
    } else if counts.repeated > 0 {
        Some(format!(
            "consumers that share their logs got messages again, {}: that is allowed after a \
             rebalance, and the file does not say when there was one",
            counted(counts.repeated, "time")
        ))
    } else {
        None
    }
}

/// An anomaly's proof, apart from its culprit.
#[derive(Clone, Copy, Debug)]
enum LogViolation {
    /// The operation `by` found a different message at this offset.
    OtherMessage { at: Message, other: Value, by: OperationId },
    /// A message is also stored at a second offset.
    StoredTwice { at: Message, also: u64, by: OperationId },
    /// A polled message was never sent, or its send failed.
    Unsent { at: Message, failed: Option<OperationId> },
    /// A message was polled before it could have been committed, because `since` had not begun.
    FutureRead { at: Message, sender: OperationId, since: OperationId },
    /// A transaction got its own message.
    OwnMessage { at: Message },
    /// Transactions polled each other's messages. `cycle` is an index into the list of cycles.
    Cycle { at: Message, cycle: usize },
    /// A message has a lower offset than another message that was acknowledged before it was sent.
    SentBefore { at: Message, by: OperationId, offset: u64 },
    /// A consumer got an offset that is not higher than its previous offset.
    WentBack { at: Message, by: OperationId, offset: u64 },
    /// A consumer skipped a message that `reader` got.
    Skipped { at: Message, gap: Gap, reader: OperationId },
    /// A consumer skipped a message that no consumer got.
    Lost { at: Message, gap: Gap },
    /// A consumer got a message from before the offset that it had asked for.
    BeforeSeek { at: Message, from: u64 },
    /// A message was acknowledged or polled, but `by` later reached the log's end without seeing
    /// it.
    MissingAtEnd { at: Message, by: OperationId },
}

/// A range of offsets that a consumer skipped.
#[derive(Clone, Copy, Debug)]
struct Gap {
    before: GapStart,
    /// The poll that follows the gap.
    poll: OperationId,
    /// The offset that follows the gap.
    after: u64,
}

/// The position from which a consumer should have received all messages.
#[derive(Clone, Copy, Debug)]
enum GapStart {
    /// The consumer's previous poll and offset.
    Message(OperationId, u64),
    /// The log's first message.
    Beginning,
    /// The consumer's assignment, which preceded the send.
    Assignment(OperationId),
    /// The offset that the consumer asked for.
    Seek(u64),
}

/// Returns whether a future read is only proven by the commit order.
fn is_indirect(proof: LogViolation) -> bool {
    matches!(proof, LogViolation::FutureRead { sender, since, .. } if sender != since)
}

fn report(
    findings: &mut Findings<LogViolation>,
    kind: AnomalyKind,
    culprit: OperationId,
    proof: LogViolation,
) {
    let operations = explain::operations(proof, culprit);
    let span = operations.iter().map(|id| u64::from(id.0.abs_diff(culprit.0))).max();
    let rank = Rank { operations: operations.len() as u64, span: span.unwrap_or(0) };
    findings.add(kind, culprit, rank, proof);
}
