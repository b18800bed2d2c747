//! Checks that a canary's anomaly has the predicted cause.

use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_history::{Micros, Operation};
use splitbrain_record::{Check, CheckName, Expect, FaultRecord, Outcome};

use crate::facts::Facts;
use crate::measure;

/// If the canary expects a fault to cause an anomaly, requires that the anomaly occurred after a
/// fault. Returns `None` if there is no such anomaly, or no fault.
pub(crate) fn caused_by_fault(run: &Facts<'_>, judgements: &[Judgement]) -> Option<Check> {
    // Lost writes are exempt, since a fault can lose a write that was sent before it.
    let kind = match run.setup.expectation {
        Expect::Fail(kind) if kind != AnomalyKind::LostWrite => kind,
        _ => return None,
    };

    let first_fault = measure::main_faults(&run.faults).filter_map(FaultRecord::began).min()?;
    let culprits =
        judgements.iter().filter_map(|judgement| judgement.culprits.get(&kind)).flatten();
    let last = culprits.map(|id| anomaly_time(run.history.operation(*id))).max()?;

    let outcome = if last >= first_fault {
        Outcome::Held("it did".to_string())
    } else {
        Outcome::broken(format!("every {kind} began before the first fault"))
    };
    Some(Check::new(CheckName::CausedByFault, format!("{kind} follows a fault"), outcome))
}

/// Returns when an anomaly occurred. For a watch we use the completion time, since a watch opened
/// before a fault can receive its events afterwards.
fn anomaly_time(culprit: &Operation) -> Micros {
    match culprit.completed {
        Some(completed) if !culprit.op.wait().is_zero() => completed.at,
        _ => culprit.invoked.at,
    }
}
