//! The standard test of crash images, while it runs. The suite's strategy asks it for runs: first one
//! short recording, and then that recording's images.
//!
//! The runs are judged together, by the goals of a search. The worst one then stands for the test in
//! the suite, and we remove the others.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{Goal, Obstacle, RunRecord, RunResult, SuiteRecord, Untested};
use splitbrain_reports::text::ExploreReport;
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::batch::{Batch, Origin};
use splitbrain_runner::pool::job::Job;

use super::{CRASH_IMAGES, Explorer, Options, goals, outcome};
use crate::campaign::log::Log;
use crate::campaign::{Campaign, Files, FinishedRun, Proposal, Strategy as _, repetition_name};
use crate::standard::ImagePlan;

/// How many images we want to test before the test's time ends it. A busy machine gets through
/// fewer than two idle cores do.
const IMAGES_MIN: usize = 50;

/// A test that is short of images may take this many times as long.
const OVERTIME_FACTOR: u32 = 3;

/// What a test of crash images found.
pub(crate) enum ImageResult {
    /// The run that stands for the test, and how long the test took.
    Run(Box<RunRecord>, Micros),
    /// The store gave us no image to test.
    NoImages(Untested),
    /// The test ended before any run had a result.
    Unfinished(Goal),
}

/// A test of crash images in progress.
pub(crate) struct ImageTest {
    name: String,
    /// How long to test images.
    time: Duration,
    explorer: Explorer<'static>,
    /// The test's runs. The suite's log only gets the one that stands for the test.
    log: Log,
    /// The records for the runs whose files we kept.
    records: Vec<RunRecord>,
    /// The directory that contains the runs.
    directory: SuiteDirectory,
    began: Instant,
    /// When the recording ended.
    recorded: Option<Instant>,
    /// A run that we chose ahead of time, to find out whether any is left.
    upcoming: Option<Proposal>,
    /// Whether the suite has the test's result. Some of its runs may still be ending.
    is_concluded: bool,
}

impl ImageTest {
    /// Prepares a test, and adds its targets to the suite's batch.
    pub(crate) fn begin(plan: ImagePlan, batch: &mut Batch<'_>) -> anyhow::Result<ImageTest> {
        let ImagePlan { name, subject, time } = plan;
        let options = Options { shapes: vec![CRASH_IMAGES.to_string()], ..Options::default() };
        let seed = batch.origin.seed.child(&name);
        let (explorer, mut log) = Explorer::new(subject, options, seed, None, &|_| {})?;
        log.header.offer = explorer.planner.offer();
        batch.targets.add(&explorer.targets(), 1)?;

        let directory = batch.directory.inner(&format!("{name}.search"));
        // A resumed suite may find the runs of a session that was killed.
        if directory.path().exists() {
            directory.remove()?;
        }
        fs::create_dir(directory.path())?;
        Ok(ImageTest {
            name,
            time: time.map_or(Duration::ZERO, Time::duration),
            explorer,
            log,
            records: Vec::new(),
            directory,
            began: Instant::now(),
            recorded: None,
            upcoming: None,
            is_concluded: false,
        })
    }

    /// Returns how long a test may go on after its recording.
    pub(crate) fn longest(plan: &ImagePlan) -> Duration {
        OVERTIME_FACTOR * plan.time.map_or(Duration::ZERO, Time::duration)
    }

    /// Returns the test's runs in progress, by their plans' names.
    pub(crate) fn running<'c>(campaign: &'c Campaign<'_>) -> BTreeSet<&'c str> {
        let own = campaign.running().filter(|run| run.plan.imaging.is_some());
        own.map(|run| run.plan.name.as_str()).collect()
    }

    /// Returns the next run. An undecided run is repeated even after the test's time has ended,
    /// because the test cannot pass without it.
    pub(crate) fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        if self.is_decided() {
            return None;
        }

