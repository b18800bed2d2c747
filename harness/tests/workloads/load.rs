//! Tests how we generate and measure load. In most tests, the nodes only sleep, and a driver responds
//! from memory after a given delay.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::operation::NodeId;
use splitbrain_history::operation::OpKind;
use splitbrain_history::seed::Seed;
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{Event, Outcome, Phase, RunRecord, RunResult, TargetRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::evaluate::evaluate;
use splitbrain_runner::evaluate::read_history;
use splitbrain_runner::run::{RunContext, execute, setup};
use splitbrain_runner::suite::{self, plan};
use splitbrain_targets::KnownTargets;
use splitbrain_testbed::process::Reaper;

use crate::support::exit_codes::{FAIL, PASS};
use crate::support::program;
use crate::support::suite::ends;

/// Executes and judges a run against `memory_driver.py`, which responds after `delay_ms`. When the
/// workload ends, we turn on the named `flaw` in the driver.
async fn run_and_judge(delay_ms: u64, run: &str, flaw: Option<&'static str>) -> RunRecord {
    let reaper = Reaper::start_program(Path::new(program::PATH)).unwrap();
    let processes = Arc::new(reaper.into_async().unwrap());
    let scratch = tempfile::tempdir().unwrap();
    let directory = SuiteDirectory::at(scratch.path()).run("it");
    let (_stop, interrupt) = tokio::sync::watch::channel(false);
    let flaws = scratch.path().to_path_buf();
    let driver = concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs/memory_driver.py");
    // This tells the driver the node names, but also gives each client a proxy to every node.
    let redirect = if flaw.is_some() { "redirect: driver" } else { "" };
    let text = format!(
        "suite: load
target:
  run: sleep 600
  driver: python3 {driver} {delay_ms} {}
  can: [atomic-list, local-read, watch, log]
  status: {{ driver: status }}
  leader: /leader
  {redirect}
tests: [{{ name: it, {run} }}]",
        flaws.display()
    );
    let suite = suite::parse("load.yaml", &text, &KnownTargets::default()).unwrap();
    let plan = plan::expand(&suite, &KnownTargets::default(), Seed(1), None).unwrap().remove(0);
    let context = RunContext {
        prompt: None,
        target: splitbrain_targets::open(&plan.target).unwrap(),
        processes: processes.clone(),
        directory: directory.clone(),
        listener: Box::new(move |_, event, _| {
            if let Some(flaw) = flaw
                && event == Some(&Event::Phase(Phase::CloseClients))
            {
                std::fs::write(flaws.join(flaw), "").unwrap();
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
#[ignore = "long"]
async fn arrivals_after_the_last_operation_of_the_workload_are_not_shed() {
    let run = "workload: { set: { elements: 50, lists: 5 } }, rate: 500, duration: 2s";
    let record = run_and_judge(0, run, None).await;
    let succeeded: u64 = record.operations.iter().map(|kind| kind.ok).sum();
    assert_eq!((succeeded, record.shed), (55, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_free_client_counts_as_latency() {
    // Two clients can complete forty operations per second, but a hundred arrive.
    let run = "workload: { set: { lists: 0 } }, rate: 100, clients: 2, duration: 3s, \
               timeout: 1s, gates: { p50: \"<= 300ms\" }";
    let record = run_and_judge(50, run, None).await;
    let [writes] = &record.operations[..] else { panic!("{:?}", record.operations) };
    assert_eq!(writes.kind, OpKind::Write);
    let p50 = writes.p50.unwrap();
    assert!(p50 > Micros(300_000), "{p50:?}");
    let gate = record.check(&"p50".parse().unwrap()).unwrap();
    assert_eq!(
        gate.measurement.unwrap().at_most,
        Some(p50.0 as f64),
        "the gate and the table agree"
    );
    assert!(record.shed > 0, "an arrival is shed after one timeout");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_store_that_is_slower_than_the_timeout_still_makes_progress() {
    let run = "workload: { set: { lists: 0 } }, rate: 50, clients: 12, duration: 5s, \
               timeout: 100ms, liveness: 3s";

    let record = run_and_judge(250, run, None).await;

    let progress = record.check(&"progress".parse().unwrap()).unwrap();
    assert!(matches!(progress.outcome, Outcome::Held(_)), "{progress:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_run_ends_even_if_the_final_reads_get_no_answer() {
    let run = "workload: { register: { keys: 30, compare-and-sets: 0 } }, duration: 2s, timeout: 1s, \
         liveness: 1s";
    // Without a time limit, the final reads' timeouts would add up to nine minutes.
    let bound = Duration::from_secs(240);
    let record = tokio::time::timeout(bound, run_and_judge(0, run, Some("no-answers"))).await;
    let record = record.expect("the run ends");
    let reads = &record.check(&"final-reads".parse().unwrap()).unwrap().outcome;
    assert!(reads.is_unknown() && reads.text().starts_with("0 of "), "{reads:?}");
    assert_eq!(record.result, RunResult::Fail, "{}\n{:?}", record.why, record.checks);
    assert!(record.why.starts_with("gate serving"), "{}", record.why);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn final_watches_and_polls_of_a_driver_are_continued_to_the_end() {
    for workload in ["watch: { deletes: 0 }", "log: { logs: 1 }"] {
        let run = format!("workload: {{ {workload} }}, rate: 100, duration: 3s, timeout: 3s");
        let record = run_and_judge(0, &run, None).await;
        assert_eq!(record.result, RunResult::Pass, "{}", record.why);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn watches_that_end_at_once_must_still_show_new_changes_at_each_node() {
    let run = "workload: { watch: { deletes: 0 } }, rate: 100, duration: 2s, liveness: 1s";

    let record = run_and_judge(0, run, Some("no-events-at-n2")).await;

    assert_eq!(record.result, RunResult::Undecided, "{}", record.why);
    assert!(record.why.contains("the final watch at n2 did not reach"), "{}", record.why);
}

/// Runs the `watch` workload on `target`, and returns the report and the history.
fn run_watches(target: &str, faults: &str, code: i32, expected: &[&str]) -> (String, History) {
    let directory = tempfile::tempdir().unwrap();
    let target =
        target.replace("TESTS", concat!(env!("CARGO_MANIFEST_DIR"), "/harness/tests/programs"));
    let suite = format!(
        "suite: watches
target: {target}
defaults: {{ clients: 6, rate: 60, duration: 4s, timeout: 2s }}
tests: [{{ name: only, workload: {{ watch: {{ deletes: 0, wait-ms: 50 }} }}, faults: [{faults}] }}]"
    );
    let report = ends(directory.path(), &suite, code, expected);
    (report, read_history(&directory.path().join("runs/latest/only/history.jsonl")).unwrap())
}

fn streaming_store(flaw: &str) -> String {
    format!(
        r#"
  nodes: 1
  run: python3 TESTS/watch_store.py {{client}} {flaw}
  status: {{ POST: /status, body: {{}} }}
  http:
    read: {{ POST: /read, body: {{ key: "{{key}}" }}, value: /value }}
    write: {{ POST: /write, body: {{ key: "{{key}}", value: "{{value}}" }} }}
    watch:
      POST: /watch
      body: {{ key: "{{key}}", from: "{{from}}" }}
      results: /events
      revision: /revision
      key: /key
      value: /value"#
    )
}

/// Returns the standing watches at a node that got events, and asserts that each continues the last.
fn standing_watches(history: &History, node: u16) -> Vec<&Operation> {
    let progress = |watch: &Operation| watch.op.continuation(watch.reply()?);
    let at_node = history.operations.iter().filter(|watch| watch.node == Some(NodeId(node)));
    let watches: Vec<_> =
        at_node.filter(|watch| watch.is_standing() && progress(watch).is_some()).collect();

    for pair in watches.windows(2) {
        assert_eq!(progress(pair[0]).as_ref(), Some(&pair[1].op));
    }
    watches
}

#[test]
#[ignore = "long"]
fn a_standing_watch_lasts_until_its_node_or_the_load_ends() {
    let kill = "kill: { node: n1, at: 1500ms, for: 100ms }";
    let (_, history) = run_watches(&streaming_store(""), kill, PASS, &[]);

    let watches = standing_watches(&history, 1);
    assert_eq!(watches.len(), 2, "{watches:?}");
    assert!(watches.iter().all(|watch| !watch.is_load()));
}

#[test]
fn a_standing_watch_shows_what_only_old_watches_miss() {
    let store = streaming_store("forgets-old-watches");
    let delay = "delay: { node: n1, scope: clients, by: 1ms, at: 200ms, for: 3500ms }";
    let (report, _) = run_watches(&store, delay, FAIL, &["poll-skip"]);
    assert!(!report.contains("before any fault"), "{report}");
}

#[test]
fn a_driver_keeps_watching_at_each_node() {
    let target = "
  run: sleep 600
  driver: python3 TESTS/memory_driver.py 0 no-flaws
  can: [local-read, watch]
  status: { driver: status }
  leader: /leader";
    let (_, history) = run_watches(target, "", PASS, &[]);

    assert!((1..=3).all(|node| standing_watches(&history, node).len() > 1));
}

#[test]
#[ignore = "long"]
fn a_new_member_gets_a_standing_watch() {
    let faults = "stop: { node: n2, at: 200ms, for: 100ms }, membership: { change: add, at: 1s, must-succeed: true }";
    let (_, history) = run_watches("{ store: { spares: 1 } }", faults, PASS, &[]);

    assert!((1..=4).all(|node| !standing_watches(&history, node).is_empty()));
}
