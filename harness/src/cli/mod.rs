//! The command line: what can be asked, and the code it ends with.
//!
//! One command, one file; each takes its arguments and returns an [`ExitCode`]. This is the only
//! place, with `main.rs`, that prints: the report on stdout, progress and errors on stderr.

mod check;
mod cluster;
mod clusters;
mod driver;
mod explain;
mod explore;
mod gate;
mod init;
mod list;
mod merge;
mod panic;
mod plan;
mod progress;
mod prune;
mod replay;
mod report;
mod repro;
mod run;
mod runs;
mod schema;
mod selection;
mod selftest;
mod shrink;
mod sources;
mod style;
mod terms;
mod validate;

use std::fmt::Display;
use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::{ArgAction, Args, ColorChoice, CommandFactory, Parser, Subcommand, ValueEnum};
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::text;
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::seed::Seed;

use crate::config::units::{Percent, Time};
use crate::suite::settings::Assignment;

/// Tests replicated stores: injects faults into a cluster and checks the recorded history.
#[derive(Debug, Parser)]
#[command(
    version = crate::VERSION,
    long_about = "Splitbrain tests replicated stores. It starts a cluster of real processes, sends \
                  requests, injects faults such as kills, pauses and partitions, records every \
                  operation, and checks the recorded history. It prints a verdict as plain text; \
                  the exit code can stop a release.",
    after_help = EXAMPLES,
    after_long_help = LONG_AFTER,
    arg_required_else_help = true
)]
pub struct Cli {
    /// Print the whole report of `run`, and log on stderr which processes are started and ended; -vv
    /// also logs every request and its answer
    #[arg(short, long, global = true, action = ArgAction::Count, help_heading = "Output")]
    verbose: u8,
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  splitbrain run                           test the built-in store with the built-in suite
  splitbrain list suites                   print the suites for other stores, to run by name
  splitbrain report runs/latest            print the last report again";

const LONG_AFTER: &str = "\
Examples:
  splitbrain run                           test the built-in store with the built-in suite
  splitbrain run my-suite.yaml --seed 7    run a suite; the same seed gives the same plan
  splitbrain plan my-suite.yaml            show the planned faults without running them
  splitbrain check runs/latest             check the recorded histories again
  splitbrain check history.edn --timing    check the history of another tool
  splitbrain report runs/latest --charset ascii

Exit codes:
    0  every run ended as expected and every gate held
    1  a violation was proven, a gate failed, or a canary was not caught
    2  wrong arguments or an invalid suite; nothing was run
    3  undecided: no violation was found, but there is too little evidence to pass
    4  a run could not take place: the store did not start, or the machine lacks something
   70  a bug in Splitbrain
  130  interrupted and cleaned up; no violation was found (143: terminated)";

#[derive(Debug, Subcommand)]
enum Command {
    /// Run suites; without a file, test the built-in store with the built-in suite
    Run(RunArgs),
    /// Describe your own store: start it once, see what works, and write a first suite
    Init(InitArgs),
    /// Try a driver, a program that carries out operations on a store (docs/drivers.md)
    #[command(subcommand)]
    Driver(DriverCommand),
    /// Check a recorded history again, from Splitbrain or from another tool
    Check(CheckArgs),
    /// Print the report of an earlier run again
    Report(ReportArgs),
    /// Compare a run with earlier ones; fail if a result or a measurement got worse
    #[command(override_usage = "splitbrain gate [OPTIONS] <RUN> --baseline <RUN>...")]
    Gate(GateArgs),
    /// Join the parts of a suite that several machines ran into one report with one verdict
    Merge(MergeArgs),
    /// List the runs of before: what came of them, and the space that they take
    Runs(RunsArgs),
    /// Remove old runs; those that failed are kept longest
    Prune(PruneArgs),
    /// Repeat a recorded run once, with the same plan, and compare the two
    Replay(ReplayArgs),
    /// Repeat a recorded run many times and report how often it fails
    Repro(ReproArgs),
    /// Find the smallest plan that still fails like a recorded run
    Shrink(ShrinkArgs),
    /// Try random fault plans until the store breaks a promise, then shrink that plan
    Explore(ExploreArgs),
    /// Start the cluster of a suite and keep it running, to send requests by hand
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Run stores that are weakened on purpose and report how often each one is caught
    Selftest(SelftestArgs),
    /// Print the schedule of a suite without running it
    Plan(PlanArgs),
    /// Check suite files without running them; print every error with its line
    Validate(ValidateArgs),
    /// Print the JSON Schema of a suite, with which an editor completes and checks it
    ///
    /// Write it to a file and name that in the first line of a suite:
    /// `# yaml-language-server: $schema=suite.schema.json`
    Schema,
    /// List faults, workloads, targets, profiles, switches, seeded bugs, anomalies, levels of
    /// consistency, gates, exit codes
    List(ListArgs),
    /// Explain a name from `splitbrain list` or from a report, such as an anomaly or a gate
    #[command(override_usage = "splitbrain explain <NAME>")]
    Explain(ExplainArgs),
    /// Run one node of the built-in store; see `splitbrain node --help`
    #[command(disable_help_flag = true)]
    Node {
        /// Arguments of the node
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Run a program whose disk can be made to fail; see `splitbrain disk --help`
    #[command(disable_help_flag = true, hide = true)]
    Disk {
        /// Arguments of the command
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
}

/// Reads a number of a range. clap's own reader tells what is no number in the words of Rust.
fn number<T>(range: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, String> + Clone
where
    T: FromStr + PartialOrd + Display + Clone,
{
    move |text| {
        let number = text.parse().ok().filter(|number| range.contains(number));
        let (least, most) = (range.start(), range.end());
        number.ok_or_else(|| format!("expected a whole number from {least} to {most}"))
    }
}

/// How text is drawn.
#[derive(Clone, Copy, Debug, Args)]
struct Drawing {
    /// Characters of the report; `auto` uses Unicode unless the locale or the terminal has only
    /// ASCII
    #[arg(long, value_enum, default_value_t = Characters::Auto, help_heading = "Output")]
    charset: Characters,
    /// Color the results; `auto` does so only on a terminal
    #[arg(long, value_enum, default_value_t = ColorChoice::Auto, help_heading = "Output")]
    color: ColorChoice,
}

/// Where a command that runs clusters leaves what it saw, and what it says meanwhile.
#[derive(Clone, Debug, Args)]
struct Output {
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    /// Do not print progress on stderr
    #[arg(short, long, help_heading = "Output")]
    quiet: bool,
    #[command(flatten)]
    drawing: Drawing,
}

/// How runs are shared between machines.
#[derive(Clone, Copy, Debug, Args)]
struct Sharing {
    /// Carry out only one part of the runs, to share them between machines: 2/5 is the second of five
    /// parts. `splitbrain merge` joins them. All parts need the same seed
    #[arg(long, value_name = "I/N", help_heading = "Selection")]
    part: Option<selection::Part>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Characters {
    Auto,
    Unicode,
    Ascii,
}

#[derive(Debug, Args)]
struct RunArgs {
    /// Suite files, or names that `splitbrain list suites` prints; without one, the built-in release
    /// gate
    suite: Vec<PathBuf>,
    /// Run only the runs whose name matches; `*` stands for any text. A canary brings its control
    /// and its fault-free run
    #[arg(long, value_name = "GLOB", help_heading = "Selection")]
    only: Option<String>,
    #[command(flatten)]
    sharing: Sharing,
    /// Run every run N times, each time with a new plan
    #[arg(long, value_name = "N", default_value_t = 1, help_heading = "Selection",
          value_parser = number::<u32>(1..=200))]
    repeat: u32,
    /// Test your own settings of the store, such as wait=1; `splitbrain list targets` prints the
    /// names. Canaries then become ordinary runs with these settings, and every run must pass
    #[arg(long, value_name = "NAME=VALUE", help_heading = "Run")]
    set: Vec<Assignment>,
    /// Seed of the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED", help_heading = "Run")]
    seed: Option<Seed>,
    #[command(flatten, next_help_heading = "Run")]
    output: Output,
    /// Keep the nodes' data of every run; by default only the data of runs that did not pass is
    /// kept
    #[arg(long, help_heading = "Run")]
    keep_data: bool,
    /// Stop a run as soon as a violation is proven, and keep the nodes' data of that moment. Its
    /// gates are not measured. A run with its own `stop` keeps to that
    #[arg(long, help_heading = "Run")]
    stop_on_violation: bool,
}

#[derive(Debug, Args)]
struct InitArgs {
    /// File to write
    #[arg(value_name = "FILE", default_value = "suite.yaml")]
    file: PathBuf,
    /// Command that starts a node, such as './kv --id {node} --http {client} --raft {peer} --peers
    /// {others.node}={others.dial}', or '[--peer {others.node}={others.dial}]...' for an option that
    /// is repeated; without it you are asked
    #[arg(long, value_name = "COMMAND")]
    run: Option<String>,
    /// Request that reads a key, such as 'GET /keys/{key}'
    #[arg(long, value_name = "REQUEST")]
    read: Option<String>,
    /// Request that writes a key, such as 'PUT /keys/{key} {"value":"{value}"}'
    #[arg(long, value_name = "REQUEST")]
    write: Option<String>,
    /// Request that a node answers about itself, such as 'GET /status'
    #[arg(long, value_name = "REQUEST")]
    status: Option<String>,
    /// Number of nodes
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = number::<u16>(1..=9))]
    nodes: u16,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Subcommand)]
