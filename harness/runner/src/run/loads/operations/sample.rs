//! Samples an eventually consistent store's replicas during the load, so that the timeline can show
//! when they differed.

use crate::run::shared::clients::ClientPool;
use crate::run::shared::demands::convergence_timeout;
use crate::run::shared::replicas::Answers;
use crate::run::shared::replicas::Replicas;
use crate::run::shared::replicas::is_answer;
use crate::run::shared::workload::Workload;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_history::operation::{Consistency, NodeId, Op};
use splitbrain_record::{Event, Window};
use splitbrain_testbed::cluster::Cluster;

/// The shortest pause between two samples.
const PAUSE_MIN: Duration = Duration::from_millis(400);

/// The maximum number of samples per run. The timeline has no room for more, and each sample adds
/// to the history.
const SAMPLES_MAX: u32 = 100;

/// The number of reads per sample. If there are more keys than this, we pick evenly spaced ones.
const READS: usize = 16;

/// Periodically compares a few keys across the replicas. Skips runs at the maximum rate, since we
/// don't want to disturb a benchmark.
pub(crate) async fn sample_replicas(workload: &Workload<'_>) -> Infallible {
    let is_benchmark = workload.plan.rate.per_second().is_none();
    let converges = convergence_timeout(workload.plan, workload.target.description()).is_some();
    if is_benchmark || !converges || !workload.target.reads_locally() {
        return std::future::pending().await;
    }

    let pause = PAUSE_MIN.max(workload.plan.duration.duration() / SAMPLES_MAX);
    loop {
        let nodes = workload.cluster.client_nodes();
        let written = workload.clients.recorder.written_keys();
        let all = workload.plan.workload.final_reads(&written, Consistency::Local);
        let step = all.len().div_ceil(READS).max(1);
        let reads: Vec<Op> = all.into_iter().step_by(step).collect();

        let from = workload.clock.now();
        let answers = join_all(
            nodes.iter().map(|node| sample(&workload.cluster, &workload.clients, *node, &reads)),
        )
        .await;
        let took = Window { from, to: workload.clock.now() };

        let asked = reads.len();
        let comparison = Replicas::new(&nodes, reads).update(answers, asked, took);
        workload.events.emit(Event::Compared(comparison));

        // Keep the store busy at most a fifth of the time, but don't wait too long after a timeout.
        let idle = Duration::from_micros(took.length().0 * 4);
        tokio::time::sleep(idle.clamp(pause, pause * 5)).await;
    }
}

/// Sends reads to a node, bypassing any partition. Stops at the first read that gets no response.
async fn sample(
    cluster: &Cluster,
    clients: &Arc<ClientPool>,
    node: NodeId,
    reads: &[Op],
) -> Answers {
    let mut answers = Answers::new();
    // A paused node would hold up the sample until the read times out.
    if !cluster.status().borrow().answers(node) {
        return answers;
    }

    let mut client = clients.direct(node);
    for (index, read) in reads.iter().enumerate() {
        let outcome = client.call_final(read).await;
        if !is_answer(&outcome) || client.redirected_to().is_some_and(|other| other != node) {
            break;
        }
        answers.insert(index, outcome);
    }
    answers
}
