//! The clients of a run. Each is pinned to one node and has one operation open at a time.
//!
//! A client never retries. After an operation with an unknown outcome it continues under a new id and
//! on a new connection, like a process in Jepsen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use splitbrain_reports::record::Bypass;
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{ClientId, NodeId, Op, Outcome, Reason};
use tokio::time::Instant;

use super::recorder::Recorder;
use crate::store::{Client, Target, Topology};
use crate::testbed::network::ClientProxy;
use crate::testbed::status::Owners;

/// The shortest timeout of an unrecorded operation. A suite may test a shorter one; these do not.
const DIRECT_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The state that all clients of a run share.
pub(super) struct ClientPool {
    target: Arc<Target>,
    topology: Arc<Topology>,
    pub recorder: Arc<Recorder>,
    /// The owners of the keys, if the store is sharded.
    pub owners: Option<Arc<Owners>>,
    /// The timeout of an operation.
    timeout: Duration,
    next: AtomicU32,
    /// The nodes at which an operation succeeded although its proxy carried no byte.
    bypassed: Mutex<BTreeSet<NodeId>>,
}

impl ClientPool {
    pub(super) fn new(
        target: Arc<Target>,
        topology: Arc<Topology>,
        recorder: Arc<Recorder>,
        timeout: Duration,
    ) -> ClientPool {
        ClientPool {
            target,
            topology,
            recorder,
            owners: None,
            timeout,
            next: AtomicU32::new(0),
            bypassed: Mutex::default(),
        }
    }

    /// Returns the nodes that the driver reached without using the proxies.
    pub(super) fn bypasses(&self) -> Vec<Bypass> {
        let bypassed = self.bypassed.lock().expect("no holder of this lock panics");
        bypassed.iter().map(|node| Bypass::Driver { to: *node }).collect()
    }

    /// Creates a client. `others` are its proxies to the other nodes, for a target that redirects.
    pub(super) fn worker(self: &Arc<Self>, proxy: ClientProxy, others: Vec<ClientProxy>) -> Worker {
        let client = self.connect(&proxy, &others);
        Worker { pool: self.clone(), proxy, others, id: self.next_id(), client }
    }

    /// Creates a client that bypasses the proxies, for operations that are not part of the history.
    pub(super) fn direct(&self, node: NodeId) -> Box<dyn Client> {
        let (address, timeout) =
            (self.topology.nodes[&node].client, self.timeout.max(DIRECT_TIMEOUT_MIN));
        self.target.client(&self.topology, address, &BTreeMap::new(), timeout)
    }

    fn connect(&self, proxy: &ClientProxy, others: &[ClientProxy]) -> Box<dyn Client> {
        let others = others.iter().map(|other| (other.node(), other.addr())).collect();
        self.target.client(&self.topology, proxy.addr(), &others, self.timeout)
    }

    /// Allocates a client id.
    pub(super) fn next_id(&self) -> ClientId {
        ClientId(self.next.fetch_add(1, Ordering::Relaxed))
    }
}

/// A sequence of logical clients, one at a time, pinned to one node.
pub(super) struct Worker {
    pool: Arc<ClientPool>,
    proxy: ClientProxy,
    /// The proxies that redirects lead to. A request always goes through `proxy` first, so only
    /// that one shows whether anything was sent.
    others: Vec<ClientProxy>,
    id: ClientId,
    client: Box<dyn Client>,
}

impl Worker {
    /// Returns the id of the current logical client.
    pub(super) fn id(&self) -> ClientId {
        self.id
    }

    /// Returns the node of this client.
    pub(super) fn node(&self) -> NodeId {
        self.proxy.node()
    }

    /// Executes and records one of the final reads. A watch or a poll is continued until it returns
    /// nothing new, and the result is the last outcome.
    pub(super) async fn final_read(&mut self, op: &Op) -> Outcome {
        let mut op = op.clone();
        loop {
            let outcome = self.call(&op, true, Micros(0)).await;
            let Outcome::Ok(reply) = &outcome else { return outcome };
            let Some(next) = op.continuation(reply) else { return outcome };
            op = next;
        }
    }

    /// Records a final local read without sending it, because the status of the node shows that it
    /// has no replica of the key.
    pub(super) fn skip_final_read(&self, op: &Op) -> Outcome {
        let (node, outcome) = (self.proxy.node(), Outcome::Fail(Reason::new(Reason::NO_REPLICA)));
        self.pool.recorder.invoke(self.id, node, true, Micros(0), op);
        self.pool.recorder.complete(self.id, node, op, &outcome);
        outcome
    }

    /// Executes and records one operation. `waited` is the time for which its arrival was queued.
    pub(super) async fn call(&mut self, op: &Op, is_final: bool, waited: Micros) -> Outcome {
        if let Some(owners) = self.pool.owners.as_ref().filter(|_| !is_final) {
            op.keys().into_iter().for_each(|key| owners.request(key));
        }
        let recorder = &self.pool.recorder;
        let node = self.proxy.node();
        recorder.invoke(self.id, node, is_final, waited, op);
        let (before, began) = (self.proxy.forwarded(), Instant::now());
        let mut outcome = match is_final {
            true => self.client.call_final(op).await,
            false => self.client.call(op).await,
        };
        if matches!(outcome, Outcome::Ok(_)) && self.proxy.forwarded() == before {
            self.pool.bypassed.lock().expect("no holder of this lock panics").insert(node);
        }
        let Outcome::Info(_) = outcome else {
            recorder.complete(self.id, node, op, &outcome);
            return outcome;
        };
        let not_sent = match self.pool.topology.driver {
            // The proxy closes its connections first, so its byte count is final.
            None => self.proxy.settle(before).await.is_ok_and(|forwarded| forwarded == 0),
            // A driver's library may buffer a request and send it later, so no count is final. Its
            // connection is reset only after a timeout, when a late response could be mistaken for
            // that of the next operation.
            Some(_) => {
                if began.elapsed() >= self.pool.timeout {
                    self.proxy.settle(before).await.ok();
                }
                false
            }
        };
        if not_sent {
            outcome = Outcome::Fail(Reason::new(Reason::NOT_SENT));
        }
        recorder.complete(self.id, node, op, &outcome);
        let seen = self.client.session_position();
        self.client = self.pool.connect(&self.proxy, &self.others);
        if not_sent {
            // The same logical client continues on a new connection, and keeps its session.
            self.client.resume_session(seen);
        } else {
            self.id = self.pool.next_id();
        }
        outcome
    }
}
