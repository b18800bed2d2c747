//! The record of a fault: what was planned, when it was active, and whether it took effect.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use thiserror::Error;

use super::{FaultKind, GroupId, Interval, Link};

/// The number of a fault in its plan, from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FaultId(pub u32);

/// The record of one planned fault. Times count from the start of the run, except `planned`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultRecord {
    /// Its number in the plan.
    pub id: FaultId,
    /// Its kind, such as `kill`.
    pub kind: FaultKind,
    /// A description of its parameters, such as "leader, for 1s".
    pub description: String,
    /// Its form, such as `isolate` for a partition; empty if the kind has only one.
    #[serde(default)]
    pub form: String,
    /// The classes of its kind.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub classes: BTreeSet<FaultClass>,
    /// The nodes that it hit.
    pub victims: Vec<NodeId>,
    /// The names of the victims that are sidecars or services, such as `sentinel-1`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sidecars: BTreeMap<NodeId, String>,
    /// The victims that were leaders when they were hit.
    pub leaders: Vec<NodeId>,
    /// The victims for which another fault ended this one by killing them, each with that fault.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub killed_by: BTreeMap<NodeId, FaultId>,
    /// In a sharded store, the group in which its victims were chosen by their role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<GroupId>,
    /// In a sharded store, the groups that each victim led when it was hit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub led: BTreeMap<NodeId, Vec<GroupId>>,
    /// The links that it affected.
    pub links: Vec<Link>,
    /// Its effect on those links.
    #[serde(default)]
    pub on_links: OnLinks,
    /// Its effect on stored data, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_data: Option<OnData>,
    /// Whether its victims may shut down or start while it is active. Not every host reports that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_restart: bool,
    /// Whether it was chosen randomly from a `mix`, in which case it may be skipped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_mix: bool,
    /// Whether it has no evidence of its own, so that it counts only if clients noticed it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_client_evidence: bool,
    /// Its planned start, from the start of the load; `None` if it waits for a condition.
    pub planned: Option<Micros>,
    /// The result of its wait for `when` or `trigger`, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_wait: Option<WaitResult>,
    /// The result of its wait for `until`, if it has one and became active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_wait: Option<WaitResult>,
    /// The event that fired it, if it has a trigger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<TriggerRecord>,
    /// The time at which the injection began.
    pub requested: Option<Micros>,
    /// The time at which it was confirmed to be active.
    pub in_force: Option<Micros>,
    /// The time at which the heal began.
    pub heal_requested: Option<Micros>,
    /// The time at which it was confirmed to be over.
    pub healed: Option<Micros>,
    /// The time from `healed` until the last retransmission that was then pending; `None` if none was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff: Option<Micros>,
    /// The evidence that it took effect, or why there is none.
    pub effect: Effect,
    /// A failure of the target during the injection or the heal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<TargetFailure>,
    /// The time at which that failure ended the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<Micros>,
    /// Its longest outage, as `measure/outage.rs` defines it; `None` if it never began.
    pub unavailable: Option<Interval>,
    /// In a sharded store, the group that had this outage.
    #[serde(default, skip_serializing_if = "GroupId::is_default")]
    pub unavailable_group: GroupId,
    /// Its recovery, as `measure/recovery.rs` defines it; `None` if it was not healed.
    pub recovered_after: Option<Interval>,
    /// The lost writes that `measure/loss.rs` attributes to this fault.
    pub lost_writes: Option<u64>,
}

impl FaultRecord {
    /// Returns its start, which is when the injection began; `None` if it never became active.
    pub fn began(&self) -> Option<Micros> {
        self.in_force.and(self.requested.or(self.in_force))
    }

    /// Returns whether it takes a node, a disk or a link away. Other faults, such as a delay or a wrong
    /// clock, may be harmless, so they cast doubt on an outage but never account for it.
    pub fn is_blocking(&self) -> bool {
        if self.links.is_empty() {
            return self.kind.blocks();
        }
        matches!(self.on_links, OnLinks::Cut | OnLinks::CutByTurns)
    }

    /// Returns the time from which the store can recover: the heal, plus the backoff of TCP.
    pub fn ended(&self) -> Option<Micros> {
        Some(self.healed? + self.backoff.unwrap_or_default())
    }

    /// Whether it is an operator's task, which may change any group and any membership.
    pub fn is_task(&self) -> bool {
        self.kind == FaultKind::Task
    }

    /// Returns the record of a fault that has not begun. Until it does, it counts as skipped.
    pub fn pending(id: FaultId, kind: FaultKind) -> FaultRecord {
        FaultRecord {
            id,
            kind,
            description: String::new(),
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
            from_mix: false,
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

impl fmt::Display for FaultClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The result of waiting for the moment at which a fault begins or ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WaitResult {
    /// The moment came.
    Met,
    /// Only acknowledgements were missing, and the store had stopped giving them, as a safe store
    /// must under this fault. The situation that the suite describes was tested.
    WritesRefused,
    /// The event did not happen. The text says what was seen instead.
    NoEvent(String),
    /// The condition did not become true. The text names it.
    ConditionFalse(String),
}

impl WaitResult {
    /// Returns why the wait did not test what the suite says; `None` if it did.
    pub fn why_unmet(&self) -> Option<&str> {
        match self {
            WaitResult::Met | WaitResult::WritesRefused => None,
            WaitResult::NoEvent(why) | WaitResult::ConditionFalse(why) => Some(why),
        }
    }
}

/// The effect of a fault on stored data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnData {
    /// Calls on the files in the data directory fail or are slow.
    Disturbed,
    /// Syncs do not return, and then the data directory loses what was not synced.
    UnsyncedLost,
    /// The data directory may lose what was synced.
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

    /// Returns whether a node may lose what it had synced.
    pub fn is_destructive(self) -> bool {
        matches!(self, OnData::Damaged | OnData::Corrupted | OnData::DestroyedByCommand)
    }
}

/// The event on which a fault began.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TriggerRecord {
    /// The node at which it happened.
    pub node: NodeId,
    /// What the node did, such as "became the leader".
    pub what: String,
    /// The time at which the harness saw it.
    pub at: Micros,
    /// The system call, if the event was one.
    pub call: Option<CallRecord>,
}

/// A system call on files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRecord {
    /// Its family, such as `sync`.
    pub name: String,
    /// Its files, relative to the data directory: one, or the old and the new name.
    pub files: Vec<String>,
}

/// The effect of a fault on its links.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OnLinks {
    /// No traffic passes.
    #[default]
    Cut,
    /// The links flap between cut and open.
    CutByTurns,
    /// All traffic passes, but delayed or at a limited rate.
    Slowed,
    /// Connections are reset, and new ones are accepted.
    Reset,
    /// Some packets are lost, duplicated or reordered.
    Packets,
}

/// The observed effect of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// It took effect, with this evidence.
    Seen(String),
    /// It was injected, but there is no evidence of an effect, for this reason.
    None(String),
    /// It was not injected, for this reason.
    Skipped(String),
}

/// A failure of the target, such as a node that does not answer after a restart. Unlike an error of
/// the machine or of a user's command, it counts against the target.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[error("{summary}{details}")]
pub struct TargetFailure {
    /// One line, such as "n2 did not answer for 15 s".
    pub summary: String,
    /// The line of the node's log that most likely names the cause.
    pub log_line: Option<String>,
    /// Further lines, each preceded by a newline, such as the tail of the log.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
}

impl TargetFailure {
    /// Returns a failure without details.
    pub fn new(summary: String) -> TargetFailure {
        TargetFailure { summary, log_line: None, details: String::new() }
    }
}
