//! Tests that a step of our own CI job always ends, and that the job names a step that misbehaves.

use std::path::Path;

use crate::support::process;
use crate::support::program::assert_ends;

/// Runs a job with this script, which must make one step fail. Returns the job's output.
#[track_caller]
fn fails(script: &str, expected: &[&str]) -> String {
    let job = format!(". .ci/steps.sh; {script}; step 1m next true; print_summary; exit $failed");
    let mut bash = process::command("bash");
    bash.args(["-c", &job]).current_dir(env!("CARGO_MANIFEST_DIR"));

    let output = assert_ends(&mut bash, 1, expected);
    assert!(output.contains("MiB of disk") && output.contains("ok next"), "{output}");
    output
}

/// Checks that the first process that the job lists is gone.
fn assert_has_ended(output: &str) {
    let pid = output.split_once(" pid ").unwrap().1.split_once(',').unwrap().0;
    assert!(!Path::new("/proc").join(pid).exists(), "{output}");
}

#[test]
fn a_step_that_hangs_ends_at_its_limit() {
    let expected = ["hang failed: it exceeded its time limit of 1 s", "FAILED hang"];
    assert_has_ended(&fails("step 1s hang sleep 600", &expected));
}

#[test]
fn a_leaked_process_that_holds_the_output_is_named_and_ended() {
    let expected = ["leak failed: it left processes behind", "sleep 600", "FAILED leak"];
    assert_has_ended(&fails(
        "start 1m leak setsid --fork env -i sleep 600; collect leak",
        &expected,
    ));
}

#[test]
fn a_step_ends_when_its_processes_exceed_the_memory_limit() {
    let greedy = "python3 -c 'import time; data = b\"x\" * (200 << 20); time.sleep(600)'";
    let script = format!(
        "python3 .ci/supervise.py --name greedy --seconds 60 --memory 100 --log $out/greedy.log -- {greedy}; \
         record greedy $? -"
    );
    assert_has_ended(&fails(&script, &["greedy failed: it exceeded its memory limit of 100 MiB"]));
}
