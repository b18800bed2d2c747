//! The settings of `shards=N`: those of the single leader, which every group uses, and those of the
//! layer above the groups.

mod predict;
mod profile;
mod switch;

use std::time::Duration;

use super::{ConfigError, Election, Routing, Settings};
pub use crate::state::Partitioning;
use crate::state::{GroupId, KEY_BYTES_MAX, Shard, ShardMap};

pub(super) use profile::PROFILES;
pub(super) use switch::{SHARDED, SHARDS};

/// Each group sends its own heartbeats.
const SHARDS_MAX: u8 = 64;

/// The values of all switches. The table in `switch.rs` describes each field.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table of switches describes each field")]
pub struct ShardedSettings {
    /// The settings of every group.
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
    /// Four groups with these settings, and every protection of the shards on.
    pub(super) fn of(groups: Settings) -> Self {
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

    /// The number of replicas of each group in a cluster of this size.
    pub(in crate::settings) fn group_size(&self, nodes: u16) -> u16 {
        self.replicas_per_shard.map_or(nodes, |replicas| replicas.min(nodes))
    }

    /// The nodes that have a replica of a group, in ascending order. Each group takes the nodes after
    /// those of the previous one, and the first node comes again after the last.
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

    /// Checks the values against the numbers of all nodes.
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

    /// The shard map of a new cluster.
    pub(crate) fn initial_map(&self) -> ShardMap {
        if !self.splits.is_empty() {
            return ShardMap::new(&self.splits, self.shards);
        }
        let shards = u32::from(self.shards);
        let split = |part: u32| match self.partitioning {
            Partitioning::Hash => format!("{:04x}", part * 0x1_0000 / shards),
            Partitioning::Range => {
                let pair = part * 26 * 26 / shards;
                [pair / 26, pair % 26].map(|at| char::from(b'a' + at as u8)).iter().collect()
            }
        };
        ShardMap::new(&(1..shards).map(split).collect::<Vec<_>>(), self.shards)
    }

    /// The state of a group before its first entry.
    pub(crate) fn initial_shard(&self, group: GroupId) -> Shard {
        Shard::new(group, self.partitioning, self.initial_map(), self.checks_ownership)
    }

    /// Returns [`ConfigError::Invalid`] for the first rule that the values break.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.groups.check()?;
        let is_split = |split: &String| {
            (1..=KEY_BYTES_MAX).contains(&split.len()) && self.partitioning.is_bound(split)
        };
        let day = Duration::from_secs(24 * 3600);
        let rules: [(bool, &[&str], _, _); 5] = [
            (
                self.commit_delay >= self.in_doubt_timeout.unwrap_or(day),
                &["commit-delay", "in-doubt-timeout"],
                "every transaction would be in doubt",
                "set commit-delay to a fraction of in-doubt-timeout",
            ),
            (
                !self.splits.iter().all(is_split) || !self.splits.is_sorted_by(|a, b| a < b),
                &["partitioning", "splits"],
                "split points must ascend; they are keys, or with partitioning=hash slots from \
                 0000 to ffff",
                "sort them, or set splits=even",
            ),
            (
                self.in_doubt_timeout.is_some_and(|timeout| timeout.is_zero() || timeout > day),
                &["in-doubt-timeout"],
                "a transaction needs some time to commit, and the longest supported time is 24 \
                 hours",
                "set it to several times the latency of a write, or to never",
            ),
            (
                self.groups.routing == Routing::Redirect,
                &["shards", "routing"],
                "a node must be able to reach the leader of every group, to coordinate \
                 transactions and moves",
                "set routing=forward",
            ),
            (
                self.groups.election == Election::Lease,
                &["shards", "election"],
                "a cluster has only one lock in the lock service, and each group would need its own",
                "set election=raft",
            ),
        ];
        let Some((_, switches, why, help)) = rules.into_iter().find(|(broken, ..)| *broken) else {
            return Ok(());
        };
        let shown = self.values().into_iter().filter(|(name, _)| switches.contains(name));
        let shown: Vec<String> = shown.map(|(name, value)| format!("{name}={value}")).collect();
        Err(ConfigError::Invalid { what: shown.join(", "), why, help })
    }
}
