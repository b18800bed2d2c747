//! Whatever way the harness ends, nothing it started survives it.
//!
//! Kills a harness that breaks a real cluster, at moments spread over the start, the run with its
//! restarts, and the heal. `scripts/dev/prove-clean.sh` does the same more often.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain::testbed::host::local::process_table::ProcessTable;

/// Whatever must happen happens within this time, on a machine however busy. That nothing is left
/// within the second that users are promised is shown by `scripts/dev/prove-clean.sh`.
const BOUND: Duration = Duration::from_secs(120);

/// A target with a process beside its nodes.
const WITH_COMPANION: &str = "{ store: { set: { election: lease } } }";

/// Kills all the time, so that most moments have a node that is being restarted.
fn busy(target: &str) -> String {
    format!(
        "suite: busy\ntarget: {target}\nruns:\n  - name: busy\n    workload: set\n    \
         duration: 6s\n    faults:\n      - kill: {{ node: follower, every: 700ms, for: 200ms }}\n      \
         - pause: {{ node: leader, at: 1500ms, for: 1s }}\n"
    )
}

fn start(folder: &Path, target: &str) -> Child {
    std::fs::write(folder.join("busy.yaml"), busy(target)).unwrap();
    Command::new(env!("CARGO_BIN_EXE_splitbrain"))
        .args(["run", "busy.yaml", "--quiet"])
        .current_dir(folder)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Every process that descends from the harness, by pid and start.
fn family(root: u32) -> BTreeSet<(u32, u64)> {
    let family = ProcessTable::read().family(root);
    family.into_iter().filter(|entry| entry.pid != root).map(|e| (e.pid, e.started)).collect()
}

fn alive(processes: &BTreeSet<(u32, u64)>) -> Vec<u32> {
    let entry = |pid| splitbrain::testbed::host::local::process_table::ProcessStat::read(pid);
    let same = |(pid, started): &&(u32, u64)| {
        entry(*pid).is_some_and(|entry| entry.started == *started && !entry.is_dead())
    };
    processes.iter().filter(same).map(|(pid, _)| *pid).collect()
}

/// What the events of the run say so far.
fn events(folder: &Path) -> String {
    std::fs::read_to_string(folder.join("runs/latest/busy/events.jsonl")).unwrap_or_default()
}

/// Waits until none of these processes lives.
fn all_end(seen: &BTreeSet<(u32, u64)>, after: &str) {
    let began = Instant::now();
    while !alive(seen).is_empty() {
        assert!(began.elapsed() < BOUND, "{:?} survive {after}", alive(seen));
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Ends a harness by a signal once its events hold a word so often, and returns its exit code, if it
/// had the time for one.
fn nothing_survives(signal: Signal, word: &str, times: usize) -> Option<i32> {
    let folder = tempfile::tempdir().unwrap();
    let mut harness = Ended(start(folder.path(), "store"));
    let mut seen = BTreeSet::new();
    until(&harness.0, word, |family| {
        seen.extend(family);
        !seen.is_empty() && events(folder.path()).matches(word).count() >= times
    });
    seen.extend(family(harness.0.id()));
    kill(Pid::from_raw(harness.0.id() as i32), signal).unwrap();
    let status = harness.0.wait().unwrap();
    all_end(&seen, &format!("{signal} at {word}"));
    status.code()
}

#[test]
fn nothing_survives_a_killed_harness_at_any_moment() {
    for (word, times) in [
        // As soon as there is a process.
        ("", 0),
        ("\"phase\":\"start\"", 1),
        ("\"started\"", 2),
        ("\"phase\":\"load\"", 1),
        // A node that was killed is started again.
        ("\"started\"", 4),
        // A node is paused.
        ("\"stopped\"", 1),
        ("\"phase\":\"heal\"", 1),
    ] {
        nothing_survives(Signal::SIGKILL, word, times);
    }
}

#[test]
fn no_network_of_a_node_outlives_its_harness() {
    if !crate::namespaces::are_possible("net") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let target = "{ like: store, links: namespaces }";
    let mut harness = Ended(start(folder.path(), target));
    let networks = |family: &BTreeSet<(u32, u64)>| {
        let network = |pid| std::fs::read_link(format!("/proc/{pid}/ns/net")).ok();
        let own = network(std::process::id());
        let all = family.iter().filter_map(|(pid, _)| network(*pid));
        all.filter(|it| Some(it) != own.as_ref()).collect::<BTreeSet<_>>()
    };
    let mut seen = BTreeSet::new();
    until(&harness.0, "three networks", |family| {
        seen.extend(family);
        networks(family).len() == 3 && events(folder.path()).contains("\"phase\":\"load\"")
    });
    seen.extend(family(harness.0.id()));
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGKILL).unwrap();
    harness.0.wait().unwrap();
    all_end(&seen, "a killed harness");
}

/// The companions among these, by the folder that their data is in.
fn companions(processes: &BTreeSet<(u32, u64)>) -> BTreeSet<(u32, u64)> {
    let is_one = |(pid, _): &&(u32, u64)| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        // The reaper's child waits as `__launch` first, with the same words behind it.
        let line = String::from_utf8_lossy(&line).into_owned();
        line.contains("nodes/n4/data") && !line.contains("__launch")
    };
    processes.iter().filter(is_one).copied().collect()
}

/// Watches the family of a harness until something of it is so.
fn until(harness: &Child, what: &str, mut so: impl FnMut(&BTreeSet<(u32, u64)>) -> bool) {
    let began = Instant::now();
    while !so(&family(harness.id())) {
        assert!(began.elapsed() < BOUND, "{what}: not within {BOUND:?}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_companion_ends_with_its_harness() {
    let folder = tempfile::tempdir().unwrap();
    let mut harness = Ended(start(folder.path(), WITH_COMPANION));
    let mut seen = BTreeSet::new();
    until(&harness.0, "a companion and three nodes", |family| {
        seen = family.clone();
        !companions(family).is_empty() && family.len() >= 5
    });
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGKILL).unwrap();
    harness.0.wait().unwrap();
    all_end(&seen, "a killed harness");
}

#[test]
fn the_companion_of_a_run_is_gone_before_that_of_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let text = format!(
        "suite: two\ntarget: {WITH_COMPANION}\ndefaults: {{ duration: 1s }}\nruns:\n  \
         - {{ name: first, workload: set }}\n  - {{ name: second, workload: set }}\n"
    );
    std::fs::write(folder.path().join("two.yaml"), text).unwrap();
    let harness = Command::new(env!("CARGO_BIN_EXE_splitbrain"))
        .args(["run", "two.yaml", "--quiet"])
        .current_dir(folder.path())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let harness = Ended(harness);
    let mut met = BTreeSet::new();
    until(&harness.0, "the companions of two runs", |family| {
        let now = companions(family);
        assert!(alive(&now).len() <= 1, "two at once: {now:?}");
        met.extend(now);
        met.len() == 2
    });
}

#[test]
fn the_data_of_a_killed_harness_is_swept_by_the_next_one() {
    let folder = tempfile::tempdir().unwrap();
    let mut harness = Ended(start(folder.path(), "store"));
    let runs = folder.path().join("runs");
    let of_first = || {
        let entries = std::fs::read_dir(&runs).into_iter().flatten().flatten();
        let mut folders = entries.map(|entry| entry.path()).filter(|path| !path.is_symlink());
        let has_data = |path: &Path, node| path.join("busy/nodes").join(node).join("data").is_dir();
        // All of them, so that no process is about to be started.
        folders.find(|path| ["n1", "n2", "n3"].iter().all(|node| has_data(path, node)))
    };
    let mut left = None;
    until(&harness.0, "every node has data", |_| {
        left = of_first();
        left.is_some()
    });
    let left = left.unwrap();
    let started = family(harness.0.id());
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGKILL).unwrap();
    harness.0.wait().unwrap();
    all_end(&started, "a killed harness, and write on");
    assert!(left.join("running").exists());
    let mut report = Command::new(env!("CARGO_BIN_EXE_splitbrain"));
    let report = report.arg("report").arg(&left).output().unwrap();
    let report = String::from_utf8(report.stdout).unwrap();
    assert!(report.contains("0 of 1 run done"), "{report}");
    assert!(report.contains("busy was cut short; to judge what it has left:"), "{report}");

    // It sweeps before it starts anything.
    let next = Ended(start(folder.path(), "store"));
    until(&next.0, "it has swept", |_| !left.join("running").exists());
    drop(next);
    assert!(!left.join("busy/nodes/n1/data").exists());
    assert!(left.join("busy/history.jsonl").exists());
}

