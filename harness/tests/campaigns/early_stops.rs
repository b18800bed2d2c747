//! Tests runs that stop early, on real clusters.
//!
//! With `reads: any`, the built-in store returns stale values almost as soon as any workload
//! starts.

use std::fs;

use serde_json::Value;

use crate::support::program;

/// Runs a suite, and returns its directory, exit code, output and summary.
fn run(suite: &str, more: &[&str]) -> (tempfile::TempDir, i32, String, Value) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    let whole = ["run", "suite.yaml", "--seed", "11", "--color", "never", "--verbose"];
    let arguments = [&whole, more].concat();
    let (code, stdout, stderr) = program::run(directory.path(), &arguments);
    let summary = fs::read_to_string(directory.path().join("runs/latest/summary.json")).unwrap();
    (directory, code, format!("{stdout}\n{stderr}"), serde_json::from_str(&summary).unwrap())
}

const STALE: &str = "\
suite: stale
target: { store: { nodes: 3, profile: raft, set: { reads: any } } }
tests:
  - name: any-node
    workload: { register: { keys: 2, reads: 70, compare-and-sets: 0 } }
    duration: 60s
    faults:
      - kill: { node: follower, at: 55s, for: 1s }
    gates: { availability: \">= 1%\" }
";

#[test]
fn a_stopped_run_keeps_a_copy_of_the_data_and_reports_what_it_skipped() {
    let (directory, code, output, summary) = run(STALE, &["--stop-on-violation"]);
    assert_eq!(code, 1, "{output}");
    let run = &summary["runs"][0];
    let load = run["load"].as_u64().unwrap();
    assert!(load < 50_000_000, "it ended early, and not after {load} us");
    assert_eq!(run["verdict"], "fail", "{output}");
    let stopped = &run["live_check"]["stopped"];
    assert_eq!(stopped["frozen"], serde_json::json!(["n1", "n2", "n3"]), "{output}");
    for line in [
        "INFO n1: start process ",
        "anomaly  ",
        "stopping early, the data of n1, n2 and n3 is kept",
        "stopped early at",
    ] {
        assert!(output.contains(line), "{line} in\n{output}");
    }
    let normalized = output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(normalized.contains("1 of 1 planned fault did not happen"), "{output}");
    assert!(normalized.contains("not measured: availability"), "{output}");

    let run = directory.path().join("runs/latest/any-node");
    let events = fs::read_to_string(run.join("events.jsonl")).unwrap();
    let position = |what: &str| events.find(what).unwrap_or_else(|| panic!("{what} in\n{events}"));
    assert!(position("violation-found") < position("frozen"), "{events}");
    assert!(position("frozen") < position("close-clients"), "{events}");

    // The copy can be replayed, and has no entries from after the stop.
    let cluster = stopped["cluster"].as_str().unwrap();
    let state = |of: &str| {
        let data = run.join("nodes/n1").join(of);
        let data = data.to_str().unwrap();
        let of = ["node", "--id", "n1", "--cluster", cluster, "--data-dir", data];
        let read = [&of[..], &["--replay-to", "end"]].concat();
        let (code, stdout, stderr) = program::run(directory.path(), &read);
        assert_eq!(code, 0, "{stderr}");
        serde_json::from_str::<Value>(&stdout).unwrap()["index"].as_u64().unwrap()
    };
    let (frozen, end) = (state("frozen"), state("data"));
    assert!(0 < frozen && frozen <= end, "{frozen} entries of {end}");
    let plan = fs::read_to_string(run.join("plan.yaml")).unwrap();
    assert!(plan.contains("stop: on-violation"), "{plan}");
}

#[test]
#[ignore = "long"]
fn a_canary_stops_at_its_anomaly_but_its_control_runs_to_the_end() {
    // The live check has the lowest priority, so it is slow while other tests run.
    let suite = "\
suite: canary
tests:
  - name: any-node
    target: { store: { nodes: 3, profile: raft, set: { reads: any } } }
    workload: { register: { keys: 2, reads: 70, compare-and-sets: 0 } }
    rate: 100
    duration: 60s
    stop: on-violation
    expect: { fail-without-faults: stale-read }
    control: { store: { nodes: 3, profile: raft } }
";
    let (directory, code, output, summary) = run(suite, &[]);
    assert_eq!(code, 0, "{output}");
    let (canary, control) = (&summary["runs"][0], &summary["runs"][1]);
    assert_eq!(canary["result"], "pass", "{output}");
    assert_eq!(canary["live_check"]["stopped"]["kind"], "stale-read", "{output}");
    assert!(canary["load"].as_u64() < control["load"].as_u64(), "{output}");
    assert!(control["live_check"].is_null(), "the live check found nothing: {control}");
    let frozen = directory.path().join("runs/latest/any-node/nodes/n1/frozen");
    assert!(!frozen.exists(), "a passing run keeps no data");
}
