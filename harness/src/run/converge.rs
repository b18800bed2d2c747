//! Compares the nodes of an eventually consistent store: by samples during the load, and after the heal
//! until they agree.
//!
//! These reads bypass the proxies and are not part of the history, whose size must not depend on how
//! slowly a store replicates. Each round is an event. Only the round that confirms the result is
//! recorded, as the final local reads.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_reports::measure::{Window, convergence};
use splitbrain_reports::record::{Bound, Event, Metric};
use splitbrain_workloads::history::{
    History, Micros, Operation, OperationId, Operations, Timestamp,
};
use splitbrain_workloads::judge::{Options, judge};
use splitbrain_workloads::operation::{ClientId, NodeId, Op, Outcome, Reason};
use tokio::time::sleep;

use super::Run;
use super::evaluate::read_history;
use super::replicas::{Answers, Replicas};
use crate::store::Target;
use crate::store::description::Description;
use crate::suite::plan::PlannedRun;
use crate::testbed::clock::micros;

/// The default of `convergence-timeout`.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two rounds after the heal. It grows by 2 % of the time that has passed.
const PAUSE: Duration = Duration::from_millis(100);

/// The shortest pause between two samples during the load.
const SAMPLE_PAUSE: Duration = Duration::from_millis(400);

/// The number of reads in a sample. Of a workload with more keys, evenly spaced ones are read.
const SAMPLE_READS: usize = 16;

/// A node that fails a read this often is silent for the rest of the round.
const ATTEMPTS: usize = 2;

/// Returns the time that the healed nodes have to converge; `None` if log positions show when they are
/// done. It is at least twice the limit of the gate, so that late nodes break the gate instead of being
/// reported as divergent.
pub(super) fn timeout(plan: &PlannedRun, target: &Target) -> Option<Micros> {
    let twice_the_gate = plan.gates.iter().find_map(|gate| match (gate.metric, gate.bound) {
        (Metric::Convergence, Bound::Time(limit)) => Some(Micros(limit.0 * 2)),
        _ => None,
    });
    let Description { leaders, convergence_timeout, .. } = target.description();
    let is_eventual = plan.consistency.is_some_and(|level| level.conflicts().is_some());
    let timeout = micros(convergence_timeout.map_or(TIMEOUT, |timeout| timeout.duration()));
    // Nodes would agree at once on the data of a workload that has no local reads.
    let is_comparable = !plan.workload.local_operations().is_empty();
    (is_comparable && (!leaders.is_one() || is_eventual || twice_the_gate.is_some()))
        .then(|| timeout.max(twice_the_gate.unwrap_or_default()))
}

