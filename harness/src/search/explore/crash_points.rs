//! The crash points that recordings have found, and the order in which they are tried.

use std::collections::{BTreeMap, BTreeSet};

use rand::RngExt as _;
use splitbrain_history::seed::Stream;
use splitbrain_record::RunResult;
use splitbrain_reports::text::{PartCoverage, PointCoverage};
use splitbrain_runner::faults::trigger::EventKind;
use splitbrain_runner::run::batch::selection::Part as Share;
use splitbrain_runner::suite::Run;
use splitbrain_testbed::FileCall;
use splitbrain_testbed::config::units::Time;

use super::catalog::{HARM, IO_ERROR};
use crate::search::campaign::trial::{FileOperation, Recording, Trial};

/// Threads race, so a point is given up only after this many plans have missed it.
const MISSES_MAX: usize = 3;

/// Stores handle most I/O errors by exiting, so these find less than crashes do.
const CRASHES_PER_ERROR: usize = 3;

/// What happens at a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Injection {
    Crash,
    Error,
}

impl Injection {
    /// A rename or a deletion completes a change to several files, so a crash there leaves the most to recover.
    /// Real disk errors mostly hit writes and syncs. Most truncations only reserve space.
    fn calls_by_risk(self) -> [FileCall; 5] {
        use FileCall::{Rename, Sync, Truncate, Unlink, Write};
        match self {
            Injection::Crash => [Rename, Unlink, Write, Sync, Truncate],
            Injection::Error => [Write, Sync, Truncate, Rename, Unlink],
        }
    }

    pub(super) fn of_harm(name: &str) -> Injection {
        if name == IO_ERROR { Injection::Error } else { Injection::Crash }
    }
}

/// A file operation in one state.
pub(super) struct Point {
    /// The last of the parts of each plan that aims at it.
    pub name: String,
    pub state: String,
    /// The guarantees with whose settings it was recorded.
    promises: Vec<String>,
    pub operation: FileOperation,
    /// Whether the state writes and deletes the file without syncing or renaming it, as in a permission check.
    is_scratch: bool,
    /// Indexed by [`Injection`].
    attempts: [Attempts; 2],
}

#[derive(Clone, Copy, Default)]
struct Attempts {
    coverage: PartCoverage,
    /// The plans that ended without testing the point.
    missed: usize,
}

impl Point {
    /// Returns the guarantee for its next plan. They take turns.
    pub(super) fn promise(&self, injection: Injection) -> &str {
        &self.promises[self.attempts[injection as usize].coverage.plans % self.promises.len()]
    }

    /// Makes the run's harm wait for this point: for its first call, and once that is covered, for a random one.
    pub(super) fn aim(&self, run: &mut Run, injection: Injection, rng: &mut Stream) {
        let FileOperation { call, files, nth, at, count } = &self.operation;
        let is_covered = self.attempts[injection as usize].coverage.is_covered();
        let nth = nth + if is_covered { rng.random_range(0..=count / 2) } else { 0 };

        let schedules = run.faults.iter_mut().map(|fault| &mut fault.schedule);
        for schedule in schedules.filter(|schedule| schedule.label.as_deref() == Some(HARM)) {
            let Some(trigger) = &mut schedule.trigger else { continue };
            trigger.event = EventKind::for_call(*call);
            trigger.pattern = Some(files[0].clone());
            trigger.nth = (nth > 1).then_some(nth);

            let expected = Time::from_millis((at.0 / 1000) as u32);
            schedule.at_most =
                schedule.at_most.map(|margin| expected.plus(margin)).min(run.duration);
        }
    }
}

/// How soon a point is tried. The lowest comes first, and earlier fields count more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// How often it was tested. Two misses count as one test.
    round: usize,
    /// Whether another machine of a split search starts with it.
    is_foreign: bool,
    /// Whether it is on a scratch file, or in so many states that random crashes hit it too.
    is_routine: bool,
    missed: usize,
    /// The position in [`Injection::calls_by_risk`].
    call: Option<usize>,
    /// States take turns. A failure uses up several, because the next point often shows the same bug.
    turns_of_state: usize,

    states_with_operation: usize,
}

/// The known crash points.
#[derive(Default)]
pub(super) struct CrashPoints(Vec<Point>);

impl CrashPoints {
    /// Returns the point that a plan with these parts aims at.
    pub(super) fn of_plan(&self, parts: &[String]) -> Option<&Point> {
        self.0.iter().find(|point| parts.last() == Some(&point.name))
    }

    /// Counts a plan that begins.
    pub(super) fn start(&mut self, parts: &[String]) {
        if let Some(attempts) = self.attempts_of(parts) {
            attempts.coverage.plans += 1;
        }
    }

