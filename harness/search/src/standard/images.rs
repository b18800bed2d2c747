//! The standard test of crash images. It is a short search, whose worst run stands for it in the
//! suite.

use std::fs;
use std::time::{Duration, Instant};

use splitbrain_config::units::Time;
use splitbrain_record::{Goal, Obstacle, RunRecord, SuiteRecord, Untested};
use splitbrain_reports::text::ExploreReport;
use splitbrain_runner::batch::{Batch, Progress, Targets};
use splitbrain_runner::pool::parallelism::Parallelism;

use crate::campaign::Campaign;
use crate::explore::{CRASH_POINT, Explorer, Options};
use crate::subject::Subject;

/// The time limit for the whole search. It only matters if the recording hangs.
const BUDGET: Duration = Duration::from_secs(15 * 60);

/// One guarantee's test of crash images.
pub struct ImageTest {
    pub(super) name: String,
    pub(super) subject: Subject,
    pub(super) time: Option<Time>,
}

impl ImageTest {
    /// Runs the test, and adds its result to `summary`. If the store gave us no image to test,
    /// returns why instead.
    pub fn run(
        self,
        suite: &Batch<'_>,
        summary: &mut SuiteRecord,
        progress: &dyn Progress,
    ) -> anyhow::Result<Option<Untested>> {
        let ImageTest { name, subject, time } = self;
        let options = Options {
            shapes: vec![CRASH_POINT.to_string()],
            budget: BUDGET,
            first: true,
            time_for_images: time.map(Time::duration),
            ..Options::default()
        };
        let (explorer, log) =
            Explorer::new(subject, options, suite.origin.seed.child(&name), None, &|_| {})?;

        let batch = Batch {
            targets: Targets::open(&explorer.targets(), 1)?,
            directory: suite.directory.inner(&format!("{name}.search")),
            origin: suite.origin.clone(),
            began: Instant::now(),
            ..*suite
        };
        fs::create_dir(batch.directory.path())?;
        let parallelism = Parallelism::new(batch.jobs, batch.pool.size());
        let (report, _) = explorer.run(Campaign::new(&batch, log, parallelism)?)?;
        let search = batch.directory.read_summary()?;

        let mut untested = None;
        if let Some(worst) = worst_run(&search, &report) {
            fs::rename(batch.directory.run(&worst.name).path(), suite.directory.run(&name).path())?;
            let record = RunRecord { crash_images: report.crash_images, ..renamed(worst, &name) };
            progress.run_ends(&record);
            summary.plan.add_goal(Goal::test(&name));
            summary.insert_run(record);
        } else if report.crash_images.is_some_and(|images| images.images == 0) {
            untested = Some(Untested {
                name,
                is_partial: false,
                obstacle: Obstacle::Target(search.exit_reason),
            });
        } else {
            summary.plan.add_goal(Goal {
                name,
                runs: Vec::new(),
                why_untested: Some(search.exit_reason),
            });
        }

        batch.directory.remove()?;
        Ok(untested)
    }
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
