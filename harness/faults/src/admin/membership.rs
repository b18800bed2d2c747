//! The `membership` fault: changes the cluster's members under load, through the target's admin
//! interface.
//!
//! We repeatedly compare the leader's member list with the list we want, and request one change at
//! a time. For example, to replace n2 with the spare node n4, we add n4, promote it if it joined as
//! a learner, and then remove n2. The heal restores the original members the same way.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::TargetFailure;
use splitbrain_targets::{GroupId, MemberChange, Members};
use splitbrain_testbed::{DataChange, DataDir, NodeChange};

use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, Problem,
    ResolvedFault, Resource, Selector, Skip,
};

/// How often we poll the voters. A membership change takes several times as long.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// How long we give `abandon`'s removal requests to reach the store. We don't wait for responses,
/// because a node without a majority never sends one.
const SEND_TIME: Duration = Duration::from_millis(500);

/// Adds, removes or replaces a member of the cluster while clients use it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Membership {
    /// The kind of change.
    pub change: ChangeKind,
    /// The member to remove or replace. With `abandon`, the member that stays.
    pub node: Option<Selector>,
}

/// A kind of membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeKind {
    /// Adds a spare node.
    Add,
    /// Removes a member.
    Remove,
    /// Adds a spare node, then removes a member.
    Replace,
    /// Asks one member to remove all others at once, without waiting for each removal.
    Abandon,
}

impl fmt::Display for ChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ChangeKind::Add => "add",
            ChangeKind::Remove => "remove",
            ChangeKind::Replace => "replace",
            ChangeKind::Abandon => "abandon all but",
        })
    }
}

impl Fault for Membership {
    fn examples() -> Vec<Self> {
        Selector::ROLES
            .map(|node| Membership { change: ChangeKind::Remove, node: Some(node) })
            .into()
    }

    fn needs(&self) -> Needs {
        let features: &[Feature] = match self.change {
            ChangeKind::Add | ChangeKind::Replace => &[Feature::Membership, Feature::SpareNode],
            ChangeKind::Remove | ChangeKind::Abandon => &[Feature::Membership],
        };
        let blocks_clients = matches!(self.change, ChangeKind::Remove | ChangeKind::Replace);
        Needs {
            blocks_clients,
            holds: Resource::ProcessesAndDisk,
            ..Needs::from_features(features)
        }
    }

    fn describe(&self) -> String {
        match &self.node {
            Some(node) => format!("{} {node}", self.change),
            None => self.change.to_string(),
        }
    }

    fn form(&self) -> Option<&'static str> {
        Some(match self.change {
            ChangeKind::Add => "add",
            ChangeKind::Remove => "remove",
            ChangeKind::Replace => "replace",
            ChangeKind::Abandon => "abandon",
        })
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let (message, help) = match (self.change, &self.node) {
            (ChangeKind::Add, None) => return Vec::new(),
            (ChangeKind::Add, Some(_)) => {
                ("`add` adds a spare node, so it selects no member".to_string(), "remove `node`")
            }
            (change, None) => (format!("`{change}` needs a `node`"), "for example `node: leader`"),
            (change, Some(node)) if node.is_many() => (
                node.several(&format!("`{change}` needs exactly one")),
                "members are changed one at a time: name one node or a role",
            ),
            (ChangeKind::Remove | ChangeKind::Abandon, Some(_)) if nodes < 3 => (
                format!("a cluster of {nodes} is too small to lose a member"),
                "raise the target's `nodes` to 3 or more",
            ),
            (_, Some(_)) => return Vec::new(),
        };
        vec![Problem::at(&["node"], message).with_help(help)]
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victim = self.node.as_ref().map(|node| node.pick_one(view, rng)).transpose()?;
        let spare = match self.change {
            ChangeKind::Add | ChangeKind::Replace => Some(view.free_spare()?),
            ChangeKind::Remove | ChangeKind::Abandon => None,
        };

        // Adding a member changes the quorum for every node, so they all count as victims.
        let victims = victim.map_or_else(|| view.nodes.clone(), |victim| vec![victim]);
        let reserves = victim.into_iter().chain(spare).collect();

        let action = MembershipAction {
            change: self.change,
            victim,
            spare,
            before: BTreeSet::new(),
            joined: BTreeSet::new(),
            seen: None,
            last_voters: None,
            refusal: None,
            failed: None,
        };
        Ok(ResolvedFault { reserves, ..ResolvedFault::new(victims, action) })
    }
}

