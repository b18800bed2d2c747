//! The symptoms that do not fail a run: known bugs, and nodes that refuse to run on damaged data.
//!
//! Both only excuse the observations that match them. For example, if n2 crashes with a known bug,
//! the other nodes must still catch up, serve requests and keep their data, and a different crash
//! on n3 still fails the run.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Check, CheckName, Event, Expectation, FaultRecord, KnownBug, OnData, Outcome, Symptom,
};

use crate::facts::{Crash, Facts};
use crate::measure::END;

const CRASH: Symptom = Symptom::Check(CheckName::NoCrash);

/// Returns everything that `run` may show without failing, apart from what a canary expects.
pub(crate) fn expectation(run: &Facts<'_>) -> Expectation {
    let mut tolerated = Expectation::default();
    for bug in &run.setup.known {
        tolerated.may_break.extend(allowed_by(bug, run).may_break);
    }

    // A known crash does not excuse a different crash on the same node.
    let is_known = |crash: &&Crash| run.setup.known.iter().any(|bug| explains(bug, crash, run));
    let (known, new): (Vec<&Crash>, Vec<&Crash>) = run.crashes.iter().partition(is_known);
    tolerated.may_crash.extend(known.iter().map(|crash| crash.node));
    tolerated.may_crash.retain(|node| new.iter().all(|crash| crash.node != *node));

    tolerated.may_crash.extend(stopped_by_damage(run));
    tolerated
}

/// Returns the nodes that crashed because a fault damaged their data.
pub(crate) fn stopped_by_damage(run: &Facts<'_>) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::new();
    for fault in &run.faults {
        let victims = fault.victims.iter().copied();
        nodes.extend(victims.filter(|node| has_refused_damage(*node, fault, run)));
    }
    nodes
}

/// Returns each known bug's `issue`, and whether the bug explains a symptom in `checks`.
pub(crate) fn known_bugs(run: &Facts<'_>, checks: &[Check]) -> BTreeMap<String, bool> {
    let mut by_issue = BTreeMap::new();
    for bug in &run.setup.known {
        *by_issue.entry(bug.issue.clone()).or_default() |= has_appeared(bug, run, checks);
    }
    by_issue
}

/// Requires that no known bug appeared after its `until`. Returns `None` if none appeared.
pub(crate) fn expiry(run: &Facts<'_>, checks: &[Check]) -> Option<Check> {
    let check = |outcome| Check::new(CheckName::KnownBugs, "none has expired", outcome);

    let mut issues = Vec::new();
    for bug in run.setup.known.iter().filter(|bug| has_appeared(bug, run, checks)) {
        if let Some(until) = bug.until.filter(|until| run.setup.day > *until) {
            return Some(check(Outcome::broken(format!(
                "{} was to be fixed by {until}",
                bug.issue
            ))));
        }
        issues.push(bug.issue.as_str());
    }
    (!issues.is_empty()).then(|| check(Outcome::Held(issues.join(", "))))
}

fn has_appeared(bug: &KnownBug, run: &Facts<'_>, checks: &[Check]) -> bool {
    let allowed = allowed_by(bug, run);
    let shows = |check: &Check| allowed.unexpected(check).len() < check.symptoms().len();
    checks.iter().any(shows) || run.crashes.iter().any(|crash| explains(bug, crash, run))
}

/// Returns the symptoms other than crashes that a known bug allows in this run.
fn allowed_by(bug: &KnownBug, run: &Facts<'_>) -> Expectation {
    let mut allowed = Expectation::default();
    if matches(bug, run, |_, _| true) {
        allowed.may_break.extend(bug.symptoms.iter().filter(|symptom| **symptom != CRASH).cloned());
    }
    allowed
}

/// Returns whether a crash is this known bug. The process that crashed must have logged the bug's text.
fn explains(bug: &KnownBug, crash: &Crash, run: &Facts<'_>) -> bool {
    let has_crashed =
        |node, start| node == crash.node && crash.start.is_none_or(|own| own == start);
    bug.symptoms.contains(&CRASH) && matches(bug, run, has_crashed)
}

/// Returns whether the run meets a known bug's conditions. `may_log` takes a node and its start
/// number (1 for the first start), and says whether that process's log counts.
fn matches(bug: &KnownBug, run: &Facts<'_>, may_log: impl Fn(NodeId, usize) -> bool) -> bool {
    let is_logged = |wanted: &String| {
        run.events.iter().any(|record| match &record.event {
            Event::KnownBugLogged { node, start, text } => text == wanted && may_log(*node, *start),
            _ => false,
        })
    };
    bug.under.is_subset(&run.fault_classes()) && bug.log.as_ref().is_none_or(is_logged)
}

/// Returns whether `fault` damaged a node's data, and the damage explains all the node's crashes.
///
/// Stopping is the safe response to damage, and many stores do it with a panic. A node may come
/// across a flipped bit at any time, but it must notice missing data during startup.
fn has_refused_damage(node: NodeId, fault: &FaultRecord, run: &Facts<'_>) -> bool {
    let Some(damaged) = fault.began() else { return false };
    let noticed_by = match fault.on_data {
        Some(OnData::Corrupted) => END,
        Some(OnData::Damaged) => fault.healed.unwrap_or(END),
        _ => return false,
    };

    // A crash that only the log shows has no timestamp, so we go by the node's exits.
    let own: Vec<_> = run.crashes.iter().filter(|crash| crash.node == node).collect();
    let times: Vec<_> = own.iter().filter_map(|crash| crash.at).collect();
    let is_explained = match times[..] {
        [] => noticed_by == END,
        _ => times.iter().all(|at| (damaged..=noticed_by).contains(at)),
    };
    !own.is_empty() && is_explained
}
