//! Helpers that the tests of the checkers share.

pub(crate) mod notation;
mod random;

use std::cell::RefCell;

pub(crate) use notation::{complete, file, history};
pub(crate) use random::{Model, move_end, random, three_clients};

use crate::checker::check::check_run;
use crate::checker::recheck::brute_force::{self, ParsedOperation};
use crate::history::{Header, History, Micros, Operation, OperationId, Operations, Timestamp};
use crate::operation::{ClientId, Key, NodeId, Op, Outcome, Reason};
use crate::verdict::Verdict;

pub(crate) fn header(workload: &str) -> Header {
    Header::new(workload, 3)
}

/// Returns the stamp of an event in a history whose events are a millisecond apart.
pub(crate) fn stamp(seq: u64) -> Timestamp {
    Timestamp { seq, at: Micros(seq * 1000) }
}

/// Returns an operation at `n1` that has not completed. [`complete`] gives it its ID.
pub(crate) fn invoked(client: u32, op: Op, invoked: Timestamp) -> Operation {
    let (id, client, node) = (OperationId(0), ClientId(client), Some(NodeId(1)));
    let (waited, outcome) = (Micros(0), Outcome::Info(Reason::new("open")));
    Operation {
        id,
        client,
        node,
        via: None,
        op,
        is_final: false,
        waited,
        invoked,
        completed: None,
        outcome,
    }
}

/// Every `FILE_EVERY`th history also goes to the brute force as a file, as a counterexample does,
/// and must get the same result. Doing that for all of them would dominate the time of the tests.
const FILE_EVERY: usize = 16;

/// Returns whether the brute force finds a legal order. `is_part` says that the history is an
/// excerpt. Fails if it is undecided, or if the history's file gets another result.
pub(crate) fn is_possible(history: &History, is_part: bool, case: usize) -> Result<bool, String> {
    let judged = brute_force::judge_parsed(recorded(history), is_part)?;
    if case.is_multiple_of(FILE_EVERY) {
        let contents = file(history);
        let read = if is_part {
            brute_force::judge_file(&contents)?
        } else {
            brute_force::judge_whole_file(&contents)?
        };
        if read != judged {
            return Err(format!("{judged:?}, but of its file {read:?}:\n{contents}"));
        }
    }
    Ok(judged.possible)
}

/// Converts the operations to the form that the brute force parses from a file.
fn recorded(history: &History) -> Vec<ParsedOperation> {
    let recorded = |operation: &Operation| ParsedOperation {
        client: operation.client,
        op: operation.op.clone(),
        node: operation.node,
        is_final: operation.is_final,
        began: operation.invoked.seq as usize,
        began_at: operation.invoked.at.0,
        ended: operation.completed.map(|stamp| stamp.seq as usize),
        ended_at: operation.completed.map_or(u64::MAX, |stamp| stamp.at.0),
        outcome: operation.completed.map(|_| operation.outcome.clone()),
    };
    history.operations.iter().map(recorded).collect()
}

/// Returns a cached key, because allocating one takes longer than judging a small history.
pub(crate) fn key(name: &'static str) -> Key {
    thread_local! {
        static CACHE: RefCell<Vec<(&'static str, Key)>> = const { RefCell::new(Vec::new()) };
    }
    CACHE.with_borrow_mut(|cache| match cache.iter().find(|entry| entry.0 == name) {
        Some((_, key)) => key.clone(),
        None => {
            cache.push((name, Key::new(name)));
            Key::new(name)
        }
    })
}

/// Returns `is_broken`, or an error if the checker's verdict disagrees with it.
pub(crate) fn compare_verdict(
    history: &History,
    verdict: Verdict,
    is_broken: bool,
    why: &dyn std::fmt::Debug,
) -> Result<bool, String> {
    match (verdict, is_broken) {
        (Verdict::Fail, true) => Ok(true),
        (Verdict::Pass | Verdict::Unknown, false) => Ok(false),
        _ => Err(format!("broken: {is_broken}, and {why:#?}\n{}", file(history))),
    }
}

/// Checks that a history fails if one of its prefixes does. `case` chooses the prefix.
pub(crate) fn stays_proven(history: &History, case: usize) -> Result<(), String> {
    let fails = |history: &History| {
        check_run(history).judgements.iter().any(|judgement| judgement.verdict == Verdict::Fail)
    };
    let prefix = prefix(history, case % (2 * history.operations.len()));
    if fails(&prefix) && !fails(history) {
        Err(format!("only the beginning fails:\n{}{}", file(&prefix), file(history)))
    } else {
        Ok(())
    }
}

/// Returns the history up to the event `last`. Operations that complete later are open.
fn prefix(history: &History, last: usize) -> History {
    let until = |operation: &Operation| {
        let mut operation = operation.clone();
        if operation.completed.is_some_and(|stamp| stamp.seq > last as u64) {
            operation.completed = None;
            operation.outcome = Outcome::Info(Reason::new("open"));
        }
        operation
    };
    let begun = history.operations.iter().filter(|operation| operation.invoked.seq <= last as u64);
    let operations = Operations::new(begun.map(until).collect()).expect("a part is in order");
    History { header: history.header.clone(), operations, complete: false }
}