#[test]
fn nothing_survives_an_interrupt() {
    let load = "\"phase\":\"load\"";
    assert_eq!(nothing_survives(Signal::SIGINT, load, 1), Some(130));
    assert_eq!(nothing_survives(Signal::SIGTERM, load, 1), Some(143));
}

/// Whatever a suite leaves in its folder of folders, by the end of the command.
fn report_in(folder: &Path) -> String {
    std::fs::read_to_string(folder.join("runs/latest/report.txt")).unwrap_or_default()
}

/// A terminal that is closed hangs up, and from then on nothing can be printed.
#[test]
fn a_closed_terminal_ends_the_run_like_a_request_and_the_report_is_left() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("busy.yaml"), busy("store")).unwrap();
    let mut harness = Command::new(env!("CARGO_BIN_EXE_splitbrain"))
        .args(["run", "busy.yaml"])
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut seen = BTreeSet::new();
    until(&harness, "three nodes", |family| {
        seen = family.clone();
        family.len() >= 4
    });
    // Whoever read is gone first, as the terminal is.
    drop((harness.stdout.take(), harness.stderr.take()));
    kill(Pid::from_raw(harness.id() as i32), Signal::SIGHUP).unwrap();
    assert_eq!(harness.wait().unwrap().code(), Some(143));
    all_end(&seen, "the end of the command");
    assert!(report_in(folder.path()).contains("busy"), "{}", report_in(folder.path()));
}

