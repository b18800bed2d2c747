//! Validates a suite, finding all the errors that its types can't rule out.
//!
//! For example, `kill: { node: n5, at: 30s, for: 1s }` parses fine. But in a test with three nodes
//! and a 20 s duration, the node doesn't exist and the fault would never start. We report both
//! problems at once, before starting any cluster.

mod checks;
mod commands;
mod mix;
mod names;
mod overlap;
mod regions;
mod schedule;
pub(super) mod size;
mod steps;
mod target;
pub(super) mod unused;
mod workload;

use std::collections::BTreeSet;

use consistency_checker::check::table;
use splitbrain_config::units::{Rate, Time};
use splitbrain_config::{Path, Problem, Problems};
use splitbrain_history::level::Level;
use splitbrain_history::operation::Capability;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{Bound, Expect, Gate, Metric, Symptom};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::client::backup;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{NameChecker, TargetSpec};
use splitbrain_workloads::WorkloadSpec;

pub use self::workload::KeySpace;
use super::stop::{Stop, is_provable_early};
use super::{Defaults, FORMAT_VERSION, Run, Suite, limits, plan};

/// Returns all problems in a suite. Its targets must already be resolved.
pub fn validate(suite: &Suite, kinds: &KnownTargets) -> Vec<Problem> {
    let mut problems = Problems(size::count_problems(suite));
    if !problems.0.is_empty() {
        return problems.0;
    }
    let root = Path::root();

    check_version(&mut problems, suite.version);
    check_name(&mut problems, root.key("suite"), "suite", &suite.suite);
    if let Some(spec) = &suite.target {
        target::check(&mut problems, &root.key("target"), spec, kinds);
    }

    let Defaults { clients, rate, duration, timeout, .. } = suite.defaults;
    let path = root.key("defaults");
    check_load(&mut problems, &path, Some(clients), Some(rate), Some(duration), Some(timeout));
    check_has_content(&mut problems, suite);

    let is_convergent = |run: &Run| run.level(suite).is_some_and(|level| level.is_convergent());
    let has_convergent_level = suite.consistency.is_some_and(|level| level.is_convergent());
    let is_used_by_standard = suite.has_standard_tests() && has_convergent_level;
    if suite.conflicts.is_some() && !is_used_by_standard && !suite.tests.iter().any(is_convergent) {
        report_unused_conflicts(&mut problems, &root);
    }

    if let Some(baseline) = suite.baseline() {
        check_run(&mut problems, &root, suite, &baseline, kinds);
    }

    let mut names = BTreeSet::new();
    for (index, run) in suite.tests.iter().enumerate() {
        let path = root.key("tests").index(index);
        check_unique_name(&mut problems, &path, run, &mut names);
        check_run(&mut problems, &path, suite, run, kinds);
    }

    unused::check_changed(&mut problems, suite, kinds);
    problems.0
}

fn check_version(problems: &mut Problems, version: u32) {
    if version != FORMAT_VERSION {
        let message =
            format!("the suite has version {version}, which this splitbrain does not know");
        problems
            .add(Path::root().key("version"), message)
            .label(format!("expected {FORMAT_VERSION}"))
            .help("use the release of splitbrain that the suite was written for");
    }
}

fn check_has_content(problems: &mut Problems, suite: &Suite) {
    if suite.tests.is_empty() && suite.target.is_none() {
        problems
            .add(Path::root().key("tests"), "a suite needs a target, or at least one test")
            .help("a test is `- name: first`, `workload: register`, and its `faults`");
    }
}

fn report_unused_conflicts(problems: &mut Problems, path: &Path) {
    problems
        .add(path.key("conflicts"), "only the levels `eventual` and `regular` have a conflict rule")
        .help("add `consistency: eventual`, or remove `conflicts`");
}

