//! Helpers that the tests of the checkers share.

pub(crate) mod jepsen;
mod notation;
mod random;

use std::cell::RefCell;

pub(crate) use notation::{complete, file, history};
pub(crate) use random::{Model, move_end, random, three_clients};

use super::recheck::brute_force::{self, Recorded};
use super::run_all as judge;
use crate::history::{Header, History, Operation};
use crate::operation::{Key, Outcome, Reason};
use crate::verdict::Verdict;

pub(crate) fn header(workload: &str) -> Header {
    Header::new(workload, 3)
}

/// Of every so many histories one goes to the brute force as the text of its file, as a counterexample
/// does, and must be judged there as it is without. Writing and reading files takes longer than all the
/// rest of a case.
const FILED: usize = 16;

/// Whether some order explains a history, by the brute force. `is_part` if it is one of a longer one.
///
/// # Errors
///
/// It is undecided, or the file is judged otherwise than what it is the file of.
pub(crate) fn is_possible(history: &History, is_part: bool, case: usize) -> Result<bool, String> {
    let judged = brute_force::judge_recorded(recorded(history), is_part)?;
    if case.is_multiple_of(FILED) {
        let text = file(history);
        let read = match is_part {
            true => brute_force::judge_file(&text)?,
            false => brute_force::judge_whole_file(&text)?,
        };
        if read != judged {
            return Err(format!("{judged:?}, but of its file {read:?}:\n{text}"));
        }
    }
    Ok(judged.possible)
}

/// The operations as the brute force reads them from a file.
fn recorded(history: &History) -> Vec<Recorded> {
    let recorded = |operation: &Operation| Recorded {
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

/// A key that was made once: to make one takes longer than to judge it.
pub(crate) fn key(name: &'static str) -> Key {
    thread_local! {
        static MADE: RefCell<Vec<(&'static str, Key)>> = const { RefCell::new(Vec::new()) };
    }
    MADE.with_borrow_mut(|made| match made.iter().find(|it| it.0 == name) {
        Some((_, key)) => key.clone(),
        None => {
            made.push((name, Key::new(name)));
            Key::new(name)
        }
    })
}

/// Whether a checker found what there is.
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

/// Whatever is proven of a beginning of a history must be proven of the whole. Every random history
/// of the checkers' tests is cut off somewhere for this; `case` says where.
pub(crate) fn stays_proven(history: &History, case: usize) -> Result<(), String> {
    let fails = |history: &History| judge(history).iter().any(|it| it.verdict == Verdict::Fail);
    let beginning = beginning(history, case % (2 * history.operations.len()));
    match fails(&beginning) && !fails(history) {
        true => Err(format!("only the beginning fails:\n{}{}", file(&beginning), file(history))),
        false => Ok(()),
    }
}

/// The history up to one event. What was not answered by then is open.
fn beginning(history: &History, last: usize) -> History {
    let until = |operation: &Operation| {
        let mut operation = operation.clone();
        if operation.completed.is_some_and(|stamp| stamp.seq > last as u64) {
            operation.completed = None;
            operation.outcome = Outcome::Info(Reason::new("open"));
        }
        operation
    };
    let begun = history.operations.iter().filter(|it| it.invoked.seq <= last as u64);
    let operations =
        crate::history::Operations::new(begun.map(until).collect()).expect("a part is in order");
    History { header: history.header.clone(), operations, complete: false }
}
