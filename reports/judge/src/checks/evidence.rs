//! Decides whether a run tested enough to pass. We require operations of every kind, at every node,
//! and faults that took effect.
//!
//! The checkers would pass an empty history, even though it says nothing about the store. The
//! checks here make such a run undecided instead. They never look at a verdict.
//!
//! For example, suppose n2 is paused for a second, and no client has a request in flight to n2
//! during that time. The history may be linearizable, but no client ran into the fault, so the run
//! can't pass.

use std::collections::BTreeMap;

use splitbrain_history::operation::{self, NodeId, OpKind, Reason};
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{
    Backup, Cause, Check, CheckName, Event, EventRecord, FaultRecord, Outcome, RegionsRecord, Role,
    StepId, Window, units,
};

use super::schedule;
use crate::facts::Facts;
use crate::measure::coverage::{self, Coverage};
use crate::measure::groups::Groups;
use crate::measure::{self, END};

/// How many operations of each kind must succeed. With fewer, they could all come from one client's
/// startup.
pub(super) const PER_KIND_MIN: u64 = 10;

/// How many list operations must succeed. Lists are rare, since each returns the whole set, and two
/// are enough to bound an interval in which an element can go missing. Also used for watches, which
/// are rare if they stay open for long.
const LISTS: u64 = 2;

/// How many compare-and-sets must swap, and how many must find a mismatch.
const PER_BRANCH_MIN: u64 = 2;

/// How many operations each node must respond to. One shows that its clients reached it; any higher
/// number would depend on how long faults kept it down.
const BY_EACH_NODE: u64 = 1;

/// How many operations must be in flight at each victim while its fault is active.
const INTO_EACH_FAULT: u64 = 1;

/// How many operations must succeed shortly before or during each fault. A fault tests little if
/// the store is not serving.
pub(super) const AROUND_EACH_FAULT: u64 = 5;

/// What "shortly before" means. At low rates, we extend it to cover 20 arrivals.
const MARGIN: Micros = Micros(2_000_000);

/// Returns the requirements that can be met by running the load for longer.
pub(crate) fn load_checks(run: &Facts<'_>) -> Vec<Check> {
    let Facts { setup, history, .. } = run;
    let coverage = Coverage::from_history(history);
    let kinds = setup.workload.kinds();

    let mut checks = vec![operations(&coverage, history, &kinds)];
    if kinds.contains(&OpKind::CompareAndSet) {
        checks.push(branches(&coverage, history));
    }
    if !setup.has_balancer {
        checks.push(nodes(&coverage, run.events, history, setup.clients));
    }
    checks
}

/// Returns the plan's remaining requirements.
pub(crate) fn plan_checks(run: &Facts<'_>) -> Vec<Check> {
    let Facts { setup, history, faults, .. } = run;
    let mut checks = Vec::new();
    if run.has_history() {
        checks.extend(groups(history, &run.groups, faults));
    }

    checks.extend(fault_checks(run, faults));
    checks.extend(abandoned_steps(run.events));

    if setup.has_backup {
        checks.push(backup(run.backup));
    }
    checks.extend(run.regions.map(distances));
    checks
}

/// Reports steps that never had their turn. A test that needs only one fault to take effect must still try all.
fn abandoned_steps(events: &[EventRecord]) -> Option<Check> {
    let why = events.iter().find_map(|record| match &record.event {
        Event::StepsAbandoned(why) => Some(why.clone()),
        _ => None,
    })?;

    let outcome = Outcome::Unknown(Cause::FaultMissed, why);
    Some(Check::new(CheckName::WaitsMet, "every step has its turn", outcome))
}

/// Requires that `faults` took effect, and that the clients ran into them.
pub(crate) fn fault_checks(run: &Facts<'_>, faults: &[FaultRecord]) -> Vec<Check> {
    if faults.is_empty() {
        return Vec::new();
    }

    let mut faults = schedule::without_missed_attempts(faults);
    let mut checks =
        schedule::checks(&faults, run.setup.evidence.kind(), run.live_check.stopped.is_some());
    if run.has_history() {
        let served = served(run, &faults);
        // A fault that was healed before the load began cannot overlap with any request.
        faults.retain(|fault| fault.healed.is_none_or(|at| at >= run.load().from));
        checks.extend(traffic(run.history, &faults));
        checks.extend(served);
    }
    checks
}

