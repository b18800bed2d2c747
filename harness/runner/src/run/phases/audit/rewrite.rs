//! Writes again to the keys that a fault is most likely to have left locked.
//!
//! For example, if a node is killed in the middle of a transaction, the store may never release
//! that transaction's lock on a key. The load has retired the key by now, so only another write
//! will reveal that it's stuck.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use consistency_checker::check::failing_final_state;
use futures_util::future::try_join_all;
use splitbrain_history::operation::{ClientId, Key, NodeId, Op, OpKind, Value};
use splitbrain_history::{History, Kind, Micros, Origin};
use splitbrain_judge::measure::serving::Deadline;
use splitbrain_record::{Event, KnownBug, Window};
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::events::EventLog;
use splitbrain_workloads::rewrite::{self, LastWrite};
use splitbrain_workloads::{WorkloadSpec, written_keys};
use tokio::time::sleep;

use crate::run::phases::audit::connections::Connections;
use crate::run::phases::audit::connections::RETRY_PAUSE;
use crate::run::phases::audit::connections::connect;
use crate::run::phases::audit::stage::Stage;
use crate::run::phases::audit::watches::patient;
use crate::run::shared::clients::ClientPool;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::history::with_history;
use crate::run::shared::nodes::running_nodes;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;
use crate::suite::stop::is_provable_early;

/// How many extra keys we sample per fault, to cover the writes that it interrupted.
const KEYS_PER_FAULT: usize = 16;

/// The smallest sample.
const KEYS_MIN: usize = 32;

/// The sample size after a crash image. It can be small, because a search tests hundreds of images.
const KEYS_PER_IMAGE: usize = 4;

/// Each rewrite round gets its own value range, because the checkers need unique values.
const VALUES_PER_ROUND: i64 = 100_000_000;

/// How long we give watches to open before the first write.
const WATCH_HEAD_START: Duration = Duration::from_millis(200);

/// We keep trying this long past the deadline, because starvation is reported with a delay.
const OVERTIME: Micros = Micros(500_000);

/// Tracks the failed attempts on one key.
pub(super) struct Attempts<'a> {
    clock: Clock,
    events: &'a EventLog,
    op: &'a Op,
    /// The period from the first failure to the latest failure.
    failing: Option<Window>,
}

impl Attempts<'_> {
    /// Records a failure. Returns `false` once the failures are enough to fail the `serving` check.
    pub(super) fn try_again(&mut self) -> bool {
        let now = self.clock.now();
        let earlier = self.failing.unwrap_or(Window { from: now, to: now });
        self.failing = Some(Window { to: now, ..earlier });

        let proven = Window { to: earlier.to.saturating_sub(OVERTIME), ..earlier };
        let events = self.events.records();
        let deadline = Deadline::after_restart(&events).or_else(|| Deadline::from_events(&events));
        deadline.is_some_and(|deadline| !deadline.is_missed_by(proven, self.op))
    }
}

pub(super) fn attempts_at<'a>(events: &'a EventLog, clock: Clock, op: &'a Op) -> Attempts<'a> {
    Attempts { clock, events, op, failing: None }
}

/// Returns how many keys to sample, keeping the cost proportional to the load.
pub(super) fn sample_size(plan: &PlannedRun, clients: &Arc<ClientPool>) -> usize {
    if plan.image().is_some() {
        return KEYS_PER_IMAGE;
    }
    (clients.recorder.succeeded() as usize / 20).clamp(KEYS_MIN, 1_000)
}

/// Rewrites a sample of the keys, and returns the keys that may have changed.
pub(super) async fn rewrite_keys(
    workload: &Workload<'_>,
    stage: Stage,
) -> anyhow::Result<BTreeSet<Key>> {
    let history = with_history(workload, |history| history).await?;
    let faults = fault_periods(&workload.events);
    let mut writes = match workload.plan.image() {
        Some(_) => writes_after_image(workload, &history),
        // Each of these adds a new element, so a larger sample would reach no key that a fault has hit.
        None if history.header.kind == Kind::Set => rewrite::choose(&history, &faults, KEYS_MIN),
        None => writes_after_faults(workload, &history, &faults),
    };
    if !workload.plan.known.iter().flat_map(KnownBug::anomalies).all(is_provable_early) {
        // Leave damaged keys alone. Only the final reads can show a lost write, and after a rewrite
        // it would look like a stale read.
        let damaged = with_history(workload, failing_final_state).await?.unwrap_or_default();
        writes.retain(|write| !damaged.contains(write.op.key()));
    }

    if writes.is_empty() {
        return Ok(BTreeSet::new());
    }

    let nodes = running_nodes(workload.plan, &workload.target, &workload.cluster).await;
    // A recorded recovery has had an audit of its own.
    let was_audited = workload.plan.image().is_some_and(|image| image.earlier.is_some());
    let round = 2 * i64::from(was_audited) + i64::from(stage == Stage::RewrittenAfterRestart);
    let values = AtomicI64::new(rewrite::FIRST_VALUE + round * VALUES_PER_ROUND);

    // The load wouldn't notice if open watches stopped getting events, because its next watch picks
    // them up.
    let watches: Vec<_> = nodes.iter().filter_map(|node| last_watch(&history, *node)).collect();

    // The next look at the history would otherwise hold a second copy of it.
    let earlier = history.operations.len();
    drop(history);

    let watching = try_join_all(
        watches.iter().map(|(node, watch)| send_watch(&workload.clients, *node, watch)),
    );
    let writing = async {
        if !watches.is_empty() {
            sleep(WATCH_HEAD_START).await;
        }
        try_join_all(
            workload
                .clients
                .shares(&writes)
                .map(|share| rewrite_share(workload, &nodes, share, &values)),
        )
        .await
    };
    tokio::try_join!(watching, writing)?;

    with_history(workload, move |history| written_keys(&history.operations[earlier..])).await
}

