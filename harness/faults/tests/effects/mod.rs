//! Tests faults on real processes. Each fault must prove its effect, and must report "no effect" if
//! the testbed ignores its changes.
//!
//! For example, we kill a node and expect evidence that its process exited. We then inject the same
//! fault on a testbed that silently skips the kill, and expect the fault to notice that the process
//! is still running.

mod links;
mod overlaps;
mod partitions;
mod processes;
mod schedule;
mod sleep_cluster;

use std::time::Duration;

use splitbrain_faults::{ActivePeriod, ClusterView, KINDS};
use splitbrain_history::seed::Seed;

use self::sleep_cluster::{SleepCluster, start_traffic};

/// Covers every registered fault, even if it has no test of its own yet.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn no_example_of_any_fault_has_an_effect_as_a_no_op() {
    let cluster = SleepCluster::start(false).await;
    let _traffic = start_traffic(&cluster).await;
    for fault in KINDS.iter().flat_map(|kind| (kind.examples)()) {
        let mut resolved =
            fault.resolve(&ClusterView::healthy(3), &mut Seed(1).stream("test")).unwrap();
        let (action, ctx) = resolved.on(&*cluster);
        action.inject(&ctx).await.unwrap();
        let (end, has_ended) = tokio::sync::watch::channel(false);
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_millis(100)).await;
            end.send_replace(true);
        });
        action.sustain(&ctx, &mut ActivePeriod::until(has_ended)).await.unwrap();
        action.heal(&ctx).await.unwrap();
        let evidence = action.evidence(&ctx).await;
        assert!(evidence.is_err(), "{fault:?}: {evidence:?}");
    }
    cluster.processes.shutdown().await.unwrap();
}
