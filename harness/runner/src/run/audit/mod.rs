//! The final audit, which examines the healed cluster in the same way for every workload and model.
//!
//! 1. Read the final state: [`settle`], [`compare`] the replicas, and send the [`final_reads`].
//! 2. [`rewrite`] some keys, and read them again.
//! 3. [`restart`] all nodes, and repeat both steps.
//!
//! The order matters, because each step can hide damage: a read can repair a replica, a write can
//! repair a key, and a restart can repair a node. For example, if a fault lost the last write to a
//! key, rewriting that key first would erase the evidence. For the same reason, we stop as soon as
//! a violation is proven. The audit decides nothing else: its operations go into the history, where
//! the checkers judge them along with the load.

mod compare;
mod connections;
mod final_reads;
mod followers;
mod other_nodes;
mod replicas;
mod restart;
mod rewrite;
pub(super) mod sample;
mod settle;
mod watches;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consistency_checker::check::failing_final_state;
use futures_util::future::try_join_all;
use splitbrain_history::operation::{Consistency, Key, NodeId};
use splitbrain_history::{History, Micros};
use splitbrain_judge::ongoing;
use splitbrain_record::{Event, KnownBug, Phase, Restart, Settling};
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_workloads::WorkloadSpec;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::run::audit::compare::{begin_comparison, compare, is_late};
use crate::run::audit::final_reads::send_final_reads;
use crate::run::audit::followers::read_at_followers;
use crate::run::audit::other_nodes::ask_other_nodes;
use crate::run::audit::restart::restart_all;
use crate::run::audit::rewrite::rewrite_keys;
use crate::run::audit::settle::{catch_up_timeout, may_lose_nodes, settle};
use crate::run::load::clients::ClientPool;
use crate::run::owners::refresh_owners;
use crate::run::phases::close_connections;
use crate::run::preflight::replication::while_nudging;
use crate::run::tolerated::{record_known_bugs, retired_nodes};
use crate::run::{Run, Workload};
use crate::suite::plan::PlannedRun;

pub(super) use self::compare::convergence_timeout;
pub(super) use self::restart::planned_restart;
use splitbrain_testbed::status::ClusterStatus;

use super::commands::CommandLoad;
use super::evaluate::read_history;
use crate::suite::stop::is_provable_early;

/// How long we wait before retrying a request. A store may reject requests instantly throughout an
/// election.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The points at which the audit reads the final state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Healed,
    Rewritten,
    Restarted,
    RewrittenAfterRestart,
}

/// Audits all workloads, stopping early if the audit's deadline passes. `before` is the cluster's
/// status before the load, and `load` is how long the load lasted.
pub(super) async fn audit(
    run: &Run<'_>,
    before: &ClusterStatus,
    load: Duration,
) -> anyhow::Result<()> {
    // A slow store also wrote less, so the time needed to read its data is proportional to the
    // load's duration.
    let limit = 5 * (load + catch_up_timeout(run.plan, &run.target))
        + 2 * run.target.description().timeouts().start
        + run
            .main_workload()
            .commands
            .as_ref()
            .map_or(Duration::ZERO, CommandLoad::time_for_finals);
    let deadline =
        timeout(2 * limit, sleep_unstarved(&run.events, run.clock, run.clock.now(), limit));
    tokio::select! {
        result = run_stages(run, before) => result?,
        _ = deadline => run.events.emit(Event::AuditTimedOut),
    }
    close_connections(run).await
}

/// Takes all workloads through each stage together, because the restart affects them all.
async fn run_stages(run: &Run<'_>, before: &ClusterStatus) -> anyhow::Result<()> {
    run.events.emit(Event::Phase(Phase::Quiesce));
    run_stage(run, Stage::Healed, before).await?;
    if run.built_in_workloads().next().is_none() || has_new_damage(run).await? {
        return Ok(());
    }

    // Don't wait again for replicas that are still missing.
    let before = &run.cluster.status().borrow().clone();
    if may_write(&run.target) {
        run.events.emit(Event::Phase(Phase::Rewrite));
        run_stage(run, Stage::Rewritten, before).await?;
    }

    let restart = planned_restart(run.plan, run.target.description());
    if restart == Restart::Nothing || has_new_damage(run).await? {
        return Ok(());
    }
    if !restart_all(run, restart).await? {
        return Ok(());
    }

    run_stage(run, Stage::Restarted, before).await?;
    if may_write(&run.target) && !has_new_damage(run).await? {
        run_stage(run, Stage::RewrittenAfterRestart, before).await?;
    }
    Ok(())
}

async fn run_stage(run: &Run<'_>, stage: Stage, before: &ClusterStatus) -> anyhow::Result<()> {
    try_join_all(run.workloads().map(|workload| examine(workload, stage, before))).await?;
    Ok(())
}

/// Runs one stage for this workload.
async fn examine(
    workload: &Workload<'_>,
    stage: Stage,
    before: &ClusterStatus,
) -> anyhow::Result<()> {
    // Final commands may change the data, so they run only once.
    if let Some(commands) = &workload.commands {
        if stage == Stage::Healed {
            settle(workload, stage, before).await;
            commands.run_finals().await?;
        }
        return Ok(());
    }

    let keys = match stage {
        Stage::Healed | Stage::Restarted => workload.clients.recorder.written_keys(),
        Stage::Rewritten | Stage::RewrittenAfterRestart => rewrite_keys(workload, stage).await?,
    };
    if matches!(stage, Stage::Rewritten | Stage::RewrittenAfterRestart) && keys.is_empty() {
        return Ok(());
    }

    // Without a leader there are no positions to wait for, and waiting would count as convergence.
    if stage == Stage::Healed && !has_one_leader(&workload.target) {
        read_final_state(workload, stage, &keys, &Settling::NoPositions).await?;
        settle(workload, stage, before).await;
        return Ok(());
    }

    let settling = while_nudging(workload, settle(workload, stage, before)).await;
    if stage == Stage::Restarted && matches!(settling, Settling::Never { .. }) {
        return Ok(());
    }
    read_final_state(workload, stage, &keys, &settling).await
}

