//! Pure transformations that make a plan smaller: fewer faults, shorter gaps between them, a
//! shorter workload, and fewer clients, keys and operations.

use serde_json::Value;
use splitbrain_config::units::{Rate, Time};
use splitbrain_record::FaultId;
use splitbrain_runner::suite::limits;
use splitbrain_runner::suite::plan::{End, PlannedFault, PlannedRun, Start};

/// The gap that we leave between two faults when we move them together. It allows time for an
/// election, and for writes that the second fault can lose.
const GAP: Time = Time::from_secs(1);

/// How long the workload must continue after the last fault starts.
const ACTIVE_MIN: Time = Time::from_millis(200);

/// Keeps only the given faults.
pub(super) fn keep(plan: &PlannedRun, faults: &[FaultId]) -> PlannedRun {
    let kept = plan.faults.iter().filter(|fault| faults.contains(&fault.id)).cloned();
    PlannedRun { faults: kept.collect(), ..plan.clone() }
}

/// Ends the workload soon after the last fault.
pub(super) fn without_tail(plan: &PlannedRun) -> PlannedRun {
    let latest_end = plan.faults.iter().map(latest_end).max().unwrap_or(Time::ZERO);
    let duration = latest_end.max(limits::LEAD_IN).plus(limits::TAIL);
    with_duration(plan, duration.max(shortest(plan)).min(plan.duration))
}

/// Moves the first fault to the start and shortens the gaps between faults. Preserves overlaps.
pub(super) fn closer(plan: &PlannedRun) -> PlannedRun {
    let mut faults = plan.faults.clone();
    faults.sort_by_key(|fault| fault.start.earliest());

    let mut busy_until = Time::ZERO;
    let mut allowed_gap = limits::LEAD_IN;
    let mut shift = Time::ZERO;
    for fault in &mut faults {
        // If the gap is longer than allowed, we move this fault and all later faults earlier by the
        // excess.
        let gap = fault.start.earliest().minus(busy_until);
        shift = shift.plus(gap.minus(allowed_gap));
        busy_until = busy_until.max(latest_end(fault));
        allowed_gap = GAP;

        let (Start::At(at) | Start::When { from: at, .. }) = &mut fault.start;
        *at = at.minus(shift);
    }
    without_tail(&PlannedRun { faults, ..plan.clone() })
}

/// Sets the workload's duration, and limits each fault's length to it.
pub(super) fn with_duration(plan: &PlannedRun, duration: Time) -> PlannedRun {
    let mut plan = PlannedRun { duration, ..plan.clone() };
    for fault in &mut plan.faults {
        if let Start::When { at_most, .. } = &mut fault.start {
            *at_most = duration.min(*at_most);
        }
        if let End::After(lasts) | End::Until { at_most: lasts, .. } = &mut fault.end {
            *lasts = duration.min(*lasts);
        }
    }
    plan
}

/// Returns the shortest duration in which every fault can take effect.
pub(super) fn shortest(plan: &PlannedRun) -> Time {
    let least = |fault: &PlannedFault| {
        let turns = fault.fault.min_duration(plan.target.nodes);
        fault.start.earliest().plus(ACTIVE_MIN.max(turns))
    };
    let last = plan.faults.iter().map(least).max().unwrap_or(Time::ZERO);
    last.max(limits::DURATION_MIN).max(plan.timeout)
}

pub(super) fn with_clients(plan: &PlannedRun, clients: u16) -> PlannedRun {
    PlannedRun { clients, ..plan.clone() }
}

pub(super) fn with_rate(plan: &PlannedRun, rate: u32) -> PlannedRun {
    PlannedRun { rate: Rate::PerSecond(rate), ..plan.clone() }
}

/// Returns the workload's key count, if it has that parameter.
pub(super) fn keys(plan: &PlannedRun) -> Option<u64> {
    let mut workload = serde_json::to_value(&plan.workload).ok()?;
    keys_in(&mut workload)?.as_u64()
}

/// Sets the number of keys. Returns `None` for a workload without that parameter.
pub(super) fn with_keys(plan: &PlannedRun, keys: u64) -> Option<PlannedRun> {
    let mut workload = serde_json::to_value(&plan.workload).ok()?;
    *keys_in(&mut workload)? = Value::from(keys);
    let workload = splitbrain_config::from_json(&workload).ok()?;
    Some(PlannedRun { workload, ..plan.clone() })
}

/// Finds the `keys` parameter in a serialized workload. All workloads use this name.
fn keys_in(workload: &mut Value) -> Option<&mut Value> {
    workload.as_object_mut()?.values_mut().next()?.get_mut("keys")
}

/// Sorts the faults by start time and numbers them from one.
pub(super) fn numbered(plan: &PlannedRun) -> PlannedRun {
    let mut plan = plan.clone();
    plan.faults.sort_by_key(|fault| fault.start.earliest());
    for (number, fault) in (1..).zip(&mut plan.faults) {
        fault.id = FaultId(number);
    }
    plan
}

/// Returns the latest time at which a fault can end.
fn latest_end(fault: &PlannedFault) -> Time {
    let begins = match &fault.start {
        Start::At(at) => *at,
        Start::When { from, at_most, .. } => from.plus(*at_most),
    };
    let lasts = fault.end.longest();
    begins.plus(lasts)
}
