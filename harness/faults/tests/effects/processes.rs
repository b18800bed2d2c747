//! Tests process and admin faults, which prove their effect with the process table and the nodes'
//! status.

use splitbrain_history::operation::NodeId;
use splitbrain_record::Effect;
use splitbrain_testbed::Testbed;

use super::sleep_cluster::{SleepCluster, inject};

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_is_proven_by_the_new_process() {
    let cluster = SleepCluster::start(true).await;
    let record = inject(&cluster, "kill: { node: leader, at: 100ms, for: 500ms }").await;
    let Effect::Seen(evidence) = &record.effect else { panic!("{:?}", record.effect) };
    assert!(evidence.starts_with("process "), "{evidence}");
    assert_eq!(record.leaders, [NodeId(1)]);
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_is_proven_by_the_process_table() {
    let cluster = SleepCluster::start(true).await;
    let record = inject(&cluster, "pause: { node: n2, at: 100ms, for: 500ms }").await;
    assert_eq!(record.effect, Effect::Seen("the kernel reported n2 as stopped".to_string()));
    assert!(cluster.process(NodeId(2)).await.is_some_and(|process| !process.is_stopped));
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_no_op_kill_or_pause_has_no_effect() {
    let cluster = SleepCluster::start(false).await;
    let kill = inject(&cluster, "kill: { node: n1, at: 100ms, for: 500ms }").await;
    assert!(matches!(&kill.effect, Effect::None(why) if why.contains("still process")), "{kill:?}");
    let pause = inject(&cluster, "pause: { node: n1, at: 100ms, for: 500ms }").await;
    assert!(matches!(&pause.effect, Effect::None(why) if why.contains("not stopped")), "{pause:?}");
    cluster.processes.shutdown().await.unwrap();
}

/// The reason that we report for a no-op membership change.
const UNCHANGED: &str = "the voters did not change: n1 n2 n3";

/// Each fault with its expected evidence, and the expected reason if it is a no-op.
const PROCESS_FAULTS: [(&str, &str, &str); 10] = [
    ("stop: { node: n1, at: 100ms, for: 300ms }", "(signal SIGTERM)", "still process"),
    (
        "slow: { node: n1, stopped: 30ms, running: 20ms, at: 100ms, for: 1s }",
        "% of the time",
        "was stopped at the end of only 0 of",
    ),
    (
        "slow: { node: n1, processes: 90%, stopped: 30ms, running: 20ms, at: 100ms, for: 2s }",
        "reported stopped processes in",
        "a process was stopped in only 0 of",
    ),
    (
        "restart: { node: all, down: 30ms, at: 100ms, for: 3s }",
        " of n3 exited, process ",
        "did not exit",
    ),
    ("wipe: { node: n1, at: 100ms, for: 300ms }", "bytes of n1 deleted, process ", "still process"),
    (
        "membership: { change: add, at: 100ms, for: 1s }",
        "voters are n1 n2 n3 n4, previously n1 n2 n3",
        UNCHANGED,
    ),
    (
        "membership: { change: remove, node: leader, at: 100ms, for: 1s }",
        "voters are n2 n3, previously",
        UNCHANGED,
    ),
    (
        "membership: { change: replace, node: n2, at: 100ms, for: 1s }",
        "voters are n1 n3 n4, previously",
        UNCHANGED,
    ),
    (
        "command: { node: n1, inject: touch broken, heal: rm broken, proof: test -e broken, at: 100ms, for: 200ms }",
        "`test -e broken` failed before the fault, succeeded during it",
        "`test -e broken` failed on n1 with exit code 1",
    ),
    (
        "membership: { change: abandon, node: n3, at: 100ms, for: 1s }",
        "voters n3, previously",
        UNCHANGED,
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn process_and_admin_faults_are_proven_and_healed() {
    let cluster = SleepCluster::start(true).await;
    for (fault, seen, _) in PROCESS_FAULTS {
        let record = inject(&cluster, fault).await;
        let Effect::Seen(evidence) = &record.effect else { panic!("{fault}: {record:?}") };
        assert!(evidence.contains(seen), "{fault}: {evidence}");
        for node in NodeId::first(3) {
            let alive = cluster.process(node).await.is_some_and(|process| !process.is_stopped);
            assert!(alive, "{fault}: {node} was not healed");
        }
        *cluster.voters.lock().unwrap() = NodeId::first(3).collect();
    }
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_op_process_and_admin_faults_have_no_effect() {
    let cluster = SleepCluster::start(false).await;
    for (fault, _, reason) in PROCESS_FAULTS {
        let record = inject(&cluster, fault).await;
        let Effect::None(why) = &record.effect else { panic!("{fault}: {record:?}") };
        assert!(why.contains(reason), "{fault}: {why}");
    }
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_promotion_is_proven_by_a_leader_in_a_later_epoch() {
    let cluster = SleepCluster::start(true).await;
    for (node, seen) in
        [("n2", "n2 is the leader in epoch 2"), ("n3", "n2 is the leader in epoch 3 instead of n3")]
    {
        let record =
            inject(&cluster, &format!("promote: {{ node: {node}, at: 100ms, for: 1s }}")).await;
        assert_eq!(record.effect, Effect::Seen(seen.to_string()));
    }
    cluster.processes.shutdown().await.unwrap();
    let cluster = SleepCluster::start(false).await;
    let record = inject(&cluster, "promote: { node: n2, at: 100ms, for: 200ms }").await;
    let why = "no node became the leader in an epoch after 1 (n1 was already its leader); \
               `promote` ended with status 503: busy";
    assert_eq!(record.effect, Effect::None(why.to_string()));
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kill_of_all_nodes_replaces_every_process() {
    let cluster = SleepCluster::start(true).await;
    let record = inject(&cluster, "kill: { node: all, at: 100ms, for: 200ms }").await;
    let Effect::Seen(evidence) = &record.effect else { panic!("{record:?}") };
    assert_eq!(evidence.matches(" exited, process ").count(), 3, "{evidence}");
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_rolling_restart_that_runs_out_of_time_still_restarts_every_node() {
    let cluster = SleepCluster::start(true).await;
    let record = inject(&cluster, "restart: { node: all, down: 2s, at: 100ms, for: 4s }").await;
    assert!(record.took_effect(), "{record:?}");
    for node in NodeId::first(3) {
        assert!(cluster.process(node).await.is_some());
    }
    cluster.processes.shutdown().await.unwrap();
}
