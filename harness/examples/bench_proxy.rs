//! Benchmarks the proxy against a direct connection and a plain copy loop. The three routes take
//! turns within one run, so the comparison is fair even on a shared machine.
//! `scripts/bench/proxy.sh` runs the benchmark on one processor and then on all of them. Exits with
//! 1 if a limit is missed.
//!
//! We only judge the added round-trip latency on one processor. On several, it is dominated by
//! cross-processor wake-ups, and any proxy needs two more wake-ups than a direct connection.
//!
//! The server is a separate process. The client and the proxies share this process, as they do in a
//! real run.

#![allow(clippy::print_stdout, reason = "the numbers are what it is for")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;
use splitbrain_testbed::LinkChange::{AddProfile, RemoveProfile};
use splitbrain_testbed::linux::RunAddress;
use splitbrain_testbed::network::{LinkProfile, Links as _, Proxies};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// How many times we measure each route.
const ROUNDS: usize = 7;

/// The number of 64-byte round trips per measurement.
const PINGS: usize = 2000;

/// The duration of each throughput and connection-rate measurement.
const SPAN: Duration = Duration::from_millis(700);

/// The write size in the throughput measurement.
const BLOCK: usize = 128 << 10;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("server") => server(),
        _ => {
            if measure()? {
                Ok(())
            } else {
                Err("a limit was missed".into())
            }
        }
    }
}

/// Serves each connection according to its first byte: `E` echoes, while `S` discards all bytes and
/// replies with the byte count.
fn server() -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    for stream in listener.incoming() {
        let stream = stream?;
        std::thread::spawn(move || serve(stream).ok());
    }
    Ok(())
}

fn serve(mut stream: TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let mut kind = [0];
    stream.read_exact(&mut kind)?;
    let mut chunk = vec![0; BLOCK];
    let mut discarded: u64 = 0;
    loop {
        let read = stream.read(&mut chunk)?;
        match (read, kind[0]) {
            (0, b'S') => return stream.write_all(&discarded.to_be_bytes()),
            (0, _) => return Ok(()),
            (_, b'S') => discarded += read as u64,
            _ => stream.write_all(&chunk[..read])?,
        }
    }
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// One measurement of one route.
#[derive(Clone, Copy, Default)]
struct Sample {
    p50: f64,
    p99: f64,
    gbits: f64,
    connections: f64,
}

/// Runs the benchmark, and returns whether all limits are met.
fn measure() -> Result<bool> {
    let processors = std::thread::available_parallelism()?.get();
    let mut child =
        Command::new(std::env::current_exe()?).arg("server").stdout(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().ok_or("no standard output")?;
    let _server = Server(child);
    let mut line = String::new();
    BufReader::new(stdout).read_line(&mut line)?;
    let upstream: SocketAddr = line.trim().parse()?;

    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let (network, _unknown_peers) = Proxies::new(Arc::new(RunAddress::take()?));
    let node = NodeId(1);
    network.add_node(node, upstream, upstream);
    let proxy = runtime.block_on(async { network.client_proxy(node) })?;
    let copy = runtime.block_on(copy_loop(upstream))?;
    let routes = [("direct", upstream), ("plain copy loop", copy), ("our proxy", proxy.addr())];

    let mut samples = vec![Vec::new(); routes.len()];
    for (_, address) in routes {
        sample(address)?;
    }
    for _ in 0..ROUNDS {
        for ((_, address), samples) in routes.iter().zip(&mut samples) {
            samples.push(sample(*address)?);
        }
    }
    let met = report(processors, &routes.map(|(name, _)| name), &samples);
    let is_punctual = runtime.block_on(delays(&network, node, proxy.addr()))?;
    let is_steady = runtime.block_on(transfers(&network, node, proxy.addr()))?;
    runtime.block_on(network.shutdown());
    Ok(met && is_punctual && is_steady)
}

/// Starts the simplest possible user-space proxy: two tasks that read 64 KiB and write it.
async fn copy_loop(upstream: SocketAddr) -> Result<SocketAddr> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            tokio::spawn(async move {
                let far = tokio::net::TcpStream::connect(upstream).await?;
                near.set_nodelay(true)?;
                far.set_nodelay(true)?;
                let ((near_read, near_write), (far_read, far_write)) =
                    (near.into_split(), far.into_split());
                tokio::spawn(copy_one_way(far_read, near_write));
                copy_one_way(near_read, far_write).await
            });
        }
    });
    Ok(address)
}

