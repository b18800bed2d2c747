//! Tests clock faults on `clock_server.c`, which prints what its clocks and timeouts do.

use std::collections::BTreeSet;

use crate::support::exit_codes::{PASS, UNDECIDED};
use crate::support::traced_server::Server;

const WAYS_TO_WAIT: usize = 9;

const HOUR_BACK: &str = "{ clock-jump: { node: n1, by: 1h, to: back, at: 1s, for: 2s } }";

const STEADY_JUMP: &str = "{ clock-jump: { node: n1, clock: steady, by: 1h, at: 1s, for: 2s } }";

fn server(script: &str, faults: &str) -> Server {
    Server::compile("clock_server.c", &[]).with(script, faults)
}

/// Returns how many hours ahead the wall clock was over time, with consecutive duplicates removed.
/// We only count samples where all ways to read the clock agree.
fn offsets(server: &Server) -> Vec<i64> {
    let hours = |seconds: &str| (seconds.parse::<f64>().unwrap() / 3600.0).round() as i64;
    let log = server.log();
    let lines = log.lines().map(|line| line.split(' ').map(hours).collect::<BTreeSet<_>>());

    let mut offsets: Vec<i64> = lines.filter(|line| line.len() == 1).flatten().collect();
    offsets.dedup();
    offsets
}

fn ways_that_ended(server: &Server) -> BTreeSet<String> {
    server.log().lines().filter_map(|line| Some(line.strip_suffix(" ended")?.to_string())).collect()
}

#[test]
fn the_wall_clock_jumps_in_a_static_program_behind_a_script_without_an_environment() {
    needs!(Ptrace);
    let server = Server::compile("clock_server.c", &["-static"]);
    let server = server.with("env -i setsid -w ./server $1 $2 read; exit", HOUR_BACK);

    server.run(PASS, "n1 read its wall clock 3600s behind");
    assert_eq!(offsets(&server), [0, -1, 0]);
}

#[test]
#[ignore = "long"]
fn a_wrong_clock_stays_wrong_across_a_pause_and_a_restart() {
    needs!(Ptrace);
    let healed = |label| format!("trigger: {{ event: fault-healed, label: {label}, delay: 1s }}");
    let faults = format!(
        "{{ clock-jump: {{ node: n1, by: 1h, at: 1s, until: {{ {} }}, at-most: 50s }} }}, \
             {{ pause: {{ node: n1, at: 2s, for: 300ms, label: pause }} }}, \
             {{ kill: {{ node: n1, {}, for: 100ms, label: kill }} }}",
        healed("kill"),
        healed("pause")
    );
    let server = server("exec ./server $1 $2 read", &faults);

    server.run(PASS, "the kernel reported n1 as stopped");
    assert_eq!(offsets(&server), [0, 1, 0]);
}

#[test]
#[ignore = "long"]
fn a_strobe_steps_the_wall_clock_many_times() {
    needs!(Ptrace);
    let strobe = "{ clock-strobe: { node: n1, by: 1h, period: 70ms, at: 1s, for: 3s } }";
    let server = server("exec ./server $1 $2 read", strobe);

    server.run(PASS, "n1 read its wall clock in a strobe of 3600s");
    assert!(offsets(&server).starts_with(&[0, 1, 0, 1, 0]), "{}", server.log());
}

#[test]
#[ignore = "long"]
fn a_fast_clock_ends_waits_that_began_before_it() {
    needs!(Ptrace);
    // Without the fault, none of these waits ends within the run.
    let fast = "{ clock-drift: { node: n1, rate: 10000%, at: 1s, for: 5s } }";
    let server = server("exec ./server $1 $2 90000", fast);

    server.run(PASS, "n1 read both clocks at 10000 %");
    assert_eq!(ways_that_ended(&server).len(), WAYS_TO_WAIT, "{}", server.log());
}

#[test]
#[ignore = "long"]
fn no_wait_ends_early_by_a_slow_clock() {
    needs!(Ptrace);
    let slow = "{ clock-drift: { node: n1, rate: 20%, at: 1s, for: 3s } }";
    let server = server("exec ./server $1 $2 100", slow);
    server.run(PASS, "n1 read both clocks at 20 %");

    // The heal sets the wall clock forward.
    let log = server.log();
    let early: Vec<&str> = log.lines().filter(|line| line.ends_with("early")).collect();
    assert!(matches!(early[..], [] | ["wall-futex early"]), "{log}");
    assert_eq!(ways_that_ended(&server).len(), WAYS_TO_WAIT, "{log}");
}

#[test]
#[ignore = "long"]
fn a_wrong_clock_that_only_a_helper_reads_has_no_effect() {
    needs!(Ptrace);
    let script = "while date >/dev/null; do sleep 0.1; done & ./server $1 $2 idle";
    server(script, HOUR_BACK).run(UNDECIDED, "n1's server never read a skewed clock");
}

#[test]
#[ignore = "long"]
fn a_wrong_clock_that_only_short_lived_children_read_has_an_effect() {
    needs!(Ptrace);
    server("exec ./server $1 $2 children", HOUR_BACK).run(PASS, "n1 read its wall clock");
}

#[test]
#[ignore = "long"]
fn a_server_whose_first_thread_has_exited_is_not_down() {
    needs!(Ptrace);
    let stop_and_go = "{ pause: { node: n1, at: 1s, for: 200ms } }";
    server("exec ./server $1 $2 no-main", &format!("{HOUR_BACK}, {stop_and_go}"))
        .run(UNDECIDED, "reported n1 as stopped");
}

#[test]
fn the_tick_counter_and_the_uptime_follow_the_steady_clock() {
    needs!(Ptrace);
    let server = server("exec ./server $1 $2 uptime", STEADY_JUMP);

    server.run(PASS, "n1 read its steady clock 3600s ahead");
    assert_eq!(offsets(&server), [0, 1]);
}

#[test]
#[ignore = "long"]
fn a_clock_that_cannot_be_shifted_is_named() {
    needs!(Ptrace);
    for reader in ["exec 9</proc/uptime;", "while cat /proc/uptime; do sleep 0.1; done &"] {
        server(&format!("{reader} exec ./server $1 $2 uptime"), STEADY_JUMP)
            .run(UNDECIDED, "n1 read the real time from /proc/uptime");
    }
}