/// Chooses a sample of the keys, and more for each fault that may have left some locked.
fn writes_after_faults(
    workload: &Workload<'_>,
    history: &History,
    faults: &[Range<Micros>],
) -> Vec<LastWrite> {
    let sample = sample_size(workload.plan, &workload.clients);
    let mut writes = rewrite::choose(history, faults, sample + KEYS_PER_FAULT * faults.len());

    // A set that is read by key is checked as registers, unless it also removes elements.
    let is_written_once = matches!(workload.plan.workload, WorkloadSpec::Set(_))
        && history.header.kind == Kind::Register;
    rewrite::thin_out(&mut writes, sample, is_written_once);
    writes
}

/// Chooses the writes that a recovered store must accept, even if it crashed before the load's
/// first write.
fn writes_after_image(workload: &Workload<'_>, history: &History) -> Vec<LastWrite> {
    let mut writes = rewrite::choose(history, &[], sample_size(workload.plan, &workload.clients));
    if writes.is_empty() {
        let mut load =
            std::iter::from_fn(|| workload.generator.lock().next(ClientId(0))).take(1_000);
        let first = load.find(|op| !op.is_read());
        let node = workload.cluster.client_nodes()[0];
        writes.extend(first.map(|op| LastWrite::unsent(&history.header.kind, op, node)));
    }
    writes
}

/// Returns the periods in which the faults were active.
fn fault_periods(events: &EventLog) -> Vec<Range<Micros>> {
    let period = |event| match event {
        Event::FaultEnded(fault) => Some(fault.in_force?..fault.healed?),
        _ => None,
    };
    events.records().into_iter().filter_map(|record| period(record.event)).collect()
}

async fn send_watch(clients: &Arc<ClientPool>, node: NodeId, watch: &Op) -> anyhow::Result<()> {
    clients.auditor(node).await?.call(&patient(watch), Origin::Rewrite).await;
    Ok(())
}

/// Rewrites keys from one client, stopping at the first key that stays unwritable.
async fn rewrite_share(
    workload: &Workload<'_>,
    nodes: &[NodeId],
    writes: &[LastWrite],
    values: &AtomicI64,
) -> anyhow::Result<()> {
    let mut client = connect(&workload.cluster, &workload.clients, nodes).await?;
    for write in writes {
        let mut attempts = attempts_at(&workload.events, workload.clock, &write.op);
        let mut last = write.clone();
        while !try_rewrite(&workload.target, &mut client, &mut last, values).await {
            if !attempts.try_again() {
                return Ok(());
            }
            sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

/// Tries the write that follows `last` on each node in turn. Returns whether we're done with the
/// key.
async fn try_rewrite(
    target: &Target,
    client: &mut Connections,
    last: &mut LastWrite,
    values: &AtomicI64,
) -> bool {
    // Without a single leader, a key may be locked on just one node, so we stick to the node that
    // last wrote it.
    let mut nodes = client.nodes_for(&last.op);
    nodes.retain(|node| has_one_leader(target) || *node == last.node);

    for &node in &nodes {
        let worker = client.at(node);
        let value = Value(values.fetch_add(1, Ordering::Relaxed));
        let Some(op) = last.successor(worker.id(), value) else { return true };

        last.outcome = worker.call(&op, Origin::Rewrite).await;
        last.op = op;
        if rewrite::is_done(&last.outcome) {
            return true;
        }
    }
    nodes.is_empty()
}

/// Returns a node's last successful final watch, which starts after all the events so far.
fn last_watch(history: &History, node: NodeId) -> Option<(NodeId, Op)> {
    let mut finals =
        history.operations.iter().filter(|read| read.is_final() && read.reply().is_some());
    let watch = finals.rfind(|read| read.node == Some(node) && read.op.kind() == OpKind::Watch)?;
    Some((node, watch.op.clone()))
}
