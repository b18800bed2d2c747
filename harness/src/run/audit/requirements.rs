//! Derives from the history what the healed cluster must serve: all that it served before.
//!
//! Leadership moves, and in many stores only the leader serves. So a node may refuse an operation in a way
//! in which the healthy cluster refused it too, provided that some node serves it.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_reports::measure::Window;
use splitbrain_reports::record::ProbeScope;
use splitbrain_workloads::history::{History, Kind, Micros, Operation};
use splitbrain_workloads::operation::{
    Consistency, Key, NodeId, Op, OpKind, Outcome, Reason, Reply, Step,
};

use super::effect::Effect;

/// A refusal is usual if a healthy node gave it to at least one of this many operations of a kind.
const USUAL_ONE_IN: usize = 4;

/// An element of a set is never written again, so this many new ones stand for its keys. If one range
/// in eight is frozen, they miss that once in 200 runs.
const NEW_ELEMENTS: usize = 40;

/// Something that the cluster must serve.
#[derive(Clone, Debug)]
pub(super) struct Requirement {
    /// An operation of the load, on which the probe is modelled.
    pub example: Op,
    pub goal: Goal,
    /// The refusals that also meet the requirement.
    pub refusals: Refusals,
}

/// What a probe must show.
#[derive(Clone, Debug)]
pub(super) enum Goal {
    /// The operation succeeds.
    Served(ProbeScope),
    /// `node` answers a read as `reference` does.
    SameAnswer { node: NodeId, reference: NodeId },
    /// A read shows the effect of the probe of `write`, which `node` has acknowledged.
    Shows { effect: Effect, node: NodeId, write: Box<Requirement> },
}

/// The refusals that a healthy node may give.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Refusals {
    /// Those that were usual before the faults; none if every node served.
    Usual(BTreeSet<Reason>),
    /// Too little was sent before the faults, so these are the ones that the other nodes ever gave.
    OfOthers(BTreeSet<Reason>),
    /// There are also too few other nodes to tell, so any refusal is accepted.
    Unknown,
    /// No refusal is accepted, but neither does one prove a failure.
    Inconclusive,
}

impl Requirement {
    pub(super) fn without_refusals(scope: ProbeScope, example: Op) -> Requirement {
        let refusals = Refusals::Usual(BTreeSet::new());
        Requirement { example, goal: Goal::Served(scope), refusals }
    }

    pub(super) fn scope(&self) -> ProbeScope {
        match self.goal {
            Goal::Served(scope) => scope,
            Goal::SameAnswer { node, .. } => ProbeScope::Node(node),
            Goal::Shows { .. } => ProbeScope::Key,
        }
    }
}

/// Returns a requirement for each kind of operation that the load got served.
pub(super) fn of_kinds(history: &History) -> Vec<Requirement> {
    let examples = examples(history).into_iter();
    examples.map(|example| Requirement::without_refusals(ProbeScope::Kind, example)).collect()
}

/// Returns a requirement for each node and kind of operation. `faults` lasts from the beginning of the
/// first fault to the end of the last.
pub(super) fn of_nodes(history: &History, faults: Window) -> Vec<Requirement> {
    let baseline = Baseline::before(history, faults.from);
    let answered: BTreeSet<_> = load(history)
        .filter(|operation| is_answered(operation))
        .map(|operation| (operation.first_node(), operation.op.kind()))
        .collect();

    let mut requirements = Vec::new();
    for example in examples(history) {
        for node in history.header.client_nodes() {
            if answered.contains(&(Some(node), example.kind())) {
                requirements.push(baseline.requirement(node, &example));
            }
        }
    }
    requirements
}

/// Returns a requirement for each key that the load has tried to change: it must accept the same kinds of
/// write again.
pub(super) fn of_keys(history: &History) -> Vec<Requirement> {
    let writes = one_write_per_kind_and_key(history);

    // A set has one key for each element, so an evenly spaced sample stands for all of them.
    let step =
        if history.header.kind == Kind::Set { writes.len().div_ceil(NEW_ELEMENTS) } else { 1 };
    let chosen = writes.into_values().step_by(step.max(1));
    chosen.map(|write| Requirement::without_refusals(ProbeScope::Key, write)).collect()
}

