//! A store for the tracer tests. The server is a C program that only listens, while the driver
//! holds the data.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::support::{process, program};

/// A directory with the compiled `server`, and `suite.yaml`.
pub(crate) struct Server(TempDir);

impl Server {
    /// Compiles a C file from `programs/` with these options.
    pub(crate) fn compile(source: &str, options: &[&str]) -> Server {
        let directory = tempfile::tempdir().unwrap();
        let source =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("harness/tests/programs").join(source);

        let mut compiler = process::command("cc");
        compiler.arg(source).args(["-pthread", "-oserver"]).args(options).current_dir(&directory);
        assert!(compiler.status().unwrap().success());
        Server(directory)
    }

    /// Writes a suite with a single test. Its node runs `script`, in which `$1` and `$2` are the
    /// node's host and port.
    pub(crate) fn with(self, script: &str, faults: &str) -> Server {
        let path = self.path().display();
        fs::write(self.path().join("start.sh"), format!("cd {path}\n{script}\n")).unwrap();

        let driver =
            concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/memory_driver.py");
        let suite = format!(
            "suite: traced
target:
  nodes: 1
  run: sh {path}/start.sh {{client.host}} {{client.port}}
  driver: python3 {driver} 0 /nowhere
  can: [atomic-list]
tests: [{{ name: only, workload: set, duration: 60s, stop: after-faults, rate: 50, faults: [{faults}] }}]"
        );
        fs::write(self.path().join("suite.yaml"), suite).unwrap();
        self
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// Runs the suite, and asserts its exit code and that `expected` appears in its output or
    /// events.
    #[track_caller]
    pub(crate) fn run(&self, code: i32, expected: &str) {
        let mut command = program::command();
        let output = command
            .args(["run", "suite.yaml", "--quiet"])
            .current_dir(self.path())
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
            + &self.read("events.jsonl");

        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(text.contains(expected), "no {expected:?} in\n{text}");
    }

    /// Returns what the server printed in the latest run.
    pub(crate) fn log(&self) -> String {
        self.read("nodes/n1/stdout.log")
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path().join("runs/latest/only").join(file)).unwrap_or_default()
    }
}
