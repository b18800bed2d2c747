//! Profiles: named presets for all switches.
//! `splitbrain list profiles` says which real system's configuration each one mirrors.

use std::time::Duration;

use super::{
    Demote, Election, Fallback, Fsync, Level, LogFormat, PromoteBy, Reads, Replication, Routing,
    Settings, Standbys, Suspicion, Topology, WaitPoint,
};
use crate::settings::Bugs;

/// A named preset.
#[derive(Clone, Copy, Debug)]
pub struct Profile<S = Settings> {
    /// The profile's name on the command line.
    pub name: &'static str,
    /// A one-sentence description.
    pub meaning: &'static str,
    /// Builds the profile's settings.
    pub(super) row: fn() -> S,
}

/// Every `leaders=one` profile, with the default first.
pub const PROFILES: [Profile; 8] = [
    Profile {
        name: "raft",
        meaning: "all safeguards on: no acknowledged write is lost, and reads are linearizable",
        row: raft,
    },
    Profile {
        name: "async",
        meaning: "the leader acknowledges alone, and after its failure the most up-to-date \
                  reachable follower takes over without a majority; fast, but acknowledged writes \
                  can be lost",
        row: asynchronous,
    },
    Profile {
        name: "mysql-async",
        meaning: "like MySQL with a failover tool: the source acknowledges alone, and the replica \
                  with the most data takes over",
        row: mysql_async,
    },
    Profile {
        name: "mysql-semi-sync",
        meaning: "like MySQL with semi-synchronous replication: a write is acknowledged once one \
                  replica has received it, or after ten seconds without one",
        row: mysql_semi_sync,
    },
    Profile {
        name: "postgres-sync",
        meaning: "like PostgreSQL with all standbys synchronous: no write is acknowledged while a \
                  standby is missing, and an operator promotes the new primary",
        row: postgres_sync,
    },
    Profile {
        name: "redis-sentinel",
        meaning: "like Redis with Sentinel: the master acknowledges from memory, and a master that \
                  was declared dead continues until it hears of its successor",
        row: redis_sentinel,
    },
    Profile {
        name: "mongodb-majority",
        meaning: "like MongoDB with write concern majority: acknowledged writes survive, but a \
                  deposed primary can serve stale reads",
        row: mongodb_majority,
    },
    Profile {
        name: "kafka-isr",
        meaning: "like Kafka with acks=all: all in-sync replicas, at least two, have received a \
                  write before it is acknowledged, and the most up-to-date of them takes over",
        row: kafka_isr,
    },
];

/// The settings with all safeguards on, which make the node run plain Raft.
pub(super) fn raft() -> Settings {
    Settings {
        replication: Replication::Quorum,
        level: Level::Durable,
        wait_point: WaitPoint::AfterSync,
        replicas: 1,
        fallback: Fallback::After(Duration::from_secs(10)),
        standbys: Standbys::All,
        min_in_sync: 2,
        replica_lag: Duration::from_secs(1),
        unclean_election: false,
        election: Election::Raft,
        majority: true,
        completeness: true,
        durable_vote: true,
        log_matching: true,
        members_check: true,
        commit_own_epoch: true,
        fencing: true,
        demote: Demote::OnContact,
        resume: false,
        topology: Topology::Star,
        apply_delay: Duration::ZERO,
        promote_by: PromoteBy::Received,
        reads: Reads::ReadIndex,
        lease_margin: Duration::from_millis(100),
        routing: Routing::Forward,
        idempotency: true,
        resource_tokens: true,
        log_format: LogFormat::Row,
        fsync: Fsync::Always,
        snapshot_entries: 20_000,
        lock_ttl: Duration::from_secs(3),
        lock_margin: Some(Duration::from_millis(500)),
        heartbeat: Duration::from_millis(50),
        election_timeout: Duration::from_millis(300),
        suspicion: Suspicion::Fixed,
        suspicion_max: Duration::from_secs(2),
        ask_window: Duration::from_millis(150),
        start_grace: Duration::from_secs(2),
        bugs: Bugs::NONE,
    }
}

fn asynchronous() -> Settings {
    Settings {
        replication: Replication::Async,
        election: Election::MostRecent,
        majority: false,
        completeness: false,
        fencing: false,
        demote: Demote::After(Duration::from_secs(3)),
        reads: Reads::Leader,
        ..raft()
    }
}

fn mysql_async() -> Settings {
    asynchronous()
}

fn mysql_semi_sync() -> Settings {
    Settings { replication: Replication::SemiSync, level: Level::Received, ..asynchronous() }
}

fn postgres_sync() -> Settings {
    Settings {
        replication: Replication::Sync,
        election: Election::Manual,
        demote: Demote::Never,
        ..asynchronous()
    }
}

fn redis_sentinel() -> Settings {
    Settings {
        demote: Demote::After(Duration::from_secs(10)),
        resume: true,
        fsync: Fsync::Never,
        ..asynchronous()
    }
}

fn mongodb_majority() -> Settings {
    Settings { reads: Reads::Leader, ..raft() }
}

fn kafka_isr() -> Settings {
    Settings {
        replication: Replication::Isr,
        level: Level::Received,
        fsync: Fsync::Never,
        election: Election::Seniority,
        reads: Reads::Leader,
        ..raft()
    }
}
