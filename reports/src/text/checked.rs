//! The lines of a pass that say what was checked, and what could not be.

use std::collections::BTreeSet;

use consistency_checker::check::table::needs_final_reads;
use consistency_checker::final_state::agreement;
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_record::{CheckName, Outcome, RunRecord, units};

/// Returns one line on what these runs checked, and one on what they could not, if there is anything.
pub(super) fn lines(runs: &[&RunRecord]) -> Vec<String> {
    let runs: &[&RunRecord] = &Vec::from_iter(runs.iter().flat_map(|run| run.workloads()));

    let mut checked = distinct(runs.iter().flat_map(|run| checkers(run)));
    checked.extend(held(runs, "assertion", |name| matches!(name, CheckName::Assertion(_))));
    let commands = held(runs, "command", |name| matches!(name, CheckName::Command(_)));
    checked.extend(commands.map(|commands| format!("the exit codes of {commands}")));
    checked.extend(durable(runs));
    checked.extend(with_share("replicas equal", runs, has_equal_replicas));
    checked.extend(with_share("serving", runs, is_serving));

    let mut unchecked = Vec::new();
    for subject in distinct(runs.iter().flat_map(|run| not_checked(run))) {
        unchecked.extend(with_share(&subject, runs, |run| not_checked(run).contains(&subject)));
    }

    let mut lines = Vec::new();
    for (label, items) in [
        ("Checked", checked),
        ("Not checked", unchecked),
        ("Never run", super::commands::never_run(runs)),
    ] {
        if !items.is_empty() {
            lines.push(format!("{label}: {}.", items.join(", ")));
        }
    }
    lines
}

/// Counts the distinct checks of one kind that held.
fn held(runs: &[&RunRecord], noun: &str, is_wanted: fn(&CheckName) -> bool) -> Option<String> {
    let held = runs.iter().flat_map(|run| &run.checks).filter(|check| check.outcome.is_held());
    let names = BTreeSet::from_iter(held.map(|check| &check.name).filter(|name| is_wanted(name)));
    (!names.is_empty()).then(|| units::counted(names.len() as u64, noun))
}

fn passed(run: &RunRecord) -> impl Iterator<Item = &Judgement> {
    run.judgements.iter().filter(|judgement| judgement.verdict == Verdict::Pass)
}

/// Returns the checkers that the load has passed. Those of the final state are named by their questions.
fn checkers(run: &RunRecord) -> impl Iterator<Item = String> {
    passed(run).map(|judgement| judgement.checker.clone()).filter(|name| !needs_final_reads(name))
}

/// Returns `None` unless all runs lost nothing. A run can pass with a loss that is a known bug.
fn durable(runs: &[&RunRecord]) -> Option<String> {
    let runs = Vec::from_iter(runs.iter().filter(|run| run.commands.is_empty()));
    if runs.is_empty() {
        return None;
    }

    let mut verified = 0;
    for run in &runs {
        verified += passed(run).find_map(Judgement::verified_writes)?.verified;
    }

    let were_restarted = runs.iter().all(|run| run.has_held(&CheckName::Durable));
    let claim = if were_restarted { "durable" } else { "no lost writes" };
    Some(format!("{claim} ({} read back)", units::counted(verified, "write")))
}

fn has_equal_replicas(run: &RunRecord) -> bool {
    run.has_held(&CheckName::Replicas)
        && passed(run).any(|judgement| judgement.checker == agreement::NAME)
}

fn is_serving(run: &RunRecord) -> bool {
    // A driver that ignores errors succeeds without being served.
    run.commands.is_empty() && run.has_held(&CheckName::Serving)
}

/// Returns the checks that do not apply, and the ways in which the network differed from a real one.
fn not_checked(run: &RunRecord) -> Vec<String> {
    let limits = run.checks.iter().filter(|check| {
        matches!(check.outcome, Outcome::NotApplicable(_)) || check.name == CheckName::Network
    });
    limits.map(|check| format!("{} ({})", check.name, check.outcome.text())).collect()
}

/// Returns the subject if it applies to any run, with their number unless it applies to all.
fn with_share(
    subject: &str,
    runs: &[&RunRecord],
    applies: impl Fn(&RunRecord) -> bool,
) -> Option<String> {
    let has_several = runs.iter().any(|run| !run.alongside.is_empty());
    let unit = if has_several { "workload" } else { "run" };

    match runs.iter().filter(|run| applies(run)).count() {
        0 => None,
        all if all == runs.len() => Some(subject.to_string()),
        some => Some(format!("{subject} in {}", units::counted(some as u64, unit))),
    }
}

/// Removes repetitions, and keeps the order.
fn distinct(items: impl Iterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    items.filter(|item| seen.insert(item.clone())).collect()
}
