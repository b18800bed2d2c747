//! The profiles with shards. `node/README.md` compares them.

use super::{Partitioning, ShardedSettings};
use crate::settings::profile::raft;
use crate::settings::{Election, Fsync, Profile, Reads, Replication, Settings};

pub(in crate::settings) const PROFILES: [Profile<ShardedSettings>; 3] = [
    Profile {
        name: "sharded",
        meaning: "four Raft groups that divide the hash slots, with all safeguards on: \
                  transactions across shards are strictly serializable, even while ranges move",
        row: || ShardedSettings::new(raft()),
    },
    Profile {
        name: "redis-cluster",
        meaning: "like Redis Cluster: three shards of hash slots, whose masters acknowledge from \
                  memory and are replaced by a majority; no transactions across shards",
        row: redis_cluster,
    },
    Profile {
        name: "leased-ranges",
        meaning: "key ranges, each a Raft group that reads under a lease, and transactions across \
                  them with a replicated decision",
        row: leased_ranges,
    },
];

fn redis_cluster() -> ShardedSettings {
    let groups = Settings {
        replication: Replication::Async,
        election: Election::MostRecent,
        completeness: false,
        reads: Reads::Leader,
        fsync: Fsync::Never,
        ..raft()
    };
    ShardedSettings {
        shards: 3,
        cross_shard_transactions: false,
        locks_reads: false,
        ..ShardedSettings::new(groups)
    }
}

/// The split points fall within the workloads' accounts, lists and registers, so that each spans
/// groups.
fn leased_ranges() -> ShardedSettings {
    ShardedSettings {
        partitioning: Partitioning::Range,
        splits: ["a4", "l2", "r2"].map(String::from).into(),
        ..ShardedSettings::new(Settings { reads: Reads::Lease, ..raft() })
    }
}
