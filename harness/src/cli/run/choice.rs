//! What to test in one suite. It comes from the command line, or with `--failed` from earlier results.

use std::collections::BTreeMap;
use std::path::PathBuf;

use splitbrain_campaign::campaign::request::Request;
use splitbrain_campaign::standard::StandardSuite;
use splitbrain_history::seed::Seed;
use splitbrain_record::{ExitCode, Waiver};
use splitbrain_results::secret::literal::masked_setting;
use splitbrain_runner::suite::settings::Assignment;
use splitbrain_targets::KnownTargets;

use super::Args;
use crate::cli::failure::Failure;
use crate::cli::sources::{self, HashedSuite};
use crate::cli::subject::UpgradeArgs;

/// One suite, and the options of the same names that apply to it.
#[derive(Clone)]
pub(super) struct Choice {
    /// `None` for the default suite.
    pub suite: Option<PathBuf>,
    /// All suites of the command, including this one.
    pub suites: Vec<PathBuf>,
    pub standard: bool,
    pub only: Vec<String>,
    pub repeat: u32,
    pub set: Vec<Assignment>,
    pub upgrade: UpgradeArgs,
    pub waive: Vec<Waiver>,
    pub accept_bugs: bool,
    pub seed: Option<Seed>,
    /// With `--failed`, what each test has to draw again.
    pub drawn: BTreeMap<String, Vec<String>>,
}

impl Choice {
    /// Returns a choice for each suite on the command line.
    pub(super) fn all(args: &Args) -> Vec<Choice> {
        each(&args.suite).into_iter().map(|suite| Choice::given(args, suite)).collect()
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
            upgrade: args.upgrade.clone(),
            waive: args.waive.clone(),
            accept_bugs: args.accept_bugs,
            seed: args.seed,
            drawn: BTreeMap::new(),
        }
    }

    /// Returns whether the standard suite replaces the suite's own tests.
    pub(super) fn is_standard(&self) -> bool {
        self.standard || self.upgrade.is_given()
    }

    /// Returns the record that we keep with the results.
    pub(super) fn request(&self, args: &Args, standard: Option<&StandardSuite>) -> Request {
        let name = |path: &PathBuf| path.display().to_string();
        Request {
            suite: self.suite.as_ref().map(name),
            suites: self.suites.iter().map(name).collect(),
            standard: self.standard,
            set: masked(&self.set),
            upgrade_from: masked(&self.upgrade.upgrade_from),
            rollback: self.upgrade.rollback,
            accept_bugs: self.accept_bugs,
            waive: self.waive.clone(),
            is_partial: !self.only.is_empty() || args.part.is_some() || args.budget.is_some(),
            target: standard.map(StandardSuite::target),
        }
    }
}

/// Returns each of the named suites, or the default one if there are none.
pub(super) fn each(suites: &[PathBuf]) -> Vec<Option<PathBuf>> {
    if suites.is_empty() { vec![None] } else { suites.iter().cloned().map(Some).collect() }
}

/// Returns settings as `NAME=VALUE`, without their passwords.
pub(super) fn masked(settings: &[Assignment]) -> Vec<String> {
    let text = |setting: &Assignment| {
        format!("{}={}", setting.name(), masked_setting(setting.name(), &setting.value()))
    };
    settings.iter().map(text).collect()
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
