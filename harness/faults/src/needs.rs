//! Describes what each fault needs, and decides whether a target meets those needs. No other code
//! makes that decision.
//!
//! For example, `clock-jump` needs `Feature::FalseClocks`, which requires our tracer. We can only
//! trace processes that we start ourselves, so we reject the fault for a Compose target before the
//! run starts.

use splitbrain_config::units::Time;
use splitbrain_record::Diagnostic;
use splitbrain_record::{FaultClass, OnData, OnLinks};
use splitbrain_targets::Settings;
use splitbrain_targets::description::{Description, FileRole};
use splitbrain_testbed::machine::KernelFeature;
use splitbrain_testbed::{Instrument, Placement};
use splitbrain_tracer::Skew;

use super::schedule::Schedule;
use super::trigger::Trigger;
use super::{AnyFault, KINDS, Kind, Resource, Selector};

/// Everything that validation, planning and the testbed must know about a fault before it runs.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    /// The features that the target must have. The first missing one is reported.
    pub features: &'static [Feature],
    /// The effect on links, if it is a network fault.
    pub links: Option<OnLinks>,
    /// The effect on stored data, if the fault has one.
    pub data: Option<OnData>,
    /// Whether the fault can turn a stored key into another valid one.
    pub alters_keys: bool,
    /// Whether the fault affects any links between nodes, as opposed to client links only.
    pub has_peers: bool,
    /// Whether the fault affects no links other than those between nodes.
    pub only_peers: bool,
    /// Whether the fault does nothing to its links but drop or reject packets.
    pub only_filters: bool,
    /// The settings that the fault changes on its victims.
    pub settings: Settings,
    /// The role of the files to damage. The target must declare this role in `on-disk`.
    pub files: Option<FileRole>,
    /// The command lines that the fault runs, each with its key.
    pub commands: Vec<(&'static str, String)>,
    /// The name of the target task that the fault runs.
    pub task: Option<String>,
    /// How long the fault takes to become active after it starts.
    pub preparation: Time,
    /// The processes that a suite may name as victims.
    pub victims: VictimKinds,
    /// Whether the victims cannot acknowledge writes while the fault is active.
    pub blocks_clients: bool,
    /// Whether the fault acts on the system call that triggered it.
    pub held_call: bool,
    /// Whether the fault makes the triggering system call fail, and restarts the node if it exits.
    pub fails_call: bool,
    /// The resource that the fault holds on its victims. Ignored for tasks.
    pub holds: Resource,
    /// Whether the fault kills its victims, and may do so while they are paused or starting.
    pub kills: bool,
    /// Whether the fault may release a victim before its planned end.
    pub ends_early: bool,
    /// Whether the fault has no evidence of its own, and so counts only if clients notice it.
    pub client_evidence: bool,
    /// The skew that the fault applies to the clocks.
    pub skew: Skew,
    /// Whether `splitbrain explore` may draw the fault at random.
    pub in_random_plans: InRandomPlans,
}

/// Whether a fault may be part of a random plan. A random plan must never make a correct store lose
/// writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InRandomPlans {
    /// The fault may be drawn together with other faults.
    #[default]
    Allowed,
    /// The fault must be the only one in its plan, because it destroys a copy of the data. Even a
    /// correct store may lose writes if another fault is active too, or if it has no single leader
    /// and that was the only copy.
    Alone,
    /// The fault is never drawn.
    Never,
}

/// What a target must have before we list a kind of fault as supported, whatever its parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prerequisite {
    /// The target must have this feature.
    Feature(Feature),
    /// The target must define at least one task.
    AnyTask,
}

impl Prerequisite {
    fn is_met_by(self, target: &Description) -> bool {
        match self {
            Prerequisite::Feature(feature) => feature.missing_from(target).is_none(),
            Prerequisite::AnyTask => !target.admin.tasks.is_empty(),
        }
    }
}

/// A target feature that a fault depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Splitbrain starts the nodes, and so controls their processes and data directories.
    OwnProcesses,
    /// Splitbrain can send the nodes any signal, and sees their output and their exits.
    Supervision,
    /// Nodes can be killed and restarted, by Splitbrain or by the target's commands.
    Kill,
    /// Nodes can be paused and resumed, by Splitbrain or by the target's commands.
    Pause,
    /// A file layer can inject disk errors: the target's own, or our FUSE file system.
    FileLayer,
    /// All writes can be made to fail: by a file layer if there is one, or else by RLIMIT_FSIZE.
    FailingWrites,
    /// A tracer can skew the nodes' clocks.
    FalseClocks,
    /// A tracer can stop a thread at a function.
    Stalls,
    /// The nodes' status reveals the leader.
    Leader,
    /// The nodes' status includes their log positions.
    Positions,
    /// A node can be asked to become the leader.
    Promote,
    /// Members can be added and removed.
    Membership,
    /// The cluster can be rebuilt from a backup.
    Restore,
    /// The cluster has a spare node.
    SpareNode,
    /// Individual packets between nodes can be dropped, duplicated or reordered.
    Packets,
}

