//! `splitbrain explore`: plans drawn at random, those preferred that lead the cluster where it has
//! not been, until one breaks a promise; that one is then shrunk.
//!
//! Joins the search, which is pure, with real runs, each in a suite folder of its own, so that
//! whatever works on a recorded run works on it. Whatever ends it early, the diary is left, and
//! `--resume` goes on with it.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::{
    Effect, Event, EvidenceRecord, Expectation, FaultRecord, Purpose, RunRecord, RunResult,
};
use splitbrain_reports::text::{self, Explored, Ventured};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::verdict::Verdict;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::clusters::{self, Stop};
use super::shrink::{self, written};
use super::{Ended, ExploreArgs, Failure, Output, ShrinkArgs, cluster, report, sources, style};
use crate::config::units::Time;
use crate::faults::AnyFault;
use crate::results::directory::SuiteDirectory;
use crate::run::batch::{Series, Targets, summary, write_summary};
use crate::run::evaluate::read_events;
use crate::run::job::Origin;
use crate::search::explore::checkpoint::{self, Entry};
use crate::search::explore::{Search, palette};
use crate::store::spec::TargetKind;
use crate::suite::gates::Gates;
use crate::suite::limits;
use crate::suite::plan::PlannedRun;
use crate::suite::stop;
use crate::testbed::clock::micros;
use crate::testbed::host::local::process::Processes;
use crate::{store, suite};

/// The shortest run worth exploring: lead-in, a fault, a recovery, tail.
const DURATION_MIN: Time = Time::from_secs(4);

/// Reads the length of a run.
pub(super) fn duration(text: &str) -> Result<Time, String> {
    let duration: Time = text.parse()?;
    match (DURATION_MIN..=limits::DURATION_MAX).contains(&duration) {
        true => Ok(duration),
        false => Err(format!("expected {DURATION_MIN} to {}", limits::DURATION_MAX)),
    }
}

/// The diary of the search in its folder.
const DIARY: &str = "explore.jsonl";

/// Runs in a row that the machine spoilt before the search gives up.
const SPOILT_MAX: u32 = 3;

pub(super) fn main(args: &ExploreArgs) -> Ended {
    let mut to_shrink = None;
    let code = clusters::with(
        args.jobs,
        || prepare(args),
        async |prepared, lanes, stop| {
            let Prepared { kinds, base, palette, seed, entries, targets } = prepared;
            let name = format!("{}-explore", base.name);
            let (directory, origin) = args.output.folder(&name, seed, args.resume.as_deref())?;
            let mut exploring = Exploring {
                args,
                directory: &directory,
                targets: Arc::new(targets),
                origin,
                search: Search::new(base.clone(), palette, seed),
                began: Instant::now(),
                next: 1,
                spoilt: 0,
                undecided: 0,
                decided: Vec::new(),
                before: Micros(0),
                found: None,
                trouble: None,
            };
            if args.resume.is_none() {
                // What is left if somebody kills this process.
                let began = exploring.began;
                let none = summary(&name, &exploring.origin, &directory, Vec::new(), 1, began);
                write_summary(&directory, &none)?;
            }
            exploring.again(&entries, &kinds)?;
            if args.resume.is_some() {
                exploring.recall()?;
            }
            if entries.is_empty() {
                let (version, base, seed) = (checkpoint::VERSION, written(&base), seed.to_string());
                exploring.note(&Entry::Explore { version, base, seed })?;
            }
            let work = exploring.work(lanes, stop);
            match stop.unless_insisted(work).await {
                Some(ended) => ended?,
                None => return Ok(ExitCode::Undecided),
            }
            let code = exploring.report(&name, stop)?;
            if !args.no_shrink && !*stop.asked().borrow() {
                to_shrink = exploring.found.take().map(|found| (found, directory.clone()));
            }
            Ok(code)
        },
    )?;
    if let Some((found, directory)) = to_shrink {
        shrunk(args, &directory, &found, code)?;
    }
    // A smaller plan takes nothing from what was proven.
    Ok(code)
}

/// What is to be explored.
struct Prepared {
    kinds: Vec<TargetKind>,
    base: PlannedRun,
    palette: Vec<AnyFault>,
    seed: Seed,
    /// The diary of an earlier search.
    entries: Vec<Entry>,
    targets: Targets,
}

