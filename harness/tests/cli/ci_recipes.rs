//! Runs the GitHub Action and the examples in docs/guides/ci.md unchanged, the way their CI systems would.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_yaml::Value;

use crate::support::github_action::{ACTION, action_steps, unpacked_artifact};
use crate::support::{process, program};

/// Returns the YAML example that contains `text`.
fn example(text: &str) -> Value {
    let page = include_str!("../../../docs/guides/ci.md");
    let mut blocks = page.split("```yaml\n").skip(1).filter_map(|item| item.split("```").next());
    let block = blocks.find(|block| block.contains(text)).expect(text);
    serde_yaml::from_str(block).unwrap()
}

/// Four suites with their exit codes: a correct store, a store that loses writes, a test with too
/// little load, and a store that is not installed.
const STORES: [(&str, i32); 4] = [
    (
        "target: store
tests: [{ name: a, workload: set, rate: 100, duration: 3s, faults: [{ kill: { node: leader, at: 1s, for: 500ms } }] }]",
        0,
    ),
    (
        "target: { store: { profile: async } }
tests: [{ name: a, workload: set, rate: 100, duration: 5s, faults: [{ partition: { isolate: leader, at: 1s, for: 3s } }] }]",
        1,
    ),
    (
        "target: store
tests: [{ name: a, workload: register, duration: 1s, checks: { slow: { command: sleep 9, timeout: 100ms } } }]",
        3,
    ),
    (
        "target: { run: ./kv, http: { read: { GET: /a }, write: { PUT: /a } } }
tests: [{ name: a, workload: { register: { compare-and-sets: 0 } } }]",
        4,
    ),
];

/// The release directory, below the runner's home.
const RELEASE: &str = "owner/splitbrain/releases/download/v0.1.0";

/// A fake `curl` that prints a `file://` URL, or copies several into `--output-dir`.
const CURL: &str = r#"#!/bin/sh
for argument; do
    [ "${previous:-}" != --output-dir ] || directory=$argument
    previous=$argument
    case $argument in file://*) ;; *) continue ;; esac
    if [ -n "${directory:-}" ]; then cp "${argument#file://}" "$directory"; else cat "${argument#file://}"; fi
done
"#;

fn archive_name() -> String {
    format!("splitbrain-{}-unknown-linux-gnu.tar.gz", std::env::consts::ARCH)
}

/// A simulated CI runner with a checked-out repository.
struct Runner {
    directory: tempfile::TempDir,
    path: String,
}

impl Runner {
    /// Creates a runner with a suite, a Splitbrain v0.1.0 release, and stand-ins for `make` and
    /// `curl`.
    fn with(suite: &str) -> Runner {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        fs::write(file("my-store.yaml"), format!("suite: my\n{suite}\n")).unwrap();

        fs::create_dir_all(file("archive/splitbrain/bin")).unwrap();
        symlink(program::PATH, file("archive/splitbrain/bin/splitbrain")).unwrap();

        fs::create_dir(file("else")).unwrap();
        for (name, script) in [("make", "#!/bin/sh\n"), ("curl", CURL)] {
            let path = file("else").join(name);
            fs::write(&path, script).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }

        // The real programs come first, if this machine has them.
        let path = format!("{}:{}", std::env::var("PATH").unwrap(), file("else").display());
        let runner = Runner { directory, path };
        let publish = format!(
            "echo all: >Makefile && mkdir -p {RELEASE} && cd {RELEASE} && \
             tar czf {0} -C ~/archive splitbrain && sha256sum {0} >{0}.sha256",
            archive_name()
        );
        assert!(runner.shell(&["-e"], &publish).output().unwrap().status.success());
        runner
    }

    fn shell(&self, options: &[&str], script: &str) -> Command {
        let home = self.directory.path();
        let archive = format!("file://{}/{RELEASE}/{}", home.display(), archive_name());

        let mut shell = process::command("bash");
        shell.args(options).args(["-c", script]).current_dir(home);
        shell.env("PATH", &self.path).env("HOME", home).env("SPLITBRAIN", archive);
        shell
    }

