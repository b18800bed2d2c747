//! Validates a suite: finds all errors that its types alone do not rule out.

mod mix;
mod regions;
mod require;
mod schedule;
mod target;

use std::collections::BTreeSet;

use splitbrain_reports::record::{Bound, Expectation, Gate, Metric};
use splitbrain_workloads::history::level::Level;
use splitbrain_workloads::operation::Capability;
use splitbrain_workloads::verdict::AnomalyKind;
use splitbrain_workloads::workload::WorkloadSpec;

use crate::config::{Path, Problem, Problems};

use super::stop::{Stop, shows_early};
use super::{Defaults, FORMAT_VERSION, Run, Suite, limits, plan};
use crate::config::units::{Rate, Time};
use crate::run::backup;
use crate::store::description::Description;
use crate::store::problems::NameChecker;
use crate::store::spec::TargetSpec;

/// Returns all problems of a suite whose targets are resolved.
pub(super) fn validate(suite: &Suite, kinds: &[Description]) -> Vec<Problem> {
    let mut problems = Problems::default();
    let root = Path::root();
    if suite.version != FORMAT_VERSION {
        let version = suite.version;
        let unknown =
            format!("the suite has version {version}, which this splitbrain does not know");
        problems
            .add(root.key("version"), unknown)
            .label(format!("expected {FORMAT_VERSION}"))
            .help("use the release of splitbrain that the suite was written for");
    }
    name(&mut problems, root.key("suite"), "suite", &suite.suite);
    if let Some(spec) = &suite.target {
        target::check(&mut problems, &root.key("target"), spec, kinds);
    }
    let Defaults { clients, rate, duration, timeout } = suite.defaults;
    let (clients, rate, path) = (Some(clients), Some(rate), root.key("defaults"));
    check_load(&mut problems, &path, clients, rate, Some(duration), Some(timeout));
    if suite.runs.is_empty() {
        problems
            .add(root.key("runs"), "a suite needs at least one run")
            .help("a run is `- name: first`, `workload: register`, and its `faults`");
    }
    if suite.runs.len() > limits::RUNS_MAX {
        let message =
            format!("a suite has at most {} runs, got {}", limits::RUNS_MAX, suite.runs.len());
        problems.add(root.key("runs"), message).help("split it into several suites");
    }
    let mut names = BTreeSet::new();
    for (index, run) in suite.runs.iter().enumerate() {
        let path = root.key("runs").index(index);
        unique(&mut problems, &path, run, &mut names);
        check_run(&mut problems, &path, suite, run, kinds);
    }
    problems.0
}

/// Checks that the name of a run, and those of its control and fault-free run, are not taken.
fn unique(problems: &mut Problems, path: &Path, run: &Run, names: &mut BTreeSet<String>) {
    let mut taken = vec![run.name.clone()];
    if run.expect != Expectation::Pass {
        taken.extend([plan::control_name(&run.name), plan::calm_name(&run.name)]);
    }
    for name in taken {
        if !names.insert(name.clone()) {
            let message = match name == run.name {
                true => format!("two runs would have the name `{name}`"),
                false => format!(
                    "the name `{name}` is needed for a run that belongs to this canary, but \
                     another run has it"
                ),
            };
            problems
                .add(path.key("name"), message)
                .help("each run gets a directory with its name, so give every run another name");
        }
    }
}

