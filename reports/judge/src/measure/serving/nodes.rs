//! Checks whether each node serves the load again, with at least half the [`Baseline`] success
//! rate.
//!
//! For example, if healthy followers served all reads before the faults, and follower n2 served
//! only 5 of the last 20 reads that it was sent after the heal, then n2 isn't back yet. We go by the
//! requests that were sent, because the ones that end first are the ones that don't hang.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::operation::{NodeId, OpKind};
use splitbrain_history::{History, Micros};
use splitbrain_record::starvation::{Starvation, has_prompt_peers};
use splitbrain_record::{Event, EventRecord, FaultStep, Phase, Proof, Role, RunSetup, Window};

use super::baseline::{Attempt, Baseline, SAMPLE_MIN, attempts};
use super::catch_up::Followers;
use super::{Deadline, Service, describe, faults, proof, time_of, worst};
use crate::measure::{END, main_faults};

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
    let Some((load, planned_end)) = HealedLoad::after_last_fault(events, history) else {
        return Service::Unproven("the load ended early".to_string());
    };

    let end = load.end().max(planned_end);
    let mut moments = (planned_end.0..=end.0).step_by(STEP).map(Micros);
    if moments.any(|moment| load.service_at(moment) == Service::Restored) {
        return Service::Restored;
    }
    match load.service_at(end) {
        Service::Restored => Service::Unproven("the service had only just returned".to_string()),
        problem => problem,
    }
}

/// Judges the load since the latest heal, in a run that has more steps to come. `workloads` is how many
/// share the nodes.
pub fn judge_step(events: &[EventRecord], history: &History, workloads: usize) -> Service {
    let Some(load) = HealedLoad::after_step(events, history) else { return Service::Restored };
    let load = HealedLoad { attempts_min: ATTEMPTS_MIN.div_ceil(workloads), ..load };

    // The latest requests are always in flight, so we also look at a moment whose requests have ended.
    let end = load.end();
    let earlier = Micros(end.0.midpoint(load.deadline.healed.0));
    match load.service_at(earlier) {
        Service::Restored => Service::Restored,
        _ => load.service_at(end),
    }
}

/// The load after a heal.
struct HealedLoad<'h> {
    setup: &'h RunSetup,
    events: &'h [EventRecord],
    history: &'h History,
    attempts: Vec<Attempt<'h>>,
    /// How many of them each node must have been sent.
    attempts_min: usize,
    nodes: BTreeSet<NodeId>,
    baseline: Baseline,
    followers: Followers,
    deadline: Deadline,
}

impl<'h> HealedLoad<'h> {
    /// Collects the load after the last heal. Also returns when the planned duration ended.
    fn after_last_fault(events: &'h [EventRecord], history: &'h History) -> Option<(Self, Micros)> {
        let deadline = Deadline::from_events(events)?;
        let planned_end = time_of(events, Phase::Heal)?;

        // If there were no faults, use the load's first half as the baseline.
        let middle = Micros(deadline.healed.0.midpoint(planned_end.0));
        let faults: Vec<_> = faults(events).cloned().collect();
        let first_fault = main_faults(&faults).filter_map(|fault| fault.began()).min();
        Some((Self::new(events, history, first_fault.unwrap_or(middle), deadline)?, planned_end))
    }

    /// Collects the load after the latest heal, while the faults have no records yet.
    fn after_step(events: &'h [EventRecord], history: &'h History) -> Option<Self> {
        let load = time_of(events, Phase::Load)?;
        let steps = events.iter().filter_map(|record| match &record.event {
            Event::Fault { step, .. } if record.us >= load => Some((record.us, step)),
            _ => None,
        });

        let (first_fault, _) = steps.clone().find(|(_, step)| **step == FaultStep::InForce)?;
        let (healed, _) = steps.rev().find(|(_, step)| **step == FaultStep::Healed)?;
        Self::new(events, history, first_fault, Deadline::after(events, healed)?)
    }

