//! `splitbrain run STORE --url URL`: tests a database that the user already runs.

use std::path::PathBuf;

use anyhow::Context as _;
use percent_encoding::percent_decode_str;
use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::{Diagnostic, SuiteRecord};
use splitbrain_reports::text;
use splitbrain_runner::run::batch::Targets;
use splitbrain_runner::run::evaluate::read_history;
use splitbrain_runner::suite::database::{self, Failover, Test};
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::results::directory::SuiteDirectory;
use splitbrain_testbed::results::secret;
use splitbrain_testbed::target;

use super::output::{Output, command_line};
use super::{CommandResult, Failure, eprint, print, sources, with_pool};

/// The options whose values can hold a password, and so are saved nowhere.
const SECRET_OPTIONS: [&str; 3] = ["--url", "--inject", "--heal"];

/// How the names of the variables end from which the drivers take a password.
const PASSWORD_SUFFIXES: [&str; 3] = ["PASSWORD", "_PWD", "CLI_AUTH"];

#[derive(clap::Args)]
#[group(id = "database")]
#[command(next_help_heading = "A database that you already run")]
pub(super) struct Args {
    #[arg(long = "url", value_name = "URL", help = url_help(),
          conflicts_with_all = ["only", "part", "repeat", "set", "hosts", "stop_on_violation"])]
    pub(super) urls: Vec<String>,
    /// Also run the commands in this directory, which get the URLs as SPLITBRAIN_URL_1 and so on
    #[arg(long, value_name = "DIR", requires = "urls")]
    commands: Option<String>,

    /// Shell command that causes a failover; it runs once, under load
    #[arg(long, value_name = "COMMAND", requires = "urls")]
    inject: Option<String>,
    /// Shell command that undoes --inject
    #[arg(long, value_name = "COMMAND", requires = "inject")]
    heal: Option<String>,
    /// How long the failover may take after --inject has returned. Then --heal runs
    #[arg(long, value_name = "TIME", default_value = "30s", requires = "inject",
          value_parser = database::parse_observe)]
    observe: Time,
}

fn url_help() -> String {
    format!(
        "Connection string of the database; repeat it for each replica that can become the primary. \
         SUITE is then one of {}. The password can be in the environment variable SPLITBRAIN_PASSWORD",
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
    let suite = database::suite(&test, &target::kinds()?).map_err(Failure::usage)?;
    let seed = seed.unwrap_or_else(sources::random_seed);
    let plan = sources::plan_one(&suite, seed, None)?;

    with_pool(1, &|pool| {
        let targets = Targets::open(std::slice::from_ref(&plan), 1)?;
        let mut batch = output.batch(pool, targets, suite.suite.clone(), seed, None)?;
        // The command line is saved with the results, so it must not contain a password.
        batch.origin.command = command_line(arguments_without_secrets())?;
        batch.directory.link_as_latest().context("cannot link `latest` to the new results")?;

        eprint(&format!(
            "{} uses only tables or keys whose names begin with {}, and removes them at its end",
            if test.commands.is_some() { "apart from your commands, the test" } else { "the test" },
            test.name
        ));
        let summary = batch.run(std::slice::from_ref(&plan), output.progress())?;
        output.publish_suite(&batch.directory, &summary, verbose)?;

        if !pool.signals.is_interrupted() {
            print_answers(&batch.directory, &summary);
        }
        Ok(ExitCode::from_result(summary.result))
    })
}

/// Prints what each run says about the database.
fn print_answers(directory: &SuiteDirectory, summary: &SuiteRecord) {
    for run in
        summary.runs.iter().flat_map(|run| run.workloads()).filter(|run| run.commands.is_empty())
    {
        // A run that could not begin has no history.
        if let Ok(history) = read_history(&directory.run(&run.directory).of_workload(run).history())
            && let Some(answer) = text::database_answer(run, &history)
        {
            print(&format!("\n{answer}"));
        }
    }
}

/// The plan refers to each secret by the name of a variable, which `replay` takes from the environment.
fn define_test(args: &Args, stores: &[PathBuf]) -> Result<Test, Failure> {
    let [store] = stores else {
        return Err(Failure::usage(Diagnostic::new(
            format!("--url: expected one kind of database before it, got {}", stores.len()),
            format!("give one of {}", database::stores().join(", ")),
        )));
    };

    mask_passwords(&args.urls);
    let define_url =
        |(number, url): (u32, &String)| secret::define(&format!("SPLITBRAIN_URL_{number}"), url);
    let failover = args.inject.as_ref().map(|inject| Failover {
        inject: secret::define("SPLITBRAIN_INJECT", inject),
        heal: args.heal.as_ref().map(|heal| secret::define("SPLITBRAIN_HEAL", heal)),
        observe: args.observe,
    });

    Ok(Test {
        store: store.display().to_string(),
        name: format!("splitbrain_{:08x}", sources::random_seed().0 as u32),
        urls: (1..).zip(&args.urls).map(define_url).collect(),
        failover,
        commands: args.commands.clone(),
    })
}

/// Masks the passwords by themselves too, because a failing command may print one.
fn mask_passwords(urls: &[String]) {
    for password in urls.iter().filter_map(|url| password_in(url)) {
        secret::remember("SPLITBRAIN_PASSWORD", password);
        secret::remember("SPLITBRAIN_PASSWORD", &percent_decode_str(password).decode_utf8_lossy());
    }

    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if PASSWORD_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
            secret::read(&name).ok();
        }
    }
}

/// Finds the password in `scheme://user:password@host`, or in a parameter `password=`.
fn password_in(url: &str) -> Option<&str> {
    if let Some((_, rest)) = url.split_once("password=") {
        return rest.trim_start_matches('\'').split(['&', ' ', '\'']).next();
    }

    let (_, rest) = url.split_once("://")?;
    let (login, _) = rest.rsplit_once('@')?;
    let (_, password) = login.split_once(':')?;
    Some(password)
}

/// Returns the arguments of this process, with `...` for the values of [`SECRET_OPTIONS`].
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
    fn a_password_is_found_in_each_form_of_connection_string() {
        assert_eq!(password_in("db://app:se%40cret@host:1/shop?tls=true"), Some("se%40cret"));
        assert_eq!(password_in("db://:secret@host"), Some("secret"));
        assert_eq!(password_in("db://host/shop?password=secret&tls=true"), Some("secret"));
        assert_eq!(password_in("host=a password='secret' user=app"), Some("secret"));
        assert_eq!(password_in("db://app@host:1/shop"), None);
    }
}
