//! Starts a cluster in a temporary directory, to take a quick look at it without judging a run.

use std::sync::Arc;

use splitbrain_history::operation::{Key, Op, Outcome, Reason, Value};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::temporary;

use crate::batch::{Targets, listener};
use crate::pool::Pool;
use crate::run::phases::create::{RunContext, begin};
use crate::run::phases::startup::preflight::preflight;
use crate::run::phases::startup::ready::await_ready;
use crate::run::shared::context::Run;
use crate::suite::plan::PlannedRun;
use splitbrain_targets::client::CallMistake;

/// Checks that `plan`'s cluster becomes ready. Returns the store's name and version.
pub fn identify(pool: &Pool, plan: &PlannedRun) -> anyhow::Result<String> {
    with_running(pool, plan, async |run| {
        Ok(format!("{} {}", run.target.name(), run.target.version()).trim_end().to_string())
    })
}

/// Checks that `plan`'s cluster becomes ready, and passes the preflight that precedes every load.
pub fn try_preflight(pool: &Pool, plan: &PlannedRun) -> anyhow::Result<()> {
    with_running(pool, plan, async |run| preflight(run).await)
}

/// Finds out whether a store that serves `plan`'s workload also has plain keys. A message broker
/// has none, for example. Returns the reason if every node refuses to write one.
pub fn refusal_of_keys(pool: &Pool, plan: &PlannedRun) -> anyhow::Result<Option<Reason>> {
    with_running(pool, plan, async |run| {
        preflight(run).await?;

        let write = Op::Write { key: Key::new("r0"), value: Value(1) };
        let mut refusal = None;
        for node in run.cluster.client_nodes() {
            match run.main_workload().clients.direct(node).call(&write).await {
                Outcome::Fail(reason) => refusal = Some(reason),
                Outcome::Ok(_) | Outcome::Info(_) => return Ok(None),
            }
        }
        Ok(refusal)
    })
}

/// Starts `plan`'s cluster, calls `inspect` once it's ready, and then stops it.
///
/// # Errors
///
/// If the cluster doesn't become ready, a signal arrives first, or `inspect` fails.
pub(super) fn with_running<T>(
    pool: &Pool,
    plan: &PlannedRun,
    inspect: impl AsyncFnOnce(&Run<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let not_started = |error: anyhow::Error| {
        if error.is::<CallMistake>() { error } else { error.context("the store did not start") }
    };

    let plans = std::slice::from_ref(plan);
    let target = Targets::open(plans, 1)?.get(plan).target.clone();
    let mut directory = temporary::directory()?;
    let mut interrupt = pool.signals.interrupt.subscribe();
    let context = RunContext {
        target,
        processes: pool.worker().clone(),
        directory: SuiteDirectory::at(directory.path()).run("probe"),
        listener: listener(Arc::new(())),
        interrupt: interrupt.clone(),
        prompt: None,
    };

    let mut has_started = false;
    let result = pool.block_on(async {
        let (recording, started) = begin(plans, None, context).await?;
        let run = started.map_err(not_started)?;

        let inspection = async {
            await_ready(run.main_workload()).await.map_err(not_started)?;
            has_started = true;
            inspect(&run).await
        };
        let result = tokio::select! {
            result = inspection => result,
            _ = interrupt.wait_for(|has_arrived| *has_arrived) => Err(anyhow::anyhow!("interrupted")),
        };

        let stopped = run.cluster.stop().await;
        recording.finish().await?;
        result.and_then(|found| stopped.map(|()| found))
    })?;

    // Keep the directory if the store did not start, because the error refers to the logs in it.
    directory.disable_cleanup(!has_started && !pool.signals.is_interrupted());
    result
}
