//! A run's clients. Each sends its requests to one node, with one operation in flight at a time.
//!
//! A client never retries. After an unknown outcome, it continues with a new ID and a new
//! connection, like a process in Jepsen. For example, if client 3's write times out, the write may
//! still take effect at any time, so we retire ID 3 and send the next operation under a fresh ID.
//! The same happens when a client moves to another node. Following a redirect isn't a retry,
//! because the first node definitely did nothing.

use crate::run::shared::adds::Adds;
use crate::run::shared::direct_client::DirectClient;
use crate::run::shared::patience::Patience;
use crate::run::shared::recorder::Recorder;
use crate::run::shared::recorder::Route;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use splitbrain_faults::Acknowledgements;
use splitbrain_history::Origin;
use splitbrain_history::operation::{ClientId, NodeId, Op, Outcome, Reason};
use splitbrain_record::Bypass;
use splitbrain_targets::description::Routing;
use splitbrain_targets::{Client, Target, Topology};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::cluster::RestoreStage;
use splitbrain_testbed::network::ClientProxy;
use splitbrain_testbed::status::Owners;
use tokio::time::{Instant, sleep};

/// The minimum timeout for the harness's own operations. A suite may use a shorter timeout for the
/// load.
const OWN_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// How many proxies the auditors at one node may use in one step.
const AUDIT_PROXIES_PER_NODE: usize = 12;

/// How often we close the connections of an operation that we want to end, and the pause between.
const HANG_UPS: u32 = 50;
const HANG_UP_PAUSE: Duration = Duration::from_millis(20);

/// The state shared by all clients in a workload.
pub(crate) struct ClientPool {
    target: Arc<Target>,
    pub cluster: Arc<Cluster>,
    topology: Arc<Topology>,
    pub recorder: Arc<Recorder>,
    /// Blocks a client whose write triggers a fault, until the fault is injected.
    pub acknowledgements: Arc<Acknowledgements>,
    /// Each key's owner, if the store is sharded.
    pub owners: Option<Arc<Owners>>,
    adds: Adds,
    /// The operation timeout.
    timeout: Duration,
    patience: Patience,
    /// The next logical client ID.
    next: AtomicU32,
    next_watcher: AtomicU32,
    /// The open client proxies.
    proxies: Mutex<Vec<ClientProxy>>,
    /// The nodes where an operation succeeded even though no bytes passed through its proxy.
    bypassed: Mutex<BTreeSet<NodeId>>,
    /// Whether the audit uses as few connections as it can. On a crash image, new connections would
    /// cost the store more than its recovery.
    is_frugal: bool,
    idle: Mutex<Vec<Worker>>,
}

/// One of the audit's clients. A frugal pool takes it back when it is dropped.
pub(crate) struct Auditor(Option<Worker>);

impl Deref for Auditor {
    type Target = Worker;

    fn deref(&self) -> &Worker {
        self.0.as_ref().expect("only `drop` takes it")
    }
}

impl DerefMut for Auditor {
    fn deref_mut(&mut self) -> &mut Worker {
        self.0.as_mut().expect("only `drop` takes it")
    }
}

impl Drop for Auditor {
    fn drop(&mut self) {
        let worker = self.0.take().expect("only `drop` takes it");
        let pool = worker.pool.clone();
        if pool.is_frugal {
            return pool.idle.lock().push(worker);
        }

        // The audit has many steps, whose connections would add up to our limit or the store's.
        for proxy in worker.proxies.into_values() {
            pool.proxies.lock().retain(|open| open.addr() != proxy.addr());
            pool.cluster.shared.close_proxy(proxy);
        }
    }
}

impl ClientPool {
    pub(crate) fn new(
        target: Arc<Target>,
        cluster: Arc<Cluster>,
        recorder: Arc<Recorder>,
        timeout: Duration,
        is_frugal: bool,
    ) -> ClientPool {
        let owners = cluster.status().borrow().owners();
        let patience = Patience::new(timeout, target.description().timeouts().settle / 2);
        ClientPool {
            target,
            topology: cluster.topology(),
            owners,
            cluster,
            next: AtomicU32::new(recorder.first_client),
            next_watcher: AtomicU32::new(ClientId::FIRST_WATCHER.0),
            recorder,
            acknowledgements: Arc::default(),
            adds: Adds::default(),
            timeout,
            patience,
            proxies: Mutex::default(),
            bypassed: Mutex::default(),
            is_frugal,
            idle: Mutex::default(),
        }
    }