enum DriverCommand {
    /// Start a driver and check its answers
    Test(DriverTestArgs),
}

#[derive(Debug, Args)]
struct DriverTestArgs {
    /// Address of a running node; by default there is none, and no operation may succeed
    #[arg(long, value_name = "ADDRESS")]
    node: Option<std::net::SocketAddr>,
    /// Command that starts the driver
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Start the cluster, print the address of every node and inject the run's faults, until Ctrl-C
    Up(ClusterUpArgs),
}

#[derive(Debug, Args)]
struct ClusterUpArgs {
    /// Suite file; by default the built-in release gate
    suite: Option<PathBuf>,
    /// Name of the run; by default the first run of the suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Seed of the plan
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    #[command(flatten)]
    drawing: Drawing,
}

#[derive(Debug, Args)]
struct ReplayArgs {
    /// Directory of a run, such as runs/latest/leader-killed, or of a suite together with --only
    run: PathBuf,
    /// Name of the run, if RUN is the directory of a suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Hit the same nodes at the same times as the recorded run did. By default faults follow the
    /// plan, so that `leader` is the node that leads this time
    #[arg(long)]
    by_name: bool,
    #[command(flatten)]
    output: Output,
    /// Keep the nodes' data even if the run passes
    #[arg(long)]
    keep_data: bool,
}

