//! Explains log anomalies, and describes log operations.

use splitbrain_history::OperationId;
use splitbrain_history::operation::Key;
use splitbrain_history::verdict::Anomaly;

use super::{
    Action, AssignMode, Gap, GapStart, History, LogId, LogViolation, Message, Operation, Step,
};
use crate::support::findings::Candidate;
use crate::support::observation::outcome;

/// We abbreviate polls with more messages than this.
const SHOWN_MAX: usize = 6;

impl History {
    /// Describes an operation: `send b to x: offset 1`, `poll: x [0 a] [1 b]`. For a long poll, it
    /// only shows the first and last messages from the log `key`.
    pub fn show(&self, operation: &Operation, key: &Key) -> String {
        let what = match &operation.what {
            Action::Assign { logs, mode } => {
                let names: Vec<&str> = logs.iter().map(|log| self.name(*log).as_str()).collect();
                let names = names.join(" ");
                match mode {
                    AssignMode::Assigned => format!("assign {names}"),
                    AssignMode::AssignedFromBeginning => {
                        format!("assign {names} from the beginning")
                    }
                    AssignMode::Subscribed => format!("subscribe to {names}"),
                }
            }
            Action::Transaction { steps, .. } => {
                let steps: Vec<String> =
                    steps.iter().map(|step| self.show_step(step, key)).collect();
                steps.join("; ")
            }
        };
        what + outcome(operation)
    }

    fn name(&self, log: LogId) -> &Key {
        &self.logs[log as usize]
    }

    fn show_step(&self, step: &Step, key: &Key) -> String {
        match step {
            Step::Send { log, value, offset: None } => {
                format!("send {value} to {}", self.name(*log))
            }
            Step::Send { log, value, offset: Some(offset) } => {
                format!("send {value} to {}: offset {offset}", self.name(*log))
            }
            Step::Poll(messages) => format!("poll: {}", self.show_poll(messages, key)),
            Step::Seek { log, offset } => format!("seek {} to {offset}", self.name(*log)),
            Step::End { log, .. } => format!("end of {}", self.name(*log)),
        }
    }

    /// Lists a poll's messages by log. If a long poll has messages from `key`, we only show those.
    fn show_poll(&self, messages: &[Message], key: &Key) -> String {
        let is_abbreviated = messages.len() > SHOWN_MAX
            && messages.iter().any(|message| self.name(message.log) == key);

        let mut shown = Vec::new();
        for same_log in messages.chunk_by(|a, b| a.log == b.log) {
            let name = self.name(same_log[0].log);
            if !is_abbreviated || name == key {
                shown.push(format!("{name} {}", show_messages(same_log)));
            }
        }
        if shown.is_empty() { "nothing".to_string() } else { shown.join(", ") }
    }
}

/// Lists messages with their offsets. If there are many, only shows the first and last.
fn show_messages(messages: &[Message]) -> String {
    let show = |message: &Message| format!("[{} {}]", message.offset, message.value);
    match messages {
        [first, .., last] if messages.len() > SHOWN_MAX => {
            format!("{} .. {} ({} messages)", show(first), show(last), messages.len())
        }
        all => all.iter().map(show).collect::<Vec<_>>().join(" "),
    }
}

/// Returns the operations that prove an anomaly, in invocation order. For a cycle, [`anomaly`] adds
/// the cycle's operations.
pub(super) fn operations(proof: LogViolation, culprit: OperationId) -> Vec<OperationId> {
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
        LogViolation::Skipped { gap, reader, .. } => [gap.operations(), vec![reader]].concat(),
        LogViolation::Lost { gap, .. } => gap.operations(),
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
    let operations = match candidate.proof {
        LogViolation::Cycle { cycle, .. } => cycles[cycle].clone(),
        proof => operations(proof, candidate.culprit),
    };

    let log = history.name(candidate.proof.message().log);
    candidate.anomaly(log, operations, vec![sentence(history, cycles, candidate)])
}

