//! The identifiers and times that all layers share.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, SecondsFormat};
use serde::{Deserialize, Serialize};

/// A monotonic clock reading: the time since an arbitrary start.
pub(crate) type Now = Duration;

/// A text that is not a valid value of its type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected {expected}, got \"{got}\"")]
pub struct InvalidValue {
    expected: String,
    got: String,
}

impl InvalidValue {
    pub(crate) fn new(expected: impl ToString, got: impl ToString) -> InvalidValue {
        InvalidValue { expected: expected.to_string(), got: got.to_string() }
    }
}

/// A node's ID, numbered from 1 and displayed as `n1`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct NodeId(pub(crate) u16);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl FromStr for NodeId {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        match text.strip_prefix('n').and_then(|digits| digits.parse().ok()) {
            Some(number) if number > 0 => Ok(NodeId(number)),
            _ => Err(InvalidValue::new("a node such as \"n1\"", text)),
        }
    }
}

/// A leader and its epoch (Raft: term), ordered by epoch and then by node.
///
/// With majority elections, the epoch alone would be enough. Without them, two leaders can share an
/// epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct LeaderId {
    pub(crate) epoch: u64,
    pub(crate) node: NodeId,
}

impl LeaderId {
    /// Lower than every real leader.
    pub(crate) const NONE: LeaderId = LeaderId { epoch: 0, node: NodeId(0) };
}

impl fmt::Display for LeaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "epoch {} of {}", self.epoch, self.node)
    }
}

/// Identifies a log entry. We compare logs by their last entry's ID: first by leader, then by index
/// (Raft paper, section 5.4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct EntryId {
    /// The leader that created the entry.
    pub(crate) leader_id: LeaderId,
    /// The position in the log, starting at 1.
    pub(crate) index: u64,
}

impl EntryId {
    /// The position before any log's first entry.
    pub(crate) const ORIGIN: EntryId = EntryId { leader_id: LeaderId::NONE, index: 0 };
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} ({})", self.index, self.leader_id)
    }
}

/// A global transaction identifier, which is an entry ID as clients see it: `n1@3:17` is entry 17,
/// created by n1 in epoch 3. Unlike in MySQL, the sequence number is the log index, and doesn't
/// restart with each leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Gtid(pub EntryId);

impl fmt::Display for Gtid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let EntryId { leader_id: LeaderId { epoch, node }, index } = self.0;
        write!(f, "{node}@{epoch}:{index}")
    }
}

impl FromStr for Gtid {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        parse_gtid(text).ok_or_else(|| InvalidValue::new("a GTID such as \"n1@3:17\"", text))
    }
}

fn parse_gtid(text: &str) -> Option<Gtid> {
    let (node, rest) = text.split_once('@')?;
    let (epoch, index) = rest.split_once(':')?;

    let leader_id = LeaderId { epoch: epoch.parse().ok()?, node: node.parse().ok()? };
    let id = EntryId { leader_id, index: index.parse().ok()? };
    (leader_id.epoch > 0 && id.index > 0).then_some(Gtid(id))
}

/// Microseconds since 1970-01-01 00:00 UTC, displayed as RFC 3339.
///
/// Wall clocks differ between machines and can step back, so no safeguard depends on them.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct WallTime(pub(crate) u64);

impl WallTime {
    /// Reads the system clock. A time before 1970 becomes 0.
    pub(crate) fn now() -> Self {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since.as_micros()).unwrap_or(u64::MAX))
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is in fact later.
    pub(crate) fn since(self, earlier: WallTime) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match i64::try_from(self.0).ok().and_then(DateTime::from_timestamp_micros) {
            Some(time) => f.write_str(&time.to_rfc3339_opts(SecondsFormat::Micros, true)),
            None => write!(f, "{} microseconds after 1970", self.0),
        }
    }
}

impl FromStr for WallTime {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let time = DateTime::parse_from_rfc3339(text).ok();
        let micros = time.and_then(|time| u64::try_from(time.timestamp_micros()).ok());
        micros.map(WallTime).ok_or_else(|| {
            InvalidValue::new("a time since 1970 such as 2026-11-21T15:04:05Z", text)
        })
    }
}

/// Whole milliseconds, saturating.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gtid_is_written_as_node_epoch_and_index() {
        let gtid = Gtid(EntryId { leader_id: LeaderId { epoch: 3, node: NodeId(1) }, index: 17 });
        assert_eq!(gtid.to_string(), "n1@3:17");
        assert_eq!("n1@3:17".parse(), Ok(gtid));
        for bad in ["", "n1:17", "n1@3", "n1@3:", "n1@0:1", "n1@3:0", "1@3:17", "n1@3:17-18"] {
            bad.parse::<Gtid>().expect_err(bad);
        }
    }

    #[test]
    fn a_wall_time_is_written_in_utc_and_parsed_in_any_zone() {
        let time = WallTime(1_763_737_445_000_123);
        assert_eq!(time.to_string(), "2025-11-21T15:04:05.000123Z");
        assert_eq!(time.to_string().parse(), Ok(time));
        assert_eq!("2025-11-21T16:04:05.000123+01:00".parse(), Ok(time));
        for bad in ["", "yesterday", "2025-11-21", "1969-12-31T23:59:59Z"] {
            bad.parse::<WallTime>().expect_err(bad);
        }
    }
}
