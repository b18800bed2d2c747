//! A node that crashes while it is asked to stop fails the run, and an orderly end does not.

use crate::broken_stores::{ENVIRONMENT, FAIL, PASS, Toy};

const STOP: &str = "faults: [{ stop: { node: n1, at: 700ms, for: 100ms } }]";

/// A node that is started by this shell script; `"$@"` is the server.
fn behind(script: &str) -> Toy {
    Toy::new()
        .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
        .target(&format!("files: {{ start.sh: '{script}' }}"))
        .run("duration: 3s")
        .run(STOP)
}

#[test]
fn death_of_another_signal_is_a_crash() {
    Toy::new().flaw("on-stop=SIGBUS").run(STOP).ends(FAIL, &["no-crash", "SIGBUS"]);
}

#[test]
fn an_unlisted_exit_code_in_a_rolling_restart_is_a_crash() {
    Toy::new()
        .flaw("on-stop=7")
        .target("exits: [0]")
        .run("faults: [{ rolling-restart: { down: 100ms, at: 700ms, for: 1s } }]")
        .ends(FAIL, &["no-crash", "exit code 7"]);
}

#[test]
fn a_crash_behind_a_shell_that_dies_first_is_seen() {
    behind(r#""$@"; echo ended"#).flaw("on-stop=SIGSEGV").ends(FAIL, &["no-crash", "SIGSEGV"]);
}

#[test]
fn a_crash_that_a_shell_reports_as_its_exit_code_is_seen() {
    behind(r#"trap : TERM; "$@"; exit $?"#)
        .flaw("on-stop=SIGABRT")
        .ends(FAIL, &["no-crash", "exit code 134"]);
}

#[test]
fn an_orderly_end_behind_a_shell_with_a_helper_passes() {
    behind(r#"sleep 100 & "$@"; echo ended"#).target("exits: [0]").ends(PASS, &[]);
}

#[test]
fn a_server_that_the_stop_does_not_reach_is_not_blamed() {
    behind(r#"setsid "$@" & wait"#).ends(ENVIRONMENT, &["n1 still answers after SIGTERM"]);
}
