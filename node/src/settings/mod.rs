//! The store's safeguards as switches, the profiles that preset them, and the combinations that we
//! reject.
//!
//! For example, `--profile raft --set fencing=off` starts from the `raft` values and changes one
//! switch. We check that the result is consistent, and can then predict that it may lose writes.
//!
//! A profile is just a set of values, and no code outside this module knows profile names.
//! [`Model`] is the entry point. This file has the single-leader settings, `sharded/` adds the
//! settings for shards, and `eventual/` has the multi-leader and leaderless settings.

mod bugs;
mod describe;
pub mod eventual;
mod model;
mod predict;
mod profile;
mod rule;
pub mod sharded;
mod switch;
mod validate;

use std::time::Duration;

use strum::{EnumIter, IntoStaticStr};
use thiserror::Error;

pub use bugs::{BUGS, Bug, BugSpec, Bugs};
pub use describe::{describe, prediction};
pub use model::Model;
pub use predict::{Anomaly, Prediction, predict};
pub use profile::{PROFILES, Profile};
pub use switch::{SWITCHES, Switch};

/// With `topology=chain`, the leader replicates to a follower directly after this many heartbeats
/// without a response or without progress. That allows for one lost heartbeat and one late one.
pub(crate) const CHAIN_TIMEOUT_HEARTBEATS: u32 = 3;

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Replication {
    /// Once a majority has the write on disk (etcd, MongoDB `w: majority`).
    Quorum,
    /// Once the leader has the write on disk; followers get it afterwards (MySQL's and Redis's
    /// default).
    Async,
    /// Once the leader and `replicas` followers have the write, or just the leader after the
    /// `fallback` timeout (MySQL semi-synchronous replication).
    SemiSync,
    /// Once the leader and all standbys have the write, however long that takes (PostgreSQL
    /// `synchronous_standby_names`).
    Sync,
    /// Once all in-sync replicas have the write (Kafka `acks=all` with `min.insync.replicas`).
    Isr,
}

/// The stage that a write must reach on a follower before the follower's confirmation counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Level {
    /// Stored in memory (PostgreSQL `remote_write`, Kafka).
    Received,
    /// Synced to disk (PostgreSQL `on`).
    Durable,
    /// Applied, so that reads see it (PostgreSQL `remote_apply`).
    Applied,
}

/// When a write that waits for followers becomes visible to others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum WaitPoint {
    /// After the followers confirm the write (MySQL `AFTER_SYNC`).
    AfterSync,
    /// Before the followers confirm the write; only the writer waits (MySQL `AFTER_COMMIT`).
    AfterCommit,
}

/// The followers that synchronous replication waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standbys {
    /// All followers.
    All,
    /// The nodes with these numbers, apart from the leader itself. The list is sorted and never
    /// empty.
    Named(Vec<u16>),
}

/// When semi-synchronous replication falls back to asynchronous.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Fallback {
    /// The leader waits indefinitely.
    Never,
    /// After this time without a confirmation.
    After(Duration),
}

impl Fallback {
    fn duration(&mut self) -> Option<&mut Duration> {
        if let Fallback::After(duration) = self { Some(duration) } else { None }
    }
}

/// How a new leader is selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Election {
    /// By votes, one per node and epoch (Raft, section 5.2), after a pre-vote.
    Raft,
    /// A majority agrees on the leader of each epoch with Paxos, after a pre-vote.
    Paxos,
    /// The node with the most recent log, among the nodes that respond in time.
    MostRecent,
    /// The node with the longest uptime, among the nodes that respond in time.
    Seniority,
    /// The node with the highest number, among the nodes that respond in time.
    Bully,
    /// The best node that a token finds on its way around the ring.
    Ring,
    /// The node that an operator promotes.
    Manual,
    /// The node that gets a lock in a lock service (Chubby, Kubernetes).
    Lease,
}

/// How long a follower waits to hear from its leader before suspecting it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Suspicion {
    /// The election timeout.
    Fixed,
    /// Estimated from past gaps between the leader's messages. It lies between the election timeout
    /// and [`Settings::suspicion_max`].
    Adaptive,
}

/// How entries travel to the followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Topology {
    /// From the leader to each follower.
    Star,
    /// From each follower to the next (MySQL `log_replica_updates`, PostgreSQL cascading
    /// replication).
    Chain,
}

/// Which entries a new leader keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum PromoteBy {
    /// All entries in its log.
    Received,
    /// Only the entries that it has applied.
    Applied,
}

/// When a leader steps down after learning of a newer leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Demote {
    /// Immediately.
    OnContact,
    /// After this delay.
    After(Duration),
    /// Only when its process exits.
    Never,
}

impl Demote {
    fn duration(&mut self) -> Option<&mut Duration> {
        if let Demote::After(duration) = self { Some(duration) } else { None }
    }
}

/// Where the strongest reads are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Reads {
    /// At the leader, once a majority has confirmed its leadership since the read arrived (Raft,
    /// section 8).
    ReadIndex,
    /// At the leader, with no confirmation round while it holds a lease (Raft thesis, section
    /// 6.4.1).
    Lease,
    /// At any node that believes it is the leader.
    Leader,
    /// At any node, from its applied state (MySQL and Redis replicas).
    Any,
}

