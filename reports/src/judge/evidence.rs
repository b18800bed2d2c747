//! Decides whether a run tested enough to pass: operations of every kind, at every node, and faults
//! that took effect.
//!
//! The checkers pass an empty history, which says nothing about the store; such a run is undecided.
//! These checks never read a verdict.

use std::collections::BTreeMap;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{NodeId, OpKind, Outcome, Reason};

use super::facts::Facts;
use super::{network, schedule};
use crate::measure::Window;
use crate::measure::coverage::{self, Coverage};
use crate::measure::fault_coverage::Hit;
use crate::measure::groups::Groups;
use crate::record::{
    Backup, EvidenceRecord, FaultRecord, Purpose, RegionsRecord, Requirement, Sufficiency,
};
use crate::units;

/// The successes required of each kind of operation. Fewer could all stem from one client's start-up.
const OF_EACH_KIND: u64 = 10;

/// The successes required of list operations, which are rare because each returns the whole set. Two
/// bound an interval in which an element can go missing. Watches are rare if they stay open for long.
const LISTS: u64 = 2;

/// The required number of compare-and-sets that swapped, and of those that did not.
const OF_EACH_BRANCH: u64 = 2;

/// The operations that each node must have answered. One shows that its clients reached it; any higher
/// number would depend on how long faults kept it down.
const BY_EACH_NODE: u64 = 1;

/// The operations that must have been open at each victim while its fault was active.
const INTO_EACH_FAULT: u64 = 1;

/// The successes required shortly before or during each fault, and again after it began. A fault
/// tests little if the store is not serving.
const AROUND_EACH_FAULT: u64 = 5;

/// The length of "shortly before", unless the rate is so low that it holds fewer than 20 arrivals.
/// Successes after a fault are required only if the load continues this long after the heal;
/// otherwise the final audit shows what became of the store.
const MARGIN: Micros = Micros(2_000_000);

/// The result of checking one requirement.
pub(super) struct Check {
    pub record: EvidenceRecord,
    /// If the requirement is not met, the reason to give for the undecided run.
    pub shortfall: Option<String>,
}

impl Check {
    pub(super) fn new(
        name: &str,
        rule: impl Into<String>,
        observed: impl Into<String>,
        is_met: bool,
    ) -> Check {
        let (name, rule, observed) = (name.to_string(), rule.into(), observed.into());
        let shortfall = (!is_met)
            .then(|| format!("not enough evidence for {name}: required {rule}, got {observed}"));
        let record = EvidenceRecord { name, rule, observed, outcome: Some(is_met).into() };
        Check { record, shortfall }
    }

    /// Records something that this target or plan does not let a run check. A pass names it.
    pub(super) fn not_measured(name: &str, rule: &str, why: &str) -> Check {
        let mut check = Check::new(name, rule, why, true);
        check.record.outcome = Sufficiency::NotMeasured;
        check
    }

    pub(super) fn with_help(self, help: &str) -> Check {
        Check { shortfall: self.shortfall.map(|why| format!("{why}; {help}")), ..self }
    }

    /// Adds advice on a lack of successful operations.
    fn with_load_help(self, history: &History) -> Check {
        let refusal = self.shortfall.as_ref().and_then(|_| dominant_refusal(history));
        let more_time = "a longer `duration` or a less busy machine gives more evidence";
        self.with_help(refusal.as_deref().unwrap_or(more_time))
    }
}

