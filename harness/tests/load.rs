//! What the load of a run asks of a store, and what counts against it: nodes that only sleep, and
//! clients that answer from memory, as late as the test says.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use splitbrain::results::directory::SuiteDirectory;
use splitbrain::run::evaluate::examine;
use splitbrain::run::{Surroundings, conduct};
use splitbrain::store::{Client, NodeStatus, Target, Topology};
use splitbrain::suite;
use splitbrain::suite::plan::{self, PlannedRun};
use splitbrain::store::spec::TargetKind;
use splitbrain::testbed::host::local::process::Reaper;
use splitbrain_reports::record::{Event, Phase, Role, RunRecord, RunResult, TargetRecord};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::{
    Capability, Key, NodeId, Op, OpKind, Outcome, Reason, Reply, Value,
};
use splitbrain_workloads::seed::Seed;

/// A right store in the memory of the test.
#[derive(Clone, Default)]
struct Memory {
    values: Arc<Mutex<BTreeMap<Key, Value>>>,
    /// How long an answer takes.
    takes: Duration,
    /// Whether no answer comes any more.
    is_silent: Arc<AtomicBool>,
}

#[async_trait]
impl Target for Memory {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn nodes(&self) -> u16 {
        3
    }

    fn program(&self) -> &Path {
        Path::new("sleep")
    }

    fn version(&self) -> &str {
        "1"
    }

    fn command(&self, _: NodeId, _: &Topology, _: bool) -> anyhow::Result<Vec<String>> {
        Ok(vec!["sleep".to_string(), "600".to_string()])
    }

    async fn status(&self, _: &Topology, node: NodeId, _: Duration) -> Option<NodeStatus> {
        Some(NodeStatus {
            leader: Some(NodeId(1)),
            ..NodeStatus::new(if node == NodeId(1) { Role::Leader } else { Role::Follower })
        })
    }

    fn client(
        &self,
        _wiring: &Arc<Topology>,
        _address: SocketAddr,
        _others: &BTreeMap<NodeId, SocketAddr>,
        limit: Duration,
    ) -> Box<dyn Client> {
        Box::new(Caller { memory: self.clone(), limit })
    }
}

struct Caller {
    memory: Memory,
    limit: Duration,
}

#[async_trait]
impl Client for Caller {
    async fn call(&mut self, op: &Op) -> Outcome {
        let is_silent = self.memory.is_silent.load(Ordering::SeqCst);
        if is_silent || self.memory.takes > self.limit {
            tokio::time::sleep(self.limit).await;
            return Outcome::Info(Reason::new("timeout"));
        }
        tokio::time::sleep(self.memory.takes).await;
        let mut values = self.memory.values.lock().unwrap();
        Outcome::Ok(match op {
            Op::Read { key, .. } => Reply::Read(values.get(key).copied()),
            Op::Write { key, value } => {
                values.insert(key.clone(), *value);
                Reply::Written
            }
            Op::List { prefix, .. } => {
                let listed =
                    values.iter().filter(|(key, _)| key.as_str().starts_with(prefix.as_str()));
                Reply::Listed(listed.map(|(_, value)| *value).collect())
            }
            other => panic!("nobody asks for {other}"),
        })
    }
}

/// The run of a suite with one.
fn planned(run: &str) -> PlannedRun {
    let kind = TargetKind {
        name: "memory".to_string(),
        capabilities: vec![Capability::AtomicList, Capability::LocalRead],
        ..TargetKind::default()
    };
    let text = format!("suite: load\ntarget: memory\nruns:\n  - {{ name: it, {run} }}\n");
    let suite = suite::parse("load.yaml", &text, std::slice::from_ref(&kind)).unwrap();
    plan::expand(&suite, &[kind], Seed(1), None).unwrap().remove(0)
}

/// Carries out a run. With `falls_silent` nobody is answered once the load is over.
async fn carried_out(memory: Memory, run: &str, falls_silent: bool) -> RunRecord {
    let reaper = Reaper::start_program(Path::new(env!("CARGO_BIN_EXE_splitbrain"))).unwrap();
    let processes = Arc::new(reaper.into_async().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let directory = SuiteDirectory::at(folder.path()).run("it");
    let (_stop, interrupt) = tokio::sync::watch::channel(false);
    let is_silent = memory.is_silent.clone();
    let surroundings = Surroundings {
        target: Arc::new(memory),
        processes: processes.clone(),
        directory: directory.clone(),
        listener: Box::new(move |_, event, _| {
            if falls_silent && event == Some(&Event::Phase(Phase::CloseClients)) {
                is_silent.store(true, Ordering::SeqCst);
            }
        }),
        interrupt,
    };
    let plan = planned(run);
    let traces = conduct(&plan, surroundings).await;
    assert_eq!(traces.trouble, None);
    processes.shutdown().await.unwrap();
    let target = TargetRecord {
        name: "memory".to_string(),
        nodes: 3,
        settings: BTreeMap::new(),
        defaults: [].into(),
        beside: BTreeMap::new(),
        version: "1".to_string(),
        binary: String::new(),
    };
    examine(&plan, target, &directory, traces)
}

#[tokio::test(flavor = "multi_thread")]
async fn who_arrives_after_the_workload_has_ended_is_not_held_against_the_store() {
    let run = "workload: { set: { elements: 50, lists: 5 } }, rate: 500, duration: 2s";
    let record = carried_out(Memory::default(), run, false).await;
    let asked: u64 = record.operations.iter().map(|kind| kind.ok).sum();
    assert_eq!((asked, record.shed), (55, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn who_waits_for_a_free_client_waits_for_the_store() {
    // Two clients carry out forty operations a second, and a hundred arrive.
    let memory = Memory { takes: Duration::from_millis(50), ..Memory::default() };
    let run = "workload: { set: { lists: 0 } }, rate: 100, clients: 2, duration: 3s, \
               timeout: 1s, gates: { p50: \"<= 300ms\" }";
    let record = carried_out(memory, run, false).await;
    let [writes] = &record.operations[..] else { panic!("{:?}", record.operations) };
    assert_eq!(writes.kind, OpKind::Write);
    let p50 = writes.p50.unwrap();
    assert!(p50 > Micros(300_000), "{p50:?}");
    let gate = record.gates.iter().find(|gate| gate.name == "p50").unwrap();
    assert_eq!(gate.observed, splitbrain_reports::units::duration(p50), "one number for all");
    assert!(record.shed > 0, "nobody waits for longer than for an answer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_answers_nobody_in_the_end_does_not_hold_the_run() {
    let run = "workload: { register: { keys: 30, compare-and-sets: 0 } }, duration: 2s, timeout: 1s, \
         liveness: 1s";
    // Nine questions for each key and three for each at every node would take nine minutes.
    let bound = Duration::from_secs(90);
    let record = tokio::time::timeout(bound, carried_out(Memory::default(), run, true)).await;
    let record = record.expect("the run ends");
    let questions = record.evidence.iter().find(|question| question.name == "final-reads").unwrap();
    assert_eq!((questions.is_missed(), &questions.observed[..]), (true, "0 of 120"));
    assert_eq!(record.result, RunResult::Fail, "{}", record.why);
    assert!(record.why.starts_with("gate progress"), "{}", record.why);
}
