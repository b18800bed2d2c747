//! [`Links`] between containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding};

use super::Connection;
use super::message::ComposeCall;
use super::relays::relays;
use super::wiring::Interface;
use crate::network::{LinkChange, LinkEvidence, Links};

/// The agents for the nodes, the dependencies and the switch.
pub(super) struct Agents {
    pub(super) nodes: BTreeMap<NodeId, Connection>,
    pub(super) switch: Connection,
    /// The unlisted services that carried traffic between nodes at a cut, each with a node that it called.
    pub(super) relays: Mutex<BTreeSet<(NodeId, IpAddr)>>,
}

impl Agents {
    /// Connects all nodes to the switch. This must be called before any node starts.
    pub(super) async fn connect(&self) -> anyhow::Result<()> {
        let mut stations = Vec::new();
        for (&node, agent) in &self.nodes {
            let interfaces: Vec<Interface> = agent.call(ComposeCall::Interfaces).await?;
            stations.extend(interfaces.into_iter().map(|interface| (node, interface)));
        }

        let all: Vec<Interface> = stations.iter().map(|(_, interface)| interface.clone()).collect();
        for agent in self.nodes.values() {
            agent.call::<()>(ComposeCall::Divert(all.clone())).await?;
        }
        self.switch.call(ComposeCall::StartSwitch(stations)).await
    }

    async fn find_relays(&self) -> anyhow::Result<()> {
        let (mut partners, mut listed) = (Vec::new(), BTreeSet::new());
        for (&node, agent) in &self.nodes {
            let interfaces: Vec<Interface> = agent.call(ComposeCall::Interfaces).await?;
            listed.extend(interfaces.into_iter().flat_map(|interface| interface.ips));
            partners.push((node, agent.call(ComposeCall::Partners).await?));
        }

        self.relays.lock().extend(relays(&partners, &listed));
        Ok(())
    }
}

#[async_trait]
impl Links for Agents {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        let is_cut =
            matches!(change, LinkChange::Cut(_)) && links.iter().any(Link::is_between_nodes);
        self.switch.change(links, change).await?;
        if is_cut { self.find_relays().await } else { Ok(()) }
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        self.switch.traffic(link)
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        let mut longest = Duration::ZERO;
        for agent in self.nodes.values() {
            longest = longest.max(agent.call_blocking(ComposeCall::Backoff)?);
        }
        Ok(longest)
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        let mut findings = self.switch.findings()?;
        for (&node, agent) in &self.nodes {
            let added: Vec<IpAddr> = agent.call_blocking(ComposeCall::AddedAddresses)?;
            findings.extend(added.into_iter().map(|ip| NetworkFinding::AddedAddress { node, ip }));
        }

        let relays = self.relays.lock();
        findings.extend(relays.iter().map(|&(node, ip)| NetworkFinding::UncutCaller { node, ip }));
        Ok(findings)
    }
}
