//! When a fault begins and ends: times, repetitions and bounded conditions. These keys stand beside
//! a fault's own parameters in one map.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::MapAccess;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::FaultId;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::{Seed, Stream};

use super::AnyFault;
use crate::config::scalar::{self, read_some};
use crate::config::units::Time;

/// The schedule of a fault as a suite writes it. `validate` makes sure that it has a beginning and
/// an end; the plan turns it into a [`Start`](crate::suite::plan::Start) and an
/// [`End`](crate::suite::plan::End).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Schedule {
    /// Time from the start of the load; with `every` of the first repetition, with `when` the
    /// earliest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Time>,
    /// Time from one beginning to the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub every: Option<Time>,
    /// Up to so much is added to each beginning of `every`, by chance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jitter: Option<Time>,
    /// What must hold before it begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when: Option<Condition>,
    /// How long it is in force.
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    pub lasts: Option<Time>,
    /// What must hold before it ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Condition>,
    /// The longest wait for `when`, and the longest time in force for `until`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_most: Option<Time>,
    /// Time from the start of the load at which its heal begins at the latest, and after which it
    /// does not begin.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Time>,
    /// In a mix: how likely it is, beside the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// What must be left untouched, or the fault is skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    /// Whom it goes after while it is in force.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follow: Option<Follow>,
    /// Whom it hits at its time when nobody who plays its role can be hit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub otherwise: Option<NodeId>,
    /// Whether chance drew it from a mix, so that nothing is missing where it cannot begin.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub drawn: bool,
}

/// What a fault must leave untouched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Keep {
    /// More than half of the nodes, all faults together.
    Majority,
}

/// Whom a fault goes after.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Follow {
    /// Whoever leads: when another node does, the fault is healed and aimed anew.
    Leader,
}

impl Schedule {
    /// Returns whether the schedule depends on which node is the leader.
    pub fn needs_leader(&self) -> bool {
        let mut conditions = self.when.iter().chain(&self.until);
        self.follow.is_some()
            || conditions.any(|condition| condition.leader_is.is_some() || condition.other_leader)
    }

    /// The keys that are the schedule's, whatever the fault.
    pub const KEYS: [&'static str; 13] = [
        "at",
        "every",
        "jitter",
        "for",
        "when",
        "until",
        "at_most",
        "before",
        "weight",
        "keep",
        "follow",
        "otherwise",
        "drawn",
    ];

    /// Reads the value of one of [`Schedule::KEYS`].
    pub(crate) fn read<'de, A: MapAccess<'de>>(
        &mut self,
        key: &'static str,
        map: &mut A,
    ) -> Result<(), A::Error> {
        match key {
            "at" => self.at = Some(map.next_value()?),
            "every" => self.every = Some(map.next_value()?),
            "jitter" => self.jitter = Some(map.next_value()?),
            "for" => self.lasts = Some(map.next_value()?),
            "when" => self.when = Some(map.next_value()?),
            "until" => self.until = Some(map.next_value()?),
            "before" => self.before = Some(map.next_value()?),
            "weight" => self.weight = Some(map.next_value()?),
            "keep" => self.keep = Some(map.next_value()?),
            "follow" => self.follow = Some(map.next_value()?),
            "otherwise" => self.otherwise = Some(map.next_value::<Named>()?.0),
            "drawn" => self.drawn = map.next_value()?,
            _ => self.at_most = Some(map.next_value()?),
        }
        Ok(())
    }
}

/// A node by name.
#[derive(Deserialize)]
struct Named(#[serde(deserialize_with = "scalar::read")] NodeId);

/// Something to wait for; everything that is given must hold at once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// This node leads.
    #[serde(default, deserialize_with = "read_some", skip_serializing_if = "Option::is_none")]
    pub leader_is: Option<NodeId>,
    /// So many writes were acknowledged: for `when` since the load began, for `until` since the
    /// fault is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<u64>,
    /// So many writes were acknowledged by the victims since the fault is in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged_by_victim: Option<u64>,
    /// A node that is no victim leads.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other_leader: bool,
}

