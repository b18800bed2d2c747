//! Loads the store that a search tests. The user can give a target name, a target file, or a test
//! in a suite.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use splitbrain_campaign::standard::StandardSuite;
use splitbrain_campaign::subject::{Given, Subject};
use splitbrain_campaign::suite::store::{
    add_upgrade, for_standard_suite, names, with_first_workload,
};
use splitbrain_history::level::Level;
use splitbrain_history::seed::Seed;
use splitbrain_record::Diagnostic;
use splitbrain_runner::suite::settings::{self, Assignment};
use splitbrain_runner::suite::{self, Run, Suite};
use splitbrain_targets::KnownTargets;

use super::failure::Failure;
use super::sources;

/// The arguments that name the store.
#[derive(clap::Args)]
pub(super) struct SubjectArgs {
    /// Target name (NAME or NAME@VERSION), target file, or suite file. A suite with tests also fixes the workload
    /// and the number of nodes
    #[arg(default_value = "store")]
    target: PathBuf,
    /// With a suite: the test to start from; by default the first
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Use the commands in this directory as the workload, on the target's default settings
    #[arg(long, value_name = "DIR", conflicts_with = "only")]
    commands: Option<PathBuf>,

    /// Override a store setting, such as nodes=5; see `splitbrain list targets`
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<Assignment>,
    /// Consistency level that the store guarantees; by default the target's level, or else the
    /// strongest
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Level>,
    /// Tolerate the bugs that the target lists for the release under test
    #[arg(long)]
    accept_bugs: bool,

    #[command(flatten)]
    upgrade: UpgradeArgs,
}

/// The arguments that name the previous release.
#[derive(Clone, clap::Args, Default)]
pub(super) struct UpgradeArgs {
    /// Also test a rolling upgrade from the release with this setting, such as version=3.4 or
    /// program=./old/server
    #[arg(long, value_name = "NAME=VALUE")]
    pub(super) upgrade_from: Vec<Assignment>,

    /// Also test a downgrade back to that release
    #[arg(long, requires = "upgrade_from")]
    pub(super) rollback: bool,
}

impl UpgradeArgs {
    pub(super) fn is_given(&self) -> bool {
        !self.upgrade_from.is_empty()
    }

    pub(super) fn apply(&self, mut subject: Subject) -> Result<Subject, Failure> {
        add_upgrade(&mut subject, &self.upgrade_from, self.rollback)?;
        Ok(subject)
    }
}

impl SubjectArgs {
    pub(super) fn for_suite(path: PathBuf) -> SubjectArgs {
        SubjectArgs {
            target: path,
            only: None,
            commands: None,
            set: Vec::new(),
            consistency: None,
            accept_bugs: false,
            upgrade: UpgradeArgs::default(),
        }
    }

    /// Loads and validates the store. Also returns the seed to use: `seed` if given, then the
    /// suite's seed, and otherwise a random one.
    pub(super) fn load(
        &self,
        seed: Option<Seed>,
        kinds: &KnownTargets,
    ) -> Result<(Subject, Seed), Failure> {
        let is_suite = sources::is_suite(&self.target, kinds);
        let suite = match &self.commands {
            Some(_) if is_suite => {
                return Err(Failure::usage(Diagnostic::new(
                    "--commands needs a target, but got a suite",
                    "write `workload: { commands: { in: DIR } }` in the suite instead",
                )));
            }
            Some(directory) => self.suite_of_commands(directory, kinds)?,
            None => sources::load_store(&self.target, kinds)?.suite,
        };
        let seed = seed.or(suite.seed).unwrap_or_else(sources::random_seed);
        let suite = self.adapt(suite, kinds)?;

        if suite.has_standard_tests() && self.only.is_none() {
            return Ok((self.upgrade.apply(for_standard_suite(&suite, &self.set, kinds)?)?, seed));
        }
        let plan = sources::plan_one(&suite, seed, self.only.as_deref())?;
        let given = Given {
            is_suite: true,
            settings: names(&self.set),
            skip: suite.skip,
            known: suite.known,
            accepts_bugs: suite.accept_bugs,
        };
        Ok((self.upgrade.apply(Subject::new(plan, given, kinds)?)?, seed))
    }

    fn suite_of_commands(&self, directory: &Path, kinds: &KnownTargets) -> Result<Suite, Failure> {
        let run = json!({ "target": self.target.display().to_string(), "clients": 3 });
        let workload = json!({ "commands": { "in": directory.display().to_string() } });
        suite_with_workload("explore", &run, workload, kinds)
    }

    /// Applies `--set` and `--consistency` to every test.
    fn adapt(&self, suite: Suite, kinds: &KnownTargets) -> Result<Suite, Failure> {
        let (mut suite, _) = settings::apply(suite, &self.set, kinds).map_err(Failure::usage)?;
        suite.consistency = self.consistency.or(suite.consistency);
        suite.accept_bugs |= self.accept_bugs;
        for run in &mut suite.tests {
            run.consistency = self.consistency.or(run.consistency);
            run.levels.retain(|_, _| self.consistency.is_none());
        }

        if !self.set.is_empty() || self.consistency.is_some() {
            settings::check(&suite, kinds).map_err(Failure::usage)?;
        }
        Ok(suite)
    }
}

/// Returns `suite` with its standard tests written out, if it has any.
pub(super) fn with_standard_tests(suite: Suite, kinds: &KnownTargets) -> Result<Suite, Failure> {
    if !suite.has_standard_tests() {
        return Ok(suite);
    }
    let standard = StandardSuite::new(for_standard_suite(&suite, &[], kinds)?, &[], 1, None)?;
    standard.check_names(&suite)?;
    let mut whole = standard.preview(&suite.suite);

    // The user's tests keep what they would have inherited from their own suite.
    for own in &suite.tests {
        let mut target = own.target.clone().or(suite.target.clone());
        target.take_if(|target| Some(target.with_defaults(kinds)) == whole.target);
        let regions = own.regions.clone().or(suite.regions.clone());
        whole.tests.push(Run { target, regions, consistency: own.level(&suite), ..own.clone() });
    }
    Ok(Suite {
        seed: suite.seed,
        defaults: suite.defaults,
        require_assertions: suite.require_assertions,
        ..whole
    })
}

/// Returns a suite with a single test built from the keys in `run`. We use the first workload that
/// the target supports after `adapt`, trying registers first.
pub(super) fn suite_with_any_workload(
    name: &str,
    run: &Json,
    kinds: &KnownTargets,
    adapt: &dyn Fn(Suite) -> Result<Suite, Failure>,
) -> Result<Suite, Failure> {
    with_first_workload(|workload| suite_with_workload(name, run, workload, kinds).and_then(adapt))
}

/// Returns a validated suite with a single test, built from the keys in `run` and this workload.
fn suite_with_workload(
    name: &str,
    run: &Json,
    workload: Json,
    kinds: &KnownTargets,
) -> Result<Suite, Failure> {
    let mut run = run.clone();
    let target = run.as_object_mut().and_then(|keys| keys.remove("target"));
    run["name"] = json!(name);
    run["workload"] = workload;

    let document = json!({ "suite": name, "target": target, "tests": [run] });
    suite::parse("TARGET", &suite::write(&document, &[]), kinds)
        .map_err(|error| Failure::invalid_document(&error))
}
