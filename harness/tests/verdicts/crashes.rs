//! Tests that a node that crashes during a graceful stop fails the run, while an orderly exit
//! doesn't.

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, UNDECIDED};
use crate::support::toy::Toy;

const STOP: &str = "faults: [{ stop: { node: n1, at: 700ms, for: 100ms } }]";

/// Returns a store that is started by this shell script. `"$@"` is the server's command line.
fn behind(script: &str) -> Toy {
    Toy::new()
        .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
        .target(&format!("files: {{ start.sh: '{script}' }}"))
        .run("duration: 3s")
        .run(STOP)
}

#[test]
fn death_by_another_signal_is_a_crash() {
    Toy::new().flaw("on-stop=SIGBUS").run(STOP).ends(FAIL, &["no-crash BROKEN", "SIGBUS"]);
}

#[test]
#[ignore = "long"]
fn an_unlisted_exit_code_in_a_rolling_restart_is_a_crash() {
    Toy::new()
        .flaw("on-stop=7")
        .target("exits: [0]")
        .run("faults: [{ restart: { node: all, down: 100ms, at: 700ms, for: 1s } }]")
        .ends(FAIL, &["no-crash BROKEN", "exit code 7"]);
}

#[test]
#[ignore = "long"]
fn a_very_long_crash_line_in_a_log_is_still_a_crash() {
    behind(r#"(printf FATAL; head -c 1200000 /dev/zero | tr "\0" x; echo) >&2; exec "$@""#)
        .target("crash: [FATAL]")
        .ends(FAIL, &["gate no-crash: n1 logged: FATALxxx"]);
}

#[test]
#[ignore = "long"]
fn a_crash_is_detected_even_if_the_wrapping_shell_dies_first() {
    behind(r#""$@"; echo ended"#)
        .flaw("on-stop=SIGSEGV")
        .ends(FAIL, &["no-crash BROKEN", "SIGSEGV"]);
}

#[test]
#[ignore = "long"]
fn a_crash_that_a_shell_reports_as_its_exit_code_is_detected() {
    behind(r#"trap : TERM; "$@"; exit $?"#)
        .flaw("on-stop=SIGABRT")
        .ends(FAIL, &["no-crash BROKEN", "exit code 134"]);
}

#[test]
#[ignore = "long"]
fn an_orderly_exit_behind_a_shell_with_a_helper_passes() {
    behind(r#"sleep 100 & "$@"; echo ended"#).target("exits: [0]").ends(PASS, &[]);
}

#[test]
#[ignore = "long"]
fn a_server_that_the_stop_does_not_reach_is_not_blamed() {
    behind(r#"setsid "$@" & wait"#).ends(ENVIRONMENT, &["n1 still responds after SIGTERM"]);
}

#[test]
#[ignore = "long"]
fn a_server_that_its_supervisor_had_to_restart_does_not_pass() {
    let script = r#"while :; do "$@" & echo $! >server; wait; done"#;
    let task = r#"{ steps: ['sh -c "kill -KILL $(cat {folder}/server)"'], observe: 'cat {folder}/server' }"#;
    Toy::new()
        .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
        .target(&format!("files: {{ start.sh: '{script}' }}"))
        .target(&format!("tasks: {{ end: {task} }}"))
        .run("duration: 4s")
        .run("faults: [{ task: { name: end, at: 1500ms, for: 1s } }]")
        .ends(UNDECIDED, &["no-crash UNKNOWN"]);
}
