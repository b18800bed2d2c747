//! The `power-failure` fault: nodes crash and lose all unsynced data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;

use crate::support::power_failure::{self, PowerFailureAction};
use crate::{ClusterView, Fault, Feature, Needs, Problem, ResolvedFault, Resource, Selector, Skip};

/// Simulates a power failure, in which nodes lose all unsynced data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PowerFailure {
    /// The nodes that lose power.
    pub node: Selector,
    /// How long the nodes stay down, at most 10s.
    #[serde(default = "power_failure::default_down")]
    pub down: Time,
}

impl Fault for PowerFailure {
    fn examples() -> Vec<Self> {
        let down = power_failure::default_down();
        [Selector::Leader, Selector::Follower, Selector::All]
            .map(|node| PowerFailure { node, down })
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

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, PowerFailureAction::new(self.down, None)))
    }
}
