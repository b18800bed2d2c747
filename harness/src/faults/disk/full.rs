//! The `disk-full` fault: a node runs out of disk space.

use async_trait::async_trait;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::units;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::disk_counters::{DiskWatch, order_disks};
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, ResolvedFault, Selector,
    Skip,
};
use crate::store::disk::{DiskOrders, Refuses};
use crate::testbed::NodeChange;

/// Leaves no free space on the disks of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskFull {
    /// The nodes whose disk is full.
    pub node: Selector,
    /// The calls that fail with ENOSPC.
    #[serde(default)]
    pub refuses: Refuses,
}

impl Fault for DiskFull {
    fn examples() -> Vec<Self> {
        vec![
            DiskFull { node: Selector::Leader, refuses: Refuses::Growth },
            DiskFull { node: Selector::Leader, refuses: Refuses::Writes },
            DiskFull { node: Selector::Follower, refuses: Refuses::Writes },
        ]
    }

    fn needs(&self) -> Needs {
        match self.refuses {
            Refuses::Growth => Needs::of(&[Feature::FileLayer]),
            Refuses::Writes => {
                Needs { blocks_clients: true, ..Needs::of(&[Feature::FailingWrites]) }
            }
        }
    }

    fn describe(&self) -> String {
        match self.refuses {
            Refuses::Growth => self.node.to_string(),
            Refuses::Writes => format!("{}, every write refused", self.node),
        }
    }

    fn form(&self) -> Option<&'static str> {
        Some(match self.refuses {
            Refuses::Growth => "growth",
            Refuses::Writes => "writes",
        })
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (refuses, watch) = (self.refuses, DiskWatch::default());
        let filling = Filling { refuses, watch, layered: false, limited: Vec::new() };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, filling))
    }
}

struct Filling {
    refuses: Refuses,
    watch: DiskWatch,
    /// Whether the victims have a file layer. Without one, RLIMIT_FSIZE is set to 0 instead.
    layered: bool,
    /// The victims for which the kernel reported that limit.
    limited: Vec<NodeId>,
}

impl Filling {
    async fn order(&self, site: &FaultContext<'_>, full: Option<Refuses>) -> anyhow::Result<()> {
        match self.layered {
            true => order_disks(site, DiskOrders { full, ..DiskOrders::default() }).await,
            false => site.change_victims(NodeChange::ForbidWrites(full.is_some())).await,
        }
    }
}

#[async_trait]
impl Action for Filling {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        let reports = join_all(site.victims.iter().map(|node| site.disk_report(*node))).await;
        self.layered = reports.iter().all(Option::is_some);
        self.watch = DiskWatch::look(site).await;
        site.change_victims(NodeChange::ExpectExit).await?;
        self.order(site, Some(self.refuses)).await?;
        for &node in site.victims {
            if site.process(node).await.is_some_and(|process| !process.may_write_files) {
                self.limited.push(node);
            }
        }
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.order(site, None).await?;
        self.watch.await_ends(site, &self.doomed(site).await).await;
        self.watch.note_ends(site).await;
        site.change_victims(NodeChange::Revive).await
    }

    async fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        if !self.layered {
            return self.effect_of_limits(site);
        }
        let refused = self.watch.met_by_all(site, |now| now.refused).await;
        let refused =
            refused.map_err(|node| format!("{node} needed no disk space during the fault"))?;
        let told = refused.into_iter().map(|(node, calls)| {
            let calls = units::counted(calls, "call");
            format!("{calls} failed for lack of space, and {}", self.watch.fate(node))
        });
        Ok(told.collect::<Vec<_>>().join(", "))
    }
}

impl Filling {
    /// Returns the victims that may be about to exit because a write failed. A node that is only
    /// denied new space usually keeps running.
    async fn doomed(&self, site: &FaultContext<'_>) -> Vec<NodeId> {
        match (self.layered, self.refuses) {
            (false, _) => self.limited.clone(),
            (true, Refuses::Growth) => Vec::new(),
            (true, Refuses::Writes) => self.watch.met(site, |now| now.refused).await,
        }
    }

    fn effect_of_limits(&self, site: &FaultContext<'_>) -> Evidence {
        for node in site.victims {
            if !self.limited.contains(node) {
                return Err(format!("{node} was always allowed to write files"));
            }
            if !self.watch.ended(*node) {
                return Err(format!(
                    "{node} was not allowed to write files, but nothing proves that it tried"
                ));
            }
        }
        let told = site.victims.iter().map(|node| {
            format!("{node} was not allowed to write files, and {}", self.watch.fate(*node))
        });
        Ok(told.collect::<Vec<_>>().join(", "))
    }
}
