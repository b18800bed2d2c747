//! Suites: what people write, made into runs that are known to make sense, and plans that say
//! exactly what will be done.
//!
//! ```text
//! text --yaml--> tree --form--> Suite --validate--> Suite (sound) --plan(seed)--> [PlannedRun]
//!                                 ^                                                   |
//!                                 +------------------- plan.yaml ---------------------+
//! ```
//!
//! Nothing here runs a command of the suite, opens a socket or reads a clock, and the only files are the
//! descriptions that a suite names. The form is described key by key in docs/suite-reference.md. A planned run can
//! be written as a suite of its own, which is how a run is replayed: replay is run.

mod advice;
pub mod fault;
pub mod gates;
pub mod known;
pub mod limits;
pub(crate) mod manual;
pub mod mix;
pub mod plan;
pub mod regions;
pub mod schema;
pub mod settings;
pub mod stop;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod validate;

use crate::config::{Document, DocumentError, Either, Format, Node, Path, Step, is_default};
use crate::store::like;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{Expectation, KnownBug, Requirement};
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::workload::WorkloadSpec;

use crate::config::units::{Rate, Time};
use crate::store::spec::{TargetKind, TargetSpec};
use fault::FaultSpec;
use gates::Gates;
use mix::Mix;
use regions::Regions;
use stop::Stop;

pub use crate::config::write;

use crate::config::embedded;
use crate::store::description::Description;

/// The version of the suite format that this build reads and writes.
pub const FORMAT_VERSION: u32 = 1;

/// A suite as it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(extend("x-docs" = "docs/suite-reference.md"))]
pub struct Suite {
    /// [`FORMAT_VERSION`] of the writer; people leave it out.
    #[serde(default = "format_version")]
    pub version: u32,
    /// Its name.
    pub suite: String,
    /// The seed of the plans when the command line gives none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<Seed>,
    /// The target of every run that names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<TargetSpec>,
    /// What the target of every run promises that does not say otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Level>,
    /// Where the nodes of every run are that does not say otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions: Option<Regions>,
    /// What every run takes that does not say otherwise.
    #[serde(default, skip_serializing_if = "is_default")]
    pub defaults: Defaults,
    /// The runs, in the order in which they are run.
    pub runs: Vec<Run>,
}

fn format_version() -> u32 {
    FORMAT_VERSION
}

/// What every run of a suite takes that does not say otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Defaults {
    /// How many clients.
    pub clients: u16,
    /// How many operations they are asked for.
    pub rate: Rate,
    /// How long clients and faults are at work.
    pub duration: Time,
    /// When an operation is given up.
    pub timeout: Time,
}

impl Default for Defaults {
    fn default() -> Self {
        Defaults {
            clients: limits::CLIENTS,
            rate: limits::RATE,
            duration: limits::DURATION,
            timeout: limits::TIMEOUT,
        }
    }
}

/// One run of a suite as it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Run {
    /// Its name, unique in the suite; also its folder.
    pub name: String,
    /// What is broken; the suite's target when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<TargetSpec>,
    /// What the clients do.
    #[schemars(schema_with = "schema::workload")]
    pub workload: WorkloadSpec,
    /// What the target promises: the strongest level of consistency, if nothing else is said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Level>,
    /// Where its nodes are, and how far that is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions: Option<Regions>,
    /// How many clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<u16>,
    /// How many operations they are asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
    /// How long clients and faults are at work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration: Option<Time>,
    /// When an operation is given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Time>,
    /// The seed of exactly this run, instead of one made from the suite's seed and the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<Seed>,
    /// What goes wrong.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<FaultSpec>,
    /// What else goes wrong, by chance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mix: Option<Mix>,
    /// Whether a fault begins only when all of earlier moments have begun or were skipped: what
    /// the plan of a replay says.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_order: bool,
    /// Rules on measures.
    #[serde(default, skip_serializing_if = "Gates::is_empty")]
    pub gates: Gates,
    /// How long a majority that is up and connected may leave its clients waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub liveness: Option<Time>,
    /// When the store is backed up; a restored copy is compared with what clients saw.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Time>,
    /// What the faults must have hit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub require: Vec<Requirement>,
    /// Bugs that the target is known to have.
    #[serde(
        default,
        deserialize_with = "known::one_or_several",
        skip_serializing_if = "Vec::is_empty"
    )]
    #[schemars(with = "Either<KnownBug, Vec<KnownBug>>")]
    pub known: Vec<KnownBug>,
    /// When it ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop: Stop,
    /// What the verdict must be.
    #[serde(default = "pass", skip_serializing_if = "is_pass")]
    pub expect: Expectation,
    /// For a run that must fail: the target that differs in one switch and must pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<TargetSpec>,
}

impl Run {
    /// How many clients do how much for how long, defaults filled in.
    fn load(&self, suite: &Suite) -> Defaults {
        let Defaults { clients, rate, duration, timeout } = suite.defaults;
        Defaults {
            clients: self.clients.unwrap_or(clients),
            rate: self.rate.unwrap_or(rate),
            duration: self.duration.unwrap_or(duration),
            timeout: self.timeout.unwrap_or(timeout),
        }
    }

    /// Whether nothing goes wrong in it.
    pub fn is_fault_free(&self) -> bool {
        self.faults.is_empty() && self.mix.is_none()
    }

