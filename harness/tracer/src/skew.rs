//! The ways in which the clocks of a node can be wrong.

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One of the two clocks of a node.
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

/// The error of a node's clocks. A new one replaces the old: the wall clock begins again at the real time, and
/// the steady clock continues from its current value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Skew {
    /// Both clocks run at the right speed.
    #[default]
    None,
    /// The wall clock is ahead by this many milliseconds, or behind if they are negative.
    WallOffset(i64),
    /// The steady clock advances at once.
    SteadyJump(Duration),
    /// The wall clock runs at this percentage of the right speed.
    WallRate(u16),
    /// Both clocks run at this percentage of the right speed.
    Rate(u16),
    /// The wall clock is ahead in every second period, beginning with the first.
    Strobe {
        /// How far it is ahead.
        by: Duration,
        /// The real time between two steps.
        period: Duration,
    },
}

impl Skew {
    /// Returns whether it makes this clock wrong.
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
