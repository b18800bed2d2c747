//! Tests of the checker of jobs.

use rand::RngExt;

use super::*;
use crate::checker::observation::testing;
use crate::import::{ModelName, ParsedHistory};

fn all(texts: &[&str]) -> String {
    let told = |text: &&str| testing::told(text, ModelName::Jobs);
    texts.iter().map(told).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_job_that_is_driven_again_after_its_worker_died_is_done_once() {
    let driven_again = "0 add-job 7 => ok
                        1 run-job 7 => info
                        2 run-job 7 => ok
                        3 read => ok [7]";
    // The second run found the work done, as the read shows.
    let found_done = "0 add-job 7 => ok
                      1 run-job 7 => ok
                      2 run-job 7 => ok
                      3 read => ok [7]";
    let nobody_looked = "0 submit {:id 7, :what mail} => ok
                         1 run nil => ok 7
                         1 run nil => fail";
    let unknown_add = "0 add-job 7 => info
                       0 add-job 8 => fail
                       1 read => ok [{:name 7, :start 1, :end 2} {:name 7, :start 1, :end nil}]";
    insta::assert_snapshot!(all(&[driven_again, found_done, nobody_looked, unknown_add]), @r"
    pass: 1 job, each done once
    pass: 1 job, each done once
    pass: 1 job, each done once
    pass: 2 jobs, each done once
    ");
}

#[test]
fn a_job_that_is_done_twice_or_never_is_found() {
    let seen_twice = "0 add-job 7 => ok
                      1 run-job 7 => info
                      2 run-job 7 => ok
                      3 read => ok [7 7]";
    let run_twice = "0 add-job 7 => ok
                     1 run-job 7 => ok
                     2 run-job 7 => ok";
    let never = "0 add-job 7 => ok
                 0 add-job 8 => ok
                 1 run-job 7 => info
                 1 run-job 8 => ok
                 3 read => ok [8]";
    let forgotten = "0 add-job 7 => ok
                     1 read => ok [7]
                     1 read => ok []
                     0 add-job 8 => ok";
    let strange = "0 add-job 7 => ok
                   0 add-job 8 => fail
                   1 run-job 6 => ok
                   1 run-job 8 => ok
                   1 run-job 9 => ok
                   0 add-job 9 => ok
                   3 read => ok [6 7 8 9]";
    insta::assert_snapshot!(all(&[seen_twice, run_twice, never, forgotten, strange]), @r"
    1 duplicate of a jobs, 4 operations: impossible
      > c3 read runs of [7 7]
        duplicate: c3 read two runs of job 7: it was done twice.
    1 duplicate of a jobs, 3 operations: impossible
        c1 run job 7
      > c2 run job 7
        duplicate: c1 ran job 7, and c2 ran it again: it was done twice.
    1 lost-write of a jobs, 5 operations: impossible
      > c0 add job 7
        c3 read runs of [8]
        lost-write: c0 added job 7, but when c3 looked at the end, it had not been done.
    1 lost-write of a jobs, 4 operations: impossible
      > c1 read runs of [7]
        c1 read runs of []
        lost-write: c1 read a run of job 7, but when c1 looked at the end, it had not been done.
    1 future-read, 2 phantom, 2 aborted-read of a jobs, 7 operations: impossible
      > c1 run job 6
        phantom: c1 ran job 6, which nobody added.
      > c3 read runs of [6 7 8 9]
        phantom: c3 read a run of job 6, which nobody added.
        c0 add job 8 (failed)
      > c1 run job 8
        aborted-read: c1 ran job 8, but c0 was told that it had not been accepted.
      > c1 run job 9
        c0 add job 9
        future-read: c1 ran job 9 before c0 began to add it.
        c0 add job 8 (failed)
      > c3 read runs of [6 7 8 9]
        aborted-read: c3 read a run of job 8, but c0 was told that it had not been accepted.
    ");
}

#[test]
fn a_job_that_may_still_be_done_is_undecided() {
    let died = "0 add-job 7 => ok
                0 add-job 8 => ok
                1 run-job 7 => ok
                1 run-job 8 => info";
    let twice = "0 add-job 7 => ok
                 1 run-job 7 => info
                 2 run-job 7 => ok";
    let later = "0 add-job 7 => ok
                 1 read => ok [7]
                 0 add-job 8 => ok";
    let nothing = "0 add-job 7 => ok";
    insta::assert_snapshot!(all(&[died, twice, later, nothing]), @r"
    unknown: 1 of 2 jobs may be undone or done twice: nobody looked afterwards
    unknown: 1 of 1 job may be undone or done twice: nobody looked afterwards
    unknown: 1 of 2 jobs may be undone or done twice: nobody looked afterwards
    unknown: no job was said to be done, so nothing can be checked
    ");
}

/// The promise, in words about one job.
fn is_broken(all: &[Operation], job: Value) -> bool {
    let times = |it: &Operation| match &it.what {
        Action::Read(jobs) if it.is_done() => jobs.iter().filter(|it| **it == job).count(),
        Action::Run(of) => usize::from(*of == job && it.is_done()),
        _ => 0,
    };
    let is_read = |it: &&Operation| matches!(it.what, Action::Read(_)) && it.is_done();
    let adds = || all.iter().filter(|it| it.what == Action::Add(job));
    let may_be_after = |add: &Operation, done: &Operation| !add.is_failed && !done.is_before(add);
    let seen = || all.iter().filter(|it| times(it) > 0);
    // It was done, but nobody can have added it before.
    if seen().any(|done| !adds().any(|add| may_be_after(add, done))) {
        return true;
    }
    let Some(last) = all.iter().rfind(is_read) else {
        return seen().count() > 1;
    };
    let is_work = |it: &&Operation| !matches!(it.what, Action::Read(_));
    let is_over =
        all.iter().filter(is_work).all(|it| it.began.max(it.ended.unwrap_or(0)) < last.began);
    let is_due = |it: &Operation| it.is_before(last) && (times(it) > 0 || is_over && !it.is_failed);
    let is_undone = times(last) == 0 && seen().chain(adds()).any(is_due);
    is_undone || all.iter().filter(is_read).any(|it| times(it) > 1)
}

#[test]
fn random_histories_are_judged_as_the_promise_says_job_by_job() {
    testing::try_all("jobs", |stream| {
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
        let events = testing::overlapping(&operations, stream);
        let (recording, judgement) = testing::judge(&events, ModelName::Jobs);
        let ParsedHistory::Jobs(all) = &recording else { unreachable!() };
        let is_broken = [1, 2].into_iter().any(|job| is_broken(all, Value::number(job)));
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}