/// Checks that a run's name, and its control and fault-free run names, aren't in `names` yet. Then
/// adds them.
fn check_unique_name(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    names: &mut BTreeSet<String>,
) {
    let mut needed = vec![run.name.clone()];
    if run.expect != Expect::Pass {
        needed.extend(plan::supporting_names(&run.name));
    }

    for name in needed {
        let is_free = names.insert(name.clone());
        if is_free {
            continue;
        }

        let message = if name == run.name {
            format!("two tests would have the name `{name}`")
        } else {
            format!(
                "the name `{name}` is needed for a run that belongs to this canary, but another \
                 test has it"
            )
        };
        problems
            .add(path.key("name"), message)
            .help("each run directory is named after its test, so test names must be unique");
    }
}

/// Checks the run at `path`: first its name, load, workload and target, then everything that depends on the
/// target.
fn check_run(problems: &mut Problems, path: &Path, suite: &Suite, run: &Run, kinds: &KnownTargets) {
    check_name(problems, path.key("name"), "test", &run.name);
    check_load(problems, path, run.clients, run.rate, run.duration, run.timeout);
    check_timeout(problems, path, suite, run);
    workload::check_parameters(problems, &path.key("workload"), &run.workload);

    let level = run.level(suite);
    if run.conflicts.is_some() && !level.is_some_and(|level| level.is_convergent()) {
        report_unused_conflicts(problems, path);
    }

    // From here on, the workloads are checked as they will run on the target.
    let spec = run.target.as_ref().or(suite.target.as_ref());
    let adapted = spec.map(|spec| run.adapted_to(spec, kinds));
    let run = adapted.as_ref().unwrap_or(run);
    // If the level doesn't suit the workload, point the error at the run's own level, if it has
    // one.
    let blamed_key = if run.consistency.is_some() { "consistency" } else { "workload" };
    let own_level = run.level_for(&run.workload, suite);
    workload::check_level(problems, path.key(blamed_key), &run.workload, own_level);
    workload::check_names_in_levels(problems, path, run);

    if let Some(own) = &run.target {
        target::check(problems, &path.key("target"), own, kinds);
    }
    let Some(spec) = spec else {
        problems
            .add(path.clone(), format!("test `{}` has no target", run.name))
            .label("expected `target` here, or at the top of the suite")
            .help("for example, add `target: store`; `splitbrain list targets` lists them");
        return;
    };
    check_run_on_target(problems, path, suite, run, spec, kinds);
}

/// Checks a run's workloads, faults, gates and expectation against its target `spec`. If the target
/// is unknown, we skip checking what it supports; that error is reported elsewhere.
fn check_run_on_target(
    problems: &mut Problems,
    path: &Path,
    suite: &Suite,
    run: &Run,
    spec: &TargetSpec,
    kinds: &KnownTargets,
) {
    let level = run.level(suite);
    let duration = run.load(suite).duration;

    // What a target supports can depend on its settings. Invalid settings are reported with the
    // target.
    let as_written = spec.kind_in(kinds);
    let settings = spec.with_defaults(kinds).all_settings();
    let configured = as_written.map(|kind| kind.with(&settings).unwrap_or_else(|_| kind.clone()));
    let empty = Description::default();
    let description = configured.as_ref().unwrap_or(&empty);

    let clusters = names::Clusters::new(run, spec, kinds);
    if let Some(as_written) = as_written {
        clusters.check(problems, path, run);
        workload::check_needs(problems, &path.key("workload"), &run.workload, spec, description);
        workload::check_alongside(problems, path, run, spec, description, suite);
        target::check_faults(problems, path, run, &clusters);
        target::check_spares(problems, path, run, spec);
        target::check_files(problems, path, run, &clusters);

        let switches = as_written.general.switches.as_deref().unwrap_or_default();
        let placeholders = NameChecker { description, spec, switches };
        target::check_commands(problems, path, run, &placeholders);
        checks::check(problems, path, suite, run, &placeholders);
        commands::check(problems, path, run, &placeholders);
    }

    regions::check(problems, path, suite, run, spec, description);
    schedule::check(problems, path, run, spec, description, &clusters, duration);
    steps::check(problems, path, run, &clusters);
    mix::check(problems, path, run, &clusters, duration);

    check_liveness(problems, path, run, duration);
    check_backup(problems, path, run, spec, configured.as_ref(), duration);
    check_gates(problems, path, run, spec, configured.as_ref(), level);
    check_stop(problems, path, run.stop);
    check_canary(problems, path, run, spec, level, kinds);
}

