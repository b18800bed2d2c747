//! Runs the README's commands and the first examples of the guides, and checks the results that they claim.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::root;
use crate::support::{process, program};

/// How a page's command starts, its expected exit code, and some text that it must print.
type Claim = (&'static str, i32, &'static str);

const OWN_STORE: &[Claim] =
    &[("init my-store.yaml", PASS, "my-store.yaml"), ("run my-store.yaml", PASS, "no lost writes")];

const OWN_WORKLOAD: &[Claim] = &[
    ("init --example order-numbers", PASS, "order-numbers"),
    ("run order-numbers/suite.yaml", FAIL, "given out twice"),
    ("explore store --set profile=async --commands", FAIL, "a failure of finally_unique.sh"),
];

const REDIS: &[Claim] = &[
    ("install redis", PASS, "redis"),
    ("run redis --set wait=0 --only master-killed", FAIL, "acknowledged writes lost"),
];

/// Returns the commands in a page's shell blocks.
fn commands(page: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join(page)).unwrap().replace("\\\n", "");
    // A quoted argument continues on an indented line, without a backslash.
    let text = text.replace("\n         ", " ");
    let mut commands = Vec::new();

    for line in text.lines() {
        let command = line.split("  #").next().unwrap().trim();
        commands.extend(command.strip_prefix("splitbrain ").map(String::from));
    }
    commands
}

/// Runs the page's command for each claim, one after another in the same directory.
fn verify(page: &str, claims: &[Claim]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (start, code, text) in claims {
        let command = commands(page).into_iter().find(|command| command.starts_with(start));
        run(directory.path(), &command.expect("the page has this command"), *code, text);
    }
    directory
}

#[track_caller]
fn run(directory: &Path, arguments: &str, code: i32, text: &str) {
    let programs = Path::new(program::PATH).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());

    let mut shell = process::command("sh");
    shell.args(["-c", &format!("splitbrain {arguments}")]).current_dir(directory).env("PATH", path);
    let output = shell.output().unwrap();

    let screen = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "splitbrain {arguments}\n{screen}");
    let unwrapped = screen.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(unwrapped.contains(text), "splitbrain {arguments}: no {text:?} in\n{screen}");
}

/// The release gate is not covered here, because the README starts it with `cargo run`. `docs.rs`
/// runs it.
#[test]
fn every_command_has_a_claim() {
    let commands = commands("README.md");
    for command in &commands {
        assert!(OWN_STORE.iter().any(|(start, ..)| command.starts_with(start)), "{command}");
    }
    assert_eq!(commands.len(), OWN_STORE.len());
}

#[test]
#[ignore = "it runs the whole standard suite, which needs a machine that no other test keeps busy"]
fn the_described_store_passes() {
    verify("README.md", OWN_STORE);
}

#[test]
#[ignore = "it searches for five minutes"]
fn a_search_of_the_described_store_finds_nothing() {
    let directory = verify("README.md", OWN_STORE);
    let search = "explore my-store.yaml --budget 5m";
    run(directory.path(), search, PASS, "no plan violated a guarantee");
}

#[test]
#[ignore = "it searches for four minutes"]
fn only_asynchronous_replication_repeats_an_order_number() {
    let directory = verify("docs/guides/applications.md", OWN_WORKLOAD);
    let with_raft = "explore store --commands order-numbers --focus kill --budget 2m";
    run(directory.path(), with_raft, PASS, "no plan violated a guarantee");
}

#[test]
#[ignore = "it downloads Redis"]
fn redis_loses_writes() {
    let directory = verify("docs/guides/databases.md", REDIS);
    run(directory.path(), "logs runs/latest", PASS, "+switch-master");
    run(directory.path(), "replay runs/latest/master-killed", FAIL, "acknowledged writes lost");
}

#[test]
#[ignore = "it downloads three stores"]
fn the_published_bugs_reproduce() {
    let directory = tempfile::tempdir().unwrap();
    run(directory.path(), "install etcd pysyncobj hashicorp-raft", PASS, "pysyncobj");
    run(directory.path(), "run etcd-stale-read", FAIL, "stale read");
    run(directory.path(), "run pysyncobj --only all-restarted", FAIL, "leader");
    run(directory.path(), "run hashicorp-raft-bugs", FAIL, "FAIL");
}

/// Regression test: the example used to record the first node's number again, and so blamed a
/// correct store.
#[test]
fn the_order_script_records_no_number_after_a_connection_reset() {
    let [answering, resetting] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let nodes = format!("{},{}", answering.local_addr().unwrap(), resetting.local_addr().unwrap());

    let (done, served) = mpsc::channel();
    thread::spawn(move || {
        let (mut connection, _) = answering.accept().unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"}") {
            let mut byte = [0];
            connection.read_exact(&mut byte).unwrap();
            request.extend(byte);
        }
        connection.write_all(br#"{"value":"27"}"#).unwrap();
        drop(connection);

        // Closing a socket with unread data resets the connection.
        let (connection, _) = resetting.accept().unwrap();
        while connection.peek(&mut [0; 256]).unwrap() < request.len() {}
        done.send(()).unwrap();
    });

    let scratch = tempfile::tempdir().unwrap();
    let script = root().join("workloads/examples/order-numbers/parallel_driver_order.sh");
    let mut command = process::command(script);
    command.env("SPLITBRAIN_NODES", nodes).env("SPLITBRAIN_SCRATCH", scratch.path());
    command.output().unwrap();
    served.recv_timeout(Duration::from_secs(60)).expect("the script asks both nodes");

    let orders = fs::read_to_string(scratch.path().join("orders")).unwrap_or_default();
    assert!(orders.lines().count() <= 1, "{orders}");
}
