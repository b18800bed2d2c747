//! A test store client for the scripts in `template/`.

use std::env;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use splitbrain_history::operation::{Key, Op, Outcome, Reply, Value};

use super::protocol::{Connections, NodeRequest};

/// Writes ten new keys, and prints the keys whose writes were acknowledged.
pub fn write() -> anyhow::Result<ExitCode> {
    let connections = Connections::default();
    for number in 0..10 {
        let key = format!("k{}-{number}", env::var("SPLITBRAIN_SEED")?);
        if let Ok(Outcome::Ok(_)) =
            execute(&connections, Op::Write { key: Key::new(&key), value: Value(1) })
        {
            io::stdout().write_all(format!("{key}\n").as_bytes())?;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads each key listed on standard input. Exits with 1 if a key is missing, and with 2 if a key
/// cannot be read.
pub fn verify() -> anyhow::Result<ExitCode> {
    let connections = Connections::default();
    for key in io::stdin().lines() {
        match execute(
            &connections,
            Op::Read { key: Key::new(&key?), consistency: Default::default() },
        ) {
            Ok(Outcome::Ok(Reply::Read(Some(_)))) => {}
            Ok(Outcome::Ok(_)) => return Ok(ExitCode::FAILURE),
            _ => return Ok(ExitCode::from(2)),
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn execute(connections: &Connections, op: Op) -> anyhow::Result<Outcome> {
    let leader = env::var("SPLITBRAIN_NODES")?.split(',').next().unwrap_or_default().parse()?;
    Ok(connections.call(
        leader,
        &NodeRequest::Execute { op, is_final: false },
        Duration::from_secs(2),
    )?)
}
