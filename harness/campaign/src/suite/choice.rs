//! What to test in one suite. It comes from the command line, or with `--failed` from earlier results.

use std::path::PathBuf;

use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, Waiver};
use splitbrain_results::secret::literal::masked_setting;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::suite::settings::Assignment;

use super::earlier::Failed;
use crate::campaign::request::Request;
use crate::standard::{Draws, StandardSuite};

/// One suite, and the options that apply to it.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the other fields are the options of the same names")]
pub struct Choice {
    /// `None` for the default suite.
    pub suite: Option<PathBuf>,
    /// All suites of the command, including this one.
    pub suites: Vec<PathBuf>,
    pub standard: bool,
    pub only: Vec<String>,
    pub repeat: u32,
    pub set: Vec<Assignment>,
    pub upgrade_from: Vec<Assignment>,
    pub rollback: bool,
    pub waive: Vec<Waiver>,
    pub accept_bugs: bool,
    pub seed: Option<Seed>,
    pub draws: Draws,
}

/// How one command goes about its suites.
#[expect(missing_docs, reason = "the other fields are the options of the same names")]
pub struct Session {
    pub out: PathBuf,
    pub part: Option<Part>,
    pub resume: Option<PathBuf>,
    pub jobs: Option<u32>,
    pub stop_on_violation: bool,
    /// Whether it has a `--budget`.
    pub has_budget: bool,
    /// Whether it is `--failed`.
    pub is_rerun: bool,
    /// The seed to use if nothing fixes one.
    pub random_seed: Seed,
}

impl Choice {
    /// Returns whether the standard suite replaces the suite's own tests.
    pub fn is_standard(&self) -> bool {
        self.standard || !self.upgrade_from.is_empty()
    }

    /// Completes what the command line has given with the options under which some tests `failed`. `repeat` is
    /// the given `--repeat`.
    pub fn inherit(mut self, failed: Failed, repeat: Option<u32>) -> anyhow::Result<Choice> {
        let Failed { tests, mut draws, request, seed, .. } = failed;
        draws.retain(|test, _| tests.contains(test));
        self.draws = draws;
        self.only = tests.into_iter().collect();
        self.standard = request.standard;
        self.repeat = repeat.or(failed.repeat).unwrap_or(1);
        self.seed = self.seed.or(Some(seed));
        self.accept_bugs |= request.accept_bugs;
        self.waive.retain(|waiver| !request.waive.contains(waiver));
        self.waive.extend(request.waive);
        self.rollback |= request.rollback;
        add_settings("--set", &request.set, &mut self.set)?;
        add_settings("--upgrade-from", &request.upgrade_from, &mut self.upgrade_from)?;
        Ok(self)
    }

    /// Drops and returns the failed tests that are not among the `existing` ones. Fails if none is left.
    pub(super) fn retain_existing(&mut self, existing: &[String]) -> anyhow::Result<Vec<String>> {
        let gone: Vec<String> = self.only.extract_if(.., |test| !existing.contains(test)).collect();
        self.draws.retain(|test, _| !gone.contains(test));
        if self.only.is_empty() {
            let message = format!("--failed: the suite no longer has {}", gone.join(", "));
            return Err(usage(Diagnostic::new(message, "run it without --failed")));
        }
        Ok(gone)
    }

    /// Returns the record that we keep with the results.
    pub(super) fn request(&self, session: &Session, standard: Option<&StandardSuite>) -> Request {
        let name = |path: &PathBuf| path.display().to_string();
        Request {
            suite: self.suite.as_ref().map(name),
            suites: self.suites.iter().map(name).collect(),
            standard: self.standard,
            set: masked(&self.set),
            upgrade_from: masked(&self.upgrade_from),
            rollback: self.rollback,
            accept_bugs: self.accept_bugs,
            waive: self.waive.clone(),
            is_partial: !self.only.is_empty() || session.part.is_some() || session.has_budget,
            target: standard.map(StandardSuite::target),
        }
    }
}

/// Returns settings as `NAME=VALUE`, without their passwords.
pub fn masked(settings: &[Assignment]) -> Vec<String> {
    let text = |setting: &Assignment| {
        format!("{}={}", setting.name(), masked_setting(setting.name(), &setting.value()))
    };
    settings.iter().map(text).collect()
}

/// Adds the `recorded` settings that were not `given` again.
fn add_settings(
    option: &str,
    recorded: &[String],
    given: &mut Vec<Assignment>,
) -> anyhow::Result<()> {
    for setting in recorded.iter().filter_map(|text| text.parse::<Assignment>().ok()) {
        let name = setting.name();
        if given.iter().any(|other| other.name() == name) {
            continue;
        }
        if setting.value().contains("***") {
            return Err(usage(Diagnostic::new(
                format!("--failed: the results do not keep the password in `{name}`"),
                format!("give it again, with {option} {name}=VALUE"),
            )));
        }
        given.push(setting);
    }
    Ok(())
}
