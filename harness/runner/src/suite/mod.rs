//! Suite types, validation and planning.
//!
//! ```text
//! text --config--> Suite --validate--> valid Suite --plan(seed)--> [PlannedRun]
//!  ^                                                                   |
//!  +----------------------------- plan.yaml ---------------------------+
//! ```
//!
//! For example, a test may list `kill: { node: leader, every: 5s, for: 1s }`. Validation checks
//! that the target supports kills and that they fit in the duration. Planning then expands the
//! entry into one fault per repetition, each with a fixed time. We can write the planned run back
//! out as a suite, which is how a run is replayed.
//!
//! docs/reference/suites.md describes every key. The fields' doc comments become the JSON Schema
//! descriptions, so they're written for users.

mod advice;
pub mod alternatives;
pub mod checks;
pub mod conformance;
pub mod database;
pub mod fault;
pub mod gates;
pub mod limits;
pub mod manual;
pub mod mix;
pub mod plan;
pub mod regions;
pub mod scenarios;
pub mod schema;
pub mod settings;
pub mod steps;
pub mod stop;
pub mod template;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod validate;

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::{Rate, Time};
use splitbrain_config::{
    Document, DocumentError, Either, Format, Node, Path, Problem, Step, is_default,
};
use splitbrain_history::level::{Conflicts, Level};
use splitbrain_history::operation::Capability;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Expect, KnownBug, RequiredEvidence, Symptom};
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{DEFAULT_NODES, TargetSpec, like};
use splitbrain_targets::value_size::ValueSize;
use splitbrain_targets::{KnownTargets, embedded};
use splitbrain_workloads::WorkloadSpec;

use checks::Checks;
use fault::FaultSpec;
use gates::Gates;
use mix::Mix;
use regions::Regions;
use stop::Stop;
use validate::size;

pub use splitbrain_config::write;

/// The suite format version that this build reads and writes.
pub const FORMAT_VERSION: u32 = 1;

/// A Splitbrain suite: a store and the tests to run against it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("x-docs" = "docs/reference/suites.md"))]
pub struct Suite {
    /// The suite format version. Splitbrain writes it into plans; you can leave it out.
    #[serde(default = "format_version")]
    pub version: u32,
    /// The suite's name: up to 64 letters, digits, `-`, `_` and `.`.
    pub suite: String,
    /// The seed of all random choices, such as `42` or `0x5eed`; random by default. `--seed` overrides
    /// it.
    pub seed: Option<Seed>,
    /// The store to test, unless a test names its own target. Without a target, your `commands`
    /// test an embedded database in their data directory.
    pub target: Option<TargetSpec>,
    /// The consistency level that the target guarantees, unless a test says otherwise. By default the
    /// strongest.
    pub consistency: Option<Level>,
    /// Which of several writes to a key the target may keep under `eventual` and `regular`, unless
    /// a test says otherwise. By default `any-concurrent` and `last-writer-wins`, respectively.
    pub conflicts: Option<Conflicts>,
    /// The regions for tests that don't set their own.
    pub regions: Option<Regions>,
    /// The default load for your own tests, and the check scripts for every test.
    #[serde(default, skip_serializing_if = "is_default")]
    pub defaults: Defaults,
    /// The assertions that must hold in at least one run, by message, or `"*"` for all declared
    /// assertions. Other "sometimes" assertions that never held are only listed.
    #[serde(default, rename = "require-assertions", skip_serializing_if = "BTreeSet::is_empty")]
    pub require_assertions: BTreeSet<String>,
    /// Whether the standard suite runs as well as `tests`. A suite without tests always runs it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standard: bool,
    /// The standard suite's workload: `commands`, for an application or an embedded database. By
    /// default, it runs every built-in workload that the target supports.
    #[serde(default)]
    #[schemars(schema_with = "splitbrain_workloads::schema::workload")]
    pub workload: Option<WorkloadSpec>,
    /// The standard tests and the parts of a search to leave out, each with its reason, as in
    /// `silence: our client has no timeout`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skip: BTreeMap<String, String>,
    /// Whether to tolerate the `bugs` that the target lists for the release under test; `false` by default.
    #[serde(default, rename = "accept-bugs", skip_serializing_if = "std::ops::Not::not")]
    pub accept_bugs: bool,
    /// The bugs that you tolerate, which fail no test and no search.
    #[serde(
        default,
        deserialize_with = "KnownBug::one_or_several",
        skip_serializing_if = "Vec::is_empty"
    )]
    #[schemars(with = "Either<KnownBug, Vec<KnownBug>>")]
    pub known: Vec<KnownBug>,
    /// Your own tests, at most 200, in the order in which they start.
    #[serde(default)]
    pub tests: Vec<Run>,
}

