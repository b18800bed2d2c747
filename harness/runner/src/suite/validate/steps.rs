//! Validates a run's `steps`.
//!
//! Their faults have the same keys as any other, but count their times from the previous fault. So
//! we reject the keys that only make sense on the load's clock, such as `every`, and require a limit
//! on each wait, since all later steps depend on it.

use splitbrain_config::{Path, Problems};
use splitbrain_faults::trigger::During;

use super::names::Clusters;
use super::schedule;
use crate::suite::fault::FaultSpec;
use crate::suite::steps::Step;
use crate::suite::{Run, limits};

/// Checks the steps for the run at `run_path`.
pub(super) fn check(problems: &mut Problems, run_path: &Path, run: &Run, clusters: &Clusters) {
    for (number, step) in run.steps.iter().enumerate() {
        let path = run_path.key("steps").index(number);
        check_size(problems, &path, step);

        let visible: Vec<&FaultSpec> = run.faults.iter().chain(&step.faults).collect();
        for (index, spec) in step.faults.iter().enumerate() {
            let path = path.key("faults").index(index).key(spec.fault.kind().name());
            let has_source = number > 0 || index > 0;
            schedule::check_listed(
                problems,
                &path,
                spec,
                clusters,
                limits::DURATION_MAX,
                has_source,
            );
            schedule::check_labels(problems, &path, spec, &visible);
            check_start(problems, &path, spec);
        }
    }
}

fn check_size(problems: &mut Problems, path: &Path, step: &Step) {
    if step.faults.is_empty() {
        problems
            .add(path.key("faults"), "the step has no faults")
            .help("for example, add `kill: { node: leader, for: 1s }`");
    }
    let message = "`repeat` is out of range";
    problems.range(path.key("repeat"), message, step.times(), 1..=limits::FAULTS_MAX);
}

fn check_start(problems: &mut Problems, path: &Path, spec: &FaultSpec) {
    let schedule = &spec.schedule;
    for (key, is_given) in
        [("every", schedule.every.is_some()), ("jitter", schedule.jitter.is_some())]
    {
        if is_given {
            problems
                .add(path.name(key), format!("`{key}` cannot be used in a step"))
                .help("give the step a `repeat` count, or move the fault to the test's `faults`");
        }
    }

    let Some(trigger) = &schedule.trigger else { return };
    if trigger.during == During::FirstStart {
        problems
            .add(path.key("trigger").key("during"), "steps only begin with the load")
            .help("move the fault to the test's `faults`");
    }
    // A wait for a labeled fault ends if that fault is skipped.
    if schedule.at_most.is_none() && trigger.label.is_none() {
        problems
            .add(path.name("trigger"), "a trigger in a step needs a time limit")
            .label("expected `at-most` beside it")
            .help("if the event never happens, no later fault starts; for example, add `at-most: 10s`");
    }
}
