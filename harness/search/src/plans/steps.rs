//! Fault sequences in which each step starts once the previous step is healed.
//!
//! A *follow-up* puts a healed victim to work, because much damage stays hidden until then. For
//! example, a leftover file may only be read by the next compaction, and a follower's bad log only
//! reaches clients once that node leads. So after a power failure on n2, we run each maintenance
//! task on n2, restart it, and make it the leader.
//!
//! A *walk* takes a cluster through everyday events in random order, so that its recording contains
//! shutdowns, recoveries, elections, snapshot transfers and maintenance.

use rand::seq::SliceRandom as _;
use serde_json::{Value as Json, json};
use splitbrain_history::seed::Stream;
use splitbrain_targets::description::Description;

use super::template::literal;

/// The fewest writes that a node misses in an outage.
const MISSED_MIN: u32 = 50;

/// One step. A plan leaves out any step that the store doesn't support or guarantee. Nodes are
/// named by selectors.
pub(super) enum Step<'a> {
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
    /// The victim becomes the leader. This needs three nodes and automatic failover, and must come last.
    Lead,
}

/// Returns the steps in a follow-up.
pub(super) fn follow_up(description: &Description, can_lead: bool) -> Vec<Step<'_>> {
    let mut steps = tasks(description, "source");
    steps.push(Step::Kill("source"));
    steps.extend(can_lead.then_some(Step::Lead));
    steps
}

/// Returns the steps in a random walk. Outages need several nodes, and take the most time.
pub(super) fn walk<'a>(
    description: &'a Description,
    has_outages: bool,
    rng: &mut Stream,
) -> Vec<Step<'a>> {
    let mut steps = tasks(description, "random");
    steps.extend([Step::Stop("random"), Step::Kill("random"), Step::Kill("all"), Step::SlowDisks]);

    if has_outages {
        let snapshots = description.launch.snapshots.as_ref();
        let others_restart = snapshots.is_some_and(|snapshots| snapshots.restart_others);
        let writes = snapshots.map_or(0, |snapshots| snapshots.behind()).max(MISSED_MIN);
        let absent: &[&str] =
            if description.reports_leader() { &["leader", "follower"] } else { &["random"] };
        steps.extend(absent.iter().map(|node| Step::Outage { node, writes, others_restart }));
    }

    steps.shuffle(rng);
    steps
}

/// Returns a step for each of the target's tasks.
pub(super) fn tasks<'a>(description: &'a Description, node: &'a str) -> Vec<Step<'a>> {
    description.admin.tasks.keys().map(|name| Step::Task { name, node }).collect()
}

impl Step<'_> {
    /// Returns this step's faults in `parts.yaml` notation. The first fault gets `label` and the
    /// schedule keys in `start`.
    pub(super) fn faults(&self, label: &str, start: &Json) -> Json {
        let second = format!("{label}-b");
        let third = format!("{label}-c");
        // Without a failover, no write succeeds until the leader is back.
        let patience = |writes: u32| format!("4E + {}s", (writes / 10).min(60));
        let active =
            |delay: &str| json!({ "event": "fault-active", "label": label, "delay": delay });

        match self {
            Step::Task { name, node } => json!([
                { "task": { "name": literal(*name), "node": node, "label": label, "...": start, "for": "6E + 8s" } },
            ]),
            Step::Kill(node) => {
                json!([{ "kill": { "node": node, "label": label, "...": start, "for": "50ms" } }])
            }
            Step::Stop(node) => {
                json!([{ "stop": { "node": node, "label": label, "...": start, "for": "50ms" } }])
            }

            Step::SlowDisks => json!([
                { "disk-slow": { "node": "all", "by": "120ms", "label": label, "...": start, "for": "1500ms" } },
            ]),

            Step::Outage { node, writes, others_restart: false } => json!([
                { "kill": {
                    "node": node, "label": label, "...": start,
                    "until": { "acknowledged": writes }, "at-most": patience(*writes),
                } },
            ]),
            // Only a fault's end can wait for writes, so an unnoticeable delay counts them.
            Step::Outage { node, writes, others_restart: true } => json!([
                { "kill": {
                    "node": node, "label": label, "...": start,
                    "until": { "trigger": { "event": "fault-healed", "label": third, "delay": "3E" } },
                } },
                { "delay": {
                    "node": "majority", "scope": "clients", "by": "1ms", "label": second, "trigger": active("0s"),
                    "until": { "acknowledged": writes }, "at-most": patience(*writes),
                } },
                { "kill": {
                    "node": "majority", "label": third, "for": "50ms",
                    "trigger": { "event": "fault-healed", "label": second },
                } },
            ]),

            // The other follower misses some writes, so only the victim can succeed the leader.
            Step::Lead => json!([
                { "partition": {
                    "isolate": "other-follower", "action": "stall", "label": label, "...": start,
                    "until": { "trigger": { "event": "fault-active", "label": second } },
                } },
                { "partition": {
                    "isolate": "leader", "scope": "peers+clients", "action": "stall", "label": second,
                    "trigger": active("200ms"), "for": "2.5E",
                } },
            ]),
        }
    }
}
