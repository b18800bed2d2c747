//! Validates a run's faults: their parameters, and that each starts and ends within the run.
//!
//! For example, we reject `kill: { node: leader, every: 2s, for: 3s }`, because each kill would
//! still be active when the next is due.

use splitbrain_config::units::Time;
use splitbrain_config::{Path, Problems};
use splitbrain_faults::schedule::{Condition, KeepRule, Schedule};
use splitbrain_faults::trigger::During;
use splitbrain_faults::{ClusterView, Selector, VictimKinds};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::Diagnostic;
use splitbrain_record::FaultEnding;
use splitbrain_targets::ProcessRole;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::TargetSpec;

use super::names::{Clusters, Configured};
use crate::suite::fault::FaultSpec;
use crate::suite::{Run, limits, plan};

/// Checks the scheduled faults for the run at `run_path`.
pub(super) fn check(
    problems: &mut Problems,
    run_path: &Path,
    run: &Run,
    target: &TargetSpec,
    description: &Description,
    clusters: &Clusters,
    duration: Time,
) {
    let visible: Vec<&FaultSpec> = run.faults.iter().collect();
    for (index, spec) in run.faults.iter().enumerate() {
        let path = run_path.key("faults").index(index).key(spec.fault.kind().name());
        check_listed(problems, &path, spec, clusters, duration, false);
        check_labels(problems, &path, spec, &visible);
        check_start(problems, &path, spec, duration);
        check_repetition(problems, &path, spec, duration);
    }

    let sidecars = description.numbered_sidecars(target.nodes + target.spares());
    super::overlap::check(problems, run_path, run, &sidecars);
}

/// Checks what the faults in `faults` and in `steps` have in common. `has_source` is whether an
/// earlier fault in the steps gives `source` a meaning.
pub(super) fn check_listed(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    clusters: &Clusters,
    duration: Time,
    has_source: bool,
) {
    let Configured { spec: target, description } = clusters.hit_by(spec);
    // Some faults may also name a sidecar or a service, which are numbered after the nodes.
    check_parameters(problems, path, spec, last_selectable(spec, target), has_source);
    check_settings(problems, path, spec, description);
    check_before(problems, path, spec);
    if spec.schedule.weight.is_some() {
        problems
            .add(path.name("weight"), "`weight` has no meaning here")
            .label("expected only in the faults of a `mix`")
            .help("remove it, or move the fault into the `mix`");
    }

    check_end(problems, path, spec, duration);
    check_length(problems, path, spec, target.nodes);
    check_conditions(problems, path, spec, target.nodes, has_source);
}

/// Checks that the target has the settings that a `restart` changes.
fn check_settings(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    description: &Description,
) {
    for (name, value) in spec.fault.needs().settings {
        if let Err(Diagnostic { message, help }) = description.check_setting(&name, &value) {
            problems.add(path.key("set").key(&name), message).help(help);
        }
    }
}

/// Returns the highest node number that a fault may name.
fn last_selectable(spec: &FaultSpec, target: &TargetSpec) -> u16 {
    let members = target.nodes + target.spares();
    let victims = spec.fault.needs().victims;

    // Sidecars and services are numbered after the nodes. A sidecar has no links of its own.
    let processes = target.processes(false);
    let selectable = processes.select(|process| {
        victims == VictimKinds::Processes || !matches!(process.role, ProcessRole::Sidecar(_))
    });

    match spec.fault.selector() {
        Some(Selector::Node(node)) if selectable.contains(&node) => node.0.max(members),
        _ if victims == VictimKinds::LinkEnds => selectable.last().map_or(members, |last| last.0),
        _ => members,
    }
}

pub(super) fn check_parameters(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    nodes: u16,
    has_source: bool,
) {
    check_needed_trigger(problems, path, spec, has_source);
    check_trigger(problems, path, spec, nodes, has_source);
    check_follow(problems, path, spec);
    check_keep(problems, path, spec, nodes);
    check_otherwise(problems, path, spec, nodes);
    problems.add_under(path, spec.fault.problems(nodes));
}

