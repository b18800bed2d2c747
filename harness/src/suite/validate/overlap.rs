//! Refuses a fault that would be skipped because another one holds its node for too long.

use std::collections::BTreeMap;

use splitbrain_workloads::operation::NodeId;

use crate::config::units::Time;
use crate::config::{Path, Problems};
use crate::faults::{MAX_WAIT, Resource, Selector};
use crate::store::Sidecar;
use crate::suite::Run;
use crate::suite::fault::FaultSpec;

/// The services and sidecars of a target, by their numbers.
type Sidecars = BTreeMap<NodeId, Sidecar>;

pub(super) fn check(problems: &mut Problems, run_path: &Path, run: &Run, sidecars: &Sidecars) {
    // A saved plan has a seed. It must stay valid even if it has drawn one node twice.
    if run.seed.is_some() {
        return;
    }

    for (index, spec) in run.faults.iter().enumerate() {
        let Some(blocker) = find_blocker(&run.faults, index, sidecars) else { continue };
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

/// Returns whether `first` certainly holds a node of `second` for longer than `second` can wait.
fn blocks(first: &FaultSpec, second: &FaultSpec, sidecars: &Sidecars) -> bool {
    let Some(began) = fixed_start(first) else { return false };
    let Some(lasts) = first.schedule.lasts else { return false };
    let Some(begins) = fixed_start(second) else { return false };
    let wait = began.plus(lasts).minus(begins);

    let held = first.fault.needs();
    let wanted = second.fault.needs();
    let may_kill = wanted.kills && held.resource() == Resource::Scheduling;
    let parent = |process| sidecars.get(&process).and_then(|sidecar| sidecar.parent);
    let must_wait = match (first.fault.selector(), second.fault.selector()) {
        (Some(Selector::Node(a)), Some(Selector::Node(b))) if a != b => {
            parent(a) == Some(b) || parent(b) == Some(a)
        }
        (Some(Selector::Node(_)), Some(Selector::Node(_)))
        | (Some(Selector::All), Some(_))
        | (Some(_), Some(Selector::All)) => !may_kill,
        _ => false,
    };

    let may_end_early = first.schedule.before.is_some() || held.ends_early;
    must_wait
        && wanted.resource().is_excluded_by(held.resource())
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