async fn copy_one_way(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
) -> std::io::Result<()> {
    let mut chunk = vec![0; 64 << 10];
    loop {
        match from.read(&mut chunk).await? {
            0 => return to.shutdown().await,
            read => to.write_all(&chunk[..read]).await?,
        }
    }
}

fn sample(address: SocketAddr) -> Result<Sample> {
    let mut pings = ping(address, PINGS)?;
    pings.sort_unstable();
    let micros =
        |share: f64| pings[((pings.len() - 1) as f64 * share) as usize].as_nanos() as f64 / 1000.0;
    let (gbits, connections) = (throughput(address)?, connect(address)?);
    Ok(Sample { p50: micros(0.5), p99: micros(0.99), gbits, connections })
}

/// Returns the latencies of `count` round trips of 64 bytes.
fn ping(address: SocketAddr, count: usize) -> Result<Vec<Duration>> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.write_all(b"E")?;
    let mut bytes = [7; 64];
    let mut times = Vec::with_capacity(count);
    for _ in 0..count {
        let began = Instant::now();
        stream.write_all(&bytes)?;
        stream.read_exact(&mut bytes)?;
        times.push(began.elapsed());
    }
    Ok(times)
}

/// Returns the throughput of one sender in Gbit/s.
fn throughput(address: SocketAddr) -> Result<f64> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(b"S")?;
    let block = vec![7; BLOCK];
    let began = Instant::now();
    while began.elapsed() < SPAN {
        stream.write_all(&block)?;
    }
    stream.shutdown(Shutdown::Write)?;
    let mut discarded = [0; 8];
    stream.read_exact(&mut discarded)?;
    Ok(u64::from_be_bytes(discarded) as f64 * 8.0 / 1e9 / began.elapsed().as_secs_f64())
}

