//! Compares the replicas using rounds of local reads, until they agree or time runs out.
//!
//! For example, if n3 is still missing a write in the first round, we pause and read again. If n3
//! has the write by the second round, the replicas agree. Every round goes into the history as
//! final reads, but the checkers only use each node's last response. Under eventual consistency, we
//! also emit each round as an event, so that the judge can measure convergence.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Consistency, Key, Op};
use splitbrain_judge::measure::convergence;
use splitbrain_record::{Event, ReplicaComparison, Settling, Window};
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;

use crate::run::phases::audit::connections::RETRY_PAUSE;
use crate::run::phases::audit::final_reads::send_final_reads;
use crate::run::phases::audit::patience::patience;
use crate::run::phases::audit::stage::Stage;
use crate::run::shared::clients::Auditor;
use crate::run::shared::clients::Worker;
use crate::run::shared::demands::catch_up_timeout;
use crate::run::shared::demands::convergence_timeout;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::nodes::running_nodes;
use crate::run::shared::replicas::Answers;
use crate::run::shared::replicas::Replicas;
use crate::run::shared::replicas::is_answer;
use crate::run::shared::waits::extended;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;

/// The base pause between rounds. We add 4 % of the time elapsed so far.
const PAUSE: Duration = Duration::from_millis(100);

/// After this many failed reads in a row, we treat a node as not responding until the round ends.
const FAILURES_MAX: usize = 2;

/// If the data keeps changing, we give up after this many timeouts.
const TIMEOUTS_MAX: u32 = 3;

/// A comparison in progress.
pub(super) struct Comparison {
    /// The clients, grouped in node order with the same number per node. Empty if the target or
    /// workload has no local reads.
    clients: Vec<Auditor>,
    replicas: Replicas,
    rounds: Vec<ReplicaComparison>,
    /// The keys to reread once the replicas agree. If empty, we reread all keys.
    pub(super) suspects: BTreeSet<Key>,
    /// Whether we're measuring convergence. If so, agreement only counts if it lasts.
    is_converging: bool,
    /// How long the replicas may differ.
    timeout: Duration,
    /// How long a node may go without responding.
    silence_timeout: Duration,
    /// How long the comparison may take, even if the data keeps changing.
    total_timeout: Duration,
    clock: Clock,
    /// The time from which the judge measures convergence.
    healed: Micros,
    began: Micros,
    /// When a node last responded to a read for the first time.
    advanced: Micros,
}

impl Comparison {
    pub(super) fn elapsed(&self) -> Duration {
        Duration::from_micros(self.clock.now().0 - self.began.0)
    }

    /// Returns whether the latest round ends the comparison. We measure time up to that round's
    /// start, because its first reads may be stale by the time it ends. `extended` lengthens a
    /// timeout by however long the machine was starved.
    fn is_over(&self, extended: impl Fn(Duration) -> Duration) -> bool {
        let last = self.rounds.last().expect("a round was made");
        let since = |time: Micros| Duration::from_micros(last.began.0 - time.0);
        let elapsed = since(self.began);
        if elapsed >= extended(self.total_timeout) {
            return true;
        }

        if self.is_converging
            && let Some(agreement) = convergence::agreement(self.healed, &self.rounds)
        {
            return agreement.is_stable;
        }
        if !last.silent.is_empty() {
            // A store that limits its request rate only serves some of the reads in each round.
            return since(self.advanced) >= extended(self.silence_timeout);
        }

        // A replica that's still catching up is slow, not divergent.
        let last_change = self.rounds.iter().rfind(|round| round.changed);
        let is_changing = last_change.is_some_and(|round| since(round.began) < self.timeout / 4);
        last.differing == 0 || (elapsed >= extended(self.timeout) && !is_changing)
    }
}