/// Returns the outcome for a required number of successful operations.
fn enough_load(is_enough: bool, observed: String, history: &History) -> Outcome {
    if is_enough {
        return Outcome::Held(observed);
    }
    let more_time = || "a longer `duration` or a less busy machine gives more evidence".to_string();
    let help = dominant_refusal(history).unwrap_or_else(more_time);
    Outcome::Unknown(Cause::TooLittleLoad, format!("{observed}; {help}"))
}

/// Returns how many operations of this kind must succeed, if the workload sends that kind.
pub fn successes_required(kind: OpKind) -> u64 {
    match kind {
        OpKind::List | OpKind::ReadList | OpKind::Watch => LISTS,
        _ => PER_KIND_MIN,
    }
}

fn operations(coverage: &Coverage, history: &History, kinds: &[OpKind]) -> Check {
    let ok = |kind: &OpKind| coverage.ok_by_kind.get(kind).copied().unwrap_or(0);
    let needed = |kind: &OpKind| successes_required(*kind);
    let rule = join(kinds.iter().map(|kind| format!("{kind} >= {}", needed(kind))));
    let observed = join(kinds.iter().map(|kind| format!("{kind} {}", ok(kind))));
    let is_enough = kinds.iter().all(|kind| ok(kind) >= needed(kind));
    Check::new(CheckName::Operations, rule, enough_load(is_enough, observed, history))
}

fn branches(coverage: &Coverage, history: &History) -> Check {
    let Coverage { swaps, mismatches, .. } = coverage;
    let rule = format!("swaps and mismatches >= {PER_BRANCH_MIN} each");
    let observed = format!("{swaps} swaps, {mismatches} mismatches");
    let is_enough = *swaps.min(mismatches) >= PER_BRANCH_MIN;
    Check::new(CheckName::CompareAndSet, rule, enough_load(is_enough, observed, history))
}

/// Requires that clients reached every node.
fn nodes(coverage: &Coverage, events: &[EventRecord], history: &History, clients: u16) -> Check {
    let mut observed = Vec::new();
    let mut is_met = true;
    for (node, served) in &coverage.ok_by_node {
        let has_served = *served >= BY_EACH_NODE;
        if !has_served && refuses_as_follower(events, history, *node) {
            observed.push(format!("{node} only refused"));
        } else {
            observed.push(format!("{node} {served}"));
            is_met &= has_served;
        }
    }

    let observed = observed.join(", ");
    let help = if usize::from(clients) < coverage.ok_by_node.len() {
        Some("there are fewer clients than nodes, so raise `clients`".to_string())
    } else {
        coverage.ok_by_node.keys().find_map(|node| undeclared_refusal(history, *node))
    };
    let outcome = match help {
        Some(help) if !is_met => Outcome::Unknown(Cause::NoResponse, format!("{observed}; {help}")),
        _ => enough_load(is_met, observed, history),
    };
    Check::new(CheckName::Nodes, format!("each served or refused >= {BY_EACH_NODE}"), outcome)
}

/// Returns a hint if all writes at a node ended with the same unknown outcome. This usually means
/// the node is a follower, and the target doesn't recognize its refusal. A longer run wouldn't
/// help.
fn undeclared_refusal(history: &History, node: NodeId) -> Option<String> {
    let at_node = |operation: &&Operation| operation.node == Some(node) && !operation.is_final();
    let mut writes = history.operations.iter().filter(at_node).filter(|sent| !sent.op.is_read());
    let first = &writes.next()?.outcome;
    let operation::Outcome::Info(reason) = first else { return None };

    writes.all(|write| write.outcome == *first).then(|| {
        format!(
            "every write at {node} ended with \"{reason}\"; if this response means that nothing \
             was written, list it in the target's `fails`; for status 307 or 308, add `redirect: \
             location` instead"
        )
    })
}

