//! A fault's record: what was planned, when it was active, and whether it took effect.
//!
//! For example, suppose we kill n1 for 2 s. `requested` is when we start the kill, and `in_force`
//! is when n1 is confirmed dead. Two seconds later, `heal_requested` is when we start the restart,
//! and `healed` is when the fault is confirmed to be over. The judge later adds the outage, the
//! recovery time and any lost writes.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use thiserror::Error;

use super::{FaultKind, GroupId, Interval, Link};

/// A fault's number in its plan, starting at 1.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct FaultId(pub u32);

/// A step's position in a test, starting at one. Each repetition counts as a step.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(transparent)]
pub struct StepId(pub u32);

/// The record for one planned fault. Times are relative to the run's start, except `planned`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FaultRecord {
    /// The fault's number in the plan.
    pub id: FaultId,
    /// The fault's kind, such as `kill`.
    pub kind: FaultKind,
    /// The fault as planned, such as "leader, outbound, 200ms, for 1s".
    pub description: String,
    /// The parameters apart from the selector and the schedule, such as "outbound" and "200ms".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parameters: Vec<String>,
    /// The name of the target's task that the fault runs, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// The fault's form, such as `isolate` for a partition. Empty if the kind has only one form.
    pub form: String,
    /// The classes that this kind of fault belongs to.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub classes: BTreeSet<FaultClass>,
    /// The nodes that the fault hit.
    pub victims: Vec<NodeId>,
    /// Names for the victims that are sidecars or services, such as `sentinel-1`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sidecars: BTreeMap<NodeId, String>,
    /// The victims that were leaders when they were hit.
    pub leaders: Vec<NodeId>,
    /// The victims that another fault killed, ending this fault for them. Maps each victim to that
    /// other fault.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub killed_by: BTreeMap<NodeId, FaultId>,
    /// In a sharded store, the group in which we chose the victims by role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupId>,
    /// In a sharded store, the groups that each victim led when it was hit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub led: BTreeMap<NodeId, Vec<GroupId>>,
    /// The links that the fault affected.
    pub links: Vec<Link>,
    /// What the fault did to its links.
    pub on_links: OnLinks,
    /// What the fault did to stored data, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_data: Option<OnData>,
    /// Whether the victims may shut down or start while the fault is active. Not every host reports
    /// these events.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_restart: bool,
    /// Whether the fault may be skipped, like one from a `mix`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// The step that the fault belongs to, if it is listed under `steps`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<StepId>,
    /// How many earlier attempts at the fault's step have missed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub retry: u8,
    /// Whether the fault provides no evidence itself, and so only counts if clients noticed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_client_evidence: bool,
    /// The planned start, relative to the load's start. `None` if the fault waits for a condition.
    pub planned: Option<Micros>,
    /// The result of waiting for `when` or `trigger`, if the fault has either.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_wait: Option<WaitResult>,
    /// The result of waiting for `until`, if the fault has one and became active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_wait: Option<WaitResult>,
    /// The event that fired the fault, if it has a trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<TriggerRecord>,
    /// When the injection started.
    pub requested: Option<Micros>,
    /// When the fault was confirmed to be active.
    pub in_force: Option<Micros>,
    /// When the heal started.
    pub heal_requested: Option<Micros>,
    /// When the fault was confirmed to be over.
    pub healed: Option<Micros>,
    /// The TCP backoff: the time from `healed` until the last retransmission that was pending at
    /// that point. `None` if none was pending.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Micros>,
    /// The evidence that the fault took effect, or why there is none.
    pub effect: Effect,
    /// How the target failed during the injection or the heal, if it did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<TargetFailure>,
    /// When the target's failure ended the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<Micros>,
    /// The fault's longest outage, as defined in `measure/outage.rs`. `None` if the fault never
    /// started.
    pub unavailable: Option<Interval>,
    /// In a sharded store, the group that had the longest outage.
    #[serde(default, skip_serializing_if = "GroupId::is_default")]
    pub unavailable_group: GroupId,
    /// The recovery time, as defined in `measure/recovery.rs`. `None` if the fault was not healed.
    pub recovered_after: Option<Interval>,
    /// The lost writes that `measure/loss.rs` attributes to this fault.
    pub lost_writes: Option<u64>,
}

fn is_zero(count: &u8) -> bool {
    *count == 0
}

impl FaultRecord {
    /// Returns when the injection started, or `None` if the fault never became active.
    pub fn began(&self) -> Option<Micros> {
        self.in_force.and(self.requested.or(self.in_force))
    }

    /// Returns whether the fault takes away a node, a disk or a link. Other faults, such as a delay
    /// or a wrong clock, may be harmless, so they make an outage doubtful but never explain it.
    pub fn is_blocking(&self) -> bool {
        if self.links.is_empty() {
            return self.kind.blocks();
        }
        matches!(self.on_links, OnLinks::Cut | OnLinks::CutByTurns)
    }

    /// Returns the earliest time when the store can recover: the heal, plus TCP's backoff.
    pub fn ended(&self) -> Option<Micros> {
        Some(self.healed? + self.backoff.unwrap_or_default())
    }

    /// Whether the fault is an operator task, which may change any group and any membership.
    pub fn is_task(&self) -> bool {
        self.kind == FaultKind::Task
    }

