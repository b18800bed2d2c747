//! Runs random sequences of commands, and checks three rules after each command:
//!
//! 1. A recorded failure never disappears.
//! 2. A pass means that every goal was verified.
//! 3. `check` gives the same result as the command.
//!
//! We compare the results with what the machine did, and not with what the judge concluded.

use std::collections::BTreeSet;
use std::path::PathBuf;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests;
use splitbrain_record::RunResult::{self, Fail, Pass, Undecided};
use splitbrain_record::{Rerun, RunId};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::batch::selection::Part;

use super::machine::{Script, Signal, Started};
use super::project::{Args, Done, Project, check};
use crate::results;

const TESTS: [&str; 4] = ["a", "b", "c", "d"];
const COMMANDS: usize = 10;

/// What wrote a results directory.
#[derive(Clone, Debug)]
enum Command {
    Run,
    Merge,
    Prove { run: PathBuf, has_old: bool },
}

/// A results directory, with all runs that its sessions have started.
#[derive(Clone, Debug)]
struct Results {
    directory: PathBuf,
    command: Command,
    args: Args,
    build: u32,
    started: Vec<Started>,
}

impl Results {
    /// Returns the runs that prove a failure. A proof's old build is meant to fail.
    fn failures(&self) -> impl Iterator<Item = &Started> {
        self.started
            .iter()
            .filter(|run| run.has_failed() && !matches!(run.id.replay, Some(Rerun::Old(_))))
    }

    fn last_attempts(&self) -> impl Iterator<Item = &Started> {
        let mut seen = BTreeSet::new();
        self.started.iter().rev().filter(move |run| seen.insert(run.id.to_string()))
    }

    /// Returns the tests that the command selected.
    fn tests(&self) -> Vec<&'static str> {
        let selected = TESTS
            .into_iter()
            .filter(|test| self.args.only.is_empty() || self.args.only.contains(&test.to_string()));
        self.args.part.unwrap_or(Part { number: 1, of: 1 }).share(selected).collect()
    }

    fn assert_verified(&self) {
        let is_clean = |run: &Started| run.is_finished && run.script == Script::Passes;
        if let Command::Prove { .. } = self.command {
            let is_new = |run: &&Started| matches!(run.id.replay, Some(Rerun::New(_)));
            assert!(
                self.last_attempts().filter(is_new).filter(|run| is_clean(run)).count() >= 24,
                "rule 2: {self:#?}"
            );
            let old_failures = self.started.iter().filter(|run| run.has_failed()).count();
            assert!(old_failures >= 7, "rule 2: {self:#?}");
            return;
        }

        for (position, test) in self.tests().into_iter().enumerate() {
            let last = self.last_attempts().find(|run| run.id.test.name == test);
            let may_be_left_out = self.args.budget.is_some() && position > 0;
            assert!(last.map_or(may_be_left_out, is_clean), "rule 2, test {test}: {self:#?}");
        }
    }
}

struct Sequence {
    project: Project,
    random: Stream,
    build: u32,
    all: Vec<Results>,
    /// The settings and tests that have failed, and have not passed since.
    failing: BTreeSet<(Option<String>, String)>,
    /// The kinds of command that have ended, with their results.
    seen: BTreeSet<(&'static str, RunResult)>,
}

impl Sequence {
    fn step(&mut self) {
        match self.random.random_range(0..12) {
            0..3 => self.run_anew(),
            3..6 => self.resume(),
            6 => self
                .project
                .failed(&Args::default())
                .into_iter()
                .take(1)
                .for_each(|args| self.execute(Command::Run, args)),
            7 | 8 => self.run_parts(),
            9 | 10 => self.prove(),
            _ => self.rebuild(),
        }

        for results in &self.all {
            assert_failures_stand(results);
        }
        let listed: BTreeSet<_> = (self.project.failed(&Args::default()).into_iter())
            .flat_map(|args| args.only.into_iter().map(move |test| (args.mode.clone(), test)))
            .collect();
        assert!(
            listed.is_superset(&self.failing),
            "rule 1: --failed only has {listed:?} of {:?}",
            self.failing
        );
    }

    fn rebuild(&mut self) {
        self.build += 1;
        self.project.build(&self.build.to_string());
    }

    /// Draws the options that may differ between the sessions of one command.
    fn session(&mut self, args: &Args) -> Args {
        let random = &mut self.random;
        let signal = *[Signal::Kill, Signal::Interrupt].choose(random).unwrap();
        Args {
            signal: random.random_bool(0.35).then(|| (signal, random.random_range(0..4))),
            budget: random
                .random_bool(0.4)
                .then(|| random.random_range(1..40))
                .filter(|_| args.part.is_none()),
            jobs: Some(random.random_range(1..4)),
            ..args.clone()
        }
    }

    fn draw_mode(&mut self) -> Option<String> {
        self.random.random_bool(0.3).then(|| "other".to_string())
    }

    fn run_anew(&mut self) {
        let only =
            TESTS.into_iter().filter(|_| self.random.random_bool(0.2)).map(String::from).collect();
        let args = Args {
            only,
            mode: self.draw_mode(),
            seed: self.random.random_range(0..3),
            ..Args::default()
        };
        let args = self.session(&args);
        self.execute(Command::Run, args);
    }

    fn resume(&mut self) {
        let earlier =
            self.all.choose(&mut self.random).filter(|it| !matches!(it.command, Command::Merge));
        let Some(Results { directory, command, args, .. }) = earlier.cloned() else { return };
        let args = self.session(&Args { resume: Some(directory), ..args });
        self.execute(command, args);
    }