/// Returns one write of the load for each kind of write and each key: the last acknowledged one, or else
/// the first that failed or has an unknown outcome.
///
/// The latter matter too. A write that a fault interrupted is the most likely one to leave its key locked.
/// And if the store can no longer create keys, those keys appear only in refused writes.
fn one_write_per_kind_and_key(history: &History) -> BTreeMap<(OpKind, &Key), Op> {
    let mut writes: BTreeMap<(OpKind, &Key), Op> = BTreeMap::new();
    for write in load(history).filter(|write| write.op.is_acknowledged_write(&write.outcome)) {
        for (key, op) in writes_by_key(&write.op) {
            writes.insert((op.kind(), key), op);
        }
    }

    // The store may not support a kind of write that it has never acknowledged.
    let supported_kinds: BTreeSet<OpKind> = writes.keys().map(|(kind, _)| *kind).collect();
    let unserved = load(history).filter(|operation| has_failed(operation));
    for write in unserved.filter(|operation| supported_kinds.contains(&operation.op.kind())) {
        let is_outcome_unknown = matches!(write.outcome, Outcome::Info(_));
        for (key, op) in writes_by_key(&write.op) {
            // A failed write of several keys is left out: a sharded store may refuse it by design.
            if op.keys().len() == 1 || is_outcome_unknown {
                writes.entry((op.kind(), key)).or_insert(op);
            }
        }
    }
    writes
}

/// Returns the requirements of [`of_keys`] for every node that has served such writes. Without one leader,
/// a key can be blocked at a single node.
pub(super) fn of_keys_at_each_node(history: &History, faults: Window) -> Vec<Requirement> {
    let baseline = Baseline::before(history, faults.from);
    let keys = of_keys(history);

    let mut requirements = Vec::new();
    for (node, kind) in &baseline.served {
        let of_kind = keys.iter().filter(|key| key.example.kind() == *kind);
        requirements.extend(of_kind.map(|key| baseline.requirement(*node, &key.example)));
    }
    requirements
}

/// Returns the kinds of operation that each node with strong reads served before the faults; none if only
/// the leader served such reads.
pub(super) fn readers(history: &History, faults: Window) -> BTreeSet<(NodeId, OpKind)> {
    let Baseline { mut reads_strongly, mut served, .. } = Baseline::before(history, faults.from);
    reads_strongly.retain(|_, is_strong| *is_strong);
    if reads_strongly.len() < 2 {
        return BTreeSet::new();
    }

    served.retain(|(node, _)| reads_strongly.contains_key(node));
    served
}

/// Finds the operations that still failed after the faults, and requires their nodes to serve them now. For
/// example, if the last read of `r3` at n2 came after the faults and timed out, n2 must serve a read of
/// `r3`.
///
/// Trying every kind of operation on every key at every node would take too long, so the audit tries these.
pub(super) fn of_last_failures(history: &History, faults: Window) -> Vec<Requirement> {
    let baseline = Baseline::before(history, faults.from);
    let last_operations = last_operations_after(history, faults.to);
    let served_in_final_reads: BTreeSet<(Option<NodeId>, OpKind)> = last_operations
        .iter()
        .filter(|operation| operation.is_final && operation.reply().is_some())
        .map(|read| (read.first_node(), read.op.kind()))
        .collect();

    let mut requirements = Vec::new();
    for operation in last_operations.into_iter().filter(|operation| has_failed(operation)) {
        let Some(node) = operation.first_node() else { continue };
        let kind = operation.op.kind();
        // Watches and polls have requirements of their own, which begin where the final reads ended.
        if is_stream(kind) {
            continue;
        }

        // Many followers serve nothing by design, so the node must have shown that it serves such
        // operations.
        let is_known_to_serve = baseline.served_like(node, &operation.op)
            || served_in_final_reads.contains(&(Some(node), kind));
        if !is_known_to_serve {
            continue;
        }

        // A refusal that healthy nodes give too, such as "not the leader", is no reason to try again.
        let requirement = baseline.requirement(node, &operation.op);
        if !requirement.refusals.allow(&operation.outcome) {
            requirements.push(requirement);
        }
    }
    requirements
}

