//! The event loop: it feeds a replica from sockets, disk, clients and the clock, and carries out
//! its effects in order.
//!
//! Everything but disk writes and large jobs runs in one thread. All inputs that have arrived form
//! one batch, so under load one frame and one write to the log carry many requests.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use std::{io, thread};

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

use super::api::{self, Call, Shared};
use super::clock::Clock;
use super::identity::NodeIdentity;
use super::lock_service::{Kind, LockService};
use super::recording::Recorder;
use crate::fnv::fnv1a;
use crate::replica::{Effect, Input, Open, Replica, Severity, Startup};
use crate::request::{Outcome, RequestId};
use crate::settings::{Fsync, Model};
use crate::storage::archive::Archive;
use crate::storage::snapshot_file::SnapshotFile;
use crate::storage::wal::{self, Identity, Log, Recovered, Writer};
use crate::transport::{
    AddressBook, AdvertisedAddresses, Event, Hello, Links, LivenessTable, Peer, listen,
};
use crate::types::{NodeId, WallTime};

/// The checked arguments of a node; `args.rs` describes them.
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
    pub(crate) lock_service: Option<(Kind, Vec<reqwest::Url>)>,
    pub(crate) disk_faults: Option<PathBuf>,
    pub(crate) record_inputs: bool,
    /// The size of new segments of the log.
    pub(crate) segment_bytes: u64,
}

/// The most frames that wait for the replica, and the most inputs of one kind in a batch. A full
/// inbox stops reading from the sockets, which slows the senders down.
const BATCH: usize = 1024;

/// How long a node that owes a response polls before it sleeps: about one sync of a fast disk.
/// Waking a thread costs more than a step of the protocol, especially in a virtual machine.
const BUSY_POLL: Duration = Duration::from_micros(200);

/// Runs a node until it gets a signal or fails.
pub(crate) async fn serve(config: NodeConfig, open: Open) -> Result<()> {
    LocalSet::new().run_until(serve_locally(config, open)).await
}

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

struct Node {
    replica: Box<dyn Replica>,
    recorder: Option<Recorder>,
    /// Dropped before the writer, which may wait for a snapshot that is retried on a full disk.
    snapshots: SnapshotFile,
    writer: Writer,
    /// The number of batches that the writer has not reported yet.
    unflushed: usize,
    archive: Archive,
    links: Links,
    lock_service: Option<Rc<LockService>>,
    shared: Arc<Shared>,
    clients: FxHashMap<RequestId, oneshot::Sender<Outcome>>,
    next_client: RequestId,
    events: mpsc::Receiver<Event>,
    calls: mpsc::UnboundedReceiver<Call>,
    /// The results of effects. An error ends the node. Sending fails only when it is ending.
    completions: mpsc::UnboundedReceiver<Result<Input>>,
    complete: mpsc::UnboundedSender<Result<Input>>,
}

