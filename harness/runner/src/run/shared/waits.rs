//! Waits on the store. Time in which the store was starved of CPU doesn't count against it.

use std::time::Duration;

use splitbrain_history::Micros;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::status::ClusterStatus;
use tokio::time::sleep;

use crate::run::shared::clients::ClientPool;

/// How long a status must hold to count as stable. This covers several polls of every node.
pub(crate) const STABLE_FOR: Duration = Duration::from_millis(300);

/// Waits until `wanted` has held for `period`. Returns when it started to hold, or `None` if
/// the deadline passes.
pub(crate) async fn await_stable(
    cluster: &Cluster,
    clock: Clock,
    period: Duration,
    deadline: impl Future<Output = ()>,
    wanted: impl Fn(&ClusterStatus) -> bool,
) -> Option<Micros> {
    let mut status = cluster.status();
    let mut deadline = std::pin::pin!(deadline);
    let mut holds_since: Option<Micros> = None;

    loop {
        let now = clock.now();
        let holds = wanted(&status.borrow_and_update());
        if holds {
            let since = *holds_since.get_or_insert(now);
            if u128::from(now.0 - since.0) >= period.as_micros() {
                return Some(since);
            }
        } else {
            holds_since = None;
        }

        tokio::select! {
            () = &mut deadline => return None,
            changed = status.changed() => changed.ok()?,
        }
    }
}

/// Extends the timeout for a wait that started at `from`, adding any time in which the store was
/// starved of CPU.
pub(crate) fn extended(events: &EventLog, timeout: Duration, from: Micros) -> Duration {
    timeout + Duration::from_micros(events.starved_since(from).0)
}

/// Sleeps until `limit` has passed since `from`, not counting time in which the store was starved
/// of CPU.
pub(crate) async fn sleep_unstarved(
    events: &EventLog,
    clock: Clock,
    from: Micros,
    limit: Duration,
) {
    let elapsed = || Duration::from_micros((clock.now() - from).0);
    while let Some(rest) = extended(events, limit, from).checked_sub(elapsed()) {
        sleep(rest).await;
    }
}

/// Waits until `count` more writes have been acknowledged.
pub(crate) async fn await_writes(clients: &ClientPool, count: u64) {
    let acknowledged = || clients.recorder.acknowledged(None);
    let enough = acknowledged().saturating_add(count);
    clients.acknowledgements.subscribe().wait_for(|()| acknowledged() >= enough).await.ok();
}
