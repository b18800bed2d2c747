//! One failover trial: signals the leader and measures the time until the next acknowledged write.
//!
//! Each survivor has a client that writes in a loop. The clock starts before the signal is sent.
//! Clients begin only when the kernel shows the victim stopped or dead, so that no answer can come
//! from the victim. The first acknowledgement ends the trial. The output is:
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

/// The client timeout. A survivor may be waiting for the victim to answer a forwarded write, so
/// clients retry sooner than any failover target.
const PATIENCE: Duration = Duration::from_millis(50);

/// The time after which the failover counts as failed.
const AT_MOST: Duration = Duration::from_secs(30);

/// How long background load is measured before the signal. A failover alone is too short for that.
const WATCH: Duration = Duration::from_millis(700);

#[derive(Args)]
pub struct Trial {
    /// The process of the leader
    #[arg(long)]
    victim: u32,
    /// The signal to send
    #[arg(long)]
    signal: FailoverSignal,
    /// The client address of a survivor; once for each
    #[arg(long = "survivor", required = true)]
    survivors: Vec<SocketAddr>,
    /// The PID of a survivor, whose CPU time is not background load; once for each
    #[arg(long = "pid")]
    pids: Vec<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum FailoverSignal {
    /// SIGKILL: the kernel closes its connections.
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
            // Only the first one is of interest.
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

/// Sends the signal and waits until the kernel shows its effect.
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

/// Returns the state letter of proc_pid_stat(5); `None` if the process does not exist.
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
        // Drop the connection too, because a late answer may still arrive.
        sleep(PAUSE).await;
    }
}
