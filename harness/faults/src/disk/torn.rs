//! The `disk-torn` fault: a power failure in the middle of writes, which leaves a random subset of
//! the unsynced sectors on disk.

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;

use crate::support::power_failure::{self, PowerFailureAction};
use crate::{ClusterView, Fault, Feature, Needs, Problem, ResolvedFault, Resource, Selector, Skip};

/// Simulates a power failure in the middle of writes, so that only some unsynced sectors survive.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskTorn {
    /// The nodes that lose power.
    pub node: Selector,
    /// How long the nodes stay down, at most 10s.
    #[serde(default = "power_failure::default_down")]
    pub down: Time,
    /// The seed that chooses the surviving sectors. Random by default.
    pub seed: Option<u32>,
    /// Whether all file names and lengths survive, so that only their contents are torn.
    #[serde(default, rename = "only-contents", skip_serializing_if = "std::ops::Not::not")]
    pub only_contents: bool,
}

impl Fault for DiskTorn {
    fn examples() -> Vec<Self> {
        let down = power_failure::default_down();
        [Selector::Leader, Selector::Follower, Selector::Majority]
            .map(|node| DiskTorn { node, down, seed: None, only_contents: false })
            .into()
    }

    fn needs(&self) -> Needs {
        Needs {
            data: Some(OnData::UnsyncedLost),
            holds: Resource::ProcessesAndDisk,
            kills: true,
            ..Needs::from_features(&[Feature::FileLayer])
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        power_failure::describe_parameters(self.down)
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        power_failure::problems(self.down)
    }

    fn draw(&mut self, _nodes: u16, rng: &mut Stream) {
        self.seed.get_or_insert_with(|| rng.random_range(0..u32::MAX));
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        let seed = self.seed.unwrap_or_else(|| rng.random_range(0..u32::MAX));
        let mut action = PowerFailureAction::new(self.down, Some(seed.into()));
        action.only_contents = self.only_contents;
        Ok(ResolvedFault::new(victims, action))
    }
}
