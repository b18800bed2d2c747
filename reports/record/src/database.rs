//! The summary for `run --url`, in an operator's terms.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

use super::{Interval, LatencyRecord};

/// What a connection string actually connected us to, according to the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Identity {
    /// The server's own address or name. Behind a proxy, this differs from the URL's host.
    pub host: String,
    /// The database, or the cluster's ID if the store has no databases.
    pub database: String,
    /// The user that we are logged in as.
    pub user: String,
    /// Whether the connection uses TLS.
    pub encrypted: bool,
    /// The isolation level that the server guarantees by default, if the driver reports one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation: Option<String>,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Identity { host, database, user, encrypted, isolation } = self;
        let tls = if *encrypted { "with" } else { "without" };
        write!(f, "database {database:?} on {host}, as user {user:?}, {tls} TLS")?;
        isolation.iter().try_for_each(|level| write!(f, ", at the isolation level {level}"))
    }
}

/// What a test showed about a database that the user runs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DatabaseRecord {
    /// The host and port of each URL.
    pub hosts: Vec<String>,
    /// The number of acknowledged writes.
    pub acknowledged_writes: u64,
    /// How many acknowledged writes were lost, or `None` if we don't know.
    pub lost_writes: Option<u64>,
    /// The time that the lost writes span (RPO), or `None` if no write is known to be lost.
    pub recovery_point: Option<Micros>,
    /// The number of requests, excluding requests that only probed a standby.
    pub requests: u64,
    /// How many requests got an error or no response.
    pub failed_requests: u64,
    /// The most frequent error among the failed requests.
    pub main_error: Option<String>,
    /// The latency before the failover, or over the whole test if there was no failover.
    pub latency: LatencyRecord,
    /// The failover that `--inject` caused; `None` if there was none.
    pub failover: Option<FailoverRecord>,
    /// SQL's isolation levels, weakest first. Empty with `--inject`.
    pub isolation: Vec<IsolationRecord>,
}

/// A failover as the clients saw it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FailoverRecord {
    /// The host that started accepting writes, or `None` if we can't tell from the URLs.
    pub new_primary: Option<String>,
    /// Whether several hosts still acted as the primary when the test ended.
    pub split_brain: bool,
    /// The longest time without a successful write (RTO).
    pub downtime: Option<Interval>,
    /// The latency once writes had resumed.
    pub latency: LatencyRecord,
}

/// Whether the transactions satisfied one isolation level.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IsolationRecord {
    /// The level's name in SQL.
    pub level: String,
    /// The checkers' verdict at this level.
    pub verdict: Verdict,
    /// The main anomaly, if the level was violated.
    pub anomaly: Option<AnomalyKind>,
}
