//! Monitoring for traffic that bypasses the proxies, from the start of the load to the end of the run.

use anyhow::Context as _;
use splitbrain_reports::record::{Bypass, DroppedUdp};

use super::{Cluster, lock};

impl Cluster {
    /// Starts monitoring. Nodes may connect directly before that, while the cluster is set up.
    pub fn watch_traffic(&self) -> anyhow::Result<()> {
        self.hosts.iter().try_for_each(|hosts| hosts.watch_traffic())?;
        *lock(&self.bypass_monitor) = Some(self.network.monitor()?);
        Ok(())
    }

    /// Stops monitoring, and returns the bypasses; `None` if monitoring was never started.
    pub async fn bypasses(&self) -> anyhow::Result<Option<Vec<Bypass>>> {
        let Some(monitor) = lock(&self.bypass_monitor).take() else { return Ok(None) };
        let mut found = monitor.finish().await.context("cannot watch the connections of nodes")?;
        if let Some(hosts) = &self.hosts {
            found.extend(hosts.bypasses().await?);
        }
        Ok(Some(found))
    }

    /// Returns the UDP datagrams that were lost at the proxies so far.
    pub fn dropped_udp(&self) -> Vec<DroppedUdp> {
        self.hosts.as_ref().map_or_else(|| self.network.dropped_udp(), |hosts| hosts.dropped_udp())
    }
}