/// The processes that a suite may name as a fault's victims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VictimKinds {
    /// Nodes and services.
    #[default]
    Nodes,
    /// Nodes, services and sidecars.
    Processes,
    /// Anything that has its own links: nodes, spare nodes and services.
    LinkEnds,
}

/// Why a target does not support a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The feature that the target lacks, or the reason given in the target file.
    pub reason: String,
    /// What the user can do about it. `None` if the only option is another kind of fault.
    advice: Option<String>,
}

impl Refusal {
    /// Returns what a user of `target` can do instead. This is slow, since it may try all kinds of fault.
    pub fn help(&self, target: &Description) -> String {
        match &self.advice {
            Some(advice) => advice.clone(),
            None => format!("it supports {}", supported_kinds(target).join(", ")),
        }
    }
}

impl Needs {
    /// Returns the fault classes that these needs imply.
    pub fn classes(&self) -> &'static [FaultClass] {
        use FaultClass::*;

        if self.task.is_some()
            || self.has(Feature::Promote)
            || self.has(Feature::Membership)
            || self.has(Feature::Restore)
        {
            return &[Operator];
        }
        if self.held_call {
            return &[DiskError];
        }
        // A stall includes a pause, so it also belongs to the same class as a pause.
        if self.has(Feature::Stalls) {
            return &[Network, Stall];
        }

        match (self.data, self.resource()) {
            (Some(OnData::UnsyncedLost), _) => &[Restart, PowerFailure],
            (Some(OnData::Damaged | OnData::Corrupted), _) => &[Restart, Damage],
            (_, Resource::Clock) => &[Clock],
            (Some(_), _) => &[DiskError],
            (_, Resource::Links | Resource::Scheduling) => &[Network],
            (None, _) => &[Restart],
        }
    }

    /// Creates needs that require `features`, with defaults for everything else.
    pub(super) fn from_features(features: &'static [Feature]) -> Needs {
        Needs { features, ..Needs::default() }
    }

    /// Creates a network fault's needs. `has_peers` is whether the fault touches links between
    /// nodes.
    pub(super) fn for_links(effect: OnLinks, has_peers: bool) -> Needs {
        Needs { links: Some(effect), has_peers, holds: Resource::Links, ..Needs::default() }
    }

    /// Returns whether the fault needs `feature`.
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns whether the nodes must run under a tracer.
    pub fn is_traced(&self) -> bool {
        self.instrument() == Some(Instrument::Tracer)
    }

    /// Returns whether the victims lose their unsynced data.
    pub fn cuts_power(&self) -> bool {
        self.data == Some(OnData::UnsyncedLost)
    }

    /// Returns the instrumentation that the nodes must be started with.
    pub fn instrument(&self) -> Option<Instrument> {
        self.features.iter().find_map(|feature| match feature {
            Feature::FileLayer | Feature::FailingWrites => Some(Instrument::Disk),
            Feature::FalseClocks | Feature::Stalls => Some(Instrument::Tracer),
            _ => None,
        })
    }

    /// Returns the resource that the fault holds on its victims.
    pub fn resource(&self) -> Resource {
        if self.task.is_some() { Resource::Task } else { self.holds }
    }

    /// Checks that this machine can run the fault against `target`.
    pub fn check_machine(&self, target: &Description) -> Result<(), Diagnostic> {
        if self.has(Feature::Packets) {
            return Placement::choose(target).require_switch("it");
        }
        if self.is_traced() {
            return KernelFeature::Tracing.check();
        }
        if self.has(Feature::FileLayer) && target.launch.disk.is_none() {
            return KernelFeature::FileLayer.check();
        }
        Ok(())
    }

    /// Returns why `target` doesn't meet these needs, or `None` if it does. A missing leader is
    /// reported separately, because choosing another selector can avoid that problem.
    fn unmet_by(&self, target: &Description) -> Option<String> {
        if self.has_peers && target.has_pods() && !self.only_filters {
            return Some(
                "links between pods can only be partitioned, and not with `action: stall`"
                    .to_string(),
            );
        }
        if self.has_peers && target.is_external() && !target.has_pods() {
            let reason = "the links between its nodes do not pass through splitbrain; use `scope: clients` or `command`";
            return Some(reason.to_string());
        }

        let mut features = self.features.iter().filter(|feature| **feature != Feature::Leader);
        features.find_map(|feature| feature.missing_from(target))
    }
}

