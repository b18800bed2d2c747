//! The standard tests, as `tests.yaml` defines them.

use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value as Json;
use splitbrain_config::units::Time;
use splitbrain_record::{FaultKind, Resources, Use};

use super::transition::Transition;
use crate::application::{Role, Victim};
use crate::plans::calibration::Cause;
use crate::plans::catalog::{Need, StepTemplate};
use crate::plans::template::Choices;
use crate::subject::Variant;

/// The standard tests, in order.
pub(crate) static TESTS: LazyLock<&[Test]> = LazyLock::new(|| &FILE.tests);

/// The rare transitions, in the order in which a test goes through them.
pub(super) static TRANSITIONS: LazyLock<&[Transition]> = LazyLock::new(|| &FILE.transitions);

/// The tests that a budget runs first, in that order.
pub(super) static BY_VALUE: LazyLock<&[Cost]> = LazyLock::new(|| &FILE.by_value);

static FILE: LazyLock<File> = LazyLock::new(|| {
    let parsed = splitbrain_config::parse::<File>("tests.yaml", include_str!("tests.yaml"));
    let (mut file, _) = parsed.unwrap_or_else(|error| panic!("{error}"));

    for test in &mut file.tests {
        let own = std::mem::replace(&mut test.choose, file.choose.clone());
        test.prefers_workloads = own.contains_key("if-possible") || own.contains_key("workloads");
        test.choose.extend(own);
    }
    file
});

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    choose: Choices,
    by_value: Vec<Cost>,
    transitions: Vec<Transition>,
    tests: Vec<Test>,
}

/// About how long a test's load takes: a fixed time, and a number of failovers.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Cost {
    pub test: String,
    pub takes: Time,
    pub failovers: u32,
    /// Whether the test runs under any budget.
    #[serde(default)]
    pub always: bool,
}

/// A standard test's template. `tests.yaml` explains the keys.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct Test {
    pub name: String,
    is: Vec<String>,
    pub measures: Option<Measurement>,
    pub(super) insists: bool,
    pub(super) for_each: Option<Role>,
    pub(super) needs: Vec<Need>,
    pub(super) uses: Option<Resource>,
    #[schemars(with = "Option<String>")]
    pub(super) any_of: Option<FaultKind>,
    pub(super) size: Size,
    pub(super) choose: Choices,
    /// Whether `choose` says which workloads to run, or how many.
    #[serde(skip)]
    pub(super) prefers_workloads: bool,
    pub(super) progress: Option<Vec<Need>>,
    pub(super) faults: Vec<Json>,
    pub(super) steps: Vec<StepTemplate>,
    pub(super) at_each_transition: Option<Vec<Json>>,
    pub(super) needs_first_step: bool,
    pub(super) images: Option<Time>,
    pub(super) otherwise: Option<Vec<Json>>,
}

impl Test {
    /// Returns the test's name, followed by the search's names for its faults.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(&self.is)
    }

    /// Returns the copies of this test for a store: one, or one for each process that it hits.
    pub(super) fn instances(&'static self, variant: &Variant) -> Vec<Instance> {
        let victims = match self.for_each {
            Some(role) => variant.victims(role).into_iter().map(Some).collect(),
            None => vec![None],
        };
        victims.into_iter().map(|victim| Instance { template: self, victim }).collect()
    }

    /// Returns whether we need this test's measurement in order to plan or to judge `other`.
    pub(super) fn prepares(&self, other: &Test) -> bool {
        // A partition without a failover only matters if a kill has one.
        let is_kill_for_cut = self.measures == Some(Measurement::Failover(Cause::Kill))
            && other.measures == Some(Measurement::Failover(Cause::Cut));
        let insists_for = self.insists && self.measures == other.measures && !other.insists;
        is_kill_for_cut || insists_for || (self.measures.is_some() && self.stage() < other.stage())
    }

    /// Returns the test's stage. A test is planned once all earlier stages have ended.
    pub(super) fn stage(&self) -> u8 {
        match self.measures {
            Some(Measurement::Baseline) => 0,
            Some(_) if self.insists => 2,
            Some(Measurement::Failover(Cause::Cut | Cause::Kill)) => 1,
            // A store that fails over automatically may reject a promotion.
            Some(Measurement::Failover(Cause::Promotion)) => 2,
            // Crash images don't depend on the failover time.
            None if self.images.is_some() => 1,
            None => 3,
        }
    }
}

/// The cluster sizes that a test may draw.
#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Size {
    #[default]
    Usual,
    Any,
    /// One of the tests with this size gets five nodes, and the others the usual size.
    Large,
}

/// A standard test, with the process that it hits.
pub(crate) struct Instance {
    pub template: &'static Test,
    pub(super) victim: Option<Victim>,
}

impl Instance {
    /// Returns a name such as `pause` or `db-outage`.
    pub(super) fn name(&self) -> String {
        match &self.victim {
            Some(victim) => format!("{}-{}", victim.name, self.template.name),
            None => self.template.name.clone(),
        }
    }
}

/// Returns all standard tests that a store may have, in order.
pub(super) fn instances(variant: &Variant) -> impl Iterator<Item = Instance> {
    TESTS.iter().flat_map(|test| test.instances(variant))
}

/// What the later tests learn from a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Measurement {
    /// The latency, and the resources in use.
    Baseline,
    /// The failover time, and the resources that a failover uses.
    Failover(Cause),
}

/// Something that a fault acts on.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Resource {
    /// TCP connections between nodes.
    Connections,
    Disks,
    WallClock,
}

impl Resource {
    /// Describes the evidence that the store doesn't use this resource, if there is any.
    pub(super) fn why_unused(self, seen: Resources) -> Option<&'static str> {
        let (usage, why) = match self {
            Resource::Connections if seen.peer_links == Use::Unused => {
                (seen.peer_links, "the nodes sent nothing to each other")
            }
            Resource::Connections => (seen.connections, "the nodes only exchanged datagrams"),
            Resource::Disks => (seen.disks, "the load changed no file in `{data}`"),
            Resource::WallClock => (seen.wall_clock, "no node read its wall clock"),
        };
        (usage == Use::Unused).then_some(why)
    }
}
