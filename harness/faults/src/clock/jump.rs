//! The `clock-jump` fault: a node's clock jumps forward or back.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_tracer::{ClockKind, Skew};

use super::action::{self, SkewAction};
use crate::{ClusterView, Fault, Needs, Problem, ResolvedFault, Selector, Skip};

/// Sets nodes' clocks forward or back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClockJump {
    /// The nodes whose clock jumps.
    pub node: Selector,
    /// How far the clock jumps.
    pub by: Time,
    /// Which way the clock jumps.
    #[serde(default)]
    pub to: JumpDirection,
    /// The clock that jumps.
    #[serde(default)]
    pub clock: ClockKind,
}

/// The direction of a clock jump.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum JumpDirection {
    /// Into the future.
    #[default]
    Ahead,
    /// Into the past.
    Back,
}

impl ClockJump {
    fn skew(&self) -> Skew {
        let millis = i64::from(self.by.as_millis());
        match (self.clock, self.to) {
            (ClockKind::Wall, JumpDirection::Ahead) => Skew::WallOffset(millis),
            (ClockKind::Wall, JumpDirection::Back) => Skew::WallOffset(-millis),
            (ClockKind::Steady, _) => Skew::SteadyJump(self.by.duration()),
        }
    }
}

impl Fault for ClockJump {
    fn examples() -> Vec<Self> {
        let jump =
            |node, seconds, to, clock| ClockJump { node, by: Time::from_secs(seconds), to, clock };
        vec![
            jump(Selector::Leader, 60, JumpDirection::Ahead, ClockKind::Wall),
            jump(Selector::Follower, 60, JumpDirection::Ahead, ClockKind::Wall),
            jump(Selector::All, 60, JumpDirection::Back, ClockKind::Wall),
        ]
    }

    fn needs(&self) -> Needs {
        action::needs(self.skew())
    }

    fn describe_parameters(&self) -> Vec<String> {
        let way = match self.to {
            JumpDirection::Ahead => "ahead",
            JumpDirection::Back => "back",
        };
        match self.clock {
            ClockKind::Wall => vec![format!("{} {way}", self.by)],
            ClockKind::Steady => vec![format!("steady clock {} {way}", self.by)],
        }
    }

    fn form(&self) -> Option<&'static str> {
        Some(match (self.clock, self.to) {
            (ClockKind::Wall, JumpDirection::Ahead) => "ahead",
            (ClockKind::Wall, JumpDirection::Back) => "back",
            (ClockKind::Steady, _) => "steady",
        })
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.by.is_zero() {
            let message = "a jump of 0s changes nothing";
            problems.push(Problem::at(&["by"], message).with_help("try `by: 1m`"));
        }
        if self.clock == ClockKind::Steady && self.to == JumpDirection::Back {
            let message = "a steady clock cannot go back";
            problems.push(Problem::at(&["to"], message).with_help("remove `to` or `clock`"));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, SkewAction::new(self.skew())))
    }
}