    /// Returns the nodes that the driver reached without using the proxies.
    pub(crate) fn bypasses(&self) -> Vec<Bypass> {
        let bypassed = self.bypassed.lock();
        bypassed.iter().map(|node| Bypass::Driver { to: *node }).collect()
    }

    /// Resets all client connections, so that a delayed request can't arrive later.
    pub(crate) async fn close_connections(&self) -> anyhow::Result<()> {
        self.idle.lock().clear();
        let proxies = self.proxies.lock().clone();
        for proxy in proxies {
            proxy.abandon().await?;
        }
        Ok(())
    }

    pub(crate) fn open_proxy(&self, node: NodeId) -> anyhow::Result<ClientProxy> {
        let proxy = self.cluster.client_proxy(node)?;
        self.proxies.lock().push(proxy.clone());
        Ok(proxy)
    }

    /// Creates a client for the load.
    pub(crate) async fn worker(self: &Arc<Self>, node: NodeId) -> anyhow::Result<Worker> {
        self.worker_with(node, self.timeout, self.next_id()).await
    }

    /// Creates a client for standing watches.
    pub(crate) async fn watcher(self: &Arc<Self>, node: NodeId) -> anyhow::Result<Worker> {
        self.worker_with(node, self.timeout, self.id_after(ClientId::FIRST_WATCHER)).await
    }

    /// Returns a client for the final audit.
    pub(crate) async fn auditor(self: &Arc<Self>, node: NodeId) -> anyhow::Result<Auditor> {
        let idle = self.idle.lock().extract_if(.., |worker| worker.node == node).next();
        let worker = match idle {
            Some(worker) => worker,
            None => {
                self.worker_with(node, self.timeout.max(OWN_TIMEOUT_MIN), self.next_id()).await?
            }
        };
        Ok(Auditor(Some(worker)))
    }

    /// Returns how many auditors should share this many requests. Each costs a connection, so we use
    /// fewer for short lists.
    pub(crate) fn auditors_for(&self, requests: usize) -> usize {
        let wanted = if self.is_frugal { (requests / 100).max(1) } else { (requests / 8).max(4) };

        // With redirects, each auditor has a proxy to every node.
        let proxies = self.reachable_from(NodeId(1)).count();
        wanted.min(AUDIT_PROXIES_PER_NODE.div_ceil(proxies))
    }

    /// Divides requests among the auditors.
    pub(crate) fn shares<'r, T>(&self, requests: &'r [T]) -> std::slice::Chunks<'r, T> {
        requests.chunks(requests.len().div_ceil(self.auditors_for(requests.len())).max(1))
    }

    /// Creates a client for `node`. If the target uses redirects, the client also gets proxies to
    /// the other nodes.
    async fn worker_with(
        self: &Arc<Self>,
        node: NodeId,
        timeout: Duration,
        id: ClientId,
    ) -> anyhow::Result<Worker> {
        let mut proxies = BTreeMap::new();
        for node in self.reachable_from(node) {
            proxies.insert(node, self.open_proxy(node)?);
        }
        let client = self.connect(node, &proxies, timeout);
        Ok(Worker { pool: self.clone(), node, proxies, id, client, timeout, is_patient: false })
    }

    /// Creates a client that connects directly, without a proxy. Its operations are recorded as probes.
    pub(crate) fn direct(&self, node: NodeId) -> Box<dyn Client> {
        let address = |node: NodeId| self.topology.nodes[&node].client;
        let routes = self.reachable_from(node).map(|node| (node, address(node))).collect();
        let timeout = self.timeout.max(OWN_TIMEOUT_MIN);
        let client = self.target.client(&self.topology, node, address(node), &routes, timeout);
        Box::new(DirectClient { client, node, recorder: self.recorder.clone() })
    }

    /// Returns `node`, plus every node that it may redirect a client to.
    fn reachable_from(&self, node: NodeId) -> impl Iterator<Item = NodeId> + use<> {
        let mut nodes = BTreeSet::from([node]);
        if self.target.description().client.redirect.is_some() {
            let all = self.target.initial_nodes().chain(self.target.spare_nodes());
            nodes.extend(all.filter(|node| self.target.has_clients(*node)));
        }
        nodes.into_iter()
    }

    fn connect(
        &self,
        node: NodeId,
        proxies: &BTreeMap<NodeId, ClientProxy>,
        timeout: Duration,
    ) -> Box<dyn Client> {
        let routes = proxies.iter().map(|(node, proxy)| (*node, proxy.addr())).collect();
        self.target.client(&self.topology, node, proxies[&node].addr(), &routes, timeout)
    }

    /// Allocates a client ID.
    pub(crate) fn next_id(&self) -> ClientId {
        ClientId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Allocates an ID for the same kind of client as `previous`.
    fn id_after(&self, previous: ClientId) -> ClientId {
        if previous.is_watcher() {
            ClientId(self.next_watcher.fetch_add(1, Ordering::Relaxed))
        } else {
            self.next_id()
        }
    }
}