/// Checks every requirement that applies to the run. `hits` are the faults that took effect.
pub(super) fn check(run: &Facts<'_>, hits: &[Hit]) -> Vec<Check> {
    let Facts { setup, history, faults, .. } = run;
    let coverage = Coverage::of(history);
    let kinds = setup.workload.kinds();
    let mut checks = vec![operations(&coverage, &kinds).with_load_help(history)];
    if kinds.contains(&OpKind::CompareAndSet) {
        checks.push(branches(&coverage).with_load_help(history));
    }
    checks.push(nodes(&coverage, history).with_load_help(history));
    checks.extend(groups(history, &Groups::of(run.events), faults));
    if !faults.is_empty() {
        checks.push(schedule::effects(faults));
        // A fault that was healed before the load began cannot overlap with any request.
        let is_in_load = |fault: &&FaultRecord| fault.healed.is_none_or(|at| at >= run.load().from);
        let in_load: Vec<FaultRecord> = faults.iter().filter(is_in_load).cloned().collect();
        checks.extend((!in_load.is_empty()).then(|| traffic(history, &in_load)));
        checks.extend(served(run));
    }
    checks.extend(schedule::waits(faults, &setup.purpose));
    checks.extend(setup.require.iter().map(|required| covered(required, hits)));
    checks.extend(setup.has_backup.then(|| backup(run.backup)));
    checks.extend(run.regions.map(distances));
    if let Some(found) = run.unproxied.describe() {
        checks.push(Check::new("proxies", "no traffic evades the faults of links", found, false));
    }
    checks.extend(network::evidence(&run.network, faults));
    checks
}

/// Returns how many operations of a kind must succeed, in a run whose workload sends that kind.
pub fn successes_required(kind: OpKind) -> u64 {
    match kind {
        OpKind::List | OpKind::ReadList | OpKind::Watch => LISTS,
        _ => OF_EACH_KIND,
    }
}

fn operations(coverage: &Coverage, kinds: &[OpKind]) -> Check {
    let ok = |kind: &OpKind| coverage.ok_by_kind.get(kind).copied().unwrap_or(0);
    let needed = |kind: &OpKind| successes_required(*kind);
    let rule = join(kinds.iter().map(|kind| format!("{kind} >= {}", needed(kind))));
    let observed = join(kinds.iter().map(|kind| format!("{kind} {}", ok(kind))));
    Check::new("operations", rule, observed, kinds.iter().all(|kind| ok(kind) >= needed(kind)))
}

fn branches(coverage: &Coverage) -> Check {
    let Coverage { swaps, mismatches, .. } = coverage;
    let rule = format!("swaps and mismatches >= {OF_EACH_BRANCH} each");
    let observed = format!("{swaps} swaps, {mismatches} mismatches");
    Check::new("compare-and-set", rule, observed, *swaps.min(mismatches) >= OF_EACH_BRANCH)
}

fn nodes(coverage: &Coverage, history: &History) -> Check {
    let of_node = |(node, served): (&NodeId, &u64)| match *served >= BY_EACH_NODE {
        false if refuses_as_follower(history, *node) => (format!("{node} only refused"), true),
        is_met => (format!("{node} {served}"), is_met),
    };
    let (observed, are_met): (Vec<_>, Vec<_>) = coverage.ok_by_node.iter().map(of_node).unzip();
    let rule = format!("each served or refused >= {BY_EACH_NODE}");
    Check::new("nodes", rule, observed.join(", "), !are_met.contains(&false))
}

/// Requires of a sharded store that every group which got requests served one, and that no replica
/// evaded the comparison of the final local reads.
fn groups(history: &History, groups: &Groups, faults: &[FaultRecord]) -> Option<Check> {
    let all = Some(groups.all().len() as u64).filter(|_| groups.is_sharded())?;
    let operations = groups.operations(history);
    let serves = |operations: &[&Operation]| operations.iter().any(|op| op.reply().is_some());
    let serving = operations.values().filter(|operations| serves(operations)).count();
    let failing =
        operations.iter().filter(|(_, sent)| sent.len() as u64 >= OF_EACH_KIND && !serves(sent));
    let mut missing: Vec<String> =
        failing.map(|(group, _)| format!("{group} never served")).collect();
    let members = groups.members(Micros(u64::MAX));
    let denials =
        history.operations.iter().filter(|read| read.is_final && read.outcome.is_no_replica());
    let mut denials = denials.filter_map(|read| {
        let (key, node) = (read.op.key(), read.node?);
        let owner = groups.owner(key, Micros(u64::MAX))?;
        members
            .get(&owner)?
            .contains(&node)
            .then(|| format!("{node} is in {owner}, but denied having {key}"))
    });
    missing.extend(denials.next());
    // Such a node is neither awaited nor compared. Only an operator has a reason to drain it.
    if !faults.iter().any(|fault| fault.is_task()) {
        let began = history.operations.iter().next().map_or(Micros(0), |first| first.invoked.at);
        let is_member = |node: &NodeId| members.values().any(|nodes| nodes.contains(node));
        let gone = groups.members(began).into_values().flatten().find(|node| !is_member(node));
        missing.extend(gone.map(|node| format!("{node} has no replica any more")));
    }
    let is_met = serving > 0 && missing.is_empty();
    missing.insert(0, format!("{serving} of {} served", units::counted(all, "group")));
    Some(Check::new("groups", "each served, if it got requests", missing.join("; "), is_met))
}