#[derive(Debug, Args)]
struct ReproArgs {
    /// Directory of a run, such as runs/latest/leader-killed, or of a suite together with --only
    run: PathBuf,
    /// Name of the run, if RUN is the directory of a suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Number of runs
    #[arg(short = 'n', long, value_name = "N", default_value_t = 10,
          value_parser = number::<u32>(1..=1000))]
    runs: u32,
    /// Number of clusters that run at the same time; too many for the processors slow each other
    /// down
    #[arg(short, long, value_name = "K", default_value_t = 1,
          value_parser = number::<u16>(1..=8))]
    jobs: u16,
    /// Give each run a new seed: the same faults, but other operations at other times
    #[arg(long)]
    fresh: bool,
    #[command(flatten)]
    output: Output,
    /// Keep the nodes' data of runs that pass, too
    #[arg(long)]
    keep_data: bool,
}

#[derive(Debug, Args)]
struct ShrinkArgs {
    /// Directory of a failed run, such as runs/latest/leader-killed, or of a suite together with
    /// --only
    run: PathBuf,
    /// Name of the run, if RUN is the directory of a suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Time limit of the search; the smallest failing plan found by then is the result
    #[arg(long, value_name = "TIME", default_value = "10m")]
    budget: Time,
    /// Number of clusters that run at the same time; too many for the processors slow each other
    /// down
    #[arg(short, long, value_name = "K", default_value_t = 1,
          value_parser = number::<u16>(1..=8))]
    jobs: u16,
    /// Continue an earlier search of the same run; DIR is the directory of that search
    #[arg(long, value_name = "DIR")]
    resume: Option<PathBuf>,
    /// The exit code of `explore`, if that found the plan
    #[arg(skip)]
    found: Option<ExitCode>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