/// Compares the replicas of `keys`, then sends the final reads for them.
///
/// A write that one read misses may only be late: it can sit in a lagging follower's log, or in a
/// hinted handoff. So we keep rereading the affected keys until nothing is missing or time runs out.
/// The earlier reads stay in the history, where they are stale unless the guarantee allows that.
async fn read_final_state(
    workload: &Workload<'_>,
    stage: Stage,
    keys: &BTreeSet<Key>,
    settling: &Settling,
) -> anyhow::Result<()> {
    let mut reads = workload.plan.workload.final_reads(keys, Consistency::Linearizable);
    // In a sharded store, we need each key's owner to know which nodes hold a replica.
    refresh_owners(&workload.target, &workload.cluster, &reads).await;

    let mut comparison = begin_comparison(workload, stage, keys, settling).await?;
    while_nudging(workload, compare(workload, &mut comparison)).await?;

    if stage == Stage::Healed {
        workload.events.emit_own(Event::Phase(Phase::FinalReads));
        if !matches!(settling, Settling::Never { .. }) {
            read_at_followers(workload, &reads).await?;
        }
    }

    loop {
        // Decide this before reading, so that the last reads start after the deadline.
        let may_repeat = !is_late(&workload.events, &comparison) && may_read_again(workload.plan);
        send_final_reads(workload, &reads).await?;
        if !may_repeat {
            return ask_other_nodes(workload).await;
        }
        let Some(failing) = with_history(
            &workload.clients,
            &workload.events,
            &workload.directory,
            failing_final_state,
        )
        .await?
        else {
            return Ok(());
        };

        // Only repeat the failing reads. Repeating a correct read would give it another chance to
        // be stale.
        let again = workload.plan.workload.final_reads(&failing, Consistency::Linearizable);
        if !again.is_empty() {
            reads = again;
        }
        comparison.suspects = failing;

        // A new leader may only learn what is committed from its first write.
        while_nudging(workload, sleep(RETRY_PAUSE.max(comparison.elapsed() / 4))).await;
        compare(workload, &mut comparison).await?;
    }
}

/// Returns whether the checkers would still notice a forbidden miss after a second read. For queues,
/// logs and jobs they only judge the last read, so at the strongest level there must be no other.
fn may_read_again(plan: &PlannedRun) -> bool {
    use WorkloadSpec::{Jobs, Log, Queue};

    let mut known = plan.known.iter().flat_map(KnownBug::anomalies);
    !matches!(plan.workload, Jobs(_) | Log(_) | Queue(_))
        || plan.consistency.is_some_and(|level| !level.is_strongest())
        || known.any(is_provable_early)
}

/// Returns whether the audit must stop, because its next step could repair damage that fails the run.
async fn has_new_damage(run: &Run<'_>) -> anyhow::Result<bool> {
    record_known_bugs(run.plan, &run.cluster, &run.events).await?;
    for workload in run.built_in_workloads() {
        let events = workload.events.records();
        if with_history(&workload.clients, &workload.events, &workload.directory, move |history| {
            ongoing::has_new_damage(&events, history)
        })
        .await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Calls a function with the history so far, on a thread where it's safe to block.
pub(super) async fn with_history<T: Send + 'static>(
    clients: &Arc<ClientPool>,
    events: &EventLog,
    directory: &RunDirectory,
    function: impl FnOnce(History) -> T + Send + 'static,
) -> anyhow::Result<T> {
    let recorder = clients.recorder.clone();
    let path = directory.history();
    let retired = retired_nodes(events);
    let apply = move || {
        recorder.flush()?;
        let mut history = read_history(&path)?;
        history.header.without_clients.extend(retired);
        Ok(function(history))
    };
    spawn_blocking(apply).await?
}

/// Returns the client-facing members whose processes are still running.
pub(super) async fn running_nodes(
    plan: &PlannedRun,
    target: &Target,
    cluster: &Cluster,
) -> Vec<NodeId> {
    let mut exited = cluster.exited_nodes().await;
    if may_lose_nodes(plan, target) {
        exited.extend(cluster.status().borrow().silent_nodes());
    }
    target.client_nodes().into_iter().filter(|node| !exited.contains(node)).collect()
}

/// Extends the timeout for a wait that started at `from`, adding any time in which the store was
/// starved of CPU.
pub(super) fn extended(events: &EventLog, timeout: Duration, from: Micros) -> Duration {
    timeout + Duration::from_micros(events.starved_since(from).0)
}

/// Sleeps until `limit` has passed since `from`, not counting time in which the store was starved
/// of CPU.
pub(super) async fn sleep_unstarved(
    events: &EventLog,
    clock: Clock,
    from: Micros,
    limit: Duration,
) {
    let elapsed = || Duration::from_micros((clock.now() - from).0);
    while let Some(rest) = extended(events, limit, from).checked_sub(elapsed()) {
        sleep(rest).await;
    }
}

/// Returns whether the healed store must accept writes without an operator's help.
pub(super) fn may_write(target: &Target) -> bool {
    target.description().admin.final_write != Some(false)
}

pub(super) fn has_one_leader(target: &Target) -> bool {
    target.description().general.leaders.is_one()
}

pub(super) fn settle_timeout(target: &Target) -> Duration {
    target.description().timeouts().settle
}
