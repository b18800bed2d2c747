//! Imports Jepsen's `kafka` workload, which is also used for Redpanda and by Maelstrom.
//!
//! ```text
//! {:process 0, :type :ok, :f :assign, :value [x y]}
//! {:process 0, :type :ok, :f :send, :value [[:send x [7 a]]]}
//! {:process 1, :type :ok, :f :poll, :value [[:poll {x [[6 b] [7 a]], y []}]]}
//! ```
//!
//! Messages are written as `[offset value]`, so the send above put `a` in log `x` at offset 7. A
//! `:txn` mixes sends and polls. A send's invocation has no offset, and its completion may omit it
//! or use `nil`. `:crash` ends a consumer, and `:debug-topic-partitions` is ignored.

use consistency_checker::types::log::{Action, AssignMode, History, LogId, Message, Step};
use rustc_hash::FxHashMap;
use splitbrain_history::HistoryError;
use splitbrain_history::operation::{Key, Value};

use super::{text_key, value_or_nil};
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

const STEPS: &str = "steps such as [[:send x 1]] or [[:poll]]";

pub(super) fn history(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let mut converter = LogConverter::default();
    for raw in raw {
        if let Some(action) = converter.action(raw)? {
            converter.history.operations.push(raw.to_observation(action));
        }
    }
    Ok(converter.history)
}

/// Converts operations, and numbers the logs that they name.
#[derive(Default)]
struct LogConverter {
    history: History,
    logs: FxHashMap<Key, LogId>,
}

impl LogConverter {
    /// Returns a log's ID, allocating one the first time that we see its name.
    fn log(&mut self, key: &Edn<'_>) -> LogId {
        let key = text_key(key);
        let names = &mut self.history.logs;
        *self.logs.entry(key).or_insert_with_key(|key| {
            names.push(key.clone());
            names.len() as LogId - 1
        })
    }

    /// Returns the IDs for a list of logs, or `None` if the form isn't a list.
    fn logs(&mut self, keys: &Edn<'_>) -> Option<Vec<LogId>> {
        match keys {
            Edn::Nil => Some(Vec::new()),
            Edn::Sequence(keys) => Some(keys.iter().map(|key| self.log(key)).collect()),
            _ => None,
        }
    }

    /// Converts an operation; `None` if it is ignored.
    fn action(&mut self, raw: &RawOperation<'_>) -> Result<Option<Action>, HistoryError> {
        let mode = match raw.function {
            "debug-topic-partitions" => return Ok(None),
            // After a crash, the client's next consumer starts with no logs assigned.
            "crash" => {
                return Ok(Some(Action::Assign { logs: Vec::new(), mode: AssignMode::Assigned }));
            }
            "send" | "poll" | "txn" => return self.transaction(raw).map(Some),
            "assign" if raw.consumer.from_beginning => AssignMode::AssignedFromBeginning,
            "assign" => AssignMode::Assigned,
            "subscribe" => AssignMode::Subscribed,
            _ => {
                let expected = "a log function: send, poll, txn, assign or subscribe";
                return Err(raw.malformed(expected, &raw.argument));
            }
        };

        let logs = self
            .logs(&raw.argument)
            .ok_or_else(|| raw.malformed("logs such as [x y]", &raw.argument))?;
        Ok(Some(Action::Assign { logs, mode }))
    }

    /// Converts a send, a poll, or a transaction with both. We take the steps from the completion
    /// if it has any, and check them against the invocation's steps.
    fn transaction(&mut self, raw: &RawOperation<'_>) -> Result<Action, HistoryError> {
        // If the invocation has no value, only the response says what was requested.
        let request = match (&raw.argument, &raw.end) {
            (Edn::Nil, Completion::Ok(answer)) => answer,
            (argument, _) => argument,
        };
        let requested = steps(request).ok_or_else(|| raw.malformed(STEPS, request))?;
        let answered = answered_steps(raw, requested)?;

        // Only compare steps with a real request, not with a copied response.
        let has_request = has_invocation(raw) && raw.argument != Edn::Nil;
        let mut steps = Vec::with_capacity(answered.len());
        for (at, answer) in answered.iter().enumerate() {
            let request = if has_request { requested.get(at) } else { None };
            steps.push(self.step(raw, request, answer)?);
        }

        let rebalanced = self.record_rebalances(raw);
        Ok(Action::Transaction { steps, rebalanced })
    }

    /// Returns the logs that the operation's `:rebalance-log` names. If it has that field, notes that the
    /// history records rebalances.
    fn record_rebalances(&mut self, raw: &RawOperation<'_>) -> Vec<LogId> {
        let mut rebalanced = Vec::new();
        if let Some(Edn::Sequence(events)) = raw.consumer.rebalances {
            self.history.records_rebalances = true;
            for keys in events.iter().filter_map(|event| event.get("keys")) {
                rebalanced.extend(self.logs(keys).unwrap_or_default());
            }
        }
        rebalanced
    }

