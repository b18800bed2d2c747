//! The `upgrade` fault: restarts nodes with another program on the same data, and optionally
//! downgrades them again.
//!
//! For example, with `node: all`, we stop a follower with SIGTERM, start it with the new program,
//! and move on to the next node, leaving the leader for last. The evidence is that each node then
//! runs a different executable.

use std::path::{Path, PathBuf};

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_targets::installed::Package;
use splitbrain_targets::program::find_program;
use splitbrain_testbed::{ExitStatus, NodeChange, Program, Replacement};

use super::stop::{check_all_restarted, evidence_of_restarts};
use crate::support::process_snapshot::ProcessSnapshot;
use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, InRandomPlans,
    Needs, Problem, ResolvedFault, Resource, Selector, Skip,
};

/// The maximum total of `down` and `apart` during a downgrade. The injector puts a timeout on the
/// whole heal, which must also cover the nodes' startup time.
const DOWNGRADE_MAX: Time = Time::from_secs(10);

/// Restarts nodes with another program on the same data, one after the other, the leader last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Upgrade {
    /// The nodes to upgrade.
    pub node: Selector,
    /// The other program: a path, a name on `PATH`, an installed `NAME@VERSION`, or `copy` for a copy of the target's own.
    pub to: String,
    /// Whether the heal downgrades the nodes to the target's own program.
    #[serde(default = "yes")]
    pub back: bool,
    /// How long each node stays down.
    #[serde(default)]
    pub down: Time,
    /// The wait between a restarted node's first response and stopping the next node.
    #[serde(default)]
    pub apart: Time,
}

fn yes() -> bool {
    true
}

impl Upgrade {
    fn replacement(&self) -> Replacement {
        match self.to.as_str() {
            Replacement::COPY => Replacement::Copy,
            path if Path::new(path).exists() => Replacement::File(PathBuf::from(path)),
            // If the program is missing, the harness rejects it before the run starts.
            name => Replacement::File(find_by_name(name).unwrap_or_else(|| PathBuf::from(name))),
        }
    }
}

/// Finds the server program for an installed `NAME@VERSION`, or a program on `PATH`.
fn find_by_name(name: &str) -> Option<PathBuf> {
    let package = Package::parse(name);
    if package.version.is_some() { package.program() } else { find_program(name).ok() }
}

impl Fault for Upgrade {
    fn examples() -> Vec<Self> {
        vec![Upgrade {
            node: Selector::Follower,
            to: Replacement::COPY.to_string(),
            back: true,
            down: Time::ZERO,
            apart: Time::ZERO,
        }]
    }

    fn needs(&self) -> Needs {
        Needs {
            program: Some(self.replacement()),
            holds: Resource::ProcessesAndDisk,
            ends_early: true,
            // An upgrade to the same program, as in the example, is only a restart.
            in_random_plans: InRandomPlans::Never,
            ..Needs::from_features(&[Feature::OwnProcesses])
        }
    }

