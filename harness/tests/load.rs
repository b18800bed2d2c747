//! What the load of a run asks of a store, and what counts against it: nodes that only sleep, and
//! clients that answer from memory, as late as the test says.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use splitbrain::results::directory::SuiteDirectory;
use splitbrain::run::evaluate::evaluate;
use splitbrain::run::{RunContext, execute, setup};
use splitbrain::store;
use splitbrain::suite;
use splitbrain::suite::plan::{self};
use splitbrain::testbed::host::local::process::Reaper;
use splitbrain_reports::record::{Event, Phase, RunRecord, RunResult, TargetRecord};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::OpKind;
use splitbrain_workloads::seed::Seed;

/// Runs one run against `memory_driver.py`, which answers after `delay_ms`. With `falls_silent`, it stops
/// answering when the load ends.
async fn carried_out(delay_ms: u64, run: &str, falls_silent: bool) -> RunRecord {
    let reaper = Reaper::start_program(Path::new(env!("CARGO_BIN_EXE_splitbrain"))).unwrap();
    let processes = Arc::new(reaper.into_async().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let directory = SuiteDirectory::at(folder.path()).run("it");
    let (_stop, interrupt) = tokio::sync::watch::channel(false);
    let silence = folder.path().join("silence");
    let driver = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/memory_driver.py");
    let text = format!(
        "suite: load
target:
  run: sleep 600
  driver: python3 {driver} {delay_ms} {}
  can: [atomic-list, local-read]
  status: {{ driver: status }}
  leader: /leader
runs: [{{ name: it, {run} }}]",
        silence.display()
    );
    let suite = suite::parse("load.yaml", &text, &[]).unwrap();
    let plan = plan::expand(&suite, &[], Seed(1), None).unwrap().remove(0);
    let context = RunContext {
        target: store::open(&plan.target).unwrap(),
        processes: processes.clone(),
        directory: directory.clone(),
        listener: Box::new(move |_, event, _| {
            if falls_silent && event == Some(&Event::Phase(Phase::CloseClients)) {
                std::fs::write(&silence, "").unwrap();
            }
        }),
        interrupt,
    };
    let record = TargetRecord { nodes: 3, ..TargetRecord::default() };
    let setup = setup(&plan, &context.target, record);
    let executed = execute(&plan, setup.clone(), context).await;
    processes.shutdown().await.unwrap();
    let record = evaluate(&setup, &directory, executed);
    assert_ne!(record.result, RunResult::Environment, "{}", record.why);
    record
}

#[tokio::test(flavor = "multi_thread")]
async fn who_arrives_after_the_workload_has_ended_is_not_held_against_the_store() {
    let run = "workload: { set: { elements: 50, lists: 5 } }, rate: 500, duration: 2s";
    let record = carried_out(0, run, false).await;
    let asked: u64 = record.operations.iter().map(|kind| kind.ok).sum();
    assert_eq!((asked, record.shed), (55, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn who_waits_for_a_free_client_waits_for_the_store() {
    // Two clients carry out forty operations a second, and a hundred arrive.
    let run = "workload: { set: { lists: 0 } }, rate: 100, clients: 2, duration: 3s, \
               timeout: 1s, gates: { p50: \"<= 300ms\" }";
    let record = carried_out(50, run, false).await;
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
    let record = tokio::time::timeout(bound, carried_out(0, run, true)).await;
    let record = record.expect("the run ends");
    let questions = record.evidence.iter().find(|question| question.name == "final-reads").unwrap();
    assert_eq!((questions.is_missed(), &questions.observed[..]), (true, "0 of 120"));
    assert_eq!(record.result, RunResult::Fail, "{}", record.why);
    assert!(record.why.starts_with("gate progress"), "{}", record.why);
}
