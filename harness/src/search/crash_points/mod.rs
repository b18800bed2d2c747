//! Sweeps over crash points: records the file operations of a store, and crashes a node at each.
//!
//! The method is that of ALICE (Pillai et al., OSDI 2014), on a live cluster. Every trial is an ordinary
//! run with a trigger, so it is judged, replayed and shrunk like any other.

mod phases;
mod plans;
mod sites;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use clap::ValueEnum as _;
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::{EventRecord, FaultRecord, GateRecord, RunRecord, RunResult};
use splitbrain_reports::text::{PointRow, SweepReport, Trial, TrialOutcome};

use crate::config::usage::usage;
use crate::run::batch::Batch;
use crate::run::batch::selection::Part;
use crate::run::evaluate::read_events;
use crate::store::description::Description;
use crate::store::disk;
use crate::suite::plan::PlannedRun;
use crate::testbed::clock::micros;
use crate::testbed::host::local::intercept;
pub use phases::Phase;
use plans::{Crash, Planner};
use sites::{Call, Point, Site};

/// How often a run is tried that decides nothing. Threads race, so a point can be missed once.
const ATTEMPTS: u32 = 2;

/// The extent of a sweep.
pub struct Scope {
    /// The phases; all if empty.
    pub phases: Vec<Phase>,
    /// The number of calls of each site that are points.
    pub depth: u32,
    /// The share of the points that this machine tries.
    pub part: Option<Part>,
    /// The time after which no further run starts.
    pub budget: Duration,
    /// Whether the first failure ends the sweep.
    pub until_failure: bool,
}

/// A sweep that is ready to run.
pub struct Sweep<'a> {
    planner: Planner<'a>,
    scope: Scope,
    phases: Vec<Phase>,
    /// The runs that record those phases.
    recordings: Vec<(Phase, PlannedRun)>,
}

/// A run of the sweep. A trial has the site at which it must crash.
struct Task {
    plan: PlannedRun,
    site: Option<Site>,
}

/// The last attempt of each task that has ended, by name.
type Results = BTreeMap<String, (Trial, RunRecord)>;

impl<'a> Sweep<'a> {
    /// Prepares a sweep of the target of `plan`.
    pub fn new(plan: PlannedRun, scope: Scope, kinds: &'a [Description]) -> anyhow::Result<Self> {
        let planner = Planner::new(plan, kinds)?;
        if let Some(why) = intercept::unavailable() {
            anyhow::bail!("cannot intercept system calls: {why}");
        }
        let mut phases = Phase::value_variants().to_vec();
        phases.retain(|phase| phase.exists_in(&planner.subject));
        if let Some(missing) = scope.phases.iter().find(|phase| !phases.contains(phase)) {
            let names: Vec<&str> = phases.iter().map(|phase| phase.name()).collect();
            let (missing, names) = (missing.name(), names.join(", "));
            return Err(usage(format!(
                "--phase: this target has no phase `{missing}`\n  = help: expected one of {names}"
            )));
        }
        phases.retain(|phase| scope.phases.is_empty() || scope.phases.contains(phase));
        let needed = phases.iter().flat_map(|phase| phase.includes().iter().chain([phase]));
        let recorded: BTreeSet<Phase> = needed.map(|phase| phase.recorded_with()).collect();
        let recording = |phase| Ok((phase, planner.recording(phase)?));
        let recordings = recorded.into_iter().map(recording).collect::<anyhow::Result<_>>()?;
        Ok(Sweep { planner, scope, phases, recordings })
    }

    /// Returns a plan with the target of all runs.
    pub fn base(&self) -> &PlannedRun {
        &self.recordings[0].1
    }

