//! Learns what a healthy node serves, from the success rates before the faults by operation kind
//! and node role.
//!
//! For example, if followers served all reads but refused all writes before the first fault, then
//! after the heal we expect a follower to serve reads, but not writes.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{NodeId, OpKind, Reply};
use splitbrain_history::{Micros, Operation};
use splitbrain_record::{EventRecord, GroupId, Role};

use crate::measure::END;
use crate::measure::groups::{Groups, role_in};

/// The fewest operations that give a meaningful success rate.
pub(super) const SAMPLE_MIN: usize = 5;

/// A lower success rate is treated as a fluke, caused for example by a role that was reported late.
const SHARE_MIN: f64 = 0.1;

/// A load operation that was sent to a node.
pub(super) struct Attempt<'h> {
    pub operation: &'h Operation,
    /// [`END`] while it is still waiting for a response.
    pub ended: Micros,
    pub node: NodeId,
    pub kind: OpKind,
    /// The node's role for the key, when the operation was sent.
    pub role: Role,
    /// Whether the node served the operation. `None` for an unmet condition, which even a read-only
    /// store can report.
    pub is_served: Option<bool>,
}

/// Returns the operations that were sent. One that is still waiting has not been served.
pub(super) fn attempts<'h>(
    events: &[EventRecord],
    load: impl Iterator<Item = &'h Operation>,
) -> Vec<Attempt<'h>> {
    let groups = Groups::from_events(events);
    let mut roles = BTreeMap::new();
    let mut attempts = Vec::new();

    for operation in load.filter(|operation| !operation.outcome.is_unsupported()) {
        let Some(node) = operation.first_node() else { continue };
        let sent = operation.invoked.at;
        let group = groups.owner(operation.op.key(), sent).unwrap_or(GroupId::DEFAULT);
        let changes =
            roles.entry((group, node)).or_insert_with(|| role_changes(events, group, node));
        let role = changes.iter().rfind(|(at, _)| *at <= sent).map_or(Role::Up, |(_, role)| *role);

        let kind = operation.op.kind();
        attempts.push(Attempt {
            operation,
            ended: operation.completed.map_or(END, |end| end.at),
            node,
            kind,
            role,
            is_served: is_served(operation),
        });
    }
    attempts
}

fn role_changes(events: &[EventRecord], group: GroupId, node: NodeId) -> Vec<(Micros, Role)> {
    let all = events.iter().filter_map(|record| Some((record.us, role_in(group, &record.event)?)));
    all.filter(|(_, (of, _))| *of == node).map(|(at, (_, role))| (at, role)).collect()
}

fn is_served(operation: &Operation) -> Option<bool> {
    match operation.reply() {
        _ if operation.outcome.is_unmet_condition() || operation.outcome.is_no_replica() => None,
        Some(Reply::Polled(messages)) => Some(!messages.is_empty()),
        reply => Some(reply.is_some()),
    }
}

/// For each node, whether its attempts were served.
type Results = BTreeMap<NodeId, Vec<bool>>;

/// What a healthy node serves.
pub(super) struct Baseline {
    /// Success rates by operation kind, and by whether the node is a leader.
    shares: BTreeMap<(OpKind, bool), f64>,
    /// The nodes that served all they were sent in one of those classes, although too few to give a rate.
    flawless: BTreeSet<((OpKind, bool), NodeId)>,
    whole_load: BTreeMap<OpKind, Results>,
}

impl Baseline {
    /// Learns from the attempts that ended before `first_fault`. The worst node in each role sets
    /// the standard, since nodes may differ in ways that their status doesn't show.
    pub(super) fn new(attempts: &[Attempt<'_>], first_fault: Micros) -> Baseline {
        let mut before = BTreeMap::<_, Results>::new();
        let mut whole_load = BTreeMap::<_, Results>::new();
        for &Attempt { ended, node, kind, role, is_served, .. } in attempts {
            let Some(is_served) = is_served.filter(|_| ended != END) else { continue };
            whole_load.entry(kind).or_default().entry(node).or_default().push(is_served);
            if ended < first_fault {
                let results = before.entry((kind, role == Role::Leader)).or_default();
                results.entry(node).or_default().push(is_served);
            }
        }

        let mut flawless = BTreeSet::new();
        for (class, results) in
            before.extract_if(.., |_, results| results.values().flatten().count() < SAMPLE_MIN)
        {
            let nodes = results.into_iter().filter(|(_, own)| !own.contains(&false));
            flawless.extend(nodes.map(|(node, _)| (class, node)));
        }

        let shares =
            before.iter().map(|(class, results)| (*class, lowest_share(results))).collect();
        Baseline { shares, flawless, whole_load }
    }

    /// Returns the probability that a healthy node would have served an attempt.
    pub(super) fn expected(&self, attempt: &Attempt<'_>) -> f64 {
        match self.shares.get(&(attempt.kind, attempt.role == Role::Leader)) {
            Some(share) => *share,
            None => f64::from(self.do_others_serve(attempt)),
        }
    }

    /// Like [`Baseline::expected`], but an upper bound. If we know nothing about healthy nodes,
    /// then a node that serves an operation kind at all might be expected to serve every such
    /// operation.
    pub(super) fn at_most(&self, attempt: &Attempt<'_>) -> f64 {
        let own = self.whole_load.get(&attempt.kind).and_then(|all| all.get(&attempt.node));
        let may_serve = || own.is_none_or(|own| share(own) >= SHARE_MIN);
        let is_open = self.shares.is_empty() && attempt.role != Role::Follower && may_serve();
        let class = (attempt.kind, attempt.role == Role::Leader);
        let was_flawless =
            attempt.role != Role::Silent && self.flawless.contains(&(class, attempt.node));
        if is_open || was_flawless { 1.0 } else { self.expected(attempt) }
    }

    /// Fallback for when the first fault came too early to learn anything: a node must serve
    /// whatever all other nodes serve at the end. We need two other nodes, so that at least one is
    /// a follower.
    fn do_others_serve(&self, attempt: &Attempt<'_>) -> bool {
        let all = self.whole_load.get(&attempt.kind).into_iter().flatten();
        let others = all.filter(|(node, _)| **node != attempt.node);
        let mut results = others.map(|(_, results)| results);
        results.clone().count() >= 2
            && results.all(|results| results.ends_with(&[true; SAMPLE_MIN]))
    }
}

fn share(results: &[bool]) -> f64 {
    results.iter().filter(|is_served| **is_served).count() as f64 / results.len() as f64
}

fn lowest_share(results: &Results) -> f64 {
    let lowest = results.values().map(|node_results| share(node_results)).fold(1.0, f64::min);
    if lowest < SHARE_MIN { 0.0 } else { lowest }
}
