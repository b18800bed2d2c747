//! The parts that we compose plans from, as defined in `parts.yaml` and `shapes.yaml`.
//!
//! A plan has a shape, and one part from each dimension that the shape uses. For example, a plan
//! with the `composed` shape might combine the state `lagging-follower`, the fault `power-failure`,
//! the victim `leader` and the aftermath `heal`. Every plan also gets a workload, a guarantee and a
//! cluster size.

use std::collections::BTreeMap;
use std::path::Path;

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use splitbrain_config::usage::usage;
pub(crate) use splitbrain_record::Dimension;
use splitbrain_record::{Diagnostic, Leaders, Use};
use splitbrain_results::input;
use splitbrain_targets::Settings;
use splitbrain_targets::description::FileRole;
use splitbrain_targets::loading::{SPARES, VALUE_SIZE};
use splitbrain_testbed::machine::KernelFeature;

use super::calibration::{Calibration, Cause};
use super::template::Choices;
use super::variables::max_drift;
use crate::Refusal;
use crate::subject::{Subject, Variant};

/// The shape for plans that we record for crash images.
pub const CRASH_IMAGES: &str = "crash-images";

/// The labels for the fault that brings about a plan's state, and for the plan's main fault.
pub(crate) const CAUSE: &str = "cause";
pub(crate) const MAIN_FAULT: &str = "fault";

/// A property that the store must have for a part to make sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Need {
    /// The status names one leader.
    KnownLeader,
    /// The status doesn't name a single leader.
    NoKnownLeader,
    /// There are many leaders, or none.
    NoSingleLeader,
    /// Another node takes over automatically when the leader crashes.
    Failover,
    /// Another node takes over when the leader is cut off from its peers.
    FailoverByCut,
    /// The target says that no node takes over by itself.
    NoFailover,
    /// Another node takes over only when it is promoted.
    ManualFailover,
    /// The cluster has several nodes.
    Peers,
    /// The cluster can lose a node and keep a majority.
    Minority,
    /// The nodes talk to each other, and not just to services.
    PeerLinks,
    /// The nodes don't only exchange datagrams.
    Connections,
    /// The nodes depend on no service, such as a coordinator.
    NoServices,
    /// The target says which files are snapshots, and how to make them frequent.
    SnapshotFiles,
    /// The target says how to make snapshots frequent.
    Snapshots,
    /// The target can remove a member.
    Members,
    /// The target can start a spare node.
    Spare,
    /// A new member begins as a learner.
    Learners,
    /// The nodes write files, and we can hold their system calls.
    FileCalls,
    /// The opposite of `FileCalls`.
    NoFileCalls,
    /// The target has the setting `value-size`.
    LargeValues,
    /// The target says how far a clock may drift.
    Drift,
    /// The guarantee covers locks.
    Locks,
    /// The target has a way to promote a node.
    Promote,
    /// The target has tasks, and the guarantee doesn't skip `maintenance`.
    Tasks,
    /// The nodes know each other only by their host names.
    HostNames,
    /// The user named a previous version.
    Upgrade,
    /// The user also asked for a rollback to that version.
    Rollback,
    /// The workload is one of ours, so we know what the store should hold.
    History,
    /// The workload is the user's own commands.
    Commands,
    /// The nodes are not an application's workers, unless those talk to each other.
    Store,
}

/// Something that must happen in a run for it to count as coverage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Goal {
    /// The lagging node installs a snapshot. We can only check this if the target has
    /// `snapshots.log`.
    SnapshotInstallation,
    /// A cut-off node gets a request after the others have acknowledged a newer write.
    StaleWindow,
}

