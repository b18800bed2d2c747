//! The event loop. It feeds a replica with inputs from sockets, the disk, clients and the clock,
//! and carries out the replica's effects in order.
//!
//! Everything except disk writes and large jobs runs on one thread. All waiting inputs form one
//! batch. For example, if 50 puts arrive while we handle the previous batch, the leader can persist
//! them with one log write and send them to each follower in one frame.

use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use rustc_hash::FxHashMap;
use splitbrain_disk::{Disk, Failed};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::task::{LocalSet, spawn_blocking, spawn_local, yield_now};
use tokio::time::sleep;
use tracing::{error, info, warn};

use super::api::{self, HandlerCall, Shared};
use super::clock::Clock;
use super::identity::NodeIdentity;
use super::lock_service::{LockService, LockServiceKind};
use crate::fnv::fnv1a;
use crate::replica::{Effect, Input, Job, LockRequest, Open, Replica, Severity, Startup};
use crate::request::{Outcome, RequestId};
use crate::settings::{Fsync, Model};
use crate::storage::archive::Archive;
use crate::storage::snapshot_file::{SavedSnapshot, SnapshotFile};
use crate::storage::wal::{self, Identity, Log, Recovered, Writer};
use crate::transport::{
    AddressBook, AdvertisedAddresses, Event, Hello, Inbox, Links, LivenessTable, Peer, listen,
};
use crate::types::{NodeId, WallTime};

/// A node's validated arguments; `args.rs` describes them.
#[derive(Debug)]
pub(crate) struct NodeConfig {
    pub(crate) id: NodeId,
    pub(crate) cluster: String,
    pub(crate) identity: NodeIdentity,
    pub(crate) data_dir: PathBuf,
    pub(crate) client_listen: SocketAddr,
    pub(crate) client_advertise: SocketAddr,
    pub(crate) peer_listen: SocketAddr,
    pub(crate) peer_advertise: SocketAddr,
    pub(crate) peers: Vec<Peer>,
    /// `None` with `--join`.
    pub(crate) initial_peers: Option<Vec<NodeId>>,
    pub(crate) dial: Vec<Peer>,
    pub(crate) allow_remote: bool,
    pub(crate) profile: String,
    pub(crate) model: Model,
    pub(crate) lock_service: Option<LockServiceConfig>,
    pub(crate) disk_faults: Option<PathBuf>,
    /// The size of new log segments.
    pub(crate) segment_bytes: u64,
}

/// The lock service for `election=lease`.
#[derive(Debug)]
pub(crate) struct LockServiceConfig {
    pub(crate) kind: LockServiceKind,
    pub(crate) urls: Vec<reqwest::Url>,
}

/// The inbox capacity in frames, and the most inputs of one kind in a batch. When the inbox is
/// full, we stop reading from the sockets, which slows the senders down.
const BATCH: usize = 1024;

/// How long a node that owes a response polls before sleeping: about one sync on a fast disk.
/// Waking a thread costs more than a protocol step, especially in a virtual machine.
const BUSY_POLL: Duration = Duration::from_micros(200);

/// Runs a node until it gets a signal or fails.
pub(crate) async fn serve(config: NodeConfig, open: Open) -> Result<()> {
    LocalSet::new().run_until(serve_locally(config, open)).await
}

/// Opens the node, and serves clients and peers until a signal or an error. Needs a `LocalSet`.
async fn serve_locally(config: NodeConfig, open: Open) -> Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot await SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot await SIGINT")?;
    // With a handler, a write beyond the file size limit returns an error instead of killing us.
    let _too_large = signal(SignalKind::from_raw(Signal::SIGXFSZ as i32));

    let clients = bind("client-listen", config.client_listen).await?;
    let peers = bind("peer-listen", config.peer_listen).await?;
    let node = Node::open(&config, open, peers)?;

    let NodeConfig { id, client_listen, profile, .. } = &config;
    info!("{id} serves clients at {client_listen} with profile {profile}");
    for row in config.model.bugs().rows() {
        warn!("SEEDED BUG {}: {}; this node is broken on purpose", row.name, row.meaning);
    }

    let shared = Arc::clone(&node.shared);
    let signal = tokio::select! {
        never = api::serve(clients, shared) => match never {},
        result = node.run() => return result,
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    };
    info!("stopping: {signal}");
    Ok(())
}

async fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| {
        format!(
            "--{flag} {address}: cannot listen; help: check whether another process uses the \
             address"
        )
    })
}

/// A replica, and everything that produces its inputs and carries out its effects.
struct Node {
    replica: Box<dyn Replica>,
    /// Must be dropped before the writer, which may be waiting for a snapshot that keeps retrying
    /// on a full disk.
    snapshots: SnapshotFile,
    writer: Writer,
    /// The number of batches that the writer hasn't reported as flushed yet.
    unflushed: usize,
    archive: Archive,
    links: Links,
    lock_service: Option<Rc<LockService>>,
    shared: Arc<Shared>,
    clients: FxHashMap<RequestId, oneshot::Sender<Outcome>>,
    next_client: RequestId,
    events: mpsc::Receiver<Event>,
    calls: mpsc::UnboundedReceiver<HandlerCall>,
    /// Results from completed effects. An error stops the node. Sending fails only while the node
    /// is shutting down.
    completions: mpsc::UnboundedReceiver<Result<Input>>,
    complete: mpsc::UnboundedSender<Result<Input>>,
}

/// The inputs that the event loop handles in one turn. The vectors are reused.
#[derive(Default)]
struct InputBatch {
    events: Vec<Event>,
    completions: Vec<Result<Input>>,
    calls: Vec<HandlerCall>,
}

impl Node {
    /// Recovers the replica from the data directory, and starts the tasks and threads around it.
    fn open(config: &NodeConfig, open: Open, peer_listener: TcpListener) -> Result<Node> {
        let NodeConfig { data_dir, model, .. } = config;
        let disk = match &config.disk_faults {
            None => Disk::sound(data_dir)?,
            Some(orders) => Disk::faulty(orders, data_dir)?,
        };
        let (complete, completions) = mpsc::unbounded_channel();
        let (storage, startup) = open_storage(config, &disk, complete.clone())?;

        let replica =
            open(&startup, model).with_context(|| format!("in {}", data_dir.display()))?;
        // Only now do we know that any data in the directory matches this identity.
        config.identity.store(&disk, data_dir).context(Failed("store the node's identity"))?;

        let (inbox, events) = mpsc::channel(BATCH);
        let advertised = Arc::<AdvertisedAddresses>::default();
        let links = start_transport(config, peer_listener, inbox, &advertised);

        let (call_sender, calls) = mpsc::unbounded_channel();
        let shared = create_shared(config, &links, advertised, call_sender)?;

        let on_flushed = complete.clone();
        let writer = Writer::spawn(storage.log, move |token| {
            let _ = on_flushed.send(Ok(Input::Flushed(token)));
        });

        Ok(Node {
            replica,
            snapshots: storage.snapshots,
            writer,
            unflushed: 0,
            archive: storage.archive,
            links,
            lock_service: open_lock_service(config)?,
            shared: Arc::new(shared),
            clients: FxHashMap::default(),
            next_client: 0,
            events,
            calls,
            completions,
            complete,
        })
    }

    /// Handles batches of inputs until the disk fails.
    async fn run(mut self) -> Result<()> {
        let mut batch = InputBatch::default();
        loop {
            self.busy_poll().await;
            self.collect(&mut batch).await?;
            self.handle(&mut batch)?;
        }
    }

