//! The profiles for `leaders=many` and `leaders=none`. `node/README.md` says how
//! each one differs from the store that it imitates.

use std::time::Duration;

use super::{
    Conflicts, Counters, EventualSettings, Feeds, Leaderless, Leaders, MultiLeader, ReadRepair,
    Timestamps,
};
use crate::settings::{Bugs, Fsync, Profile};

pub(in crate::settings) const PROFILES: [Profile<EventualSettings>; 8] = [
    Profile {
        name: "multi-leader",
        meaning: "every node accepts writes and replicates them to all others; the write with the \
                  latest hybrid logical time wins",
        row: multi_leader,
    },
    Profile {
        name: "leaderless",
        meaning: "strict quorums of two of three replicas, with read repair, hinted handoff and \
                  anti-entropy; the write with the latest hybrid logical time wins",
        row: leaderless,
    },
    Profile {
        name: "couchdb",
        meaning: "like CouchDB servers that replicate to each other: every node accepts writes, \
                  keeps all conflicting versions, and shows the same one of them as the winner",
        row: couchdb,
    },
    Profile {
        name: "mysql-circular",
        meaning: "like MySQL with circular replication: every node accepts writes and replicates \
                  them to the next, and nothing resolves conflicts",
        row: mysql_circular,
    },
    Profile {
        name: "cassandra-one",
        meaning: "like Cassandra at consistency level ONE: one of three replicas responds, and \
                  the write with the latest wall clock time wins",
        row: || cassandra(1),
    },
    Profile {
        name: "cassandra-quorum",
        meaning: "like Cassandra at consistency level QUORUM: two of three replicas respond, and \
                  the write with the latest wall clock time wins",
        row: || cassandra(2),
    },
    Profile {
        name: "sloppy-siblings",
        meaning: "sloppy quorums of two of three replicas, hinted handoff, and siblings that the \
                  client merges",
        row: sloppy_siblings,
    },
    Profile {
        name: "sloppy-counters",
        meaning: "like sloppy-siblings, with counters that merge concurrent additions",
        row: || EventualSettings { counters: Counters::Crdt, ..sloppy_siblings() },
    },
];

const QUORUMS: Leaderless = Leaderless {
    n: 3,
    r: 2,
    w: 2,
    read_repair: ReadRepair::Background,
    read_before_write: false,
    hinted_handoff: true,
    sloppy_quorum: false,
    anti_entropy: true,
};

/// The defaults for `leaders=many`.
pub(in crate::settings) fn multi_leader() -> EventualSettings {
    EventualSettings {
        leaders: Leaders::Many(MultiLeader { feeds: Feeds::All, auto_increment_offset: true }),
        conflicts: Conflicts::LastWriterWins,
        timestamps: Timestamps::Hybrid,
        counters: Counters::Crdt,
        tombstone_grace: None,
        feed_interval: Duration::from_millis(10),
        failure_timeout: Duration::from_millis(500),
        heartbeat: Duration::from_millis(50),
        fsync: Fsync::Always,
        snapshot_entries: 20_000,
        bugs: Bugs::NONE,
    }
}

/// The defaults for `leaders=none`.
pub(in crate::settings) fn leaderless() -> EventualSettings {
    EventualSettings {
        leaders: Leaders::None(QUORUMS),
        feed_interval: Duration::from_secs(1),
        ..multi_leader()
    }
}

fn couchdb() -> EventualSettings {
    EventualSettings {
        conflicts: Conflicts::Siblings,
        counters: Counters::Register,
        ..multi_leader()
    }
}

fn mysql_circular() -> EventualSettings {
    EventualSettings {
        leaders: Leaders::Many(MultiLeader { feeds: Feeds::Ring, auto_increment_offset: false }),
        conflicts: Conflicts::Arrival,
        counters: Counters::Register,
        ..multi_leader()
    }
}

fn cassandra(quorum: u16) -> EventualSettings {
    let read_repair = ReadRepair::Blocking;
    EventualSettings {
        leaders: Leaders::None(Leaderless { r: quorum, w: quorum, read_repair, ..QUORUMS }),
        timestamps: Timestamps::Wall,
        ..leaderless()
    }
}

fn sloppy_siblings() -> EventualSettings {
    EventualSettings {
        leaders: Leaders::None(Leaderless { sloppy_quorum: true, ..QUORUMS }),
        conflicts: Conflicts::Siblings,
        timestamps: Timestamps::Wall,
        counters: Counters::Register,
        ..leaderless()
    }
}
