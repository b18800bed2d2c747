//! Tests every form of partition and every selector. Each must prove its effect, and must report no
//! effect if we turn it into a no-op.

use splitbrain_history::operation::NodeId;
use splitbrain_record::Effect;
use splitbrain_testbed::Testbed;

use super::sleep_cluster::{SleepCluster, inject, start_traffic};

/// Every form, combined with the keys that change which links are cut.
const FORMS: [&str; 21] = [
    "isolate: leader",
    "isolate: follower, keep: majority",
    "isolate: leader, follow: leader",
    "isolate: all, scope: peers+clients",
    "isolate: n1, action: reject",
    "halves: random, action: stall",
    "halves: [n1, n3], direction: outbound",
    "halves: redrawn, flap: { cut: 60ms, healed: 40ms }",
    "groups: [[n1, n2], [n3]]",
    "groups: random",
    "groups: redrawn, flap: { cut: 60ms, healed: 40ms }",
    "links: [n1->n2, n3->n2]",
    "links: [n2->n1, client->n1]",
    "links: random",
    "leader-side: minority",
    "leader-side: majority, direction: inbound",
    "bridge: follower",
    "majorities-ring: random",
    "majorities-ring: redrawn, flap: { cut: 60ms, healed: 40ms }",
    "one-way: { node: leader, direction: outbound }",
    "one-way: { node: n2, direction: inbound }",
];

fn partition(form: &str) -> String {
    format!("partition: {{ {form}, at: 100ms, for: 500ms }}")
}

#[tokio::test(flavor = "multi_thread")]
async fn every_form_of_partition_is_proven_by_the_traffic_counters() {
    let cluster = SleepCluster::start(true).await;
    let _traffic = start_traffic(&cluster).await;
    for form in FORMS {
        let record = inject(&cluster, &partition(form)).await;
        let Effect::Seen(evidence) = &record.effect else { panic!("{form}: {record:?}") };
        assert!(evidence.contains("passed"), "{form}: {evidence}");
    }
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn every_form_of_no_op_partition_is_exposed_by_the_bytes_that_pass() {
    let cluster = SleepCluster::start(false).await;
    let _traffic = start_traffic(&cluster).await;
    for form in FORMS {
        let record = inject(&cluster, &partition(form)).await;
        let Effect::None(why) = &record.effect else { panic!("{form}: {record:?}") };
        assert!(why.contains(" bytes passed on "), "{form}: {why}");
    }
    cluster.processes.shutdown().await.unwrap();
}

const SELECTORS: [&str; 7] = ["leader", "follower", "random", "minority", "majority", "all", "n3"];

/// Process faults that take a selector.
const KINDS: [&str; 3] = ["kill: { ", "stop: { ", "pause: { "];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn every_selector_hits_its_victims_and_a_no_op_has_no_effect() {
    for applies_changes in [true, false] {
        let cluster = SleepCluster::start(applies_changes).await;
        for kind in KINDS {
            for node in SELECTORS {
                let fault = format!("{kind}node: {node}, at: 50ms, for: 50ms }}");
                let record = inject(&cluster, &fault).await;
                let hit = match node {
                    "majority" => 2,
                    "all" => 3,
                    _ => 1,
                };
                assert_eq!(record.victims.len(), hit, "{fault}: {record:?}");
                assert_eq!(
                    matches!(record.effect, Effect::Seen(_)),
                    applies_changes,
                    "{fault}: {record:?}"
                );
                assert_eq!(
                    matches!(record.effect, Effect::None(_)),
                    !applies_changes,
                    "{fault}: {record:?}"
                );
                for node in NodeId::first(3) {
                    let alive =
                        cluster.process(node).await.is_some_and(|process| !process.is_stopped);
                    assert!(alive, "{fault}: {node} was not healed");
                }
            }
        }
        cluster.processes.shutdown().await.unwrap();
    }
}
