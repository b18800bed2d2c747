//! A node that finds itself broken: here because the disks of a majority were replaced by older ones.

use std::fs;
use std::path::Path;
use std::process::ExitStatus;

use nix::sys::signal::Signal;

use crate::rig::{Cluster, NODES};

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("the data directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        match entry.file_type().expect("its type").is_dir() {
            true => copy(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), target).expect("it is copied")),
        }
    }
}

/// Whoever is asked to give up what it has committed stops, and says why. Which node that is depends
/// on who is elected.
#[test]
fn a_node_that_would_lose_what_it_has_committed_ends_with_code_101_and_says_why() {
    let mut cluster = Cluster::start(&["--profile", "raft"]);
    cluster.write(1, "old", "1");
    cluster.wait_until_equal();
    let folder = |cluster: &Cluster, name: String| cluster.dir.path().join(name);
    for node in [2, 3] {
        cluster.kill_node(node);
        let (data, before) = (format!("n{node}"), format!("n{node}-before"));
        copy(&folder(&cluster, data), &folder(&cluster, before));
        cluster.start_node(node);
    }
    // The others will elect one of themselves, so an entry of this leader can be none of theirs. On a busy
    // machine it may lose the lead before it has written one.
    cluster.wait_for("an entry of n1", || {
        if cluster.status(1)?["role"] != "leader" {
            return cluster.ask(1, "POST /promote", "").and(None);
        }
        cluster.write(1, "new", "1");
        (cluster.wait_until_equal()["last_entry"]["leader"] == "n1").then_some(())
    });
    cluster.signal(1, Signal::SIGSTOP);
    for node in [2, 3] {
        cluster.kill_node(node);
        let data = folder(&cluster, format!("n{node}"));
        fs::remove_dir_all(&data).expect("it is removed");
        fs::rename(folder(&cluster, format!("n{node}-before")), data).expect("it is put back");
        cluster.start_node(node);
    }
    cluster.write(2, "other", "1");
    cluster.signal(1, Signal::SIGCONT);
    let ended: ExitStatus = cluster.wait_for_end();
    assert_eq!(ended.code(), Some(101), "{}", cluster.logs());
    let logs: String = (1..=NODES)
        .map(|node| fs::read_to_string(folder(&cluster, format!("n{node}.log"))).expect("a log"))
        .collect();
    assert!(logs.contains("help: the node stops, because"), "{logs}");
}
