//! The choices that `explore` makes when it composes a plan.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One independent choice in a plan. The search makes them in this order.
///
/// For example, a plan might inject a power failure (`Fault`) on a follower (`Victim`) that is catching up
/// (`State`), and then make that follower the leader (`Aftermath`).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Dimension {
    /// The plan's outline, which says which other choices it needs.
    #[default]
    Shape,
    /// What the cluster is doing when the fault hits.
    State,
    /// The main fault.
    Fault,
    /// The nodes that the fault hits.
    Victim,
    /// What happens after the fault is healed.
    Aftermath,
    /// Which of the target's guarantees the plan tests.
    Guarantee,
    /// What the clients do.
    Workload,
    /// The number of nodes.
    Size,
}

impl Dimension {
    /// The choices that every shape needs. They come last.
    pub const IN_EVERY_PLAN: [Dimension; 3] =
        [Dimension::Guarantee, Dimension::Workload, Dimension::Size];
}

impl fmt::Display for Dimension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
