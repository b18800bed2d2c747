//! Tests against a real etcd. They are skipped if etcd is missing; CI installs it.

use std::fs;
use std::path::Path;

use crate::support::program;

#[test]
#[ignore = "long"]
fn etcd_survives_a_partition_of_its_leader_and_its_status_shows_it() {
    needs!(Etcd);
    let directory = tempfile::tempdir().unwrap();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let output = program::command()
        .arg("run")
        .arg(root.join("workloads/stores/etcd/suites/etcd.yaml"))
        .args(["--only", "leader-cut-off", "--out"])
        .arg(directory.path())
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{report}");

    let events = directory.path().join("latest/leader-cut-off/events.jsonl");
    let events: Vec<serde_json::Value> = fs::read_to_string(events)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let step = |name: &str| {
        let position = events.iter().position(|line| {
            let step = &line["event"]["fault"]["step"];
            step == name || step.get(name).is_some()
        });
        position.unwrap_or_else(|| panic!("no fault was {name}"))
    };
    let (requested, healed) = (step("requested"), step("healed"));
    let victim = &events[requested]["event"]["fault"]["step"]["requested"]["victims"][0];
    let during: Vec<_> = events[requested..healed]
        .iter()
        .map(|line| &line["event"]["role"])
        .filter(|role| !role.is_null())
        .collect();
    let lost = |role: &&&serde_json::Value| &role["node"] == victim && role["leader"].is_null();
    assert!(during.iter().any(|role| lost(&role)), "{victim} lost no leader: {during:?}");
    let other = |role: &&serde_json::Value| &role["node"] != victim && role["role"] == "leader";
    assert!(during.into_iter().any(|role| other(&role)), "no other node led");
}

#[test]
#[ignore = "long"]
fn a_store_is_reached_over_tls_and_with_a_login() {
    needs!(Etcd);
    let directory = tempfile::tempdir().unwrap();
    program::ends(directory.path(), "run etcd-tls", 0, &[]);
}
