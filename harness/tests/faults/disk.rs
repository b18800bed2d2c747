//! Tests disk faults on a real built-in store node. Each fault must prove its effect, and must
//! report no effect if we turn it into a no-op.
//!
//! The cluster has a single node, which acknowledges writes by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_faults::{ActivePeriod, ClusterView, Evidence};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Link, NetworkFinding};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::description::{FilePattern, FileRole};
use splitbrain_targets::disk::DiskReport;
use splitbrain_targets::{MemberChange, Members, RequestError};
use splitbrain_testbed::Layout;
use splitbrain_testbed::host::{NodeFile, NodeFiles};
use splitbrain_testbed::linux::{ProcessStat, RunAddress, limits};
use splitbrain_testbed::network::{LinkChange, LinkEvidence, Links};
use splitbrain_testbed::process::{Process, ProcessSpec, Processes, Purpose, Reaper};
use splitbrain_testbed::status::ClusterStatus;
use splitbrain_testbed::{
    DataDir, ExitStatus, FileName, Listing, NodeChange, ProcessInfo, Program, Testbed,
};

use crate::support::{program, shipped};

const NODE: NodeId = NodeId(1);

/// How many keys we cycle through when writing.
const KEYS: u64 = 16;

/// How long a node may take to respond on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A testbed with one built-in store node.
struct StoreNode {
    processes: Processes,
    running: Mutex<Option<Process>>,
    files: NodeFiles,
    _out: tempfile::TempDir,
    address: SocketAddr,
    _guard: RunAddress,
    client: reqwest::Client,
    /// Whether the node is started with a file layer.
    layered: bool,
    /// Whether the testbed applies the changes that faults ask for. Observations always work.
    applies_changes: bool,
}

impl StoreNode {
    async fn start(applies_changes: bool, layered: bool) -> Arc<StoreNode> {
        let reaper = Reaper::start_program(Path::new(program::PATH)).unwrap();
        let address = RunAddress::take().unwrap();
        // reqwest needs a TLS provider even for plain HTTP.
        #[expect(deprecated, reason = "ring needs only a C compiler to build")]
        rustls::crypto::ring::default_provider().install_default().ok();
        let out = tempfile::tempdir().unwrap();
        let run = SuiteDirectory::at(out.path()).run("run");
        std::fs::create_dir_all(run.disk(NODE)).unwrap();
        let store = Arc::new(StoreNode {
            processes: reaper.into_async().unwrap(),
            running: Mutex::default(),
            files: NodeFiles(run),
            _out: out,
            address: address.port("client").unwrap(),
            _guard: address,
            client: reqwest::Client::builder()
                .tls_certs_only([])
                .timeout(Duration::from_secs(1))
                .build()
                .unwrap(),
            layered,
            applies_changes,
        });
        store.spawn().await;
        store.await_ready().await;
        store
    }

    async fn spawn(&self) {
        let file = |name: &str| self.files.0.node(NODE).join(name);
        let mut args: Vec<String> =
            ["node", "--id", "n1", "--set", "snapshot-entries=20"].map(str::to_string).into();
        for (option, value) in [
            ("--data-dir", self.files.0.data(NODE).display().to_string()),
            ("--client-listen", self.address.to_string()),
            ("--disk-faults", self.files.0.disk(NODE).display().to_string()),
        ] {
            if option != "--disk-faults" || self.layered {
                args.extend([option.to_string(), value]);
            }
        }
        let spec = ProcessSpec {
            purpose: Purpose::Node(NODE),
            program: program::PATH.into(),
            args,
            env: BTreeMap::new(),
            cwd: self.files.0.node(NODE),
            stdout: file("stdout.log"),
            stderr: file("stderr.log"),
        };
        let process = self.processes.spawn(spec).await.unwrap();
        *self.running.lock().unwrap() = Some(process);
    }

    fn running(&self) -> Process {
        self.running.lock().unwrap().clone().unwrap()
    }

    /// Writes `number` to one of a few keys, so that the node keeps taking snapshots. Returns
    /// whether it was acknowledged.
    async fn put(&self, number: u64) -> bool {
        self.write(&format!("k{}", number % KEYS), format!("{number:0200}")).await
    }

