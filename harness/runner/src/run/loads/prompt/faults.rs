//! The commands that inject faults, and `heal`.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;

use splitbrain_config::units::Time;
use splitbrain_faults::schedule::{End, PlannedFault, Schedule, Start};
use splitbrain_faults::{AnyFault, Injection};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Effect, Event, FaultId, FaultKind, FaultRecord, FaultStep};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::events::Subscription;
use tokio::time::Instant;

use super::command::Reply;
use crate::run::shared::injection::record_ended_faults;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;

/// A fault lasts until `heal`, but no longer than this.
const LONGEST: Time = Time::from_secs(24 * 3600);

/// In the saved plan, the load continues for this long after the last command.
const RECOVERY: Time = Time::from_secs(3);

/// The faults that the user has injected.
pub(super) struct Faults<'a> {
    workload: &'a Workload<'a>,
    uses_links: &'a AtomicBool,
    injection: &'a mut Injection,
    began: Instant,
    /// All faults so far. Healed faults have their actual duration.
    planned: Vec<PlannedFault>,
}

impl<'a> Faults<'a> {
    pub(super) fn new(
        workload: &'a Workload<'a>,
        uses_links: &'a AtomicBool,
        injection: &'a mut Injection,
    ) -> Self {
        Faults { workload, uses_links, injection, began: Instant::now(), planned: Vec::new() }
    }

    /// Injects a fault, and waits until it is active.
    pub(super) async fn inject(&mut self, fault: AnyFault) -> anyhow::Result<Reply> {
        if let Some(problem) = fault.problems(self.workload.target.nodes()).into_iter().next() {
            return Ok(Err(problem.message));
        }
        if let Some(refusal) =
            fault.refusal(&Schedule::default(), self.workload.target.description())
        {
            return Ok(Err(format!("this store does not support it: {}", refusal.reason)));
        }

        // On the first link fault, start watching for traffic that bypasses the proxies.
        if fault.needs().links.is_some() && !self.uses_links.swap(true, Ordering::Relaxed) {
            self.workload.cluster.links().watch_bypasses()?;
        }

        let id = FaultId(self.planned.len() as u32 + 1);
        let kind = fault.kind();
        let planned = PlannedFault::at(id, fault, self.elapsed(), LONGEST);
        let events = self.workload.events.subscribe();
        self.injection.add(planned.clone(), self.workload.plan.fault_plan().rng(id));
        self.planned.push(planned);

        Ok(await_in_force(events, id, kind).await)
    }

    /// Heals all faults, and describes each fault's effect.
    pub(super) async fn heal(&mut self) -> anyhow::Result<Reply> {
        self.note_ends();
        let (records, healed) = self.injection.heal_all().await;

        let lines: Vec<String> = records.iter().filter_map(describe).collect();
        record_ended_faults(&self.workload.events, records);
        healed?;

        Ok(Ok(if lines.is_empty() { "no fault is active".to_string() } else { lines.join("\n") }))
    }

    /// Overwrites `plan.yaml`, so that `replay` can repeat the faults at the same times under a
    /// generated load.
    pub(super) fn save_plan(mut self) -> anyhow::Result<()> {
        self.note_ends();
        let duration = self.elapsed().plus(RECOVERY);
        let plan = PlannedRun { duration, faults: self.planned, ..self.workload.plan.clone() };

        let header = ["the faults that were given to `splitbrain cluster up`".to_string()];
        self.workload.directory.write_plan(&plan.to_suite(&plan.name()), &header)
    }

    /// Sets each active fault's duration to how long it has lasted so far.
    fn note_ends(&mut self) {
        let now = self.elapsed();
        for fault in self.planned.iter_mut().filter(|fault| fault.end == End::After(LONGEST)) {
            let Start::At(start) = fault.start else { continue };
            fault.end = End::After(now.minus(start).max(Time::from_millis(1)));
        }
    }

    fn elapsed(&self) -> Time {
        Time::from_millis(u32::try_from(self.began.elapsed().as_millis()).unwrap_or(u32::MAX))
    }
}

/// Follows fault `id`'s events until it's active, skipped or over, and replies with the outcome.
async fn await_in_force(mut events: Subscription, id: FaultId, kind: FaultKind) -> Reply {
    let mut hit = String::new();
    while let Some(record) = events.recv().await {
        let Event::Fault { fault, step } = &record.event else { continue };
        if *fault != id {
            continue;
        }

        match step {
            FaultStep::Requested { victims, .. } => hit = names(victims),
            FaultStep::InForce => break,
            FaultStep::Skipped { reason } => return Err(format!("not injected: {reason}")),
            FaultStep::HealRequested | FaultStep::Healed => {
                return Ok(format!("fault {}: {kind} of {hit} has failed", id.0));
            }
        }
    }
    Ok(format!("fault {}: {kind} of {hit}", id.0))
}

fn names(nodes: &[NodeId]) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns `None` for a fault that was never injected.
fn describe(record: &FaultRecord) -> Option<String> {
    let outcome = match (&record.failure, &record.effect) {
        (_, Effect::Skipped(_)) => return None,
        (Some(failure), _) => format!("has ended, but {}", failure.summary),
        (None, Effect::Seen(evidence)) => format!("is healed: {evidence}"),
        (None, Effect::None(why)) => format!("is healed, and had no effect: {why}"),
    };
    Some(format!("fault {} {outcome}", record.id.0))
}
