//! Starts a cluster in a temporary directory, so that `init` and `install` can take a quick look at
//! it.

use std::sync::Arc;

use anyhow::Context as _;
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_targets::Target;
use tokio::sync::{oneshot, watch};

use crate::run::RunContext;
use crate::run::batch::{Targets, listener};
use crate::run::by_hand::interactive::{Endpoint, serve};
use crate::run::pool::Pool;
use crate::suite::plan::PlannedRun;

/// Starts `plan`'s cluster, calls `inspect` once it's ready, and then stops it.
///
/// # Errors
///
/// If the cluster doesn't become ready, a signal arrives first, or `inspect` fails.
pub fn with_running<T>(
    pool: &Pool,
    plan: &PlannedRun,
    inspect: impl AsyncFnOnce(&Target, &[Endpoint]) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let targets = Targets::open(std::slice::from_ref(plan), 1)?;
    let target = &targets.get(plan).target;
    let mut directory = tempfile::TempDir::with_prefix("splitbrain-probe-")
        .context("cannot create a temporary directory")?;

    let (stop, interrupt) = watch::channel(false);
    let context = RunContext {
        target: target.clone(),
        processes: pool.worker().clone(),
        directory: SuiteDirectory::at(directory.path()).run("probe"),
        listener: listener(Arc::new(())),
        interrupt,
        prompt: None,
    };

    // The two futures run concurrently. `cluster` sends its endpoints when it's ready, and keeps
    // serving until `inspection` stops it. `inspection` always does so, even after an error.
    let (ready, endpoints) = oneshot::channel();
    let cluster = serve(plan, context, Box::new(|nodes| drop(ready.send(nodes.to_vec()))));
    let mut signal = pool.signals.interrupt.subscribe();
    let inspection = async {
        let result = tokio::select! {
            result = async { inspect(target, &endpoints.await?).await } => result,
            _ = signal.wait_for(|has_arrived| *has_arrived) => Err(anyhow::anyhow!("interrupted")),
        };
        stop.send_replace(true);
        result
    };
    let (served, result) = pool.block_on(async { tokio::join!(cluster, inspection) })?;

    // Keep the directory if the store did not start, because the error refers to the logs in it.
    directory.disable_cleanup(served.is_err());
    served.context("the store did not start")?;
    result
}