/// For a sharded store, requires that every group that got requests served at least one, and that
/// the final local reads compared every replica. Returns `None` if the store is not sharded.
fn groups(history: &History, groups: &Groups, faults: &[FaultRecord]) -> Option<Check> {
    if !groups.is_sharded() {
        return None;
    }

    let mut serving = 0;
    let mut problems = Vec::new();
    for (group, operations) in groups.operations(history) {
        if operations.iter().any(|op| op.reply().is_some()) {
            serving += 1;
        } else if operations.len() as u64 >= PER_KIND_MIN {
            // A group only has to serve a request if it got at least this many.
            problems.push(format!("{group} never served"));
        }
    }

    // A group member also escapes the comparison if it claims to have no replica for a key.
    problems.extend(denied_replica(history, groups));
    // The audit skips a node that left all its groups, so its data goes unchecked. We only accept
    // this in a run with an operator task, which may move replicas on purpose.
    let has_task = faults.iter().any(FaultRecord::is_task);
    if !has_task && let Some(node) = drained_node(history, groups) {
        problems.push(format!("{node} no longer has a replica"));
    }

    let is_met = serving > 0 && problems.is_empty();
    let all = units::counted(groups.all().len() as u64, "group");
    let mut observed = vec![format!("{serving} of {all} served")];
    observed.extend(problems);
    let outcome = Outcome::evidence(is_met, Cause::NoResponse, observed.join("; "));
    Some(Check::new(CheckName::Groups, "each served, if it got requests", outcome))
}

/// Describes the first final read where a node claimed to have no replica for a key, even though
/// its group owns the key.
fn denied_replica(history: &History, groups: &Groups) -> Option<String> {
    let members = groups.members(END);
    let is_denial = |read: &&Operation| read.is_final() && read.outcome.is_no_replica();
    for read in history.operations.iter().filter(is_denial) {
        let key = read.op.key();
        if let Some(node) = read.node
            && let Some(owner) = groups.owner(key, END)
            && members.get(&owner).is_some_and(|nodes| nodes.contains(&node))
        {
            return Some(format!("{node} is in {owner}, but denied having {key}"));
        }
    }
    None
}

/// Returns a node that had a replica at the first operation, but has none at the end.
fn drained_node(history: &History, groups: &Groups) -> Option<NodeId> {
    let began = history.operations.first().map_or(Micros(0), |first| first.invoked.at);
    let final_members = groups.members(END);
    let is_still_member = |node: &NodeId| final_members.values().any(|nodes| nodes.contains(node));
    groups.members(began).into_values().flatten().find(|node| !is_still_member(node))
}

/// Returns whether clients tried a node and were refused. In many stores only the leader serves
/// requests, and a standby may not even listen.
fn refuses_as_follower(events: &[EventRecord], history: &History, node: NodeId) -> bool {
    let is_standby = events.iter().any(|record| {
        matches!(record.event, Event::Role { node: of, role: Role::Follower, .. } if of == node)
    });
    let is_refused = |outcome: &operation::Outcome| {
        let is_closed = *outcome == operation::Outcome::Fail(Reason::new(Reason::NOT_SENT));
        outcome.is_refusal() || (is_standby && is_closed)
    };
    let mut at_node = history.operations.iter().filter(|operation| operation.node == Some(node));
    at_node.any(|operation| operation.is_traffic() && is_refused(&operation.outcome))
}

/// Describes the kind of operation that the store nearly always refused, if any. In that case, a
/// longer run wouldn't help.
fn dominant_refusal(history: &History) -> Option<String> {
    let mut refusals: BTreeMap<(OpKind, &Reason), usize> = BTreeMap::new();
    let load = || history.operations.iter().filter(|operation| operation.is_traffic());
    for operation in load() {
        if let operation::Outcome::Fail(reason) = &operation.outcome
            && operation.outcome.is_refusal()
        {
            *refusals.entry((operation.op.kind(), reason)).or_default() += 1;
        }
    }

    let sent = |kind: OpKind| load().filter(|operation| operation.op.kind() == kind).count();
    refusals.retain(|(kind, _), count| is_nearly_all(*count, sent(*kind)));

    let ((kind, reason), count) = refusals.into_iter().max_by_key(|(_, count)| *count)?;
    let all = sent(kind);
    Some(format!("{count} of {all} operations `{kind}` failed with \"{reason}\""))
}

/// Returns whether at least 90 % of `all` operations were refused, and the rest are too few to
/// count as evidence.
fn is_nearly_all(refused: usize, all: usize) -> bool {
    refused * 10 >= all * 9 && ((all - refused) as u64) < PER_KIND_MIN
}

