//! The `clock-drift` fault: a node's clocks run too slow or too fast.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::as_text;
use splitbrain_history::InvalidValue;
use splitbrain_history::seed::Stream;
use splitbrain_tracer::Skew;

use super::action::{self, SkewAction};
use crate::{ClusterView, Fault, Needs, Problem, ResolvedFault, Selector, Skip};

/// Makes nodes' clocks run too slow or too fast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClockDrift {
    /// The nodes whose clocks drift.
    pub node: Selector,
    /// The clock speed; anything but `100%`.
    pub rate: ClockRate,
    /// The clocks that drift.
    #[serde(default, skip_serializing_if = "DriftingClocks::is_both")]
    pub clock: DriftingClocks,
}

/// Which of a node's clocks drift.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum DriftingClocks {
    /// The wall clock and the monotonic clock.
    #[default]
    Both,
    /// Only the time of day.
    Wall,
}

impl DriftingClocks {
    fn is_both(&self) -> bool {
        *self == DriftingClocks::Both
    }
}

/// A clock's speed relative to real time, from `1%` to `10000%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockRate(u16);

impl ClockRate {
    const REAL_TIME: ClockRate = ClockRate(100);
}

impl fmt::Display for ClockRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0)
    }
}

impl FromStr for ClockRate {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let percent = text.strip_suffix('%').and_then(|number| number.parse().ok());
        match percent {
            Some(percent @ 1..=10_000) => Ok(ClockRate(percent)),
            _ => Err(InvalidValue::new("a rate from `1%` to `10000%`", text)),
        }
    }
}

as_text!(ClockRate, { "type": "string", "pattern": "%$", "examples": ["50%"] });

impl ClockDrift {
    fn skew(&self) -> Skew {
        match self.clock {
            DriftingClocks::Both => Skew::Rate(self.rate.0),
            DriftingClocks::Wall => Skew::WallRate(self.rate.0),
        }
    }
}

impl Fault for ClockDrift {
    fn examples() -> Vec<Self> {
        use DriftingClocks::{Both, Wall};

        let mut examples = Vec::new();
        for node in Selector::ROLES {
            for (percent, clock) in [(90, Both), (110, Both), (20, Wall), (400, Wall)] {
                examples.push(ClockDrift { node: node.clone(), rate: ClockRate(percent), clock });
            }
        }
        examples
    }

    fn needs(&self) -> Needs {
        action::needs(self.skew())
    }

    fn describe_parameters(&self) -> Vec<String> {
        match self.clock {
            DriftingClocks::Both => vec![format!("at {}", self.rate)],
            DriftingClocks::Wall => vec![format!("wall clock at {}", self.rate)],
        }
    }

    fn form(&self) -> Option<&'static str> {
        Some(if self.rate.0 < ClockRate::REAL_TIME.0 { "slow" } else { "fast" })
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.rate == ClockRate::REAL_TIME {
            let message = "a clock with a rate of 100% does not drift";
            problems.push(Problem::at(&["rate"], message).with_help("try 50% or 200%"));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, SkewAction::new(self.skew())))
    }
}
