//! `splitbrain run --failed`: chooses the suites, tests and settings from the results in `--out`.
//!
//! For example, after `run kv.yaml --set wait=0` has failed `pause`, `run --failed --set wait=1`
//! stands for `run kv.yaml --only pause --set wait=1` with the same seed and draw. Tests that failed under other
//! settings or seeds each get a command of their own.

use std::path::{Path, PathBuf, absolute};

use serde_json::json;
use splitbrain_campaign::campaign::request::Request;
use splitbrain_campaign::suite::choice::{Choice, masked};
use splitbrain_campaign::suite::earlier::{Earlier, Failed};
use splitbrain_record::Diagnostic;
use splitbrain_runner::batch::selection::Globs;

use super::Args;
use super::choice;
use crate::cli::failure::Failure;
use crate::cli::output::command_line;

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
                let given = Choice { suites: suites.clone(), ..choice::given(args, suite.clone()) };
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

/// Completes what the command line has `given`, and says what will run.
fn inherit(args: &Args, given: Choice, failed: Failed) -> Result<Choice, Failure> {
    let directory = failed.directory.clone();
    let given = given.inherit(failed, args.repeat)?;

    let settings = masked(&given.set).join(", ");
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
    add("--set", masked(&choice.set));
    add("--upgrade-from", masked(&choice.upgrade_from));
    add("--waive", choice.waive.iter().map(|it| format!("{it:?}").to_lowercase()).collect());
    add("--repeat", Vec::from_iter((choice.repeat > 1).then(|| choice.repeat.to_string())));
    add("--seed", choice.seed.iter().map(ToString::to_string).collect());
    add(
        "--draw",
        choice.draws.iter().map(|(test, draw)| format!("{test}={}", json!(draw))).collect(),
    );
    add("--out", vec![args.output.out.display().to_string()]);

    let flags = [
        ("--standard", choice.standard),
        ("--rollback", choice.rollback),
        ("--accept-bugs", choice.accept_bugs),
        ("--fail-fast", true),
    ];
    words.extend(flags.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_string()));
    command_line(words)
}
