//! The standard test of crash images, while it runs. The suite's schedule asks it for runs: first one
//! short recording, and then that recording's images.
//!
//! The runs are in the suite's log like any others. We judge them together, by the goals of a search. The worst
//! one then stands for the test, and of the others only the failures keep their files. A failure with a new cause
//! stands for it at once, and the test goes on.

use std::collections::BTreeSet;
use std::time::Duration;

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{Obstacle, RunId, RunRecord, RunResult, SuitePlan, SuiteRecord, Untested};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_testbed::clock::micros;

use super::{CRASH_IMAGES, Explorer, Options, goals, images, planner};
use crate::campaign::log::{Header, Log};
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Proposal};
use crate::findings;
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
    /// The test ended without a result, for this reason.
    Unfinished(String),
}

/// A test of crash images in progress.
pub(crate) struct ImageTest {
    pub id: RunId,
    /// How long to test images.
    time: Duration,
    explorer: Explorer<'static>,
    /// Describes the test as a search.
    header: Header,
    /// How many runs the suite had logged before this test began.
    earlier_trials: usize,
    /// The suite's directory, which holds our recordings.
    directory: SuiteDirectory,
    began: Duration,
    /// When the recording ended.
    recorded: Option<Duration>,
    /// A run that we chose ahead of time, to find out whether any is left.
    upcoming: Option<Proposal>,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Testing,
    /// No further run could change the result.
    Decided,
    /// The suite has the result. Some runs may still be ending.
    Concluded,
}

impl ImageTest {
    /// Prepares a test, and adds its targets to the suite's batch.
    pub(crate) fn begin(plan: ImagePlan, campaign: &mut Campaign<'_>) -> anyhow::Result<ImageTest> {
        let ImagePlan { id, subject, time } = plan;
        let options = Options { shapes: vec![CRASH_IMAGES.to_string()], ..Options::default() };
        let seed = campaign.batch.origin.seed.child(&id.to_string());
        let (mut explorer, Log { mut header, .. }) =
            Explorer::new(subject, options, seed, None, &|_| {})?;
        header.offer = explorer.planner.offer();
        campaign.batch.targets.add(&explorer.targets(), 1)?;

        // An earlier session's recording is gone, so the test starts over. Its failures stand.
        let trials = campaign.log.trials.iter().filter(|trial| is_run_of(&id, &trial.id));
        let earlier = Log { header: header.clone(), trials: trials.cloned().collect() };
        explorer.planner.next = earlier.next_number(planner::plan_number);
        explorer.images.next = earlier.next_number(images::image_number);
        campaign.discard(&|run| is_run_of(&id, &run.id))?;
        images::remove_recordings(&campaign.runs);

        let mut test = ImageTest {
            id,
            time: time.map_or(Duration::ZERO, Time::duration),
            explorer,
            header,
            earlier_trials: campaign.log.trials.len(),
            directory: campaign.runs.clone(),
            began: campaign.elapsed(),
            recorded: None,
            upcoming: None,
            stage: Stage::Testing,
        };
        test.observe(campaign);
        Ok(test)
    }

    /// Returns whether an earlier session has begun a test.
    pub(crate) fn has_begun(plan: &ImagePlan, campaign: &Campaign<'_>) -> bool {
        campaign.log.trials.iter().any(|trial| is_run_of(&plan.id, &trial.id))
    }

    /// Returns how long a test may go on after its recording.
    pub(crate) fn longest(plan: &ImagePlan) -> Duration {
        OVERTIME_FACTOR * plan.time.map_or(Duration::ZERO, Time::duration)
    }

    /// Returns the test's runs in progress, by name.
    pub(crate) fn running(campaign: &Campaign<'_>) -> BTreeSet<String> {
        campaign
            .running()
            .filter(|run| run.plan.imaging.is_some())
            .map(|run| run.plan.name())
            .collect()
    }

