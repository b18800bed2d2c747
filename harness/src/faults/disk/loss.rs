//! The `disk-loss` fault: the power goes off, and with it everything that was not synced.

use serde::{Deserialize, Serialize};
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::power_cut::{self, Cutting};
use crate::faults::{ClusterView, Fault, Problem, ResolvedFault, Selector, Skip};
use crate::testbed::Instrument;

/// Parameters of a `disk-loss`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskLoss {
    /// Whose power goes off.
    pub node: Selector,
    /// How long it stays down.
    #[serde(default = "power_cut::down")]
    pub down: Time,
}

impl Fault for DiskLoss {
    fn describe(&self) -> String {
        power_cut::shape(&self.node, self.down)
    }

    fn instrument(&self) -> Option<Instrument> {
        Some(Instrument::Disk)
    }

    fn own_problems(&self, _nodes: u16) -> Vec<Problem> {
        power_cut::problems(self.down)
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, Cutting::new(self.down, None)))
    }
}
