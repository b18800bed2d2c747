//! The single interface that faults use to change links and observe their traffic.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Bypass, Link, NetworkFinding, Party};

use super::{CutAction, LinkEvidence, LinkProfile, PacketProfile, ReplyBreakpoints};

/// A change to a set of directed links.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum LinkChange {
    /// Cut the links. No byte passes once the change has returned.
    Cut(CutAction),
    /// Undo one cut with the same action.
    Heal(CutAction),
    /// Set the permanent latency and bandwidth, for example between regions.
    SetDistance(LinkProfile),
    /// Slow down all traffic from now on. The profiles of several faults add up.
    AddProfile(LinkProfile),
    /// Undo one [`LinkChange::AddProfile`].
    RemoveProfile(LinkProfile),
    /// Drop, duplicate and reorder packets from now on. Only a switch can do that.
    AddPacketProfile(PacketProfile),
    /// Undo one [`LinkChange::AddPacketProfile`].
    RemovePacketProfile(PacketProfile),
    /// Reset both ends of every established connection.
    Reset,
    /// Reset every established connection at the link's sender, and drop whatever the other end
    /// sends.
    HalfOpen,
    /// Stop dropping what the ends that survived [`LinkChange::HalfOpen`] send. Their next packet gets
    /// a reset, so an end that only listens never finds out.
    EndHalfOpen,
}

/// Something that carries all or some link traffic, such as the switch or a machine's proxies.
#[async_trait]
pub trait Links: Send + Sync {
    /// Changes links.
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()>;

    /// Returns counters that are no older than the call; `None` if the link is unknown or they cannot be read.
    fn traffic(&self, link: Link) -> Option<LinkEvidence>;

    /// Returns how long it will take until every connection that is waiting to retransmit has done
    /// so. TCP doubles this wait after each loss (RFC 6298, section 5.5), so a cut's effect
    /// outlasts its heal.
    fn backoff(&self) -> anyhow::Result<Duration>;

    /// Returns the ways in which we have treated the traffic differently from a real network.
    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>>;

    /// Fails if this can no longer carry the nodes' traffic. It is cheap enough to be polled.
    fn check(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Notes that the nodes have opened their sockets.
    fn nodes_started(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Follows the requests from now on, and lets `breakpoints` hold their replies. Only the first
    /// call counts, and only carriers on this machine can do it.
    fn watch_requests(&self, _breakpoints: &Arc<ReplyBreakpoints>) {}

    /// Starts looking for traffic that no fault can affect.
    fn watch_bypasses(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Ends [`Links::watch_bypasses`], and returns what it found.
    async fn bypasses(&self) -> anyhow::Result<Vec<Bypass>> {
        Ok(Vec::new())
    }
}

/// All of a run's carriers: the proxies, the switch, and any agents. Every change goes to all of
/// them.
#[derive(Clone)]
pub(crate) struct AllLinks {
    /// The carriers on this machine, followed by the remote carriers.
    parts: Vec<Arc<dyn Links>>,
    /// The processes that use the cluster, such as the user's commands. They run on this machine, and the link
    /// `client->n1` includes their links to n1.
    callers: Vec<NodeId>,
    /// The number of carriers on this machine.
    local: usize,
}

impl AllLinks {
    /// Combines the carriers on this machine with the host's own, if it has one.
    pub(crate) fn new(
        local: &[Arc<dyn Links>],
        remote: Option<Arc<dyn Links>>,
        callers: Vec<NodeId>,
    ) -> AllLinks {
        let parts = local.iter().cloned().chain(remote).collect();
        AllLinks { parts, callers, local: local.len() }
    }

    /// Returns the links to pass to the carrier at `index`. For a local carrier, we add the
    /// callers' links to each client link.
    fn with_callers(&self, index: usize, links: &[Link]) -> Vec<Link> {
        let mut all = links.to_vec();
        for &caller in self.callers.iter().filter(|_| index < self.local) {
            all.extend(links.iter().filter_map(|link| match (link.from, link.to) {
                (Party::Clients, Party::Node(node)) => Some(Link::peers(caller, node)),
                (Party::Node(node), Party::Clients) => Some(Link::peers(node, caller)),
                _ => None,
            }));
        }
        all
    }
}

#[async_trait]
impl Links for AllLinks {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        let changes = self.parts.iter().enumerate().map(|(index, part)| {
            let links = self.with_callers(index, links);
            async move { part.change(&links, change).await }
        });
        join_all(changes.into_iter().collect::<Vec<_>>()).await.into_iter().collect()
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        let mut sum = LinkEvidence::default();
        for (index, part) in self.parts.iter().enumerate() {
            for link in self.with_callers(index, &[link]) {
                sum += part.traffic(link)?;
            }
        }
        Some(sum)
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        let mut longest = Duration::ZERO;
        for part in &self.parts {
            longest = longest.max(part.backoff()?);
        }
        Ok(longest)
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        let mut all = Vec::new();
        for part in &self.parts {
            all.extend(part.findings()?);
        }

        all.sort();
        all.dedup();
        Ok(all)
    }

    fn check(&self) -> anyhow::Result<()> {
        self.parts.iter().try_for_each(|part| part.check())
    }

    fn nodes_started(&self) -> anyhow::Result<()> {
        self.parts.iter().try_for_each(|part| part.nodes_started())
    }

    fn watch_requests(&self, breakpoints: &Arc<ReplyBreakpoints>) {
        self.parts.iter().for_each(|part| part.watch_requests(breakpoints));
    }

    fn watch_bypasses(&self) -> anyhow::Result<()> {
        self.parts.iter().try_for_each(|part| part.watch_bypasses())
    }

    async fn bypasses(&self) -> anyhow::Result<Vec<Bypass>> {
        Ok(try_join_all(self.parts.iter().map(|part| part.bypasses())).await?.concat())
    }
}