    fn new(
        events: &'h [EventRecord],
        history: &'h History,
        first_fault: Micros,
        deadline: Deadline,
    ) -> Option<Self> {
        let Event::Setup(setup) = &events.first()?.event else { return None };
        let mut attempts = attempts(events, history.operations.iter().filter(|op| op.is_load()));
        let baseline = Baseline::new(&attempts, first_fault);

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
        let attempts_min = ATTEMPTS_MIN;
        let followers = Followers::new(setup, events, first_fault, deadline.healed);
        Some(Self {
            setup,
            events,
            history,
            attempts,
            attempts_min,
            nodes,
            baseline,
            followers,
            deadline,
        })
    }

    /// Returns when the latest operation ended.
    fn end(&self) -> Micros {
        let ends = self.attempts.iter().map(|attempt| attempt.ended).filter(|end| *end != END);
        ends.fold(self.deadline.healed, Micros::max)
    }

    fn service_at(&self, moment: Micros) -> Service {
        let nodes = self.nodes.iter().map(|node| self.node_at(*node, moment));
        match worst([self.writes_at(moment)].into_iter().chain(nodes)) {
            Service::Restored => self.followers.service_at(moment, &self.deadline),
            lacking => lacking,
        }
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
        let is_sent = |attempt: &&Attempt<'_>| attempt.operation.invoked.at <= moment;
        let all: Vec<&Attempt<'_>> =
            self.attempts.iter().filter(|attempt| attempt.node == node).filter(is_sent).collect();
        if all.len() < self.attempts_min {
            let (count, wanted) = (all.len(), self.attempts_min);
            return Service::Unproven(format!(
                "{node} got {count} of {wanted} operations after the last heal"
            ));
        }

        let mut by_kind = self.recent_by_kind(&all, moment);
        by_kind.retain(|_, attempts| self.falls_short(attempts));

        let kinds: Vec<String> = by_kind.keys().map(OpKind::to_string).collect();
        let mut lacking: Vec<&Attempt<'_>> = by_kind.into_values().flatten().collect();
        let failures = lacking.iter().filter(|attempt| attempt.is_served == Some(false));
        let Some(last) = failures.max_by_key(|attempt| (attempt.ended != END, attempt.ended))
        else {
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

        let deadline = self.deadline_of(node, moment);
        lacking.retain(|attempt| {
            attempt.ended != END && deadline.has_passed(attempt.operation.invoked.at)
        });
        let is_proven = self.falls_short(&lacking) && self.expected(&lacking) >= SAMPLE_MIN as f64;
        if !is_proven {
            return Service::Unproven(failure.summary);
        }
        Service::Failed(vec![Proof { stalled: [node].into(), ..failure }])
    }

    /// Returns the operations by which we judge a node at `moment`, out of `all` that it was sent.
    fn recent_by_kind<'a>(
        &self,
        all: &[&'a Attempt<'h>],
        moment: Micros,
    ) -> BTreeMap<OpKind, Vec<&'a Attempt<'h>>> {
        let last_quarter = moment.0 - moment.saturating_sub(self.deadline.healed).0 / 4;
        let older = all.partition_point(|attempt| attempt.operation.invoked.at.0 < last_quarter);
        let older = older.min(all.len().saturating_sub(RECENT));

        let mut by_kind = BTreeMap::<OpKind, Vec<_>>::new();
        for (index, attempt) in all.iter().enumerate().filter(|(_, it)| it.is_served.is_some()) {
            by_kind.entry(attempt.kind).or_default().push((index, *attempt));
        }

        // A rare kind still counts while the others fill the recent period.
        let recent = |(kind, sent): (OpKind, Vec<(usize, &'a Attempt<'h>)>)| {
            let mut first = sent.partition_point(|(index, _)| *index < older);
            if let Some(sample) = sent.len().checked_sub(SAMPLE_MIN) {
                first = first.min(sample);
            }
            (kind, sent[first..].iter().map(|(_, attempt)| *attempt).collect())
        };
        by_kind.into_iter().map(recent).collect()
    }

    /// Returns a node's deadline. While its peers respond at once, only its own wait for a CPU delays it.
    fn deadline_of(&self, node: NodeId, moment: Micros) -> Deadline {
        let Deadline { healed, limit, .. } = self.deadline;
        let period = Window { from: Micros(healed.0.midpoint(moment.0)), to: moment };
        if has_prompt_peers(self.history, node, period, self.setup.timeout) {
            return Deadline { healed, limit, starvation: Starvation::of_node(self.events, node) };
        }
        self.deadline.clone()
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
