//! The ways in which a request can be invalid.

use super::MEMBERS_MAX;

/// Why we refuse a command or a query before it reaches the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidRequest {
    #[error("{field}: expected at most {limit} bytes, got {bytes}")]
    TooLong { field: &'static str, limit: usize, bytes: usize },
    #[error("{field}: expected at most {limit}, got {count}")]
    TooMany { field: &'static str, limit: usize, count: usize },
    #[error("ttl_ms: expected {least} to {most} milliseconds, got {millis}")]
    Ttl { least: u128, most: u128, millis: u64 },
    #[error("holder: expected a name, got nothing")]
    NoHolder,
    #[error("expected a client's command, got one that only a leader creates")]
    LeaderOnly,
    #[error("members: expected 1 to {MEMBERS_MAX} nodes, one of them a voter")]
    Members,
    #[error("node numbers start at 1")]
    NodeZero,
    #[error("expected an end after the start, got {0}")]
    EmptyRange(String),
    #[error("to: expected g1 to g{shards}, got {got}")]
    NoSuchGroup { shards: u8, got: String },
    #[error(
        "start, end: expected a hash slot from \"0000\" to \"ffff\", because partitioning=hash, \
         got {0:?}"
    )]
    NotASlot(String),
}