/// How a follower handles a request that needs the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Routing {
    /// Forwards the request, once.
    Forward,
    /// Redirects the client to the leader.
    Redirect,
}

/// How the log stores a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum LogFormat {
    /// As text, which each node evaluates (MySQL `binlog_format=STATEMENT`).
    Statement,
    /// As the leader's result (`ROW`).
    Row,
    /// As text if it is deterministic, and otherwise as a row (`MIXED`).
    Mixed,
}

/// When the log is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Fsync {
    /// `fdatasync` before anything depends on a record.
    Always,
    /// At this interval, without waiting for it (Redis `appendfsync everysec`).
    Interval(Duration),
    /// When the kernel decides.
    Never,
}

impl Fsync {
    fn duration(&mut self) -> Option<&mut Duration> {
        if let Fsync::Interval(duration) = self { Some(duration) } else { None }
    }
}

/// The values of all `leaders=one` switches. [`SWITCHES`] describes each field under the same name,
/// and [`Settings::check`] validates the combination.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`SWITCHES` describes each field")]
pub struct Settings {
    pub replication: Replication,
    pub level: Level,
    pub wait_point: WaitPoint,
    pub replicas: u16,
    pub fallback: Fallback,
    pub standbys: Standbys,
    pub min_in_sync: u16,
    pub replica_lag: Duration,
    pub unclean_election: bool,
    pub election: Election,
    pub majority: bool,
    pub completeness: bool,
    pub durable_vote: bool,
    pub log_matching: bool,
    pub members_check: bool,
    pub commit_own_epoch: bool,
    pub fencing: bool,
    pub demote: Demote,
    pub resume: bool,
    pub topology: Topology,
    pub apply_delay: Duration,
    pub promote_by: PromoteBy,
    pub reads: Reads,
    pub lease_margin: Duration,
    pub routing: Routing,
    pub idempotency: bool,
    pub resource_tokens: bool,
    pub log_format: LogFormat,
    pub fsync: Fsync,
    pub snapshot_entries: u64,
    pub lock_ttl: Duration,
    /// `None` is `lock-margin=off`.
    pub lock_margin: Option<Duration>,
    pub heartbeat: Duration,
    pub election_timeout: Duration,
    pub suspicion: Suspicion,
    pub suspicion_max: Duration,
    pub ask_window: Duration,
    pub start_grace: Duration,
    /// The enabled seeded bugs. No profile enables any.
    pub bugs: Bugs,
}

/// Why settings were rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum ConfigError {
    #[error("profile: expected one of {expected}, got \"{got}\"")]
    Profile { expected: String, got: String },
    #[error("--set: expected NAME=VALUE, such as fencing=off, got \"{0}\"")]
    Assignment(String),
    #[error("--set: unknown switch \"{0}\"")]
    Switch(String),
    #[error("{name}: expected {expected}, got \"{got}\"")]
    Value { name: &'static str, expected: String, got: String },
    /// The switch or seeded bug belongs to a different replication model.
    #[error("{what}: exists only with leaders={needs}, got leaders={leaders}")]
    OtherModel { what: String, needs: String, leaders: &'static str },
    /// The values don't suit this cluster's nodes.
    #[error("{what}: expected {expected}")]
    Cluster { what: String, expected: String, help: &'static str },
    /// The values contradict each other.
    #[error("{what}: {why}")]
    Invalid { what: String, why: &'static str, help: &'static str },
}

impl ConfigError {
    /// Returns what the user can do, unless the message already says so.
    pub fn help(&self) -> Option<&'static str> {
        match self {
            ConfigError::Switch(_) => Some("--describe prints all switches"),
            ConfigError::OtherModel { .. } => Some("omit it, or choose another profile"),
            ConfigError::Cluster { help, .. } | ConfigError::Invalid { help, .. } => Some(help),
            ConfigError::Profile { .. }
            | ConfigError::Assignment(_)
            | ConfigError::Value { .. } => None,
        }
    }

    /// Formats the message and the help on one line, for the log and the HTTP API.
    pub(crate) fn with_help(&self) -> String {
        self.help().map_or_else(|| self.to_string(), |help| format!("{self}; help: {help}"))
    }
}

#[cfg(test)]
impl Settings {
    pub(crate) fn profile(name: &str) -> Result<Self, ConfigError> {
        Self::resolve(name, &[])
    }

    /// [`Model::resolve`] for a profile with a single leader.
    pub(crate) fn resolve(profile: &str, overrides: &[String]) -> Result<Self, ConfigError> {
        let model = Model::resolve(profile, overrides, &[])?;
        Ok(model.single_leader().expect("the profile has a single leader").clone())
    }
}

impl Settings {
    pub(crate) fn has_in_sync_set(&self) -> bool {
        self.replication == Replication::Isr
    }

    /// The assumed drift between two clocks in one election timeout: 1 percent, which is ten times
    /// the kernel's maximum slew rate.
    pub fn clocks_differ_by(&self) -> Duration {
        self.election_timeout / 100
    }

    /// The longest that a follower waits to hear from its leader before suspecting it, or that a
    /// leader waits to hear from a majority before stepping down.
    pub fn election_timeout_max(&self) -> Duration {
        match self.suspicion {
            Suspicion::Fixed => 2 * self.election_timeout,
            Suspicion::Adaptive => 2 * self.suspicion_max,
        }
    }
}
