//! The crash image search, which decides which runs to record and which of their images to test
//! next.
//!
//! For example, we record a run in which nodes restart and compact their files. Its thousands of
//! file operations fall into far fewer classes, such as "power failure just before renaming the
//! snapshot". We queue one image per class and restart the store on each. When the queue runs low,
//! we record another run.
//!
//! The runner does the recording, cuts the images and recovers from them; see
//! [`splitbrain_runner::run::images`].

mod queue;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Crash, CrashImage, RunResult};
use splitbrain_reports::text::ImageCoverage;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::sparse::{Links, copy};
use splitbrain_runner::run::images::{Cut, Imaging, RecordedRun, Source};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::loading::VALUE_SIZE;

use self::queue::Queue;
use super::planner::Planner;
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::{Recording, Trial};
use crate::search::campaign::{Campaign, Files, FinishedRun, Proposal};
use crate::search::plans::space::Space;

/// How many recordings we start right away for each guarantee, and the most that we make per
/// guarantee in one session.
const FIRST_LIVES: usize = 2;
const LIVES_MAX: usize = 9;

/// We start another recording when fewer images than this are waiting.
const WAITING_MIN: usize = 100;

/// The subdirectory where a search keeps its recordings while it runs.
const LIVES: &str = "recordings";

const ONLY_POWER_FAILURES: &str = "the store writes through a shared mapping, so we can test only power \
                                   failures, which it does not claim to survive";

/// A recorded run whose images we can test.
struct Origin {
    plan: PlannedRun,
    /// The index of the guarantee that the run tested.
    variant: usize,
    directory: PathBuf,
}

/// One guarantee's recordings in this session.
#[derive(Clone, Copy, Default)]
struct Progress {
    started: usize,
    /// Whether another recording is impossible, or unlikely to show a new file operation.
    is_exhausted: bool,
}

pub(super) struct ImageSearch {
    /// Whether to test power failures under strict POSIX rules.
    is_posix: bool,
    /// Recording progress, indexed by guarantee.
    progress: Vec<Progress>,
    origins: Vec<Origin>,
    queue: Queue,
    /// Cuts to test first: milder crashes at the same points as new findings.
    urgent: Vec<(Cut, usize)>,
    /// The cut and recording index for each plan that we proposed.
    proposed: HashMap<String, (Cut, usize)>,
    /// The next image's number.
    next: u64,
}

impl ImageSearch {
    /// Prepares to start or continue the search in `log`. Recordings from earlier sessions are
    /// gone, so a resumed search makes new ones and skips the classes that are already decided.
    pub(super) fn new(space: &Space, log: &Log, is_posix: bool) -> ImageSearch {
        let mut queue = Queue::default();
        for (_, cut) in log.images().filter(|(trial, _)| trial.is_conclusive()) {
            queue.mark_tried(cut);
        }

        let (first, step) = log.header.part;
        let numbers = log
            .images()
            .filter_map(|(trial, _)| trial.plan.rsplit_once('-')?.1.parse::<u64>().ok());
        ImageSearch {
            is_posix,
            progress: vec![Progress::default(); space.subject.variants.len()],
            origins: Vec::new(),
            queue,
            urgent: Vec::new(),
            proposed: HashMap::new(),
            next: numbers.max().map_or(first, |last| last + step),
        }
    }

    /// Returns a plan to record, if the search needs one.
    pub(super) fn next_recording(
        &mut self,
        planner: &mut Planner,
        campaign: &Campaign<'_>,
    ) -> Option<Proposal> {
        let recording = campaign.running().filter(|run| run.plan.is_recorded()).count();
        let is_needed = |progress: &Progress| match progress.started {
            _ if progress.is_exhausted => false,
            0 => true,
            1..FIRST_LIVES => self.queue.len() < WAITING_MIN || recording == 0,
            started => started < LIVES_MAX && self.queue.len() < WAITING_MIN && recording == 0,
        };
        let mut needed = Vec::from_iter(
            (0..self.progress.len()).filter(|index| is_needed(&self.progress[*index])),
        );
        needed.sort_by_key(|index| self.progress[*index].started);

        needed.into_iter().find_map(|index| {
            let progress = &mut self.progress[index];
            let guarantee = planner.space.subject.variants[index].name.clone();
            let recorded = planner.next_recording(&guarantee, progress.started, &campaign.log);

            progress.started += 1;
            progress.is_exhausted = recorded.is_none();
            recorded.map(|recorded| Proposal {
                plan: PlannedRun { imaging: Some(Imaging::Record), ..recorded.plan },
                ..recorded
            })
        })
    }