    /// Waits for the first input or the replica's timer, then takes everything that has arrived.
    async fn collect(&mut self, batch: &mut InputBatch) -> Result<()> {
        let InputBatch { events, completions, calls } = batch;
        let timer = sleep(self.shared.clock.until(self.replica.next_timer())?);
        // We hold a sender for each channel, so none of them can close.
        tokio::select! {
            biased;
            _ = self.events.recv_many(events, BATCH) => {}
            _ = self.completions.recv_many(completions, BATCH) => {}
            _ = self.calls.recv_many(calls, BATCH) => {}
            () = timer => {}
        }

        fill(events, || self.events.try_recv().ok());
        fill(completions, || self.completions.try_recv().ok());
        fill(calls, || self.calls.try_recv().ok());
        Ok(())
    }

    /// Spins until an input arrives or [`BUSY_POLL`] has passed. Returns immediately if we don't
    /// owe anyone a response.
    async fn busy_poll(&self) {
        let owes_response = !self.clients.is_empty() || self.unflushed > 0;
        let start = Instant::now();
        while owes_response && start.elapsed() < BUSY_POLL {
            // Yield to the socket tasks, and then to other threads, such as the log writer.
            yield_now().await;
            if !(self.events.is_empty() && self.completions.is_empty() && self.calls.is_empty()) {
                return;
            }
            thread::yield_now();
        }
    }

    /// Passes a batch to the replica, and carries out its effects. The batch is empty afterwards.
    fn handle(&mut self, batch: &mut InputBatch) -> Result<()> {
        // Read leases are only safe if we read the clock after all the batch's requests arrived.
        let now = self.shared.clock.now()?;
        self.replica.step(now, Input::Clock(WallTime::now()));

        for event in batch.events.drain(..) {
            self.on_event(now, event);
        }
        for completion in batch.completions.drain(..) {
            self.on_completion(now, completion?);
        }

        let mut status_calls = Vec::new();
        for call in batch.calls.drain(..) {
            match call {
                HandlerCall::Request { request, timeout, reply } => {
                    let id = self.add_client(reply);
                    self.replica.step(now, Input::Request { id, request, deadline: now + timeout });
                }
                HandlerCall::Status(reply) => status_calls.push(reply),
            }
        }

        // Handle the timer after the messages, so that we don't suspect a leader whose heartbeat
        // just arrived.
        if now >= self.replica.next_timer() {
            self.replica.step(now, Input::Tick);
            self.clients.retain(|_, reply| !reply.is_closed());
        }

        self.finish_batch(now)?;
        for reply in status_calls {
            let _ = reply.send(self.replica.status());
        }
        Ok(())
    }

    fn on_event(&mut self, now: Duration, event: Event) {
        let input = match event {
            Event::Frame { from, payload, .. } => Input::Frame { from, payload },
            Event::Unsent(receipt) => Input::Unsent(receipt),
            Event::LinkLost(peer) => Input::LinkLost(peer),
            Event::Closed(peer) => Input::Closed(peer),
        };
        self.replica.step(now, input);
    }

    fn on_completion(&mut self, now: Duration, input: Input) {
        if matches!(input, Input::Flushed(_)) {
            self.unflushed -= 1;
            self.shared.flushes.fetch_add(1, Relaxed);
        }
        self.replica.step(now, input);
    }

    /// Assigns a request ID, and remembers where to send the outcome.
    fn add_client(&mut self, reply: oneshot::Sender<Outcome>) -> RequestId {
        let id = self.next_client;
        self.next_client += 1;
        self.clients.insert(id, reply);
        id
    }

    /// Ends the replica's batch, then carries out its effects.
    fn finish_batch(&mut self, now: Duration) -> Result<()> {
        loop {
            let mut unsent = Vec::new();
            for effect in self.replica.finish(now) {
                self.carry_out(effect, &mut unsent);
            }
            if unsent.is_empty() {
                return Ok(());
            }

            // A frame that cannot be sent is a new input, which can have further effects.
            for receipt in unsent {
                self.replica.step(now, Input::Unsent(receipt));
            }
        }
    }

