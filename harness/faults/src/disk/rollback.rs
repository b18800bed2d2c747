//! The `disk-rollback` fault: a node's data, or some of its files, is replaced with an old copy, as
//! when a backup or disk image is restored.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_targets::description::Files;

use crate::support::damage::{self, Damage, DamageAction};
use crate::{ClusterView, Fault, InRandomPlans, Needs, Problem, ResolvedFault, Selector, Skip};

/// The maximum `age`. We need a limit because a run may have to wait that long before it can end.
const AGE_MAX: Time = Time::from_secs(30);

/// Kills a node, restores an old copy of its data, and restarts it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskRollback {
    /// The node whose data is rolled back.
    pub node: Selector,
    /// How old the copy is when it is restored, at most 30s.
    pub age: Time,
    /// The files to restore. All by default.
    pub files: Option<Files>,
}

impl Fault for DiskRollback {
    fn examples() -> Vec<Self> {
        vec![DiskRollback { node: Selector::Follower, age: Time::from_millis(500), files: None }]
    }

    fn needs(&self) -> Needs {
        Needs {
            preparation: self.age,
            // Even a correct store may lose writes if a node silently forgets what it acknowledged.
            in_random_plans: InRandomPlans::Never,
            ..damage::needs(self.files.as_ref())
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        let mut parameters = vec![format!("{} old", self.age)];
        parameters.extend(self.files.iter().map(damage::in_files));
        parameters
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = damage::problems(&self.node);
        if self.age.is_zero() || self.age > AGE_MAX {
            let message = format!("an age of {} is out of range: 1ms to {AGE_MAX}", self.age);
            problems.push(Problem::at(&["age"], message));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let node = self.node.pick_one(view, rng)?;
        let damage = Damage::Rollback(self.age.duration());
        Ok(ResolvedFault::new(vec![node], DamageAction::new(node, damage, self.files.clone())))
    }
}
