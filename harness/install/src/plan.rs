//! Decides which steps an installation needs, without changing anything or using the network.
//!
//! For example, if a store's driver and package are both missing, the plan installs any missing
//! tools, builds the driver, unpacks the package, and finally starts a cluster to check it.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::Diagnostic;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::{Suite, database};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;
use splitbrain_targets::installed::{self, Package};
use splitbrain_targets::program::find_program;

use super::recipe;
use super::tools::Tool;
use super::unpack::Request;

/// How much of a store to install.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// The store, and the drivers that its suite needs.
    Everything,
    /// Only the store's drivers, including the driver for `run --url`.
    DriverOnly,
}

/// One installation step.
pub enum Step {
    /// Installs a missing tool from conda-forge.
    Tool(Tool),
    /// Builds the drivers for the named stores.
    Drivers(BTreeSet<String>),
    /// Downloads and unpacks a package.
    Unpack(Box<Request>),
    /// Starts a test's cluster, without faults, to check that the store works.
    Check(Box<PlannedRun>),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Tool(tool) => write!(f, "install {tool} from conda-forge"),
            Step::Drivers(names) => {
                let names: Vec<_> = names.iter().map(String::as_str).collect();
                let noun = if names.len() == 1 { "driver" } else { "drivers" };
                write!(f, "build the {noun} for {} with Cargo", names.join(", "))
            }
            Step::Unpack(request) => request.fmt(f),
            Step::Check(run) => {
                let version = run.target.settings.get(installed::VERSION).cloned();
                write!(
                    f,
                    "check that {} starts",
                    Package { name: run.target.kind.clone(), version }
                )
            }
        }
    }
}

/// The steps needed to install everything that a set of suites requires.
pub struct Plan {
    /// The data directory.
    pub directory: PathBuf,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The tools that the steps need, but that are missing and cannot be installed.
    pub obstacles: Vec<Diagnostic>,
}

impl Plan {
    /// Plans to install whatever `suites` need that this machine lacks.
    pub fn new(suites: &[Suite], scope: Scope, kinds: &KnownTargets) -> anyhow::Result<Plan> {
        let directory = installed::data_directory()?;
        let mut planner = Planner { data: &directory, kinds, needs: Needs::default() };
        for suite in suites {
            planner.add_suite(suite, scope)?;
        }

        let Needs { mut tools, drivers, store_steps, mut obstacles, .. } = planner.needs;
        if !drivers.is_empty() {
            tools.insert(Tool::Cargo);
        }

        let mut steps = Vec::new();
        for tool in tools.into_iter().filter(|tool| !tool.is_present(&directory)) {
            if tool.can_be_installed(&directory) {
                steps.push(Step::Tool(tool));
            } else {
                obstacles.push(tool.missing());
            }
        }

        // Build the drivers first, because recipe scripts and checks may need them.
        if !drivers.is_empty() {
            steps.push(Step::Drivers(drivers));
        }
        steps.extend(store_steps);
        Ok(Plan { directory, steps, obstacles })
    }
}

/// What the suites that we have seen so far need.
#[derive(Default)]
struct Needs {
    tools: BTreeSet<Tool>,
    /// The missing drivers, by store name.
    drivers: BTreeSet<String>,
    /// The packages for which `store_steps` has a step.
    packages: Vec<Package>,
    store_steps: Vec<Step>,
    obstacles: Vec<Diagnostic>,
}

struct Planner<'a> {
    data: &'a Path,
    kinds: &'a KnownTargets,
    needs: Needs,
}

impl Planner<'_> {
    fn add_suite(&mut self, suite: &Suite, scope: Scope) -> anyhow::Result<()> {
        let runs = plan::expand(suite, self.kinds, Seed(1), None).map_err(usage)?;

        // One run per package is enough to see that it starts.
        let mut seen = Vec::new();
        for run in runs {
            let description = run.target.kind_in(self.kinds).expect("the suite is valid").clone();
            self.add_driver(&description);

            let package = run.target.package(&description);
            if scope == Scope::DriverOnly || seen.contains(&package) {
                continue;
            }
            if let Some(package) = &package {
                self.add_package(package)?;
            }
            seen.push(package);
            self.needs
                .store_steps
                .push(Step::Check(Box::new(PlannedRun { faults: Vec::new(), ..run })));
        }

        if scope == Scope::DriverOnly
            && let Some(by_url) = database::description(&suite.suite)
        {
            self.add_driver(&by_url);
        }
        Ok(())
    }

    /// Adds the target's driver if we ship it and it is not installed yet.
    fn add_driver(&mut self, description: &Description) {
        let line = description.client.driver.as_deref().unwrap_or_default();
        let program = line.split_whitespace().next().unwrap_or_default();
        if let Some(store) = installed::shipped_driver(program)
            && find_program(program).is_err()
        {
            self.needs.drivers.insert(store.to_string());
        }
    }

    /// Adds the step that unpacks a package, unless it is installed or already planned.
    fn add_package(&mut self, package: &Package) -> anyhow::Result<()> {
        if package.find().is_some() || self.needs.packages.contains(package) {
            return Ok(());
        }
        self.needs.packages.push(package.clone());

        let recipes = recipe::all();
        let Some(recipe) = recipes.get(&package.name) else {
            let names = recipes.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
            let message = format!("there is no package `{}`", package.name);
            return Err(usage(Diagnostic::new(message, format!("expected one of {names}"))));
        };

        match Request::new(package, recipe, self.data) {
            Ok(request) => {
                self.needs.tools.extend(request.tools());
                self.needs.store_steps.push(Step::Unpack(Box::new(request)));
            }
            Err(obstacle) => self.needs.obstacles.push(obstacle),
        }
        Ok(())
    }
}