    /// Converts one step. `request` is the same step in the invocation, if that is known.
    fn step(
        &mut self,
        raw: &RawOperation<'_>,
        request: Option<&Edn<'_>>,
        answer: &Edn<'_>,
    ) -> Result<Step, HistoryError> {
        match answer.items() {
            [what, log, message] if what.is_named("send") => {
                let requested = request.map(Edn::items).unwrap_or_default();
                let (offset, value) = sent_message(raw, requested.get(2), message)?;
                expect_same_send(raw, requested, answer, log, message)?;
                Ok(Step::Send { log: self.log(log), value, offset })
            }
            [] if *answer == Edn::Nil => Ok(Step::Poll(Vec::new())),
            [what] | [what, Edn::Nil] if what.is_named("poll") => Ok(Step::Poll(Vec::new())),
            [what, Edn::Map(logs)] if what.is_named("poll") => self.poll(raw, logs),
            _ => Err(raw.malformed(STEPS, answer)),
        }
    }

    /// Converts a poll's result, which maps each log to its messages.
    fn poll(
        &mut self,
        raw: &RawOperation<'_>,
        logs: &[(Edn<'_>, Edn<'_>)],
    ) -> Result<Step, HistoryError> {
        let mut polled = Vec::new();
        for (log, messages) in logs {
            let log = self.log(log);
            let Edn::Sequence(messages) = messages else {
                return Err(raw.malformed("messages such as [[0 a] [1 b]]", messages));
            };
            for message in *messages {
                polled.push(polled_message(raw, log, message)?);
            }
        }
        Ok(Step::Poll(polled))
    }
}

/// Returns whether the file has an invocation for the operation. If it only has a completion, then
/// `position` points to the completion, `end_position` is `None`, and the argument is copied from
/// the response.
fn has_invocation(raw: &RawOperation<'_>) -> bool {
    raw.end_position.is_some() || raw.end == Completion::Open
}

/// Returns the completion's steps, or the `requested` steps if it has none.
fn answered_steps<'t>(
    raw: &'t RawOperation<'t>,
    requested: &'t [Edn<'t>],
) -> Result<&'t [Edn<'t>], HistoryError> {
    let answer = match &raw.end {
        Completion::Ok(Edn::Nil) => return Ok(requested),
        Completion::Ok(answer) => answer,
        // The results before the failure or timeout.
        _ if matches!(raw.error_value, Edn::Sequence(_)) => &raw.error_value,
        _ => return Ok(requested),
    };

    match steps(answer) {
        Some(answered) if answered.len() == requested.len() => Ok(answered),
        // One poll operation may contain several polls.
        Some(answered) if only_polls(answered) && only_polls(requested) => Ok(answered),
        _ => Err(raw.malformed("a response to each step of the transaction", answer)),
    }
}

/// Returns the offset (if any) and the value from a send's response. `requested` is the message in
/// the invocation.
fn sent_message(
    raw: &RawOperation<'_>,
    requested: Option<&Edn<'_>>,
    message: &Edn<'_>,
) -> Result<(Option<u64>, Value), HistoryError> {
    match message {
        // If the invocation has the same pair, the pair is the message, not an offset and a message.
        Edn::Sequence([offset, value]) if requested != Some(message) => {
            Ok((parse_offset(raw, offset)?, value_or_nil(value)))
        }
        message => Ok((None, value_or_nil(message))),
    }
}

/// Rejects a send's `answer` if its `log` or `message` differs from the `requested` step.
fn expect_same_send(
    raw: &RawOperation<'_>,
    requested: &[Edn<'_>],
    answer: &Edn<'_>,
    log: &Edn<'_>,
    message: &Edn<'_>,
) -> Result<(), HistoryError> {
    if let Some(sent) = requested.get(2)
        && *sent != Edn::Nil
        && !message.contains(sent)
    {
        let expected = format!("the message {sent} that was sent, after its offset");
        return Err(raw.malformed(&expected, answer));
    }

    if let Some(key) = requested.get(1)
        && key != log
    {
        return Err(raw.malformed(&format!("a response for the log {key}"), answer));
    }
    Ok(())
}

fn polled_message(
    raw: &RawOperation<'_>,
    log: LogId,
    message: &Edn<'_>,
) -> Result<Message, HistoryError> {
    if let [offset, value] = message.items()
        && let Some(offset) = parse_offset(raw, offset)?
    {
        return Ok(Message { log, offset, value: value_or_nil(value) });
    }
    Err(raw.malformed("a message after its offset, such as [0 a]", message))
}

fn parse_offset(raw: &RawOperation<'_>, offset: &Edn<'_>) -> Result<Option<u64>, HistoryError> {
    match offset {
        Edn::Nil => Ok(None),
        Edn::Int(number) if *number >= 0 => Ok(Some(number.unsigned_abs())),
        other => Err(raw.malformed("an offset, a non-negative integer", other)),
    }
}

/// Returns a transaction's steps. A single step may be unwrapped, as in `[:send x 1]`, and nil
/// means a poll.
fn steps<'t>(value: &'t Edn<'t>) -> Option<&'t [Edn<'t>]> {
    match value {
        Edn::Nil => Some(std::slice::from_ref(value)),
        Edn::Sequence(steps) if steps.iter().all(|step| matches!(step, Edn::Sequence(_))) => {
            Some(*steps)
        }
        step => (!step.items().is_empty()).then(|| std::slice::from_ref(step)),
    }
}

fn only_polls(steps: &[Edn<'_>]) -> bool {
    let is_poll = |step: &Edn<'_>| step.items().first().is_some_and(|what| what.is_named("poll"));
    steps.iter().all(|step| *step == Edn::Nil || is_poll(step))
}
