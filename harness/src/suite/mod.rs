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

pub(crate) mod advice;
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

use crate::config::document::{error_of, read};
use crate::config::tagged;
use crate::config::{Document, DocumentError, Path, is_default};
use crate::store::like;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use splitbrain_reports::record::{Expectation, KnownBug, Requirement};
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::workload::WorkloadSpec;

use crate::config::form::Mistake;
use crate::config::tree::Node;
use crate::config::units::{Rate, Time};
use crate::store::spec::{TargetKind, TargetSpec};
use fault::FaultSpec;
use gates::Gates;
use mix::Mix;
use regions::Regions;
use stop::Stop;

pub use crate::config::yaml::write;

use crate::config::embedded;
use crate::config::scalar::read_some;
use crate::store::description::Description;

/// The version of the suite format that this build reads and writes.
pub const FORMAT_VERSION: u32 = 1;

/// A suite as it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Suite {
    /// [`FORMAT_VERSION`] of the writer; people leave it out.
    #[serde(default = "format_version")]
    pub version: u32,
    /// Its name.
    pub suite: String,
    /// The seed of the plans when the command line gives none.
    #[serde(default, deserialize_with = "read_some", skip_serializing_if = "Option::is_none")]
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

impl Suite {
    /// The keys at the top of a suite.
    pub const KEYS: [&'static str; 8] =
        ["version", "suite", "seed", "target", "consistency", "regions", "defaults", "runs"];
}

fn format_version() -> u32 {
    FORMAT_VERSION
}

/// What every run of a suite takes that does not say otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Run {
    /// Its name, unique in the suite; also its folder.
    pub name: String,
    /// What is broken; the suite's target when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<TargetSpec>,
    /// What the clients do.
    #[serde(deserialize_with = "tagged::read")]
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
    #[serde(default, deserialize_with = "read_some", skip_serializing_if = "Option::is_none")]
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
    pub known: Vec<KnownBug>,
    /// When it ends.
    #[serde(default, deserialize_with = "tagged::read", skip_serializing_if = "is_default")]
    pub stop: Stop,
    /// What the verdict must be.
    #[serde(default = "pass", deserialize_with = "tagged::read", skip_serializing_if = "is_pass")]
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

/// What a suite is, where there is none.
pub(crate) const A_SUITE: &str = "a suite: `suite`, `target`, `runs`";

/// Reads a suite and makes sure that it makes sense for these kinds of target. `file` names the
/// text in messages.
///
/// # Errors
///
/// [`DocumentError`] with every problem found and its place. Where the text is no YAML, only the first.
pub fn parse(file: &str, text: &str, kinds: &[TargetKind]) -> Result<Suite, DocumentError> {
    // Some editors put a byte order mark in front; YAML allows it.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let (suite, document, mut mistakes) = read::<Suite>(file, text)?;
    let tree = &document.root;
    let is_cut_short = suite.is_none() || tree.is_partial;
    if let Some(mut suite) = suite {
        match complete_targets(&mut suite, &document, kinds) {
            Err(error) if mistakes.is_empty() => return Err(error),
            Err(_) => {}
            Ok(()) => {
                let findings = validate::validate(&suite, kinds);
                let certain = findings.into_iter().filter(|it| tree.is_whole_around(&it.path));
                mistakes.extend(certain.map(|finding| Mistake::found(finding, tree)));
            }
        }
        if mistakes.is_empty() {
            return Ok(suite);
        }
    }
    Err(error_of(file, text, mistakes).cut_short(is_cut_short))
}

/// Reads a workload from JSON, as suites have it.
///
/// # Errors
///
/// What is wrong with it.
pub fn workload(json: &Json) -> Result<WorkloadSpec, String> {
    tagged::read(&Node::from(json)).map_err(|error| error.to_string())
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