    async fn write(&self, key: &str, value: String) -> bool {
        let url = format!("http://{}/kv/{key}", self.address);
        let body = serde_json::json!({ "value": value });
        let answer = self.client.put(url).json(&body).send().await;
        answer.is_ok_and(|answer| answer.status().is_success())
    }

    /// Returns the current value at the key that `number` was written to, or 0 if there is none.
    async fn get(&self, number: u64) -> u64 {
        let url = format!("http://{}/kv/k{}", self.address, number % KEYS);
        let answer = self.client.get(url).timeout(TIMEOUT).send().await.unwrap();
        let body: serde_json::Value = answer.json().await.unwrap();
        body["value"].as_str().map_or(0, |text| text.parse().unwrap())
    }

    /// Asserts that each key holds its last acknowledged number, or a later one.
    async fn assert_holds(&self, fault: &str, acknowledged: &BTreeSet<u64>) {
        assert!(!acknowledged.is_empty(), "{fault}: nothing was acknowledged");
        for number in acknowledged.iter().rev().take(KEYS as usize) {
            let found = self.get(*number).await;
            assert!(found >= *number, "{fault}: {number} was acknowledged, {found} is there");
        }
    }

    /// Waits until the node acknowledges writes.
    async fn await_ready(&self) {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while !self.write("ready", String::new()).await {
            let log = std::fs::read_to_string(self.files.0.node(NODE).join("stderr.log"));
            assert!(tokio::time::Instant::now() < deadline, "{}", log.unwrap_or_default());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[async_trait]
impl Testbed for StoreNode {
    async fn change(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()> {
        match change {
            _ if !self.applies_changes => {}
            NodeChange::Kill => self.running().kill().await.map(drop)?,
            NodeChange::Pause => self.running().pause().await?,
            NodeChange::Resume => self.running().resume().await?,
            NodeChange::Start => self.spawn().await,
            NodeChange::AwaitReady => self.await_ready().await,
            NodeChange::Restart => {
                self.spawn().await;
                self.await_ready().await;
            }
            NodeChange::ExpectExit | NodeChange::Spared => {}
            NodeChange::Revive => {
                let deadline = tokio::time::Instant::now() + TIMEOUT;
                while !self.is_ready(node).await {
                    if self.running().exit_status().is_some() {
                        self.spawn().await;
                    }
                    anyhow::ensure!(
                        tokio::time::Instant::now() < deadline,
                        "the node does not answer"
                    );
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
            NodeChange::Data(change) => self.files.change_data(node, change).await?,
            NodeChange::Disk(orders) => {
                self.files
                    .write(node, NodeFile::DiskControl, &serde_json::to_vec(&orders)?)
                    .await?;
            }
            NodeChange::ForbidWrites(forbid) => {
                if let Some(process) = self.process(node).await {
                    limits::set_file_size(process.pid, forbid)?;
                }
            }
            NodeChange::Terminate
            | NodeChange::PauseSome(_)
            | NodeChange::Configure(_)
            | NodeChange::Admit
            | NodeChange::Leave
            | NodeChange::Return
            | NodeChange::Move
            | NodeChange::Clocks(_)
            | NodeChange::Stall(..)
            | NodeChange::EndStall(_)
            | NodeChange::Join => unreachable!(),
        }
        Ok(())
    }

    async fn process(&self, _node: NodeId) -> Option<ProcessInfo> {
        ProcessStat::read(self.running().pid())?.info()
    }

    async fn exit(&self, _node: NodeId) -> Option<ExitStatus> {
        self.running().exit_status()
    }

    async fn list_data(&self, node: NodeId, dir: DataDir) -> anyhow::Result<Option<Listing>> {
        self.files.list_data(node, dir).await
    }

    async fn read_data(
        &self,
        node: NodeId,
        dir: DataDir,
        file: &FileName,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        self.files.read(node, NodeFile::Data(dir, file)).await
    }

    fn layout(&self) -> &Layout {
        static LAYOUT: LazyLock<Layout> = LazyLock::new(|| Layout {
            files: [(FileRole::Snapshot, snapshots())].into(),
            ..Layout::default()
        });
        &LAYOUT
    }

    async fn disk_report(&self, node: NodeId) -> Option<DiskReport> {
        let json = self.files.read(node, NodeFile::DiskReport).await.unwrap();
        self.layered
            .then(|| json.map(|json| serde_json::from_slice(&json).unwrap()).unwrap_or_default())
    }

    async fn is_ready(&self, _node: NodeId) -> bool {
        self.write("ready", String::new()).await
    }

    fn links(&self) -> &dyn Links {
        &DirectLinks
    }

    fn spares(&self) -> Vec<NodeId> {
        Vec::new()
    }

    // Disk faults use none of the following.

    async fn promote(&self, _: NodeId) -> anyhow::Result<Option<String>> {
        unreachable!()
    }

    async fn change_members(&self, _: NodeId, _: MemberChange) -> anyhow::Result<Option<String>> {
        unreachable!()
    }

    async fn members(&self, _: NodeId) -> Result<Members, RequestError> {
        unreachable!()
    }

    async fn run(&self, _: NodeId, _: &str) -> anyhow::Result<(u16, String)> {
        unreachable!()
    }

    async fn set_cleanup(&self, _: NodeId, _: Option<&str>) -> anyhow::Result<()> {
        unreachable!()
    }

    async fn probe(&self, _: NodeId, _: &str) -> anyhow::Result<u16> {
        unreachable!()
    }

    async fn fresh_status(&self) -> ClusterStatus {
        unreachable!()
    }

    async fn replicated_without(&self, _: NodeId) -> anyhow::Result<()> {
        unreachable!()
    }

    async fn processes(&self, _: NodeId) -> Vec<ProcessInfo> {
        unreachable!()
    }

    async fn program(&self, _: NodeId) -> Option<Program> {
        unreachable!()
    }
}

/// The test connects straight to the node, so a power failure has no link to cut.
struct DirectLinks;

#[async_trait]
impl Links for DirectLinks {
    async fn change(&self, _: &[Link], _: LinkChange) -> anyhow::Result<()> {
        Ok(())
    }

    fn traffic(&self, _: Link) -> Option<LinkEvidence> {
        None
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        Ok(Duration::ZERO)
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        Ok(Vec::new())
    }
}

/// Returns the pattern for the store's snapshot file.
fn snapshots() -> FilePattern {
    FilePattern::try_from("snapshot".to_string()).unwrap()
}

/// Plans a fault for one node of the built-in store.
fn plan_fault(fault: &str) -> PlannedRun {
    let test = format!("{{ name: test, workload: set, duration: 5s, faults: [{fault}] }}");
    let text = format!("suite: faults\ntarget: {{ store: {{ nodes: 1 }} }}\ntests: [{test}]");

    let targets = shipped::kinds();
    let suite = suite::parse("faults.yaml", &text, &targets).unwrap();
    plan::expand(&suite, &targets, Seed(1), None).unwrap().remove(0)
}

/// Injects and heals a fault under write load. Returns its evidence and the acknowledged writes.
async fn run_fault(store: &Arc<StoreNode>, fault: &str) -> (Evidence, BTreeSet<u64>) {
    let plan = plan_fault(fault);
    let mut rng = plan.fault_plan().rng(plan.faults[0].id);
    let view = ClusterView::healthy(1);
    let mut resolved = plan.faults[0].fault.resolve(&view, &mut rng).unwrap();
    let (action, ctx) = resolved.on(&**store);
    let writing = store.clone();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let over = stopped.clone();
    let (count, mut counted) = tokio::sync::watch::channel(0);
    let writer = tokio::spawn(async move {
        let mut acknowledged = BTreeSet::new();
        for number in 1.. {
            if *stopped.borrow() {
                break;
            }
            if writing.put(number).await {
                acknowledged.insert(number);
                count.send_replace(acknowledged.len());
            } else {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
        acknowledged
    });
    // Wait until there is enough data to damage, and a snapshot is due during the fault.
    let enough = counted.wait_for(|count| *count >= 2 * KEYS as usize);
    tokio::time::timeout(TIMEOUT, enough).await.unwrap().unwrap();
    let before = store.disk_report(NODE).await;
    action.inject(&ctx).await.unwrap();
    let (end, is_over) = tokio::sync::watch::channel(false);
    let mut period = ActivePeriod::until(is_over);
    tokio::time::sleep(Duration::from_millis(800)).await;
    // These faults only have an effect once the node hits them, so wait for that.
    let is_counted =
        ["disk-full", "disk-error", "disk-slow"].iter().any(|kind| fault.starts_with(kind));
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let was_hit = async || {
        if store.layered {
            store.disk_report(NODE).await != before
        } else {
            store.running().exit_status().is_some()
        }
    };
    while is_counted
        && store.applies_changes
        && !was_hit().await
        && tokio::time::Instant::now() < deadline
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    end.send_replace(true);
    action.sustain(&ctx, &mut period).await.unwrap();
    action.heal(&ctx).await.unwrap();
    stop.send_replace(true);
    drop(over);
    let acknowledged = writer.await.unwrap();
    store.await_ready().await;
    (action.evidence(&ctx).await, acknowledged)
}

/// Each fault with its expected evidence, and the expected reason if it is a no-op. The number of
/// failed calls varies, because separate threads write the log and the snapshot.
const FAULTS: [(&str, &str, &str); 11] = [
    ("power-failure: { node: n1, at: 1s, for: 1s }", "unsynced byte", "still process"),
    ("disk-torn: { node: n1, at: 1s, for: 1s }", "sectors had reached the disk", "still process"),
    (
        "disk-full: { node: n1, at: 1s, for: 1s }",
        "failed for lack of space, and n1 kept running",
        "needed no disk space",
    ),
    (
        "disk-full: { node: n1, refuses: writes, at: 1s, for: 1s }",
        "failed for lack of space, and n1 exited with exit code 74",
        "needed no disk space",
    ),
    (
        "disk-error: { node: n1, on: writes, at: 1s, for: 1s }",
        "failed and n1 exited with exit code 74",
        "no write of n1 failed",
    ),
    (
        "disk-error: { node: n1, on: syncs, at: 1s, for: 1s }",
        "failed and n1 exited with exit code 74",
        "no sync of n1 failed",
    ),
    ("disk-slow: { node: n1, by: 20ms, at: 1s, for: 1s }", "syncs were delayed, by", "was delayed"),
    (
        "disk-flip: { node: n1, at: 1s, for: 1s }",
        "n1 exited (exit code 1) when restarted on the damaged data",
        "still process",
    ),
    (
        "disk-flip: { node: n1, of: digits, at: 1s, for: 1s }",
        "n1 exited (exit code 1) when restarted on the damaged data",
        "still process",
    ),
    (
        "disk-truncate: { node: n1, files: snapshot, at: 1s, for: 1s }",
        "n1 exited (exit code 1) when restarted on the damaged data",
        "still process",
    ),
    (
        // The node only notices if it has taken a snapshot since the copy, so allow time for that
        // even on a slow machine.
        "disk-rollback: { node: n1, age: 1s, files: 'log/*', at: 2s, for: 1s }",
        "n1 exited (exit code 1) when restarted on the damaged data",
        "still process",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn disk_faults_are_proven_and_lose_no_acknowledged_write() {
    for (fault, seen, _) in FAULTS {
        let store = StoreNode::start(true, true).await;
        let (effect, acknowledged) = run_fault(&store, fault).await;
        let Ok(evidence) = &effect else { panic!("{fault}: {effect:?}") };
        assert!(evidence.contains(seen), "{fault}: {evidence}");
        store.assert_holds(fault, &acknowledged).await;
        store.processes.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_op_disk_faults_have_no_effect() {
    for (fault, _, reason) in FAULTS {
        let store = StoreNode::start(false, true).await;
        let (effect, _) = run_fault(&store, fault).await;
        let Err(why) = &effect else { panic!("{fault}: {effect:?}") };
        assert!(why.0.contains(reason), "{fault}: {why}");
        store.processes.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn without_a_file_layer_the_kernel_makes_writes_fail() {
    let fault = "disk-full: { node: n1, refuses: writes, at: 1s, for: 1s }";
    for (applies_changes, expected) in [
        (true, "n1 was not allowed to write files, and n1 exited with"),
        (false, "n1 was always allowed to write files"),
    ] {
        let store = StoreNode::start(applies_changes, false).await;
        let (effect, acknowledged) = run_fault(&store, fault).await;
        let text = match (&effect, applies_changes) {
            (Ok(text), true) | (Err(splitbrain_faults::NoEffect(text)), false) => text,
            _ => panic!("{effect:?}"),
        };
        assert!(text.contains(expected), "{text}");
        store.assert_holds(fault, &acknowledged).await;
        store.processes.shutdown().await.unwrap();
    }
}
