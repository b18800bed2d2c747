//! The reasons why the standard suite or a search leaves something untested.

use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Diagnostic;

/// A test or a workload that did not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Untested {
    /// Its name, such as `power-failure`.
    pub name: String,
    /// Whether some of its faults did run.
    pub is_partial: bool,
    /// Why it did not run.
    pub obstacle: Obstacle,
}

/// What keeps us from testing something, with an explanation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Obstacle {
    /// This machine lacks something. The help says how to get it.
    Machine(Diagnostic),
    /// The failover is too slow, or none was seen.
    Failover(String),
    /// The target lacks something, or does not guarantee it.
    Target(String),
    /// The fault can't affect this store.
    NotApplicable(String),
}

impl Obstacle {
    /// Returns the explanation.
    pub fn why(&self) -> &str {
        let (Obstacle::Machine(Diagnostic { message: why, .. })
        | Obstacle::Failover(why)
        | Obstacle::Target(why)
        | Obstacle::NotApplicable(why)) = self;
        why
    }

    /// Returns the exit reason, if this obstacle prevents a pass in spite of what the user has `waived`.
    pub fn objection(&self, waived: &[Waiver]) -> Option<&'static str> {
        match self {
            Obstacle::Machine(_) if !waived.contains(&Waiver::Machine) => {
                Some("this machine cannot test some faults; `--waive machine` accepts that")
            }
            Obstacle::Failover(_) => Some("a failover that the store owes was missing or too slow"),
            Obstacle::Machine(_) | Obstacle::Target(_) | Obstacle::NotApplicable(_) => None,
        }
    }
}

/// A kind of obstacle that prevents a pass, unless the user accepts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Waiver {
    /// See [`Obstacle::Machine`].
    Machine,
}

impl FromStr for Waiver {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Waiver, Self::Err> {
        match text {
            "machine" => Ok(Waiver::Machine),
            "failover" => Err("add `failover: operator` or `failover: none` to the target instead"),
            _ => Err("expected `machine`"),
        }
    }
}
