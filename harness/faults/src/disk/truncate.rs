//! The `disk-truncate` fault: a node restarts with one of its files truncated.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::seed::Stream;
use splitbrain_targets::description::Files;

use crate::support::damage::{self, Damage, DamageAction};
use crate::{ClusterView, Fault, InRandomPlans, Needs, Problem, ResolvedFault, Selector, Skip};

/// Kills a node, truncates one of its files, and restarts it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskTruncate {
    /// The node whose data is damaged.
    pub node: Selector,
    /// The seed that chooses the new length. Random by default.
    pub seed: Option<u32>,
    /// The files that may be chosen. All by default.
    pub files: Option<Files>,
}

impl Fault for DiskTruncate {
    fn examples() -> Vec<Self> {
        vec![DiskTruncate { node: Selector::Random, seed: None, files: None }]
    }

    fn needs(&self) -> Needs {
        Needs {
            // Even a correct store may lose writes if a node silently forgets what it acknowledged.
            in_random_plans: InRandomPlans::Never,
            ..damage::needs(self.files.as_ref())
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        self.files.iter().map(damage::in_files).collect()
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        damage::problems(&self.node)
    }

    fn draw(&mut self, _nodes: u16, rng: &mut Stream) {
        self.seed.get_or_insert_with(|| rng.random_range(0..u32::MAX));
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let node = self.node.pick_one(view, rng)?;
        let seed = self.seed.unwrap_or_else(|| rng.random_range(0..u32::MAX));
        let damage = Damage::Truncate(seed);
        Ok(ResolvedFault::new(vec![node], DamageAction::new(node, damage, self.files.clone())))
    }
}