    /// Returns a run on the most novel image.
    pub(super) fn next_image(&mut self, space: &Space, log: &Log) -> Option<Proposal> {
        let (cut, index) = self.urgent.pop().or_else(|| self.queue.pop())?;
        let recorded = &self.origins[index];
        let variant = &space.subject.variants[recorded.variant];

        let mut plan = PlannedRun { faults: Vec::new(), ..recorded.plan.clone() };
        if cut.image.is_in_task {
            plan = space
                .with_tasks(&recorded.plan, variant, cut.image.node)
                .expect("the recorded run had the same tasks");
        }
        plan.name = format!("image-{:04}", self.next);
        plan.imaging = Some(Imaging::Recover(
            Box::new(cut.image.clone()),
            Source::Recorded(recorded.directory.clone()),
        ));

        self.next += log.header.part.1;
        self.proposed.insert(plan.name.clone(), (cut, index));
        Some(Proposal { plan, parts: vec![variant.name.clone()] })
    }

    /// Fills in the trial for a run on a crash image.
    pub(super) fn assess_image(&self, trial: &mut Trial) {
        let (cut, _) = &self.proposed[&trial.plan];
        trial.sentence = format!("a {}", cut.image);
        trial.cut = Some(cut.clone());
        trial.is_complete = true;
        trial.latency = None;
    }

    /// Queues milder crashes at the same point as a new finding, so that its report can say what it
    /// takes to trigger the bug. For example, if a power failure loses data, we also try a plain
    /// kill.
    pub(super) fn try_milder_crashes(&mut self, trial: &Trial) {
        let (cut, recorded) = &self.proposed[&trial.plan];
        let milder = [Crash::PowerFailure].into_iter().chain(cut.can_kill.then_some(Crash::Kill));

        for crash in milder.filter(|crash| *crash < cut.image.crash) {
            let cut = Cut { image: CrashImage { crash, ..cut.image.clone() }, ..cut.clone() };
            let mut known = self.urgent.iter().chain(self.proposed.values());
            if !known.any(|(other, _)| *other == cut) {
                self.urgent.push((cut, *recorded));
            }
        }
    }

    /// Fills in a recorded run's trial, and queues its images. `files` says whether we must keep
    /// its directory.
    pub(super) fn assess_recording(
        &mut self,
        run: &mut FinishedRun,
        space: &Space,
        log: &Log,
        files: Files,
    ) {
        let recording = self.add_recording(run, space, log, files);

        // The faults only serve to produce file operations, so the run is complete even if one of
        // them didn't start.
        run.trial.is_complete = recording.is_ok();
        run.trial.why_incomplete =
            recording.as_ref().err().map(|why| format!("the recording is unusable: {why}"));
        run.trial.recording = recording.ok();
    }