/// Returns whether a node was reached although it served no client. If only the leader serves, a
/// follower refuses every operation, but answers the final local reads if the target has them.
fn refuses_as_follower(history: &History, node: NodeId) -> bool {
    let is_local = |operation: &Operation| operation.is_final && operation.op.is_local();
    let mut at_node = history.operations.iter().filter(|operation| operation.node == Some(node));
    at_node.clone().any(|operation| !operation.is_final && operation.outcome.is_refusal())
        && (!history.operations.iter().any(is_local)
            || at_node.any(|operation| is_local(operation) && operation.reply().is_some()))
}

/// Describes the kind of operation that the store nearly always refused, if there is one. A longer
/// run would not help then.
fn dominant_refusal(history: &History) -> Option<String> {
    let mut refusals: BTreeMap<(OpKind, &Reason), usize> = BTreeMap::new();
    let load = || history.operations.iter().filter(|operation| !operation.is_final);
    for operation in load() {
        if let Outcome::Fail(reason) = &operation.outcome
            && operation.outcome.is_refusal()
        {
            *refusals.entry((operation.op.kind(), reason)).or_default() += 1;
        }
    }
    let dominant = refusals.into_iter().filter_map(|((kind, reason), count)| {
        let all = load().filter(|operation| operation.op.kind() == kind).count();
        let is_dominant = count * 10 >= all * 9 && ((all - count) as u64) < OF_EACH_KIND;
        is_dominant.then_some((count, all, kind, reason))
    });
    let (count, all, kind, reason) = dominant.max_by_key(|(count, ..)| *count)?;
    Some(format!("{count} of {all} operations `{kind}` failed with \"{reason}\""))
}

/// Requires that a client ran into each fault while it was active.
fn traffic(history: &History, faults: &[FaultRecord]) -> Check {
    let counts = faults.iter().flat_map(|fault| {
        let by_victim = coverage::operations_during(history, fault);
        by_victim.into_iter().map(|(node, count)| (count, node, fault.id.0))
    });
    let lowest = counts.min();
    let rule = format!("open operations at each victim >= {INTO_EACH_FAULT}");
    let observed = match lowest {
        Some((count, node, fault)) => format!("lowest: {count} at {node} in fault {fault}"),
        None => "no fault was active".to_string(),
    };
    let is_met = lowest.is_some_and(|(count, ..)| count >= INTO_EACH_FAULT);
    Check::new("traffic-into-faults", rule, observed, is_met)
}

/// Requires that the store served around every fault that the suite lists. A mix may inject a fault
/// while the store is still down from the last one, so one of its faults is enough. A control may stop
/// serving to protect its data, so it needs no successes after a fault.
fn served(run: &Facts<'_>) -> Option<Check> {
    let Facts { setup, history, faults, .. } = run;
    let margin = setup.rate.map_or(0, |rate| 20_000_000 / u64::from(rate.max(1))).max(MARGIN.0);
    let load = history.operations.iter().filter(|operation| !operation.is_final);
    let last_sent = load.map(|operation| operation.invoked.at).max().unwrap_or_default();
    let is_control = matches!(setup.purpose, Purpose::Control { .. });
    let lowest = |fault: &FaultRecord| {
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
        let needs_after = last_sent.0 >= healed.0 + margin && !is_control;
        let after = needs_after.then(|| count(began, Micros(u64::MAX)));
        Some(match after.filter(|after| *after < before) {
            Some(after) => (after, fault.id.0, "since the start of"),
            None => (before, fault.id.0, "just before and during"),
        })
    };
    let of = |mix| faults.iter().filter(move |fault| fault.from_mix == mix).filter_map(lowest);
    let (count, fault, when) = of(false).chain(of(true).max()).min()?;
    let rule = format!("successful operations before and after each fault >= {AROUND_EACH_FAULT}");
    let observed = format!("lowest: {count} {when} fault {fault}");
    Some(Check::new("served-around-faults", rule, observed, count >= AROUND_EACH_FAULT))
}

