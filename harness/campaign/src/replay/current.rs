//! Moves a recorded plan to its suite's target as it is now.
//!
//! A recorded target mixes three things: what the suite said, the user's `--set`, and what the standard
//! suite or a search added, such as frequent snapshots. We replace only the first. For example, if the
//! user has added `crash` to the target since, the plan gets it, and keeps its frequent snapshots.

use std::path::Path;
use std::sync::Arc;

use splitbrain_record::{Diagnostic, RunId, RunRole};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::{Run, Suite};
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{SPARES, TargetSpec, VALUE_SIZE};
use splitbrain_targets::template::words;
use splitbrain_targets::{KnownTargets, Settings};

/// The setting that names a target's program. It works even if the target doesn't declare it.
pub const PROGRAM: &str = "program";

/// A recorded run's suite, as it is now.
pub struct CurrentSuite {
    /// The file or the name from which it was loaded.
    pub source: String,
    /// Whether `source` is a suite file, to which the user can add a test.
    pub is_editable: bool,
    /// The SHA-256 of its text.
    pub sha256: String,
    /// The suite, without the command line's settings.
    pub suite: Suite,
    /// The names of the settings on the recorded command line.
    pub given: Vec<String>,
}

impl CurrentSuite {
    /// Returns `recorded` with today's target and known bugs.
    pub fn update(&self, recorded: &PlannedRun, kinds: &KnownTargets) -> PlannedRun {
        let mut plan = recorded.clone();
        let Some(target) = self.target_for(recorded, kinds) else { return plan };

        let mut given = recorded.target.all_settings();
        given = self
            .given
            .iter()
            .filter(|name| *name != "nodes")
            .map(|name| (name.clone(), given.remove(name).unwrap_or_default()))
            .collect();
        plan.target = target.with_settings(&given, kinds).with_defaults(kinds);

        let test = self.test_for(&recorded.id);
        let name = &test.map_or_else(|| recorded.id.test.to_string(), |test| test.name.clone());
        let of_target =
            target.kind_in(kinds).map(|kind| kind.tolerated_bugs(self.suite.accept_bugs));
        let shared = self.suite.known.iter().chain(of_target.iter().flatten());
        for bug in shared.chain(test.iter().flat_map(|test| &test.known)) {
            if bug.applies_to(name) && !plan.known.contains(bug) {
                plan.known.push(bug.clone());
            }
        }
        plan
    }

    /// Returns today's target for a recorded plan, without the command line's settings.
    pub(super) fn target_for(
        &self,
        recorded: &PlannedRun,
        kinds: &KnownTargets,
    ) -> Option<TargetSpec> {
        let test = self.test_for(&recorded.id);
        let is_control = recorded.id.role == RunRole::Control;
        let of_test = test
            .and_then(|test| if is_control { test.control.as_ref() } else { test.target.as_ref() });
        let of_first = self.suite.tests.first().and_then(|first| first.target.as_ref());
        let target = of_test.or(self.suite.target.as_ref()).or(of_first)?;

        // The faults may name nodes, so the size stays.
        let target = TargetSpec { nodes: recorded.target.nodes, ..target.clone() };
        if test.is_some() {
            return Some(target);
        }

        let chosen = target.all_settings();
        let mut added = recorded.target.all_settings();
        added.retain(|name, value| {
            // A store that has lost a line in `vary`, or a guarantee, still has the bug.
            let mut descriptions =
                [&recorded.target, &target].map(|it| it.kind_in(kinds)).into_iter();
            let is_ours = recorded.draw.set.contains_key(name)
                || descriptions
                    .any(|kind| kind.is_some_and(|it| is_added_by_search(it, name, value)));
            let exists = |kind: &Description| kind.check_setting(name, value).is_ok();
            is_ours && !chosen.contains_key(name) && target.kind_in(kinds).is_some_and(exists)
        });
        Some(target.with_settings(&added, kinds))
    }

    /// Returns the suite's own test to which a run belongs.
    pub fn test_for(&self, run: &RunId) -> Option<&Run> {
        if run.test.is_standard {
            return None;
        }

        // `--set` turns the canary `canary-stale` into the test `stale`.
        let named = |name: &str| self.suite.tests.iter().find(|test| test.name == name);
        named(&run.test.name).or_else(|| named(&format!("canary-{}", run.test.name)))
    }
}

