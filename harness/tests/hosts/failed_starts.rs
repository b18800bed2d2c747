//! Tests that a cluster that fails to start leaves no processes behind and reports the cause right
//! away. Also tests that a node that doesn't come back after a fault fails the run.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Event, ProcessChange, RunRecord, RunResult, TargetRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::evaluate::evaluate;
use splitbrain_runner::run::Listener;
use splitbrain_runner::run::{RunContext, execute, setup};
use splitbrain_runner::suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::KnownTargets;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::linux::ProcessStat;
use splitbrain_testbed::process::Reaper;
use tokio::sync::watch::{self, Receiver};

use crate::support::program;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_start_of_one_node_leaves_no_process() {
    let reaper = Reaper::start_program(Path::new(program::PATH)).unwrap();
    let processes = Arc::new(reaper.into_async().unwrap());
    let scratch = tempfile::tempdir().unwrap();
    let directory = SuiteDirectory::at(scratch.path()).run("it");
    // Leave out the third node's directory.
    directory.create(2).unwrap();
    let events = EventLog::create(&directory.events(), Clock::start()).unwrap();
    let mut subscription = events.subscribe();
    let token = "start".to_string();
    let (_stop, interrupt) = watch::channel(false);
    let plan = planned("sleep 60");
    let cluster = Cluster::start(
        splitbrain_targets::open(&plan.target).unwrap(),
        plan.cluster_spec(),
        processes.clone(),
        directory,
        Arc::new(events),
        token,
        interrupt,
    )
    .await;
    let error = cluster.err().expect("a node without a directory does not start");
    assert!(format!("{error:#}").contains("n3/command.txt"), "{error:#}");
    let started = std::iter::from_fn(|| subscription.try_recv().ok()).filter_map(|record| {
        match record.event {
            Event::Process { pid, change: ProcessChange::Started, .. } => Some(pid),
            _ => None,
        }
    });
    let started: Vec<u32> = started.collect();
    assert_eq!(started.len(), 2, "two nodes could start");
    for pid in started {
        assert!(ProcessStat::read(pid).is_none_or(|process| process.is_dead()), "{pid} still runs");
    }
    processes.shutdown().await.unwrap();
}

/// Plans a run whose nodes execute a shell script and never form a cluster.
fn planned(script: &str) -> PlannedRun {
    let text = format!(
        "suite: start
target:
  run: sh -c '{script}'
  after: [{{ POST: /join }}]
  http: {{ read: {{ GET: /key }}, write: {{ PUT: /key }} }}
tests: [{{ name: it, workload: {{ register: {{ compare-and-sets: 0 }} }} }}]"
    );
    let suite = suite::parse("start.yaml", &text, &KnownTargets::default()).unwrap();
    plan::expand(&suite, &KnownTargets::default(), Seed(1), None).unwrap().remove(0)
}

/// Executes and judges a run whose nodes run this script.
async fn run_and_judge(
    script: &'static str,
    listener: Listener,
    interrupt: Receiver<bool>,
) -> RunRecord {
    let reaper = Reaper::start_program(Path::new(program::PATH)).unwrap();
    let processes = Arc::new(reaper.into_async().unwrap());
    let scratch = tempfile::tempdir().unwrap();
    let plan = planned(script);
    let context = RunContext {
        prompt: None,
        target: splitbrain_targets::open(&plan.target).unwrap(),
        processes: processes.clone(),
        directory: SuiteDirectory::at(scratch.path()).run("it"),
        listener,
        interrupt,
    };
    let directory = context.directory.clone();
    let setup = setup(&plan, &context.target, TargetRecord { nodes: 3, ..TargetRecord::default() });
    let executed = execute(&plan, setup.clone(), context).await;
    processes.shutdown().await.unwrap();
    evaluate(&setup, &directory, executed)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_exits_during_the_start_aborts_the_run_with_its_log_tail() {
    let (_stop, interrupt) = watch::channel(false);
    let script = "echo unknown flag --frob >&2; exit 64";
    let record = run_and_judge(script, Box::new(|_, _, _| {}), interrupt).await;
    // If we had waited for the join timeout, we would get a different message, a minute later.
    assert_eq!(record.result, RunResult::Environment);
    let why = record.why;
    let mut lines = why.lines();
    let first = lines.next().unwrap();
    assert!(first.contains(" crashed before it was ready (exit code 64)"), "{why}");
    assert_eq!(lines.next(), Some("  | unknown flag --frob"), "{why}");
    assert!(lines.next().is_some_and(|line| line.contains("help: see ")), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupt_ends_a_run_whose_nodes_do_not_join() {
    let (stop, interrupt) = watch::channel(false);
    let stops_at_the_last = move |_, event: Option<&Event>, _| {
        if let Some(Event::Process { node: NodeId(3), change: ProcessChange::Started, .. }) = event
        {
            stop.send_replace(true);
        }
    };
    let record = run_and_judge("sleep 1000", Box::new(stops_at_the_last), interrupt).await;
    assert_eq!((record.result, record.why.as_str()), (RunResult::Undecided, "interrupted"));
}

/// A program that runs the store on its first start in a directory, and hangs on every later one.
const STARTS_ONCE: &str = "\
#!/bin/sh
[ -e started ] && exec sleep 1000
touch started
exec \"$SPLITBRAIN\" \"$@\"
";

#[test]
#[ignore = "long"]
fn a_hang_after_a_restart_fails_the_run_and_every_fault_is_recorded() {
    let scratch = tempfile::tempdir().unwrap();
    let program = scratch.path().join("starts-once");
    std::fs::write(&program, STARTS_ONCE).unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let suite = "\
suite: hangs
target:
  like: store
  timeouts: { start: 15s }
  set: { program: '' }
  when: { program: { '*': { run: '{program} node --id {node} --cluster {cluster} --data-dir {data} \
    --client-listen {client} --peer-listen {peer} [--peer={others.node}={others.dial}...]' } } }
defaults: { clients: 3, rate: 20, duration: 30s, timeout: 500ms }
tests:
  - name: it
    workload: { register: { keys: 1 } }
    faults:
      - restart: { label: upgrade, node: n2, set: { program: ./starts-once }, at: 500ms, for: 1s }
      - kill: { node: n2, trigger: { event: fault-healed, label: upgrade }, at-most: 28s, for: 200ms }
";
    std::fs::write(scratch.path().join("hangs.yaml"), suite).unwrap();
    let output = program::command()
        .args(["run", "hangs.yaml", "--quiet"])
        .current_dir(scratch.path())
        .env("SPLITBRAIN", program::PATH)
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let summary = std::fs::read(scratch.path().join("runs/latest/summary.json")).unwrap();
    let summary: serde_json::Value = serde_json::from_slice(&summary).unwrap();
    let run = &summary["runs"][0];

    let mut gates = run["checks"].as_array().unwrap().iter();
    let came_back = gates.find(|gate| gate["name"] == "came-back").expect(&report);
    let observed = came_back["outcome"].to_string();
    assert!(observed.contains("n2 did not respond for 15 s"), "{observed}");

    assert_eq!(output.status.code(), Some(1), "{report}");
    assert!(run["why"].as_str().unwrap().contains("n2 did not respond for 15 s"), "{report}");

    let faults = run["faults"].as_array().unwrap();
    assert_eq!(faults.len(), 2, "{report}");
    assert!(faults[0]["healed"].is_u64(), "{report}");
    assert!(faults[1]["in_force"].is_u64() && faults[1]["healed"].is_null(), "{report}");
}
