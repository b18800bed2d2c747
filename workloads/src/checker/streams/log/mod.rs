//! Logs with offsets: what Kafka, Redpanda and NATS promise to producers and consumers.
//!
//! | promise | broken |
//! |---|---|
//! | an acknowledged message stays | `lost-write`: consumers passed over it, and nobody ever got it |
//! | an offset has one message | `inconsistent-offsets` |
//! | a message is stored once | `duplicate`: it stands at two offsets |
//! | messages are stored in the order of their sends | `out-of-order` |
//! | a consumer gets every message, once, in the order of offsets | `poll-skip`, `nonmonotonic-poll` |
//! | it gets committed messages only | `phantom`, `aborted-read`, `future-read`, `g1c` |
//!
//! The first five are the guarantees of Kafka's manual (Introduction, "Guarantees"; KafkaConsumer), the
//! last is `isolation.level=read_committed`. All of them are decided, but for what the verdict calls
//! undecided. What is assumed:
//!
//! - Several steps of one operation are one transaction, and offsets may have gaps.
//! - No message is deleted by age, size or compaction.
//! - A consumer that was never assigned anything begins at the first message. One that was
//!   assigned a log, or subscribed, begins anywhere, but gets what is sent from then on. It goes on where it
//!   was if it had the log before, as `KafkaConsumer.assign` does.
//! - After a transaction that failed, a consumer goes back to where it was before.
//! - A consumer that subscribed may be moved when its group is balanced anew. If the file does not say when
//!   that was, only a group of one consumer is held to an order from one poll to the next.
//!
//! It takes O(n log n) time for n messages sent and polled.

mod commits;
mod consumers;
mod explain;
mod producers;
mod stored;

use crate::checker::observation::Observation;
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::history::OperationId;
use crate::names::counted;
use crate::operation::{Key, Value};
use crate::verdict::{AnomalyKind, Judgement, Verdict};
use stored::Stored;

const NAME: &str = "log";

/// Logs, and what producers and consumers did with them.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The names of the logs. [`LogId`]s are places in it.
    pub logs: Vec<Key>,
    /// By order of beginning; of one client, each ended before the next began.
    pub operations: Vec<Operation>,
    /// Whether operations say when their consumer was moved.
    pub tells_rebalances: bool,
}

/// One operation on logs.
pub type Operation = Observation<Action>;

/// The place of a log in [`History::logs`]: a partition of a topic, or a stream.
pub type LogId = u32;

/// What a client did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Its consumer reads these logs from now on, and no others.
    Choose {
        /// The logs.
        logs: Vec<LogId>,
        /// Where it begins.
        how: How,
    },
    /// Sends and polls, in their order.
    Transaction {
        /// The steps. Those of a transaction that failed may have been answered before it did.
        steps: Vec<Step>,
        /// The logs that were taken from the consumer or given to it meanwhile.
        rebalanced: Vec<LogId>,
    },
}

/// How a consumer came to its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// It was told which to read.
    Assigned,
    /// It was told to read them from the first message on.
    AssignedFromBeginning,
    /// Its group shares them out.
    Subscribed,
}

/// One step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A message was sent.
    Send {
        /// To which log.
        log: LogId,
        /// The message.
        value: Value,
        /// Where it was stored, if that was answered.
        offset: Option<u64>,
    },
    /// Messages came, those of one log in the order in which they are here.
    Poll(Vec<Message>),
}

/// A message that a consumer got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message {
    /// From which log.
    pub log: LogId,
    /// Its place in the log.
    pub offset: u64,
    /// The message.
    pub value: Value,
}

impl Action {
    fn steps(&self) -> &[Step] {
        match self {
            Action::Transaction { steps, .. } => steps,
            Action::Choose { .. } => &[],
        }
    }

    /// The messages that were sent, with the offsets that were answered.
    fn sent(&self) -> impl Iterator<Item = (LogId, Value, Option<u64>)> {
        self.steps().iter().filter_map(|step| match step {
            Step::Send { log, value, offset } => Some((*log, *value, *offset)),
            Step::Poll(_) => None,
        })
    }

