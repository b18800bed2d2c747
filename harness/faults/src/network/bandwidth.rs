//! The `bandwidth` fault: a node's links carry a limited number of bytes per second.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::as_text;
use splitbrain_history::InvalidValue;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks};
use splitbrain_testbed::network::{DelayStats, LinkProfile};

use crate::support::links::{Direction, LinkSelection, Scope};
use crate::{
    ClusterView, Evidence, Fault, Needs, NoEffect, Problem, ResolvedFault, Selector, Skip,
};

/// Limits the bytes per second on nodes' links.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Bandwidth {
    /// The nodes whose links are limited.
    pub node: Option<Selector>,
    /// Individual directed links such as `n1->n2`, instead of `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The bytes per second on each link, shared by all its connections.
    pub limit: BytesPerSecond,
    /// The direction to limit, as seen from the victims. Both by default.
    pub direction: Option<Direction>,
    /// The links to limit.
    #[serde(default)]
    pub scope: Scope,
}

/// A number of bytes per second from `1kB` to `1000MB`, where 1 kB is 1000 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BytesPerSecond(u64);

impl BytesPerSecond {
    const KILO: u64 = 1000;
    const MEGA: u64 = 1_000_000;
    const MAX: u64 = 1_000_000_000;

    /// Returns the number of bytes.
    pub fn get(&self) -> u64 {
        self.0
    }
}

impl fmt::Display for BytesPerSecond {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bytes if bytes % BytesPerSecond::MEGA == 0 => {
                write!(f, "{}MB", bytes / BytesPerSecond::MEGA)
            }
            bytes => write!(f, "{}kB", bytes / BytesPerSecond::KILO),
        }
    }
}

impl FromStr for BytesPerSecond {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let units = [("kB", BytesPerSecond::KILO), ("MB", BytesPerSecond::MEGA)];
        let bytes = units.iter().find_map(|(unit, size)| {
            text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*size)
        });
        match bytes {
            Some(bytes @ 1..=BytesPerSecond::MAX) => Ok(BytesPerSecond(bytes)),
            _ => Err(InvalidValue::new("bytes per second from `1kB` to `1000MB`", text)),
        }
    }
}

as_text!(BytesPerSecond, { "type": "string", "pattern": "B$", "examples": ["64kB"] });

impl Bandwidth {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, self.direction, self.scope)
    }
}

impl Fault for Bandwidth {
    fn examples() -> Vec<Self> {
        let limit = BytesPerSecond(10 * BytesPerSecond::KILO);
        vec![Bandwidth {
            node: Some(Selector::Leader),
            links: Vec::new(),
            limit,
            direction: None,
            scope: Scope::Peers,
        }]
    }

    fn needs(&self) -> Needs {
        self.links().needs(OnLinks::Slowed)
    }

    fn describe_parameters(&self) -> Vec<String> {
        [self.links().describe_parameters(), vec![format!("{}/s", self.limit)]].concat()
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        self.links().problems(nodes)
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let profile =
            LinkProfile { bytes_per_second: Some(self.limit.0), ..LinkProfile::default() };
        self.links().slow_down(profile, evidence, view, rng)
    }
}

/// Requires that some chunks waited for the limit, and that none was delivered early.
fn evidence(_profile: &LinkProfile, seen: DelayStats, lasted: Duration) -> Evidence {
    if seen.early > 0 {
        return Err(NoEffect(format!("{} chunks did not wait for the limit", seen.early)));
    }
    let rate = seen.bytes as f64 / lasted.as_secs_f64().max(f64::MIN_POSITIVE);
    if seen.waited == 0 {
        return Err(NoEffect(format!(
            "no link reached the limit: all links together carried {rate:.0} bytes/s"
        )));
    }
    Ok(format!(
        "{} of {} chunks waited for the limit; all links together carried {rate:.0} bytes/s",
        seen.waited, seen.chunks
    ))
}
