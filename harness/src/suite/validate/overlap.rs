//! Refuses a fault that would be skipped because another one holds its node for too long.

use crate::config::units::Time;
use crate::config::{Path, Problems};
use crate::faults::{MAX_WAIT, Resource, Selector};
use crate::suite::Run;
use crate::suite::fault::FaultSpec;

pub(super) fn check(problems: &mut Problems, run_path: &Path, run: &Run) {
    // A saved plan has a seed. It must stay valid even if it has drawn one node twice.
    if run.seed.is_some() {
        return;
    }

    for (index, spec) in run.faults.iter().enumerate() {
        let Some(blocker) = find_blocker(&run.faults, index) else { continue };
        let kind = spec.fault.kind();
        let other = blocker.fault.kind();
        problems
            .add(
                run_path.key("faults").index(index).key(kind),
                format!("this {kind} cannot hit a node while an earlier {other} is active on it"),
            )
            .label(format!("it would wait {} s for the heal, and be skipped", MAX_WAIT.as_secs()))
            .help("begin it later, or on another node; docs/reference/faults.md says which faults combine");
    }
}

/// Returns the first fault that blocks the one at `index`. Faults with the same start begin in the order of
/// the list.
fn find_blocker(faults: &[FaultSpec], index: usize) -> Option<&FaultSpec> {
    let spec = &faults[index];
    for (other_index, other) in faults.iter().enumerate() {
        let is_earlier = (other.schedule.at, other_index) < (spec.schedule.at, index);
        if is_earlier && blocks(other, spec) {
            return Some(other);
        }
    }
    None
}

/// Returns whether `first` certainly holds a node of `second` for longer than `second` can wait.
fn blocks(first: &FaultSpec, second: &FaultSpec) -> bool {
    let Some(began) = fixed_start(first) else { return false };
    let Some(lasts) = first.schedule.lasts else { return false };
    let Some(begins) = fixed_start(second) else { return false };
    let wait = began.plus(lasts).minus(begins);

    let share_a_node = match (first.fault.selector(), second.fault.selector()) {
        (Some(Selector::Node(a)), Some(Selector::Node(b))) => a == b,
        (Some(Selector::All), Some(_)) | (Some(_), Some(Selector::All)) => true,
        _ => false,
    };

    let held = first.fault.needs();
    let wanted = second.fault.needs();
    let may_end_early = first.schedule.before.is_some() || held.ends_early;
    let may_kill = wanted.kills && held.resource() == Resource::Scheduling;
    share_a_node
        && wanted.resource().is_excluded_by(held.resource())
        && !may_kill
        && !may_end_early
        && wait.duration() > MAX_WAIT
}

/// Returns the start of a fault that must begin exactly once, at a fixed time.
fn fixed_start(spec: &FaultSpec) -> Option<Time> {
    let schedule = &spec.schedule;
    let is_fixed = schedule.when.is_none()
        && schedule.trigger.is_none()
        && schedule.every.is_none()
        && !schedule.drawn;
    if is_fixed { schedule.at } else { None }
}
