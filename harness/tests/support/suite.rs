//! Runs a suite, and asserts on its result.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::exit_codes::USAGE;
use crate::support::{process, program};

/// Runs `suite` as [`program::ends`] does, and asserts that `check` recomputes the same result.
#[track_caller]
pub(crate) fn ends(directory: &Path, suite: &str, code: i32, expected: &[&str]) -> String {
    fs::write(directory.join("suite.yaml"), suite).unwrap();
    let report = program::ends(directory, "run suite.yaml --seed 1 --verbose", code, expected);
    if code != USAGE && directory.join("runs/latest/summary.json").is_file() {
        let checked = program::ends(directory, "check runs/latest", code, &[]);
        assert!(!checked.contains("in the run; now"), "{checked}");
        record(&directory.join("runs/latest/only"), code);
    }
    report
}

/// Asserts that `symptom` is among the findings that failed the latest run in `directory`.
#[track_caller]
pub(crate) fn assert_failed_for(directory: &Path, symptom: &str) {
    let summary = fs::read_to_string(directory.join("runs/latest/summary.json")).unwrap();
    let suite: splitbrain_record::SuiteRecord = serde_json::from_str(&summary).unwrap();
    let failures = suite.runs[0].workloads().flat_map(splitbrain_record::RunRecord::failures);
    let symptoms: Vec<String> = failures.map(|finding| finding.symptom.to_string()).collect();
    assert!(symptoms.iter().any(|found| found == symptom), "it failed for {symptoms:?}");
}

/// Returns the newest results in `out`. We can't use the `latest` link, because not every command
/// sets it.
pub(crate) fn newest(out: &Path) -> PathBuf {
    let entries = fs::read_dir(out).unwrap().map(|entry| entry.unwrap());
    let entries = entries.filter(|entry| entry.file_type().unwrap().is_dir());
    entries.map(|entry| entry.path()).max().unwrap()
}

/// Keeps a run for `scripts/dev/record-toy-runs.py`, under the test's name and the exit code that it expects.
fn record(run: &Path, code: i32) {
    let Ok(directory) = std::env::var("SPLITBRAIN_RECORD_RUNS") else { return };
    let test = std::thread::current().name().unwrap_or("unnamed").replace("::", "-");
    let mut names = (1..).map(|number| format!("{directory}/{test}-{number}.{code}"));
    let copy = names.find(|name| !fs::exists(name).unwrap()).unwrap();
    if run.is_dir() {
        assert!(process::command("cp").arg("-r").arg(run).arg(copy).status().unwrap().success());
    }
}
