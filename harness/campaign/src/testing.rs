//! Targets for tests that plan runs without starting them.

use splitbrain_record::{RunId, RunRecord, RunResult};
use splitbrain_runner::suite::testing::kinds;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;

use super::from_yaml;
use super::subject::{Given, Subject};

const SETUP: &str = r#"{
    "id": { "test": { "name": "" }, "role": "test", "attempt": 1 }, "purpose": "test", "began": "2027-01-01T10:00:00Z", "day": "2027-01-01",
    "target": { "name": "kv", "nodes": 1, "settings": {}, "version": "", "binary": "" },
    "spares": 0, "is_external": false, "reads_locally": true, "guarantees_progress": false,
    "workload": { "set": {} }, "clients": 3, "rate": 80, "duration": 1, "timeout": 1, "settle_bound": 1,
    "restart": "nothing", "faults": 0, "has_backup": false, "expectation": "pass"
}"#;

/// Returns a run that has passed without a fault.
pub(crate) fn passed_run(id: RunId) -> RunRecord {
    let empty = RunRecord::new(&serde_json::from_str(SETUP).unwrap());
    let name = id.to_string();
    RunRecord { directory: name.clone(), name, id, result: RunResult::Pass, ..empty }
}

/// A target with nearly everything that a part can need.
pub(crate) fn full() -> Description {
    let mut store = kinds().get("store").unwrap().clone();
    let extra = "{ run: kv, tasks: { compact: { steps: [{ POST: / }], observe: { GET: / } } } }";
    store.admin.tasks = Description::parse(extra).unwrap().admin.tasks;
    store
}

/// A target with a leader, reads and writes, plus these extra keys.
pub(crate) fn small(keys: &str) -> Description {
    let common = "name: kv, run: 'kv {sync}', set: { sync: never }, status: { GET: / }, leader: /leader, \
                  http: { read: { GET: / }, write: { PUT: / } }";
    Description::parse(&format!("{{ {common}, {keys} }}")).unwrap()
}

pub(crate) fn subject(kind: Description, given: Given) -> Subject {
    let run = "{ name: a, workload: { register: { compare-and-sets: 0 } } }";
    let suite = format!("{{ suite: s, target: {}, tests: [{run}] }}", kind.name());
    let kinds = KnownTargets::from_iter([kind]);
    Subject::new(from_yaml("s.yaml", &suite, &kinds).unwrap(), given, &kinds).unwrap()
}
