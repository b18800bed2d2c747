//! The `disk-torn` fault: the power goes off while the disk is writing, so that a part of what was
//! not synced is there, in any order.

use rand::RngExt;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::power_cut::{self, Cutting};
use crate::faults::{ClusterView, Fault, Problem, ResolvedFault, Selector, Skip};
use crate::testbed::Instrument;

/// Parameters of a `disk-torn`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskTorn {
    /// Whose power goes off.
    pub node: Selector,
    /// How long it stays down.
    #[serde(default = "power_cut::down")]
    pub down: Time,
    /// What decides which sectors are there; drawn where it is not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u32>,
}

impl Fault for DiskTorn {
    fn describe(&self) -> String {
        power_cut::shape(&self.node, self.down)
    }

    fn instrument(&self) -> Option<Instrument> {
        Some(Instrument::Disk)
    }

    fn own_problems(&self, _nodes: u16) -> Vec<Problem> {
        power_cut::problems(self.down)
    }

    fn draw(&mut self, _nodes: u16, rng: &mut Stream) {
        self.seed.get_or_insert_with(|| rng.random_range(0..u32::MAX));
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        let seed = self.seed.unwrap_or_else(|| rng.random_range(0..u32::MAX));
        Ok(ResolvedFault::new(victims, Cutting::new(self.down, Some(seed.into()))))
    }
}
