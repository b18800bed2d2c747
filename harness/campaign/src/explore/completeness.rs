//! Checks that a run did what its plan says. Only then does it count as coverage.
//!
//! For example, a plan may keep a follower down so that it needs a snapshot. If the follower
//! catches up from the log instead, the run may well pass, but it didn't test snapshots, so we mark
//! it incomplete.

use splitbrain_faults::schedule::End;
use splitbrain_history::{History, Operation};
use splitbrain_record::{Effect, FaultKind, FaultRecord};
use splitbrain_runner::evaluate::read_history;

use crate::campaign::FinishedRun;
use crate::plans::catalog::{CAUSE, Goal, MAIN_FAULT, Part};
use crate::plans::space::Space;

/// Fills in the trial's `is_complete`, `why_incomplete` and `missed_state`.
pub(super) fn assess(run: &mut FinishedRun, space: &Space) {
    let parts = space.catalog.named(&run.trial.parts);

    // Not every fault has to work here, since a mix can draw more faults than fit into the run.
    // But the fixed faults next to a mix only prepare for it, so at least one fault from the mix
    // must take effect too.
    if let Some(with_mix) = parts.iter().find(|part| part.has_mix()) {
        let fixed = with_mix.faults.len();
        run.trial.is_complete =
            run.record.faults.iter().filter(|fault| fault.took_effect()).count() > fixed;
        run.trial.why_incomplete =
            (!run.trial.is_complete).then(|| "no fault had an effect".into());
        return;
    }

    // A bug can end a run before its state is visible. In that case it is enough that the main
    // fault started.
    let missed = if run.trial.shows_bug() {
        run.fault(MAIN_FAULT).and_then(skip_reason)
    } else {
        missed_goal(run, &parts, space).or_else(|| missed_failover(run))
    };
    run.trial.missed_state = missed.is_some();

    if let Some(why) = missed.or_else(|| missed_fault(run)) {
        run.trial.is_complete = false;
        run.trial.why_incomplete = Some(why);
    }
}

fn missed_goal(run: &FinishedRun, parts: &[&Part], space: &Space) -> Option<String> {
    match parts.iter().find_map(|part| part.reaches)? {
        Goal::SnapshotInstallation => {
            let line =
                space.subject.variants[0].description.launch.snapshots.as_ref()?.log.as_ref()?;
            let node = run.fault(CAUSE)?.victims.first()?;
            (!run.has_logged(*node, line)).then(|| format!("{node} did not install a snapshot"))
        }

        // The user's commands don't record their requests in a history, so we can't check this.
        Goal::StaleWindow if run.plan.workload.is_commands() => None,
        Goal::StaleWindow => {
            let Ok(history) = read_history(&run.directory.history()) else {
                return Some("the history could not be read".to_string());
            };

            let mut cuts =
                run.record.faults.iter().filter(|fault| fault.kind == FaultKind::Partition);
            let was_open = cuts.any(|cut| has_stale_window(&history, cut));
            (!was_open).then(|| {
                "no client asked the cut-off node after the others had accepted a newer write"
                    .to_string()
            })
        }
    }
}

/// Returns whether a cut-off node got a request after another node acknowledged a write during the
/// partition.
fn has_stale_window(history: &History, cut: &FaultRecord) -> bool {
    let (Some(from), Some(to)) = (cut.in_force, cut.heal_requested) else { return false };
    let during = history
        .operations
        .iter()
        .filter(|sent| (from..to).contains(&sent.invoked.at) && !sent.is_standing());
    let (at_victim, elsewhere): (Vec<&Operation>, Vec<&Operation>) = during
        .partition(|operation| operation.node.is_some_and(|node| cut.victims.contains(&node)));

    let writes = elsewhere.iter().filter(|write| write.op.is_acknowledged_write(&write.outcome));
    let outdated_since = writes.filter_map(|write| Some(write.completed?.at)).min();
    outdated_since.is_some_and(|since| at_victim.iter().any(|request| request.invoked.at > since))
}

/// Describes the first fault whose wait for a new leader timed out.
fn missed_failover(run: &FinishedRun) -> Option<String> {
    run.record.faults.iter().find_map(|fault| {
        let planned = run.plan.faults.iter().find(|planned| planned.id == fault.id)?;
        if planned.awaits_role()
            && let Some(why) = skip_reason(fault)
        {
            return Some(why);
        }

        let why = fault.end_wait.as_ref()?.why_unmet()?;
        let awaits_leader =
            matches!(&planned.end, End::Until { condition, .. } if condition.other_leader);
        awaits_leader
            .then(|| format!("fault {} ({}) ended too early: {why}", fault.id.0, fault.kind))
    })
}

/// Describes a main fault that had no effect, or else the first fault that didn't start.
fn missed_fault(run: &FinishedRun) -> Option<String> {
    if let Some(FaultRecord { id, kind, effect: Effect::None(why), .. }) = run.fault(MAIN_FAULT) {
        return Some(format!("fault {} ({kind}) had no effect: {why}", id.0));
    }
    run.record.faults.iter().find_map(skip_reason)
}

fn skip_reason(fault: &FaultRecord) -> Option<String> {
    let Effect::Skipped(why) = &fault.effect else { return None };
    Some(format!("fault {} ({}) did not start: {why}", fault.id.0, fault.kind))
}