struct ExploreArgs {
    /// Suite file that says which target, workload and load to use; by default the built-in release
    /// gate
    suite: Option<PathBuf>,
    /// Name of the run; by default the first run of the suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Maximum number of plans to try
    #[arg(short = 'n', long, value_name = "N", default_value_t = 100,
          value_parser = number::<u32>(1..=9999))]
    runs: u32,
    /// Time limit of the search
    #[arg(long, value_name = "TIME", default_value = "20m")]
    budget: Time,
    /// Length of each run, in which clients send requests and faults are injected
    #[arg(long, value_name = "TIME", default_value = "8s", value_parser = explore::duration)]
    duration: Time,
    /// Number of clusters that run at the same time; too many for the processors slow each other
    /// down
    #[arg(short, long, value_name = "K", default_value_t = 1,
          value_parser = number::<u16>(1..=8))]
    jobs: u16,
    /// Do not shrink the plan that broke a promise
    #[arg(long)]
    no_shrink: bool,
    /// Time limit for shrinking that plan
    #[arg(long, value_name = "TIME", default_value = "10m")]
    shrink_budget: Time,
    /// Seed of the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Continue an earlier search of the same run; DIR is the directory of that search
    #[arg(long, value_name = "DIR")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
struct SelftestArgs {
    /// Print the weakened stores and what each must show, and run nothing
    #[arg(long)]
    list: bool,
    /// Run only the canaries whose name matches; `*` stands for any text
    #[arg(long, value_name = "GLOB")]
    only: Option<String>,
    /// Number of runs of each canary
    #[arg(short = 'n', long, value_name = "N", default_value_t = 3,
          value_parser = number::<u32>(1..=1000))]
    runs: u32,
    /// Minimum share of its runs in which each canary must be caught
    #[arg(long, value_name = "SHARE", default_value = "90%")]
    at_least: Percent,
    /// Number of clusters that run at the same time; too many for the processors slow each other
    /// down
    #[arg(short, long, value_name = "K", default_value_t = 1,
          value_parser = number::<u16>(1..=8))]
    jobs: u16,
    /// Seed of the plans, such as 42 or 0x5eed
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
struct CheckArgs {
    /// A history file, or the directory of a run, of a suite or of a Jepsen test; if several are given,
    /// each gets one line
    #[arg(value_name = "HISTORY|RUN", required = true)]
    paths: Vec<PathBuf>,
    /// Format of the history; `auto` recognizes it by its first lines
    #[arg(long, default_value = "auto", value_parser = check::formats(), help_heading = "History")]
    format: String,
    /// Kind of object that the history is about; `auto` recognizes it by the operations
    #[arg(long, default_value = "auto", value_parser = check::models(), help_heading = "History")]
    model: String,
    /// Initial value, such as 0, nil, x=0,y=1 or held, or the total of a bank; by default that of the
    /// tool that wrote the history
    #[arg(long, value_name = "VALUE", help_heading = "History")]
    initial: Option<String>,
    /// Check this level of consistency instead of the strongest, such as snapshot-isolation;
    /// `splitbrain list levels` prints all of them
    #[arg(long, value_name = "LEVEL", help_heading = "History")]
    consistency: Option<Level>,
    /// Time limit for each history that has to be searched; what is known by then is the result
    #[arg(long, value_name = "TIME", default_value = "1m")]
    budget: Time,
    #[command(flatten)]
    meanings: check::Meanings,
    /// If the history passes, write the proof to FILE: an order of the operations that explains
    /// every answer
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    witness: Option<PathBuf>,
    /// Write the history to FILE for another tool; FORMAT must be jepsen-edn
    #[arg(long, value_names = ["FORMAT", "FILE"], num_args = 2, help_heading = "Output")]
    export: Option<Vec<String>>,
    /// Print on stderr how long reading and checking took
    #[arg(long, help_heading = "Output")]
    timing: bool,
    #[command(flatten)]
    drawing: Drawing,
}

#[derive(Debug, Args)]
struct ReportArgs {
    /// Directory of a suite, such as runs/latest, or of one of its runs
    run: PathBuf,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    drawing: Drawing,
}

