//! Gives the commands that only read a suite, or results, that someone else has prepared.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use indoc::formatdoc;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use tempfile::TempDir;

use crate::support::exit_codes::{PASS, USAGE};
use crate::support::program;
use crate::support::toy::Toy;

/// Every subcommand, with the command lines that only read. `SUITE` stands for a suite or a target.
const READING: [(&str, &[&str]); 19] = [
    ("validate", &["SUITE"]),
    ("plan", &["SUITE", "SUITE --standard"]),
    ("cluster", &["show SUITE"]),
    ("install", &["--dry-run SUITE"]),
    ("list", &["targets", "suites SUITE"]),
    ("explain", &["SUITE"]),
    ("schema", &[""]),
    ("check", &["runs/latest", "runs/latest/only"]),
    ("report", &["", "--verbose", "--format svg", "--format github"]),
    ("logs", &[""]),
    ("merge", &["runs/latest --out merged"]),
    ("archive", &["runs.tar"]),
    ("prune", &["--keep-last 0 --keep-days 0"]),
    ("run", &[]),
    ("explore", &[]),
    ("init", &[]),
    ("driver", &[]),
    ("replay", &[]),
    ("shrink", &[]),
];

/// Runs a toy store, and returns the directory that holds `suite.yaml` and `runs`.
fn recorded(toy: Toy) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = toy.write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    program::ends(directory.path(), "run suite.yaml --part 1/1 --seed 1", PASS, &[]);
    directory
}

