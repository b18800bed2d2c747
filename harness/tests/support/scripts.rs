//! Builds projects whose workload is a few shell scripts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use indoc::formatdoc;
use splitbrain_record::{Event, Execution};
use splitbrain_runner::evaluate::read_events;

use crate::support::program;

/// A target with only a start command and a readiness check.
pub(crate) const BARE_TARGET: &str = "{ nodes: 1, ready: { GET: /status }, run: '{splitbrain} node --id {node} \
                           --data-dir {data} --client-listen {client} --peer-listen {peer}' }";

/// Functions for every script: `ask` sends a request, and `report TYPE MESSAGE CONDITION` reports
/// an assertion.
const PRELUDE: &str = r#"#!/usr/bin/env bash
ask() { exec 3<>"/dev/tcp/${SPLITBRAIN_NODES/://}"; printf 'GET /status HTTP/1.0\r\n\r\n' >&3; read -r <&3; }
report() {
  printf '{"antithesis_assert": {"assert_type": "%s", "message": "%s", "condition": %s, %s}}\n' "$@" \
    '"details": {"seat": 7}, "location": {"file": "shop.py", "begin_line": 3}' >>"$ANTITHESIS_SDK_LOCAL_OUTPUT"
}
"#;

/// Makes a node fail an assertion on its first start, and truncate its assertion file on every
/// start.
pub(crate) const ASSERTING_NODE: &str = r#": >"$ANTITHESIS_SDK_LOCAL_OUTPUT"
[ -e asserted ] || echo '{"antithesis_assert": {"assert_type": "always", "message": "in a node", "condition": false}}' >>"$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"
: >asserted
exec "$@"
"#;

/// The tests for a suite that only passes if its command reaches n1, and we receive the assertion
/// from [`ASSERTING_NODE`].
pub(crate) const RUNS_WITH_RESTART: &str = r#"
tests:
  - name: r
    workload: { commands: { run: 'bash -c "(echo GET / HTTP/1.0; echo; sleep 0.2) >/dev/tcp/{n1.client.host}/{n1.client.port}; true"', repeat: true } }
    duration: 3s
    faults: [{ kill: { node: n1, at: 1s, for: 100ms } }]
    known: { symptoms: "assert:in a node", issue: planted }
"#;

pub(crate) struct Project(tempfile::TempDir);

impl Project {
    pub(crate) fn new(scripts: &[(&str, &str)]) -> Project {
        let project = Project(tempfile::tempdir().unwrap());
        for (name, body) in scripts {
            fs::write(project.path(name), format!("{PRELUDE}{body}\n")).unwrap();
            fs::set_permissions(project.path(name), fs::Permissions::from_mode(0o755)).unwrap();
        }
        project
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs a suite that has a single test with these keys.
    #[track_caller]
    pub(crate) fn run(&self, target: &str, keys: &str, code: i32, expected: &[&str]) {
        let suite = formatdoc! {"
            suite: s
            target: {target}
            defaults: {{ clients: 2, duration: 2s }}
            tests: [{{ name: r, {keys} }}]"};
        fs::write(self.path("suite.yaml"), suite).unwrap();
        self.splitbrain("run suite.yaml", code, expected);
    }

    #[track_caller]
    pub(crate) fn splitbrain(&self, arguments: &str, code: i32, expected: &[&str]) {
        program::ends(self.0.as_ref(), arguments, code, expected);
    }

    pub(crate) fn executions(&self) -> Vec<Execution> {
        let events = read_events(&self.path("runs/latest/r/events.jsonl")).unwrap().into_iter();
        events
            .filter_map(|record| match record.event {
                Event::Executed(execution) => Some(execution),
                _ => None,
            })
            .collect()
    }
}
