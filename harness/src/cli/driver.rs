//! `splitbrain driver test`: tries a driver by itself, without a store or with a node that runs.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use splitbrain_reports::judge::ExitCode;
use splitbrain_workloads::operation::{
    Consistency, Key, Op, Outcome, Reply, Step, StepReply, Transaction, Value,
};

use super::{DriverCommand, Ended, Failure, clusters, print};
use crate::store::driver::Driver;
use crate::store::keys::file_named;
use crate::testbed::host::local::command::Commands;

/// How long an operation may take. The first ones wait until the program has started.
const LIMIT: Duration = Duration::from_secs(5);

/// Requests that are open at the same time.
const AT_ONCE: usize = 20;

/// Operations whose time is measured.
const MEASURED: usize = 200;

pub(super) fn main(command: DriverCommand) -> Ended {
    let DriverCommand::Test(args) = command;
    clusters::with(
        1,
        || Ok(()),
        async |(), lanes, _| {
            let temporary = tempfile::TempDir::with_prefix("splitbrain-driver-");
            let temporary = temporary.context("cannot create a temporary directory")?;
            let folder = temporary.path();
            // It works in another folder.
            let anchored = |word: &String| match file_named(word, Path::new("")) {
                Some(file) => file.display().to_string(),
                None => word.clone(),
            };
            let words: Vec<String> = args.command.iter().map(anchored).collect();
            let commands = Commands::new(lanes[0].clone(), folder.into(), Default::default());
            let driver = Driver::start(&commands, folder, &words).await?;
            let tried = match args.node {
                Some(node) => with_a_node(&driver, node).await,
                None => without_a_node(&driver).await,
            };
            // What it did wrong explains what it did not do.
            let tried = driver.fault().map_or(tried, Err);
            driver.stop().await;
            let log = std::fs::read_to_string(folder.join("driver.log")).unwrap_or_default();
            match tried {
                Ok(lines) => {
                    print(&(lines.join("\n") + "\n"));
                    Ok(ExitCode::Pass)
                }
                Err(what) => {
                    let wrote: String = log.lines().map(|line| format!("\n  | {line}")).collect();
                    let help = "docs/drivers.md explains every line";
                    let text = format!("error: the driver failed: {what}{wrote}\n  = help: {help}");
                    Err(Failure::new(ExitCode::Fail, text))
                }
            }
        },
    )
}

fn read(key: &str) -> Op {
    Op::Read { key: Key::new(key), consistency: Consistency::Linearizable }
}

fn write(key: &str, value: i64) -> Op {
    Op::Write { key: Key::new(key), value: Value(value) }
}

fn said(outcome: &Outcome) -> String {
    serde_json::to_string(outcome).unwrap_or_default()
}

/// Nobody listens, so nothing can succeed, and everything must be answered.
async fn without_a_node(driver: &Driver) -> Result<Vec<String>, String> {
    // Its listener is closed at once, and the port is nobody's.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
    let nobody = listener.map_err(|error| error.to_string())?;
    let asked = (0..AT_ONCE).map(|number| async move {
        let op = if number % 2 == 0 { read("r0") } else { write("r0", number as i64) };
        match driver.ask(nobody, &op, false, LIMIT).await {
            Outcome::Ok(_) => {
                Err(format!("it answered ok to `{op}`, although no node can be reached"))
            }
            Outcome::Info(why) if &*why.0 == "driver-silent" => {
                Err(format!("it did not answer `{op}` within {} s", LIMIT.as_secs()))
            }
            outcome => match outcome.as_invalid() {
                Some((_, text)) => Err(format!("it answered {text} to `{op}`")),
                None => Ok(()),
            },
        }
    });
    futures_util::future::join_all(asked).await.into_iter().collect::<Result<Vec<()>, _>>()?;
    Ok(vec![
        format!(
            "ok: it answered {AT_ONCE} requests at once, and claimed no success without a node"
        ),
        "next: give the address of a running node with --node".to_string(),
    ])
}

/// What was written must be read.
async fn with_a_node(driver: &Driver, node: SocketAddr) -> Result<Vec<String>, String> {
    let value = i64::from(std::process::id());
    let key = format!("splitbrain-{value}");
    let expected = [
        (read(&key), Reply::Read(None)),
        (write(&key, value), Reply::Written),
        (read(&key), Reply::Read(Some(Value(value)))),
    ];
    let mut lines = Vec::new();
    for (op, reply) in expected {
        match driver.ask(node, &op, false, LIMIT).await {
            Outcome::Ok(got) if got == reply => lines.push(format!("ok: {op}")),
            got => {
                return Err(format!(
                    "`{op}`: expected {}, got {}",
                    said(&Outcome::Ok(reply)),
                    said(&got)
                ));
            }
        }
    }
    let list = Key::new(format!("{key}-list"));
    let transaction = Transaction {
        conditions: Vec::new(),
        then: vec![Step::Append(list.clone(), Value(value)), Step::ReadList(list)],
        otherwise: Vec::new(),
    };
    let op = Op::Transaction(Box::new(transaction));
    let results = vec![StepReply::Done, StepReply::Listed(vec![Value(value)])];
    match driver.ask(node, &op, false, LIMIT).await {
        Outcome::Ok(Reply::Transacted { succeeded: true, results: got }) if got == results => {
            lines.push(format!("ok: {op}"));
        }
        Outcome::Info(why) if &*why.0 == "driver-silent" => {
            return Err(format!("it did not answer `{op}` within {} s", LIMIT.as_secs()));
        }
        // Most stores have no transactions on lists.
        got @ (Outcome::Fail(_) | Outcome::Info(_))
            if driver.fault().is_none() && got.as_invalid().is_none() =>
        {
            lines.push(format!("not compared: {op}: {}", said(&got)));
        }
        got => return Err(format!("`{op}`: got {}", said(&got))),
    }
    let mut times = Vec::new();
    for _ in 0..MEASURED {
        let began = Instant::now();
        driver.ask(node, &read(&key), false, LIMIT).await;
        times.push(began.elapsed());
    }
    times.sort();
    lines.push(format!(
        "a read takes {} us (median of {MEASURED})",
        times[MEASURED / 2].as_micros()
    ));
    Ok(lines)
}