    /// Runs the action's shell steps until one fails. Returns the exit code and the output.
    fn run_action(&mut self, command: &str) -> (i32, String) {
        let evaluate = |expression: &Value| match expression.as_str().unwrap() {
            "${{ github.action_repository }}" => "owner/splitbrain",
            "${{ github.action_ref }}" => "v0.1.0",
            "${{ inputs.install }}" => "",
            "${{ inputs.command }}" => command,
            other => panic!("the test does not know {other}"),
        };

        let home = self.directory.path().to_path_buf();
        let mut log = String::new();
        for step in action_steps().iter().filter(|step| step["if"].is_null()) {
            let Some(script) = step["run"].as_str() else { continue };
            let mut shell = self.shell(&["-e"], &format!("echo $$ >step.pid\n{script}"));
            shell.env("GITHUB_ACTION_PATH", ACTION).env("RUNNER_TEMP", &home);
            shell.env("GITHUB_SERVER_URL", format!("file://{}", home.display()));
            shell.env("GITHUB_PATH", "path").env("GITHUB_STEP_SUMMARY", "summary");
            // On a hosted runner the action changes a system setting, and this test may itself be
            // running on one.
            shell.env_remove("RUNNER_ENVIRONMENT");
            for (name, expression) in step["env"].as_mapping().into_iter().flatten() {
                shell.env(name.as_str().unwrap(), evaluate(expression));
            }

            let output = shell.output().unwrap();
            log += &String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            if !output.status.success() {
                return (output.status.code().unwrap(), log);
            }
            self.path = format!("{}:{}", self.read("path").trim(), self.path);
        }
        (0, log)
    }

    /// Returns the results directories, of which each command creates one.
    fn results(&self) -> Vec<PathBuf> {
        let pattern = self.directory.path().join("runs/[0-9]*");
        glob::glob(pattern.to_str().unwrap()).unwrap().map(Result::unwrap).collect()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join(name)).unwrap_or_default()
    }
}

#[test]
fn the_github_action_exits_with_the_verdict_and_writes_a_summary() {
    let workflow = example("builds your store");
    let steps = workflow["jobs"]["splitbrain"]["steps"].as_sequence().unwrap();
    let command = steps.last().unwrap()["with"]["command"].as_str().unwrap();
    // The expression at its end adds a budget for pull requests.
    let (command, _) = command.split_once(" ${{").unwrap();

    let job = |(suite, expected_code): (&str, i32)| {
        let mut runner = Runner::with(suite);
        let (code, log) = runner.run_action(command);
        assert_eq!(code, expected_code, "{suite}\n{log}");
        assert!(runner.results().len() <= 1, "the suite was retried\n{log}");

        // The runner must ignore commands in Splitbrain's output, but obey its annotations.
        let (_, rest) = log.split_once("::stop-commands::").expect(&log);
        let (token, rest) = rest.split_once('\n').unwrap();
        let (quoted, _) = rest.split_once(&format!("\n::{token}::\n")).expect(&log);
        assert!(
            quoted.contains(["PASS", "FAIL", "", "UNDECIDED", "error"][code as usize]),
            "{log}"
        );
        let (_, last) = log.rsplit_once("::stop-commands::").unwrap();
        let (_, obeyed) = last.split_once("::\n").expect(&log);
        assert!(code != 1 || obeyed.contains("::error"), "{log}");

        let summary = runner.read("summary");
        let expected =
            ["**PASS** ", "**FAIL** ", "", "**UNDECIDED** ", "Splitbrain exited with code 4"];
        assert!(summary.starts_with(expected[code as usize]), "{summary}");
    };
    std::thread::scope(|scope| {
        for store in STORES {
            scope.spawn(move || job(store));
        }
    });
}

#[test]
#[ignore = "long"]
fn the_github_action_summarizes_a_search() {
    let mut runner = Runner::with(STORES[1].0);
    let (code, log) = runner.run_action("explore 'my-store.yaml' --budget 10s --no-shrink");

    // A search this short may not reach a verdict, but the job's exit code must match whatever it
    // reports.
    let report = runner.read("runs/latest/report.txt");
    let verdicts = [("PASS", 0), ("FAIL", 1), ("UNDECIDED", 3)];
    let verdict = |line: &str| verdicts.iter().find(|(word, _)| line.starts_with(word));
    assert_eq!(report.lines().rev().find_map(verdict).map(|(_, code)| *code), Some(code), "{log}");
    assert!(!report.is_empty() && runner.read("summary").contains(report.trim()), "{log}");
}

