//! Tests with real processes, disks and sockets.

mod broken;
mod hostile;
mod rig;

use std::fs;
use std::process::{Command, Stdio};
use std::sync::mpsc;

use nix::sys::signal::Signal;
use serde_json::Value;

use rig::{Cluster, NODES, address_of_its_own};

fn acknowledged_writes_survive_the_leader(profile: &str) {
    let mut cluster = Cluster::start(&["--profile", profile]);
    let leader = cluster.leader_of_equals();
    for node in 1..=NODES {
        cluster.write(node, &format!("before/{node}"), "1");
    }
    cluster.wait_until_equal();
    cluster.kill_node(leader);
    let successor = cluster.leader_other_than(leader);
    cluster.write(successor, "after", "2");
    cluster.start_node(leader);
    cluster.wait_until_equal();
    for node in 1..=NODES {
        assert_eq!(cluster.read(node, &format!("before/{node}")), "1");
        assert_eq!(cluster.read(node, "after"), "2");
    }
    for node in 1..=NODES {
        cluster.kill_node(node);
    }
    for node in 1..=NODES {
        cluster.start_node(node);
    }
    cluster.wait_until_equal();
    assert_eq!(cluster.read(1, "after"), "2", "{}", cluster.logs());
}

#[test]
fn raft_acknowledged_writes_survive_the_death_of_the_leader_and_of_all() {
    acknowledged_writes_survive_the_leader("raft");
}

#[test]
fn async_replicated_writes_survive_the_death_of_the_leader_and_of_all() {
    acknowledged_writes_survive_the_leader("async");
}

