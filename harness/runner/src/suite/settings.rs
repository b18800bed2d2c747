//! Applies command-line settings to a suite, as in `splitbrain run --set profile=async`.
//!
//! A canary predicts a failure under its own settings, not the user's, so it becomes an ordinary
//! test that keeps only its workload and faults. For example, `canary-paused-leader` becomes
//! `paused-leader`, which runs with `profile=async` and is expected to pass.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::str::FromStr;

use splitbrain_config::{Problem, Step};
use splitbrain_history::InvalidValue;
use splitbrain_record::{Diagnostic, Diagnostics, Expect};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::installed::{self, VERSION};
use splitbrain_targets::loading::TargetSpec;

use super::alternatives::{Alternatives, Prediction};
use super::fault::FaultSpec;
use super::validate::validate;
use super::{Run, Suite, limits};

/// One argument of `--set`, written `NAME=VALUE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// The number of nodes.
    Nodes(u16),
    /// A setting or switch name, and its value.
    Setting(String, String),
}

impl Assignment {
    /// Returns the part after `=`.
    pub fn value(&self) -> String {
        match self {
            Assignment::Nodes(nodes) => nodes.to_string(),
            Assignment::Setting(_, value) => value.clone(),
        }
    }

    /// Returns the part before `=`.
    pub fn name(&self) -> &str {
        match self {
            Assignment::Nodes(_) => "nodes",
            Assignment::Setting(name, _) => name,
        }
    }
}

impl FromStr for Assignment {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        match text.split_once('=') {
            Some(("nodes", number)) => match number.parse() {
                Ok(nodes @ 1..=limits::NODES_MAX) => Ok(Assignment::Nodes(nodes)),
                _ => Err(InvalidValue::new(format!("1 to {} nodes", limits::NODES_MAX), number)),
            },
            Some((name, value)) if !name.is_empty() => {
                Ok(Assignment::Setting(name.to_string(), value.to_string()))
            }
            _ => Err(InvalidValue::new(
                "NAME=VALUE, with a name from `splitbrain list targets`",
                text,
            )),
        }
    }
}

/// Applies the `--set` `assignments` to every target, and turns canaries into ordinary tests.
/// Returns the changed suite, which the caller must [`check`], and the alternative settings to try
/// if a run fails. Does nothing if there are no assignments.
///
/// Fails if a name is given twice, or if changing the node count would make a fault hit a different
/// process.
pub fn apply(
    mut suite: Suite,
    assignments: &[Assignment],
    kinds: &KnownTargets,
) -> Result<(Suite, Alternatives), Diagnostic> {
    if assignments.is_empty() {
        return Ok((suite, Alternatives::default()));
    }

    let change = combine(assignments)?;
    // Sidecars and services are numbered after the nodes, so `n4` may be a sidecar in a cluster of three
    // but a node in one of five. `change.nodes` is 0 if the size stays as it is.
    if let Some(run) = suite.tests.iter().find(|run| is_renumbered(&suite, run, change.nodes)) {
        let message = format!(
            "--set: the test `{}` names a sidecar or a service by a number that depends on `nodes`",
            run.name
        );
        let help = format!(
            "write a suite for {} nodes; `splitbrain plan` prints the numbers",
            change.nodes
        );
        return Err(Diagnostic::new(message, help));
    }

    let alternatives = make_canaries_ordinary(&mut suite, kinds);
    let targets = suite.tests.iter_mut().map(|run| &mut run.target).chain([&mut suite.target]);
    for target in targets.flatten() {
        *target = change.clone().over(target, kinds);
    }
    Ok((suite, alternatives))
}

/// Makes every target in a suite use the given store version, for `NAME@VERSION`. Unlike with
/// `--set`, canaries stay canaries.
pub fn select_version(
    suite: &mut Suite,
    version: &str,
    kinds: &KnownTargets,
) -> Result<(), Diagnostic> {
    if installed::version_numbers(version).is_none() {
        let message = format!("expected a version number after `@`, got \"{version}\"");
        return Err(Diagnostic::new(message, "write only numbers, as in @3.6.5"));
    }

    let test_targets = suite.tests.iter_mut().flat_map(|run| [&mut run.target, &mut run.control]);
    for target in test_targets.chain([&mut suite.target]).flatten() {
        if !target.kind_in(kinds).is_some_and(|kind| kind.general.set.contains_key(VERSION)) {
            let message = format!("only one version of {} can be installed", target.kind);
            return Err(Diagnostic::new(message, format!("leave out @{version}")));
        }
        target.settings.insert(VERSION.to_string(), version.to_string());
    }
    Ok(())
}

