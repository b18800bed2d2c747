//! Describes what a pass demonstrated, such as `no lost writes (8 verified)`, and what we couldn't
//! check.

use std::collections::{BTreeMap, BTreeSet};

use consistency_checker::final_state::agreement;
use splitbrain_history::level::Level;
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_judge::verification::is_unverified;
use splitbrain_record::{
    Check, CheckName, FaultKind, FaultRecord, Metric, Outcome, RunRecord, SuiteRecord, units,
};

use crate::text::layout::document::Document;

/// Returns a phrase for each guarantee that held in these runs.
pub(crate) fn guarantees(runs: &[&RunRecord]) -> Vec<String> {
    let faults: BTreeSet<FaultKind> = runs.iter().flat_map(|run| run.verified().faults).collect();
    let verified = runs.iter().filter(|run| !is_unverified(run)).flat_map(|run| run.workloads());
    let verified: Vec<&RunRecord> = verified.collect();
    let runs: &[&RunRecord] = &runs.iter().flat_map(|run| run.workloads()).collect::<Vec<_>>();

    let mut all: Vec<_> = consistent(&verified).into_iter().collect();
    all.extend(durable(&verified, &faults));
    if !runs.iter().any(|run| may_have_diverged(run)) {
        all.extend(where_checked(
            "all replicas ended with the same data",
            runs,
            has_equal_replicas,
        ));
    }

    let with_faults: Vec<&RunRecord> = runs
        .iter()
        .copied()
        .filter(|run| run.faults.iter().any(FaultRecord::took_effect))
        .collect();
    let served = "the cluster served requests again after the faults";
    if !with_faults.iter().any(|run| is_unmet(run, &CheckName::Serving)) {
        all.extend(where_checked(served, &with_faults, is_serving));
    }

    all.extend(gates(runs));

    let assertions = held(runs, "assertion", |name| matches!(name, CheckName::Assertion(_)));
    all.extend(assertions.map(|count| format!("{count} held")));
    let scripts =
        held(runs, "script", |name| matches!(name, CheckName::Command(_) | CheckName::User(_)));
    all.extend(scripts.map(|count| format!("{count} of yours passed")));
    all
}

/// Lists the user's gates that held, each with its worst value in any run.
fn gates(runs: &[&RunRecord]) -> Option<String> {
    let mut worst = BTreeMap::new();
    for gate in runs.iter().flat_map(|run| run.gates()).filter(|gate| gate.outcome.is_held()) {
        let (CheckName::Gate(metric), Some(value)) = (&gate.name, gate.measurement) else {
            continue;
        };
        let badness = match metric {
            Metric::Availability => -value.at_least,
            _ => value.at_most.unwrap_or(value.at_least),
        };

        let entry = worst.entry(&gate.name).or_insert((badness, gate));
        if badness > entry.0 {
            *entry = (badness, gate);
        }
    }

    let describe = |gate: &Check| format!("{} {} ({})", gate.name, gate.outcome.text(), gate.rule);
    let gates: Vec<String> = worst.values().map(|(_, gate)| describe(gate)).collect();
    (!gates.is_empty()).then(|| format!("gates held: {}", gates.join("; ")))
}

/// Lists the checks that did not apply, for the full report.
pub(crate) fn limits(doc: &mut Document, suite: &SuiteRecord) {
    let runs: Vec<_> = suite.runs.iter().flat_map(RunRecord::workloads).collect();
    let subjects = distinct(runs.iter().flat_map(|run| not_checked(run)));
    if !subjects.is_empty() {
        doc.heading("NOT CHECKED", "");
    }
    for subject in subjects {
        doc.items("  ", with_share(&subject, &runs, |run| not_checked(run).contains(&subject)));
    }
}

/// Counts the distinct checks of one kind that held.
fn held(runs: &[&RunRecord], noun: &str, is_wanted: fn(&CheckName) -> bool) -> Option<String> {
    let held = runs.iter().flat_map(|run| &run.checks).filter(|check| check.outcome.is_held());
    let names: BTreeSet<_> = held.map(|check| &check.name).filter(|name| is_wanted(name)).collect();
    (!names.is_empty()).then(|| units::counted(names.len() as u64, noun))
}

fn passed(run: &RunRecord) -> impl Iterator<Item = &Judgement> {
    run.judgements.iter().filter(|judgement| judgement.verdict == Verdict::Pass)
}

/// Names the consistency levels that were checked. Returns `None` if no run has a history.
fn consistent(runs: &[&RunRecord]) -> Option<String> {
    runs.iter().find(|run| !run.judgements.is_empty())?;
    if runs.iter().any(|run| run.verdict == Verdict::Fail) {
        return Some("no anomalies apart from known bugs".to_string());
    }

    let checkers =
        runs.iter().flat_map(|run| passed(run)).map(|judgement| judgement.checker.clone());
    Some(match &distinct(checkers.filter(|name| name.parse::<Level>().is_ok()))[..] {
        [] => "no anomalies".to_string(),
        levels => format!("no anomalies (consistency: {})", levels.join(", ")),
    })
}

