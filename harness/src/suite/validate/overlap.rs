//! Refuses a fault that would be skipped because another one holds its node for too long.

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
        let others = run.faults.iter().enumerate().filter(|(other, _)| *other != index);
        let mut earlier = others.filter(|(other, first)| {
            (first.schedule.at, *other) < (spec.schedule.at, index) && blocks(first, spec)
        });
        let Some((_, first)) = earlier.next() else { continue };
        let (kind, other) = (spec.fault.kind(), first.fault.kind());
        problems
            .add(
                run_path.key("faults").index(index).key(kind),
                format!("this {kind} cannot hit a node while an earlier {other} is active on it"),
            )
            .label(format!("it would wait {} s for the heal, and be skipped", MAX_WAIT.as_secs()))
            .help("begin it later, or on another node; docs/faults.md says which faults combine");
    }
}

/// Returns whether `first` certainly holds a node of `second` for longer than `second` can wait.
fn blocks(first: &FaultSpec, second: &FaultSpec) -> bool {
    let fixed_start = |spec: &FaultSpec| {
        let schedule = &spec.schedule;
        let is_fixed = schedule.when.is_none() && schedule.trigger.is_none() && !schedule.drawn;
        schedule.at.filter(|_| is_fixed && schedule.every.is_none())
    };
    let (Some(began), Some(lasts), Some(begins)) =
        (fixed_start(first), first.schedule.lasts, fixed_start(second))
    else {
        return false;
    };
    let share_a_node = match (first.fault.selector(), second.fault.selector()) {
        (Some(Selector::Node(one)), Some(Selector::Node(other))) => one == other,
        (Some(Selector::All), Some(_)) | (Some(_), Some(Selector::All)) => true,
        _ => false,
    };
    let (held, wanted) = (first.fault.needs(), second.fault.needs());
    let may_end_early = first.schedule.before.is_some() || held.ends_early;
    let may_kill = wanted.kills && held.resource() == Resource::Scheduling;
    share_a_node
        && wanted.resource().is_excluded_by(held.resource())
        && !may_kill
        && !may_end_early
        && began.plus(lasts).minus(begins).duration() > MAX_WAIT
}
