//! The `upgrade` fault: nodes are stopped and started as another program on the same data, and
//! back.

use std::fmt;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use super::stop::stopped;
use crate::config::units::Time;
use crate::faults::support::replaced::Replaced;
use crate::faults::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Problem, ResolvedFault,
    Selector, Skip,
};
use crate::store::program::program_of;
use crate::testbed::host::local::ExitStatus;
use crate::testbed::{Program, Replacement};

/// The word for a copy of the target's own program.
const COPY: &str = "copy";

/// How long going back may take by what is asked of it, all nodes together: the heals of a run are
/// bounded by twice that, and a start takes time of its own.
const BACK_MAX: Time = Time::from_secs(10);

/// Parameters of an `upgrade`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Upgrade {
    /// Who runs the other program, one node after the other, the leader last.
    pub node: Selector,
    /// The other program: a path, a name on `PATH`, or `copy` for a copy of the target's own.
    pub to: String,
    /// Whether the heal brings the target's own program back: a downgrade.
    #[serde(default = "yes")]
    pub back: bool,
    /// How long each node stays down.
    #[serde(default)]
    pub down: Time,
    /// How long the next one is left alone after a node answers again.
    #[serde(default)]
    pub apart: Time,
}

fn yes() -> bool {
    true
}

impl Fault for Upgrade {
    fn describe(&self) -> String {
        let back = if self.back { " and back" } else { "" };
        format!("{} to {}{back}", self.node, self.to)
    }

    fn replacement(&self) -> Option<Replacement> {
        Some(match self.to.as_str() {
            COPY => Replacement::Copy,
            // By its name on PATH or beside splitbrain, if there is no such file here.
            program => Replacement::File(match Path::new(program).exists() {
                true => PathBuf::from(program),
                false => program_of(program).unwrap_or_else(|_| PathBuf::from(program)),
            }),
        })
    }

    fn own_problems(&self, nodes: u16) -> Vec<Problem> {
        let each = self.down.plus(self.apart);
        let all = u64::from(each.as_millis()) * u64::from(nodes);
        let is_long = all > u64::from(BACK_MAX.as_millis());
        let long = format!(
            "to go back would take {each} for each of {nodes} nodes, more than {BACK_MAX} in all"
        );
        let key = if self.down > self.apart { "down" } else { "apart" };
        let shorter = "the time to go back is limited; make `down` or `apart` shorter";
        let path = "give the path of an executable file, or `copy`";
        Problem::found(&[
            (self.to.is_empty(), &["to"], "`to` is empty", path),
            (is_long, &[key], &long, shorter),
        ])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        let order = view.leader_last(&victims);
        let upgrading = Upgrading { fault: self.clone(), order, swaps: Vec::new() };
        Ok(ResolvedFault::new(victims, upgrading))
    }
}

struct Upgrading {
    fault: Upgrade,
    order: Vec<NodeId>,
    /// In the order in which they were begun.
    swaps: Vec<Swap>,
}

/// One node that was stopped to be started as the other program.
struct Swap {
    node: NodeId,
    process: Replaced,
    end: Option<ExitStatus>,
    before: Option<Program>,
    /// What ran as the other program, once it was started.
    other: Option<Program>,
    /// What runs after the way back.
    after: Option<Program>,
}

impl Upgrading {
    /// Stops a node and starts it as the other program.
    async fn forth(
        &mut self,
        site: &FaultContext<'_>,
        node: NodeId,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        let before = site.program(node).await;
        let process = Replaced::look(site, &[node]);
        site.terminate(node).await?;
        let end = site.exit(node);
        self.swaps.push(Swap { node, process, end, before, other: None, after: None });
        if end.is_none() {
            return Ok(());
        }
        site.install(node, self.fault.replacement().as_ref()).await?;
        force.lasts(self.fault.down.duration()).await;
        site.restart(node).await?;
        if let Some(swap) = self.swaps.last_mut() {
            swap.other = site.program(node).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Action for Upgrading {
    async fn inject(&mut self, _site: &FaultContext<'_>) -> anyhow::Result<()> {
        // In force from the first node on; all of it is done while it lasts.
        Ok(())
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        for node in self.order.clone() {
            if !self.swaps.is_empty() && !force.lasts(self.fault.apart.duration()).await {
                return Ok(());
            }
            self.forth(site, node, force).await?;
        }
        force.end().await;
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        if !self.fault.back {
            return Ok(());
        }
        let mut back = Ok(());
        for swap in self.swaps.iter_mut().filter(|swap| swap.end.is_some()) {
            site.terminate(swap.node).await?;
            site.install(swap.node, None).await?;
            tokio::time::sleep(self.fault.down.duration()).await;
            // One that would not end still runs, and two processes must not share its data.
            if site.exit(swap.node).is_some() {
                // One that does not come back keeps no other from going back.
                back = back.and(site.restart(swap.node).await);
            }
            swap.after = site.program(swap.node).await;
            tokio::time::sleep(self.fault.apart.duration()).await;
        }
        back
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        if self.swaps.len() < self.order.len() {
            let (seen, of) = (self.swaps.len(), self.order.len());
            return Err(format!(
                "only {seen} of {of} nodes were restarted in time; `for` is too short"
            ));
        }
        let seen = self.swaps.iter().map(|swap| swap.seen(self.fault.back, site));
        Ok(seen.collect::<Result<Vec<String>, String>>()?.join("; "))
    }
}

impl Swap {
    /// What one node ran, as the kernel saw it.
    fn seen(&self, back: bool, site: &FaultContext<'_>) -> Evidence {
        let node = self.node;
        let [process] = &stopped(&[(node, self.end)], &self.process, site)?[..] else {
            return Err(format!("no process of {node} was found"));
        };
        let (Some(before), Some(other)) = (&self.before, &self.other) else {
            return Err(format!("the program of {node} could not be seen"));
        };
        if before.path == other.path {
            return Err(format!("{node} still runs {}", before.path.display()));
        }
        let contents = match before.sha256 == other.sha256 {
            true => "the same contents".to_string(),
            false => format!("sha256 {} -> {}", short(before), short(other)),
        };
        let mut text =
            format!("{process}, {} -> {}, {contents}", before.path.display(), other.path.display());
        if back {
            match &self.after {
                Some(after) if after == before => text.push_str(", and back"),
                Some(after) => {
                    return Err(format!(
                        "{node} still runs {} after the downgrade",
                        after.path.display()
                    ));
                }
                None => return Err(format!("{node} did not start again")),
            }
        }
        Ok(text)
    }
}

/// The first digits of a hash: enough to tell two builds apart.
fn short(program: &Program) -> &str {
    program.sha256.get(..12).unwrap_or(&program.sha256)
}

impl fmt::Display for Replacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Replacement::Copy => f.write_str(COPY),
            Replacement::File(path) => path.display().fmt(f),
        }
    }
}
