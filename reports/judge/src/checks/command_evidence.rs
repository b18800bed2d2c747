//! Decides whether the user's commands tested enough to pass.
//!
//! Drivers usually ignore errors, so exit code 0 alone shows little. An execution counts only if it also
//! delivered bytes to the store.

use splitbrain_history::Micros;
use splitbrain_record::{AssertionState, Cause, Check, CheckName, Execution, Outcome, units};

use crate::facts::Facts;
use crate::measure::{END, Window};
use crate::wording;

/// The longest pause between two executions that still counts as continuous load.
const PAUSE_MAX: Micros = Micros(1_000_000);

pub(crate) fn checks(run: &Facts<'_>) -> Vec<Check> {
    let mut checks = vec![drivers(run), assertions(run)];
    if !run.faults.is_empty() {
        checks.extend([before_and_during_faults(run), after_faults(run)]);
    }
    checks
}

fn check(name: CheckName, rule: &str, is_met: bool, observed: String) -> Check {
    Check::new(name, rule, Outcome::evidence(is_met, Cause::TooLittleLoad, observed))
}

fn all_drivers<'a>(run: &Facts<'a>) -> impl Iterator<Item = &'a Execution> {
    run.executions.iter().copied().filter(|execution| execution.kind.is_driver())
}

fn successes<'a>(run: &Facts<'a>) -> impl Iterator<Item = &'a Execution> {
    all_drivers(run).filter(|execution| execution.drove_store())
}

fn drivers(run: &Facts<'_>) -> Check {
    let count = successes(run).count();
    let mut observed =
        format!("{count} of {}", units::counted(all_drivers(run).count() as u64, "execution"));
    if count == 0 && all_drivers(run).any(Execution::succeeded) {
        observed +=
            "; connect to the addresses in $SPLITBRAIN_NODES, or pass `{all.client}` in `env`";
    }
    check(
        CheckName::Drivers,
        "a driver that reaches the store and exits with 0",
        count > 0,
        observed,
    )
}

/// Assertions from before the load say nothing about it.
fn assertions(run: &Facts<'_>) -> Check {
    let load_began = run.load.map_or(END, |load| load.from);
    let reports = run.assertions.iter().filter(|(at, _)| *at >= load_began);
    let evaluated = reports
        .filter(|(_, report)| matches!(report.state, AssertionState::Held | AssertionState::Failed))
        .count();
    let finals = run.executions.iter().filter(|execution| execution.kind.is_final()).count();

    let is_met = evaluated + finals > 0;
    let observed = if is_met {
        format!(
            "{}, {}",
            units::counted(evaluated as u64, "assertion"),
            units::counted(finals as u64, "final command")
        )
    } else {
        "none; add a `finally_` command that checks the store".to_string()
    };
    check(CheckName::Assertions, "an \"always\" assertion or a final command", is_met, observed)
}

fn before_and_during_faults(run: &Facts<'_>) -> Check {
    let result = |is_met, observed| {
        check(
            CheckName::ServedAroundFaults,
            "drivers that work before each fault, and run during it",
            is_met,
            observed,
        )
    };

    for fault in &run.faults {
        // A fault during the first start is over before any command runs.
        let Some(active) = Window::from_fault(fault).filter(|active| active.to >= run.load().from)
        else {
            continue;
        };

        if !all_drivers(run).any(|driver| driver.sent != Some(0) && driver.began < active.to) {
            return result(
                false,
                format!(
                    "none that reached the store by the end of {}; start it later",
                    wording::fault(fault)
                ),
            );
        }
        if !all_drivers(run).any(|driver| active.touches(driver.began, driver.ended + PAUSE_MAX)) {
            return result(
                false,
                format!("none during {}; start it earlier", wording::fault(fault)),
            );
        }
    }
    result(true, "they did".to_string())
}

fn after_faults(run: &Facts<'_>) -> Check {
    let healed = run.faults.iter().filter_map(|fault| fault.healed).max().unwrap_or_default();
    let count = successes(run).filter(|driver| driver.ended >= healed).count();
    let observed = format!(
        "{} after {}",
        units::counted(count as u64, "successful execution"),
        units::moment(healed)
    );
    check(CheckName::Serving, "a driver succeeds after the last heal", count > 0, observed)
}
