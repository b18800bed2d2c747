//! The summary of `run --url`, in an operator's terms.

use std::fmt;

use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

use super::{Interval, LatencyRecord};

/// Where a connection string has led, according to the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The server's own address or name, which differs from the URL's behind a proxy.
    pub host: String,
    /// The database, or the cluster's ID if the store has no databases.
    pub database: String,
    /// The user that we are logged in as.
    pub user: String,
    /// Whether the connection uses TLS.
    pub encrypted: bool,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { host, database, user, encrypted } = self;
        let tls = if *encrypted { "with" } else { "without" };
        write!(f, "database {database:?} on {host}, as user {user:?}, {tls} TLS")
    }
}

/// What a test showed about a database that the user runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DatabaseRecord {
    /// The host and port of each URL.
    pub hosts: Vec<String>,
    /// The number of acknowledged writes.
    pub acknowledged_writes: u64,
    /// How many of them were lost; `None` if that is unknown.
    pub lost_writes: Option<u64>,
    /// The time that the lost writes span (RPO); `None` if none is known to be lost.
    pub recovery_point: Option<Micros>,
    /// The number of requests, without those that only probed a standby.
    pub requests: u64,
    /// How many of them got an error or no response.
    pub failed_requests: u64,
    /// Their most frequent error.
    pub main_error: Option<String>,
    /// The latency before the failover, or of the whole test if there was none.
    pub latency: LatencyRecord,
    /// The failover that `--inject` caused; `None` if there was none.
    pub failover: Option<FailoverRecord>,
    /// SQL's isolation levels from the weakest up; empty with `--inject`.
    pub isolation: Vec<IsolationRecord>,
}

/// A failover as the clients saw it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailoverRecord {
    /// The host that began to accept writes; `None` if the URLs do not show one.
    pub new_primary: Option<String>,
    /// Whether several hosts still acted as the primary when the test ended.
    pub split_brain: bool,
    /// The longest time without a successful write (RTO).
    pub downtime: Option<Interval>,
    /// The latency once writes had resumed.
    pub latency: LatencyRecord,
}

/// Whether the transactions satisfied one isolation level.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IsolationRecord {
    /// The level's name in SQL.
    pub level: String,
    /// The checkers' verdict at this level.
    pub verdict: Verdict,
    /// The main anomaly, if the level was violated.
    pub anomaly: Option<AnomalyKind>,
}
