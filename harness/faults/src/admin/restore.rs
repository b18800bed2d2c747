//! The `restore` step: the cluster is replaced by one that was restored from its backup.
//!
//! Clients record every operation that overlaps the backup as unknown. So the ordinary checkers
//! demand everything that was acknowledged before the backup began, and accept the loss of the rest.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;
use splitbrain_testbed::Restoration;

use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Prerequisite, Problem, ResolvedFault, Resource, Selector, Skip,
};

/// Backs up a node under load, destroys all nodes, and builds a new cluster from the backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// The node to back up.
    pub node: Selector,
}

impl Fault for Restore {
    fn examples() -> Vec<Self> {
        Vec::new()
    }

    fn prerequisite() -> Option<Prerequisite> {
        Some(Prerequisite::Feature(Feature::Restore))
    }

    fn needs(&self) -> Needs {
        Needs {
            data: Some(OnData::DestroyedByCommand),
            holds: Resource::NodeAndFreeLinks,
            ends_early: true,
            ..Needs::from_features(&[Feature::OwnProcesses, Feature::Restore])
        }
    }

    fn describe(&self) -> String {
        format!("backup of {}", self.node)
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![self.describe()]
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        if !self.node.is_many() {
            return Vec::new();
        }
        let message = self.node.several("a backup is taken from one");
        vec![Problem::at(&["node"], message).with_help("for example, write `node: leader`")]
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action = RestoreAction { source: self.node.pick_one(view, rng)?, outcome: None };
        Ok(ResolvedFault::new(Selector::All.pick(view, rng)?, action))
    }
}

struct RestoreAction {
    source: NodeId,
    outcome: Option<Restoration>,
}

#[async_trait]
impl Action for RestoreAction {
    /// All the work happens in `sustain`, so the step counts as active once the backup begins.
    async fn inject(&mut self, _ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        _period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        self.outcome = Some(ctx.restore(self.source).await?);
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        match &self.outcome {
            Some(Restoration::Done(took)) => Ok(format!(
                "backed up {} in {:.1} s, deleted every node's data, and started the cluster from the backup",
                self.source,
                took.as_secs_f64()
            )),
            Some(Restoration::NoBackup(why)) => Err(NoEffect::new(why)),
            None => Err(NoEffect::new("the cluster did not start from the backup")),
        }
    }
}
