//! Starts and heals a run's faults, and records how they ended.

use std::sync::Arc;

use splitbrain_faults::schedule::FaultPlan;
use splitbrain_faults::{DueSteps, Injection, Injector};
use splitbrain_record::{Event, FaultRecord, Phase};
use splitbrain_testbed::events::EventLog;
use tokio::time::{Instant, timeout_at};

use crate::run::shared::context::CleanupState;
use crate::run::shared::context::Run;
use crate::run::shared::demands::settle_timeout;
use crate::suite::plan::PlannedRun;

/// Starts injecting the load's faults.
pub(crate) fn inject(run: &Run<'_>) -> (Injection, DueSteps) {
    let mut plan = run.plan.fault_plan();
    plan.faults.retain(|fault| !fault.start.is_in_first_start());
    injector(run).start_under_load(&plan, first_writes(run))
}

/// Returns a future that ends once each workload has an acknowledged write, since a fault can't
/// lose data before that. It gives up early enough to leave most of the load for the faults.
fn first_writes(run: &Run<'_>) -> impl Future<Output = ()> + use<> {
    // A crash image has no load, and a user's command may not end before the load does.
    let has_load = run.plan.image().is_none();
    let loads = run.loads.iter().filter(|load| has_load && load.has_history());
    let pools: Vec<_> = loads.map(|load| load.workload().clients.clone()).collect();

    let mut limit = settle_timeout(&run.target);
    if !run.plan.has_steps() || run.plan.is_recorded() {
        limit = limit.min(run.plan.duration.duration() / 4);
    }
    let deadline = Instant::now() + limit;
    async move {
        for clients in pools {
            let mut writes = clients.acknowledgements.subscribe();
            let first = writes.wait_for(|()| clients.recorder.acknowledged(None) > 0);
            timeout_at(deadline, first).await.ok();
        }
    }
}

/// Starts injecting the faults in `plan`, whose times are relative to now.
pub(crate) fn inject_plan(run: &Run<'_>, plan: &FaultPlan) -> Injection {
    injector(run).start(plan)
}

fn injector(run: &Run<'_>) -> Injector {
    let clients = &run.observed().clients;
    let recorder = clients.recorder.clone();
    Injector {
        testbed: run.cluster.clone(),
        status: run.cluster.status(),
        parent: None,
        acknowledged: Arc::new(move |node| recorder.acknowledged(node)),
        acknowledgements: clients.acknowledgements.clone(),
        requests: Default::default(),
        events: run.events.clone(),
        clock: run.clock,
    }
}

pub(crate) fn begin_heal(events: &EventLog) {
    if !events.contains(&Event::Phase(Phase::Heal)) {
        events.emit(Event::Phase(Phase::Heal));
    }
}

/// Heals all faults and records each.
pub(crate) async fn heal(events: &EventLog, injection: &mut Injection) -> anyhow::Result<()> {
    let (faults, healed) = injection.heal_all().await;
    record_ended_faults(events, faults);
    healed
}

pub(crate) fn record_ended_faults(events: &EventLog, faults: Vec<FaultRecord>) {
    for fault in faults {
        events.emit(Event::FaultEnded(Box::new(fault)));
    }
}

/// Returns pending records for the load's faults, for when the load never starts.
pub(crate) fn pending_faults(plan: &PlannedRun) -> Vec<FaultRecord> {
    let load_faults = plan.faults.iter().filter(|fault| !fault.start.is_in_first_start());
    load_faults.map(|fault| FaultRecord::pending(fault.id, fault.fault.kind())).collect()
}

/// Ends the load and heals the faults, if the phases didn't get that far. Even after an error, the
/// report needs the faults to explain any violation that's already proven.
pub(crate) async fn wind_up(events: &EventLog, unfinished: CleanupState) {
    if unfinished.is_under_load {
        events.emit(Event::LoadEnded { shed: 0 });
    }
    record_ended_faults(events, unfinished.ended_faults);
    if let Some(mut injection) = unfinished.injection {
        heal(events, &mut injection).await.ok();
    }
}

/// Returns whether regions or faults change the links, so that all traffic must use the proxies.
pub(crate) fn uses_links(run: &Run<'_>) -> bool {
    let mut needs = run.plan.faults.iter().map(|planned| planned.fault.needs());
    run.plan.regions.is_some()
        || needs.any(|needs| needs.links.is_some())
        || run.main_load().has_changed_links()
}
