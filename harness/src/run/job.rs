//! One planned run, carried out once in a folder of its own and judged.
//!
//! A suite carries out each of its runs once; whoever repeats a run, or searches for a smaller one,
//! does it many times, several side by side. What several attempts must not share is the
//! [`Processes`] they start: the ends of processes are told by node, and two clusters have the
//! same nodes.

use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use splitbrain_reports::record::{PartRecord, RunRecord, RunResult, TargetRecord};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::seed::Seed;
use tokio::sync::watch;

use super::evaluate::examine;
use super::{Surroundings, conduct};
use crate::results::compressed;
use crate::results::directory::{RunDirectory, write};
use crate::run::recording::Listener;
use crate::store::Target;
use crate::suite;
use crate::suite::plan::PlannedRun;
use crate::testbed::clock::micros;
use crate::testbed::host::local::process::Processes;

/// Where runs come from: what `plan.yaml` and the summary say of it.
#[derive(Clone, Debug)]
pub struct Origin {
    /// SHA-256 of the suite's file, if there is one.
    pub suite_sha256: Option<String>,
    /// The seed of the plans.
    pub seed: Seed,
    /// The command line.
    pub command: String,
    /// When it began, RFC 3339.
    pub started: String,
    /// Which part of their suite they are, if it is shared between machines.
    pub part: Option<PartRecord>,
    /// The N of `run --repeat N`.
    pub repeat: Option<u32>,
}

/// A run about to be carried out.
pub struct Attempt {
    /// What is to be done.
    pub plan: PlannedRun,
    /// On what.
    pub target: Arc<Target>,
    /// The same, for the record.
    pub record: TargetRecord,
    /// Where it leaves what it saw.
    pub directory: RunDirectory,
    /// Where it comes from.
    pub origin: Origin,
    /// Whether the nodes' data is kept even when the run met its expectation.
    pub keep_data: bool,
}

impl Attempt {
    /// Carries the run out and judges it. The second value is how long that took.
    ///
    /// # Errors
    ///
    /// When its folder cannot be written.
    pub async fn carry_out(
        self,
        processes: Arc<Processes>,
        listener: Listener,
        interrupt: watch::Receiver<bool>,
    ) -> anyhow::Result<(RunRecord, Micros)> {
        let began = Instant::now();
        let Attempt { plan, target, record, directory, origin, keep_data } = self;
        directory
            .create(0)
            .with_context(|| format!("cannot make {}", directory.path().display()))?;
        let text = suite::write(&plan.to_suite(&plan.name), &header(&record, &origin));
        write(&directory.plan(), text)?;

        let surroundings =
            Surroundings { target, processes, directory: directory.clone(), listener, interrupt };
        let traces = conduct(&plan, surroundings).await;
        let judged = directory.clone();
        // The checkers compute; the runtime's threads are for those who wait.
        let mut record =
            tokio::task::spawn_blocking(move || examine(&plan, record, &judged, traces))
                .await
                .with_context(|| {
                    format!("the judgement of {} crashed", directory.path().display())
                })?;
        if record.result == RunResult::Pass && !keep_data {
            directory.remove_data().context("cannot remove the nodes' data")?;
            if let Some(stopped) = record.watch.as_mut().and_then(|it| it.stopped.as_mut()) {
                // The record says what the folder holds.
                stopped.frozen.clear();
            }
        } else {
            // What cannot be made smaller is as good as evidence. Without nodes there is no data.
            directory.shrink_data().ok();
        }
        // A run without nodes has no history.
        if !keep_data && directory.history().is_file() {
            let compressed = compressed::compress(&directory.history());
            // A full disk must not turn a proven violation into an error of the environment.
            if record.result != RunResult::Fail {
                compressed.context("cannot compress the history")?;
            }
        }
        Ok((record, micros(began.elapsed())))
    }
}

/// What stands above the plan of a run.
fn header(target: &TargetRecord, origin: &Origin) -> [String; 4] {
    let version = crate::VERSION;
    [
        format!("splitbrain {version}, seed {}, {}", origin.seed, origin.started),
        format!("{} {}, binary {}", target.name, target.version, target.binary),
        format!("made by: {}", origin.command),
        "this file is a suite: splitbrain run plan.yaml does the same again".to_string(),
    ]
}