/// Requires that a client ran into each fault while it was active.
fn traffic(history: &History, faults: &[FaultRecord]) -> Option<Check> {
    let least_reached_victim = |fault: &FaultRecord| {
        // A kill can end a fault before the next request is due. Clients see both as a single
        // outage, so it's enough that a request ran into the kill.
        let victims = coverage::operations_during(history, fault).into_iter();
        let victims = victims.filter(|(node, _)| !is_ended_by_kill(fault, *node, faults));
        victims.map(|(node, count)| (count, node, fault.id.0)).min()
    };
    let (count, node, fault) = best_of_each_step(faults, least_reached_victim).into_iter().min()?;

    let rule = format!("in-flight operations at each victim >= {INTO_EACH_FAULT}");
    let observed = format!("lowest: {count} at {node} in fault {fault}");
    let outcome = Outcome::evidence(count >= INTO_EACH_FAULT, Cause::TooLittleLoad, observed);
    Some(Check::new(CheckName::TrafficIntoFaults, rule, outcome))
}

/// Returns the highest `measure` in each step, and the measure of every fault outside the steps. A
/// step's faults follow each other too closely for clients to tell them apart.
fn best_of_each_step<'f, T: Ord>(
    faults: impl IntoIterator<Item = &'f FaultRecord>,
    measure: impl Fn(&FaultRecord) -> Option<T>,
) -> Vec<T> {
    let mut measures = Vec::new();
    let mut by_step: BTreeMap<StepId, Vec<T>> = BTreeMap::new();
    for fault in faults {
        match fault.step {
            Some(step) => by_step.entry(step).or_default().extend(measure(fault)),
            None => measures.extend(measure(fault)),
        }
    }

    measures.extend(by_step.into_values().filter_map(|step| step.into_iter().max()));
    measures
}

/// Returns whether one of `faults` ended `fault` by killing `node`, and became active itself.
fn is_ended_by_kill(fault: &FaultRecord, node: NodeId, faults: &[FaultRecord]) -> bool {
    let Some(kill) = fault.killed_by.get(&node) else { return false };
    faults.iter().any(|other| other.id == *kill && other.in_force.is_some())
}

/// Requires that the store served requests shortly before or during every listed fault. A random
/// mix may inject a fault while the store is still down from the previous fault, so only one fault
/// from the mix has to qualify.
fn served(run: &Facts<'_>, faults: &[FaultRecord]) -> Option<Check> {
    let count = |fault: &FaultRecord| {
        Some((coverage::succeeded_in(run.history, window_around(fault, run)?), fault.id))
    };
    let listed = best_of_each_step(faults.iter().filter(|fault| !fault.optional), count);
    let best_of_mix = faults.iter().filter(|fault| fault.optional).filter_map(count).max();
    let (lowest, fault) = listed.into_iter().chain(best_of_mix).min()?;

    let rule = format!("successes just before or during each fault >= {AROUND_EACH_FAULT}");
    let observed = format!("lowest: {lowest} for fault {}", fault.0);
    let outcome = Outcome::evidence(lowest >= AROUND_EACH_FAULT, Cause::TooLittleLoad, observed);
    Some(Check::new(CheckName::ServedAroundFaults, rule, outcome))
}

/// Returns the period from shortly before a fault until its heal, or `None` if the fault never
/// started.
pub(super) fn window_around(fault: &FaultRecord, run: &Facts<'_>) -> Option<Window> {
    let twenty_arrivals = run.setup.rate.map_or(0, |rate| 20_000_000 / u64::from(rate.max(1)));
    let margin = Micros(twenty_arrivals).max(MARGIN);

    // A recent fault may already have stopped the store. If so, we count from the start of that
    // earlier fault.
    let began = fault.began()?;
    let is_recent = |other: &&FaultRecord| other.healed.is_none_or(|at| at + margin >= began);
    let recent = measure::main_faults(&run.faults).filter(is_recent);
    let from =
        recent.filter_map(FaultRecord::began).fold(began, Micros::min).saturating_sub(margin);

    // If the fault comes at the very start of the load, nothing can succeed before it, so extend
    // the window.
    let to = fault.healed.unwrap_or(END).max(run.load().from + margin);
    Some(Window { from, to })
}

