//! Rejects a fault that would be skipped because another fault holds its node for too long.
//!
//! For example, if n1 is killed at 1 s for 15 s, we can't pause it at 2 s. The pause would give up
//! waiting, so we tell the user up front. We only reject definite conflicts, since roles like
//! `leader` aren't known until the run.

use std::collections::BTreeMap;

use splitbrain_config::units::Time;
use splitbrain_config::{Path, Problems};
use splitbrain_faults::{MAX_WAIT, Resource, Selector};
use splitbrain_history::operation::NodeId;
use splitbrain_targets::Sidecar;

use crate::suite::Run;
use crate::suite::fault::FaultSpec;

/// A target's services and sidecars, by number.
type Sidecars = BTreeMap<NodeId, Sidecar>;

pub(super) fn check(problems: &mut Problems, run_path: &Path, run: &Run, sidecars: &Sidecars) {
    // A saved plan has a seed. It must stay valid even if it happened to draw the same node twice.
    if run.seed.is_some() {
        return;
    }

    for (index, spec) in run.faults.iter().enumerate() {
        let Some(blocker) = find_blocker(&run.faults, index, sidecars) else { continue };
        let kind = spec.fault.kind();
        let other = blocker.fault.kind();
        problems
            .add(
                run_path.key("faults").index(index).key(kind.name()),
                format!("this {kind} cannot hit a node while an earlier {other} is active on it"),
            )
            .label(format!("it would wait {} s for the heal, and be skipped", MAX_WAIT.as_secs()))
            .help("start it later, or on another node; docs/reference/faults.md says which faults combine");
    }
}

/// Returns the first fault that blocks the fault at `index`. Faults with the same start time start
/// in list order.
fn find_blocker<'a>(
    faults: &'a [FaultSpec],
    index: usize,
    sidecars: &Sidecars,
) -> Option<&'a FaultSpec> {
    let spec = &faults[index];
    for (other_index, other) in faults.iter().enumerate() {
        let is_earlier = (other.schedule.at, other_index) < (spec.schedule.at, index);
        if is_earlier && blocks(other, spec, sidecars) {
            return Some(other);
        }
    }
    None
}

/// Returns whether `first` definitely holds a node that `second` needs for longer than `second` can
/// wait. We can only be sure if both have fixed times.
fn blocks(first: &FaultSpec, second: &FaultSpec, sidecars: &Sidecars) -> bool {
    let Some(first_start) = fixed_start(first) else { return false };
    let Some(first_length) = first.schedule.lasts else { return false };
    let Some(second_start) = fixed_start(second) else { return false };

    let may_end_early = first.schedule.before.is_some() || first.fault.needs().ends_early;
    if may_end_early {
        return false;
    }

    let wait = first_start.plus(first_length).minus(second_start);
    wait.duration() > MAX_WAIT && excludes(first, second, sidecars)
}

/// Returns whether `second` definitely can't start while `first` is active, because they share a
/// victim and need conflicting resources on it.
fn excludes(first: &FaultSpec, second: &FaultSpec, sidecars: &Sidecars) -> bool {
    let held = first.fault.needs().resource();
    let wanted = second.fault.needs();
    if !wanted.resource().is_excluded_by(held) {
        return false;
    }

    // As an exception, we can kill a process that another fault has paused.
    let kills_paused = wanted.kills && held == Resource::Scheduling;
    let parent = |process| sidecars.get(&process).and_then(|sidecar| sidecar.parent);
    match (first.fault.selector(), second.fault.selector()) {
        // Faults on different processes only conflict if one process is the other's sidecar.
        (Some(Selector::Node(a)), Some(Selector::Node(b))) if a != b => {
            parent(a) == Some(b) || parent(b) == Some(a)
        }
        // Both hit the same process.
        (Some(Selector::Node(_)), Some(Selector::Node(_)))
        | (Some(Selector::All), Some(_))
        | (Some(_), Some(Selector::All)) => !kills_paused,
        // We only know victims such as `leader` when the fault starts.
        _ => false,
    }
}

/// Returns a fault's start time, if it must start exactly once at a fixed time.
fn fixed_start(spec: &FaultSpec) -> Option<Time> {
    let schedule = &spec.schedule;
    let is_fixed = schedule.when.is_none()
        && schedule.trigger.is_none()
        && schedule.every.is_none()
        && !schedule.optional;
    if is_fixed { schedule.at } else { None }
}
