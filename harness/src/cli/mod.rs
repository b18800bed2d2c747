//! The command-line interface, which parses arguments and prints results.
//!
//! Each command has a module with an `Args` struct and a `main` function that returns an
//! [`ExitCode`]. For example, for `splitbrain plan suite.yaml`, clap fills in `plan::Args` and we
//! call `plan::main`. If the suite is invalid, that function returns a `Failure`, so we print its
//! message and exit with its code.
//!
//! This file only parses and dispatches, and no module imports from it. The commands share
//! `arguments`, `failure`, `pool`, `results`, `output` and `screen`, among others.
//!
//! No other layer prints. Reports go to stdout, while progress and errors go to stderr.

mod archive;
mod arguments;
mod check;
mod cluster;
mod conform;
mod database;
mod driver;
mod explain;
mod explore;
mod failure;
mod final_code;
mod init;
mod install;
mod list;
mod logs;
mod merge;
mod output;
mod panic;
mod plan;
mod pool;
mod program;
mod progress;
mod prune;
mod replay;
mod report;
mod results;
mod run;
mod screen;
mod shrink;
mod sources;
mod style;
mod subject;
mod topics;
mod validate;

use std::sync::atomic::Ordering;

use clap::{ArgAction, CommandFactory, FromArgMatches, Parser, Subcommand};
use splitbrain_record::ExitCode;
use splitbrain_reports::text;
use splitbrain_runner::panics;

use self::failure::CommandResult;
use self::screen::{STDOUT_FAILED, eprint, print};

/// Tests replicated stores: injects faults into a cluster and checks the recorded history.
#[derive(Parser)]
#[command(
    name = "splitbrain",
    version = splitbrain_runner::VERSION,
    long_about = "Splitbrain tests replicated stores. It starts a cluster of real processes, sends \
                  requests, injects faults such as kills, pauses and partitions, records every \
                  operation, and checks the recorded history. It prints a verdict as plain text; \
                  the exit code can stop a release.",
    after_help = SHORT_EPILOG,
    after_long_help = LONG_EPILOG,
    arg_required_else_help = true
)]
struct Cli {
    /// Print the full report, with every check, and log process starts and exits on stderr; -vv also
    /// logs every request and response
    #[arg(short, long, global = true, action = ArgAction::Count, help_heading = "Output")]
    verbose: u8,
    #[command(subcommand)]
    command: Action,
}

const SHORT_EPILOG: &str = "\
Examples:
  splitbrain run                           test the built-in store with the built-in suite
  splitbrain list suites                   list the other stores, to install and run by name
  splitbrain report                        print the last report again";

const LONG_EPILOG: &str = "\
Examples:
  splitbrain run                           test the built-in store with the built-in suite
  splitbrain run my-suite.yaml --seed 7    run a suite; the same seed gives the same plan
  splitbrain plan my-suite.yaml            show the planned faults without running them
  splitbrain check runs/latest             judge the recorded runs again
  splitbrain check history.edn --timing    check a history from another tool
  splitbrain help replay                   show the options of a command

Exit codes:
    0  every test ended as expected and every gate passed
    1  a violation was proven, a gate failed, or a canary was not caught
    2  invalid arguments or suite; nothing was run
    3  undecided: no violation was found, but there is too little evidence to pass
    4  a test could not run because of a problem with the machine or the target
   70  a bug in Splitbrain
  130  interrupted; no violation was found (143: terminated)";

/// The sections in `--help`. Every visible command must be in exactly one section.
const GROUPS: [(&str, &[&str]); 6] = [
    ("Test a store", &["install", "run", "explore", "cluster", "check"]),
    ("Write a suite", &["init", "validate", "plan", "schema", "driver"]),
    ("Investigate a failure", &["report", "logs", "replay", "shrink"]),
    ("Manage results", &["merge", "archive", "prune"]),
    ("Look up a name", &["list", "explain"]),
    ("Built-in store", &["node"]),
];

#[derive(Subcommand)]
enum Action {
    /// Install stores and their drivers, without root
    Install(install::Args),
    /// Run suites, or test the built-in store if no suite is given
    Run(run::Args),
    /// Search for faults and workloads under which a store violates a guarantee
    Explore(explore::Args),
    /// Check a recorded history, from Splitbrain or from another tool
    Check(check::Args),
    /// Start your store once, inspect its responses, and write a first suite
    Init(init::Args),
    /// Check suite files for errors without running them
    Validate(validate::Args),
    /// Print a suite's fault schedule without running it
    Plan(plan::Args),
    /// Print the JSON Schema for suites, for completion in an editor
    ///
    /// Save it to a file, and name that file in a suite's first line:
    /// `# yaml-language-server: $schema=suite.schema.json`
    Schema,
    /// Test a driver, the client program for a store with a protocol of its own
    #[command(subcommand)]
    Driver(driver::DriverAction),
    /// Print an earlier run's report
    Report(report::Args),
    /// Merge a run's logs by time, with its faults and anomalies
    Logs(logs::Args),
    /// Repeat a recorded run, or with -n measure how often it fails
    ///
    /// This runs the commands in the run directory with your privileges. If someone else sent you
    /// the directory, read its plan.yaml first.
    Replay(replay::Args),
    /// Find the smallest plan that still fails like a recorded run
    Shrink(shrink::Args),
    /// Start a store and break it by hand, or print its nodes' commands
    #[command(subcommand)]
    Cluster(cluster::ClusterAction),
    /// Merge the results of `run --part` into one report
    Merge(merge::Args),
    /// Pack results into a tar file, leaving out files that hold a secret
    Archive(archive::Args),
    /// Remove old runs; failed ones are kept longest
    Prune(prune::Args),
    /// List suites, faults, workloads, targets, anomalies, gates and more
    List(list::Args),
    /// Explain a name from `splitbrain list` or from a report
    #[command(override_usage = "splitbrain explain <NAME>")]
    Explain(explain::Args),
    /// Run one node of the built-in store
    #[command(disable_help_flag = true)]
    Node(ForwardedArgs),
    /// Run a program on a disk that can be made to fail
    #[command(disable_help_flag = true, hide = true)]
    Disk(ForwardedArgs),
}

