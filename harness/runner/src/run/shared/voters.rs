//! Records the voters once a step has changed the members, so that the judge sees whether the change has lasted.

use std::time::{Duration, Instant};

use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::members::undone_change;
use splitbrain_record::{Event, GroupId};
use splitbrain_testbed::Testbed as _;
use tokio::time::sleep;

use crate::run::shared::context::Run;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::waits::extended;

const PAUSE: Duration = Duration::from_millis(100);

/// Records the leader's list. A new leader may not have applied its whole log yet, so it gets time to do so.
pub(crate) async fn record_voters(run: &Run<'_>) {
    let events = run.events.records();
    if !events.iter().any(|record| matches!(record.event, Event::Members(_))) {
        return;
    }

    let (from, began, limit) = (run.clock.now(), Instant::now(), settle_timeout(&run.target));
    // Other gates judge a cluster in which no node responds as the leader.
    while let Some(voters) = list(run).await {
        let is_late = began.elapsed() >= extended(&run.events, limit, from).min(4 * limit);
        if is_late || undone_change(&events, &voters, from).is_none() {
            return run.events.emit(Event::Voters(voters));
        }
        sleep(PAUSE).await;
    }
}

async fn list(run: &Run<'_>) -> Option<Vec<NodeId>> {
    let leader = run.cluster.fresh_status().await.leader(GroupId::DEFAULT)?;
    Some(run.cluster.members(leader).await.ok()?.voters.into_iter().collect())
}
