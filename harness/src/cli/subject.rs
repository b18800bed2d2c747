//! Loads the store that a search tests. The user can give a target name, a target file, or a test
//! in a suite.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use splitbrain_config::Document;
use splitbrain_history::level::Level;
use splitbrain_history::seed::Seed;
use splitbrain_record::Diagnostic;
use splitbrain_runner::suite::settings::{self, Assignment};
use splitbrain_runner::suite::{self, Suite};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::TargetSpec;

use super::{Failure, sources};
use crate::search::subject::{Given, Subject};

/// The arguments that name the store.
#[derive(clap::Args)]
pub(super) struct SubjectArgs {
    /// Target name (NAME or NAME@VERSION), target file, or suite file. A suite also fixes the workload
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
    /// Consistency level that the store guarantees; by default the target's level. If it declares none:
    /// the strongest, or `eventual` without a single leader
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Level>,
}

impl SubjectArgs {
    /// Loads and validates the store. Also returns the seed to use: `seed` if given, then the
    /// suite's seed, and otherwise a random one.
    pub(super) fn load(
        &self,
        seed: Option<Seed>,
        kinds: &KnownTargets,
    ) -> Result<(Subject, Seed), Failure> {
        let is_suite = is_suite(&self.target, kinds);
        let suite = if let Some(directory) = &self.commands {
            if is_suite {
                return Err(Failure::usage(Diagnostic::new(
                    "--commands needs a target, but got a suite",
                    "write `workload: { commands: { in: DIR } }` in the suite instead",
                )));
            }
            self.suite_of_commands(directory, kinds)?
        } else if is_suite {
            let (loaded, _) = sources::load_one(Some(&self.target), seed)?;
            self.adapt(loaded, kinds)?
        } else {
            self.suite_of_target(kinds)?
        };

        let seed = seed.or(suite.seed).unwrap_or_else(sources::random_seed);
        let plan = sources::plan_one(&suite, seed, self.only.as_deref())?;

        let settings = self.set.iter().map(|assignment| assignment.name().to_string()).collect();
        Ok((
            Subject::new(
                plan,
                Given { is_suite: is_suite || self.commands.is_some(), settings },
                kinds,
            )?,
            seed,
        ))
    }

    /// Returns a suite with a single test, using the first workload that the target supports.
    fn suite_of_target(&self, kinds: &KnownTargets) -> Result<Suite, Failure> {
        let run = json!({ "target": self.target.display().to_string() });
        suite_with_any_workload("explore", &run, kinds, &|suite| self.adapt(suite, kinds))
    }

    fn suite_of_commands(&self, directory: &Path, kinds: &KnownTargets) -> Result<Suite, Failure> {
        let run = json!({ "target": self.target.display().to_string(), "clients": 3 });
        let workload = json!({ "commands": { "in": directory.display().to_string() } });
        self.adapt(suite_with_workload("explore", &run, workload, kinds)?, kinds)
    }

    /// Applies `--set` and `--consistency` to every test.
    fn adapt(&self, suite: Suite, kinds: &KnownTargets) -> Result<Suite, Failure> {
        let (mut suite, _) = settings::apply(suite, &self.set, kinds).map_err(Failure::usage)?;
        for run in &mut suite.tests {
            run.consistency = self.consistency.or(run.consistency);
        }

        if !self.set.is_empty() || self.consistency.is_some() {
            settings::check(&suite, kinds).map_err(Failure::usage)?;
        }
        Ok(suite)
    }
}

/// Returns a suite with a single test built from the keys in `run`. We use the first workload that
/// the target supports after `adapt`, trying registers first.
pub(super) fn suite_with_any_workload(
    name: &str,
    run: &Json,
    kinds: &KnownTargets,
    adapt: &dyn Fn(Suite) -> Result<Suite, Failure>,
) -> Result<Suite, Failure> {
    let try_workload = |workload| suite_with_workload(name, run, workload, kinds).and_then(adapt);

    let register_failure = match try_workload(json!({ "register": { "compare-and-sets": 0 } })) {
        Ok(suite) => return Ok(suite),
        Err(failure) => failure,
    };
    for workload in ["set", "append", "counter", "log", "queue", "lock", "bank"] {
        if let Ok(suite) = try_workload(json!(workload)) {
            return Ok(suite);
        }
    }
    Err(register_failure)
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

/// Returns whether `path` names a suite. A target name takes precedence over a shipped suite with
/// the same name.
pub(super) fn is_suite(path: &Path, kinds: &KnownTargets) -> bool {
    let name = path.display().to_string();
    let without_version = TargetSpec::named_with_version(&name).kind;
    if kinds.names().any(|known| known == without_version) {
        return false;
    }

    let has_runs = |text: String| {
        Document::parse(&name, &text).is_ok_and(|document| document.root.get("tests").is_some())
    };
    name == "-"
        || suite::named(&without_version).is_some()
        || std::fs::read_to_string(path).is_ok_and(has_runs)
}
