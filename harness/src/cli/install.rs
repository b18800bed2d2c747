//! `splitbrain install`: installs stores and their drivers, without root.

use std::path::{Path, PathBuf};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use splitbrain_config::similar;
use splitbrain_config::usage::UsageError;
use splitbrain_install::{Installer, Interrupted, Plan, Scope, Step};
use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_runner::pool::{Aborted, Pool};
use splitbrain_runner::suite::{self, Suite};
use splitbrain_targets::installed::Package;

use super::failure::{CommandResult, Failure};
use super::pool::with_notifying_pool;
use super::screen::{eprint, print};
use super::{sources, style};

#[derive(clap::Args)]
#[command(after_help = "\
Stores are unpacked into ~/.local/share/splitbrain, or into $XDG_DATA_HOME/splitbrain if that is set; for \
root, into /usr/local/share/splitbrain. No service is started. To remove a store, delete its directory there.")]
pub(super) struct Args {
    /// Names from `splitbrain list suites [STORE]`. NAME@VERSION installs another version beside the default;
    /// NAME@3.6 is the newest 3.6.x
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Print the steps without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Install only the driver, for a store that you already have, or for `run --url`
    #[arg(long)]
    driver_only: bool,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let scope = if args.driver_only { Scope::DriverOnly } else { Scope::Everything };
    let make_plan = || -> Result<Plan, Failure> {
        Ok(Plan::new(&load_suites(&args.names)?, scope, &splitbrain_targets::kinds()?)?)
    };
    let plan = make_plan()?;

    if plan.steps.is_empty() {
        print("nothing to install: no driver is missing\n");
        return Ok(ExitCode::Pass);
    }
    if args.dry_run {
        print(&describe(&plan));
    }
    if !plan.obstacles.is_empty() {
        let errors: Vec<String> =
            plan.obstacles.iter().map(|error| format!("error: {error}\n")).collect();
        return Err(Failure::new(
            ExitCode::Environment,
            errors.concat() + "Nothing was installed.",
        ));
    }
    if args.dry_run {
        return Ok(ExitCode::Pass);
    }

    // Suppress the pool's own message on a signal, since it talks about healing faults.
    let code = with_notifying_pool(1, |_| {}, &|pool| install(&plan.directory, &make_plan, pool))?;
    if code == ExitCode::Pass && !args.driver_only {
        print(&format!("next: splitbrain run {}\n", args.names[0]));
    }
    Ok(code)
}

/// Loads the shipped suites with these names. Each suite says which store and driver it needs.
fn load_suites(names: &[String]) -> Result<Vec<Suite>, Failure> {
    for name in names.iter().map(|given| Package::parse(given).name) {
        if suite::named(&name).is_none() {
            let known = suite::shipped().map(|(file, _)| file.trim_end_matches(".yaml"));
            let help = similar(&name, known, "`splitbrain list suites` prints the names");
            let message = format!("unknown store \"{name}\"");
            return Err(Failure::usage(Diagnostic::new(message, help.unwrap_or_default())));
        }
    }

    let paths: Vec<PathBuf> = names.iter().map(PathBuf::from).collect();
    Ok(sources::load(&paths)?.into_iter().map(|loaded| loaded.suite).collect())
}

/// Returns the output of `--dry-run`.
fn describe(plan: &Plan) -> String {
    let mut text = format!("would install into {}\n", plan.directory.display());
    for (number, step) in (1..).zip(&plan.steps) {
        text += &format!("{}\n", title(number, step, plan));
    }
    text
}

fn title(number: usize, step: &Step, plan: &Plan) -> String {
    format!("[{number}/{}] {step}", plan.steps.len())
}

/// Executes the steps in order, and stops at the first failure.
fn install(
    directory: &Path,
    make_plan: &dyn Fn() -> Result<Plan, Failure>,
    pool: &Pool,
) -> CommandResult {
    let spinner = spinner();
    let show_output = |line: &str| spinner.set_message(line.trim_start().to_string());
    let say = |line: String| spinner.suspend(|| print(&(line + "\n")));
    let on_wait = || say("waiting for another `splitbrain install` to finish".to_string());
    let mut installer = Installer::new(pool, directory, &on_wait, &show_output)?;

    // Plan again, because a concurrent installation may have done some of our steps while we waited
    // for it.
    let plan = &make_plan()?;

    say(format!("installing into {}", plan.directory.display()));
    if spinner.is_hidden() {
        say(format!("the current step logs to {}", installer.log().display()));
    }
    for (number, step) in (1..).zip(&plan.steps) {
        let title = title(number, step, plan);
        spinner.reset_elapsed();
        spinner.set_message("");
        say(title.clone());

        match installer.execute(step) {
            Ok(Some(store)) => say(format!("ok: {store} is installed and starts")),
            Ok(None) => {}
            Err(error) => {
                spinner.finish_and_clear();
                return Err(step_failure(step, &title, error));
            }
        }
    }

    spinner.finish_and_clear();
    Ok(ExitCode::Pass)
}

/// Returns a status line with the step's elapsed time and latest output. It is hidden unless stderr
/// is a terminal.
fn spinner() -> ProgressBar {
    if !style::is_interactive() {
        return ProgressBar::hidden();
    }

    let style =
        ProgressStyle::with_template("      {elapsed} {wide_msg}").expect("a valid template");
    let spinner = ProgressBar::new_spinner().with_style(style);
    spinner.enable_steady_tick(Duration::from_millis(200));
    spinner
}

/// Turns a step's error into a failure that names the step and says how to continue.
fn step_failure(step: &Step, title: &str, error: anyhow::Error) -> Failure {
    if error.is::<UsageError>() {
        return error.into();
    }

    if error.is::<Interrupted>() || error.is::<Aborted>() {
        let message = format!("interrupted in step {title}");
        eprint(&Diagnostic::new(message, "run the same command again to continue").to_string());
        // The pool replaces this failure with the signal's exit code.
        return Failure::new(ExitCode::Interrupted, "");
    }

    let message = format!("step {title} failed: {error:#}");
    let mut help =
        "fix the cause and run the same command again; finished downloads are kept".to_string();
    if matches!(step, Step::Check(_)) {
        help += ". If the store was installed earlier, delete its directory in stores/ first";
    }
    Failure::error(ExitCode::Environment, Diagnostic::new(message, help))
}
