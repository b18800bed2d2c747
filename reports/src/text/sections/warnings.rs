//! Warnings for a suite that passed. Each warning says what the user can do about it; other
//! limitations only appear in the report.

use std::collections::BTreeSet;

use splitbrain_judge::{assertion_coverage, wording};
use splitbrain_record::log_line::template;
use splitbrain_record::{
    Check, CheckName, Event, FaultKind, Measurement, Metric, Outcome, Purpose, RunRecord,
    SuiteRecord, units,
};

use super::{commands, scenarios};
use crate::text::layout::words;
use crate::text::{LoadDetail, RunDetail};

pub(crate) fn all(suite: &SuiteRecord, detail: LoadDetail<'_>) -> Vec<String> {
    let runs: Vec<_> = suite.runs.iter().flat_map(RunRecord::workloads).collect();
    let mut warnings = Vec::new();

    let had_faults = runs.iter().any(|run| words::faults_seen(run).0 > 0);
    if !had_faults {
        let advice = if suite.plan.standard.is_empty() { " Add `faults` to a test." } else { "" };
        warnings.push(format!("the store was not tested under faults.{advice}"));
    }
    warnings.extend(quotes(suite));
    warnings.extend(remarks(suite));
    // A bug may need a fault that did not run.
    if had_faults && suite.plan.over_budget.is_empty() {
        warnings.extend(absent_bugs(&runs));
    }
    warnings.extend(super::errors::unknown_redirect(&runs));
    warnings.extend(runs.iter().find_map(|run| unread_member(run)));
    warnings.extend(runs.iter().find_map(|run| close_gate(run)));
    warnings.extend(
        runs.iter()
            .filter(|run| run.has_held(&CheckName::Network))
            .find_map(|run| lost_traffic(&detail(run)?)),
    );
    warnings.extend(
        runs.iter().find_map(|run| scenarios::known_failure(&suite.scenarios, &run.target)),
    );

    let never_run = commands::never_run(&runs);
    if !never_run.is_empty() {
        warnings.push(format!(
            "{} never ran. Use --repeat, or raise `duration` for a driver.",
            words::row(&never_run)
        ));
    }
    warnings.extend(never_held(&assertion_coverage(&suite.runs).never_held()));
    warnings
}

/// Warns if the members changed but the replicas were not compared. A new member may then have passed by
/// forwarding every read.
fn unread_member(run: &RunRecord) -> Option<String> {
    run.faults.iter().find(|fault| fault.kind == FaultKind::Membership && fault.took_effect())?;
    let Outcome::NotApplicable(why) = &run.check(&CheckName::Replicas)?.outcome else {
        return None;
    };
    Some(format!("the members changed, but their own copies of the data were not compared: {why}."))
}

/// Quotes each distinct safe stop and each distinct panic once, with the first test that had it.
fn quotes(suite: &SuiteRecord) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut quotes = Vec::new();
    for test in suite.runs.iter().filter(|run| run.purpose == Purpose::Test) {
        let new = test.quotes.iter().filter(|fact| seen.insert(template(fact)));
        quotes.extend(new.map(|fact| format!("in {}, {fact}.", test.name)));
    }
    quotes
}

/// Returns the other remarks on the first few tests that have any. Skips canaries, since they are
/// expected to misbehave.
fn remarks(suite: &SuiteRecord) -> Vec<String> {
    const TESTS_MAX: usize = 3;

    let mut tests: Vec<_> = suite.runs.iter().filter(|run| run.purpose == Purpose::Test).collect();
    // The remarks on a crash image only describe it.
    tests.retain(|test| test.crash_images.is_none());
    tests.retain(|test| test.workloads().any(|own| !own.remarks.is_empty()));
    // The standard suite's first tests show how the store fails over. Many later faults are meant
    // to be too short for that.
    tests.retain(|test| test.resources.is_some() || !test.id.test.is_standard);

    let mut warnings = Vec::new();
    for test in tests.iter().take(TESTS_MAX) {
        // Commands have no history, so the workload that runs alongside them has more to say.
        let remarks =
            test.workloads().map(|workload| &workload.remarks).max_by_key(|all| all.len());
        warnings
            .extend(remarks.into_iter().flatten().map(|fact| format!("in {}, {fact}.", test.name)));
    }
    if tests.len() > TESTS_MAX {
        let more = units::counted((tests.len() - TESTS_MAX) as u64, "more test");
        warnings.push(format!("the report has such notes on {more}."));
    }
    warnings
}

/// Names the known bugs that didn't appear in any test.
fn absent_bugs(runs: &[&RunRecord]) -> Option<String> {
    let seen: BTreeSet<_> = runs.iter().flat_map(|run| run.known_bugs_seen()).collect();
    let listed: BTreeSet<_> = runs.iter().flat_map(|run| run.known_bugs.keys()).collect();
    let absent = listed.into_iter().filter(|issue| !seen.contains(issue.as_str()));
    let absent: Vec<_> = absent.map(|issue| format!("\"{issue}\"")).collect();

    match absent.as_slice() {
        [] => None,
        [bug] => Some(format!(
            "the known bug {bug} did not appear. If it is fixed, remove it from `known`."
        )),
        bugs => Some(format!(
            "the known bugs {} did not appear. If one is fixed, remove it from `known`.",
            words::row(bugs)
        )),
    }
}

/// Names the assertions that should have held at least once, but never did.
pub(crate) fn never_held(messages: &[String]) -> Option<String> {
    (!messages.is_empty()).then(|| {
        format!("{} never held. Run for longer, or with other faults.", wording::messages(messages))
    })
}

fn close_gate(run: &RunRecord) -> Option<String> {
    let Check { name, rule, outcome, .. } = run.gates().find(|gate| is_close(gate))?;
    Some(format!(
        "{name} in {} was {}, close to its limit ({rule}). Relax the limit if that is normal.",
        run.name,
        outcome.text()
    ))
}

/// Returns whether one of the suite's gates held with a value within a fifth of its limit.
fn is_close(gate: &Check) -> bool {
    const CLOSE: f64 = 0.8;

    let (CheckName::Gate(metric), Some(measurement)) = (&gate.name, gate.measurement) else {
        return false;
    };
    let Measurement { limit, at_least, at_most, .. } = measurement;
    let is_near = match metric {
        Metric::Availability => limit > CLOSE * at_least,
        _ => at_most.is_some_and(|value| value > CLOSE * limit),
    };
    is_near && gate.outcome.is_held()
}

fn lost_traffic(detail: &RunDetail) -> Option<String> {
    detail.events.iter().find_map(|record| match &record.event {
        Event::Network(finding) => Some(format!("{finding}; {}.", finding.remedy()?)),
        _ => None,
    })
}