struct MembershipAction {
    change: ChangeKind,
    victim: Option<NodeId>,
    spare: Option<NodeId>,
    /// The voters before the fault.
    before: BTreeSet<NodeId>,
    /// The nodes that we already prepared for joining.
    joined: BTreeSet<NodeId>,
    /// The evidence, once the change is complete.
    seen: Option<String>,
    /// The most recently observed voters.
    last_voters: Option<BTreeSet<NodeId>>,
    /// The store's latest refusal to list or change its members.
    refusal: Option<String>,
    /// The latest command's error. We retry commands, because a busy store rejects them.
    failed: Option<anyhow::Error>,
}

impl MembershipAction {
    /// Returns the voters that the cluster should have while the fault is active.
    fn wanted(&self) -> BTreeSet<NodeId> {
        let mut wanted = self.before.clone();
        wanted.extend(self.spare);
        match (self.change, self.victim) {
            (ChangeKind::Abandon, Some(victim)) => wanted.retain(|node| *node == victim),
            (_, Some(victim)) => wanted.retain(|node| *node != victim),
            (_, None) => {}
        }
        wanted
    }

    /// Returns the leader and the members that it lists.
    async fn members(&mut self, ctx: &FaultContext<'_>) -> Option<(NodeId, Members)> {
        let leader = ctx.fresh_status().await.leader(GroupId::DEFAULT)?;
        match ctx.members(leader).await {
            Ok(members) => Some((leader, members)),
            Err(refusal) => {
                self.refusal = Some(refusal);
                None
            }
        }
    }

    /// Sends a change request to the node `via`, and records any refusal or error.
    async fn request(&mut self, ctx: &FaultContext<'_>, via: NodeId, change: MemberChange) {
        match ctx.change_members(via, change).await {
            Ok(refusal) => {
                self.refusal = refusal;
                self.failed = None;
            }
            Err(error) => self.failed = Some(error),
        }
    }

    /// Requests the next change that brings the voters closer to `wanted`. Returns true if they
    /// already match; the caller repeats this until they do. If the store has learners, a new node
    /// is first added as a learner, and a later call promotes it.
    async fn reconcile(
        &mut self,
        ctx: &FaultContext<'_>,
        wanted: &BTreeSet<NodeId>,
    ) -> anyhow::Result<bool> {
        let Some((leader, Members { voters, learners })) = self.members(ctx).await else {
            return Ok(false);
        };
        self.last_voters = Some(voters.clone());

        // Deal with learners first, because some stores allow only one at a time. Remove voters
        // last, so the cluster never shrinks more than necessary.
        let change = if let Some(node) = learners.difference(wanted).next() {
            MemberChange::Remove(*node)
        } else if let Some(node) = learners.first() {
            MemberChange::Promote(*node)
        } else if let Some(node) = wanted.difference(&voters).next() {
            // We may retry the request, but must prepare the node for joining only once.
            let is_first_request = self.joined.insert(*node);
            if is_first_request {
                ctx.change(*node, NodeChange::Join).await?;
            }
            MemberChange::Add(*node)
        } else if let Some(node) = voters.difference(wanted).next() {
            MemberChange::Remove(*node)
        } else {
            return Ok(true);
        };

        self.request(ctx, leader, change).await;
        Ok(false)
    }

    /// Takes one step of the change. Returns whether it is complete.
    async fn advance(
        &mut self,
        ctx: &FaultContext<'_>,
        wanted: &BTreeSet<NodeId>,
    ) -> anyhow::Result<bool> {
        match (self.change, self.victim) {
            // `inject` already sent the requests. Any change at the remaining node counts, because
            // a careful store starts only one removal at a time.
            (ChangeKind::Abandon, Some(stays)) => {
                self.last_voters = ctx.members(stays).await.ok().map(|members| members.voters);
                Ok(self.last_voters.as_ref().is_some_and(|last| *last != self.before))
            }
            _ => self.reconcile(ctx, wanted).await,
        }
    }