fn covered(required: &Requirement, hits: &[Hit]) -> Check {
    let matches = |hit: &&Hit| {
        required.fault == hit.fault
            && required.form.as_ref().is_none_or(|form| *form == hit.form)
            && required.hits.is_none_or(|role| hit.victims.contains(&role))
            && required.cluster.is_none_or(|state| hit.cluster.contains(&state))
    };
    let count = hits.iter().filter(matches).count() as u64;
    Check::new("coverage", required.to_string(), count.to_string(), count >= required.at_least)
}

fn backup(backup: Option<&Backup>) -> Check {
    let (observed, is_met) = match backup {
        Some(Backup::Restored { keys }) => (format!("{keys} keys"), *keys > 0),
        Some(Backup::Failed(_)) => ("no copy".to_string(), false),
        None => {
            ("no copy: the load ended first, or no write succeeded after its time".into(), false)
        }
    };
    Check::new("backup", "a backup is restored, and the copy has keys", observed, is_met)
}

/// Requires that traffic between regions was delayed as planned. Pairs without traffic do not count.
fn distances(regions: &RegionsRecord) -> Check {
    let (mut observed, mut is_met) = (Vec::new(), true);
    for distance in &regions.distances {
        let (Some(measured), (one, other)) = (distance.measured, &distance.between) else {
            continue;
        };
        is_met &= measured >= distance.planned;
        let (measured, planned) = (units::duration(measured), units::duration(distance.planned));
        observed.push(format!("{one}-{other} {measured} of {planned}"));
    }
    let rule = "bytes between regions take as long as the suite says, or longer";
    Check::new("regions", rule, observed.join(", "), is_met && !observed.is_empty())
}

fn join(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{ClusterState, VictimRole};
    use crate::samples::HistoryBuilder;

    #[test]
    fn a_refusal_is_reported_only_if_it_hit_nearly_all_operations_of_a_kind() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.read_failed(1, 1, "r0", 1_000, 2_000, "no-leader");
        let refusal = dominant_refusal(&builder.history());
        assert_eq!(refusal.as_deref(), Some("1 of 1 operations `read` failed with \"no-leader\""));
        builder.read(1, 1, "r0", None, 3_000, 4_000);
        assert_eq!(dominant_refusal(&builder.history()), None);
    }

    #[test]
    fn a_requirement_counts_the_faults_that_match_all_its_keys() {
        let hit = |fault: &str, victim, cluster| Hit {
            fault: fault.to_string(),
            form: String::new(),
            victims: [victim].into(),
            cluster: [cluster].into(),
        };
        let hits = [
            hit("kill", VictimRole::Leader, ClusterState::Steady),
            hit("kill", VictimRole::Leader, ClusterState::Electing),
            hit("kill", VictimRole::Follower, ClusterState::Electing),
            hit("pause", VictimRole::Leader, ClusterState::Electing),
        ];
        let count = |keys: &str| {
            let required = serde_json::from_str(&format!(r#"{{"fault": "kill"{keys}}}"#)).unwrap();
            let EvidenceRecord { rule, observed, .. } = covered(&required, &hits).record;
            format!("{rule}: {observed}")
        };
        assert_eq!(count(""), "kill >= 1: 3");
        assert_eq!(count(r#", "hits": "leader""#), "kill of a leader >= 1: 2");
        assert_eq!(count(r#", "while": "steady""#), "kill while steady >= 1: 1");
        assert_eq!(count(r#", "form": "isolate""#), "kill isolate >= 1: 0");
    }
}
