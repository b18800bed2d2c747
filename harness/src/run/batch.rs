//! The runs of a suite and what they come to together.
//!
//! They are carried out one after the other unless there are several lanes: runs side by side take
//! each other's processors, so only whoever asks for it gets it. Canaries are held against their
//! twins at the end, when all have been run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use splitbrain_reports::judge::{self, ExitCode};
use splitbrain_reports::record::{
    Event, HostRecord, RunRecord, RunResult, SCHEMA_VERSION, SuiteRecord, TargetRecord,
};
use splitbrain_workloads::history::Micros;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::evaluate;
use super::job::{Attempt, Origin};
use super::machine;
use crate::faults::Refusal;
use crate::faults::schedule::Schedule;
use crate::results::directory::SuiteDirectory;
use crate::results::hash::hash;
use crate::run::recording::Listener;
use crate::store::spec::TargetSpec;
use crate::store::{self, SetupError, Target};
use crate::suite::limits::NAME_MAX;
use crate::suite::plan::PlannedRun;
use crate::testbed::Replacement;
use crate::testbed::clock::micros;
use crate::testbed::host::local::limits;
use crate::testbed::host::local::process::Processes;

/// Told how a series goes on. The command line prints it.
pub trait Progress: Send + Sync {
    /// These runs are about to take place.
    fn begins(&self, _runs: &[PlannedRun]) {}
    /// A run begins; `number` counts from one.
    fn run_begins(&self, _number: usize, _of: usize, _run: &PlannedRun, _target: &TargetRecord) {}
    /// Something happened in it, or only time went by; so many operations have succeeded so far.
    fn event(&self, _at: Micros, _event: Option<&Event>, _operations_ok: u64) {}
    /// A run has ended and is judged.
    fn run_ends(&self, _run: &RunRecord, _took: Micros) {}
}

/// Nobody is told.
impl Progress for () {}

/// A suite about to be run.
pub struct Series {
    /// The suite's name.
    pub suite: String,
    /// Where its runs come from.
    pub origin: Origin,
    /// Its runs, in order.
    pub runs: Vec<PlannedRun>,
    /// Where they leave what they saw.
    pub directory: SuiteDirectory,
    /// Whether the nodes' data is kept of runs that met their expectation, too.
    pub keep_data: bool,
}

/// A target that was made ready, and its record.
type Ready = (Arc<Target>, TargetRecord);

/// The targets of a suite, each made ready once.
pub struct Targets {
    /// By all that is known of them: two may be called the same.
    ready: Vec<(TargetSpec, Ready)>,
}

impl Targets {
    /// Makes every target of some runs ready, so many of which take place at a time.
    ///
    /// # Errors
    ///
    /// [`SetupError`] for the first that cannot be used on this machine, for a program that a fault
    /// needs and that cannot be executed, and for more clients than may have connections.
    pub fn open(runs: &[PlannedRun], at_a_time: u16) -> Result<Targets, SetupError> {
        for fault in runs.iter().flat_map(|run| &run.faults) {
            let needs = fault.fault.needs();
            if let Some(Replacement::File(program)) = &needs.program {
                executable(program)?;
            }
            for (_, line) in &needs.commands {
                let help = || "set it where splitbrain is started".to_string();
                store::template::require_environment(line)
                    .map_err(|what| SetupError { what, help: help() })?;
            }
        }
        let mut ready = Vec::new();
        let mut hashes = BTreeMap::new();
        for run in runs {
            if ready.iter().any(|(spec, _)| *spec == run.target) {
                continue;
            }
            let target = store::open(&run.target)?;
            let record = describe(&run.target, &*target, &mut hashes)?;
            ready.push((run.target.clone(), (target, record)));
        }
        let targets = Targets { ready };
        for run in runs {
            let (target, _) = targets.of(run);
            for fault in run.faults.iter().map(|planned| &planned.fault) {
                // The settings may have changed the description since the suite was validated.
                if let Some(Refusal { reason: why, .. }) =
                    fault.refusal(&Schedule::default(), target.description())
                {
                    return Err(SetupError {
                        what: format!(
                            "{}: the target does not support {}: {why}",
                            run.name,
                            fault.kind()
                        ),
                        help: format!("{} is set to: {}", target.name(), run.target),
                    });
                }
            }
            if let Some(unusable) = machine::forbids(run, target.description()) {
                return Err(unusable);
            }
        }
        for run in runs {
            let (target, _) = targets.of(run);
            enough_files(run, &**target, at_a_time)?;
        }
        Ok(targets)
    }

