//! `splitbrain run STORE --url URL`: tests a database that the user already runs.
//!
//! We don't start or kill any nodes here. For example, the user passes a PostgreSQL URL and an
//! `--inject` command that triggers a failover. We build a suite from these options, run the
//! command under load, and check that no acknowledged write was lost.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use percent_encoding::percent_decode_str;
use splitbrain_campaign::suite::SuiteRun;
use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_history::seed::Seed;
use splitbrain_judge::measure::database::summarize;
use splitbrain_record::{DatabaseRecord, Diagnostic, Event, ExitCode, SuiteRecord, TargetRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::secret;
use splitbrain_results::url_password;
use splitbrain_runner::batch::{Progress, Targets};
use splitbrain_runner::suite::database::{self, Failover, Test};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::host::kubernetes;
use splitbrain_workloads::WORKLOADS;

use super::failure::{CommandResult, Failure};
use super::output::{Output, command_line};
use super::pool::with_pool;
use super::screen::eprint;
use super::{results, sources};

/// Options whose values may contain a password, so we never save them.
const SECRET_OPTIONS: [&str; 3] = ["--url", "--inject", "--heal"];

#[derive(clap::Args)]
#[group(id = "database")]
#[command(next_help_heading = "A database that you already run")]
pub(super) struct Args {
    #[arg(long = "url", value_name = "URL", help = url_help(),
          conflicts_with_all = ["only", "part", "repeat", "set", "stop_on_violation"])]
    pub(super) urls: Vec<String>,
    /// Run this workload instead of list appends, and print the ordinary report
    #[arg(long, value_name = "NAME", requires = "urls", hide_possible_values = true,
          value_parser = WORKLOADS.map(|(name, _)| name))]
    workload: Option<String>,
    /// Also run the commands in this directory, which get the URLs as SPLITBRAIN_URL_1 and so on
    #[arg(long, value_name = "DIR", requires = "urls")]
    commands: Option<String>,

    /// Shell command that causes a failover; it runs once, under load
    #[arg(long, value_name = "COMMAND", requires = "urls")]
    inject: Option<String>,
    /// Shell command that undoes --inject
    #[arg(long, value_name = "COMMAND", requires = "inject")]
    heal: Option<String>,
    /// How long to continue after --inject returns, before running --heal; by default until the
    /// database recovers, for at most 30s
    #[arg(long, value_name = "TIME", requires = "inject",
          value_parser = database::parse_observe)]
    observe: Option<Time>,
}

fn url_help() -> String {
    format!(
        "Connection string of the database; repeat it for each replica that can become the primary. \
         If its scheme does not name the store, SUITE must be one of {}. The password can be in the environment variable SPLITBRAIN_PASSWORD",
        database::stores().join(", ")
    )
}

/// Builds a suite for the database that the user already runs at `--url`, runs it, and prints the report.
pub(super) fn main(
    args: &Args,
    stores: &[PathBuf],
    seed: Option<Seed>,
    output: &Output,
    verbose: bool,
) -> CommandResult {
    let test = define_test(args, stores)?;
    let suite = database::suite(&test, &splitbrain_targets::kinds()?).map_err(Failure::usage)?;
    let seed = seed.unwrap_or_else(sources::random_seed);
    let plan = sources::plan_one(&suite, seed, None)?;

    with_pool(1, &|pool| {
        let targets = Targets::open(std::slice::from_ref(&plan), 1)?;
        let mut batch = output.batch(pool, targets, suite.suite.clone(), seed, None)?;
        // The command line is saved with the results, so it must not contain a password.
        batch.origin.command = command_line(arguments_without_secrets())?;
        batch.directory.link_as_latest().context("cannot link `latest` to the new results")?;

        eprint(&format!(
            "{} uses only tables or keys named {}*, and removes them",
            if test.commands.is_some() { "apart from your commands, the test" } else { "the test" },
            test.name
        ));
        let progress = Connections(output.progress_without_results());
        let (mut summary, batch) =
            SuiteRun::complete(batch, std::slice::from_ref(&plan), Arc::new(progress))?;
        // The operator's summary needs list appends, which show every lost write.
        if test.workload.is_none() {
            summary.database = measure(&batch.directory, &summary, &args.urls);
        }
        batch.write(&summary)?;
        output.publish_suite(&batch.directory, &summary, verbose)?;
        Ok(ExitCode::from_result(summary.result))
    })
}

/// Prints what each URL connected to, even with `--quiet`, and forwards all other progress.
struct Connections(Arc<dyn Progress>);

impl Progress for Connections {
    fn batch_begins(&self, runs: &[PlannedRun]) {
        self.0.batch_begins(runs);
    }

