//! The `mix` key: a random sequence of faults, with pauses and optional quiet windows. The planner
//! draws the sequence from the seed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;

use super::fault::FaultSpec;

/// The default fault weight.
const WEIGHT: u32 = 1;

/// Faults that are drawn at random, one after the other.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Mix {
    /// The mean time from the end of one fault to the start of the next. Each pause is random, from 0
    /// to twice this.
    pub pause: Time,
    /// The number of faults to draw, from 1 to 1000. There are fewer if the load ends first.
    #[serde(rename = "at-most")]
    pub at_most: u16,
    /// Recurring windows without any fault.
    pub quiet: Option<Quiet>,
    /// The faults to draw from. Each has `for` or `until`, may have a `weight`, and has no start time.
    pub faults: Vec<FaultSpec>,
}

/// Recurring windows without any fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Quiet {
    /// The time from one window's start to the next. The first window starts this long after the
    /// load starts.
    pub every: Time,
    /// The length of each window.
    #[serde(rename = "for")]
    pub lasts: Time,
}

/// Returns a fault's relative probability in a mix.
pub fn weight(spec: &FaultSpec) -> u32 {
    spec.schedule.weight.unwrap_or(WEIGHT)
}
