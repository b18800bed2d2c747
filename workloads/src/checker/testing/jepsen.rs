//! Small histories of other tools, and what is said of them.

use rand::seq::SliceRandom;

use super::notation::jepsen_events;
use crate::import::{ModelName, ParsedHistory};
use crate::import::{ReadOptions, open};
use crate::long_tests;
use crate::operation::Value;
use crate::seed::{Seed, Stream};
use crate::verdict::Judgement;

/// The events of operations that overlap by chance. Each has a process, and those of one process
/// follow each other.
pub(crate) fn overlapping(operations: &[(usize, String)], stream: &mut Stream) -> String {
    let events = operations.iter().map(|(process, text)| {
        let events = jepsen_events(&format!("{process} {text}"));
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
pub(crate) type Written = (Value, u64, Option<u64>);

/// Whether the writes have an order that keeps to real time and begins with the values that each
/// reader saw until it ended. Tries all of them.
pub(crate) fn has_order(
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
pub(crate) fn try_all(name: &str, mut case: impl FnMut(&mut Stream) -> bool) {
    let mut stream = Seed(11).stream(name);
    let cases = long_tests::cases(20_000);
    let impossible = (0..cases).filter(|_| case(&mut stream)).count();
    assert!(
        impossible > cases / 8 && impossible < cases * 9 / 10,
        "{impossible} of {cases} are impossible"
    );
}

/// Reads and judges such a history of a model.
pub(crate) fn judge(text: &str, model: ModelName) -> (ParsedHistory, Judgement) {
    let events = jepsen_events(text);
    let (recording, _) = open(&mut events.as_bytes(), &ReadOptions::default())
        .unwrap_or_else(|error| panic!("{error}\n{events}"));
    assert_eq!(recording.model(), model, "{events}");
    let judgement = crate::judge::assess(&recording).judgements.remove(0);
    (recording, judgement)
}