    /// Records the phases, and tries their points. `progress` gets each finished run, with the number of
    /// runs that are left.
    pub fn run(
        &self,
        batch: &Batch<'_>,
        progress: &dyn Fn(&Trial, usize),
    ) -> anyhow::Result<(SweepReport, ExitCode)> {
        // `report` needs a summary even if this process is killed.
        batch.save(Vec::new(), 1)?;
        let mut results = Results::new();
        let recordings = self.recordings.iter().map(|(_, plan)| plan.clone());
        let recordings = recordings.map(|plan| Task { plan, site: None }).collect();
        self.execute(batch, recordings, &mut results, progress)?;

        let mut notes = Vec::new();
        let crashes = self.crashes(&mut notes);
        let (mut tasks, mut rows) = (Vec::new(), Vec::new());
        let points = self.points(batch, &results, &mut notes)?;
        // Without a point nothing was tested, so one trial counts as missing.
        let missing = usize::from(points.is_empty());
        for (number, (phase, point)) in (1..).zip(points) {
            // The call after a site differs between recordings, so it goes where that site goes.
            let id =
                format!("{} {}", phase.name(), point.title.rsplit(" after ").next().unwrap_or(""));
            if self.scope.part.is_some_and(|part| !part.has_name(&id)) {
                continue;
            }
            let name = |crash: &Crash| format!("{number}-{}-{}", phase.name(), crash.legend().0);
            let names: Vec<Option<String>> = crashes
                .iter()
                .map(|crash| crash.fits(phase, &point).then(|| name(crash)))
                .collect();
            for crash in crashes.iter().filter(|crash| crash.fits(phase, &point)) {
                let plan = self.planner.trial(name(crash), (phase, &point), *crash)?;
                tasks.push(Task { plan, site: Some(point.site.clone()) });
            }
            rows.push((number, phase, point.title, names));
        }
        let planned = self.recordings.len() + tasks.len() + missing;
        self.execute(batch, tasks, &mut results, progress)?;

        let summary =
            batch.save(results.values().map(|(_, run)| run.clone()).collect(), planned)?;
        let code = batch.pool.signals.exit_code(ExitCode::of(summary.result));
        let trial = |name: &String| match results.get(name) {
            Some((trial, _)) => trial.clone(),
            None => Trial::not_run(name.clone()),
        };
        let row = |(number, phase, call, names): (u32, Phase, String, Vec<Option<String>>)| {
            let trials = names.iter().map(|name| name.as_ref().map(trial)).collect();
            PointRow { number, phase: phase.name(), call, trials }
        };
        notes
            .extend(self.scope.part.map(|part| format!("This is only part {part} of the points.")));
        let report = SweepReport {
            target: self.base().target.to_string(),
            crashes: crashes.iter().map(|crash| crash.legend()).collect(),
            recordings: self.recordings.iter().map(|(_, plan)| trial(&plan.name)).collect(),
            points: rows.into_iter().map(row).collect(),
            notes,
            took: summary.took,
            directory: summary.directory,
            exit: code,
        };
        Ok((report, code))
    }

    /// Returns the kinds of crash that this target allows on this machine.
    fn crashes(&self, notes: &mut Vec<String>) -> Vec<Crash> {
        let description = &self.planner.description;
        let refused = ["disk-loss", "disk-torn"].map(|kind| description.refuses.get(kind));
        let refused = refused.into_iter().flatten().next().map(String::as_str);
        let why_not = refused.or_else(|| description.disk.is_none().then(disk::cannot_mount)?);
        notes.extend(why_not.map(|why| format!("Loss of power was not tried: {why}.")));
        if description.snapshots.is_none() {
            notes.push(
                "The description has no `snapshots`, so the store may not have made or sent one."
                    .to_string(),
            );
        }
        let is_possible = |crash: &Crash| why_not.is_none() || !crash.needs_file_layer();
        Crash::ALL.into_iter().filter(is_possible).collect()
    }

