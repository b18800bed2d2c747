//! Input that is past a limit is refused before the work, and the largest real input is accepted.

use std::fs;
use std::path::Path;

use indoc::indoc;

use crate::support::{process, program};

const SUITE: &str = "suite: s\ntarget: store\n";
const TARGET: &str = "run: kv {client}\ndriver: kv-driver\n";

/// Runs the program with 1 GB of memory, and asserts that it refuses `file` with this message.
#[track_caller]
fn assert_refused(directory: &Path, file: &str, expected: &str) {
    for command in ["validate", "run"] {
        let mut shell = process::command("sh");
        shell.args(["-c", "ulimit -v 1048576; exec \"$@\"", "sh", program::PATH, command, file]);
        program::assert_ends(shell.current_dir(directory), 2, &[expected]);
    }
}

/// Joins `count` copies of a text, each with its own number in place of `#`.
fn numbered(text: &str, count: usize) -> String {
    (0..count).map(|number| text.replace('#', &number.to_string())).collect()
}

#[test]
fn a_file_past_a_limit_is_refused_in_little_memory() {
    let test = |keys: &str| format!("{SUITE}tests:\n- {{ name: a, workload: set, {keys} }}");
    let aliases =
        (0..30).map(|n| format!("a{}: &a{} [{}]\n", n + 1, n + 1, format!("*a{n},").repeat(9)));
    let step = format!(
        "{{ repeat: 1000, faults: [&k {{ kill: {{ node: n1, for: 1s }} }}{}] }}",
        ", *k".repeat(20)
    );
    let long_fault =
        format!("restart: {{ node: n1, every: 4s, set: {{ a: {} }} }}", "x".repeat(50_000));

    let directory = tempfile::tempdir().unwrap();
    for (text, expected) in [
        ("# comment\n".repeat(200_000), "larger than 1 MiB"),
        (format!("a0: &a0 x\n{}", aliases.collect::<String>()), "more than 100,000 values"),
        (test(&numbered("k#: 1, ", 80_000)), "more than 10,000 entries"),
        (test(&numbered("k#: 1, ", 9000)), "unknown key `k0`"),
        (
            format!("{SUITE}tests:\n{}", numbered("- { name: t#, workload: set }\n", 5000)),
            "at most 200 tests",
        ),
        (test(&format!("alongside: [{}]", "counter, ".repeat(5000))), "5000 workloads"),
        (test(&format!("steps: [&s {step}, *s]")), "42000 faults are planned"),
        (test(&format!("duration: 1h, faults: [{{ {long_fault} }}]")), "more than 16 MiB"),
        (test("target: { store: { nodes: 60000 } }"), "60000 nodes is out of range"),
        (test("target: { store: { spares: 65535 } }"), "more than 500 processes"),
        (format!("{TARGET}sidecars:\n{}", numbered("  s#: agent\n", 10_000)), "500 processes"),
        (format!("{TARGET}services:\n{}", numbered("  s#: store\n", 101)), "100 services"),
        (format!("{TARGET}when:\n  a:\n{}", numbered("    v#: {}\n", 501)), "500 patches"),
    ] {
        fs::write(directory.path().join("large.yaml"), text).unwrap();
        assert_refused(directory.path(), "large.yaml", expected);
    }
}

#[test]
fn the_files_that_a_target_names_count_toward_its_limits() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(directory.path().join(name), text).unwrap();

    for level in 0..20 {
        let services = numbered(&format!("s#: tree{}.yaml, ", level + 1), 8);
        write(&format!("tree{level}.yaml"), &format!("{TARGET}services: {{ {services} }}"));
        write(&format!("chain{level}.yaml"), &format!("like: chain{}.yaml", level + 1));
    }
    assert_refused(directory.path(), "tree0.yaml", "more than 100 services");
    assert_refused(directory.path(), "chain0.yaml", "more than 16 levels");

    // The file is sparse, so it takes no space.
    fs::File::create(directory.path().join("huge.yaml")).unwrap().set_len(2 << 30).unwrap();
    write("include.yaml", &format!("{TARGET}include: [huge.yaml]"));
    write("like.yaml", "like: huge.yaml");
    assert_refused(directory.path(), "include.yaml", "at most 4 MiB");
    assert_refused(directory.path(), "like.yaml", "larger than 1 MiB");
    assert_refused(directory.path(), "huge.yaml", "larger than 1 MiB");

    // Each line of a file is indented in a plan.
    write("blank.txt", &"\n".repeat(2 << 20));
    write("blank.yaml", &format!("{TARGET}include: [blank.txt]"));
    assert_refused(directory.path(), "blank.yaml", "more than 16 MiB");
}

#[test]
#[ignore = "long"]
fn a_run_that_includes_a_large_file_can_be_replayed() {
    let directory = tempfile::tempdir().unwrap();
    // The password makes us rewrite the plan whenever we read it.
    let suite = indoc! {"
        suite: s
        target: { like: store, nodes: 1, include: [seed.sql], env: { DB: 'pg://me:hunter22@db' } }
        tests: [{ name: a, workload: register, duration: 1s, rate: 100 }]
    "};
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    let seed = "INSERT INTO pairs VALUES (1, 2);\n".repeat(40_000);
    fs::write(directory.path().join("seed.sql"), seed).unwrap();

    program::ends(directory.path(), "run suite.yaml -q", 0, &[]);

    let plan = directory.path().join("runs/latest/a/plan.yaml");
    assert!(plan.metadata().unwrap().len() > 1 << 20);
    let mut replay = program::command();
    replay.current_dir(directory.path()).args(["replay", "runs/latest/a", "-q"]);
    program::assert_ends(replay.env("SPLITBRAIN_SECRET_DB", "hunter22"), 0, &[]);
}

/// Checks a history that adds this many elements to a set, and then reads them all.
fn check_set(count: usize, padding: usize) {
    let elements: Vec<String> =
        (0..count).map(|number| format!("\"{number:0padding$}\"")).collect();
    let event =
        |kind, f, value: &str| format!("{{:process 0 :type :{kind} :f :{f} :value {value}}}\n");

    let mut history = String::new();
    for element in &elements {
        history += &event("invoke", "add", element);
        history += &event("ok", "add", element);
    }
    history += &event("invoke", "read", "nil");
    history += &event("ok", "read", &format!("#{{{}}}", elements.join(" ")));

    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("history.edn"), history).unwrap();
    program::ends(directory.path(), "check history.edn", 0, &[]);
}

#[test]
fn a_read_of_several_megabytes_is_checked() {
    check_set(5000, 1000);
}

#[test]
#[ignore = "long"]
fn a_set_of_a_million_uuids_is_checked() {
    check_set(1_000_000, 36);
}
