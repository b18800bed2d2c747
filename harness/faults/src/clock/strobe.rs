//! The `clock-strobe` fault: a node's wall clock alternates between two times, as with Jepsen's `strobe-time`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_tracer::Skew;

use super::action::{self, SkewAction};
use crate::{ClusterView, Fault, Needs, Problem, ResolvedFault, Selector, Skip};

/// Flips nodes' wall clocks forward and back many times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClockStrobe {
    /// The nodes whose clock strobes.
    pub node: Selector,
    /// How far the clock is ahead in every other period.
    pub by: Time,
    /// The time between two clock steps.
    pub period: Time,
}

impl ClockStrobe {
    fn skew(&self) -> Skew {
        Skew::Strobe { by: self.by.duration(), period: self.period.duration() }
    }
}

impl Fault for ClockStrobe {
    fn examples() -> Vec<Self> {
        let strobe =
            |node| ClockStrobe { node, by: Time::from_secs(2), period: Time::from_millis(10) };
        Selector::ROLES.map(strobe).into()
    }

    fn needs(&self) -> Needs {
        action::needs(self.skew())
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![format!("by {} every {}", self.by, self.period)]
    }

    fn min_duration(&self, _nodes: u16) -> Time {
        self.period.plus(self.period)
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.by.is_zero() {
            let message = "a strobe of 0s changes nothing";
            problems.push(Problem::at(&["by"], message).with_help("try `by: 2s`"));
        }
        if self.period.is_zero() {
            let message = "`period` is zero";
            problems.push(Problem::at(&["period"], message).with_help("try `period: 10ms`"));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, SkewAction::new(self.skew())))
    }
}
