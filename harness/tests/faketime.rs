//! Wall clock faults through libfaketime, on real nodes. Without the library, only the error
//! message is tested.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Output};

fn run(directory: &Path, suite: &str, library: Option<&str>) -> Output {
    fs::write(directory.join("s.yaml"), suite).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_splitbrain"));
    if let Some(library) = library {
        command.env("LIBFAKETIME", library);
    }
    command.args(["run", "s.yaml", "--quiet"]).current_dir(directory).output().unwrap()
}

fn suite(fault: &str) -> String {
    format!(
        "suite: s\ntarget: {{ store: {{ clocks: libfaketime }} }}\ndefaults: {{ duration: 4s, \
         rate: 100 }}\nruns:\n  - name: it\n    workload: register\n    faults:\n      - {fault}\n"
    )
}

#[test]
fn a_missing_library_is_reported_with_how_to_install_it() {
    let directory = tempfile::tempdir().unwrap();
    let jump = suite("clock-jump: { node: leader, by: 1h, at: 1s, for: 1s }");
    let output = run(directory.path(), &jump, Some("/nowhere/libfaketime.so.1"));
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(4), "{stderr}");
    assert!(stderr.contains("apt-get install libfaketime"), "{stderr}");
}

#[test]
fn the_wall_clock_jumps_in_an_unmodified_program_and_nothing_is_left_behind() {
    let directory = tempfile::tempdir().unwrap();
    let jump = suite("clock-jump: { node: all, by: 1h, at: 1s, for: 1s }");
    let output = run(directory.path(), &jump, None);
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    if text.contains("apt-get install libfaketime") {
        // Bypass the test runner's capture, so that CI sees it.
        let line =
            "SKIPPED: libfaketime is not installed; install it: sudo apt-get install libfaketime";
        writeln!(std::io::stderr(), "{line}").unwrap();
        return;
    }
    assert!(matches!(output.status.code(), Some(0 | 3)), "{text}");
    let events = fs::read_to_string(directory.path().join("runs/latest/it/events.jsonl")).unwrap();
    let note = events.lines().find(|line| line.contains("took effect")).expect(&events);
    let steps: Vec<f64> = note
        .split(" jumped by ")
        .skip(1)
        .map(|step| step.split(' ').next().unwrap().parse().unwrap())
        .collect();
    // The jump is as requested, apart from the time it takes to query the node.
    assert!(steps.len() == 3 && steps.iter().all(|step| (step - 3600.0).abs() < 60.0), "{events}");
    let lines = |change| events.lines().filter(move |line| line.contains(change));
    assert_eq!(lines("\"exited\"").count(), 3, "the end of each node is written down: {events}");
    for line in lines("\"started\"") {
        let pid: String = line
            .split("\"pid\":")
            .nth(1)
            .unwrap_or_default()
            .chars()
            .take_while(char::is_ascii_digit)
            .collect();
        let left = Path::new("/dev/shm").join(format!("faketime_shm_{pid}"));
        assert!(!pid.is_empty() && !left.exists(), "{} is left", left.display());
    }
    // A fault that libfaketime cannot inject is refused before anything starts.
    let drift = suite("clock-drift: { node: leader, rate: 25%, at: 1s, for: 1s }");
    let output = run(directory.path(), &drift, None);
    let stderr = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(4), "{stderr}");
    assert!(stderr.contains("libfaketime cannot change the steady clock"), "{stderr}");
}
