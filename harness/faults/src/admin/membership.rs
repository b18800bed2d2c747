//! The `membership` step: changes the cluster's members under load, through the target's admin
//! interface.
//!
//! We repeatedly compare the leader's member list with the list we want, and request one change at
//! a time. For example, to replace n2 with the spare node n4, we add n4, promote it if it joined as
//! a learner, and then remove n2. The change lasts: clients move to n4, and n2 is shut down.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::is_default;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::TargetFailure;
use splitbrain_targets::Membership::Joining;
use splitbrain_targets::{GroupId, MemberChange, Members};
use splitbrain_testbed::NodeChange;
use tokio::time::sleep;

use super::abandon::{AbandonAction, names};
use super::former_member::ReturnAction;
use crate::reservations::Reservation;
use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Problem, ResolvedFault, Resource, Selector, Skip,
};

/// How often we poll the voters. A membership change takes several times as long.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// How long the new list of members must hold before we shut down a removed member. Its clients stay
/// until then, because it may wrongly keep serving them.
const LINGER: Duration = Duration::from_secs(1);

/// Adds, removes or replaces a member of the cluster while clients use it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Membership {
    /// The kind of change.
    pub change: ChangeKind,
    /// The member to remove or replace. With `abandon`, the member that stays. With `add`, a spare
    /// or a former member; by default the next spare. With `return`, a former member.
    pub node: Option<Selector>,
    /// Whether the test fails unless the change completes within `for` or, without `for`, before the load ends.
    /// Without this, a change that the store refuses leaves the test undecided.
    #[serde(default, rename = "must-succeed", skip_serializing_if = "is_default")]
    pub must_succeed: bool,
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
    /// Starts a former member on its old data for a while, without adding it.
    Return,
}

impl fmt::Display for ChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ChangeKind::Add => "add",
            ChangeKind::Remove => "remove",
            ChangeKind::Replace => "replace",
            ChangeKind::Abandon => "abandon all but",
            ChangeKind::Return => "return",
        })
    }
}

impl Fault for Membership {
    fn examples() -> Vec<Self> {
        Selector::ROLES
            .map(|node| Membership {
                change: ChangeKind::Remove,
                node: Some(node),
                must_succeed: false,
            })
            .into()
    }

    fn needs(&self) -> Needs {
        let features: &[Feature] = match self.change {
            ChangeKind::Add if self.node.is_some() => &[Feature::Membership],
            ChangeKind::Add | ChangeKind::Replace => &[Feature::Membership, Feature::SpareNode],
            ChangeKind::Remove | ChangeKind::Abandon | ChangeKind::Return => &[Feature::Membership],
        };
        let blocks_clients = matches!(self.change, ChangeKind::Remove | ChangeKind::Replace);
        Needs {
            blocks_clients,
            holds: Resource::Membership,
            ends_early: true,
            ..Needs::from_features(features)
        }
    }

