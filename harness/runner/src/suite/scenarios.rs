//! Lists the tests in all suites that ship with a store. The `--set` report uses this to say which
//! tests it left out, and which of them are known to break a setting.

use splitbrain_record::{Scenario, Weakness};
use splitbrain_targets::{KnownTargets, embedded};

use super::{Run, Suite, complete_targets};

/// Returns the shipped scenarios for the store that `selected` tests, or none for a user's own
/// store. `selected` only contains the runs that will be executed.
pub fn list(selected: &Suite, kinds: &KnownTargets) -> Vec<Scenario> {
    let test_targets = selected.tests.iter().flat_map(|run| &run.target);
    let Some(target) = selected.target.iter().chain(test_targets).next() else { return Vec::new() };

    let mut scenarios = Vec::new();
    for (file, text) in embedded::suites_beside(&target.kind) {
        let suite = read(file, text, kinds);
        let is_selected = |run: &Run| {
            suite.suite == selected.suite && selected.tests.iter().any(|own| is_same(own, run))
        };
        scenarios.extend(suite.tests.iter().map(|run| Scenario {
            suite: suite.suite.clone(),
            run: run.name.clone(),
            is_left_out: !is_selected(run),
            weakness: weakness(run, &suite, kinds),
        }));
    }
    scenarios
}

/// Reads a shipped suite without validating it, which could need programs that are not installed.
fn read(file: &str, text: &str, kinds: &KnownTargets) -> Suite {
    let (mut suite, document) =
        splitbrain_config::parse(file, text).expect("shipped suites are valid");
    complete_targets(&mut suite, &document, kinds).expect("shipped suites are valid");
    suite
}

/// Compares runs by what happens in them, because `--set` renames and merges runs.
fn is_same(first: &Run, second: &Run) -> bool {
    first.workload == second.workload
        && first.faults == second.faults
        && first.mix == second.mix
        && first.backup == second.backup
        && first.consistency == second.consistency
}

/// Returns the anomaly that a canary demonstrates, and the setting that differs from its control.
fn weakness(run: &Run, suite: &Suite, kinds: &KnownTargets) -> Option<Weakness> {
    let anomaly = run.expect.anomaly()?;
    let weak = run.target.as_ref().or(suite.target.as_ref())?.with_defaults(kinds).all_settings();
    let protected = run.control.as_ref()?.with_defaults(kinds).all_settings();

    let setting =
        weak.keys().chain(protected.keys()).find(|name| weak.get(*name) != protected.get(*name))?;
    let value = weak.get(setting).cloned().unwrap_or_default();
    Some(Weakness { anomaly, setting: setting.clone(), value })
}
