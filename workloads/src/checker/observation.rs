//! Operations of the models that fit neither our own vocabulary nor a sequential specification: logs,
//! jobs and watches, of which only other tools have histories. Each has a checker of its own here.

use crate::history::OperationId;
use crate::operation::ClientId;

/// One operation. `T` says what was asked and answered, in the words of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation<T> {
    /// Who asked.
    pub client: ClientId,
    /// Its beginning, as a place in the order of events.
    pub began: u64,
    /// Its end, likewise. `None` if its outcome is unknown: then it never certainly ended.
    pub ended: Option<u64>,
    /// Whether it certainly had no effect.
    pub is_failed: bool,
    /// What was asked and answered.
    pub what: T,
}

impl<T> Observation<T> {
    /// Whether it was acknowledged.
    pub fn is_done(&self) -> bool {
        self.ended.is_some() && !self.is_failed
    }

    /// Whether its outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        self.ended.is_none()
    }

    /// Whether it ended before another one began.
    pub fn is_before(&self, other: &Self) -> bool {
        self.ended.is_some_and(|ended| ended < other.began)
    }
}

/// The operations with their ids, which are their places in the slice.
pub(super) fn numbered<T>(
    operations: &[Observation<T>],
) -> impl Iterator<Item = (OperationId, &Observation<T>)> {
    (0..).map(OperationId).zip(operations)
}

/// How a text of an operation ends that was not acknowledged.
pub(super) fn outcome<T>(operation: &Observation<T>) -> &'static str {
    match (operation.is_failed, operation.ended) {
        (true, _) => " (failed)",
        (false, None) => " (no answer)",
        (false, Some(_)) => "",
    }
}

#[cfg(test)]
pub(super) mod testing {
    //! Small histories of other tools, and what is said of them.

    use rand::seq::SliceRandom;

    use crate::import::{ModelName, ParsedHistory};
    use crate::import::{ReadOptions, open};
    use crate::long_tests;
    use crate::operation::Value;
    use crate::seed::{Seed, Stream};
    use crate::verdict::{Judgement, Verdict};

    /// The events of operations. `0 send [[:send x a]] => ok [[:send x [0 a]]]` is one that ended
    /// before the next line; any other line is an event.
    pub(in crate::checker) fn events(text: &str) -> String {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        let event = |line: &str| match line.split_once(" => ") {
            None => format!("{line}\n"),
            Some((asked, answer)) => {
                let (process, asked) = asked.split_once(' ').expect("a process");
                let (function, value) = asked.split_once(' ').unwrap_or((asked, "nil"));
                let (kind, answer) = answer.split_once(' ').unwrap_or((answer, value));
                format!(
                    "{process} :invoke :{function} {value}\n{process} :{kind} :{function} {answer}\n"
                )
            }
        };
        lines.map(event).collect()
    }

    /// The events of operations that overlap by chance. Each has a process, and those of one process
    /// follow each other.
    pub(in crate::checker) fn overlapping(
        operations: &[(usize, String)],
        stream: &mut Stream,
    ) -> String {
        let events = operations.iter().map(|(process, text)| {
            let events = events(&format!("{process} {text}"));
            (*process, events.lines().map(str::to_string).collect::<Vec<_>>())
        });
        let events: Vec<_> = events.collect();
        let mut turns: Vec<usize> =
            events.iter().flat_map(|(process, lines)| lines.iter().map(|_| *process)).collect();
        turns.shuffle(stream);
        let lines = |of: usize| {
            events.iter().filter(move |(process, _)| *process == of).flat_map(|(_, lines)| lines)
        };
        let mut taken = vec![0; turns.iter().max().map_or(0, |last| last + 1)];
        let mut all = String::new();
        for process in turns {
            all += lines(process).nth(taken[process]).expect("a turn for each event");
            all += "\n";
            taken[process] += 1;
        }
        all
    }

    /// A write that may have been done: its value, its beginning, and its end if it was acknowledged.
    pub(in crate::checker) type Written = (Value, u64, Option<u64>);

    /// Whether the writes have an order that keeps to real time and begins with the values that each
    /// reader saw until it ended. Tries all of them.
    pub(in crate::checker) fn has_order(
        writes: &[Written],
        seen: &[(Vec<Value>, u64)],
        order: &mut Vec<Written>,
    ) -> bool {
        let left = || writes.iter().filter(|it| !order.iter().any(|done| done.0 == it.0));
        let is_next = |it: &&Written| !left().any(|other| other.2.is_some_and(|end| end < it.1));
        let next: Vec<Written> = left().filter(is_next).copied().collect();
        if next.is_empty() {
            return seen.iter().all(|(values, ended)| {
                let is_seen = |write: &Written| values.contains(&write.0) && write.1 < *ended;
                order.get(..values.len()).is_some_and(|first| first.iter().all(is_seen))
            });
        }
        next.into_iter().any(|write| {
            order.push(write);
            let is_found = has_order(writes, seen, order);
            order.pop();
            is_found
        })
    }

    /// Counts the impossible of many random histories, of which a case says whether it is one, and
    /// that there are enough of both.
    pub(in crate::checker) fn try_all(name: &str, mut case: impl FnMut(&mut Stream) -> bool) {
        let mut stream = Seed(11).stream(name);
        let cases = long_tests::cases(20_000);
        let impossible = (0..cases).filter(|_| case(&mut stream)).count();
        assert!(
            impossible > cases / 8 && impossible < cases * 9 / 10,
            "{impossible} of {cases} are impossible"
        );
    }

    /// Reads and judges such a history of a model.
    pub(in crate::checker) fn judge(text: &str, model: ModelName) -> (ParsedHistory, Judgement) {
        let events = events(text);
        let (recording, _) = open(&mut events.as_bytes(), &ReadOptions::default())
            .unwrap_or_else(|error| panic!("{error}\n{events}"));
        assert_eq!(recording.model(), model, "{events}");
        let judgement = crate::judge::assess(&recording).judgements.remove(0);
        (recording, judgement)
    }

    /// The verdict, and the operations and the sentence of each anomaly.
    pub(in crate::checker) fn told(text: &str, model: ModelName) -> String {
        let (recording, judgement) = judge(text, model);
        let Judgement { verdict, summary, .. } = &judgement;
        // As `golden_page` looks for it.
        let mut told = match verdict {
            Verdict::Fail => {
                let operations = recording.operations();
                format!("{summary} of a {}, {operations} operations: impossible", model.name())
            }
            _ => format!("{verdict}: {summary}"),
        };
        for anomaly in &judgement.anomalies {
            match crate::judge::explain(&recording, anomaly) {
                Some(explanation) => {
                    for call in explanation.calls {
                        let mark = if call.is_refused { ">" } else { " " };
                        told += &format!("\n  {mark} {} {}", call.client, call.text);
                    }
                    told += &format!("\n    {}", explanation.sentences.join("\n    "));
                }
                _ => told += &format!("\n    {}: {}", anomaly.kind, anomaly.explanation.join(" ")),
            }
        }
        told
    }
}
