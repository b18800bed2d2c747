//! The `disk-flip` fault: a bit of a node's data has changed when it starts.

use rand::RngExt;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::seed::Stream;

use crate::config::is_default;
use crate::faults::support::damage::{self, Damage, Damaging};
use crate::faults::support::stored_byte::Bytes;
use crate::faults::{ClusterView, Fault, Problem, ResolvedFault, Selector, Skip};
use crate::store::files::{FileRole, Files};

/// Parameters of a `disk-flip`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskFlip {
    /// Whose data changes.
    pub node: Selector,
    /// What decides which byte, and which bit of it; drawn where it is not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u32>,
    /// Which bytes it may be.
    #[serde(default, skip_serializing_if = "is_default")]
    pub of: Bytes,
    /// The files it may be in; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<Files>,
}

impl Fault for DiskFlip {
    fn describe(&self) -> String {
        let of = match self.of {
            Bytes::Any => "",
            Bytes::Digits => ", a digit",
        };
        format!("{}{of}{}", self.node, damage::in_files(self.files.as_ref()))
    }

    fn victim_serves(&self) -> bool {
        false
    }

    fn role_of_files(&self) -> Option<FileRole> {
        self.files.as_ref()?.role()
    }

    fn own_problems(&self, _nodes: u16) -> Vec<Problem> {
        damage::problems(&self.node)
    }

    fn draw(&mut self, _nodes: u16, rng: &mut Stream) {
        self.seed.get_or_insert_with(|| rng.random_range(0..u32::MAX));
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let node = self.node.pick_one(view, rng)?;
        let seed = self.seed.unwrap_or_else(|| rng.random_range(0..u32::MAX));
        let damage = Damage::Flip(self.of, seed);
        Ok(ResolvedFault::new(vec![node], Damaging::new(node, damage, self.files.clone())))
    }
}
