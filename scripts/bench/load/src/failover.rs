//! Runs one failover trial: signals the leader, and measures the time until the next acknowledged
//! write.
//!
//! We start the clock just before we send the signal. Once the kernel shows the victim as stopped
//! or dead, so that it can't respond anymore, one client per survivor starts to write in a loop.
//! The first acknowledgement ends the trial. For example, if we kill n1 and n3 acknowledges a write
//! 180 ms later, the result is 180 ms. The output is:
//!
//! ```text
//! milliseconds, load of other programs in percent of the machine
//! ```

use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::http1::Connection;
use crate::{foreign, store};

/// The pause after a rejected write.
const PAUSE: Duration = Duration::from_millis(2);

/// The client timeout. A survivor may forward a write to the victim and wait in vain, so we keep
/// this shorter than any failover time that we aim for.
const PATIENCE: Duration = Duration::from_millis(50);

/// How long we wait for a failover before we give up.
const AT_MOST: Duration = Duration::from_secs(30);

/// How long we measure background load before sending the signal. The failover itself is too short
/// to give a useful sample.
const WATCH: Duration = Duration::from_millis(700);

#[derive(Args)]
pub struct Trial {
    /// The leader's PID
    #[arg(long)]
    victim: u32,
    /// The signal to send
    #[arg(long)]
    signal: FailoverSignal,
    /// A survivor's client address; repeat for each survivor
    #[arg(long = "survivor", required = true)]
    survivors: Vec<SocketAddr>,
    /// A survivor's PID, to exclude it from background load; repeat for each survivor
    #[arg(long = "pid")]
    pids: Vec<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum FailoverSignal {
    /// SIGKILL: the kernel closes the leader's connections.
    Kill,
    /// SIGSTOP: the other nodes can detect it only by a timeout.
    Stop,
}

/// Runs one trial and prints its result.
pub async fn run(trial: Trial) -> Result<()> {
    let Trial { victim, signal, survivors, mut pids } = trial;
    pids.push(std::process::id());
    let with_victim: Vec<u32> = pids.iter().copied().chain([victim]).collect();
    let mut connections = Vec::new();
    for address in &survivors {
        let mut connection = Connection::open(*address).await?;
        store::put(&mut connection, "failover", "before")
            .await
            .context("expected a healthy cluster")?;
        connections.push((*address, connection));
    }
    // A killed victim disappears from /proc, so the load is measured in two intervals.
    let watched_from = foreign::sample(&with_victim)?;
    sleep(WATCH).await;
    let calm = foreign::sample(&with_victim)?.load_since(watched_from);
    let struck_from = foreign::sample(&pids)?;

    let began = Instant::now();
    strike(victim, signal)?;
    let (sender, mut acknowledged) = mpsc::channel(1);
    for (address, connection) in connections {
        let sender = sender.clone();
        tokio::task::spawn_local(async move {
            write_until_acknowledged(address, connection).await;
            // Only the first acknowledgement matters.
            let _ = sender.try_send(Instant::now());
        });
    }
    let ended = timeout(AT_MOST, acknowledged.recv()).await;
    let ended = ended.with_context(|| format!("no write was acknowledged within {AT_MOST:?}"))?;
    let took = ended.context("every client has ended")? - began;
    let load = calm + foreign::sample(&pids)?.load_since(struck_from);
    println!("{:.1} {:.1}", took.as_secs_f64() * 1e3, load.percent());
    Ok(())
}

/// Sends the signal, and waits until the kernel shows the process as dead or stopped.
fn strike(victim: u32, strike: FailoverSignal) -> Result<()> {
    let (signal, states) = match strike {
        FailoverSignal::Kill => (Signal::SIGKILL, "ZX"),
        FailoverSignal::Stop => (Signal::SIGSTOP, "T"),
    };
    let pid = Pid::from_raw(i32::try_from(victim).context("--victim: expected a process")?);
    kill(pid, signal).with_context(|| format!("cannot send {signal} to process {victim}"))?;
    let begin = Instant::now();
    loop {
        match state(victim) {
            None if strike == FailoverSignal::Kill => return Ok(()),
            None => bail!("process {victim} is gone and was to be stopped"),
            Some(state) if states.contains(state) => return Ok(()),
            Some(_) => std::thread::yield_now(),
        }
        ensure!(begin.elapsed() < AT_MOST, "process {victim} goes on after {signal}");
    }
}

/// Returns a process's state letter (see proc_pid_stat(5)), or `None` if it doesn't exist.
fn state(pid: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.trim_start().chars().next()
}

async fn write_until_acknowledged(address: SocketAddr, connection: Connection) {
    let mut connection = Some(connection);
    loop {
        let attempt = async {
            let mut open = match connection.take() {
                Some(open) => open,
                None => Connection::open(address).await?,
            };
            store::put(&mut open, "failover", "after").await?;
            anyhow::Ok(())
        };
        if let Ok(Ok(())) = timeout(PATIENCE, attempt).await {
            return;
        }
        // Drop the connection too, because a late response may still arrive on it.
        sleep(PAUSE).await;
    }
}
