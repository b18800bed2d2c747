//! The words for what broke the promises of a log, and for its operations.

use super::{Action, Before, History, How, LogId, Message, Operation, Passed, Proof, Step};
use crate::checker::observation::outcome;
use crate::checker::support::findings::Candidate;
use crate::history::OperationId;
use crate::operation::Key;
use crate::verdict::Anomaly;

/// More messages of one log than this make no line.
const SHOWN: usize = 6;

impl History {
    /// An operation in words: `send b to x: offset 1`, `poll: x [0 a] [1 b]`. Of a long poll only the
    /// log of the anomaly is told, and of that the first and last messages.
    pub fn show(&self, operation: &Operation, key: &Key) -> String {
        let name = |log: LogId| self.logs[log as usize].as_str();
        let names =
            |logs: &[LogId]| logs.iter().map(|log| name(*log)).collect::<Vec<_>>().join(" ");
        let what = match &operation.what {
            Action::Choose { logs, how } => match how {
                How::Assigned => format!("assign {}", names(logs)),
                How::AssignedFromBeginning => format!("assign {} from the beginning", names(logs)),
                How::Subscribed => format!("subscribe to {}", names(logs)),
            },
            Action::Transaction { steps, .. } => {
                let step = |step: &Step| match step {
                    Step::Send { log, value, offset: None } => {
                        format!("send {value} to {}", name(*log))
                    }
                    Step::Send { log, value, offset: Some(offset) } => {
                        format!("send {value} to {}: offset {offset}", name(*log))
                    }
                    Step::Poll(messages) => format!("poll: {}", self.polled(messages, key)),
                };
                steps.iter().map(step).collect::<Vec<_>>().join("; ")
            }
        };
        what + outcome(operation)
    }

    fn polled(&self, messages: &[Message], key: &Key) -> String {
        let of_one = |messages: &[Message]| {
            let name = &self.logs[messages[0].log as usize];
            let show = |it: &Message| format!("[{} {}]", it.offset, it.value);
            let shown = match messages {
                [first, .., last] if messages.len() > SHOWN => {
                    format!("{} .. {} ({} messages)", show(first), show(last), messages.len())
                }
                all => all.iter().map(show).collect::<Vec<_>>().join(" "),
            };
            (name, format!("{name} {shown}"))
        };
        let logs: Vec<_> = messages.chunk_by(|a, b| a.log == b.log).map(of_one).collect();
        let is_long = messages.len() > SHOWN && logs.iter().any(|(name, _)| *name == key);
        let shown = logs.into_iter().filter(|(name, _)| !is_long || *name == key);
        let shown: Vec<String> = shown.map(|(_, text)| text).collect();
        if shown.is_empty() { "nothing".to_string() } else { shown.join(", ") }
    }
}

/// The operations that prove an anomaly, by order of beginning. Those of a cycle are added later.
pub(super) fn operations(proof: Proof, culprit: OperationId) -> Vec<OperationId> {
    let passed = |Passed { before, after: (after, _) }: Passed| match before {
        Before::Message(by, _) | Before::Chosen(by) => vec![by, after],
        Before::Beginning => vec![after],
    };
    let mut all = match proof {
        Proof::OtherMessage { by, .. }
        | Proof::StoredTwice { by, .. }
        | Proof::SentBefore { by, .. }
        | Proof::Back { by, .. } => vec![by],
        Proof::Unsent { failed, .. } => failed.into_iter().collect(),
        Proof::Early { sender, since, .. } => vec![sender, since],
        Proof::Own { .. } | Proof::Cycle { .. } => Vec::new(),
        Proof::Skipped { passed: over, reader, .. } => {
            let mut all = passed(over);
            all.push(reader);
            all
        }
        Proof::Lost { passed: over, .. } => passed(over),
    };
    all.push(culprit);
    all.sort_unstable();
    all.dedup();
    all
}

