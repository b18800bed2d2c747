//! The `wipe` fault: a node loses its disk, and rejoins with an empty one.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::replaced::Replaced;
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, Problem, ResolvedFault,
    Selector, Skip,
};
use crate::results::nofollow;
use crate::testbed::DataDirectory;

/// Kills a node, deletes its data, and restarts it with an empty disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wipe {
    /// The node that loses its disk.
    pub node: Selector,
}

impl Fault for Wipe {
    fn examples() -> Vec<Self> {
        vec![Wipe { node: Selector::Random }]
    }

    fn needs(&self) -> Needs {
        Needs { blocks_clients: true, ..Needs::of(&[Feature::Positions, Feature::OwnProcesses]) }
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let is_small = nodes < 3 && self.node.problems(nodes, &["node"]).is_empty();
        let small = format!("a cluster of {nodes} cannot lose a disk and keep a majority");
        let one = "name one node or a role: `leader`, `follower`, `random`; no store survives the \
                   loss of a majority of disks";
        let many = self.node.several("only one disk can be lost");
        Problem::found(&[
            (is_small, &["node"], &small, "raise `nodes` of the target to 3 or more"),
            (self.node.is_many(), &["node"], &many, one),
        ])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        if let Some(other) = view.faulted.first() {
            return Err(Skip::wait(format!(
                "a fault is active on {other}, so losing another disk could cost the majority"
            )));
        }
        let node = self.node.pick_one(view, rng)?;
        let before = Replaced::default();
        let wiping = Wiping { node, before, data: None, while_down: None, outside: None };
        // Reserve all nodes: another fault could break the majority from which the node recovers.
        Ok(ResolvedFault { reserves: view.nodes.clone(), ..ResolvedFault::new(vec![node], wiping) })
    }
}

struct Wiping {
    node: NodeId,
    before: Replaced,
    data: Option<DataDirectory>,
    while_down: Option<DataDirectory>,
    /// A link in the old data to something outside of it, and its target.
    outside: Option<(PathBuf, PathBuf)>,
}

/// Finds a link below `folder` whose target exists outside of `data`.
fn link_to_outside(data: &Path, folder: &Path) -> Option<(PathBuf, PathBuf)> {
    std::fs::read_dir(folder).ok()?.flatten().find_map(|entry| {
        let (kind, path) = (entry.file_type().ok()?, entry.path());
        if kind.is_dir() {
            return link_to_outside(data, &path);
        }
        let target = kind.is_symlink().then(|| path.canonicalize().ok())??;
        let is_stored = target.is_dir() || target.is_file();
        let is_outside = !target.starts_with(data.canonicalize().ok()?);
        (is_stored && is_outside).then_some((path, target))
    })
}

/// Removes the data of a node that is down.
pub(crate) async fn remove_data(site: &FaultContext<'_>, node: NodeId) -> anyhow::Result<()> {
    let remove = |data: &Path| {
        nofollow::remove(data).with_context(|| format!("cannot remove {}", data.display()))
    };
    site.change_data(node, Box::new(remove)).await
}

#[async_trait]
impl Action for Wiping {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = Replaced::look(site, site.victims);
        self.data = DataDirectory::of(&site.data(self.node));
        site.kill(self.node).await?;
        let data = site.data(self.node);
        self.outside = link_to_outside(&data, &data);
        remove_data(site, self.node).await?;
        self.while_down = DataDirectory::of(&site.data(self.node));
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        site.replicated_without(self.node).await?;
        site.restart(self.node).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let (node, seen) = (self.node, self.before.seen(site)?);
        let (Some(old), None) = (self.data, self.while_down) else {
            return Err(match self.data {
                Some(_) => format!("the data of {node} was still there while it was down"),
                None => format!("{node} had no data to delete: it has not created `{{data}}`"),
            });
        };
        if let Some((link, target)) = &self.outside
            && link.canonicalize().is_ok_and(|now| now == *target)
        {
            let (link, target) = (link.file_name().unwrap_or_default().display(), target.display());
            return Err(format!(
                "{node} kept `{link}`: it is a link to {target}, and links are not followed"
            ));
        }
        match DataDirectory::of(&site.data(node)) {
            Some(new) if new.identity == old.identity => {
                Err(format!("{node} still has its old data directory"))
            }
            _ => Ok(format!("{} bytes of {node} deleted, {seen}", old.bytes)),
        }
    }
}
