//! Samples the replicas of an eventually consistent store during the load, for the timeline.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_history::operation::{Consistency, NodeId, Op};
use splitbrain_judge::measure::Window;
use splitbrain_record::Event;

use super::compare::{convergence_timeout, is_answer};
use super::replicas::{Answers, Replicas};
use crate::run::ActiveRun;

/// The shortest pause between two samples.
const PAUSE_MIN: Duration = Duration::from_millis(400);

/// The most samples of a run. A timeline has no more columns, and each sample is in the history.
const SAMPLES_MAX: u32 = 100;

/// The number of reads in a sample. Of more keys, evenly spaced ones are read.
const READS: usize = 16;

impl ActiveRun<'_> {
    /// Compares some keys again and again. A run at the maximum rate is a benchmark, and is not disturbed.
    pub(in crate::run) async fn sample_replicas(&self) -> Infallible {
        let is_benchmark = self.plan.rate.per_second().is_none();
        let converges = convergence_timeout(self.plan, self.target.description()).is_some();
        if is_benchmark || !converges || !self.target.reads_locally() || self.commands.is_some() {
            return std::future::pending().await;
        }

        let nodes = self.target.client_nodes();
        let pause = PAUSE_MIN.max(self.plan.duration.duration() / SAMPLES_MAX);
        loop {
            let written = self.clients.recorder.written_keys();
            let all = self.plan.workload.final_reads(&written, Consistency::Local);
            let step = all.len().div_ceil(READS).max(1);
            let reads: Vec<Op> = all.into_iter().step_by(step).collect();

            let from = self.clock.now();
            let answers = join_all(nodes.iter().map(|node| self.sample(*node, &reads))).await;
            let took = Window { from, to: self.clock.now() };

            let asked = reads.len();
            let comparison = Replicas::new(&nodes, reads).update(answers, asked, took);
            self.events.emit(Event::Compared(comparison));

            // Keep the store busy for at most a fifth of the time, but return soon after a timeout.
            let idle = Duration::from_micros(took.length().0 * 4);
            tokio::time::sleep(idle.clamp(pause, pause * 5)).await;
        }
    }

    /// Sends reads to a node, past any partition, until one gets no answer.
    async fn sample(&self, node: NodeId, reads: &[Op]) -> Answers {
        let mut answers = Answers::new();
        // A paused node would delay the sample by the timeout of a read.
        if !self.cluster.status().borrow().answers(node) {
            return answers;
        }

        let mut client = self.clients.direct(node);
        for (index, read) in reads.iter().enumerate() {
            let outcome = client.call_final(read).await;
            if !is_answer(&outcome) || client.redirected_to().is_some_and(|other| other != node) {
                break;
            }
            answers.insert(index, outcome);
        }
        answers
    }
}
