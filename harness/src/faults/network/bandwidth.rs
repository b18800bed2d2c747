//! The `bandwidth` fault: the links of a node carry only so many bytes a second.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_workloads::seed::Stream;

use crate::config::scalar::as_text;
use crate::faults::support::links::Reach;
use crate::faults::{
    ClusterView, Direction, Evidence, Fault, Problem, ResolvedFault, Scope, Selector, Skip,
};
use crate::testbed::network::{DelayStats, LinkProfile};

/// Parameters of a `bandwidth`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bandwidth {
    /// Whose links.
    pub node: Selector,
    /// How many bytes each of them carries in a second.
    pub limit: BytesPerSecond,
    /// Which direction; both where it is not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// Links to whom.
    #[serde(default)]
    pub scope: Scope,
}

/// Bytes in a second, 1 kB to 1 GB, written `64kB` or `2MB`, in powers of ten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BytesPerSecond(u64);

impl BytesPerSecond {
    const KILO: u64 = 1000;
    const MEGA: u64 = 1_000_000;
    const MAX: u64 = 1_000_000_000;

    /// The number alone.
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
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let units = [("kB", BytesPerSecond::KILO), ("MB", BytesPerSecond::MEGA)];
        let bytes = units.iter().find_map(|(unit, size)| {
            text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(*size)
        });
        match bytes {
            Some(bytes @ 1..=BytesPerSecond::MAX) => Ok(BytesPerSecond(bytes)),
            _ => Err(format!("expected bytes per second from `1kB` to `1000MB`, got `{text}`")),
        }
    }
}

as_text!(BytesPerSecond);

impl Bandwidth {
    fn reach(&self) -> Reach {
        Reach { node: self.node.clone(), direction: self.direction, scope: self.scope }
    }
}

impl Fault for Bandwidth {
    fn describe(&self) -> String {
        format!("{}, {}/s", self.reach().describe(), self.limit)
    }

    fn on_links(&self) -> Option<OnLinks> {
        Some(OnLinks::Slowed)
    }

    fn own_problems(&self, nodes: u16) -> Vec<Problem> {
        Problem::found(&[self.scope.check(nodes)])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let shape = LinkProfile { bytes_per_second: Some(self.limit.0), ..LinkProfile::default() };
        self.reach().slowed(shape, effect, view, rng)
    }
}

/// Chunks waited for each other.
fn effect(_shape: &LinkProfile, seen: DelayStats, lasted: Duration) -> Evidence {
    if seen.early > 0 {
        return Err(format!("{} chunks of bytes did not wait for the limit", seen.early));
    }
    let rate = seen.bytes as f64 / lasted.as_secs_f64().max(f64::MIN_POSITIVE);
    if seen.waited == 0 {
        return Err(format!(
            "no link reached the limit: all links together carried {rate:.0} bytes/s"
        ));
    }
    Ok(format!(
        "{} of {} chunks of bytes waited for the limit; all links together carried {rate:.0} \
         bytes/s",
        seen.waited, seen.chunks
    ))
}
