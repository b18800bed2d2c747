//! The other settings with which a run is repeated after it has failed under `--set`.
//!
//! A suite already says which settings pass each of its runs: the control of a canary, and the target
//! of any other run. The report recommends such a setting only after it has passed in a repetition.

use std::collections::BTreeMap;

use splitbrain_record::Purpose;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::TargetSpec;

use super::Suite;
use super::gates::Gates;
use super::plan::PlannedRun;
use super::stop::Stop;
use super::validate::validate;

/// The maximum number of repetitions of one run. Each takes as long as the run itself.
pub const TRIES_MAX: usize = 3;

/// The targets of a run as its suite gives them.
#[derive(Clone, Debug)]
pub(super) struct Prediction {
    /// The target of the run.
    own: TargetSpec,
    /// The target that the suite expects to pass.
    safe: TargetSpec,
}

impl Prediction {
    /// Returns the prediction for each run of a suite that `--set` has not changed yet.
    pub(super) fn for_tests(suite: &Suite, kinds: &KnownTargets) -> Vec<Option<Prediction>> {
        let predictions = suite.tests.iter().map(|run| {
            let own = run.target.as_ref().or(suite.target.as_ref())?.with_defaults(kinds);
            let safe = run.control.as_ref().unwrap_or(&own).with_defaults(kinds);
            // Another store or a single server is no setting to recommend.
            (safe.kind == own.kind && safe.nodes == own.nodes).then_some(Prediction { own, safe })
        });
        predictions.collect()
    }

    /// Returns `target` with only those settings of the safe target that differ from the run's own.
    fn protect(&self, target: &TargetSpec, kinds: &KnownTargets) -> TargetSpec {
        let weak = self.own.all_settings();
        let mut set = self.safe.all_settings();
        set.retain(|name, value| weak.get(name) != Some(value));
        TargetSpec { nodes: 0, set, ..TargetSpec::named("") }.over(target, kinds)
    }
}

/// The predictions of a suite, by the name that each run has under `--set`.
#[derive(Clone, Debug, Default)]
pub struct Alternatives(pub(super) BTreeMap<String, Vec<Prediction>>);

impl Alternatives {
    /// Returns copies of a `run` that has failed with the user's settings, each with other settings that
    /// may pass. They come from *predictions*: the suite's statements that certain "safe" settings pass
    /// this run, such as those of a canary's control.
    ///
    /// The copies come in the order in which to try them. First come the user's settings plus the
    /// *protection*, which is what the safe settings change in the run as the suite wrote it. Then come the
    /// safe settings as a whole.
    pub fn for_run(&self, run: &PlannedRun, kinds: &KnownTargets) -> Vec<PlannedRun> {
        let predictions = self.predictions_for(&run.name);
        let with_protection =
            predictions.iter().map(|prediction| prediction.protect(&run.target, kinds));
        let wholly_safe = predictions
            .iter()
            .map(|prediction| TargetSpec { nodes: run.target.nodes, ..prediction.safe.clone() });

        // No settings are tried twice, and the user's own have already failed.
        let mut tried = vec![nonempty_settings(&run.target)];
        let mut runs = Vec::new();
        for target in with_protection.chain(wholly_safe) {
            let settings = nonempty_settings(&target);
            if tried.contains(&settings) {
                continue;
            }

            // The protection may contradict another setting of the user.
            let copy = with_target(run, target);
            let is_valid = validate(&copy.to_suite(&copy.name), kinds).is_empty();
            if !is_valid {
                continue;
            }

            tried.push(settings);
            let name = format!("{}-alternative-{}", run.name, runs.len() + 1);
            let purpose = Purpose::Control { of: run.name.clone() };
            runs.push(PlannedRun { name, purpose, ..copy });
        }
        runs.truncate(TRIES_MAX);
        runs
    }

    fn predictions_for(&self, run: &str) -> &[Prediction] {
        // `--repeat` has added a number to the name.
        let numbered = || self.0.get(run.rsplit_once('-')?.0);
        self.0.get(run).or_else(numbered).map_or(&[][..], Vec::as_slice)
    }
}

fn nonempty_settings(target: &TargetSpec) -> BTreeMap<String, String> {
    let mut settings = target.all_settings();
    settings.retain(|_, value| !value.is_empty());
    settings
}

/// Returns `run` on another target, where it goes to its end without gates, requirements or known bugs.
fn with_target(run: &PlannedRun, target: TargetSpec) -> PlannedRun {
    PlannedRun {
        target,
        gates: Gates::default(),
        liveness: None,
        require: Vec::new(),
        known: Vec::new(),
        stop: Stop::AtEnd,
        ..run.clone()
    }
}