    /// Adds the points that a run has recorded, or its result at the point that it aimed at.
    pub(super) fn finish(&mut self, trial: &Trial) {
        if let Some(recording) = &trial.recording {
            self.add(recording);
        }

        let Some(attempts) = self.attempts_of(&trial.parts) else { return };
        match trial.result {
            _ if trial.missed_state => attempts.missed += 1,
            _ if trial.shows_bug() => attempts.coverage.failed += 1,
            RunResult::Pass if trial.is_complete => attempts.coverage.passed += 1,
            _ => attempts.missed += 1,
        }
    }

    fn add(&mut self, Recording { state, promise, operations }: &Recording) {
        for operation in operations {
            let on_file =
                operations.iter().filter(|other| other.files.contains(&operation.files[0]));
            let is_scratch = BTreeSet::from_iter(on_file.map(|other| other.call))
                == [FileCall::Write, FileCall::Unlink].into();

            let name = format!("{state}: {operation}");
            if let Some(known) = self.0.iter_mut().find(|point| point.name == name) {
                known.promises.push(promise.clone());
            } else {
                self.0.push(Point {
                    name,
                    state: state.clone(),
                    promises: vec![promise.clone()],
                    operation: operation.clone(),
                    is_scratch,
                    attempts: Default::default(),
                });
            }
        }
    }

    fn attempts_of(&mut self, parts: &[String]) -> Option<&mut Attempts> {
        let point = self.0.iter_mut().find(|point| parts.last() == Some(&point.name))?;
        let is_error = parts.iter().any(|part| part == IO_ERROR);
        let injection = if is_error { Injection::Error } else { Injection::Crash };
        Some(&mut point.attempts[injection as usize])
    }

    /// Returns whether some point has had no plan yet.
    pub(super) fn has_untried(&self) -> bool {
        self.0
            .iter()
            .any(|point| point.attempts.iter().all(|attempts| attempts.coverage.plans == 0))
    }

    /// Returns the next point of each state for both injections, the most urgent first.
    pub(super) fn next(&self, share: Share) -> Vec<(&Point, Injection)> {
        let plans = |injection: Injection| -> usize {
            self.0.iter().map(|point| point.attempts[injection as usize].coverage.plans).sum()
        };
        let is_errors_turn =
            (plans(Injection::Error) + 1) * CRASHES_PER_ERROR <= plans(Injection::Crash);

        let mut next = Vec::new();
        for injection in [Injection::Crash, Injection::Error] {
            let must_wait = (injection == Injection::Error) != is_errors_turn;
            let mut states = BTreeSet::new();
            for (rank, point) in self.ranked(injection, share) {
                if states.insert(&point.state) {
                    next.push(((rank.round, must_wait), point, injection));
                }
            }
        }

        next.sort_by_key(|(urgency, ..)| *urgency);
        next.into_iter().map(|(_, point, injection)| (point, injection)).collect()
    }

    /// Sorts the points that are not given up.
    fn ranked(&self, injection: Injection, share: Share) -> Vec<(Rank, &Point)> {
        let mut turns = BTreeMap::<&str, usize>::new();
        let mut states = BTreeMap::<String, usize>::new();
        for point in &self.0 {
            let PartCoverage { plans, failed, .. } = point.attempts[injection as usize].coverage;
            *turns.entry(&point.state).or_default() += plans + 2 * failed;
            *states.entry(point.operation.to_string()).or_default() += 1;
        }

        let mut ranked = Vec::new();
        for point in &self.0 {
            let Attempts { coverage, missed } = point.attempts[injection as usize];
            if missed >= MISSES_MAX && !coverage.is_covered() {
                continue;
            }

            let states_with_operation = states[&point.operation.to_string()];
            let rank = Rank {
                round: coverage.plans - missed.div_ceil(2),
                is_foreign: !share.has_name(&point.name),
                is_routine: 2 * states_with_operation > turns.len() || point.is_scratch,
                missed,
                turns_of_state: turns[point.state.as_str()],
                call: injection
                    .calls_by_risk()
                    .iter()
                    .position(|call| *call == point.operation.call),
                states_with_operation,
            };
            ranked.push((rank, point));
        }
        ranked.sort_by(|a, b| a.0.cmp(&b.0));
        ranked
    }

    /// Returns the rows of the report.
    pub(super) fn coverage(&self) -> Vec<PointCoverage> {
        let row = |point: &Point| {
            let [crashes, errors] = point.attempts.map(|attempts| attempts.coverage);
            PointCoverage {
                state: point.state.clone(),
                operation: point.operation.to_string(),
                crashes,
                errors,
            }
        };
        let mut rows = Vec::from_iter(self.0.iter().map(row));
        rows.sort_by(|a, b| a.state.cmp(&b.state));
        rows
    }
}