/// Returns sequential connections per second, each with one round trip of one byte.
fn connect(address: SocketAddr) -> Result<f64> {
    let began = Instant::now();
    let mut count = 0;
    while began.elapsed() < SPAN {
        let mut stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.write_all(b"E.")?;
        stream.read_exact(&mut [0])?;
        count += 1;
    }
    Ok(f64::from(count) / began.elapsed().as_secs_f64())
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn report(processors: usize, names: &[&str], samples: &[Vec<Sample>]) -> bool {
    let on =
        if processors == 1 { "one processor".into() } else { format!("{processors} processors") };
    println!("on {on}: medians of {ROUNDS} interleaved rounds; load {}", load());
    println!("{:16} {:>9} {:>9} {:>9} {:>9}", "", "p50 us", "p99 us", "Gbit/s", "conn/s");
    for (name, samples) in names.iter().zip(samples) {
        let of = |what: fn(&Sample) -> f64| median(samples.iter().map(what));
        println!(
            "{name:16} {:9.1} {:9.1} {:9.2} {:9.0}",
            of(|s| s.p50),
            of(|s| s.p99),
            of(|s| s.gbits),
            of(|s| s.connections)
        );
    }
    // Compare within each round, because background load affects all routes in a round equally.
    let pairs = |one: usize, other: usize| samples[one].iter().zip(&samples[other]);
    let added = |route| median(pairs(0, route).map(|(direct, route)| route.p50 - direct.p50));
    let gbits = median(samples[2].iter().map(|s| s.gbits));
    let connections = median(samples[2].iter().map(|s| s.connections));
    let mut all_met = true;
    let mut check = |what: &str, figure: String, met: bool| {
        all_met &= met;
        println!("  {what:36} {figure:>18}  {}", if met { "met" } else { "NOT MET" });
    };
    if processors == 1 {
        check("added at p50, at most 40 us", format!("{:.1} us", added(2)), added(2) <= 40.0);
    } else {
        println!(
            "  added at p50: {:.1} us by ours, {:.1} us by the plain copy loop",
            added(2),
            added(1)
        );
        check("bytes, at least 8 Gbit/s", format!("{gbits:.1} Gbit/s"), gbits >= 8.0);
        check(
            "connections, at least 3000/s",
            format!("{connections:.0} /s"),
            connections >= 3000.0,
        );
        let ratios = [
            ("round trip", median(pairs(1, 2).map(|(copy, ours)| ours.p50 / copy.p50))),
            ("bytes", median(pairs(1, 2).map(|(copy, ours)| copy.gbits / ours.gbits))),
            (
                "connections",
                median(pairs(1, 2).map(|(copy, ours)| copy.connections / ours.connections)),
            ),
        ];
        for (what, ratio) in ratios {
            let what = format!("{what}, at most 1.5 copy loops");
            check(&what, format!("{ratio:.2} copy loops"), ratio <= 1.5);
        }
    }
    all_met
}

/// Prints how much longer the actual delays are than the requested delays. Returns whether that is
/// less than the millisecond that the runtime's timer would add.
async fn delays(network: &Proxies, node: NodeId, address: SocketAddr) -> Result<bool> {
    println!("\ndelays, one way: how much later than asked");
    let mut base = ping(address, 200)?;
    base.sort_unstable();
    let base = base[base.len() / 2];
    let mut is_met = true;
    for millis in [1, 2, 5, 20] {
        let profile =
            LinkProfile { delay: Duration::from_millis(millis), ..LinkProfile::default() };
        network.change(&[Link::to_node(node)], AddProfile(profile)).await?;
        let mut late: Vec<f64> = ping(address, 200)?
            .into_iter()
            .map(|time| {
                (time.saturating_sub(base).as_secs_f64() - profile.delay.as_secs_f64()) * 1e6
            })
            .collect();
        network.change(&[Link::to_node(node)], RemoveProfile(profile)).await?;
        late.sort_by(f64::total_cmp);
        let (p50, p99) = (late[late.len() / 2], late[late.len() * 99 / 100]);
        println!("  {millis:2} ms asked  p50 {p50:+6.0} us  p99 {p99:+6.0} us");
        is_met &= p50 < 900.0;
    }
    Ok(is_met)
}

/// Prints how long a transfer over a slow link takes. Returns whether that stays below 3 s,
/// which it would not if a delay added up over the chunks, or a bandwidth limit were too strict.
async fn transfers(network: &Proxies, node: NodeId, address: SocketAddr) -> Result<bool> {
    let delayed = LinkProfile { delay: Duration::from_millis(40), ..LinkProfile::default() };
    let narrow = LinkProfile { bytes_per_second: Some(400_000), ..LinkProfile::default() };

    let mut is_met = true;
    for (what, profile, bytes) in
        [("3 MB, 40 ms away", delayed, 3_000_000), ("200 kB at 400 kB/s", narrow, 200_000)]
    {
        network.change(&[Link::to_node(node)], AddProfile(profile)).await?;
        let (mut stream, began) = (TcpStream::connect(address)?, Instant::now());
        stream.write_all(&vec![b'S'; bytes])?;
        stream.shutdown(Shutdown::Write)?;
        stream.read_exact(&mut [0; 8])?;
        let took = began.elapsed();
        network.change(&[Link::to_node(node)], RemoveProfile(profile)).await?;

        println!("{what}: {took:.2?}");
        is_met &= took < Duration::from_secs(3);
    }
    Ok(is_met)
}

fn load() -> String {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    load.split(' ').take(2).collect::<Vec<_>>().join(" ")
}