/// Checks that an operation can time out within the load.
fn check_timeout(problems: &mut Problems, path: &Path, suite: &Suite, run: &Run) {
    let Defaults { timeout, duration, .. } = run.load(suite);
    if timeout <= duration {
        return;
    }

    let place = match (run.timeout, run.duration) {
        (Some(_), _) => path.key("timeout"),
        (None, Some(_)) => path.key("duration"),
        (None, None) => Path::root().key("defaults").key("timeout"),
    };
    problems
        .add(place, format!("the timeout of {timeout} is longer than the load of {duration}"))
        .help("make the timeout shorter than the test, or no operation can ever time out");
}

fn check_liveness(problems: &mut Problems, path: &Path, run: &Run, duration: Time) {
    let Some(bound) = run.liveness else { return };
    if bound.is_zero() || bound >= duration {
        problems
            .add(path.key("liveness"), format!("a `liveness` of {bound} can never be checked"))
            .label(format!("expected more than 0s and less than the load of {duration}"))
            .help("shorten it, or increase the test's `duration`");
    }
}

fn check_stop(problems: &mut Problems, path: &Path, stop: Stop) {
    let Stop::Proven(kind) = stop else { return };
    if !is_provable_early(kind) {
        let message = format!("{kind} can only be proven after the run, by the final reads");
        problems
            .add(path.key("stop"), message)
            .label("expected an anomaly that can be proven while the run is active")
            .help("remove `stop`, so that the run continues to the end");
    }
}

/// Checks that a run's backup can be taken and compared. `description` is `None` for an unknown
/// target.
fn check_backup(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    target: &TargetSpec,
    description: Option<&Description>,
    duration: Time,
) {
    let Some(at) = run.backup else { return };
    let Some(workload) = run.built_in_workload() else { return };

    let (label, help) = if at >= duration {
        (format!("it would begin at {at}, when the load has ended"), "make it earlier")
    } else if !backup::can_answer(&workload.first_reads(Default::default())) {
        let label = format!("a copy cannot serve the final reads of `{}`", workload.name());
        (label, "choose the workload `set` or `register`")
    } else if description.is_some_and(|known| known.admin.backup.is_none()) {
        let label = format!("the target {} has no `backup` command", target.kind);
        (label, "add `backup` to the target; docs/reference/targets.md explains it")
    } else {
        return;
    };

    let message = "the store cannot be backed up in this test";
    problems.add(path.key("backup"), message).label(label).help(help);
}

/// Checks that each gate has something to measure. `description` is `None` for an unknown target.
fn check_gates(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    target: &TargetSpec,
    description: Option<&Description>,
    level: Option<Level>,
) {
    for metric in run.gates.iter().map(|gate| gate.metric) {
        let mut obstacle = obstacle_in_run(metric, run, level);
        if obstacle.is_none()
            && let Some(description) = description
        {
            obstacle = obstacle_in_description(metric, &target.kind, description);
        }

        if let Some(GateObstacle { label, help }) = obstacle {
            let message = format!("the `{metric}` gate has nothing to measure");
            problems.add(path.key("gates").name(metric.name()), message).label(label).help(help);
        }
    }
}

/// Why a gate has nothing to measure.
struct GateObstacle {
    /// What is missing.
    label: String,
    /// What the user can do about it.
    help: &'static str,
}

