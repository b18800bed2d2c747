//! Kills all nodes at once and restarts them, so that the last final reads show what's really on
//! disk.
//!
//! For example, a store that kept an acknowledged write only in memory passes the earlier reads,
//! but loses the write here. The nodes start as they would after any `kill`, and the cluster then
//! gets `timeouts.start` to become ready, just like on its first start.

use std::time::Instant;

use splitbrain_faults::final_restart;
use splitbrain_record::{Event, Phase, Restart, TargetFailure};
use splitbrain_results::secret;
use tokio::time::timeout;

use crate::run::shared::context::Run;
use crate::run::shared::tolerated::retired_nodes;

/// Kills and restarts all nodes. Returns whether they came back, and records the reason if they
/// didn't.
pub(super) async fn restart_all(run: &Run<'_>, restart: Restart) -> anyhow::Result<bool> {
    run.close_connections().await?;
    run.events.emit(Event::Phase(Phase::Restart));

    let retired = retired_nodes(&run.events);
    let mut nodes = run.cluster.current_members();
    nodes.retain(|node| !retired.contains(node));

    if let Err(error) = final_restart(&*run.cluster, nodes, restart).await {
        let failure = error.downcast::<TargetFailure>()?;
        run.events.emit(Event::RestartFailed(secret::masked(&failure.summary)));
        return Ok(false);
    }

    // A timeout isn't an error here. Next we wait for the cluster to settle, and that step reports
    // it.
    let started = Instant::now();
    let mut status = run.cluster.status();
    let is_ready = status.wait_for(|status| status.since(started).without_all(&retired).is_ready());
    timeout(run.target.description().timeouts().start, is_ready).await.ok();

    run.events.emit(Event::Phase(Phase::Restarted));
    Ok(true)
}