        let running = ImageTest::running(campaign);
        self.upcoming
            .take()
            .or_else(|| self.explorer.repetition(&self.log, &running, false))
            .or_else(|| self.new_run())
    }

    fn new_run(&mut self) -> Option<Proposal> {
        if self.has_enough_images() {
            return None;
        }

        let Explorer { images, planner, .. } = &mut self.explorer;
        let recording = images.next_brief_recording(planner, &self.log);
        recording.or_else(|| images.next_image(&planner.space, &self.log))
    }

    fn has_enough_images(&self) -> bool {
        let Some(recorded) = self.recorded else { return false };
        let factor = if self.log.images().count() >= IMAGES_MIN { 1 } else { OVERTIME_FACTOR };
        recorded.elapsed() >= factor * self.time
    }

    /// Returns whether no further run could change the result.
    fn is_decided(&self) -> bool {
        let has_failed = self.log.trials.iter().any(|trial| trial.result == RunResult::Fail);
        has_failed || self.log.stopped_by().is_some()
    }

    /// Gives a job its place among the test's runs.
    pub(crate) fn starting(&self, job: &mut Job) {
        let earlier = self.log.runs_of(&job.plan.name).count();
        if earlier > 0 {
            job.plan.name = repetition_name(&job.plan.name, earlier);
        }
        job.directory = self.directory.run(&job.plan.name);
    }

    /// Takes one of the test's finished runs.
    pub(crate) fn add(&mut self, mut run: FinishedRun) -> anyhow::Result<()> {
        if self.is_concluded {
            return Ok(());
        }

        match self.explorer.assess(&self.log, &mut run) {
            Files::Keep => self.records.push(run.record),
            Files::Remove => run.directory.remove()?,
        }
        if run.trial.recording.is_some() {
            self.recorded.get_or_insert_with(Instant::now);
        }
        self.log.trials.push(run.trial);
        Ok(())
    }

    /// Returns the result, once, as soon as it is known. A failure doesn't wait for the other runs.
    pub(crate) fn take_result(
        &mut self,
        campaign: &Campaign<'_>,
    ) -> anyhow::Result<Option<ImageResult>> {
        if self.is_concluded || !(self.is_decided() || self.has_ended(campaign)) {
            return Ok(None);
        }
        self.is_concluded = true;
        self.conclude(&campaign.batch).map(Some)
    }

    fn has_ended(&mut self, campaign: &Campaign<'_>) -> bool {
        if !ImageTest::running(campaign).is_empty() {
            return false;
        }
        if campaign.batch.pool.signals.is_interrupted() {
            return true;
        }

        self.upcoming = self.propose(campaign);
        self.upcoming.is_none()
    }

    fn conclude(&mut self, suite: &Batch<'_>) -> anyhow::Result<ImageResult> {
        self.log.header.duplicate_images = self.explorer.images.duplicates;
        let summary = self.judge(suite)?;
        let report = outcome::save(&self.log, &summary, &self.directory)?;

        let name = self.name.clone();
        let is_cut_short = suite.pool.signals.is_interrupted();
        let worst = worst_run(&summary, &report);
        if let Some(worst) = worst.filter(|run| !is_cut_short || run.result == RunResult::Fail) {
            fs::rename(self.directory.run(&worst.name).path(), suite.directory.run(&name).path())?;
            let crash_images = report.crash_images;
            let record = RunRecord { directory: name.clone(), name, crash_images, ..worst.clone() };
            return Ok(ImageResult::Run(Box::new(record), summary.took));
        }

        let why = summary.exit_reason;
        if report.crash_images.is_some_and(|images| images.images == 0) {
            let obstacle = Obstacle::Target(why);
            return Ok(ImageResult::NoImages(Untested { name, is_partial: false, obstacle }));
        }
        Ok(ImageResult::Unfinished(Goal { name, runs: Vec::new(), why_untested: Some(why) }))
    }

    /// Judges the test's runs apart from the rest of the `suite`.
    fn judge(&self, suite: &Batch<'_>) -> anyhow::Result<SuiteRecord> {
        let batch = Batch {
            directory: self.directory.clone(),
            origin: Origin { part: None, ..suite.origin.clone() },
            began: self.began,
            ..suite.clone()
        };
        let summary = batch.summary(goals::plan(&self.log), self.records.clone());
        batch.conclude(SuiteRecord { discarded: self.log.discarded(&self.records), ..summary })
    }

    /// Returns whether the suite has the result, and none of the test's runs is in progress.
    pub(crate) fn is_over(&self, campaign: &Campaign<'_>) -> bool {
        self.is_concluded && ImageTest::running(campaign).is_empty()
    }
}

/// Removes the recordings, which may be large, and the runs that don't stand for the test.
impl Drop for ImageTest {
    fn drop(&mut self) {
        self.directory.remove().unwrap_or_else(|error| tracing::error!("{error:#}"));
    }
}

/// Returns a run that has the test's result. Among runs that passed, the last one that was kept is
/// an image.
fn worst_run<'a>(summary: &'a SuiteRecord, report: &ExploreReport) -> Option<&'a RunRecord> {
    let is_shown =
        |run: &RunRecord| report.findings.first().is_none_or(|finding| finding.run == run.name);
    summary.runs.iter().rfind(|run| run.result == summary.result && is_shown(run))
}