impl Suite {
    /// Returns whether the suite includes the standard tests.
    pub fn has_standard_tests(&self) -> bool {
        self.standard || self.tests.is_empty()
    }

    /// Returns a test without faults that runs the suite's `workload`, if it has one.
    pub fn baseline(&self) -> Option<Run> {
        let workload = self.workload.as_ref()?;
        let keys = serde_json::json!({ "name": "nothing-breaks", "workload": workload });
        let run: Run = splitbrain_config::from_json(&keys).expect("this is a test");

        let is_embedded = workload.is_commands() && self.target.is_none();
        Some(Run { target: is_embedded.then(TargetSpec::embedded), ..run })
    }
}

fn format_version() -> u32 {
    FORMAT_VERSION
}

/// A test's load and check scripts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Defaults {
    /// The number of clients, from 1 to 1000.
    pub clients: u16,
    /// The operations per second of all clients together, from 1 to 100000, or `max`.
    pub rate: Rate,
    /// The load duration, from 1s to 1h. Faults happen during this time.
    pub duration: Time,
    /// The time after which a client gives up on an operation, whose outcome is then unknown. It is
    /// from 10ms to 60s, and at most `duration`.
    pub timeout: Time,
    /// Your check scripts, by name: commands that run after each test's final reads.
    #[serde(skip_serializing_if = "Checks::is_empty")]
    pub checks: Checks,
}

impl Default for Defaults {
    fn default() -> Self {
        Defaults {
            clients: limits::CLIENTS,
            rate: limits::RATE,
            duration: limits::DURATION,
            timeout: limits::TIMEOUT,
            checks: Checks::new(),
        }
    }
}

/// One test: a new cluster, a workload, and faults.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Run {
    /// The name for the test and its run directory, unique in the suite: up to 64 letters, digits,
    /// `-`, `_` and `.`.
    pub name: String,
    /// The store to test. Defaults to the suite's target.
    pub target: Option<TargetSpec>,
    /// The clients' operations, and the checkers that analyze them.
    #[schemars(schema_with = "splitbrain_workloads::schema::workload")]
    pub workload: WorkloadSpec,
    /// Additional workloads that run at the same time. All share the clients and the rate, and each
    /// is checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "splitbrain_workloads::schema::workloads")]
    pub alongside: Vec<WorkloadSpec>,
    /// The consistency level that the target guarantees. Defaults to the suite's level.
    pub consistency: Option<Level>,
    /// The workloads that have a different level, as in `append: snapshot-isolation`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub levels: BTreeMap<String, Level>,
    /// Which of several writes to a key the target may keep under `eventual` and `regular`.
    /// Defaults to the suite's rule if it has one, otherwise to `any-concurrent` and
    /// `last-writer-wins`, respectively.
    pub conflicts: Option<Conflicts>,
    /// Simulated distances between groups of nodes. Defaults to the suite's regions.
    pub regions: Option<Regions>,
    /// The number of clients, from 1 to 1000. They are distributed over the nodes in turn. Inherited
    /// from `defaults` if omitted.
    pub clients: Option<u16>,
    /// The operations per second of all clients together, from 1 to 100000, whether or not the target
    /// keeps up. With `max`, each client sends its next operation as soon as the last one has ended.
    /// Inherited from `defaults` if omitted.
    pub rate: Option<Rate>,
    /// The load duration, from 1s to 1h. Faults happen during this time. Inherited from `defaults`
    /// if omitted.
    pub duration: Option<Time>,
    /// The time after which a client gives up on an operation, whose outcome is then unknown. It is
    /// from 10ms to 60s, and at most `duration`. Inherited from `defaults` if omitted.
    pub timeout: Option<Time>,
    /// This test's seed. By default it is derived from the suite's seed and the test's name.
    pub seed: Option<Seed>,
    /// The faults to inject, each with its schedule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<FaultSpec>,
    /// Groups of faults that follow one another. Each step begins when the previous one has ended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<steps::Step>,
    /// Additional faults, drawn at random.
    pub mix: Option<Mix>,
    /// Whether a fault waits until all faults with an earlier time have begun or were skipped; `false`
    /// by default. `replay` writes this key into its plan.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "in-order")]
    #[schemars(skip)]
    pub in_order: bool,
    /// Which faults must take effect for the test to pass; `every-fault` by default.
    #[serde(default, skip_serializing_if = "RequiredEvidence::is_every_fault")]
    pub evidence: RequiredEvidence,
    /// Whether all files are synced before the load, so that no power failure loses what the first
    /// start wrote; `true` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "sync-before-load")]
    pub sync_before_load: Option<bool>,
    /// Thresholds on measured values, such as `recovery: "<= 3s"`.
    #[serde(default, skip_serializing_if = "Gates::is_empty")]
    pub gates: Gates,
    /// Your check scripts, by name: commands that run after the final reads, in addition to the
    /// scripts in `defaults`.
    #[serde(default, skip_serializing_if = "Checks::is_empty")]
    pub checks: Checks,
    /// The longest time that a connected majority may take to respond to writes; it must be shorter
    /// than the load. For a target that guarantees progress, the default is half of the load, but at
    /// least 5s and at most `timeouts.settle`. With `leaders: many` it is 3s, or twice the `timeout`
    /// if that is longer.
    pub liveness: Option<Time>,
    /// Whether a connected majority must accept writes within `timeouts.settle`, even if the target
    /// doesn't guarantee that. The standard suite sets this once it has seen a failover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub progress: bool,
    /// When to back up the store, counted from when the load starts. A restored copy is compared
    /// with the history.
    pub backup: Option<Time>,
    /// Known bugs that only this test tolerates, besides the suite's and the target's.
    #[serde(
        default,
        deserialize_with = "KnownBug::one_or_several",
        skip_serializing_if = "Vec::is_empty"
    )]
    #[schemars(with = "Either<KnownBug, Vec<KnownBug>>")]
    pub known: Vec<KnownBug>,
    /// The condition that ends the run; `at-end` by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop: Stop,
    /// The expected verdict; `pass` by default. Anything else makes the test a canary.
    #[serde(default = "pass", skip_serializing_if = "is_pass")]
    pub expect: Expect,
    /// Anomalies and gates that a canary may show besides its anomaly and that anomaly's usual
    /// consequences, such as `[no-crash]`.
    #[serde(default, rename = "may-break", skip_serializing_if = "Vec::is_empty")]
    pub may_break: Vec<Symptom>,
    /// The target for a canary's control run, which differs in one setting and must pass. Required
    /// for canaries, and not allowed in other tests.
    pub control: Option<TargetSpec>,
}

