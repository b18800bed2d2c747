//! The recovery phase, which replaces startup and load in a run that starts from a crash image.
//!
//! To the judge, this looks like a run whose load ended with all nodes crashing. So the ordinary
//! checks decide whether the nodes come back, and whether they still have every acknowledged write.

mod start_script;

use crate::run::shared::context::CleanupState;
use crate::run::shared::context::Run;
use crate::run::shared::history::with_history;
use crate::run::shared::injection::heal;
use crate::run::shared::injection::inject;
use crate::run::shared::injection::pending_faults;
use crate::run::shared::injection::record_ended_faults;
use crate::run::shared::tolerated::restart_tolerated_nodes;
use crate::run::shared::workload::Workload;

use std::time::Duration;

use anyhow::Context as _;
use splitbrain_history::operation::{Key, Op, OpKind, Outcome};
use splitbrain_history::{History, Micros, Origin};
use splitbrain_judge::ongoing;
use splitbrain_record::{
    Crash, CrashImage, Effect, Event, Examination, FaultClass, FaultId, FaultRecord, Phase,
    TargetFailure,
};
use splitbrain_testbed::status::ClusterStatus;
use tokio::time::timeout;

/// We delete one in this many keys before running the tasks again.
const DELETED_ONE_IN: usize = 4;

/// Starts the cluster on the image. Returns whether an audit should follow.
pub(crate) async fn recover_from(
    run: &Run<'_>,
    image: &CrashImage,
    unfinished: &mut CleanupState,
) -> anyhow::Result<bool> {
    let workload = run.main_workload();
    let deleted = keys_to_delete(workload);
    start_script::save(run.main_load(), image, &deleted)?;

    run.cluster.shared.assertions.clone().begin_load();
    run.events.emit(Event::Phase(Phase::Heal));
    if image.examination == Examination::LoneStart {
        restart_alone(run, image).await?;
        return Ok(false);
    }
    restart_nodes(run, image).await?;

    restart_tolerated_nodes(run.plan, &run.cluster, &run.events).await?;
    if ongoing::has_failed_to_recover(&run.events.records()) {
        record_ended_faults(&run.events, pending_faults(run.plan));
        return Ok(false);
    }

    run.main_load().resume_after_crash().await?;
    if run.main_load().has_history() {
        // Some followers only catch up with the next write, so the audit must have one to send.
        *workload.scratch_write.lock() = with_history(workload, preflight_write).await?;
    }
    if !run.plan.faults.is_empty() {
        delete_keys(workload, deleted).await?;
        repeat_tasks(run, unfinished).await?;
    }

    Ok(true)
}

fn preflight_write(history: History) -> Option<Op> {
    let mut probes = history.operations.iter().filter(|sent| sent.origin == Origin::Probe);
    probes.find(|sent| sent.op.is_acknowledged_write(&sent.outcome)).map(|sent| sent.op.clone())
}

/// Starts the nodes, and records the crash as a fault that is healed when they are back.
async fn restart_nodes(run: &Run<'_>, image: &CrashImage) -> anyhow::Result<()> {
    let id = FaultId(run.plan.faults.len() as u32 + 1);
    let mut fault =
        FaultRecord { heal_requested: Some(run.clock.now()), ..crash_as_fault(image, id) };

    let (late, head_start) = image.late.unzip();
    let head_start = Duration::from_micros(head_start.unwrap_or_default().0);
    match run.cluster.recover(&image.started, late, head_start).await {
        Ok(()) => {
            // A timeout isn't an error here. The audit reports it when it waits for the cluster to
            // settle.
            run.cluster.poll_now();
            let limit = run.target.description().timeouts().start;
            timeout(limit, run.cluster.status().wait_for(ClusterStatus::is_ready)).await.ok();
            fault.healed = Some(run.clock.now());
        }
        Err(error) => {
            fault.failure = Some(error.downcast::<TargetFailure>()?);
            fault.failed = Some(run.clock.now());
        }
    }

    record_ended_faults(&run.events, vec![fault]);
    Ok(())
}

/// Starts only the node that crashed. The crash is healed if that node comes up.
async fn restart_alone(run: &Run<'_>, image: &CrashImage) -> anyhow::Result<()> {
    let text = run.target.description().general.explore.up_alone.as_deref();
    let text = text.context("this image needs `explore.up-alone` in the target")?;

    let mut fault =
        FaultRecord { heal_requested: Some(run.clock.now()), ..crash_as_fault(image, FaultId(1)) };
    if run.cluster.recover_alone(image.node, text).await? {
        fault.healed = Some(run.clock.now());
    }
    record_ended_faults(&run.events, vec![fault]);
    Ok(())
}

/// Reruns the plan's tasks, because an interrupted task's leftovers are only read when it runs again.
async fn repeat_tasks(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<()> {
    let injection = unfinished.injection.insert(inject(run).0);
    injection.ended().await;
    heal(&run.events, injection).await?;
    unfinished.injection = None;
    Ok(())
}

/// An interrupted task's leftovers only cause trouble if they are outdated when it runs again.
fn keys_to_delete(workload: &Workload<'_>) -> Vec<Key> {
    if workload.plan.faults.is_empty() || !workload.plan.workload.kinds().contains(&OpKind::Delete)
    {
        return Vec::new();
    }
    workload.clients.recorder.written_keys().into_iter().step_by(DELETED_ONE_IN).collect()
}

async fn delete_keys(workload: &Workload<'_>, keys: Vec<Key>) -> anyhow::Result<()> {
    let mut clients = Vec::new();
    for node in workload.cluster.client_nodes() {
        clients.push(workload.clients.auditor(node).await?);
    }

    for key in keys {
        let delete = Op::Delete { key };
        for client in &mut clients {
            if matches!(client.call(&delete, Origin::Load(Micros(0))).await, Outcome::Ok(_)) {
                break;
            }
        }
    }
    Ok(())
}

fn crash_as_fault(image: &CrashImage, id: FaultId) -> FaultRecord {
    let power_failure = (image.crash != Crash::Kill).then_some(FaultClass::PowerFailure);
    FaultRecord {
        description: "all".to_string(),
        classes: [FaultClass::Restart].into_iter().chain(power_failure).collect(),
        victims: image.started.clone(),
        may_restart: true,
        requested: Some(image.at),
        in_force: Some(image.at),
        effect: Effect::Seen(format!("the nodes started from the image of a {image}")),
        ..FaultRecord::pending(id, image.crash.fault())
    }
}
