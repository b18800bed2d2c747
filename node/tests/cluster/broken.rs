//! Replaces a majority's disks with older copies, so that the new leader lacks committed entries.

use std::fs;
use std::path::Path;

use nix::sys::signal::Signal;

use crate::rig::Cluster;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("the data directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("its type").is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("it is copied");
        }
    }
}

#[test]
fn a_node_refuses_to_lose_what_it_has_committed_and_says_why() {
    let mut cluster = Cluster::start(&["--profile", "raft"]);
    cluster.write(1, "old", "1");
    cluster.wait_until_equal();
    let directory = |cluster: &Cluster, name: String| cluster.dir.path().join(name);
    for node in [2, 3] {
        cluster.kill_node(node);
        let (data, before) = (format!("n{node}"), format!("n{node}-before"));
        copy(&directory(&cluster, data), &directory(&cluster, before));
        cluster.start_node(node);
    }
    // The other two will elect one of themselves, so they can't recreate an entry that n1 wrote. On
    // a busy machine, n1 may lose its leadership before it writes one.
    cluster.wait_for("an entry of n1", || {
        match cluster.status(1)?["role"].as_str() {
            Some("leader") => {}
            Some("candidate") => return None,
            _ => return cluster.ask(1, "POST /promote", "").and(None),
        }
        cluster.write(1, "new", "1");
        (cluster.wait_until_equal()["last_entry"]["leader"] == "n1").then_some(())
    });
    let epoch = cluster.wait_until_equal()["epoch"].as_u64();
    cluster.signal(1, Signal::SIGSTOP);
    for node in [2, 3] {
        cluster.kill_node(node);
        let data = directory(&cluster, format!("n{node}"));
        fs::remove_dir_all(&data).expect("it is removed");
        fs::rename(directory(&cluster, format!("n{node}-before")), data).expect("it is put back");
        cluster.start_node(node);
    }
    // With a lower epoch they would lose against n1 when it comes back.
    cluster.wait_for("a leader of a later epoch", || {
        let status = cluster.status(2)?;
        let leads = status["role"] == "leader";
        if leads && status["epoch"].as_u64() > epoch {
            return Some(());
        }
        // Another promotion would restart the election before a slow disk has saved the votes.
        if status["role"] == "candidate" || cluster.status(3)?["role"] == "candidate" {
            return None;
        }
        cluster.ask(if leads { 3 } else { 2 }, "POST /promote", "").and(None)
    });
    cluster.write(2, "other", "1");
    cluster.signal(1, Signal::SIGCONT);
    let reason = "REJECTED a message";
    cluster.wait_for("the rejection", || cluster.logs().contains(reason).then_some(()));
    let read =
        cluster.wait_for("a local read", || cluster.ask(1, "GET /kv/new?consistency=local", ""));
    assert_eq!(read.1["value"], "1");
}
