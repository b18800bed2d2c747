//! Checker benchmarks. Each command prints one line of numbers, which `scripts/bench/checker.sh`
//! compares with its limits.
//!
//! For example, `memory` generates a register history, checks it several times, and prints the best
//! rate. If a change makes the checker slower than the script allows, the benchmark fails.

mod events;
mod generate;
mod porcupine;
mod workload;

use std::fs::{self, File};
use std::hint::black_box;
use std::io::{BufRead, BufReader, BufWriter};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Parser;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike};
use serde::Deserialize;
use consistency_checker::linearizable::{self, FastPath};
use consistency_checker::search::{self, Budget};
use splitbrain_history::{Micros, jsonl};
use splitbrain_import::{self as import, ParsedHistory, ReadOptions};
use consistency_checker::check::{ModelHistory, Options, check, check_run};
use splitbrain_history::operation::{ClientId, NodeId, Op, Reason, Reply};
use splitbrain_history::verdict::Verdict;

use generate::Parameters;

#[derive(Parser)]
enum Cli {
    /// Checks a history in memory. Prints rounds, the best rate in millions of operations per CPU
    /// second, and the verdict.
    Memory {
        #[command(flatten)]
        parameters: Parameters,
        #[arg(long, default_value_t = 3)]
        rounds: u32,
    },
    /// Checks operations as they are generated, without storing them. Prints seconds with and
    /// without checking, peak megabytes, and the verdict.
    Stream {
        #[command(flatten)]
        parameters: Parameters,
    },
    /// Checks a JSON lines file. Prints the best time in milliseconds for the check and for parsing
    /// alone, and their ratio.
    File {
        #[command(flatten)]
        parameters: Parameters,
        #[arg(long)]
        path: PathBuf,
        #[arg(long, default_value_t = 5)]
        rounds: u32,
    },
    /// Runs all checkers on a workload's history, in memory. Prints CPU seconds and the verdict.
    Workload {
        /// The workload as JSON, such as `{"siblings":{}}`.
        spec: String,
        #[arg(long)]
        consistency: Option<String>,
        #[arg(long, default_value_t = 1_000_000)]
        ops: usize,
    },
    /// Compares with a port of Porcupine. Prints our milliseconds, the port's, and its verdict.
    Porcupine {
        #[command(flatten)]
        parameters: Parameters,
        /// The port's time limit, in seconds.
        #[arg(long, default_value_t = 20)]
        limit: u64,
    },
    /// Writes a history in Jepsen's EDN.
    Events {
        #[command(flatten)]
        parameters: events::Parameters,
        #[arg(long)]
        path: PathBuf,
    },
    /// Runs a program and discards its output. Prints CPU seconds, peak megabytes and the exit
    /// code.
    Measure {
        #[arg(trailing_var_arg = true, required = true)]
        command: Vec<String>,
    },
    /// Checks a file of register operations with a port of Porcupine. Prints seconds, including
    /// parsing, and the verdict.
    PorcupineFile {
        path: PathBuf,
        /// The port's time limit, in seconds.
        #[arg(long, default_value_t = 20)]
        limit: u64,
    },
    /// Checks recorded histories, best of three each. Prints how many there are, and the total and
    /// longest time in milliseconds.
    Corpus {
        /// Files or directories of files.
        paths: Vec<PathBuf>,
    },
}

fn main() -> anyhow::Result<()> {
    match Cli::parse() {
        Cli::Memory { parameters, rounds } => memory(parameters, rounds),
        Cli::Stream { parameters } => stream(parameters),
        Cli::File { parameters, path, rounds } => file(parameters, &path, rounds),
        Cli::Porcupine { parameters, limit } => against_porcupine(parameters, limit),
        Cli::Events { parameters, path } => {
            Ok(events::write(parameters, BufWriter::new(File::create(path)?))?)
        }
        Cli::Workload { spec, consistency, ops } => bench_workload(&spec, consistency, ops),
        Cli::Measure { command } => measure(&command),
        Cli::PorcupineFile { path, limit } => file_by_porcupine(&path, limit),
        Cli::Corpus { paths } => corpus(&paths),
    }
}

