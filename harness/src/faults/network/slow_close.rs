//! The `slow-close` fault: the close of a connection reaches the other end long after its last
//! byte.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{Link, OnLinks};
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::links::{Direction, LinkSelection, Scope};
use crate::faults::{ClusterView, Evidence, Fault, Needs, Problem, ResolvedFault, Selector, Skip};
use crate::testbed::network::{DelayStats, LinkProfile};

/// The longest delay. It already exceeds every client timeout.
const CLOSE_MAX: Time = Time::from_secs(60);

/// Delays the close of connections, but not their bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SlowClose {
    /// The nodes whose connections close slowly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Selector>,
    /// Single directed links such as `n1->n2`, instead of `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The delay of each close, 1ms to 60s.
    pub by: Time,
    /// The direction to delay, as seen from the victims. Both by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// The links to delay.
    #[serde(default)]
    pub scope: Scope,
}

impl SlowClose {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, self.direction, self.scope)
    }
}

impl Fault for SlowClose {
    fn examples() -> Vec<Self> {
        let (by, scope) = (Time::from_millis(300), Scope::PeersAndClients);
        vec![SlowClose { node: Some(Selector::All), links: Vec::new(), by, direction: None, scope }]
    }

    fn needs(&self) -> Needs {
        self.links().needs(OnLinks::Slowed)
    }

    fn describe(&self) -> String {
        format!("{}, {}", self.links().describe(), self.by)
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let is_invalid = self.by.is_zero() || self.by > CLOSE_MAX;
        let out = format!("a close after {} is out of range: 1ms to {CLOSE_MAX}", self.by);
        let own = Problem::found(&[(is_invalid, &["by"], &out, "")]);
        [self.links().problems(nodes), own].concat()
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let profile = LinkProfile { close: self.by.duration(), ..LinkProfile::default() };
        self.links().slow_down(profile, evidence, view, rng)
    }
}

/// Requires that connections were closed, and that the mean delay of a close reached the plan.
fn evidence(profile: &LinkProfile, seen: DelayStats, _lasted: Duration) -> Evidence {
    if seen.ends == 0 {
        return Err("no connection over these links ended with a delay".to_string());
    }
    let late = seen.ends_late as f64 / 1000.0 / seen.ends as f64;
    if late < profile.close.as_secs_f64() * 1000.0 {
        return Err(format!("the ends of connections were delayed by only {late:.1} ms"));
    }
    Ok(format!("{} ends of connections were delayed by {late:.0} ms on average", seen.ends))
}
