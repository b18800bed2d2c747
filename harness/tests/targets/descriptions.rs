//! Tests target descriptions: placeholders, `like`, `include`, shell quoting, secrets, and the
//! errors when a cluster doesn't start.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use indoc::{formatdoc, indoc};
use splitbrain_history::operation::OpKind;
use splitbrain_runner::suite;
use splitbrain_targets::description::{Description, Links};
use tempfile::TempDir;

use crate::support::program;

const RUNS: &str = "tests: [{ name: calm, workload: { register: { compare-and-sets: 0, keys: 2 } }, \
                    clients: 2, rate: 100, duration: 2s, timeout: 2s }]";

/// The keys for a minimal valid target.
const MINIMAL: &str = "run: kv, http: { read: { GET: / }, write: { PUT: / } }";

/// A directory with a suite. The directory name needs quoting in a shell.
struct Project {
    root: TempDir,
    directory: PathBuf,
}

impl Project {
    fn with_target(target: &str) -> Project {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("My Projects $(touch owned) {x}");
        fs::create_dir(&directory).unwrap();
        let project = Project { root, directory };
        project.write(
            "suite.yaml",
            &formatdoc! {"
            suite: s
            target: {target}
            {RUNS}
        "},
        );
        project
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.directory.join(name)).unwrap()
    }

    /// Runs splitbrain, asserts its exit code, and returns its output as one line.
    fn call(&self, args: &[&str], env: &[(&str, &str)], code: i32) -> String {
        let mut command = program::command();
        command.current_dir(&self.directory).args(args).env_remove("USER");
        program::assert_ends(command.envs(env.iter().copied()), code, &[])
    }

    fn parse(&self) -> Result<suite::Suite, String> {
        let kinds = splitbrain_targets::kinds_of(Path::new(program::PATH)).unwrap();
        let file = self.directory.join("suite.yaml").display().to_string();
        suite::parse(&file, &self.read("suite.yaml"), &kinds).map_err(|error| error.to_string())
    }

    fn description(&self) -> Description {
        let target = self.parse().unwrap_or_else(|error| panic!("{error}")).target.unwrap();
        Description::clone(&target.own.unwrap())
    }

    fn files(&self) -> Vec<PathBuf> {
        let (mut files, mut open) = (Vec::new(), vec![self.root.path().to_path_buf()]);
        while let Some(directory) = open.pop() {
            for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
                match entry.file_type().unwrap() {
                    kind if kind.is_dir() => open.push(entry.path()),
                    kind if kind.is_file() => files.push(entry.path()),
                    _ => {}
                }
            }
        }
        files
    }
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
}