    fn add_recording(
        &mut self,
        run: &FinishedRun,
        space: &Space,
        log: &Log,
        files: Files,
    ) -> Result<Recording, String> {
        let recorded = RecordedRun::read(&run.directory)?;
        let directory = set_aside(&run.directory, files).map_err(|error| format!("{error:#}"))?;

        let variants = &space.subject.variants;
        let index = variants
            .iter()
            .position(|variant| run.trial.has_part(&variant.name))
            .expect("it has a guarantee");
        let mut crashes = space.crashes(&run.plan, &variants[index]);

        // If a store has its own disk layer, that layer follows POSIX rules in live faults too, so
        // we keep these crashes.
        if !self.is_posix && variants[index].description.launch.disk.is_none() {
            crashes.retain(|crash| *crash != Crash::PosixPowerFailure);
        }

        let (mut cuts, excluded): (Vec<Cut>, Vec<Cut>) =
            recorded.cuts.into_iter().partition(|cut| crashes.contains(&cut.image.crash));
        let why_empty = if cuts.is_empty() && !excluded.is_empty() {
            Some(ONLY_POWER_FAILURES.to_string())
        } else {
            recorded.why_no_cuts
        };

        // Each guarantee has its own settings, and so its own classes.
        for cut in &mut cuts {
            cut.traits = cut.traits.map(|value| Seed(value).child(&variants[index].name).0);
        }

        let progress = &mut self.progress[index];
        let has_news = cuts.iter().any(|cut| !self.queue.knows_operation(cut));
        progress.is_exhausted |= cuts.is_empty() || (progress.started > FIRST_LIVES && !has_news);

        let has_large_values =
            run.plan.target.all_settings().get(VALUE_SIZE).is_some_and(|size| !size.is_empty());
        let classes = cuts.iter().map(Cut::class).collect();
        for cut in cuts.into_iter().filter(|cut| is_in_share(cut.class(), log)) {
            // An image with small values is much cheaper to write.
            if !has_large_values {
                self.queue.replace(&cut, self.origins.len());
            }
            self.queue.push(cut, self.origins.len());
        }
        self.origins.push(Origin { plan: run.plan.clone(), variant: index, directory });
        Ok(Recording { classes, operations: recorded.operations, why_empty })
    }
}

/// Deletes a search's recordings, which may be large.
pub(super) fn remove_recordings(campaign: &Campaign<'_>) {
    fs::remove_dir_all(campaign.batch.directory.path().join(LIVES)).ok();
}

/// Moves a recorded run to where the campaign won't delete it, and returns the new path. If `files`
/// says to keep the run, we leave a copy behind, minus the recording data.
fn set_aside(recorded: &RunDirectory, files: Files) -> anyhow::Result<PathBuf> {
    let path = std::path::absolute(recorded.path())?;
    let new_path = path.with_file_name(LIVES).join(path.file_name().expect("a run has a name"));

    fs::create_dir_all(path.with_file_name(LIVES))?;
    fs::rename(&path, &new_path).with_context(|| format!("cannot move {}", path.display()))?;
    if files == Files::Remove {
        fs::create_dir(&path)?;
    } else {
        copy(&new_path, &path, Links::Keep)?;
        recorded.recordings().remove()?;
    }
    Ok(new_path)
}

/// Returns whether this machine should test a class. In a split search, each machine gets its own
/// share.
fn is_in_share(class: u64, log: &Log) -> bool {
    let (number, machines) = log.header.part;
    class % machines == number - 1
}

/// Returns the classes on which some run has passed or failed.
pub(super) fn decided_classes(log: &Log) -> HashSet<u64> {
    log.images().filter(|(trial, _)| trial.is_conclusive()).map(|(_, cut)| cut.class()).collect()
}

/// Counts a search's crash images. Returns `None` if it recorded nothing.
pub(super) fn coverage(log: &Log) -> Option<ImageCoverage> {
    let recordings = Vec::from_iter(log.trials.iter().filter_map(|trial| trial.recording.as_ref()));
    let classes = recordings.iter().flat_map(|recording| &recording.classes);
    let failed = log.images().filter(|(trial, _)| trial.result == RunResult::Fail);

    (!recordings.is_empty()).then(|| ImageCoverage {
        recordings: recordings.len(),
        classes: BTreeSet::from_iter(classes.filter(|class| is_in_share(**class, log))).len(),
        tested: decided_classes(log).len(),
        failed: BTreeSet::from_iter(failed.map(|(_, cut)| cut.class())).len(),
        crashes: log.images().map(|(_, cut)| cut.image.crash).collect(),
        why_none: recordings.iter().find_map(|recording| recording.why_empty.clone()),
    })
}

/// Returns the total run time spent so far on crash images (including recording), and on all other
/// plans.
pub(super) fn time_spent(log: &Log) -> (Duration, Duration) {
    let sum = |serves_images: bool| {
        let trials = log
            .trials
            .iter()
            .filter(|trial| (trial.cut.is_some() || super::is_recording(trial)) == serves_images);
        Duration::from_micros(trials.map(|trial| trial.took.0).sum())
    };
    (sum(true), sum(false))
}
