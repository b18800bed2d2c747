//! Holds each step until the store has recovered from the one before.
//!
//! For example, a follower may be stuck after a partition. If the next step killed it, it would come back
//! healthy, and the test would pass. If it stays stuck, we skip the remaining steps, so that the `serving`
//! gate judges the heal that it did not recover from. If it then recovers after all, the test is undecided.
//!
//! A node can serve and still be stuck, so each replica must also get a new write.

use std::time::Duration;

use splitbrain_faults::DueSteps;
use splitbrain_judge::measure::serving::nodes::judge_step;
use splitbrain_judge::measure::serving::{self, Service};
use splitbrain_record::{Event, Purpose};
use tokio::time::{Instant, sleep};

use crate::run::phases::load::fresh_write::await_copies;
use crate::run::shared::context::Run;
use crate::run::shared::demands::{may_write, time_to_prove_stall};
use crate::run::shared::history::with_history;
use crate::run::shared::voters::record_voters;
use crate::run::shared::waits::extended;

/// The minimum pause between two looks at the histories.
const PAUSE: Duration = Duration::from_millis(50);

/// Returns whether the store is free of faults between the steps, and has to recover by itself. A canary's
/// store may be meant to stay broken.
pub(super) fn must_serve_between_steps(run: &Run<'_>) -> bool {
    let mut faults = run.plan.faults.iter().filter(|fault| !fault.start.is_in_first_start());
    run.plan.purpose == Purpose::Test
        && !matches!(&run.events.records()[0].event, Event::Setup(setup) if setup.by_hand)
        && may_write(&run.target)
        && faults.all(|fault| fault.step.is_some())
}

/// Lets each step begin once the nodes serve. Returns only if they have not.
pub(super) async fn hold_steps(run: &Run<'_>, mut steps: Option<DueSteps>) -> anyhow::Result<()> {
    while let Some(steps) = &mut steps
        && let Some(permission) = steps.recv().await
    {
        let lacking = match await_service(run).await? {
            None => await_copies(run).await,
            lacking => lacking,
        };
        if let Some(why) = lacking {
            run.events.emit(Event::StepsAbandoned(why));
            return Ok(());
        }

        record_voters(run).await;
        _ = permission.send(());
    }
    std::future::pending().await
}

/// Waits until all nodes serve. If they don't in time, says what is lacking.
async fn await_service(run: &Run<'_>) -> anyhow::Result<Option<String>> {
    let (from, began) = (run.clock.now(), Instant::now());
    let limit = time_to_prove_stall(run.plan, &run.target);

    // Other gates judge a node that is down.
    while run.cluster.exited_nodes().await.is_empty() {
        let look = Instant::now();
        let is_late = began.elapsed() >= extended(&run.events, limit, from).min(4 * limit);
        match service(run).await? {
            Service::Restored => break,
            Service::Failed(mut proofs) => return Ok(Some(proofs.swap_remove(0).summary)),
            Service::Unproven(why) if is_late => return Ok(Some(why)),
            Service::Unproven(_) => sleep(PAUSE.max(2 * look.elapsed())).await,
        }
    }
    Ok(None)
}

async fn service(run: &Run<'_>) -> anyhow::Result<Service> {
    let workloads = run.recorded_workloads();
    let count = workloads.len();

    let mut services = Vec::new();
    for workload in workloads.into_iter().filter(|it| !it.clients.recorder.is_exhausted()) {
        let events = workload.events.records();
        let judge = move |history| judge_step(&events, &history, count);
        services.push(with_history(workload, judge).await?);
    }
    Ok(serving::worst(services))
}