fn check_run(
    problems: &mut Problems,
    path: &Path,
    suite: &Suite,
    run: &Run,
    kinds: &[Description],
) {
    name(problems, path.key("name"), "run", &run.name);
    check_load(problems, path, run.clients, run.rate, run.duration, run.timeout);
    let load = run.load(suite);
    if load.timeout > load.duration {
        let message =
            format!("the timeout of {} is longer than the load of {}", load.timeout, load.duration);
        let place = match (run.timeout, run.duration) {
            (Some(_), _) => path.key("timeout"),
            (None, Some(_)) => path.key("duration"),
            (None, None) => Path::root().key("defaults").key("timeout"),
        };
        problems
            .add(place, message)
            .help("make the timeout shorter than the run, or no operation can ever time out");
    }
    check_workload(problems, &path.key("workload"), &run.workload);
    let level = run.consistency.or(suite.consistency);
    if let Some(level) = level
        && !run.workload.supports(level)
    {
        let key = if run.consistency.is_some() { "consistency" } else { "workload" };
        let workload = run.workload.name();
        problems
            .add(path.key(key), format!("a history of `{workload}` says nothing about `{level}`"))
            .help("choose one of the workloads register, deletes and append");
    }
    if let Some(spec) = &run.target {
        target::check(problems, &path.key("target"), spec, kinds);
    }
    let Some(spec) = run.target.as_ref().or(suite.target.as_ref()) else {
        problems
            .add(path.clone(), format!("run `{}` has no target", run.name))
            .label("expected `target` here, or at the top of the suite")
            .help("add for example `target: store`; `splitbrain list targets` prints all");
        return;
    };
    for lacking in lacking(spec, kinds, &run.workload) {
        let message = format!(
            "the workload `{}` needs {lacking}, which the target `{}` does not support",
            run.workload.name(),
            spec.kind
        );
        problems.add(path.key("workload"), message).help(match (run.workload.name(), &spec.own) {
            ("register", Some(_)) => {
                "describe it in the target, or set `register: { compare-and-sets: 0 }`"
            }
            (_, Some(_)) => "describe it in the target, or choose another workload",
            _ => "choose another workload; `splitbrain list workloads` prints all of them",
        });
    }
    let kind = spec.kind_in(kinds);
    if let Some(kind) = kind {
        target::check_faults(problems, path, run, kind);
        target::check_spares(problems, path, run, spec);
    }
    let description = kind.map(|kind| kind.with(&spec.all_settings()));
    let description = description.and_then(Result::ok).unwrap_or_default();
    if let Some(kind) = kind {
        target::check_files(problems, path, run, &description);
        let switches = kind.switches.as_deref().unwrap_or_default();
        let known = NameChecker { description: &description, spec, switches };
        target::check_commands(problems, path, run, &known);
    }
    regions::check(problems, path, suite, run, (spec, &description));
    schedule::check(problems, path, run, (spec, &description), load.duration);
    mix::check(problems, path, run, spec.nodes, load.duration);
    require::check(problems, path, run, load.duration);
    if let Some(bound) = run.liveness.filter(|bound| bound.is_zero() || *bound >= load.duration) {
        problems
            .add(path.key("liveness"), format!("a `liveness` of {bound} can never be checked"))
            .label(format!("expected more than 0s and less than the load of {}", load.duration))
            .help("make it shorter, or make the `duration` of the run longer");
    }
    if let Some(at) = run.backup {
        let problem = if at >= load.duration {
            Some((format!("it would begin at {at}, when the load has ended"), "make it earlier"))
        } else if !backup::answers(&run.workload.final_operations()) {
            let workload = run.workload.name();
            let what = format!("a copy cannot be asked what `{workload}` reads at the end");
            Some((what, "choose the workload `set` or `register`"))
        } else if kind.is_some() && description.backup.is_none() {
            let what = format!("the description of {} does not say how", spec.kind);
            Some((what, "add `backup` to the description; docs/targets.md explains it"))
        } else {
            None
        };
        if let Some((label, help)) = problem {
            let what = "the store cannot be backed up in this run";
            problems.add(path.key("backup"), what.to_string()).label(label).help(help);
        }
    }
    if let Stop::Proven(kind) = run.stop
        && !shows_early(kind)
    {
        problems
            .add(
                path.key("stop"),
                format!("{kind} can only be proven after the run, by the final reads"),
            )
            .label("expected an anomaly that can be proven while the run is active")
            .help("remove `stop`, so that the run goes to its end");
    }
    for metric in run.gates.iter().map(|gate| gate.metric) {
        let is_counted = || run.workload.checkers().iter().any(|it| it.name == "lost-write");
        let (label, help) = if metric.needs_faults() && run.is_fault_free() {
            let label = "it measures faults, but this run has none".to_string();
            (label, "add a fault, or remove the gate")
        } else if metric.needs_lost_writes() && !is_counted() {
            let label = format!("the workload `{}` has no checker lost-write", run.workload.name());
            (label, "choose another workload, or remove the gate")
        } else if metric.needs_lost_writes()
            && run.workload.name() == "register"
            && let Some(level) = level.filter(|level| !level.is_strongest())
        {
            let label = format!("under `{level}` an overwritten write may have been lost before");
            (label, "choose the workload `set`, which overwrites nothing, or remove the gate")
        } else if metric == Metric::LeaderChanges && kind.is_some() && !description.reports_leader()
        {
            let label = format!("the description of {} does not say who leads", spec.kind);
            (label, "add `leader` or `role` to the description, or remove the gate")
        } else if metric == Metric::Lag && kind.is_some() && description.committed.is_none() {
            let label = format!("the description of {} does not say how far nodes are", spec.kind);
            (label, "add `applied` and `committed` to the description, or remove the gate")
        } else {
            continue;
        };
        problems
            .add(
                path.key("gates").name(metric.name()),
                format!("the gate `{metric}` has nothing to measure"),
            )
            .label(label)
            .help(help);
    }
    check_canary(problems, path, run, (spec, level), kinds);
}

