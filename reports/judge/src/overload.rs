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

    let causes: Vec<Cause> = run.workloads().flat_map(causes_of_required_checks).collect();
    let is_starved = run.starved.as_secs_f64() > STARVED_MIN * run.load.as_secs_f64();
    let lacks_time = |cause: &Cause| matches!(cause, Cause::Imprecise | Cause::TooLittleLoad);

    // The audit stops after a missed time limit, which leaves other checks unknown too.
    run.result == RunResult::Undecided
        && (causes.contains(&Cause::Overload) || (is_starved && causes.iter().all(lacks_time)))
}

fn causes_of_required_checks(workload: &RunRecord) -> impl Iterator<Item = Cause> {
    let required = workload.checks.iter().filter(|check| !check.is_accepted());
    required.filter_map(|check| check.outcome.cause())
}