fn prepare(args: &ExploreArgs) -> Result<Prepared, Failure> {
    let kinds = store::kinds()?;
    let (suite, asked) = sources::one(args.suite.as_deref(), args.seed)?;
    let base = base(cluster::chosen(&suite, &kinds, asked, args.only.as_deref())?, args);
    let entries = match &args.resume {
        Some(path) => resumed(path, &base)?,
        None => Vec::new(),
    };
    let seed = match (entries.first(), &args.resume) {
        (Some(Entry::Explore { seed, .. }), Some(path)) => {
            seed.parse().map_err(|error| refused(path, error))?
        }
        _ => asked,
    };
    let kind = base.target.kind_in(&kinds).context("a planned run has a known target")?;
    let palette = palette(kind, base.target.nodes);
    if palette.is_empty() {
        return Err(Failure::usage("this target supports no fault that could be explored"));
    }
    let targets = Targets::open(std::slice::from_ref(&base), args.jobs)?;
    Ok(Prepared { kinds, base, palette, seed, entries, targets })
}

/// Target, workload and load of a run, to be explored: it must pass, and nothing is measured by
/// gates, which random faults break without anybody's fault.
fn base(planned: PlannedRun, args: &ExploreArgs) -> PlannedRun {
    PlannedRun {
        purpose: Purpose::Test,
        duration: args.duration,
        faults: Vec::new(),
        gates: Gates::default(),
        liveness: None,
        backup: None,
        require: Vec::new(),
        // The search ends with it, and its plan is made smaller next.
        stop: stop::Stop::OnViolation,
        expect: Expectation::Pass,
        control: None,
        ..planned
    }
}

/// Why the search in a folder does not go on.
fn refused(folder: &Path, problem: impl std::fmt::Display) -> Failure {
    Failure::usage(format!(
        "{}: {problem}\n  = help: to resume a search, use the same suite, run, duration and release \
         of splitbrain as before",
        folder.join(DIARY).display()
    ))
}

/// The diary of an earlier search from the same run.
fn resumed(folder: &Path, base: &PlannedRun) -> Result<Vec<Entry>, Failure> {
    let entries = checkpoint::open(&folder.join(DIARY)).map_err(|error| refused(folder, error))?;
    match entries.first() {
        Some(Entry::Explore { version: checkpoint::VERSION, base: before, .. })
            if without_seed(before) == without_seed(&written(base)) =>
        {
            Ok(entries)
        }
        _ => Err(refused(folder, "this search belongs to another run")),
    }
}

/// The text of a base without the line of its seed, which every command draws anew.
fn without_seed(text: &str) -> String {
    text.lines().filter(|line| !line.trim_start().starts_with("seed:")).collect()
}

/// A search at work.
struct Exploring<'a> {
    args: &'a ExploreArgs,
    directory: &'a SuiteDirectory,
    targets: Arc<Targets>,
    origin: Origin,
    search: Search,
    began: Instant,
    /// The number of the next run. Those of an earlier search come before it.
    next: u64,
    spoilt: u32,
    undecided: u64,
    /// The runs that decided something.
    decided: Vec<RunRecord>,
    /// How long the searches took that this one goes on with.
    before: Micros,
    /// The folder of the run that broke a promise.
    found: Option<SuiteDirectory>,
    /// Why the search could not go on, and what that ends the command with.
    trouble: Option<(String, ExitCode)>,
}

/// A run that ended.
struct Arrived {
    number: u64,
    plan: PlannedRun,
    folder: SuiteDirectory,
    lane: Arc<Processes>,
    record: anyhow::Result<Option<RunRecord>>,
}