/// Checks that a fault has a trigger, if it depends on one.
fn check_needed_trigger(problems: &mut Problems, path: &Path, spec: &FaultSpec, has_source: bool) {
    let kind = spec.fault.kind();
    let schedule = &spec.schedule;

    let is_on_call =
        schedule.trigger.as_ref().is_some_and(|trigger| trigger.event.call().is_some());
    if spec.fault.needs().held_call && !is_on_call {
        problems
            .add(path.clone(), format!("this {kind} does not specify which system call it hits"))
            .label("expected `trigger` with an event that starts with `file-`")
            .help("for example `trigger: { event: file-sync, nth: 10 }`");
    } else if spec.fault.role() == Some(Selector::Source)
        && schedule.trigger.is_none()
        && !has_source
    {
        problems
            .add(path.clone(), format!("this {kind} selects `source`, but has no trigger"))
            .label("`source` is the node at which the event of its `trigger` happened")
            .help("for example, add `trigger: { event: became-leader }`, or select another node");
    }
}

/// Checks `trigger`, and the keys that go with it.
fn check_trigger(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    nodes: u16,
    has_source: bool,
) {
    let kind = spec.fault.kind();
    let schedule = &spec.schedule;
    let Some(trigger) = &schedule.trigger else { return };
    problems.add_under(&path.key("trigger"), trigger.problems(nodes, has_source));

    let is_plain = spec.fault.selector() == Some(Selector::Source)
        && schedule.at.is_none_or(Time::is_zero)
        && schedule.until.is_none()
        && schedule.every.is_none()
        && schedule.before.is_none();
    if trigger.during == During::FirstStart && !is_plain {
        problems
            .add(path.key("trigger").key("during"), format!("this {kind} cannot hit a first start"))
            .label("other nodes may not exist yet, and the load has not begun")
            .help("select `source`, end the fault with `for`, and remove `at` and `before`");
    }

    if schedule.when.is_some() {
        problems
            .add(path.name("when"), "`when` and `trigger` cannot be combined")
            .label("both say when the fault starts")
            .help("remove one of them");
    }
}

/// Checks that each label that the fault refers to identifies exactly one injection among the
/// `visible` faults.
pub(super) fn check_labels(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    visible: &[&FaultSpec],
) {
    for label in spec.schedule.triggers().flat_map(|trigger| trigger.labels()) {
        let schedules = visible.iter().map(|other| &other.schedule);
        let named: Vec<_> =
            schedules.filter(|other| other.label.as_ref() == Some(&label)).collect();

        if !matches!(named[..], [only] if only.every.is_none()) {
            problems
                .add(path.clone(), format!("the label `{label}` does not name one fault"))
                .label("a trigger of this fault refers to it; a label in a step is only visible in that step")
                .help(format!("write `label: {label}` in exactly one fault, which has no `every`"));
        }
    }
}

/// Checks that a fault with `follow` targets the leader.
fn check_follow(problems: &mut Problems, path: &Path, spec: &FaultSpec) {
    if spec.schedule.follow.is_some() && !spec.fault.targets_leader() {
        let kind = spec.fault.kind();
        let message =
            format!("`follow` needs a fault on the leader, but this {kind} selects other nodes");
        problems
            .add(path.name("follow"), message)
            .label("expected `follow` only if the fault selects `leader`")
            .help("select `leader`, or remove `follow`");
    }
}

/// Checks that a fault with `otherwise` selects a role, and that the fallback node exists.
fn check_otherwise(problems: &mut Problems, path: &Path, spec: &FaultSpec, nodes: u16) {
    let Some(node) = spec.schedule.otherwise else { return };
    if !spec.fault.selector().is_some_and(|selector| selector.is_role()) {
        let kind = spec.fault.kind();
        let message = format!("`otherwise` needs a fault on a role, but this {kind} selects none");
        problems
            .add(path.name("otherwise"), message)
            .label("expected `otherwise` only if the fault selects `leader` or `follower`")
            .help("select `leader` or `follower`, or remove `otherwise`");
    } else {
        check_node(problems, path.key("otherwise"), node, nodes);
    }
}

