//! The `steps` key: groups of faults that follow one another, however long each of them takes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::fault::FaultSpec;

/// Faults that overlap. A step begins when all faults of the previous step have ended.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// How many times the step runs, from 1 to 1000; once by default.
    pub repeat: Option<u16>,
    /// The faults, in the order in which they start. Each one's `at`, `when` and `trigger` count from
    /// the moment when the fault before it became active or was skipped.
    pub faults: Vec<FaultSpec>,
}

impl Step {
    /// Returns how many times the step runs.
    pub fn times(&self) -> usize {
        self.repeat.map_or(1, usize::from)
    }
}

/// Returns each step's faults, once for every time that the step runs.
pub fn unrolled(steps: &[Step]) -> impl Iterator<Item = &[FaultSpec]> {
    steps.iter().flat_map(|step| std::iter::repeat_n(&step.faults[..], step.times()))
}
