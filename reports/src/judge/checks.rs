//! Turns each of the user's checks into a gate.
//!
//! Exit code 0 holds, and 1 is broken. Any other end says nothing about the store, and neither
//! does a crash of the check.

use super::check_crash::is_crash_report;
use super::facts::Facts;
use super::gates::{ENDED_BEFORE, implicit, not_measured};
use crate::record::GateOutcome::{Broken, Held};
use crate::record::{CheckEnd, GateRecord, Quantity, check_gate};

/// Returns one gate for each planned check.
pub(super) fn gates(run: &Facts<'_>) -> Vec<GateRecord> {
    let gate = |name: &String| {
        let check = run.checks.iter().find(|check| check.name == *name);
        let has_crashed = check.is_some_and(|check| is_crash_report(&check.output));
        let reading = match check.map(|check| &check.end) {
            Some(CheckEnd::Exited(1)) if has_crashed => {
                not_measured(format!("the check itself crashed; see check-{name}.log"))
            }
            Some(CheckEnd::Exited(code @ (0 | 1))) => {
                let outcome = if *code == 0 { Held } else { Broken };
                (outcome, format!("exit code {code}"), Some(Quantity::Count((*code).into())))
            }
            Some(CheckEnd::Exited(code)) => {
                not_measured(format!("exit code {code}, which is neither 0 (holds) nor 1 (fails)"))
            }
            Some(CheckEnd::Unfinished(why)) => not_measured(why),
            None => not_measured(ENDED_BEFORE),
        };
        let gate = implicit(&check_gate(name), "exit code 0", Quantity::Count(0), reading);
        GateRecord { is_implicit: false, ..gate }
    };
    run.setup.checks.iter().map(gate).collect()
}