    fn describe(&self) -> String {
        match &self.node {
            Some(node) => format!("{} {node}", self.change),
            None => self.change.to_string(),
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![self.describe()]
    }

    fn form(&self) -> Option<&'static str> {
        Some(match self.change {
            ChangeKind::Add => "add",
            ChangeKind::Remove => "remove",
            ChangeKind::Replace => "replace",
            ChangeKind::Abandon => "abandon",
            ChangeKind::Return => "return",
        })
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let (message, help) = match (self.change, &self.node) {
            (ChangeKind::Add, None | Some(Selector::Node(_))) => return Vec::new(),
            (ChangeKind::Return, Some(Selector::Node(_) | Selector::Source)) => return Vec::new(),
            (ChangeKind::Return, _) => (
                "`return` needs a node that was removed".to_string(),
                "name it, or write `node: source` in the step after its removal",
            ),
            (ChangeKind::Add, Some(_)) => (
                "`add` needs a node that is not a member".to_string(),
                "remove `node`, or name one such as `n4`",
            ),
            (change, None) => (format!("`{change}` needs a `node`"), "for example `node: leader`"),
            (change, Some(node)) if node.is_many() => (
                node.several(&format!("`{change}` needs exactly one")),
                "members are changed one at a time: name one node or a role",
            ),
            (ChangeKind::Remove | ChangeKind::Abandon, Some(_)) if nodes < 2 => (
                format!("a cluster of {nodes} is too small to lose a member"),
                "raise the target's `nodes` to 2 or more",
            ),
            (_, Some(_)) => return Vec::new(),
        };
        vec![Problem::at(&["node"], message).with_help(help)]
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let members: BTreeSet<NodeId> = view.nodes.iter().copied().collect();
        let selected = self.node.as_ref().map(|node| node.pick_one(view, rng)).transpose()?;
        let is_added = matches!(self.change, ChangeKind::Add | ChangeKind::Return);
        if let Some(node) = selected
            && members.contains(&node) == is_added
        {
            return Err(Skip::wait(format!(
                "{node} is {} a member",
                if is_added { "already" } else { "not" }
            )));
        }

        let (joining, leaving) = match (self.change, selected) {
            (ChangeKind::Add, None) => (Some(view.free_spare()?), None),
            (ChangeKind::Add, named) => (named, None),
            (ChangeKind::Remove, _) if members.len() == 1 => {
                return Err(Skip::now("it would remove the last member"));
            }
            (ChangeKind::Remove, member) => (None, member),
            (ChangeKind::Replace, member) => (Some(view.free_spare()?), member),
            (ChangeKind::Return, node) => {
                let node = node.expect("validation requires `node`");
                return Ok(ResolvedFault::new(vec![node], ReturnAction::new(node)));
            }
            (ChangeKind::Abandon, stays) => {
                let stays = stays.expect("validation requires `node`");
                return Ok(ResolvedFault::new(vec![stays], AbandonAction::new(stays, members)));
            }
        };

        // Adding a member changes the quorum for every node, so they all count as victims.
        let victims = leaving.map_or_else(|| view.nodes.clone(), |node| vec![node]);
        let action = MembershipAction {
            must_succeed: self.must_succeed,
            before: members,
            joining,
            leaving,
            listed: None,
            is_complete: false,
            refusal: None,
        };
        Ok(ResolvedFault { reserves: view.nodes.clone(), ..ResolvedFault::new(victims, action) })
    }
}

struct MembershipAction {
    must_succeed: bool,
    before: BTreeSet<NodeId>,
    joining: Option<NodeId>,
    leaving: Option<NodeId>,
    /// The voters that the store listed last.
    listed: Option<BTreeSet<NodeId>>,
    is_complete: bool,
    /// Why the latest request or command failed. We retry both, because a busy store rejects them.
    refusal: Option<String>,
}

impl MembershipAction {
    /// Returns the node to send requests to, and the members that it lists. That is the leader, if
    /// the store has one now.
    async fn list_members(&mut self, ctx: &FaultContext<'_>) -> Option<(NodeId, Members)> {
        let status = ctx.fresh_status().await;
        let responding =
            self.before.iter().find(|node| status.answers(**node) && Some(**node) != self.leaving);
        let via = status.leader(GroupId::DEFAULT).or(responding.copied())?;

        let members =
            ctx.members(via).await.map_err(|why| self.refusal = Some(why.to_string())).ok()?;
        self.listed = Some(members.voters.clone());
        Some((via, members))
    }

