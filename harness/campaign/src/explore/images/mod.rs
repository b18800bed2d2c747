//! The crash image search, which decides which runs to record and which of their images to test
//! next.
//!
//! For example, we record a run in which nodes restart and compact their files, and queue all its
//! cuts. Those during a compaction get a lane of their own, so that even a short search tries some.
//! When an image has passed, we may start from it again and record the recovery, whose cuts we queue
//! too. Once most classes have had a turn, we record another run.
//!
//! The runner does the recording, cuts the images and recovers from them; see
//! [`splitbrain_runner::images`].

mod coverage;
mod origin;
mod queue;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use splitbrain_history::seed::Seed;
use splitbrain_record::{Crash, CrashImage, Examination, RunResult, RunRole};
use splitbrain_runner::images::{Cut, Cuts, ImageData, Imaging, Source};
use splitbrain_runner::suite::plan::PlannedRun;

pub(super) use self::coverage::{
    coverage, decided_images, is_lone_start, is_recording, time_spent,
};
use self::origin::Origin;
pub(super) use self::origin::remove_recordings;
use self::queue::{Queue, Waiting};
use super::planner::Planner;
use crate::campaign::log::Log;
use crate::campaign::trial::{TestedImage, Trial};
use crate::campaign::{Campaign, Files, FinishedRun, Proposal};
use crate::plans::space::Space;

/// How many recordings we make for each guarantee even if they show nothing new, and the most that
/// we make in one session.
const RECORDINGS_MIN: usize = 4;
const RECORDINGS_MAX: usize = 9;

/// We start another recording when fewer classes than this are untried.
const UNTRIED_MIN: usize = 100;

/// We stop recording once the recordings take up this many bytes, or there are this many.
const SIZE_MAX: u64 = 4 << 30;
const ORIGINS_MAX: usize = 500;

/// The kinds of work that share the search's time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// Audits the images in which the node is in a rare transition, such as a snapshot's installation.
    Transitions,
    /// Starts only the crashed node, once for each context.
    LoneStarts,
    /// Audits the other images of an ordinary run.
    Images,
    /// Records the recovery from an image that passed, once for each context.
    Recoveries,
    /// Audits the images of those recoveries.
    ImagesOfRecoveries,
}

impl Lane {
    const ALL: [Lane; 5] = [
        Lane::Transitions,
        Lane::LoneStarts,
        Lane::Images,
        Lane::Recoveries,
        Lane::ImagesOfRecoveries,
    ];

    /// Returns the lane's share of the time.
    fn weight(self) -> f64 {
        match self {
            Lane::LoneStarts => 2.0,
            Lane::Transitions | Lane::Images => 4.0,
            Lane::Recoveries => 1.5,
            Lane::ImagesOfRecoveries => 3.0,
        }
    }

    fn examination(self) -> Examination {
        match self {
            Lane::LoneStarts => Examination::LoneStart,
            Lane::Transitions | Lane::Images | Lane::ImagesOfRecoveries => Examination::Audit,
            Lane::Recoveries => Examination::Recording,
        }
    }
}

/// A lane's waiting cuts, and what it has used so far.
#[derive(Default)]
struct Work {
    queue: Queue<Waiting>,
    /// The contexts that were ever queued, if the lane takes each only once.
    contexts: HashSet<u64>,
    started: u32,
    finished: u32,
    seconds: f64,
}

impl Work {
    /// Estimates the time spent once another run has started, including the runs in progress.
    fn cost(&self) -> f64 {
        let average = (self.seconds + 1.0) / f64::from(self.finished + 1);
        average * f64::from(self.started + 1)
    }
}

/// One guarantee's recordings in this session.
#[derive(Clone, Copy, Default)]
struct Progress {
    started: usize,
    /// Whether another recording is impossible, or unlikely to show a new file operation.
    is_exhausted: bool,
}

/// An image that we have handed to the campaign.
#[derive(Clone, Copy)]
struct Proposed {
    waiting: Waiting,
    digest: u64,
    /// `None` if the image follows up on another run's result.
    lane: Option<Lane>,
}

