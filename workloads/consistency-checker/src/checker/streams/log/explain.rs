//! Explains the anomalies of logs, and describes their operations.

use super::{
    Action, AssignMode, Gap, GapStart, History, LogId, LogViolation, Message, Operation, Step,
};
use crate::checker::observation::outcome;
use crate::checker::support::findings::Candidate;
use crate::history::OperationId;
use crate::operation::Key;
use crate::verdict::Anomaly;

/// The number of messages above which a poll is abbreviated.
const SHOWN_MAX: usize = 6;

impl History {
    /// Describes an operation: `send b to x: offset 1`, `poll: x [0 a] [1 b]`. For a long poll it
    /// shows only the first and last messages of the log `key`.
    pub fn show(&self, operation: &Operation, key: &Key) -> String {
        let name = |log: LogId| self.logs[log as usize].as_str();
        let names =
            |logs: &[LogId]| logs.iter().map(|log| name(*log)).collect::<Vec<_>>().join(" ");
        let what = match &operation.what {
            Action::Assign { logs, mode } => match mode {
                AssignMode::Assigned => format!("assign {}", names(logs)),
                AssignMode::AssignedFromBeginning => {
                    format!("assign {} from the beginning", names(logs))
                }
                AssignMode::Subscribed => format!("subscribe to {}", names(logs)),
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
                    Step::Seek { log, offset } => format!("seek {} to {offset}", name(*log)),
                    Step::End { log, .. } => format!("end of {}", name(*log)),
                };
                steps.iter().map(step).collect::<Vec<_>>().join("; ")
            }
        };
        what + outcome(operation)
    }

    fn polled(&self, messages: &[Message], key: &Key) -> String {
        let of_one = |messages: &[Message]| {
            let name = &self.logs[messages[0].log as usize];
            let show = |message: &Message| format!("[{} {}]", message.offset, message.value);
            let shown = match messages {
                [first, .., last] if messages.len() > SHOWN_MAX => {
                    format!("{} .. {} ({} messages)", show(first), show(last), messages.len())
                }
                all => all.iter().map(show).collect::<Vec<_>>().join(" "),
            };
            (name, format!("{name} {shown}"))
        };
        let logs: Vec<_> = messages.chunk_by(|a, b| a.log == b.log).map(of_one).collect();
        let is_long = messages.len() > SHOWN_MAX && logs.iter().any(|(name, _)| *name == key);
        let shown = logs.into_iter().filter(|(name, _)| !is_long || *name == key);
        let shown: Vec<String> = shown.map(|(_, text)| text).collect();
        if shown.is_empty() { "nothing".to_string() } else { shown.join(", ") }
    }
}

/// Returns the operations that prove an anomaly, in order of invocation. [`anomaly`] adds those of
/// a cycle.
pub(super) fn operations(proof: LogViolation, culprit: OperationId) -> Vec<OperationId> {
    let gap = |Gap { before, after: (after, _) }: Gap| match before {
        GapStart::Message(by, _) | GapStart::Assignment(by) => vec![by, after],
        GapStart::Beginning | GapStart::Seek(_) => vec![after],
    };
    let mut all = match proof {
        LogViolation::OtherMessage { by, .. }
        | LogViolation::StoredTwice { by, .. }
        | LogViolation::SentBefore { by, .. }
        | LogViolation::MissingAtEnd { by, .. }
        | LogViolation::WentBack { by, .. } => vec![by],
        LogViolation::Unsent { failed, .. } => failed.into_iter().collect(),
        LogViolation::FutureRead { sender, since, .. } => vec![sender, since],
        LogViolation::OwnMessage { .. }
        | LogViolation::BeforeSeek { .. }
        | LogViolation::Cycle { .. } => Vec::new(),
        LogViolation::Skipped { gap: over, reader, .. } => {
            let mut all = gap(over);
            all.push(reader);
            all
        }
        LogViolation::Lost { gap: over, .. } => gap(over),
    };
    all.push(culprit);
    all.sort_unstable();
    all.dedup();
    all
}

