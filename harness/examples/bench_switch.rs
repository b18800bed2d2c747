//! Benchmarks the packet switch between two namespaces against a connection within a single
//! namespace. The two take turns within one run, so the comparison is fair even on a shared
//! machine. Exits with 1 if a limit is missed.

#![allow(clippy::print_stdout, reason = "the numbers are what it is for")]

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::time::ClockId;
use socket2::Socket;
use splitbrain_history::operation::NodeId;
use splitbrain_testbed::linux::Namespace;
use splitbrain_testbed::network::{Links as _, NamespaceSwitch};
use splitbrain_testbed::process::reaper;

const ROUNDS: usize = 7;

/// The number of 64-byte round trips per measurement.
const PINGS: usize = 2000;

/// How long each throughput or idle CPU measurement lasts.
const SPAN: Duration = Duration::from_secs(1);

const BLOCK: usize = 128 << 10;

fn main() -> Result<ExitCode> {
    // The helper processes that keep the namespaces alive run this same program.
    if let Some(code) = reaper::main() {
        return Ok(code);
    }

    let near = Namespace::make()?;
    let far = Namespace::make()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let namespaces = BTreeMap::from([(NodeId(1), near.clone()), (NodeId(2), far.clone())]);
    let switch = runtime.block_on(async { NamespaceSwitch::start(&namespaces) })?;

    let mut added = Vec::new();
    let mut rates = Vec::new();
    for _ in 0..ROUNDS {
        added.push(round_trip_micros(&near, &far)? - round_trip_micros(&near, &near)?);
        rates.push(megabytes_per_second(&near, &far)?);
    }
    let added = median(added);
    let rate = median(rates);
    let idle = idle_cpu_percent()?;

    println!("the packet switch: medians of {ROUNDS} interleaved rounds");
    let limits = [
        ("added at p50, at most 150 us", format!("{added:.1} us"), added <= 150.0),
        ("bytes, at least 100 MB/s", format!("{rate:.0} MB/s"), rate >= 100.0),
        ("processor when idle, below 0.1 %", format!("{idle:.3} %"), idle < 0.1),
    ];
    for (limit, figure, is_met) in &limits {
        println!("  {limit:36} {figure:>18}  {}", if *is_met { "met" } else { "NOT MET" });
    }
    switch.findings()?.iter().for_each(|finding| println!("  {finding}"));

    Ok(if limits.iter().all(|(.., is_met)| *is_met) {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns both ends of a new connection.
fn connect(from: &Namespace, to: &Namespace) -> Result<(TcpStream, TcpStream)> {
    let listener = Socket::from(to.unconnected()?);
    listener.bind(&SocketAddr::from((to.address().ip(), 0)).into())?;
    listener.listen(1)?;

    let client = Socket::from(from.unconnected()?);
    client.connect(&listener.local_addr()?)?;
    Ok((client.into(), listener.accept()?.0.into()))
}

fn round_trip_micros(from: &Namespace, to: &Namespace) -> Result<f64> {
    let (mut client, mut server) = connect(from, to)?;
    let mut bytes = [7; 64];
    std::thread::spawn(move || {
        while server.read_exact(&mut bytes).is_ok() && server.write_all(&bytes).is_ok() {}
    });

    let mut times = Vec::new();
    for _ in 0..PINGS {
        let began = Instant::now();
        client.write_all(&bytes)?;
        client.read_exact(&mut bytes)?;
        times.push(began.elapsed().as_secs_f64() * 1e6);
    }
    Ok(median(times))
}

fn megabytes_per_second(from: &Namespace, to: &Namespace) -> Result<f64> {
    let (mut client, mut server) = connect(from, to)?;
    std::thread::spawn(move || while client.write_all(&[7; BLOCK]).is_ok() {});

    let mut block = vec![0; BLOCK];
    let mut received = 0;
    let began = Instant::now();
    while began.elapsed() < SPAN {
        received += server.read(&mut block)?;
    }
    Ok(received as f64 / 1e6 / began.elapsed().as_secs_f64())
}

fn idle_cpu_percent() -> Result<f64> {
    // Give the last connection time to close.
    std::thread::sleep(SPAN);

    let before = ClockId::CLOCK_PROCESS_CPUTIME_ID.now()?;
    std::thread::sleep(SPAN);
    let used = Duration::from(ClockId::CLOCK_PROCESS_CPUTIME_ID.now()? - before);
    Ok(used.div_duration_f64(SPAN) * 100.0)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
