//! Setup and cleanup for a run against an existing database at `urls`. The driver creates its own
//! tables or keys at the start, and removes them at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{anyhow, bail};
use serde_json::Value as Json;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Diagnostic, Event, Identity};
use splitbrain_targets::client::Driver;
use splitbrain_targets::{Target, Topology};
use tokio::time::{Instant, sleep};

use crate::events::EventLog;

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A database that we reach through the driver. Logs a warning if dropped before the test's own
/// tables or keys are removed.
pub(super) struct Database {
    target: Arc<Target>,
    topology: Arc<Topology>,
    events: Arc<EventLog>,
    may_have_tables: AtomicBool,
}

impl Drop for Database {
    fn drop(&mut self) {
        if *self.may_have_tables.get_mut() {
            tracing::warn!("the test's own tables or keys were not removed");
        }
    }
}

impl Database {
    pub(super) fn new(
        target: Arc<Target>,
        topology: Arc<Topology>,
        events: Arc<EventLog>,
    ) -> Database {
        Database { target, topology, events, may_have_tables: AtomicBool::new(false) }
    }

    /// Checks that we can connect to every node before writing anything. Then creates the tables,
    /// and waits until every node has them.
    pub(super) async fn prepare(&self) -> anyhow::Result<()> {
        for node in NodeId::first(self.target.nodes()) {
            match self.identify(node).await {
                Ok(identity) => self.events.emit(Event::Connected { node, identity }),
                Err(why) => bail!(Diagnostic::new(
                    format!("{why}\n  = note: nothing was written"),
                    "check the address, the login and the certificate",
                )),
            }
        }

        self.may_have_tables.store(true, Ordering::Relaxed);
        if let Err(why) = self.ask_any_node("prepare").await {
            // No failover is under way, so there is no point in retrying the cleanup.
            self.ask_any_node("cleanup").await.ok();
            self.may_have_tables.store(false, Ordering::Relaxed);
            bail!(Diagnostic::new(
                format!("the test's own tables or keys cannot be created: {why}"),
                "one URL must point to the primary, with a user who may create them",
            ));
        }

        self.await_own_tables().await
    }

    /// Connects to a node, and asks the server which host, database and user we reached.
    async fn identify(&self, node: NodeId) -> anyhow::Result<Identity> {
        let response = self.ask_driver(node, "identify").await?;
        serde_json::from_value(response)
            .map_err(|error| anyhow!("URL {}: invalid response to `identify`: {error}", node.0))
    }

    /// Waits until every node has the tables or keys. If a standby were promoted without them,
    /// every read would fail.
    async fn await_own_tables(&self) -> anyhow::Result<()> {
        let timeout = self.target.description().timeouts().start;
        let deadline = Instant::now() + timeout;
        for node in NodeId::first(self.target.nodes()) {
            while let Err(why) = self.ask_driver(node, "prepare").await {
                if Instant::now() >= deadline {
                    let message = format!(
                        "the test's own tables or keys were not replicated within {} s: {why}",
                        timeout.as_secs()
                    );
                    let help = "all URLs must belong to one cluster whose replication works";
                    bail!(Diagnostic::new(message, help));
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Removes the tables or keys from every node that accepts writes. A failure doesn't affect the
    /// verdict, so we only log a warning.
    pub(super) async fn clean(&self) {
        if !self.may_have_tables.load(Ordering::Relaxed) {
            return;
        }

        let deadline = Instant::now() + self.target.description().timeouts().start;
        while let Err(why) = self.ask_any_node("cleanup").await {
            if Instant::now() >= deadline {
                return tracing::warn!("no server accepted the cleanup: {why}");
            }
            sleep(RETRY_PAUSE).await;
        }
        self.may_have_tables.store(false, Ordering::Relaxed);

        for node in NodeId::first(self.target.nodes()) {
            if self.ask_driver(node, "status").await.is_err() {
                tracing::warn!(
                    "URL {} is not responding; that server keeps the test's own tables or keys \
                     until it follows the primary again",
                    node.0
                );
            }
        }
    }

    /// Sends the request to every node, and succeeds if any node accepts it.
    async fn ask_any_node(&self, request: &str) -> anyhow::Result<()> {
        let mut refusals = Vec::new();
        for node in NodeId::first(self.target.nodes()) {
            refusals.extend(self.ask_driver(node, request).await.err().map(|why| why.to_string()));
        }

        let all_refuse = refusals.len() == usize::from(self.target.nodes());
        if all_refuse { Err(anyhow!(refusals.join("; "))) } else { Ok(()) }
    }

    async fn ask_driver(&self, node: NodeId, request: &str) -> anyhow::Result<Json> {
        let driver: &Driver = self.topology.driver.as_ref().expect("`urls` needs a driver");
        let address = self.topology.nodes[&node].client;

        let done =
            driver.carry_out(address, request, self.target.description().timeouts().status).await;
        done.map_err(|why| anyhow!("URL {}: {why}", node.0))
    }
}
