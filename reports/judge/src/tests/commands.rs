//! Variations of a recorded run of the user's own workload, which passes under a partition.

use splitbrain_history::Micros;
use splitbrain_record::{CommandKind, Execution, SuitePlan, SuiteRecord};

use super::*;

const CASE: &str = "commands";

/// Judges the case after `edit` has changed each execution.
fn with_executions(edit: impl Fn(&mut Execution)) -> String {
    let (mut events, history) = load_case(CASE, &[]);
    for record in &mut events {
        if let Event::Executed(execution) = &mut record.event {
            edit(execution);
        }
    }
    let record = evaluate(&events, &history).unwrap().record;
    format!("{}: {}", record.result, record.why)
}

fn assertion(state: &str) -> String {
    format!(r#"{{"assertion":{{"message":"m","state":"{state}","reporter":{{"execution":1}}}}}}"#)
}

#[test]
fn only_exit_code_1_of_a_command_fails_the_run() {
    for (end, output, expected) in [
        (ExecutionEnd::Exited(1), "", "fail"),
        (ExecutionEnd::Exited(1), "  File \"buy.py\", line 3", "undecided"),
        (ExecutionEnd::Exited(137), "", "undecided"),
        (ExecutionEnd::TimedOut, "", "undecided"),
        (ExecutionEnd::Killed, "", "pass"),
    ] {
        let decision = with_executions(|execution| {
            if execution.number == 1 {
                execution.end = end;
                execution.output = vec![output.to_string()];
            }
        });
        assert!(decision.starts_with(expected), "{end:?}: {decision}");
    }
}

#[test]
fn commands_that_tested_nothing_do_not_pass() {
    let lacks = |check: &str, edit: fn(&mut Execution)| {
        let decision = with_executions(edit);
        assert!(
            decision.starts_with(&format!("undecided: not enough evidence for {check}:")),
            "{decision}"
        );
    };

    lacks("drivers", |execution| execution.kind = CommandKind::Finally);
    lacks("drivers", |execution| execution.sent = Some(0));
    lacks("assertions", |execution| execution.kind = CommandKind::ParallelDriver);
    lacks("served-around-faults", |execution| {
        (execution.began, execution.ended) = (Micros(0), Micros(0))
    });
    lacks("served-around-faults", |execution| {
        (execution.began, execution.ended) = (Micros(60_000_000), Micros(60_000_000))
    });
}

#[test]
fn assertions_count_in_every_workload() {
    for case in [CASE, "converged"] {
        let result = |added: &[&str]| judge_case(case, &[], added).result;
        let malformed = r#"{"malformed-assertion":"why"}"#;

        assert_eq!(result(&[&assertion("awaited")]), RunResult::Pass);
        assert_eq!(result(&[malformed]), RunResult::Undecided);
        assert_eq!(result(&[&assertion("failed"), &assertion("held"), malformed]), RunResult::Fail);
    }
}

#[test]
fn a_required_assertion_must_hold_in_one_run_of_the_suite() {
    const REQUIRED: Edit = (r#""expectation":"#, r#""required_assertions":["*"],"expectation":"#);
    let result = |edits: &[Edit], states: [&str; 2]| {
        let runs = states.map(|state| judge_case(CASE, edits, &[&assertion(state)]));
        let plan = SuitePlan::for_tests([&runs[0].name]);
        conclude(SuiteRecord { plan, runs: runs.into(), ..sample_suite("release-gate") }).result
    };

    assert_eq!(result(&[], ["awaited", "awaited"]), RunResult::Pass);
    assert_eq!(result(&[REQUIRED], ["awaited", "awaited"]), RunResult::Fail);
    assert_eq!(result(&[REQUIRED], ["reached", "awaited"]), RunResult::Pass);
}
