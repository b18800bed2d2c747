//! Checks whether each node serves the load again, with at least half the [`Baseline`] success
//! rate.
//!
//! For example, if healthy followers served all reads before the faults, and follower n2 served
//! only 5 of its last 20 reads after the heal, then n2 isn't back yet.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{NodeId, OpKind};
use splitbrain_history::{History, Micros};
use splitbrain_record::{Event, EventRecord, Phase, Proof, Role};

use super::baseline::{Attempt, Baseline, SAMPLE_MIN, attempts};
use super::{Deadline, Service, describe, faults, proof, time_of, worst};
use crate::measure::main_faults;

/// How many operations each node must have received since the last heal.
const ATTEMPTS_MIN: usize = 10;

/// We judge a node on the last quarter of the time since the heal, but on at least this many
/// operations.
const RECENT: usize = 20;

/// The interval between the times at which we judge the service, in microseconds.
const STEP: usize = 250_000;

/// Judges the load. Service is restored if all nodes serve at some point after the planned
/// duration. We check at fixed times, so operations that complete while the load is stopping don't
/// change the result.
pub fn judge_nodes(events: &[EventRecord], history: &History) -> Service {
    let Some((load, planned_end)) = HealedLoad::new(events, history) else {
        return Service::Unproven("the load ended early".to_string());
    };

    let end = load.attempts.iter().map(|attempt| attempt.ended).fold(planned_end, Micros::max);
    let mut moments = (planned_end.0..=end.0).step_by(STEP).map(Micros);
    if moments.any(|moment| load.service_at(moment) == Service::Restored) {
        return Service::Restored;
    }
    match load.service_at(end) {
        Service::Restored => Service::Unproven("the service had only just returned".to_string()),
        problem => problem,
    }
}

/// The load after the last heal.
struct HealedLoad<'h> {
    attempts: Vec<Attempt<'h>>,
    nodes: BTreeSet<NodeId>,
    baseline: Baseline,
    deadline: Deadline,
}

impl<'h> HealedLoad<'h> {
    /// Collects the load after the last heal. Also returns when the planned duration ended.
    fn new(events: &[EventRecord], history: &'h History) -> Option<(Self, Micros)> {
        let Event::Setup(setup) = &events.first()?.event else { return None };
        let deadline = Deadline::from_events(events)?;
        let planned_end = time_of(events, Phase::Heal)?;
        let mut attempts = attempts(events, history.operations.iter().filter(|op| op.is_load()));

        // If there were no faults, use the load's first half as the baseline.
        let middle = Micros(deadline.healed.0.midpoint(planned_end.0));
        let faults: Vec<_> = faults(events).cloned().collect();
        let first_fault = main_faults(&faults).filter_map(|fault| fault.began()).min();
        let baseline = Baseline::new(&attempts, first_fault.unwrap_or(middle));

        // An operator's own failover can remove a node for good. The `settled` gate judges whether
        // that is allowed.
        let mut roles: BTreeMap<_, _> =
            attempts.iter().map(|attempt| (attempt.node, attempt.role)).collect();
        roles.retain(|_, role| !setup.is_external || *role != Role::Silent);
        // Behind a load balancer, only the service as a whole can be judged.
        if setup.has_balancer {
            roles.clear();
        }
        let nodes = history.header.client_nodes().filter(|node| roles.contains_key(node)).collect();

        attempts.retain(|attempt| attempt.operation.invoked.at >= deadline.healed);
        Some((HealedLoad { attempts, nodes, baseline, deadline }, planned_end))
    }

    fn service_at(&self, moment: Micros) -> Service {
        let nodes = self.nodes.iter().map(|node| self.node_at(*node, moment));
        worst([self.writes_at(moment)].into_iter().chain(nodes))
    }

    /// Requires that some node accepts writes. In a cluster with no leader, every node may still
    /// look like a healthy follower.
    fn writes_at(&self, moment: Micros) -> Service {
        let ended = self.attempts.iter().rev().filter(|attempt| attempt.ended <= moment);
        let mut failed = Vec::new();
        for write in ended.filter(|attempt| !attempt.operation.op.is_read()) {
            match write.is_served {
                Some(true) if failed.len() < RECENT => return Service::Restored,
                Some(true) => break,
                Some(false) => failed.push(write.operation),
                None => {}
            }
        }

        match failed.last().zip(failed.first()) {
            Some((first, last)) => self.deadline.judge("no node accepted a write", first, last),
            None => Service::Unproven(
                "no write after the last heal; raise any limit on the workload's size".to_string(),
            ),
        }
    }

    fn node_at(&self, node: NodeId, moment: Micros) -> Service {
        let is_relevant = |attempt: &&Attempt<'_>| attempt.node == node && attempt.ended <= moment;
        let all: Vec<&Attempt<'_>> = self.attempts.iter().filter(is_relevant).collect();
        if all.len() < ATTEMPTS_MIN {
            let count = all.len();
            return Service::Unproven(format!(
                "{node} got {count} of {ATTEMPTS_MIN} operations after the last heal"
            ));
        }

        let last_quarter = moment.0 - moment.saturating_sub(self.deadline.healed).0 / 4;
        let older = all.partition_point(|attempt| attempt.operation.invoked.at.0 < last_quarter);
        let mut by_kind = BTreeMap::<OpKind, Vec<_>>::new();
        for attempt in &all[older.min(all.len().saturating_sub(RECENT))..] {
            if attempt.is_served.is_some() {
                by_kind.entry(attempt.kind).or_default().push(*attempt);
            }
        }
        by_kind.retain(|_, attempts| self.falls_short(attempts));

        let kinds: Vec<String> = by_kind.keys().map(OpKind::to_string).collect();
        let mut lacking: Vec<&Attempt<'_>> = by_kind.into_values().flatten().collect();
        let failures = lacking.iter().filter(|attempt| attempt.is_served == Some(false));
        let Some(last) = failures.max_by_key(|attempt| attempt.ended) else {
            return Service::Restored;
        };
        let what = format!(
            "{node} served {} of its last {} operations ({}), where a healthy node is known to serve {:.0}; {}",
            served(&lacking),
            lacking.len(),
            kinds.join(", "),
            self.expected(&lacking),
            describe(last.operation)
        );

        let failure = proof(what, "served … of its last", last.operation, moment);

        lacking.retain(|attempt| self.deadline.has_passed(attempt.operation.invoked.at));
        let is_proven = self.falls_short(&lacking) && self.expected(&lacking) >= SAMPLE_MIN as f64;
        if !is_proven {
            return Service::Unproven(failure.summary);
        }
        Service::Failed(vec![Proof { stalled: [node].into(), ..failure }])
    }

    fn falls_short(&self, attempts: &[&Attempt<'_>]) -> bool {
        let healthy: f64 = attempts.iter().map(|attempt| self.baseline.at_most(attempt)).sum();
        (served(attempts) as f64) < healthy / 2.0
    }

    fn expected(&self, attempts: &[&Attempt<'_>]) -> f64 {
        attempts.iter().map(|attempt| self.baseline.expected(attempt)).sum()
    }
}

fn served(attempts: &[&Attempt<'_>]) -> usize {
    attempts.iter().filter(|attempt| attempt.is_served == Some(true)).count()
}
