//! Replays many short faults on a real cluster. The faults must keep their recorded order, and the
//! reported offsets must match the events in both runs.
//!
//! The offsets depend on how busy the machine is, so we assert no bound on them.

use std::collections::BTreeMap;
use std::fs;
use std::io::BufReader;
use std::path::Path;

use splitbrain_history::Micros;
use splitbrain_judge::measure::schedule::{self, FaultTiming};
use splitbrain_record::{FaultId, json, units};

use crate::support::program;
use crate::support::suite::newest;

/// Each fault on the leader starts during the election that the previous fault caused, and faults
/// of different kinds overlap on one node.
const SUITE: &str = "\
suite: many
target: store
tests:
  - name: many
    workload: register
    clients: 4
    rate: 100
    duration: 12s
    faults:
      - kill: { node: leader, every: 2300ms, jitter: 200ms, for: 150ms }
      - pause: { node: follower, every: 1500ms, jitter: 200ms, for: 200ms }
      - partition: { isolate: leader, every: 2900ms, for: 400ms }
      - delay: { node: all, by: 5ms, at: 5s, for: 300ms }
";

fn run(directory: &Path, arguments: &[&str]) -> String {
    let (code, stdout, stderr) = program::run(directory, arguments);
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    stdout
}

fn fault_timings(directory: &Path, run: &str) -> BTreeMap<FaultId, FaultTiming> {
    let events = fs::File::open(directory.join(run).join("events.jsonl")).unwrap();
    schedule::fault_timings(&json::read_events(&mut BufReader::new(events)).unwrap())
}

/// Returns the faults that started, in start order.
fn order(faults: &BTreeMap<FaultId, FaultTiming>) -> Vec<FaultId> {
    let began = |(id, timing): (&FaultId, &FaultTiming)| Some((timing.requested?, *id));
    let mut begun: Vec<(Micros, FaultId)> = faults.iter().filter_map(began).collect();
    begun.sort();
    begun.into_iter().map(|(_, id)| id).collect()
}

/// Returns the line that begins with `word`, joined with its continuation lines.
fn row(text: &str, word: &str) -> String {
    let mut lines = text.lines().skip_while(|line| !line.trim_start().starts_with(word));
    let first = lines.next().unwrap_or_else(|| panic!("no line begins with {word}:\n{text}"));
    let rest = lines.take_while(|line| line.starts_with("           "));
    rest.fold(first.to_string(), |row, line| format!("{row} {}", line.trim()))
}

#[test]
#[ignore = "long"]
fn a_replay_keeps_the_order_of_many_faults_and_reports_their_offsets() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    fs::write(directory.join("many.yaml"), SUITE).unwrap();
    run(directory, &["run", "many.yaml", "--seed", "3", "--quiet", "--out", "first"]);
    let then = fault_timings(directory, "first/latest/many");
    // The replay numbers its faults in this order.
    let recorded_ids = order(&then);
    assert!(recorded_ids.len() >= 10, "only {} faults began: {then:?}", recorded_ids.len());

    // Extend the workload, so that a late fault still starts in the replay.
    let plan = directory.join("first/latest/many/plan.yaml");
    let recorded = fs::read_to_string(&plan).unwrap();
    assert!(recorded.contains("duration: 12s"), "{recorded}");
    fs::write(&plan, recorded.replace("duration: 12s", "duration: 17s")).unwrap();

    let arguments = ["replay", "first/latest/many", "--out", "again", "--quiet"];
    let report = run(directory, &arguments);
    let now = fault_timings(&newest(&directory.join("again")), "many");
    let replay_ids: Vec<FaultId> = (1..).map(FaultId).take(recorded_ids.len()).collect();
    assert_eq!(order(&now), replay_ids, "{report}");
    let order_row = row(&report, "order");
    assert!(order_row.contains(&format!("the same, {} faults", replay_ids.len())), "{order_row}");

    let offset = |now_id: &FaultId, recorded_id: &FaultId| {
        let (now, then) = (now[now_id].requested.unwrap(), then[recorded_id].requested.unwrap());
        Micros(now.0.abs_diff(then.0))
    };
    let offsets: Vec<Micros> = replay_ids
        .iter()
        .zip(&recorded_ids)
        .map(|(now, recorded_id)| offset(now, recorded_id))
        .collect();
    let on_time = offsets.iter().filter(|offset| offset.0 <= 50_000).count();
    let times = row(&report, "times");
    let largest = units::duration(*offsets.iter().max().unwrap());
    let all = offsets.len();
    assert!(times.contains(&format!("{on_time} of {all} faults began within 50 ms")), "{times}");
    assert!(times.contains(&format!("largest {largest} (fault ")), "{times}: {offsets:?}");
    for (id, offset) in replay_ids.iter().zip(&offsets) {
        let line = row(&report, &format!("{} ", id.0));
        assert!(line.contains(&format!(" {} ", units::duration(*offset))), "{line}: {offset:?}");
    }
}

#[test]
#[ignore = "long"]
fn a_proof_uses_the_edited_suite_and_prints_a_test_for_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let suite = |target: &str| {
        format!(
            "suite: kv\ntarget: {target}\ntests:\n  - name: cut\n    workload: register\n    \
             duration: 1500ms\n    faults: [partition: {{ isolate: follower, at: 200ms, for: 1s }}]\n"
        )
    };
    fs::write(path.join("kv.yaml"), suite("{ store: { bug: stale-follower-read } }")).unwrap();
    program::ends(path, "run kv.yaml", 1, &["--prove"]);
    program::ends(path, "replay runs/latest --prove", 1, &["not fixed"]);

    fs::write(path.join("kv.yaml"), suite("store")).unwrap();
    program::ends(path, "replay runs/latest", 1, &["kv.yaml has changed"]);
    let prove = "replay runs/latest --prove --old bug=stale-follower-read --out proof";
    program::ends(path, &format!("{prove} -n 1"), 3, &["1 run: 1", "UNDECIDED", "--resume"]);
    let first = newest(&path.join("proof"));
    program::ends(&first, "check .", 3, &[]);
    let written = |run: &str| first.join(run).join("events.jsonl").metadata().unwrap().modified();
    let before = written("cut-new-1").unwrap();

    let resumed = format!("{prove} --resume {}", first.display());
    program::ends(path, &resumed, 0, &["PASS fixed", "name: cut-regression"]);
    assert_eq!(written("cut-new-1").unwrap(), before);
    assert!(written("cut-new-24").is_ok());

    let test = fs::read_to_string(newest(&path.join("proof")).join("regression.yaml")).unwrap();
    fs::write(path.join("kv.yaml"), suite("store") + &test).unwrap();
    let regression = "run kv.yaml --only cut-regression --set bug=stale-follower-read --out again";
    program::ends(path, regression, 1, &["stale read"]);

    fs::remove_file(path.join("kv.yaml")).unwrap();
    program::ends(path, prove, 2, &["cannot find kv.yaml", "--suite"]);
}
