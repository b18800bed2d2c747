//! Puts a healed victim to work: it runs each maintenance task, restarts, and becomes the leader.
//!
//! Much damage stays hidden until then. A leftover file may be read only by the next compaction, and a follower's
//! bad log reaches clients only once that node leads.

use serde_json::{Value as Json, json};

use super::template::literal;

/// One step. A plan leaves out those that the store does not support or guarantee.
pub(super) enum Step<'a> {
    Task(&'a str),
    Restart,
    /// Needs three nodes and automatic failover, and must come last.
    Lead,
}

impl Step<'_> {
    /// Returns the label of its first fault.
    pub(super) fn label(&self) -> String {
        match self {
            Step::Task(name) => format!("then-{name}-task"),
            Step::Restart => "then-restart".to_string(),
            Step::Lead => "then-lag".to_string(),
        }
    }

    /// Returns its faults in the notation of `parts.yaml`. They begin when the fault labelled `previous` is healed.
    pub(super) fn faults(&self, previous: &str) -> Json {
        let (label, previous) = (literal(self.label()), literal(previous));
        let after =
            |delay: &str| json!({ "event": "fault-healed", "label": previous, "delay": delay });
        match self {
            Step::Task(name) => json!([
                { "task": { "name": literal(*name), "node": "source", "label": label, "trigger": after("500ms"), "for": "6E + 8s" } },
            ]),
            Step::Restart => json!([
                { "kill": { "node": "source", "label": label, "trigger": after("300ms"), "for": "50ms" } },
            ]),

            // The other follower misses some writes, so only the victim can succeed the leader.
            Step::Lead => json!([
                { "partition": {
                    "isolate": "other-follower", "action": "stall", "label": label, "trigger": after("1E"),
                    "until": { "trigger": { "event": "fault-active", "label": "then-failover" } },
                } },
                { "partition": {
                    "isolate": "leader", "scope": "peers+clients", "action": "stall", "label": "then-failover", "for": "2.5E",
                    "trigger": { "event": "fault-active", "label": label, "delay": "200ms" },
                } },
            ]),
        }
    }
}