    /// Carries out one effect without blocking. The replica can put a number, the *receipt*, on a
    /// frame, to be told if that frame is dropped before being sent. We add the receipts for
    /// dropped frames to `unsent`.
    fn carry_out(&mut self, effect: Effect, unsent: &mut Vec<u64>) {
        match effect {
            Effect::Send { to, payload, replaceable, receipt } => {
                unsent.extend(self.links.send(to, &payload, replaceable, receipt));
            }
            Effect::Members(members) => self.links.set_members(members),
            Effect::Reply { id, outcome } => {
                // The client may have timed out.
                if let Some(client) = self.clients.remove(&id) {
                    let _ = client.send(outcome);
                }
            }

            Effect::Persist { records, token } => {
                self.writer.submit(records, token);
                self.unflushed += 1;
            }
            Effect::Purge { records } => self.writer.purge(records),
            Effect::Archive { name, lines } => {
                let archive = self.archive.clone();
                self.writer.run(move || archive.write(&name, &lines.run()));
            }
            Effect::Save { number, image, stands_alone, blocks_log } => {
                let saving = self.snapshots.save(number, move || image.run(), stands_alone);
                // Make the log writer wait for the snapshot, so that no later record is written
                // first.
                if blocks_log {
                    self.writer.run(move || saving.wait());
                }
            }

            Effect::Compute { number, job } => self.spawn_job(number, job),
            Effect::Lock { number, request } => self.spawn_lock_request(number, request),

            Effect::Log(Severity::Info, line) => info!("{line}"),
            Effect::Log(Severity::Warning, line) => warn!("{line}"),
            Effect::Log(Severity::Error, line) => error!("{line}"),
        }
    }

    /// Runs a job on another thread. If `number` is set, the replica gets an input when the job
    /// finishes.
    fn spawn_job(&self, number: Option<u64>, job: Job<()>) {
        let complete = self.complete.clone();
        spawn_blocking(move || {
            job.run();
            if let Some(number) = number {
                let _ = complete.send(Ok(Input::Computed { number }));
            }
        });
    }

    /// Asks the lock service in another task. Its response becomes an input.
    fn spawn_lock_request(&self, number: u64, request: LockRequest) {
        let Some(service) = self.lock_service.clone() else { return };
        let complete = self.complete.clone();
        spawn_local(async move {
            let response = service.ask(request).await;
            let _ = complete.send(Ok(Input::Lock { number, response }));
        });
    }
}

/// Adds what `next` returns to a batch, until it returns `None` or the batch is full.
fn fill<T>(batch: &mut Vec<T>, next: impl FnMut() -> Option<T>) {
    batch.extend(std::iter::from_fn(next).take(BATCH.saturating_sub(batch.len())));
}

/// A node's open files.
struct Storage {
    snapshots: SnapshotFile,
    log: Log,
    archive: Archive,
}

/// Opens the files in the data directory, and returns them along with the replica's startup state.
/// Saved snapshots are reported to `on_saved`.
fn open_storage(
    config: &NodeConfig,
    disk: &Disk,
    on_saved: mpsc::UnboundedSender<Result<Input>>,
) -> Result<(Storage, Startup)> {
    let NodeConfig { id, data_dir, model, .. } = config;
    let identity = Identity { cluster: cluster_hash(&config.cluster), node: id.0 };

    let (snapshots, stored) = SnapshotFile::open(disk, data_dir, identity, move |saved| {
        let input = saved.map(|SavedSnapshot { number, bytes }| Input::Saved { number, bytes });
        let _ = on_saved.send(input.context(Failed("save a snapshot")));
    })?;
    let (log, recovered) = open_log(config, disk, identity)?;
    let (archive, archived) = Archive::open(disk, &data_dir.join("lost+found"))?;

    let startup = Startup {
        me: *id,
        initial_peers: config.initial_peers.clone(),
        seed: random()?,
        snapshot: stored.image,
        // Whether the snapshot is valid even if the log ends before it. We always sync a snapshot,
        // so it can be ahead of an unsynced log.
        snapshot_stands_alone: stored.stands_alone || model.fsync() != Fsync::Always,
        records: recovered.records,
        purged: recovered.purged,
        archived,
    };
    Ok((Storage { snapshots, log, archive }, startup))
}

