//! The `clock-drift` fault: a node's clocks run too slow or too fast.

use std::fmt;
use std::str::FromStr;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::seed::Stream;

use crate::config::as_text;
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, Problem, ResolvedFault,
    Selector, Skip,
};
use crate::store::clock::ClockReading;
use crate::testbed::NodeChange;

/// Makes the clocks of nodes run too slow or too fast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClockDrift {
    /// The nodes whose clocks drift.
    pub node: Selector,
    /// The speed of the clocks, at least 5 % away from `100%`.
    pub rate: ClockRate,
}

/// The speed of a clock relative to real time, from `1%` to `10000%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockRate(u16);

impl ClockRate {
    const REAL_TIME: ClockRate = ClockRate(100);

    /// The smallest drift, in percent, that exceeds the noise of two clock readings.
    const MIN_DRIFT: u16 = 5;

    fn factor(self) -> f64 {
        f64::from(self.0) / 100.0
    }
}

impl fmt::Display for ClockRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.0)
    }
}

impl FromStr for ClockRate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let percent = text.strip_suffix('%').and_then(|number| number.parse().ok());
        match percent {
            Some(percent @ 1..=10_000) => Ok(ClockRate(percent)),
            _ => Err(format!("expected a rate from `1%` to `10000%`, got `{text}`")),
        }
    }
}

as_text!(ClockRate, { "type": "string", "pattern": "%$", "examples": ["50%"] });

impl Fault for ClockDrift {
    fn examples() -> Vec<Self> {
        let both = |node: Selector| {
            [20, 400].map(|rate| ClockDrift { node: node.clone(), rate: ClockRate(rate) })
        };
        Selector::ROLES.map(both).concat()
    }

    fn needs(&self) -> Needs {
        Needs::of(&[Feature::WallClock, Feature::MonotonicClock])
    }

    fn describe(&self) -> String {
        format!("{} at {}", self.node, self.rate)
    }

    fn form(&self) -> Option<&'static str> {
        Some(if self.rate.0 < ClockRate::REAL_TIME.0 { "slow" } else { "fast" })
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let (ClockRate(right), least) = (ClockRate::REAL_TIME, ClockRate::MIN_DRIFT);
        let what = format!("a clock with a rate of {} does not measurably drift", self.rate);
        let help = format!("choose at most {}% or at least {}%", right - least, right + least);
        Problem::found(&[(self.rate.0.abs_diff(right) < least, &["rate"], &what, &help)])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action = DriftAction { rate: self.rate, began: Vec::new(), ended: Vec::new() };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, action))
    }
}

struct DriftAction {
    rate: ClockRate,
    /// The victims' clock readings just after the injection, and just before the heal.
    began: Vec<Option<ClockReading>>,
    ended: Vec<Option<ClockReading>>,
}

impl DriftAction {
    async fn run_at(&self, ctx: &FaultContext<'_>, rate: f64) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::ClockRate(rate)).await
    }

    async fn read(&self, ctx: &FaultContext<'_>) -> Vec<Option<ClockReading>> {
        let mut readings = Vec::new();
        for node in ctx.victims {
            readings.push(ctx.clock(*node).await);
        }
        readings
    }
}

#[async_trait]
impl Action for DriftAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.run_at(ctx, self.rate.factor()).await?;
        self.began = self.read(ctx).await;
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.ended = self.read(ctx).await;
        self.run_at(ctx, ClockRate::REAL_TIME.factor()).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let mut seen = Vec::new();
        let asked = self.rate.factor();
        for (node, (began, ended)) in ctx.victims.iter().zip(self.began.iter().zip(&self.ended)) {
            let (Some(began), Some(ended)) = (began, ended) else {
                return Err(format!("{node} did not report its time"));
            };
            let Some(rate) = ended.rate_since(began) else {
                return Err(format!(
                    "{node} was restarted, or the fault was too short to measure its clock"
                ));
            };
            let percent = 100.0 * rate;
            // The measured rate must be closer to the requested rate than to real time.
            if (rate - asked).abs() > (1.0 - asked).abs() / 2.0 {
                return Err(format!("the clock of {node} ran at {percent:.0} %"));
            }
            seen.push(format!("the clock of {node} ran at {percent:.0} %"));
        }
        Ok(seen.join(", "))
    }
}
