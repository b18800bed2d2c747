//! Checks that a driver follows the protocol, either on its own or against a running node.
//!
//! For example, without a node, we point the driver at a closed port and send it 20 concurrent
//! requests. It must respond to all of them, and none may succeed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use splitbrain_history::operation::{Consistency, Key, NodeId, Op, Outcome, Reply, Value};
use splitbrain_results::logs;
use splitbrain_results::temporary;
use splitbrain_targets::client::Driver;
use splitbrain_targets::loading::anchor::file_named;
use splitbrain_targets::no_proxy;
use splitbrain_testbed::host::log_tail::tail;
use splitbrain_testbed::process::Commands;

use crate::pool::Pool;
use crate::run::phases::startup::preflight::trials::{Runner, TRIALS, Usage};

/// The operation timeout. For the first operations, this includes the driver's startup time.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The number of concurrent requests in the test without a node.
const CONCURRENT: usize = 20;

/// How many reads we time to measure latency.
const TIMED_READS: usize = 200;

/// A driver protocol violation.
pub struct Defect {
    /// What the driver did wrong.
    pub problem: String,
    /// The driver's stderr.
    pub log: String,
}

/// Returns the environment variables for a driver that connects to `nodes`.
fn environment(nodes: &[SocketAddr]) -> BTreeMap<String, String> {
    no_proxy::variables(&nodes.iter().map(|node| node.ip().to_string()).collect())
}

/// Checks the driver that `command` starts, by having it send operations to `node`, or to a closed
/// port if there's no node. Returns the report lines, or the driver's [`Defect`]. The outer error
/// means that the checks couldn't run.
pub fn probe(
    pool: &Pool,
    command: &[String],
    node: Option<SocketAddr>,
) -> anyhow::Result<Result<Vec<String>, Defect>> {
    let directory = temporary::directory()?;
    // The driver runs in the temporary directory, so paths must be absolute.
    let argv: Vec<String> = command.iter().map(|argument| absolute_if_file(argument)).collect();

    pool.block_on(async {
        let commands = Commands::new(
            pool.worker().clone(),
            directory.path().into(),
            environment(node.as_slice()),
        );
        let driver = Driver::start(&commands, directory.path(), &argv).await?;

        let checks = match node {
            Some(node) => with_node(&driver, node).await,
            None => without_node(&driver).await,
        };
        // If the driver exited or violated the protocol, that is the defect, whatever the checks say.
        let checks = match driver.fault() {
            Some(fault) => Err(fault),
            None => checks.map_err(|error| error.to_string()),
        };

        driver.stop().await;
        let log = tail(&directory.path().join("driver.log"), logs::CHUNK).unwrap_or_default();
        Ok(checks.map_err(|problem| Defect { problem, log }))
    })?
}

