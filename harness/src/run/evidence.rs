//! Decides whether a run tested enough to pass: operations of every kind, at every node, and faults
//! that took effect.
//!
//! A checker passes an empty history, which says nothing about the store. Such a run is `undecided`.
//! This file reads the history, the records of the faults and the plan, but never a verdict.
//! Every threshold stands at the top, with its reason.

use std::collections::{BTreeSet, HashSet};

use splitbrain_reports::measure::Window;
use splitbrain_reports::measure::cluster::Cluster;
use splitbrain_reports::measure::coverage::{self, Coverage};
use splitbrain_reports::measure::fault_coverage::Hit;
use splitbrain_reports::record::{
    Effect, EvidenceRecord, FaultRecord, Purpose, RegionsRecord, Requirement, Sufficiency,
};
use splitbrain_reports::units;
use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{NodeId, Op, OpKind};

use crate::run::Traces;
use crate::suite::plan::{End, PlannedFault, PlannedRun};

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

/// Operations that must have succeeded shortly before or during each fault, and again after it began.
/// A fault that hits a store which is not serving, or after which nothing is served, tests little.
const AROUND_EACH_FAULT: u64 = 5;

/// How far "shortly before" reaches back, unless the rate is so low that it holds fewer than 20
/// arrivals. The load must also go on this long after a heal for successes to be required after the
/// fault; otherwise the final reads and the final write show what became of the store.
const MARGIN: Micros = Micros(2_000_000);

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
        records.extend(served(history, &traces.faults, plan.rate.per_second(), &plan.purpose));
    }
    records.extend(failovers(plan, history, traces));
    records.extend(plan.require.iter().map(|required| covered(required, hits)));
    let mut final_questions = plan.workload.final_operations();
    if !traces.incomparable {
        final_questions.extend(plan.workload.local_operations());
    }
    records.push(final_reads(history, &final_questions));
    if let Some(silent) = &traces.silent {
        let observed = match silent.is_empty() {
            true => "all".to_string(),
            false => {
                listed(silent.iter().map(|(node, why)| format!("only errors at {node}: {why}")))
            }
        };
        let rule = "every node serves or refuses a read after the heal";
        records.push(question("nodes-after-heal", rule, observed, silent.is_empty()));
    }
    if plan.backup.is_some() {
        let copied = traces.copied.clone().and_then(Result::ok);
        let keys = copied.map_or("no copy".to_string(), |keys| format!("{keys} keys"));
        let rule = "a backup is restored, and the copy has keys";
        records.push(question("backup", rule, keys, copied.is_some_and(|keys| keys > 0)));
    }
    records.extend(traces.regions.as_ref().map(distances));
    if let Some(found) = traces.unproxied.found() {
        let is_clean = traces.unproxied.bypasses.as_ref().is_none_or(Vec::is_empty);
        records.push(question("proxies", "no traffic evades the faults of links", found, is_clean));
    }
    if traces.incomparable && history.header.nodes > 1 {
        let record = question(
            "agreement",
            "all nodes hold the same data",
            "the target has no local reads",
            true,
        );
        records.push(EvidenceRecord { outcome: Sufficiency::NotMeasured, ..record });
    }
    records
}

