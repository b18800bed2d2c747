//! Helpers for the tests that compare a checker with the brute-force checker.

pub(crate) mod replay;

pub(crate) use splitbrain_history::testing::*;

use anyhow::{anyhow, bail};
use splitbrain_history::operation::{Outcome, Reason};
use splitbrain_history::verdict::Verdict;
use splitbrain_history::{History, Operation, Operations};

use crate::check::check_run;
use crate::recheck::brute_force::{self, ParsedOperation};

/// Every `FILE_EVERY`th history is also given to the brute-force checker as a file, like a real
/// counterexample, and must get the same result. Doing this for every history would dominate the
/// test time.
const FILE_EVERY: usize = 16;

/// Returns whether the brute-force checker finds a legal order. `is_part` means that the history is
/// an excerpt. Fails if the result is undecided, or if the history's file gets a different result.
pub(crate) fn is_possible(history: &History, is_part: bool, case: usize) -> anyhow::Result<bool> {
    let judged = brute_force::judge_parsed(recorded(history), is_part)?;
    if case.is_multiple_of(FILE_EVERY) {
        let contents = file(history);
        let read = if is_part {
            brute_force::judge_file(&contents)?
        } else {
            brute_force::judge_whole_file(&contents)?
        };
        if read != judged {
            bail!("{judged:?}, but of its file {read:?}:\n{contents}");
        }
    }
    Ok(judged.possible)
}

/// Converts the operations to the form that the brute-force checker parses from a file.
fn recorded(history: &History) -> Vec<ParsedOperation> {
    let recorded = |operation: &Operation| ParsedOperation {
        client: operation.client,
        op: operation.op.clone(),
        node: operation.node,
        is_final: operation.is_final(),
        began: operation.invoked.seq as usize,
        began_at: operation.invoked.at.0,
        ended: operation.completed.map(|stamp| stamp.seq as usize),
        ended_at: operation.completed.map_or(u64::MAX, |stamp| stamp.at.0),
        outcome: operation.completed.map(|_| operation.outcome.clone()),
    };
    history.operations.iter().map(recorded).collect()
}

/// Checks that a history fails if one of its prefixes does. `case` chooses the prefix.
pub(crate) fn stays_proven(history: &History, case: usize) -> anyhow::Result<()> {
    let fails = |history: &History| {
        check_run(history).judgements.iter().any(|judgement| judgement.verdict == Verdict::Fail)
    };
    let prefix = prefix(history, case % (2 * history.operations.len()));
    if fails(&prefix) && !fails(history) {
        Err(anyhow!("only the beginning fails:\n{}{}", file(&prefix), file(history)))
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
