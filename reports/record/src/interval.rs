//! A measured duration for which we only know bounds.
//!
//! For example, if writes failed from 2 s to 3 s, and the nearest successes were at 1.9 s and 3.2
//! s, the outage lasted at least 1 s and at most 1.3 s.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;

use crate::units;

/// Bounds on a duration. Doubt, such as another fault or a starved machine, only ever widens them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Interval {
    /// The lower bound: the time that we can prove, and can only blame on the store.
    pub at_least: Micros,
    /// The upper bound, or `None` if we never saw the duration end.
    pub at_most: Option<Micros>,
}

impl Interval {
    /// A zero duration.
    pub const ZERO: Interval = Interval::exactly(Micros(0));

    /// Returns an exactly known duration.
    pub const fn exactly(time: Micros) -> Interval {
        Interval { at_least: time, at_most: Some(time) }
    }

    /// Returns bounds on the longer of two durations.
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
