//! Detects runs that got no verdict because the machine was overloaded, and so are worth repeating.

use splitbrain_record::{Cause, RunRecord, RunResult};

/// The share of load time that must have been starved before we blame the machine.
const STARVED_MIN: f64 = 0.02;

/// How many seconds a failed setup must have been starved before we blame the machine.
const SETUP_STARVED_MIN: f64 = 1.0;

/// Returns whether a lack of CPU time could explain why `run` could not be set up, or why it is
/// undecided.
pub fn was_overloaded(run: &RunRecord) -> bool {
    if run.result == RunResult::Environment {
        return run.load.0 == 0 && run.starved.as_secs_f64() > SETUP_STARVED_MIN;
    }

    let may_be_overload =
        |cause| matches!(cause, Cause::Imprecise | Cause::TooLittleLoad | Cause::FaultMissed);
    let mut causes = run.workloads().flat_map(|workload| {
        let required = workload.checks.iter().filter(|check| !workload.expectation.accepts(check));
        required.filter_map(|check| check.outcome.cause())
    });

    run.result == RunResult::Undecided
        && run.starved.as_secs_f64() > STARVED_MIN * run.load.as_secs_f64()
        && causes.all(may_be_overload)
}