impl Exploring<'_> {
    /// Learns once more what an earlier search has learned.
    fn again(&mut self, entries: &[Entry], kinds: &[TargetKind]) -> Result<(), Failure> {
        for entry in entries {
            let Entry::Run { number, plan, new, result } = entry else { continue };
            self.undecided += u64::from(*result == RunResult::Undecided);
            let suite = suite::parse("explore.jsonl", plan, kinds)
                .map_err(|error| refused(self.directory.path(), error))?;
            let planned = suite::plan::expand(&suite, kinds, Seed(0), None)
                .map_err(|error| refused(self.directory.path(), error))?;
            let plan = planned.first().context("the plan of a diary holds a run")?;
            self.search.learn(plan, new);
            self.next = self.next.max(*number + 1);
        }
        Ok(())
    }

    /// Takes over what the summary of an earlier search says; one that was killed has left none.
    fn recall(&mut self) -> Result<(), Failure> {
        if self.directory.summary().exists() {
            let earlier = report::read(self.directory)?;
            (self.decided, self.before) = (earlier.runs, earlier.took);
        }
        Ok(())
    }

    /// Runs plan after plan until one breaks a promise or a bound is reached.
    async fn work(&mut self, lanes: &[Arc<Processes>], stop: &Stop) -> Result<(), Failure> {
        let (end, ended) = watch::channel(false);
        let mut asked = stop.asked();
        let mut free = lanes.to_vec();
        let mut at_work = JoinSet::new();
        let bound = self.next - 1 + u64::from(self.args.runs);
        loop {
            while !*end.borrow() && self.next <= bound && self.in_time() {
                let Some(lane) = free.pop() else { break };
                let number = self.next;
                self.next += 1;
                let plan = self.search.propose(number);
                at_work.spawn(self.venture(number, plan, lane, ended.clone()));
            }
            let joined = tokio::select! {
                joined = at_work.join_next() => joined,
                _ = asked.wait_for(|stop| *stop), if !*end.borrow() => {
                    end.send_replace(true);
                    continue;
                }
            };
            let Some(joined) = joined else { return Ok(()) };
            let arrived = joined.context("a run crashed")?;
            free.push(arrived.lane.clone());
            if *end.borrow() {
                // It was ended in the middle: nothing can be learned from it.
                arrived.folder.remove()?;
            } else if self.arrive(arrived)? {
                end.send_replace(true);
            }
        }
    }

    fn in_time(&self) -> bool {
        self.began.elapsed() < self.args.budget.duration()
    }

    /// Carries out one plan in a folder of its own.
    fn venture(
        &self,
        number: u64,
        plan: PlannedRun,
        lane: Arc<Processes>,
        interrupt: watch::Receiver<bool>,
    ) -> impl Future<Output = Arrived> + Send + use<> {
        let folder = self.directory.attempts().inner(&format!("{number:04}"));
        let series = Series {
            suite: plan.name.clone(),
            origin: self.origin.clone(),
            runs: vec![plan.clone()],
            directory: folder.clone(),
            keep_data: false,
        };
        let targets = self.targets.clone();
        async move {
            let run = async {
                std::fs::create_dir_all(series.directory.path()).with_context(|| {
                    format!("cannot make {}", series.directory.path().display())
                })?;
                let lanes = std::slice::from_ref(&lane);
                let summary = series.run(&targets, lanes, interrupt, Arc::new(())).await?;
                anyhow::Ok(summary.runs.into_iter().next())
            };
            let record = run.await;
            Arrived { number, plan, folder, lane, record }
        }
    }

    /// Learns from a run; whether the search is over.
    fn arrive(&mut self, arrived: Arrived) -> Result<bool, Failure> {
        let Arrived { number, plan, folder, record, .. } = arrived;
        let Some(record) = record?.map(tried) else { return Ok(false) };
        let states = states(&folder, &record)?;
        let new = self.search.learn(&plan, &states);
        self.note(&Entry::Run {
            number,
            plan: written(&plan),
            new: new.clone(),
            result: record.result,
        })?;
        let kinds: Vec<String> = plan.faults.iter().map(in_short).collect();
        self.args.output.say(&text::ventured(
            &Ventured {
                number,
                faults: &kinds.join(", "),
                result: record.result,
                why: &record.why,
                new: new.len() as u64,
                states: self.search.states() as u64,
                elapsed: micros(self.began.elapsed()),
            },
            &style::file(self.args.output.drawing),
        ));
        if record.result != RunResult::Environment {
            self.spoilt = 0;
        }
        let decides = match record.result {
            RunResult::Undecided => false,
            RunResult::Environment => self.spoilt + 1 >= SPOILT_MAX,
            _ => true,
        };
        if decides {
            let inner = folder.path().strip_prefix(self.directory.path()).unwrap_or(folder.path());
            let directory = inner.join(&record.directory).display().to_string();
            self.decided.push(RunRecord { directory, ..record.clone() });
        }
        match record.result {
            RunResult::Fail => {
                self.found = Some(folder);
                return Ok(true);
            }
            RunResult::HarnessBug => {
                self.trouble = Some((record.why.clone(), ExitCode::HarnessBug));
                return Ok(true);
            }
            RunResult::Environment => {
                self.spoilt += 1;
                if self.spoilt >= SPOILT_MAX {
                    self.trouble = Some((record.why.clone(), ExitCode::Environment));
                    return Ok(true);
                }
            }
            RunResult::Undecided => self.undecided += 1,
            RunResult::Pass => {}
        }
        folder.remove()?;
        Ok(false)
    }

    /// Prints what the search came to; the code is that of the worst.
    fn report(&self, name: &str, stop: &Stop) -> Ended {
        let runs = self.decided.clone();
        let planned = runs.len() + usize::from(*stop.asked().borrow());
        let mut summary = summary(name, &self.origin, self.directory, runs, planned, self.began);
        summary.took = Micros(summary.took.0 + self.before.0);
        write_summary(self.directory, &summary)?;
        let code = stop.outcome(ExitCode::of(summary.result));
        let reason = match code {
            ExitCode::Pass => "no plan broke a promise",
            code => code.meaning(),
        };
        let folder = self.directory.path().display().to_string();
        // It may be that of an earlier search which this one went on with.
        let failed = self.decided.iter().rev().find(|run| run.result == RunResult::Fail);
        let found = failed.map(|run| {
            let number = run.name.rsplit('-').next().and_then(|number| number.parse().ok());
            let path = self.directory.path().join(&run.directory);
            (number.unwrap_or_default(), run.why.clone(), path.display().to_string())
        });
        let explored = Explored {
            target: &self.args.suite.as_ref().map_or_else(
                || "the built-in suite".to_string(),
                |path| path.display().to_string(),
            ),
            seed: &self.origin.seed.to_string(),
            runs: self.search.runs(),
            undecided: self.undecided,
            took: summary.took,
            states: self.search.states() as u64,
            last_new: self.search.last_new(),
            by_roles: &self.search.summary(),
            found: found.as_ref().map(|(number, why, path)| (*number, why.as_str(), path.as_str())),
            trouble: self.trouble.as_ref().map(|(why, _)| why.as_str()),
            folder: &folder,
            exit: (code as u8, reason),
        };
        let report = self.directory.report();
        self.args.output.leave(&report, |style| text::explored(&explored, style))?;
        Ok(code)
    }

    fn note(&self, entry: &Entry) -> anyhow::Result<()> {
        checkpoint::note(&self.directory.path().join(DIARY), entry)
    }
}