/// Sends operations one at a time. A worker acts as a series of logical clients, each with its own
/// ID.
pub(crate) struct Worker {
    pub(crate) pool: Arc<ClientPool>,
    /// The node that we send requests to first.
    node: NodeId,
    /// Proxies to the current node, to earlier nodes, and to any node that we may be redirected to.
    proxies: BTreeMap<NodeId, ClientProxy>,
    id: ClientId,
    client: Box<dyn Client>,
    timeout: Duration,
    /// Whether the timeout grows during an outage.
    pub(crate) is_patient: bool,
}

impl Worker {
    /// Returns the current logical client's ID.
    pub(crate) fn id(&self) -> ClientId {
        self.id
    }

    /// Returns the node that we send requests to first.
    pub(crate) fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the other nodes that this client may use.
    pub(crate) fn other_nodes(&self) -> Vec<NodeId> {
        let target = &self.pool.target;
        if target.description().client.routing == Routing::Stay {
            return Vec::new();
        }
        self.pool.cluster.client_nodes().into_iter().filter(|node| *node != self.node).collect()
    }

    /// Executes one operation on `node` as part of the current session. A session without a token
    /// is tied to its own node, so it stays there.
    pub(crate) async fn visit(&mut self, node: NodeId, op: &Op, origin: Origin) -> Outcome {
        let Some(token) = self.client.session_position() else {
            return self.call(op, origin).await;
        };
        if let Err(error) = self.open_proxy(node) {
            tracing::warn!("a session cannot move to {node}: {error:#}");
            return self.call(op, origin).await;
        }

        let mut visitor = self.pool.connect(node, &self.proxies, self.timeout);
        visitor.resume_session(Some(token));
        let home = std::mem::replace(&mut self.node, node);
        let mut home_client = std::mem::replace(&mut self.client, visitor);
        let outcome = self.call(op, origin).await;

        home_client.resume_session(self.client.session_position());
        self.client = home_client;
        self.node = home;
        outcome
    }

    fn open_proxy(&mut self, node: NodeId) -> anyhow::Result<()> {
        if let Entry::Vacant(entry) = self.proxies.entry(node) {
            entry.insert(self.pool.open_proxy(node)?);
        }
        Ok(())
    }

    /// Switches to `node`. If it's a different node, we start a new logical client, because a
    /// session ends with its connection.
    pub(crate) async fn move_to(&mut self, node: NodeId) -> anyhow::Result<()> {
        if node == self.node {
            return Ok(());
        }

        self.open_proxy(node)?;
        self.client = self.pool.connect(node, &self.proxies, self.timeout);
        self.id = self.pool.next_id();
        self.node = node;
        Ok(())
    }

