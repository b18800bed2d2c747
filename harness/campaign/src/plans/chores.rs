//! Everyday events in a cluster's life, such as restarts and maintenance, as steps for a plan.
//!
//! A *follow-up* puts a healed victim to work, because much damage stays hidden until then. For
//! example, a leftover file may only be read by the next compaction, and a follower's bad log only
//! reaches clients once that node leads. So after a power failure on n2, we run each maintenance
//! task on n2, restart it, and make it the leader.
//!
//! A *tour* takes a cluster through all of these events in random order, so that its recording contains
//! shutdowns, recoveries, elections, snapshot transfers and maintenance. It may end with a new member's
//! arrival and departure.

use rand::seq::SliceRandom as _;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_targets::description::Description;

use super::calibration::Calibration;
use super::catalog::{Need, check_need};
use super::template::literal;
use crate::subject::Variant;

/// The fewest writes that a node misses in an outage.
const MISSED_MIN: u32 = 50;

/// One event. A plan leaves out any chore that the store doesn't support or guarantee. Nodes are
/// named by selectors.
pub(super) enum Chore<'a> {
    Task {
        name: &'a str,
        node: &'a str,
    },
    Kill(&'a str),
    Stop(&'a str),
    /// All syncs are slow for a while.
    SlowDisks,
    /// A node stays down until it has missed so many `writes` that it needs a snapshot. Some stores
    /// only send one if the other nodes then restart, which `others_restart` asks for.
    Outage {
        node: &'a str,
        writes: u32,
        others_restart: bool,
    },
    /// A spare node joins the cluster, and is removed again.
    Visit(NodeId),
    /// The victim becomes the leader. This needs three nodes and automatic failover, and must come last.
    Lead,
}

/// Returns the chores in a follow-up.
pub(super) fn follow_up(description: &Description, can_lead: bool) -> Vec<Chore<'_>> {
    let mut chores = tasks(description, "source");
    chores.push(Chore::Kill("source"));
    chores.extend(can_lead.then_some(Chore::Lead));
    chores
}

/// Returns the chores in a random tour. Outages take the most time, so a tour that `is_brief` only has
/// the one that makes a follower install a snapshot.
pub(super) fn tour<'a>(
    description: &'a Description,
    nodes: u16,
    is_brief: bool,
    rng: &mut Stream,
) -> Vec<Chore<'a>> {
    let mut chores = tasks(description, "random");
    chores.extend([
        Chore::Stop("random"),
        Chore::Kill("random"),
        Chore::Kill("all"),
        Chore::SlowDisks,
    ]);

    let snapshots = description.launch.snapshots.as_ref();
    if nodes > 1 && (!is_brief || snapshots.is_some()) {
        let others_restart = snapshots.is_some_and(|snapshots| snapshots.restart_others);
        let writes = snapshots.map_or(0, |snapshots| snapshots.behind()).max(MISSED_MIN);
        let absent: &[&str] = match (description.reports_leader(), is_brief) {
            (true, false) => &["leader", "follower"],
            (true, true) => &["follower"],
            (false, _) => &["random"],
        };
        chores.extend(absent.iter().map(|node| Chore::Outage { node, writes, others_restart }));
    }

    chores.shuffle(rng);
    chores
}

/// Returns whether a tour of this many nodes can end with a [`Chore::Visit`].
///
/// The visitor stays down in a crash image, so the other nodes must be a majority, and must have a
/// copy of everything.
pub(crate) fn allows_visit(variant: &Variant, nodes: u16) -> bool {
    let needs = [Need::History, Need::KnownLeader, Need::Spare, Need::Members];
    nodes > 2
        && needs.into_iter().all(|need| check_need(need, variant, Calibration::ASSUMED).is_ok())
        && !variant.description.is_sharded()
        && !variant.guarantee.skip.contains_key("membership")
}

/// Returns a chore for each of the target's tasks.
pub(super) fn tasks<'a>(description: &'a Description, node: &'a str) -> Vec<Chore<'a>> {
    description.admin.tasks.keys().map(|name| Chore::Task { name, node }).collect()
}

impl Chore<'_> {
    /// Returns this chore's faults in `parts.yaml` notation. The first fault gets the schedule keys in
    /// `start`.
    pub(super) fn faults(&self, start: &Json) -> Json {
        // Without a failover, no write succeeds until the leader is back.
        let patience = |writes: u32| format!("4E + {}s", (writes / 10).min(60));

        match self {
            Chore::Task { name, node } => json!([
                { "task": { "name": literal(*name), "node": node, "...": start, "for": "6E + 8s" } },
            ]),
            Chore::Kill(node) => json!([{ "kill": { "node": node, "...": start, "for": "50ms" } }]),
            Chore::Stop(node) => json!([{ "stop": { "node": node, "...": start, "for": "50ms" } }]),

            Chore::SlowDisks => json!([
                { "disk-slow": { "node": "all", "by": "120ms", "...": start, "for": "1500ms" } },
            ]),

            Chore::Outage { node, writes, others_restart: false } => json!([
                { "kill": {
                    "node": node, "...": start,
                    "until": { "acknowledged": writes }, "at-most": patience(*writes),
                } },
            ]),
            Chore::Outage { node, writes, others_restart: true } => json!([
                { "kill": {
                    "node": node, "...": start,
                    "until": { "trigger": { "event": "fault-healed", "label": "others", "delay": "3E" } },
                } },
                { "kill": {
                    "node": "majority", "label": "others", "for": "50ms",
                    "when": { "acknowledged": writes }, "at-most": patience(*writes),
                } },
            ]),

            Chore::Visit(node) => json!([
                { "membership": { "change": "add", "label": "add", "...": start, "for": "6E + 20s" } },
                { "membership": {
                    "change": "remove", "node": node, "for": "6E + 20s",
                    "trigger": { "event": "fault-healed", "label": "add" },
                } },
            ]),

            // The other follower misses some writes, so only the victim can succeed the leader.
            Chore::Lead => json!([
                { "partition": {
                    "isolate": "other-follower", "action": "stall", "...": start,
                    "until": { "trigger": { "event": "fault-active", "label": "leader" } },
                } },
                { "partition": {
                    "isolate": "leader", "scope": "peers+clients", "action": "stall", "label": "leader",
                    "at": "200ms", "for": "2.5E",
                } },
            ]),
        }
    }
}
