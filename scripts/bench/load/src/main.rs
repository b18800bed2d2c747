//! The load generator of `scripts/bench/store.sh`, which measures throughput and latency.
//!
//! Each client has its own connection and one request in flight. For example, 64 clients that each
//! wait 2 ms for a response make 32,000 requests per second. Any error ends the run, so that errors
//! can't count as throughput. It prints:
//!
//! ```text
//! requests per second, p50 ms, p99 ms, load of other programs in percent of the machine
//! ```

mod etcd;
mod foreign;
mod gateway;
mod http1;
mod store;

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use hdrhistogram::Histogram;
use tokio::task::LocalSet;

/// How many keys the clients write and read. A read benchmark writes all of them before it starts
/// to measure.
const KEYS: u64 = 10_000;

/// The size of each value, in bytes.
const VALUE_BYTES: usize = 256;

/// Runs many clients for a fixed time.
#[derive(Parser)]
struct Arguments {
    /// The store and its protocol
    #[arg(long)]
    target: Target,
    /// The leader's client address; given several addresses, clients are assigned round-robin
    #[arg(long = "address", required = true)]
    addresses: Vec<SocketAddr>,
    /// The operation to send
    #[arg(long)]
    operation: Operation,
    /// The number of clients, each with its own connection
    #[arg(long)]
    clients: u64,
    /// Seconds of warm-up
    #[arg(long, default_value_t = 1.0)]
    warm: f64,
    /// Seconds of measurement
    #[arg(long, default_value_t = 3.0)]
    seconds: f64,
    /// Other processes to exclude from background load
    #[arg(long = "pid")]
    pids: Vec<u32>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Target {
    /// The built-in store, via HTTP/JSON.
    Store,
    /// etcd, via gRPC.
    Etcd,
    /// etcd, via its JSON gateway.
    EtcdJson,
}

/// The operation that clients send.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Operation {
    /// A write of 256 bytes to one of 10 000 keys.
    Put,
    /// A linearizable read of one key.
    Get,
}

/// A connection of any kind.
enum Connection {
    Store(http1::Connection),
    Etcd(etcd::Connection),
    EtcdJson(http1::Connection),
}

impl Connection {
    async fn open(target: Target, address: SocketAddr) -> Result<Self> {
        Ok(match target {
            Target::Store => Connection::Store(http1::Connection::open(address).await?),
            Target::Etcd => Connection::Etcd(etcd::Connection::open(address).await?),
            Target::EtcdJson => Connection::EtcdJson(http1::Connection::open(address).await?),
        })
    }

    async fn ask(&mut self, operation: Operation, key: &str, value: &str) -> Result<()> {
        match (self, operation) {
            (Connection::Store(store), Operation::Put) => store::put(store, key, value).await,
            (Connection::Store(store), Operation::Get) => store::get(store, key).await,
            (Connection::EtcdJson(etcd), Operation::Put) => gateway::put(etcd, key, value).await,
            (Connection::EtcdJson(etcd), Operation::Get) => gateway::get(etcd, key).await,
            (Connection::Etcd(etcd), Operation::Put) => etcd.put(key, value).await,
            (Connection::Etcd(etcd), Operation::Get) => etcd.get(key).await,
        }
    }
}

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, run(Arguments::parse()))
}

async fn run(arguments: Arguments) -> Result<()> {
    let Arguments { target, addresses, operation, clients, warm, seconds, mut pids } = arguments;
    pids.push(std::process::id());
    let value: Rc<str> = "v".repeat(VALUE_BYTES).into();
    let address = addresses[0];
    if operation == Operation::Get {
        fill(target, address, clients, &value).await?;
    }
    let begin = Instant::now() + Duration::from_secs_f64(warm);
    let end = begin + Duration::from_secs_f64(seconds);
    // Latencies in microseconds, from 1 µs to one minute, with three significant digits.
    let latencies = Rc::new(RefCell::new(Histogram::<u64>::new_with_bounds(1, 60_000_000, 3)?));
    let mut tasks = Vec::new();
    for client in 0..clients {
        let (value, latencies) = (Rc::clone(&value), Rc::clone(&latencies));
        let address = addresses[client as usize % addresses.len()];
        tasks.push(tokio::task::spawn_local(async move {
            let mut connection = Connection::open(target, address).await?;
            let mut random = client.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
            loop {
                // Xorshift (Marsaglia, 2003): good enough to spread keys.
                random ^= random << 13;
                random ^= random >> 7;
                random ^= random << 17;
                let sent = Instant::now();
                connection.ask(operation, &key(random % KEYS), &value).await?;
                let now = Instant::now();
                if now >= end {
                    return anyhow::Ok(());
                }
                if sent >= begin {
                    let micros = now.duration_since(sent).as_micros() as u64;
                    latencies.borrow_mut().record(micros.max(1))?;
                }
            }
        }));
    }
    tokio::time::sleep_until(begin.into()).await;
    let before = foreign::sample(&pids)?;
    tokio::time::sleep_until(end.into()).await;
    let foreign = foreign::sample(&pids)?.since(before);
    for task in tasks {
        task.await.context("a client panicked")??;
    }
    let latencies = latencies.borrow();
    let rate = latencies.len() as f64 / seconds;
    let millis = |quantile| latencies.value_at_quantile(quantile) as f64 / 1e3;
    println!("{rate:.0} {:.3} {:.3} {foreign:.1}", millis(0.5), millis(0.99));
    Ok(())
}

/// Writes every key once.
async fn fill(target: Target, address: SocketAddr, clients: u64, value: &Rc<str>) -> Result<()> {
    let next = Rc::new(Cell::new(0));
    let mut tasks = Vec::new();
    for _ in 0..clients {
        let (value, next) = (Rc::clone(value), Rc::clone(&next));
        tasks.push(tokio::task::spawn_local(async move {
            let mut connection = Connection::open(target, address).await?;
            loop {
                let number: u64 = next.get();
                if number == KEYS {
                    return anyhow::Ok(());
                }
                next.set(number + 1);
                connection.ask(Operation::Put, &key(number), &value).await?;
            }
        }));
    }
    for task in tasks {
        task.await.context("a client panicked")??;
    }
    Ok(())
}

fn key(number: u64) -> String {
    format!("k{number:05}")
}
