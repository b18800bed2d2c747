//! Clients that keep a *standing watch* open at each node, throughout the `watch` workload.
//!
//! The workload's own watches are short, so a node seldom has one open when something rare happens
//! to it. For example, a node that installs a snapshot must send the changes in it to the watches
//! that it already has.
//!
//! The checkers judge a standing watch like any other, but it is not part of the load: it has no
//! latency, and is no evidence that a node served requests.

use crate::run::shared::clients::Worker;
use crate::run::shared::workload::Workload;

use std::future::pending;
use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_history::Origin;
use splitbrain_history::operation::{NodeId, Op, OpKind, Outcome};
use splitbrain_record::{Event, FaultKind, FaultStep, ProcessChange};
use splitbrain_targets::description::ClientSpec;
use splitbrain_testbed::events::Subscription;
use splitbrain_workloads::WorkloadSpec;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The shortest time from one watch to the next. It spares a node that is down, and a long poll
/// that ends with every change.
const INTERVAL: Duration = Duration::from_millis(100);

/// The wait for a stream that only we end.
const STREAM_WAIT_MS: u32 = 24 * 3_600_000;

/// The wait if the request tells the store about it. Stores tend to refuse more than a minute.
const DECLARED_WAIT_MS: u32 = 30_000;

/// The wait for a driver. We can't ask it to end a watch, and only get the events once it does.
const DRIVER_WAIT_MS: u32 = 500;

/// Keeps a watch open at each of `nodes` until `stop` becomes true, if the workload has watches.
pub(super) async fn watch_each_node(
    workload: &Workload<'_>,
    nodes: &[NodeId],
    stop: &watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let WorkloadSpec::Watch(spec) = &workload.plan.workload else { return Ok(()) };
    let wait_ms = http_wait_ms(&workload.target.description().client);
    let first = spec.standing_watch(wait_ms.unwrap_or(DRIVER_WAIT_MS));

    let watchers = nodes.iter().map(|&node| Watcher {
        workload,
        node,
        can_hang_up: wait_ms.is_some(),
        stop: stop.clone(),
        events: workload.events.subscribe(),
    });
    try_join_all(watchers.map(|watcher| watcher.run(first.clone()))).await.map(drop)
}

/// Returns how long a standing watch may last, or `None` if a driver sends it.
fn http_wait_ms(client: &ClientSpec) -> Option<u32> {
    let request = client.requests().get(&OpKind::Watch)?;
    let is_declared = request.names().iter().any(|name| matches!(*name, "wait-ms" | "timeout-ms"))
        || client.headers.values().any(|header| header.contains("{timeout-ms}"));
    Some(if is_declared { DECLARED_WAIT_MS } else { STREAM_WAIT_MS })
}

/// The client that stays at one node.
struct Watcher<'a> {
    workload: &'a Workload<'a>,
    node: NodeId,
    /// Whether we get a watch's events even if we end it by closing its connection.
    can_hang_up: bool,
    stop: watch::Receiver<bool>,
    events: Subscription,
}

impl Watcher<'_> {
    /// Sends `watch`, and continues after its last event whenever it ends.
    async fn run(mut self, mut watch: Op) -> anyhow::Result<()> {
        let mut connection: Option<Worker> = None;
        let mut due = Instant::now();
        while timeout_at(due, self.stop.wait_for(|stop| *stop)).await.is_err() {
            due = Instant::now() + INTERVAL;
            // What has happened so far can't affect the next connection.
            while self.events.try_recv().is_ok() {}
            if !self.is_welcome() {
                continue;
            }

            let worker = match &mut connection {
                Some(worker) => worker,
                None => connection.insert(self.workload.clients.watcher(self.node).await?),
            };
            let outcome = worker.call_until(&watch, Origin::LOAD, self.await_end()).await;
            if let Outcome::Ok(reply) = &outcome
                && let Some(next) = watch.continuation(reply)
            {
                watch = next;
            }
        }
        Ok(())
    }

    /// Returns whether the node is a member that isn't shutting down. A correct store may wait for
    /// its open requests before it exits.
    fn is_welcome(&self) -> bool {
        let cluster = &self.workload.cluster;
        cluster.client_nodes().contains(&self.node)
            && !cluster.shutdowns().borrow().contains(&self.node)
    }

    /// Waits until we should close the open watch's connection.
    async fn await_end(&mut self) {
        if !self.can_hang_up {
            return pending().await;
        }

        let mut shutdowns = self.workload.cluster.shutdowns();
        let mut processes = self.workload.cluster.shared.process_list();
        while self.is_welcome() {
            let event = tokio::select! {
                _ = self.stop.wait_for(|stop| *stop) => return,
                Some(record) = self.events.recv() => record.event,
                Ok(()) = shutdowns.changed() => continue,
                Ok(()) = processes.changed() => continue,
            };
            if self.may_be_half_open_after(&event) {
                return;
            }
        }
    }

    /// A watcher sends nothing, so it would never learn that the node has forgotten its connection,
    /// as after a power failure. Real clients find out through a keepalive.
    fn may_be_half_open_after(&self, event: &Event) -> bool {
        match event {
            Event::Process { node, change: ProcessChange::Started, .. } => *node == self.node,
            Event::Fault { fault, step: FaultStep::Healed } => {
                let mut planned = self.workload.plan.faults.iter();
                planned.any(|it| it.id == *fault && it.fault.kind() == FaultKind::HalfOpen)
            }
            _ => false,
        }
    }
}
