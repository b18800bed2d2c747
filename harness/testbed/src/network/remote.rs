//! [`Links`] that an agent carries in a container.

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use splitbrain_record::{Bypass, Link, NetworkFinding};
use splitbrain_tracer::channel::Channel;

use super::{LinkChange, LinkEvidence, Links};

/// A call to a [`Links`] method, with its arguments.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum LinksCall {
    Change(Vec<Link>, LinkChange),
    Traffic(Link),
    Backoff,
    Findings,
    WatchBypasses,
    Bypasses,
}

impl LinksCall {
    /// Executes the call in an agent.
    pub(crate) async fn execute(self, carrier: &dyn Links) -> anyhow::Result<Json> {
        Ok(match self {
            LinksCall::Change(links, change) => json!(carrier.change(&links, change).await?),
            LinksCall::Traffic(link) => json!(carrier.traffic(link)),
            LinksCall::Backoff => json!(carrier.backoff()?),
            LinksCall::Findings => json!(carrier.findings()?),
            LinksCall::WatchBypasses => json!(carrier.watch_bypasses()?),
            LinksCall::Bypasses => json!(carrier.bypasses().await?),
        })
    }
}

#[async_trait]
impl<C: From<LinksCall> + Serialize + Send + 'static> Links for Channel<C> {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        self.call(LinksCall::Change(links.to_vec(), change).into()).await
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        self.call_blocking(LinksCall::Traffic(link).into()).ok()?
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        self.call_blocking(LinksCall::Backoff.into())
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        self.call_blocking(LinksCall::Findings.into())
    }

    fn watch_bypasses(&self) -> anyhow::Result<()> {
        self.call_blocking(LinksCall::WatchBypasses.into())
    }

    async fn bypasses(&self) -> anyhow::Result<Vec<Bypass>> {
        self.call(LinksCall::Bypasses.into()).await
    }
}
