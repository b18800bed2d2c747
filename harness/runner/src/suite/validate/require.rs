//! Validates `require`. A requirement that the faults can never meet would leave every run
//! undecided.
//!
//! For example, a test can't require two kills to hit the leader if it only plans one kill, or if
//! its kills only target followers.

use std::collections::BTreeSet;

use splitbrain_config::units::Time;
use splitbrain_config::{Path, Problems, one_of, similar};
use splitbrain_faults::{AnyFault, Selector};
use splitbrain_record::{ClusterState, Expect, Leaders, Requirement, VictimRole, units};

use super::schedule;
use crate::suite::{Run, limits, plan};

/// Checks that a run's faults can meet each entry in its `require`.
pub(super) fn check(
    problems: &mut Problems,
    run_path: &Path,
    run: &Run,
    leaders: Leaders,
    duration: Time,
) {
    if !run.require.is_empty() && run.expect != Expect::Pass {
        problems
            .add(run_path.name("require"), "a canary cannot have `require`")
            .label("expected only in a test that must pass")
            .help("remove it: the expected anomaly already proves that the faults took effect");
    }

    for (index, required) in run.require.iter().enumerate() {
        let path = run_path.key("require").index(index);
        let message = "`at-least` is out of range";
        let range = 1..=limits::FAULTS_MAX as u64;
        let is_out_of_range =
            problems.range(path.key("at-least"), message, required.at_least, range).is_some();
        if is_out_of_range {
            continue;
        }

        // Each check returns whether it passed, so that we only report the first problem.
        if check_kind(problems, &path, run, required)
            && check_form(problems, &path, run, required)
            && check_roles(problems, &path, required, leaders)
        {
            check_counts(problems, &path, run, required, duration);
        }
    }
}

/// Checks that the run has a fault with the required kind. Returns whether the check passed.
fn check_kind(problems: &mut Problems, path: &Path, run: &Run, required: &Requirement) -> bool {
    let kinds: BTreeSet<&str> =
        run.possible_faults().map(|spec| spec.fault.kind().name()).collect();
    if kinds.contains(required.fault.name()) {
        return true;
    }

    let kinds: Vec<_> = kinds.into_iter().collect();
    let label = if kinds.is_empty() { "it has no faults".to_string() } else { one_of(&kinds) };
    let message = format!("this test has no fault `{}`", required.fault);
    problems
        .add(path.key("fault"), message)
        .label(label)
        .help("plan such a fault, or remove the requirement");
    false
}

/// If the requirement names a form, checks that a matching fault has that form. Returns whether the
/// check passed.
fn check_form(problems: &mut Problems, path: &Path, run: &Run, required: &Requirement) -> bool {
    let Some(form) = &required.form else { return true };
    let same_kind = run.possible_faults().filter(|spec| spec.fault.kind() == required.fault);
    let forms: BTreeSet<&str> = same_kind.filter_map(|spec| spec.fault.form()).collect();
    if forms.contains(form.as_str()) {
        return true;
    }

    let forms: Vec<_> = forms.into_iter().collect();
    let label = if forms.is_empty() {
        "this fault has only one form, so remove `form`".to_string()
    } else {
        one_of(&forms)
    };
    let message = format!("no {} in this test has the form `{form}`", required.fault);
    let problem = problems.add(path.key("form"), message).label(label);
    problem.help = similar(form, forms, "plan a fault of this form, or remove `form`");
    false
}

/// If the requirement mentions roles or elections, checks that the target has them. Returns whether
/// the check passed.
fn check_roles(
    problems: &mut Problems,
    path: &Path,
    required: &Requirement,
    leaders: Leaders,
) -> bool {
    let needs_roles = required.cluster == Some(ClusterState::Electing)
        || !matches!(required.hits, None | Some(VictimRole::Node | VictimRole::Silent));
    if !needs_roles || leaders.is_one() {
        return true;
    }

    problems
        .add(path.clone(), format!("`{required}` can never be reached"))
        .label(format!("with `leaders: {}` there are no roles and no elections", leaders.name()))
        .help("remove `hits` or `while`");
    false
}

/// Checks that the run has enough faults to meet a requirement. A requirement says that `at_least`
/// this many faults must hit a certain kind of node, possibly `while` the cluster is in a certain
/// state.
fn check_counts(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    required: &Requirement,
    duration: Time,
) {
    let message = format!("`{required}` can never be reached");

    // This is an upper bound, counting every repetition and draw that could hit a matching node.
    let fitting = count_fitting_faults(run, required, duration);
    if fitting < required.at_least {
        let problem = problems.add(path.key("at-least"), message.as_str());
        if fitting == 0 {
            problem
                .label("no fault in this test can hit such a node")
                .help("plan a fault that hits such a node, or remove the requirement");
        } else {
            problem
                .label(format!("only {} in this test can count", units::counted(fitting, "fault")))
                .help("plan more faults of this kind, or require fewer");
        }
    }

    // These two states mean that another fault is active, or that the cluster is still recovering
    // from one.
    let needs_another =
        matches!(required.cluster, Some(ClusterState::OtherFault | ClusterState::Recovering));
    if needs_another && schedule::count_faults(run, duration) < 2 {
        problems
            .add(path.key("while"), message)
            .label("the test has only one fault, but this needs a second one")
            .help("plan a second fault, or remove `while`");
    }
}

/// Returns an upper bound on how many of a run's faults can count towards a requirement.
fn count_fitting_faults(run: &Run, required: &Requirement, duration: Time) -> u64 {
    let fitting = run.faults.iter().filter(|spec| may_hit(&spec.fault, required));
    let scheduled: u64 =
        fitting.map(|spec| plan::repetitions(&spec.schedule, duration) as u64).sum();

    // Each draw from a mix could be any of its faults.
    match &run.mix {
        Some(mix) if mix.faults.iter().any(|spec| may_hit(&spec.fault, required)) => {
            scheduled + u64::from(mix.at_most)
        }
        _ => scheduled,
    }
}

/// Returns whether a fault may count towards a requirement. A named or random node may have any
/// role.
fn may_hit(fault: &AnyFault, required: &Requirement) -> bool {
    let is_meant = fault.kind() == required.fault
        && required.form.as_deref().is_none_or(|form| Some(form) == fault.form());
    if !is_meant {
        return false;
    }

    let Some(role) = required.hits else { return true };
    match fault.selector() {
        Some(Selector::Leader | Selector::LeaderOf(_)) => role == VictimRole::Leader,
        Some(Selector::Follower | Selector::FollowerOf(_)) => role != VictimRole::Leader,
        _ => true,
    }
}