    fn run_parts(&mut self) {
        for number in 1..=2 {
            let mode = self.random.random_bool(0.1).then(|| "other".to_string());
            let args =
                self.session(&Args { part: Some(Part { number, of: 2 }), mode, ..Args::default() });
            self.execute(Command::Run, args);
            if self.random.random_bool(0.1) {
                self.rebuild();
            }
        }

        let parts = self.all[self.all.len() - 2..].to_vec();
        let is_one_store =
            parts[0].build == parts[1].build && parts[0].args.mode == parts[1].args.mode;
        let merged = self.project.merge(&[parts[0].directory.clone(), parts[1].directory.clone()]);
        assert_eq!(merged.is_ok(), is_one_store, "rule 2: {merged:?} of {parts:#?}");

        let Ok(done) = merged else { return };
        let mut started: Vec<Started> =
            parts.iter().flat_map(|part| part.started.clone()).collect();
        started.iter_mut().for_each(|run| run.directory = done.directory.join(run.id.to_string()));
        let args = Args { part: None, ..parts[0].args.clone() };
        self.record(Command::Merge, args, Done { started, ..done });
    }

    fn prove(&mut self) {
        let suites = self.all.iter().filter(|results| matches!(results.command, Command::Run));
        let failures: Vec<_> =
            suites.flat_map(|it| it.failures().map(|run| run.directory.clone())).collect();
        let Some(run) = failures.choose(&mut self.random).cloned() else { return };

        if self.random.random() {
            self.rebuild();
        }
        let command = Command::Prove { run, has_old: self.random.random() };
        let args = self.session(&Args::default());
        self.execute(command, args);
    }

    fn execute(&mut self, command: Command, args: Args) {
        let random = &mut self.random;
        let trouble = *[0.0, 0.0, 0.05, 0.5].choose(random).unwrap();
        let is_unfixed = random.random_bool(0.25);
        let script = |id: &RunId| match id.replay {
            Some(Rerun::Old(_)) if !random.random_bool(trouble) => Script::Fails,
            Some(Rerun::New(_)) if is_unfixed => Script::Fails,
            Some(_) if random.random_bool(trouble) => Script::MissesFault,
            // A kill matters most while a failure is only in its run's files.
            None if matches!(args.signal, Some((Signal::Kill, _))) && random.random_bool(0.3) => {
                Script::Fails
            }
            _ if !random.random_bool(trouble) => Script::Passes,
            _ => *[Script::Fails, Script::Overruns, Script::Undecided, Script::Overloaded]
                .choose(random)
                .unwrap(),
        };
        let done = match &command {
            Command::Prove { run, has_old, .. } => self.project.prove(run, *has_old, &args, script),
            _ => self.project.run(&args, script),
        };

        let earlier =
            self.all.iter().find(|results| Some(&results.directory) == args.resume.as_ref());
        let is_other_store = earlier.is_some_and(|earlier| earlier.build != self.build);
        assert_eq!(done.is_err(), is_other_store, "rule 2: {done:?} with {args:?}");
        if let Ok(done) = done {
            self.record(command, args, done);
        }
    }

    fn record(&mut self, command: Command, args: Args, done: Done) {
        let Done { directory, summary, mut started, .. } = done;
        for run in started.iter().filter(|_| matches!(command, Command::Run)) {
            let key = (args.mode.clone(), run.id.test.name.clone());
            if run.has_failed() {
                self.failing.insert(key);
            } else if run.is_finished && run.script == Script::Passes {
                self.failing.remove(&key);
            }
        }
        if let Some(earlier) =
            self.all.extract_if(.., |results| results.directory == directory).next()
        {
            started.splice(..0, earlier.started);
        }
        let results = Results { directory, command, args, build: self.build, started };

        let saved = results::read_summary(&SuiteDirectory::at(&results.directory)).unwrap().result;
        let result = summary.as_ref().map_or(saved, |summary| summary.result);
        assert_eq!((saved, check(&results.directory)), (result, result), "rule 3: {results:#?}");
        if result == Pass {
            assert!(summary.is_some(), "rule 2, killed: {results:#?}");
            results.assert_verified();
        }

        let kind = match results.command {
            Command::Run => "run",
            Command::Merge => "merge",
            Command::Prove { .. } => "prove",
        };
        self.seen.insert((kind, result));
        self.all.push(results);
    }
}

fn assert_failures_stand(results: &Results) {
    for failure in results.failures() {
        let summary = results::read_summary(&SuiteDirectory::at(&results.directory)).unwrap();
        let files = results::rejudge(&failure.directory, &|_| {}).unwrap();
        assert_eq!(
            (summary.result, files.map(|(run, _)| run.result)),
            (Fail, Some(Fail)),
            "rule 1: {results:#?}"
        );
    }
}

#[test]
fn no_sequence_of_commands_loses_a_failure_or_passes_without_its_goals() {
    let mut seen = BTreeSet::new();
    for seed in 0..long_tests::cases(200) {
        let mut sequence = Sequence {
            project: Project::with_kills(&TESTS),
            random: Seed(seed as u64).stream("commands"),
            build: 0,
            all: Vec::new(),
            failing: BTreeSet::new(),
            seen,
        };
        (0..COMMANDS).for_each(|_| sequence.step());
        seen = sequence.seen;
    }

    for kind in ["run", "merge", "prove"] {
        assert!(
            [Pass, Undecided, Fail].iter().all(|result| seen.contains(&(kind, *result))),
            "{seen:?}"
        );
    }
}