    /// Sends the next request that the change needs. Returns true if it needs no more.
    async fn reconcile(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<bool> {
        let Some((via, Members { voters, learners })) = self.list_members(ctx).await else {
            return Ok(false);
        };
        for &node in voters.iter().filter(|node| ctx.membership(**node) == Joining) {
            ctx.change(node, NodeChange::Admit).await?;
        }

        // We add first, so that the cluster never has fewer copies than before. But a dead member
        // goes first, because adding another would raise the quorum that the survivors must reach.
        let leaving = self.leaving.filter(|node| voters.contains(node) || learners.contains(node));
        let change = match (leaving, self.joining.filter(|node| !voters.contains(node))) {
            (None, None) => return Ok(true),
            (Some(node), None) => MemberChange::Remove(node),
            (Some(node), _) if ctx.process(node).await.is_none() => MemberChange::Remove(node),
            (_, Some(node)) if learners.contains(&node) => MemberChange::Promote(node),
            (_, Some(node)) => MemberChange::Add(node),
        };

        self.refusal =
            ctx.change_members(via, change).await.unwrap_or_else(|error| Some(error.to_string()));
        Ok(false)
    }

    /// Takes one step, and notes if the change is complete.
    async fn advance(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if !self.reconcile(ctx).await? {
            return Ok(());
        }
        sleep(LINGER).await;

        // Under a fault, a leader may list a change that it will never commit.
        self.is_complete =
            self.reconcile(ctx).await? && (ctx.is_alone() || self.is_known_to_most(ctx).await);
        Ok(())
    }

    fn shows_change(&self, voters: &BTreeSet<NodeId>) -> bool {
        self.joining.is_none_or(|node| voters.contains(&node))
            && self.leaving.is_none_or(|node| !voters.contains(&node))
    }

    async fn is_known_to_most(&self, ctx: &FaultContext<'_>) -> bool {
        let lists = join_all(self.voters().iter().map(|node| ctx.members(*node))).await;
        let agreeing =
            lists.into_iter().flatten().filter(|members| self.shows_change(&members.voters));
        2 * agreeing.count() > self.voters().len()
    }

    fn voters(&self) -> &BTreeSet<NodeId> {
        self.listed.as_ref().unwrap_or(&self.before)
    }

    /// Keeps asking for the change, until the store has refused it for long enough without any other
    /// fault as an excuse. A member may have to start up and then copy all the data.
    async fn finish(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let mut undisturbed_since = Instant::now();
        while !self.is_complete && undisturbed_since.elapsed() < ctx.layout().timeouts.start {
            self.advance(ctx).await?;
            sleep(POLL_INTERVAL).await;
            if ctx.reservation.is_some_and(Reservation::is_worth_waiting) {
                undisturbed_since = Instant::now();
            }
        }
        Ok(())
    }

    fn why_incomplete(&self) -> String {
        let state = match &self.listed {
            None => "no node listed the members".to_string(),
            Some(listed) if *listed == self.before => {
                format!("the voters did not change: {}", names(listed))
            }
            Some(listed) => format!("the voters changed only partly: {}", names(listed)),
        };
        match &self.refusal {
            Some(refusal) => format!("{state}; the last response was: {refusal}"),
            None => state,
        }
    }
}

#[async_trait]
impl Action for MembershipAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some(node) = self.joining {
            ctx.change(node, NodeChange::Join).await?;
        }
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        while !self.is_complete && period.continues_after(POLL_INTERVAL).await {
            self.advance(ctx).await?;
        }
        Ok(())
    }

    /// Finishes the change if it may take longer, and shuts down the nodes that ended up outside.
    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let has_failed = self.must_succeed && !self.shows_change(self.voters());
        if !has_failed {
            self.finish(ctx).await?;
        }

        for node in self
            .joining
            .into_iter()
            .chain(self.leaving)
            .filter(|node| !self.voters().contains(node))
        {
            ctx.change(node, NodeChange::Leave).await?;
        }

        if has_failed && self.listed.is_some() {
            return Err(TargetFailure::from_text(&self.why_incomplete()).into());
        }
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        if !self.is_complete {
            return Err(NoEffect(self.why_incomplete()));
        }
        Ok(format!("the voters are {}, previously {}", names(self.voters()), names(&self.before)))
    }
}