#[test]
fn an_unknown_placeholder_is_rejected_in_every_key() {
    let wrong = [
        ("driver: 'd {tpyo}'", "`{tpyo}` is not defined"),
        ("after: [{ POST: /join, body: { '{tpyo}': 1 } }]", "`{tpyo}` is not defined"),
        ("after: ['join {n7.client}']", "`{n7.client}` is not defined"),
        ("promote: { command: 'lead {member}' }", "`{member}` is not defined"),
        ("backup: 'save {data.port}'", "`{data.port}` is not defined"),
        ("kill: 'stop {nod}'", "did you mean `{node}`?"),
        ("version: 'kv {data}'", "before the cluster exists"),
        ("consistency: { local: '{tpyo}' }", "`{tpyo}` is not defined"),
        ("headers: { token: '{login}' }", "`{login}` is not defined"),
        ("fails: [{ text: '{key}' }]", "only settings"),
        ("services: { locks: { run: 'l {tpyo}' } }", "`{tpyo}` is not defined"),
        ("set: { a: '{data}' }", "in the value of a setting"),
        ("set: { a: 1 }, when: { a: { 2: { first: '{tpyo}' } } }", "`{tpyo}` is not defined"),
        ("when: { a: { 2: { first: x } } }", "`a` is not a setting"),
        ("first: '{all.node}={others.dial}'", "lists of different nodes"),
        ("first: '{Data}'", "write `{data}`"),
        ("first: '{node:hex}'", "write `{node}`"),
        ("files: { '{node}.conf': x }", "cannot contain a placeholder"),
        ("first: '{other.dail}'", "did you mean `{others.dial}`?"),
        ("first: '{metrics}'", "`ports`"),
        ("replication-factor: 3", "the nearest are"),
        ("vars: { A: '{tpyo}' }", "`{tpyo}` is not defined"),
        ("vars: { 'A; touch x': a }", "not a valid shell variable name"),
        ("status: /status", "docs/reference/targets.md explains `status`"),
        ("status: { GET: /, POST: / }", "either `GET` or `POST`"),
    ];
    for (keys, expected) in wrong {
        let error = Project::with_target(&format!("{{ {MINIMAL}, {keys} }}")).parse().unwrap_err();
        assert_contains(&error, &[expected]);
    }
    let read = "{ run: kv, http: { read: { GET: '/{value}' }, write: { PUT: / } } }";
    assert_contains(
        &Project::with_target(read).parse().unwrap_err(),
        &["`{value}` is not defined"],
    );
    let right =
        "first: '${x} {print:literal} {env.A} {all.dial.port}', role: '/{a}', set: { a: 1 }";
    let project = Project::with_target(&format!("{{ {MINIMAL}, {right} }}"));
    project.parse().unwrap();
    let fault = "faults: [{ command: { node: n1, inject: 'x {pid}', heal: z, proof: 'y {pdi}', at: 1s } }], rate";
    project.write("suite.yaml", &project.read("suite.yaml").replace("rate", fault));
    assert_contains(&project.parse().unwrap_err(), &["`{pdi}` is not defined"]);
}

