//! The symptoms that do not fail a run: known bugs, and nodes that refuse to run on damaged data.
//!
//! Both remove only the observations that match them. If n2 crashes with a known bug, the other nodes must
//! still catch up, serve and keep their data, and a different crash of n3 still fails the run.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Check, CheckName, Event, Expectation, FaultRecord, KnownBug, OnData, Outcome, Symptom,
};

use crate::facts::Facts;
use crate::measure::END;

const CRASH: Symptom = Symptom::Check(CheckName::NoCrash);

/// Returns all that `run` may show without failing, apart from what a canary expects.
pub(crate) fn expectation(run: &Facts<'_>) -> Expectation {
    let mut tolerated = Expectation::default();
    for bug in &run.setup.known {
        let of_bug = allowed_by(bug, run);
        tolerated.may_break.extend(of_bug.may_break);
        tolerated.may_crash.extend(of_bug.may_crash);
    }

    tolerated.may_crash.extend(stopped_by_damage(run));
    tolerated
}

/// Returns the nodes that have crashed because a fault damaged their data.
pub(crate) fn stopped_by_damage(run: &Facts<'_>) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::new();
    for fault in &run.faults {
        let victims = fault.victims.iter().copied();
        nodes.extend(victims.filter(|node| has_refused_damage(*node, fault, run)));
    }
    nodes
}

/// Returns the `issue` of each known bug, and whether it explains a symptom in `checks`.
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
    let explains = |check: &Check| allowed.unexpected(check).len() < check.symptoms().len();
    !allowed.may_crash.is_empty() || checks.iter().any(explains)
}

/// Returns what one known bug allows in this run: nothing, unless the run meets its conditions.
fn allowed_by(bug: &KnownBug, run: &Facts<'_>) -> Expectation {
    let loggers = bug.log.as_deref().map(|text| nodes_that_logged(text, run));
    if !bug.under.is_subset(&run.fault_classes())
        || loggers.as_ref().is_some_and(BTreeSet::is_empty)
    {
        return Expectation::default();
    }

    let mut allowed = Expectation::default();
    allowed.may_break.extend(bug.symptoms.iter().filter(|symptom| **symptom != CRASH).cloned());
    if bug.symptoms.contains(&CRASH) {
        // Another node may have crashed for another reason.
        let crashed = run.crashes.iter().map(|crash| crash.node);
        let has_logged = |node: &NodeId| loggers.as_ref().is_none_or(|nodes| nodes.contains(node));
        allowed.may_crash.extend(crashed.filter(has_logged));
    }
    allowed
}

fn nodes_that_logged(wanted: &str, run: &Facts<'_>) -> BTreeSet<NodeId> {
    let nodes = run.events.iter().filter_map(|record| match &record.event {
        Event::KnownBugLogged { node, text } if text == wanted => Some(*node),
        _ => None,
    });
    nodes.collect()
}

/// Returns whether `fault` damaged a node's data, and the node has crashed only because of that.
///
/// Stopping is the safe response to damage, and many stores do it with a panic. A node may come across a
/// flipped bit at any time, but it must notice missing data while it starts.
fn has_refused_damage(node: NodeId, fault: &FaultRecord, run: &Facts<'_>) -> bool {
    let Some(damaged) = fault.began() else { return false };
    let noticed_by = match fault.on_data {
        Some(OnData::Corrupted) => END,
        Some(OnData::Damaged) => fault.healed.unwrap_or(END),
        _ => return false,
    };

    // A crash that only the log shows has no time, so it is judged by the node's exits.
    let own = Vec::from_iter(run.crashes.iter().filter(|crash| crash.node == node));
    let times = Vec::from_iter(own.iter().filter_map(|crash| crash.at));
    let is_explained = match times[..] {
        [] => noticed_by == END,
        _ => times.iter().all(|at| (damaged..=noticed_by).contains(at)),
    };
    !own.is_empty() && is_explained
}