impl Feature {
    /// Returns why `target` lacks this feature, or `None` if it has it. Much depends on how the
    /// nodes run: as processes that we start, as Compose containers, or externally (someone else
    /// starts them).
    fn missing_from(self, target: &Description) -> Option<String> {
        match self {
            Feature::Kill | Feature::Pause | Feature::Supervision if target.has_pods() => None,
            Feature::OwnProcesses
            | Feature::FileLayer
            | Feature::FailingWrites
            | Feature::Packets
                if target.has_pods() =>
            {
                Some("its nodes are pods, and this needs local processes".to_string())
            }
            Feature::OwnProcesses | Feature::FileLayer if target.containers.compose.is_some() => {
                Some("its nodes are containers, and this needs local processes".to_string())
            }
            Feature::OwnProcesses
            | Feature::Supervision
            | Feature::FileLayer
            | Feature::FailingWrites => require_keys(
                !target.is_external(),
                "`run`: this fault needs nodes that splitbrain starts",
            ),
            Feature::Packets if target.has_own_processes() => target
                .needs_shared_network()
                .map(|why| format!("this fault needs the packet switch, but {why}")),
            // Containers can use the packet switch too, but external nodes cannot.
            Feature::Packets => Feature::Supervision.missing_from(target),
            Feature::Kill => missing_for_kill(target),
            Feature::Pause => missing_for_pause(target),
            // These features need the tracer, which only follows processes that we start, not
            // containers.
            Feature::FalseClocks | Feature::Stalls => Feature::OwnProcesses.missing_from(target),
            Feature::Leader | Feature::Promote if !target.general.leaders.is_one() => Some(
                format!("it has no single leader (`leaders: {}`)", target.general.leaders.name()),
            ),
            Feature::Promote if target.is_sharded() => {
                Some("it is sharded, and this fault cannot name a group".to_string())
            }
            // Positions show when a node that lost its data has caught up. Without one leader there is no
            // shared log to catch up with, so they are not needed.
            Feature::Positions if !target.general.leaders.is_one() => None,
            Feature::Leader => require_keys(
                target.reports_leader(),
                "`leader` or `role`, so the leader is unknown",
            ),
            Feature::Positions => {
                require_keys(target.reports_position(), "pair of `applied` and `committed`")
            }
            Feature::Restore => require_keys(target.admin.restore.is_some(), "`restore`"),
            Feature::Promote => require_keys(target.admin.promote.is_some(), "`promote`"),
            Feature::Membership | Feature::SpareNode => {
                require_keys(target.launch.spare.is_some(), "`spare`, `add` and `remove`")
            }
        }
    }
}

/// Returns a refusal that names the missing `keys`, unless they are present.
fn require_keys(are_present: bool, keys: &str) -> Option<String> {
    if are_present { None } else { Some(format!("the target has no {keys}")) }
}

/// Returns why we can't kill `target`'s nodes and prove it, or `None` if we can.
fn missing_for_kill(target: &Description) -> Option<String> {
    let can_kill = !target.is_external() || target.external.kill.is_some();
    let can_prove = is_on_this_machine(target) || target.external.process.is_some();
    require_keys(can_kill, "`kill` and `start`")
        .or(require_keys(can_prove, "`process`, to prove the effect"))
}

/// Returns why we can't pause `target`'s nodes and prove it, or `None` if we can.
fn missing_for_pause(target: &Description) -> Option<String> {
    let can_pause = !target.is_external() || target.external.pause.is_some();
    let can_ask_kernel = is_on_this_machine(target) && target.external.process.is_none();
    let can_prove = can_ask_kernel || target.external.paused.is_some();
    require_keys(can_pause, "`pause` and `resume`")
        .or(require_keys(can_prove, "`process` and `paused`, to prove the effect"))
}

/// Returns whether `target` uses only loopback addresses. Only then can we assume that the local
/// process listening on a node's address is that node.
fn is_on_this_machine(target: &Description) -> bool {
    target.external.urls.is_empty()
        && target.external.addresses.iter().all(|address| address.is_loopback())
}

impl AnyFault {
    /// Returns why `target` doesn't support this fault with `schedule`, or `None` if it does.
    pub fn refusal(&self, schedule: &Schedule, target: &Description) -> Option<Refusal> {
        refuse_unknown_task(self, target)
            .or_else(|| refuse_unsupported_fault(self, target))
            .or_else(|| refuse_unobservable_event(schedule, target))
            .or_else(|| refuse_unknown_leader(self, schedule, target))
    }
}

