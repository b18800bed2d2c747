//! A user's directory with a store, a suite and results, and the commands that work on it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use splitbrain_history::seed::Seed;
use splitbrain_record::{RunId, RunResult, SuiteRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::batch::{Batch, Origin, Progress, Targets};
use splitbrain_runner::pool::Executor as _;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::settings::Assignment;
use splitbrain_runner::suite::{self as suites, Suite};
use splitbrain_targets::KnownTargets;
use tempfile::TempDir;

use super::machine::{Killed, Machine, Script, Signal, Started};
use crate::campaign::log::Log;
use crate::campaign::{Campaign, merge};
use crate::explore::{self, Explorer};
use crate::replay::{Proof, RecordedRun, ReplayPlan, build_with};
use crate::results;
use crate::standard::Draws;
use crate::subject::Subject;
use crate::suite::choice::{Choice, Session};
use crate::suite::earlier::Earlier;
use crate::suite::prepare::{PlannedSuite, prepare};
use crate::suite::{self, Options, SuiteRun, store};

/// A test's keys, for a run of about 9 s with one fault.
pub(super) const KILL: &str =
    "workload: set, duration: 9s, faults: [kill: { node: n2, at: 2s, for: 500ms }]";

/// A command's options.
#[derive(Clone, Debug, Default)]
pub(super) struct Args {
    pub standard: bool,
    pub only: Vec<String>,
    /// The value for the store's setting `mode`.
    pub mode: Option<String>,
    pub seed: u64,
    pub draws: Draws,
    /// Whether the command is `run --failed`.
    pub is_rerun: bool,
    pub budget: Option<u64>,
    pub part: Option<Part>,
    pub fail_fast: bool,
    pub jobs: Option<u32>,
    pub resume: Option<PathBuf>,
    /// A signal, and how many runs end before it arrives.
    pub signal: Option<(Signal, usize)>,
}

impl Args {
    fn choice(&self) -> Choice {
        Choice {
            only: self.only.clone(),
            repeat: 1,
            set: self
                .mode
                .iter()
                .map(|mode| Assignment::Setting("mode".into(), mode.clone()))
                .collect(),
            waive: vec![splitbrain_record::Waiver::Machine],
            seed: Some(Seed(self.seed)),
            draws: self.draws.clone(),
            ..Choice::default()
        }
    }
}

/// What a command did.
#[derive(Debug)]
pub(super) struct Done {
    pub directory: PathBuf,
    /// `None` if it was killed.
    pub summary: Option<SuiteRecord>,
    pub started: Vec<Started>,
    /// What it said about its duration.
    pub notes: Vec<String>,
}

impl Done {
    pub(super) fn result(&self) -> RunResult {
        self.summary.as_ref().unwrap().result
    }

    pub(super) fn reason(&self) -> &str {
        &self.summary.as_ref().unwrap().exit_reason
    }

    /// Returns the runs' names, in the order in which they started.
    pub(super) fn names(&self) -> Vec<String> {
        self.started.iter().map(|run| run.id.to_string()).collect()
    }
}

#[derive(Default)]
struct Notes(Mutex<Vec<String>>);

impl Progress for Notes {
    fn notice(&self, note: &str) {
        self.0.lock().push(note.to_string());
    }
}

pub(super) struct Project {
    root: TempDir,
    tests: Vec<String>,
    /// Extra YAML keys for the suite and its target. They go into a flow mapping, so each ends with a comma.
    pub suite_keys: String,
    pub target_keys: String,
    /// The words that start the store.
    program: String,
}

impl Project {
    /// Creates a project whose suite has these tests, each in YAML without its braces.
    pub(super) fn new(tests: &[String]) -> Project {
        let root = tempfile::tempdir().unwrap();
        let project = Project {
            program: format!("sh {}/store.sh", root.path().display()),
            root,
            tests: tests.to_vec(),
            suite_keys: "skip: { crash-images: nothing is recorded },".to_string(),
            target_keys: String::new(),
        };
        project.build("first");
        project
    }

    /// Creates a project with a test of one kill for each name.
    pub(super) fn with_kills(names: &[&str]) -> Project {
        Project::new(&names.iter().map(|name| format!("name: {name}, {KILL}")).collect::<Vec<_>>())
    }

    /// Replaces the store's program.
    pub(super) fn build(&self, version: &str) {
        fs::write(self.root.path().join("store.sh"), format!("# {version}")).unwrap();
    }

    /// Makes the store an executable, or replaces that executable.
    pub(super) fn compile(&mut self, version: &str) {
        let path = self.root.path().join("kv");
        fs::copy("/bin/sh", &path).unwrap();
        fs::write(&path, [fs::read(&path).unwrap(), version.into()].concat()).unwrap();
        self.program = path.display().to_string();
    }

    fn out(&self) -> PathBuf {
        self.root.path().join("runs")
    }

    fn suite(&self, args: &Args) -> Suite {
        let (program, tests) = (&self.program, self.tests.join(" }, { "));
        let tests = if tests.is_empty() { tests } else { format!("{{ {tests} }}") };
        let keys = if args.standard { self.suite_keys.as_str() } else { "" };
        let text = format!(
            "{{ suite: s, standard: {}, {keys} tests: [{tests}], target: {{ {} name: kv, set: {{ mode: usual }}, \
             run: '{program} {{client}} {{data}} {{mode}}', driver: cat, can: [atomic-list] }} }}",
            args.standard, self.target_keys,
        );
        suites::parse("s.yaml", &text, &KnownTargets::default())
            .unwrap_or_else(|error| panic!("{error}"))
    }

    fn subject(&self, args: &Args) -> Subject {
        store::for_standard_suite(&self.suite(args), &[], &KnownTargets::default()).unwrap()
    }

    /// Like `splitbrain run`.
    pub(super) fn run(
        &self,
        args: &Args,
        mut script: impl FnMut(&RunId) -> Script,
    ) -> anyhow::Result<Done> {
        self.run_plans(args, |plan| script(&plan.id))
    }

    /// Like `run`, for a store whose behavior depends on the whole plan.
    pub(super) fn run_plans(
        &self,
        args: &Args,
        script: impl FnMut(&PlannedRun) -> Script,
    ) -> anyhow::Result<Done> {
        let session = Session {
            out: self.out(),
            part: args.part,
            resume: args.resume.clone(),
            jobs: None,
            stop_on_violation: false,
            has_budget: args.budget.is_some(),
            is_rerun: args.is_rerun,
            random_seed: Seed(0),
        };
        let PlannedSuite { choice, log, standard, runs, targets, .. } =
            prepare(args.choice(), &session, self.suite(args), &|_| {}, &KnownTargets::default())?;

        let budget = args.budget.map(Duration::from_secs);
        self.execute(args, targets, script, |batch, progress| {
            let mut suite =
                SuiteRun::new(batch, log, Options { standard, budget, waived: choice.waive })?;
            suite.run(&runs, progress)?;
            suite.conclude()
        })
    }

    /// Like `splitbrain explore -n 2`.
    pub(super) fn explore(
        &self,
        args: &Args,
        mut script: impl FnMut(&RunId) -> Script,
    ) -> anyhow::Result<Done> {
        let options = explore::Options {
            plans: Some(2),
            budget: args.budget.map_or(Duration::from_secs(3600), Duration::from_secs),
            waived: vec![splitbrain_record::Waiver::Machine],
            ..explore::Options::default()
        };
        let (explorer, log) = Explorer::new(
            self.subject(args),
            options,
            Seed(args.seed),
            args.resume.as_deref(),
            &|_| {},
        )?;
        let script = |plan: &PlannedRun| script(&plan.id);
        self.execute(args, Targets::open(&explorer.targets(), 1)?, script, |batch, _| {
            let mut campaign = Campaign::new(batch, log)?;
            explorer.run(&mut campaign)?;
            campaign.batch.directory.read_summary()
        })
    }

    /// Like `splitbrain replay --prove`. The old build, if there is one, has another `mode`.
    pub(super) fn prove(
        &self,
        run: &Path,
        has_old: bool,
        args: &Args,
        mut script: impl FnMut(&RunId) -> Script,
    ) -> anyhow::Result<Done> {
        let kinds = KnownTargets::default();
        let recorded = RecordedRun::open(run, None, &kinds)?;
        let replay = ReplayPlan::new(&recorded);
        let target = &replay.plan.target;
        let old = has_old
            .then(|| build_with(target, &[("mode".into(), "old".into())].into(), &kinds).unwrap());
        let proof = Proof::new(&recorded, &replay, target.clone(), old, &kinds)?;

        let plans: Vec<PlannedRun> = [&proof.new].into_iter().chain(&proof.old).cloned().collect();
        let log =
            Log::open(suite::header(&plans, None, Seed(args.seed), None)?, args.resume.as_deref())?;
        let script = |plan: &PlannedRun| script(&plan.id);
        self.execute(args, Targets::open(&plans, 1)?, script, |batch, _| {
            proof.run(&mut Campaign::new(batch, log)?, 40, false, &|_, _| {})
        })
    }

    /// Like `splitbrain merge`.
    pub(super) fn merge(&self, parts: &[PathBuf]) -> anyhow::Result<Done> {
        let merged = merge::merge(&merge::open(parts)?, self.new_directory()?)?;
        let directory = merged.directory.path().to_path_buf();
        Ok(Done {
            directory,
            summary: Some(merged.summary),
            started: Vec::new(),
            notes: Vec::new(),
        })
    }

    /// Returns the arguments for each command that `splitbrain run --failed` stands for, beside the `given` ones.
    pub(super) fn failed(&self, given: &Args) -> Vec<Args> {
        let to_args = |failed| {
            let Choice { only, set, seed, draws, .. } =
                Choice { seed: None, ..given.choice() }.inherit(failed, None).unwrap();
            let mode = set.first().map(Assignment::value);
            let seed = seed.unwrap().0;
            Args { only, mode, seed, draws, is_rerun: true, fail_fast: true, ..given.clone() }
        };
        Earlier::list(&self.out()).failed(|_| true).unwrap().into_iter().map(to_args).collect()
    }

    fn new_directory(&self) -> std::io::Result<SuiteDirectory> {
        SuiteDirectory::create(&self.out(), "20270101-100000", "s")
    }

    fn execute(
        &self,
        args: &Args,
        targets: Targets,
        mut script: impl FnMut(&PlannedRun) -> Script,
        command: impl FnOnce(Batch<'_>, &Arc<dyn Progress>) -> anyhow::Result<SuiteRecord>,
    ) -> anyhow::Result<Done> {
        let machine = Machine::new(&mut script, args.signal);
        let directory =
            args.resume.as_deref().map_or_else(|| self.new_directory(), SuiteDirectory::resume)?;
        let origin = Origin {
            name: "s".to_string(),
            suite_sha256: None,
            seed: Seed(args.seed),
            command: "splitbrain".to_string(),
            started: "2027-01-01T10:00:00Z".to_string(),
            part: args.part.map(Part::record),
            repeat: None,
            has_answer: false,
            given_settings: Vec::new(),
            scenarios: Vec::new(),
        };
        let batch = Batch {
            executor: &machine,
            targets,
            directory: directory.clone(),
            origin,
            keep_data: false,
            fail_fast: args.fail_fast,
            jobs: args.jobs,
            began: machine.now(),
        };

        let notes = Arc::new(Notes::default());
        let summary = match command(batch, &(notes.clone() as Arc<dyn Progress>)) {
            Err(error) if error.is::<Killed>() => None,
            summary => Some(summary?),
        };
        let notes = notes.0.lock().clone();
        Ok(Done {
            directory: directory.path().to_path_buf(),
            summary,
            started: machine.started.take(),
            notes,
        })
    }
}

/// Returns the result that `splitbrain check` gives.
pub(super) fn check(directory: &Path) -> RunResult {
    results::check::check(&SuiteDirectory::at(directory), &|_| {}).unwrap().summary.result
}

/// Returns a script under which the run with this name differs from all others, which pass.
pub(super) fn only(name: &str, script: Script) -> impl FnMut(&RunId) -> Script {
    move |id| if id.to_string() == name { script } else { Script::Passes }
}

pub(super) fn passes(_: &RunId) -> Script {
    Script::Passes
}