    /// A run on one of these targets, about to be carried out in a folder of its name.
    pub(super) fn attempt(
        &self,
        plan: PlannedRun,
        folder: &SuiteDirectory,
        origin: &Origin,
        keep_data: bool,
    ) -> Attempt {
        let (target, record) = self.of(&plan).clone();
        let (directory, origin) = (folder.run(&plan.name), origin.clone());
        Attempt { plan, target, record, directory, origin, keep_data }
    }

    /// The target of a run that was among those given to [`Targets::open`], and its record.
    ///
    /// # Panics
    ///
    /// For a run on another target.
    pub fn of(&self, run: &PlannedRun) -> &Ready {
        let same = self.ready.iter().find(|(spec, _)| *spec == run.target);
        same.map(|(_, ready)| ready).expect("it was among those that were opened")
    }
}

/// Refuses a run whose connections could take more open files than the harness may have: a client that
/// gets none would look like one that the target keeps out.
fn enough_files(run: &PlannedRun, target: &Target, at_a_time: u16) -> Result<(), SetupError> {
    /// Of a client's way to a node: a listener, and three ends of connections.
    const OF_EACH_LANE: u64 = 4;
    /// Of a directed pair of nodes: a listener, and the ends of a few connections.
    const OF_EACH_PAIR: u64 = 8;
    /// Files, and what is open for a moment while callers are identified.
    const OF_EACH_RUN: u64 = 128;
    let nodes = u64::from(target.nodes() + target.spares());
    let redirects = target.description().redirect.is_some();
    let lanes = u64::from(run.clients) * if redirects { nodes } else { 1 };
    let of_one = OF_EACH_RUN + lanes * OF_EACH_LANE + nodes * nodes * OF_EACH_PAIR;
    let needed = of_one * u64::from(at_a_time);
    let unusable = |what| SetupError {
        what,
        help: format!(
            "raise the hard limit where splitbrain is started (`ulimit -Hn {needed}` as root, \
             LimitNOFILE={needed} of a service), or ask for fewer clients"
        ),
    };
    let limit = limits::raise_open_files()
        .map_err(|error| unusable(format!("cannot raise the limit of open files: {error}")))?;
    match limit {
        Some(limit) if limit < needed => Err(unusable(format!(
            "{}: {} clients may need {needed} open files, and this process may have {limit}",
            run.name, run.clients
        ))),
        _ => Ok(()),
    }
}

/// A planned run so many times, under names with a number behind. A canary is repeated without
/// its twins. With `fresh` each has a seed of its own, from which its operations, their times and
/// the choice among followers come; the plan's times stay as they are.
pub fn numbered(plan: &PlannedRun, times: u32, fresh: bool) -> Vec<PlannedRun> {
    let digits = times.to_string().len();
    // With its number the name must still be one that a suite may give.
    let room = NAME_MAX - digits - 1;
    let base: String = plan.name.chars().take(room).collect();
    let one = |number: u32| {
        let name = format!("{base}-{number:0digits$}");
        let seed = if fresh { plan.seed.child(&name) } else { plan.seed };
        PlannedRun { name, seed, ..plan.clone() }
    };
    (1..=times).map(one).collect()
}

