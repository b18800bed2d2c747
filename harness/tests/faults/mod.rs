//! Tests faults on real processes. Each fault must prove its effect, and must report "no effect" if
//! the testbed ignores its changes.
//!
//! For example, we kill a node and expect evidence that its process exited. We then inject the same
//! fault on a testbed that silently skips the kill, and expect the fault to notice that the process
//! is still running.

mod applications;
mod causes;
mod clocks;
mod disk;
mod lasting_changes;
mod links;
mod missed_steps;
mod overlaps;
mod partitions;
mod processes;
mod schedule;
mod sleep_cluster;
mod stalls;
mod triggers;
mod user_commands;

use std::sync::LazyLock;
use std::time::Duration;

use splitbrain_faults::{ActivePeriod, ClusterView, KINDS};
use splitbrain_history::seed::Seed;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_targets::KnownTargets;

use indoc::formatdoc;
use sleep_cluster::{SleepCluster, start_traffic};

/// Plans `faults` for the built-in store, which supports all of them.
fn plan_faults(settings: &str, faults: &str) -> PlannedRun {
    static TARGETS: LazyLock<KnownTargets> = LazyLock::new(crate::support::shipped::kinds);
    let text = formatdoc! {"
        suite: faults
        target: {{ store: {{ {settings} }} }}
        tests:
          - name: test
            workload: set
            duration: 5s
            faults: [{faults}]
    "};
    let suite = splitbrain_runner::suite::parse("faults.yaml", &text, &TARGETS).unwrap();
    plan::expand(&suite, &TARGETS, Seed(1), None).unwrap().remove(0)
}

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