    fn run_begins(&self, number: usize, of: usize, run: &PlannedRun, target: &TargetRecord) {
        self.0.run_begins(number, of, run, target);
    }

    fn event(&self, at: Micros, event: Option<&Event>, operations_ok: u64) {
        if let Some(Event::Connected { node, identity }) = event {
            eprint(&format!("URL {} leads to {identity}", node.0));
        }
        self.0.event(at, event, operations_ok);
    }
}

/// Measures the built-in workload. Returns `None` if the test didn't finish.
fn measure(
    directory: &SuiteDirectory,
    summary: &SuiteRecord,
    urls: &[String],
) -> Option<DatabaseRecord> {
    let has_ended = [ExitCode::Pass, ExitCode::Fail, ExitCode::Undecided]
        .iter()
        .any(|code| *code as u8 == summary.exit_code);
    let run = summary.runs.first()?.workloads().find(|run| has_ended && run.commands.is_empty())?;
    let detail = results::detail(directory, run)?;
    let hosts = urls.iter().map(|url| secret::masked(&host_in(url))).collect();
    Some(summarize(run, &detail.history, &detail.events, hosts))
}

/// Returns the host and port in a URL or in `key=value` pairs, without the login and the parameters.
fn host_in(url: &str) -> String {
    let Some((_, rest)) = url.split_once("://") else {
        let value = |key| url.split_whitespace().find_map(|pair| pair.strip_prefix(key));
        return ["host=", "port="].into_iter().filter_map(value).collect::<Vec<_>>().join(":");
    };

    // A password may contain any of the separators, whether it is in the login or in a parameter.
    let end = rest.to_ascii_lowercase().find("password=").unwrap_or(rest.len());
    let address = rest[..end].rsplit('@').next().unwrap_or_default();
    address.split(['/', '?']).next().unwrap_or_default().to_string()
}

/// Builds the test from the options. The plan refers to each secret by a variable name, which
/// `replay` later looks up in the environment.
fn define_test(args: &Args, stores: &[PathBuf]) -> Result<Test, Failure> {
    let store = match stores {
        [] => database::store_of(&args.urls[0]).map(String::from),
        [store] => Some(store.display().to_string()),
        _ => None,
    };
    let store = store.ok_or_else(|| {
        let help = format!(
            "use `splitbrain run STORE --url URL`, with one of {}",
            database::stores().join(", ")
        );
        Failure::usage(Diagnostic::new("cannot tell which kind of database --url names", help))
    })?;

    if args.inject.is_some()
        && args.urls.iter().any(|url| kubernetes::is_port_forward(&host_in(url)))
    {
        return Err(Failure::usage(Diagnostic::new(
            "--url names a `kubectl port-forward`, which ends with its pod and would look like an outage",
            "use a target with `kubernetes`; `splitbrain init --example kubernetes` writes one",
        )));
    }

    mask_passwords(&args.urls);
    let define_url =
        |(number, url): (u32, &String)| secret::define(&format!("SPLITBRAIN_URL_{number}"), url);
    let failover = args.inject.as_ref().map(|inject| Failover {
        inject: secret::define("SPLITBRAIN_INJECT", inject),
        heal: args.heal.as_ref().map(|heal| secret::define("SPLITBRAIN_HEAL", heal)),
        observe: args.observe,
    });

    Ok(Test {
        store,
        name: format!("splitbrain_{:08x}", sources::random_seed().0 as u32),
        urls: (1..).zip(&args.urls).map(define_url).collect(),
        failover,
        workload: args.workload.clone(),
        commands: args.commands.clone(),
    })
}

/// Masks each password on its own as well as within its URL, because a failing command may print
/// just the password.
fn mask_passwords(urls: &[String]) {
    for password in urls.iter().filter_map(|url| url_password::in_connection_string(url)) {
        secret::remember("SPLITBRAIN_PASSWORD", password);
        secret::remember("SPLITBRAIN_PASSWORD", &percent_decode_str(password).decode_utf8_lossy());
    }
}

/// Returns our command-line arguments, with the values for [`SECRET_OPTIONS`] replaced by `...`.
fn arguments_without_secrets() -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    for argument in std::env::args().skip(1) {
        let follows_secret_option =
            words.last().is_some_and(|last| SECRET_OPTIONS.contains(&last.as_str()));
        if follows_secret_option {
            words.push("...".to_string());
        } else if let Some((option, _)) = argument.split_once('=')
            && SECRET_OPTIONS.contains(&option)
        {
            words.push(format!("{option}=..."));
        } else {
            words.push(argument);
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_never_includes_the_password() {
        for url in [
            "db://app:a@b/c?d@host:1/shop",
            "db://host:1?sslPassword=a@b",
            "password=a port=1 host=host",
        ] {
            assert_eq!(host_in(url), "host:1");
        }
    }
}
