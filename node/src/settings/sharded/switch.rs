//! The table of sharding switches.

use super::{Partitioning, SHARDS_MAX, ShardedSettings};
use crate::settings::switch::{duration, duration_text, on_off, set, span, values, words};
use crate::settings::{ConfigError, SWITCHES, Switch};

/// The switch that turns a single leader into several groups.
pub(in crate::settings) const SHARDS: &str = "shards";

pub(in crate::settings) static SHARDED: &[Switch<ShardedSettings>] = &[
    Switch {
        name: SHARDS,
        meaning: "number of replication groups, each with its own leader and its own part of the \
                  keys; without this switch the store is not sharded",
        values: "a number from 1 to 64",
        read: |settings| settings.shards.to_string(),
        write: |settings, text| {
            settings.shards = text.parse().ok().filter(|count| (1..=SHARDS_MAX).contains(count))?;
            Some(())
        },
    },
    Switch {
        name: "replicas-per-shard",
        meaning: "number of nodes that have a replica of each group; the other nodes forward its \
                  requests",
        values: "all, or a number from 1",
        read: |settings| {
            settings.replicas_per_shard.map_or("all".into(), |count| count.to_string())
        },
        write: |settings, text| {
            settings.replicas_per_shard = match text {
                "all" => None,
                number => Some(number.parse().ok().filter(|count| *count > 0)?),
            };
            Some(())
        },
    },
    words!(
        "partitioning", partitioning,
        "what the shards are ranges of: the hash slots of the keys (hash), or the keys themselves \
         (range)",
        "hash, range",
        "hash" => Partitioning::Hash, "range" => Partitioning::Range
    ),
    Switch {
        name: "splits",
        meaning: "where the ranges of a new cluster start; the groups get them in turn",
        values: "even, or keys or hash slots in ascending order such as g,p",
        read: |settings| match &settings.splits[..] {
            [] => "even".to_string(),
            splits => splits.join(","),
        },
        write: |settings, text| {
            settings.splits = match text {
                "even" => Vec::new(),
                splits => splits.split(',').map(String::from).collect(),
            };
            Some(())
        },
    },
    words!(
        "ownership-check", checks_ownership,
        "where key ownership is checked: when the group applies a write or serves a read (apply), \
         or only in the router, whose map can be out of date (router)",
        "apply, router",
        "apply" => true, "router" => false
    ),
    words!(
        "move-order", freezes_first,
        "whether the source of a move freezes the range before it is copied (freeze-first), or \
         serves it until after the target has become its owner (flip-first)",
        "freeze-first, flip-first",
        "freeze-first" => true, "flip-first" => false
    ),
    on_off!(
        "cross-shard-transactions",
        cross_shard_transactions,
        "whether a transaction with keys in several shards is executed by two-phase commit, or is \
         refused (Redis Cluster: CROSSSLOT)"
    ),
    words!(
        "commit-decision", replicates_decision,
        "where two-phase commit keeps its decision: in the log of a group (replicated), or only in \
         the coordinator's memory (memory)",
        "replicated, memory",
        "replicated" => true, "memory" => false
    ),
    span!(
        "commit-delay",
        commit_delay,
        "how long the other participants of a transaction wait for their writes, after the first \
         one has committed"
    ),
    Switch {
        name: "in-doubt-timeout",
        meaning: "how long a participant holds the locks of a prepared transaction before it \
                  aborts it, unless a decision to commit is recorded",
        values: "never, or a duration such as 50ms or 3s",
        read: |settings| settings.in_doubt_timeout.map_or("never".to_string(), duration_text),
        write: |settings, text| {
            settings.in_doubt_timeout = if text == "never" { None } else { Some(duration(text)?) };
            Some(())
        },
    },
    words!(
        "cross-shard-reads", locks_reads,
        "whether a read of several shards locks its keys in all of them (locked), or reads each \
         shard at a different time (unlocked)",
        "locked, unlocked",
        "locked" => true, "unlocked" => false
    ),
];

impl ShardedSettings {
    /// Sets a switch. Returns `None` if this model has no switch with that name.
    pub(in crate::settings) fn set(
        &mut self,
        name: &str,
        value: &str,
    ) -> Option<Result<(), ConfigError>> {
        set(SHARDED, self, name, value).or_else(|| set(SWITCHES, &mut self.groups, name, value))
    }

    pub(in crate::settings) fn values(&self) -> Vec<(&'static str, String)> {
        [values(SHARDED, self), values(SWITCHES, &self.groups)].concat()
    }
}
