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
    let answered = load(history).filter(|operation| is_answered(operation));
    let answered: BTreeSet<_> = answered.map(|one| (one.first_node(), one.op.kind())).collect();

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
    let mut writes: BTreeMap<(OpKind, &Key), Op> = BTreeMap::new();
    for write in load(history).filter(|write| write.op.is_acknowledged_write(&write.outcome)) {
        for (key, op) in writes_by_key(&write.op) {
            writes.insert((op.kind(), key), op);
        }
    }

    // A write that a fault has interrupted is the most likely one to leave its key locked, and a store that
    // can create no more keys has only refused them.
    let kinds: BTreeSet<OpKind> = writes.keys().map(|(kind, _)| *kind).collect();
    let unserved = load(history).filter(|write| !is_served(write));
    for write in unserved.filter(|write| kinds.contains(&write.op.kind())) {
        for (key, op) in writes_by_key(&write.op) {
            // A sharded store may refuse some combinations of keys by design.
            if op.keys().len() == 1 || matches!(write.outcome, Outcome::Info(_)) {
                writes.entry((op.kind(), key)).or_insert(op);
            }
        }
    }

    let step =
        if history.header.kind == Kind::Set { writes.len().div_ceil(NEW_ELEMENTS) } else { 1 };
    let writes = writes.into_values().step_by(step.max(1));
    writes.map(|write| Requirement::without_refusals(ProbeScope::Key, write)).collect()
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
    served.retain(|(node, _)| reads_strongly.len() >= 2 && reads_strongly.contains_key(node));
    served
}

/// Returns a requirement for each combination of node, kind and key that last failed after the faults.
/// All combinations would be too many, and these are the ones that the history gives a reason to doubt.
pub(super) fn of_last_failures(history: &History, faults: Window) -> Vec<Requirement> {
    let baseline = Baseline::before(history, faults.from);
    let mut last = BTreeMap::new();
    for operation in of_clients(history).filter(|operation| operation.invoked.at > faults.to) {
        last.insert((operation.first_node(), operation.op.kind(), operation.op.key()), operation);
    }

    let final_reads = last.iter().filter(|(_, read)| read.is_final && read.reply().is_some());
    let final_readers: BTreeSet<_> =
        final_reads.map(|((node, kind, _), _)| (*node, *kind)).collect();
    let must_serve = |node, op: &Op| {
        let is_too_strong = is_strong_read(op) && baseline.reads_only_weakly(node);
        (baseline.serves(node, op.kind()) && !is_too_strong)
            || final_readers.contains(&(Some(node), op.kind()))
    };

    let mut requirements = Vec::new();
    for ((node, kind, _), operation) in last {
        if let Some(node) = node
            && !is_served(operation)
            && !operation.outcome.is_not_offered()
            && !is_stream(kind)
            && must_serve(node, &operation.op)
        {
            let requirement = baseline.requirement(node, &operation.op);
            if !requirement.refusals.allow(&operation.outcome) {
                requirements.push(requirement);
            }
        }
    }
    requirements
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
    answered: BTreeMap<(NodeId, OpKind), usize>,
    served: BTreeSet<(NodeId, OpKind)>,
    /// For each node that served reads, whether any of them was a strong one.
    reads_strongly: BTreeMap<NodeId, bool>,
    /// The usual refusals, each with whether it is one of reads. Followers often refuse only writes.
    refusals: BTreeSet<(bool, Reason)>,
    /// The refusals in the whole history, for each node and kind of operation with any answer.
    of_all_times: BTreeMap<(NodeId, OpKind), BTreeSet<Reason>>,
}

impl Baseline {
    fn before(history: &History, first_fault: Micros) -> Baseline {
        let is_before = |one: &Operation| one.completed.is_some_and(|end| end.at < first_fault);
        let mut baseline = Baseline::default();
        let mut refused = BTreeMap::<_, usize>::new();
        for operation in of_clients(history).filter(|one| is_answered(one)) {
            let Some(node) = operation.first_node() else { continue };
            let place = (node, operation.op.kind());

            let reasons = baseline.of_all_times.entry(place).or_default();
            reasons.extend(refusal(&operation.outcome).cloned());
            if operation.is_final || !is_before(operation) {
                continue;
            }

            *baseline.answered.entry(place).or_default() += 1;
            if is_served(operation) {
                baseline.served.insert(place);
                if operation.op.is_read() {
                    *baseline.reads_strongly.entry(node).or_default() |=
                        is_strong_read(&operation.op);
                }
            } else if let Some(reason) = refusal(&operation.outcome) {
                *refused.entry((place, operation.op.is_read(), reason)).or_default() += 1;
            }
        }

        for ((place, is_read, reason), count) in refused {
            if count * USUAL_ONE_IN >= baseline.answered[&place] {
                baseline.refusals.insert((is_read, reason.clone()));
            }
        }
        baseline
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

    fn requirement(&self, node: NodeId, example: &Op) -> Requirement {
        // Of two nodes, at least one was a follower.
        let nodes = self.answered.keys().filter(|(_, kind)| *kind == example.kind()).count();
        let usual = self.refusals.iter().filter(|(is_read, _)| *is_read == example.is_read());
        let usual = usual.map(|(_, reason)| reason.clone()).collect();

        let refusals =
            if nodes >= 2 { Refusals::Usual(usual) } else { self.of_others(node, example.kind()) };
        Requirement {
            example: example.clone(),
            goal: Goal::Served(ProbeScope::Node(node)),
            refusals,
        }
    }

    fn of_others(&self, node: NodeId, kind: OpKind) -> Refusals {
        let others =
            self.of_all_times.iter().filter(|(place, _)| place.0 != node && place.1 == kind);
        if others.clone().count() < 2 {
            return Refusals::Unknown;
        }
        Refusals::OfOthers(others.flat_map(|(_, reasons)| reasons).cloned().collect())
    }
}

/// Returns the last served operation of each kind. A compare-and-set that creates its key counts as a kind
/// of its own, since stores have other code for it. Streams continue where the final reads ended: a watch
/// after the last event, and a poll of each log at its last message.
fn examples(history: &History) -> Vec<Op> {
    let mut examples = BTreeMap::new();
    let mut creation = None;
    for operation in &history.operations {
        let kind = operation.op.kind();
        match (&operation.op, operation.reply()) {
            (
                Op::CompareAndSet { expect: None, .. },
                Some(Reply::Compared { swapped: true, .. }),
            ) => {
                creation = Some(operation.op.clone());
            }
            (Op::CompareAndSet { expect: None, .. }, _) => {}
            (Op::Poll { log, .. }, Some(Reply::Polled(messages))) => {
                if operation.is_final
                    && let Some(last) = messages.last()
                {
                    examples.insert(
                        (kind, Some(log)),
                        Op::Poll { log: log.clone(), from: last.offset },
                    );
                }
            }
            (op, Some(_)) if operation.is_final == (kind == OpKind::Watch) => {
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

/// Streams are probed at their ends, and for each key anyway.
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

fn is_served(operation: &Operation) -> bool {
    let outcome = &operation.outcome;
    operation.reply().is_some() || outcome.is_unmet_condition() || outcome.is_no_replica()
}

fn is_answered(operation: &Operation) -> bool {
    is_served(operation) || refusal(&operation.outcome).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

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