#[test]
#[ignore = "long"]
fn a_failed_crash_image_replays_from_the_artifact() {
    needs!(Fuse, Namespaces);
    let workspace = tempfile::tempdir().unwrap();

    // The check only fails on an image that has kept all that a plain upload would lose or reject.
    let setup = r#"cd {data}; echo old >.settings; mkdir empty; : >'a:b "<*>'; chmod 750 a:b*"#;
    let check = r#"cd {data}; test -d empty && test -x 'a:b "<*>' && test -e .settings || exit 0; test -s .settings"#;
    let mut search = program::command();
    search.current_dir(&workspace).args(["explore", "--first", "--setup", setup, "--check", check]);
    search.args(["--write", "sed -i s/old/new/ {data}/.settings"]);
    let screen = program::assert_ends(&mut search, 1, &[]);

    let download = unpacked_artifact(workspace.path());
    workspace.close().unwrap();

    let page = screen.split(' ').find(|word| word.ends_with("finding.md")).unwrap();
    let image = Path::new(page).parent().unwrap().display();
    let replay = format!("replay {image}");
    program::ends(download.path(), &replay, 1, &["`.settings` is empty", "made elsewhere"]);

    // The check must have failed because of the image.
    fs::write(download.path().join(format!("{image}/image/nodes/n1/data/.settings")), "new")
        .unwrap();
    program::ends(download.path(), &replay, 0, &[]);
}

#[test]
fn the_github_action_refuses_another_results_directory() {
    for command in ["run my-store.yaml --out elsewhere", "run --out=elsewhere my-store.yaml"] {
        let (code, log) = Runner::with(STORES[0].0).run_action(command);
        assert!(code == 2 && log.contains("remove --out"), "{log}");
    }
}

#[test]
fn a_cancelled_github_action_still_writes_its_report() {
    let mut runner = Runner::with(
        "target: store
tests: [{ name: a, workload: set, duration: 10m }]",
    );
    let home = runner.directory.path().to_path_buf();

    let (code, log) = std::thread::scope(|scope| {
        scope.spawn(|| cancel_during_the_run(&home));
        runner.run_action("run my-store.yaml")
    });

    assert_eq!(code, 143, "{log}");
    assert!(!runner.read("runs/latest/report.txt").is_empty(), "{log}");
}

/// Sends SIGINT to the current step's first process, as GitHub does, once the test has started.
fn cancel_during_the_run(home: &Path) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !home.join("runs/latest/a/events.jsonl").exists() {
        assert!(Instant::now() < deadline, "the test did not start");
        std::thread::sleep(Duration::from_millis(50));
    }

    let step = fs::read_to_string(home.join("step.pid")).unwrap();
    kill(Pid::from_raw(step.trim().parse().unwrap()), Signal::SIGINT).unwrap();
}

#[test]
fn the_github_action_refuses_a_damaged_archive() {
    let mut runner = Runner::with(STORES[0].0);
    let damage = format!("echo >>{RELEASE}/{}", archive_name());
    assert!(runner.shell(&[], &damage).status().unwrap().success());

    let (code, log) = runner.run_action("run my-store.yaml");
    assert!(code != 0 && log.contains("did NOT match"), "{log}");
}

#[test]
#[ignore = "long"]
fn an_empty_part_counts_as_done() {
    let runner = Runner::with(STORES[0].0);
    let splitbrain = |arguments: &str| {
        let line = format!("archive/splitbrain/bin/splitbrain {arguments}");
        let output = runner.shell(&[], &line).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };

    let (code, screen) = splitbrain("run my-store.yaml --part 2/2 --seed 7 --out 2");
    assert!(code == 0 && screen.contains("DONE  part 2/2 is empty"), "{screen}");
    assert_eq!(splitbrain("merge 2/latest").0, 3, "the empty part alone has tested nothing");

    assert_eq!(splitbrain("run my-store.yaml --part 1/2 --seed 7 --out 1").0, 0);
    let (code, screen) = splitbrain("merge 2/latest 1/latest");
    assert!(code == 0 && screen.contains("PASS  1 test passed"), "{screen}");
}

