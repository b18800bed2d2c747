//! [`Links`] between containers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding};

use super::Connection;
use super::message::ComposeCall;
use super::wiring::Interface;
use crate::network::{LinkChange, LinkEvidence, Links};

/// The agents for the nodes, the dependencies and the switch.
pub(super) struct Agents {
    pub(super) nodes: BTreeMap<NodeId, Connection>,
    pub(super) switch: Connection,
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
}

#[async_trait]
impl Links for Agents {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        self.switch.change(links, change).await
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
        Ok(findings)
    }
}
