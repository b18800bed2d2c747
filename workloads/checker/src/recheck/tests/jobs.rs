//! Compares the job checker with a direct definition, on random histories.

use rand::RngExt;
use splitbrain_history::operation::{ClientId, Value};
use splitbrain_history::seed::Stream;
use splitbrain_history::testing;
use splitbrain_history::verdict::Verdict;

use crate::types::jobs::*;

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
    // The job ran, but no add could have preceded the run.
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
    testing::try_all("jobs", |stream| {
        let mut actions = Vec::new();
        for job in [1, 2].map(Value::number) {
            actions.push(Action::Add(job));
            actions.extend(vec![Action::Run(job); stream.random_range(0..3)]);
        }
        for _ in 0..stream.random_range(0..3) {
            let results: [&[i64]; 7] = [&[1], &[2], &[1, 2], &[2, 1], &[1, 2], &[1, 1, 2], &[]];
            let seen = results[stream.random_range(0..results.len())];
            actions.push(Action::Read(seen.iter().copied().map(Value::number).collect()));
        }

        let all = overlapping(actions, stream);
        let judgement = check(&all);
        let is_broken = [1, 2].into_iter().any(|job| is_broken(&all, Value::number(job)));
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{all:#?}");
        is_broken
    });
}

/// Gives each action a random outcome, and a time close to its position.
fn overlapping(actions: Vec<Action>, stream: &mut Stream) -> Vec<Operation> {
    let mut all = Vec::new();
    for (index, what) in (0_u64..).zip(actions) {
        // The last two digits make all times distinct.
        let began = 100 * (index + stream.random_range(0..5_u64)) + index;
        let end = began + 100 * stream.random_range(0..3_u64) + 50;
        let (ended, is_failed) = match stream.random_range(0..6) {
            0 => (None, false),
            1 => (Some(end), true),
            _ => (Some(end), false),
        };
        all.push(Operation { client: ClientId(index as u32), began, ended, is_failed, what });
    }
    all.sort_by_key(|operation| operation.began);
    all
}
