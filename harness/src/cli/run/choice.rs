//! Turns the options of `splitbrain run` into a choice for each suite, and loads those suites.

use std::path::PathBuf;

use splitbrain_campaign::suite::choice::{Choice, Session};
use splitbrain_record::{Draw, ExitCode};
use splitbrain_targets::KnownTargets;

use super::Args;
use crate::cli::failure::Failure;
use crate::cli::sources::{self, HashedSuite};

/// Returns a choice for each suite on the command line.
pub(super) fn all(args: &Args) -> Vec<Choice> {
    each(&args.suite).into_iter().map(|suite| given(args, suite)).collect()
}

/// Returns what the command line asks for in `suite`.
pub(super) fn given(args: &Args, suite: Option<PathBuf>) -> Choice {
    Choice {
        suite,
        suites: args.suite.clone(),
        standard: args.standard,
        only: args.only.clone(),
        repeat: args.repeat.unwrap_or(1),
        set: args.set.clone(),
        upgrade_from: args.upgrade.upgrade_from.clone(),
        rollback: args.upgrade.rollback,
        waive: args.waive.clone(),
        accept_bugs: args.accept_bugs,
        seed: args.seed,
        draws: args.draw.iter().cloned().collect(),
    }
}

pub(super) fn session(args: &Args) -> Session {
    Session {
        out: args.output.out.clone(),
        part: args.part,
        resume: args.resume.clone(),
        jobs: args.jobs,
        stop_on_violation: args.stop_on_violation,
        has_budget: args.budget.is_some(),
        is_rerun: args.failed,
        random_seed: sources::random_seed(),
    }
}

/// Parses a value of `--draw`.
pub(super) fn parse_draw(text: &str) -> Result<(String, Draw), String> {
    let (test, draw) =
        text.split_once('=').ok_or(r#"expected TEST=JSON, such as 'pause={"nodes":5}'"#)?;
    Ok((test.to_string(), serde_json::from_str(draw).map_err(|error| error.to_string())?))
}

/// Returns each of the named suites, or the default one if there are none.
pub(super) fn each(suites: &[PathBuf]) -> Vec<Option<PathBuf>> {
    if suites.is_empty() { vec![None] } else { suites.iter().cloned().map(Some).collect() }
}

/// Loads the chosen suites, and reports the errors in all of them together.
pub(super) fn load(
    choices: Vec<Choice>,
    kinds: &KnownTargets,
) -> Result<Vec<(Choice, HashedSuite)>, Failure> {
    let (mut loaded, mut errors) = (Vec::new(), Vec::new());
    for choice in choices {
        let suite = match &choice.suite {
            Some(path) if choice.is_standard() => sources::load_store(path, kinds),
            path => sources::load(path.as_slice()).map(|mut suites| suites.remove(0)),
        };
        match suite {
            Ok(suite) => loaded.push((choice, suite)),
            Err(failure) => errors.push(failure.text),
        }
    }
    if errors.is_empty() {
        Ok(loaded)
    } else {
        Err(Failure::new(ExitCode::Usage, errors.join("\n")))
    }
}
