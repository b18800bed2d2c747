//! The `delay` fault: all bytes on the links of a node arrive late.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::links::{Direction, NodeLinks, Scope};
use crate::faults::{ClusterView, Evidence, Fault, Needs, Problem, ResolvedFault, Selector, Skip};
use crate::testbed::network::{DelayStats, LinkProfile};

/// The longest delay. It already exceeds every client timeout.
const DELAY_MAX: Time = Time::from_secs(60);

/// Delays the bytes on the links of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Delay {
    /// The nodes whose links are delayed.
    pub node: Selector,
    /// The one-way delay, 1ms to 60s.
    pub by: Time,
    /// The random variation of the delay, up and down. At most `by`.
    #[serde(default)]
    pub spread: Time,
    /// The direction to delay, as seen from the victims. Both by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// The links to delay.
    #[serde(default)]
    pub scope: Scope,
}

impl Delay {
    fn links(&self) -> NodeLinks {
        NodeLinks { node: self.node.clone(), direction: self.direction, scope: self.scope }
    }
}

impl Fault for Delay {
    fn examples() -> Vec<Self> {
        let (by, spread, scope) = (Time::from_millis(80), Time::from_millis(60), Scope::Peers);
        Selector::ROLES.map(|node| Delay { node, by, spread, direction: None, scope }).into()
    }

    fn needs(&self) -> Needs {
        Needs::proxies(OnLinks::Slowed)
    }

    fn describe(&self) -> String {
        let jitter = match self.spread.is_zero() {
            true => String::new(),
            false => format!(" +-{}", self.spread),
        };
        format!("{}, {}{jitter}", self.links().describe(), self.by)
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let Delay { by, spread, .. } = *self;
        let out = format!("a delay of {by} is out of range: 1ms to {DELAY_MAX}");
        let wide = format!("a spread of {spread} is greater than the delay of {by}");
        Problem::found(&[
            self.scope.check(nodes),
            (by.is_zero() || by > DELAY_MAX, &["by"], &out, ""),
            (spread > by, &["spread"], &wide, "no byte can arrive before it was sent"),
        ])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let profile = LinkProfile {
            delay: self.by.duration(),
            jitter: self.spread.duration(),
            ..LinkProfile::default()
        };
        self.links().slow_down(profile, evidence, view, rng)
    }
}

/// Requires that no chunk was delivered early, and that the mean delay reached the minimum.
fn evidence(profile: &LinkProfile, seen: DelayStats, _lasted: std::time::Duration) -> Evidence {
    if seen.early > 0 {
        return Err(format!("{} chunks of bytes were delayed less than planned", seen.early));
    }
    let millis = |micros: u64| micros as f64 / 1000.0 / seen.chunks.max(1) as f64;
    let least = (profile.delay - profile.jitter).as_secs_f64() * 1000.0;
    if millis(seen.late) < least {
        return Err(format!("bytes were delayed by only {:.1} ms", millis(seen.late)));
    }
    Ok(format!(
        "{} chunks of bytes ({} bytes) were delayed by {:.1} ms on average, {:.1} ms planned",
        seen.chunks,
        seen.bytes,
        millis(seen.late),
        millis(seen.asked)
    ))
}
