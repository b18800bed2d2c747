//! Compares the replicas by local reads, in rounds, until they agree or time is up.
//!
//! All rounds are final reads in the history, and the checkers take the last answer of each node. Under
//! eventual consistency each round is also an event, from which the judge measures convergence.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Consistency, Key, Op, Outcome};
use splitbrain_judge::measure::{Window, convergence};
use splitbrain_record::{Bound, Event, Metric, ReplicaComparison, Settling};
use splitbrain_targets::Target;
use splitbrain_targets::description::Description;
use splitbrain_testbed::clock::{Clock, micros};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;

use super::Stage;
use super::connections::{clients_for, shares};
use super::replicas::{Answers, Replicas};
use crate::run::Workload;
use crate::run::audit::settle::catch_up_timeout;
use crate::run::audit::{extended, running_nodes, settle_timeout};
use crate::run::load::clients::Worker;
use crate::suite::plan::PlannedRun;

/// The pause between two rounds. It grows by 4 % of the time that has passed.
const PAUSE: Duration = Duration::from_millis(100);

/// A node that fails this many reads in a row is silent for the rest of the round.
const FAILURES_MAX: usize = 2;

/// Data that keeps changing is compared for at most this many timeouts.
const TIMEOUTS_MAX: u32 = 3;

/// Returns the time that the healed nodes have to converge; `None` if log positions show when they are
/// done. It is at least twice the limit of the gate, so that late nodes break the gate instead of being
/// reported as divergent.
pub(in crate::run) fn convergence_timeout(
    plan: &PlannedRun,
    description: &Description,
) -> Option<Micros> {
    let twice_the_gate = plan.gates.iter().find_map(|gate| match (gate.metric, gate.bound) {
        (Metric::Convergence, Bound::Time(limit)) => Some(Micros(limit.0 * 2)),
        _ => None,
    });

    let is_eventual = plan.consistency.is_some_and(|level| level.conflicts().is_some());
    let is_measured =
        !description.general.leaders.is_one() || is_eventual || twice_the_gate.is_some();
    let is_comparable = !plan.workload.first_reads(Consistency::Local).is_empty();

    let timeout = micros(description.timeouts().settle).max(twice_the_gate.unwrap_or_default());
    (is_measured && is_comparable).then_some(timeout)
}

/// A comparison in progress.
pub(super) struct Comparison {
    /// The same number for each node, in their order. Empty if the target or the workload has no local reads.
    clients: Vec<Worker>,
    replicas: Replicas,
    rounds: Vec<ReplicaComparison>,
    /// The keys that are read again once the replicas agree. If it is empty, all keys are.
    pub(super) suspects: BTreeSet<Key>,
    /// Whether convergence is measured, so that an agreement counts only if it lasts.
    is_converging: bool,
    /// The time for which replicas may differ.
    timeout: Duration,
    /// The time for which a node may fail to answer.
    silence_timeout: Duration,
    clock: Clock,
    /// The time from which the judge measures convergence.
    healed: Micros,
    began: Micros,
}

impl Comparison {
    pub(super) fn elapsed(&self) -> Duration {
        Duration::from_micros(self.clock.now().0 - self.began.0)
    }

    /// Returns whether the last round ends the comparison. Times count to the beginning of that round,
    /// because what it read first may be outdated when it ends. `extended` adds to a timeout the time in
    /// which the machine was starved.
    fn is_over(&self, extended: impl Fn(Duration) -> Duration) -> bool {
        let last = self.rounds.last().expect("a round was made");
        let since = |time: Micros| Duration::from_micros(last.began.0 - time.0);
        let elapsed = since(self.began);
        if elapsed >= extended(self.silence_timeout) * TIMEOUTS_MAX {
            return true;
        }

        if self.is_converging
            && let Some(agreement) = convergence::agreement(self.healed, &self.rounds)
        {
            return agreement.is_stable;
        }
        if !last.silent.is_empty() {
            return elapsed >= extended(self.silence_timeout);
        }

        // A replica that is still catching up is late, and not divergent.
        let last_change = self.rounds.iter().rfind(|round| round.changed);
        let is_changing = last_change.is_some_and(|round| since(round.began) < self.timeout / 4);
        last.differing == 0 || (elapsed >= extended(self.timeout) && !is_changing)
    }
}