/// Checks `expect` and `control`. An expected failure proves something only if the control passes.
fn check_canary(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    (spec, level): (&TargetSpec, Option<Level>),
    kinds: &[Description],
) {
    if let Some(control) = &run.control {
        target::check(problems, &path.key("control"), control, kinds);
    }
    if let Some(kind) = run.expect.anomaly().filter(|kind| !run.workload.can_find(*kind, level)) {
        let workload = run.workload.name();
        problems
            .add(
                path.key("expect"),
                format!("no checker of the workload `{workload}` can find {kind}"),
            )
            .help(format!(
                "`splitbrain explain {workload}` names its checkers; choose another workload or \
                 anomaly"
            ));
    }
    let forbids_loss =
        |gate: &Gate| gate.metric == Metric::LostWrites && gate.bound == Bound::Count(0);
    if run.expect.anomaly() == Some(AnomalyKind::LostWrite) && run.gates.iter().any(forbids_loss) {
        problems
            .add(path.key("gates"), "the gate `lost-writes` forbids what the canary must show")
            .help("allow some, for example `lost-writes: \"<= 100\"`, or remove the gate");
    }
    match (&run.expect, &run.control) {
        (Expectation::Pass, None) => {}
        (Expectation::Pass, Some(_)) => {
            problems
                .add(path.name("control"), "a run that must pass cannot have a control")
                .label("expected only beside `expect: { fail: ... }`")
                .help("add `expect` with the anomaly that must be found, or remove `control`");
        }
        (Expectation::Fail(kind) | Expectation::FailWithoutFaults(kind), None) => {
            problems
                .add(path.key("expect"), format!("the canary `{}` has no control", run.name))
                .label("a run with `expect: { fail: ... }` needs `control: <target>`")
                .help(format!(
                    "add the same target with the protection on; if it passes, the missing \
                     protection causes {kind}"
                ));
        }
        (Expectation::Fail(_) | Expectation::FailWithoutFaults(_), Some(control)) => {
            target::check_control(problems, &path.key("control"), spec, control, kinds);
        }
    }
    if matches!(run.expect, Expectation::Fail(_)) && run.is_fault_free() {
        problems
            .add(path.key("expect"), format!("the canary `{}` has no faults", run.name))
            .label("expected a fault, because of `fail`")
            .help(
                "add a fault, or write `fail-without-faults` if these settings cause the anomaly \
                 without one",
            );
    }
}