/// An anomaly in full.
pub(super) fn anomaly(
    history: &History,
    cycles: &[Vec<OperationId>],
    candidate: &Candidate<Proof>,
) -> Anomaly {
    let (culprit, proof) = (candidate.culprit, candidate.proof);
    let client = |id: OperationId| history.operations[id.0 as usize].client;
    let who = client(culprit);
    let at = match proof {
        Proof::OtherMessage { at, .. }
        | Proof::StoredTwice { at, .. }
        | Proof::Unsent { at, .. }
        | Proof::Early { at, .. }
        | Proof::Own { at }
        | Proof::Cycle { at, .. }
        | Proof::SentBefore { at, .. }
        | Proof::Back { at, .. }
        | Proof::Skipped { at, .. }
        | Proof::Lost { at, .. } => at,
    };
    let Message { log, offset, value } = at;
    let log = &history.logs[log as usize];
    let passed = |Passed { before, after: (by, after) }: Passed| match before {
        Before::Message(_, before) => {
            format!("{} got offset {after} of {log} directly after {before}", client(by))
        }
        Before::Beginning => {
            format!("{} read {log} from the beginning and got offset {after} first", client(by))
        }
        Before::Chosen(_) => {
            format!("{} had been given {log} before that, but got offset {after} first", client(by))
        }
    };
    let mut operations = operations(proof, culprit);
    let sentence = match proof {
        Proof::OtherMessage { other, by, .. } => format!(
            "Offset {offset} of {log} holds {value} for {who}, and {other} for {}: an offset has one \
             message.",
            client(by)
        ),
        Proof::StoredTwice { also, .. } => {
            format!(
                "{value} was sent to {log} once, but is stored at the offsets {also} and {offset}."
            )
        }
        Proof::Unsent { failed: None, .. } => {
            format!("{who} got {value} at offset {offset} of {log}, but nobody ever sent it.")
        }
        Proof::Unsent { failed: Some(failed), .. } => format!(
            "{who} got {value} at offset {offset} of {log}, but {} was told that its send had failed.",
            client(failed)
        ),
        Proof::Early { sender, since, .. } if sender == since => {
            format!("{who} got {value} of {log} before {} began to send it.", client(sender))
        }
        Proof::Early { sender, since, .. } => format!(
            "{who} got {value} of {log} before {} can have committed it: that transaction depends on a \
             message of {}, who had not begun yet.",
            client(sender),
            client(since)
        ),
        Proof::Own { .. } => format!(
            "{who} got {value} of {log} in the same transaction that sent it, so before it was committed."
        ),
        Proof::Cycle { cycle, .. } => {
            operations = cycles[cycle].clone();
            operations.sort_unstable();
            format!(
                "Each of these {} transactions got a message of another one, in a cycle. So each was \
                 committed before itself.",
                operations.len()
            )
        }
        Proof::SentBefore { by, offset: before, .. } => format!(
            "{who} sent {value} to {log} after {} had been told of offset {before}, but it got the \
             smaller offset {offset}.",
            client(by)
        ),
        Proof::Back { offset: before, .. } if before == offset => {
            format!("{who} got {value} at offset {offset} of {log} twice in a row.")
        }
        Proof::Back { offset: before, .. } => format!(
            "{who} got {value} at offset {offset} of {log} after offset {before}, although its consumer \
             was not assigned anew."
        ),
        Proof::Skipped { passed: over, reader, .. } if client(reader) == who => {
            format!("{}. {value} at offset {offset} it got only at another time.", passed(over))
        }
        Proof::Skipped { passed: over, reader, .. } => format!(
            "{}, but not {value} at offset {offset}, which {} got.",
            passed(over),
            client(reader)
        ),
        Proof::Lost { passed: over, .. } => format!(
            "{who} sent {value} to {log}, where it got offset {offset}. {}, and nobody ever got {value}.",
            passed(over)
        ),
    };
    Anomaly {
        kind: candidate.kind,
        key: log.clone(),
        culprit,
        operations,
        swaps: Vec::new(),
        explanation: vec![sentence],
    }
}
