//! Decides whether the user's commands tested enough to pass.
//!
//! A running process proves nothing, so we count its requests to the store, using the same
//! thresholds as the built-in workloads. We can't count successes, since only the command knows
//! whether a request succeeded. For example, if a test script finishes before the first fault, it
//! sends no requests after the heal, and the run is undecided.

use splitbrain_history::Micros;
use splitbrain_record::{
    ActivityUnit, AssertionState, Cause, Check, CheckName, CommandKind, Execution, ExecutionEnd,
    FaultRecord, Outcome, Window, units,
};

use super::evidence::{AROUND_EACH_FAULT, PER_KIND_MIN, window_around};
use crate::facts::Facts;
use crate::measure::END;
use crate::wording;

pub(crate) fn checks(run: &Facts<'_>) -> Vec<Check> {
    [requests(run), assertions(run)].into_iter().chain(around_faults(run)).collect()
}

/// Returns the check on a number of requests. If too few came because a command hung, we say so,
/// since more load would not help.
fn enough_requests(
    run: &Facts<'_>,
    name: CheckName,
    rule: &str,
    is_met: bool,
    observed: String,
) -> Check {
    let outcome = match run.executions.iter().find(|execution| execution.end == ExecutionEnd::Stuck)
    {
        Some(hung) if !is_met => Outcome::Unknown(Cause::NoResponse, describe_hang(hung, run)),
        _ => Outcome::evidence(is_met, Cause::TooLittleLoad, observed),
    };
    Check::new(name, rule, outcome)
}

fn describe_hang(hung: &Execution, run: &Facts<'_>) -> String {
    let samples = run.activity.iter().filter(|(at, _)| *at <= hung.ended);
    let last_request = samples.map(|(at, _)| *at).fold(hung.began, Micros::max);
    format!(
        "{} hung {}, and we stopped it {} later; give its requests a timeout",
        hung.name,
        wording::when(last_request, &run.faults),
        units::duration(hung.ended - last_request)
    )
}

fn unit(run: &Facts<'_>) -> ActivityUnit {
    run.activity.first().map_or(ActivityUnit::Request, |(_, activity)| activity.unit)
}

/// Returns whether any command makes load. If none does, the requests are the application's own.
fn has_driver(run: &Facts<'_>) -> bool {
    run.commands.iter().any(|(_, kind)| kind.is_in_load())
}

/// Returns when the load's first command started. We only see its first request slightly later.
fn first_start(run: &Facts<'_>) -> Micros {
    if !has_driver(run) {
        return run.load().from;
    }
    let in_load = run.executions.iter().filter(|execution| execution.kind.is_in_load());
    in_load.map(|execution| execution.began).min().unwrap_or(END)
}

/// Counts the load's requests that were definitely sent within a period.
fn count(run: &Facts<'_>, period: Window) -> u64 {
    let began = first_start(run);
    let samples = run.activity.iter().filter(|(at, activity)| {
        *at >= began && activity.since >= period.from && *at <= period.to.min(run.load().to)
    });
    samples.map(|(_, activity)| activity.count).sum()
}

fn requests(run: &Facts<'_>) -> Check {
    let noun = unit(run).noun();
    let count = count(run, Window { from: Micros(0), to: END });

    let mut observed = units::counted(count, noun);
    if unit(run) == ActivityUnit::Sample {
        observed += " in which a command was running; its requests do not pass through Splitbrain";
    }
    if count < PER_KIND_MIN && run.commands.iter().any(|(_, kind)| *kind == CommandKind::Line) {
        observed += "; `run` starts its command once, unless you add `repeat: true`";
    }
    enough_requests(
        run,
        CheckName::Operations,
        &format!("{noun}s >= {PER_KIND_MIN}"),
        count >= PER_KIND_MIN,
        observed,
    )
}

/// Requires that something examined the store. Assertions from before the load say nothing about
/// the store, and don't count.
pub(super) fn assertions(run: &Facts<'_>) -> Check {
    let load_began = run.load.map_or(END, |load| load.from.min(first_start(run)));
    let reports = run.assertions.iter().filter(|(at, _)| *at >= load_began);
    let evaluated = reports
        .filter(|(_, report)| matches!(report.state, AssertionState::Held | AssertionState::Failed))
        .count();

    // A test that is still running after the last heal serves as its own final check.
    let healed = run.faults.iter().filter_map(|fault| fault.healed).max().unwrap_or_default();
    let is_final_check = |execution: &&&Execution| {
        let is_test = execution.kind.is_only_driver() || execution.kind == CommandKind::Anytime;
        let has_result = execution.succeeded() || execution.failed();
        has_result && (execution.kind.is_final() || (is_test && execution.ended >= healed))
    };
    let finals = run.executions.iter().filter(is_final_check).count();

    let is_met = evaluated + finals > 0;
    let observed = if is_met {
        format!(
            "{}, {}",
            units::counted(evaluated as u64, "assertion"),
            units::counted(finals as u64, "final check")
        )
    } else if let Some(test) =
        run.executions.iter().find(|test| test.kind.is_only_driver() && test.succeeded())
    {
        format!("none, because {} ended before the last fault did; make it run longer", test.name)
    } else {
        "none; add an `eventually_` command that checks the store".to_string()
    };
    let outcome = Outcome::evidence(is_met, Cause::TooLittleLoad, observed);
    Check::new(CheckName::Assertions, "an \"always\" assertion or a final check", outcome)
}

/// Requires that the commands were active around every listed fault, and around at least one fault
/// from a random mix.
fn around_faults(run: &Facts<'_>) -> Option<Check> {
    // A fault that hits the initial startup is over before any command runs.
    let in_load =
        run.faults.iter().filter(|fault| fault.healed.is_none_or(|at| at >= run.load().from));
    let (mixed, listed): (Vec<_>, Vec<_>) = in_load.partition(|fault| fault.optional);

    let best_of_mix = mixed.into_iter().filter_map(|fault| weaker_side(fault, run)).max();
    let (count, mut observed) =
        listed.into_iter().filter_map(|fault| weaker_side(fault, run)).chain(best_of_mix).min()?;

    let is_met = count >= AROUND_EACH_FAULT;
    if !is_met {
        observed += "; the commands must keep working from before each fault until after it";
    }
    let rule = format!("{}s before and after each heal >= {AROUND_EACH_FAULT}", unit(run).noun());
    Some(enough_requests(run, CheckName::TrafficIntoFaults, &rule, is_met, observed))
}

/// Counts the requests shortly before or during a fault, and the requests after its heal. Returns
/// the lower count with a description, or `None` if the fault never started.
fn weaker_side(fault: &FaultRecord, run: &Facts<'_>) -> Option<(u64, String)> {
    let before = (count(run, window_around(fault, run)?), "just before or during");
    let after = (count(run, Window { from: fault.healed.unwrap_or(END), to: END }), "after");

    // An application that makes its own load may be idle for seconds. It had started before the fault.
    let (count, when) = if has_driver(run) { before.min(after) } else { after };
    Some((
        count,
        format!("{} {when} {}", units::counted(count, unit(run).noun()), wording::fault(fault)),
    ))
}