/// Returns why this run's faults, workload or consistency level make `metric` impossible to
/// measure, or `None` if they don't.
fn obstacle_in_run(metric: Metric, run: &Run, level: Option<Level>) -> Option<GateObstacle> {
    if metric.needs_faults() && run.is_fault_free() {
        return Some(GateObstacle {
            label: "it measures faults, but this test has none".to_string(),
            help: "add a fault, or remove the gate",
        });
    }

    let Some(workload) = run.built_in_workload() else {
        let needs_history = !matches!(metric, Metric::LeaderChanges | Metric::Lag);
        let label = "it needs a history, but your commands record none".to_string();
        return needs_history.then_some(GateObstacle { label, help: commands::ADD_ALONGSIDE });
    };

    if metric.needs_lost_writes() {
        let finds_lost_writes = table::checkers(&workload.kind(), level)
            .unwrap_or_default()
            .iter()
            .any(|checker| checker.name == "lost-write");
        if !finds_lost_writes {
            return Some(GateObstacle {
                label: format!("the workload `{}` has no lost-write checker", workload.name()),
                help: "choose another workload, or remove the gate",
            });
        }
        // At levels weaker than linearizable, a lost register write can go unnoticed if a later
        // write overwrites it.
        if matches!(workload, WorkloadSpec::Register(_))
            && let Some(level) = level
            && !level.is_strongest()
        {
            return Some(GateObstacle {
                label: format!("under `{level}` an overwritten write may have been lost before"),
                help: "choose the workload `set`, which overwrites nothing, or remove the gate",
            });
        }
    }

    // Writes are discarded when a store resolves a conflict between them.
    let allows_conflicts = level.is_some_and(|level| level.conflicts().is_some());
    if metric == Metric::DiscardedWrites && !allows_conflicts {
        return Some(GateObstacle {
            label: "this test's consistency level allows no conflicts".to_string(),
            help: "write `consistency: eventual` or `regular`, or remove the gate",
        });
    }
    None
}

/// Returns what the target `name` lacks for measuring a metric, if anything.
fn obstacle_in_description(
    metric: Metric,
    name: &str,
    description: &Description,
) -> Option<GateObstacle> {
    let leaders = description.general.leaders;
    let obstacle = match metric {
        Metric::LeaderChanges | Metric::Lag | Metric::Recovery if !leaders.is_one() => {
            GateObstacle {
                label: format!("it needs one leader, but {name} has `leaders: {}`", leaders.name()),
                help: "remove the gate; `convergence` limits how long the nodes may differ",
            }
        }
        Metric::Convergence if !description.capabilities().contains(&Capability::LocalRead) => {
            GateObstacle {
                label: format!("the target {name} has no local reads"),
                help: "add `consistency: { local: ... }` or `can: [local-read]` to it, or remove \
                       the gate",
            }
        }
        Metric::LeaderChanges if !description.reports_leader() => GateObstacle {
            label: format!("the target {name} does not identify the leader"),
            help: "add `leader` or `role` to the target, or remove the gate",
        },
        Metric::Lag if description.status.committed.is_none() => GateObstacle {
            label: format!("the target {name} has no log positions"),
            help: "add `applied` and `committed` to the target, or remove the gate",
        },
        _ => return None,
    };
    Some(obstacle)
}

