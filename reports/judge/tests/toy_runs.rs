//! Judges recorded runs of the cluster tests, most of which are long tests. See `scripts/dev/record-toy-runs.py`.

use std::fs::{self, File};
use std::io;

use flate2::read::GzDecoder;
use splitbrain_history::jsonl;
use splitbrain_judge::{ExitCode, evaluate};
use splitbrain_record::json;

#[test]
fn every_recorded_run_gets_the_exit_code_that_its_cluster_test_asserts() {
    let cases = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/toy-runs")).unwrap();
    let cases: Vec<_> = cases.map(Result::unwrap).collect();
    assert!(!cases.is_empty());

    let mut wrong = Vec::new();
    for case in cases {
        let text = io::read_to_string(GzDecoder::new(File::open(case.path()).unwrap())).unwrap();
        let (events, history) = text.split_at(text.find("\n\n").unwrap() + 1);
        let events = json::read_events(events.as_bytes()).unwrap();
        let history = jsonl::read(history.trim_start().as_bytes()).unwrap();

        let run = evaluate(&events, &history).unwrap().record;
        let name = case.file_name().into_string().unwrap();
        if !name.ends_with(&format!(".{}.gz", ExitCode::from_result(run.result) as u8)) {
            wrong.push(format!("{name}: {}: {}", run.result, run.why));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