/// Returns an anomaly's explanation.
fn sentence(
    history: &History,
    cycles: &[Vec<OperationId>],
    candidate: &Candidate<LogViolation>,
) -> String {
    let client = |id: OperationId| history.operations[id.0 as usize].client;
    let actor = client(candidate.culprit);
    let Message { log, offset, value } = candidate.proof.message();
    let log = history.name(log);

    match candidate.proof {
        // Storage.
        LogViolation::OtherMessage { other, by, .. } => format!(
            "Offset {offset} of {log} holds {value} for {actor}, and {other} for {}: an offset has one \
             message.",
            client(by)
        ),
        LogViolation::StoredTwice { also, .. } => format!(
            "{value} was sent to {log} once, but is stored at the offsets {also} and {offset}."
        ),
        LogViolation::SentBefore { by, offset: before, .. } => format!(
            "{actor} sent {value} to {log} after {} had been told of offset {before}, but it got the \
             smaller offset {offset}.",
            client(by)
        ),

        // Commits.
        LogViolation::Unsent { failed: None, .. } => {
            format!("{actor} got {value} at offset {offset} of {log}, but no client sent it.")
        }
        LogViolation::Unsent { failed: Some(failed), .. } => format!(
            "{actor} got {value} at offset {offset} of {log}, but {} was told that its send had failed.",
            client(failed)
        ),
        LogViolation::FutureRead { sender, since, .. } if sender == since => {
            format!("{actor} got {value} from {log} before {} began to send it.", client(sender))
        }
        LogViolation::FutureRead { sender, since, .. } => format!(
            "{actor} got {value} from {log} before {} can have committed it: that transaction \
             depends on a message from {}, who had not begun yet.",
            client(sender),
            client(since)
        ),
        LogViolation::OwnMessage { .. } => format!(
            "{actor} got {value} from {log} in the same transaction that sent it, so before it \
             was committed."
        ),
        LogViolation::Cycle { cycle, .. } => format!(
            "Each of these {} transactions got a message from another one, in a cycle. So each \
             was committed before itself.",
            cycles[cycle].len()
        ),

        // Consumers.
        LogViolation::WentBack { offset: before, .. } if before == offset => {
            format!("{actor} got {value} at offset {offset} of {log} twice in a row.")
        }
        LogViolation::WentBack { offset: before, .. } => format!(
            "{actor} got {value} at offset {offset} of {log} after offset {before}, although its \
             consumer was not reassigned."
        ),
        LogViolation::Skipped { gap, reader, .. } if client(reader) == actor => {
            let gap = gap.describe(history, log);
            format!("{gap}. It got {value} at offset {offset} only at another time.")
        }
        LogViolation::Skipped { gap, reader, .. } => format!(
            "{}, but not {value} at offset {offset}, which {} got.",
            gap.describe(history, log),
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
        LogViolation::Lost { gap, .. } => format!(
            "{actor} sent {value} to {log}, where it got offset {offset}. {}, and no consumer ever got {value}.",
            gap.describe(history, log)
        ),
    }
}

impl LogViolation {
    /// Returns the message that the violation is about.
    fn message(self) -> Message {
        match self {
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
        }
    }
}

impl Gap {
    /// Returns the operations at either end of the gap.
    fn operations(self) -> Vec<OperationId> {
        match self.before {
            GapStart::Message(by, _) | GapStart::Assignment(by) => vec![by, self.poll],
            GapStart::Beginning | GapStart::Seek(_) => vec![self.poll],
        }
    }

    fn describe(self, history: &History, log: &Key) -> String {
        let client = history.operations[self.poll.0 as usize].client;
        let after = self.after;
        match self.before {
            GapStart::Message(_, before) => {
                format!("{client} got offset {after} of {log} directly after {before}")
            }
            GapStart::Beginning => {
                format!("{client} read {log} from the beginning and got offset {after} first")
            }
            GapStart::Seek(from) => {
                format!("{client} polled {log} from offset {from} and got offset {after} first")
            }
            GapStart::Assignment(_) => {
                format!("{client} had been given {log} before that, but got offset {after} first")
            }
        }
    }
}
