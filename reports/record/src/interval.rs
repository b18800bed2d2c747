//! A measured duration, of which only bounds are known.

use std::fmt;

use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;

use crate::units;

/// The bounds of a duration. Doubt, such as another fault or a starved machine, only moves them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Interval {
    /// The part that is proven, and for which only the store can be responsible.
    pub at_least: Micros,
    /// The longest that it can have been; `None` if its end was not observed.
    pub at_most: Option<Micros>,
}

impl Interval {
    /// No time at all.
    pub const ZERO: Interval = Interval::exactly(Micros(0));

    /// Returns a duration without doubt.
    pub const fn exactly(time: Micros) -> Interval {
        Interval { at_least: time, at_most: Some(time) }
    }

    /// Returns the bounds of the longer of two durations.
    pub fn longer(self, other: Interval) -> Interval {
        Interval {
            at_least: self.at_least.max(other.at_least),
            at_most: self.at_most.zip(other.at_most).map(|(own, others)| own.max(others)),
        }
    }
}

impl fmt::Display for Interval {
    /// Writes `1.20 s`, `1.20 s to 1.31 s`, `at most 1.31 s`, `at least 1.20 s` or `unknown`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let low = units::duration(self.at_least);
        let has_lower_bound = self.at_least > Micros(0);

        match self.at_most.map(units::duration) {
            Some(high) if high == low => f.write_str(&high),
            Some(high) if has_lower_bound => write!(f, "{low} to {high}"),
            Some(high) => write!(f, "at most {high}"),
            None if has_lower_bound => write!(f, "at least {low}"),
            None => f.write_str("unknown"),
        }
    }
}