#[derive(Default)]
pub(super) struct ImageSearch {
    /// How many images we have skipped, because an identical one was tested.
    pub duplicates: u64,
    /// Whether to test power failures under strict POSIX rules.
    is_posix: bool,
    /// Recording progress, indexed by guarantee.
    progress: Vec<Progress>,
    origins: Vec<Origin>,
    classes: HashSet<u64>,
    lanes: [Work; Lane::ALL.len()],
    follow_ups: Vec<(Waiting, Examination)>,
    digests: HashSet<u64>,
    proposed: HashMap<String, Proposed>,
    /// The next image's number.
    pub next: u64,
}

impl ImageSearch {
    /// Prepares to start or continue the search in `log`. Recordings from earlier sessions are
    /// gone, so a resumed search makes new ones, and begins with the classes that had the fewest turns.
    pub(super) fn new(space: &Space, log: &Log, is_posix: bool) -> ImageSearch {
        let (first, _) = log.header.part;
        let mut search = ImageSearch {
            duplicates: log.header.duplicate_images,
            is_posix,
            progress: vec![Progress::default(); space.subject.variants.len()],
            next: log.next_number(image_number),
            ..ImageSearch::default()
        };
        for work in &mut search.lanes {
            work.queue.seed = Seed(log.header.seed).child(&format!("part-{first}")).0;
        }

        for (_, cut) in log.images().filter(|(trial, cut)| trial.is_conclusive() && cut.is_counted)
        {
            search.digests.insert(cut.digest);
            search.work(Lane::Images).queue.count_earlier_turn(cut.class);
        }
        search
    }

    fn work(&mut self, lane: Lane) -> &mut Work {
        &mut self.lanes[lane as usize]
    }

    fn has_room(&self) -> bool {
        self.origins.len() < ORIGINS_MAX
            && self.origins.iter().map(|origin| origin.size).sum::<u64>() < SIZE_MAX
    }

    /// Returns a plan to record, if the search needs one.
    pub(super) fn next_recording(
        &mut self,
        planner: &mut Planner,
        campaign: &Campaign<'_>,
    ) -> Option<Proposal> {
        let is_recording = campaign.running().any(|run| run.plan.imaging == Some(Imaging::Record));
        let is_running_low =
            self.work(Lane::Images).queue.untried_classes() < UNTRIED_MIN && self.has_room();
        let is_needed = |progress: &Progress| match progress.started {
            _ if progress.is_exhausted => false,
            0 => true,
            1 => is_running_low || !is_recording,
            started => started < RECORDINGS_MAX && is_running_low && !is_recording,
        };

        let mut needed: Vec<usize> =
            (0..self.progress.len()).filter(|index| is_needed(&self.progress[*index])).collect();
        needed.sort_by_key(|index| {
            (self.progress[*index].started, planner.space.subject.variants[*index].sizes[0])
        });

        needed
            .into_iter()
            .find_map(|index| self.plan_recording(planner, index, false, &campaign.log))
    }

    /// Returns one short plan to record for the first guarantee, and nothing after that.
    pub(super) fn next_brief_recording(
        &mut self,
        planner: &mut Planner,
        log: &Log,
    ) -> Option<Proposal> {
        if self.progress[0].started > 0 {
            return None;
        }
        self.plan_recording(planner, 0, true, log)
    }

    fn plan_recording(
        &mut self,
        planner: &mut Planner,
        variant: usize,
        is_brief: bool,
        log: &Log,
    ) -> Option<Proposal> {
        let progress = &mut self.progress[variant];
        let recorded = planner.next_recording(variant, progress.started, is_brief, log);

        progress.started += 1;
        progress.is_exhausted = recorded.is_none();
        recorded.map(|recorded| Proposal {
            plan: PlannedRun { imaging: Some(Imaging::Record), ..recorded.plan },
            ..recorded
        })
    }

