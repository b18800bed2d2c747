//! Keeps the load running after the heal until the run has enough evidence. `duration` is only a
//! minimum.
//!
//! For example, if the last fault heals just before the duration is up, no client has written to
//! the healed cluster yet, so we can't tell if it recovered. We keep the clients going, and recheck
//! the history until we can tell or time runs out.

use std::time::Duration;

use splitbrain_history::{History, Operations, Timestamp};
use splitbrain_judge::measure::serving::{self, Service};
use splitbrain_judge::ongoing::lacks_load;
use splitbrain_record::{Event, EventRecord, Phase, Symptom};
use splitbrain_testbed::events::EventLog;
use tokio::time::{Instant, sleep};

use crate::run::Workload;
use crate::run::audit::{extended, may_write, settle_timeout, with_history};
use crate::run::tolerated::missing_nodes;
use crate::suite::plan::PlannedRun;

/// The minimum pause between history checks.
const PAUSE: Duration = Duration::from_millis(250);

/// We keep the load going this long after a proven failure, because starvation is reported with a
/// delay.
const OVERTIME: Duration = Duration::from_secs(1);

/// How many requests the user's commands should send after the last heal, to match a built-in
/// workload.
const AFTER_HEAL: u64 = 64;

/// What the load has shown so far.
struct Evidence {
    service: Service,
    /// Whether the checkers or measurements need more operations.
    is_thin: bool,
}

impl Evidence {
    fn collect(events: &[EventRecord], history: History, workloads: usize) -> Evidence {
        let service = serving::judge_nodes(events, &history);
        let history = ended_now(history);
        let is_thin =
            lacks_load(events, &history) || serving::lacks_writes(events, &history, workloads);
        Evidence { service, is_thin }
    }
}

/// Ends a running load's in-flight operations, which would otherwise look like a never-ending
/// outage.
pub(super) fn ended_now(history: History) -> History {
    let mut operations = history.operations.into_vec();
    let at = operations.last().map(|last| last.invoked.at).unwrap_or_default();
    let used = operations.iter().map(|operation| operation.completed.unwrap_or(operation.invoked));
    let next_seq = used.map(|stamp| stamp.seq + 1).max().unwrap_or(0);

    let open = operations.iter_mut().filter(|operation| operation.completed.is_none());
    for (operation, seq) in open.zip(next_seq..) {
        operation.completed = Some(Timestamp { seq, at });
    }
    History { operations: Operations::in_order(operations), ..history }
}

/// Counts the commands' requests since the last heal, or since the load started if there were no
/// faults.
fn requests_since_heal(events: &[EventRecord]) -> u64 {
    let ends = events.iter().filter_map(|record| match &record.event {
        Event::Phase(Phase::Load) => Some(record.us),
        Event::FaultEnded(fault) => fault.healed,
        _ => None,
    });
    let healed = ends.max().unwrap_or_default();

    let counts = events.iter().filter_map(|record| match record.event {
        Event::Activity(activity) if activity.since >= healed => Some(activity.count),
        _ => None,
    });
    counts.sum()
}

/// Waits until more load wouldn't change the result, or time runs out. `workloads` is how many
/// the run has.
pub(super) async fn await_evidence(
    workload: &Workload<'_>,
    workloads: usize,
) -> anyhow::Result<()> {
    if let Some(commands) = &workload.commands {
        if workload.plan.is_recorded() {
            return Ok(());
        }
        let missing = AFTER_HEAL.saturating_sub(requests_since_heal(&workload.events.records()));
        tokio::time::timeout(settle_timeout(&workload.target), commands.await_requests(missing))
            .await
            .ok();
        return Ok(());
    }

    let from = workload.clock.now();
    let began = Instant::now();
    // To prove that a node isn't serving requests, several operations must time out after its
    // deadline.
    let liveness = workload.plan.liveness.unwrap_or_default().duration();
    let proof_limit =
        2 * settle_timeout(&workload.target).max(liveness) + 10 * workload.plan.timeout.duration();

    while may_write(&workload.target)
        && missing_nodes(&workload.cluster, &workload.events).await.is_empty()
    {
        let look = Instant::now();
        let events = workload.events.records();
        let evidence = with_history(
            &workload.clients,
            &workload.events,
            &workload.directory,
            move |history| Evidence::collect(&events, history, workloads),
        )
        .await?;

        let limit = match evidence.service {
            Service::Failed(_) => {
                sleep(OVERTIME).await;
                break;
            }
            Service::Unproven(_) if !has_new_violation(workload.plan, &workload.events) => {
                extended(&workload.events, proof_limit, from).min(4 * proof_limit)
            }
            _ if evidence.is_thin => settle_timeout(&workload.target),
            _ => break,
        };
        if began.elapsed() >= limit || workload.clients.recorder.is_exhausted() {
            break;
        }
        sleep(PAUSE.max(4 * look.elapsed())).await;
    }
    Ok(())
}

/// Returns whether the live check has found a violation that cannot be a known bug.
fn has_new_violation(plan: &PlannedRun, events: &EventLog) -> bool {
    events.any(|event| match event {
        Event::ViolationFound(found) => !plan.is_known(&Symptom::Anomaly(found.kind)),
        _ => false,
    })
}
