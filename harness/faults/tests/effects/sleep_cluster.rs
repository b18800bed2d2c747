//! The fixture for the fault tests: a cluster of `sleep` processes behind real proxies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use nix::sys::signal::Signal;
use splitbrain_faults::{Injection, Injector};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Effect, FaultRecord, Link, NetworkFinding, Role};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::disk::DiskReport;
use splitbrain_targets::{KnownTargets, MemberChange, Members, Replica, RequestError, loading};
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::host::{NodeFile, NodeFiles};
use splitbrain_testbed::linux::{ProcessStat, Root, RunAddress};
use splitbrain_testbed::network::{LinkEvidence, Links, Proxies};
use splitbrain_testbed::process::{Process, ProcessSpec, Processes, Purpose, Reaper};
use splitbrain_testbed::status::ClusterStatus;
use splitbrain_testbed::{
    DataDir, ExitStatus, FileName, LinkChange, Listing, NodeChange, ProcessInfo, Program, Testbed,
};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A testbed of three `sleep` processes. It can ignore all changes, which turns faults into no-ops.
pub(crate) struct SleepCluster {
    pub(crate) processes: Processes,
    pub(crate) network: Proxies,
    running: Mutex<BTreeMap<NodeId, Process>>,
    pub(crate) directory: tempfile::TempDir,
    /// The simulated leader and its epoch.
    leadership: Mutex<(NodeId, u64)>,
    /// The simulated voters.
    pub(crate) voters: Mutex<BTreeSet<NodeId>>,
    /// Whether the testbed applies the changes that faults ask for. Observations always work.
    applies_changes: bool,
}

impl SleepCluster {
    pub(crate) async fn start(applies_changes: bool) -> Arc<SleepCluster> {
        let reaper = Reaper::start_program(Path::new(env!("CARGO_BIN_EXE_test-reaper"))).unwrap();
        let processes = reaper.into_async().unwrap();
        let (network, _unknown_peers) = Proxies::new(Arc::new(RunAddress::take().unwrap()));
        let cluster = SleepCluster {
            processes,
            network,
            running: Mutex::default(),
            directory: tempfile::tempdir().unwrap(),

            leadership: Mutex::new((NodeId(1), 1)),
            voters: Mutex::new(NodeId::first(3).collect()),
            applies_changes,
        };
        for node in NodeId::first(3) {
            cluster.spawn(node).await;
        }
        Arc::new(cluster)
    }

    fn files(&self) -> NodeFiles {
        NodeFiles(SuiteDirectory::at(self.directory.path()).run("run"))
    }

    /// Starts a node and, like a store, creates its data directory if there is none.
    async fn spawn(&self, node: NodeId) {
        std::fs::create_dir_all(self.files().0.data(node)).unwrap();
        let directory = self.directory.path().join(node.to_string());
        std::fs::create_dir_all(&directory).unwrap();
        let file = |name: &str| directory.join(name);
        let spec = ProcessSpec {
            purpose: Purpose::Node(node),
            program: "sleep".into(),
            args: vec!["60".to_string()],
            env: BTreeMap::new(),
            stdout: file("stdout.log"),
            stderr: file("stderr.log"),
            cwd: directory,
        };
        let process = self.processes.spawn(spec).await.unwrap();
        self.running.lock().unwrap().insert(node, process);
    }

    fn running(&self, node: NodeId) -> Process {
        self.running.lock().unwrap()[&node].clone()
    }
}

