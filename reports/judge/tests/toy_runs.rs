//! Judges runs recorded from the cluster tests, most of which are long tests. See
//! `scripts/dev/record-toy-runs.py`.
//!
//! `toy-runs.txt` lists each recording's outcomes, so a diff shows which checks a change affected.
//! Run the test with `SPLITBRAIN_UPDATE_CASES=1` to regenerate it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use flate2::read::GzDecoder;
use splitbrain_history::jsonl;
use splitbrain_judge::evaluate;
use splitbrain_record::{EVENTS_VERSION, ExitCode, RunRecord, json};

#[test]
fn every_recorded_run_gets_the_exit_code_that_its_cluster_test_asserts() {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    let mut cases: Vec<_> =
        fs::read_dir(tests.join("toy-runs")).unwrap().map(|case| case.unwrap().path()).collect();
    cases.sort();
    assert!(!cases.is_empty());

    let mut wrong = Vec::new();
    let mut outcomes = String::new();
    for case in cases {
        let run = judge(&case);
        let name = case.file_name().unwrap().to_string_lossy();
        if !name.ends_with(&format!(".{}.gz", ExitCode::from_result(run.result) as u8)) {
            wrong.push(format!("{name}: {}: {}", run.result, run.why));
        }
        outcomes += &format!("{name}: {}\n{}\n", run.result, unmet_checks(&run));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    let listing = tests.join("toy-runs.txt");
    if std::env::var_os("SPLITBRAIN_UPDATE_CASES").is_some() {
        fs::write(&listing, &outcomes).unwrap();
    }
    let expected = fs::read_to_string(listing).unwrap();
    assert!(
        outcomes == expected,
        "the outcomes have changed; set SPLITBRAIN_UPDATE_CASES=1 and review the diff"
    );
}

fn judge(recording: &Path) -> RunRecord {
    let text = io::read_to_string(GzDecoder::new(File::open(recording).unwrap())).unwrap();
    let (events, history) = text.split_at(text.find("\n\n").unwrap() + 1);
    let header = format!("{{\"events\":{EVENTS_VERSION}}}\n");
    assert!(events.starts_with(&header), "{recording:?} has an old format; record the runs again");

    let events = json::read_events(&mut events.as_bytes()).unwrap();
    let history = jsonl::read(history.trim_start().as_bytes()).unwrap();
    evaluate(&events, &history).unwrap().record
}

/// Lists the checks that were broken or unknown, one per line.
fn unmet_checks(run: &RunRecord) -> String {
    let mut lines = String::new();
    for check in &run.checks {
        if check.outcome.is_broken() {
            lines += &format!("  {}: broken\n", check.name);
        } else if let Some(cause) = check.outcome.cause() {
            lines += &format!("  {}: unknown ({cause:?})\n", check.name);
        }
    }
    lines
}