/// A run as this search takes it. Faults that are drawn at random do not always find something to do. One that
/// did is enough to have tried the store.
fn tried(record: RunRecord) -> RunRecord {
    let took_effect = |fault: &FaultRecord| matches!(fault.effect, Effect::Seen(_));
    let is_met =
        |evidence: &EvidenceRecord| !evidence.is_missed() || evidence.name == "faults-took-effect";
    let found_nothing = record.result == RunResult::Undecided && record.verdict == Verdict::Pass;
    let is_enough = record.faults.iter().any(took_effect) && record.evidence.iter().all(is_met);
    match found_nothing && is_enough {
        true => RunRecord { result: RunResult::Pass, ..record },
        false => record,
    }
}

/// The states that a run has passed through.
fn states(folder: &SuiteDirectory, record: &RunRecord) -> anyhow::Result<Vec<String>> {
    let events = read_events(&folder.run(&record.directory).events())?;
    let states = events.into_iter().filter_map(|record| match record.event {
        Event::State(state) => Some(state),
        _ => None,
    });
    Ok(states.collect())
}

fn in_short(fault: &crate::suite::plan::PlannedFault) -> String {
    let whom = match fault.fault.form() {
        None => fault.fault.describe(),
        Some(form) => form.to_string(),
    };
    format!("{} {whom}", fault.fault.kind())
}

/// Shrinks the plan that broke a promise, in the folder of the search.
fn shrunk(
    args: &ExploreArgs,
    directory: &SuiteDirectory,
    found: &SuiteDirectory,
    code: ExitCode,
) -> Ended {
    shrink::main(&ShrinkArgs {
        run: found.path().to_path_buf(),
        only: None,
        budget: args.shrink_budget,
        jobs: args.jobs,
        resume: None,
        found: Some(code),
        output: Output { out: directory.path().join("shrunk"), ..args.output.clone() },
    })
}