impl Node {
    fn open(config: &NodeConfig, open: Open, peer_listener: TcpListener) -> Result<Node> {
        let NodeConfig { id: me, data_dir, model, .. } = config;
        let cluster = config.identity.cluster_id(model);
        let identity = Identity { cluster: cluster_hash(&config.cluster), node: me.0 };
        let disk = match &config.disk_faults {
            None => Disk::sound(data_dir)?,
            Some(orders) => Disk::faulty(orders, data_dir)?,
        };
        let (complete, completions) = mpsc::unbounded_channel();
        let (on_saved, on_flushed) = (complete.clone(), complete.clone());
        let (snapshots, stored) = SnapshotFile::open(&disk, data_dir, identity, move |saved| {
            let input = saved.map(|(number, bytes)| Input::Saved { number, bytes });
            let _ = on_saved.send(input.context(Failed("save a snapshot")));
        })?;
        let (log, recovered) = open_log(config, &disk, identity)?;
        let (archive, archived) = Archive::open(&disk, &data_dir.join("lost+found"))?;
        let startup = Startup {
            me: *me,
            initial_peers: config.initial_peers.clone(),
            seed: random()?,
            snapshot: stored.image,
            // A snapshot is always synced, so it can be ahead of an unsynced log.
            snapshot_stands_alone: stored.stands_alone || model.fsync() != Fsync::Always,
            records: recovered.records,
            purged: recovered.purged,
            archived,
        };
        let replica =
            open(&startup, model).with_context(|| format!("in {}", data_dir.display()))?;
        // Only now is it known that any data in the directory fits this identity.
        config.identity.store(&disk, data_dir).context(Failed("store the node's identity"))?;
        let record =
            || Recorder::create(&data_dir.join("recordings"), &config.profile, model, &startup);
        let recorder = config.record_inputs.then(record).transpose()?;

        let (inbox, events) = mpsc::channel(BATCH);
        let (advertised, liveness) =
            (Arc::<AdvertisedAddresses>::default(), LivenessTable::default());
        spawn_local(listen(
            peer_listener,
            cluster,
            *me,
            inbox.clone(),
            advertised.clone(),
            liveness.clone(),
        ));
        let by_node = |peers: &[Peer]| peers.iter().map(|peer| (peer.node, peer.address)).collect();
        let addresses = AddressBook {
            dial: by_node(&config.dial),
            peers: by_node(&config.peers),
            advertised: Arc::clone(&advertised),
            allow_remote: config.allow_remote,
        };
        let hello = Hello::of(cluster, *me, config.client_advertise, config.peer_advertise);
        let links = Links::new(hello, addresses, inbox, liveness);
        let (call, calls) = mpsc::unbounded_channel();
        let shared = Shared {
            me: *me,
            clock: Clock::start()?,
            cluster: config.cluster.clone(),
            profile: config.profile.clone(),
            model: model.clone(),
            links: links.states(),
            advertised,
            allow_remote: config.allow_remote,
            calls: call,
            flushes: Default::default(),
            in_flight: Default::default(),
            budget: Default::default(),
        };
        Ok(Node {
            replica,
            recorder,
            snapshots,
            writer: Writer::spawn(log, move |token| {
                drop(on_flushed.send(Ok(Input::Flushed(token))))
            }),
            unflushed: 0,
            archive,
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
        let (mut events, mut completions, mut calls) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            self.busy_poll().await;
            let timer = sleep(self.shared.clock.until(self.replica.next_timer())?);
            // This node holds a sender of each channel, so none of them closes.
            tokio::select! {
                biased;
                _ = self.events.recv_many(&mut events, BATCH) => {}
                _ = self.completions.recv_many(&mut completions, BATCH) => {}
                _ = self.calls.recv_many(&mut calls, BATCH) => {}
                () = timer => {}
            }
            fill(&mut events, || self.events.try_recv().ok());
            fill(&mut completions, || self.completions.try_recv().ok());
            fill(&mut calls, || self.calls.try_recv().ok());
            self.handle(&mut events, &mut completions, &mut calls)?;
        }
    }

    /// Returns when an input arrives or after [`BUSY_POLL`], and at once if no response is owed.
    async fn busy_poll(&self) {
        let owes_response = !self.clients.is_empty() || self.unflushed > 0;
        let start = Instant::now();
        while owes_response && start.elapsed() < BUSY_POLL {
            // Let the tasks of the sockets run, and then other threads, such as the log's writer.
            yield_now().await;
            if !(self.events.is_empty() && self.completions.is_empty() && self.calls.is_empty()) {
                return;
            }
            thread::yield_now();
        }
    }

    fn handle(
        &mut self,
        events: &mut Vec<Event>,
        completions: &mut Vec<Result<Input>>,
        calls: &mut Vec<Call>,
    ) -> Result<()> {
        // Read leases require that the clock is read after all requests of the batch have arrived.
        let now = self.shared.clock.now()?;
        self.step(now, Input::Clock(WallTime::of_this_machine()));
        for event in events.drain(..) {
            let input = match event {
                Event::Frame { from, payload, .. } => Input::Frame { from, payload },
                Event::Unsent(receipt) => Input::Unsent(receipt),
                Event::LinkLost(peer) => Input::LinkLost(peer),
                Event::Closed(peer) => Input::Closed(peer),
            };
            self.step(now, input);
        }
        for completion in completions.drain(..) {
            if let Ok(Input::Flushed(_)) = completion {
                self.unflushed -= 1;
                self.shared.flushes.fetch_add(1, Relaxed);
            }
            self.step(now, completion?);
        }
        let mut status_calls = Vec::new();
        for call in calls.drain(..) {
            match call {
                Call::Request { request, timeout, reply } => {
                    let id = self.next_client;
                    self.next_client += 1;
                    self.clients.insert(id, reply);
                    self.step(now, Input::Request { id, request, deadline: now + timeout });
                }
                Call::Status(reply) => status_calls.push(reply),
            }
        }
        // The timer comes after the messages, so that a leader that was heard is not suspected.
        if now >= self.replica.next_timer() {
            self.step(now, Input::Tick);
            self.clients.retain(|_, reply| !reply.is_closed());
        }
        // A frame that cannot be sent is a new input, which can have further effects.
        let mut has_inputs = true;
        while std::mem::take(&mut has_inputs) {
            let effects = self.replica.finish(now);
            if let Some(recorder) = &mut self.recorder
                && !recorder.finish_batch(now, &effects)?
            {
                self.recorder = None;
            }
            let mut unsent = Vec::new();
            effects.into_iter().for_each(|effect| self.carry_out(effect, &mut unsent));
            for receipt in unsent {
                self.step(now, Input::Unsent(receipt));
                has_inputs = true;
            }
        }
        for reply in status_calls {
            let _ = reply.send(self.replica.status());
        }
        Ok(())
    }

    fn step(&mut self, now: Duration, input: Input) {
        if let Some(recorder) = &mut self.recorder {
            recorder.input(now, &input);
        }
        self.replica.step(now, input);
    }

    /// Never blocks. Adds the receipts of frames that were dropped to `unsent`.
    fn carry_out(&mut self, effect: Effect, unsent: &mut Vec<u64>) {
        match effect {
            Effect::Send { to, payload, replaceable, receipt } => {
                unsent.extend(self.links.send(to, &payload, replaceable, receipt));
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
                if blocks_log {
                    self.writer.run(move || saving.wait());
                }
            }
            Effect::Compute { number, job } => {
                let complete = self.complete.clone();
                spawn_blocking(move || {
                    job.run();
                    number.map(|number| complete.send(Ok(Input::Computed { number })).ok())
                });
            }
            Effect::Reply { id, outcome } => {
                // The client may have timed out.
                self.clients.remove(&id).map(|client| client.send(outcome).ok());
            }
            Effect::Lock { number, request } => {
                let Some(service) = self.lock_service.clone() else { return };
                let complete = self.complete.clone();
                spawn_local(async move {
                    let response = service.ask(request).await;
                    let _ = complete.send(Ok(Input::Lock { number, response }));
                });
            }
            Effect::Members(members) => self.links.set_members(members),
            Effect::Log(Severity::Info, line) => info!("{line}"),
            Effect::Log(Severity::Warning, line) => warn!("{line}"),
            Effect::Log(Severity::Error, line) => error!("{line}"),
        }
    }
}

fn fill<T>(batch: &mut Vec<T>, next: impl FnMut() -> Option<T>) {
    batch.extend(std::iter::from_fn(next).take(BATCH.saturating_sub(batch.len())));
}

fn open_log(config: &NodeConfig, disk: &Disk, identity: Identity) -> Result<(Log, Recovered)> {
    let (fsync, bugs) = (config.model.fsync(), config.model.bugs());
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

fn open_lock_service(config: &NodeConfig) -> Result<Option<Rc<LockService>>> {
    let (Some((kind, urls)), Some(settings)) = (&config.lock_service, config.model.single_leader())
    else {
        return Ok(None);
    };
    // Each process is another holder, so that no token survives a restart.
    let holder = format!("{}/{:016x}", config.id, random()?);
    let ttl = settings.lock_ttl;
    Ok(Some(Rc::new(LockService::new(*kind, urls.clone(), &config.cluster, holder, ttl)?)))
}

/// Stands for the name of a cluster in the log and the snapshot of its nodes.
pub(crate) fn cluster_hash(name: &str) -> u64 {
    fnv1a(name.as_bytes())
}

fn random() -> Result<u64> {
    let mut bytes = [0; 8];
    let read = std::fs::File::open("/dev/urandom")
        .and_then(|mut file| io::Read::read_exact(&mut file, &mut bytes));
    read.context("cannot read /dev/urandom")?;
    Ok(u64::from_le_bytes(bytes))
}
