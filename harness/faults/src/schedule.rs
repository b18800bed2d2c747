//! A fault's schedule, both as written in a suite and as resolved in the plan.
//!
//! For example, the `Schedule` `{ at: 1s, every: 4s, for: 2s }` becomes one `PlannedFault` per
//! repetition. They start at 1 s, 5 s, 9 s and so on, and each is healed 2 s after it becomes
//! active.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{FaultId, StepId};
use splitbrain_testbed::{FileCall, Instrument};

use super::trigger::{During, Trigger};
use super::{AnyFault, Selector};

/// The keys that say when a fault starts and ends. They share one map with the fault's own keys.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Schedule {
    /// The start time, measured from when the load starts. With `every` it is the first start, and
    /// with `when` or `trigger` the earliest; in these cases the default is 1s. In a step, it
    /// is measured from when the previous fault became active, and the default is 0s.
    pub at: Option<Time>,
    /// The interval at which the fault is repeated. It must be longer than the fault and its `jitter`
    /// together. With `trigger`, the fault starts on the first event in each interval, if there is one.
    pub every: Option<Time>,
    /// With `every`: the largest random delay that is added to each start.
    pub jitter: Option<Time>,
    /// The condition on which the fault starts. It is checked from `at` on, and requires `at-most`.
    pub when: Option<Condition>,
    /// The event on which the fault starts. Events count from `at` on.
    pub trigger: Option<Trigger>,
    /// The time after which the fault is healed, at most the length of the load. `restart`,
    /// `membership` and `restore` need none, because they end when they are complete.
    #[serde(rename = "for")]
    pub lasts: Option<Time>,
    /// The condition on which the fault is healed. Requires `at-most`.
    pub until: Option<Condition>,
    /// The longest wait for `when` or `trigger`, after which the fault is skipped. With `until`, it is
    /// the longest time that the fault is active.
    #[serde(rename = "at-most")]
    pub at_most: Option<Time>,
    /// With `at`, `when` or `trigger`: the latest time to heal the fault, measured from when the
    /// load starts. A fault that has not started by then is skipped.
    pub before: Option<Time>,
    /// Only in a mix: this fault's relative probability, from 1 to 1000; 1 by default.
    pub weight: Option<u32>,
    /// The part of the cluster that must stay free of faults. The fault waits up to 5s until that is
    /// possible, and is then skipped.
    pub keep: Option<KeepRule>,
    /// For a fault on the leader: moves the fault to the new leader whenever the leader changes.
    pub follow: Option<FollowRule>,
    /// For a fault on `leader` or `follower`: the node to hit if no node with that role can be hit at
    /// the planned time. `replay` writes this key.
    pub otherwise: Option<NodeId>,
    /// A name that other faults' triggers can use to refer to this fault.
    pub label: Option<String>,
    /// Whether the test can pass if this fault is skipped, as a fault from a `mix` may be; `false` by
    /// default.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

/// The part of the cluster that must stay free of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum KeepRule {
    /// More than half the nodes, counting all active faults.
    Majority,
}

/// The role that a fault follows from node to node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FollowRule {
    /// When another node becomes the leader, the old victim is healed and the new leader is hit.
    Leader,
}

impl Schedule {
    /// Returns the events that start and end the fault.
    pub fn triggers(&self) -> impl Iterator<Item = &Trigger> {
        self.trigger.iter().chain(self.until.iter().flat_map(|until| &until.trigger))
    }

    /// Returns whether the schedule depends on which node is the leader.
    pub fn needs_leader(&self) -> bool {
        let mut conditions = self.when.iter().chain(&self.until);
        self.follow.is_some()
            || conditions.any(|condition| condition.leader_is.is_some() || condition.other_leader)
    }
}

/// A condition on the run's state. All given keys must hold at the same time.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// This node is the leader.
    #[serde(rename = "leader-is")]
    pub leader_is: Option<NodeId>,
    /// At least this many writes were acknowledged: with `when` since the load started or, in a step,
    /// since the wait began. With `until`, since the fault became active.
    pub acknowledged: Option<u64>,
    /// Only in `until`: the victims acknowledged at least this many writes since the fault became
    /// active. Not allowed if the fault keeps clients from reaching the victims.
    #[serde(rename = "acknowledged-by-victim")]
    pub acknowledged_by_victim: Option<u64>,
    /// Only in `until`: a node other than the victims is the leader. A stale leader that was
    /// already replaced before the fault does not count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "other-leader")]
    pub other_leader: bool,
    /// Only in `until`: this event has happened since the fault became active, and its `delay` is over.
    /// It cannot be a system call.
    pub trigger: Option<Trigger>,
}