    /// Executes and records a final read. For a watch or poll, we keep going until it returns
    /// nothing new, and return the last outcome.
    pub(crate) async fn final_read(&mut self, op: &Op) -> Outcome {
        // Each step returns a message, so if we take far more steps than there were writes, the
        // stream must be endless.
        let mut steps_left = 2 * self.pool.recorder.writes_sent();
        let mut op = op.clone();
        loop {
            let outcome = self.call(&op, Origin::Final).await;
            let Outcome::Ok(reply) = &outcome else { return outcome };
            let Some(next) = op.continuation(reply).filter(|_| steps_left > 0) else {
                return outcome;
            };
            steps_left -= 1;
            op = next;
        }
    }

    /// Records a final local read without sending it, because the node's status shows that it
    /// doesn't hold the key.
    pub(crate) fn skip_final_read(&self, op: &Op) -> Outcome {
        let outcome = Outcome::Fail(Reason::new(Reason::NO_REPLICA));
        self.pool.recorder.invoke(self.id, self.node, Origin::Final, op);
        self.pool.recorder.complete(self.id, Route::to(self.node), &outcome);
        outcome
    }

    /// Returns whether the last operation was served by a node other than this client's own.
    pub(crate) fn was_redirected(&self) -> bool {
        self.client.redirected_to().is_some_and(|other| other != self.node)
    }

    /// Sends one operation to the store, records its invocation and its completion in the history, and
    /// returns its outcome.
    pub(crate) async fn call(&mut self, op: &Op, origin: Origin) -> Outcome {
        self.call_until(op, origin, pending()).await
    }

    /// Like [`Worker::call`], but closes the connection once `end` is ready. A stream then returns
    /// what it has received.
    pub(crate) async fn call_until(
        &mut self,
        op: &Op,
        origin: Origin,
        end: impl Future<Output = ()>,
    ) -> Outcome {
        // In a sharded store, keep track of which group owns each key that the load uses.
        let may_write =
            matches!(origin, Origin::Load(_) | Origin::Rewrite) && !self.id.is_watcher();
        if may_write && let Some(owners) = &self.pool.owners {
            op.keys().into_iter().for_each(|key| owners.request(key));
        }

        let mut restore = self.pool.cluster.restore_stage();
        let stage =
            restore.wait_for(|stage| *stage != RestoreStage::Rebuilding).await.map(|stage| *stage);
        let invocation = self.pool.recorder.invoke(self.id, self.node, origin, op);
        // The client reaches each node through a proxy, whose byte count shows whether a request went
        // there.
        let bytes_before = self.forwarded_bytes();
        let began = Instant::now();
        let proxies = self.proxies.values().cloned().collect();
        let mut outcome = tokio::select! {
            biased;
            outcome = self.send(op, origin) => outcome,
            () = hang_up_after(end, proxies) => Outcome::Info(Reason::new(Reason::TIMEOUT)),
        };
        let took = began.elapsed();

        // `route.node` is where the request ended up, after any redirect. We replace the connection
        // after an unknown outcome (`Info`). If closing it shows that the request never reached
        // that node, the outcome becomes a definite failure.
        let route = self.route(&bytes_before, &outcome);

        // A restore may undo whatever this operation did or saw.
        let overlaps_backup =
            matches!(stage, Ok(RestoreStage::Saving)) || matches!(restore.has_changed(), Ok(true));
        if overlaps_backup && (matches!(outcome, Outcome::Ok(_)) || outcome.is_unmet_condition()) {
            outcome = Outcome::Info(Reason::new("served during the backup"));
        }

        let must_reconnect = matches!(outcome, Outcome::Info(_));
        if must_reconnect {
            let may_have_arrived =
                self.disconnect(route.node, bytes_before[&route.node], began).await;
            if !may_have_arrived {
                outcome = Outcome::Fail(Reason::new(Reason::NOT_SENT));
            }
        }
        self.pool.recorder.complete(self.id, route, &outcome);
        self.pool.recorder.exchanges.add(invocation, self.client.take_exchanges());

        if must_reconnect {
            self.reconnect(&outcome);
        }
        if may_write {
            self.pool.recorder.count(route.node, op, &outcome);
            self.pool.cluster.note_response(route.node, op, &outcome, took, self.timeout);
            if op.is_acknowledged_write(&outcome) {
                self.pool.patience.note_acknowledgement();

                // If this write triggers a fault, the client waits here until the fault is
                // injected.
                self.pool.acknowledgements.report(route.node).await;
            }
        }
        outcome
    }

