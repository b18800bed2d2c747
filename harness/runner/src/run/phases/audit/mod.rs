//! The final audit, which examines the healed cluster in the same way for every workload and model.
//!
//! 1. Read the final state: [`settle`], [`compare`] the replicas, and send the [`final_reads`].
//!    If a set's list lacks elements, [`lookups`] reads their keys.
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
mod lookups;
mod other_nodes;
mod patience;
mod restart;
mod retries;
mod rewrite;
mod settle;
mod stage;
mod watches;

use std::collections::BTreeSet;
use std::time::Duration;

use consistency_checker::check::failing_final_state;
use futures_util::future::try_join_all;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Consistency, Key};
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::ongoing;
use splitbrain_record::{Event, KnownBug, Phase, Restart, Settling};
use splitbrain_testbed::clock::micros;
use splitbrain_workloads::WorkloadSpec;
use tokio::time::{sleep, timeout};

use self::compare::compare;
use self::settle::settle;
use crate::run::phases::audit::compare::begin_comparison;
use crate::run::phases::audit::compare::is_late;
use crate::run::phases::audit::connections::RETRY_PAUSE;
use crate::run::phases::audit::final_reads::send_final_reads;
use crate::run::phases::audit::followers::read_at_followers;
use crate::run::phases::audit::lookups::look_up_unlisted;
use crate::run::phases::audit::other_nodes::ask_other_nodes;
use crate::run::phases::audit::other_nodes::forbids_stale_reads;
use crate::run::phases::audit::patience::{has_failed, note_failure};
use crate::run::phases::audit::restart::restart_all;
use crate::run::phases::audit::rewrite::rewrite_keys;
use crate::run::phases::audit::stage::Stage;
use crate::run::shared::context::Run;
use crate::run::shared::crash_lines::record_known_bugs;
use crate::run::shared::demands::catch_up_timeout;
use crate::run::shared::demands::has_one_leader;
use crate::run::shared::demands::may_write;
use crate::run::shared::demands::planned_restart;
use crate::run::shared::demands::settle_timeout;
use crate::run::shared::history::with_history;
use crate::run::shared::load::Load;
use crate::run::shared::nudge::while_nudging;
use crate::run::shared::owners::refresh_owners;
use crate::run::shared::voters::record_voters;
use crate::run::shared::waits::extended;
use crate::run::shared::waits::sleep_unstarved;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;

use splitbrain_testbed::status::ClusterStatus;

use crate::suite::stop::is_provable_early;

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
        + run.main_load().time_to_verify();
    let deadline =
        timeout(2 * limit, sleep_unstarved(&run.events, run.clock, run.clock.now(), limit));
    tokio::select! {
        result = run_stages(run, before) => result?,
        _ = deadline => run.events.emit(Event::AuditTimedOut),
    }
    run.close_connections().await
}

/// Takes all workloads through each stage together, because the restart affects them all.
async fn run_stages(run: &Run<'_>, before: &ClusterStatus) -> anyhow::Result<()> {
    note_failure(run).await?;
    run.events.emit(Event::Phase(Phase::Quiesce));
    run_stage(run, Stage::Healed, before).await?;
    if run.recorded_workloads().is_empty() || has_new_damage(run).await? {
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
    try_join_all(run.loads.iter().map(|load| examine(&**load, stage, before))).await?;
    if matches!(stage, Stage::Healed | Stage::Restarted) {
        record_voters(run).await;
    }
    Ok(())
}

/// Runs one stage for one load.
async fn examine(load: &dyn Load, stage: Stage, before: &ClusterStatus) -> anyhow::Result<()> {
    if load.has_history() {
        return extend_history(load.workload(), stage, before).await;
    }

    // A load's own checks may change the data, so they run only once.
    if stage == Stage::Healed {
        settle(load.workload(), stage, before).await;
        load.verify().await?;
    }
    Ok(())
}

/// Adds one stage's operations to a workload's history.
async fn extend_history(
    workload: &Workload<'_>,
    stage: Stage,
    before: &ClusterStatus,
) -> anyhow::Result<()> {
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

    let mut last_change = workload.clock.now();
    loop {
        // Decide this before reading, so that the last reads start after the deadline.
        let may_repeat = !is_late(&workload.events, &comparison)
            && !is_lost_for_good(workload, settling, last_change)
            && may_read_again(workload.plan);
        send_final_reads(workload, &reads).await?;
        if !may_repeat {
            look_up_unlisted(workload).await?;
            return ask_other_nodes(workload).await;
        }
        let Some(failing) = with_history(workload, failing_final_state).await? else {
            return Ok(());
        };

        // Only repeat the failing reads. Repeating a correct read would give it another chance to
        // be stale.
        let again = workload.plan.workload.final_reads(&failing, Consistency::Linearizable);
        if !again.is_empty() {
            reads = again;
        }
        if comparison.suspects != failing {
            last_change = workload.clock.now();
        }
        comparison.suspects = failing;

        // A new leader may only learn what is committed from its first write.
        while_nudging(workload, sleep(RETRY_PAUSE.max(comparison.elapsed() / 4))).await;
        compare(workload, &mut comparison).await?;
    }
}

/// Returns whether we can stop waiting for the missing writes, none of which has appeared since
/// `last_change`. If the result is the same either way, the wait can only change the anomaly's name.
fn is_lost_for_good(workload: &Workload<'_>, settling: &Settling, last_change: Micros) -> bool {
    // Once every node has applied the leader's whole log, a write has few places left to wait in.
    let divisor = if matches!(settling, Settling::After(_)) { 16 } else { 4 };
    let limit = extended(&workload.events, settle_timeout(&workload.target) / divisor, last_change);

    // A known loss covers stale reads too, but a known stale read does not cover a loss.
    let mut known = workload.plan.known.iter().flat_map(KnownBug::anomalies);
    let has_same_result =
        forbids_stale_reads(workload.plan) && known.all(|kind| kind == AnomalyKind::LostWrite);

    has_one_leader(&workload.target)
        && (has_same_result || has_failed(workload))
        && workload.clock.now() - last_change >= micros(limit)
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
    for workload in run.recorded_workloads() {
        let events = workload.events.records();
        if with_history(workload, move |history| ongoing::has_new_damage(&events, history)).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