#[async_trait]
impl Testbed for SleepCluster {
    async fn change(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()> {
        match change {
            _ if !self.applies_changes => {}
            NodeChange::Kill => self.running(node).kill().await.map(drop)?,
            NodeChange::Terminate => {
                self.running(node).terminate(Signal::SIGTERM, &[], LOAD_MAX).await.map(drop)?
            }
            NodeChange::Pause => self.running(node).pause().await?,
            NodeChange::PauseSome(sample) => self.running(node).pause_some(sample),
            NodeChange::Resume => self.running(node).resume().await?,
            NodeChange::Start | NodeChange::Restart => self.spawn(node).await,
            NodeChange::AwaitReady => {}
            NodeChange::Join if self.spares().contains(&node) => self.spawn(node).await,
            NodeChange::Join
            | NodeChange::Return
            | NodeChange::Move
            | NodeChange::Admit
            | NodeChange::Leave
            | NodeChange::Configure(_) => {}
            NodeChange::Data(change) => self.files().change_data(node, change).await?,
            change => unreachable!("{change:?} is tested in another file"),
        }
        Ok(())
    }

    fn links(&self) -> &dyn Links {
        self
    }

    async fn run(&self, node: NodeId, line: &str) -> anyhow::Result<(u16, String)> {
        let status = if self.applies_changes { self.probe(node, line).await? } else { 0 };
        Ok((status, String::new()))
    }

    async fn set_cleanup(&self, _: NodeId, _: Option<&str>) -> anyhow::Result<()> {
        Ok(())
    }

    async fn probe(&self, _node: NodeId, line: &str) -> anyhow::Result<u16> {
        let mut command = std::process::Command::new("sh");
        let status = command.args(["-c", line]).current_dir(self.directory.path()).status()?;
        Ok(u16::try_from(status.code().unwrap_or(255)).unwrap())
    }

    async fn promote(&self, node: NodeId) -> anyhow::Result<Option<String>> {
        if !self.applies_changes {
            return Ok(Some("status 503: busy".to_string()));
        }
        let mut leadership = self.leadership.lock().unwrap();
        // Simulate a store in which n3 cannot win, so that n2 leads instead.
        *leadership = (node.min(NodeId(2)), leadership.1 + 1);
        Ok(None)
    }

    async fn change_members(
        &self,
        _via: NodeId,
        change: MemberChange,
    ) -> anyhow::Result<Option<String>> {
        if self.applies_changes {
            let mut voters = self.voters.lock().unwrap();
            match change {
                MemberChange::Add(node) | MemberChange::Promote(node) => voters.insert(node),
                MemberChange::Remove(node) => voters.remove(&node),
            };
        }
        Ok(None)
    }

    async fn members(&self, _node: NodeId) -> Result<Members, RequestError> {
        Ok(Members { voters: self.voters.lock().unwrap().clone(), ..Members::default() })
    }

    fn spares(&self) -> Vec<NodeId> {
        vec![NodeId(4)]
    }

    async fn fresh_status(&self) -> ClusterStatus {
        let (leader, epoch) = *self.leadership.lock().unwrap();
        NodeId::first(3).map(|node| (node, Some(status(node, leader, epoch)))).collect()
    }

    async fn replicated_without(&self, _node: NodeId) -> anyhow::Result<()> {
        Ok(())
    }

    async fn is_ready(&self, node: NodeId) -> bool {
        self.process(node).await.is_some()
    }

    async fn program(&self, node: NodeId) -> Option<Program> {
        let path =
            std::fs::read_link(format!("/proc/{}/exe", self.process(node).await?.pid)).ok()?;
        Some(Program { path: path.display().to_string(), sha256: "0123456789abcdef".to_string() })
    }

    async fn process(&self, node: NodeId) -> Option<ProcessInfo> {
        ProcessStat::read(self.running.lock().unwrap().get(&node)?.pid())?.info()
    }

    async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        self.process(node).await.into_iter().collect()
    }

    async fn exit(&self, node: NodeId) -> Option<ExitStatus> {
        self.running(node).exit_status()
    }

    async fn list_data(&self, node: NodeId, dir: DataDir) -> anyhow::Result<Option<Listing>> {
        self.files().list_data(node, dir).await
    }

    async fn read_data(
        &self,
        node: NodeId,
        dir: DataDir,
        file: &FileName,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        self.files().read(node, NodeFile::Data(dir, file)).await
    }

    async fn disk_report(&self, _node: NodeId) -> Option<DiskReport> {
        None
    }
}

#[async_trait]
impl Links for SleepCluster {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        if self.applies_changes { self.network.change(links, change).await } else { Ok(()) }
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        self.network.traffic(link)
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        self.network.backoff()
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        self.network.findings()
    }
}

/// Plans `faults` for the built-in store, which supports all of them.
pub(crate) fn planned(faults: &str) -> PlannedRun {
    let settings = if faults.contains("membership") { "spares: 1" } else { "nodes: 3" };
    let test = format!("{{ name: test, workload: set, duration: 5s, faults: [{faults}] }}");
    let text = format!("suite: faults\ntarget: {{ store: {{ {settings} }} }}\ntests: [{test}]");

    let mut store = loading::embedded_targets().get(loading::BUILTIN).unwrap().clone();
    // The `check` command would run this test binary.
    store.general.check = None;
    let targets = KnownTargets::from_iter([store]);

    let suite = suite::parse("faults.yaml", &text, &targets).unwrap();
    plan::expand(&suite, &targets, Seed(1), None).unwrap().remove(0)
}

pub(crate) fn status_led_by(leader: NodeId, epoch: u64) -> ClusterStatus {
    NodeId::first(3).map(|node| (node, Some(status(node, leader, epoch)))).collect()
}

/// Returns the status that `node` reports.
pub(crate) fn status(node: NodeId, leader: NodeId, epoch: u64) -> Replica {
    let role = if node == leader { Role::Leader } else { Role::Follower };
    Replica { epoch: Some(epoch), leader: Some(leader), ..Replica::new(role) }
}

/// Runs `faults` to completion, and returns the first fault's record.
pub(crate) async fn inject(cluster: &Arc<SleepCluster>, faults: &str) -> FaultRecord {
    let (mut records, events) = run_plan(cluster, planned(faults), |_| async {}).await;
    let record = records.remove(0);
    // Wait out any backoff, or the senders would have no traffic for the next fault to affect.
    tokio::time::sleep(cluster.network.backoff().unwrap()).await;
    assert!(
        events.contains(&expected_note(&record)),
        "{} is not among the events: {events}",
        expected_note(&record)
    );
    record
}

