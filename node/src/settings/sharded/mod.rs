//! Settings for `shards=N`: the single-leader settings that every group uses, plus the settings for
//! the layer above the groups.
//!
//! For example, with five nodes, `shards=2` and `replicas-per-shard=3`, group g1 runs on n1, n2 and
//! n3, and g2 on n4, n5 and n1. With hash partitioning, g1 initially owns the slots below `8000`
//! (hex), and g2 the rest.

mod predict;
mod profile;

use std::time::Duration;

use super::rule::{DAY, Rule};
use super::switch::{SHARDED, SWITCHES, set, values};
use super::{ConfigError, Election, Routing, Settings};
pub use crate::state::Partitioning;
use crate::state::{GroupId, KEY_BYTES_MAX, Shard, ShardMap};

pub(super) use profile::PROFILES;

/// The values of all switches. The table in `switch/table.rs` describes each field.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table of switches describes each field")]
pub struct ShardedSettings {
    /// The settings that every group uses.
    pub groups: Settings,
    pub shards: u8,
    /// `None` is `replicas-per-shard=all`.
    pub replicas_per_shard: Option<u16>,
    pub partitioning: Partitioning,
    /// Empty for `splits=even`.
    pub splits: Vec<String>,
    /// `ownership-check=apply`
    pub checks_ownership: bool,
    /// `move-order=freeze-first`
    pub freezes_first: bool,
    pub cross_shard_transactions: bool,
    /// `commit-decision=replicated`
    pub replicates_decision: bool,
    pub commit_delay: Duration,
    /// `None` is `in-doubt-timeout=never`.
    pub in_doubt_timeout: Option<Duration>,
    /// `cross-shard-reads=locked`
    pub locks_reads: bool,
}

impl ShardedSettings {
    /// Four groups with these settings, and all sharding safeguards on.
    pub(super) fn new(groups: Settings) -> Self {
        ShardedSettings {
            groups,
            shards: 4,
            replicas_per_shard: None,
            partitioning: Partitioning::Hash,
            splits: Vec::new(),
            checks_ownership: true,
            freezes_first: true,
            cross_shard_transactions: true,
            replicates_decision: true,
            commit_delay: Duration::ZERO,
            in_doubt_timeout: Some(Duration::from_millis(500)),
            locks_reads: true,
        }
    }

    /// Sets a switch. Returns `None` if this model has no switch with that name.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Option<Result<(), ConfigError>> {
        set(SHARDED, self, name, value).or_else(|| set(SWITCHES, &mut self.groups, name, value))
    }

    pub(super) fn values(&self) -> Vec<(&'static str, String)> {
        [values(SHARDED, self), values(SWITCHES, &self.groups)].concat()
    }

    /// The number of replicas per group in a cluster of this size.
    pub(in crate::settings) fn group_size(&self, nodes: u16) -> u16 {
        self.replicas_per_shard.map_or(nodes, |replicas| replicas.min(nodes))
    }

    /// The nodes that host a group, in ascending order. Each group starts at the node after the
    /// previous group's last one, wrapping around at the end.
    pub(crate) fn members<N: Copy + Ord>(&self, group: GroupId, nodes: &[N]) -> Vec<N> {
        let size = usize::from(self.group_size(nodes.len() as u16));
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();

        let ring = nodes.into_iter().cycle();
        let mut members: Vec<N> = ring.skip(group.index() * size).take(size).collect();
        members.sort_unstable();
        members
    }

    pub(crate) fn group_ids(&self) -> impl Iterator<Item = GroupId> + use<> {
        (0..self.shards).map(GroupId)
    }

    /// Checks that the settings suit a cluster with these node numbers.
    pub(super) fn check_cluster(&self, nodes: &[u16]) -> Result<(), ConfigError> {
        if let Some(replicas) = self.replicas_per_shard
            && usize::from(replicas) > nodes.len()
        {
            return Err(ConfigError::Invalid {
                what: format!("replicas-per-shard={replicas}, {} nodes", nodes.len()),
                why: "a node has at most one replica of a group",
                help: "add nodes, or set replicas-per-shard=all",
            });
        }

        let check = |group| self.groups.check_cluster(&self.members(group, nodes));
        self.group_ids().try_for_each(check)
    }

    /// A new cluster's shard map.
    pub(crate) fn initial_map(&self) -> ShardMap {
        if !self.splits.is_empty() {
            return ShardMap::new(&self.splits, self.shards);
        }

        let splits: Vec<String> = (1..self.shards).map(|part| self.even_split(part)).collect();
        ShardMap::new(&splits, self.shards)
    }

    /// Where range number `part` (counted from 0) starts with `splits=even`.
    fn even_split(&self, part: u8) -> String {
        let part = u32::from(part);
        let shards = u32::from(self.shards);
        match self.partitioning {
            Partitioning::Hash => format!("{:04x}", part * 0x1_0000 / shards),
            Partitioning::Range => {
                // The two-letter keys from `aa` to `zz` are divided evenly.
                let pair = part * 26 * 26 / shards;
                [pair / 26, pair % 26].map(|at| char::from(b'a' + at as u8)).iter().collect()
            }
        }
    }

    /// A group's state before its first log entry.
    pub(crate) fn initial_shard(&self, group: GroupId) -> Shard {
        Shard::new(group, self.partitioning, self.initial_map(), self.checks_ownership)
    }

    /// Returns [`ConfigError::Invalid`] for the first rule that the values break.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.groups.check()?;

        match self.rules().into_iter().find(|rule| rule.is_broken) {
            Some(rule) => Err(rule.refusal(&self.values())),
            None => Ok(()),
        }
    }

    fn rules(&self) -> [Rule; 5] {
        [
            Rule {
                is_broken: self.commit_delay >= self.in_doubt_timeout.unwrap_or(DAY),
                switches: &["commit-delay", "in-doubt-timeout"],
                why: "every transaction would be in doubt",
                help: "set commit-delay to a fraction of in-doubt-timeout",
            },
            Rule {
                is_broken: !self.has_valid_splits(),
                switches: &["partitioning", "splits"],
                why: "split points must ascend; they are keys, or with partitioning=hash slots \
                      from 0000 to ffff",
                help: "sort them, or set splits=even",
            },
            Rule {
                is_broken: self
                    .in_doubt_timeout
                    .is_some_and(|timeout| timeout.is_zero() || timeout > DAY),
                switches: &["in-doubt-timeout"],
                why: "a transaction needs some time to commit, and the longest supported time is \
                      24 hours",
                help: "set it to several times the latency of a write, or to never",
            },
            Rule {
                is_broken: self.groups.routing == Routing::Redirect,
                switches: &["shards", "routing"],
                why: "a node must be able to reach the leader of every group, to coordinate \
                      transactions and moves",
                help: "set routing=forward",
            },
            Rule {
                is_broken: self.groups.election == Election::Lease,
                switches: &["shards", "election"],
                why: "a cluster has only one lock in the lock service, and each group would need \
                      its own",
                help: "set election=raft",
            },
        ]
    }

    /// Whether the split points are valid range bounds, in strictly ascending order.
    fn has_valid_splits(&self) -> bool {
        let is_split = |split: &String| {
            (1..=KEY_BYTES_MAX).contains(&split.len()) && self.partitioning.is_bound(split)
        };
        self.splits.iter().all(is_split) && self.splits.is_sorted_by(|a, b| a < b)
    }
}