    /// Returns the record for a fault that has not started. It counts as skipped until it does.
    pub fn pending(id: FaultId, kind: FaultKind) -> FaultRecord {
        FaultRecord {
            id,
            kind,
            description: String::new(),
            parameters: Vec::new(),
            task: None,
            form: String::new(),
            classes: BTreeSet::new(),
            victims: Vec::new(),
            sidecars: BTreeMap::new(),
            leaders: Vec::new(),
            killed_by: BTreeMap::new(),
            group: None,
            led: BTreeMap::new(),
            links: Vec::new(),
            on_links: OnLinks::default(),
            on_data: None,
            may_restart: false,
            optional: false,
            step: None,
            retry: 0,
            needs_client_evidence: false,
            planned: None,
            start_wait: None,
            end_wait: None,
            trigger: None,
            requested: None,
            in_force: None,
            heal_requested: None,
            healed: None,
            backoff: None,
            effect: Effect::Skipped("the run ended first".to_string()),
            failure: None,
            failed: None,
            unavailable: None,
            unavailable_group: GroupId::DEFAULT,
            recovered_after: None,
            lost_writes: None,
        }
    }

    /// Returns whether there is evidence that the fault took effect.
    pub fn took_effect(&self) -> bool {
        matches!(self.effect, Effect::Seen(_))
    }
}

/// A class of faults that exercise the same code in a store.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum FaultClass {
    /// Messages are lost or late, because of the network or because a node is paused.
    Network,
    /// A node exits and restarts.
    Restart,
    /// A node loses what it has not synced.
    PowerFailure,
    /// File operations fail or are slow.
    DiskError,
    /// Synced data is changed or lost.
    Damage,
    /// A clock is wrong.
    Clock,
    /// One thread of a node is late.
    Stall,
    /// An operator runs a task, or changes the leader or the members.
    Operator,
}

/// The result of waiting for the right moment to start or end a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WaitResult {
    /// The moment came.
    Met,
    /// We were only waiting for acknowledgements, and the store had stopped giving them, as a safe
    /// store must under this fault. This still tests the situation that the suite describes.
    WritesRefused,
    /// The event did not happen. The text says what was seen instead.
    NoEvent(String),
    /// The condition did not become true. The text names it.
    ConditionFalse(String),
}

impl WaitResult {
    /// Returns why the wait failed to test what the suite describes, or `None` if it succeeded.
    pub fn why_unmet(&self) -> Option<&str> {
        match self {
            WaitResult::Met | WaitResult::WritesRefused => None,
            WaitResult::NoEvent(why) | WaitResult::ConditionFalse(why) => Some(why),
        }
    }
}

/// What a fault does to stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnData {
    /// Calls on the files in the data directory fail or are slow.
    Disturbed,
    /// Syncs hang, and then the data directory loses its unsynced data.
    UnsyncedLost,
    /// The data directory may lose synced data.
    Damaged,
    /// Synced data changes in place, which a node may notice at any later time.
    Corrupted,
    /// A user's command may destroy synced data, anywhere.
    DestroyedByCommand,
    /// In a sharded store, keys move to another group.
    Moved,
}

impl OnData {
    /// Returns whether the fault reaches only the files in the data directory.
    pub fn is_in_data_directory(self) -> bool {
        !matches!(self, OnData::DestroyedByCommand | OnData::Moved)
    }

    /// Returns whether a node may lose data that it had synced.
    pub fn is_destructive(self) -> bool {
        matches!(self, OnData::Damaged | OnData::Corrupted | OnData::DestroyedByCommand)
    }
}

/// The event that triggered a fault.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TriggerRecord {
    /// The node where the event happened.
    pub node: NodeId,
    /// What the node did, such as "became the leader".
    pub what: String,
    /// When the harness saw the event.
    pub at: Micros,
    /// The system call, if the event was one.
    pub call: Option<CallRecord>,
    /// The request whose reply was held, as reports name it, if the event was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// A file system call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CallRecord {
    /// The call's family, such as `sync`.
    pub name: String,
    /// The call's files, relative to the data directory: either one file, or the old and new names.
    pub files: Vec<String>,
}

/// What a fault does to its links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum OnLinks {
    /// No traffic passes.
    #[default]
    Cut,
    /// The links flap between cut and open.
    CutByTurns,
    /// All traffic passes, with no more latency than between two data centers.
    SlightlySlowed,
    /// All traffic passes, but with a longer delay or at a limited rate.
    Slowed,
    /// Connections are reset, and new ones are accepted.
    Reset,
    /// Some packets are lost, duplicated or reordered.
    Packets,
}

/// A fault's observed effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// The fault took effect, with this evidence.
    Seen(String),
    /// The fault was injected, but there is no evidence that it took effect, for this reason.
    None(String),
    /// The fault was not injected, for this reason.
    Skipped(String),
}

/// A failure in the target, such as a node that does not respond after a restart. Unlike an error
/// in the machine or in a user's command, this counts against the target.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[error("{summary}{details}")]
pub struct TargetFailure {
    /// One line, such as "n2 did not answer for 15 s".
    pub summary: String,
    /// The line in the node's log that most likely names the cause.
    pub log_line: Option<String>,
    /// Additional lines, such as the log's tail. Each is preceded by a newline.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
}

impl TargetFailure {
    /// Creates a failure whose summary is the first line of `text`.
    pub fn from_text(text: &str) -> TargetFailure {
        let (summary, details) = text.split_at(text.find('\n').unwrap_or(text.len()));
        TargetFailure { summary: summary.to_string(), log_line: None, details: details.to_string() }
    }

    /// Returns a failure without details.
    pub fn new(summary: String) -> TargetFailure {
        TargetFailure { summary, log_line: None, details: String::new() }
    }
}