/// Whether a program could be started.
fn executable(program: &Path) -> Result<(), SetupError> {
    use std::os::unix::fs::PermissionsExt;
    let unusable = |why: String| SetupError {
        what: format!("cannot upgrade to {}: {why}", program.display()),
        help: "give the path of an executable file on this machine, or `copy`".to_string(),
    };
    let file = std::fs::metadata(program).map_err(|error| unusable(error.to_string()))?;
    if !file.is_file() || file.permissions().mode() & 0o111 == 0 {
        return Err(unusable("it is not an executable file".to_string()));
    }
    Ok(())
}

fn describe(
    spec: &TargetSpec,
    target: &Target,
    hashes: &mut BTreeMap<PathBuf, String>,
) -> Result<TargetRecord, SetupError> {
    let program = target.program();
    if program == Path::new("") {
        // Somebody else starts it.
        hashes.insert(program.to_path_buf(), String::new());
    }
    if !hashes.contains_key(program) {
        let hash = hash(program).map_err(|error| SetupError {
            what: format!("cannot read {}: {error}", program.display()),
            help: "splitbrain reads the program of a target once, to identify its version"
                .to_string(),
        })?;
        hashes.insert(program.to_path_buf(), hash);
    }
    let settings = target.settings();
    let declared = &target.description().set;
    let is_default = |name: &str| declared.get(name).is_some_and(|it| it.default == settings[name]);
    Ok(TargetRecord {
        name: target.name().to_string(),
        nodes: spec.nodes,
        defaults: settings.keys().filter(|name| is_default(name)).cloned().collect(),
        settings,
        beside: target.beside().iter().map(|(node, it)| (*node, it.to_string())).collect(),
        version: target.version().to_string(),
        binary: hashes[program].clone(),
    })
}

impl Series {
    /// Runs all runs, judges them, and writes what CI reads after each, so that a harness that is
    /// killed in the last run has not lost the first. There are as many runs at a time as lanes,
    /// each of which owns the processes of one run at a time; the records are in the order of
    /// [`Series::runs`] all the same.
    ///
    /// # Errors
    ///
    /// When the suite's folder cannot be written.
    pub async fn run(
        &self,
        targets: &Targets,
        lanes: &[Arc<Processes>],
        interrupt: watch::Receiver<bool>,
        progress: Arc<dyn Progress>,
    ) -> anyhow::Result<SuiteRecord> {
        let began = Instant::now();
        progress.begins(&self.runs);
        // Whoever is killed in the first run leaves something that `report` can read.
        self.write(&self.summary(Vec::new(), began))?;
        let mut records: BTreeMap<usize, RunRecord> = BTreeMap::new();
        // A later error of the environment must not hide a proven violation.
        let has_failed = |records: &BTreeMap<usize, RunRecord>| {
            records.values().any(|record| record.result == RunResult::Fail)
        };
        let write = |summary: &SuiteRecord| match self.write(summary) {
            Err(error) if summary.result == RunResult::Fail => {
                tracing::error!("{error:#}");
                Ok(())
            }
            written => written,
        };
        let mut waiting = self.runs.iter().enumerate();
        let mut free = lanes.to_vec();
        let mut at_work = JoinSet::new();
        loop {
            while !free.is_empty() && !*interrupt.borrow() {
                let Some((index, plan)) = waiting.next() else { break };
                let Some(lane) = free.pop() else { break };
                let attempt =
                    targets.attempt(plan.clone(), &self.directory, &self.origin, self.keep_data);
                progress.run_begins(index + 1, self.runs.len(), plan, &attempt.record);
                let listener: Listener = {
                    let progress = progress.clone();
                    Box::new(move |at, event, ok| progress.event(at, event, ok))
                };
                let interrupt = interrupt.clone();
                at_work.spawn(async move {
                    let ended = attempt.carry_out(lane.clone(), listener, interrupt).await;
                    (index, lane, ended)
                });
            }
            let Some(joined) = at_work.join_next().await else { break };
            let (index, lane, ended) = joined.context("a run crashed")?;
            let (record, took) = match ended {
                Err(error) if has_failed(&records) => {
                    let plan = &self.runs[index];
                    let blank = evaluate::blank(plan, targets.of(plan).1.clone());
                    let why = format!("{error:#}");
                    (RunRecord { result: RunResult::Environment, why, ..blank }, Micros(0))
                }
                ended => ended?,
            };
            free.push(lane);
            progress.run_ends(&record, took);
            records.insert(index, record);
            write(&self.summary(records.values().cloned().collect(), began))?;
        }
        let summary = self.summary(records.into_values().collect(), began);
        write(&summary)?;
        Ok(summary)
    }

