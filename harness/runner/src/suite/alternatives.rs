//! Finds other settings to try when a run fails under `--set`.
//!
//! A suite already says which settings should pass each test: the control for a canary, and the
//! target for any other test. For example, if a run fails with `--set profile=async` and its
//! control uses `profile: raft`, we repeat it with `raft`. The report only recommends a setting
//! once such a repeat has passed.

use std::collections::BTreeMap;

use splitbrain_record::{Purpose, RunRole};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::TargetSpec;

use super::Suite;
use super::gates::Gates;
use super::plan::PlannedRun;
use super::stop::Stop;
use super::validate::validate;

/// The maximum number of times we repeat one run. Each repeat takes as long as the run itself.
pub const TRIES_MAX: usize = 3;

/// A test's targets, as written in its suite.
#[derive(Clone, Debug)]
pub(super) struct Prediction {
    /// The test's own target.
    own: TargetSpec,
    /// The target that the suite expects to pass.
    safe: TargetSpec,
}

impl Prediction {
    /// Returns a prediction for each test. Must be called before `--set` changes the suite.
    pub(super) fn for_tests(suite: &Suite, kinds: &KnownTargets) -> Vec<Option<Prediction>> {
        let predictions = suite.tests.iter().map(|run| {
            let own = run.target.as_ref().or(suite.target.as_ref())?.with_defaults(kinds);
            let safe = run.control.as_ref().unwrap_or(&own).with_defaults(kinds);
            // We can't recommend a different store or a single server as a setting.
            (safe.kind == own.kind && safe.nodes == own.nodes).then_some(Prediction { own, safe })
        });
        predictions.collect()
    }

    /// Returns `target` with the safe settings applied, but only where they differ from the test's
    /// own settings.
    fn protect(&self, target: &TargetSpec, kinds: &KnownTargets) -> TargetSpec {
        let weak = self.own.all_settings();
        let mut set = self.safe.all_settings();
        set.retain(|name, value| weak.get(name) != Some(value));
        TargetSpec { nodes: 0, set, ..TargetSpec::named("") }.over(target, kinds)
    }
}

/// A suite's predictions, keyed by each run's name under `--set`.
#[derive(Clone, Debug, Default)]
pub struct Alternatives(pub(super) BTreeMap<String, Vec<Prediction>>);

impl Alternatives {
    /// Given a `run` that failed with the user's settings, returns copies with other settings that
    /// may pass. These come from *predictions*, where the suite says that certain "safe" settings
    /// pass this run, such as a canary's control settings.
    ///
    /// The copies are in the order that we should try them. First come the user's settings plus the
    /// *safeguard*, meaning just the settings that differ between the safe target and the test as
    /// written. Then come the complete safe settings.
    pub fn for_run(&self, run: &PlannedRun, kinds: &KnownTargets) -> Vec<PlannedRun> {
        let predictions = self.0.get(&run.id.test.name).map_or(&[][..], Vec::as_slice);
        let with_safeguard =
            predictions.iter().map(|prediction| prediction.protect(&run.target, kinds));
        let wholly_safe = predictions
            .iter()
            .map(|prediction| TargetSpec { nodes: run.target.nodes, ..prediction.safe.clone() });

        // Never try the same settings twice. The user's own have already failed.
        let mut tried = vec![nonempty_settings(&run.target)];
        let mut runs = Vec::new();
        for target in with_safeguard.chain(wholly_safe) {
            let settings = nonempty_settings(&target);
            if tried.contains(&settings) {
                continue;
            }

            // The safeguard may conflict with another of the user's settings.
            let copy = with_target(run, target);
            let is_valid = validate(&copy.to_suite(&copy.name()), kinds).is_empty();
            if !is_valid {
                continue;
            }

            tried.push(settings);
            let id = run.id.with_role(RunRole::Alternative(runs.len() as u32 + 1));
            let purpose = Purpose::Control { of: run.name() };
            runs.push(PlannedRun { id, purpose, ..copy });
        }
        runs.truncate(TRIES_MAX);
        runs
    }
}

fn nonempty_settings(target: &TargetSpec) -> BTreeMap<String, String> {
    let mut settings = target.all_settings();
    settings.retain(|_, value| !value.is_empty());
    settings
}

/// Returns `run` on another target. The copy runs to completion, without gates, requirements or
/// known bugs.
fn with_target(run: &PlannedRun, target: TargetSpec) -> PlannedRun {
    PlannedRun {
        target,
        gates: Gates::default(),
        liveness: None,
        known: Vec::new(),
        stop: if run.stop.trigger(&run.expect).is_some() { Stop::AtEnd } else { run.stop },
        ..run.clone()
    }
}
