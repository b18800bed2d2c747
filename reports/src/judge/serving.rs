//! The gate `serving`: what worked before the faults works afterwards.

use splitbrain_workloads::history::Micros;

use super::facts::Facts;
use super::gates::{self, implicit, not_measured, unless_starved};
use super::wording;
use crate::measure::Window;
use crate::record::GateOutcome::{Broken, Held, NotMeasured};
use crate::record::{
    GateOutcome, GateRecord, ProbeFailure, ProbeScope, Probed, Quantity, SERVING_GATE, Serving,
    Unserved,
};
use crate::units;

/// Judges the probes of the final audit.
pub(super) fn gate(run: &Facts<'_>) -> GateRecord {
    let bound = run.setup.liveness.unwrap_or(run.setup.settle_bound);
    let rule = format!("the same service as before the faults within {}", units::duration(bound));
    let record = |reading| implicit(SERVING_GATE, &rule, Quantity::Micros(bound), reading);
    let undecided = |why: String| GateRecord { is_implicit: false, ..record(not_measured(why)) };

    match run.serving {
        Some(Serving::Served(probed)) => record((Held, describe_probed(*probed), None)),
        Some(Serving::Skipped(why)) => record(not_measured(why)),
        None => undecided(gates::ENDED_BEFORE.to_string()),
        Some(Serving::Failed { from, to, failures }) => {
            let wait = Window { from: *from, to: *to };
            let observed = describe_failures(failures, wait);
            if !failures.iter().any(is_certain) {
                return undecided(observed);
            }

            // The audit waits longer on a starved machine, so the store may have had its time anyway.
            let starved = run.starvation().explains(wait);
            let had_too_little = |starved: &Micros| wait.length().0 - starved.0 < bound.0;
            unless_starved(record((Broken, observed, None)), starved.filter(had_too_little))
        }
    }
}

/// Returns whether the healed cluster accepted writes at all, given the record of the gate.
pub(super) fn accepts_writes(run: &Facts<'_>, gate: &GateRecord) -> GateOutcome {
    let Some(Serving::Failed { failures, .. }) = run.serving else { return gate.outcome };

    let of_kinds = || failures.iter().filter(|failure| failure.scope == ProbeScope::Kind);
    if of_kinds().any(|failure| failure.is_write) {
        gate.outcome
    } else if of_kinds().next().is_some() {
        NotMeasured
    } else {
        Held
    }
}

fn is_certain(unserved: &Unserved) -> bool {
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
    parts.extend((nodes > 0).then(|| units::counted(nodes, "node")));
    parts.extend((keys > 0).then(|| units::counted(keys, "key")));
    wording::row(&parts)
}

fn describe_failures(failures: &[Unserved], wait: Window) -> String {
    let Some(shown) = failures.iter().find(|one| is_certain(one)).or(failures.first()) else {
        return "the events name no failed probe".to_string();
    };
    let Unserved { scope, operation, node, failure, .. } = shown;

    let subject = match scope {
        _ if matches!(failure, ProbeFailure::NotAtKey(_)) => {
            "a listed element was not at its key".to_string()
        }
        _ if matches!(failure, ProbeFailure::Differs(_)) => {
            "two nodes answered a read differently".to_string()
        }
        _ if *failure == ProbeFailure::WriteNotShown => {
            "an acknowledged write of the audit was missing".to_string()
        }
        _ if matches!(failure, ProbeFailure::ElementLost(_)) => {
            "after a write of the audit, an older element was missing".to_string()
        }
        ProbeScope::Kind => "no node served an operation".to_string(),
        ProbeScope::Node(node) => format!("{node} did not serve"),
        ProbeScope::Key if shown.is_write => "a key accepted no write".to_string(),
        ProbeScope::Key => "a key could not be read".to_string(),
    };
    let answer = match failure {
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
    };
    let time = units::duration(wait.length());
    format!("{subject} for {time}; the last attempt was `{operation}` at {node}: {answer}")
}
