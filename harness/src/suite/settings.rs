//! A suite with settings from the command line: `splitbrain run --set profile=async`.
//!
//! The user asks what the store loses with these settings. A canary predicts a failure for other
//! settings, so it becomes an ordinary run, and only its workload and its faults stay.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use splitbrain_reports::record::Expectation;

use super::target::{TargetKind, TargetSpec};
use super::validate::validate;
use super::{Suite, limits};

/// A setting of a target and its value, written `NAME=VALUE`. The name `nodes` is the size of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// The number of nodes.
    Nodes(u16),
    /// The name of a setting or of a switch, and its value.
    Setting(String, String),
}

impl FromStr for Assignment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            Some(("nodes", number)) => match number.parse() {
                Ok(nodes @ 1..=limits::NODES_MAX) => Ok(Assignment::Nodes(nodes)),
                _ => Err(format!("expected 1 to {} nodes", limits::NODES_MAX)),
            },
            Some((name, value)) if !name.is_empty() => {
                Ok(Assignment::Setting(name.to_string(), value.to_string()))
            }
            _ => Err("expected NAME=VALUE; `splitbrain list targets` prints the names".to_string()),
        }
    }
}

/// The suite with these settings in every run, and with ordinary runs in place of its canaries.
/// Without assignments the suite stays as it is.
///
/// # Errors
///
/// Why the target or a run cannot have these settings, and what to write instead.
pub fn apply(
    mut suite: Suite,
    assignments: &[Assignment],
    kinds: &[TargetKind],
) -> Result<Suite, String> {
    if assignments.is_empty() {
        return Ok(suite);
    }
    make_canaries_ordinary(&mut suite);
    let mut change = TargetSpec { nodes: 0, ..TargetSpec::of_kind("") };
    for assignment in assignments.iter().cloned() {
        match assignment {
            Assignment::Nodes(nodes) => change.nodes = nodes,
            Assignment::Setting(name, value) => drop(change.set.insert(name, value)),
        }
    }
    let targets = suite.runs.iter_mut().map(|run| &mut run.target).chain([&mut suite.target]);
    for target in targets.flatten() {
        *target = change.clone().over(target, kinds);
    }
    // Every run with a target of its own repeats the finding of the suite's target.
    let mut errors = BTreeMap::new();
    for finding in validate(&suite, kinds) {
        let mut error = format!("--set: {}", finding.message);
        if !finding.label.is_empty() {
            error.push_str(&format!("; {}", finding.label));
        }
        error.extend(finding.help.map(|help| format!("\n  = help: {help}")));
        errors.entry(finding.message).or_insert(error);
    }
    match errors.is_empty() {
        true => Ok(suite),
        false => Err(errors.into_values().collect::<Vec<_>>().join("\nerror: ")),
    }
}

/// Takes from each canary its prediction, its control and the settings that weaken it.
fn make_canaries_ordinary(suite: &mut Suite) {
    let names: BTreeSet<String> = suite.runs.iter().map(|run| run.name.clone()).collect();
    for run in suite.runs.iter_mut().filter(|run| run.expect != Expectation::Pass) {
        (run.expect, run.control) = (Expectation::Pass, None);
        if let (Some(own), Some(usual)) = (&mut run.target, &suite.target)
            && own.kind == usual.kind
        {
            // The faults of the run may name its nodes, so their number stays.
            *own = TargetSpec { nodes: own.nodes, ..usual.clone() };
        }
        let name = run.name.strip_prefix("canary-");
        if let Some(name) = name.filter(|name| !name.is_empty() && !names.contains(*name)) {
            run.name = name.to_string();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::tests::kinds;
    use crate::suite::{parse, plan};
    use splitbrain_workloads::seed::Seed;

    const SUITE: &str = r#"
suite: s
target: { run: "kv {sync} {reads}", set: { sync: "1", reads: leader }, driver: d }
runs:
  - { name: killed, workload: set, faults: [{ kill: { node: n3, at: 1s, for: 1s } }] }
  - { name: canary-killed, workload: set, expect: { fail-without-faults: lost-write },
      target: { set: { sync: 0 } }, control: { set: { sync: 1 } } }
  - { name: canary-idle, workload: set, expect: { fail-without-faults: stale-read },
      target: { set: { reads: any } }, control: { set: { reads: leader } } }
  - { name: local, workload: set, target: { set: { reads: local } } }
"#;

    /// The name and the target of each planned run.
    fn planned(assignments: &[&str]) -> Result<Vec<String>, String> {
        let text =
            SUITE.replace("workload: set", "workload: { register: { compare-and-sets: 0 } }");
        let suite = parse("s.yaml", &text, &kinds()).unwrap_or_else(|error| panic!("{error}"));
        let assignments: Vec<_> = assignments.iter().map(|it| it.parse().unwrap()).collect();
        let runs = plan::expand(&apply(suite, &assignments, &kinds())?, &kinds(), Seed(1), None);
        let told = |run: &plan::PlannedRun| format!("{}: {}", run.name, run.target);
        Ok(runs.unwrap().iter().map(told).collect())
    }

    #[test]
    fn every_run_gets_the_settings_and_no_canary_keeps_its_own() {
        assert_eq!(planned(&[]).unwrap().len(), 6, "two canaries have a control each");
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
    fn settings_are_checked_like_those_in_a_file_and_each_error_is_told_once() {
        let error = planned(&["synk=2"]).unwrap_err();
        assert_eq!(error.matches("has no setting `synk`").count(), 1, "{error}");
        assert!(error.contains("`sync`?"), "{error}");
        assert!(planned(&["sync=always"]).unwrap_err().contains("`sync` is no number"));
        assert!(planned(&["nodes=2"]).unwrap_err().contains("n3"));
    }

    #[test]
    fn a_value_may_have_equals_signs_and_a_name_must_be_there() {
        let options = Assignment::Setting("options".into(), "--timeout=5".into());
        assert_eq!("options=--timeout=5".parse(), Ok(options));
        for text in ["wait", "=1", "nodes=0", "nodes=many"] {
            assert!(text.parse::<Assignment>().is_err(), "{text}");
        }
    }
}
