//! Extra steps for runs that use the user's own commands.

use crate::run::injection::{pending_faults, record_ended_faults};
use crate::run::interrupt::unless_interrupted;
use crate::run::{Run, Workload};

pub(in crate::run) async fn supervise_commands(workload: &Workload<'_>) -> anyhow::Error {
    match &workload.commands {
        Some(commands) => commands.supervise().await,
        None => std::future::pending().await,
    }
}

/// Runs the user's `first_` command. Returns `false` if the load can't start.
pub(in crate::run) async fn run_first_command(run: &Run<'_>) -> anyhow::Result<bool> {
    let Some(commands) = &run.main_workload().commands else { return Ok(true) };
    let succeeded = step_before_load(run, commands.prepare(run.main_workload())).await?;

    run.cluster.read_assertions(false).await;
    run.cluster.assertions().begin_load();
    Ok(succeeded)
}

/// Starts the user's drivers and waits for their first request, which is time zero for the faults.
/// Returns `false` if the load can't start.
pub(in crate::run) async fn start_commands(run: &Run<'_>) -> anyhow::Result<bool> {
    let Some(commands) = &run.main_workload().commands else { return Ok(true) };
    step_before_load(run, commands.begin()).await
}

/// Awaits a step that returns whether the load can begin. If it cannot, the faults are recorded as skipped.
async fn step_before_load(
    run: &Run<'_>,
    step: impl Future<Output = anyhow::Result<bool>>,
) -> anyhow::Result<bool> {
    let mut succeeded = false;
    unless_interrupted(run, async { step.await.map(|is_ok| succeeded = is_ok) }).await?;
    if !succeeded {
        record_ended_faults(&run.events, pending_faults(run.plan));
    }
    Ok(succeeded)
}
