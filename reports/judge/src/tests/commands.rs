//! Tests variations on a recorded run where the user's own workload passes under a partition.

use splitbrain_history::Micros;
use splitbrain_record::{CommandKind, Execution, FaultRecord, SuitePlan, SuiteRecord};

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
fn any_nonzero_exit_code_fails_the_run_whatever_was_printed() {
    for (end, expected) in [
        (ExecutionEnd::Exited(1), "fail"),
        (ExecutionEnd::Exited(101), "fail"),
        (ExecutionEnd::Exited(134), "fail"),
        (ExecutionEnd::Exited(127), "environment"),
        (ExecutionEnd::TimedOut, "undecided"),
        (ExecutionEnd::Stuck, "undecided"),
        (ExecutionEnd::Stopped, "pass"),
        (ExecutionEnd::Killed, "pass"),
    ] {
        let decision = with_executions(|execution| {
            if execution.number == 1 {
                execution.end = end;
                execution.output = vec!["  File \"buy.py\", line 3".to_string()];
            }
        });
        assert!(decision.starts_with(expected), "{end:?}: {decision}");
    }
}

#[test]
fn a_junit_file_tells_a_failed_test_from_a_failed_fixture() {
    let decide = |failed: &[&str]| {
        with_executions(|execution| {
            execution.end = ExecutionEnd::Exited(1);
            execution.failed_tests = failed.iter().map(|test| test.to_string()).collect();
            execution.broken_tests = vec!["test_refund".to_string()];
        })
    };

    assert!(decide(&[]).starts_with("undecided"), "{}", decide(&[]));
    assert!(
        decide(&["test_sale"]).starts_with("fail")
            && decide(&["test_sale"]).contains("test_sale failed")
    );
}

#[test]
fn a_stuck_driver_leaves_the_decision_to_an_eventually_command() {
    let decision = with_executions(|execution| match execution.kind {
        CommandKind::Finally => execution.kind = CommandKind::Eventually,
        _ => execution.end = ExecutionEnd::Stuck,
    });
    assert!(decision.starts_with("pass"), "{decision}");
}

#[test]
fn a_stuck_command_is_not_excused_by_its_own_next_execution() {
    let decision = with_executions(|execution| {
        execution.name = "finally_unique.sh".to_string();
        match execution.kind {
            CommandKind::Finally => execution.kind = CommandKind::Eventually,
            _ => execution.end = ExecutionEnd::Stuck,
        }
    });
    assert!(decision.contains("finally_unique.sh hung"), "{decision}");
}

#[test]
fn commands_that_tested_nothing_do_not_pass() {
    // Judges the case with only some requests: `keeps` selects them by their time relative to the
    // fault.
    let decide = |keeps: fn(Micros, &FaultRecord) -> bool| {
        let (mut events, history) = load_case(CASE, &[]);
        let fault = evaluate(&events, &history).unwrap().record.faults.remove(0);
        events.retain(|record| {
            !matches!(record.event, Event::Activity(_)) || keeps(record.us, &fault)
        });
        evaluate(&events, &history).unwrap().record.why
    };
    let lacks = |check: &str, why: String| {
        assert!(why.contains(&format!("not enough evidence for {check}:")), "{why}");
    };

    lacks("operations", decide(|_, _| false));
    lacks("traffic-into-faults", decide(|at, fault| Some(at) < fault.healed));
    lacks("traffic-into-faults", decide(|at, fault| Some(at) > fault.healed));
    lacks("assertions", with_executions(|execution| execution.kind = CommandKind::ParallelDriver));
}

#[test]
fn a_check_that_never_ran_is_unknown() {
    let (mut events, history) = load_case(CASE, &[]);
    for record in &mut events {
        if let Event::Commands(commands) = &mut record.event {
            commands.push(("anytime_balance".to_string(), CommandKind::Anytime));
        }
    }

    let record = evaluate(&events, &history).unwrap().record;
    assert!(
        record.result == RunResult::Undecided && record.why.contains("anytime_balance never ran"),
        "{}",
        record.why
    );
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

#[test]
fn a_command_that_sends_nothing_after_a_fault_is_reported_as_hung() {
    let (mut events, history) = load_case(CASE, &[]);
    let began = events.iter().find_map(|record| match &record.event {
        Event::FaultEnded(fault) => fault.in_force,
        _ => None,
    });
    events.retain(|record| !matches!(record.event, Event::Activity(_)) || Some(record.us) < began);
    for record in &mut events {
        match &mut record.event {
            Event::Executed(check) if check.kind == CommandKind::Finally => {
                check.kind = CommandKind::Eventually;
            }
            Event::Executed(driver) if driver.kind.is_driver() => driver.end = ExecutionEnd::Stuck,
            _ => {}
        }
    }

    let record = evaluate(&events, &history).unwrap().record;
    assert_eq!(record.result, RunResult::Undecided);
    assert!(record.why.contains(" hung ") && !record.why.contains("not enough"), "{}", record.why);
}
