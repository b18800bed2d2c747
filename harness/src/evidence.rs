//! Decides whether a run tested enough to pass: operations of every kind, at every node, and faults
//! that took effect.
//!
//! A checker passes an empty history, which says nothing about the store. Such a run is `undecided`.
//! This file reads the history, the records of the faults and the plan, but never a verdict.
//! Every threshold stands at the top, with its reason.

use std::collections::{BTreeSet, HashSet};

use splitbrain_reports::measure::cluster::Cluster;
use splitbrain_reports::measure::coverage::{self, Coverage};
use splitbrain_reports::measure::fault_coverage::Hit;
use splitbrain_reports::record::{Effect, EvidenceRecord, FaultRecord, Part, RegionsRecord};
use splitbrain_reports::units;
use splitbrain_workloads::history::{History, Operation};
use splitbrain_workloads::operation::{NodeId, Op, OpKind};

use crate::run::Traces;
use crate::suite::plan::{End, PlannedFault, PlannedRun};
use crate::suite::require::Requirement;

/// Operations of each kind that must have succeeded. Below ten, one client's start-up can be all there
/// was of a kind.
const OF_EACH_KIND: u64 = 10;

/// Lists are rare by design, since each is as long as the set; two bound an interval in which
/// something can be missed.
const LISTS: u64 = 2;

/// Compare-and-sets that swapped, and that were refused. Both branches must have been taken more than
/// once to say anything of either.
const OF_EACH_BRANCH: u64 = 2;

/// Operations that every node must have answered. One is enough to know that its clients reached it;
/// how many more depends on how long a fault kept it away.
const BY_EACH_NODE: u64 = 1;

/// Operations that must have been open at a fault's victim while it was in force: a fault that nobody
/// ran into tested nothing.
const INTO_EACH_FAULT: u64 = 1;

/// Asks every question. `hits` are the faults that took effect, and the circumstances.
pub fn judge(
    plan: &PlannedRun,
    history: &History,
    traces: &Traces,
    hits: &[Hit],
) -> Vec<EvidenceRecord> {
    let coverage = Coverage::of(history);
    let kinds = plan.workload.kinds();
    let mut records = vec![operations(&coverage, &kinds)];
    if kinds.contains(&OpKind::CompareAndSet) {
        records.push(branches(&coverage));
    }
    records.push(nodes(&coverage, history));
    if !traces.faults.is_empty() {
        records.push(effects(&traces.faults));
        records.push(traffic(history, &traces.faults));
    }
    records.extend(failovers(plan, traces));
    records.extend(plan.require.iter().map(|required| covered(required, hits)));
    let mut final_questions = plan.workload.final_operations();
    if !traces.incomparable {
        final_questions.extend(plan.workload.local_operations());
    }
    records.push(final_reads(history, &final_questions));
    if plan.backup.is_some() {
        let keys = traces.copied.map_or("no copy".to_string(), |keys| format!("{keys} keys"));
        let rule = "a backup is restored, and the copy has keys";
        records.push(question("backup", rule, keys, traces.copied.is_some_and(|keys| keys > 0)));
    }
    records.extend(traces.regions.as_ref().map(distances));
    if let Some(found) = traces.unproxied.found() {
        let is_clean = traces.unproxied.bypasses.as_ref().is_none_or(Vec::is_empty);
        records.push(question("proxies", "no traffic evades the faults of links", found, is_clean));
    }
    let settled = traces.settled_after.is_some();
    records.push(question(
        "settled",
        "every node applies all committed entries after the heal",
        if settled { "yes" } else { "no" },
        settled,
    ));
    if traces.incomparable {
        let rule = "nodes are compared if the target offers local reads";
        records.push(question("agreement", rule, "it does not", true));
    }
    records
}

fn question(
    name: &str,
    rule: impl Into<String>,
    observed: impl Into<String>,
    enough: bool,
) -> EvidenceRecord {
    EvidenceRecord { name: name.to_string(), rule: rule.into(), observed: observed.into(), enough }
}

/// Bytes between regions must have been as long under way as the suite says. Two regions that had nothing
/// to say to each other do not count.
fn distances(regions: &RegionsRecord) -> EvidenceRecord {
    let took = regions.distances.iter().filter_map(|it| Some((it, it.measured?)));
    let observed = took.clone().map(|(it, measured)| {
        let (one, other) = &it.between;
        format!("{one}-{other} {} of {}", units::duration(measured), units::duration(it.asked))
    });
    let enough = took.clone().count() > 0 && took.clone().all(|(it, took)| took >= it.asked);
    let rule = "bytes between regions take as long as the suite says, or longer";
    question("regions", rule, listed(observed), enough)
}

