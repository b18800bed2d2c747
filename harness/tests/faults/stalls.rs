//! Tests the `stall` fault against `racy_server.c`.

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::toy::Toy;
use crate::support::traced_server::Server;

const ENVIRONMENT: i32 = 4;

fn server(faults: &str) -> Server {
    Server::compile("racy_server.c", &[]).with("exec ./server $1 $2", faults)
}

fn stall(function: &str) -> String {
    format!("{{ stall: {{ node: n1, function: {function}, late: 1s, at: 1s, for: 1s }} }}")
}

#[test]
fn only_a_thread_that_is_late_between_a_check_and_its_use_shows_the_race() {
    needs!(Ptrace);
    server(&stall("act_in")).run(FAIL, "SIGABRT");
    server(&stall("prepare")).run(PASS, "stopped on entering prepare, and 1 of 1 other threads");
}

#[test]
#[ignore = "long"]
fn a_function_that_does_not_run_has_no_effect_and_an_unknown_one_is_an_error() {
    needs!(Ptrace);
    server(&stall("never_called")).run(UNDECIDED, "no thread of n1 entered never_called");
    server(&stall("misspelled")).run(ENVIRONMENT, "has no function `misspelled`");
}

#[test]
#[ignore = "long"]
fn a_kill_ends_a_stall() {
    needs!(Ptrace);
    let stall = "{ stall: { node: n1, function: act_in, at: 1s, for: 50s } }";
    let kill = "{ kill: { node: n1, trigger: { event: fault-active, match: stall }, for: 100ms } }";
    server(&format!("{stall}, {kill}")).run(PASS, "then fault");
}

#[test]
#[ignore = "long"]
fn a_store_in_python_is_refused() {
    needs!(Ptrace);
    Toy::new().run(&format!("faults: [{}]", stall("main"))).ends(ENVIRONMENT, &["runs on Python"]);
}
