//! Implements `stop: after-faults` and `after-failover`, which end the load as soon as continuing
//! wouldn't change the result.

use crate::run::shared::context::Run;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::history::ended_now;
use crate::run::shared::history::with_history;
use crate::run::shared::waits::extended;
use crate::run::shared::workload::Workload;

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use splitbrain_judge::measure::failover;
use splitbrain_judge::ongoing;
use splitbrain_record::{Event, ExitCause, Expect, ProcessChange};

/// How many acknowledged writes we wait for after the last heal, over all workloads.
const WRITES: u64 = 40;

/// How much longer than the `progress` gate we wait for a write, so that the gate is broken first.
const OVERTIME: Duration = Duration::from_secs(5);

/// How many crashes a run outlasts at most. More of them would be the same bug again.
const RESTARTS_MAX: u8 = 3;

/// How often we look at the nodes while no write succeeds.
const TICK: Duration = Duration::from_millis(250);

/// Why more load under the faults would not change the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// The faults have ended, and the store accepts writes again.
    Recovered,
    /// The store has failed, or has not accepted writes in time.
    InTrouble,
}

/// Waits until the outcome is known. Either the faults have `ended` and the store recovered or ran
/// out of time, or the store `failed` during a fault, crashed, broke its guarantee or stood still.
pub(super) async fn await_outcome(
    run: &Run<'_>,
    ended: impl Future<Output = ()>,
    failed: impl Future<Output = ()>,
) -> Ending {
    let recovery = async {
        ended.await;
        let writes = WRITES.div_ceil(run.loads.len() as u64);
        let served = join_all(run.loads.iter().map(|load| load.await_requests(writes)));
        tokio::time::timeout(settle_timeout(&run.target), served).await
    };

    tokio::select! {
        served = recovery => {
            if served.is_ok() {
                return Ending::Recovered;
            }
        }
        () = failed => {}
        () = await_crash(run) => {}
        () = await_violation(run.observed()), if run.plan.expect == Expect::Pass => {}
        // A hand-written test may keep its store down on purpose, and needs all its faults.
        () = await_standstill(run), if !run.plan.evidence.is_every_fault() => {}
    }
    Ending::InTrouble
}

/// Waits until clients have seen a failover, and the store has been stable since.
pub(super) async fn await_failover(workload: &Workload<'_>) -> anyhow::Result<()> {
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let events = workload.events.records();
        if with_history(workload, move |history| failover::is_over(&ended_now(history), &events))
            .await?
        {
            return Ok(());
        }
    }
}

/// Waits for a crash that ends the faults. If the plan outlasts crashes, we restart the first few nodes instead.
async fn await_crash(run: &Run<'_>) {
    let mut restarts = if run.plan.outlasts_crashes { RESTARTS_MAX } else { 0 };
    let mut events = run.events.subscribe();
    while let Some(record) = events.recv().await {
        match record.event {
            Event::Process {
                node,
                pid,
                change: ProcessChange::Exited { cause: ExitCause::Crash, .. },
            } => {
                if restarts == 0 {
                    return;
                }
                // A node that forks can lose dozens of child processes to one bug, and still serve.
                if run.cluster.restart_after_crash(node, pid) {
                    restarts -= 1;
                }
            }
            Event::CrashLogged { is_listed: true, .. }
                if ongoing::has_crashed(&run.events.records()) =>
            {
                return;
            }
            _ => {}
        }
    }
    std::future::pending().await
}

/// Waits until the live check finds a violation that cannot be a known bug.
async fn await_violation(workload: &Workload<'_>) {
    let mut events = workload.events.subscribe();
    while let Some(record) = events.recv().await {
        if matches!(record.event, Event::ViolationFound(_)) && !workload.plan.has_known_anomaly() {
            return;
        }
    }
    std::future::pending().await
}

/// Waits until the store has accepted no write for so long that the remaining faults would only wait
/// for one in vain, each in its turn.
async fn await_standstill(run: &Run<'_>) {
    let liveness = run.plan.liveness.unwrap_or_default().duration();
    // The timeout grows with the store's failover time, as the faults do.
    let limit =
        settle_timeout(&run.target).max(liveness) + OVERTIME + 10 * run.plan.timeout.duration();

    loop {
        let next_write = select_all(run.loads.iter().map(|load| load.await_requests(1)));
        tokio::select! {
            _ = next_write => tokio::time::sleep(TICK).await,
            () = sleep_while_all_respond(run, limit) => break,
        }
    }

    let note =
        format!("the faults end early, because no write succeeded for {} s", limit.as_secs());
    run.events.emit(Event::Note(note));
}

/// Sleeps for `time`, not counting the time in which some node is down or starting. Overload can at
/// most double the wait, because a store that spins in a loop starves itself.
async fn sleep_while_all_respond(run: &Run<'_>, time: Duration) {
    let began = run.clock.now();
    let mut counted = Duration::ZERO;
    while counted < extended(&run.events, time, began).min(2 * time) {
        tokio::time::sleep(TICK).await;
        if run.cluster.status().borrow().silent_nodes().is_empty() {
            counted += TICK;
        }
    }
}