/// Builds the anomaly with its explanation.
pub(super) fn anomaly(
    history: &History,
    cycles: &[Vec<OperationId>],
    candidate: &Candidate<LogViolation>,
) -> Anomaly {
    let (culprit, proof) = (candidate.culprit, candidate.proof);
    let client = |id: OperationId| history.operations[id.0 as usize].client;
    let actor = client(culprit);
    let at = match proof {
        LogViolation::OtherMessage { at, .. }
        | LogViolation::StoredTwice { at, .. }
        | LogViolation::Unsent { at, .. }
        | LogViolation::FutureRead { at, .. }
        | LogViolation::OwnMessage { at }
        | LogViolation::Cycle { at, .. }
        | LogViolation::SentBefore { at, .. }
        | LogViolation::WentBack { at, .. }
        | LogViolation::Skipped { at, .. }
        | LogViolation::BeforeSeek { at, .. }
        | LogViolation::MissingAtEnd { at, .. }
        | LogViolation::Lost { at, .. } => at,
    };
    let Message { log, offset, value } = at;
    let log = &history.logs[log as usize];
    let gap = |Gap { before, after: (by, after) }: Gap| match before {
        GapStart::Message(_, before) => {
            format!("{} got offset {after} of {log} directly after {before}", client(by))
        }
        GapStart::Beginning => {
            format!("{} read {log} from the beginning and got offset {after} first", client(by))
        }
        GapStart::Seek(from) => {
            format!("{} polled {log} from offset {from} and got offset {after} first", client(by))
        }
        GapStart::Assignment(_) => {
            format!("{} had been given {log} before that, but got offset {after} first", client(by))
        }
    };
    let mut operations = operations(proof, culprit);
    let sentence = match proof {
        LogViolation::OtherMessage { other, by, .. } => format!(
            "Offset {offset} of {log} holds {value} for {actor}, and {other} for {}: an offset has one \
             message.",
            client(by)
        ),
        LogViolation::StoredTwice { also, .. } => {
            format!(
                "{value} was sent to {log} once, but is stored at the offsets {also} and {offset}."
            )
        }
        LogViolation::Unsent { failed: None, .. } => {
            format!("{actor} got {value} at offset {offset} of {log}, but no client sent it.")
        }
        LogViolation::Unsent { failed: Some(failed), .. } => format!(
            "{actor} got {value} at offset {offset} of {log}, but {} was told that its send had failed.",
            client(failed)
        ),
        LogViolation::FutureRead { sender, since, .. } if sender == since => {
            format!("{actor} got {value} of {log} before {} began to send it.", client(sender))
        }
        LogViolation::FutureRead { sender, since, .. } => format!(
            "{actor} got {value} of {log} before {} can have committed it: that transaction depends on a \
             message of {}, who had not begun yet.",
            client(sender),
            client(since)
        ),
        LogViolation::OwnMessage { .. } => format!(
            "{actor} got {value} of {log} in the same transaction that sent it, so before it was committed."
        ),
        LogViolation::Cycle { cycle, .. } => {
            operations.clone_from(&cycles[cycle]);
            format!(
                "Each of these {} transactions got a message of another one, in a cycle. So each was \
                 committed before itself.",
                operations.len()
            )
        }
        LogViolation::SentBefore { by, offset: before, .. } => format!(
            "{actor} sent {value} to {log} after {} had been told of offset {before}, but it got the \
             smaller offset {offset}.",
            client(by)
        ),
        LogViolation::WentBack { offset: before, .. } if before == offset => {
            format!("{actor} got {value} at offset {offset} of {log} twice in a row.")
        }
        LogViolation::WentBack { offset: before, .. } => format!(
            "{actor} got {value} at offset {offset} of {log} after offset {before}, although its consumer \
             was not assigned anew."
        ),
        LogViolation::Skipped { gap: over, reader, .. } if client(reader) == actor => {
            format!("{}. {value} at offset {offset} it got only at another time.", gap(over))
        }
        LogViolation::Skipped { gap: over, reader, .. } => format!(
            "{}, but not {value} at offset {offset}, which {} got.",
            gap(over),
            client(reader)
        ),
        LogViolation::BeforeSeek { from, .. } => {
            format!("{actor} polled {log} from offset {from}, but got {value} at offset {offset}.")
        }
        LogViolation::MissingAtEnd { by, .. } => format!(
            "{actor} was told that {value} is at offset {offset} of {log}. At the end {} polled the whole \
             log, and did not get it.",
            client(by)
        ),
        LogViolation::Lost { gap: over, .. } => format!(
            "{actor} sent {value} to {log}, where it got offset {offset}. {}, and no consumer ever got {value}.",
            gap(over)
        ),
    };
    candidate.anomaly(log, operations, vec![sentence])
}