impl Run {
    /// Returns the level that the target guarantees in this run, with its conflict rule.
    pub fn level(&self, suite: &Suite) -> Option<Level> {
        let level = self.consistency.or(suite.consistency)?;

        // A rule in the run's level, as in `eventual=siblings`, takes precedence over the suite's.
        let has_own_rule = self.consistency.is_some_and(|own| own.names_conflicts());
        let inherited = if has_own_rule { None } else { suite.conflicts };
        let rule = self.conflicts.or(inherited);
        Some(rule.and_then(|rule| level.with_conflicts(rule)).unwrap_or(level))
    }

    /// Returns the level at which one of this run's workloads is checked.
    fn level_for(&self, workload: &WorkloadSpec, suite: &Suite) -> Option<Level> {
        self.levels.get(workload.name()).copied().or(self.level(suite))
    }

    /// Returns this run's load, with the suite's defaults filled in.
    fn load(&self, suite: &Suite) -> Defaults {
        let Defaults { clients, rate, duration, timeout, ref checks } = suite.defaults;
        Defaults {
            clients: self.clients.unwrap_or(clients),
            rate: self.rate.unwrap_or(rate),
            duration: self.duration.unwrap_or(duration),
            timeout: self.timeout.unwrap_or(timeout),
            checks: checks.clone().into_iter().chain(self.checks.clone()).collect(),
        }
    }

    /// Returns the run with its workloads adapted to what `target` supports. `target` must be one
    /// of the `kinds`.
    fn adapted_to(&self, target: &TargetSpec, kinds: &KnownTargets) -> Run {
        let mut run = self.clone();

        // A canary and its control have the same workload.
        for target in std::iter::once(target).chain(&self.control) {
            let Some(capabilities) = self.usable_capabilities(target, kinds) else { continue };
            run.workload = run.workload.adapted(&capabilities);
            for workload in &mut run.alongside {
                *workload = workload.adapted(&capabilities);
            }
        }
        run
    }