/// Writes targets that each try another way to run `trap`, and a suite for each. Returns the files' names.
fn write_traps(directory: &Path, trap: &str) -> Vec<String> {
    let bin = directory.display();
    let targets = [
        format!("{{ like: store, check: {trap}, version: {trap}, before: [{trap}] }}"),
        format!(
            "{{ like: store, env: {{ PATH: {bin}, BASH_ENV: {trap}, ENV: {trap} }}, version: bash -c true }}"
        ),
        format!("{{ like: store, set: {{ splitbrain: {trap} }} }}"),
        format!(
            "{{ like: store, check: 'sh {{folder}}/check.sh [{{options}}...]', set: {{ options: x }}, files: {{ check.sh: {trap} }} }}"
        ),
        format!("{{ like: etcd, set: {{ program: {trap} }} }}"),
        format!(
            "{{ like: store, services: {{ db: {{ like: store, check: {trap}, version: {trap} }} }} }}"
        ),
        format!("{{ like: store, compose: compose.yaml, version: {trap} }}"),
    ];

    let mut files = Vec::new();
    for (number, target) in targets.iter().enumerate() {
        let suite = formatdoc! {"
            suite: trap
            target: target-{number}.yaml
            tests: [{{ name: a, workload: register }}]
        "};
        fs::write(directory.join(format!("target-{number}.yaml")), target).unwrap();
        fs::write(directory.join(format!("suite-{number}.yaml")), suite).unwrap();
        files.push(format!("suite-{number}.yaml"));
    }
    files.push("target-0.yaml".to_string());
    files
}

#[test]
fn a_command_that_only_reads_executes_nothing_from_its_input() {
    let all = splitbrain::cli::command();
    for command in all.get_subcommands().map(|command| command.get_name()) {
        let is_listed = READING.iter().any(|(name, _)| *name == command);
        assert!(is_listed || ["node", "disk"].contains(&command), "does `{command}` only read?");
    }

    let programs = tempfile::tempdir().unwrap();
    let executed = programs.path().join("executed");
    for name in ["trap", "sh", "bash", "docker"] {
        let file = programs.path().join(name);
        fs::write(&file, format!("#!/bin/sh\n: > {}\n", executed.display())).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let trap = programs.path().join("trap").display().to_string();

    // A run does execute the trap, and leaves it in the saved plan.
    let directory =
        recorded(Toy::new().target(&format!("check: {trap}")).target(&format!("version: {trap}")));
    fs::remove_file(&executed).unwrap();

    let suites = write_traps(programs.path(), &trap);
    let suites = suites.iter().map(|name| programs.path().join(name).display().to_string());
    let suites: Vec<String> = suites.chain(["runs/latest/only/plan.yaml".to_string()]).collect();
    for (command, lines) in READING {
        let mut lines: Vec<String> = lines
            .iter()
            .flat_map(|line| suites.iter().map(|suite| line.replace("SUITE", suite)))
            .collect();
        lines.dedup();
        for line in lines {
            let arguments: Vec<&str> =
                [command].into_iter().chain(line.split_whitespace()).collect();
            program::run(directory.path(), &arguments);
            assert!(!executed.exists(), "`{command} {line}` executed its input");
        }
    }

    // The traps must be valid, or the commands would stop before they got to them.
    for number in [0, 1, 3, 4, 5] {
        program::ends(programs.path(), &format!("cluster show suite-{number}.yaml"), PASS, &[]);
    }
}

#[test]
fn the_built_in_store_still_checks_its_settings_during_validation() {
    let directory = tempfile::tempdir().unwrap();
    let suite = "suite: s\ntarget: { store: { set: { fsync: sometimes } } }\n";
    fs::write(directory.path().join("s.yaml"), suite).unwrap();

    let expected = ["`store` refuses these settings", "s.yaml:2:25", "fsync: expected always"];
    program::ends(directory.path(), "validate s.yaml", USAGE, &expected);
}

#[test]
fn no_command_prints_the_control_characters_in_its_input() {
    let directory = recorded(Toy::new());
    let summary = directory.path().join("runs/latest/summary.json");
    let original = fs::read_to_string(&summary).unwrap();
    let assert_filtered = |line: &str| {
        let (_, stdout, stderr) =
            program::run(directory.path(), &line.split(' ').collect::<Vec<_>>());
        let screen = stdout + &stderr;
        assert!(
            screen.contains("]0;title") && !screen.contains(['\x1b', '\x07']),
            "{line}: {screen:?}"
        );
    };

    for (key, value) in [("name", "only"), ("result", "pass")] {
        let hostile = format!(r#""{key}": "\u001b]0;title\u0007""#);
        fs::write(&summary, original.replace(&format!(r#""{key}": "{value}""#), &hostile)).unwrap();
        ["report", "logs", "check runs/latest"].into_iter().for_each(assert_filtered);
    }
    assert_filtered("validate \x1b]0;title\x07");
}

#[test]
fn a_fifo_or_a_device_is_refused_in_place_of_any_file() {
    let directory = recorded(Toy::new());
    let run = directory.path().join("runs/latest/only");
    for file in [
        "events.jsonl",
        "history.jsonl.gz",
        "log-index.txt",
        "plan.yaml",
        "nodes/n1/stderr.log",
        "../summary.json",
    ] {
        let file = run.join(file);
        let saved = directory.path().join("saved");
        fs::rename(&file, &saved).unwrap();
        mkfifo(&file, Mode::S_IRWXU).unwrap();

        // None of them may block.
        for line in [
            "report -v",
            "report runs/latest/only",
            "logs",
            "check runs",
            "merge runs --out merged",
        ] {
            program::run(directory.path(), &line.split(' ').collect::<Vec<_>>());
        }
        fs::rename(saved, file).unwrap();
    }

    mkfifo(&directory.path().join("fifo.yaml"), Mode::S_IRWXU).unwrap();
    symlink("/dev/zero", directory.path().join("zero.yaml")).unwrap();
    for line in ["validate fifo.yaml", "plan zero.yaml", "check fifo.yaml", "check zero.yaml"] {
        program::ends(directory.path(), line, USAGE, &["is not a regular file"]);
    }
}

#[test]
fn results_are_found_in_an_artifact_whose_link_was_copied_or_dropped() {
    let directory = recorded(Toy::new());
    let latest = directory.path().join("runs/latest");
    let results: PathBuf = latest.canonicalize().unwrap();
    let assert_found = || {
        for line in ["report runs", "logs runs", "check runs", "report", "check runs/latest/only"] {
            program::ends(directory.path(), line, PASS, &["only"]);
        }
    };

    assert_found();
    fs::remove_file(&latest).unwrap();
    assert_found();
    fs::rename(results, latest).unwrap();
    assert_found();
}

#[test]
fn prune_says_that_it_skips_the_results_of_another_user() {
    // Only root can change a directory's owner.
    needs!(Root);

    let directory = tempfile::tempdir().unwrap();
    let theirs = directory.path().join("runs/20200101-000000-release");
    fs::create_dir_all(&theirs).unwrap();
    chown(&theirs, Some(4242), None).unwrap();
    program::ends(
        directory.path(),
        "prune --keep-last 0",
        PASS,
        &["skipped 1 result of another user"],
    );
}

#[test]
fn a_file_that_is_not_a_target_gets_one_short_error() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("s.yaml"), "suite: s\ntarget: my-store.yaml\n").unwrap();
    let target = directory.path().join("my-store.yaml");

    fs::write(&target, "suite: mine\ntarget: store\n").unwrap();
    program::ends(
        directory.path(),
        "validate s.yaml",
        USAGE,
        &["is a suite, not a target", "1 problem"],
    );

    fs::write(&target, b"like: store\nabout: \xff\n").unwrap();
    for line in ["validate s.yaml", "validate my-store.yaml"] {
        program::ends(directory.path(), line, USAGE, &["line 2 is not valid UTF-8"]);
    }
}