#[test]
fn like_changes_exactly_the_keys_that_are_written() {
    let project = Project::with_target(
        "{ like: more/middle.yaml, progress: false, status: null, set: { sync: 1.10 }, \
           env: { A: True }, http: { write: { PUT: /new }, delete: null } }",
    );
    project.write("more/middle.yaml", "like: base.yaml\nabout: middle\n");
    project.write(
        "more/base.yaml",
        indoc! {"
            run: kv {all.peer} {sync}
            links: namespaces
            nodes: 5
            progress: true
            status: { GET: / }
            set: { sync: { default: '1', about: when to sync } }
            http: { read: { GET: / }, write: { POST: /old, body: x }, delete: { DELETE: / } }
        "},
    );
    let whole = project.description();
    assert_eq!(
        (whole.launch.links, whole.admin.progress, &whole.status.request),
        (Links::Namespaces, Some(false), &None)
    );
    assert_eq!(
        (&*whole.general.set["sync"].default, &*whole.general.set["sync"].about),
        ("1.10", "when to sync")
    );
    assert_eq!((&*whole.launch.env["A"], &whole.general.like), ("True", &None));
    let write = &whole.client.http[&OpKind::Write];
    assert_eq!((write.put.as_deref(), &write.post), (Some("/new"), &None));
    assert!(write.body.is_some() && !whole.client.http.contains_key(&OpKind::Delete));
    assert_eq!(project.parse().unwrap().target.unwrap().nodes, 5);

    project.write("more/base.yaml", "like: middle.yaml\n");
    assert_contains(&project.parse().unwrap_err(), &["leads back to this target"]);
    let unknown = Project::with_target(&format!("{{ like: stoer, {MINIMAL} }}"));
    assert_contains(&unknown.parse().unwrap_err(), &["no target `stoer`", "`store`"]);
}

#[test]
fn included_files_are_read_from_the_directory_of_the_description_only() {
    let project = Project::with_target("{ like: kv/target.yaml, include: [own.conf] }");
    let include = |name: &str| {
        project.write("kv/target.yaml", &format!("{{ {MINIMAL}, include: [{name}] }}"));
    };
    project.write("own.conf", "own");
    project.write("kv/kv.conf", "id {id}");
    include("kv.conf");
    let launch = project.description().launch;
    let files = launch.files;
    assert_eq!(
        (&*files["own.conf"], &*files["kv.conf"], launch.include.len()),
        ("own", "id {id}", 0)
    );

    symlink("../own.conf", project.directory.join("kv/link")).unwrap();
    for name in ["own.conf", "../own.conf", "/etc/hostname", "link"] {
        include(name);
        assert_contains(&project.parse().unwrap_err(), &[&format!("cannot include `{name}`")]);
    }
}

#[test]
fn settings_and_switches_can_be_written_under_set_in_every_form_of_target() {
    let project = Project::with_target("{ kv.yaml: { set: { bug: none } } }");
    project.write("kv.yaml", &format!("{{ {MINIMAL}, set: {{ bug: some }}, first: '{{bug}}' }}"));
    assert_eq!(project.parse().unwrap().target.unwrap().settings["bug"], "none");
    // A saved plan has this form.
    let switched = Project::with_target("{ like: store, check: null, set: { election: lease } }");
    assert_eq!(switched.parse().unwrap().target.unwrap().set["election"], "lease");
}

#[test]
fn an_external_cluster_has_one_node_for_each_address_and_no_disk_faults() {
    let target = "{ addresses: ['127.0.0.1:1'], http: { read: { GET: / }, write: { PUT: / } } }";
    let project = Project::with_target(target);
    assert_eq!(project.parse().unwrap().target.unwrap().nodes, 1);
    let suite = project.read("suite.yaml");
    project.write("suite.yaml", &suite.replace("addresses", "nodes: 3, addresses"));
    assert_contains(&project.parse().unwrap_err(), &["one address for each of 3 nodes"]);
    for fault in ["disk-truncate: { node: n1", "disk-rollback: { node: n1, age: 1s"] {
        let faults = format!("faults: [{{ {fault}, at: 1s }} }}], rate");
        project.write("suite.yaml", &suite.replace("rate", &faults));
        assert_contains(&project.parse().unwrap_err(), &["needs nodes that splitbrain starts"]);
    }
}

#[test]
fn a_failing_check_stops_a_run_before_it_starts() {
    let refusing = Project::with_target("{ like: store, check: sh -c 'echo too few >&2; exit 1' }");
    assert_contains(
        &refusing.call(&["run", "suite.yaml"], &[], 4),
        &["refuses these settings: too few"],
    );
    let empty = Project::with_target("{ like: store, set: { x: '' }, check: '[{x}]' }");
    assert_contains(&empty.call(&["run", "suite.yaml"], &[], 4), &["`[{x}]` expands to nothing"]);
}

#[test]
fn paths_and_settings_are_never_shell_code() {
    let project = Project::with_target(
        r#"
  like: store
  nodes: 1
  set: { label: "", reads: local }
  consistency: { linearizable: "{reads}" }
  files:
    note.sh: |
      cd {folder}
      printf '%s\n' "$LABEL" {user} >from-file
  include: [real-file.sh]
  vars: { DIR: "{folder}", LABEL: "{label}" }
  before:
    - sh {folder}/real-file.sh
    - env LABEL={label} sh {folder}/note.sh
    - env LABEL={label} sh -c 'printf %s "$LABEL" >{folder}/from-command'
    - env FILE=./linked.sh sh -c 'sh "$FILE" {folder}'
"#,
    );
    project.write("real-file.sh", r#". "${0%/*}/vars.sh"; printf %s "$LABEL" >"$DIR/from-vars""#);
    project.write("real.sh", "basename \"$0\" >$1/called-as\n");
    symlink("real.sh", project.directory.join("linked.sh")).unwrap();
    let label = "a  b'; touch owned; \"$(touch owned)`touch owned`";
    let (out, set) = ("o-$(touch owned) `touch owned`", format!("label={label}"));
    project.call(&["run", "suite.yaml", "--out", out, "--set", &set], &[], 0);
    let node_file = |name: &str| project.read(&format!("{out}/latest/calm/nodes/n1/{name}"));
    let from_file = node_file("from-file");
    let lines: Vec<&str> = from_file.lines().collect();
    assert_eq!(lines[0], label);
    assert!(!lines[1].is_empty(), "the user has a name without USER");
    assert_eq!(node_file("from-command"), label);
    assert_eq!(node_file("from-vars"), label);
    let plan = project.read(&format!("{out}/latest/calm/plan.yaml"));
    assert!(plan.contains("from-vars") && !plan.contains("include"), "{plan}");
    assert_eq!(node_file("called-as"), "linked.sh\n");
    assert_eq!(project.files().iter().find(|file| file.ends_with("owned")), None);
    let script = node_file("note.sh");
    let link = script.lines().next().unwrap().rsplit(' ').next().unwrap();
    assert!(fs::symlink_metadata(link.strip_suffix("/nodes/n1").unwrap()).is_err(), "{script}");
}

#[test]
fn a_secret_reaches_the_store_and_is_saved_nowhere() {
    let project = Project::with_target(
        r#"
  like: store
  nodes: 1
  headers: { Authorization: "Bearer {env.KV_TOKEN}" }
  env: { TOKEN: "{env.KV_TOKEN}" }
  files: { kv.conf: "token = {env.KV_TOKEN}", login.conf: "{cluster.password}" }
  sidecars: { talker: "sh -c 'echo $TOKEN; exec sleep 1000' {env.KV_TOKEN}" }
  before: ["sh -c 'cat {folder}/kv.conf; printf %s \"$KV_TOKEN\" | wc -c >{folder}/length'"]
  after: ["sh -c 'echo {env.KV_TOKEN:base64} \"$KV_TOKEN\"; test -z \"$FAILS\" || exit 127'"]
"#,
    );
    let secret = "walrus $(x) 4711";
    let env = [("KV_TOKEN", secret)];
    project.call(&["validate", "suite.yaml"], &[], 0);
    assert_contains(&project.call(&["run", "suite.yaml"], &[], 4), &["KV_TOKEN is not set"]);
    let mut printed = project.call(&["run", "suite.yaml", "-vv", "--out", "first"], &env, 0);
    let node = "first/latest/calm/nodes/n1";
    assert_eq!(project.read(&format!("{node}/length")).trim(), secret.len().to_string());
    for file in ["kv.conf", "login.conf"] {
        let metadata = fs::metadata(project.directory.join(node).join(file)).unwrap();
        assert_eq!(metadata.permissions().mode() & 0o077, 0, "{file}");
    }
    let failing = [env[0], ("FAILS", "1")];
    let replayed = project.call(&["replay", "first/latest", "--out", "second"], &failing, 4);
    assert_contains(&replayed, &["exit code 127: {env.KV_TOKEN} {env.KV_TOKEN}"]);
    printed.push_str(&replayed);
    assert!(!printed.contains("walrus"), "{printed}");
    let mut passwords = Vec::new();
    for file in project.files() {
        let text = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
        assert!(!text.contains("walrus") && !text.contains("d2FscnVz"), "{}", file.display());
        passwords.extend(file.ends_with("login.conf").then_some(text));
    }
    assert!(passwords[0].len() > 32 && passwords[0] != passwords[1], "{passwords:?}");
}

#[test]
fn a_failed_start_shows_its_cause() {
    let run = "run: sh -c 'echo only a warning >&2; echo bad node id; exit 1'";
    let both = Project::with_target(&format!("{{ like: store, nodes: 1, {run} }}"));
    assert_contains(&both.call(&["run", "suite.yaml"], &[], 4), &["bad node id", "only a warning"]);

    let step =
        Project::with_target("{ like: store, nodes: 1, after: [echo fine, sh -c no-such-tool] }");
    let expected = ["step 2 of `after` (`sh -c no-such-tool`)", "not found"];
    assert_contains(&step.call(&["run", "suite.yaml"], &[], 4), &expected);
    assert_contains(&step.read("runs/latest/calm/after.log"), &expected);
}

#[test]
#[ignore = "long"]
fn a_driver_without_writes_is_explained_before_the_load() {
    let driver = Project::with_target("{ like: store, nodes: 1, driver: sh refusing.sh }");
    driver.write("refusing.sh", REFUSING);
    let expected =
        ["the driver responded to `write", "unknown variable", "the run needs read and write"];
    assert_contains(&driver.call(&["run", "suite.yaml"], &[], 4), &expected);
}

/// A driver that responds to every request with a store error.
const REFUSING: &str = r#"while read -r line; do
    id=${line#*\"id\":}
    echo "{\"id\":${id%%[,\}]*},\"failed\":\"unknown variable\"}"
done"#;

#[tokio::test(flavor = "multi_thread")]
async fn the_error_of_a_driver_is_passed_on_and_its_pipes_are_closed() {
    use splitbrain_history::operation::NodeId;
    use splitbrain_targets::client::Driver;
    use splitbrain_targets::{Endpoints, Topology};
    use splitbrain_testbed::process::Commands;
    use splitbrain_testbed::process::Reaper;

    let project = Project::with_target("{ driver: sh, run: sh, status: { driver: status } }");
    let target = splitbrain_targets::open(&project.parse().unwrap().target.unwrap()).unwrap();
    let processes = Reaper::start_program(Path::new(program::PATH)).unwrap().into_async().unwrap();
    let words = ["sh", "-c", REFUSING].map(str::to_string);
    let processes = std::sync::Arc::new(processes);
    let commands = Commands::new(processes.clone(), project.directory.clone(), Default::default());
    let driver = Driver::start(&commands, &project.directory, &words).await.unwrap();
    let address = "127.0.0.1:1".parse().unwrap();
    let nodes = [(NodeId(1), Endpoints::at(address, address))].into();
    let topology = Topology { nodes, driver: Some(driver.clone()), ..Topology::default() };
    let limit = std::time::Duration::from_secs(30);
    let why = target.ready(&topology, NodeId(1), limit).await.unwrap_err().to_string();
    assert_contains(&why, &["driver: status", "unknown variable"]);

    let holds_a_pipe = || {
        let links = fs::read_dir("/proc/self/fd").unwrap().flatten();
        links
            .flat_map(|link| fs::read_link(link.path()))
            .any(|to| to.starts_with(&project.directory))
    };
    assert!(holds_a_pipe());
    driver.stop().await;
    drop((driver, topology));
    let closed = async {
        while holds_a_pipe() {
            tokio::time::sleep(limit / 1000).await;
        }
    };
    tokio::time::timeout(limit, closed).await.expect("the pipes are closed");
    processes.shutdown().await.unwrap();
}

#[test]
#[ignore = "long"]
fn a_password_that_a_secret_script_prints_is_not_saved() {
    let project = Project::with_target("store");
    let fault = r#"{ command: { node: n1, at: 500ms, for: 100ms, inject: 'env s={env.SCRIPT} sh -c ''eval "$s"''' } }"#;
    project.write("suite.yaml", &format!("suite: s\ntarget: store\ntests: [{{ name: a, workload: set, duration: 2s, faults: [{fault}] }}]"));

    let text =
        project.call(&["run", "suite.yaml"], &[("SCRIPT", "set -x; false -a tiger-lily")], 4);
    assert!(text.contains("+ false -a"), "{text}");
    for file in project.files() {
        let contents = fs::read(&file).unwrap();
        assert!(!String::from_utf8_lossy(&contents).contains("tiger-lily"), "{}", file.display());
    }
}