    /// Returns the target capabilities that this run's workloads may use, or `None` for an unknown
    /// target.
    fn usable_capabilities(
        &self,
        target: &TargetSpec,
        kinds: &KnownTargets,
    ) -> Option<Vec<Capability>> {
        let kind = target.kind_in(kinds)?;
        let settings = target.with_defaults(kinds).all_settings();
        let description = kind.with(&settings);
        let mut capabilities = description.as_ref().unwrap_or(kind).capabilities();

        // A list only returns values, so it wouldn't reveal that a value moved to another key.
        let alters_keys = self.possible_faults().any(|spec| spec.fault.needs().alters_keys);
        // A list of large values soon exceeds what a store returns in one response.
        let has_large_values = ValueSize::from_settings(&settings).largest() >= 1_000;
        if alters_keys || has_large_values {
            capabilities.retain(|capability| {
                !matches!(capability, Capability::List | Capability::AtomicList)
            });
        }
        Some(capabilities)
    }

    /// Returns the first workload that records a history. The gates and the backup refer to it.
    fn built_in_workload(&self) -> Option<&WorkloadSpec> {
        std::iter::once(&self.workload)
            .chain(&self.alongside)
            .find(|workload| !workload.is_commands())
    }

    /// Returns whether the run has no faults, steps or mix.
    pub fn is_fault_free(&self) -> bool {
        self.faults.is_empty() && self.steps.is_empty() && self.mix.is_none()
    }

    /// Returns the scheduled faults, followed by the faults in the steps and in the mix.
    pub fn possible_faults(&self) -> impl Iterator<Item = &FaultSpec> {
        let in_steps = self.steps.iter().flat_map(|step| &step.faults);
        self.faults.iter().chain(in_steps).chain(self.mix.iter().flat_map(|mix| &mix.faults))
    }
}

fn pass() -> Expect {
    Expect::Pass
}

fn is_pass(expectation: &Expect) -> bool {
    *expectation == Expect::Pass
}

/// Reads a suite and validates it against the known target kinds. `file` is the name to show in
/// messages, and target files are resolved relative to it.
///
/// The error lists every problem, except that a syntax error hides everything after it.
pub fn parse(file: &str, text: &str, kinds: &KnownTargets) -> Result<Suite, DocumentError> {
    let mut document = Document::parse(file, text)?;
    let format = Format { schema: &|| schema::schema(kinds), refine: advice::refine };
    let mut suite = document.read::<Suite>(&format);

    if let Some(suite) = &mut suite {
        refuse_any(&mut document, size::count_problems(suite))?;
        refuse_any(&mut document, size::plan_problems(suite))?;

        anchor_commands(suite, file);
        let written = suite.target.clone();
        match complete_targets(suite, &document, kinds) {
            Ok(()) => {
                refuse_any(&mut document, size::target_problems(suite, kinds))?;
                report_problems(&mut document, suite, written.as_ref(), kinds);
            }
            Err(error) if !document.has_problems() => return Err(error),
            Err(_) => {}
        }
    }
    document.finish(suite)
}

/// Fails if a suite has one of these `problems`, which make it too large to look for others.
fn refuse_any(document: &mut Document, problems: Vec<Problem>) -> Result<(), DocumentError> {
    if problems.is_empty() {
        return Ok(());
    }
    for problem in problems {
        document.report(problem);
    }
    document.finish(Some(()))
}

/// Makes the user's command directories absolute, so that a saved plan can find them from anywhere.
fn anchor_commands(suite: &mut Suite, file: &str) {
    let parent = std::path::Path::new(file).parent().filter(|parent| parent.is_dir());
    for workload in suite.tests.iter_mut().map(|run| &mut run.workload).chain(&mut suite.workload) {
        if let WorkloadSpec::Commands(spec) = workload
            && spec.service().is_none()
        {
            let directory = parent.unwrap_or(".".as_ref()).join(&spec.directory);
            spec.directory = directory.canonicalize().unwrap_or(directory);
        }
    }
}

/// Validates a suite, and adds the problems to its document. `written` is its target before `like` was resolved.
fn report_problems(
    document: &mut Document,
    suite: &Suite,
    written: Option<&TargetSpec>,
    kinds: &KnownTargets,
) {
    let mut problems = validate::validate(suite, kinds);
    problems.extend(validate::unused::declared_setting_problems(written, suite));
    problems.retain(|problem| is_certain(&document.root, &problem.path));

    for problem in problems {
        document.report(problem);
    }
}

