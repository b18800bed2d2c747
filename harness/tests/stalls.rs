//! Tests the `stall` fault and `explore --stall-points` against `racy_server.c`.

use std::fs;

use crate::broken_stores::{FAIL, PASS, Toy, UNDECIDED};
use crate::program::ends;
use crate::traced::Server;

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
fn a_sweep_names_the_function_of_the_race_and_a_replay_aims_at_it() {
    needs!(Ptrace);
    let server = server("");
    let sweep = "explore suite.yaml --stall-points --first --jobs 2";
    ends(
        server.path(),
        sweep,
        FAIL,
        &["fails at act_in (random)", "plan random at act_in how often"],
    );

    let runs =
        fs::read_dir(server.path().join("runs/latest")).unwrap().map(|entry| entry.unwrap().path());
    let finding = runs.into_iter().find(|run| run.join("finding.md").exists()).unwrap();
    ends(server.path(), &format!("replay {}", finding.display()), FAIL, &["SIGABRT"]);
}

#[test]
#[ignore = "long"]
fn a_sweep_passes_only_if_it_has_tried_a_function() {
    needs!(Ptrace);
    let server = server("");
    let sweep =
        |pattern| format!("explore suite.yaml --stall-points --rounds 1 --functions {pattern}");

    ends(server.path(), &sweep("prepare --functions fin*sh"), PASS, &["random 2 2 0 0 0 0"]);
    ends(
        server.path(),
        &sweep("never_called"),
        UNDECIDED,
        &["none of the selected functions runs"],
    );
}

#[test]
#[ignore = "long"]
fn a_part_without_points_passes_if_another_part_has_them() {
    needs!(Ptrace);
    let server = server("");
    let sweep = "explore suite.yaml --stall-points --rounds 1 --functions prepare --seed 1";

    ends(server.path(), &format!("{sweep} --part 1/2"), PASS, &[]);
    ends(server.path(), &format!("{sweep} --part 2/2"), PASS, &[]);
}

#[test]
#[ignore = "long"]
fn a_store_in_python_is_refused() {
    needs!(Ptrace);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), Toy::new().write_to(&directory)).unwrap();
    ends(directory.path(), "explore suite.yaml --stall-points", ENVIRONMENT, &["runs on Python"]);
}