/// Describes the verified writes, or returns `None` if any run may have lost a write. A run can
/// pass despite a loss, if the loss is a known bug. `faults` are those under which the data was verified.
fn durable(runs: &[&RunRecord], faults: &BTreeSet<FaultKind>) -> Option<String> {
    let runs: Vec<_> = runs.iter().filter(|run| run.commands.is_empty()).collect();
    if runs.is_empty() {
        return None;
    }

    let mut verified = 0;
    for run in &runs {
        verified += passed(run).find_map(Judgement::verified_writes)?.verified;
    }

    let verified = units::count(verified);
    let were_restarted = runs.iter().all(|run| run.has_held(&CheckName::Durable));
    let when = if were_restarted { " after restarting all nodes" } else { "" };

    // A kill leaves the page cache intact, so it says nothing about syncs.
    Some(if faults.contains(&FaultKind::PowerFailure) {
        format!("no lost writes, even after a power failure ({verified} verified{when})")
    } else {
        format!("no lost writes ({verified} verified{when}), but no power failure was tested")
    })
}

/// Returns whether a check applied to a run, but did not hold. The run may still pass, as with a
/// known bug, but then no other run can earn that guarantee its check mark.
fn is_unmet(run: &RunRecord, name: &CheckName) -> bool {
    let mut checks = run.checks.iter().filter(|check| check.name == *name);
    checks.any(|check| {
        !check.outcome.is_held() && !matches!(check.outcome, Outcome::NotApplicable(_))
    })
}

fn may_have_diverged(run: &RunRecord) -> bool {
    let mut compared = run.judgements.iter().filter(|found| found.checker == agreement::NAME);
    is_unmet(run, &CheckName::Replicas) || compared.any(|found| found.verdict == Verdict::Fail)
}

fn has_equal_replicas(run: &RunRecord) -> bool {
    run.has_held(&CheckName::Replicas)
        && passed(run).any(|judgement| judgement.checker == agreement::NAME)
}

fn is_serving(run: &RunRecord) -> bool {
    // Skip commands, since a driver that ignores errors succeeds even if the store doesn't serve
    // it.
    run.commands.is_empty() && run.has_held(&CheckName::Serving)
}

/// Returns the checks that do not apply, and how the network differed from a real network.
fn not_checked(run: &RunRecord) -> Vec<String> {
    let limits = run.checks.iter().filter(|check| {
        matches!(check.outcome, Outcome::NotApplicable(_)) || check.name == CheckName::Network
    });
    limits.map(|check| format!("{} ({})", check.name, check.outcome.text())).collect()
}

/// Returns a guarantee that no run broke, and says so if only some runs could check it.
fn where_checked(
    guarantee: &str,
    runs: &[&RunRecord],
    held: fn(&RunRecord) -> bool,
) -> Option<String> {
    let suffix = if runs.iter().all(|run| held(run)) { "" } else { ", as checked" };
    with_share(&format!("{guarantee}{suffix}"), runs, held)
}

/// Returns `subject` if it applies to any run. If it doesn't apply to all runs, adds how many it
/// applies to.
fn with_share(
    subject: &str,
    runs: &[&RunRecord],
    applies: impl Fn(&RunRecord) -> bool,
) -> Option<String> {
    let has_several = runs.iter().any(|run| !run.alongside.is_empty());
    let unit = if has_several { "histories" } else { "tests" };

    match runs.iter().filter(|run| applies(run)).count() {
        0 => None,
        all if all == runs.len() => Some(subject.to_string()),
        some => Some(format!("{subject} in {some} of {} {unit}", runs.len())),
    }
}

/// Removes duplicates, keeping the order.
fn distinct(items: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    items.filter(|item| seen.insert(item.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    #[test]
    fn a_guarantee_that_one_run_broke_gets_no_check_mark() {
        let with_serving = |outcome| {
            let mut run = samples::lost_write_on_raft().0.runs.remove(0);
            let (name, rule) = (CheckName::Serving, String::new());
            run.checks = vec![Check { name, rule, outcome, measurement: None, excuse: None }];
            run
        };
        let held = with_serving(Outcome::Held(String::new()));
        let beside = |other| {
            let lines = guarantees(&[&held, &with_serving(other)]);
            lines.into_iter().find(|line| line.contains("served"))
        };

        assert_eq!(beside(Outcome::broken("a known bug")), None);
        let partly = beside(Outcome::NotApplicable(String::new())).unwrap();
        assert!(partly.ends_with("after the faults, as checked in 1 of 2 tests"), "{partly}");
    }
}
