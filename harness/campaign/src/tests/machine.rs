//! An executor that writes a scripted run's files instead of starting a cluster. Its clock only moves while a
//! campaign waits.
//!
//! The files come from the judge's own test cases, so the real judge reads them, now and in `check`.

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use chrono::DateTime;
use splitbrain_faults::schedule::End;
use splitbrain_history::Micros;
use splitbrain_record::{
    Cause, Check, CheckName, Event, EventRecord, FaultKind, Outcome, RequiredEvidence, RunId,
    RunRecord, RunSetup, TargetRecord, WaitResult, json,
};
use splitbrain_runner::evaluate::{evaluate, read_events};
use splitbrain_runner::pool::job::Job;
use splitbrain_runner::pool::signals::Signals;
use splitbrain_runner::pool::{Executor, FinishedJob, Queue};
use splitbrain_runner::run::setup;
use splitbrain_runner::suite::plan::PlannedRun;

/// How long an ordinary run takes.
pub(super) const RUN: Duration = Duration::from_secs(10);

/// What happens in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Script {
    Passes,
    /// It passes, with another fault than the planned one.
    MissesFault,
    /// It passes without any fault.
    Idles,
    /// It passes, but no node takes over.
    KeepsLeader,
    /// Its first fault takes effect, and the store then recovers too slowly for the other steps.
    RecoversSlowly,
    Undecided,
    /// It is undecided, because the machine is too busy.
    Overloaded,
    /// Its files prove a lost write from the start.
    Fails,
    /// It fails only because the store made no progress.
    Stalls,
    /// It takes a hundred times as long as planned, and then fails.
    Overruns,
}

/// How a command ends early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    Interrupt,
    Kill,
}

/// A run that has started.
#[derive(Clone, Debug)]
pub(super) struct Started {
    pub id: RunId,
    pub plan: PlannedRun,
    pub script: Script,
    pub directory: PathBuf,
    /// Whether it ran to its end.
    pub is_finished: bool,
}

impl Started {
    /// Returns whether the run's files have proven a failure.
    pub(super) fn has_failed(&self) -> bool {
        self.script == Script::Fails || (self.script == Script::Overruns && self.is_finished)
    }
}

/// The error with which a killed command ends.
#[derive(Debug, thiserror::Error)]
#[error("killed")]
pub(super) struct Killed;

/// The machine for one command.
pub(super) struct Machine<'a> {
    script: RefCell<&'a mut dyn FnMut(&PlannedRun) -> Script>,
    /// A signal, and how many runs end before it arrives.
    signal: Option<(Signal, usize)>,
    signals: Signals,
    now: Cell<Instant>,
    pub started: RefCell<Vec<Started>>,
}

impl<'a> Machine<'a> {
    pub(super) fn new(
        script: &'a mut dyn FnMut(&PlannedRun) -> Script,
        signal: Option<(Signal, usize)>,
    ) -> Self {
        let (script, now) = (RefCell::new(script), Cell::new(Instant::now()));
        Machine { script, signal, signals: Signals::default(), now, started: RefCell::default() }
    }

    fn signal_now(&self) -> Option<Signal> {
        let ended = self.started.borrow().iter().filter(|run| run.is_finished).count();
        self.signal.filter(|(_, after)| ended >= *after).map(|(signal, _)| signal)
    }
}

impl Executor for Machine<'_> {
    fn signals(&self) -> &Signals {
        &self.signals
    }

    fn now(&self) -> Instant {
        self.now.get()
    }

    fn expected_parallelism(&self) -> usize {
        2
    }

    fn queue(&self, limit: Option<u32>) -> Box<dyn Queue + '_> {
        let limit = limit.map_or(self.expected_parallelism(), |limit| limit as usize);
        Box::new(Jobs { machine: self, limit, running: Vec::new(), is_stopped: false })
    }
}

struct Running {
    job: Job,
    /// Its position in [`Machine::started`].
    index: usize,
    date: String,
    began: Instant,
    ends: Instant,
}

struct Jobs<'m, 'a> {
    machine: &'m Machine<'a>,
    limit: usize,
    running: Vec<Running>,
    is_stopped: bool,
}

impl Queue for Jobs<'_, '_> {
    fn has_room(&self) -> bool {
        self.running.len() < self.limit
    }

    fn start(&mut self, job: Job) {
        let id = job.plan.id.clone();
        let script = self.machine.script.borrow_mut()(&job.plan);
        let (plan, date) = (job.plan.clone(), next_date());
        write_files(&job, script, &date, false);

        let mut started = self.machine.started.borrow_mut();
        let began = self.machine.now();
        let ends = began + if script == Script::Overruns { 100 * RUN } else { RUN };
        let directory = job.directory.path().to_path_buf();
        self.running.push(Running { job, index: started.len(), date, began, ends });
        started.push(Started { id, plan, script, directory, is_finished: false });
    }

