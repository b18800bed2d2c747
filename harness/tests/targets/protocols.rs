//! Stores that speak the Redis protocol, gRPC or only HTTP/2 need no driver, at any kind of address.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::Arc;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use indoc::formatdoc;
use parking_lot::Mutex;
use tempfile::TempDir;

use crate::support::exit_codes::{ENVIRONMENT, FAIL, PASS, USAGE};
use crate::support::suite::{assert_failed_for, ends};
use crate::support::{process, program};

const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/resp_store.py");

const RESP: &str = r#"
  resp:
    read: GET {key}
    write: SET {key} {value}
    acquire: { resp: "SET {key} {holder} NX PX {ttl-ms}", done: { text: OK } }
    renew: { resp: "RENEW {key} {holder} {ttl-ms}", done: { text: "1" } }
    release: { resp: "RELEASE {key} {holder}", done: { text: "1" } }"#;

const HTTP: &str = r#"
  http: { read: { GET: "/{key}" }, write: { PUT: "/{key}", body: "{value}" } }"#;

const REGISTERS: &str = "{ register: { keys: 2, compare-and-sets: 0 } }";

/// Runs a test without faults, and returns its directory.
#[track_caller]
fn run(target: &str, workload: &str, code: i32, expected: &[&str]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let suite = formatdoc! {"
        suite: protocols
        target:
          nodes: 1
          timeouts: {{ settle: 3s }}
          {target}
        tests: [{{ name: only, workload: {workload}, clients: 4, rate: 100, duration: 2s }}]
    "};
    ends(directory.path(), &suite, code, expected);
    directory
}

fn resp_store(flaw: &str) -> String {
    format!("run: python3 '{STORE}' {{client}} {flaw}{RESP}")
}

#[test]
fn init_connects_a_store_that_speaks_the_redis_protocol() {
    let directory = tempfile::tempdir().unwrap();
    let mut init = program::command();
    init.current_dir(&directory).args(["init", "--nodes", "1", "--status", "INFO", "--run"]);
    init.arg(format!("python3 '{STORE}' {{client}}"));
    init.args(["--read", "GET {key}", "--write", "SET {key} {value}"]);
    program::assert_ends(&mut init, PASS, &["a written value was read back"]);

    let suite = fs::read_to_string(directory.path().join("suite.yaml")).unwrap();
    assert!(suite.contains("read: GET {key}") && suite.contains("role: /role"), "{suite}");
}

#[test]
fn a_lock_without_tokens_must_still_have_one_holder() {
    run(&resp_store(""), "lock", PASS, &["without fencing tokens"]);

    let directory = run(&resp_store("shared-lock"), "lock", FAIL, &[]);
    assert_failed_for(directory.path(), "two-holders");
}

#[test]
fn an_error_is_unknown_unless_it_is_listed_and_the_report_shows_a_wrong_entry() {
    let store = resp_store("vague-error");
    run(&store, REGISTERS, PASS, &["error: CLUSTERDOWN leadership lost unknown"]);

    let listed = format!("{store}\n  fails: [{{ code: CLUSTERDOWN }}]");
    run(&listed, REGISTERS, FAIL, &["leadership lost\" counted as failed, but"]);
}

#[test]
fn a_wrong_command_or_protocol_stops_the_run_before_its_load() {
    let wrong = |from, to| resp_store("").replace(from, to);
    run(&wrong("GET {key}", "FETCH {key}"), REGISTERS, ENVIRONMENT, &["unknown command 'FETCH'"]);
    run(&wrong("GET {key}", "GET '{key}"), REGISTERS, USAGE, &["close every quote"]);
    run(&format!("{}{HTTP}", resp_store("")), REGISTERS, USAGE, &["only one of `http`, `resp`"]);
}

#[test]
fn an_external_node_may_have_a_name_or_an_ipv6_address() {
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let hosts =
        [("127.0.0.1", "localhost")].into_iter().chain(has_ipv6.then_some(("[::1]", "[::1]")));

    for (listens, host) in hosts {
        let mut store = process::command("timeout");
        store.args(["120", "python3", STORE, &format!("{listens}:0")]).stdout(Stdio::piped());
        let mut store = store.spawn().unwrap();
        let port = BufReader::new(store.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let target = format!("addresses: ['{host}:{port}']{RESP}");

        run(&target, REGISTERS, PASS, &[]);
        let pid = nix::unistd::Pid::from_raw(store.id() as i32);
        nix::sys::signal::kill(pid, nix::sys::signal::SIGTERM).unwrap();
        store.wait().unwrap();
        run(&target, REGISTERS, ENVIRONMENT, &["nothing is listening at", &port]);
    }
}

/// Serves keys over HTTP/2 without TLS, to the clients that ask for `kv.example`.
async fn serve_http2(listener: TcpListener) {
    listener.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let values = Arc::new(Mutex::new(HashMap::new()));

    while let Ok((socket, _)) = listener.accept().await {
        let values = values.clone();
        let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
            let values = values.clone();
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await.unwrap_or_default().to_bytes();
                let mut values = values.lock();
                let value: &mut String = values.entry(head.uri.path().to_string()).or_default();
                if head.method == "PUT" && head.uri.host() == Some("kv.example") {
                    *value = String::from_utf8_lossy(&body).into_owned();
                }
                Ok::<_, Infallible>(hyper::Response::new(value.clone()))
            }
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(socket), service));
    }
}

#[test]
fn a_server_that_speaks_only_http2_and_routes_by_name_passes() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.spawn(serve_http2(listener));

    let target = format!("addresses: ['{address}']\n  server-names: [kv.example]{HTTP}");
    run(&target, REGISTERS, PASS, &[]);
}

#[test]
fn a_wrong_grpc_method_is_reported_before_any_node_starts() {
    let proto = concat!(env!("CARGO_MANIFEST_DIR"), "/workloads/examples/etcd-grpc/etcd.proto");
    let grpc = "grpc: { read: { call: KV/Get }, write: { call: KV/Put } }";
    let target = format!("run: sleep 600\n  proto: '{proto}'\n  {grpc}");

    let directory = run(&target, REGISTERS, ENVIRONMENT, &["no method `KV/Get`", "KV/Range"]);
    assert!(!directory.path().join("runs/latest/only").exists());
}