/// Returns whether a validation problem at `path` is real, rather than a side effect of us removing
/// invalid values while reading the suite.
///
/// A problem in a fault depends on that fault, the load and the target. A problem in any other test
/// key, such as `gates`, also depends on all the test's faults.
fn is_certain(suite: &Node, path: &[Step]) -> bool {
    let is_whole = |node: &Node, key: &str| node.get(key).is_none_or(|child| !child.is_partial);
    let [_, Step::Index(_), rest @ ..] = path else { return !suite.follow(path).is_partial };

    let run = suite.follow(&path[..2]);
    let subject = match rest {
        [Step::Key(faults), Step::Index(_), ..] if faults == "faults" => suite.follow(&path[..4]),
        [Step::Key(_), ..] if is_whole(run, "faults") && is_whole(run, "steps") => {
            suite.follow(&path[..3])
        }
        _ => run,
    };

    let affects_nothing = |key: &String| ["clients", "rate", "seed"].contains(&key.as_str());
    suite.removed_keys.iter().chain(&run.removed_keys).all(affects_nothing)
        && is_whole(suite, "target")
        && is_whole(suite, "defaults")
        && !subject.is_partial
}

/// Resolves a suite's targets: reads target files, follows `like`, and applies each test's
/// overrides to the suite's target.
fn complete_targets(
    suite: &mut Suite,
    document: &Document,
    kinds: &KnownTargets,
) -> Result<(), DocumentError> {
    complete_target(&mut suite.target, Path::from_keys(&["target"]), document, kinds)?;

    for (index, run) in suite.tests.iter_mut().enumerate() {
        let path = Path::from_keys(&["tests"]).index(index);
        complete_target(&mut run.target, path.key("target"), document, kinds)?;
        complete_target(&mut run.control, path.key("control"), document, kinds)?;

        let over = |target: TargetSpec, base: Option<&TargetSpec>| match base {
            Some(base) => target.over(base, kinds),
            None => target,
        };
        run.target = run.target.take().map(|target| over(target, suite.target.as_ref()));
        if run.workload.is_commands() && suite.target.is_none() {
            run.target.get_or_insert_with(TargetSpec::embedded);
        }
        let base = run.target.as_ref().or(suite.target.as_ref());
        run.control = run.control.take().map(|control| over(control, base));
    }
    Ok(())
}

/// Completes the target at path `at` in a suite. Loads its description if it's the user's own, and
/// gives it a size if it has none.
fn complete_target(
    target: &mut Option<TargetSpec>,
    at: Path,
    document: &Document,
    kinds: &KnownTargets,
) -> Result<(), DocumentError> {
    let Some(spec) = target else { return Ok(()) };

    // The user's description is either inline in the suite (`own`), or in a file next to it that's
    // named by `kind`. It's `None` if `kind` isn't such a file, for example because it's a known
    // target.
    let users_description = match &spec.own {
        Some(own) => Some(like::Source { document, at, own }.resolve(kinds)?),
        None => {
            let file = std::path::Path::new(&document.file).with_file_name(&spec.kind);
            like::in_file(&file, kinds)?
        }
    };

    // A nameless target only overrides another target's settings, and inherits that target's size
    // later.
    let is_override = spec.kind.is_empty();
    let lacks_size = spec.nodes == 0;
    if lacks_size && !is_override {
        let description = users_description.as_ref().or_else(|| spec.kind_in(kinds));
        spec.nodes = description.and_then(Description::size).unwrap_or(DEFAULT_NODES);
    }

    if let Some(description) = users_description {
        *spec = spec.clone().with_description(description, kinds);
    } else if let Some(known) = kinds.get(&spec.kind) {
        // A setting can be written directly or under `set`. This normalizes the two forms.
        spec.sort_settings(known);
    }
    Ok(())
}

/// Looks up a shipped suite by name, and returns its file name and text.
pub fn named(name: &str) -> Option<(&'static str, &'static str)> {
    shipped().find(|(file, _)| file.strip_suffix(".yaml") == Some(name))
}

/// Returns the file name and text for each suite that can be run by name. The built-in store's
/// suites come first, such as `shards.yaml` and `faults/kill.yaml`, followed by the real stores'
/// suites.
pub fn shipped() -> impl Iterator<Item = (&'static str, &'static str)> {
    embedded::below("suites").chain(embedded::suites())
}

/// Returns the default suite's file name and text.
pub fn builtin() -> (&'static str, &'static str) {
    named("release").expect("the default suite is embedded")
}
