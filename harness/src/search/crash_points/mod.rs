//! Sweeps over crash points: records the file operations of a store, and crashes a node at each.
//!
//! The method is that of ALICE (Pillai et al., OSDI 2014), on a live cluster. Every trial is an ordinary
//! run with a trigger, so it is judged, replayed and shrunk like any other.

mod phases;
mod plans;
mod runs;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::ValueEnum as _;
use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::{Diagnostic, EventRecord, RunResult};
use splitbrain_reports::text::{PointRow, SweepReport, Trial, TrialOutcome, Waiver};

pub use self::phases::Phase;
use splitbrain_runner::run::batch::selection::Part;
use splitbrain_runner::run::evaluate::read_events;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::config::usage::usage;
use splitbrain_testbed::local::intercept;
use splitbrain_testbed::target::disk;

use self::phases::Traits;
use self::plans::{Crash, Planner};
use self::runs::{Planned, Runs};
use self::sites::Point;
use super::campaign::log::{Header, Kind, Log};
use super::campaign::{Campaign, Proposal};
use super::findings;
use super::subject::Subject;

/// The extent of a sweep.
pub struct Scope {
    /// The phases; all if empty.
    pub phases: Vec<Phase>,
    /// The number of calls of each site that are points.
    pub depth: u32,
    /// The share of the points that this machine tries.
    pub part: Option<Part>,
    /// The time after which the sweep ends.
    pub budget: Duration,
    /// Whether the first failure ends the sweep.
    pub until_failure: bool,
    /// The obstacles that do not prevent a pass.
    pub waived: Vec<Waiver>,
}

/// A sweep that is ready to run.
pub struct Sweep<'a> {
    subject: &'a Subject,
    planner: Planner<'a>,
    scope: Scope,
    phases: Vec<Phase>,
    /// The runs that record those phases.
    recordings: Vec<(Phase, PlannedRun)>,
}

/// A point of the sweep.
struct Row {
    number: u32,
    phase: Phase,
    point: Point,
}

impl Row {
    /// Returns the name of its trial with this crash, if there is one.
    fn trial_name(&self, crash: Crash) -> Option<String> {
        let name = format!("{}-{}-{}", self.number, self.phase.name(), crash.name());
        crash.fits(self.phase, &self.point).then_some(name)
    }

    /// Returns its row in the report, with a column for each of the `crashes`.
    fn to_report(&self, crashes: &[Crash], log: &Log) -> PointRow {
        let outcome = |crash: &Crash| Some(runs::outcome(log, &self.trial_name(*crash)?));
        PointRow {
            number: self.number,
            phase: self.phase.name(),
            call: self.point.title.clone(),
            trials: crashes.iter().map(outcome).collect(),
        }
    }

    /// The call after a site differs between recordings, so it belongs to the part of that site.
    fn is_in(&self, part: Part) -> bool {
        part.has_name(&format!("{} {}", self.phase.name(), self.point.first_title))
    }
}

/// What a sweep did not cover.
#[derive(Default)]
struct Gaps {
    notes: Vec<String>,
    /// Whether one of them prevents a pass.
    is_serious: bool,
}

impl<'a> Sweep<'a> {
    /// Prepares a sweep of the first promise of a store.
    pub fn new(subject: &'a Subject, scope: Scope) -> anyhow::Result<Self> {
        let planner = Planner::new(subject);
        if let Some(why) = intercept::unavailable() {
            anyhow::bail!("cannot intercept system calls: {why}");
        }

        let phases = select_phases(&scope.phases, &planner.traits)?;
        let needed = phases.iter().flat_map(|phase| phase.includes().iter().chain([phase]));
        let recorded: BTreeSet<Phase> = needed.map(|phase| phase.recorded_with()).collect();

        let mut recordings = Vec::new();
        for phase in recorded {
            recordings.push((phase, planner.recording(phase)?));
        }
        Ok(Sweep { subject, planner, scope, phases, recordings })
    }

    /// Returns a plan with the target of all runs.
    pub fn base(&self) -> &PlannedRun {
        &self.recordings[0].1
    }

    /// Returns the header of its log.
    pub fn header(&self, seed: Seed) -> Header {
        let fingerprint =
            self.subject.fingerprint(&format!("{:?} {}", self.phases, self.scope.depth));
        Header::new(Kind::Sweep, self.base().target.to_string(), fingerprint, seed)
            .with_part(self.scope.part)
    }

