//! The gate `serving`: what worked before the faults works afterwards.

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::verdict::{AnomalyKind, Judgement};

use super::facts::Facts;
use super::gates::{self, Reading, implicit, not_measured, unless_starved};
use super::wording;
use crate::measure::Window;
use crate::record::GateOutcome::{Broken, Held, NotMeasured};
use crate::record::{
    GateOutcome, GateRecord, ProbeFailure, ProbeScope, Probed, Quantity, SERVING_GATE, Serving,
    StaleProbe, Unserved,
};
use crate::units;

/// Evaluates the gate `serving`. After the last heal, the audit sends *probes*: operations that test
/// whether the cluster serves what it served before the faults. They must succeed within a bound.
pub(super) fn gate(run: &Facts<'_>, judgements: &[Judgement]) -> GateRecord {
    let bound = run.setup.liveness.unwrap_or(run.setup.settle_bound);
    let rule = format!("the same service as before the faults within {}", units::duration(bound));
    let record = |reading| implicit(SERVING_GATE, &rule, Quantity::Micros(bound), reading);
    // An unmeasured gate lets the run pass if it is built by `record`, but not if by `undecided`.
    let undecided = |why: String| GateRecord { is_implicit: false, ..record(not_measured(why)) };

    match run.serving {
        None => undecided(gates::ENDED_BEFORE.to_string()),
        Some(Serving::Served(probed)) => record(Reading::new(Held, describe_probed(*probed), None)),
        Some(Serving::Skipped(why)) => record(not_measured(why)),
        // The checkers already report stale reads, and a broken gate would make one bug look like two.
        Some(Serving::Stale(_)) if has_stale_reads(judgements) => {
            record(not_measured("reads were stale, as during the load"))
        }
        Some(Serving::Stale(StaleProbe { operation, node, answer, expected })) => {
            let observed = format!(
                "a read of the audit was stale: `{operation}` at {node} returned {answer} after {expected}"
            );
            let rule = "current reads".to_string();
            GateRecord { rule, ..record(Reading::new(Broken, observed, None)) }
        }
        Some(Serving::Failed { from, to, failures }) => {
            let wait = Window { from: *from, to: *to };
            let observed = describe_failures(failures, wait);
            // An invalid answer, or a refusal with a new reason, may be an error in the description of
            // the store, and so proves nothing.
            if !failures.iter().any(counts_against_store) {
                return undecided(observed);
            }

            let broken = record(Reading::new(Broken, observed, None));
            unless_starved(broken, starved_in_wait(run, wait, bound))
        }
    }
}

/// Returns the time for which the machine was starved during the `wait` for the probes, if that excuses
/// their failure. The audit waits longer on a starved machine, so it is no excuse if the rest of the wait
/// still reached `bound`.
fn starved_in_wait(run: &Facts<'_>, wait: Window, bound: Micros) -> Option<Micros> {
    let starved = run.starvation().explains(wait)?;
    (wait.length() - starved < bound).then_some(starved)
}

fn has_stale_reads(judgements: &[Judgement]) -> bool {
    judgements.iter().any(|judgement| judgement.found.contains_key(&AnomalyKind::StaleRead))
}

/// Returns whether the healed cluster accepted writes at all, given the record of the gate.
pub(super) fn accepts_writes(run: &Facts<'_>, gate: &GateRecord) -> GateOutcome {
    let failures = match run.serving {
        Some(Serving::Failed { failures, .. }) => failures,
        Some(Serving::Stale(_)) => return Held,
        _ => return gate.outcome,
    };

    let of_kinds = || failures.iter().filter(|failure| failure.scope == ProbeScope::Kind);
    if of_kinds().any(|failure| failure.is_write) {
        gate.outcome
    } else if of_kinds().next().is_some() {
        NotMeasured
    } else {
        Held
    }
}

/// Returns whether a failed probe counts against the store, and cannot be an error in its description.
fn counts_against_store(unserved: &Unserved) -> bool {
    matches!(
        unserved.failure,
        ProbeFailure::Error(_)
            | ProbeFailure::NotAtKey(_)
            | ProbeFailure::Differs(_)
            | ProbeFailure::WriteNotShown
            | ProbeFailure::ElementLost(_)
    )
}

fn describe_probed(Probed { kinds, nodes, keys, .. }: Probed) -> String {
    let mut parts = vec![format!("{} of operation", units::counted(kinds, "kind"))];
    if nodes > 0 {
        parts.push(units::counted(nodes, "node"));
    }
    if keys > 0 {
        parts.push(units::counted(keys, "key"));
    }
    wording::row(&parts)
}

/// Describes one failed probe, preferably a certain one.
fn describe_failures(failures: &[Unserved], wait: Window) -> String {
    let certain = failures.iter().find(|failure| counts_against_store(failure));
    let Some(shown) = certain.or(failures.first()) else {
        return "the events name no failed probe".to_string();
    };

    let Unserved { operation, node, failure, .. } = shown;
    let subject = describe_problem(shown);
    let answer = describe_answer(failure);
    let time = units::duration(wait.length());
    format!("{subject} for {time}; the last attempt was `{operation}` at {node}: {answer}")
}

/// Says what was wrong: a wrong answer if there was one, and else what was not served.
fn describe_problem(probe: &Unserved) -> String {
    match probe.failure {
        ProbeFailure::NotAtKey(_) => "a listed element was not at its key".to_string(),
        ProbeFailure::Differs(_) => "two nodes answered a read differently".to_string(),
        ProbeFailure::WriteNotShown => "an acknowledged write of the audit was missing".to_string(),
        ProbeFailure::ElementLost(_) => {
            "after a write of the audit, an older element was missing".to_string()
        }
        ProbeFailure::Error(_) | ProbeFailure::NewRefusal(_) | ProbeFailure::NotUnderstood(_) => {
            match probe.scope {
                ProbeScope::Kind => "no node served an operation".to_string(),
                ProbeScope::Node(node) => format!("{node} did not serve"),
                ProbeScope::Key if probe.is_write => "a key accepted no write".to_string(),
                ProbeScope::Key => "a key could not be read".to_string(),
            }
        }
    }
}

/// Says what the store answered to the last attempt of a probe.
fn describe_answer(failure: &ProbeFailure) -> String {
    match failure {
        ProbeFailure::Error(why)
        | ProbeFailure::Differs(why)
        | ProbeFailure::NotUnderstood(why) => why.clone(),
        ProbeFailure::WriteNotShown => "the answer lacked it".to_string(),
        ProbeFailure::ElementLost(element) => {
            format!("it lacked {element}, which the final read had returned")
        }
        ProbeFailure::NotAtKey(held) => format!("it returned {held}"),
        ProbeFailure::NewRefusal(why) => format!(
            "{why}, which no healthy node had answered; if only its wording varies, point `reason` at a code"
        ),
    }
}
