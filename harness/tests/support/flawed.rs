//! A project whose store starts behind a wrapper script, and has the flaws that a test asks for.

use std::fs;

use indoc::formatdoc;
use splitbrain_record::{RunRecord, SuiteRecord};

use super::program::ends;

pub(crate) const KILL: &str = "kill: { node: n1, at: 1s, for: 200ms }";
pub(crate) const KNOWN_CRASH: &str =
    "[{ symptoms: no-crash, message: cannot open the index, issue: number-7 }]";

/// A directory with `flawed_store.py`, a target for it, and a suite with one test.
pub(crate) struct Project(pub tempfile::TempDir);

impl Project {
    pub(crate) fn new(flaws: &str, target_keys: &str, fault: &str) -> Project {
        let project = Project(tempfile::tempdir().unwrap());
        project.write("store.py", include_str!("../programs/flawed_store.py"));
        project.write("start.sh", r#"exec python3 "${0%/*}/store.py" "$@" "${0%/*}/flaws""#);
        project.write("flaws", flaws);

        let target = formatdoc! {r#"
            name: kv
            nodes: 1
            run: sh start.sh {{client}} {{data}}
            status: {{ GET: /status }}
            timeouts: {{ settle: 2s, start: 5s }}
            http:
              read: {{ GET: "/kv/{{key}}" }}
              write: {{ PUT: "/kv/{{key}}", body: "{{value}}" }}
            {target_keys}
        "#};
        project.write("kv.yaml", &target);

        let suite = formatdoc! {"
            suite: mine
            target: kv.yaml
            defaults: {{ clients: 3, rate: 100, duration: 60s }}
            tests:
            - name: only
              workload: {{ register: {{ compare-and-sets: 0 }} }}
              stop: after-faults
              faults: [{{ {fault} }}]
        "};
        project.write("suite.yaml", &suite);
        project
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }

    pub(crate) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap()
    }

    pub(crate) fn append(&self, file: &str, text: &str) {
        self.write(file, &format!("{}{text}\n", self.read(file)));
    }

    #[track_caller]
    pub(crate) fn ends(&self, line: &str, code: i32, expected: &[&str]) -> String {
        ends(self.0.path(), line, code, expected)
    }

    pub(crate) fn latest_run(&self) -> RunRecord {
        let suite: SuiteRecord =
            serde_json::from_str(&self.read("runs/latest/summary.json")).unwrap();
        suite.runs[0].clone()
    }
}