#[test]
fn a_paused_async_leader_keeps_acknowledging_and_its_writes_are_lost() {
    let cluster = Cluster::start(&["--profile", "async", "--set", "demote=after 4s"]);
    let old = cluster.leader_of_equals();
    cluster.signal(old, Signal::SIGSTOP);
    let new = cluster.leader_other_than(old);
    cluster.write(new, "new", "1");
    cluster.signal(old, Signal::SIGCONT);
    let mut asked = 0;
    let acknowledged = cluster.wait_for("the old leader to acknowledge", || {
        asked += 1;
        let (status, body) = cluster.ask(old, "PUT /kv/doomed", r#"{"value":"1"}"#)?;
        (status == 200).then_some(body)
    });
    assert_eq!(acknowledged["node"], format!("n{old}"), "{}", cluster.logs());
    assert_eq!(cluster.read(old, "doomed"), "1", "{}", cluster.logs());
    cluster.wait_for("the old leader to give way", || {
        (cluster.status(old)?["role"] == "follower").then_some(())
    });
    cluster.wait_until_equal();
    for node in 1..=NODES {
        assert_eq!(cluster.read(node, "doomed"), Value::Null, "{}", cluster.logs());
        assert_eq!(cluster.read(node, "new"), "1");
    }
    let truncated = cluster.wait_for("a status", || cluster.status(old)?["truncated"].as_u64());
    assert!((1..=asked).contains(&truncated), "{truncated} of {asked}\n{}", cluster.logs());
    let archive = cluster.dir.path().join(format!("n{old}/lost+found"));
    let text = cluster.wait_for("the archive", || {
        let file = fs::read_dir(&archive).ok()?.next()?.ok()?;
        fs::read_to_string(file.path()).ok().filter(|text| text.ends_with('\n'))
    });
    assert_eq!(text.lines().count() as u64, truncated, "{text}");
    let line: Value = serde_json::from_str(text.lines().next().expect("a line")).expect("JSON");
    assert_eq!(line["command"]["put"]["key"], "doomed");
    assert_eq!(line["committed"], true);
}

#[test]
fn a_paused_leader_of_the_raft_profile_acknowledges_nothing_it_cannot_confirm() {
    let cluster = Cluster::start(&["--profile", "raft"]);
    let old = cluster.leader_of_equals();
    cluster.write(old, "key", "1");
    cluster.signal(old, Signal::SIGSTOP);
    let new = cluster.leader_other_than(old);
    cluster.write(new, "key", "2");
    cluster.signal(old, Signal::SIGCONT);
    // It may forward or refuse the read, but must not return the old value.
    if let Some(value) = cluster.get(old, "key") {
        assert_eq!(value, "2", "{}", cluster.logs());
    }
    cluster.wait_until_equal();
    assert_eq!(cluster.read(old, "key"), "2");
}

#[test]
fn a_node_that_cannot_save_a_snapshot_exits_with_the_disk_failure_code_and_restarts() {
    let mut cluster = Cluster::start(&["--profile", "raft", "--set", "snapshot-entries=20"]);
    let leader = cluster.leader_of_equals();
    let follower = 1 + leader % NODES;
    let in_the_way = cluster.dir.path().join(format!("n{follower}/snapshot.tmp"));
    fs::create_dir(&in_the_way).expect("a directory where the file should be written");
    let mut acknowledged = "k0".to_string();
    cluster.write(leader, &acknowledged, "1");
    let mut child = cluster.nodes[follower as usize - 1].take().expect("it runs");
    let mut keys = (1..).map(|count| format!("k{count}"));
    let ended = cluster.wait_for("the node to end", || {
        let key = keys.next().expect("there is always another");
        if cluster.put(leader, &key, "1") {
            acknowledged = key;
        }
        child.try_wait().expect("it is ours")
    });
    assert_eq!(ended.code(), Some(splitbrain_disk::EXIT_DISK_FAILED.into()), "{ended}");
    let log = cluster.logs();
    // The message has the failure, its cause, and advice.
    let told = "stopped: cannot save a snapshot: Is a directory (os error 21); help: free space or";
    assert!(log.contains(told), "{log}");
    fs::remove_dir(&in_the_way).expect("it is empty");
    cluster.start_node(follower);
    cluster.wait_until_equal();
    assert_eq!(cluster.read(follower, &acknowledged), "1");
}

/// The log index where a request was executed. If it was resent, this is the first execution.
fn done_by(answer: &Value) -> &Value {
    answer.get("repeated").unwrap_or(&answer["index"])
}

/// Sends one increment with the same idempotency key to two leaders. Returns the counter.
fn incremented_again_after_a_failover(idempotency: &str) -> u64 {
    let switch = format!("idempotency={idempotency}");
    let mut cluster = Cluster::start(&["--profile", "raft", "--set", &switch]);
    let increment = |cluster: &Cluster, node, body| {
        cluster.answer(node, "POST /increment/n", "idempotency-key: k1\r\n", body)
    };
    let old = cluster.leader_of_equals();
    let (status, first) = increment(&cluster, old, r#"{"by":1}"#);
    assert_eq!(status, 200, "{first}");
    cluster.kill_node(old);
    let new = cluster.leader_other_than(old);
    let (status, again) = increment(&cluster, new, r#"{"by":1}"#);
    assert_eq!(status, 200, "{again}");
    if idempotency == "on" {
        assert_eq!((&first["value"], &again["value"]), (&"1".into(), &"1".into()));
        assert_eq!(again["repeated"], *done_by(&first));
        let (status, refused) = increment(&cluster, new, r#"{"by":2}"#);
        assert_eq!((status, &refused["error"]), (422, &"key-reused".into()));
        assert_eq!(refused["definite"], true);
    }
    let counter = cluster.read(new, "n");
    counter.as_str().and_then(|counter| counter.parse().ok()).expect("a number")
}

#[test]
fn a_write_that_is_sent_again_after_a_failover_is_recognized() {
    assert_eq!(incremented_again_after_a_failover("on"), 1);
}

#[test]
fn without_idempotency_a_write_that_is_sent_again_after_a_failover_is_done_again() {
    // If a response was lost, the request was sent a third time.
    assert!(incremented_again_after_a_failover("off") > 1);
}

#[test]
fn an_operator_promotes_a_follower_and_each_acknowledgement_names_its_kind() {
    let semi_sync = ["--set", "replication=semi-sync", "--set", "fallback=after 300ms"];
    // A leader without followers stays in office for twice this timeout, which is ample for one
    // request.
    let manual = ["--profile", "raft", "--set", "election=manual", "--set", "election-timeout=3s"];
    let mut cluster = Cluster::start(&[&manual[..], &semi_sync[..]].concat());
    let acknowledgement = |cluster: &Cluster, node| {
        let (_, body) = cluster.ask(node, "PUT /kv/key", r#"{"value":"1"}"#)?;
        Some(body["acknowledgement"].as_str()?.to_string())
    };
    assert_eq!(cluster.leader_of_equals(), 1, "the first node of a new cluster begins");
    // On a busy machine the leader may fall back to asynchronous replication until the followers
    // have caught up.
    cluster.wait_for("an acknowledgement that stands for a follower, too", || {
        (acknowledgement(&cluster, 1)? == "semi-sync").then_some(())
    });

    let (status, body) = cluster.answer(2, "POST /promote", "", "");
    assert_eq!(status, 200, "{body}");
    assert_eq!(cluster.leader_other_than(1), 2, "{}", cluster.logs());
    cluster.wait_until_equal();
    assert_eq!(cluster.read(3, "key"), "1");

    // Without followers it falls back and reports that, until it steps down.
    cluster.kill_node(1);
    cluster.kill_node(3);
    let alone = cluster.wait_for("an acknowledgement", || acknowledgement(&cluster, 2));
    assert_eq!(alone, "async-fallback", "{}", cluster.logs());
}

#[test]
fn a_node_that_was_away_too_long_for_the_log_catches_up_by_snapshot_while_writes_go_on() {
    let mut cluster = Cluster::start(&["--set", "snapshot-entries=50"]);
    let leader = cluster.leader_of_equals();
    let retried = |cluster: &Cluster| {
        let key = "idempotency-key: early\r\n";
        let (status, body) = cluster.answer(leader, "POST /increment/n", key, r#"{"by":1}"#);
        assert_eq!(status, 200, "{body}");
        body
    };
    let first = retried(&cluster);
    let away = leader % NODES + 1;
    cluster.kill_node(away);
    // This fills more than two segments, so that the oldest can be purged.
    let value = "v".repeat(60_000);
    let mut key = 0;
    let mut write = |cluster: &Cluster| {
        key += 1;
        cluster.write(leader, &format!("k{}", key % 20), &value);
    };
    (0..700).for_each(|_| write(&cluster));
    cluster.wait_for("the leader to let go of its oldest segment", || {
        let log = cluster.dir.path().join(format!("n{leader}/log"));
        (log.join("first").exists() && !log.join("0000000001.log").exists()).then_some(())
    });
    cluster.start_node(away);
    cluster.wait_for("the node to be sent a snapshot", || {
        write(&cluster);
        (cluster.status(away)?["released"].as_u64()? > 0).then_some(())
    });
    cluster.wait_until_equal();
    assert_eq!(retried(&cluster)["repeated"], *done_by(&first));
    // All nodes restart from snapshot and log.
    for node in 1..=NODES {
        cluster.kill_node(node);
    }
    for node in 1..=NODES {
        cluster.start_node(node);
    }
    let status = cluster.wait_until_equal();
    assert!(status["released"].as_u64() > Some(600), "{status}");
    assert_eq!(cluster.read(away, "k7"), value);
    assert_eq!(cluster.read(away, "n"), "1");
    assert_eq!(retried(&cluster)["repeated"], *done_by(&first), "{}", cluster.logs());
}

#[test]
fn a_follower_that_fell_behind_catches_up_from_the_log_while_writes_go_on() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader_of_equals();
    let (behind, other) = (leader % NODES + 1, (leader + 1) % NODES + 1);
    let applied = |node| cluster.status(node)?["applied"].as_u64();
    cluster.signal(behind, Signal::SIGSTOP);
    let value = "v".repeat(20_000);
    let mut writes = 0;
    let mut write = || {
        writes += 1;
        cluster.write(other, "k", &value);
    };
    // This exceeds the leader's window.
    (0..300).for_each(|_| write());
    cluster.signal(behind, Signal::SIGCONT);
    let aim = cluster.wait_for("a status", || applied(other));
    cluster.wait_for("the follower to have what was written before it went on", || {
        write();
        (applied(behind)? >= aim).then_some(())
    });
    let status = cluster.wait_until_equal();
    assert!(status["applied"].as_u64() >= Some(writes), "{status}");
    let behind = cluster.wait_for("a status", || cluster.status(behind));
    assert_eq!((&behind["released"], &behind["truncated"]), (&0.into(), &0.into()));
}

#[test]
fn a_follower_that_lost_its_disk_catches_up_and_counts_again() {
    let mut cluster = Cluster::start(&[]);
    let leader = cluster.leader_of_equals();
    cluster.write(leader, "before", "1");
    let (wiped, other) = (leader % NODES + 1, (leader + 1) % NODES + 1);
    cluster.wait_until_equal();
    cluster.kill_node(wiped);
    fs::remove_dir_all(cluster.dir.path().join(format!("n{wiped}"))).expect("it is removed");
    cluster.write(leader, "meanwhile", "2");
    cluster.start_node(wiped);
    cluster.wait_for("the node to be admitted", || {
        (cluster.status(wiped)?["voter"] == true).then_some(())
    });
    cluster.wait_until_equal();
    // With the other follower down, no write can be acknowledged without this one.
    cluster.kill_node(other);
    cluster.write(wiped, "after", "3");
    for (key, value) in [("before", "1"), ("meanwhile", "2"), ("after", "3")] {
        assert_eq!(cluster.read(wiped, key), value, "{}", cluster.logs());
    }
}

/// Retries a membership change until it succeeds.
fn change_members(cluster: &Cluster, node: u16, request: &str, body: &str) {
    cluster.wait_for(request, || {
        let (status, answer) = cluster.ask(node, request, body)?;
        // The leader to which it was forwarded may have stepped down.
        let passing = ["change-in-progress", "not-leader"].map(|error| answer["error"] == error);
        let begun = passing.contains(&true) || answer["definite"] == false;
        let done = status == 200 || answer["message"].as_str().is_some_and(is_so_already);
        assert!(done || begun || status >= 500, "{request}: {answer}");
        done.then_some(())
    });
}

/// Whether the error says that the change was already made, as happens if an earlier response was
/// lost.
fn is_so_already(message: &str) -> bool {
    message.contains("is already a member") || message.contains("is not a member")
}

fn wait_for_voters(cluster: &Cluster, node: u16, voters: &[&str]) {
    cluster.wait_for("these voters", || {
        let status = cluster.status(node)?;
        let same = status["voters"] == serde_json::json!(voters) && status["leader"].is_string();
        same.then_some(())
    });
}

#[test]
fn a_node_joins_while_writes_go_on_and_takes_the_place_of_the_leader() {
    let mut cluster = Cluster::start(&["--set", "snapshot-entries=50"]);
    let leader = cluster.leader_of_equals();
    let follower = leader % NODES + 1;
    cluster.join_node(4);
    let peer = format!("{{\"node\":\"n4\",\"peer\":\"{}:22004\"}}", cluster.address);
    let (tell, told) = mpsc::channel();
    let mut written = Vec::new();
    std::thread::scope(|scope| {
        // The thread ends when the channel closes, even if the test fails.
        let told = told;
        let put = |count| cluster.put(follower, &format!("during/{count}"), "1").then_some(count);
        scope.spawn(move || (0..).all(|count| tell.send(put(count)).is_ok()));
        let mut go_on = || {
            written.extend(told.try_iter().flatten());
            let before = written.len();
            cluster.wait_for("another write to be acknowledged", || {
                written.extend(told.try_iter().flatten());
                (written.len() > before).then_some(())
            });
        };
        go_on();
        change_members(&cluster, follower, "POST /members", &peer);
        wait_for_voters(&cluster, 4, &["n1", "n2", "n3", "n4"]);
        go_on();
        change_members(&cluster, follower, &format!("DELETE /members/n{leader}"), "");
        let others = ["n1", "n2", "n3", "n4"].into_iter();
        let others: Vec<&str> = others.filter(|node| *node != format!("n{leader}")).collect();
        wait_for_voters(&cluster, 4, &others);
        wait_for_voters(&cluster, follower, &others);
        go_on();
    });
    cluster.wait_for("the removed leader to know", || {
        let status = cluster.status(leader)?;
        (status["removed"] == true && status["role"] != "leader").then_some(())
    });
    cluster.kill_node(leader);
    cluster.kill_node(4);
    cluster.join_node(4);
    // The new node has the members in its log and snapshot too.
    let third = (1..=NODES).find(|node| *node != leader && *node != follower).expect("a third");
    cluster.kill_node(third);
    for count in [written[0], written[written.len() - 1]] {
        let key = format!("during/{count}");
        cluster.wait_for("what was acknowledged", || cluster.get(4, &key).filter(|v| *v == "1"));
    }
}

#[test]
fn a_write_is_read_back_at_every_node_by_the_gtid_in_its_answer() {
    let cluster = Cluster::start(&[]);
    let leader = cluster.leader_other_than(0);
    let (_, body) = cluster.wait_for("a write", || {
        cluster.ask(leader, "PUT /kv/a", r#"{"value":"1"}"#).filter(|(status, _)| *status == 200)
    });
    let gtid = body["gtid"].as_str().expect("an answer has a GTID").to_string();
    for node in 1..=NODES {
        let read = format!("GET /kv/a?consistency=session&after={gtid}");
        let body = cluster.wait_for("a session read", || {
            cluster.ask(node, &read, "").filter(|(status, _)| *status == 200).map(|(_, body)| body)
        });
        assert_eq!((&body["value"], &body["node"]), (&"1".into(), &format!("n{node}").into()));
        let bounded = "GET /kv/a?consistency=bounded&max-staleness-ms=60000";
        cluster.wait_for("a bounded read at that very node", || {
            let (status, body) = cluster.ask(node, bounded, "")?;
            (status == 200 && body["node"] == format!("n{node}") && body["lag_ms"].is_u64())
                .then_some(())
        });
    }
}

#[test]
fn a_redirect_names_the_leader_and_its_address() {
    let cluster = Cluster::start(&["--set", "routing=redirect"]);
    let (follower, redirected) = cluster.wait_for("a redirect", || {
        let leader = cluster.leader_other_than(0);
        let follower = 1 + leader % NODES;
        let (status, body) = cluster.ask(follower, "PUT /kv/a", r#"{"value":"1"}"#)?;
        let there = status == 307 && body["leader"] == format!("n{leader}");
        there.then_some((follower, body))
    });
    assert_eq!(redirected["definite"], true);
    let url = format!("http://{}:{}/kv/a%20b", cluster.address, 21000 + follower);
    cluster.wait_for("curl to follow", || {
        let arguments = ["-sLX", "PUT", "-d", r#"{"value":"2"}"#, &url];
        let output = Command::new("curl").args(arguments).output().expect("curl runs");
        let body: Value = serde_json::from_slice(&output.stdout).ok()?;
        (body["role"] == "leader").then_some(())
    });
    let read = || (1..=NODES).find_map(|node| cluster.get(node, "a%20b"));
    assert_eq!(cluster.wait_for("a read at the leader", read), "2");
}

#[test]
fn a_lock_survives_a_failover_and_its_token_is_refused_after_it_has_expired() {
    let mut cluster = Cluster::start(&["--profile", "raft"]);
    let leader = cluster.leader_other_than(0);
    let acquire = |cluster: &Cluster, node: u16, name: &str, holder: &str| {
        // The long lock does not expire during the test, even on a busy machine.
        let ttl = if name == "long" { 600_000 } else { 1000 };
        let body = format!("{{\"holder\":\"{holder}\",\"ttl_ms\":{ttl}}}");
        let (status, body) = cluster.ask(node, &format!("POST /lock/{name}"), &body)?;
        (status == 200).then_some(body)
    };
    let write = |cluster: &Cluster, node: u16, token: &Value, value: &str| {
        let (header, body) =
            (format!("fencing-token: {token}\r\n"), format!("{{\"value\":\"{value}\"}}"));
        cluster.answer(node, "PUT /resource/r", &header, &body).0
    };
    let long = cluster.wait_for("a grant", || acquire(&cluster, leader, "long", "a"));
    let first = cluster.wait_for("a grant", || acquire(&cluster, leader, "short", "a"));
    assert_eq!(first["acquired"], true, "{first}");
    assert_eq!(write(&cluster, leader, &first["token"], "by a"), 200);
    cluster.kill_node(leader);
    let successor = cluster.leader_other_than(leader);
    let refused = cluster.wait_for("an answer", || acquire(&cluster, successor, "long", "b"));
    assert_eq!((&refused["acquired"], &refused["holder"]), (&false.into(), &"a".into()));
    assert_eq!(refused["token"], long["token"]);
    let second = cluster.wait_for("the next grant", || {
        acquire(&cluster, successor, "short", "b").filter(|answer| answer["acquired"] == true)
    });
    assert!(second["token"].as_u64() > first["token"].as_u64(), "{first} {second}");
    let late = write(&cluster, successor, &first["token"], "x");
    assert_eq!(late, 200, "nothing greater was seen yet");
    assert_eq!(write(&cluster, successor, &second["token"], "by b"), 200);
    assert_eq!(write(&cluster, successor, &first["token"], "late"), 409);
}

/// Three nodes with `election=lease`, whose lock service is at these addresses.
fn cluster_by_lock(service: &[String]) -> Cluster {
    let mut arguments = vec!["--set", "election=lease", "--set", "lock-ttl=2s"];
    arguments.extend(["--set", "reads=leader"]);
    for argument in service {
        arguments.push(argument);
    }
    Cluster::start(&arguments)
}

/// Pauses a leader until its successor has written. It must not return the old value afterwards.
fn a_leader_that_slept_through_its_lease_serves_nothing_old(cluster: &Cluster) {
    // Each attempt uses a new key, because earlier attempts have an unknown outcome.
    let mut keys = (1..).map(|count| format!("x{count}"));
    let (leader, epoch, key) =
        cluster.wait_for("a leader that has written and still leads", || {
            let (leader, key) = (cluster.leader_other_than(0), keys.next()?);
            let written = cluster.put(leader, &key, "1");
            let status = cluster.status(leader).filter(|status| status["role"] == "leader")?;
            written.then(|| (leader, status["epoch"].as_u64(), key))
        });
    cluster.signal(leader, Signal::SIGSTOP);
    let successor = cluster.leader_other_than(leader);
    cluster.write(successor, &key, "2");
    cluster.signal(leader, Signal::SIGCONT);
    assert_eq!(cluster.read(leader, &key), "2", "{}", cluster.logs());
    assert!(cluster.wait_until_equal()["epoch"].as_u64() > epoch);
}

#[test]
fn a_lock_holder_leads_under_its_token_and_serves_no_stale_read_after_its_lease() {
    let service = Cluster::start(&["--profile", "raft"]);
    service.leader_other_than(0);
    let addresses: Vec<String> = (1..=NODES)
        .map(|node| format!("--lock-service=http://{}:{}", service.address, 21000 + node))
        .collect();
    let cluster = cluster_by_lock(&addresses);
    cluster.wait_for("the epoch to be the token", || {
        let leader = (1..=NODES)
            .find_map(|node| cluster.status(node).filter(|status| status["role"] == "leader"))?;
        let (_, lock) = service.ask(1, "GET /lock/test/leader", "")?;
        (lock["token"] == leader["epoch"] && !leader["epoch"].is_null()).then_some(())
    });
    a_leader_that_slept_through_its_lease_serves_nothing_old(&cluster);
}

#[test]
#[ignore = "it needs etcd on PATH; `.ci/run` runs it"]
fn a_lock_holder_in_etcd_serves_no_stale_read_after_its_lease() {
    // This kills etcd and removes its directory when dropped.
    let mut service = Cluster {
        address: address_of_its_own(),
        profile: Vec::new(),
        dir: tempfile::tempdir().expect("a directory"),
        nodes: Vec::new(),
    };
    let [client, peer] = [21001, 22001].map(|port| format!("http://{}:{port}", service.address));
    let mut command = Command::new("etcd");
    command.arg("--data-dir").arg(service.dir.path());
    for (option, url) in [
        ("--listen-client-urls", &client),
        ("--advertise-client-urls", &client),
        ("--listen-peer-urls", &peer),
        ("--initial-advertise-peer-urls", &peer),
    ] {
        command.args([option, url]);
    }
    command.arg(format!("--initial-cluster=default={peer}"));
    let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("etcd starts");
    service.nodes.push(Some(child));
    let cluster = cluster_by_lock(&[
        format!("--lock-service={client}"),
        "--lock-service-kind=etcd".to_string(),
    ]);
    a_leader_that_slept_through_its_lease_serves_nothing_old(&cluster);
}