/// Combines the assignments into a target override. Its `nodes` is 0 if they don't change the node
/// count.
fn combine(assignments: &[Assignment]) -> Result<TargetSpec, Diagnostic> {
    let mut change = TargetSpec { nodes: 0, ..TargetSpec::named("") };
    for assignment in assignments {
        let is_new = match assignment {
            Assignment::Nodes(nodes) => mem::replace(&mut change.nodes, *nodes) == 0,
            Assignment::Setting(name, value) => {
                change.set.insert(name.clone(), value.clone()).is_none()
            }
        };
        if !is_new {
            return Err(Diagnostic::new(
                format!("--set: `{}` is given twice", assignment.name()),
                "give it once; put a value of several words in quotes",
            ));
        }
    }
    Ok(change)
}

/// Validates a suite that [`apply`] has changed, as if its file had these settings.
pub fn check(suite: &Suite, kinds: &KnownTargets) -> Result<(), Diagnostics> {
    // Deduplicate by message, since every test with its own target repeats the suite target's
    // errors.
    let mut errors = BTreeMap::new();
    for Problem { path, message, label, help, .. } in validate(suite, kinds) {
        let what = if label.is_empty() { message.clone() } else { format!("{message}; {label}") };
        let error = match path[..] {
            [_, Step::Index(run), ..] => Diagnostic::new(
                format!("--set: in the test `{}`, {what}", suite.tests[run].name),
                "choose other tests with --only",
            ),
            _ => Diagnostic::new(format!("--set: {what}"), help.unwrap_or_default()),
        };
        errors.entry(message).or_insert(error);
    }

    if errors.is_empty() {
        return Ok(());
    }
    Err(Diagnostics(errors.into_values().collect()))
}

/// Returns whether any of the run's faults names a sidecar or service, whose number would change
/// with the node count. `nodes` is 0 if `--set` doesn't change it.
fn is_renumbered(suite: &Suite, run: &Run, nodes: u16) -> bool {
    let Some(target) = run.target.as_ref().or(suite.target.as_ref()) else { return false };
    let names_more = |spec: &FaultSpec| !spec.fault.problems(target.nodes).is_empty();
    ![0, target.nodes].contains(&nodes) && run.possible_faults().any(names_more)
}

/// Turns each canary (a test that's expected to fail with weakened settings) into a test that must
/// pass. It loses its expectation, its control and its weakened settings. We also drop the
/// `canary-` prefix if the shorter name is free.
///
/// Returns the predictions by test name, that is, the settings that the suite expected each test to
/// pass with.
fn make_canaries_ordinary(suite: &mut Suite, kinds: &KnownTargets) -> Alternatives {
    let predictions = Prediction::for_tests(suite, kinds);
    let names: BTreeSet<String> = suite.tests.iter().map(|run| run.name.clone()).collect();

    let mut alternatives = Alternatives::default();
    for (mut run, prediction) in mem::take(&mut suite.tests).into_iter().zip(predictions) {
        let is_canary = run.expect != Expect::Pass;
        if is_canary {
            make_ordinary(&mut run, suite.target.as_ref());

            // If it now duplicates an earlier test, drop it and give its prediction to that test.
            if let Some(earlier) = suite.tests.iter().find(|other| differ_only_in_name(other, &run))
            {
                alternatives.0.entry(earlier.name.clone()).or_default().extend(prediction);
                continue;
            }

            if let Some(name) = run.name.strip_prefix("canary-")
                && !name.is_empty()
                && !names.contains(name)
            {
                run.name = name.to_string();
            }
        }

        alternatives.0.entry(run.name.clone()).or_default().extend(prediction);
        suite.tests.push(run);
    }
    alternatives
}

/// Makes a canary expect a pass. If the suite's `usual` target is the same store, the canary takes
/// its settings.
fn make_ordinary(canary: &mut Run, usual: Option<&TargetSpec>) {
    canary.expect = Expect::Pass;
    canary.may_break.clear();
    canary.control = None;

    if let Some(own) = &canary.target
        && let Some(usual) = usual
        && own.kind == usual.kind
    {
        // The test's faults may name specific nodes, so keep the node count.
        let target = TargetSpec { nodes: own.nodes, ..usual.clone() };
        canary.target = if target == *usual { None } else { Some(target) };
    }
}

fn differ_only_in_name(first: &Run, second: &Run) -> bool {
    *first == Run { name: first.name.clone(), ..second.clone() }
}

#[cfg(test)]
mod tests {
    use splitbrain_history::seed::Seed;

    use super::*;
    use crate::suite::testing::kinds;
    use crate::suite::{parse, plan};