/// Prepares a comparison of the replicas: chooses the nodes, connects to them, and sets the time that
/// they get to agree. `settling` says whether the nodes have caught up with the log. Some runs also
/// measure convergence: the time from `healed` until the replicas agree.
pub(super) async fn begin_comparison(
    workload: &Workload<'_>,
    stage: Stage,
    keys: &BTreeSet<Key>,
    healed: Micros,
    settling: &Settling,
) -> anyhow::Result<Comparison> {
    let mut nodes = running_nodes(workload.plan, &workload.target, &workload.cluster).await;
    let measures_convergence =
        convergence_timeout(workload.plan, workload.target.description()).is_some();
    if !measures_convergence && let Settling::Never { behind, .. } = settling {
        // Nodes that never caught up already fail the gate `settled`. Leave them out, so that the data
        // they lack is not also reported as a divergence.
        nodes.retain(|node| !behind.contains(node));
    }
    let timeout =
        comparison_timeout(workload.plan, &workload.target, &workload.cluster, stage, settling);

    // Without local reads there are no clients, and nothing is compared.
    let reads = workload.plan.workload.final_reads(keys, Consistency::Local);
    let mut clients = Vec::new();
    if workload.target.reads_locally() && !reads.is_empty() {
        for node in
            nodes.iter().flat_map(|node| std::iter::repeat_n(node, clients_for(reads.len())))
        {
            clients.push(workload.clients.auditor(*node).await?);
        }
    }

    Ok(Comparison {
        clients,
        replicas: Replicas::new(&nodes, reads),
        rounds: Vec::new(),
        suspects: BTreeSet::new(),
        // To measure convergence, an agreement must last, and the rounds are emitted for the judge.
        is_converging: measures_convergence && stage == Stage::Healed,
        // Replicas may differ for `timeout`, and a node may fail to answer for `silence_timeout`.
        timeout,
        silence_timeout: timeout.max(settle_timeout(&workload.target)),
        clock: workload.clock,
        healed,
        began: workload.clock.now(),
    })
}

/// Returns the time for which replicas may differ.
fn comparison_timeout(
    plan: &PlannedRun,
    target: &Target,
    cluster: &Cluster,
    stage: Stage,
    settling: &Settling,
) -> Duration {
    // Right after a restart, even the leader may not know what is committed.
    let have_caught_up = stage != Stage::Restarted
        && !matches!(settling, Settling::NoPositions | Settling::HasPrimary)
        && cluster.status().borrow().has_positions();

    // A store may count an entry as applied shortly before a read can see it.
    if have_caught_up && convergence_timeout(plan, target.description()).is_none() {
        return settle_timeout(target) / 4;
    }
    catch_up_timeout(plan, target)
}

/// Returns whether the time for which replicas may differ is over.
pub(super) fn is_late(events: &EventLog, comparison: &Comparison) -> bool {
    comparison.elapsed() >= extended(events, comparison.timeout, comparison.began)
}

/// Makes at least one more round, and continues until the comparison is over.
pub(super) async fn compare(workload: &Workload<'_>, comparison: &mut Comparison) {
    while !comparison.clients.is_empty() {
        compare_once(workload, comparison).await;
        if comparison.is_over(|timeout| extended(&workload.events, timeout, comparison.began)) {
            return;
        }
        tokio::time::sleep(PAUSE + comparison.elapsed() / 25).await;
    }
}

/// Repeats the reads whose responses differ. If all agree, it rereads the suspect keys, or every key.
async fn compare_once(workload: &Workload<'_>, comparison: &mut Comparison) {
    let Comparison { clients, replicas, suspects, .. } = comparison;
    let mut asked = replicas.unsettled();
    // An agreement on a few keys would not show that the replicas have converged.
    if asked.is_empty() && !comparison.is_converging {
        asked = replicas.all();
        asked.retain(|index| suspects.contains(replicas.reads[*index].key()));
    }
    if asked.is_empty() {
        asked = replicas.all();
    }

    let from = workload.clock.now();
    let per_node = clients_for(replicas.reads.len());
    let reading = clients
        .chunks_mut(per_node)
        .map(|of_node| read_node(&workload.cluster, of_node, &replicas.reads, &asked));
    let answers = join_all(reading).await;
    let round = replicas.update(answers, asked.len(), Window { from, to: workload.clock.now() });

    let has_all_nodes = clients.len() == per_node * workload.target.client_nodes().len();
    if comparison.is_converging && has_all_nodes {
        workload.events.emit_own(Event::Compared(round.clone()));
    }
    comparison.rounds.push(round);
}

/// Divides the reads among the clients of one node.
async fn read_node(
    cluster: &Cluster,
    clients: &mut [Worker],
    reads: &[Op],
    asked: &[usize],
) -> Answers {
    let work = clients.iter_mut().zip(shares(asked));
    let answers = join_all(work.map(|(client, share)| read_locally(cluster, client, reads, share)));
    answers.await.into_iter().flatten().collect()
}

/// Sends the `reads` with the indices `asked` to the node of `client`, and returns its answers by
/// index. An answer after a redirect shows another node's replica, so it counts as a failure. Gives up
/// after [`FAILURES_MAX`] failures in a row.
async fn read_locally(
    cluster: &Cluster,
    client: &mut Worker,
    reads: &[Op],
    asked: &[usize],
) -> Answers {
    let status = cluster.status();
    let mut answers = Answers::new();
    let mut failures = 0;

    for &index in asked {
        let read = &reads[index];
        // In a sharded store, the node may have no replica of the key. That is recorded as its answer.
        let lacks_replica = |key| status.borrow().is_no_replica(client.node(), key);
        if read.keys().into_iter().any(lacks_replica) {
            answers.insert(index, client.skip_final_read(read));
            continue;
        }

        let outcome = client.final_read(read).await;
        if is_answer(&outcome) && !client.was_redirected() {
            answers.insert(index, outcome);
            failures = 0;
        } else {
            failures += 1;
        }
        if failures == FAILURES_MAX {
            break;
        }
    }
    answers
}

/// Returns whether a final read need not be repeated. After an invalid answer the run cannot pass.
pub(super) fn is_answer(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(_)) || outcome.is_no_replica() || outcome.as_invalid().is_some()
}
