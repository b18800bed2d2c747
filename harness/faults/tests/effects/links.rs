//! Tests network faults, which prove their effect with the proxies' counters for the target's own
//! traffic.

use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Effect;
use splitbrain_testbed::linux::RunAddress;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::sleep_cluster::{SleepCluster, inject, sink};

/// Each network fault with its expected evidence, and the expected reason if it is a no-op.
const NETWORK_FAULTS: [(&str, &str, &str); 7] = [
    (
        "partition: { isolate: n1, scope: clients, action: stall, flap: { cut: 60ms, healed: 40ms }, \
         at: 100ms, for: 500ms }",
        " times, held ",
        "bytes passed on client->n1",
    ),
    (
        "partition: { isolate: n1, scope: clients, direction: inbound, action: reject, at: 100ms, \
         for: 500ms }",
        "nothing passed",
        "bytes passed on client->n1",
    ),
    (
        "delay: { node: n1, by: 20ms, spread: 5ms, scope: clients, at: 100ms, for: 500ms }",
        "ms on average",
        "bytes passed, and none were delayed",
    ),
    (
        "bandwidth: { node: n1, limit: 1kB, scope: clients, at: 100ms, for: 500ms }",
        "waited for the limit",
        "bytes passed, and none were delayed",
    ),
    (
        "reset: { node: n1, scope: clients, again: 50ms, at: 100ms, for: 500ms }",
        " reset",
        "no connection was reset",
    ),
    (
        "half-open: { node: n1, scope: clients, at: 100ms, for: 500ms }",
        "1 connection left half open, ",
        "no connection was left half open",
    ),
    (
        "partition: { links: [client->n1], at: 100ms, for: 500ms }",
        "nothing passed",
        "bytes passed on client->n1",
    ),
];

#[tokio::test(flavor = "multi_thread")]
async fn network_faults_are_proven_by_the_traffic_counters() {
    let cluster = SleepCluster::start(true).await;
    let clients = start_client(&cluster).await;
    for (fault, seen, _) in NETWORK_FAULTS {
        let record = inject(&cluster, fault).await;
        let Effect::Seen(evidence) = &record.effect else { panic!("{fault}: {record:?}") };
        assert!(evidence.contains(seen), "{fault}: {evidence}");
    }
    clients.abort();
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_op_network_faults_have_no_effect() {
    let cluster = SleepCluster::start(false).await;
    let clients = start_client(&cluster).await;
    for (fault, _, reason) in NETWORK_FAULTS {
        let record = inject(&cluster, fault).await;
        let Effect::None(why) = &record.effect else { panic!("{fault}: {record:?}") };
        assert!(why.contains(reason), "{fault}: {why}");
    }
    clients.abort();
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_links_without_traffic_have_no_effect() {
    let cluster = SleepCluster::start(true).await;
    let silent = "127.0.0.1:1".parse().unwrap();
    for node in NodeId::first(3) {
        cluster.network.add_node(node, silent, silent);
    }
    let record = inject(&cluster, "delay: { node: all, by: 5ms, at: 100ms, for: 500ms }").await;
    let why = "no bytes were sent on the links".to_string();
    assert_eq!(record.effect, Effect::None(why));
    cluster.processes.shutdown().await.unwrap();
}

/// Starts a client that keeps writing to `n1`, and reconnects after a reset.
async fn start_client(cluster: &Arc<SleepCluster>) -> tokio::task::JoinHandle<()> {
    let address = RunAddress::take().unwrap();
    let (peer, client) = (address.port("peer").unwrap(), address.port("client").unwrap());
    let acceptor = sink(client).await;
    for node in NodeId::first(3) {
        cluster.network.add_node(node, peer, client);
    }
    let proxy = cluster.network.client_proxy(NodeId(1)).unwrap();
    tokio::spawn(async move {
        let _guards = (address, acceptor);
        loop {
            // A reset may arrive before `connect` returns.
            let Ok(mut stream) = TcpStream::connect(proxy.addr()).await else { continue };
            stream.set_nodelay(true).ok();
            while stream.write_all(b"bytes of the target's own traffic").await.is_ok() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    })
}

const CUT: &str = "partition: { isolate: n1, scope: clients, at: 100ms, for: 500ms }";

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_is_proven_by_the_packets_that_it_dropped() {
    let cluster = SleepCluster::start(true).await;
    let clients = start_client(&cluster).await;
    let record = inject(&cluster, CUT).await;
    let Effect::Seen(evidence) = &record.effect else { panic!("{:?}", record.effect) };
    assert!(
        evidence.contains("nothing passed") && evidence.contains("nothing was sent on "),
        "{evidence}"
    );
    clients.abort();
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn client_traffic_does_not_prove_a_fault_between_nodes() {
    let cluster = SleepCluster::start(true).await;
    let clients = start_client(&cluster).await;
    for fault in [
        "partition: { isolate: n1",
        "delay: { node: n1, by: 20ms",
        "reset: { node: n1, again: 50ms",
        "half-open: { node: n1",
    ] {
        let fault = format!("{fault}, scope: peers+clients, at: 100ms, for: 500ms }}");
        let effect = inject(&cluster, &fault).await.effect;
        assert!(
            matches!(&effect, Effect::None(why) if why.ends_with("between nodes")),
            "{effect:?}"
        );
    }
    clients.abort();
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_no_op_cut_is_exposed_by_the_bytes_that_pass() {
    let cluster = SleepCluster::start(false).await;
    let clients = start_client(&cluster).await;
    let record = inject(&cluster, CUT).await;
    let is_exposed = |why: &str| why.contains("bytes passed on client->n1");
    assert!(matches!(&record.effect, Effect::None(why) if is_exposed(why)), "{record:?}");
    clients.abort();
    cluster.processes.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_without_traffic_has_no_effect() {
    let cluster = SleepCluster::start(true).await;
    let silent = "127.0.0.1:1".parse().unwrap();
    for node in NodeId::first(3) {
        cluster.network.add_node(node, silent, silent);
    }
    let record = inject(&cluster, CUT).await;
    let why = "no bytes were sent on a cut link".to_string();
    assert_eq!(record.effect, Effect::None(why));
    cluster.processes.shutdown().await.unwrap();
}