fn check_node(problems: &mut Problems, path: Path, node: NodeId, nodes: u16) {
    if node.0 > nodes {
        problems
            .add(path, format!("the cluster has no node `{node}`"))
            .label(format!("expected a node from `n1` to `n{nodes}`"))
            .help("name one of them, or raise the target's `nodes`");
    }
}

/// How many times [`check_keep`] tries resolving the victims. One try settles a fixed selector, and
/// 16 miss a 50 % case only once in 65,536.
const TRIALS: u64 = 16;

/// Checks that a fault with `keep: majority` can leave a majority when no other fault is active.
fn check_keep(problems: &mut Problems, path: &Path, spec: &FaultSpec, nodes: u16) {
    if spec.schedule.keep == Some(KeepRule::Majority) && !may_leave_majority(spec, nodes) {
        let kind = spec.fault.kind();
        let message = format!("this {kind} can never leave a majority of {nodes} nodes");
        problems
            .add(path.name("keep"), message)
            .label("because of `keep: majority` it would always be skipped")
            .help("select fewer nodes, or remove `keep`");
    }
}

/// Returns whether any choice of victims leaves a majority intact in a healthy cluster.
fn may_leave_majority(spec: &FaultSpec, nodes: u16) -> bool {
    let whole = ClusterView::healthy(nodes);
    (0..TRIALS).any(|trial| {
        let mut rng = Seed(trial).stream("validate");
        let action = spec.fault.randomized(nodes, &mut rng).resolve(&whole, &mut rng);
        action.is_ok_and(|action| KeepRule::Majority.allows(&whole, &action))
    })
}

fn check_before(problems: &mut Problems, path: &Path, spec: &FaultSpec) {
    let Some(before) = spec.schedule.before else { return };

    if spec.schedule.every.is_some() {
        problems
            .add(path.name("before"), "`before` and `every` cannot be combined")
            .label("expected only with `at` or `when`")
            .help("remove one of them");
    } else if spec.schedule.at.unwrap_or(limits::LEAD_IN) >= before {
        let kind = spec.fault.kind();
        let label =
            "expected a `before` later than `at`, or later than the first seconds of the test";
        problems
            .add(path.key("before"), format!("this {kind} must begin before it is allowed to"))
            .label(label)
            .help("make `before` later, or `at` earlier");
    }
}

/// Checks that a fault has a start, and that it falls within the run.
fn check_start(problems: &mut Problems, path: &Path, spec: &FaultSpec, duration: Time) {
    let kind = spec.fault.kind();
    let schedule = &spec.schedule;

    if schedule.at.is_none()
        && schedule.every.is_none()
        && schedule.when.is_none()
        && schedule.trigger.is_none()
    {
        problems
            .add(path.clone(), format!("this {kind} has no start time"))
            .label("expected one of `at`, `every`, `when`, `trigger`")
            .help("for example `at: 2s`");
    }

    // The delay from `at` until the fault is active. It's zero except for a rollback, which copies
    // the data at `at` and restores that copy later.
    let delay = spec.fault.needs().preparation;
    if let Some(at) = schedule.at
        && at.plus(delay) >= duration
    {
        let message = match delay {
            Time::ZERO => format!("this {kind} would begin at {at}, after the end of the test"),
            _ => format!(
                "this {kind} copies the data at {at} and would restore it {delay} later, after the \
                 end of the test"
            ),
        };
        problems
            .add(path.key("at"), message)
            .label(format!("expected less than the test's duration, {duration}"))
            .help("start it earlier, or increase the test's `duration`");
    }
}

