//! Tests an application's faults: at a request, and on the connection to its database.
//!
//! The application in `tally.py` adds to a counter on a server. Each of its flaws needs another fault.

use std::fs;

use tempfile::TempDir;

use crate::support::exit_codes::{FAIL, PASS, UNDECIDED};
use crate::support::program::ends;

/// Writes the application's suite. `rest` has its tests, if any.
fn application(flaw: &str, links: &str, rest: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = format!(
        "
suite: tally
target:
  nodes: 1
  links: {links}
  services: {{ db: {{ run: 'python3 tally.py server {{client}} {{folder}}' }} }}
  run: python3 tally.py worker {{db.client}} {{client}} {flaw}
workload: &check {{ commands: {{ in: . }} }}
{rest}"
    );
    let check = directory.path().join("eventually_counted.sh");

    fs::write(directory.path().join("suite.yaml"), suite).unwrap();
    fs::write(directory.path().join("tally.py"), include_str!("../programs/tally.py")).unwrap();
    fs::write(&check, "#!/bin/sh\nexec python3 \"${0%/*}/tally.py\" check \"$SPLITBRAIN_NODES\"\n")
        .unwrap();
    fs::set_permissions(check, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    directory
}

/// Runs one fault of this kind at a request that contains `words`.
fn at_request(flaw: &str, links: &str, kind: &str, words: &str, code: i32, expected: &[&str]) {
    let trigger = format!("trigger: {{ event: request, node: db, match: {words} }}");
    let fault = format!("{kind}: {{ node: source, scope: clients, {trigger}, for: 100ms }}");
    let tests =
        format!("tests: [{{ name: only, workload: *check, duration: 3s, faults: [{fault}] }}]");

    ends(application(flaw, links, &tests).path(), "run suite.yaml", code, expected);
}

#[test]
fn a_lost_reply_makes_a_careless_worker_repeat_its_request() {
    at_request("repeats", "proxies", "reset", "ADD", FAIL, &["lost the reply to `ADD tally`"]);
    at_request("repeats", "proxies", "reset", "GET", PASS, &[]);
}

#[test]
fn a_request_that_never_comes_leaves_the_run_undecided() {
    at_request("none", "proxies", "reset", "DELETE", UNDECIDED, &[]);
}

#[test]
#[ignore = "long"]
fn a_worker_without_a_timeout_waits_forever_on_a_half_open_connection() {
    needs!(Namespaces);
    for links in ["namespaces", "proxies"] {
        at_request("no-timeout", links, "half-open", "GET", FAIL, &["the worker is stuck"]);
        at_request("none", links, "half-open", "GET", PASS, &[]);
    }
}

#[test]
#[ignore = "long"]
fn the_standard_suite_finds_the_request_that_matters() {
    needs!(Namespaces);
    let run = "run suite.yaml --only db-lost-reply";

    ends(application("repeats", "namespaces", "").path(), run, FAIL, &["`ADD tally`"]);
    ends(application("none", "namespaces", "").path(), run, PASS, &[]);
}