fn backup(backup: Option<&Backup>) -> Check {
    let outcome = match backup {
        Some(Backup::Restored { keys }) => {
            Outcome::evidence(*keys > 0, Cause::TooLittleLoad, format!("{keys} keys"))
        }
        Some(Backup::Failed(error)) => Outcome::Unknown(Cause::Setup, error.clone()),
        None => {
            let why = "no copy: the load ended first, or no write succeeded after its time";
            Outcome::Unknown(Cause::TooLittleLoad, why.to_string())
        }
    };
    Check::new(CheckName::Backup, "a backup is restored, and the copy has keys", outcome)
}

/// Requires that traffic between regions was delayed as planned. Ignores region pairs without
/// traffic.
fn distances(regions: &RegionsRecord) -> Check {
    let mut observed = Vec::new();
    let mut is_met = true;
    for distance in &regions.distances {
        let Some(measured) = distance.measured else { continue };
        is_met &= measured >= distance.planned;

        let (from, to) = &distance.between;
        let measured = units::duration(measured);
        let planned = units::duration(distance.planned);
        observed.push(format!("{from}-{to} {measured} of {planned}"));
    }

    let rule = "latency between regions is at least what the suite specifies";
    let outcome =
        Outcome::evidence(is_met && !observed.is_empty(), Cause::FaultMissed, observed.join(", "));
    Check::new(CheckName::Regions, rule, outcome)
}

fn join(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use splitbrain_record::FaultId;
    use splitbrain_record::testing::{HistoryBuilder, fault};

    use super::*;

    #[test]
    fn a_fault_that_a_kill_ends_needs_traffic_only_into_the_kill() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write_unknown(1, 1, "r0", 1, 3_000, 4_000, "timeout");
        let history = builder.history();
        let lowest =
            |faults: &[FaultRecord]| traffic(&history, faults).unwrap().outcome.text().to_string();

        let pause = |victims| FaultRecord {
            killed_by: [(NodeId(1), FaultId(2))].into(),
            ..fault(1, "pause", victims, 1_000, 1_100)
        };
        let kill_until = |end| fault(2, "kill", &[1], 1_100, end);
        let failed_kill = FaultRecord { in_force: None, ..kill_until(5_000) };

        assert_eq!(lowest(&[pause(&[1]), kill_until(5_000)]), "lowest: 1 at n1 in fault 2");
        assert_eq!(lowest(&[pause(&[1]), kill_until(2_000)]), "lowest: 0 at n1 in fault 2");
        assert_eq!(lowest(&[pause(&[1, 2]), kill_until(5_000)]), "lowest: 0 at n2 in fault 1");
        assert_eq!(lowest(&[pause(&[1]), failed_kill]), "lowest: 0 at n1 in fault 1");
    }

    #[test]
    fn clients_must_run_into_each_step_but_not_into_each_of_its_faults() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write_unknown(1, 1, "r0", 1, 3_000, 4_000, "timeout");
        let history = builder.history();
        let is_enough = |steps: [u32; 2]| {
            let [first, second] = steps.map(|step| Some(StepId(step)));
            let missed = FaultRecord { step: first, ..fault(1, "kill", &[1], 1_000, 1_100) };
            let reached = FaultRecord { step: second, ..fault(2, "kill", &[1], 2_000, 5_000) };
            !traffic(&history, &[missed, reached]).unwrap().outcome.is_unknown()
        };

        assert!(is_enough([1, 1]));
        assert!(!is_enough([1, 2]));
    }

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
    fn a_node_at_which_all_writes_have_one_unknown_outcome_gets_advice_on_fails() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write_unknown(1, 1, "r0", 1, 1_000, 2_000, "not-the-leader");
        let advice = undeclared_refusal(&builder.history(), NodeId(1)).unwrap();
        assert!(advice.starts_with("every write at n1 ended with \"not-the-leader\""), "{advice}");
        assert_eq!(undeclared_refusal(&builder.history(), NodeId(2)), None);

        builder.write_unknown(2, 1, "r0", 2, 3_000, 4_000, "timeout");
        assert_eq!(undeclared_refusal(&builder.history(), NodeId(1)), None);
    }

    #[test]
    fn fewer_clients_than_nodes_get_advice_on_clients() {
        let history = HistoryBuilder::new("register", 3).history();
        let coverage = Coverage::from_history(&history);
        let advice = |clients| nodes(&coverage, &[], &history, clients).outcome.text().to_string();

        assert!(advice(2).contains("raise `clients`"));
        assert!(advice(3).contains("a longer `duration`"));
    }
}