impl Condition {
    /// Returns whether no key is given.
    pub fn is_empty(&self) -> bool {
        *self == Condition::default()
    }
}

impl fmt::Display for Condition {
    /// Writes, for example, "50 writes acknowledged by the victim and another node is the leader".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        if let Some(node) = self.leader_is {
            parts.push(format!("{node} is the leader"));
        }
        if let Some(count) = self.acknowledged {
            parts.push(format!("{count} writes acknowledged"));
        }
        if let Some(count) = self.acknowledged_by_victim {
            parts.push(format!("{count} writes acknowledged by the victim"));
        }
        if self.other_leader {
            parts.push("another node is the leader".to_string());
        }
        if let Some(trigger) = &self.trigger {
            parts.push(trigger.to_string().trim_start_matches("on ").to_string());
        }
        f.pad(&parts.join(" and "))
    }
}

/// One run's faults, with everything that the injector needs to execute them.
pub struct FaultPlan {
    /// The faults, ordered by their earliest start. The faults in steps come last, in their order.
    pub faults: Vec<PlannedFault>,
    /// Whether a fault waits until all earlier faults have started or were skipped.
    pub in_order: bool,
    /// The nodes in each region.
    pub regions: BTreeMap<String, Vec<NodeId>>,
    /// The run's seed.
    pub seed: Seed,
}

impl FaultPlan {
    /// Returns the random stream for choices made when `fault` is injected. It is separate from the
    /// planning stream, so that replaying a saved plan makes the same choices.
    pub fn rng(&self, fault: FaultId) -> Stream {
        self.seed.stream(&format!("fault-{}", fault.0))
    }
}

/// A single fault injection in a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// The position in the plan, starting at one.
    pub id: FaultId,
    /// The fault, with all plan-time random choices made.
    pub fault: AnyFault,
    /// The step that the fault belongs to, if any. The times in `start` then count from the fault's
    /// turn in that step.
    pub step: Option<StepId>,
    /// How many earlier attempts at the step have missed. This is zero in a saved plan.
    pub retry: u8,
    /// When the fault starts.
    pub start: Start,
    /// When the fault is healed.
    pub end: End,
    /// See [`Schedule::before`].
    pub before: Option<Time>,
    /// See [`Schedule::keep`].
    pub keep: Option<KeepRule>,
    /// See [`Schedule::follow`].
    pub follow: Option<FollowRule>,
    /// See [`Schedule::otherwise`].
    pub otherwise: Option<NodeId>,
    /// See [`Schedule::label`].
    pub label: Option<String>,
    /// See [`Schedule::optional`].
    pub optional: bool,
}

/// When a planned fault starts. Times are measured from when the load starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// At this time.
    At(Time),
    /// As soon as the condition holds. A suite's `trigger` becomes a condition with only an event.
    When {
        /// The condition.
        condition: Condition,
        /// The time from which the condition is checked.
        from: Time,
        /// How long to wait after `from` before skipping the fault.
        at_most: Time,
    },
}

/// When a planned fault ends. Times are measured from when it became active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// When a lasting change is complete.
    Complete,
    /// After this time.
    After(Time),
    /// As soon as the condition holds.
    Until {
        /// The condition.
        condition: Condition,
        /// The time after which the fault is healed regardless.
        at_most: Time,
    },
}

impl PlannedFault {
    /// Returns the name by which the fault selects its victims, such as `db` for `db.leader`.
    pub fn named(&self) -> Option<String> {
        self.fault.named(self.start_trigger())
    }

    /// Returns when the fault starts, if that is a fixed time after the start of the load.
    pub fn fixed_start(&self) -> Option<Time> {
        match self.start {
            Start::At(at) if self.step.is_none() => Some(at),
            _ => None,
        }
    }

    /// Returns whether `label` names this fault, as seen from a fault in `step`.
    pub(super) fn has_label(&self, label: &str, step: Option<StepId>) -> bool {
        self.label.as_deref() == Some(label) && (self.step.is_none() || self.step == step)
    }

    /// Returns whether the fault waits for an event from the moment when `other` becomes active.
    pub(super) fn watches(&self, other: &PlannedFault) -> bool {
        let label = self.start_trigger().and_then(|trigger| trigger.within.as_ref());
        self.start.earliest().is_zero()
            && label.is_some_and(|label| other.has_label(label, self.step))
    }