#[test]
#[ignore = "long"]
fn the_gitlab_job_exits_with_the_verdict_and_writes_a_junit_report() {
    let job = &example("after_script:")["splitbrain"];
    let lines = |key: &str| {
        let lines = job[key].as_sequence().unwrap().iter().map(|line| line.as_str().unwrap());
        lines.collect::<Vec<_>>().join("\n")
    };
    for (suite, code) in [STORES[1], STORES[3]] {
        let runner = Runner::with(suite);
        let options = ["-e", "-o", "pipefail"];
        let output = runner.shell(&options, &lines("script")).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{suite}\n{output:?}");
        let output = runner.shell(&options, &lines("after_script")).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        // There is no report if the store was not tested.
        let report = runner.read(job["artifacts"]["reports"]["junit"].as_str().unwrap());
        assert_eq!(report.contains("<failure"), code == 1, "{report}");
        assert_eq!(report.is_empty(), code == 4, "{report}");

        let uploaded = job["artifacts"]["paths"][0].as_str().unwrap();
        let mut list = runner.shell(&[], &format!("tar -tf {uploaded}"));
        let files = String::from_utf8(list.output().unwrap().stdout).unwrap();
        assert_eq!(files.contains("/a/plan.yaml"), code == 1, "{files}");
    }
}

#[test]
#[ignore = "long"]
fn the_parts_of_the_kubernetes_job_merge_and_a_missing_one_is_detected() {
    let job = example("completionMode: Indexed");
    let container = &job["spec"]["template"]["spec"]["containers"][0];
    let argv = [&container["command"], &container["args"]];
    let argv = argv.into_iter().flat_map(|item| item.as_sequence().unwrap());
    let pods = job["spec"]["completions"].as_u64().unwrap();
    let runs = (0..pods).map(|run| format!("{{ name: r{run}, workload: set, duration: 1s }}"));
    let suite = format!("target: store\ntests: [{}]", runs.collect::<Vec<_>>().join(", "));
    let runner = Runner::with(&suite);
    let home = runner.directory.path();
    let results = home.join("results");
    let argv: Vec<String> = argv
        .map(|argument| argument.as_str().unwrap().replace("/results", results.to_str().unwrap()))
        .collect();
    let programs = Path::new(program::PATH).parent().unwrap();
    let path = format!("{}:{}", programs.display(), runner.path);
    std::thread::scope(|scope| {
        for pod in 0..pods {
            let mut command = process::command(&argv[0]);
            command.args(&argv[1..]).current_dir(runner.directory.path());
            command.env("PATH", &path).env("JOB_COMPLETION_INDEX", pod.to_string());
            scope.spawn(move || assert!(command.output().unwrap().status.success()));
        }
    });
    let merge = || {
        let mut shell = process::command("sh");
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

/// The nightly part `test-runners` runs these projects, with a correct store and a broken one.
#[test]
fn the_page_shows_the_tests_of_the_example_projects() {
    let page = include_str!("../../../docs/guides/ci.md");
    let rust = include_str!("../../../workloads/examples/cargo-test/tests/splitbrain.rs");
    let go = include_str!("../../../workloads/examples/go-test/splitbrain_test.go");
    for (language, test) in [("rust", rust), ("go", go)] {
        assert!(page.contains(&format!("```{language}\n{test}```")), "the {language} test differs");
    }

    let suite = include_str!("../../../workloads/examples/cargo-test/splitbrain.yaml");
    assert_eq!(example("{program}"), serde_yaml::from_str::<Value>(suite).unwrap());

    let command = page.lines().find(|line| line.starts_with("go test")).unwrap();
    assert!(include_str!("../../../.ci/nightly.sh").contains(command), "{command}");
}