    fn summary(&self, runs: Vec<RunRecord>, began: Instant) -> SuiteRecord {
        let Series { suite, origin, directory, .. } = self;
        summary(suite, origin, directory, runs, self.runs.len(), began)
    }

    /// Writes `summary.json`.
    ///
    /// # Errors
    ///
    /// When it cannot be written.
    pub fn write(&self, summary: &SuiteRecord) -> anyhow::Result<()> {
        write_summary(&self.directory, summary)
    }
}

/// What runs come to together, of which so many were planned.
pub fn summary(
    suite: &str,
    origin: &Origin,
    directory: &SuiteDirectory,
    runs: Vec<RunRecord>,
    planned: usize,
    began: Instant,
) -> SuiteRecord {
    let runs = judge::with_controls(runs);
    let mut result = judge::worst(runs.iter().map(|run| run.result));
    if runs.len() < planned {
        // What was not run was not decided; what was proven stays proven.
        result = result.max(RunResult::Undecided);
    }
    let code = ExitCode::of(result);
    let mut exit_reason = judge::exit_reason(code, &runs, planned);
    if let Some(part) = &origin.part {
        let (number, of) = (part.number, part.of);
        exit_reason.push_str(&format!("; this is only part {number}/{of} of the suite"));
    }
    SuiteRecord {
        schema_version: SCHEMA_VERSION,
        suite: suite.to_string(),
        suite_sha256: origin.suite_sha256.clone(),
        seed: origin.seed.to_string(),
        started: origin.started.clone(),
        took: micros(began.elapsed()),
        version: crate::VERSION.to_string(),
        command: origin.command.clone(),
        directory: directory.path().display().to_string(),
        host: host(),
        planned: u32::try_from(planned).ok().filter(|_| runs.len() < planned),
        runs,
        part: origin.part.clone(),
        repeat: origin.repeat,
        result,
        exit_code: code as u8,
        exit_reason,
    }
}

/// Writes the `summary.json` of a suite's folder.
///
/// # Errors
///
/// When it cannot be written.
pub fn write_summary(directory: &SuiteDirectory, summary: &SuiteRecord) -> anyhow::Result<()> {
    let path = directory.summary();
    let failed = || format!("cannot write {}", path.display());
    let mut bytes = Vec::new();
    splitbrain_reports::record::json::write_suite(summary, &mut bytes).with_context(failed)?;
    crate::results::nofollow::write(&path, bytes).with_context(failed)
}

fn host() -> HostRecord {
    let processors = std::thread::available_parallelism().map_or(0, |count| count.get() as u32);
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    HostRecord { processors, kernel: format!("Linux {}", kernel.trim()) }
}

#[cfg(test)]
mod tests {
    use splitbrain_workloads::seed::Seed;

    use super::*;
    use crate::suite::{self, plan};

    #[test]
    fn two_targets_of_one_name_are_not_taken_for_one() {
        let run = |number: u8| {
            format!(
                "  - name: run-{number}\n    workload: set\n    target: {{ name: kv, run: sleep 1, env: \
                 {{ N: '{number}' }}, driver: cat, can: [atomic-list] }}\n"
            )
        };
        let text = format!("suite: two\nruns:\n{}{}", run(1), run(2));
        let suite = suite::parse("two.yaml", &text, &[]).unwrap();
        let runs = plan::expand(&suite, &[], Seed(1), None).unwrap();
        let targets = Targets::open(&runs, 1).unwrap();
        let numbers = runs.iter().map(|run| &targets.of(run).0.description().env["N"]);
        assert_eq!(numbers.collect::<Vec<_>>(), ["1", "2"]);
    }
}
