//! The `delay` fault: every byte on the links of a node arrives later, by more or less.

use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::links::Reach;
use crate::faults::{
    ClusterView, Direction, Evidence, Fault, Problem, ResolvedFault, Scope, Selector, Skip,
};
use crate::testbed::network::{DelayStats, LinkProfile};

/// The longest delay: beyond it every timeout of every client has passed.
const DELAY_MAX: Time = Time::from_secs(60);

/// Parameters of a `delay`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Delay {
    /// Whose links.
    pub node: Selector,
    /// How much later bytes arrive, one way.
    pub by: Time,
    /// By how much that varies, up or down.
    #[serde(default)]
    pub spread: Time,
    /// Which direction; both where it is not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// Links to whom.
    #[serde(default)]
    pub scope: Scope,
}

impl Delay {
    fn reach(&self) -> Reach {
        Reach { node: self.node.clone(), direction: self.direction, scope: self.scope }
    }
}

impl Fault for Delay {
    fn describe(&self) -> String {
        let jitter = match self.spread.is_zero() {
            true => String::new(),
            false => format!(" +-{}", self.spread),
        };
        format!("{}, {}{jitter}", self.reach().describe(), self.by)
    }

    fn on_links(&self) -> Option<OnLinks> {
        Some(OnLinks::Slowed)
    }

    fn own_problems(&self, nodes: u16) -> Vec<Problem> {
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
        let shape = LinkProfile {
            delay: self.by.duration(),
            jitter: self.spread.duration(),
            ..LinkProfile::default()
        };
        self.reach().slowed(shape, effect, view, rng)
    }
}

/// Every chunk was late, and late enough.
fn effect(shape: &LinkProfile, seen: DelayStats, _lasted: std::time::Duration) -> Evidence {
    if seen.early > 0 {
        return Err(format!("{} chunks of bytes were delayed less than planned", seen.early));
    }
    let millis = |micros: u64| micros as f64 / 1000.0 / seen.chunks.max(1) as f64;
    let least = (shape.delay - shape.jitter).as_secs_f64() * 1000.0;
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
