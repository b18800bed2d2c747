//! The gates of every run: nodes come back, none crashes, and the healed cluster catches up.

use splitbrain_record::{
    Cause, Check, CheckName, Convergence, Metric, Outcome, Phase, Settling, units,
};

use crate::facts::Facts;
use crate::measure::Window;
use crate::measure::serving::time_of;
use crate::wording;

/// Returns the gates. The first broken one becomes the reason for the result, and `came-back` explains a crash.
pub(crate) fn gates(run: &Facts<'_>) -> Vec<Check> {
    let mut gates = came_back(run);
    gates.push(no_crash(run));
    gates.push(settled(run));
    gates.extend(converged(run));
    gates
}

/// Returns a check for each fault that the store did not recover from, including the audit's restart.
fn came_back(run: &Facts<'_>) -> Vec<Check> {
    let mut checks = Vec::new();
    for fault in &run.faults {
        let Some(failure) = &fault.failure else { continue };
        let logged = failure.log_line.as_ref().map_or_else(String::new, |line| format!(": {line}"));
        let what = format!("{} (fault {}, {}){logged}", failure.summary, fault.id.0, fault.kind);

        let began = if fault.healed.is_some() { fault.requested } else { fault.heal_requested };
        let wait = began.zip(fault.failed).map(|(from, to)| Window { from, to });
        checks.push(missed_recovery(run, what, wait.unwrap_or_default()));
    }

    if let Some((failed, why)) = run.restart_failure {
        let what = format!("after the final restart of all nodes, {why}");
        let wait =
            Window { from: time_of(run.events, Phase::Restart).unwrap_or(failed), to: failed };
        checks.push(missed_recovery(run, what, wait));
    }
    checks
}

/// Returns the check for a store that did not recover during `wait`.
fn missed_recovery(run: &Facts<'_>, what: String, wait: Window) -> Check {
    let outcome = match run.doubt().starvation.explains(wait) {
        _ if !run.crashes.is_empty() => Outcome::broken(what),
        Some(starved) => {
            let starved = units::duration(starved);
            let why = format!("{what}, but the machine was overloaded for {starved}");
            run.unknown(Cause::Imprecise, &why)
        }
        None => run.too_slow(&what),
    };
    Check::new(CheckName::CameBack, "every node recovers from a fault", outcome)
}

fn no_crash(run: &Facts<'_>) -> Check {
    let outcome = if !run.crashes.is_empty() {
        Outcome::broken(run.crashes.join(", "))
    } else if let Some(exit) = &run.doubtful_exit {
        Outcome::Unknown(Cause::NoResponse, exit.clone())
    } else {
        Outcome::Held("0".to_string())
    };
    Check::new(CheckName::NoCrash, "no node crashes", outcome)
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
        Some(Settling::Never { why, .. }) => run.too_slow(&format!("not in time: {why}")),
        None => Facts::not_reached(),
    };

    let bound = run.setup.settle_bound.max(run.setup.convergence_timeout.unwrap_or_default());
    let rule = format!("no node is down or behind {} after the heal", units::duration(bound));
    Check::new(CheckName::Settled, rule, outcome)
}

/// Requires that the replicas stop changing and agree before the audit gives up. The checkers see only the
/// last reads, which can agree by chance. A suite's own gate `convergence` replaces this one.
fn converged(run: &Facts<'_>) -> Option<Check> {
    let has_own_gate = run.setup.gates.iter().any(|gate| gate.metric == Metric::Convergence);
    if has_own_gate || !run.setup.reads_locally || !run.has_history() {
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
        Some(Convergence::After { .. } | Convergence::Never { .. }) => run.too_slow(&observed),
        Some(Convergence::Unknown { .. }) | None => run.unknown(Cause::NoResponse, &observed),
    };
    let rule =
        format!("all nodes hold the same data <= {} after the heal", units::duration(timeout));
    Some(Check::new(CheckName::Gate(Metric::Convergence), rule, outcome))
}
