//! The symptoms that do not fail a run: known bugs, and nodes that refuse to run on damaged data.
//!
//! Both only excuse the observations that match them. For example, if n2 crashes with a known bug,
//! the other nodes must still catch up, serve requests and keep their data, and a different crash
//! on n3 still fails the run.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::Judgement;
use splitbrain_record::{Expectation, FaultRecord, OnData};

use crate::facts::{Crash, Facts};
use crate::known::{covered_by, explains};
use crate::measure::END;

/// Returns everything that `run` may show without failing, apart from what a canary expects. Without
/// `judgements`, we can't tell whether an anomaly came before a known bug's fault, and assume that it didn't.
pub(crate) fn expectation(run: &Facts<'_>, judgements: &[Judgement]) -> Expectation {
    let mut tolerated = Expectation::default();
    for bug in &run.setup.known {
        tolerated.may_break.extend(covered_by(bug, run, judgements));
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