/// Prepares to compare the replicas: chooses the nodes, connects to them, and decides how long they
/// get to agree. `settling` says whether the nodes caught up with the log. Some runs also measure
/// convergence, which is the time from the heal until the replicas agree.
pub(super) async fn begin_comparison(
    workload: &Workload<'_>,
    stage: Stage,
    keys: &BTreeSet<Key>,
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
    let longest_timeout = timeout.max(settle_timeout(&workload.target));

    // Without local reads there are no clients, and nothing is compared.
    let reads = workload.plan.workload.final_reads(keys, Consistency::Local);
    let mut clients = Vec::new();
    if workload.target.reads_locally() && !reads.is_empty() {
        for node in nodes
            .iter()
            .flat_map(|node| std::iter::repeat_n(node, workload.clients.auditors_for(reads.len())))
        {
            clients.push(workload.clients.auditor(*node).await?);
        }
    }

    Ok(Comparison {
        clients,
        replicas: Replicas::new(&nodes, reads),
        rounds: Vec::new(),
        suspects: BTreeSet::new(),
        // When measuring convergence, agreement must last, and we emit the rounds for the judge.
        is_converging: measures_convergence && stage == Stage::Healed,
        // Replicas may differ for `timeout`, and a node may be unresponsive for `silence_timeout`.
        timeout,
        silence_timeout: patience(workload, longest_timeout),
        total_timeout: longest_timeout * TIMEOUTS_MAX,
        clock: workload.clock,
        healed: convergence::heal_time(&workload.events.records()).expect("the audit has begun"),
        began: workload.clock.now(),
        advanced: workload.clock.now(),
    })
}

/// Returns how long the replicas may differ.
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

/// Returns whether the replicas have used up their time to agree.
pub(super) fn is_late(events: &EventLog, comparison: &Comparison) -> bool {
    comparison.elapsed() >= extended(events, comparison.timeout, comparison.began)
}

/// Runs at least one more round, and continues until the comparison is over.
pub(super) async fn compare(
    workload: &Workload<'_>,
    comparison: &mut Comparison,
) -> anyhow::Result<()> {
    while !comparison.clients.is_empty() {
        compare_once(workload, comparison).await;
        if comparison.is_over(|timeout| extended(&workload.events, timeout, comparison.began)) {
            break;
        }

        if comparison.rounds.len() == 1 && !comparison.is_converging {
            read_differing_keys(workload, &comparison.replicas).await?;
        }
        tokio::time::sleep(PAUSE + comparison.elapsed() / 25).await;
    }
    Ok(())
}

/// Sends ordinary reads for the keys on which the replicas differ. The leader's copy may be the one
/// that is behind, and once the replicas agree, no read could show that it served that copy.
async fn read_differing_keys(workload: &Workload<'_>, replicas: &Replicas) -> anyhow::Result<()> {
    // Without a single leader, a read may repair the replicas that we are comparing.
    let keys = replicas.differing_keys();
    if keys.is_empty() || !has_one_leader(&workload.target) {
        return Ok(());
    }

    let reads = workload.plan.workload.final_reads(&keys, Consistency::Linearizable);
    send_final_reads(workload, &reads).await
}

/// Repeats the reads whose responses differ. If they all agree, rereads the suspect keys, or else
/// every key.
async fn compare_once(workload: &Workload<'_>, comparison: &mut Comparison) {
    let Comparison { clients, replicas, suspects, .. } = comparison;
    let mut asked = replicas.unsettled();
    // Agreement on just a few keys wouldn't show that the replicas have converged.
    if asked.is_empty() && !comparison.is_converging {
        asked = replicas.all();
        asked.retain(|index| suspects.contains(replicas.reads[*index].key()));
    }
    if asked.is_empty() {
        asked = replicas.all();
    }

    let from = workload.clock.now();
    let per_node = workload.clients.auditors_for(replicas.reads.len());
    let reading = clients
        .chunks_mut(per_node)
        .map(|auditors| read_node(workload, auditors, &replicas.reads, &asked));
    let answers = join_all(reading).await;
    let known = replicas.responses();
    let round = replicas.update(answers, asked.len(), Window { from, to: workload.clock.now() });
    if replicas.responses() > known {
        comparison.advanced = from;
    }

    let has_all_nodes = clients.len() == per_node * workload.cluster.client_nodes().len();
    if comparison.is_converging && has_all_nodes {
        workload.events.emit_own(Event::Compared(round.clone()));
    }
    comparison.rounds.push(round);
}

/// Divides the reads among one node's clients.
async fn read_node(
    workload: &Workload<'_>,
    clients: &mut [Auditor],
    reads: &[Op],
    asked: &[usize],
) -> Answers {
    let work = clients.iter_mut().zip(workload.clients.shares(asked));
    let answers =
        join_all(work.map(|(client, share)| read_locally(&workload.cluster, client, reads, share)));
    answers.await.into_iter().flatten().collect()
}

/// Sends the `reads` at the indices in `asked` to `client`'s node, and returns the responses by
/// index. A redirected response comes from another node's replica, so it counts as a failure. Gives
/// up after [`FAILURES_MAX`] failures in a row.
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
        // In a sharded store, the node may not hold this key. We record that as its response.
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
            if failures == FAILURES_MAX {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
    answers
}