/// Returns the last operation of each combination of node, kind and key, among those invoked after `time`.
fn last_operations_after(history: &History, time: Micros) -> Vec<&Operation> {
    let mut last = BTreeMap::new();
    for operation in of_clients(history).filter(|operation| operation.invoked.at > time) {
        last.insert((operation.first_node(), operation.op.kind(), operation.op.key()), operation);
    }
    last.into_values().collect()
}

impl Refusals {
    /// Returns whether an outcome is a refusal that a healthy node may give.
    pub(super) fn allow(&self, outcome: &Outcome) -> bool {
        match self {
            Refusals::Usual(reasons) | Refusals::OfOthers(reasons) => {
                refusal(outcome).is_some_and(|reason| reasons.contains(reason))
            }
            Refusals::Unknown => refusal(outcome).is_some(),
            Refusals::Inconclusive => false,
        }
    }

    /// Returns whether it is known that a healthy node serves, so that any refusal is a failure.
    pub(super) fn are_excluded(&self) -> bool {
        matches!(self, Refusals::Usual(reasons) if reasons.is_empty())
    }
}

/// Returns the reason if a node answered with an error. A description need not list the refusals of
/// followers as definite, so the outcome may be unknown.
pub(super) fn refusal(outcome: &Outcome) -> Option<&Reason> {
    match outcome {
        Outcome::Fail(reason) if outcome.is_refusal() => Some(reason),
        Outcome::Info(reason) if !reason.is_of_no_answer() && outcome.as_invalid().is_none() => {
            Some(reason)
        }
        _ => None,
    }
}

/// How the nodes answered before the faults.
#[derive(Default)]
struct Baseline {
    /// For each node and kind of operation, the number that were served or refused.
    answered: BTreeMap<(NodeId, OpKind), usize>,
    /// The kinds of operation that each node served at least once.
    served: BTreeSet<(NodeId, OpKind)>,
    /// For each node that served reads, whether any of them was a strong one.
    reads_strongly: BTreeMap<NodeId, bool>,
    /// The usual refusals of reads. They are kept apart, because followers often refuse only writes.
    read_refusals: BTreeSet<Reason>,
    /// The usual refusals of all other operations.
    write_refusals: BTreeSet<Reason>,
    /// The refusals in the whole history, for each node and kind of operation with any answer.
    of_all_times: BTreeMap<(NodeId, OpKind), BTreeSet<Reason>>,
}

impl Baseline {
    /// Learns from the load before `first_fault` how healthy nodes answer: what each node serves, and which
    /// refusals are usual, such as "not the leader". A refusal is usual if some node gave it to at least
    /// one in [`USUAL_ONE_IN`] of the operations of one kind that it answered.
    fn before(history: &History, first_fault: Micros) -> Baseline {
        // The refusals of the whole run are the fallback if too little was sent before the first fault.
        let mut baseline = Baseline { of_all_times: all_refusals(history), ..Baseline::default() };
        let mut refusal_counts = BTreeMap::<_, usize>::new();

        for operation in load(history).filter(|operation| is_answered(operation)) {
            let Some(node) = operation.first_node() else { continue };
            let is_before_faults = operation.completed.is_some_and(|end| end.at < first_fault);
            if !is_before_faults {
                continue;
            }

            let node_and_kind = (node, operation.op.kind());
            *baseline.answered.entry(node_and_kind).or_default() += 1;
            if is_served(operation) {
                baseline.add_served(node, &operation.op);
            } else if let Some(reason) = refusal(&operation.outcome) {
                let is_read = operation.op.is_read();
                *refusal_counts.entry((node_and_kind, is_read, reason)).or_default() += 1;
            }
        }

        for ((node_and_kind, is_read, reason), count) in refusal_counts {
            let is_usual = count * USUAL_ONE_IN >= baseline.answered[&node_and_kind];
            if is_usual {
                baseline.add_usual_refusal(is_read, reason.clone());
            }
        }
        baseline
    }

    fn add_served(&mut self, node: NodeId, op: &Op) {
        self.served.insert((node, op.kind()));
        if op.is_read() {
            *self.reads_strongly.entry(node).or_default() |= is_strong_read(op);
        }
    }

    fn add_usual_refusal(&mut self, is_read: bool, reason: Reason) {
        let usual = if is_read { &mut self.read_refusals } else { &mut self.write_refusals };
        usual.insert(reason);
    }