/// Has a driver write a key and read it back, trying each node in turn until it works or `limit`
/// passes. The inner error describes the last attempt. The outer error means that we couldn't try
/// the driver at all.
pub(super) async fn write_and_read(
    pool: &Pool,
    command: &[String],
    nodes: &[SocketAddr],
    limit: Duration,
) -> anyhow::Result<Result<(), Defect>> {
    let directory = temporary::directory()?;
    let argv: Vec<String> = command.iter().map(|argument| absolute_if_file(argument)).collect();
    let commands =
        Commands::new(pool.worker().clone(), directory.path().into(), environment(nodes));
    let driver = Driver::start(&commands, directory.path(), &argv).await?;

    // The nodes may still be electing a leader, and only the leader may accept writes.
    let deadline = Instant::now() + limit;
    let mut result = Ok(());
    for node in nodes.iter().cycle() {
        result = write_and_read_once(&driver, *node).await;
        if result.is_ok() || driver.fault().is_some() || Instant::now() >= deadline {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    driver.stop().await;
    let log = tail(&directory.path().join("driver.log"), logs::CHUNK).unwrap_or_default();
    Ok(result.map_err(|problem| Defect { problem: problem.to_string(), log }))
}

async fn write_and_read_once(driver: &Driver, node: SocketAddr) -> anyhow::Result<()> {
    const VALUE: i64 = 42;

    let write = write("splitbrain", VALUE);
    if let Outcome::Fail(reason) | Outcome::Info(reason) = call(driver, node, &write).await? {
        bail!("`{write}` did not succeed: {reason}");
    }

    let read = read("splitbrain");
    match call(driver, node, &read).await? {
        Outcome::Ok(Reply::Read(Some(Value(VALUE)))) => Ok(()),
        _ => Err(anyhow!("`{read}` did not return the {VALUE} that was written")),
    }
}

/// Returns the absolute path if an argument names a file, and otherwise the argument itself.
fn absolute_if_file(argument: &str) -> String {
    match file_named(argument, Path::new("")) {
        Some(file) => file.display().to_string(),
        None => argument.to_string(),
    }
}

fn read(key: &str) -> Op {
    Op::Read { key: Key::new(key), consistency: Consistency::Linearizable }
}

fn write(key: &str, value: i64) -> Op {
    Op::Write { key: Key::new(key), value: Value(value) }
}

/// Sends one operation. The driver must respond, even if the operation fails.
async fn call(driver: &Driver, node: SocketAddr, op: &Op) -> anyhow::Result<Outcome> {
    match driver.ask(node, op, false, TIMEOUT).await {
        Outcome::Info(reason) if &*reason.0 == "driver-silent" => {
            Err(anyhow!("it did not respond to `{op}` within {} s", TIMEOUT.as_secs()))
        }
        outcome => Ok(outcome),
    }
}

/// Checks that the driver responds to concurrent requests for a closed port, and never with success.
async fn without_node(driver: &Driver) -> anyhow::Result<Vec<String>> {
    // The listener is dropped at once, which leaves its port closed.
    let closed =
        std::net::TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr())?;

    let calls = (0..CONCURRENT).map(|number| call_closed_port(driver, closed, number));
    for result in futures_util::future::join_all(calls).await {
        result?;
    }

    Ok(vec![
        format!(
            "ok: it handled {CONCURRENT} requests at once, and claimed no success without a node"
        ),
        "next: give the address of a running node with --node".to_string(),
    ])
}

/// Sends a read or a write, depending on `number`. The driver must respond with a valid error.
async fn call_closed_port(
    driver: &Driver,
    closed: SocketAddr,
    number: usize,
) -> anyhow::Result<()> {
    let op = if number.is_multiple_of(2) { read("r0") } else { write("r0", number as i64) };
    let outcome = call(driver, closed, &op).await?;

    if matches!(outcome, Outcome::Ok(_)) {
        bail!("it returned ok for `{op}`, although no node can be reached");
    }
    match outcome.as_invalid() {
        Some((_, text)) => Err(anyhow!("it returned {text} for `{op}`")),
        None => Ok(()),
    }
}

/// Runs every preflight trial through the driver against a running `node`, and measures the
/// latency. A trial is a short script of operations with known responses. Returns the report lines,
/// or the driver's defect.
///
/// A wrong response is always a defect. An error is only a defect if no trial passes, because a
/// driver doesn't have to support every operation.
async fn with_node(driver: &Arc<Driver>, node: SocketAddr) -> anyhow::Result<Vec<String>> {
    let usage = Usage::unknown();
    let connect = |_| driver.client(node, TIMEOUT);
    let nodes = vec![NodeId(1)];
    // Keys are named after the attempt number. The node may still have keys from an earlier test,
    // so each process uses its own number range.
    let first_attempt = std::process::id() * TRIALS.len() as u32;
    let mut runner = Runner::new(&connect, nodes.clone(), nodes, &usage, first_attempt);

    let mut passed = Vec::new();
    let mut unsupported = Vec::new();
    for trial in TRIALS {
        match runner.run(trial, Duration::ZERO).await {
            Ok(()) => passed.push(format!("ok: {}", trial.name)),
            Err(rejection) if rejection.is_error() => {
                unsupported.push(format!("not compared: {}", rejection.describe("it")));
            }
            Err(rejection) => bail!(rejection.describe("it")),
        }
    }
    if passed.is_empty() {
        bail!("no operation worked; {}", unsupported[0]);
    }

    let median = read_latency(driver, node).await.as_micros();
    let latency = format!("a read takes {median} us (median of {TIMED_READS})");
    Ok([passed, unsupported, vec![latency]].concat())
}

/// Returns the median read latency.
async fn read_latency(driver: &Driver, node: SocketAddr) -> Duration {
    let mut latencies = Vec::new();
    for _ in 0..TIMED_READS {
        let began = Instant::now();
        driver.ask(node, &read("r0"), false, TIMEOUT).await;
        latencies.push(began.elapsed());
    }

    latencies.sort();
    latencies[TIMED_READS / 2]
}
