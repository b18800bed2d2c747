//! Validates a mix: each of its faults must fit into the run and between the quiet windows.

use splitbrain_config::units::Time;
use splitbrain_config::{Path, Problems};

use super::names::Clusters;
use super::schedule;
use crate::suite::fault::FaultSpec;
use crate::suite::mix::{Mix, weight};
use crate::suite::{Run, limits, plan};

/// Checks a run's `mix`, if any: its limits, its faults, and its quiet windows.
pub(super) fn check(
    problems: &mut Problems,
    run_path: &Path,
    run: &Run,
    clusters: &Clusters,
    duration: Time,
) {
    let Some(mix) = &run.mix else { return };
    let path = run_path.key("mix");

    let message = format!("`at-most` of {} faults is out of range", mix.at_most);
    problems.range(path.key("at-most"), message, usize::from(mix.at_most), 1..=limits::FAULTS_MAX);
    if mix.pause > duration {
        problems
            .add(path.key("pause"), format!("a `pause` of {} is longer than the test", mix.pause))
            .label(format!("expected at most the duration of the load, {duration}"))
            .help("shorten the pause, or increase the test's `duration`");
    }
    if mix.faults.is_empty() {
        problems
            .add(path.key("faults"), "the `mix` has no faults")
            .help("add one, such as `- kill: { node: leader, for: 1s, weight: 3 }`");
    }

    for (index, spec) in mix.faults.iter().enumerate() {
        let path = path.key("faults").index(index).key(spec.fault.kind().name());
        let nodes = clusters.hit_by(spec).spec.nodes;
        schedule::check_parameters(problems, &path, spec, nodes, false);
        check_unscheduled(problems, &path, spec);
        let message = "`weight` is out of range";
        problems.range(path.key("weight"), message, weight(spec), 1..=limits::WEIGHT_MAX);

        schedule::check_end(problems, &path, spec, duration);
        schedule::check_length(problems, &path, spec, nodes);
        schedule::check_conditions(problems, &path, spec, nodes, false);
        check_fit(problems, &path, mix, plan::longest(&spec.schedule), duration);
    }
    check_quiet(problems, &path, mix, run);
}

/// Checks that a fault has no timing keys, since the mix decides when it starts.
fn check_unscheduled(problems: &mut Problems, path: &Path, spec: &FaultSpec) {
    let times = [
        ("at", spec.schedule.at.is_some()),
        ("every", spec.schedule.every.is_some()),
        ("jitter", spec.schedule.jitter.is_some()),
        ("when", spec.schedule.when.is_some()),
        ("trigger", spec.schedule.trigger.is_some()),
        ("before", spec.schedule.before.is_some()),
        ("otherwise", spec.schedule.otherwise.is_some()),
        ("optional", spec.schedule.optional),
    ];
    for (key, _) in times.iter().filter(|(_, given)| *given) {
        problems
            .add(path.name(key), format!("a fault in a `mix` cannot have `{key}`"))
            .label("the mix chooses its faults and their times at random")
            .help("remove it, or move the fault to `faults`");
    }
}

/// Checks that a fault of length `span` can be placed at all.
fn check_fit(problems: &mut Problems, path: &Path, mix: &Mix, span: Time, duration: Time) {
    let room = duration.minus(limits::LEAD_IN).minus(limits::TAIL);
    if span > room {
        problems
            .add(path.clone(), format!("a fault of {span} does not fit into the test"))
            .label(format!(
                "expected at most {room}: the duration without the first and last seconds"
            ))
            .help("shorten the fault, or increase the test's `duration`");
        return;
    }

    let Some(quiet) = mix.quiet else { return };
    let room = quiet.every.minus(quiet.lasts).minus(limits::QUIET_HEAL);
    if span > room && quiet.lasts < quiet.every {
        problems
            .add(path.clone(), format!("a fault of {span} does not fit between quiet windows"))
            .label(format!("expected at most {room}, so that it is healed before the next window"))
            .help("shorten the fault, or increase `quiet.every`");
    }
}

fn check_quiet(problems: &mut Problems, path: &Path, mix: &Mix, run: &Run) {
    let Some(quiet) = mix.quiet else { return };
    if quiet.lasts.is_zero() || quiet.lasts >= quiet.every {
        problems
            .add(
                path.key("quiet"),
                "the `quiet` windows leave no time for faults, or have no length",
            )
            .label("expected `for` above 0s and below `every`")
            .help("for example, write `quiet: { every: 10s, for: 3s }`");
    }

    if !run.faults.is_empty() || !run.steps.is_empty() {
        problems
            .add(
                path.name("quiet"),
                "`quiet` works only if all of the test's faults are in the `mix`",
            )
            .label("the test has faults of its own under `faults` or `steps`, with their own times")
            .help("move them into the `mix`, or remove `quiet`");
    }
}
