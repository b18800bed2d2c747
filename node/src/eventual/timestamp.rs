//! Write timestamps. Implements the `timestamps` switch.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::settings::eventual::Timestamps;
use crate::types::WallTime;

/// The number of logical steps per microsecond. It is large enough that a burst of writes doesn't
/// run ahead of real time.
const STEPS_PER_MICROSECOND: u64 = 1024;

/// Microseconds since 1970, times [`STEPS_PER_MICROSECOND`], plus the logical steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Timestamp(#[serde(with = "postcard::fixint::le")] pub(super) u64);

impl Timestamp {
    fn from_wall(wall: WallTime) -> Self {
        Timestamp(wall.0.saturating_mul(STEPS_PER_MICROSECOND))
    }

    pub(super) fn next(self) -> Self {
        Timestamp(self.0.saturating_add(1))
    }
}

/// The wall clock, and a hybrid logical clock (Kulkarni et al., "Logical Physical Clocks", 2014).
#[derive(Debug, Default)]
pub(super) struct Clock {
    pub(super) wall: WallTime,
    /// The greatest timestamp that this node has issued, stored or received.
    latest: Timestamp,
}

impl Clock {
    pub(super) fn latest(&self) -> Timestamp {
        self.latest
    }

    pub(super) fn observe(&mut self, timestamp: Timestamp) {
        self.latest = self.latest.max(timestamp);
    }

    /// Returns a timestamp for a new write, no earlier than `least`.
    pub(super) fn issue(&mut self, timestamps: Timestamps, least: Timestamp) -> Timestamp {
        let wall = Timestamp::from_wall(self.wall).max(least);
        let timestamp = match timestamps {
            Timestamps::Wall => wall,
            Timestamps::Hybrid => wall.max(self.latest.next()),
        };
        self.observe(timestamp);
        timestamp
    }

    /// The wall-clock timestamp from `age` ago.
    pub(super) fn ago(&self, age: Duration) -> Timestamp {
        let micros = u64::try_from(age.as_micros()).unwrap_or(u64::MAX);
        Timestamp::from_wall(WallTime(self.wall.0.saturating_sub(micros)))
    }
}
