//! The `disk-flip` fault: a node restarts with one flipped bit in its data.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::is_default;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;
use splitbrain_targets::description::Files;

use crate::support::damage::{self, Damage, DamageAction};
use crate::support::stored_byte::ByteKind;
use crate::{ClusterView, Fault, InRandomPlans, Needs, Problem, ResolvedFault, Selector, Skip};

/// Kills a node, flips one bit of its data, and restarts it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskFlip {
    /// The node whose data is damaged.
    pub node: Selector,
    /// The seed that chooses the byte and the bit. Random by default.
    pub seed: Option<u32>,
    /// The bytes that may be chosen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub of: ByteKind,
    /// The files that may be chosen. All by default.
    pub files: Option<Files>,
}

impl Fault for DiskFlip {
    fn examples() -> Vec<Self> {
        vec![DiskFlip { node: Selector::Random, seed: None, of: ByteKind::Any, files: None }]
    }

    fn needs(&self) -> Needs {
        Needs {
            alters_keys: true,
            data: Some(OnData::Corrupted),
            in_random_plans: InRandomPlans::Alone,
            ..damage::needs(self.files.as_ref())
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        let digit = match self.of {
            ByteKind::Any => None,
            ByteKind::Digits => Some("a digit".to_string()),
        };
        digit.into_iter().chain(self.files.iter().map(damage::in_files)).collect()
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
        let damage = Damage::Flip(self.of, seed);
        Ok(ResolvedFault::new(vec![node], DamageAction::new(node, damage, self.files.clone())))
    }
}
