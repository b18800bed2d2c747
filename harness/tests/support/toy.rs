//! Builds suites for `programs/toy_store.py`, a small store whose flaws can be switched on.

use std::fs;
use std::process::Command;

use indoc::formatdoc;

use crate::support::exit_codes::FAIL;
use crate::support::suite::{assert_failed_for, ends};
use crate::support::{process, program};

/// The toy store's operations, as a target description.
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

/// The command line for a toy store node.
pub(crate) const COMMAND: &str =
    "python3 toy_store.py {node} {client} {peer} [{others.node}={others.dial}...]";

/// A suite with a single test against the toy store.
pub(crate) struct Toy {
    nodes: u16,
    flaws: Vec<String>,
    target: Vec<String>,
    run: Vec<String>,
    workload: String,
    http: String,
    command: String,
}

impl Toy {
    /// Creates one correct node, with a workload that reads and writes two registers for two
    /// seconds.
    pub(crate) fn new() -> Toy {
        let workload = "{ register: { keys: 2, compare-and-sets: 0 } }".to_string();
        Toy {
            nodes: 1,
            flaws: Vec::new(),
            target: Vec::new(),
            run: Vec::new(),
            workload,
            http: HTTP.to_string(),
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

    /// Enables one of the flaws in `toy_store.py`, given as `NAME` or `NAME=ARGUMENT`.
    pub(crate) fn flaw(mut self, flaw: &str) -> Toy {
        self.flaws.push(flaw.to_string());
        self
    }

    /// Adds one line of YAML to the target description, such as `exits: [0]`.
    pub(crate) fn target(mut self, line: &str) -> Toy {
        self.target.push(format!("\n  {line}"));
        self
    }

    /// Adds the status pointers for roles and log positions to the target.
    pub(crate) fn with_positions(self) -> Toy {
        self.target("role: /role").target("applied: /applied").target("committed: /committed")
    }

    /// Sends the operations through `toy_driver.py`.
    pub(crate) fn with_driver(self) -> Toy {
        self.target("driver: python3 toy_driver.py").target("can: [atomic-list, increment]")
    }

    /// Replaces some text in the target's operation definitions.
    pub(crate) fn instead_of(self, old: &str, new: &str) -> Toy {
        assert!(self.http.contains(old), "no {old:?} in the description");
        Toy { http: self.http.replace(old, new), ..self }
    }

    /// Adds one line of YAML to the test, such as `duration: 4s` or `faults: [...]`.
    pub(crate) fn run(mut self, line: &str) -> Toy {
        self.run.push(format!("\n  {line}"));
        self
    }

    /// Runs the suite, and asserts its exit code and that the report contains each string. We
    /// collapse the report's whitespace to single spaces, and return it in that form.
    #[track_caller]
    pub(crate) fn ends(self, code: i32, expected: &[&str]) -> String {
        self.ends_in(&tempfile::tempdir().unwrap(), code, expected)
    }

    /// Like [`Toy::ends`], in a directory that the caller can inspect.
    #[track_caller]
    pub(crate) fn ends_in(
        self,
        directory: &tempfile::TempDir,
        code: i32,
        expected: &[&str],
    ) -> String {
        ends(directory.path(), &self.write_to(directory), code, expected)
    }

    /// Asserts that the run fails, and that `symptom` is among the findings that fail it.
    #[track_caller]
    pub(crate) fn fails_for(self, symptom: &str) {
        let directory = tempfile::tempdir().unwrap();
        self.ends_in(&directory, FAIL, &[]);
        assert_failed_for(directory.path(), symptom);
    }

    /// Writes the store's programs into a directory, and returns the suite.
    pub(crate) fn write_to(self, directory: &tempfile::TempDir) -> String {
        // We put the flaws into the script, because braces in a command line would be read as
        // placeholders.
        let flaws: Vec<&str> = self.flaws.iter().flat_map(|flaw| ["--flaw", flaw]).collect();
        let flaws = serde_json::to_string(&flaws).unwrap();
        let script = format!(
            "import sys; sys.argv += {flaws}\n{}",
            include_str!("../programs/toy_store.py")
        );
        fs::write(directory.path().join("toy_store.py"), script).unwrap();
        fs::write(
            directory.path().join("toy_driver.py"),
            include_str!("../programs/toy_driver.py"),
        )
        .unwrap();
        let (target, run) = (self.target.concat(), self.run.concat());
        let Toy { nodes, workload, http, command, .. } = self;
        formatdoc! {"
            suite: toy
            target:
              nodes: {nodes}
              run: {command}{http}{target}
            defaults: {{ clients: 3, rate: 80, duration: 2s, timeout: 1s }}
            tests:
            - name: only
              workload: {workload}{run}
        "}
    }
}

/// Returns a store whose every start first runs the shell command `line`.
pub(crate) fn store_after(line: &str) -> Toy {
    let script = serde_json::to_string(&format!("{line}\nexec \"$@\"")).unwrap();
    Toy::new()
        .command(&format!("sh {{folder}}/start.sh {COMMAND}"))
        .target(&format!("files: {{ start.sh: {script} }}"))
}

/// The toy store never syncs.
pub(crate) const KILLS_ONLY: &str = "refuses: { power-failure: it never syncs }";

/// Returns a store whose crash images can be searched.
pub(crate) fn crashable_toy() -> Toy {
    let toy = Toy::new().flaw("data-directory").target("env: { DATA: '{data}' }");
    toy.target("survives: kill").target(KILLS_ONLY)
}

/// Runs a store's suite from a shell script, in which `$0` is Splitbrain.
pub(crate) fn run_in_shell(toy: Toy, directory: &tempfile::TempDir, script: &str) -> Command {
    fs::write(directory.path().join("suite.yaml"), toy.write_to(directory)).unwrap();
    let mut command = process::command("sh");
    command.args(["-c", script, program::PATH]).current_dir(directory);
    command
}
