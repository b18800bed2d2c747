//! The standard test of crash images. It is a short search, whose worst run stands for it in the
//! suite.

use std::fs;
use std::time::{Duration, Instant};

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{Goal, Obstacle, RunRecord, RunResult, SuiteRecord, Untested};
use splitbrain_reports::text::ExploreReport;
use splitbrain_runner::batch::{Batch, Origin, Progress, Targets};

use crate::campaign::Campaign;
use crate::explore::{CRASH_IMAGES, Explorer, Options};
use crate::standard::ImageTest;

/// The time limit for the whole search. It only matters if the recording hangs.
const BUDGET: Duration = Duration::from_secs(15 * 60);

/// What a test of crash images found.
pub(super) enum ImageResult {
    /// The run that stands for the test, and how long the search took.
    Run(Box<RunRecord>, Micros),
    /// The store gave us no image to test.
    NoImages(Untested),
    /// The search ended before any run had a result.
    Unfinished(Goal),
}

/// Runs a test. `outer` is the suite's batch, whose directory receives the run that stands for it. A
/// failure goes to `progress` at once.
pub(super) fn run(
    test: ImageTest,
    outer: &Batch<'_>,
    progress: &dyn Progress,
) -> anyhow::Result<ImageResult> {
    let ImageTest { name, subject, time } = test;
    let options = Options {
        shapes: vec![CRASH_IMAGES.to_string()],
        budget: BUDGET,
        first: true,
        time_for_images: time.map(Time::duration),
        ..Options::default()
    };
    let (explorer, log) =
        Explorer::new(subject, options, outer.origin.seed.child(&name), None, &|_| {})?;

    let directory = outer.directory.inner(&format!("{name}.search"));
    fs::create_dir(directory.path())?;
    let batch = Batch {
        targets: Targets::open(&explorer.targets(), 1)?,
        directory: directory.clone(),
        origin: Origin { part: None, ..outer.origin.clone() },
        began: Instant::now(),
        ..*outer
    };
    let (report, _) = explorer.run(&mut Campaign::new(batch, log)?)?;
    let search = directory.read_summary()?;

    let is_cut_short = outer.pool.signals.is_interrupted();
    let worst =
        worst_run(&search, &report).filter(|run| !is_cut_short || run.result == RunResult::Fail);
    let result = if let Some(worst) = worst {
        fs::rename(directory.run(&worst.name).path(), outer.directory.run(&name).path())?;
        let record = RunRecord { crash_images: report.crash_images, ..renamed(worst, &name) };
        if record.result == RunResult::Fail {
            progress.run_ends(&record, search.took);
            outer.stop_if_failed(&record);
        }
        ImageResult::Run(Box::new(record), search.took)
    } else if report.crash_images.is_some_and(|images| images.images == 0) {
        let obstacle = Obstacle::Target(search.exit_reason);
        ImageResult::NoImages(Untested { name, is_partial: false, obstacle })
    } else {
        ImageResult::Unfinished(Goal {
            name,
            runs: Vec::new(),
            why_untested: Some(search.exit_reason),
        })
    };

    directory.remove()?;
    Ok(result)
}

/// Returns a run that has the search's result. Among runs that passed, the last one that was kept is
/// an image.
fn worst_run<'a>(search: &'a SuiteRecord, report: &ExploreReport) -> Option<&'a RunRecord> {
    let is_shown =
        |run: &RunRecord| report.findings.first().is_none_or(|finding| finding.run == run.name);
    search.runs.iter().rfind(|run| run.result == search.result && is_shown(run))
}

fn renamed(run: &RunRecord, name: &str) -> RunRecord {
    RunRecord { name: name.to_string(), directory: name.to_string(), ..run.clone() }
}