/// Rejects a fault that runs a task the target doesn't define.
fn refuse_unknown_task(fault: &AnyFault, target: &Description) -> Option<Refusal> {
    let name = fault.needs().task?;
    if target.admin.tasks.contains_key(&name) {
        return None;
    }

    let names: Vec<&str> = target.admin.tasks.keys().map(String::as_str).collect();
    let help = if names.is_empty() {
        "add it to the target's `tasks`; see docs/reference/targets.md".to_string()
    } else {
        format!("it has the tasks {}", names.join(", "))
    };
    Some(Refusal { reason: format!("the target has no task `{name}`"), advice: Some(help) })
}

/// Rejects a fault if the target lists it in `refuses`, or doesn't meet its needs.
fn refuse_unsupported_fault(fault: &AnyFault, target: &Description) -> Option<Refusal> {
    let declared = target.general.refuses.get(&fault.kind()).cloned();
    let reason = declared.or_else(|| fault.needs().unmet_by(target))?;
    Some(Refusal { reason, advice: None })
}

/// Rejects a schedule that waits for an event we can't observe in this target.
fn refuse_unobservable_event(schedule: &Schedule, target: &Description) -> Option<Refusal> {
    let mut features = schedule.triggers().flat_map(Trigger::features);
    let reason = features.find_map(|feature| feature.missing_from(target))?;
    let help = "this event cannot be observed; choose another, or begin the fault with `at`";
    Some(Refusal { reason, advice: Some(help.to_string()) })
}

/// Rejects a fault or schedule that depends on the leader, if the target doesn't report its leader.
fn refuse_unknown_leader(
    fault: &AnyFault,
    schedule: &Schedule,
    target: &Description,
) -> Option<Refusal> {
    let needs_leader = fault.targets_leader()
        || fault.role().is_some_and(|role| role.is_role() || role == Selector::Leaders)
        || schedule.needs_leader();
    if !needs_leader {
        return None;
    }

    let reason = Feature::Leader.missing_from(target)?;
    let help = if schedule.needs_leader() {
        "remove `follow`, `leader-is` and `other-leader`; `for` and `acknowledged` need no leader"
    } else if fault.form() == Some("leader-side") {
        "write `isolate: random` or `halves: random` instead"
    } else {
        "name a node, or `random`, `minority`, `majority` or `all`"
    };
    Some(Refusal { reason, advice: Some(help.to_string()) })
}

/// Returns the kinds of fault that `target` supports in at least one form.
fn supported_kinds(target: &Description) -> Vec<&'static str> {
    KINDS.iter().filter(|kind| supports_kind(target, kind)).map(|kind| kind.name).collect()
}

/// Returns the kinds of fault that `target` doesn't support in any form.
pub fn unsupported_kinds(target: &Description) -> Vec<&'static str> {
    KINDS.iter().filter(|kind| !supports_kind(target, kind)).map(|kind| kind.name).collect()
}

/// Returns whether `target` meets `kind`'s prerequisite, and the needs of at least one of its
/// examples.
fn supports_kind(target: &Description, kind: &Kind) -> bool {
    if target.general.refuses.contains_key(&kind.id) {
        return false;
    }
    if (kind.prerequisite)().is_some_and(|prerequisite| !prerequisite.is_met_by(target)) {
        return false;
    }

    // Any fault with a `scope` can be limited to client links.
    let is_met =
        |fault: &AnyFault| Needs { has_peers: false, ..fault.needs() }.unmet_by(target).is_none();
    let examples = (kind.examples)();
    examples.is_empty() || examples.iter().any(is_met)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn supported(description: &str) -> Vec<&'static str> {
        supported_kinds(&Description::parse(description).unwrap())
    }

    #[test]
    fn a_target_supports_the_faults_whose_needs_it_meets() {
        let local = supported("{ run: kv, refuses: { stop: it ignores SIGTERM } }");
        assert!(
            ["kill", "power-failure", "clock-drift", "stall"]
                .iter()
                .all(|kind| local.contains(kind))
        );
        assert!(!["stop", "wipe", "promote"].iter().any(|kind| local.contains(kind)));

        let external = supported("{ addresses: ['127.0.0.1:1'], pause: a, resume: b }");
        assert!(["pause", "partition", "command"].iter().all(|kind| external.contains(kind)));
        assert!(!["kill", "slow", "disk-flip"].iter().any(|kind| external.contains(kind)));

        let remote = supported("{ addresses: ['192.0.2.1:1'], kill: a, pause: b, process: c }");
        assert!(remote.contains(&"kill") && !remote.contains(&"pause"));

        let containers = supported("{ compose: compose.yaml, containers: [a, b, c] }");
        assert!(
            ["kill", "stop", "pause", "disk-full"].iter().all(|kind| containers.contains(kind))
        );
        assert!(
            !["wipe", "power-failure", "clock-jump"].iter().any(|kind| containers.contains(kind))
        );
    }
}