/// Checks `every` and `jitter`.
fn check_repetition(problems: &mut Problems, path: &Path, spec: &FaultSpec, duration: Time) {
    let schedule = &spec.schedule;
    if schedule.every.is_some() && schedule.when.is_some() {
        problems
            .add(path.name("when"), "`when` and `every` cannot be combined")
            .label("`every` repeats a fault at fixed times, `when` waits for a condition")
            .help("write the fault several times, each with its own `when`");
    }
    if schedule.jitter.is_some() && schedule.every.is_none() {
        problems
            .add(path.name("jitter"), "`jitter` has no effect without `every`")
            .label("expected only with `every`")
            .help("remove it, or write `every` in place of `at`");
    }

    match schedule.every {
        Some(Time::ZERO) => report_zero(problems, path, "every"),
        Some(every) => check_interval(problems, path, spec, every, duration),
        None => {}
    }
}

/// Checks that a fault repeated at the interval `every` ends before it starts again, and fits in
/// the run at least once. We skip the second check if it has `when`, since combining that with
/// `every` is already an error.
fn check_interval(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    every: Time,
    duration: Time,
) {
    let kind = spec.fault.kind();
    let schedule = &spec.schedule;
    let length = plan::longest(schedule);
    let with_jitter = length.plus(schedule.jitter.unwrap_or(Time::ZERO));

    if every <= with_jitter {
        problems
            .add(path.key("every"), format!("this {kind} would begin again before it has ended"))
            .label(format!(
                "expected more than {with_jitter}, the length of the fault and its jitter"
            ))
            .help("make `every` longer, or the fault shorter");
    } else if plan::repetitions(schedule, duration) == 0 && schedule.when.is_none() {
        let first = schedule.at.unwrap_or(limits::LEAD_IN);
        problems
            .add(path.key("every"), format!("this {kind} does not fit into the test even once"))
            .label(format!(
                "the first one begins at {first} and takes {length}; it must end {} before the end \
                 at {duration}",
                limits::TAIL
            ))
            .help(
                "make the test longer or the fault shorter, or replace `every` with a single `at`",
            );
    }
}

/// Checks that the fault lasts long enough to take effect.
pub(super) fn check_length(problems: &mut Problems, path: &Path, spec: &FaultSpec, nodes: u16) {
    let longest = plan::longest(&spec.schedule);
    let shortest = spec.fault.min_duration(nodes);
    if !longest.is_zero() && longest < shortest {
        let key = if spec.schedule.lasts.is_some() { "for" } else { "at-most" };
        let kind = spec.fault.kind();
        problems
            .add(path.key(key), format!("{longest} is too short for this {kind} to take effect"))
            .label(format!("expected {shortest} or more, enough for all its phases"))
            .help("make the fault longer, or its phases shorter");
    }
}

/// Checks `for`, `until` and `at-most`.
pub(super) fn check_end(problems: &mut Problems, path: &Path, spec: &FaultSpec, duration: Time) {
    let kind = spec.fault.kind();
    let schedule = &spec.schedule;
    match (schedule.lasts, &schedule.until) {
        (None, None) if kind.ending() != FaultEnding::Lasting => {
            problems
                .add(path.clone(), format!("this {kind} has no end"))
                .label("expected `for`, or `until` with `at-most`")
                .help("for example, add `for: 1s`");
        }
        (Some(_), Some(_)) => {
            problems
                .add(path.name("until"), "`for` and `until` cannot be combined")
                .label("expected only one of them")
                .help("to limit the time of `until`, use `at-most`");
        }
        _ => {}
    }

    check_time_limit(problems, path, schedule);

    for (key, time) in [("for", schedule.lasts), ("at-most", schedule.at_most)] {
        match time {
            Some(Time::ZERO) => report_zero(problems, path, key),
            Some(time) if time > duration => {
                problems
                    .add(path.key(key), format!("`{key}` of {time} is longer than the test"))
                    .label(format!("expected at most the test's duration, {duration}"))
                    .help("shorten it, or increase the test's `duration`");
            }
            _ => {}
        }
    }
}