    /// Returns a run on an image, from the lane that is furthest behind its share of the time.
    pub(super) fn next_image(&mut self, space: &Space, log: &Log) -> Option<Proposal> {
        let mut lanes = Lane::ALL.to_vec();
        let cost = |lane: &Lane| self.lanes[*lane as usize].cost() / lane.weight();
        lanes.sort_by(|a, b| cost(a).total_cmp(&cost(b)));
        lanes.retain(|lane| *lane != Lane::Recoveries || self.has_room());

        while let Some((waiting, examination)) = self.follow_ups.pop() {
            if let Some(built) = self.build(waiting, examination, false) {
                return Some(self.propose(waiting, None, built, space, log));
            }
        }
        for lane in lanes {
            while let Some(waiting) = self.work(lane).queue.pop() {
                if let Some(built) =
                    self.build(waiting, lane.examination(), lane != Lane::Recoveries)
                {
                    self.work(lane).started += 1;
                    return Some(self.propose(waiting, Some(lane), built, space, log));
                }
            }
        }
        None
    }

    /// Builds a cut's image, unless it `must_be_new` and is not. An image that we cannot build stays
    /// untested.
    fn build(
        &mut self,
        waiting: Waiting,
        examination: Examination,
        must_be_new: bool,
    ) -> Option<(CrashImage, ImageData)> {
        let origin = &self.origins[waiting.origin];
        let is_wanted = |digest| !must_be_new || self.digests.insert(origin.salted(digest));
        let built = origin.run.image(waiting.cut, examination, is_wanted);
        let built = built
            .inspect_err(|error| tracing::error!("cannot read {}: {error}", origin.plan.id))
            .ok()?;

        self.duplicates += u64::from(built.is_none() && examination == Examination::Audit);
        built
    }

    fn propose(
        &mut self,
        waiting: Waiting,
        lane: Option<Lane>,
        (image, data): (CrashImage, ImageData),
        space: &Space,
        log: &Log,
    ) -> Proposal {
        let origin = &self.origins[waiting.origin];
        let variant = &space.subject.variants[origin.variant];
        let id = origin.plan.id.with_role(RunRole::Image(self.next));
        self.next += log.header.part.1;
        self.proposed
            .insert(id.to_string(), Proposed { waiting, digest: origin.salted(data.digest), lane });

        let plan = if image.is_in_task {
            space
                .with_tasks(&origin.plan, variant, image.node)
                .expect("the recorded run had the same tasks")
        } else {
            PlannedRun { faults: Vec::new(), ..origin.plan.clone() }
        };
        let imaging = Some(Imaging::Recover(Box::new(image), Source::Recorded(Arc::new(data))));
        Proposal { plan: PlannedRun { id, imaging, ..plan }, parts: vec![variant.name.clone()] }
    }

    /// Fills in the trial for a run on a crash image, and queues what follows from its result.
    pub(super) fn assess_image(&mut self, trial: &mut Trial, image: &CrashImage) {
        let Proposed { waiting, digest, lane } = self.proposed[&trial.plan];
        let origin = &self.origins[waiting.origin];
        let is_counted = lane.is_some() && image.examination == Examination::Audit;

        trial.sentence = format!("a {image}");
        trial.cut = Some(TestedImage {
            image: image.clone(),
            digest,
            class: origin.salted(waiting.cut.class),
            is_counted,
        });
        trial.is_complete = true;
        trial.latency = None;
        // They only describe the image.
        trial.remarks.clear();

        let Some(lane) = lane.filter(|_| !trial.is_repetition()) else { return };
        let has_passed = trial.result == RunResult::Pass && trial.known.is_empty();
        match lane {
            Lane::Transitions | Lane::Images if has_passed && !origin.run.has_finished_writing => {
                self.queue_once(Lane::Recoveries, waiting)
            }
            // Only the whole cluster can tell whether the node is stuck, or waits for its peers.
            Lane::LoneStarts if !trial.is_conclusive() => {
                self.follow_ups.push((waiting, Examination::Audit))
            }
            _ => {}
        }
        self.work(lane).finished += 1;
        self.work(lane).seconds += trial.took.as_secs_f64();
    }

