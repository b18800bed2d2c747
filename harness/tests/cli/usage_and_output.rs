//! Tests the `splitbrain` command's output, files and exit codes.
//!
//! Most tests either share one short real run, or start no cluster at all.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

use indoc::{formatdoc, indoc};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use splitbrain_results::compressed;

use crate::support::root;
use crate::support::{process, program};

/// The smoke suite run that the tests share.
struct Smoke {
    directory: tempfile::TempDir,
    output: Output,
}

impl Smoke {
    fn get() -> &'static Smoke {
        static SMOKE: OnceLock<Smoke> = OnceLock::new();
        SMOKE.get_or_init(|| {
            let directory = tempfile::tempdir().unwrap();
            let suite = root().join("workloads/suites/smoke.yaml");
            let output = splitbrain(directory.path())
                .args(["run", "--seed", "7", "--charset", "ascii", "--color", "never"])
                .arg(suite)
                .output()
                .unwrap();
            Smoke { directory, output }
        })
    }

    fn suite(&self) -> PathBuf {
        self.directory.path().join("runs/latest")
    }

    fn run(&self) -> PathBuf {
        let entries = fs::read_dir(self.suite()).unwrap().map(|entry| entry.unwrap().path());
        entries.into_iter().find(|path| path.is_dir()).expect("a suite has a run")
    }
}

fn splitbrain(directory: &Path) -> Command {
    let mut command = program::command();
    command.current_dir(directory);
    command
}

fn run_to_end(command: &mut Command) -> (i32, String, String) {
    let output = command.output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// The man pages use this name too. By default, clap would use the library's package name.
#[test]
fn the_version_begins_with_the_name_of_the_program() {
    let output = splitbrain(root()).arg("--version").output().unwrap();

    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.starts_with(concat!("splitbrain ", env!("CARGO_PKG_VERSION"))), "{text}");
}