    fn start_trigger(&self) -> Option<&Trigger> {
        match &self.start {
            Start::When { condition, .. } => condition.trigger.as_ref(),
            Start::At(_) => None,
        }
    }

    /// Returns the instruments that the fault and its trigger need. Each comes with the name of the
    /// processes to instrument, or `None` for the target's nodes.
    pub fn instruments(&self) -> Vec<(Option<String>, Instrument)> {
        let mut needed: Vec<_> =
            self.fault.needs().instrument().map(|own| (self.named(), own)).into_iter().collect();
        for awaited in self.start_trigger().into_iter().flat_map(Trigger::sequence) {
            let name = match &awaited.node {
                None | Some(Selector::Source) => self.named(),
                Some(node) => node.name().map(String::from),
            };
            needed.extend(awaited.event.call().map(|call| (name, Instrument::Calls(call))));
        }
        needed
    }

    /// Creates a plain fault that starts at `at` and stays active for `lasts`.
    pub fn at(id: FaultId, fault: AnyFault, at: Time, lasts: Time) -> PlannedFault {
        PlannedFault {
            id,
            fault,
            step: None,
            retry: 0,
            start: Start::At(at),
            end: End::After(lasts),
            before: None,
            keep: None,
            follow: None,
            otherwise: None,
            label: None,
            optional: false,
        }
    }

    /// Returns whether the fault starts on a role or epoch change.
    pub fn awaits_role(&self) -> bool {
        self.start.trigger().is_some_and(|trigger| trigger.event.is_about_roles())
    }

    /// Returns whether the fault ends on a role or epoch change.
    pub fn ends_on_role(&self) -> bool {
        let End::Until { condition, .. } = &self.end else { return false };
        condition.other_leader
            || condition.leader_is.is_some()
            || condition.trigger.as_ref().is_some_and(|trigger| trigger.event.is_about_roles())
    }

    /// Describes the fault and its end for reports, such as "leader, for 1s".
    pub fn describe(&self) -> String {
        let mut text = format!("{}, {}", self.fault.describe(), self.end);
        if let Some(before) = self.before {
            text.push_str(&format!(", healed by {before}"));
        }
        if let Some(KeepRule::Majority) = self.keep {
            text.push_str(", if a majority is left");
        }
        if let Some(FollowRule::Leader) = self.follow {
            text.push_str(", following the leader");
        }
        if let Some(node) = self.otherwise {
            text.push_str(&format!(", otherwise {node}"));
        }
        if self.retry > 0 {
            text.push_str(&format!(", attempt {}", self.retry + 1));
        }
        text
    }
}

impl Start {
    /// Returns the earliest time at which the fault can start.
    pub fn earliest(&self) -> Time {
        match self {
            Start::At(at) => *at,
            Start::When { from, .. } => *from,
        }
    }

    /// Returns the event on which the fault starts, if there is one.
    pub fn trigger(&self) -> Option<&Trigger> {
        match self {
            Start::At(_) => None,
            Start::When { condition, .. } => condition.trigger.as_ref(),
        }
    }

    /// Returns the system calls that must be intercepted for the fault to start.
    pub fn calls(&self) -> Vec<FileCall> {
        let Some(trigger) = self.trigger() else { return Vec::new() };
        trigger.sequence().filter_map(|awaited| awaited.event.call()).collect()
    }

    /// Returns whether the fault happens before the load, while the nodes start for the first time.
    pub fn is_in_first_start(&self) -> bool {
        self.trigger().is_some_and(|trigger| trigger.during == During::FirstStart)
    }
}

impl End {
    /// Returns the longest time that the fault can be active.
    /// We can't know that for a lasting change, which counts as zero.
    pub fn longest(&self) -> Time {
        match self {
            End::Complete => Time::ZERO,
            End::After(time) => *time,
            End::Until { at_most, .. } => *at_most,
        }
    }
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Start::At(at) => write!(f, "at {at}"),
            Start::When { condition, from, at_most } => match &condition.trigger {
                Some(trigger) if self.is_in_first_start() => trigger.fmt(f),
                Some(trigger) => write!(f, "from {from}, {trigger}, waiting at most {at_most}"),
                None => write!(f, "from {from}, when {condition}, waiting at most {at_most}"),
            },
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            End::Complete => f.write_str("until it is complete"),
            End::After(time) => write!(f, "for {time}"),
            End::Until { condition, at_most } => {
                write!(f, "until {condition}, at most {at_most}")
            }
        }
    }
}