fn memory(parameters: Parameters, rounds: u32) -> anyhow::Result<()> {
    let history = generate::history(parameters);
    let mut best = Duration::MAX;
    let mut verdict = Verdict::Unknown;
    for _ in 0..rounds {
        let began = on_core()?;
        verdict = linearizable::check_registers(black_box(&history), Budget::default()).verdict;
        best = best.min(on_core()? - began);
    }
    let rate = f64::from(parameters.ops) / best.as_secs_f64() / 1e6;
    println!("{rounds} {rate:.1} {verdict}");
    Ok(())
}

fn bench_workload(spec: &str, consistency: Option<String>, ops: usize) -> anyhow::Result<()> {
    let mut history = workload::history(&serde_json::from_str(spec)?, ops)?;
    let level = consistency.map(|level| level.parse()).transpose();
    history.header.consistency = level.map_err(anyhow::Error::msg)?;
    let began = on_core()?;
    let verdict = check_run(black_box(&history)).verdict;
    println!("{:.2} {verdict}", (on_core()? - began).as_secs_f64());
    Ok(())
}

fn stream(parameters: Parameters) -> anyhow::Result<()> {
    let began = Instant::now();
    generate::generate(parameters, |operation| {
        black_box(operation);
    });
    let alone = began.elapsed();
    let began = Instant::now();
    let mut fast_path = FastPath::default();
    generate::generate(parameters, |operation| fast_path.record(&operation));
    let is_right = fast_path.finish().all(|(_, is_right)| is_right);
    let judged = began.elapsed();
    let verdict = if is_right { "pass" } else { "not proven" };
    println!("{:.2} {:.2} {} {verdict}", judged.as_secs_f64(), alone.as_secs_f64(), peak_mb()?);
    Ok(())
}

/// Returns this thread's CPU time, both user and system.
fn on_core() -> anyhow::Result<Duration> {
    let text = fs::read_to_string("/proc/thread-self/schedstat")?;
    let first = text.split_whitespace().next().context("an empty schedstat")?;
    Ok(Duration::from_nanos(first.parse()?))
}

/// Returns this process's peak resident memory.
fn peak_mb() -> anyhow::Result<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes = line.and_then(|line| line.trim().strip_suffix("kB")).context("no VmHWM")?;
    Ok(kilobytes.trim().parse::<u64>()? / 1024)
}

/// A history line with the fields of all operation kinds, as the real reader parses it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "parsed, and nothing else")]
struct Line {
    seq: Option<u64>,
    us: Option<Micros>,
    client: Option<ClientId>,
    node: Option<NodeId>,
    #[serde(rename = "final", default)]
    is_final: bool,
    invoke: Option<Op>,
    ok: Option<Reply>,
    fail: Option<Reason>,
    info: Option<Reason>,
    end: Option<serde_json::Value>,
}

fn file(parameters: Parameters, path: &Path, rounds: u32) -> anyhow::Result<()> {
    jsonl::write(&generate::history(parameters), BufWriter::new(File::create(path)?))?;
    let (mut parse, mut judge) = (Duration::MAX, Duration::MAX);
    for _ in 0..rounds {
        let began = Instant::now();
        let mut input = BufReader::with_capacity(1 << 16, File::open(path)?);
        let mut bytes = Vec::new();
        input.read_until(b'\n', &mut bytes)?;
        loop {
            bytes.clear();
            if input.read_until(b'\n', &mut bytes)? == 0 {
                break;
            }
            let line: Line = serde_json::from_str(std::str::from_utf8(&bytes)?)?;
            black_box(line);
        }
        parse = parse.min(began.elapsed());
        let began = Instant::now();
        let mut input = BufReader::with_capacity(1 << 16, File::open(path)?);
        let parsed = import::read(&mut input, &ReadOptions::default())?.history;
        let ParsedHistory::Operations(history) = &parsed else { bail!("no history of registers") };
        let verdict = linearizable::check_registers(history, Budget::default()).verdict;
        judge = judge.min(began.elapsed());
        anyhow::ensure!(verdict == Verdict::Pass, "judged {verdict}");
        drop(parsed);
    }
    let ratio = judge.as_secs_f64() / parse.as_secs_f64();
    println!("{} {} {ratio:.2}", judge.as_millis(), parse.as_millis());
    Ok(())
}

