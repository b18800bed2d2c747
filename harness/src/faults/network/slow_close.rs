//! The `slow-close` fault: the end of a connection arrives long after its last byte.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::links::Reach;
use crate::faults::{
    ClusterView, Direction, Evidence, Fault, Problem, ResolvedFault, Scope, Selector, Skip,
};
use crate::testbed::network::{DelayStats, LinkProfile};

/// The longest that an end is kept back: beyond it every timeout of every client has passed.
const CLOSE_MAX: Time = Time::from_secs(60);

/// Parameters of a `slow-close`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowClose {
    /// Whose links.
    pub node: Selector,
    /// How much later the end of a connection arrives.
    pub by: Time,
    /// Which direction; both where it is not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// Links to whom.
    #[serde(default)]
    pub scope: Scope,
}

impl SlowClose {
    fn reach(&self) -> Reach {
        Reach { node: self.node.clone(), direction: self.direction, scope: self.scope }
    }
}

impl Fault for SlowClose {
    fn describe(&self) -> String {
        format!("{}, {}", self.reach().describe(), self.by)
    }

    fn on_links(&self) -> Option<OnLinks> {
        Some(OnLinks::Slowed)
    }

    fn own_problems(&self, nodes: u16) -> Vec<Problem> {
        let is_out = self.by.is_zero() || self.by > CLOSE_MAX;
        let out = format!("a close after {} is out of range: 1ms to {CLOSE_MAX}", self.by);
        Problem::found(&[self.scope.check(nodes), (is_out, &["by"], &out, "")])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let shape = LinkProfile { close: self.by.duration(), ..LinkProfile::default() };
        self.reach().slowed(shape, effect, view, rng)
    }
}

/// Connections ended, and every end was late enough on average.
fn effect(shape: &LinkProfile, seen: DelayStats, _lasted: Duration) -> Evidence {
    if seen.ends == 0 {
        return Err("no connection over these links ended with a delay".to_string());
    }
    let late = seen.ends_late as f64 / 1000.0 / seen.ends as f64;
    if late < shape.close.as_secs_f64() * 1000.0 {
        return Err(format!("the ends of connections were delayed by only {late:.1} ms"));
    }
    Ok(format!("{} ends of connections were delayed by {late:.0} ms on average", seen.ends))
}
