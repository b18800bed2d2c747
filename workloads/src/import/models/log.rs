//! Logs with offsets, as Jepsen's workload `kafka` writes them, with which it tests Kafka and Redpanda
//! and Maelstrom its students:
//!
//! ```text
//! {:process 0, :type :ok, :f :assign, :value [x y]}
//! {:process 0, :type :ok, :f :send, :value [[:send x [7 a]]]}
//! {:process 1, :type :ok, :f :poll, :value [[:poll {x [[6 b] [7 a]], y []}]]}
//! ```
//!
//! Each message stands behind its offset. `:txn` has steps of both kinds. A send that was asked has no
//! offset yet, and one that was answered may have none or `nil`. `:crash` ends a consumer;
//! `:debug-topic-partitions` is passed over. Called by [`super`] alone.

use rustc_hash::FxHashMap;

use super::{text_key, whole_value};
use crate::checker::streams::log::{Action, History, How, LogId, Message, Operation, Step};
use crate::history::HistoryError;
use crate::import::edn::Edn;
use crate::import::events::{End, Told};
use crate::operation::{Key, Value};

const STEPS: &str = "steps such as [[:send x 1]] or [[:poll]]";

/// A history of logs.
pub(super) fn history(told: &[Told<'_>]) -> Result<History, HistoryError> {
    let mut reader = Reader::default();
    for told in told {
        if let Some(what) = reader.action(told)? {
            let is_failed = told.end == End::Fail;
            let Told { client, began, ended, .. } = *told;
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

    fn action(&mut self, told: &Told<'_>) -> Result<Option<Action>, HistoryError> {
        let how = match told.function {
            "debug-topic-partitions" => return Ok(None),
            // The next consumer of the client has no logs yet.
            "crash" => return Ok(Some(Action::Choose { logs: Vec::new(), how: How::Assigned })),
            "send" | "poll" | "txn" => return self.transaction(told).map(Some),
            "assign" if told.consumed.from_beginning => How::AssignedFromBeginning,
            "assign" => How::Assigned,
            "subscribe" => How::Subscribed,
            _ => {
                let expected = "a function of a log: send, poll, txn, assign or subscribe";
                return Err(told.wrong(expected, &told.asked));
            }
        };
        let logs = self.logs(&told.asked);
        let logs = logs.ok_or_else(|| told.wrong("logs such as [x y]", &told.asked))?;
        Ok(Some(Action::Choose { logs, how }))
    }

    fn transaction(&mut self, told: &Told<'_>) -> Result<Action, HistoryError> {
        let asked = match (&told.asked, &told.end) {
            (Edn::Nil, End::Ok(answer)) => answer,
            (asked, _) => asked,
        };
        let asked = steps(asked).ok_or_else(|| told.wrong(STEPS, asked))?;
        let answer = match &told.end {
            End::Ok(answer) => Some(answer),
            // What came before it failed or got lost.
            _ => Some(&told.again).filter(|value| matches!(value, Edn::Sequence(_))),
        };
        let answered = match answer {
            None | Some(Edn::Nil) => asked,
            Some(answer) => {
                // One poll may have asked several times.
                let fits = |answered: &&[Edn<'_>]| {
                    answered.len() == asked.len()
                        || [*answered, asked].iter().all(|it| only_polls(it))
                };
                let answered = steps(answer).filter(fits);
                let expected = "an answer to each step of the transaction";
                answered.ok_or_else(|| told.wrong(expected, answer))?
            }
        };
        // In a history of completions alone, what was asked is what was answered.
        let is_asked =
            told.asked != Edn::Nil && (told.end_place.is_some() || told.end == End::Open);
        let steps = answered.iter().enumerate().map(|(at, answered)| {
            let asked = asked.get(at).filter(|_| is_asked);
            self.step(told, asked, answered)
        });
        let steps = steps.collect::<Result<Vec<_>, _>>()?;
        let mut rebalanced = Vec::new();
        if let Some(Edn::Sequence(events)) = told.consumed.rebalances {
            self.history.tells_rebalances = true;
            for keys in events.iter().filter_map(|event| event.get("keys")) {
                rebalanced.extend(self.logs(keys).unwrap_or_default());
            }
        }
        Ok(Action::Transaction { steps, rebalanced })
    }

    fn step(
        &mut self,
        told: &Told<'_>,
        asked: Option<&Edn<'_>>,
        answered: &Edn<'_>,
    ) -> Result<Step, HistoryError> {
        match answered.items() {
            [what, log, message] if what.is_named("send") => {
                let was_asked = asked.is_some_and(|asked| asked.items().get(2) == Some(message));
                let (offset, value) = match message {
                    // Before it was answered a pair is a message.
                    Edn::Sequence(pair) if pair.len() == 2 && !was_asked => {
                        (self.offset(told, &pair[0])?, whole_value(&pair[1]))
                    }
                    message => (None, whole_value(message)),
                };
                let sent =
                    asked.and_then(|asked| asked.items().get(2)).filter(|sent| **sent != Edn::Nil);
                if let Some(sent) = sent.filter(|sent| !message.holds(sent)) {
                    let expected = format!("the message {sent} that was sent, behind its offset");
                    return Err(told.wrong(&expected, answered));
                }
                if let Some(key) = asked.and_then(|asked| asked.items().get(1))
                    && key != log
                {
                    return Err(told.wrong(&format!("an answer for the log {key}"), answered));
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
                        return Err(told.wrong("messages such as [[0 a] [1 b]]", messages));
                    };
                    for message in *messages {
                        let (offset, value) = self.message(told, message)?;
                        all.push(Message { log, offset, value });
                    }
                }
                Ok(Step::Poll(all))
            }
            _ => Err(told.wrong(STEPS, answered)),
        }
    }

    fn message(&self, told: &Told<'_>, message: &Edn<'_>) -> Result<(u64, Value), HistoryError> {
        if let Edn::Sequence(pair) = message
            && let [offset, value] = *pair
            && let Some(offset) = self.offset(told, offset)?
        {
            return Ok((offset, whole_value(value)));
        }
        Err(told.wrong("a message behind its offset, such as [0 a]", message))
    }

    fn offset(&self, told: &Told<'_>, offset: &Edn<'_>) -> Result<Option<u64>, HistoryError> {
        match offset {
            Edn::Nil => Ok(None),
            Edn::Int(number) if *number >= 0 => Ok(Some(number.unsigned_abs())),
            other => Err(told.wrong("an offset, a whole number from 0 on", other)),
        }
    }
}

/// The steps of a transaction; one may stand alone, as `[:send x 1]`. Who asks for nothing polls.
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
