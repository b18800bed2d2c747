//! Validates `require`. A requirement that the faults can never meet would leave every run
//! undecided.

use std::collections::BTreeSet;

use splitbrain_reports::record::{ClusterState, Expectation, Leaders, Requirement, VictimRole};
use splitbrain_reports::units;

use crate::config::units::Time;
use crate::config::{Path, Problems, one_of, similar};
use crate::faults::{AnyFault, Selector};
use crate::suite::fault::FaultSpec;
use crate::suite::{Run, limits, plan};

pub(super) fn check(
    problems: &mut Problems,
    run_path: &Path,
    run: &Run,
    leaders: Leaders,
    duration: Time,
) {
    let planned = |spec: &FaultSpec| plan::repetitions(&spec.schedule, duration) as u64;
    // Every draw of a mix may be any of its faults.
    let drawn = run.mix.as_ref().map_or(0, |mix| u64::from(mix.at_most));
    let all: u64 = run.faults.iter().map(planned).sum::<u64>() + drawn;
    if !run.require.is_empty() && run.expect != Expectation::Pass {
        problems
            .add(run_path.name("require"), "a canary cannot have `require`")
            .label("expected only in a run that must pass")
            .help("remove it: the expected anomaly already proves that the faults took effect");
    }
    for (index, required) in run.require.iter().enumerate() {
        let path = run_path.key("require").index(index);
        let (many, range) = ("`at_least` is out of range", 1..=limits::FAULTS_MAX as u64);
        if problems.range(path.key("at_least"), many, required.at_least, range).is_some()
            || !is_planned(problems, &path, run, required)
        {
            continue;
        }
        let needs_roles = required.cluster == Some(ClusterState::Electing)
            || !matches!(required.hits, None | Some(VictimRole::Node | VictimRole::Silent));
        if needs_roles && !leaders.is_one() {
            problems
                .add(path, format!("`{required}` can never be reached"))
                .label(format!(
                    "with `leaders: {}` there are no roles and no elections",
                    leaders.name()
                ))
                .help("remove `hits` or `while`");
            continue;
        }
        let fits = |spec: &&FaultSpec| may_hit(&spec.fault, required);
        let may_be_drawn = run.mix.iter().flat_map(|mix| &mix.faults).any(|spec| fits(&spec));
        let fitting: u64 = run.faults.iter().filter(fits).map(planned).sum();
        let fitting = fitting + if may_be_drawn { drawn } else { 0 };
        if fitting < required.at_least {
            let message = format!("`{required}` can never be reached");
            let (label, help) = match fitting {
                0 => (
                    "no fault of this run can hit such a node".to_string(),
                    "plan a fault that hits such a node, or remove the requirement",
                ),
                _ => (
                    format!("only {} of this run can count", units::counted(fitting, "fault")),
                    "plan more faults of this kind, or require fewer",
                ),
            };
            problems.add(path.key("at_least"), message).label(label).help(help);
        }
        let needs_another =
            matches!(required.cluster, Some(ClusterState::OtherFault | ClusterState::Recovering));
        if needs_another && all < 2 {
            problems
                .add(path.key("while"), format!("`{required}` can never be reached"))
                .label("the run has only one fault, but this needs a second one")
                .help("plan a second fault, or remove `while`");
        }
    }
}

/// Returns whether the run has a fault of the required kind and form, and reports a problem if not.
fn is_planned(problems: &mut Problems, path: &Path, run: &Run, required: &Requirement) -> bool {
    let kinds: BTreeSet<&str> = run.possible_faults().map(|spec| spec.fault.kind()).collect();
    if !kinds.contains(required.fault.as_str()) {
        problems
            .add(path.key("fault"), format!("this run has no fault `{}`", required.fault))
            .label(match kinds.is_empty() {
                true => "it has no faults".to_string(),
                false => one_of(&Vec::from_iter(kinds.iter().copied())),
            })
            .help = similar(
            &required.fault,
            kinds.iter().copied(),
            "plan such a fault, or remove the requirement",
        );
        return false;
    }
    let Some(form) = &required.form else { return true };
    let of_kind = run.possible_faults().filter(|spec| spec.fault.kind() == required.fault);
    let forms: BTreeSet<&str> = of_kind.filter_map(|spec| spec.fault.form()).collect();
    let known = forms.contains(form.as_str());
    if !known {
        problems
            .add(
                path.key("form"),
                format!("no {} of this run has the form `{form}`", required.fault),
            )
            .label(match forms.is_empty() {
                true => "this fault has only one form, so remove `form`".to_string(),
                false => one_of(&Vec::from_iter(forms.iter().copied())),
            })
            .help =
            similar(form, forms.iter().copied(), "plan a fault of this form, or remove `form`");
    }
    known
}

/// Returns whether a fault may count towards a requirement. A named or random node may have any
/// role.
fn may_hit(fault: &AnyFault, required: &Requirement) -> bool {
    let is_meant = fault.kind() == required.fault
        && required.form.as_deref().is_none_or(|form| Some(form) == fault.form());
    is_meant
        && match (required.hits, fault.selector()) {
            (Some(role), Some(Selector::Leader | Selector::LeaderOf(_))) => {
                role == VictimRole::Leader
            }
            (Some(role), Some(Selector::Follower | Selector::FollowerOf(_))) => {
                role != VictimRole::Leader
            }
            _ => true,
        }
}