impl Run<'_> {
    /// Returns whether the run waits for convergence.
    pub(super) fn converges(&self) -> bool {
        timeout(self.plan, &self.target).is_some()
    }

    /// Compares a sample of the keys again and again, for the timeline. A run at the maximum rate is
    /// a benchmark, and is not disturbed.
    pub(super) async fn sample_replicas(&self) -> Infallible {
        let is_benchmark = self.plan.rate.per_second().is_none();
        if !self.converges() || !self.target.reads_locally() || is_benchmark {
            return std::future::pending().await;
        }
        let nodes = self.target.client_nodes();
        let reads = self.plan.workload.local_operations();
        let step = reads.len().div_ceil(SAMPLE_READS).max(1);
        let reads: Vec<Op> = reads.into_iter().step_by(step).collect();
        loop {
            let mut replicas = Replicas::new(&nodes, reads.clone());
            let (from, all) = (self.clock.now(), replicas.all());
            let sample = |node: NodeId| {
                // A paused node would delay the sample by the timeout of its reads.
                let answers = self.cluster.status().borrow().answers(node);
                self.read_directly(node, &reads, if answers { &all } else { &[] })
            };
            let round = join_all(nodes.iter().copied().map(sample)).await;
            let took = Window { from, to: self.clock.now() };
            self.events.emit(Event::Compared(replicas.update(round, all.len(), took)));
            // Keep the store busy for at most a fifth of the time, but return soon after a timeout.
            let pause = Duration::from_micros(took.length().0 * 4);
            sleep(pause.clamp(SAMPLE_PAUSE, SAMPLE_PAUSE * 5)).await;
        }
    }

    /// Waits until the nodes agree or the timeout passes, and makes the final local reads. `healed` is
    /// the time from which convergence is measured.
    ///
    /// Nodes can also agree because an acknowledged write still waits in a queue or a hint. So while
    /// the checkers would fail the agreed state, the wait goes on. Without local reads, the ordinary
    /// reads of the nodes are compared, which delays the final reads but measures nothing.
    pub(super) async fn converge(&self, healed: Micros) -> anyhow::Result<()> {
        let Some(timeout) = timeout(self.plan, &self.target) else { return Ok(()) };
        let is_local = self.target.reads_locally();
        let reads = match is_local {
            true => self.plan.workload.local_operations(),
            false if self.plan.consistency.is_none_or(|level| level.is_strongest()) => {
                return Ok(());
            }
            false => self.plan.workload.final_operations(),
        };
        let nodes = self.running_nodes().await;
        let is_measured = is_local && nodes.len() == self.target.client_nodes().len();
        let deadline = Micros(self.clock.now().0 + timeout.0);
        let (mut replicas, mut rounds) = (Replicas::new(&nodes, reads), Vec::new());
        // The start of the last agreement that the checkers failed.
        let mut incomplete = None;
        let mut is_last = false;
        loop {
            let from = self.clock.now();
            let unsettled = Some(replicas.unsettled()).filter(|some| !some.is_empty() && !is_last);
            let asked = unsettled.unwrap_or_else(|| replicas.all());
            let ask = |node: &NodeId| self.read_directly(*node, &replicas.reads, &asked);
            let round = match is_last && is_local {
                true => self.read_at_each(&nodes, &replicas.reads).await?,
                false => join_all(nodes.iter().map(ask)).await,
            };
            let now = self.clock.now();
            let round = replicas.update(round, asked.len(), Window { from, to: now });
            if is_measured {
                self.events.emit(Event::Compared(round.clone()));
            }
            rounds.push(round);

            // A round over many keys is slow, and what it read first may be outdated when it ends.
            let is_late = from >= deadline;
            let is_over = match convergence::agreement(healed, &rounds) {
                None => is_late,
                // An agreement gets the time to become stable, unless the data never stops changing.
                Some(agreement) if !agreement.is_stable => from.0 >= deadline.0 + timeout.0 * 2,
                Some(_) if is_late || is_last => true,
                Some(agreement) if incomplete == Some(agreement.since) => false,
                Some(agreement) => {
                    let is_complete = self.passes_with(&replicas).await?;
                    incomplete = (!is_complete).then_some(agreement.since);
                    is_complete
                }
            };
            match (is_over, is_last) {
                (true, true) => return Ok(()),
                (true, false) => {}
                (false, _) => sleep(PAUSE + Duration::from_micros((now.0 - healed.0) / 50)).await,
            }
            is_last = is_over;
        }
    }

    /// Sends the reads with the indices `asked` to a node, until one gets no answer.
    async fn read_directly(&self, node: NodeId, reads: &[Op], asked: &[usize]) -> Answers {
        let mut client = self.clients.direct(node);
        let mut answers = Answers::new();
        'reads: for &index in asked {
            for _ in 0..ATTEMPTS {
                let mut outcome = client.call_final(&reads[index]).await;
                if client.redirected_to().is_some_and(|other| other != node) {
                    outcome = Outcome::Fail(Reason::new("redirected"));
                }
                // A follower may refuse all ordinary reads.
                let has_no_copy = match reads[index].is_local() {
                    true => outcome.is_no_replica(),
                    false => outcome.is_refusal(),
                };
                if has_no_copy || matches!(outcome, Outcome::Ok(_)) {
                    answers.insert(index, outcome);
                    continue 'reads;
                }
            }
            break;
        }
        answers
    }

    /// Returns whether the checkers would accept final reads that return what the nodes hold now.
    async fn passes_with(&self, replicas: &Replicas) -> anyhow::Result<bool> {
        let mut finals = Vec::new();
        for (node, answers) in &replicas.answers {
            let reads = answers.iter().map(|(index, answer)| (&replicas.reads[*index], answer));
            let reads = reads.filter(|(read, _)| read.is_local());
            finals.extend(reads.map(|(read, answer)| (*node, read.clone(), answer.clone())));
        }
        for (index, read) in self.plan.workload.final_operations().into_iter().enumerate() {
            let first = replicas.replies(index).next();
            finals.extend(first.map(|(node, reply)| (node, read, Outcome::Ok(reply.clone()))));
        }
        let (recorder, path) = (self.clients.recorder.clone(), self.directory.history());
        let (client, now) = (self.clients.next_id(), self.clock.now());
        let check = move || {
            recorder.flush()?;
            let history = with_final_reads(read_history(&path)?, finals, client, now)?;
            let judgements = judge(&history, Options::default()).judgements;
            let anomalies = judgements.iter().flat_map(|judgement| &judgement.anomalies);
            let mut proofs = anomalies.flat_map(|anomaly| &anomaly.operations);
            Ok(!proofs.any(|id| history.operation(*id).client == client))
        };
        tokio::task::spawn_blocking(check).await?
    }
}

/// Completes the history of a run in progress with final reads of one client, made at the time `at`.
fn with_final_reads(
    history: History,
    reads: Vec<(NodeId, Op, Outcome)>,
    client: ClientId,
    at: Micros,
) -> anyhow::Result<History> {
    let mut operations = history.operations.into_vec();
    // An operation has at most two events.
    let sequence = (2 * operations.len() as u64..).step_by(2);
    operations.extend(reads.into_iter().zip(sequence).map(|((node, op, outcome), seq)| {
        Operation {
            id: OperationId(0),
            client,
            node: Some(node),
            op,
            is_final: true,
            via: None,
            waited: Micros(0),
            invoked: Timestamp { seq, at },
            completed: Some(Timestamp { seq: seq + 1, at }),
            outcome,
        }
    }));
    Ok(History { header: history.header, operations: Operations::new(operations)?, complete: true })
}
