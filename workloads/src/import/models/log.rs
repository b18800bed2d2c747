//! Imports Jepsen's `kafka` workload, which is also used for Redpanda and by Maelstrom.
//!
//! ```text
//! {:process 0, :type :ok, :f :assign, :value [x y]}
//! {:process 0, :type :ok, :f :send, :value [[:send x [7 a]]]}
//! {:process 1, :type :ok, :f :poll, :value [[:poll {x [[6 b] [7 a]], y []}]]}
//! ```
//!
//! Each message follows its offset. A `:txn` mixes sends and polls. The invocation of a send has no
//! offset, and its completion may have none or `nil`. `:crash` ends a consumer, and
//! `:debug-topic-partitions` is ignored.

use rustc_hash::FxHashMap;

use super::{text_key, value_or_nil};
use crate::checker::streams::log::{Action, AssignMode, History, LogId, Message, Operation, Step};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{Key, Value};

const STEPS: &str = "steps such as [[:send x 1]] or [[:poll]]";

pub(super) fn history(raw: &[RawOperation<'_>]) -> Result<History, HistoryError> {
    let mut reader = Reader::default();
    for raw in raw {
        if let Some(what) = reader.action(raw)? {
            let is_failed = raw.end == Completion::Fail;
            let RawOperation { client, began, ended, .. } = *raw;
            reader.history.operations.push(Operation { client, began, ended, is_failed, what });
        }
    }
    Ok(reader.history)
}

#[derive(Default)]
struct Reader {
    history: History,
    logs: FxHashMap<Key, LogId>,
}

impl Reader {
    fn log(&mut self, key: &Edn<'_>) -> LogId {
        let key = text_key(key);
        let names = &mut self.history.logs;
        *self.logs.entry(key).or_insert_with_key(|key| {
            names.push(key.clone());
            names.len() as LogId - 1
        })
    }

    fn logs(&mut self, keys: &Edn<'_>) -> Option<Vec<LogId>> {
        match keys {
            Edn::Nil => Some(Vec::new()),
            Edn::Sequence(keys) => Some(keys.iter().map(|key| self.log(key)).collect()),
            _ => None,
        }
    }

    fn action(&mut self, raw: &RawOperation<'_>) -> Result<Option<Action>, HistoryError> {
        let mode = match raw.function {
            "debug-topic-partitions" => return Ok(None),
            // The client's next consumer starts without logs.
            "crash" => {
                return Ok(Some(Action::Assign { logs: Vec::new(), mode: AssignMode::Assigned }));
            }
            "send" | "poll" | "txn" => return self.transaction(raw).map(Some),
            "assign" if raw.consumer.from_beginning => AssignMode::AssignedFromBeginning,
            "assign" => AssignMode::Assigned,
            "subscribe" => AssignMode::Subscribed,
            _ => {
                let expected = "a function of a log: send, poll, txn, assign or subscribe";
                return Err(raw.malformed(expected, &raw.argument));
            }
        };
        let logs = self.logs(&raw.argument);
        let logs = logs.ok_or_else(|| raw.malformed("logs such as [x y]", &raw.argument))?;
        Ok(Some(Action::Assign { logs, mode }))
    }

    fn transaction(&mut self, raw: &RawOperation<'_>) -> Result<Action, HistoryError> {
        let argument = match (&raw.argument, &raw.end) {
            (Edn::Nil, Completion::Ok(answer)) => answer,
            (argument, _) => argument,
        };
        let argument = steps(argument).ok_or_else(|| raw.malformed(STEPS, argument))?;
        let answer = match &raw.end {
            Completion::Ok(answer) => Some(answer),
            // The results before the failure or timeout.
            _ => Some(&raw.error_value).filter(|value| matches!(value, Edn::Sequence(_))),
        };
        let answered = match answer {
            None | Some(Edn::Nil) => argument,
            Some(answer) => {
                // One poll operation may contain several polls.
                let fits = |answered: &&[Edn<'_>]| {
                    answered.len() == argument.len()
                        || [*answered, argument].iter().all(|steps| only_polls(steps))
                };
                let answered = steps(answer).filter(fits);
                let expected = "an answer to each step of the transaction";
                answered.ok_or_else(|| raw.malformed(expected, answer))?
            }
        };
        // In a completions-only history, the request is just a copy of the response.
        let is_asked =
            raw.argument != Edn::Nil && (raw.end_position.is_some() || raw.end == Completion::Open);
        let steps = answered.iter().enumerate().map(|(at, answered)| {
            let argument = argument.get(at).filter(|_| is_asked);
            self.step(raw, argument, answered)
        });
        let steps = steps.collect::<Result<Vec<_>, _>>()?;
        let mut rebalanced = Vec::new();
        if let Some(Edn::Sequence(events)) = raw.consumer.rebalances {
            self.history.records_rebalances = true;
            for keys in events.iter().filter_map(|event| event.get("keys")) {
                rebalanced.extend(self.logs(keys).unwrap_or_default());
            }
        }
        Ok(Action::Transaction { steps, rebalanced })
    }

    fn step(
        &mut self,
        raw: &RawOperation<'_>,
        argument: Option<&Edn<'_>>,
        answered: &Edn<'_>,
    ) -> Result<Step, HistoryError> {
        match answered.items() {
            [what, log, message] if what.is_named("send") => {
                let was_asked =
                    argument.is_some_and(|argument| argument.items().get(2) == Some(message));
                let (offset, value) = match message {
                    // If the invocation has the same pair, the pair is the message, not an offset
                    // and a message.
                    Edn::Sequence(pair) if pair.len() == 2 && !was_asked => {
                        (self.offset(raw, &pair[0])?, value_or_nil(&pair[1]))
                    }
                    message => (None, value_or_nil(message)),
                };
                let sent = argument
                    .and_then(|argument| argument.items().get(2))
                    .filter(|sent| **sent != Edn::Nil);
                if let Some(sent) = sent.filter(|sent| !message.holds(sent)) {
                    let expected = format!("the message {sent} that was sent, after its offset");
                    return Err(raw.malformed(&expected, answered));
                }
                if let Some(key) = argument.and_then(|argument| argument.items().get(1))
                    && key != log
                {
                    return Err(raw.malformed(&format!("an answer for the log {key}"), answered));
                }
                Ok(Step::Send { log: self.log(log), value, offset })
            }
            [] if *answered == Edn::Nil => Ok(Step::Poll(Vec::new())),
            [what] | [what, Edn::Nil] if what.is_named("poll") => Ok(Step::Poll(Vec::new())),
            [what, Edn::Map(logs)] if what.is_named("poll") => {
                let mut all = Vec::new();
                for (log, messages) in *logs {
                    let log = self.log(log);
                    let Edn::Sequence(messages) = messages else {
                        return Err(raw.malformed("messages such as [[0 a] [1 b]]", messages));
                    };
                    for message in *messages {
                        let (offset, value) = self.message(raw, message)?;
                        all.push(Message { log, offset, value });
                    }
                }
                Ok(Step::Poll(all))
            }
            _ => Err(raw.malformed(STEPS, answered)),
        }
    }

    fn message(
        &self,
        raw: &RawOperation<'_>,
        message: &Edn<'_>,
    ) -> Result<(u64, Value), HistoryError> {
        if let Edn::Sequence(pair) = message
            && let [offset, value] = *pair
            && let Some(offset) = self.offset(raw, offset)?
        {
            return Ok((offset, value_or_nil(value)));
        }
        Err(raw.malformed("a message after its offset, such as [0 a]", message))
    }

    fn offset(
        &self,
        raw: &RawOperation<'_>,
        offset: &Edn<'_>,
    ) -> Result<Option<u64>, HistoryError> {
        match offset {
            Edn::Nil => Ok(None),
            Edn::Int(number) if *number >= 0 => Ok(Some(number.unsigned_abs())),
            other => Err(raw.malformed("an offset, a whole number from 0 on", other)),
        }
    }
}

/// Returns the steps of a transaction. A single step need not be wrapped, as in `[:send x 1]`, and
/// nil is a poll.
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
