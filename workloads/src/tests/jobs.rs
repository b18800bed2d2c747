//! Compares the job checker with a direct definition, on random histories.

use rand::RngExt;

use super::jepsen;
use crate::checker::streams::jobs::*;
use crate::import::{ModelName, ParsedHistory};
use crate::operation::Value;
use crate::verdict::Verdict;

/// Returns whether one job violates exactly-once execution, by the definition.
fn is_broken(all: &[Operation], job: Value) -> bool {
    let times = |operation: &Operation| match &operation.what {
        Action::Read(jobs) if operation.is_done() => {
            jobs.iter().filter(|other| **other == job).count()
        }
        Action::Run(of) => usize::from(*of == job && operation.is_done()),
        _ => 0,
    };
    let is_read =
        |operation: &&Operation| matches!(operation.what, Action::Read(_)) && operation.is_done();
    let adds = || all.iter().filter(|operation| operation.what == Action::Add(job));
    let may_be_after = |add: &Operation, done: &Operation| !add.is_failed && !done.is_before(add);
    let seen = || all.iter().filter(|operation| times(operation) > 0);
    // The job ran, but no add can have preceded the run.
    if seen().any(|done| !adds().any(|add| may_be_after(add, done))) {
        return true;
    }
    let Some(last) = all.iter().rfind(is_read) else {
        return seen().count() > 1;
    };
    let is_work = |operation: &&Operation| !matches!(operation.what, Action::Read(_));
    let is_over = all
        .iter()
        .filter(is_work)
        .all(|operation| operation.began.max(operation.ended.unwrap_or(0)) < last.began);
    let is_due = |operation: &Operation| {
        operation.is_before(last) && (times(operation) > 0 || is_over && !operation.is_failed)
    };
    let is_undone = times(last) == 0 && seen().chain(adds()).any(is_due);
    is_undone || all.iter().filter(is_read).any(|operation| times(operation) > 1)
}

#[test]
fn random_histories_agree_with_the_definition() {
    jepsen::try_all("jobs", |stream| {
        let mut operations: Vec<(usize, String)> = Vec::new();
        for job in 1..=2 {
            let end = ["ok", "ok", "ok", "ok", "info", "fail"][stream.random_range(0..6)];
            operations.push((0, format!("add-job {job} => {end}")));
            for _ in 0..stream.random_range(0..3) {
                let end = ["ok", "info", "fail"][stream.random_range(0..3)];
                operations.push((stream.random_range(0..3), format!("run-job {job} => {end}")));
            }
        }
        for _ in 0..stream.random_range(0..3) {
            let seen = ["1", "2", "1 2", "2 1", "1 2", "1 1 2", ""][stream.random_range(0..7)];
            operations.push((stream.random_range(0..4), format!("read => ok [{seen}]")));
        }
        let events = jepsen::overlapping(&operations, stream);
        let (recording, judgement) = jepsen::judge(&events, ModelName::Jobs);
        let ParsedHistory::Jobs(all) = &recording else { unreachable!() };
        let is_broken = [1, 2].into_iter().any(|job| is_broken(all, Value::number(job)));
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}
