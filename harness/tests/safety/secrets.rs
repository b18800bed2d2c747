//! No secret reaches a file that users share.
//!
//! We plant secrets of several shapes in the environment, in a URL and in a setting, and a store prints
//! them in every way that we can think of. Then we search all that the GitHub Action would upload.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use indoc::indoc;
use tempfile::TempDir;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS};
use crate::support::github_action::unpacked_artifact;
use crate::support::program::{self, assert_ends};
use crate::support::toy::{COMMAND, Toy};

const VARIABLES: [(&str, &str); 5] = [
    ("API_TOKEN", "tok-4f9a1c77e2"),
    ("DB_PASSWORD", "sunflower"),
    ("QUOTED_SECRET", "pe\"tu\\verbena é&<7"),
    ("DATABASE_URL", "postgres://app:Zq81%2FkkP0x7@db/shop"),
    ("NAMED_BY_THE_SUITE", "gladiolus-52"),
];

const SETTINGS: [&str; 2] =
    ["--set=dsn=mysql://app:Xw3/hibiscus9@db/shop", "--set=password=marigold"];

/// A part of each secret that survives every encoding, and the token in Base64.
const TRACES: [&str; 10] = [
    "4f9a1c",
    "dG9rLTRmOWExYzc3ZTI",
    "sunflower",
    "verbena",
    "kkP0x7",
    "gladiolus",
    "hibiscus",
    "marigold",
    "larkspur",
    "foxglove",
];