fn against_porcupine(parameters: Parameters, limit: u64) -> anyhow::Result<()> {
    let history = generate::history(parameters);
    let began = Instant::now();
    black_box(linearizable::check_registers(&history, Budget::default()).verdict);
    let ours = began.elapsed().as_secs_f64() * 1e3;
    let began = Instant::now();
    let verdict = porcupine::judge(&history, Duration::from_secs(limit));
    let its = began.elapsed().as_secs_f64() * 1e3;
    println!("{ours:.3} {its:.1} {verdict}");
    Ok(())
}

fn measure(command: &[String]) -> anyhow::Result<()> {
    let mut program = std::process::Command::new(&command[0]);
    let program = program.args(&command[1..]).stdout(Stdio::null()).stderr(Stdio::null());
    let status = program.status().with_context(|| command[0].clone())?;
    // This covers all exited children, and there is only one.
    let used = getrusage(UsageWho::RUSAGE_CHILDREN)?;
    let seconds = |time: TimeVal| time.num_microseconds() as f64 / 1e6;
    let on_core = seconds(used.user_time()) + seconds(used.system_time());
    let code = status.code().context("the program was killed")?;
    println!("{on_core:.2} {} {code}", used.max_rss() / 1024);
    Ok(())
}

fn file_by_porcupine(path: &Path, limit: u64) -> anyhow::Result<()> {
    let began = Instant::now();
    let mut input = BufReader::new(File::open(path)?);
    let parsed = import::read(&mut input, &ReadOptions::default())?.history;
    let ParsedHistory::Operations(history) = &parsed else { bail!("no history of registers") };
    let verdict = porcupine::judge(history, Duration::from_secs(limit));
    println!("{:.2} {verdict}", began.elapsed().as_secs_f64());
    Ok(())
}

/// Checks a history. For a key-value model, we don't explain a violation, since the tools that we
/// compare with don't either.
fn decide(history: &ParsedHistory) {
    let budget = Budget::default();
    match history {
        ParsedHistory::Model(ModelHistory::KeyValue(history)) => {
            black_box(search::decide(&history.model, &history.calls, budget));
        }
        other => drop(black_box(check(other, None, Options::default()))),
    }
}

fn corpus(paths: &[PathBuf]) -> anyhow::Result<()> {
    let mut files = Vec::new();
    for path in paths {
        match path.is_dir() {
            true => {
                for entry in fs::read_dir(path)? {
                    files.push(entry?.path());
                }
            }
            false => files.push(path.clone()),
        }
    }
    files.retain(|path| path.is_file());
    let (mut all, mut longest) = (Duration::ZERO, (Duration::ZERO, String::new()));
    for path in &files {
        let mut input = BufReader::new(File::open(path)?);
        let parsed = import::read(&mut input, &ReadOptions::default())
            .with_context(|| format!("{}", path.display()))?
            .history;
        let rounds = (0..3).map(|_| {
            let began = Instant::now();
            decide(&parsed);
            began.elapsed()
        });
        let took = rounds.min().unwrap_or_default();
        all += took;
        if took > longest.0 {
            longest = (took, path.display().to_string());
        }
    }
    let milliseconds = |took: Duration| took.as_secs_f64() * 1e3;
    println!(
        "{} {:.2} {:.2} {}",
        files.len(),
        milliseconds(all),
        milliseconds(longest.0),
        longest.1
    );
    Ok(())
}