    fn wait(&mut self, _limit: Duration) -> anyhow::Result<Option<FinishedJob>> {
        match self.machine.signal_now() {
            Some(Signal::Kill) => return Err(Killed.into()),
            Some(Signal::Interrupt) => self.machine.signals.stop(),
            None => {}
        }
        let Some(next) = (0..self.running.len()).min_by_key(|index| self.running[*index].ends)
        else {
            return Ok(None);
        };

        // The campaign gets a turn now and then, as it does between ticks.
        let (now, is_finished) = (&self.machine.now, !self.is_stopped());
        if is_finished {
            now.set(self.running[next].ends.min(now.get() + 5 * RUN));
            if now.get() < self.running[next].ends {
                return Ok(None);
            }
        }

        let Running { job, index, date, began, .. } = self.running.remove(next);
        let started = &mut self.machine.started.borrow_mut()[index];
        started.is_finished = is_finished;
        let record = Ok(judge(&job, started.script, &date, is_finished));
        let took = Micros((now.get() - began).as_micros() as u64);
        Ok(Some(FinishedJob { plan: job.plan, directory: job.directory, record, took }))
    }

    fn stop(&mut self) {
        self.is_stopped = true;
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped || self.machine.signals.is_interrupted()
    }
}

/// Dates a run. Two real runs never begin within one millisecond of each other.
fn next_date() -> String {
    static RUNS: AtomicI64 = AtomicI64::new(0);
    DateTime::from_timestamp_millis(RUNS.fetch_add(1, Ordering::Relaxed)).unwrap().to_rfc3339()
}

fn judge(job: &Job, script: Script, date: &str, is_finished: bool) -> RunRecord {
    let mut record = evaluate(&write_files(job, script, date, is_finished), &job.directory, Ok(()));
    if script == Script::Overloaded && is_finished {
        record.checks.push(Check::new(
            CheckName::Nodes,
            "",
            Outcome::Unknown(Cause::Overload, String::new()),
        ));
    }
    record
}

/// Replaces a run's files, and returns its setup.
fn write_files(job: &Job, script: Script, date: &str, is_finished: bool) -> RunSetup {
    let case = match script {
        Script::Fails => "lost-write",
        Script::Stalls => "real-stall",
        Script::Overruns if is_finished => "lost-write",
        Script::Undecided | Script::Overloaded => "fault-without-effect",
        _ => "pass",
    };
    let case =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../reports/judge/tests/runs").join(case);

    let mut events = read_events(&case.join("events.jsonl")).unwrap();
    let RunSetup { id, purpose, target, expectation, draw, known, .. } =
        setup(&job.plan, &job.target, job.target_record.clone());
    let Event::Setup(recorded) = &mut events[0].event else {
        panic!("a run begins with its setup")
    };
    let target = TargetRecord { nodes: recorded.target.nodes, ..target };
    let (began, gates) = (date.to_string(), Vec::new());
    let mut setup = RunSetup {
        id,
        purpose,
        began,
        target,
        expectation,
        draw,
        known,
        gates,
        ..*recorded.clone()
    };
    if script == Script::RecoversSlowly {
        setup.evidence = RequiredEvidence::Any(FaultKind::Kill);
    }
    **recorded = setup.clone();
    if script == Script::Idles {
        recorded.faults = 0;
        events.retain(|record| !matches!(record.event, Event::FaultEnded(_)));
    }

    // The case's one fault stands for all that wait for a failover.
    let waits = job.plan.faults.iter().any(|fault| matches!(fault.end, End::Until { .. }));
    for record in &mut events {
        if let Event::FaultEnded(fault) = &mut record.event {
            fault.id.0 += u32::from(script == Script::MissesFault);
            fault.optional |= waits;
            fault.end_wait = waits.then(|| match script {
                Script::KeepsLeader => WaitResult::ConditionFalse("n2 still leads".to_string()),
                _ => WaitResult::Met,
            });
        }
    }
    if script == Script::RecoversSlowly {
        let event = Event::StepsAbandoned("n2 is still starting".to_string());
        events.insert(events.len() - 1, EventRecord { event, ..events[events.len() - 1] });
    }
    if !is_finished {
        let last = events.pop().unwrap();
        events.push(EventRecord { event: Event::Interrupted, ..last });
    }

    job.directory.remove().ok();
    job.directory.create(1).unwrap();
    job.directory.write_plan(&job.plan.to_suite(&job.plan.name()), &job.header).unwrap();
    fs::copy(case.join("history.jsonl"), job.directory.history()).unwrap();

    let mut file = File::create(job.directory.events()).unwrap();
    json::write_events_header(&mut file).unwrap();
    events.iter().for_each(|event| json::write_event(event, &mut file).unwrap());
    setup
}