    const SUITE: &str = r#"
suite: s
target: { run: "kv {sync} {reads}", set: { sync: "1", reads: leader }, driver: d }
tests:
  - { name: killed, workload: set, faults: [{ kill: { node: n3, at: 1s, for: 1s } }] }
  - { name: canary-killed, workload: set, expect: { fail-without-faults: lost-write },
      target: { set: { sync: 0 } }, control: { set: { sync: 1 } } }
  - { name: canary-twice, workload: set, expect: { fail-without-faults: lost-write },
      target: { set: { sync: 2 } }, control: { set: { sync: 1 } } }
  - { name: canary-idle, workload: set, rate: 9, expect: { fail-without-faults: stale-read },
      target: { set: { reads: any } }, control: { set: { reads: leader } } }
  - { name: local, workload: set, target: { set: { reads: local } } }
"#;

    fn planned(assignments: &[&str]) -> anyhow::Result<Vec<String>> {
        planned_in(SUITE, assignments)
    }

    /// Returns each planned run's name and target.
    fn planned_in(text: &str, assignments: &[&str]) -> anyhow::Result<Vec<String>> {
        let text = text.replace("workload: set", "workload: { register: { compare-and-sets: 0 } }");
        let suite = parse("s.yaml", &text, &kinds()).unwrap_or_else(|error| panic!("{error}"));
        let assignments: Vec<_> =
            assignments.iter().map(|argument| argument.parse().unwrap()).collect();
        let (suite, _) = apply(suite, &assignments, &kinds())?;
        check(&suite, &kinds())?;
        let runs = plan::expand(&suite, &kinds(), Seed(1), None);
        let describe = |run: &plan::PlannedRun| format!("{}: {}", run.id, run.target);
        Ok(runs.unwrap().iter().map(describe).collect())
    }

    #[test]
    fn every_run_gets_the_settings_and_no_canary_keeps_its_own() {
        assert_eq!(planned(&[]).unwrap().len(), 8, "three canaries have a control each");
        assert_eq!(
            planned(&["sync=2", "nodes=5"]).unwrap(),
            [
                "killed: kv, 5 nodes, reads leader, sync 2",
                "canary-killed: kv, 5 nodes, reads leader, sync 2",
                "idle: kv, 5 nodes, reads leader, sync 2",
                "local: kv, 5 nodes, reads local, sync 2",
            ]
        );
    }

    #[test]
    fn a_failed_run_is_tried_with_the_safeguard_and_then_with_the_settings_of_the_suite() {
        let text =
            SUITE.replace("workload: set", "workload: { register: { compare-and-sets: 0 } }");
        let suite = parse("s.yaml", &text, &kinds()).unwrap();
        let assignments = ["sync=0", "reads=any"].map(|argument| argument.parse().unwrap());
        let (suite, alternatives) = apply(suite, &assignments, &kinds()).unwrap();
        let runs = plan::expand(&suite, &kinds(), Seed(1), None).unwrap();
        let tried = |name: &str| -> Vec<String> {
            let run = runs.iter().find(|run| run.name() == name).unwrap();
            let others = alternatives.for_run(run, &kinds());
            assert!(
                others.iter().all(|other| other.seed == run.seed && other.faults == run.faults)
            );
            others.iter().map(|other| other.target.to_string()).collect()
        };
        let suite_target = "kv, 3 nodes, reads leader, sync 1";
        assert_eq!(tried("killed"), [suite_target]);
        assert_eq!(tried("canary-killed"), ["kv, 3 nodes, reads any, sync 1", suite_target]);
        assert_eq!(tried("idle"), ["kv, 3 nodes, reads leader, sync 0", suite_target]);
    }

    #[test]
    fn settings_are_validated_and_each_error_is_reported_once() {
        let error = planned(&["synk=2"]).unwrap_err().to_string();
        assert_eq!(error.matches("has no setting `synk`").count(), 1, "{error}");
        assert!(error.contains("`sync`?"), "{error}");
        assert!(
            planned(&["sync=always"]).unwrap_err().to_string().contains("`sync` is not a number")
        );
        assert!(planned(&["nodes=2"]).unwrap_err().to_string().contains("in the test `killed`, "));
        assert!(
            planned(&["sync=0", "sync=1"])
                .unwrap_err()
                .to_string()
                .contains("`sync` is given twice")
        );
    }

    #[test]
    fn the_number_of_nodes_cannot_change_if_a_fault_names_a_sidecar() {
        let text =
            SUITE.replace("driver: d", "driver: d, sidecars: { agent: a }").replace("n3", "n4");
        let error = planned_in(&text, &["nodes=5"]).unwrap_err().to_string();
        assert!(error.contains("`killed` names a sidecar or a service"), "{error}");
        assert!(planned_in(&text, &["nodes=3", "sync=0"]).is_ok());
    }

    #[test]
    fn an_assignment_needs_a_name_and_may_have_equals_signs_in_its_value() {
        let options = Assignment::Setting("options".into(), "--timeout=5".into());
        assert_eq!("options=--timeout=5".parse(), Ok(options));
        for text in ["wait", "=1", "nodes=0", "nodes=many"] {
            assert!(text.parse::<Assignment>().is_err(), "{text}");
        }
    }
}
