//! Helpers for random histories in Jepsen's log format.

use rand::seq::SliceRandom;

use crate::import::{ModelName, ParsedHistory, ReadOptions, open};
use crate::long_tests;
use crate::operation::Value;
use crate::seed::{Seed, Stream};
use crate::testing::notation::jepsen_events;
use crate::verdict::Judgement;

/// Interleaves the events of `(process, operation)` pairs at random. Each process stays sequential.
pub(crate) fn overlapping(operations: &[(usize, String)], stream: &mut Stream) -> String {
    let events = operations.iter().map(|(process, line)| {
        let events = jepsen_events(&format!("{process} {line}"));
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

/// A write that may have taken effect: its value, its invocation, and its completion if it was
/// acknowledged.
pub(crate) type PossibleWrite = (Value, u64, Option<u64>);

/// Returns whether some order of the writes respects real time and has each reader's values as a
/// prefix that began before the reader ended. Tries all orders.
pub(crate) fn has_order(
    writes: &[PossibleWrite],
    seen: &[(Vec<Value>, u64)],
    order: &mut Vec<PossibleWrite>,
) -> bool {
    let left = || writes.iter().filter(|write| !order.iter().any(|done| done.0 == write.0));
    let is_next =
        |write: &&PossibleWrite| !left().any(|other| other.2.is_some_and(|end| end < write.1));
    let next: Vec<PossibleWrite> = left().filter(is_next).copied().collect();
    if next.is_empty() {
        return seen.iter().all(|(values, ended)| {
            let is_seen = |write: &PossibleWrite| values.contains(&write.0) && write.1 < *ended;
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

/// Runs `case`, which returns whether its random history is illegal, many times. Asserts that both
/// results are common.
pub(crate) fn try_all(name: &str, mut case: impl FnMut(&mut Stream) -> bool) {
    let mut stream = Seed(11).stream(name);
    let cases = long_tests::cases(20_000);
    let impossible = (0..cases).filter(|_| case(&mut stream)).count();
    assert!(
        impossible > cases / 8 && impossible < cases * 9 / 10,
        "{impossible} of {cases} are impossible"
    );
}

/// Imports and judges a history, which must be of `model`.
pub(crate) fn judge(line: &str, model: ModelName) -> (ParsedHistory, Judgement) {
    let events = jepsen_events(line);
    let (parsed, _) = open(&mut events.as_bytes(), &ReadOptions::default())
        .unwrap_or_else(|error| panic!("{error}\n{events}"));
    assert_eq!(parsed.model(), model, "{events}");
    let judgement = crate::judge::assess(&parsed).judgements.remove(0);
    (parsed, judgement)
}