/// The disk is a small one of its own, in a namespace that needs no privilege where the kernel lets
/// users have one.
#[test]
fn a_full_disk_ends_the_run_as_environment_and_nothing_survives() {
    let own_mounts = ["--user", "--map-root-user", "--mount"];
    if !crate::namespaces::are_possible("mount") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("runs")).unwrap();
    std::fs::write(folder.path().join("busy.yaml"), busy("store")).unwrap();
    // As soon as there is a load somebody else takes nearly all that is left.
    let script = "mount -t tmpfs -o size=400m tmpfs runs
        (until grep -qs '\"phase\":\"load\"' runs/*/busy/events.jsonl; do sleep 0.1; done
        free=$(df --output=avail -k runs | tail -n 1)
        fallocate -l $((free - 10000))K runs/taken) &
        exec \"$0\" run busy.yaml --quiet";
    let mut harness = Command::new("unshare")
        .args(own_mounts)
        .args(["sh", "-c", script, env!("CARGO_BIN_EXE_splitbrain")])
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut seen = BTreeSet::new();
    let began = Instant::now();
    let status = loop {
        seen.extend(family(harness.id()));
        if let Some(status) = harness.try_wait().unwrap() {
            break status;
        }
        assert!(began.elapsed() < 3 * BOUND, "the harness does not end");
        std::thread::sleep(Duration::from_millis(5));
    };
    let mut told = String::new();
    harness.stdout.take().unwrap().read_to_string(&mut told).unwrap();
    harness.stderr.take().unwrap().read_to_string(&mut told).unwrap();
    assert_eq!(status.code(), Some(4), "{told}");
    assert!(told.contains("the disk of runs/") && told.contains(" is full: "), "{told}");
    all_end(&seen, "the end of the command");
    assert!(seen.len() >= 2, "a reaper and a node were seen");
}

/// A harness that waits for a signal gets one, even when the test fails.
struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
fn a_cluster_left_for_curl_serves_until_it_is_interrupted() {
    let folder = tempfile::tempdir().unwrap();
    let suite = "suite: left\ntarget: store\nruns:\n  - { name: first, workload: set }\n  \
                 - { name: second, workload: set }\n";
    std::fs::write(folder.path().join("left.yaml"), suite).unwrap();
    let harness = Command::new(env!("CARGO_BIN_EXE_splitbrain"))
        .args(["cluster", "up", "left.yaml", "--only", "second"])
        .current_dir(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut harness = Ended(harness);
    let harness = &mut harness.0;
    // One line a node, and then it waits.
    let mut lines = BufReader::new(harness.stdout.take().unwrap()).lines();
    let mut lines: Vec<String> = lines.by_ref().take(7).map(Result::unwrap).collect();
    let to_try = lines.split_off(3);
    let leader = lines.iter().find_map(|line| line.strip_suffix("  leader"));
    let url = leader.and_then(|line| line.split_whitespace().nth(1)).expect("one leads");
    // The same request as below, and the one that reads what it has written.
    let write = "-H 'content-type: application/json' -d '{\"value\":\"7\"}'";
    let write = format!("  curl -X PUT {url}/kv/k {write}");
    let read = format!("  curl '{url}/kv/k?consistency=linearizable'");
    assert_eq!(to_try, ["", "Try it:", &write, &read]);
    for line in &lines {
        let address = line.split_whitespace().nth(1).and_then(|url| url.strip_prefix("http://"));
        let put = "PUT /kv/k HTTP/1.1\r\nhost: n\r\nconnection: close\r\ncontent-length: 13\r\n\r\n\
                   {\"value\":\"7\"}";
        let put = || {
            let mut node = TcpStream::connect(address.expect("an address")).unwrap();
            node.write_all(put.as_bytes()).unwrap();
            let mut answer = String::new();
            node.read_to_string(&mut answer).unwrap();
            answer
        };
        // One that meets an election is refused, and asked again.
        let began = Instant::now();
        let mut answer = put();
        while !answer.starts_with("HTTP/1.1 200") {
            assert!(began.elapsed() < BOUND, "{line}: {answer}");
            std::thread::sleep(Duration::from_millis(20));
            answer = put();
        }
    }
    let seen = family(harness.id());
    assert!(seen.len() >= 3, "three nodes run");
    kill(Pid::from_raw(harness.id() as i32), Signal::SIGINT).unwrap();
    assert_eq!(harness.wait().unwrap().code(), Some(130));
    all_end(&seen, "the end of the command");
}

/// A target that takes long to say its version: it has written down its process by then.
const SLOW_TO_START: &str = "#!/bin/sh\necho $$ > asked.new\nmv asked.new asked\nexec sleep 1000\n";

#[test]
fn a_signal_that_comes_before_anything_runs_ends_the_command_with_its_code() {
    for (signal, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("etcd");
        std::fs::write(&program, SLOW_TO_START).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let suite = "suite: slow\ntarget: etcd\nruns:\n  - { name: it, workload: set }\n";
        std::fs::write(folder.path().join("slow.yaml"), suite).unwrap();
        let path = std::env::var("PATH").unwrap();
        let harness = Command::new(env!("CARGO_BIN_EXE_splitbrain"))
            .args(["run", "slow.yaml"])
            .current_dir(folder.path())
            .env("PATH", format!("{}:{path}", folder.path().display()))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut harness = Ended(harness);
        let asked = folder.path().join("asked");
        until(&harness.0, "the target is asked for its version", |_| asked.exists());
        let seen = family(harness.0.id());
        assert!(!seen.is_empty(), "the target was started");
        kill(Pid::from_raw(harness.0.id() as i32), signal).unwrap();
        assert_eq!(harness.0.wait().unwrap().code(), Some(code));
        all_end(&seen, "the end of the command");
        assert!(!folder.path().join("runs").exists());
    }
}
