//! Tests the injector's scheduling: ordering, waiting, deadlines, and following the leader.

use std::path::Path;
use std::time::Duration;

use futures_util::FutureExt as _;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Effect;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::{ProcessInfo, Testbed};
use tokio::sync::watch;

use super::sleep_cluster::{
    SleepCluster, inject, inject_all, inject_while, planned, run_plan, start_plan, status,
    status_led_by,
};

/// How many times we repeat the test for simultaneous faults.
const ROUNDS: usize = 20;

/// Waits until a condition holds, for at most a minute.
async fn until(condition: impl AsyncFn() -> bool) {
    let began = tokio::time::Instant::now();
    while !condition().await {
        assert!(began.elapsed() < Duration::from_secs(60), "the condition never held");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Returns how many faults have become active, according to an event log.
fn in_force(events: &Path) -> usize {
    std::fs::read_to_string(events).unwrap_or_default().matches("\"in-force\"").count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fault_is_healed_by_its_before_time() {
    let cluster = SleepCluster::start(true).await;
    let fault = "pause: { node: n2, at: 1s, for: 5s, before: 1200ms }";
    let record = inject(&cluster, fault).await;
    let lasted = record.heal_requested.unwrap().0 - record.in_force.unwrap().0;
    assert!(lasted < 3_000_000, "healed after {lasted} us, by itself and not at the moment");
    cluster.processes.shutdown().await.unwrap();
}

/// A full disk or a lost host can cancel a run's phases, even during the heal.
#[tokio::test]
async fn a_cancelled_heal_loses_no_record() {
    let cluster = SleepCluster::start(true).await;
    let faults = "pause: { node: n1, at: 1ms, for: 1ms }, pause: { node: n1, at: 1s, for: 5s }";
    let plan = PlannedRun { in_order: true, ..planned(faults) };
    let (_roles, status) = watch::channel(status_led_by(NodeId(1), 1));
    let (mut injection, _events) = start_plan(&cluster, &plan, status);

    // Both faults hit n1, so the first is over by the time the second is active.
    let events = cluster.directory.path().join("events.jsonl");
    until(async || in_force(&events) >= 2).await;

    // On one thread, the second fault cannot heal during a single poll.
    assert!(injection.heal_all().now_or_never().is_none());
    let (records, healed) = injection.heal_all().await;

    healed.unwrap();
    assert_eq!(records.len(), 2, "{records:?}");
    assert!(records.iter().all(|record| record.healed.is_some()), "{records:?}");
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn follow_heals_the_old_leader_and_hits_the_new_one() {
    let cluster = SleepCluster::start(true).await;
    let fault = "pause: { node: leader, follow: leader, at: 1s, for: 1s }";
    let watched = cluster.clone();
    let (record, notes) = inject_while(&cluster, fault, |roles| async move {
        let is_paused = |process: ProcessInfo| process.is_stopped;
        until(async move || watched.process(NodeId(1)).await.is_some_and(is_paused)).await;
        roles.send_replace(status_led_by(NodeId(2), 2));
    })
    .await;
    assert_eq!(record.victims, [NodeId(1), NodeId(2)]);
    let seen = "the kernel reported n1 as stopped; then the kernel reported n2 as stopped";
    assert_eq!(record.effect, Effect::Seen(seen.to_string()));
    assert!(notes.contains("follows the leader, now n2"), "{notes}");
    for node in NodeId::first(3) {
        assert!(cluster.process(node).await.is_some_and(|process| !process.is_stopped));
    }
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn keep_majority_skips_a_fault_that_would_leave_none() {
    let cluster = SleepCluster::start(true).await;
    let faults = "pause: { node: n1, at: 1s, for: 3s }, \
                  kill: { node: n2, keep: majority, at: 1500ms, before: 2s, for: 100ms }";
    let records = inject_all(&cluster, faults).await;
    assert!(matches!(&records[0].effect, Effect::Seen(_)), "{records:?}");
    let why = "it could not begin before 2s".to_string();
    assert_eq!(records[1].effect, Effect::Skipped(why));
    cluster.processes.shutdown().await.unwrap();
}

/// All faults wait for a follower, and race for it when one appears.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn keep_majority_holds_for_simultaneous_faults() {
    let cluster = SleepCluster::start(false).await;
    let fault = "pause: { node: follower, keep: majority, at: 1ms, for: 1ms }";
    let plan = planned(&[fault; 12].join(", "));
    for round in 0..ROUNDS {
        let (records, _) = run_plan(&cluster, plan.clone(), |roles| async move {
            let silent = NodeId::first(3).map(|node| (node, None)).collect();
            let led = roles.send_replace(silent);
            tokio::time::sleep(Duration::from_millis(30)).await;
            roles.send_replace(led);
        })
        .await;
        let mut in_force: Vec<_> = records
            .iter()
            .filter_map(|record| Some((record.requested?, record.healed?, record.id)))
            .collect();
        in_force.sort();
        for pair in in_force.windows(2) {
            assert!(pair[0].1 <= pair[1].0, "round {round}: two of three nodes at once: {pair:?}");
        }
    }
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fault_on_a_reserved_node_waits_for_the_heal() {
    let cluster = SleepCluster::start(true).await;
    let faults = "pause: { node: n1, at: 1s, for: 400ms }, \
                  stop: { node: n1, at: 1200ms, for: 100ms }, \
                  kill: { node: n2, keep: majority, at: 1250ms, for: 100ms }";
    // Enforce the plan's order, however late a busy machine fires the timers.
    let plan = PlannedRun { in_order: true, ..planned(faults) };
    let (records, events) = run_plan(&cluster, plan, |_| async {}).await;
    let healed = records[0].healed.unwrap();
    for waited in &records[1..] {
        assert!(matches!(&waited.effect, Effect::Seen(_)), "{waited:?}");
        assert!(waited.requested.unwrap() >= healed, "{records:?}");
    }
    assert!(events.contains("fault 2 stop waited "), "{events}");
    assert!(events.contains(" ms: another fault is active on n1"), "{events}");
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_faults_start_in_plan_order() {
    let cluster = SleepCluster::start(true).await;
    let faults: Vec<String> = (0..24)
        .map(|number| format!("pause: {{ node: n{}, at: 1s, for: 1ms }}", number % 3 + 1))
        .collect();
    // With eight faults waiting for each node, only `in_order` guarantees the order.
    let records = inject_all(&cluster, &faults[..3].join(", ")).await;
    let began: Vec<_> = records.iter().map(|record| record.requested.unwrap()).collect();
    assert!(began.is_sorted(), "{began:?}");
    let plan = PlannedRun { in_order: true, ..planned(&faults.join(", ")) };
    let (records, _) = run_plan(&cluster, plan, |_| async {}).await;
    let began: Vec<_> = records.iter().map(|record| record.requested.unwrap()).collect();
    assert!(began.is_sorted(), "{began:?}");
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_leader_the_otherwise_node_is_hit() {
    let cluster = SleepCluster::start(true).await;
    let fault = "pause: { node: leader, otherwise: n3, at: 1s, for: 100ms }";
    let (record, _) = inject_while(&cluster, fault, |roles| async move {
        let leaderless = status(NodeId(1), NodeId(9), 1);
        roles.send_replace(NodeId::first(3).map(|node| (node, Some(leaderless.clone()))).collect());
    })
    .await;
    assert_eq!(record.victims, [NodeId(3)]);
    assert!(matches!(&record.effect, Effect::Seen(_)), "{record:?}");
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_no_op_fault_that_follows_the_leader_has_no_effect() {
    let cluster = SleepCluster::start(false).await;
    let fault = "pause: { node: leader, follow: leader, at: 1s, for: 1s }";
    let events = cluster.directory.path().join("events.jsonl");
    let (record, notes) = inject_while(&cluster, fault, |roles| async move {
        // The no-op changes no process, so watch the events instead.
        until(async move || in_force(&events) > 0).await;
        roles.send_replace(status_led_by(NodeId(2), 2));
    })
    .await;
    assert_eq!(record.victims, [NodeId(1), NodeId(2)]);
    assert_eq!(record.effect, Effect::None("n1 was not stopped after the pause began".to_string()));
    assert!(notes.contains("follows the leader, now n2"), "{notes}");
    cluster.processes.shutdown().await.unwrap();
}
