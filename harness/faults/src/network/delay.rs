//! The `delay` fault: all traffic on a node's links arrives late.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::is_default;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks};
use splitbrain_testbed::network::{DelayStats, LinkProfile};

use crate::support::links::{Direction, LinkSelection, Scope};
use crate::{
    ClusterView, Evidence, Fault, Needs, NoEffect, Problem, ResolvedFault, Selector, Skip,
};

/// The longest delay. It already exceeds every client timeout.
const DELAY_MAX: Time = Time::from_secs(60);

/// The longest delay that does not excuse an outage. Links between data centers are this slow.
const SLIGHT_MAX: Time = Time::from_millis(30);

/// Delays the traffic on nodes' links.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Delay {
    /// The nodes whose links are delayed.
    pub node: Option<Selector>,
    /// Individual directed links such as `n1->n2`, instead of `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The one-way delay, 1ms to 60s.
    pub by: Time,
    /// The time over which the delay grows evenly from zero to `by`. By default it applies at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ramp: Time,
    /// How much the delay varies at random, up and down. At most `by`.
    #[serde(default)]
    pub spread: Time,
    /// The direction to delay, as seen from the victims. Both by default.
    pub direction: Option<Direction>,
    /// The links to delay.
    #[serde(default)]
    pub scope: Scope,
}

impl Delay {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, self.direction, self.scope)
    }
}

impl Fault for Delay {
    fn examples() -> Vec<Self> {
        Selector::ROLES
            .map(|node| Delay {
                node: Some(node),
                links: Vec::new(),
                by: Time::from_millis(80),
                ramp: Time::ZERO,
                spread: Time::from_millis(60),
                direction: None,
                scope: Scope::Peers,
            })
            .into()
    }

    fn needs(&self) -> Needs {
        let is_slight = self.by.plus(self.spread) <= SLIGHT_MAX;
        self.links().needs(if is_slight { OnLinks::SlightlySlowed } else { OnLinks::Slowed })
    }

    fn describe_parameters(&self) -> Vec<String> {
        let mut delay = self.by.to_string();
        if !self.spread.is_zero() {
            delay = format!("{delay} +-{}", self.spread);
        }
        if !self.ramp.is_zero() {
            delay = format!("growing to {delay} in {}", self.ramp);
        }
        [self.links().describe_parameters(), vec![delay]].concat()
    }

    fn min_duration(&self, _nodes: u16) -> Time {
        self.ramp
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let Delay { by, spread, .. } = *self;

        let mut problems = self.links().problems(nodes);
        if by.is_zero() || by > DELAY_MAX {
            let message = format!("a delay of {by} is out of range: 1ms to {DELAY_MAX}");
            problems.push(Problem::at(&["by"], message));
        }
        if spread > by {
            let message = format!("a spread of {spread} is greater than the delay of {by}");
            let help = "no byte can arrive before it was sent";
            problems.push(Problem::at(&["spread"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let profile = LinkProfile {
            delay: self.by.duration(),
            ramp: self.ramp.duration(),
            jitter: self.spread.duration(),
            ..LinkProfile::default()
        };
        self.links().slow_down(profile, evidence, view, rng)
    }
}

/// Requires that no chunk was delivered early, and that the mean delay reached the minimum.
fn evidence(profile: &LinkProfile, seen: DelayStats, lasted: std::time::Duration) -> Evidence {
    if seen.early > 0 {
        return Err(NoEffect(format!("{} chunks were delayed less than planned", seen.early)));
    }
    if lasted < profile.ramp {
        return Err(NoEffect(format!(
            "it was healed after {} ms, while the delay was still growing",
            lasted.as_millis()
        )));
    }

    let mean_millis = |total_micros: u64| total_micros as f64 / 1000.0 / seen.chunks.max(1) as f64;
    let measured = mean_millis(seen.late);
    let planned = mean_millis(seen.asked);
    let minimum = if profile.ramp.is_zero() {
        (profile.delay - profile.jitter).as_secs_f64() * 1000.0
    } else {
        planned
    };
    if measured < minimum {
        return Err(NoEffect(format!("bytes were delayed by only {measured:.1} ms")));
    }

    Ok(format!(
        "{} chunks ({} bytes) were delayed by {:.1} ms on average, {:.1} ms planned",
        seen.chunks, seen.bytes, measured, planned
    ))
}