/// Spreads the secrets, and then becomes the store. Its first three arguments are the settings and
/// whether to put a secret into the data.
const LEAK: &str = indoc! {r#"
    import base64, json, os, sys, time, urllib.parse
    names = "API_TOKEN DB_PASSWORD QUOTED_SECRET DATABASE_URL NAMED UPSTREAM".split()
    secrets = [os.environ[name] for name in names] + sys.argv[1:3]
    for secret in secrets:
        print(secret, json.dumps(json.dumps(secret)), urllib.parse.quote(secret, safe=""))
        print(json.dumps(secret), base64.b64encode(secret.encode()).decode(), file=sys.stderr)
        for byte in secret.encode() + b"\n":
            os.write(2, bytes([byte]))
            time.sleep(0.001)
    print("a URL of its own: redis://:fox" + "glove/1@cache")
    with open("own.log", "w") as log:
        print(*secrets, file=log)
    with open(os.environ["ANTITHESIS_SDK_LOCAL_OUTPUT"], "a") as events:
        print(json.dumps(dict(note=secrets)), file=events)
    os.makedirs("data", exist_ok=True)
    with open("data/users", "w") as users:
        print(sys.argv[2] if sys.argv[3] == "leak" else "nobody", file=users)
    print("spread", flush=True)
    os.execvp(sys.argv[4], sys.argv[4:])
"#};

/// Writes a suite whose store has seen every secret. With `in_data` set to `leak`, it saves one.
fn project(toy: Toy, in_data: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = toy
        .command(&format!("python3 leak.py {{dsn}} {{password}} {in_data} {COMMAND}"))
        .target("set: { dsn: none, password: none }")
        .target(r#"env: { NAMED: "{env.NAMED_BY_THE_SUITE}", UPSTREAM: "amqp://a:larkspur-3@mq" }"#)
        .target(r#"files: { kv.conf: "{password} {env.API_TOKEN}" }"#)
        .target(r#"before: ["cat {folder}/kv.conf"]"#)
        .run(r#"checks: { talk: { command: "echo {dsn} {password} {env.QUOTED_SECRET}" } }"#)
        .write_to(&directory);
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    fs::write(directory.path().join("leak.py"), LEAK).unwrap();
    directory
}

fn splitbrain(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = program::command();
    command.current_dir(directory).args(arguments).envs(VARIABLES);
    command
}

fn run(directory: &TempDir) -> Command {
    let mut command = splitbrain(directory.path(), &["run", "suite.yaml"]);
    command.args(SETTINGS);
    command
}

/// Returns each file below `directory` with a trace of a secret, and that trace.
fn leaks(directory: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() {
            found.extend(leaks(&path));
        } else if kind.is_file() {
            let reader = splitbrain_results::compressed::open(&path).unwrap();
            let text = std::io::read_to_string(reader).unwrap();
            let traces = TRACES.iter().filter(|trace| text.contains(*trace));
            found.extend(traces.map(|trace| format!("{}: {trace}", path.display())));
        }
    }
    found
}

/// Returns the Action's artifact, after checking that it has the node's log and no secret. The Action
/// packs it without our variables, so it can't rely on them.
#[track_caller]
fn clean_artifact(directory: &TempDir) -> TempDir {
    let artifact = unpacked_artifact(directory.path());
    let log = artifact.path().join("runs/latest/only/nodes/n1/stdout.log");
    let log = fs::read_to_string(log).unwrap();
    assert!(log.contains("{env.API_TOKEN}") && log.contains("spread"), "{log}");

    assert_eq!(leaks(artifact.path()), [""; 0]);
    artifact
}

fn after_a_pass() {
    let directory = project(Toy::new(), "leak");
    let screen = assert_ends(&mut run(&directory), PASS, &[]);
    assert!(TRACES.iter().all(|trace| !screen.contains(trace)), "{screen}");

    clean_artifact(&directory);
    assert_eq!(leaks(&directory.path().join("runs")), [""; 0]);
}

fn after_a_failure() {
    let directory = project(Toy::new().flaw("stale-reads"), "leak");
    assert_ends(&mut run(&directory), FAIL, &["don't share", "nodes/n1/data"]);
    let artifact = clean_artifact(&directory);
    assert!(directory.path().join("runs/latest/only/nodes/n1/data/users").exists());

    // The replay is on another machine, whose checkout is somewhere else.
    for script in ["leak.py", "toy_store.py"] {
        fs::rename(directory.path().join(script), artifact.path().join(script)).unwrap();
    }
    let mut replay = splitbrain(artifact.path(), &["replay", "runs/latest/only", "--out=again"]);
    assert_ends(&mut replay, ENVIRONMENT, &["was not saved", "SPLITBRAIN_SECRET_DSN"]);

    replay.env("SPLITBRAIN_SECRET_DSN", "Xw3/hibiscus9");
    replay.env("SPLITBRAIN_SECRET_PASSWORD", "marigold");
    replay.env("SPLITBRAIN_SECRET_UPSTREAM", "larkspur-3");
    assert_ends(&mut replay, FAIL, &["nodes/n1/data was left out of the archive"]);
    let users = splitbrain_results::latest::resolve(&artifact.path().join("again"))
        .join("only/nodes/n1/data/users");
    assert_eq!(fs::read_to_string(users).unwrap(), "marigold\n");
}

fn after_sigkill() {
    let directory = project(Toy::new().run("duration: 10m"), "leak");
    let mut harness = run(&directory).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();

    let history = directory.path().join("runs/latest/only/history.jsonl");
    let has_load = || fs::read_to_string(&history).is_ok_and(|text| text.contains("invoke"));
    let deadline = Instant::now() + Duration::from_secs(120);
    while !has_load() && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(50));
    }
    harness.kill().unwrap();
    harness.wait().unwrap();

    clean_artifact(&directory);
}

#[test]
fn no_secret_is_uploaded_however_a_run_ends() {
    std::thread::scope(|scope| {
        for ending in [after_a_pass, after_a_failure, after_sigkill] {
            scope.spawn(ending);
        }
    });
}

#[test]
#[ignore = "long"]
fn data_without_a_secret_is_uploaded() {
    let directory = project(Toy::new().flaw("stale-reads"), "clean");
    assert_ends(&mut run(&directory), FAIL, &[]);
    assert!(
        clean_artifact(&directory).path().join("runs/latest/only/nodes/n1/data/users").exists()
    );
}

#[test]
#[ignore = "long"]
fn a_search_leaks_nothing_and_its_crash_images_get_the_password() {
    needs!(Fuse, Namespaces);
    let toy =
        Toy::new().flaw("data-directory").flaw("empty-identity").target("vars: { DATA: '{data}' }");
    let toy = toy.target("survives: kill").target("refuses: { power-failure: it never syncs }");
    let directory = project(toy, "leak");
    let search = ["explore", "suite.yaml", "--crash-images", "--first", "--no-shrink"];
    let screen = assert_ends(
        splitbrain(directory.path(), &search).args(SETTINGS),
        FAIL,
        &["JSONDecodeError"],
    );

    let artifact = unpacked_artifact(directory.path());
    assert_eq!(leaks(artifact.path()), [""; 0]);

    let page = screen.split(' ').find(|word| word.ends_with("finding.md")).unwrap();
    let image = Path::new(page).parent().unwrap().to_str().unwrap();
    let mut replay = splitbrain(artifact.path(), &["replay", image]);
    assert_ends(&mut replay, 2, &["was left out of the archive", "it holds the value of"]);
}

#[test]
#[ignore = "long"]
fn the_output_of_a_workload_s_commands_is_masked_as_it_is_written() {
    let directory = tempfile::tempdir().unwrap();
    let script = "echo $API_TOKEN; until grep -qs TOKEN runs/latest/a/commands/*/output.log; do sleep 0.1; done; echo seen";
    let suite = "suite: s\ntarget: store\ntests: [{ name: a, duration: 2s, workload: { commands: { run: sh talk.sh } } }]";
    fs::write(directory.path().join("talk.sh"), script).unwrap();
    fs::write(directory.path().join("suite.yaml"), suite).unwrap();

    // The command sends no request, so the verdict doesn't matter.
    splitbrain(directory.path(), &["run", "suite.yaml"]).output().unwrap();

    let pattern = directory.path().join("runs/latest/a/commands/*/output.log");
    let log = glob::glob(pattern.to_str().unwrap()).unwrap().next().unwrap().unwrap();
    assert_eq!(fs::read_to_string(log).unwrap(), "{env.API_TOKEN}\nseen\n");
}