    /// Every fault that it may plan: those with times of their own, then those of its mix.
    pub fn possible_faults(&self) -> impl Iterator<Item = &FaultSpec> {
        self.faults.iter().chain(self.mix.iter().flat_map(|mix| &mix.faults))
    }
}

fn pass() -> Expectation {
    Expectation::Pass
}

fn is_pass(expectation: &Expectation) -> bool {
    *expectation == Expectation::Pass
}

/// Reads a suite and validates it for these kinds of target. `file` names the text in messages, and
/// the files of target descriptions are relative to it.
///
/// The error lists every problem, except that a syntax error hides all after it.
pub fn parse(file: &str, text: &str, kinds: &[TargetKind]) -> Result<Suite, DocumentError> {
    let mut document = Document::parse(file, text)?;
    let format = Format { schema: &|| schema::schema(kinds), refine: advice::refine };
    let mut suite = document.read::<Suite>(&format);
    if let Some(suite) = &mut suite {
        match complete_targets(suite, &document, kinds) {
            Err(error) if !document.has_problems() => return Err(error),
            Err(_) => {}
            Ok(()) => {
                let mut problems = validate::validate(suite, kinds);
                problems.retain(|problem| is_certain(&document.root, &problem.path));
                problems.into_iter().for_each(|problem| document.report(problem));
            }
        }
    }
    document.finish(suite)
}

/// Returns whether a validation problem at `path` is independent of the invalid values that the
/// reader has removed from the suite.
///
/// A problem of a fault depends on that fault, the load and the target. A problem of another key of a
/// run, such as `gates`, also depends on all faults of the run.
fn is_certain(suite: &Node, path: &[Step]) -> bool {
    let is_whole = |node: &Node, key: &str| node.get(key).is_none_or(|child| !child.is_partial);
    let [_, Step::Index(_), rest @ ..] = path else { return !suite.follow(path).is_partial };
    let run = suite.follow(&path[..2]);
    let subject = match rest {
        [Step::Key(faults), Step::Index(_), ..] if faults == "faults" => suite.follow(&path[..4]),
        [Step::Key(_), ..] if is_whole(run, "faults") => suite.follow(&path[..3]),
        _ => run,
    };
    let affects_nothing = |key: &String| ["clients", "rate", "seed"].contains(&key.as_str());
    suite.removed_keys.iter().chain(&run.removed_keys).all(affects_nothing)
        && is_whole(suite, "target")
        && is_whole(suite, "defaults")
        && !subject.is_partial
}

/// Makes whole targets of those that a suite describes in another file, like another one, or only
/// changes.
fn complete_targets(
    suite: &mut Suite,
    document: &Document,
    kinds: &[TargetKind],
) -> Result<(), DocumentError> {
    let file = std::path::Path::new(&document.file);
    let complete = |target: &mut Option<TargetSpec>, at: Path| -> Result<(), DocumentError> {
        let Some(spec) = target else { return Ok(()) };
        let whole = match &spec.own {
            Some(own) => {
                let written = like::Source { document, at, own: &own.description };
                Some(written.whole(kinds, &[])?)
            }
            None => like::in_file(&file.with_file_name(&spec.kind), kinds, &[])?,
        };
        if spec.nodes == 0 && !spec.kind.is_empty() {
            spec.nodes = whole
                .as_ref()
                .and_then(Description::size)
                .unwrap_or(crate::store::spec::DEFAULT_NODES);
        }
        if let Some(whole) = whole {
            *spec = spec.clone().with_description(whole, kinds);
        } else if let Some(kind) = kinds.iter().find(|kind| kind.name == spec.kind) {
            spec.sort_settings(kind);
        }
        Ok(())
    };
    complete(&mut suite.target, Path::of(&["target"]))?;
    for (index, run) in suite.runs.iter_mut().enumerate() {
        complete(&mut run.target, Path::of(&["runs"]).index(index).key("target"))?;
        complete(&mut run.control, Path::of(&["runs"]).index(index).key("control"))?;
        let over = |target: TargetSpec, base: Option<&TargetSpec>| match base {
            Some(base) => target.over(base, kinds),
            None => target,
        };
        run.target = run.target.take().map(|target| over(target, suite.target.as_ref()));
        let base = run.target.as_ref().or(suite.target.as_ref());
        run.control = run.control.take().map(|control| over(control, base));
    }
    Ok(())
}

/// The suites of stores that are broken on purpose: their file names and texts.
pub fn canaries() -> [(&'static str, &'static str); 2] {
    [
        ("seeded-bugs.yaml", include_str!("../../../workloads/suites/seeded-bugs.yaml")),
        ("protections.yaml", include_str!("../../../workloads/suites/protections.yaml")),
    ]
}

/// A suite that comes with the program, by the name of its file without `.yaml`: the name of that file,
/// and its text.
pub fn named(name: &str) -> Option<(&'static str, &'static str)> {
    shipped().find(|(file, _)| file.strip_suffix(".yaml") == Some(name))
}

/// The suites that can be run by name: their file names and texts.
pub fn shipped() -> impl Iterator<Item = (&'static str, &'static str)> {
    std::iter::once(builtin()).chain(embedded::suites())
}

/// The built-in release gate: its file name and its text.
pub fn builtin() -> (&'static str, &'static str) {
    ("release.yaml", include_str!("../../../workloads/suites/release.yaml"))
}
