//! The gate `serving`: what worked before the faults works afterwards.

use super::facts::Facts;
use super::wording;
use crate::measure::Window;
use crate::record::{
    Cause, Check, CheckName, Outcome, ProbeFailure, ProbeScope, Probed, Serving, Unserved,
};
use crate::units;

/// Evaluates the gate `serving`.
pub(super) fn gate(run: &Facts<'_>) -> Check {
    let outcome = match run.serving {
        None => Facts::not_reached(),
        Some(Serving::Served(probed)) => Outcome::Held(describe_probed(*probed)),
        Some(Serving::Skipped(why)) => run.unknown(Cause::NoResponse, why),
        Some(Serving::Stale(probe)) => {
            Outcome::broken(format!("a read of the audit was stale: `{}`", probe.operation))
        }
        Some(Serving::Failed { from, to, failures }) => {
            let wait = Window { from: *from, to: *to };
            let observed = describe_failures(failures, wait);
            if failures.iter().any(counts_against_store) {
                run.timed_out(wait, &observed)
            } else {
                run.unknown(Cause::NoResponse, &observed)
            }
        }
    };
    let bound = run.setup.liveness.unwrap_or(run.setup.settle_bound);
    let rule = format!("the same service as before the faults within {}", units::duration(bound));
    Check::new(CheckName::Serving, rule, outcome)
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