/// Checks `expect` and `control`. An expected failure proves something only if the control passes.
fn check_canary(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    spec: &TargetSpec,
    level: Option<Level>,
    kinds: &KnownTargets,
) {
    if let Some(control) = &run.control {
        target::check(problems, &path.key("control"), control, kinds);
    }
    check_expected_anomaly(problems, path, run, level);
    check_may_break(problems, path, run);

    match (&run.expect, &run.control) {
        (Expect::Pass, None) => {}
        (Expect::Pass, Some(_)) => {
            problems
                .add(path.name("control"), "a test that must pass cannot have a control")
                .label("expected only with `expect: { fail: ... }`")
                .help("add `expect` with the anomaly that must be found, or remove `control`");
        }
        (expect, None) => {
            let kind = expect.anomaly().map_or("the failure", AnomalyKind::name);
            problems
                .add(path.key("expect"), format!("the canary `{}` has no control", run.name))
                .label("a test that is expected to fail needs `control: <target>`")
                .help(format!(
                    "add the same target with the safeguard on; if it passes, the missing \
                     safeguard causes {kind}"
                ));
        }
        (_, Some(control)) => {
            target::check_control(problems, &path.key("control"), spec, control, kinds);
        }
    }

    if matches!(run.expect, Expect::Fail(_)) && run.is_fault_free() {
        problems
            .add(path.key("expect"), format!("the canary `{}` has no faults", run.name))
            .label("expected a fault, because of `fail`")
            .help(
                "add a fault, or write `fail-without-faults` if these settings cause the anomaly \
                 without one",
            );
    }
}

/// Checks that a checker can find the anomaly that a canary expects, and that no gate forbids it.
fn check_expected_anomaly(problems: &mut Problems, path: &Path, run: &Run, level: Option<Level>) {
    let Some(kind) = run.expect.anomaly() else { return };

    if !table::can_find(&run.workload.kind(), level, kind) {
        let workload = run.workload.name();
        let message = format!("no checker of the workload `{workload}` can find {kind}");
        problems.add(path.key("expect"), message).help(format!(
            "`splitbrain explain {workload}` names its checkers; choose another workload or anomaly"
        ));
    }

    let forbids_loss =
        |gate: &Gate| gate.metric == Metric::LostWrites && gate.bound == Bound::Count(0);
    if kind == AnomalyKind::LostWrite && run.gates.iter().any(forbids_loss) {
        problems
            .add(path.key("gates"), "the `lost-writes` gate forbids what the canary must show")
            .help("allow some, for example `lost-writes: \"<= 100\"`, or remove the gate");
    }
}

/// Checks that a suite, test or check name is usable as a directory name. `what` says which kind it
/// is.
fn check_name(problems: &mut Problems, path: Path, what: &str, name: &str) {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(is_allowed_in_name)
        && name.len() <= limits::NAME_MAX;
    if is_valid {
        return;
    }

    problems
        .add(path, format!("`{name}` is not a valid name for a {what}"))
        .label(format!(
            "expected 1 to {} characters a-z, A-Z, 0-9, `-`, `_` or `.`, starting with a letter or \
             digit",
            limits::NAME_MAX
        ))
        .help(format!("for example, write `{}`; a directory gets this name", suggest_name(name)));
}

fn is_allowed_in_name(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.')
}

/// Returns a valid name that resembles `name`.
fn suggest_name(name: &str) -> String {
    let replaced: String =
        name.chars().map(|c| if is_allowed_in_name(c) { c } else { '-' }).collect();
    let trimmed = replaced.trim_start_matches(['-', '_', '.']);
    if trimmed.is_empty() {
        return "first".to_string();
    }
    trimmed.chars().take(limits::NAME_MAX).collect()
}

/// Checks that the load keys are in range, where they're given.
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

fn check_may_break(problems: &mut Problems, path: &Path, run: &Run) {
    if run.expect == Expect::Pass && !run.may_break.is_empty() {
        problems
            .add(path.name("may-break"), "only a canary can have `may-break`")
            .help("to tolerate an anomaly in a test that must pass, list it in `known`");
    }

    for (index, symptom) in run.may_break.iter().enumerate() {
        let is_gate = matches!(symptom, Symptom::Check(name) if name.is_gate());
        if !is_gate && symptom.anomaly().is_none() {
            problems
                .add(
                    path.key("may-break").index(index),
                    format!("`{symptom}` is not an anomaly or a gate"),
                )
                .help("use the name from the report, such as `phantom` or `no-crash`");
        }
    }
}