fn operations(coverage: &Coverage, kinds: &[OpKind]) -> EvidenceRecord {
    let ok = |kind: &OpKind| coverage.ok_by_kind.get(kind).copied().unwrap_or(0);
    let needed = |kind: &OpKind| match kind {
        OpKind::List | OpKind::ReadList => LISTS,
        _ => OF_EACH_KIND,
    };
    let rule = listed(kinds.iter().map(|kind| format!("{kind} >= {}", needed(kind))));
    let observed = listed(kinds.iter().map(|kind| format!("{kind} {}", ok(kind))));
    question("operations", rule, observed, kinds.iter().all(|kind| ok(kind) >= needed(kind)))
}

fn branches(coverage: &Coverage) -> EvidenceRecord {
    let Coverage { swaps, mismatches, .. } = coverage;
    let rule = format!("swaps and mismatches >= {OF_EACH_BRANCH} each");
    let observed = format!("{swaps} swaps, {mismatches} mismatches");
    question("compare-and-set", rule, observed, *swaps.min(mismatches) >= OF_EACH_BRANCH)
}

fn nodes(coverage: &Coverage, history: &History) -> EvidenceRecord {
    let answered = &coverage.ok_by_node;
    let observed = listed(answered.iter().map(|(node, count)| format!("{node} {count}")));
    let enough = answered
        .iter()
        .all(|(node, count)| *count >= BY_EACH_NODE || refuses_as_a_follower(history, *node));
    question("nodes", format!("each answered >= {BY_EACH_NODE}"), observed, enough)
}

/// Whether a node was reached although it served nobody: where only the leader serves, a follower
/// refuses every operation, and answers the local reads after the heal if the target offers them.
fn refuses_as_a_follower(history: &History, node: NodeId) -> bool {
    let is_local = |it: &&Operation| it.is_final && it.op.is_local();
    let offers_local = history.operations.iter().any(|it| is_local(&it));
    let mut asked = history.operations.iter().filter(|it| it.node == Some(node));
    let is_refused = |it: &Operation| !it.is_final && it.outcome.is_refusal();
    asked.clone().any(is_refused)
        && (!offers_local || asked.any(|it| is_local(&it) && it.reply().is_some()))
}

/// Every injected fault must have taken hold, and of each kind that the suite asks for at least
/// one: a kind that was only ever skipped was not tested. What chance drew from a mix and could not
/// begin is as if chance had not drawn it; it is named, and something must have taken hold all the
/// same. Whoever wants a kind of a mix for certain says so with `require`.
fn effects(faults: &[FaultRecord]) -> EvidenceRecord {
    let seen = |fault: &&FaultRecord| matches!(fault.effect, Effect::Seen(_));
    let without: Vec<String> = faults
        .iter()
        .filter(|fault| matches!(fault.effect, Effect::None(_)))
        .map(|fault| format!("#{} {}", fault.id.0, fault.kind))
        .collect();
    let is_skipped = |fault: &FaultRecord| matches!(fault.effect, Effect::Skipped(_));
    let asked = faults.iter().filter(|fault| !fault.drawn);
    let asked: BTreeSet<&str> = asked.map(|fault| fault.kind.as_str()).collect();
    let bit: BTreeSet<&str> = faults.iter().filter(seen).map(|fault| fault.kind.as_str()).collect();
    let skipped = faults.iter().filter(|fault| is_skipped(fault)).count();
    let mut observed = format!("{} of {}", faults.iter().filter(seen).count(), faults.len());
    if skipped > 0 {
        observed.push_str(&format!(", {skipped} skipped"));
    }
    if !without.is_empty() {
        observed.push_str(&format!("; no effect: {}", without.join(", ")));
    }
    let mut missing = asked.difference(&bit).peekable();
    let enough = without.is_empty() && missing.peek().is_none() && !bit.is_empty();
    for kind in missing {
        let why =
            faults.iter().filter(|fault| fault.kind == *kind).find_map(|it| match &it.effect {
                Effect::Skipped(why) => Some(format!(", because {why}")),
                _ => None,
            });
        observed.push_str(&format!("; no {kind} took effect{}", why.unwrap_or_default()));
    }
    let never: Vec<String> = faults
        .iter()
        .filter(|fault| fault.drawn && is_skipped(fault) && !bit.contains(fault.kind.as_str()))
        .map(|fault| format!("#{} {}", fault.id.0, fault.kind))
        .collect();
    if !never.is_empty() {
        observed.push_str(&format!("; in the mix, but never begun: {}", never.join(", ")));
    }
    let rule = match faults.iter().all(|fault| fault.drawn) {
        true => "every injected fault, and at least one",
        false => "every injected fault, and one of each kind",
    };
    question("faults-took-effect", rule, observed, enough)
}