    /// Returns the points of all phases whose recording passed. After any other recording, a trial could
    /// not tell what its crash has caused.
    fn points(
        &self,
        batch: &Batch<'_>,
        results: &Results,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Vec<(Phase, Point)>> {
        let mut recorded: BTreeMap<Phase, Vec<EventRecord>> = BTreeMap::new();
        for (phase, plan) in &self.recordings {
            if results.get(&plan.name).is_some_and(|(_, run)| run.result == RunResult::Pass) {
                recorded.insert(*phase, read_events(&batch.directory.run(&plan.name).events())?);
            }
        }
        let calls = |phase: &Phase| {
            Some(phase.calls(&self.planner.subject, recorded.get(&phase.recorded_with())?))
        };
        let mut points = Vec::new();
        for phase in &self.phases {
            let Some(own) = calls(phase) else {
                notes.push(format!("{} was not swept: its recording did not pass.", phase.name()));
                continue;
            };
            let included: Vec<Call> = phase.includes().iter().filter_map(calls).flatten().collect();
            // In an election the candidate writes first, and then a voter.
            let depth = self.scope.depth * if *phase == Phase::Election { 2 } else { 1 };
            let found = sites::points(&own, depth, &included.iter().map(Call::site).collect());
            if found.is_empty() {
                notes.push(format!("{} has no file operation of its own.", phase.name()));
            }
            points.extend(found.into_iter().map(|point| (*phase, point)));
        }
        Ok(points)
    }

    /// Runs the tasks while the scope allows it, and repeats those that decide nothing.
    fn execute(
        &self,
        batch: &Batch<'_>,
        tasks: Vec<Task>,
        results: &mut Results,
        progress: &dyn Fn(&Trial, usize),
    ) -> anyhow::Result<()> {
        let waiting = RefCell::new(VecDeque::from_iter(&tasks));
        let mut attempts: BTreeMap<&str, u32> = BTreeMap::new();
        let mut source = || {
            let is_in_time = batch.began.elapsed() < self.scope.budget;
            let task = waiting.borrow_mut().pop_front().filter(|_| is_in_time)?;
            Some(batch.job(task.plan.clone(), &batch.directory))
        };
        let mut queue = batch.pool.queue();
        while let Some(job) = queue.next_complete(&mut source)? {
            let task = tasks.iter().find(|task| task.plan.name == job.plan.name);
            let task = task.expect("every job comes from a task");
            let (outcome, record) = judge(job.record?, task.site.as_ref());
            let attempt = attempts.entry(&task.plan.name).or_default();
            *attempt += 1;
            if record.result == RunResult::Undecided && *attempt < ATTEMPTS {
                job.directory.remove()?;
                waiting.borrow_mut().push_front(task);
                continue;
            }
            let (name, why) = (record.name.clone(), reason(&record));
            let trial = Trial { name, outcome, why, ended: micros(batch.began.elapsed()) };
            progress(&trial, waiting.borrow().len());
            let is_over = self.scope.until_failure && record.result == RunResult::Fail;
            results.insert(trial.name.clone(), (trial, record));
            if is_over && task.site.is_some() {
                break;
            }
        }
        queue.cancel()
    }
}

/// Returns the reason for the result of a run, without the rule of a broken gate.
fn reason(run: &RunRecord) -> String {
    let without_rule = |why: String, gate: &GateRecord| {
        why.replacen(&format!(": required {}, measured ", gate.rule), ": ", 1)
    };
    run.gates.iter().fold(run.why.clone(), without_rule)
}

/// Returns the outcome of a run. A trial that did not crash at its `site` never passes.
fn judge(run: RunRecord, site: Option<&Site>) -> (TrialOutcome, RunRecord) {
    let missed = site.and_then(|site| miss(&run.faults, site));
    match (run.result, missed) {
        (RunResult::Pass | RunResult::Undecided, Some(why)) => {
            (TrialOutcome::NotReached, RunRecord { result: RunResult::Undecided, why, ..run })
        }
        (result @ RunResult::Fail, Some(missed)) => {
            let why = format!("{}; but {missed}", run.why);
            (TrialOutcome::Ended(result), RunRecord { why, ..run })
        }
        (result, _) => (TrialOutcome::Ended(result), run),
    }
}

/// Returns what happened instead, unless one of the faults crashed a node at `site`.
fn miss(faults: &[FaultRecord], site: &Site) -> Option<String> {
    match faults.iter().find_map(|fault| fault.trigger.as_ref()) {
        Some(fired) if site.is_described_by(&fired.what) => None,
        Some(fired) => Some(format!("{} crashed when it {} instead", fired.node, fired.what)),
        None => Some("no node made this call in time".to_string()),
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_reports::record::{FaultId, TriggerRecord};
    use splitbrain_workloads::history::Micros;
    use splitbrain_workloads::operation::NodeId;

    use super::*;
    use crate::testbed::FileCall;

    #[test]
    fn a_trial_reaches_its_point_only_by_a_crash_at_its_site() {
        let (at, node) = (Micros(0), NodeId(1));
        let site = Call { at, node, call: FileCall::Sync, files: vec!["wal/1".into()] }.site();
        let fault = |what: Option<&str>| FaultRecord {
            trigger: what.map(|what| TriggerRecord { node, what: what.into(), at }),
            ..FaultRecord::pending(FaultId(1), "kill")
        };
        assert_eq!(miss(&[fault(None), fault(Some("began the sync of wal/2"))], &site), None);
        assert!(miss(&[fault(Some("began the sync of wal/2.tmp"))], &site).is_some());
        assert!(miss(&[fault(None)], &site).is_some());
    }
}
