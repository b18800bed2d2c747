//! What all clusters in a run share: the target's own, its services, and the user's commands.
//!
//! Nothing here knows a target or a host. For example, the assertion files of a database's nodes and
//! of the application's workers all go to one reader.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Reporter;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::log_index::Indexer;
use splitbrain_targets::ProcessList;
use splitbrain_targets::disk::DiskControl;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::local_commands::Executions;
use crate::assertions::files::NodeTails;
use crate::assertions::{Assertions, Writer};
use crate::clock::tick;
use crate::events::EventLog;
use crate::host::{NodeFile, NodeFiles};
use crate::network::relays::Relays;
use crate::network::{ClientProxy, Proxies};
use crate::process::handle::Processes;

/// The shortest time between two reads of the assertion files. An assertion's timestamp can be late
/// by this much.
const PAUSE: Duration = Duration::from_millis(100);

/// A run's state, apart from its clusters.
pub struct Shared {
    pub(super) directory: RunDirectory,
    pub(super) files: NodeFiles,
    pub(super) events: Arc<EventLog>,
    pub(super) reaper: Arc<Processes>,
    pub(super) proxies: Proxies,
    pub(super) relays: Relays,
    /// All processes in the run.
    pub(super) processes: watch::Sender<ProcessList>,
    pub(super) executions: Mutex<Executions>,
    /// The run's assertion reader.
    pub assertions: Arc<Assertions>,
    assertion_files: Arc<Mutex<BTreeMap<NodeId, NodeTails>>>,
    log_indexer: Mutex<Option<Indexer>>,
    /// Signals that a node may have written to its logs or assertions.
    files_changed: Arc<watch::Sender<()>>,
    /// The latest orders for each node's file layer.
    disk_orders: Mutex<BTreeMap<NodeId, DiskControl>>,
}

impl Shared {
    /// `required` are the assertion messages that we must record, however many others there are.
    pub(super) fn new(
        directory: RunDirectory,
        events: Arc<EventLog>,
        reaper: Arc<Processes>,
        proxies: Proxies,
        processes: ProcessList,
        required: BTreeSet<String>,
    ) -> Shared {
        Shared {
            files: NodeFiles(directory.clone()),
            assertions: Arc::new(Assertions::new(events.clone(), required)),
            directory,
            events,
            reaper,
            proxies,
            relays: Relays::default(),
            processes: watch::Sender::new(processes),
            executions: Mutex::default(),
            assertion_files: Arc::default(),
            log_indexer: Mutex::default(),
            files_changed: Arc::default(),
            disk_orders: Mutex::default(),
        }
    }

    /// Starts following these processes' logs and assertions.
    pub(super) fn follow_files(&self, processes: &[NodeId]) -> anyhow::Result<()> {
        let tails =
            processes.iter().map(|node| (*node, NodeTails::new(self.directory.node(*node))));
        *self.assertion_files.lock() = tails.collect();

        let clock = self.events.clone();
        let changed = self.files_changed.clone();
        let on_change = move || changed.send_replace(());
        let indexer = Indexer::start(&self.directory, processes, move || clock.now(), on_change);
        *self.log_indexer.lock() = Some(indexer.context("cannot create the log index")?);
        Ok(())
    }

    /// Returns a receiver that changes whenever a node may have written to its logs or assertions.
    pub fn file_changes(&self) -> watch::Receiver<()> {
        self.files_changed.subscribe()
    }

    /// Closes the network and the files, once all processes have exited. Fails if the proxies could
    /// not forward a connection during the run.
    pub(super) async fn close(&self) -> anyhow::Result<()> {
        self.reaper.on_exit(|_| {});
        self.relays.close();
        self.proxies.shutdown().await;
        self.read_assertions(true).await;
        drop(self.log_indexer.lock().take());

        if let Some(why) = self.proxies.exhausted() {
            bail!("a connection was not forwarded: {why}");
        }
        Ok(())
    }

    /// Returns a receiver for reading the run's processes, or awaiting a change to them.
    pub fn process_list(&self) -> watch::Receiver<ProcessList> {
        self.processes.subscribe()
    }

    /// Closes a proxy that its client no longer needs.
    pub fn close_proxy(&self, proxy: ClientProxy) {
        self.proxies.release(&proxy);
    }

    /// Lets programs other than the harness and its driver connect to the client proxies.
    pub fn allow_unknown_clients(&self) {
        self.proxies.allow_unknown_clients();
    }

    /// Replaces the orders for a node's file layer.
    pub(super) async fn send_disk_orders(
        &self,
        node: NodeId,
        mut orders: DiskControl,
    ) -> anyhow::Result<()> {
        // These two orders are one-shot, and the file layer may not have seen them yet, so carry
        // them over.
        let previous = self.disk_orders.lock().get(&node).cloned().unwrap_or_default();
        orders.power_failure = orders.power_failure.or(previous.power_failure);
        orders.sync_all |= previous.sync_all;
        self.disk_orders.lock().insert(node, orders.clone());

        self.files.write(node, NodeFile::DiskControl, &serde_json::to_vec(&orders)?).await
    }

    /// Reads the nodes' assertions as they are written. Stopping the cluster reads the rest.
    pub async fn watch_assertions(&self) -> Infallible {
        let mut changes = self.file_changes();
        loop {
            self.read_assertions(false).await;
            tick(PAUSE).await;
            changes.changed().await.expect("we hold the sender");
        }
    }

    /// Reads the nodes' new assertions. Set `have_exited` if the nodes are gone and their files are
    /// complete.
    pub async fn read_assertions(&self, have_exited: bool) {
        let assertions = self.assertions.clone();
        let files = self.assertion_files.clone();
        let read = move || {
            for (node, tails) in files.lock().iter_mut() {
                for (_, tail) in tails.all() {
                    let state = if have_exited { Writer::Killed } else { Writer::Running };
                    assertions.read(tail, Reporter::Node(*node), state);
                }
            }
        };
        spawn_blocking(read).await.expect("reading does not panic");
    }
}