    fn describe(&self) -> String {
        let back = if self.back { " and back" } else { "" };
        format!("{} to {}{back}", self.node, self.to)
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.to.is_empty() {
            let message = "`to` is empty";
            let help = "give the path of an executable file, or `copy`";
            problems.push(Problem::at(&["to"], message).with_help(help));
        }

        let each = self.down.plus(self.apart);
        let all = u64::from(each.as_millis()) * u64::from(nodes);
        if all > u64::from(DOWNGRADE_MAX.as_millis()) {
            let key = if self.down > self.apart { "down" } else { "apart" };
            let message = format!(
                "the downgrade would take {each} for each of {nodes} nodes, more than \
                 {DOWNGRADE_MAX} in total"
            );
            let help = "the downgrade has a time limit; shorten `down` or `apart`";
            problems.push(Problem::at(&[key], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        let order = view.leader_last(&victims);
        let action = UpgradeAction { fault: self.clone(), order, upgrades: Vec::new() };
        Ok(ResolvedFault::new(victims, action))
    }
}

struct UpgradeAction {
    fault: Upgrade,
    order: Vec<NodeId>,
    /// The upgrades started so far, in order.
    upgrades: Vec<NodeUpgrade>,
}

/// The upgrade of one node.
struct NodeUpgrade {
    node: NodeId,
    /// The node's process before the upgrade.
    process: ProcessSnapshot,
    /// The old process's exit status, if it has exited.
    end: Option<ExitStatus>,
    /// The program that ran before the upgrade.
    original: Option<Program>,
    /// The program that ran after the upgrade.
    upgraded: Option<Program>,
    /// The program that ran after the downgrade.
    downgraded: Option<Program>,
}

impl UpgradeAction {
    /// Stops a node and restarts it with the other program.
    async fn upgrade(
        &mut self,
        ctx: &FaultContext<'_>,
        node: NodeId,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        let original = ctx.program(node).await;
        let process = ProcessSnapshot::take(ctx, &[node]).await;

        ctx.change(node, NodeChange::Terminate).await?;
        let end = ctx.exit(node).await;
        let upgrade =
            NodeUpgrade { node, process, end, original, upgraded: None, downgraded: None };
        self.upgrades.push(upgrade);
        if end.is_none() {
            // The node ignored SIGTERM, and two processes must not share a data directory.
            return Ok(());
        }

        ctx.change(node, NodeChange::Install(Some(self.fault.replacement()))).await?;
        // The node stays down for `down`, or until the fault ends. It is restarted in both cases.
        period.continues_after(self.fault.down.duration()).await;
        ctx.change(node, NodeChange::Restart).await?;
        if let Some(upgrade) = self.upgrades.last_mut() {
            upgrade.upgraded = ctx.program(node).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Action for UpgradeAction {
    async fn inject(&mut self, _ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // All the work happens in `sustain`, so the fault counts as active from the first node on.
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        for node in self.order.clone() {
            if !self.upgrades.is_empty()
                && !period.continues_after(self.fault.apart.duration()).await
            {
                return Ok(());
            }
            self.upgrade(ctx, node, period).await?;
        }
        period.end().await;
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if !self.fault.back {
            return Ok(());
        }

        let mut restarted = Ok(());
        for upgrade in self.upgrades.iter_mut().filter(|upgrade| upgrade.end.is_some()) {
            ctx.change(upgrade.node, NodeChange::Terminate).await?;
            ctx.change(upgrade.node, NodeChange::Install(None)).await?;
            tokio::time::sleep(self.fault.down.duration()).await;

            // Skip a node that ignored SIGTERM: two processes must not share a data directory.
            if ctx.exit(upgrade.node).await.is_some() {
                // Downgrade the remaining nodes even if this one fails to start.
                restarted = restarted.and(ctx.change(upgrade.node, NodeChange::Restart).await);
            }

            upgrade.downgraded = ctx.program(upgrade.node).await;
            tokio::time::sleep(self.fault.apart.duration()).await;
        }
        restarted
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        check_all_restarted(self.upgrades.len(), self.order.len())?;

        let mut seen = Vec::new();
        for upgrade in &self.upgrades {
            seen.push(upgrade.evidence(self.fault.back, ctx).await?);
        }
        Ok(seen.join("; "))
    }
}

impl NodeUpgrade {
    /// Returns the evidence that this node restarted with another program, as the kernel reported it. With
    /// `back`, the node must also have returned to its original program. The error says what did not
    /// happen.
    async fn evidence(&self, back: bool, ctx: &FaultContext<'_>) -> Evidence {
        let node = self.node;
        let restarts = evidence_of_restarts(&[(node, self.end)], &self.process, ctx).await?;
        let [restart] = restarts.as_slice() else {
            return Err(format!("no process of {node} was found"));
        };

        let (Some(old), Some(new)) = (&self.original, &self.upgraded) else {
            return Err(format!("{node}'s program could not be identified"));
        };
        if old.path == new.path {
            return Err(format!("{node} still runs {}", old.path));
        }

        let contents = if old.sha256 == new.sha256 {
            "the same contents".to_string()
        } else {
            format!("sha256 {} -> {}", short_hash(old), short_hash(new))
        };
        let evidence = format!("{restart}, {} -> {}, {contents}", old.path, new.path);
        if !back {
            return Ok(evidence);
        }

        match &self.downgraded {
            Some(program) if program == old => Ok(evidence + ", and back"),
            Some(program) => Err(format!("{node} still runs {} after the downgrade", program.path)),
            None => Err(format!("{node} did not restart")),
        }
    }
}

/// Returns a prefix of the program's hash that is long enough to tell builds apart.
fn short_hash(program: &Program) -> &str {
    program.sha256.get(..12).unwrap_or(&program.sha256)
}
