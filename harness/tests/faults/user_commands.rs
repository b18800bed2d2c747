//! Tests that we never blame a failing user command on the store, and never count it as evidence.

use std::fs;

use crate::support::exit_codes::{ENVIRONMENT, PASS, UNDECIDED};
use crate::support::toy::Toy;

const SET: &str = "touch {folder}/flag";
const CLEAR: &str = "rm -f {folder}/flag";
const IS_SET: &str = "test -e {folder}/flag";

fn with_fault(inject: &str, heal: &str, proof: &str) -> Toy {
    Toy::new().run(&format!(
        "faults: [{{ command: {{ node: n1, inject: '{inject}', heal: '{heal}', proof: '{proof}', \
         at: 500ms, for: 500ms }} }}]"
    ))
}

#[test]
fn a_command_fault_is_proven_before_during_and_after() {
    with_fault(SET, CLEAR, IS_SET).ends(PASS, &["failed after the heal"]);
}

#[test]
#[ignore = "long"]
fn a_failing_injection_is_no_evidence_and_is_healed() {
    let outside = tempfile::tempdir().unwrap();
    let flag = outside.path().join("flag").display().to_string();
    let inject = format!("sh -c \"touch {flag}; iptabels -F\"");
    let report = with_fault(&inject, &format!("mv {flag} {flag}.healed"), "false")
        .ends(ENVIRONMENT, &["fault 1 (command)", "exit code 127"]);
    assert!(!report.contains("succeeded during it"), "{report}");
    assert!(fs::exists(format!("{flag}.healed")).unwrap());
}

#[test]
#[ignore = "long"]
fn a_heal_that_fails_or_heals_nothing_is_not_the_fault_of_the_store() {
    with_fault(SET, "false", IS_SET).ends(ENVIRONMENT, &["`heal: false` failed for n1"]);
    with_fault(SET, "true", IS_SET)
        .target("timeouts: { settle: 2s }")
        .ends(ENVIRONMENT, &["still succeeds"]);
}

#[test]
#[ignore = "long"]
fn a_fault_that_is_over_before_its_heal_had_no_effect() {
    // The proof consumes the flag, so it succeeds once.
    with_fault(SET, CLEAR, "rm {folder}/flag").ends(UNDECIDED, &["before the heal"]);
}

#[test]
#[ignore = "long"]
fn a_failing_promote_command_is_not_the_fault_of_the_store() {
    Toy::new()
        .nodes(2)
        .target("role: /role")
        .target("promote: { command: sh -c promoet }")
        .run("faults: [{ promote: { node: n2, at: 500ms, for: 500ms } }]")
        .ends(ENVIRONMENT, &["the `promote` command failed for n2"]);
}

fn with_task(steps: &str, observe: &str) -> Toy {
    Toy::new()
        .target(&format!("tasks: {{ flag: {{ steps: ['{steps}'], observe: '{observe}' }} }}"))
        .run("duration: 4s")
        .run("faults: [{ task: { name: flag, at: 500ms, for: 1s } }]")
}

const SHOW: &str = r#"sh -c "test -e {folder}/flag && echo set || echo clear""#;

#[test]
fn a_task_counts_if_it_changes_what_is_observed() {
    with_task(SET, SHOW).ends(PASS, &[r#""clear" before the task and "set" after it"#]);
}

#[test]
#[ignore = "long"]
fn a_task_that_fails_or_changes_nothing_had_no_effect() {
    with_task("true", SHOW).ends(UNDECIDED, &[r#"still returns "clear""#]);
    with_task("false", SHOW).ends(UNDECIDED, &["the task did not finish in time"]);
    with_task("sleep 1", "date +%s").ends(UNDECIDED, &["changes without the task"]);
}

#[test]
#[ignore = "long"]
fn a_task_that_cannot_be_run_is_not_the_fault_of_the_store() {
    with_task("sh -c reshrad", SHOW).ends(ENVIRONMENT, &["fault 1 (task)", "exit code 127"]);
}