    /// Records the phases, and tries their points. `progress` gets each finished run, with the number of
    /// runs that are left.
    pub fn run(
        &self,
        mut campaign: Campaign<'_>,
        progress: &dyn Fn(&Trial, usize),
    ) -> anyhow::Result<SweepReport> {
        let Scope { budget, until_failure, .. } = self.scope;
        let known = &self.subject.known;

        // `report` needs a summary even if this process is killed.
        campaign.save_unfinished_summary()?;

        let recordings = self.planned_recordings();
        let mut recording_runs = Runs { all: &recordings, known, until_failure: false, progress };
        campaign.run(&mut recording_runs, budget)?;

        let mut gaps = Gaps::default();
        let crashes = self.crashes(&mut gaps);
        let rows = self.rows(&campaign, &mut gaps)?;
        let trials = self.planned_trials(&rows, &crashes)?;
        campaign.run(&mut Runs { all: &trials, known, until_failure, progress }, budget)?;

        gaps.note_known(&trials, &campaign.log);
        self.conclude(&campaign, &rows, &crashes, trials.len(), gaps)
    }

    /// Ends a sweep over crash points: writes the summary and the pages of the findings, and returns the
    /// report. Its runs were the recordings, which found the points in `rows`, and the trials, which each
    /// tried one of the `crashes` at one point. `gaps` is what the sweep did not cover.
    fn conclude(
        &self,
        campaign: &Campaign<'_>,
        rows: &[Row],
        crashes: &[Crash],
        planned_trials: usize,
        gaps: Gaps,
    ) -> anyhow::Result<SweepReport> {
        let Campaign { batch, log, .. } = campaign;

        // A summary with fewer runs than planned cannot pass, so a serious gap counts as one more planned
        // run.
        let planned = self.recordings.len() + planned_trials + usize::from(gaps.is_serious);
        let summary = batch.conclude(campaign.records.clone(), planned)?;
        let findings = findings::from_log(log, &batch.directory);
        findings::write_pages(&findings, &summary.runs, &batch.directory);

        let recordings = self.recordings.iter().map(|(_, plan)| runs::outcome(log, &plan.name));
        Ok(SweepReport {
            target: self.base().target.to_string(),
            crashes: crashes.iter().map(|crash| crash.legend()).collect(),
            recordings: recordings.collect(),
            points: rows.iter().map(|row| row.to_report(crashes, log)).collect(),
            notes: gaps.notes,
            findings,
            took: summary.took,
            directory: summary.directory,
            exit: batch.pool.signals.exit_code(ExitCode::from_result(summary.result)),
        })
    }

    fn planned_recordings(&self) -> Vec<Planned> {
        let planned = |(phase, plan): &(Phase, PlannedRun)| Planned {
            proposal: Proposal { plan: plan.clone(), parts: vec![phase.name().to_string()] },
            site: None,
        };
        self.recordings.iter().map(planned).collect()
    }

    /// Returns the trials, first those that find the most: a loss of power around renames and deletions.
    fn planned_trials(&self, rows: &[Row], crashes: &[Crash]) -> anyhow::Result<Vec<Planned>> {
        let mut pairs: Vec<(&Row, Crash)> =
            rows.iter().flat_map(|row| crashes.iter().map(move |crash| (row, *crash))).collect();
        pairs.sort_by_key(|(row, crash)| {
            (!row.point.changes_names(), row.point.events.len(), *crash != Crash::Power)
        });

        let mut trials = Vec::new();
        for (row, crash) in pairs {
            let Some(name) = row.trial_name(crash) else { continue };
            let plan = self.planner.trial(name, row.phase, &row.point, crash)?;
            let parts = vec![format!("{} before the {}", crash.name(), row.point.title)];
            trials.push(Planned {
                proposal: Proposal { plan, parts },
                site: Some(row.point.site.clone()),
            });
        }
        Ok(trials)
    }

    /// Returns the kinds of crash that this target allows on this machine, and notes in `gaps` why the others
    /// are left out. A serious gap keeps the sweep from passing.
    ///
    /// The crashes that lose power need a file layer under the store's data, which drops what was not
    /// synced.
    fn crashes(&self, gaps: &mut Gaps) -> Vec<Crash> {
        let variant = &self.subject.variants[0];
        let description = &variant.description;

        // A description rules out a loss of power by refusing one of the faults that simulate it.
        let why_no_power_loss = ["disk-loss", "disk-torn"]
            .into_iter()
            .find_map(|kind| description.general.refuses.get(kind));
        if let Some(why) = why_no_power_loss {
            gaps.notes.push(format!("Power failures were not tried: {why}."));
        }

        let mut crashes = Vec::new();
        for crash in Crash::ALL {
            if why_no_power_loss.is_some() && crash.needs_file_layer() {
                continue;
            }
            let name = crash.name();
            match crash.check_promised(variant) {
                Ok(()) => crashes.push(crash),
                Err(why) => {
                    gaps.notes.push(format!("The crash `{name}` was not tried, as it is {why}."))
                }
            }
        }

        // Unless the store has a file layer of its own (`disk`), ours must be mounted.
        let needs_mount = description.launch.disk.is_none()
            && crashes.iter().any(|crash| crash.needs_file_layer());
        if needs_mount && let Some(why) = disk::cannot_mount() {
            gaps.notes.push(format!(
                "Power failures cannot be simulated on this machine: {why}. `--waive machine` \
                 accepts that."
            ));
            gaps.is_serious |= !self.scope.waived.contains(&Waiver::Machine);
            crashes.retain(|crash| !crash.needs_file_layer());
        }

        gaps.is_serious |= crashes.is_empty();
        crashes
    }