    /// The messages that came.
    fn polled(&self) -> impl Iterator<Item = Message> {
        let polls = self.steps().iter().filter_map(|step| match step {
            Step::Poll(messages) => Some(messages),
            Step::Send { .. } => None,
        });
        polls.flatten().copied()
    }
}

/// Judges all promises. `unknown` without a message that came to anybody, and if nobody got an
/// acknowledged message that nobody passed over either: then it may still be there.
pub fn check(history: &History) -> Judgement {
    let mut findings = Findings::new();
    let stored = Stored::of(history, &mut findings);
    producers::check(history, &stored, &mut findings);
    let cycles = commits::check(history, &stored, &mut findings);
    let consumed = consumers::check(history, &stored, &mut findings);
    let polled = stored.slots.iter().filter(|slot| slot.reader.is_some()).count() as u64;
    let messages = |number| counted(number, "acknowledged message");
    let (verdict, summary) = if polled == 0 {
        (Verdict::Unknown, "nobody polled a message, so nothing can be checked".to_string())
    } else if consumed.unread > 0 {
        let what = format!(
            "nobody got {}, and nobody is known to have passed over them: they may be lost",
            messages(consumed.unread)
        );
        (Verdict::Unknown, what)
    } else if consumed.repeated > 0 {
        let what = format!(
            "consumers that share their logs got messages again, {}: that is allowed after a \
             rebalance, and the file does not say when there was one",
            counted(consumed.repeated, "time")
        );
        (Verdict::Unknown, what)
    } else {
        let logs = counted(history.logs.len() as u64, "log");
        let what = counted(polled, "message");
        (Verdict::Pass, format!("{what} in {logs}: none lost, none twice, all in their order"))
    };
    findings
        .judge(NAME, verdict, summary, |candidate| explain::anomaly(history, &cycles, candidate))
}

/// What proves an anomaly, beside the culprit.
#[derive(Clone, Copy, Debug)]
enum Proof {
    /// An offset that holds another message for somebody else.
    OtherMessage { at: Message, other: Value, by: OperationId },
    /// A message that is stored at a second offset.
    StoredTwice { at: Message, also: u64, by: OperationId },
    /// A message came that nobody sent, or only somebody who was told that it failed.
    Unsent { at: Message, failed: Option<OperationId> },
    /// A message came before it can have been committed: `since` began too late for that.
    Early { at: Message, sender: OperationId, since: OperationId },
    /// A transaction got its own message.
    Own { at: Message },
    /// Transactions got messages of each other; a place in the list of cycles.
    Cycle { at: Message, cycle: usize },
    /// A message was stored before one whose send had ended before.
    SentBefore { at: Message, by: OperationId, offset: u64 },
    /// A consumer went back: to what it had got, or to what it had not.
    Back { at: Message, by: OperationId, offset: u64 },
    /// A consumer did not get a message that somebody else got.
    Skipped { at: Message, passed: Passed, reader: OperationId },
    /// Nobody got a message, though somebody passed over it.
    Lost { at: Message, passed: Passed },
}

/// That a consumer passed over a message.
#[derive(Clone, Copy, Debug)]
struct Passed {
    before: Before,
    /// What came after.
    after: (OperationId, u64),
}

/// Why a consumer should have got a message before the one that it got.
#[derive(Clone, Copy, Debug)]
enum Before {
    /// It had got one before that.
    Message(OperationId, u64),
    /// It began with the first message.
    Beginning,
    /// It had been given the log before the message was sent.
    Chosen(OperationId),
}

fn push(findings: &mut Findings<Proof>, kind: AnomalyKind, culprit: OperationId, proof: Proof) {
    let operations = explain::operations(proof, culprit);
    let span = operations.iter().map(|it| u64::from(it.0.abs_diff(culprit.0))).max();
    let rank = Rank { operations: operations.len() as u64, span: span.unwrap_or(0) };
    findings.push(Candidate { kind, culprit, rank, proof });
}

#[cfg(test)]
mod tests;
