//! Runs the scripts of the examples in docs/guides/ci.md unchanged, the way their CI systems would.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Command, Output};

use serde_yaml::Value;

/// Returns the YAML example that contains `text`.
fn example(text: &str) -> Value {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guides/ci.md");
    let page = fs::read_to_string(page).unwrap();
    let mut blocks = page.split("```yaml\n").skip(1).filter_map(|item| item.split("```").next());
    let block = blocks.find(|block| block.contains(text)).expect(text);
    serde_yaml::from_str(block).unwrap()
}

/// Four suites with their exit codes: a correct store, one that loses writes, one with too little
/// load, and one that is not installed.
const STORES: [(&str, i32); 4] = [
    (
        "target: store
runs: [{ name: a, workload: set, rate: 100, duration: 3s, faults: [{ kill: { node: leader, at: 1s, for: 500ms } }] }]",
        0,
    ),
    (
        "target: { store: { profile: async } }
runs: [{ name: a, workload: set, rate: 100, duration: 5s, faults: [{ partition: { isolate: leader, at: 1s, for: 3s } }] }]",
        1,
    ),
    (
        "target: store
runs: [{ name: a, workload: register, duration: 1s, rate: 1 }]",
        3,
    ),
    (
        "target: { run: ./kv, http: { read: { GET: /a }, write: { PUT: /a } } }
runs: [{ name: a, workload: { register: { compare-and-sets: 0 } } }]",
        4,
    ),
];

/// A simulated CI runner with a checked-out repository.
struct Runner {
    directory: tempfile::TempDir,
    path: String,
}

impl Runner {
    /// Creates a runner with a suite, an archive of Splitbrain, and stand-ins for `make` and
    /// `curl`.
    fn with(suite: &str) -> Runner {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        fs::write(file("my-store.yaml"), format!("suite: my\n{suite}\n")).unwrap();
        fs::write(file("Makefile"), "all:\n").unwrap();
        fs::create_dir_all(file("archive/splitbrain/bin")).unwrap();
        let program = file("archive/splitbrain/bin/splitbrain");
        symlink(env!("CARGO_BIN_EXE_splitbrain"), program).unwrap();
        let mut tar = Command::new("tar");
        tar.args(["czf", "splitbrain.tar.gz", "-C", "archive", "splitbrain"]);
        assert!(tar.current_dir(directory.path()).status().unwrap().success());
        fs::create_dir(file("else")).unwrap();
        for (name, script) in
            [("make", "#!/bin/sh\n"), ("curl", "#!/bin/sh\ncat \"${2#file://}\"\n")]
        {
            let path = file("else").join(name);
            fs::write(&path, script).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        let path = format!("{}:{}", std::env::var("PATH").unwrap(), file("else").display());
        Runner { directory, path }
    }

    fn shell(&self, options: &[&str], script: &str) -> Output {
        let archive = format!("file://{}/splitbrain.tar.gz", self.directory.path().display());
        let mut shell = Command::new("bash");
        shell.args(options).args(["-c", script]).current_dir(self.directory.path());
        shell.env("PATH", &self.path).env("HOME", self.directory.path()).env("SPLITBRAIN", archive);
        shell.env("GITHUB_PATH", "path").env("GITHUB_STEP_SUMMARY", "summary").output().unwrap()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
    }
}

#[test]
fn the_github_job_exits_with_the_verdict_and_writes_a_summary() {
    let workflow = example("name: Show the result");
    let steps = workflow["jobs"]["splitbrain"]["steps"].as_sequence().unwrap();
    let job = |(suite, code): (&str, i32)| {
        let mut runner = Runner::with(suite);
        let (mut exit_code, mut log) = (0, String::new());
        for step in steps {
            let Some(script) = step["run"].as_str() else { continue };
            if exit_code != 0 && step["if"] != "always()" {
                continue;
            }
            let output = runner.shell(&["-e"], script);
            log += &format!("{output:?}\n");
            if exit_code == 0 {
                exit_code = output.status.code().unwrap();
            } else {
                assert!(output.status.success(), "{log}");
            }
            runner.path = format!("{}:{}", runner.read("path").trim(), runner.path);
        }
        assert_eq!(exit_code, code, "{suite}\n{log}");
        let summary = runner.read("summary");
        let expected = ["**PASS** ", "**FAIL** ", "", "**UNDECIDED** ", ""][code as usize];
        assert!(summary.starts_with(expected), "{summary}");
        assert_eq!(summary.is_empty(), expected.is_empty(), "{summary}");
    };
    std::thread::scope(|scope| {
        for store in STORES {
            scope.spawn(move || job(store));
        }
    });
}

#[test]
fn the_gitlab_job_exits_with_the_verdict_and_writes_a_junit_report() {
    let job = &example("after_script:")["splitbrain"];
    let lines = |key: &str| {
        let lines = job[key].as_sequence().unwrap().iter().map(|line| line.as_str().unwrap());
        lines.collect::<Vec<_>>().join("\n")
    };
    for (suite, code) in [STORES[1], STORES[3]] {
        let runner = Runner::with(suite);
        let options = ["-e", "-o", "pipefail"];
        let output = runner.shell(&options, &lines("script"));
        assert_eq!(output.status.code(), Some(code), "{suite}\n{output:?}");
        let output = runner.shell(&options, &lines("after_script"));
        assert!(output.status.success(), "{output:?}");
        // There is no report if the store was not tested.
        let report = runner.read(job["artifacts"]["reports"]["junit"].as_str().unwrap());
        assert_eq!(report.contains("<failure"), code == 1, "{report}");
        assert_eq!(report.is_empty(), code == 4, "{report}");
    }
}

#[test]
fn the_parts_of_the_kubernetes_job_merge_and_a_missing_one_is_detected() {
    let job = example("completionMode: Indexed");
    let container = &job["spec"]["template"]["spec"]["containers"][0];
    let argv = [&container["command"], &container["args"]];
    let argv = argv.into_iter().flat_map(|item| item.as_sequence().unwrap());
    let pods = job["spec"]["completions"].as_u64().unwrap();
    let runs = (0..pods).map(|run| format!("{{ name: r{run}, workload: set, duration: 1s }}"));
    let suite = format!("target: store\nruns: [{}]", runs.collect::<Vec<_>>().join(", "));
    let runner = Runner::with(&suite);
    let results = runner.directory.path().join("results");
    let argv: Vec<String> = argv
        .map(|argument| argument.as_str().unwrap().replace("/results", results.to_str().unwrap()))
        .collect();
    let programs = Path::new(env!("CARGO_BIN_EXE_splitbrain")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), runner.path);
    std::thread::scope(|scope| {
        for pod in 0..pods {
            let mut command = Command::new(&argv[0]);
            command.args(&argv[1..]).current_dir(runner.directory.path());
            command.env("PATH", &path).env("JOB_COMPLETION_INDEX", pod.to_string());
            scope.spawn(move || assert!(command.output().unwrap().status.success()));
        }
    });
    let merge = || {
        let mut shell = Command::new("sh");
        shell.args(["-c", "splitbrain merge results/*/latest"]).env("PATH", &path);
        let output = shell.current_dir(runner.directory.path()).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    let (code, log) = merge();
    assert_eq!(code, 0, "{log}");
    fs::remove_dir_all(results.join("3")).unwrap();
    let (code, log) = merge();
    assert_eq!(code, 3, "{log}");
    assert!(log.contains("r3"), "{log}");
}
