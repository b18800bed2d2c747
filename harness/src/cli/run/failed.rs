//! `splitbrain run --failed`: chooses the suites, tests and settings from the results in `--out`.
//!
//! For example, after `run kv.yaml --set wait=0` has failed `pause`, `run --failed --set wait=1`
//! stands for `run kv.yaml --only pause --set wait=1` with the same seed. Tests that failed under other
//! settings or seeds each get a command of their own.

use std::path::{Path, PathBuf, absolute};

use splitbrain_campaign::campaign::request::Request;
use splitbrain_campaign::suite::earlier::{Earlier, Failed};
use splitbrain_record::Diagnostic;
use splitbrain_runner::batch::selection::Globs;
use splitbrain_runner::suite::settings::Assignment;

use super::Args;
use super::choice::{self, Choice};
use crate::cli::failure::Failure;
use crate::cli::output::command_line;
use crate::cli::screen::eprint;

/// Returns a choice for each earlier command that has tests to rerun. Having none is an error, because a
/// command that tests nothing must not look like a pass.
pub(super) fn choices(args: &Args) -> Result<Vec<Choice>, Failure> {
    let out = args.output.out.display();
    let earlier = Earlier::list(&args.output.out);
    let no_results = |of: &str| {
        Failure::usage(Diagnostic::new(
            format!("--failed: {out} has no results of {of}"),
            "run the suite without --failed first, or name its results directory with --out",
        ))
    };

    let mut suites = args.suite.clone();
    if suites.is_empty() {
        let last = earlier.last_request(|_| true).ok_or_else(|| no_results("`splitbrain run`"))?;
        suites = last.suites.iter().map(PathBuf::from).collect();
        if suites.iter().any(|suite| suite == Path::new("-")) {
            let help = "pipe it to `splitbrain run - --failed`";
            return Err(Failure::usage(Diagnostic::new(
                "--failed: the suite came from stdin",
                help,
            )));
        }
    }

    let mut choices = Vec::new();
    for suite in choice::each(&suites) {
        let name = suite.as_deref().unwrap_or(Path::new("release")).display().to_string();
        let is_of_suite = |request: &Request| {
            let path = request.suite.as_deref().unwrap_or("release");
            absolute(path).ok() == absolute(&name).ok() && (request.standard || !args.standard)
        };
        let last = earlier.last_request(is_of_suite).ok_or_else(|| no_results(&name))?;

        // A store's standard tests and its own may have the same names.
        let is_alike =
            |request: &Request| is_of_suite(request) && request.standard == last.standard;
        let only = Globs::new(&args.only);
        for mut failed in earlier.failed(is_alike)? {
            failed.tests.retain(|test| only.matches(test));
            if !failed.tests.is_empty() {
                let given = Choice { suites: suites.clone(), ..Choice::given(args, suite.clone()) };
                choices.push(inherit(args, given, failed)?);
            }
        }
    }

    if choices.is_empty() {
        return Err(Failure::usage(Diagnostic::new(
            format!(
                "--failed: nothing to rerun, because no selected test in {out} is still failing"
            ),
            "run the whole suite, without --failed",
        )));
    }
    Ok(choices)
}

/// Completes what the command line has `given` with the options under which the tests failed.
fn inherit(args: &Args, mut given: Choice, failed: Failed) -> Result<Choice, Failure> {
    let Failed { tests, mut drawn, directory, request, seed, repeat } = failed;
    drawn.retain(|test, _| tests.contains(test) && args.seed.is_none());
    given.drawn = drawn;
    given.only = tests.into_iter().collect();
    given.standard = request.standard;
    given.repeat = args.repeat.or(repeat).unwrap_or(1);
    given.seed = given.seed.or(Some(seed));
    given.accept_bugs |= request.accept_bugs;
    given.waive.retain(|waiver| !request.waive.contains(waiver));
    given.waive.extend(request.waive);
    given.upgrade.rollback |= request.rollback;
    add_settings("--set", &request.set, &mut given.set)?;
    add_settings("--upgrade-from", &request.upgrade_from, &mut given.upgrade.upgrade_from)?;

    let settings = choice::masked(&given.set).join(", ");
    let with = if settings.is_empty() { settings } else { format!(", with {settings}") };
    let tests = given.only.join(", ");
    args.output
        .note(&format!("Rerunning what did not pass in {}{with}: {tests}", directory.display()));
    Ok(given)
}

/// Returns the command that `--failed` stands for. We record it in place of the user's, which would
/// choose other tests the next time.
pub(super) fn equivalent_command(args: &Args, choice: &Choice) -> anyhow::Result<String> {
    let mut words = vec!["run".to_string()];
    words.extend(choice.suite.iter().map(|path| path.display().to_string()));

    let mut add = |option: &str, values: Vec<String>| {
        words.extend(values.into_iter().flat_map(|value| [option.to_string(), value]));
    };
    add("--only", choice.only.clone());
    add("--set", choice::masked(&choice.set));
    add("--upgrade-from", choice::masked(&choice.upgrade.upgrade_from));
    add("--waive", choice.waive.iter().map(|it| format!("{it:?}").to_lowercase()).collect());
    add("--repeat", Vec::from_iter((choice.repeat > 1).then(|| choice.repeat.to_string())));
    add("--seed", choice.seed.iter().map(ToString::to_string).collect());
    add("--out", vec![args.output.out.display().to_string()]);

    let flags = [
        ("--standard", choice.standard),
        ("--rollback", choice.upgrade.rollback),
        ("--accept-bugs", choice.accept_bugs),
        ("--fail-fast", true),
    ];
    words.extend(flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_string()));
    command_line(words)
}

/// Adds the `recorded` settings that were not `given` again.
fn add_settings(
    option: &str,
    recorded: &[String],
    given: &mut Vec<Assignment>,
) -> Result<(), Failure> {
    for setting in recorded.iter().filter_map(|text| text.parse::<Assignment>().ok()) {
        let name = setting.name();
        if given.iter().any(|other| other.name() == name) {
            continue;
        }
        if setting.value().contains("***") {
            return Err(Failure::usage(Diagnostic::new(
                format!("--failed: the results do not keep the password in `{name}`"),
                format!("give it again, with {option} {name}=VALUE"),
            )));
        }
        given.push(setting);
    }
    Ok(())
}

/// Drops the `failed` tests that the suite no longer has, and says so.
pub(super) fn retain_existing(
    failed: &mut Vec<String>,
    existing: &[String],
) -> Result<(), Failure> {
    let gone: Vec<String> = failed.extract_if(.., |test| !existing.contains(test)).collect();
    let message = format!("--failed: the suite no longer has {}", gone.join(", "));
    if failed.is_empty() {
        return Err(Failure::usage(Diagnostic::new(message, "run it without --failed")));
    }
    if !gone.is_empty() {
        eprint(&format!("warning: {message}"));
    }
    Ok(())
}
