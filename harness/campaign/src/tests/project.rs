//! A user's directory with a store, a suite and results, and the commands that work on it.

use std::cell::Cell;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use splitbrain_history::seed::Seed;
use splitbrain_record::{RunId, RunResult, SuiteRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::batch::selection::{Globs, Part};
use splitbrain_runner::batch::{Batch, Origin, Progress, Targets};
use splitbrain_runner::pool::Executor as _;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::{self as suites, Suite};
use splitbrain_targets::KnownTargets;
use tempfile::TempDir;

use super::machine::{Killed, Machine, Script, Signal, Started};
use crate::campaign::log::Log;
use crate::campaign::request::Request;
use crate::campaign::{Campaign, merge};
use crate::explore::{self, Explorer};
use crate::replay::{Proof, RecordedRun, ReplayPlan, build_with};
use crate::results;
use crate::standard::StandardSuite;
use crate::subject::{Given, Subject};
use crate::suite::earlier::{Earlier, Failed};
use crate::suite::{self, Options, SuiteRun};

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
    pub budget: Option<u64>,
    pub part: Option<Part>,
    pub fail_fast: bool,
    pub jobs: Option<u32>,
    pub resume: Option<PathBuf>,
    /// A signal, and how many runs end before it arrives.
    pub signal: Option<(Signal, usize)>,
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
    /// How many commands have run.
    clock: Cell<u64>,
}

impl Project {
    /// Creates a project whose suite has these tests, each in YAML without its braces.
    pub(super) fn new(tests: &[String]) -> Project {
        let project = Project {
            root: tempfile::tempdir().unwrap(),
            tests: tests.to_vec(),
            clock: Cell::new(0),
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

    fn out(&self) -> PathBuf {
        self.root.path().join("runs")
    }

    fn suite(&self, args: &Args) -> Suite {
        let (root, mode) = (self.root.path().display(), args.mode.as_deref().unwrap_or("usual"));
        let tests: Vec<String> = self.tests.iter().map(|test| format!("{{ {test} }}")).collect();
        let text = format!(
            "suite: s\nstandard: {}\ntests: [{}]\ntarget: {{ name: kv, run: 'sh {root}/store.sh {{client}} {{data}} {{mode}}', \
             set: {{ mode: {mode} }}, driver: cat, can: [atomic-list] }}",
            args.standard,
            tests.join(", ")
        );
        suites::parse("s.yaml", &text, &KnownTargets::default())
            .unwrap_or_else(|error| panic!("{error}"))
    }

    fn subject(&self, args: &Args) -> Subject {
        let mut suite = self.suite(args);
        suite.tests = Project::with_kills(&["any"]).suite(args).tests;
        let skip = [(explore::CRASH_IMAGES.to_string(), "nothing is recorded".to_string())].into();
        Subject::new(
            plans(&suite, args).remove(0),
            Given { skip, ..Given::default() },
            &KnownTargets::default(),
        )
        .unwrap()
    }

    /// Like `splitbrain run`.
    pub(super) fn run(
        &self,
        args: &Args,
        script: impl FnMut(&RunId) -> Script,
    ) -> anyhow::Result<Done> {
        let mut suite = self.suite(args);
        suite.tests.retain(|test| Globs::new(&args.only).matches(&test.name));
        let mut standard = args
            .standard
            .then(|| StandardSuite::new(self.subject(args), &args.only, 1, args.part).unwrap());
        standard.iter_mut().for_each(|standard| standard.reuse(&Earlier::list(&self.out())));

        let mut header =
            suite::header(&plans(&suite, args), standard.as_ref(), Seed(args.seed), args.part)?;
        header.request = Some(Request {
            set: args.mode.iter().map(|mode| format!("mode={mode}")).collect(),
            is_partial: !args.only.is_empty() || args.part.is_some() || args.budget.is_some(),
            target: standard.as_ref().map(StandardSuite::target),
            ..Request::default()
        });
        let log = Log::open(header, args.resume.as_deref())?;

        let own = plans(&args.part.map_or(suite.clone(), |part| part.select(&suite)), args);
        let mut possible = own.clone();
        possible.extend(standard.iter().flat_map(|standard| plans(&standard.preview("s"), args)));

        let budget = args.budget.map(Duration::from_secs);
        let options =
            Options { standard, budget, waived: vec![splitbrain_record::Waiver::Machine] };
        self.execute(args, &possible, script, |batch, progress| {
            let mut suite = SuiteRun::new(batch, log, options)?;
            suite.run(&own, progress)?;
            suite.conclude()
        })
    }

    /// Like `splitbrain explore -n 2`.
    pub(super) fn explore(
        &self,
        args: &Args,
        script: impl FnMut(&RunId) -> Script,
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
        self.execute(args, &explorer.targets(), script, |batch, _| {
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
        script: impl FnMut(&RunId) -> Script,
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
        self.execute(args, &plans, script, |batch, _| {
            proof.run(&mut Campaign::new(batch, log)?, 40, false, &|_, _| {})
        })
    }

    /// Like `splitbrain merge`.
    pub(super) fn merge(&self, parts: &[PathBuf]) -> anyhow::Result<Done> {
        let merged = merge::merge(&merge::open(parts)?, self.new_directory()?)?;
        self.stamp(&merged.directory);
        let directory = merged.directory.path().to_path_buf();
        Ok(Done {
            directory,
            summary: Some(merged.summary),
            started: Vec::new(),
            notes: Vec::new(),
        })
    }

    /// Returns the arguments for each command that `splitbrain run --failed` stands for.
    pub(super) fn failed(&self) -> Vec<Args> {
        let to_args = |Failed { tests, request, seed, .. }| Args {
            only: Vec::from_iter(tests),
            mode: request.set.first().map(|setting: &String| setting.replace("mode=", "")),
            seed: seed.0,
            fail_fast: true,
            ..Args::default()
        };
        Earlier::list(&self.out()).failed(|_| true).unwrap().into_iter().map(to_args).collect()
    }

    fn new_directory(&self) -> std::io::Result<SuiteDirectory> {
        SuiteDirectory::create(&self.out(), "20270101-100000", "s")
    }

    /// Dates a command's results, because two commands can end within one tick of the file system's clock.
    fn stamp(&self, directory: &SuiteDirectory) {
        self.clock.set(self.clock.get() + 1);
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(self.clock.get());
        File::open(directory.campaign()).unwrap().set_modified(time).unwrap();
    }

    fn execute(
        &self,
        args: &Args,
        plans: &[PlannedRun],
        mut script: impl FnMut(&RunId) -> Script,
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
            targets: Targets::open(plans, 1)?,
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
        self.stamp(&directory);
        let notes = notes.0.lock().clone();
        Ok(Done {
            directory: directory.path().to_path_buf(),
            summary,
            started: machine.started.take(),
            notes,
        })
    }
}

fn plans(suite: &Suite, args: &Args) -> Vec<PlannedRun> {
    plan::expand(suite, &KnownTargets::default(), Seed(args.seed), None).unwrap()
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