fn question(
    name: &str,
    rule: impl Into<String>,
    observed: impl Into<String>,
    enough: bool,
) -> EvidenceRecord {
    let (name, outcome) = (name.to_string(), Some(enough).into());
    EvidenceRecord { name, rule: rule.into(), observed: observed.into(), outcome }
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
    let of_node = |(node, served): (&NodeId, &u64)| match *served >= BY_EACH_NODE {
        true => (format!("{node} {served}"), true),
        false if refuses_as_a_follower(history, *node) => (format!("{node} only refused"), true),
        false => (format!("{node} {served}"), false),
    };
    let nodes = || coverage.ok_by_node.iter().map(of_node);
    let rule = format!("each served or refused >= {BY_EACH_NODE}");
    question(
        "nodes",
        rule,
        listed(nodes().map(|(text, _)| text)),
        nodes().all(|(_, enough)| enough),
    )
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

/// The store must have served around every fault that the suite names. A mix may draw a fault while
/// the store is still down from the last one, so one of its faults is enough. A control may stop
/// serving to protect its data, so it needs no successes after a fault.
fn served(
    history: &History,
    faults: &[FaultRecord],
    rate: Option<u32>,
    part: &Purpose,
) -> Option<EvidenceRecord> {
    let margin = rate.map_or(0, |rate| 20_000_000 / u64::from(rate.max(1))).max(MARGIN.0);
    let load = history.operations.iter().filter(|operation| !operation.is_final);
    let last_sent = load.map(|operation| operation.invoked.at).max().unwrap_or_default();
    let least = |fault: &FaultRecord| {
        let (in_force, healed) = (fault.in_force?, fault.healed.unwrap_or(last_sent));
        // A store may still be blocked by the faults just before this one, so count from those.
        let earlier = faults
            .iter()
            .filter(|other| other.healed.is_none_or(|healed| healed.0 + margin >= in_force.0));
        let began = earlier.filter_map(|other| other.in_force).fold(in_force, Micros::min);
        let count = |from, to| coverage::succeeded_in(history, Window { from, to });
        let requested = fault.requested.unwrap_or(began).min(began);
        // Nothing can succeed before a fault at the very start of the load.
        let first_sent = history.operations.first()?.invoked.at;
        let to = healed.max(Micros(first_sent.0 + margin));
        let before = count(Micros(requested.0.saturating_sub(margin)), to);
        let is_watched =
            last_sent.0 >= healed.0 + margin && !matches!(part, Purpose::Control { .. });
        let after = is_watched.then(|| count(began, Micros(u64::MAX)));
        Some(match after.filter(|after| *after < before) {
            Some(after) => (after, fault.id.0, "since the start of"),
            None => (before, fault.id.0, "just before and during"),
        })
    };
    let of = |drawn| faults.iter().filter(move |fault| fault.drawn == drawn).filter_map(least);
    let (count, fault, when) = of(false).chain(of(true).max()).min()?;
    let rule = format!("successful operations before and after each fault >= {AROUND_EACH_FAULT}");
    let observed = format!("lowest: {count} {when} fault {fault}");
    Some(question("served-around-faults", rule, observed, count >= AROUND_EACH_FAULT))
}

/// A test whose fault waits for another leader is a test of a failover. If the fault ran into its limit
/// and no node took over, the store may just need longer than the suite waits. The same
/// holds if it waits for acknowledged writes and there was none. A control may refuse a
/// failover, and a mix may draw a fault under which none is possible.
fn failovers(plan: &PlannedRun, history: &History, traces: &Traces) -> Option<EvidenceRecord> {
    let cluster = Cluster::of(plan.target.nodes, &traces.events, &traces.faults);
    let in_vain = |planned: &PlannedFault| {
        let End::Until { condition, at_most } = &planned.end else { return None };
        let fault = traces.faults.iter().find(|fault| fault.id == planned.id)?;
        let (began, ended) = (fault.requested?, fault.heal_requested?);
        let is_replaced = cluster.next_leader(began).is_some_and(|(_, at)| at <= ended);
        let is_at_limit = ended.0 - began.0 >= u64::from(at_most.as_millis()) * 1000;
        let is_acknowledged = |write: &Operation| {
            let is_during =
                write.completed.is_some_and(|stamp| began <= stamp.at && stamp.at <= ended);
            is_during && !write.op.is_read() && write.reply().is_some()
        };
        let missing = if condition.other_leader && !is_replaced {
            "no new leader"
        } else if condition.acknowledged.is_some()
            && !history.operations.iter().any(is_acknowledged)
        {
            "no acknowledged write"
        } else {
            return None;
        };
        (!planned.drawn && is_at_limit)
            .then(|| format!("{missing} within {at_most} of fault {}", fault.id.0))
    };
    let in_vain: Vec<String> = plan.faults.iter().filter_map(in_vain).collect();
    let rule = "a new leader, or a write, as `until` asks";
    (plan.purpose == Purpose::Test && !in_vain.is_empty())
        .then(|| question("failover", rule, in_vain.join(", "), false))
}

/// What the suite requires of its faults.
fn covered(required: &Requirement, hits: &[Hit]) -> EvidenceRecord {
    let count = hits
        .iter()
        .filter(|hit| {
            required.fault == hit.fault
                && required.form.as_ref().is_none_or(|form| *form == hit.form)
                && required.hits.is_none_or(|role| hit.victims.contains(&role))
                && required.cluster.is_none_or(|state| hit.cluster.contains(&state))
        })
        .count() as u64;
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
        assert!(question.is_missed());
        let why = "because nobody leads, waited 5 s";
        assert_eq!(question.observed, format!("1 of 2, 1 skipped; no kill took effect, {why}"));
    }

    #[test]
    fn a_kind_that_chance_drew_and_that_never_began_is_named_and_not_missed() {
        let faults = [fault(1, "pause", true, seen()), fault(2, "kill", true, skipped())];
        let question = effects(&faults);
        assert!(!question.is_missed());
        assert_eq!(question.observed, "1 of 2, 1 skipped; in the mix, but never begun: #2 kill");
        let nothing = effects(&[fault(1, "kill", true, skipped())]);
        assert!(nothing.is_missed(), "a mix of which nothing began tested nothing");
    }

    #[test]
    fn a_fault_that_was_drawn_and_injected_must_take_hold_like_any_other() {
        let none = Effect::None("n1 is still process 4".to_string());
        let faults = [fault(1, "pause", true, seen()), fault(2, "kill", true, none)];
        let question = effects(&faults);
        assert!(question.is_missed());
        assert_eq!(question.observed, "1 of 2; no effect: #2 kill");
    }
}
