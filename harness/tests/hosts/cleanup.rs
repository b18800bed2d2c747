//! Tests that no process outlives the harness, however the harness ends.
//!
//! We kill a harness that is running a real cluster at various moments: during startup, during the
//! workload and its restarts, and while healing.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use indoc::{formatdoc, indoc};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use splitbrain_testbed::linux::ProcessTable;

use crate::support::toy::Toy;
use crate::support::{process, program};

/// The timeout for every wait, generous enough for a very busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A target with a service in addition to its nodes.
const WITH_SERVICE: &str = "{ store: { set: { election: lease } } }";

/// Returns a suite that kills nodes constantly, so that some node is usually restarting.
fn busy(target: &str) -> String {
    formatdoc! {"
        suite: busy
        target: {target}
        tests:
          - name: busy
            workload: set
            duration: 6s
            faults:
              - kill: {{ node: follower, every: 700ms, for: 200ms }}
              - pause: {{ node: leader, at: 1500ms, for: 1s }}
    "}
}

fn start(directory: &Path, target: &str) -> Child {
    start_suite(directory, &busy(target))
}

fn start_suite(directory: &Path, suite: &str) -> Child {
    std::fs::write(directory.join("busy.yaml"), suite).unwrap();
    program::command()
        .args(["run", "busy.yaml", "--quiet"])
        .current_dir(directory)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Returns the ID and start time for each of the harness's descendants.
fn family(root: u32) -> BTreeSet<(u32, u64)> {
    let family = ProcessTable::read().family(root);
    family
        .into_iter()
        .filter(|process| process.pid != root)
        .map(|process| (process.pid, process.started))
        .collect()
}

fn alive(processes: &BTreeSet<(u32, u64)>) -> Vec<u32> {
    let entry = |pid| splitbrain_testbed::linux::ProcessStat::read(pid);
    let same = |(pid, started): &&(u32, u64)| {
        entry(*pid).is_some_and(|entry| entry.started == *started && !entry.is_dead())
    };
    processes.iter().filter(same).map(|(pid, _)| *pid).collect()
}

/// Returns the run's events so far, as text.
fn events(directory: &Path) -> String {
    std::fs::read_to_string(directory.join("runs/latest/busy/events.jsonl")).unwrap_or_default()
}

/// Waits until all of these processes have exited.
fn all_end(seen: &BTreeSet<(u32, u64)>, after: &str) {
    let began = Instant::now();
    while !alive(seen).is_empty() {
        assert!(began.elapsed() < TIMEOUT, "{:?} survive {after}", alive(seen));
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Signals a harness once `pattern` has occurred `times` times in its events, and checks that all
/// its processes exit. Returns its exit code, if it had one.
fn nothing_survives(signal: Signal, pattern: &str, times: usize) -> Option<i32> {
    let directory = tempfile::tempdir().unwrap();
    let mut harness = KillOnDrop(start(directory.path(), "store"));
    let mut seen = BTreeSet::new();
    until(&harness.0, pattern, |family| {
        seen.extend(family);
        !seen.is_empty() && events(directory.path()).matches(pattern).count() >= times
    });
    seen.extend(family(harness.0.id()));
    kill(Pid::from_raw(harness.0.id() as i32), signal).unwrap();
    let status = harness.0.wait().unwrap();
    all_end(&seen, &format!("{signal} at {pattern}"));
    status.code()
}

#[test]
#[ignore = "long"]
fn nothing_survives_a_killed_harness_at_any_moment() {
    for (pattern, times) in [
        // As soon as there is a process.
        ("", 0),
        ("\"phase\":\"start\"", 1),
        ("\"started\"", 2),
        ("\"phase\":\"load\"", 1),
        // A killed node is restarted.
        ("\"started\"", 4),
        // A node is paused.
        ("\"stopped\"", 1),
        ("\"phase\":\"heal\"", 1),
    ] {
        nothing_survives(Signal::SIGKILL, pattern, times);
    }
}

#[test]
#[ignore = "long"]
fn a_server_behind_a_shell_dies_even_if_the_harness_and_the_reaper_are_killed() {
    let directory = tempfile::tempdir().unwrap();
    let suite = Toy::new()
        .command("sh {folder}/start.sh python3 toy_store.py {node} {client} {peer}")
        .target(r#"files: { start.sh: '"$@"; echo ended' }"#)
        .run("duration: 110s")
        .write_to(&directory);
    let mut harness =
        KillOnDrop(start_suite(directory.path(), &suite.replace("name: only", "name: busy")));
    until(&harness.0, "the load", |_| events(directory.path()).contains("\"phase\":\"load\""));

    // The stopped harness cannot react to the reaper's death.
    let seen = family(harness.0.id());
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGSTOP).unwrap();
    for child in ProcessTable::read().children(harness.0.id()) {
        kill(Pid::from_raw(child.pid as i32), Signal::SIGKILL).unwrap();
    }
    harness.0.kill().unwrap();
    all_end(&seen, "a killed reaper");
}

/// Starts a run in which one node is stalled and has a slow clock.
fn start_traced(directory: &Path) -> KillOnDrop {
    let suite = "suite: busy\ntarget: store\ntests: [{ name: busy, workload: set, duration: 110s, faults: [\
        { clock-drift: { node: all, rate: 50%, at: 500ms, for: 100s } }, \
        { stall: { node: leader, function: 'splitbrain_node::', within: 10s, at: 1s, for: 100s } }] }]";
    let harness = KillOnDrop(start_suite(directory, suite));

    until(&harness.0, "both faults", |_| events(directory).matches("\"in-force\"").count() == 2);
    harness
}

#[test]
#[ignore = "long"]
fn no_traced_process_survives_a_killed_harness() {
    needs!(Ptrace);
    let directory = tempfile::tempdir().unwrap();
    let mut harness = start_traced(directory.path());

    let seen = family(harness.0.id());
    harness.0.kill().unwrap();
    all_end(&seen, "a killed harness");
}

#[test]
#[ignore = "long"]
fn a_killed_tracer_ends_the_run_and_is_not_blamed_on_the_store() {
    needs!(Ptrace);
    let directory = tempfile::tempdir().unwrap();
    let mut harness = start_traced(directory.path());

    let seen = family(harness.0.id());
    let is_tracer = |pid: &u32| {
        std::fs::read(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|line| line.ends_with(b"__tracer\0"))
    };
    let tracer = alive(&seen).into_iter().find(is_tracer).unwrap();
    kill(Pid::from_raw(tracer as i32), Signal::SIGKILL).unwrap();

    assert_eq!(harness.0.wait().unwrap().code(), Some(4));
    assert!(events(directory.path()).contains("the tracer of n"));
    all_end(&seen, "a killed tracer");
}

#[test]
#[ignore = "long"]
fn a_command_fault_is_healed_once_even_if_the_harness_is_killed() {
    for (lasts, signal) in [("100s", Some(Signal::SIGKILL)), ("500ms", None)] {
        let directory = tempfile::tempdir().unwrap();
        let duration = if signal.is_some() { "110s" } else { "2s" };
        let suite = format!(
            "suite: busy\ntarget: store\ntests: [{{ name: busy, workload: set, duration: {duration}, \
             faults: [{{ command: {{ node: n1, at: 500ms, for: {lasts}, inject: touch rule, \
             proof: test -e rule, heal: \"sh -c 'echo >>heals; kill -0 {{pid}} && rm rule'\" }} }}] }}]"
        );
        let mut harness = KillOnDrop(start_suite(directory.path(), &suite));
        if let Some(signal) = signal {
            until(&harness.0, "the fault", |_| directory.path().join("rule").exists());
            let seen = family(harness.0.id());
            kill(Pid::from_raw(harness.0.id() as i32), signal).unwrap();
            all_end(&seen, "SIGKILL");
        }
        harness.0.wait().unwrap();
        assert!(!directory.path().join("rule").exists());
        assert_eq!(std::fs::read_to_string(directory.path().join("heals")).unwrap(), "\n");
    }
}

#[test]
fn an_external_node_is_resumed_if_the_harness_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let suite = Toy::new()
        .command("null")
        .target(&format!("addresses: ['{address}']"))
        .target("pause: touch paused\n  resume: rm paused")
        .target("process: echo 1\n  paused: test -e paused\n  start: 'true'")
        .run("duration: 110s")
        .run("faults: [{ pause: { node: n1, at: 100ms, for: 100s } }]")
        .write_to(&directory);

    let mut node = process::command("python3");
    node.args(["toy_store.py", "n1", &address.to_string(), "127.0.0.1:0"]);
    let _node = KillOnDrop(node.current_dir(&directory).spawn().unwrap());
    let mut harness = KillOnDrop(start_suite(directory.path(), &suite));
    until(&harness.0, "the pause", |_| directory.path().join("paused").exists());

    let seen = family(harness.0.id());
    harness.0.kill().unwrap();
    all_end(&seen, "SIGKILL");
    assert!(!directory.path().join("paused").exists());
}

#[test]
#[ignore = "long"]
fn no_network_namespace_outlives_the_harness() {
    needs!(Namespaces);
    let directory = tempfile::tempdir().unwrap();
    let target = "{ like: store, links: namespaces }";
    let mut harness = KillOnDrop(start(directory.path(), target));
    let networks = |family: &BTreeSet<(u32, u64)>| {
        let network = |pid| std::fs::read_link(format!("/proc/{pid}/ns/net")).ok();
        let own = network(std::process::id());
        let all = family.iter().filter_map(|(pid, _)| network(*pid));
        all.filter(|namespace| Some(namespace) != own.as_ref()).collect::<BTreeSet<_>>()
    };
    let mut seen = BTreeSet::new();
    until(&harness.0, "three networks", |family| {
        seen.extend(family);
        networks(family).len() == 3 && events(directory.path()).contains("\"phase\":\"load\"")
    });
    seen.extend(family(harness.0.id()));
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGKILL).unwrap();
    harness.0.wait().unwrap();
    all_end(&seen, "a killed harness");
}

/// Returns the service processes among these, recognized by their data directory.
fn services(processes: &BTreeSet<(u32, u64)>) -> BTreeSet<(u32, u64)> {
    let is_one = |(pid, _): &&(u32, u64)| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        // The launcher has the same arguments before it execs, so skip it.
        let line = String::from_utf8_lossy(&line).into_owned();
        line.contains("/locks/") && !line.contains("__launch")
    };
    processes.iter().filter(is_one).copied().collect()
}

/// Waits until a condition holds for a harness's descendants.
fn until(harness: &Child, what: &str, mut condition: impl FnMut(&BTreeSet<(u32, u64)>) -> bool) {
    let began = Instant::now();
    while !condition(&family(harness.id())) {
        assert!(began.elapsed() < TIMEOUT, "{what}: not within {TIMEOUT:?}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn a_service_exits_with_the_harness() {
    let directory = tempfile::tempdir().unwrap();
    let mut harness = KillOnDrop(start(directory.path(), WITH_SERVICE));
    let mut seen = BTreeSet::new();
    until(&harness.0, "a service and three nodes", |family| {
        seen = family.clone();
        !services(family).is_empty() && family.len() >= 5
    });
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGKILL).unwrap();
    harness.0.wait().unwrap();
    all_end(&seen, "a killed harness");
}

#[test]
#[ignore = "long"]
fn the_service_of_a_run_exits_before_that_of_the_next_starts() {
    let directory = tempfile::tempdir().unwrap();
    let text = formatdoc! {"
        suite: two
        target: {WITH_SERVICE}
        defaults: {{ duration: 1s }}
        tests:
          - {{ name: first, workload: set }}
          - {{ name: second, workload: set }}
    "};
    std::fs::write(directory.path().join("two.yaml"), text).unwrap();
    let harness = program::command()
        .args(["run", "two.yaml", "--quiet", "--jobs", "1"])
        .current_dir(directory.path())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let harness = KillOnDrop(harness);
    let mut met = BTreeSet::new();
    until(&harness.0, "the services of two runs", |family| {
        let now = services(family);
        assert!(alive(&now).len() <= 1, "two at once: {now:?}");
        met.extend(now);
        met.len() == 2
    });
}

#[test]
#[ignore = "long"]
fn the_data_of_a_killed_harness_is_swept_by_the_next_one() {
    let directory = tempfile::tempdir().unwrap();
    let mut harness = KillOnDrop(start(directory.path(), "store"));
    let runs = directory.path().join("runs");
    let first_run = || {
        let entries = std::fs::read_dir(&runs).into_iter().flatten().flatten();
        let mut directories = entries.map(|entry| entry.path()).filter(|path| !path.is_symlink());
        let has_data = |path: &Path, node| path.join("busy/nodes").join(node).join("data").is_dir();
        // Wait for all nodes, so that no process is about to be started.
        directories.find(|path| ["n1", "n2", "n3"].iter().all(|node| has_data(path, node)))
    };
    let mut left = None;
    until(&harness.0, "every node has data", |_| {
        left = first_run();
        left.is_some()
    });
    let left = left.unwrap();
    let started = family(harness.0.id());
    kill(Pid::from_raw(harness.0.id() as i32), Signal::SIGKILL).unwrap();
    harness.0.wait().unwrap();
    all_end(&started, "a killed harness");
    assert!(left.join("running").exists());
    let mut report = program::command();
    let report = report.arg("report").arg(&left).output().unwrap();
    let report = String::from_utf8(report.stdout).unwrap();
    assert!(report.contains("0 of 1 run done"), "{report}");
    assert!(report.contains("busy was cut short; to check what it recorded:"), "{report}");

    // The next harness sweeps before it starts anything.
    let next = KillOnDrop(start(directory.path(), "store"));
    until(&next.0, "the next harness has swept", |_| !left.join("running").exists());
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

/// Returns the latest suite's report.
fn report_in(directory: &Path) -> String {
    std::fs::read_to_string(directory.join("runs/latest/report.txt")).unwrap_or_default()
}

/// A closed terminal sends SIGHUP, and nothing can be printed afterwards.
#[test]
#[ignore = "long"]
fn a_closed_terminal_interrupts_the_run_and_the_report_is_written() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("busy.yaml"), busy("store")).unwrap();
    let mut harness = program::command()
        .args(["run", "busy.yaml"])
        .current_dir(directory.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut seen = BTreeSet::new();
    until(&harness, "the load", |family| {
        seen = family.clone();
        events(directory.path()).contains("\"phase\":\"load\"")
    });
    // Close the pipes first, as a terminal does.
    drop((harness.stdout.take(), harness.stderr.take()));
    kill(Pid::from_raw(harness.id() as i32), Signal::SIGHUP).unwrap();
    assert_eq!(harness.wait().unwrap().code(), Some(143));
    all_end(&seen, "the end of the command");
    assert!(report_in(directory.path()).contains("busy"), "{}", report_in(directory.path()));
}

/// Uses a small tmpfs in a mount namespace, which needs no privilege where user namespaces are
/// allowed.
#[test]
#[ignore = "long"]
fn a_full_disk_ends_the_run_as_environment_and_nothing_survives() {
    needs!(Namespaces);
    let own_mounts = ["--user", "--map-root-user", "--mount"];
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("runs")).unwrap();
    std::fs::write(directory.path().join("busy.yaml"), busy("store")).unwrap();
    // Once the load starts, another process takes nearly all free space.
    let script = "mount -t tmpfs -o size=400m tmpfs runs
        (until grep -qs '\"phase\":\"load\"' runs/*/busy/events.jsonl; do sleep 0.1; done
        free=$(df --output=avail -k runs | tail -n 1)
        fallocate -l $((free - 10000))K runs/taken) &
        exec \"$0\" run busy.yaml --quiet";
    let mut harness = process::command("unshare")
        .args(own_mounts)
        .args(["sh", "-c", script, program::PATH])
        .current_dir(directory.path())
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
        assert!(began.elapsed() < 3 * TIMEOUT, "the harness does not end");
        std::thread::sleep(Duration::from_millis(5));
    };
    let mut output = String::new();
    harness.stdout.take().unwrap().read_to_string(&mut output).unwrap();
    harness.stderr.take().unwrap().read_to_string(&mut output).unwrap();
    assert_eq!(status.code(), Some(4), "{output}");
    assert!(output.contains("the disk holding runs/") && output.contains(" is full: "), "{output}");
    all_end(&seen, "the end of the command");
    assert!(seen.len() >= 2, "a reaper and a node were seen");
}

/// A harness process that is killed when dropped, even if the test fails.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
#[ignore = "long"]
fn cluster_up_serves_until_it_is_interrupted() {
    let directory = tempfile::tempdir().unwrap();
    let suite = indoc! {"
        suite: left
        target: store
        tests:
          - { name: first, workload: set }
          - { name: second, workload: set }
    "};
    std::fs::write(directory.path().join("left.yaml"), suite).unwrap();
    let harness = program::command()
        .args(["cluster", "up", "left.yaml", "--only", "second"])
        .current_dir(directory.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut harness = KillOnDrop(harness);
    let harness = &mut harness.0;
    // The command prints one line per node and some examples, and then waits.
    let mut lines = BufReader::new(harness.stdout.take().unwrap()).lines();
    let mut lines: Vec<String> = lines.by_ref().take(7).map(Result::unwrap).collect();
    let to_try = lines.split_off(3);
    let leader = lines.iter().find_map(|line| line.strip_suffix("  leader"));
    let url = leader.and_then(|line| line.split_whitespace().nth(1)).expect("one leads");
    // The examples are the request that we send below, and a read for the same key.
    let write = "-H 'content-type: application/json' -d '{\"value\":\"7\"}'";
    let write = format!("  curl -X PUT {url}/kv/example {write}");
    let read = format!("  curl '{url}/kv/example?consistency=linearizable'");
    assert_eq!(to_try, ["", "From another terminal:", &write, &read]);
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
        // The store rejects requests during an election, so retry.
        let began = Instant::now();
        let mut answer = put();
        while !answer.starts_with("HTTP/1.1 200") {
            assert!(began.elapsed() < TIMEOUT, "{line}: {answer}");
            std::thread::sleep(Duration::from_millis(20));
            answer = put();
        }
    }
    let seen = family(harness.id());
    assert!(seen.len() >= 3, "three nodes run");
    kill(Pid::from_raw(harness.id() as i32), Signal::SIGINT).unwrap();
    // Keep stdin open. `wait` would close the pipe, which would also end the command.
    let _commands = harness.stdin.take();
    assert_eq!(harness.wait().unwrap().code(), Some(130));
    all_end(&seen, "the end of the command");
}

/// A program that records its process ID and then hangs when asked for its version.
const SLOW_TO_START: &str = "#!/bin/sh\necho $$ > asked.new\nmv asked.new asked\nexec sleep 1000\n";

#[test]
fn a_signal_before_the_first_run_ends_the_command_with_its_exit_code() {
    for (signal, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("etcd");
        std::fs::write(&program, SLOW_TO_START).unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let suite = indoc! {"
            suite: slow
            target: { like: etcd, package: null }
            tests:
              - { name: it, workload: set }
        "};
        std::fs::write(directory.path().join("slow.yaml"), suite).unwrap();
        let path = std::env::var("PATH").unwrap();
        let harness = program::command()
            .args(["run", "slow.yaml"])
            .current_dir(directory.path())
            .env("PATH", format!("{}:{path}", directory.path().display()))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let mut harness = KillOnDrop(harness);
        let asked = directory.path().join("asked");
        until(&harness.0, "the target is asked for its version", |_| asked.exists());
        let seen = family(harness.0.id());
        assert!(!seen.is_empty(), "the target was started");
        kill(Pid::from_raw(harness.0.id() as i32), signal).unwrap();
        assert_eq!(harness.0.wait().unwrap().code(), Some(code));
        all_end(&seen, "the end of the command");
        assert!(!directory.path().join("runs").exists());
    }
}