#[derive(Debug, Args)]
struct GateArgs {
    /// Directory of a suite, such as runs/latest
    run: PathBuf,
    /// Directories of earlier runs of the same suite: several, or one made with `run --repeat 5`, so
    /// that it is known how much runs differ by chance
    #[arg(long, value_name = "RUN", required = true, num_args = 1..=100)]
    baseline: Vec<PathBuf>,
    /// Smallest increase of a time, or of the share of unserved operations, that counts, in percent
    #[arg(long, value_name = "PERCENT", default_value_t = 20,
          value_parser = number::<u32>(0..=10_000))]
    least: u32,
    #[command(flatten)]
    drawing: Drawing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example, with each part on a machine of its own:
  splitbrain run suite.yaml --part 1/2 --seed 7 --out part-1
  splitbrain run suite.yaml --part 2/2 --seed 7 --out part-2
  splitbrain merge part-1/latest part-2/latest

If a part is missing, the exit code is 3 (undecided), or 1 if another part failed.")]
struct MergeArgs {
    /// Directories of all parts that `run` left with --part. They are
    /// copied, not changed
    #[arg(value_name = "DIR", required = true)]
    parts: Vec<PathBuf>,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    #[command(flatten)]
    drawing: Drawing,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  splitbrain runs
  splitbrain report runs/20261121-095148-release")]
struct RunsArgs {
    /// Directory with the results of earlier commands
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,

    /// Print what each store has kept and lost over all these runs, as a Markdown table
    #[arg(long)]
    verdicts: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  splitbrain prune --dry-run           say what would be removed
  splitbrain prune --keep-last 5 --keep-days 0

What still runs is never removed, nor what `latest` points to, nor what Splitbrain did not make.")]
struct PruneArgs {
    /// Directory with the results of earlier commands
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    /// Keep the last N results, whatever came of them
    #[arg(long, value_name = "N", default_value_t = 20)]
    keep_last: usize,
    /// Keep all results of the last DAYS days
    #[arg(long, value_name = "DAYS", default_value_t = 1)]
    keep_days: u16,
    /// Keep results that are not a pass for DAYS days
    #[arg(long, value_name = "DAYS", default_value_t = 30)]
    keep_failed_days: u16,
    /// Say what would be removed, and remove nothing
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Plain text for people
    Text,
    /// JSON for programs, with a schema version
    Json,
    /// JUnit XML for CI systems
    Junit,
    /// One Markdown table with the expected and the found result of every run
    Markdown,
    /// A picture of one run
    Svg,
    /// Annotations for a GitHub workflow
    Github,
}

#[derive(Debug, Args)]
struct PlanArgs {
    /// Suite file; by default the built-in release gate
    suite: Option<PathBuf>,
    /// Seed of the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Show only the runs whose name matches; `*` stands for any text
    #[arg(long, value_name = "GLOB")]
    only: Option<String>,
}

#[derive(Debug, Args)]
struct ValidateArgs {
    /// Suite files, or `-` for stdin; without one, the built-in release gate
    suite: Vec<PathBuf>,
}

#[derive(Debug, Args)]
struct ListArgs {
    /// What to list; by default everything
    what: Option<Listed>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Listed {
    Suites,
    Faults,
    Workloads,
    Targets,
    Profiles,
    Switches,
    Bugs,
    Anomalies,
    Levels,
    Gates,
    ExitCodes,
}

#[derive(Debug, Args)]
struct ExplainArgs {
    /// A name from `splitbrain list`, or a word from a report; it can have spaces, as in `brute
    /// force`
    #[arg(required = true)]
    name: Vec<String>,
}

/// What a command ends with when it cannot do its work: the text for stderr and the code.
pub struct Failure {
    code: ExitCode,
    text: String,
}

impl Failure {
    fn new(code: ExitCode, text: impl Into<String>) -> Failure {
        Failure { code, text: text.into() }
    }