/// One option in a dimension, such as `kill` in the fault dimension.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Part {
    pub name: String,
    #[serde(skip)]
    pub dimension: Dimension,
    /// The part's relative frequency or, for a shape, its relative share of the time. Defaults to
    /// 1. With 0, the part is only used if something asks for it by name.
    weight: Option<u32>,

    /// Other names that `only` can use to refer to this part.
    is: Vec<String>,
    /// The parts in other dimensions that this part combines with; by default all of them.
    only: BTreeMap<Dimension, Vec<String>>,
    /// Whether this part is a guarantee, or a cluster size that a guarantee names.
    #[serde(skip)]
    pub is_guaranteed: bool,
    pub needs: Vec<Need>,
    pub reaches: Option<Goal>,
    /// For a shape, the dimensions that it draws from, besides the guarantee, the workload and the
    /// size.
    parts: Vec<Dimension>,
    pub choose: Choices,
    /// Further settings for the target. Those for snapshots take precedence.
    #[serde(skip)]
    pub settings: Settings,
    pub faults: Vec<Json>,
    pub steps: Vec<StepTemplate>,
}

/// One of a test's `steps`, in `parts.yaml` notation.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct StepTemplate {
    /// What a store must have, or we leave the step out.
    pub needs: Vec<Need>,
    pub repeat: Option<u16>,
    pub faults: Vec<Json>,
    /// How often the majority changes in a walk that follows the `faults`.
    pub walk: Option<usize>,
}

impl Part {
    /// Returns a shape that has no faults yet.
    pub(crate) fn shape(name: &str, choose: Choices) -> Part {
        Part { name: name.to_string(), choose, ..Part::default() }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.name).chain(&self.is)
    }

    pub(crate) fn weight(&self) -> u32 {
        self.weight.unwrap_or(1)
    }

    /// Returns whether this part's faults are drawn from a mix, and so don't depend on each other.
    pub(crate) fn has_mix(&self) -> bool {
        self.choose.contains_key("mix")
    }

    /// Returns the other dimensions in a plan with this shape.
    pub(crate) fn dimensions(&self) -> impl Iterator<Item = Dimension> {
        self.parts.iter().copied().chain(Dimension::IN_EVERY_PLAN)
    }

    pub(crate) fn combines_with(&self, other: &Part) -> bool {
        self.allows(other) && other.allows(self)
    }

    fn allows(&self, other: &Part) -> bool {
        let is_meant = |name: &String| other.names().any(|own| own == name);
        self.only.get(&other.dimension).is_none_or(|names| names.iter().any(is_meant))
    }

    fn with_value(dimension: Dimension, name: String, variable: &str, value: Json) -> Part {
        Part {
            name,
            dimension,
            choose: [(variable.to_string(), vec![value])].into(),
            ..Part::default()
        }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    choose: Choices,
    parts: BTreeMap<Dimension, Vec<Part>>,
}

/// All parts, ordered by dimension.
#[derive(Clone, Default)]
pub(crate) struct Catalog {
    /// Default options for the variables that none of a plan's parts define.
    pub defaults: Choices,
    pub parts: Vec<Part>,
}

impl Catalog {
    /// Loads the parts that `explore` composes plans from, such as a kind of fault or a workload.
    /// We read the built-in parts and then the user's `file`, whose parts replace any with the same
    /// name. We then adapt them to the store, and add a part for each of its guarantees and cluster
    /// sizes.
    pub(crate) fn load(subject: &Subject, file: Option<&Path>) -> anyhow::Result<Catalog> {
        let mut catalog = Catalog::default();
        catalog.read("parts.yaml", include_str!("parts.yaml"))?;
        catalog.read("shapes.yaml", include_str!("shapes.yaml"))?;
        if let Some(file) = file {
            let name = file.display().to_string();
            let text = input::read_to_string(file)
                .map_err(|error| usage(format!("cannot read {name}: {error}")))?;
            catalog.read(&name, &text)?;
        }

        if subject.given.is_suite {
            catalog.use_own_load(subject);
        }

        catalog.add_guarantees(subject)?;
        catalog.add_sizes(subject);
        catalog.parts.sort_by_key(|part| part.dimension);
        Ok(catalog)
    }

