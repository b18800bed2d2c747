//! Tests that steps are repeated if they miss, and given up on a dead cluster.

use std::fs;

use splitbrain_record::SuiteRecord;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::toy::Toy;

fn with_steps(steps: &str) -> Toy {
    Toy::new().run("duration: 10m").run("stop: after-faults").run(&format!("steps: {steps}"))
}

/// A step that only takes effect once the node has been restarted.
const PAUSE_AFTER_RECOVERY: &str = "{ faults: [{ pause: { node: n1, for: 500ms, at-most: 1s, \
                                    trigger: { event: log-line, match: restarted-before } } }] }";

/// Returns a store whose node keeps logging that it has restarted.
fn telling_of_restart(steps: &str) -> Toy {
    with_steps(steps).flaw("tells-of-restart")
}

#[test]
fn a_step_that_misses_is_tried_again_after_the_others() {
    let kill = "{ faults: [{ kill: { node: n1, for: 500ms } }] }";
    telling_of_restart(&format!("[{PAUSE_AFTER_RECOVERY}, {kill}]")).ends(PASS, &["attempt 2"]);
}

#[test]
fn a_test_lasts_until_its_last_step_has_ended() {
    Toy::new()
        .flaw("slow-recovery=1")
        .run("evidence: any-fault")
        .run("steps: [{ repeat: 3, faults: [kill: { node: n1, at: 500ms, for: 100ms }] }]")
        .ends(PASS, &["3 faults"]);
}

#[test]
fn the_first_step_waits_for_an_acknowledged_write() {
    let kill = "{ faults: [{ kill: { node: n1, at: 1500ms, for: 100ms } }] }";
    let directory = tempfile::tempdir().unwrap();
    with_steps(&format!("[{kill}]")).flaw("slow-start=4").ends_in(&directory, PASS, &[]);

    let summary = fs::read_to_string(directory.path().join("runs/latest/summary.json")).unwrap();
    let suite: SuiteRecord = serde_json::from_str(&summary).unwrap();
    let [fault] = &suite.runs[0].faults[..] else { panic!("the step was repeated") };
    assert!(fault.requested.unwrap().0 >= 4_000_000, "{fault:?}");
}

#[test]
#[ignore = "long"]
fn a_step_that_always_misses_leaves_the_run_undecided() {
    let toy = telling_of_restart(&format!("[{PAUSE_AFTER_RECOVERY}]"));
    let report = toy.ends(UNDECIDED, &["never began", "attempt 4"]);
    assert!(!report.contains("attempt 5"), "{report}");
}

#[test]
#[ignore = "long"]
fn generated_steps_do_not_each_wait_for_a_dead_cluster() {
    let kill = "{ kill: { node: n1, when: { acknowledged: 5 }, at-most: 2m, for: 100ms } }";
    with_steps(&format!("[{{ repeat: 3, faults: [{kill}] }}]"))
        .flaw("dead-after-restart=no-quorum")
        .target("timeouts: { settle: 4s }")
        .run("evidence: any-fault")
        .ends(FAIL, &["gate serving", "the load had ended"]);
}