    /// Returns whether a healthy node served operations of the kind and the strength of `op`.
    fn served_like(&self, node: NodeId, op: &Op) -> bool {
        let is_too_strong = is_strong_read(op) && self.reads_only_weakly(node);
        self.serves(node, op.kind()) && !is_too_strong
    }

    /// Returns whether a healthy node served a kind of operation. A set is read rarely or only at the end,
    /// so a node that got no read is judged by its writes.
    fn serves(&self, node: NodeId, kind: OpKind) -> bool {
        let has_lists = self.of_all_times.keys().any(|(_, other)| *other == OpKind::List);
        let is_read = kind == OpKind::Read || (kind == OpKind::List && has_lists);
        let is_like_writes = is_read && !self.answered.contains_key(&(node, kind));
        self.served.contains(&(node, if is_like_writes { OpKind::Write } else { kind }))
    }

    /// A standby that serves the load's stale reads may still refuse the strong ones of the audit.
    fn reads_only_weakly(&self, node: NodeId) -> bool {
        self.reads_strongly.get(&node) == Some(&false)
    }

    /// Returns the requirement that `node` serves `example`, or refuses it as a healthy node would.
    fn requirement(&self, node: NodeId, example: &Op) -> Requirement {
        let answering_nodes =
            self.answered.keys().filter(|(_, kind)| *kind == example.kind()).count();

        // Of two nodes, at least one was a follower, so the usual refusals are known.
        let refusals = if answering_nodes >= 2 {
            let usual = if example.is_read() { &self.read_refusals } else { &self.write_refusals };
            Refusals::Usual(usual.clone())
        } else {
            self.refusals_of_others(node, example.kind())
        };
        Requirement {
            example: example.clone(),
            goal: Goal::Served(ProbeScope::Node(node)),
            refusals,
        }
    }

    /// Returns the refusals that the other nodes ever gave to a kind of operation.
    fn refusals_of_others(&self, node: NodeId, kind: OpKind) -> Refusals {
        let mut other_nodes = 0;
        let mut reasons = BTreeSet::new();
        for (&(other, other_kind), given) in &self.of_all_times {
            if other != node && other_kind == kind {
                other_nodes += 1;
                reasons.extend(given.iter().cloned());
            }
        }

        if other_nodes < 2 { Refusals::Unknown } else { Refusals::OfOthers(reasons) }
    }
}

/// Returns the reasons with which each node has refused each kind of operation in the whole history. The
/// set is empty if the node has answered such operations, and refused none.
fn all_refusals(history: &History) -> BTreeMap<(NodeId, OpKind), BTreeSet<Reason>> {
    let mut refusals = BTreeMap::<_, BTreeSet<Reason>>::new();
    for operation in of_clients(history).filter(|operation| is_answered(operation)) {
        let Some(node) = operation.first_node() else { continue };
        let reasons = refusals.entry((node, operation.op.kind())).or_default();
        reasons.extend(refusal(&operation.outcome).cloned());
    }
    refusals
}

/// Returns an example of each kind of operation that the store has served, for the audit to send again.
/// Except for polls and watches, that is the last successful one of the load.
fn examples(history: &History) -> Vec<Op> {
    // Keyed by the kind and, for a poll, its log. A later example replaces an earlier one.
    let mut examples = BTreeMap::new();
    let mut creation = None;

    for operation in &history.operations {
        let Some(reply) = operation.reply() else { continue };
        let kind = operation.op.kind();

        match (&operation.op, reply) {
            // A compare-and-set that creates its key is a kind of its own: stores have other code for it.
            (Op::CompareAndSet { expect: None, .. }, Reply::Compared { swapped: true, .. }) => {
                creation = Some(operation.op.clone());
            }
            (Op::CompareAndSet { expect: None, .. }, _) => {}
            // A poll begins at the last message that the final reads saw, so it must return something.
            (Op::Poll { log, .. }, Reply::Polled(messages)) => {
                if operation.is_final
                    && let Some(last) = messages.last()
                {
                    let poll = Op::Poll { log: log.clone(), from: last.offset };
                    examples.insert((kind, Some(log)), poll);
                }
            }
            // The last watch of the final reads begins after the old events, so it waits for a new one.
            (watch, _) if kind == OpKind::Watch && operation.is_final => {
                examples.insert((kind, None), watch.clone());
            }
            (op, _) if kind != OpKind::Watch && !operation.is_final => {
                examples.insert((kind, None), op.clone());
            }
            _ => {}
        }
    }
    examples.into_values().chain(creation).collect()
}