    /// Looks up a plan's parts by name.
    pub(crate) fn named(&self, names: &[String]) -> Vec<&Part> {
        names.iter().filter_map(|name| self.find(name)).collect()
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Part> {
        self.parts.iter().find(|part| part.name == name)
    }

    fn read(&mut self, name: &str, text: &str) -> anyhow::Result<()> {
        let (file, _): (File, _) =
            splitbrain_config::parse(name, text).map_err(|error| usage(error.to_string()))?;

        self.defaults.extend(file.choose);
        for (dimension, parts) in file.parts {
            for part in parts {
                self.parts.retain(|old| old.name != part.name);
                self.parts.push(Part { dimension, ..part });
            }
        }
        Ok(())
    }

    /// Replaces all workloads with the workload from the user's suite, which stands in for each of
    /// them.
    fn use_own_load(&mut self, subject: &Subject) {
        let name = subject.variants[0].base.workload.name().to_string();
        let own = Part { name, dimension: Dimension::Workload, ..Part::default() };

        self.parts.retain(|part| part.dimension != Dimension::Workload);
        for part in &mut self.parts {
            part.only.remove(&Dimension::Workload);
        }
        self.parts.push(own);
    }

    /// Adds a part for each guarantee. The part only combines with that guarantee's cluster sizes.
    fn add_guarantees(&mut self, subject: &Subject) -> anyhow::Result<()> {
        for (index, variant) in subject.variants.iter().enumerate() {
            let name = &variant.name;
            if self.find(name).is_some() {
                let message = format!("the guarantee name `{name}` is already in use");
                return Err(usage(Diagnostic::new(message, "choose another")));
            }

            let sizes: Vec<String> = variant.sizes.iter().copied().map(size_name).collect();
            self.parts.push(Part {
                only: [(Dimension::Size, sizes)].into(),
                is_guaranteed: true,
                ..Part::with_value(Dimension::Guarantee, name.clone(), "guarantee", index.into())
            });
        }
        Ok(())
    }

    /// Adds a part for each cluster size that some guarantee uses.
    fn add_sizes(&mut self, subject: &Subject) {
        let variants = &subject.variants;
        let mut sizes: Vec<u16> =
            variants.iter().flat_map(|variant| &variant.sizes).copied().collect();
        sizes.sort_unstable();
        sizes.dedup();

        for &nodes in &sizes {
            let is_usual = variants.iter().any(|variant| variant.sizes[0] == nodes);
            let is_guaranteed =
                variants.iter().any(|variant| variant.guarantee.nodes.contains(&nodes));
            self.parts.push(Part { is_guaranteed, ..size(nodes, is_usual, &sizes) });
        }
    }
}

pub(crate) fn size_name(nodes: u16) -> String {
    if nodes == 1 { "1-node".to_string() } else { format!("{nodes}-nodes") }
}

/// Returns the part for a cluster with `nodes` nodes. `all` lists every size in the search.
fn size(nodes: u16, is_usual: bool, all: &[u16]) -> Part {
    let mut further_names = Vec::new();
    if is_usual {
        further_names.push("usual-size".to_string());
    }
    if nodes > 1 {
        further_names.push("cluster".to_string());
    }
    // If we can't shrink the cluster to three nodes, three-node schedules are still worth running
    // on the larger one.
    if is_usual && nodes > 3 && !all.contains(&3) {
        further_names.push("3-nodes".to_string());
    }

    let weight = match nodes {
        _ if is_usual => 6,
        1 => 3,
        4 => 0,
        _ => 1,
    };
    Part {
        is: further_names,
        weight: Some(weight),
        ..Part::with_value(Dimension::Size, size_name(nodes), "nodes", nodes.into())
    }
}

/// Checks that the store has what a part needs.
pub(crate) fn check_need(
    need: Need,
    variant: &Variant,
    calibration: Calibration,
) -> Result<(), Refusal> {
    let has_leader = variant.description.reports_leader();
    let (is_met, otherwise) = match need {
        Need::NoSingleLeader => {
            (variant.description.general.leaders != Leaders::One, "the target has one leader")
        }
        Need::NoKnownLeader => (!has_leader, "the target has one leader"),
        Need::Upgrade => (variant.upgrade.is_some(), "it needs --upgrade-from"),
        Need::Rollback => (
            variant.upgrade.as_ref().is_some_and(|upgrade| upgrade.can_roll_back),
            "it needs --rollback",
        ),
        Need::History => {
            (!variant.base.workload.is_commands(), "the workload is your own commands")
        }
        Need::Commands => (variant.base.workload.is_commands(), "the workload is built in"),
        Need::Store => (
            !variant.description.is_application() || calibration.resources.peer_links == Use::Used,
            "the workers don't talk to each other",
        ),
        Need::Peers => (variant.base.target.nodes > 1, "there is only one node"),
        Need::Minority => (variant.base.target.nodes > 2, "there are fewer than three nodes"),
        Need::PeerLinks => (
            calibration.resources.peer_links != Use::Unused,
            "the nodes sent nothing to each other",
        ),
        Need::Connections => {
            (calibration.resources.connections != Use::Unused, "the nodes only exchanged datagrams")
        }
        Need::NoServices => (variant.services().is_empty(), "the target has services"),
        Need::SnapshotFiles => (
            variant.description.launch.on_disk.contains_key(&FileRole::Snapshot)
                && variant.description.launch.snapshots.is_some(),
            "the target lacks `on-disk.snapshot` or `snapshots`",
        ),
        Need::Snapshots => {
            (variant.description.launch.snapshots.is_some(), "the target has no `snapshots`")
        }
        Need::Members => (variant.description.admin.remove.is_some(), "the target has no `remove`"),
        Need::Spare => (
            variant.description.launch.spare.is_some()
                && variant.description.general.set.contains_key(SPARES),
            "the target has no `spare`",
        ),
        Need::Learners => {
            (variant.description.status.learners.is_some(), "the target has no `learners`")
        }
        Need::FileCalls => (has_file_calls(variant, calibration), "no file call can be held"),
        Need::NoFileCalls => (!has_file_calls(variant, calibration), "file calls can be held"),
        Need::LargeValues => (
            variant.description.general.set.contains_key(VALUE_SIZE),
            "the target has no setting `value-size`",
        ),
        Need::Drift => {
            (max_drift(&variant.description) > 0, "the target has no `explore.max-drift`")
        }
        Need::Promote => {
            (variant.description.admin.promote.is_some(), "the target has no `promote`")
        }
        Need::Tasks => (
            !variant.description.admin.tasks.is_empty()
                && !variant.guarantee.skip.contains_key("maintenance"),
            "the target has no `tasks`",
        ),
        Need::HostNames => (
            variant.description.names_peers_by_host(),
            "the nodes know each other by their addresses",
        ),
        Need::Locks => (
            !variant.base.workload.is_commands()
                && variant.first_supported(&json!(["lock"])).is_some(),
            "the target has no locks",
        ),
        Need::NoFailover => (!variant.fails_over(), "the target fails over by itself"),
        _ if !has_leader => (false, "the target reports no leader"),
        Need::Failover | Need::FailoverByCut if !variant.fails_over() => {
            (false, "the target has no automatic failover")
        }
        on_failover => failover_need(on_failover, calibration),
    };
    if is_met { Ok(()) } else { Err(Refusal::unsupported(otherwise)) }
}

/// Returns whether a store with a leader fails over as needed, and what to say if it doesn't.
fn failover_need(need: Need, calibration: Calibration) -> (bool, &'static str) {
    let by = |cause| calibration.fails_over_by(cause);
    match need {
        Need::Failover => (by(Cause::Kill), "no node took over automatically"),
        Need::FailoverByCut => (by(Cause::Cut), "no node took over after a partition"),
        Need::ManualFailover => (by(Cause::Promotion), "no failover needed `promote`"),
        _ => (true, ""),
    }
}

fn has_file_calls(variant: &Variant, calibration: Calibration) -> bool {
    variant.description.has_own_processes()
        && calibration.resources.disks != Use::Unused
        && KernelFeature::HeldCalls.check().is_ok()
}