impl Condition {
    /// Whether it asks for nothing.
    pub fn is_empty(&self) -> bool {
        *self == Condition::default()
    }
}

impl fmt::Display for Condition {
    /// In words, such as "50 writes acknowledged by the victim and another node leads".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            self.leader_is.map(|node| format!("{node} leads")),
            self.acknowledged.map(|count| format!("{count} writes acknowledged")),
            self.acknowledged_by_victim
                .map(|count| format!("{count} writes acknowledged by the victim")),
            self.other_leader.then(|| "another node leads".to_string()),
        ];
        f.pad(&parts.into_iter().flatten().collect::<Vec<_>>().join(" and "))
    }
}

/// The faults of one run, with everything that the injector needs to execute them.
pub struct FaultPlan {
    /// The faults, ordered by their earliest start.
    pub faults: Vec<PlannedFault>,
    /// Whether a fault waits until all earlier faults have started or were skipped.
    pub in_order: bool,
    /// The nodes of each region.
    pub regions: BTreeMap<String, Vec<NodeId>>,
    /// The seed of the run.
    pub seed: Seed,
}

impl FaultPlan {
    /// Returns the random stream for choices made when `fault` is injected. It is independent of
    /// the stream used for planning, so that a replay of a saved plan makes the same choices.
    pub fn rng(&self, fault: FaultId) -> Stream {
        self.seed.stream(&format!("fault-{}", fault.0))
    }
}

/// A fault with its time or condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedFault {
    /// Its number in the plan, from one.
    pub id: FaultId,
    /// What is broken, everything drawn.
    pub fault: AnyFault,
    /// When it begins.
    pub start: Start,
    /// When it is healed.
    pub end: End,
    /// Time from the start of the load at which its heal begins at the latest, and after which it
    /// does not begin.
    pub before: Option<Time>,
    /// What it must leave untouched, or it is skipped.
    pub keep: Option<Keep>,
    /// Whom it goes after while it is in force.
    pub follow: Option<Follow>,
    /// Whom it hits at its time when nobody who plays its role can be hit.
    pub otherwise: Option<NodeId>,
    /// Whether chance drew it from a mix.
    pub drawn: bool,
}

/// When a fault begins, in time from the start of the load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// At this time.
    At(Time),
    /// As soon as the condition holds.
    When {
        /// What must hold.
        condition: Condition,
        /// Not before this time.
        from: Time,
        /// How long it is waited for from then on, before the fault is skipped.
        at_most: Time,
    },
}

/// When a fault is healed, in time since it is in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// After so long.
    After(Time),
    /// As soon as the condition holds.
    Until {
        /// What must hold.
        condition: Condition,
        /// After so long even if it does not.
        at_most: Time,
    },
}

impl PlannedFault {
    /// The fault and its end in words for the report, such as "leader, for 1s".
    pub fn describe(&self) -> String {
        let mut text = format!("{}, {}", self.fault.describe(), self.end);
        if let Some(before) = self.before {
            text.push_str(&format!(", healed by {before}"));
        }
        if let Some(Keep::Majority) = self.keep {
            text.push_str(", if a majority is left");
        }
        if let Some(Follow::Leader) = self.follow {
            text.push_str(", following the leader");
        }
        if let Some(node) = self.otherwise {
            text.push_str(&format!(", otherwise {node}"));
        }
        text
    }
}

impl Start {
    /// The time from which it may begin.
    pub fn earliest(&self) -> Time {
        match self {
            Start::At(at) => *at,
            Start::When { from, .. } => *from,
        }
    }
}

impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Start::At(at) => write!(f, "at {at}"),
            Start::When { condition, from, at_most } => {
                write!(f, "from {from}, when {condition}, waiting at most {at_most}")
            }
        }
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            End::After(time) => write!(f, "for {time}"),
            End::Until { condition, at_most } => {
                write!(f, "until {condition}, at most {at_most}")
            }
        }
    }
}