    async fn send(&mut self, op: &Op, origin: Origin) -> Outcome {
        match origin {
            // A final read asks for the newest value, even if the target is configured for stale reads.
            Origin::Final => self.client.call_final(op).await,
            Origin::Load(_) => self.call_under_load(op).await,
            _ => self.client.call(op).await,
        }
    }

    /// Sends one of the load's operations, which other clients' writes may overlap.
    async fn call_under_load(&mut self, op: &Op) -> Outcome {
        let began = Instant::now();
        self.pool.adds.note(op, None);
        let outcome = self.client.call(op).await;
        if op.is_acknowledged_write(&outcome) {
            self.pool.adds.note(op, Some(Instant::now()));
        }

        // The checkers take a list for a snapshot, and would blame the store for our torn one.
        if self.client.is_torn() && !self.pool.adds.contradict(op, &outcome, began) {
            return Outcome::Fail(Reason::new(Reason::UNSUPPORTED));
        }
        outcome
    }

    /// Returns the number of bytes that the proxy to each node has forwarded so far.
    fn forwarded_bytes(&self) -> BTreeMap<NodeId, u64> {
        self.proxies.iter().map(|(node, proxy)| (*node, proxy.forwarded())).collect()
    }

    /// Returns the last operation's route, and notes if it bypassed the proxies. `forwarded` holds
    /// the proxies' byte counts from before the operation.
    fn route(&self, forwarded: &BTreeMap<NodeId, u64>, outcome: &Outcome) -> Route {
        let node = self.client.redirected_to().unwrap_or(self.node);
        let was_sent_to = |node: &NodeId| self.proxies[node].forwarded() > forwarded[node];
        if matches!(outcome, Outcome::Ok(_)) && !was_sent_to(&node) {
            self.pool.bypassed.lock().insert(node);
        }

        // A driver that knows the right node may skip its own.
        let was_redirected = self.node != node && was_sent_to(&self.node);
        let via = was_redirected.then_some(self.node);
        Route { invoked_at: self.node, node, via }
    }

    /// Closes the connection after an operation got no response. Returns whether the request may
    /// have reached `node`.
    async fn disconnect(&mut self, node: NodeId, forwarded: u64, began: Instant) -> bool {
        let proxy = &self.proxies[&node];
        if self.pool.topology.driver.is_none() {
            // The proxy closes its connections first, so its byte count is final.
            return !matches!(proxy.settle(forwarded).await, Ok(0));
        }

        // A driver's library may buffer a request and send it later, so the count is never final.
        // We only reset its connection after a timeout, when a late response could be mistaken for
        // the next one.
        if began.elapsed() >= self.timeout {
            proxy.settle(forwarded).await.ok();
        }
        true
    }

    /// Continues on a new connection. Only an unknown outcome ends the logical client and its session.
    fn reconnect(&mut self, outcome: &Outcome) {
        // The timeout only changes here, because closing a healthy connection could end a session.
        if self.is_patient {
            self.timeout = self.pool.patience.after_miss();
        }

        let seen = self.client.session_position();
        self.client = self.pool.connect(self.node, &self.proxies, self.timeout);
        match outcome {
            Outcome::Info(_) => self.id = self.pool.id_after(self.id),
            Outcome::Ok(_) | Outcome::Fail(_) => self.client.resume_session(seen),
        }
    }
}

/// Waits for `end`, and then closes the connections through `proxies`. We repeat that for a while,
/// because the client may not have connected yet.
async fn hang_up_after(end: impl Future<Output = ()>, proxies: Vec<ClientProxy>) {
    end.await;
    for _ in 0..HANG_UPS {
        for proxy in &proxies {
            proxy.abandon().await.ok();
        }
        sleep(HANG_UP_PAUSE).await;
    }
}