/// A valid suite on an unsuitable machine is not a usage error.
#[test]
fn disk_faults_without_the_device_they_need_end_as_environment() {
    needs!(Namespaces);
    let own_mounts = ["--user", "--map-root-user", "--mount"];
    let directory = tempfile::tempdir().unwrap();
    let target = indoc! {r#"
        run: sleep 100 {client} {peer} {data}
        http:
          read: { GET: "/{key}" }
          write: { PUT: "/{key}", body: "{value}" }
    "#};
    let suite = indoc! {"
        suite: s
        target: kv.yaml
        tests:
        - name: a
          workload: { register: { compare-and-sets: 0 } }
          faults:
          - power-failure: { node: n1, at: 2s, for: 1s }
    "};
    fs::write(directory.path().join("kv.yaml"), target).unwrap();
    fs::write(directory.path().join("s.yaml"), suite).unwrap();
    // A read-only device has the same effect as a missing one.
    let script = "if [ -e /dev/fuse ]; then
            mount --bind kv.yaml /dev/fuse && mount -o remount,bind,ro /dev/fuse || exit 99
        fi
        \"$0\" validate s.yaml && exec \"$0\" run s.yaml";
    let mut command = process::command("unshare");
    command.args(own_mounts).args(["sh", "-c", script, program::PATH]);
    let (code, stdout, stderr) = run_to_end(command.current_dir(directory.path()));
    assert_eq!(code, 4, "{stderr}");
    let why = "a: cannot inject power-failure: cannot open /dev/fuse";
    let warning = format!("\nbut it cannot run on this machine: {why}");
    assert!(stdout.starts_with("ok: s, 1 run") && stdout.contains(&warning), "{stdout}");
    assert!(stderr.starts_with(&format!("error: {why}")), "{stderr}");
    assert!(stderr.contains("\n  = help: "), "{stderr}");
    assert!(!directory.path().join("runs").exists());
}

#[test]
#[ignore = "long"]
fn a_closed_pipe_does_not_change_the_exit_code_but_a_full_disk_does() {
    let smoke = Smoke::get();
    let report = |stdout: std::process::Stdio| {
        let mut command = splitbrain(smoke.directory.path());
        let mut child = command.args(["check", "runs/latest"]).stdout(stdout).spawn().unwrap();
        drop(child.stdout.take());
        child.wait().unwrap().code()
    };
    assert_eq!(report(std::process::Stdio::null()), report(std::process::Stdio::piped()));
    let full = fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    assert_eq!(report(full.into()), Some(4), "stdout is full");
}

#[test]
fn a_short_run_passes() {
    let smoke = Smoke::get();
    let stdout = String::from_utf8_lossy(&smoke.output.stdout);
    let stderr = String::from_utf8_lossy(&smoke.output.stderr);
    assert_eq!(smoke.output.status.code(), Some(0), "{stdout}\n{stderr}");
    let last = stdout.lines().last().unwrap();
    assert!(last.starts_with("PASS  1 test passed"), "{stdout}");
    assert!(stdout.is_ascii(), "plain ASCII was asked for");
    assert!(!stdout.contains('\x1b'), "no color was asked for");
}

#[test]
fn the_report_of_a_run_is_the_same_byte_for_byte() {
    let smoke = Smoke::get();
    let mut report = splitbrain(smoke.directory.path());
    report.args(["report", "-v", "runs/latest", "--charset", "ascii", "--color", "never"]);
    let (code, stdout, _) = run_to_end(&mut report);
    assert_eq!(code, 0);
    assert_eq!(fs::read_to_string(smoke.suite().join("report.txt")).unwrap(), stdout);
    // The `run` output fits on one screen.
    let screen = String::from_utf8(smoke.output.stdout.clone()).unwrap();
    assert!(screen.starts_with("PASS  ") && screen.lines().count() <= 40, "{screen}");
}

#[test]
fn a_run_directory_can_be_moved() {
    let smoke = Smoke::get();
    let elsewhere = tempfile::tempdir().unwrap();
    let moved = elsewhere.path().join("moved");
    copy(&fs::canonicalize(smoke.suite()).unwrap(), &moved);
    let (code, stdout, _) = run_to_end(splitbrain(elsewhere.path()).args(["check", "moved"]));
    assert_eq!(code, 0, "{stdout}");
    let (code, _, _) = run_to_end(splitbrain(elsewhere.path()).args(["report", "moved"]));
    assert_eq!(code, 0);
}

#[test]
fn check_does_not_pass_a_run_whose_records_are_incomplete() {
    let elsewhere = tempfile::tempdir().unwrap();
    let suite = elsewhere.path().join("suite");
    copy(&fs::canonicalize(Smoke::get().suite()).unwrap(), &suite);
    let check = |path: &str| run_to_end(splitbrain(elsewhere.path()).args(["check", path])).0;
    let summary = fs::read_to_string(suite.join("summary.json")).unwrap();
    let mut summary: serde_json::Value = serde_json::from_str(&summary).unwrap();
    let run = format!("suite/{}", summary["runs"][0]["directory"].as_str().unwrap());
    summary["runs"][0]["result"] = "environment".into();
    fs::write(suite.join("summary.json"), summary.to_string()).unwrap();
    assert_eq!((check("suite"), check(&run)), (4, 0));

    let events = elsewhere.path().join(&run).join("events.jsonl");
    let all = fs::read_to_string(&events).unwrap();
    let without_faults = all.split_inclusive('\n').filter(|line| !line.contains("fault-ended"));
    fs::write(&events, without_faults.collect::<String>()).unwrap();
    assert_eq!(check(&run), 3);
    fs::write(&events, "").unwrap();
    assert_eq!(check(&run), 2);
}

#[test]
fn a_violation_is_found_through_the_directory_of_the_run_and_of_the_suite() {
    let elsewhere = tempfile::tempdir().unwrap();
    let suite = elsewhere.path().join("suite");
    copy(&fs::canonicalize(Smoke::get().suite()).unwrap(), &suite);
    let summary = fs::read_to_string(suite.join("summary.json")).unwrap();
    let mut summary: serde_json::Value = serde_json::from_str(&summary).unwrap();
    let run = summary["runs"][0]["directory"].as_str().unwrap().to_string();
    // Add a phantom read, and the matching verdict in the summary.
    let history = suite.join(&run).join("history.jsonl");
    fs::write(&history, altered(&read(&history))).unwrap();
    summary["runs"][0]["verdict"] = "fail".into();
    summary["runs"][0]["result"] = "fail".into();
    fs::write(suite.join("summary.json"), summary.to_string()).unwrap();
    let check = |path: &str| run_to_end(splitbrain(elsewhere.path()).args(["check", path]));
    let (code, stdout, _) = check(&format!("suite/{run}"));
    assert_eq!(code, 1, "{stdout}");
    let (code, stdout, _) = check("suite");
    assert_eq!(code, 1, "{stdout}");
    assert!(stdout.contains("same result as in the run"), "{stdout}");
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target)
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn the_plan_of_a_run_is_a_suite_with_the_same_plan() {
    let smoke = Smoke::get();
    let plan = smoke.run().join("plan.yaml");
    let (code, _, stderr) =
        run_to_end(splitbrain(smoke.directory.path()).arg("validate").arg(&plan));
    assert_eq!(code, 0, "{stderr}");
    // The seed does not matter, because the plan records all random choices.
    let plan_with = |seed| {
        let mut command = splitbrain(smoke.directory.path());
        let (code, stdout, _) = run_to_end(command.arg("plan").arg(&plan).args(["--seed", seed]));
        assert_eq!(code, 0);
        stdout.lines().skip(1).collect::<Vec<_>>().join("\n")
    };
    assert_eq!(plan_with("1"), plan_with("2"));
}

#[test]
fn a_read_altered_to_an_overwritten_value_is_a_stale_read_that_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let history = r#"{"history":1,"workload":"register","nodes":3}
{"seq":0,"us":100000,"client":0,"node":"n1","invoke":{"write":{"key":"r0","value":1}}}
{"seq":1,"us":110000,"client":0,"ok":"written"}
{"seq":2,"us":200000,"client":1,"node":"n2","invoke":{"write":{"key":"r0","value":2}}}
{"seq":3,"us":210000,"client":1,"ok":"written"}
{"seq":4,"us":300000,"client":2,"node":"n3","invoke":{"read":{"key":"r0"}}}
{"seq":5,"us":310000,"client":2,"ok":{"read":1}}
{"seq":6,"us":400000,"client":2,"node":"n3","invoke":{"read":{"key":"r0"}},"final":true}
{"seq":7,"us":410000,"client":2,"ok":{"read":2}}
{"end":{"events":8}}
"#;
    fs::write(directory.path().join("history.jsonl"), history).unwrap();
    let (code, stdout, _) =
        run_to_end(splitbrain(directory.path()).args(["check", "history.jsonl"]));
    assert_eq!(code, 1, "{stdout}");
    assert!(stdout.contains("stale read on \"r0\""), "{stdout}");
    assert!(stdout.contains("checked again by brute force: confirmed"), "{stdout}");

    let phantom = history.replace(r#"{"read":1}"#, r#"{"read":7}"#);
    fs::write(directory.path().join("phantom.jsonl"), phantom).unwrap();
    let (code, stdout, _) =
        run_to_end(splitbrain(directory.path()).args(["check", "phantom.jsonl"]));
    assert_eq!(code, 1, "{stdout}");
    assert!(stdout.contains("phantom value on \"r0\""), "{stdout}");

    // Truncate once after the stale read, and once in the middle of its response.
    let answer = history.find(r#"{"read":1}"#).unwrap();
    for (length, expected) in [(history.len() - 40, 1), (answer, 3)] {
        fs::write(directory.path().join("cut.jsonl"), &history[..length]).unwrap();
        let (code, stdout, _) =
            run_to_end(splitbrain(directory.path()).args(["check", "cut.jsonl"]));
        assert_eq!(code, expected, "{stdout}");
        assert!(stdout.contains("truncated"), "{stdout}");
    }

    fs::write(directory.path().join("empty.jsonl"), "").unwrap();
    let (code, _, stderr) = run_to_end(splitbrain(directory.path()).args(["check", "empty.jsonl"]));
    assert_eq!(code, 2);
    assert!(stderr.contains("empty"), "{stderr}");
}

fn read(history: &Path) -> String {
    std::io::read_to_string(compressed::open(history).unwrap()).unwrap()
}

/// Changes one final read to return a value that was never written.
fn altered(history: &str) -> String {
    let is_ordinary_final_read = |line: &str| line.contains("final") && !line.contains("local");
    let mut lines = history.lines().skip_while(|line| !is_ordinary_final_read(line));
    let read = lines.find(|line| line.contains(r#""ok":{"read":"#) && !line.contains("null"));
    let read = read.expect("a client read a value");
    let (before, _) = read.split_once(r#""ok""#).unwrap();
    history.replacen(read, &format!(r#"{before}"ok":{{"read":999999999}}}}"#), 1)
}

#[test]
fn the_history_of_a_run_with_one_read_altered_fails() {
    let smoke = Smoke::get();
    let text = read(&smoke.run().join("history.jsonl"));
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("altered.jsonl"), altered(&text)).unwrap();
    let (code, stdout, _) =
        run_to_end(splitbrain(directory.path()).args(["check", "altered.jsonl"]));
    assert_eq!(code, 1, "{stdout}");
    assert!(stdout.contains("phantom"), "{stdout}");
}

#[test]
fn an_invalid_suite_is_reported_with_its_line_and_not_run() {
    let directory = tempfile::tempdir().unwrap();
    let suite = indoc! {"
        suite: bad
        target: store
        tests:
          - name: it
            workload: set
            faults:
              - kill: { node: n7, at: 2s, for: 1s }
    "};
    fs::write(directory.path().join("bad.yaml"), suite).unwrap();
    let (code, stdout, stderr) = run_to_end(splitbrain(directory.path()).args(["run", "bad.yaml"]));
    assert_eq!(code, 2);
    assert_eq!(stdout, "");
    assert!(stderr.contains("bad.yaml:7:23"), "{stderr}");
    assert!(stderr.contains("`n1` to `n3`"), "{stderr}");
    assert!(!directory.path().join("runs").exists());
}

#[test]
fn a_suite_can_be_piped_in_and_is_then_called_stdin() {
    let validated = |text: &str| {
        let mut command = splitbrain(root());
        command.args(["validate", "-"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap(), output.stderr)
    };
    let suite = indoc! {"
        suite: piped
        target: store
        tests:
          - { name: it, workload: set }
    "};
    let (code, stdout, _) = validated(suite);
    assert_eq!((code, stdout.as_str()), (Some(0), "ok: piped, 1 run\n"));
    let (code, stdout, stderr) =
        validated(&suite.replace("set", "sett").replace("name: it", "nam: it"));
    let stderr = String::from_utf8(stderr).unwrap();
    assert_eq!((code, stdout.as_str()), (Some(2), ""), "{stderr}");
    assert!(stderr.contains("stdin:4:7") && stderr.contains("stdin:4:26"), "{stderr}");
}

#[test]
#[ignore = "long"]
fn settings_without_failover_leave_a_failover_test_undecided() {
    let directory = tempfile::tempdir().unwrap();
    let suite = indoc! {"
        suite: s
        target: store
        tests:
        - { name: paused, workload: set, rate: 100, duration: 4s, \
    faults: [{ pause: { node: leader, at: 1s, until: { other-leader: true }, at-most: 1s } }] }"};
    fs::write(directory.path().join("s.yaml"), suite).unwrap();
    // With this profile only an operator promotes a follower.
    let arguments = ["run", "s.yaml", "--set", "profile=postgres-sync", "--out", "my runs"];
    let (code, stdout, stderr) = run_to_end(splitbrain(directory.path()).args(arguments));
    assert_eq!(code, 3, "{stdout}{stderr}");
    let words = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains(r#"another node is the leader" did not become true"#), "{stdout}");
    assert!(stdout.contains("splitbrain report 'my runs/"), "{stdout}");
}

#[test]
#[ignore = "long"]
fn the_report_on_own_settings_names_their_losses_and_the_setting_that_prevents_them() {
    let directory = tempfile::tempdir().unwrap();
    let suite = indoc! {"
        suite: s
        target: store
        tests:
        - { name: late-holders, workload: { lock: { late: 50 } }, rate: 200, duration: 8s }"};
    fs::write(directory.path().join("s.yaml"), suite).unwrap();
    let arguments = ["run", "s.yaml", "--set", "resource-tokens=ignored"];
    let (code, stdout, stderr) = run_to_end(splitbrain(directory.path()).args(arguments));
    assert_eq!(code, 1, "{stdout}{stderr}");
    let words = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("1 of 1 test failed"), "{stdout}");
    assert!(words.contains("no anomalies without resource-tokens"), "{stdout}");

    let (_, report, _) = run_to_end(splitbrain(directory.path()).arg("report"));
    assert!(report.contains("FINDINGS") && report.contains("resource-tokens unset"), "{report}");
}

#[test]
fn cluster_show_prints_the_expanded_commands_and_files_and_starts_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let suite = r#"
suite: s
target:
  run: touch started-{node}
  set: { sync: always }
  files: { kv.conf: "id = {id}", sync.conf: "sync = {sync}" }
  after-each: [{ command: "echo join {node}" }]
  driver: cat
tests: [{ name: a, workload: { register: { compare-and-sets: 0 } } }]
"#;
    fs::write(directory.path().join("s.yaml"), suite).unwrap();
    let (code, stdout, stderr) =
        run_to_end(splitbrain(directory.path()).args(["cluster", "show", "s.yaml"]));
    assert_eq!(code, 0, "{stdout}{stderr}");
    for line in ["touch started-n2\n", "n3: kv.conf\nid = 3\n", "for n3: echo join n3\n"] {
        assert!(stdout.contains(line), "{stdout}");
    }
    let arguments = ["cluster", "show", "s.yaml", "--set", "sync=never"];
    let (_, changed, stderr) = run_to_end(splitbrain(directory.path()).args(arguments));
    assert!(
        stdout.contains("sync = always") && changed.contains("sync = never"),
        "{changed}{stderr}"
    );
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn a_profile_or_switch_that_the_store_does_not_have_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    for target in ["{ profile: rafft }", "{ set: { fencinng: off } }"] {
        let suite = formatdoc! {"
            suite: bad
            target:
              store: {target}
            tests:
              - name: it
                workload: set
        "};
        fs::write(directory.path().join("bad.yaml"), suite).unwrap();
        let (code, _, stderr) =
            run_to_end(splitbrain(directory.path()).args(["validate", "bad.yaml"]));
        assert_eq!(code, 2, "{stderr}");
        assert!(stderr.contains("bad.yaml:3:"), "{stderr}");
    }
}

#[test]
fn settings_that_the_store_rejects_are_refused_before_anything_starts() {
    let directory = tempfile::tempdir().unwrap();
    for (target, why) in [
        ("{ set: { replication: asyncc } }", "expected quorum, async, semi-sync, sync, isr"),
        ("{ set: { majority: off } }", "an election by votes needs a majority"),
        ("{ set: { replication: semi-sync, replicas: 3 } }", "at most 2"),
    ] {
        let suite = formatdoc! {"
            suite: bad
            target:
              store: {target}
            tests:
              - name: it
                workload: set
        "};
        fs::write(directory.path().join("bad.yaml"), suite).unwrap();
        let (code, _, stderr) = run_to_end(splitbrain(directory.path()).args(["run", "bad.yaml"]));
        assert_eq!(code, 2, "{stderr}");
        // A long message is wrapped.
        let output = stderr.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(output.contains("bad.yaml:3:") && output.contains(why), "{stderr}");
        assert!(!directory.path().join("runs").exists());
    }
}

#[test]
fn a_target_that_is_not_installed_is_an_environment_error_with_the_line_that_installs_it() {
    let directory = tempfile::tempdir().unwrap();
    let suite = root().join("workloads/stores/etcd/suites/etcd.yaml");
    let mut command = splitbrain(directory.path());
    command.env("PATH", directory.path()).arg("run").arg(suite);
    crate::support::installed::without_installed_stores(&mut command, directory.path());
    let (code, stdout, stderr) = run_to_end(&mut command);
    assert_eq!(code, 4, "{stderr}");
    assert_eq!(stdout, "");
    assert!(stderr.contains("run `splitbrain install etcd`"), "{stderr}");
}

#[test]
fn usage_errors_end_with_two_and_help_with_zero() {
    let directory = tempfile::tempdir().unwrap();
    let code = |args: &[&str]| run_to_end(splitbrain(directory.path()).args(args)).0;
    assert_eq!(code(&["--help"]), 0);
    assert_eq!(code(&["run", "--no-such-flag"]), 2);
    assert_eq!(code(&["run", "no-such-file.yaml"]), 2);
    assert_eq!(code(&["report", "."]), 2);
    assert_eq!(code(&["plan", "--only", "no-such-run"]), 2);
    assert_eq!(code(&["explain", "no-such-thing"]), 2);
}

#[test]
fn a_bare_name_is_a_built_in_suite_and_a_path_is_a_file() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("release"), "no suite").unwrap();
    let (code, output, _) = run_to_end(splitbrain(directory.path()).args(["validate", "release"]));
    assert_eq!(code, 0, "{output}");
    let (code, _, output) =
        run_to_end(splitbrain(directory.path()).args(["validate", "./release"]));
    assert_eq!(code, 2, "{output}");
}

#[test]
fn everything_that_can_be_named_in_a_suite_is_listed_and_explained() {
    let directory = tempfile::tempdir().unwrap();
    let listed = |words: &str| {
        run_to_end(splitbrain(directory.path()).arg("list").args(words.split_whitespace())).1
    };
    assert!(listed("").contains("anomalies") && listed("").lines().count() < 24);
    assert!(listed("targets redis").contains("\n  wait "));

    let list = ["faults", "workloads", "targets", "anomalies", "gates"].map(listed).concat();
    for name in ["kill", "pause", "partition", "register", "set", "store", "lost-write", "recovery"]
    {
        assert!(list.contains(name), "{name} is missing in\n{list}");
    }
    assert!(list.lines().all(|line| line.chars().count() <= 100), "{list}");
    // One name from each `list` category.
    for name in [
        "release",
        "kill",
        "register",
        "store",
        "async",
        "fsync",
        "skip-checksum",
        "lost-write",
        "recovery",
        "70",
    ] {
        let (code, text, stderr) = run_to_end(splitbrain(directory.path()).args(["explain", name]));
        assert_eq!(code, 0, "{stderr}");
        assert!(text.contains(name), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
    }
}

#[test]
fn the_further_suites_of_a_store_are_listed_only_after_its_name() {
    let directory = tempfile::tempdir().unwrap();
    let list = |words: &[&str]| run_to_end(splitbrain(directory.path()).arg("list").args(words));

    let (code, short, _) = list(&["suites"]);
    assert_eq!(code, 0);
    assert!(short.contains("\n  redis ") && !short.contains("redis-locks"), "{short}");

    let (code, redis_suites, _) = list(&["suites", "redis"]);
    assert_eq!(code, 0);
    assert!(
        redis_suites.contains("redis-locks") && !redis_suites.contains("etcd"),
        "{redis_suites}"
    );

    assert_eq!(list(&["suites", "redis-locks"]).0, 2);
    assert_eq!(list(&["faults", "redis"]).0, 2);
}

/// Runs many clients after using the shell command `limits` to limit the number of open files.
fn with_open_files(limits: &str) -> (i32, String, String, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let suite = indoc! {"
        suite: many
        target: store
        defaults: { clients: 100, rate: 100, duration: 4s }
        tests:
          - { name: it, workload: { register: { keys: 4, compare-and-sets: 0 } } }
    "};
    fs::write(directory.path().join("many.yaml"), suite).unwrap();
    let script = format!("{limits} && exec \"$0\" run many.yaml --quiet");
    let mut shell = process::command("sh");
    shell.current_dir(directory.path()).args(["-c", &script, program::PATH]);
    let (code, stdout, stderr) = run_to_end(&mut shell);
    (code, stdout, stderr, directory)
}

#[test]
#[ignore = "long"]
fn a_low_soft_limit_of_open_files_is_raised() {
    let (code, stdout, stderr, _directory) = with_open_files("ulimit -S -n 200");
    assert_eq!(code, 0, "{stdout}{stderr}");
    assert!(!stderr.contains("Too many open files"), "{stderr}");
}

#[test]
fn a_hard_limit_of_open_files_that_is_too_low_is_refused_before_anything_starts() {
    let (code, stdout, stderr, directory) = with_open_files("ulimit -n 200");
    assert_eq!((code, stdout.as_str()), (4, ""), "{stderr}");
    assert!(stderr.contains("this process's limit is 200"), "{stderr}");
    assert!(stderr.contains("ulimit -Hn"), "{stderr}");
    assert!(!directory.path().join("runs").exists());
}

/// Limits a process to one more file descriptor than it has open.
fn take_all_but_one_descriptor(pid: u32) {
    let open = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count() as u64;
    limit_open_files(pid, Some(open + 1));
}

fn limit_open_files(pid: u32, soft: Option<u64>) {
    let hard = getrlimit(Resource::Nofile).maximum;
    let pid = Pid::from_raw(pid as i32);
    prlimit(pid, Resource::Nofile, Rlimit { current: soft.or(hard), maximum: hard }).unwrap();
}

#[test]
#[ignore = "long"]
fn running_out_of_file_descriptors_is_an_environment_error() {
    let directory = tempfile::tempdir().unwrap();
    // The clients reconnect constantly, and a failed connection would break the gate.
    let suite = indoc! {r#"
        suite: few
        target: store
        defaults: { rate: 200, duration: 10s }
        tests:
          - name: it
            workload: { register: { keys: 4 } }
            faults:
              - reset: { node: all, scope: clients, again: 50ms, at: 1s, for: 8s }
            gates: { availability: ">= 100%" }
    "#};
    fs::write(directory.path().join("few.yaml"), suite).unwrap();
    let stderr = directory.path().join("stderr");
    let mut command = splitbrain(directory.path());
    command.args(["run", "few.yaml", "--quiet"]).stdout(fs::File::create("/dev/null").unwrap());
    let mut harness = command.stderr(fs::File::create(&stderr).unwrap()).spawn().unwrap();
    let log = || fs::read_to_string(&stderr).unwrap();
    let events = directory.path().join("runs/latest/it/events.jsonl");
    let resets = || fs::read_to_string(&events).is_ok_and(|text| text.contains("\"in-force\""));
    while !log().contains("out of resources for connections") {
        assert!(harness.try_wait().unwrap().is_none(), "{}", log());
        if resets() {
            take_all_but_one_descriptor(harness.id());
        }
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    limit_open_files(harness.id(), None);
    let code = harness.wait().unwrap().code();
    let report = fs::read_to_string(directory.path().join("runs/latest/report.txt")).unwrap();
    assert_eq!(code, Some(4), "{report}");
    assert!(report.contains("Too many open files"), "{report}");
}

#[test]
#[ignore = "long"]
fn every_heading_of_a_report_can_be_explained() {
    let samples = fs::read_dir(root().join("reports/samples")).unwrap();
    let samples = samples.map(|sample| fs::read_to_string(sample.unwrap().path()).unwrap());
    let text: String = samples.collect();
    let heading = |line: &str| {
        let words = line.split("  ").next()?;
        let is_heading =
            words.len() > 2 && words.chars().all(|c| c.is_ascii_uppercase() || c == ' ');
        is_heading.then(|| words.to_string())
    };
    let mut words: std::collections::BTreeSet<String> = text.lines().filter_map(heading).collect();
    assert!(words.len() > 12, "{words:?}");
    words.extend(["ok/s", "p99 (log)", "lost writes", "anomalies"].map(str::to_string));
    for word in words {
        let (code, _, stderr) = run_to_end(splitbrain(root()).args(["explain", &word]));
        assert_eq!(code, 0, "{word}: {stderr}");
    }
}

#[test]
fn an_argument_that_is_not_utf_8_is_a_usage_error() {
    use std::os::unix::ffi::OsStrExt as _;

    for before in [&[][..], &["run", "--out"]] {
        let mut command = program::command();
        let output =
            command.args(before).arg(std::ffi::OsStr::from_bytes(b"\xff")).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}