    /// Requests changes until the original voters are back. Does nothing if we never learned who
    /// they were.
    async fn restore_voters(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let before = self.before.clone();
        while !before.is_empty() && !self.reconcile(ctx, &before).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Builds the error for voters that weren't restored within `timeout`. We blame the target,
    /// unless we couldn't run the latest command.
    fn take_restore_error(&mut self, timeout: Duration) -> anyhow::Error {
        if let Some(failed) = self.failed.take() {
            return failed.context("the original members could not be restored");
        }

        let before = names(&self.before);
        let limit = timeout.as_secs();
        let problem = self.last_problem();
        let summary =
            format!("the original members {before} were not restored within {limit} s{problem}");
        TargetFailure::new(summary).into()
    }

    /// Returns the latest refusal or error, formatted to be appended to a message.
    fn last_problem(&self) -> String {
        match (&self.failed, &self.refusal) {
            (Some(error), _) => format!("; {error}"),
            (None, Some(refusal)) => format!("; the last response was: {refusal}"),
            (None, None) => String::new(),
        }
    }

    async fn describe_voters(&self, ctx: &FaultContext<'_>) -> String {
        let now = self.last_voters.clone().unwrap_or_default();
        let mut text =
            format!("the voters are {}, previously {}", names(&now), names(&self.before));
        if let Some(spare) = self.spare
            && let Some(process) = ctx.process(spare).await
        {
            text += &format!(", {spare} is process {}", process.pid);
        }
        text
    }
}

/// Returns the names of `nodes`, separated by spaces.
fn names(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}

#[async_trait]
impl Action for MembershipAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // If no leader lists the voters in time, we change nothing, and the evidence says so.
        let deadline = Instant::now() + ctx.timeouts().status;
        self.before = loop {
            match self.members(ctx).await {
                Some((_, members)) => break members.voters,
                None if Instant::now() >= deadline => return Ok(()),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        };

        if let Some(spare) = self.spare {
            self.joined.insert(spare);
            ctx.change(spare, NodeChange::Join).await?;
        }

        if self.change == ChangeKind::Abandon
            && let Some(stays) = self.victim
        {
            let others = self.before.iter().filter(|node| **node != stays);
            let asked = others.map(|node| ctx.change_members(stays, MemberChange::Remove(*node)));
            tokio::time::timeout(SEND_TIME, join_all(asked)).await.ok();
        }
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        if self.before.is_empty() {
            // There was no leader, so the original members are unknown.
            return Ok(());
        }

        let wanted = self.wanted();
        loop {
            let is_complete = self.advance(ctx, &wanted).await?;
            // Removing a node that is not a voter succeeds at once, but has no effect.
            if is_complete && self.last_voters.as_ref() != Some(&self.before) {
                self.seen = Some(self.describe_voters(ctx).await);
                period.end().await;
                return Ok(());
            }
            if !period.continues_after(POLL_INTERVAL).await {
                return Ok(());
            }
        }
    }

    /// Restores the original voters, and then kills the spare node and deletes its data.
    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // A member that is cut off cannot rejoin.
        ctx.await_other_faults().await;

        // The evidence is collected after the heal, but must describe the fault. Save the fields
        // that `restore_voters` overwrites, and put them back below.
        let voters_under_fault = self.last_voters.clone();
        let refusal_under_fault = self.refusal.clone();

        // A member may have to start up and then copy all the data.
        let timeout = ctx.timeouts().start + ctx.timeouts().settle;
        let restored = tokio::time::timeout(timeout, self.restore_voters(ctx)).await;
        self.last_voters = voters_under_fault;
        match restored {
            Ok(result) => result?,
            // This error quotes the store's refusal to heal, so don't restore `self.refusal` yet.
            Err(_) => return Err(self.take_restore_error(timeout)),
        }
        self.refusal = refusal_under_fault;

        if let Some(spare) = self.spare {
            if ctx.process(spare).await.is_some() {
                ctx.change(spare, NodeChange::Kill).await?;
            }
            ctx.change(spare, NodeChange::Data(DataChange::Delete(DataDir::Live))).await?;
        }
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        match (&self.seen, &self.last_voters) {
            (Some(seen), _) => Ok(seen.clone()),
            (None, Some(last)) => {
                let last_is_before = *last == self.before;
                let what = if last_is_before { "did not change" } else { "changed only partly" };
                Err(format!("the voters {what}: {}{}", names(last), self.last_problem()))
            }
            (None, None) => Err(format!("no leader listed the members{}", self.last_problem())),
        }
    }
}
