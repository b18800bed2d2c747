//! Turns each of the user's checks into a gate.
//!
//! Exit code 0 holds, and 1 is broken. Any other end says nothing about the store, and neither
//! does a crash of the check.

use super::check_crash::is_crash_report;
use super::facts::Facts;
use super::gates::{ENDED_BEFORE, Reading, implicit, not_measured};
use crate::record::GateOutcome::{Broken, Held};
use crate::record::{CheckEnd, CheckRecord, GateRecord, Quantity, check_gate};

/// Returns one gate for each planned check.
pub(super) fn gates(run: &Facts<'_>) -> Vec<GateRecord> {
    let mut gates = Vec::new();
    for name in &run.setup.checks {
        let reading = match run.checks.iter().find(|check| check.name == *name) {
            Some(check) => read(check),
            None => not_measured(ENDED_BEFORE),
        };
        let gate = implicit(&check_gate(name), "exit code 0", Quantity::Count(0), reading);
        gates.push(GateRecord { is_implicit: false, ..gate });
    }
    gates
}

/// Interprets the way in which the command of a check ended.
fn read(check: &CheckRecord) -> Reading {
    let CheckRecord { name, end, output } = check;
    match end {
        CheckEnd::Exited(1) if is_crash_report(output) => {
            not_measured(format!("the check itself crashed; see check-{name}.log"))
        }
        CheckEnd::Exited(code @ (0 | 1)) => {
            let outcome = if *code == 0 { Held } else { Broken };
            let measured = Quantity::Count((*code).into());
            Reading::new(outcome, format!("exit code {code}"), Some(measured))
        }
        CheckEnd::Exited(code) => {
            not_measured(format!("exit code {code}, which is neither 0 (holds) nor 1 (fails)"))
        }
        CheckEnd::Unfinished(why) => not_measured(why),
    }
}
