//! Tests a node's command line: rejected arguments, and `--describe`.

use std::process::Command;

use serde_json::Value;

#[test]
fn invalid_arguments_are_refused_with_the_reason_and_exit_code_2() {
    let output = Command::new(env!("CARGO_BIN_EXE_splitbrain-node"))
        .args(["--id", "n1", "--data-dir", "unused", "--client-listen", "127.0.0.1:1"])
        .args(["--set", "majority=off"])
        .output()
        .expect("it runs");
    assert_eq!(output.status.code(), Some(2));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("election=raft, majority=off: "), "{stderr}");
}

#[test]
fn a_remote_address_is_refused() {
    let output = Command::new(env!("CARGO_BIN_EXE_splitbrain-node"))
        .args(["--id", "n1", "--data-dir", "unused", "--client-listen", "0.0.0.0:1"])
        .output()
        .expect("it runs");
    assert_eq!(output.status.code(), Some(2));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("expected a loopback address"), "{stderr}");
}

#[test]
fn the_description_lists_every_profile_with_every_switch_of_its_model() {
    let output = Command::new(env!("CARGO_BIN_EXE_splitbrain-node"))
        .arg("--describe")
        .output()
        .expect("it runs");
    assert!(output.status.success());
    let description: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let switches = description["switches"].as_array().expect("a list");
    assert_eq!(description["profiles"][0]["name"], "raft");
    assert_eq!(description["profiles"][1]["name"], "async");
    for profile in description["profiles"].as_array().expect("a list") {
        let leaders = &profile["settings"]["leaders"];
        let has_shards = profile["settings"].get("shards").is_some();
        let applies = |switch: &&Value| {
            switch["leaders"].as_array().expect("a list").contains(leaders)
                && (has_shards || switch["only_with_shards"] == false)
        };
        let count = switches.iter().filter(applies).count();
        assert_eq!(profile["settings"].as_object().expect("an object").len(), count);
    }
}
