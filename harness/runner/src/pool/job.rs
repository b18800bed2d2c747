//! A job executes one planned run in its own directory, judges it, and cleans up.

use std::sync::Arc;

use anyhow::Context as _;
use splitbrain_record::{RunRecord, RunResult, RunSetup, TargetRecord};
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::{compressed, logs};
use splitbrain_targets::Target;
use splitbrain_testbed::process::Processes;
use tokio::sync::watch;

use crate::evaluate::evaluate;
use crate::exchanges;
use crate::images::{self, Imaging, Source};
use crate::run::Listener;
use crate::run::prompt::Prompt;
use crate::run::{RunContext, execute, setup};
use crate::suite::plan::PlannedRun;

/// A run that's ready for a pool worker.
pub struct Job {
    /// What to run.
    pub plan: PlannedRun,
    /// The store under test.
    pub target: Arc<Target>,
    /// What the report says about the target.
    pub target_record: TargetRecord,
    /// Where the run's files go.
    pub directory: RunDirectory,
    /// The header comment lines for `plan.yaml`.
    pub header: Vec<String>,
    /// Receives the run's events as they happen.
    pub listener: Listener,
    /// Whether to keep the nodes' data even if the run passes.
    pub keep_data: bool,
    /// See [`RunContext::prompt`].
    pub prompt: Option<Prompt>,
}

impl Job {
    /// Executes and judges the run. Cluster problems go into the record, so an error means that we
    /// couldn't write to the directory.
    pub async fn execute(
        self,
        processes: Arc<Processes>,
        interrupt: watch::Receiver<bool>,
    ) -> anyhow::Result<RunRecord> {
        let Job { plan, target, target_record, directory, header, listener, keep_data, prompt } =
            self;

        let path = directory.path().display();
        // The directory may exist if a killed campaign left behind a run that it hadn't logged.
        if directory.path().exists() {
            directory.remove()?;
        }
        // No subdirectories for nodes yet: the run creates them when it starts.
        directory.create(0).with_context(|| format!("cannot create {path}"))?;
        let has_logins = target.description().client.login.is_some();
        directory
            .withhold_unmasked_files(has_logins)
            .with_context(|| format!("cannot write to {path}"))?;
        directory.write_plan(&plan.to_suite(&plan.name()), &header)?;

        let setup = RunSetup { by_hand: prompt.is_some(), ..setup(&plan, &target, target_record) };
        let context = RunContext {
            target,
            processes,
            directory: directory.clone(),
            listener,
            interrupt,
            prompt,
        };
        let executed = match &plan.imaging {
            Some(imaging) => execute_in_sandbox(imaging.clone(), setup.clone(), context).await,
            None => execute(&plan, setup.clone(), context).await,
        };

        // Checking and compressing are CPU-bound, and would stall the clients of other runs.
        let judged = directory.clone();
        let conclude = move || {
            let mut record = evaluate(&setup, &judged, executed);
            reduce_exchanges(&judged, &record, &plan);

            // A tolerated failure may turn out to be a new bug.
            let has_damage =
                record.result != RunResult::Pass || !record.known_bugs_seen().is_empty();
            if let Some(Imaging::Recover(image, source)) = &plan.imaging
                && (keep_data || has_damage)
            {
                // A full disk must not hide a finding.
                images::keep_image(image, source, &judged)
                    .unwrap_or_else(|error| tracing::error!("{error:#}"));
            }

            // Crash images need the files next to a recorded run's data, and read its history many times.
            let keep_data = keep_data || plan.is_recorded();
            clean_up_data(&judged, &mut record, keep_data || has_damage)?;
            review_secrets(&judged);
            if !keep_data && plan.image().is_none() {
                compress_histories(&judged, &record)?;
            }
            Ok(record)
        };
        tokio::task::spawn_blocking(conclude)
            .await
            .with_context(|| format!("the analysis of {path} crashed"))?
    }
}

/// Keeps only the requests and responses that a report can show.
fn reduce_exchanges(directory: &RunDirectory, record: &RunRecord, plan: &PlannedRun) {
    let origin = match &plan.imaging {
        // Its crash images may need any of them.
        _ if plan.is_recorded() => return,
        Some(Imaging::Recover(_, Source::Recorded(data))) => Some(data.recorded.as_path()),
        Some(Imaging::Recover(_, Source::Saved(image))) => image.parent(),
        _ => None,
    };

    // A full disk must not hide a finding.
    let origin = origin.map(RunDirectory::at);
    exchanges::keep_proofs(directory, record, origin.as_ref())
        .unwrap_or_else(|error| tracing::info!("{error:#}"));
}

async fn execute_in_sandbox(
    imaging: Imaging,
    setup: RunSetup,
    context: RunContext,
) -> anyhow::Result<()> {
    if let Imaging::Recover(image, source) = imaging.clone() {
        let directory = context.directory.clone();
        tokio::task::spawn_blocking(move || images::restore(&image, &source, &directory)).await??;
    }
    super::sandbox::execute(imaging, setup, &context.directory, context.interrupt).await
}

/// Searches the files that we couldn't mask. We warn about those that keep a secret, since users also
/// pass runs on without an archive.
fn review_secrets(directory: &RunDirectory) {
    let run = directory.path().display();
    match directory.review_secrets() {
        Ok(withheld) => {
            if let Some((path, reason)) = withheld.first_key_value() {
                tracing::warn!(
                    "don't share {run}/{path}: {reason}; `splitbrain archive` leaves it out"
                );
            }
        }
        // The files stay withheld.
        Err(error) => tracing::warn!("cannot search {run} for secrets: {error}"),
    }
}

/// Removes the nodes' data, or only shrinks it if `keep_data` is set.
fn clean_up_data(
    directory: &RunDirectory,
    record: &mut RunRecord,
    keep_data: bool,
) -> anyhow::Result<()> {
    // This is only tidiness, so its errors don't count.
    directory.remove_sockets().ok();

    if keep_data {
        // These only save space, and fail for a run without nodes.
        directory.shrink_data().ok();
        directory.trim_logs(u64::MAX).ok();
        return Ok(());
    }

    directory.remove_data().context("cannot remove the nodes' data")?;
    // A crash image that passed keeps no data, so its start script would not work.
    std::fs::remove_file(directory.image().path().join("start.sh")).ok();
    directory.trim_logs(logs::KEPT).context("cannot trim the nodes' logs")?;
    if let Some(stop) = &mut record.live_check.stopped {
        // The frozen copies were removed with the data.
        stop.frozen.clear();
    }
    Ok(())
}

/// Compresses each workload's history.
fn compress_histories(directory: &RunDirectory, record: &RunRecord) -> anyhow::Result<()> {
    for workload in record.workloads() {
        let history = directory.for_workload(workload).history();
        // A run without nodes has no history.
        if !history.is_file() {
            continue;
        }

        let compressed = compressed::compress(&history);
        // A full disk must not turn a proven violation into an environment error.
        if record.result != RunResult::Fail {
            compressed.context("cannot compress the history")?;
        }
    }
    Ok(())
}