/// The arguments for a command that `main.rs` handles.
#[derive(clap::Args)]
struct ForwardedArgs {
    /// Arguments for the command; --help lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Returns the clap command definition.
pub fn command() -> clap::Command {
    // clap cannot group subcommands, so we put the grouped list into the help template ourselves.
    let command = Cli::command();
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_string();
    for (title, names) in GROUPS {
        template += &format!("\n{header}{title}:{header:#}\n");
        for name in names {
            let about = command.find_subcommand(name).and_then(clap::Command::get_about);
            let about = about.expect("a group names documented commands");
            template += &format!("  {literal}{name:8}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");

    command.help_template(template)
}

/// Parses the command line and runs the command.
pub fn main() -> std::process::ExitCode {
    panic::install_hook();
    splitbrain_results::private::restrict_umask();

    // Arguments end up in plans, reports and replay commands, which are all text.
    if let Some(argument) = std::env::args_os().find(|argument| argument.to_str().is_none()) {
        eprint(&format!("error: the argument `{}` is not valid UTF-8", argument.display()));
        return std::process::ExitCode::from(ExitCode::Usage as u8);
    }

    let parsed = command().try_get_matches().and_then(|matches| Cli::from_arg_matches(&matches));
    let cli = match parsed {
        Ok(cli) => cli,
        Err(error) if error.use_stderr() => {
            let text = error.render();
            let text =
                if style::stderr_color() { text.ansi().to_string() } else { text.to_string() };
            eprint(text.trim_end());
            return std::process::ExitCode::from(ExitCode::Usage as u8);
        }
        // clap also returns --help and --version as errors. They quote no argument.
        Err(help) => {
            help.print().ok();
            return std::process::ExitCode::from(ExitCode::Pass as u8);
        }
    };

    start_logging(cli.verbose);
    let code = account_for_own_errors(execute(cli));
    std::process::ExitCode::from(final_code::reconcile(code) as u8)
}

/// Sends the log to stderr. `verbosity` is the number of `-v` options.
fn start_logging(verbosity: u8) {
    let level = match verbosity {
        0 => tracing::Level::WARN,
        1 => tracing::Level::INFO,
        _ => tracing::Level::DEBUG,
    };
    tracing_subscriber::fmt()
        .with_max_level(level)
        .with_writer(|| screen::Log)
        .with_target(false)
        .init();
}

/// Runs the command with output fitted to the screen width, and prints its error if it fails.
fn execute(cli: Cli) -> ExitCode {
    match std::panic::catch_unwind(|| text::with_width(style::columns(), || dispatch(cli))) {
        Ok(Ok(code)) => code,
        Ok(Err(failure)) => {
            eprint(&failure.text);
            failure.code
        }
        // The panic hook already printed the message.
        Err(_) => ExitCode::HarnessBug,
    }
}

/// Turns a pass or an undecided result into an error if any thread panicked or printing failed.
fn account_for_own_errors(code: ExitCode) -> ExitCode {
    match code {
        // A panic must not mask a proven violation or an environment error.
        ExitCode::Pass | ExitCode::Undecided if panics::count() > 0 => ExitCode::HarnessBug,
        ExitCode::Pass | ExitCode::Undecided if STDOUT_FAILED.load(Ordering::Relaxed) => {
            ExitCode::Environment
        }
        code => code,
    }
}

fn dispatch(Cli { verbose, command }: Cli) -> CommandResult {
    match command {
        Action::Install(args) => install::main(&args),
        Action::Run(args) => run::main(&args, verbose > 0),
        Action::Explore(args) => explore::main(&args),
        Action::Check(args) => check::main(&args),
        Action::Init(args) => init::main(&args),
        Action::Validate(args) => validate::main(&args),
        Action::Plan(args) => plan::main(&args),
        Action::Schema => {
            let schema = splitbrain_runner::suite::schema::schema(&splitbrain_targets::kinds()?);
            print(&format!("{:#}\n", schema.0));
            Ok(ExitCode::Pass)
        }
        Action::Driver(driver::DriverAction::Test(args)) => driver::main(&args),
        Action::Driver(driver::DriverAction::Conform(args)) => conform::main(&args, verbose > 0),
        Action::Report(args) => report::main(&args, verbose > 0),
        Action::Logs(args) => logs::main(&args),
        Action::Replay(args) => replay::main(&args, &self::command()),
        Action::Shrink(args) => shrink::main(&args),
        Action::Cluster(cluster::ClusterAction::Up(args)) => cluster::up::main(&args, verbose > 0),
        Action::Cluster(cluster::ClusterAction::Show(args)) => cluster::show(&args),
        Action::Merge(args) => merge::main(&args),
        Action::Archive(args) => archive::main(&args),
        Action::Prune(args) => prune::main(&args),
        Action::List(args) => list::main(&args),
        Action::Explain(args) => explain::main(&args),
        Action::Node(_) | Action::Disk(_) => unreachable!("main.rs handles `node` and `disk`"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let command = command();
        let visible = command.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(clap::Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    /// We build without clap's debug assertions, but the zsh generator also panics if a flag
    /// conflicts with one that doesn't exist.
    #[test]
    fn flags_conflict_only_with_existing_flags() {
        let shell = clap_complete::Shell::Zsh;
        clap_complete::generate(shell, &mut command(), "splitbrain", &mut std::io::sink());
    }
}