/// Returns the keys that an operation changes, each with an operation that changes it.
fn writes_by_key(write: &Op) -> Vec<(&Key, Op)> {
    match write {
        Op::Transaction(transaction) if transaction.conditions.is_empty() => {
            let appends = transaction.then.iter().filter(|step| matches!(step, Step::Append(..)));
            appends.map(|step| (step.key(), Op::transaction(vec![step.clone()]))).collect()
        }
        Op::Transaction(transfer) => {
            transfer.conditions.iter().map(|account| (&account.0, write.clone())).collect()
        }
        _ => vec![(write.key(), write.clone())],
    }
}

fn is_stream(kind: OpKind) -> bool {
    matches!(kind, OpKind::Watch | OpKind::Poll)
}

/// Returns the load and the ordinary final reads.
fn of_clients(history: &History) -> impl Iterator<Item = &Operation> {
    history.operations.iter().filter(|operation| !(operation.is_final && operation.op.is_local()))
}

fn load(history: &History) -> impl Iterator<Item = &Operation> {
    history.operations.iter().filter(|operation| !operation.is_final)
}

fn is_strong_read(op: &Op) -> bool {
    match op {
        Op::Read { consistency, .. }
        | Op::List { consistency, .. }
        | Op::ReadList { consistency, .. } => *consistency == Consistency::Linearizable,
        other => other.is_read() && !other.is_local(),
    }
}

/// An unmet condition, and a local read at a node without a replica, are valid answers too.
fn is_served(operation: &Operation) -> bool {
    let outcome = &operation.outcome;
    let lacks_replica = operation.op.is_local() && outcome.is_no_replica();
    operation.reply().is_some() || outcome.is_unmet_condition() || lacks_replica
}

/// Returns whether an operation was not served. One for which the description has no request was never
/// sent, so it does not count.
fn has_failed(operation: &Operation) -> bool {
    !is_served(operation) && !operation.outcome.is_not_offered()
}

fn is_answered(operation: &Operation) -> bool {
    is_served(operation) || refusal(&operation.outcome).is_some()
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::history::jsonl;

    use super::*;

    #[test]
    fn a_write_that_was_not_offered_is_no_example_for_a_probe() {
        let text = r#"{"history":1,"workload":"register","nodes":1}
{"seq":1,"us":1,"client":0,"invoke":{"compare-and-set":{"key":"r0","expect":1,"value":2}}}
{"seq":2,"us":2,"client":0,"ok":{"compared":{"swapped":true,"observed":1}}}
{"seq":3,"us":3,"client":0,"invoke":{"compare-and-set":{"key":"r1","expect":null,"value":3}}}
{"seq":4,"us":4,"client":0,"fail":"not-offered"}
{"seq":5,"us":5,"client":0,"invoke":{"compare-and-set":{"key":"r2","expect":null,"value":4}}}
{"seq":6,"us":6,"client":0,"fail":"read-only"}
"#;
        let history = jsonl::read(text.as_bytes()).unwrap();

        let probes = of_keys(&history);
        let keys: Vec<&str> = probes.iter().map(|probe| probe.example.key().as_str()).collect();
        assert_eq!(keys, ["r0", "r2"]);
    }

    #[test]
    fn without_operations_before_the_faults_a_node_is_compared_with_the_others() {
        let read = Op::Read { key: Key::new("r0"), consistency: Consistency::Linearizable };
        let mut baseline = Baseline::default();
        for (node, reason) in [(1, None), (2, Some("not-leader")), (3, Some("broken"))] {
            let reasons = reason.map(Reason::new).into_iter().collect();
            baseline.of_all_times.insert((NodeId(node), OpKind::Read), reasons);
        }

        let refusals = baseline.requirement(NodeId(3), &read).refusals;
        assert!(refusals.allow(&Outcome::Fail(Reason::new("not-leader"))));
        assert!(!refusals.allow(&Outcome::Fail(Reason::new("broken"))));
    }
}