fn lacking(spec: &TargetSpec, kinds: &[Description], workload: &WorkloadSpec) -> Vec<Capability> {
    let Some(kind) = spec.kind_in(kinds) else { return Vec::new() };
    let mut needs = workload.needs();
    needs.retain(|need| !kind.capabilities().contains(need));
    needs
}

fn name(problems: &mut Problems, path: Path, what: &str, name: &str) {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let starts = name.chars().next().is_some_and(|c| c.is_ascii_alphanumeric());
    let valid: String = name.chars().map(|c| if fits(c) { c } else { '-' }).collect();
    let valid: String =
        valid.trim_start_matches(['-', '_', '.']).chars().take(limits::NAME_MAX).collect();
    let valid = if valid.is_empty() { "first" } else { &valid };
    if !starts || !name.chars().all(fits) || name.len() > limits::NAME_MAX {
        problems
            .add(path, format!("`{name}` is not a valid name for a {what}"))
            .label(format!(
                "expected 1 to {} characters a-z, A-Z, 0-9, `-`, `_` or `.`, starting with a \
                 letter or digit",
                limits::NAME_MAX
            ))
            .help(format!("write for example `{valid}`; a directory gets this name"));
    }
}

/// Checks the ranges of those keys of a load that are given.
fn check_load(
    problems: &mut Problems,
    path: &Path,
    clients: Option<u16>,
    rate: Option<Rate>,
    duration: Option<Time>,
    timeout: Option<Time>,
) {
    if let Some(clients) = clients {
        let message = format!("{clients} clients is out of range");
        problems.range(path.key("clients"), message, clients, 1..=limits::CLIENTS_MAX);
    }
    if let Some(Rate::PerSecond(rate)) = rate {
        let message = format!("{rate} operations per second is out of range");
        problems.range(path.key("rate"), message, rate, 1..=limits::RATE_MAX);
    }
    for (key, time, range) in [
        ("duration", duration, limits::DURATION_MIN..=limits::DURATION_MAX),
        ("timeout", timeout, limits::TIMEOUT_MIN..=limits::TIMEOUT_MAX),
    ] {
        let Some(time) = time else { continue };
        let message = format!("a {key} of {time} is out of range");
        problems.range(path.key(key), message, time, range);
    }
}

fn check_workload(problems: &mut Problems, path: &Path, spec: &WorkloadSpec) {
    match spec {
        WorkloadSpec::Register(register) => {
            let path = path.key("register");
            let keys = format!("{} keys is out of range", register.keys);
            problems.range(path.key("keys"), keys, register.keys, 1..=limits::KEYS_MAX);
            let (reads, swaps) = (register.reads, register.compare_and_sets);
            if u32::from(reads) + u32::from(swaps) > 100 {
                let message = format!(
                    "{reads} % reads and {swaps} % compare-and-sets are more than 100 % of the \
                     operations"
                );
                problems.add(path.clone(), message).label("expected at most 100 together").help(
                    "both are percentages of all operations; the remaining operations are \
                         writes",
                );
            }
            if register.hot > 100 {
                problems
                    .add(path.key("hot"), format!("hot: {} is out of range", register.hot))
                    .label("expected 0 to 100: the percentage of operations on one key")
                    .help("write for example `hot: 50`");
            }
        }
        WorkloadSpec::Set(set) => {
            let path = path.key("set");
            let lists = format!("{} lists is out of range", set.lists);
            problems.range(path.key("lists"), lists, set.lists, 0..=limits::LISTS_MAX);
            let elements = format!("{} elements is out of range", set.elements);
            let range = 1..=limits::ELEMENTS_MAX;
            problems.range(path.key("elements"), elements, set.elements, range);
        }
        other => {
            let Err(error) = other.validate() else { return };
            // Errors of workloads begin with the field.
            let (field, what) = error.split_once(": ").unwrap_or(("", &error));
            problems
                .add(path.key(other.name()).key(field), format!("{field} is out of range"))
                .label(what.to_string())
                .help(format!("`splitbrain explain {}` explains its keys", other.name()));
        }
    }
}