    /// Queues a plain kill at the same moment as a new finding, so that its report can say what it
    /// takes to trigger the bug.
    pub(super) fn try_kill(&mut self, trial: &Trial, image: &CrashImage) {
        let Waiting { cut, origin } = self.proposed[&trial.plan].waiting;
        let kill = self.origins[origin].run.kill_at(cut).filter(|_| cut.crash != Crash::Kill);
        self.follow_ups.extend(kill.map(|cut| (Waiting { cut, origin }, image.examination)));
    }

    /// Fills in a recorded run's trial, and queues its images. `files` says whether we must keep
    /// its directory.
    pub(super) fn assess_recording(&mut self, run: &mut FinishedRun, space: &Space, files: Files) {
        // Most images of a failed recovery would just show that failure again.
        if run.plan.image().is_some() && run.trial.result != RunResult::Pass {
            return;
        }

        // The faults only serve to produce file operations, so the run is complete even if one of
        // them didn't start.
        let opened = Origin::open(run, space, self.is_posix, files);
        run.trial.is_complete = opened.is_ok();
        let (origin, cuts, recording) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                run.trial.why_incomplete = Some(format!("the recording is unusable: {error:#}"));
                return;
            }
        };

        if run.plan.image().is_none() {
            let has_news = recording.classes.iter().any(|class| !self.classes.contains(class));
            let progress = &mut self.progress[origin.variant];
            let is_varied = !space.subject.given.is_suite && progress.started < RECORDINGS_MIN;
            progress.is_exhausted |= cuts.count == 0 || !(has_news || is_varied);
            self.classes.extend(&recording.classes);
        }

        run.trial.recording = Some(recording);
        self.origins.push(origin);
        self.queue_cuts(cuts, space);
    }

    /// Queues the latest recording's cuts.
    fn queue_cuts(&mut self, cuts: Cuts, space: &Space) {
        let origin = self.origins.len() - 1;
        let Origin { plan, variant, .. } = &self.origins[origin];
        let lane = if plan.image().is_some() { Lane::ImagesOfRecoveries } else { Lane::Images };
        let exploration = &space.subject.variants[*variant].description.general.explore;
        let starts_alone =
            lane == Lane::Images && plan.target.nodes > 1 && exploration.up_alone.is_some();

        let firsts = cuts.groups.values().map(|group| group[0]);
        let everyday: HashSet<u64> =
            firsts.filter(|cut| cut.transition.is_none()).map(|cut| cut.class).collect();

        for (context, group) in cuts.groups {
            if starts_alone {
                self.queue_once(Lane::LoneStarts, Waiting { cut: group[0], origin });
            }
            let (lane, class) = match transition_class(group[0], &everyday) {
                Some(class) => (Lane::Transitions, class),
                None => (lane, group[0].class),
            };
            let class = self.origins[origin].salted(class);
            self.work(lane).queue.push(
                class,
                context,
                group.into_iter().map(|cut| Waiting { cut, origin }),
            );
        }
    }

    /// Queues a cut, unless this lane has already had one with the same context.
    fn queue_once(&mut self, lane: Lane, waiting: Waiting) {
        let origin = &self.origins[waiting.origin];
        let (class, context) =
            (origin.salted(waiting.cut.class), origin.salted(waiting.cut.context));
        if self.work(lane).contexts.insert(context) {
            self.work(lane).queue.push(class, context, [waiting]);
        }
    }
}

/// Returns the class in which a cut takes its turns, if it is in a transition. Each kind of transition
/// has two: one for the `everyday` file operations, and one for those that only occur in transitions.
fn transition_class(cut: Cut, everyday: &HashSet<u64>) -> Option<u64> {
    cut.transition.map(|kind| kind ^ u64::from(everyday.contains(&cut.class)))
}

/// Returns the number of a run on a crash image.
pub(super) fn image_number(role: RunRole) -> Option<u64> {
    if let RunRole::Image(number) = role { Some(number) } else { None }
}