    /// Returns the numbered crash points of each phase of a node's life, such as its first start or an
    /// election. They come from the phase's recording, a run that traced the system calls.
    ///
    /// A phase whose recording did not pass is only noted in `gaps`: a failure there could not be
    /// attributed to a crash point.
    fn rows(&self, campaign: &Campaign<'_>, gaps: &mut Gaps) -> anyhow::Result<Vec<Row>> {
        let recorded = self.read_passed_recordings(campaign)?;
        let calls_of = |phase: &Phase| {
            let events = recorded.get(&phase.recorded_with())?;
            Some(phase.calls(&self.planner.traits, events))
        };

        let mut rows = Vec::new();
        for &phase in &self.phases {
            let Some(own_calls) = calls_of(&phase) else {
                gaps.notes
                    .push(format!("{} was not swept: its recording did not pass.", phase.name()));
                continue;
            };

            // A site is a kind of call on a kind of file, such as "sync of wal/*". A phase can include the
            // sites of others, as catching up includes those of a restart. They are not tried again.
            let included = phase.includes().iter().filter_map(calls_of).flatten();
            let known_sites = included.map(|call| call.site()).collect();
            // The first `depth` calls of each site become points. In an election the candidate makes a call
            // first, and then a voter, so it takes twice as many to reach both.
            let depth = self.scope.depth * if phase == Phase::Election { 2 } else { 1 };

            let points = sites::points(&own_calls, depth, &known_sites);
            gaps.note_points(phase, &points);
            for point in points {
                rows.push(Row { number: rows.len() as u32 + 1, phase, point });
            }
        }

        gaps.is_serious |= rows.is_empty();
        // With `--part`, several machines share the points.
        if let Some(part) = self.scope.part {
            gaps.notes.push(format!("This is only part {part} of the points."));
            rows.retain(|row| row.is_in(part));
        }
        Ok(rows)
    }

    /// Returns the events of each recording that has passed, by its phase.
    fn read_passed_recordings(
        &self,
        campaign: &Campaign<'_>,
    ) -> anyhow::Result<BTreeMap<Phase, Vec<EventRecord>>> {
        let mut recorded = BTreeMap::new();
        for (phase, plan) in &self.recordings {
            let passed = campaign.log.runs_of(&plan.name).find(|run| run.result == RunResult::Pass);
            if let Some(run) = passed {
                recorded.insert(*phase, read_events(&campaign.runs.run(&run.name).events())?);
            }
        }
        Ok(recorded)
    }
}

/// Returns the `wanted` phases in their natural order, or all that the target has if none is named.
fn select_phases(wanted: &[Phase], traits: &Traits) -> anyhow::Result<Vec<Phase>> {
    let mut phases = Phase::value_variants().to_vec();
    phases.retain(|phase| phase.exists_in(traits));

    if let Some(missing) = wanted.iter().find(|phase| !phases.contains(phase)) {
        let names: Vec<&str> = phases.iter().map(|phase| phase.name()).collect();
        return Err(usage(Diagnostic::new(
            format!("--phase: this target has no phase `{}`", missing.name()),
            format!("expected one of {}", names.join(", ")),
        )));
    }

    phases.retain(|phase| wanted.is_empty() || wanted.contains(phase));
    Ok(phases)
}

impl Gaps {
    /// Notes how many of the planned trials have shown known bugs.
    fn note_known(&mut self, planned: &[Planned], log: &Log) {
        let outcomes = planned.iter().map(|trial| runs::outcome(log, &trial.proposal.plan.name));
        let known = outcomes.filter(|trial| trial.outcome == TrialOutcome::Known).count();
        let trials = planned.len();

        if known > 0 {
            self.notes.push(format!(
                "Known bugs appeared in {known} of {trials} crashes, and may hide other damage \
                 there."
            ));
            self.is_serious |= known == trials;
        }
    }

    fn note_points(&mut self, phase: Phase, points: &[Point]) {
        if points.is_empty() {
            self.notes.push(format!("{} has no file operation of its own.", phase.name()));
            // The data of the clients is then somewhere else, and no crash has met it.
            self.is_serious |= phase == Phase::Load;
        } else if phase == Phase::Load && !points.iter().any(Point::changes_names) {
            let note = "load did not rename or delete any file, so the store may not have taken a \
                        snapshot. `snapshots` in the target can make snapshots more frequent.";
            self.notes.push(note.to_string());
        }
    }
}