/// Runs `faults` to completion, and returns all records.
pub(crate) async fn inject_all(cluster: &Arc<SleepCluster>, faults: &str) -> Vec<FaultRecord> {
    run_plan(cluster, planned(faults), |_| async {}).await.0
}

/// Like [`inject`], but runs `meanwhile` alongside to change the status. Also returns the event
/// log.
pub(crate) async fn inject_while<F: Future<Output = ()> + Send + 'static>(
    cluster: &Arc<SleepCluster>,
    faults: &str,
    meanwhile: impl FnOnce(watch::Sender<ClusterStatus>) -> F,
) -> (FaultRecord, String) {
    let (mut records, events) = run_plan(cluster, planned(faults), meanwhile).await;
    (records.remove(0), events)
}

/// Returns the note that the event log must contain for a finished fault.
fn expected_note(record: &FaultRecord) -> String {
    match &record.effect {
        Effect::Seen(evidence) => format!("{} took effect: {evidence}", record.kind),
        Effect::None(why) | Effect::Skipped(why) => format!("{} had no effect: {why}", record.kind),
    }
}

/// How long the workload lasts after the last fault starts. This is generous, so that a busy
/// machine never cuts a fault short.
const LOAD_MAX: Duration = Duration::from_secs(60);

/// Starts the faults in `plan`. Their events go to `events.jsonl` in the cluster's directory.
pub(crate) fn start_plan(
    cluster: &Arc<SleepCluster>,
    plan: &PlannedRun,
    status: watch::Receiver<ClusterStatus>,
) -> (Injection, Arc<EventLog>) {
    let clock = Clock::start();
    let path = cluster.directory.path().join("events.jsonl");
    let events = Arc::new(EventLog::create(&path, clock).unwrap());

    let injector = Injector {
        testbed: cluster.clone(),
        status,
        parent: None,
        acknowledged: Arc::new(|_| 0),
        acknowledgements: Arc::default(),
        requests: Default::default(),
        events: events.clone(),
        clock,
    };
    (injector.start(&plan.fault_plan()), events)
}

pub(crate) async fn run_plan<F: Future<Output = ()> + Send + 'static>(
    cluster: &Arc<SleepCluster>,
    plan: PlannedRun,
    meanwhile: impl FnOnce(watch::Sender<ClusterStatus>) -> F,
) -> (Vec<FaultRecord>, String) {
    let path = cluster.directory.path().join("events.jsonl");
    let text = || std::fs::read_to_string(&path).unwrap();
    let (roles, status) = watch::channel(status_led_by(NodeId(1), 1));
    let last = plan.faults.iter().map(|fault| fault.start.earliest().duration()).max().unwrap();
    let (mut injection, events) = start_plan(cluster, &plan, status);
    let meanwhile = tokio::spawn(meanwhile(roles.clone()));
    let ends = [" took effect: ", " had no effect: ", "\"skipped\""];
    let ended = |events: String| ends.map(|end| events.matches(end).count()).iter().sum::<usize>();
    let deadline = tokio::time::Instant::now() + last + LOAD_MAX;
    while ended(text()) < plan.faults.len() && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let (records, healed) = injection.heal_all().await;
    healed.unwrap();
    meanwhile.await.unwrap();
    drop(roles);
    events.flush().unwrap();
    (records, text())
}

/// Starts a listener that discards everything it receives.
pub(crate) async fn sink(address: SocketAddr) -> tokio::task::JoinHandle<()> {
    let listener = TcpListener::bind(address).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok();
            });
        }
    })
}

/// Starts sending traffic from the clients to every node, and between all nodes. This process plays
/// all parties, and the network attributes each connection to the expected sender.
pub(crate) async fn start_traffic(cluster: &Arc<SleepCluster>) -> Traffic {
    let address = RunAddress::take().unwrap();
    let mut tasks = JoinSet::new();
    for node in NodeId::first(3) {
        let (peer, client) = (address.port("peer").unwrap(), address.port("client").unwrap());
        for address in [peer, client] {
            tasks.spawn(async move { drop(sink(address).await.await) });
        }
        cluster.network.add_node(node, peer, client);
        cluster.network.set_processes(node, &[Root::alone(std::process::id())]);
    }
    let mut addresses = Vec::new();
    for from in NodeId::first(3) {
        addresses.push(cluster.network.client_proxy(from).unwrap().addr());
        for to in NodeId::first(3).filter(|to| *to != from) {
            addresses.push(cluster.network.peer_port(from, to).unwrap());
        }
    }
    for address in addresses {
        tasks.spawn(async move {
            loop {
                let Ok(mut stream) = TcpStream::connect(address).await else { continue };
                stream.set_nodelay(true).ok();
                while stream.write_all(b"bytes of the target's own traffic").await.is_ok() {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
        });
    }
    Traffic { _address: address, _tasks: tasks }
}

/// A guard that keeps the traffic going until it is dropped.
pub(crate) struct Traffic {
    _address: RunAddress,
    _tasks: JoinSet<()>,
}