/// While a fault is in force, somebody must run into it.
fn traffic(history: &History, faults: &[FaultRecord]) -> EvidenceRecord {
    let asked = faults.iter().flat_map(|fault| {
        let asked = coverage::asked_during(history, fault);
        asked.into_iter().map(|(node, count)| (count, node, fault.id.0))
    });
    let least = asked.min();
    let rule = format!("open operations at each victim >= {INTO_EACH_FAULT}");
    let observed = match least {
        Some((count, node, fault)) => format!("lowest: {count} at {node} in fault {fault}"),
        None => "no fault was active".to_string(),
    };
    let enough = least.is_some_and(|(count, _, _)| count >= INTO_EACH_FAULT);
    question("traffic-into-faults", rule, observed, enough)
}

/// A test whose fault waits for another leader is a test of a failover. If the fault ran into its limit
/// and nobody took over, the store may just need longer than the suite waits. A control may refuse a
/// failover, and a mix may draw a fault under which none is possible.
fn failovers(plan: &PlannedRun, traces: &Traces) -> Option<EvidenceRecord> {
    let cluster = Cluster::of(plan.target.nodes, &traces.events, &traces.faults);
    let in_vain = |planned: &PlannedFault| {
        let End::Until { condition, at_most } = &planned.end else { return None };
        let fault = traces.faults.iter().find(|fault| fault.id == planned.id)?;
        let (began, ended) = (fault.requested?, fault.heal_requested?);
        let is_replaced = cluster.next_leader(began).is_some_and(|(_, at)| at <= ended);
        let is_at_limit = ended.0 - began.0 >= u64::from(at_most.as_millis()) * 1000;
        (condition.other_leader && !planned.drawn && is_at_limit && !is_replaced)
            .then(|| format!("none within {at_most} of fault {}", fault.id.0))
    };
    let in_vain: Vec<String> = plan.faults.iter().filter_map(in_vain).collect();
    let rule = "a new leader before `at_most` is over";
    (plan.part == Part::Test && !in_vain.is_empty())
        .then(|| question("failover", rule, in_vain.join(", "), false))
}

/// What the suite requires of its faults.
fn covered(required: &Requirement, hits: &[Hit]) -> EvidenceRecord {
    let count = required.count(hits);
    question("coverage", required.to_string(), count.to_string(), count >= required.at_least)
}

/// Every final question must have been answered, be it when it was asked again. One that nobody came
/// to ask was not.
fn final_reads(history: &History, questions: &[Op]) -> EvidenceRecord {
    let named = |op: &Op, node: Option<NodeId>| match op.is_local() {
        true => format!("{op} {node:?}"),
        false => op.to_string(),
    };
    let finals = history.operations.iter().filter(|it| it.is_final && it.reply().is_some());
    let answered: HashSet<String> = finals.map(|it| named(&it.op, it.node)).collect();
    let asked = questions.iter().flat_map(|op| {
        let nodes = if op.is_local() { history.header.nodes } else { 1 };
        NodeId::first(nodes).map(|node| named(op, Some(node)))
    });
    let asked: Vec<String> = asked.collect();
    let count = asked.iter().filter(|question| answered.contains(*question)).count();
    let observed = format!("{count} of {}", asked.len());
    let rule = "every key and every node answers after the heal";
    question("final-reads", rule, observed, count == asked.len())
}

fn listed(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::FaultId;

    use super::*;

    fn fault(id: u32, kind: &str, drawn: bool, effect: Effect) -> FaultRecord {
        FaultRecord { drawn, effect, ..FaultRecord::to_come(FaultId(id), kind) }
    }

    fn seen() -> Effect {
        Effect::Seen("seen".to_string())
    }

    fn skipped() -> Effect {
        Effect::Skipped("nobody leads, waited 5 s".to_string())
    }

    #[test]
    fn a_kind_that_the_suite_asks_for_and_that_never_began_leaves_the_run_undecided() {
        let faults = [fault(1, "pause", false, seen()), fault(2, "kill", false, skipped())];
        let question = effects(&faults);
        assert!(!question.enough);
        let why = "because nobody leads, waited 5 s";
        assert_eq!(question.observed, format!("1 of 2, 1 skipped; no kill took effect, {why}"));
    }

    #[test]
    fn a_kind_that_chance_drew_and_that_never_began_is_named_and_not_missed() {
        let faults = [fault(1, "pause", true, seen()), fault(2, "kill", true, skipped())];
        let question = effects(&faults);
        assert!(question.enough);
        assert_eq!(question.observed, "1 of 2, 1 skipped; in the mix, but never begun: #2 kill");
        let nothing = effects(&[fault(1, "kill", true, skipped())]);
        assert!(!nothing.enough, "a mix of which nothing began tested nothing");
    }

    #[test]
    fn a_fault_that_was_drawn_and_injected_must_take_hold_like_any_other() {
        let none = Effect::None("n1 is still process 4".to_string());
        let faults = [fault(1, "pause", true, seen()), fault(2, "kill", true, none)];
        let question = effects(&faults);
        assert!(!question.enough);
        assert_eq!(question.observed, "1 of 2; no effect: #2 kill");
    }
}
