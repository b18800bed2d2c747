//! Correct stores that use ordinary features of HTTP pass, and a report shows what a store really said.
//!
//! All of them are `http_store.py` with different habits.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

use indoc::formatdoc;
use tempfile::TempDir;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, USAGE};
use crate::support::suite::ends;
use crate::support::{process, program};

const REQUESTS: &str = r#"
  http:
    read: { GET: "/kv/{key}", value: /value, version: "header:ETag" }
    write: { PUT: "/kv/{key}", body: "{value}" }
    list: { GET: "/list/{key}", values: /values }
    compare-and-set:
      PUT: "/kv/{key}"
      body: "{value}"
      headers: { If-Match: "{version}" }
      create: { headers: { If-None-Match: "*" } }"#;

const SET: &str = "workload: set";
const REGISTERS_AND_SET: &str = "workload: { register: { keys: 2 } }, alongside: [set]";

fn directory_with_store() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("http_store.py"), include_str!("../programs/http_store.py"))
        .unwrap();
    directory
}

/// Returns a suite with one test. `target` says where the store is.
fn suite(target: &str, test: &str) -> String {
    formatdoc! {"
        suite: http
        target:
          {target}{REQUESTS}
        defaults: {{ clients: 3, rate: 80, duration: 2s, timeout: 2s }}
        tests:
        - {{ name: only, {test} }}
    "}
}

fn with_habits(habits: &str) -> String {
    format!("nodes: 1\n  run: python3 http_store.py {{client}} {habits}")
}

fn with_cursor(suite: &str) -> String {
    suite.replace(r#""/list/{key}","#, r#""/list/{key}?from={cursor}", next: /next,"#)
}

#[test]
fn a_store_with_compression_cookies_etags_links_and_aborts_passes() {
    let directory = directory_with_store();
    let target = with_habits("gzip login link aborts") + "\n  login: { POST: /login }";
    ends(directory.path(), &suite(&target, REGISTERS_AND_SET), PASS, &["aborted"]);

    let run = directory.path().join("runs/latest/only");
    assert!(!run.join("exchanges.jsonl").exists(), "a run without a proof keeps no exchanges");
}

#[test]
#[ignore = "long"]
fn a_client_with_a_cookie_logs_in_once() {
    let directory = directory_with_store();
    let target = with_habits("login") + "\n  login: { POST: /login }";
    ends(directory.path(), &suite(&target, SET), PASS, &[]);

    let log = directory.path().join("runs/latest/only/nodes/n1/stdout.log");
    let logins = fs::read_to_string(log).unwrap().matches("logged in").count();
    assert!((1..50).contains(&logins), "{logins}");
}

#[test]
#[ignore = "long"]
fn a_listing_follows_its_cursor_and_still_shows_a_loss() {
    let correct = with_cursor(&suite(&with_habits("cursor"), SET));
    ends(directory_with_store().path(), &correct, PASS, &[]);

    let lossy = with_cursor(&suite(&with_habits("cursor unstored"), SET));
    ends(directory_with_store().path(), &lossy, FAIL, &["writes lost"]);
}

#[test]
#[ignore = "long"]
fn pages_and_compression_hide_no_invalid_response() {
    for (habits, anomaly) in [("link phantom", "987654321"), ("gzip cut", "cannot be decoded")] {
        let suite =
            suite(&with_habits(habits), SET).replace("http:", "timeouts: { settle: 2s }\n  http:");
        ends(directory_with_store().path(), &suite, FAIL, &[anomaly]);
    }
}

#[test]
fn a_failure_without_faults_quotes_the_response_that_we_took_for_an_acknowledgement() {
    let directory = directory_with_store();
    let expected = ["check the target first", "> PUT /kv/s%2F", r#"< 200 {"stored": false}"#];
    ends(directory.path(), &suite(&with_habits("unstored"), SET), FAIL, &expected);

    let proof = ["as they were sent", "> GET /list/s%2F", r#"< 200 {"stored": false}"#];
    program::ends(directory.path(), "check runs/latest/only", FAIL, &proof);
}

#[test]
#[ignore = "long"]
fn an_error_with_status_200_is_not_an_acknowledgement() {
    let suite = suite(&with_habits("err"), SET);
    ends(directory_with_store().path(), &suite, PASS, &["ForwardToLeader"]);
}

#[test]
#[ignore = "long"]
fn status_202_is_an_acknowledgement_only_if_the_target_says_so() {
    let target = with_habits("accepted") + "\n  timeouts: { settle: 2s }";
    let advice = "ok: { status: [200, 202] }";
    ends(directory_with_store().path(), &suite(&target, SET), ENVIRONMENT, &[advice]);

    let advised = format!("{target}\n  {advice}");
    ends(directory_with_store().path(), &suite(&advised, SET), PASS, &[]);
}

const ONE_CLIENT: &str =
    "workload: { register: { keys: 2, reads: 30, compare-and-sets: 50 } }, clients: 1";

#[test]
fn one_client_catches_a_store_that_ignores_the_version() {
    let suite = suite(&with_habits("careless"), ONE_CLIENT);
    ends(directory_with_store().path(), &suite, FAIL, &["cas r"]);
}

#[test]
#[ignore = "long"]
fn a_correct_store_gets_outdated_versions_and_each_refusal_is_a_mismatch() {
    for habits in ["", "hashes", "conflicts"] {
        let directory = directory_with_store();
        ends(directory.path(), &suite(&with_habits(habits), ONE_CLIENT), PASS, &[]);

        let run = directory.path().join("runs/latest/only");
        let log = fs::read_to_string(run.join("nodes/n1/stdout.log")).unwrap();
        assert!(log.matches("refused a write").count() >= 5, "{habits}: {log}");

        let report = fs::read_to_string(directory.path().join("runs/latest/report.txt")).unwrap();
        assert!(!report.contains("status-409"), "{report}");
    }
}

#[test]
fn an_etag_may_change_although_the_value_does_not() {
    let test = "workload: { register: { keys: 8, compare-and-sets: 50 } }, clients: 8, rate: 300";
    ends(directory_with_store().path(), &suite(&with_habits("shared"), test), PASS, &[]);
}

/// Returns a suite whose target has a `transaction` with only this step.
fn with_batches(habits: &str, step: &str, test: &str) -> String {
    let request = format!(
        r#"transaction: {{ POST: /batch, body: {{ rows: "{{then}}" }}, steps: {{ {step}: ["{{key}}", "{{value}}"] }} }}"#
    );
    suite(&with_habits(habits), test).replace("http:\n", &format!("http:\n    {request}\n"))
}

#[test]
#[ignore = "long"]
fn a_batch_with_an_unknown_outcome_must_not_be_kept_in_part() {
    let whole = with_batches("stumbles", "write", "workload: batch");
    ends(directory_with_store().path(), &whole, PASS, &[]);

    let torn = with_batches("tears", "write", "workload: batch");
    ends(directory_with_store().path(), &torn, FAIL, &["torn batch"]);
}

#[test]
fn a_transaction_is_never_sent_a_step_that_it_does_not_describe() {
    let bank = with_batches("", "write", "workload: bank");
    ends(directory_with_store().path(), &bank, USAGE, &["the workload `bank` needs"]);

    let useless = with_batches("", "delete", SET);
    ends(directory_with_store().path(), &useless, USAGE, &["no workload can use", "`steps.write`"]);
}

/// Writes a self-signed certificate to `trusted.pem`, and with its key to `server.pem`.
fn create_certificate(directory: &Path, key: &str) {
    let script = format!(
        "openssl req -x509 -newkey {key} -nodes -subj /CN=store -keyout key.pem -out trusted.pem \
         && cat key.pem trusted.pem >server.pem"
    );
    let created =
        process::command("sh").args(["-c", &script]).current_dir(directory).output().unwrap();
    assert!(created.status.success(), "{created:?}");
}

#[test]
#[ignore = "long"]
fn a_node_that_we_started_may_have_any_certificate() {
    let directory = directory_with_store();
    create_certificate(directory.path(), "ec -pkeyopt ec_paramgen_curve:P-521");

    let target = with_habits("tls") + "\n  tls: true\n  copies: { server.pem: server.pem }";
    ends(directory.path(), &suite(&target, SET), PASS, &[]);
}

/// A store that the test started, and not Splitbrain.
struct ExternalStore {
    process: Child,
    port: String,
}

impl ExternalStore {
    /// Starts the store with a new self-signed certificate.
    fn start(directory: &Path) -> ExternalStore {
        create_certificate(directory, "rsa:2048");

        let mut command = process::command("python3");
        command.args(["http_store.py", "127.0.0.1:0", "tls"]).current_dir(directory);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let port = BufReader::new(process.stdout.as_mut().unwrap()).lines().next();
        ExternalStore { port: port.unwrap().unwrap(), process }
    }
}

impl Drop for ExternalStore {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

#[test]
#[ignore = "long"]
fn a_server_that_we_did_not_start_must_have_a_trusted_certificate() {
    let directory = directory_with_store();
    let store = ExternalStore::start(directory.path());
    let address = format!("127.0.0.1:{}", store.port);
    let refusal = ["untrusted-certificate", "ca-certificate"];

    let external = format!("addresses: [{address}]\n  tls: true");
    let with_login = with_habits("") + &format!("\n  login: {{ POST: 'https://{address}/login' }}");
    for target in [external, with_login] {
        let target = target + "\n  timeouts: { settle: 2s }";
        ends(directory.path(), &suite(&target, SET), ENVIRONMENT, &refusal);

        let trusting = target + "\n  ca-certificate: trusted.pem";
        ends(directory.path(), &suite(&trusting, SET), PASS, &[]);
    }
}
