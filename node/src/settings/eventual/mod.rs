//! Settings for multi-leader (`leaders=many`) and leaderless (`leaders=none`) replication.
//!
//! For example, `--set leaders=none --set n=3 --set r=1 --set w=1` keeps each key on three nodes,
//! but waits for only one of them. Since `r + w <= n`, `predict.rs` then predicts stale reads.

mod predict;
mod profile;

use std::time::Duration;

use strum::{EnumIter, IntoStaticStr};

use super::rule::{DAY, Rule};
use super::switch::{EVENTUAL, LEADERLESS, MULTI_LEADER, set, values};
use super::{Bugs, ConfigError, Fsync};

pub use predict::Cause;
pub(super) use profile::{PROFILES, leaderless, multi_leader};

/// The values of all switches. The tables in `switch/table.rs` describe each field under the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the tables of switches describe each field")]
pub struct EventualSettings {
    pub leaders: Leaders,
    pub conflicts: Conflicts,
    pub timestamps: Timestamps,
    pub counters: Counters,
    /// `None` is `tombstone-grace=forever`.
    pub tombstone_grace: Option<Duration>,
    pub feed_interval: Duration,
    pub failure_timeout: Duration,
    pub heartbeat: Duration,
    pub fsync: Fsync,
    pub snapshot_entries: u64,
    /// The enabled seeded bugs. No profile enables any.
    pub bugs: Bugs,
}

/// The replication model, with its model-specific switches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaders {
    /// Every node holds all keys, and acknowledges writes on its own.
    Many(MultiLeader),
    /// Each key has `n` replicas, and requests wait for a quorum.
    None(Leaderless),
}

/// The switches for `leaders=many`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the tables of switches describe each field")]
pub struct MultiLeader {
    pub feeds: Feeds,
    pub auto_increment_offset: bool,
}

/// The switches for `leaders=none`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the tables of switches describe each field")]
pub struct Leaderless {
    pub n: u16,
    pub r: u16,
    pub w: u16,
    pub read_repair: ReadRepair,
    pub read_before_write: bool,
    pub hinted_handoff: bool,
    pub sloppy_quorum: bool,
    pub anti_entropy: bool,
}

/// The replication topology between leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Feeds {
    /// Every node sends to every other node.
    All,
    /// The first node sends to all others, and they send only to the first.
    Star,
    /// Each node sends to the next, and the last to the first (MySQL circular replication).
    Ring,
}

/// Which concurrent writes to one key survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Conflicts {
    /// The write with the greatest timestamp (Cassandra).
    LastWriterWins,
    /// All concurrent writes, until a later write that has seen them replaces them (Dynamo, Riak,
    /// CouchDB).
    Siblings,
    /// On each node, the write that arrived there last (MySQL row-based replication).
    Arrival,
}

/// Where a write's timestamp comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Timestamps {
    /// A hybrid logical clock (Kulkarni et al., "Logical Physical Clocks", 2014).
    Hybrid,
    /// The node's wall clock.
    Wall,
}

/// How `add` stores a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Counters {
    /// One total per writer (the PN-Counter of Shapiro et al., 2011).
    Crdt,
    /// One number, which each `add` reads and writes.
    Register,
}

/// What a read does about replicas that returned stale data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum ReadRepair {
    /// The read updates the stale replicas after responding (Dynamo, Riak).
    Background,
    /// The read responds only once `w` replicas hold its result (Cassandra 4; ABD's write-back).
    Blocking,
    /// Nothing.
    Off,
}

impl EventualSettings {
    /// Sets a switch. Returns `None` if this model has no switch with that name.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Option<Result<(), ConfigError>> {
        set(EVENTUAL, self, name, value).or_else(|| match &mut self.leaders {
            Leaders::Many(own) => set(MULTI_LEADER, own, name, value),
            Leaders::None(own) => set(LEADERLESS, own, name, value),
        })
    }

    pub(super) fn values(&self) -> Vec<(&'static str, String)> {
        let own = match &self.leaders {
            Leaders::Many(own) => values(MULTI_LEADER, own),
            Leaders::None(own) => values(LEADERLESS, own),
        };
        [own, values(EVENTUAL, self)].concat()
    }

    /// Returns [`ConfigError::Invalid`] for the first rule that the values break.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        match self.rules().into_iter().find(|rule| rule.is_broken) {
            Some(rule) => Err(rule.refusal(&self.values())),
            None => Ok(()),
        }
    }

    fn rules(&self) -> [Rule; 5] {
        let quorums = match self.leaders {
            Leaders::Many(_) => None,
            Leaders::None(quorums) => Some(quorums),
        };

        [
            Rule {
                is_broken: quorums.is_some() && self.conflicts == Conflicts::Arrival,
                switches: &["conflicts"],
                why: "a read compares the responses of several replicas, which have no common \
                      order of arrival",
                help: "set conflicts=last-writer-wins or siblings, or leaders=many",
            },
            Rule {
                is_broken: quorums
                    .is_some_and(|Leaderless { n, r, w, .. }| r.min(w) == 0 || r.max(w) > n),
                switches: &["n", "r", "w"],
                why: "a request waits for at least one replica, and for at most all of them",
                help: "set r and w between 1 and n",
            },
            Rule {
                is_broken: self.heartbeat.is_zero() || self.failure_timeout / 2 < self.heartbeat,
                switches: &["heartbeat", "failure-timeout"],
                why: "a healthy node must be heard from at least twice within the failure timeout",
                help: "set heartbeat above 0ms, and failure-timeout to several times the heartbeat",
            },
            Rule {
                is_broken: self.failure_timeout.max(self.feed_interval) > DAY,
                switches: &["failure-timeout", "feed-interval"],
                why: "the longest supported time is 24 hours",
                help: "set both below 24 hours",
            },
            Rule {
                is_broken: self.snapshot_entries == 0,
                switches: &["snapshot-entries"],
                why: "the node would save a snapshot all the time",
                help: "set snapshot-entries above 0",
            },
        ]
    }

    pub(super) fn check_cluster(&self, nodes: usize) -> Result<(), ConfigError> {
        match self.leaders {
            Leaders::None(Leaderless { n, .. }) if usize::from(n) > nodes => {
                Err(ConfigError::Cluster {
                    what: format!("n={n}"),
                    expected: format!("at most {nodes}, because the cluster has {nodes} nodes"),
                    help: "lower it, or start more nodes",
                })
            }
            _ => Ok(()),
        }
    }
}