/// Checks that a condition has `at-most`, and that `at-most` has something to limit.
fn check_time_limit(problems: &mut Problems, path: &Path, schedule: &Schedule) {
    let has_condition = schedule.when.is_some() || schedule.until.is_some();

    if has_condition && schedule.at_most.is_none() {
        let key = if schedule.until.is_some() { "until" } else { "when" };
        problems
            .add(path.name(key), format!("`{key}` needs a time limit"))
            .label("expected `at-most` beside it")
            .help("the condition may never become true; for example, add `at-most: 10s`");
    }

    if schedule.at_most.is_some() && !has_condition && schedule.trigger.is_none() {
        problems
            .add(path.name("at-most"), "`at-most` has no effect here")
            .label("expected only with `when` or `until`")
            .help("remove it; `for` says how long the fault lasts");
    }
}

/// Checks the conditions that start (`when`) and end (`until`) a fault.
pub(super) fn check_conditions(
    problems: &mut Problems,
    path: &Path,
    spec: &FaultSpec,
    nodes: u16,
    has_source: bool,
) {
    if let Some(when) = &spec.schedule.when {
        let path = path.key("when");
        check_condition(problems, &path, when, nodes, has_source);

        // These refer to the fault's victims or to the time since it started. A `trigger` that
        // starts a fault goes next to `when`, as a key on the fault itself.
        let only_for_until = [
            ("acknowledged-by-victim", when.acknowledged_by_victim.is_some()),
            ("other-leader", when.other_leader),
            ("trigger", when.trigger.is_some()),
        ];
        for (name, _) in only_for_until.iter().filter(|(_, given)| *given) {
            problems
                .add(path.name(name), format!("`{name}` cannot be used in `when`"))
                .label("the fault has no victim before it begins")
                .help("use it with `until`");
        }
    }

    if let Some(until) = &spec.schedule.until {
        let path = path.key("until");
        check_condition(problems, &path, until, nodes, has_source);

        if until.acknowledged_by_victim.is_some() && spec.fault.needs().blocks_clients {
            let kind = spec.fault.kind();
            let message = format!("no client gets responses from the victim of this {kind}");
            problems
                .add(path.name("acknowledged-by-victim"), message)
                .label("this condition can never become true")
                .help("use a partition with `scope: peers`, where clients still reach the victim");
        }
    }
}

/// Checks one `when` or `until` condition, for a cluster of `nodes` nodes.
fn check_condition(
    problems: &mut Problems,
    path: &Path,
    condition: &Condition,
    nodes: u16,
    has_source: bool,
) {
    if condition.is_empty() {
        problems
            .add(path.clone(), "the condition is empty")
            .label("expected a condition such as `{ other-leader: true }`")
            .help("say what must become true, or remove the condition");
    }

    // Only `until` may have a trigger. The caller reports a trigger in `when`.
    if let Some(trigger) = &condition.trigger {
        problems.add_under(&path.key("trigger"), trigger.problems(nodes, has_source));
        // An event such as `file-sync` stands for a system call, and can only start a fault.
        if trigger.event.call().is_some() {
            problems
                .add(path.key("trigger"), "a system call cannot end a fault")
                .help("choose an event that does not start with `file-`");
        }
    }

    if let Some(node) = condition.leader_is {
        check_node(problems, path.key("leader-is"), node, nodes);
    }
    if condition.other_leader && nodes == 1 {
        problems
            .add(path.name("other-leader"), "a cluster of one node has no other leader")
            .help("raise the target's `nodes`");
    }

    let counts = [
        ("acknowledged", condition.acknowledged),
        ("acknowledged-by-victim", condition.acknowledged_by_victim),
    ];
    for (key, count) in counts {
        let Some(count) = count else { continue };
        let message = format!("`{key}` is out of range");
        problems.range(path.key(key), message, count, 1..=limits::ACKNOWLEDGED_MAX);
    }
}

fn report_zero(problems: &mut Problems, path: &Path, key: &str) {
    problems
        .add(path.key(key), format!("`{key}` is zero"))
        .label("expected more than 0s")
        .help(format!("for example, write `{key}: 1s`"));
}
