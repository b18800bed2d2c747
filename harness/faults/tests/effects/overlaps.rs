//! Tests several faults on one node at the same time.

use splitbrain_history::operation::NodeId;
use splitbrain_record::{Effect, FaultRecord};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::Testbed;

use super::sleep_cluster::{SleepCluster, planned, run_plan, start_traffic};

/// Runs `faults` in order, and asserts that every node is running afterwards.
async fn inject_in_order(faults: &str) -> Vec<FaultRecord> {
    let cluster = SleepCluster::start(true).await;
    let _traffic = start_traffic(&cluster).await;
    let plan = PlannedRun { in_order: true, ..planned(faults) };
    let (records, _) = run_plan(&cluster, plan, |_| async {}).await;
    for node in NodeId::first(3) {
        assert!(cluster.process(node).await.is_some_and(|process| !process.is_stopped));
    }
    cluster.processes.shutdown().await.unwrap();
    records
}

fn evidence(record: &FaultRecord) -> &str {
    let Effect::Seen(evidence) = &record.effect else { panic!("{record:?}") };
    evidence
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_ends_a_pause_only_for_its_victim() {
    let faults = "pause: { node: all, at: 10ms, for: 2s }, kill: { node: n2, at: 20ms, for: 10ms }";
    let records = inject_in_order(faults).await;
    let paused = "the kernel reported n1, n2, n3 as stopped; then fault 2 hit n2";
    assert_eq!(evidence(&records[0]), paused);
    assert_eq!(records[0].killed_by, [(NodeId(2), records[1].id)].into());
    assert!(evidence(&records[1]).contains(" of n2 exited"), "{records:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn network_faults_and_a_kill_share_a_node() {
    let faults = "delay: { links: [n2->n1], by: 20ms, ramp: 100ms, at: 10ms, for: 2s }, \
                  partition: { links: [n1->n2], at: 20ms, for: 2s }, \
                  kill: { node: n1, at: 30ms, for: 10ms }";
    let records = inject_in_order(faults).await;
    for (record, expected) in records.iter().zip(["were delayed", "nothing passed", "replaced it"])
    {
        assert!(evidence(record).contains(expected), "{record:?}");
        assert!(record.requested < records[0].heal_requested, "{records:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_role_prefers_a_node_without_a_fault() {
    let faults = "delay: { node: n2, by: 1ms, at: 10ms, for: 2s }, \
                  pause: { node: follower, at: 20ms, for: 10ms }";
    assert_eq!(inject_in_order(faults).await[1].victims, [NodeId(3)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_nodes_start_in_the_given_order() {
    let fault = "kill: { node: all, order: [follower, n2], apart: 50ms, at: 10ms, for: 2s }";
    let records = inject_in_order(fault).await;
    assert!(evidence(&records[0]).ends_with("before the heal: n3, then n2"), "{records:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_begins_with_the_given_nodes() {
    let fault = "restart: { node: all, order: [n3, leader], down: 10ms, at: 10ms, for: 3s }";
    let records = inject_in_order(fault).await;
    let places = ["n3", "n1", "n2"].map(|node| evidence(&records[0]).find(node).unwrap());
    assert!(places.is_sorted(), "{records:?}");
}