    /// What was asked for cannot be done, and nothing was.
    fn usage(problem: impl Display) -> Failure {
        Failure::new(ExitCode::Usage, format!("error: {problem}"))
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::new(ExitCode::Environment, format!("error: {error:#}"))
    }
}

impl From<crate::store::SetupError> for Failure {
    fn from(unusable: crate::store::SetupError) -> Failure {
        Failure::new(ExitCode::Environment, format!("error: {unusable}"))
    }
}

type Ended = Result<ExitCode, Failure>;

/// The command line, for completions and man pages.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Parses the command line and carries it out.
pub fn main() -> std::process::ExitCode {
    panic::install_hook();
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            // Help and version are answers, not errors; clap knows which stream is whose.
            let code = if error.use_stderr() { ExitCode::Usage } else { ExitCode::Pass };
            error.print().ok();
            return std::process::ExitCode::from(code as u8);
        }
    };
    let level = match cli.verbose {
        // Rare and worth a line, such as a stranger at a proxy; the report has the rest.
        0 => tracing::Level::WARN,
        1 => tracing::Level::INFO,
        _ => tracing::Level::DEBUG,
    };
    tracing_subscriber::fmt()
        .with_max_level(level)
        .with_writer(io::stderr)
        .with_target(false)
        // Nobody can be told that stderr is closed, and the run goes on without a log.
        .log_internal_errors(false)
        .init();
    let ended = std::panic::catch_unwind(|| text::of_width(style::columns(), || carry_out(cli)));
    let code = match ended {
        Ok(Ok(code)) => code,
        Ok(Err(failure)) => {
            say(&failure.text);
            failure.code
        }
        Err(_) => ExitCode::HarnessBug,
    };
    let code = match code {
        // A bug masks neither a proven violation nor what the environment did.
        ExitCode::Pass | ExitCode::Undecided if panic::happened() => ExitCode::HarnessBug,
        ExitCode::Pass | ExitCode::Undecided if UNPRINTED.load(Ordering::Relaxed) => {
            ExitCode::Environment
        }
        code => code,
    };
    std::process::ExitCode::from(code as u8)
}

fn carry_out(Cli { verbose, command }: Cli) -> Ended {
    match command {
        Command::Run(args) => run::main(args, verbose > 0),
        Command::Init(args) => init::main(args),
        Command::Driver(command) => driver::main(command),
        Command::Check(args) => check::main(&args),
        Command::Report(args) => report::main(&args),
        Command::Gate(args) => gate::main(&args),
        Command::Merge(args) => merge::main(&args),
        Command::Runs(args) => runs::main(&args),
        Command::Prune(args) => prune::main(&args),
        Command::Replay(args) => replay::main(&args),
        Command::Repro(args) => repro::main(&args),
        Command::Shrink(args) => shrink::main(&args),
        Command::Explore(args) => explore::main(&args),
        Command::Cluster(command) => cluster::main(command),
        Command::Selftest(args) => selftest::main(&args),
        Command::Plan(args) => plan::main(&args),
        Command::Validate(args) => validate::main(&args),
        Command::Schema => schema::main(),
        Command::List(args) => list::main(&args),
        Command::Explain(args) => explain::main(&args),
        Command::Node { .. } | Command::Disk { .. } => {
            unreachable!("main.rs hands `node` and `disk` to the node")
        }
    }
}

/// Whether something could not be printed for another reason than that nobody reads any more.
static UNPRINTED: AtomicBool = AtomicBool::new(false);

/// Prints on stdout. A reader that has gone away, as `head` does and a closed terminal, takes
/// nothing from the command: its code is the same. A full disk behind stdout is trouble.
fn print(text: &str) {
    const EIO: i32 = nix::errno::Errno::EIO as i32;
    let mut out = io::stdout().lock();
    let Err(error) = out.write_all(text.as_bytes()).and_then(|()| out.flush()) else { return };
    let gone = error.kind() == io::ErrorKind::BrokenPipe || error.raw_os_error() == Some(EIO);
    if !gone && !UNPRINTED.swap(true, Ordering::Relaxed) {
        say(&format!("error: cannot print: {error}"));
    }
}

/// Prints a line on stderr; a closed terminal takes nothing from the run.
fn say(text: &str) {
    // In a terminal the line may have a bar, and the `^C` of whoever wants to stop.
    let clear = if progress::can_have_bar() { "\r\x1b[2K" } else { "" };
    writeln!(io::stderr().lock(), "{clear}{text}").ok();
}
