//! The ways in which a node's clocks can be wrong.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One of a node's two clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ClockKind {
    /// The time of day.
    #[default]
    Wall,
    /// The monotonic clock, which timers and leases use. It cannot go back.
    Steady,
}

impl ClockKind {
    /// Both clocks.
    pub const ALL: [ClockKind; 2] = [ClockKind::Wall, ClockKind::Steady];
}

impl fmt::Display for ClockKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// How a node's clocks are skewed. A new skew replaces the old one: the wall clock starts over from
/// the real time, while the steady clock continues from its current value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skew {
    /// Both clocks run at the right speed.
    #[default]
    None,
    /// The wall clock is ahead by this many milliseconds, or behind if the value is negative.
    WallOffset(i64),
    /// The steady clock jumps forward by this much.
    SteadyJump(Duration),
    /// The wall clock runs at this percentage of its normal speed.
    WallRate(u16),
    /// Both clocks run at this percentage of their normal speed.
    Rate(u16),
    /// The wall clock is ahead in every other period, starting with the first.
    Strobe {
        /// How far ahead the clock is.
        by: Duration,
        /// The real time between two steps.
        period: Duration,
    },
}

impl Skew {
    /// Returns whether this skew affects `clock`.
    pub fn affects(self, clock: ClockKind) -> bool {
        match self {
            Skew::None => false,
            Skew::Rate(_) => true,
            Skew::SteadyJump(_) => clock == ClockKind::Steady,
            Skew::WallOffset(_) | Skew::WallRate(_) | Skew::Strobe { .. } => {
                clock == ClockKind::Wall
            }
        }
    }
}
