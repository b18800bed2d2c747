//! The watch for traffic past the proxies, from the start of the load to the end of the run.

use anyhow::Context as _;
use splitbrain_reports::record::{Bypass, DroppedUdp};

use super::Cluster;
use crate::testbed::network::Monitor;

/// A watch that has begun.
pub(super) struct Watch {
    monitor: Monitor,
    /// How many commands had been started by then.
    commands: Option<u64>,
}

impl Cluster {
    /// Begins the watch. Nodes may have talked directly while the cluster was set up.
    ///
    /// # Errors
    ///
    /// When no thread can be started.
    pub fn watch_traffic(&self) -> anyhow::Result<()> {
        let watch = Watch { monitor: self.network.monitor()?, commands: self.commands_started() };
        *self.watch.lock().expect("no holder of this lock panics") = Some(watch);
        Ok(())
    }

    /// Ends the watch, and returns what it found; `None` if none had begun.
    ///
    /// # Errors
    ///
    /// When the kernel's tables could not be read.
    pub async fn bypasses(&self) -> anyhow::Result<Option<Vec<Bypass>>> {
        let watch = self.watch.lock().expect("no holder of this lock panics").take();
        let Some(Watch { monitor, commands }) = watch else { return Ok(None) };
        let mut found = monitor.finish().await.context("cannot watch the connections of nodes")?;
        // Commands may call any address, and leave the same traces as an unknown node.
        if self.commands_started() != commands {
            found.retain(|bypass| !matches!(bypass, Bypass::Unidentified { .. }));
        }
        Ok(Some(found))
    }

    /// The datagrams that were lost at the proxies so far.
    pub fn dropped_udp(&self) -> Vec<DroppedUdp> {
        self.network.dropped_udp()
    }

    fn commands_started(&self) -> Option<u64> {
        self.topology.commands.as_ref().map(|commands| commands.started())
    }
}
