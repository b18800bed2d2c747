//! The gates that apply to every run: nodes come back after a fault, no node crashes, and the
//! healed cluster catches up.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Cause, Check, CheckName, Convergence, Event, FaultEnding, Finding, Metric, Outcome, Phase,
    Proof, Settling, Window, units,
};

use super::time_limits::{missed, missed_despite_extension};
use crate::facts::Facts;
use crate::findings::crashes::Crash;
use crate::measure::END;
use crate::measure::serving::time_of;
use crate::wording;

/// Returns the built-in gates. The first broken gate is reported as the reason for the result, so
/// `came-back` goes first: it explains a crash better than `no-crash` does.
pub(crate) fn gates(run: &Facts<'_>) -> Vec<Check> {
    let mut gates = came_back(run);
    gates.extend(no_crash(run));
    gates.push(settled(run));
    gates.extend(converged(run));
    gates
}

/// Returns a check for each fault that the store did not recover from, including the audit's restart.
pub(crate) fn came_back(run: &Facts<'_>) -> Vec<Check> {
    let mut checks = Vec::new();
    for fault in &run.faults {
        let Some(failure) = &fault.failure else { continue };
        let logged = failure.log_line.as_ref().map_or_else(String::new, |line| format!(": {line}"));
        let what = format!("{} (fault {}, {}){logged}", failure.summary, fault.id.0, fault.kind);

        // A lasting change has no heal, so we have been waiting for the store from its start.
        let is_lasting = fault.kind.ending() == FaultEnding::Lasting;
        let began = if is_lasting || fault.healed.is_some() {
            fault.requested
        } else {
            fault.heal_requested
        };
        let wait = began.zip(fault.failed).map(|(from, to)| Window { from, to });
        let active =
            Window { from: fault.requested.unwrap_or_default(), to: fault.failed.unwrap_or(END) };
        let mut crashed = crashed_in(active, run);
        crashed.retain(|node| fault.victims.contains(node));
        let proof = Proof {
            crashed,
            stalled: fault.victims.iter().copied().collect(),
            at: fault.failed,
            message: Some(failure.summary.clone()),
            ..Proof::new(what)
        };
        checks.push(missed_recovery(run, proof, wait.unwrap_or_default()));
    }

    if let Some((failed, why)) = run.restart_failure {
        let what = format!("after the final restart of all nodes, {why}");
        let wait =
            Window { from: time_of(run.events, Phase::Restart).unwrap_or(failed), to: failed };
        let message = why.lines().next().map(str::to_string);
        let proof =
            Proof { crashed: crashed_in(wait, run), at: Some(failed), message, ..Proof::new(what) };
        checks.push(missed_recovery(run, proof, wait));
    }
    checks
}

fn crashed_in(period: Window, run: &Facts<'_>) -> BTreeSet<NodeId> {
    let is_within = |crash: &&Crash| crash.exited().is_some_and(|at| period.touches(at, at));
    run.crashes.iter().filter(is_within).map(|crash| crash.node).collect()
}

/// Returns the check for a store that did not recover during `wait`. A slow machine can excuse
/// this, but not if any node crashed.
fn missed_recovery(run: &Facts<'_>, proof: Proof, wait: Window) -> Check {
    let outcome =
        if proof.crashed.is_empty() { missed(run, proof, wait) } else { Outcome::Broken(proof) };
    Check::new(CheckName::CameBack, "every node recovers from a fault", outcome)
}

/// Returns a check for each distinct crash, since each may have its own excuse.
pub(crate) fn no_crash(run: &Facts<'_>) -> Vec<Check> {
    let proof = |crash: &Finding| Proof { crashed: crash.nodes.clone(), ..Proof::new(&crash.what) };
    let mut outcomes: Vec<Outcome> =
        run.crashes_found.iter().map(proof).map(Outcome::Broken).collect();
    outcomes
        .extend(run.doubtful_exit.clone().map(|exit| Outcome::Unknown(Cause::NoResponse, exit)));
    if outcomes.is_empty() {
        outcomes.push(Outcome::Held("0".to_string()));
    }

    let check = |outcome| Check::new(CheckName::NoCrash, "no node crashes", outcome);
    outcomes.into_iter().map(check).collect()
}

/// Returns the gate `settled` as broken if the cluster has not settled, whoever is to blame.
pub(crate) fn unsettled(run: &Facts<'_>) -> Vec<Check> {
    let Some(Settling::Never { behind, why }) = run.settling else { return Vec::new() };
    vec![Check::new(CheckName::Settled, "", Outcome::Broken(never_settled(behind, why, run)))]
}

fn never_settled(behind: &[NodeId], why: &str, run: &Facts<'_>) -> Proof {
    let given_up = run.events.iter().rfind(|record| matches!(record.event, Event::Settling(_)));
    Proof {
        stalled: behind.iter().copied().collect(),
        at: given_up.map(|record| record.us),
        message: Some(why.to_string()),
        ..Proof::new(format!("not in time: {why}"))
    }
}

/// Requires that every node responds and, if the nodes report log positions, has caught up.
fn settled(run: &Facts<'_>) -> Check {
    let outcome = match run.settling {
        Some(Settling::After(time)) => Outcome::Held(units::after(*time)),
        Some(Settling::NoPositions) => {
            Outcome::Held("all respond; none reports a log position".into())
        }
        Some(Settling::HasPrimary) => {
            let outcome = Outcome::Held("one does; the other nodes may be down".into());
            return Check::new(
                CheckName::Settled,
                "one primary responds after the failover",
                outcome,
            );
        }
        Some(Settling::Never { behind, why }) => {
            missed_despite_extension(run, never_settled(behind, why, run), run.after_faults())
        }
        None => Facts::not_reached(),
    };

    let bound = run.setup.settle_bound.max(run.setup.convergence_timeout.unwrap_or_default());
    let rule = format!("no node is down or behind {} after the heal", units::duration(bound));
    Check::new(CheckName::Settled, rule, outcome)
}

/// Requires that the replicas stop changing and agree before the audit gives up. The checkers only
/// see the last reads, which may agree by chance. Skipped if the suite sets its own `convergence`
/// gate.
fn converged(run: &Facts<'_>) -> Option<Check> {
    let has_own_gate = run.setup.gates.iter().any(|gate| gate.metric == Metric::Convergence);
    if has_own_gate || !run.setup.reads_locally || !run.has_history() {
        return None;
    }
    if run.crashed_before_first_write() {
        return None;
    }
    let timeout = run.setup.convergence_timeout?;

    let observed = wording::convergence(run.convergence.as_ref(), true);
    let outcome = match run.convergence {
        Some(Convergence::After { at_most, .. }) if at_most <= timeout => Outcome::Held(observed),
        Some(Convergence::After { from, at_least, .. })
            if at_least - run.starvation().within(Window { from, to: from + at_least })
                <= timeout =>
        {
            Outcome::Unknown(Cause::Imprecise, observed)
        }
        Some(Convergence::After { .. } | Convergence::Never { .. }) => {
            run.too_slow(Proof::new(observed))
        }
        Some(Convergence::Unknown { .. }) | None => run.unknown(Cause::NoResponse, &observed),
    };
    let rule =
        format!("all nodes hold the same data <= {} after the heal", units::duration(timeout));
    Some(Check::new(CheckName::Gate(Metric::Convergence), rule, outcome))
}