/// Recovers the write-ahead log, and warns about any data that was cut off.
fn open_log(config: &NodeConfig, disk: &Disk, identity: Identity) -> Result<(Log, Recovered)> {
    let fsync = config.model.fsync();
    let bugs = config.model.bugs();
    let options = wal::Options { fsync, bugs, segment_bytes: config.segment_bytes };
    let (log, recovered) = wal::open_on(disk, &config.data_dir.join("log"), identity, &options)?;

    if let Some((path, offset)) = &recovered.torn_at {
        warn!(
            "the last record of the log was incomplete: {} bytes were cut off at byte {offset} of {}",
            recovered.torn_bytes,
            path.display()
        );
    }
    for path in &recovered.loose {
        warn!(
            "the log had a gap in data that was never synced (fsync={fsync:?}): it was cut off \
             there, and the data after the gap was moved to {}",
            path.display()
        );
    }

    Ok((log, recovered))
}

/// Starts accepting connections from peers. Returns the outgoing links, which aren't connected yet.
fn start_transport(
    config: &NodeConfig,
    listener: TcpListener,
    inbox: Inbox,
    advertised: &Arc<AdvertisedAddresses>,
) -> Links {
    let cluster = config.identity.cluster_id(&config.model);
    let liveness = LivenessTable::default();
    spawn_local(listen(
        listener,
        cluster,
        config.id,
        inbox.clone(),
        Arc::clone(advertised),
        liveness.clone(),
    ));

    let by_node = |peers: &[Peer]| peers.iter().map(|peer| (peer.node, peer.address)).collect();
    let addresses = AddressBook {
        dial: by_node(&config.dial),
        peers: by_node(&config.peers),
        advertised: Arc::clone(advertised),
        allow_remote: config.allow_remote,
    };
    let hello = Hello::new(cluster, config.id, config.client_advertise, config.peer_advertise);
    Links::new(hello, addresses, inbox, liveness)
}

/// Creates the state that the event loop shares with the HTTP handlers. This starts the clock.
fn create_shared(
    config: &NodeConfig,
    links: &Links,
    advertised: Arc<AdvertisedAddresses>,
    calls: mpsc::UnboundedSender<HandlerCall>,
) -> Result<Shared> {
    Ok(Shared {
        me: config.id,
        clock: Clock::start()?,
        cluster: config.cluster.clone(),
        profile: config.profile.clone(),
        model: config.model.clone(),
        links: links.states(),
        advertised,
        allow_remote: config.allow_remote,
        calls,
        flushes: Default::default(),
        in_flight: Default::default(),
        budget: Default::default(),
    })
}

fn open_lock_service(config: &NodeConfig) -> Result<Option<Rc<LockService>>> {
    let Some(LockServiceConfig { kind, urls }) = &config.lock_service else { return Ok(None) };
    let Some(settings) = config.model.single_leader() else { return Ok(None) };

    // Each process is a different holder, so that no token survives a restart.
    let holder = format!("{}/{:016x}", config.id, random()?);
    let service =
        LockService::new(*kind, urls.clone(), &config.cluster, holder, settings.lock_ttl)?;
    Ok(Some(Rc::new(service)))
}

/// Hashes a cluster name. The hash identifies the cluster in its nodes' logs and snapshots.
pub(crate) fn cluster_hash(name: &str) -> u64 {
    fnv1a(name.as_bytes())
}

fn random() -> Result<u64> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")
        .and_then(|mut file| file.read_exact(&mut bytes))
        .context("cannot read /dev/urandom")?;
    Ok(u64::from_le_bytes(bytes))
}