    pub(crate) fn has_run(&self, run: &RunId) -> bool {
        is_run_of(&self.id, run)
    }

    /// Returns the part of the suite's log that counts for this test.
    fn log(&self, campaign: &Campaign<'_>) -> Log {
        let (earlier, later) = campaign.log.trials.split_at(self.earlier_trials);
        let failures = earlier.iter().filter(|trial| trial.result == RunResult::Fail);
        let trials: Vec<Trial> =
            failures.chain(later).filter(|trial| self.has_run(&trial.id)).cloned().collect();
        let mut header = self.header.clone();
        header.duplicate_images = self.explorer.images.duplicates;
        Log { header, trials }
    }

    /// Returns the next run. An undecided run is repeated even after the test's time has ended,
    /// because the test cannot pass without it.
    pub(crate) fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        if self.stage != Stage::Testing {
            return None;
        }

        let log = self.log(campaign);
        self.upcoming
            .take()
            .or_else(|| self.explorer.repetition(&log, campaign, false))
            .or_else(|| self.new_run(&log, campaign.elapsed()))
    }

    fn new_run(&mut self, log: &Log, now: Duration) -> Option<Proposal> {
        let factor = if log.images().count() >= IMAGES_MIN { 1 } else { OVERTIME_FACTOR };
        if self.recorded.is_some_and(|recorded| now >= recorded + factor * self.time) {
            return None;
        }

        let Explorer { images, planner, .. } = &mut self.explorer;
        let recording = images.next_brief_recording(planner, log);
        recording.or_else(|| images.next_image(&planner.space, log))
    }

    /// Fills in the trial for one of the test's runs, and decides whether we may need its files.
    pub(crate) fn assess(&mut self, campaign: &Campaign<'_>, run: &mut FinishedRun) -> Files {
        let files = self.explorer.assess(&self.log(campaign), run);
        if run.trial.recording.is_some() {
            self.recorded.get_or_insert(campaign.elapsed());
        }
        if self.stage == Stage::Concluded && run.trial.result != RunResult::Fail {
            Files::Remove
        } else {
            files
        }
    }

    /// Catches up with the suite's log.
    pub(crate) fn observe(&mut self, campaign: &Campaign<'_>) {
        let log = self.log(campaign);
        let has_failed = log.trials.iter().any(|trial| trial.result == RunResult::Fail);
        let has_failed_recording =
            log.trials.iter().any(|trial| trial.result == RunResult::Fail && trial.cut.is_none());
        let must_stop = has_failed_recording || (has_failed && campaign.batch.fail_fast);
        if self.stage == Stage::Testing && (must_stop || log.stopped_by().is_some()) {
            self.stage = Stage::Decided;
        }
    }

    /// Returns the next result that is known: a failure with a new cause or, if there was none, the result at the end.
    pub(crate) fn take_result(
        &mut self,
        campaign: &mut Campaign<'_>,
    ) -> anyhow::Result<Option<ImageResult>> {
        if self.stage == Stage::Concluded {
            return Ok(None);
        }
        if let Some(name) = self.new_failure(campaign) {
            return Ok(Some(self.show(&name, campaign)));
        }
        if self.stage == Stage::Testing && !self.has_ended(campaign) {
            return Ok(None);
        }
        self.stage = Stage::Concluded;

        let result = self.conclude(campaign);
        campaign.discard(&|run| self.has_run(&run.id) && run.crash_images.is_none())?;
        Ok(result)
    }

    /// Returns a run that failed in a way that we have not shown yet, by name.
    fn new_failure(&self, campaign: &Campaign<'_>) -> Option<String> {
        let is_new = |run: &&RunRecord| {
            self.has_run(&run.id)
                && run.result == RunResult::Fail
                && run.crash_images.is_none()
                && campaign.log.attempts(&run.name).any(|trial| !trial.is_familiar)
        };
        campaign.records.iter().find(is_new).map(|run| run.name.clone())
    }

    /// Lets the run with this name stand for the test.
    fn show(&self, name: &str, campaign: &mut Campaign<'_>) -> ImageResult {
        let coverage = images::coverage(&self.log(campaign)).unwrap_or_default();
        let took = micros(campaign.elapsed().saturating_sub(self.began));
        let is_first = self.shown(campaign).next().is_none();

        let run = campaign.records.iter_mut().find(|run| run.name == name).expect("it was kept");
        run.crash_images = Some(coverage);
        if is_first {
            campaign.runs.link_title(run);
        }
        ImageResult::Run(Box::new(run.clone()), took)
    }

    fn shown<'a>(&self, campaign: &'a mut Campaign<'_>) -> impl Iterator<Item = &'a mut RunRecord> {
        campaign
            .records
            .iter_mut()
            .filter(|run| self.has_run(&run.id) && run.crash_images.is_some())
    }

    fn has_ended(&mut self, campaign: &Campaign<'_>) -> bool {
        if !ImageTest::running(campaign).is_empty() {
            return false;
        }
        if campaign.batch.is_interrupted() {
            return true;
        }

        self.upcoming = self.propose(campaign);
        self.upcoming.is_none()
    }

    fn conclude(&self, campaign: &mut Campaign<'_>) -> Option<ImageResult> {
        let log = self.log(campaign);
        let summary = self.judge(&log, campaign);
        let findings = findings::from_log(&log, &campaign.runs);
        findings::write_pages(&findings, &summary.runs, &campaign.runs);
        let coverage = images::coverage(&log);

        if self.shown(campaign).next().is_some() {
            self.shown(campaign)
                .for_each(|run| run.crash_images = Some(coverage.clone().unwrap_or_default()));
            return None;
        }

        // Among runs that passed, the last one that was kept is an image.
        let is_cut_short = campaign.batch.is_interrupted() && summary.result != RunResult::Fail;
        let is_shown =
            |run: &RunRecord| findings.first().is_none_or(|finding| finding.run == run.name);
        let mut own = campaign.records.iter().filter(|run| self.has_run(&run.id) && !is_cut_short);
        if let Some(worst) = own.rfind(|run| run.result == summary.result && is_shown(run)) {
            return Some(self.show(&worst.name.clone(), campaign));
        }

        let why = summary.exit_reason;
        if !is_cut_short && coverage.is_some_and(|images| images.images == 0) {
            let obstacle = Obstacle::Target(why);
            let untested = Untested { name: self.id.to_string(), is_partial: false, obstacle };
            return Some(ImageResult::NoImages(untested));
        }
        Some(ImageResult::Unfinished(why))
    }

    /// Judges the test's runs apart from the rest of the suite, which answers for the required assertions.
    fn judge(&self, log: &Log, campaign: &Campaign<'_>) -> SuiteRecord {
        let mut records = campaign.records.clone();
        records.retain(|run| self.has_run(&run.id));
        let mut discarded = log.discarded(&records);
        records.iter_mut().for_each(|run| run.assertions = Default::default());
        discarded.iter_mut().for_each(|run| run.assertions = Default::default());

        let summary = campaign.batch.summary(SuitePlan::default(), records);
        splitbrain_judge::conclude(SuiteRecord {
            plan: goals::plan(log),
            discarded,
            part: None,
            ..summary
        })
    }

    /// Returns whether the suite has the result, and none of the test's runs is in progress.
    pub(crate) fn is_over(&self, campaign: &Campaign<'_>) -> bool {
        self.stage == Stage::Concluded && ImageTest::running(campaign).is_empty()
    }
}

/// Removes the recordings, which may be large.
impl Drop for ImageTest {
    fn drop(&mut self) {
        images::remove_recordings(&self.directory);
    }
}

fn is_run_of(test: &RunId, run: &RunId) -> bool {
    run.is_for_images() && (&run.test, run.repetition) == (&test.test, test.repetition)
}
