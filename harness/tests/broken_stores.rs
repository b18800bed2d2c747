//! Stores with one flaw each, and awkward but correct ones: each must get the right exit code.
//!
//! All of them are `toy_store.py` with flaw switches. Runs are short, because every test starts a
//! cluster.

use std::fs;
use std::process::Command;

pub(crate) const PASS: i32 = 0;
pub(crate) const FAIL: i32 = 1;
pub(crate) const USAGE: i32 = 2;
pub(crate) const UNDECIDED: i32 = 3;
pub(crate) const ENVIRONMENT: i32 = 4;

/// The operations of the toy store, as a target description.
const HTTP: &str = r#"
  status: { GET: /status }
  http:
    read: { POST: /read, body: { key: "{key}", local: "{consistency}" }, value: /value }
    write: { POST: /write, body: { key: "{key}", value: "{value}" } }
    delete: { POST: /delete, body: { key: "{key}" } }
    list: { POST: /list, body: { key: "{key}", local: "{consistency}" }, values: /values }
    compare-and-set:
      POST: /compare-and-set
      body: { key: "{key}", expect: "{expect}", value: "{value}" }
      done: { /swapped: true }
      value: /value
      create: {}
    increment: { POST: /increment, body: { key: "{key}", by: "{by}" }, value: /value }
    append: { POST: /append, body: { key: "{key}", value: "{value}" } }
    read-list: { POST: /read-list, body: { key: "{key}", local: "{consistency}" }, values: /values }
  consistency: { linearizable: false, local: true }
  fails: [{ status: 503 }]"#;

/// The command line of a node of the toy store.
pub(crate) const COMMAND: &str =
    "python3 toy_store.py {node} {client} {peer} [{others.node}={others.dial}...]";

/// A suite with one run of the toy store.
pub(crate) struct Toy {
    nodes: u16,
    flaws: Vec<String>,
    target: Vec<String>,
    run: Vec<String>,
    workload: String,
    command: String,
}

impl Toy {
    /// One correct node, under reads and writes of two registers for two seconds.
    pub(crate) fn new() -> Toy {
        let workload = "{ register: { keys: 2, compare-and-sets: 0 } }".to_string();
        Toy {
            nodes: 1,
            flaws: Vec::new(),
            target: Vec::new(),
            run: Vec::new(),
            workload,
            command: COMMAND.to_string(),
        }
    }

    pub(crate) fn nodes(self, nodes: u16) -> Toy {
        Toy { nodes, ..self }
    }

    pub(crate) fn workload(self, workload: &str) -> Toy {
        Toy { workload: workload.to_string(), ..self }
    }

    /// Replaces [`COMMAND`].
    pub(crate) fn command(self, command: &str) -> Toy {
        Toy { command: command.to_string(), ..self }
    }

    /// Adds a flaw of `toy_store.py`: `NAME` or `NAME=ARGUMENT`.
    pub(crate) fn flaw(mut self, flaw: &str) -> Toy {
        self.flaws.push(flaw.to_string());
        self
    }

    /// Adds one line of YAML to the target description, such as `exits: [0]`.
    pub(crate) fn target(mut self, line: &str) -> Toy {
        self.target.push(format!("\n  {line}"));
        self
    }

    /// Adds one line of YAML to the run, such as `duration: 4s` or `faults: [...]`.
    pub(crate) fn run(mut self, line: &str) -> Toy {
        self.run.push(format!("\n  {line}"));
        self
    }

    /// Runs the suite, and asserts its exit code and that the report contains each text. Runs of
    /// white space in the report count as one space. Returns the report in that form.
    #[track_caller]
    pub(crate) fn ends(self, code: i32, texts: &[&str]) -> String {
        let folder = tempfile::tempdir().unwrap();
        // The flaws go into the script, because braces in a command line are template names.
        let flaws: Vec<&str> = self.flaws.iter().flat_map(|flaw| ["--flaw", flaw]).collect();
        let flaws = serde_json::to_string(&flaws).unwrap();
        let script = format!("import sys; sys.argv += {flaws}\n{}", include_str!("toy_store.py"));
        fs::write(folder.path().join("toy_store.py"), script).unwrap();
        let (target, run) = (self.target.concat(), self.run.concat());
        let Toy { nodes, workload, command, .. } = self;
        let suite = format!(
            "suite: toy\ntarget:\n  nodes: {nodes}\n  run: {command}{HTTP}{target}\n\
             defaults: {{ clients: 3, rate: 80, duration: 2s, timeout: 1s }}\n\
             runs:\n- name: only\n  workload: {workload}{run}\n"
        );
        ends(folder.path(), &suite, code, texts)
    }
}

/// Like [`Toy::ends`], for any suite.
#[track_caller]
fn ends(folder: &std::path::Path, suite: &str, code: i32, texts: &[&str]) -> String {
    fs::write(folder.join("suite.yaml"), suite).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_splitbrain"));
    command.current_dir(folder).args(["run", "suite.yaml", "--seed", "1", "--verbose"]);
    let output = command.output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{report}");
    let words = report.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(words.contains(text), "no {text:?} in\n{report}");
    }
    words
}

#[test]
fn a_correct_cluster_passes_under_a_fault() {
    Toy::new()
        .nodes(3)
        .workload("{ register: { keys: 2 } }")
        .target("role: /role")
        .target("applied: /applied")
        .target("committed: /committed")
        .run("duration: 3s")
        .run("faults: [{ pause: { node: n2, at: 1s, for: 500ms } }]")
        .ends(PASS, &["1 of 1 fault took effect"]);
}

#[test]
fn stale_reads_fail() {
    Toy::new().flaw("stale-reads").ends(FAIL, &["stale read"]);
}