/// Returns whether the standard suite or a search may have chosen this value.
fn is_added_by_search(kind: &Description, name: &str, value: &str) -> bool {
    let explore = &kind.general.explore;
    let of_guarantees = explore.guarantees.iter().map(|guarantee| &guarantee.set);
    let of_snapshots = kind.launch.snapshots.iter().map(|snapshots| &snapshots.set);
    let mut sets = of_guarantees.chain(of_snapshots).chain([&explore.set]);

    ([SPARES, VALUE_SIZE].contains(&name) && kind.general.set.contains_key(name))
        || explore.vary.contains_key(name)
        || sets.any(|set| set.get(name).is_some_and(|ours| ours == value))
}

/// Returns whether two targets would be saved alike.
pub fn is_same_target(first: &TargetSpec, second: &TargetSpec) -> bool {
    serde_json::to_value(first).ok() == serde_json::to_value(second).ok()
}

/// Returns the build that differs from `target` in these `settings`.
///
/// # Errors
///
/// If the target lacks one of the settings, or a [`PROGRAM`] does not exist.
pub fn build_with(
    target: &TargetSpec,
    settings: &Settings,
    kinds: &KnownTargets,
) -> Result<TargetSpec, Diagnostic> {
    let mut target = target.clone();
    let mut settings = settings.clone();
    let Some(mut kind) = target.kind_in(kinds).cloned() else { return Ok(target) };

    if !kind.general.set.contains_key(PROGRAM)
        && let Some(command) = &mut kind.launch.run
        && let Some(program) = settings.remove(PROGRAM)
    {
        let program = Path::new(&program).canonicalize().map_err(|error| {
            let help = "give the path of a copy of that build, such as program=./old/server";
            Diagnostic::new(format!("cannot find the program {program}: {error}"), help)
        })?;
        *command = words::with_program(command, &program);
        target.own = Some(Arc::new(kind.clone()));
    }

    for (name, value) in &settings {
        kind.check_setting(name, value).map_err(|Diagnostic { message, help }| {
            Diagnostic::new(message, format!("{help}; for another binary, give {PROGRAM}=PATH"))
        })?;
    }
    Ok(target.with_settings(&settings, kinds).with_defaults(kinds))
}

#[cfg(test)]
pub(super) mod tests {
    use splitbrain_runner::suite::{self, testing};

    use super::*;
    use crate::from_yaml;

    pub(in crate::replay) fn current(yaml: &str, given: &[&str]) -> CurrentSuite {
        let suite = suite::parse("s.yaml", yaml, &testing::kinds()).unwrap();
        let given = given.iter().map(ToString::to_string).collect();
        CurrentSuite {
            source: "s.yaml".to_string(),
            is_editable: true,
            sha256: String::new(),
            suite,
            given,
        }
    }

    #[test]
    fn every_run_of_a_test_keeps_that_test_s_own_target() {
        let kinds = testing::kinds();
        let suite = "suite: s\ntarget: store\ntests: [{ name: weak, workload: set, target: { set: { profile: async } } }]";
        let mut recorded = from_yaml("s.yaml", suite, &kinds).unwrap();
        recorded.id = recorded.id.with_role(RunRole::Final(2));

        let target = current(suite, &[]).update(&recorded, &kinds).target;
        assert_eq!(target.all_settings()["profile"], "async");
    }

    #[test]
    fn the_suite_s_settings_are_replaced_and_the_others_stay() {
        let kinds = testing::kinds();
        let recorded = "suite: s\ntests:\n- name: kill\n  workload: set\n  target: { store: \
                        { nodes: 5, profile: async, spares: 1, set: { fsync: never } } }";
        let recorded = from_yaml("plan.yaml", recorded, &kinds).unwrap();

        let target =
            current("suite: s\ntarget: store", &["fsync"]).update(&recorded, &kinds).target;
        let settings = target.all_settings();
        assert_eq!((target.nodes, &*settings["fsync"], &*settings["spares"]), (5, "never", "1"));
        assert_eq!(settings["profile"], "raft");
    }
}
