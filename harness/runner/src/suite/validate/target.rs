//! Validates a target and its settings, whether it supports a run's faults, and a canary's control.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_config::{Path, Problem, Problems, one_of, similar};
use splitbrain_faults::Feature;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::{Description, Quantity, Scope, Setting, keys};
use splitbrain_targets::loading::mistakes;
use splitbrain_targets::loading::{
    NameChecker, SPARES, TargetSpec, VALUE_SIZE, builtin_check, like, problems,
};
use splitbrain_targets::template;
use splitbrain_targets::value_size::ValueSize;

use super::names::{Clusters, Configured, all_faults};
use crate::suite::fault::FaultSpec;
use crate::suite::{Run, limits};

/// Checks the target at `path`: its name, its size and its settings.
pub(super) fn check(problems: &mut Problems, path: &Path, spec: &TargetSpec, kinds: &KnownTargets) {
    let Some(description) = spec.kind_in(kinds) else {
        report_unknown_target(problems, path.name(&spec.kind), &spec.kind, kinds);
        return;
    };
    let has_own_description = spec.own.is_some();
    let keys_path = keys_path(path, spec);
    let problems_before = problems.0.len();
    problems.0.extend(size_problem(path, spec));

    let switches = description.general.switches.as_deref().unwrap_or_default();
    let has_valid_size = problems.0.len() == problems_before;
    if has_own_description && has_valid_size {
        let in_description = problems::problems(&spec.with_defaults(kinds), description, switches);
        problems.add_under(path, in_description);
    }

    // A setting's value can contain placeholders.
    let placeholders = NameChecker { description, spec, switches };
    for (name, value) in spec.all_settings() {
        for problem in placeholders.unknown_in(&value, Scope::Setting) {
            problems
                .add(keys_path.key(&name), problem)
                .help("docs/reference/targets.md explains settings");
        }
    }
    check_settings(problems, &keys_path, spec, description);
    check_switches(problems, &keys_path, spec, description);
    check_services(problems, &keys_path, spec, kinds);

    let is_valid_so_far = problems.0.len() == problems_before;
    if is_valid_so_far {
        check_with_builtin_store(
            problems,
            &keys_path,
            &spec.with_defaults(kinds),
            description,
            kinds,
        );
    }
}

/// Returns where the target at `path` has its keys. The user's own description has them right there.
/// A known target has them below its name, as in `target: { store: { nodes: 3 } }`.
fn keys_path(path: &Path, spec: &TargetSpec) -> Path {
    if spec.own.is_some() { path.clone() } else { path.key(&spec.kind) }
}

/// Returns a problem if the target at `path` has too few or too many nodes.
pub(super) fn size_problem(path: &Path, spec: &TargetSpec) -> Option<Problem> {
    let mut problems = Problems::default();
    let message = format!("a cluster of {} nodes is out of range", spec.nodes);
    problems.range(keys_path(path, spec).key("nodes"), message, spec.nodes, 1..=limits::NODES_MAX);
    Some(problems.0.pop()?.with_help("each node is a process on this machine"))
}

/// Reports that `name` is neither a known target nor a target file.
fn report_unknown_target(problems: &mut Problems, path: Path, name: &str, kinds: &KnownTargets) {
    if name.is_empty() {
        problems
            .add(path, "the target has no name")
            .help("for example, write `target: { store: { nodes: 3 } }`");
        return;
    }
    if like::is_yaml(name.as_ref()) {
        problems
            .add(path, format!("there is no file `{name}`"))
            .help("its path is relative to the suite's directory; `splitbrain init` writes one");
        return;
    }

    let is_address = name.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let fallback = if is_address {
        "docs/reference/targets.md says how to test a cluster that you start yourself"
    } else {
        "describe your own store in a file and give its path: `splitbrain init` writes one"
    };

    let names: Vec<String> = kinds.iter().map(Description::name).collect();
    let known: Vec<&str> = names.iter().map(String::as_str).collect();
    let problem = problems.add(path, format!("unknown target `{name}`")).label(one_of(&known));
    problem.help = similar(name, known, fallback);
}

/// Checks that the target has each given setting, and that the values are valid.
fn check_settings(problems: &mut Problems, path: &Path, spec: &TargetSpec, kind: &Description) {
    for (name, value) in &spec.settings {
        let Some(setting) = kind.general.set.get(name) else {
            add_unknown_setting(problems, path.name(name), name, kind);
            continue;
        };

        let path = path.key(name);
        if name == VALUE_SIZE {
            check_value_size(problems, &path, value, setting);
        } else {
            check_value(problems, &path, name, value, setting);
        }
        check_nodes(problems, &path, name, value, setting, spec);
    }
}

/// Checks that a value is one that its setting allows, or is a number if the setting takes numbers.
fn check_value(problems: &mut Problems, path: &Path, name: &str, value: &str, setting: &Setting) {
    let values: Vec<&str> = setting.values.iter().map(String::as_str).collect();
    if !values.is_empty() && !value.is_empty() && !values.contains(&value) {
        let problem = problems.add(path.clone(), format!("unknown {name} `{value}`"));
        problem.label(one_of(&values));
        problem.help =
            similar(value, values.iter().copied(), "`splitbrain list targets` explains each");
    }

    // A setting whose default is a number takes only numbers.
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    if values.is_empty() && is_number(&setting.default) && !is_number(value) {
        problems
            .add(path.clone(), format!("`{name}` is not a number: `{value}`"))
            .label(format!("expected a whole number, such as {}", setting.default))
            .help(meaning(name, setting));
    }
}

/// Checks that `value-size` is a size or a range, within what the target allows.
fn check_value_size(problems: &mut Problems, path: &Path, value: &str, setting: &Setting) {
    // A value such as `{env.SIZE}` is only known when the run starts.
    if value.is_empty() || !template::names(value).is_empty() {
        return;
    }

    match value.parse::<ValueSize>() {
        Ok(size) if size.is_allowed_by(setting) => {}
        Ok(size) => {
            problems
                .add(path.clone(), format!("the target does not allow `{VALUE_SIZE}: {size}`"))
                .help(format!("choose a size within {}", setting.values.join(" or ")));
        }
        Err(error) => {
            problems
                .add(path.clone(), format!("`{VALUE_SIZE}` is not a size: `{value}`"))
                .help(error.to_string());
        }
    }
}

fn meaning(name: &str, setting: &Setting) -> String {
    match &*setting.about {
        "" => "`splitbrain list targets` explains each".to_string(),
        about => format!("`{name}` says {about}"),
    }
}

/// Checks that the cluster has all the nodes that a setting's `value` counts or names. For example,
/// three nodes are too few for a quorum of `4`, or for the value `n1,n4`.
fn check_nodes(
    problems: &mut Problems,
    path: &Path,
    name: &str,
    value: &str,
    setting: &Setting,
    spec: &TargetSpec,
) {
    let nodes = u64::from(spec.nodes);
    let most = match setting.counts {
        Some(Quantity::Nodes) => nodes,
        Some(Quantity::Others) => nodes.saturating_sub(1),
        None => u64::MAX,
    };
    if value.parse::<u64>().is_ok_and(|number| number > most) {
        problems
            .add(
                path.clone(),
                format!("a cluster of {nodes} nodes is too small for `{name}: {value}`"),
            )
            .label(format!("expected at most {most}"))
            .help(meaning(name, setting));
    }

    // A value can name nodes anywhere in its text, as words such as `n4`.
    let last = nodes + u64::from(spec.spares());
    let is_missing = |word: &&str| {
        let number = word.strip_prefix('n').and_then(|number| number.parse::<u64>().ok());
        number.is_some_and(|number| number > last)
    };
    let mut words = value.split([' ', ',', ';', '(', ')', '"']);
    if let Some(node) = words.find(is_missing) {
        problems
            .add(path.clone(), format!("`{name}` names the node {node}, which does not exist"))
            .label(format!("expected `n1` to `n{last}`"))
            .help("name another node, or add `nodes`");
    }
}

/// For the target at `path`, checks the services that are themselves targets.
fn check_services(problems: &mut Problems, path: &Path, spec: &TargetSpec, kinds: &KnownTargets) {
    let path = path.key("services");
    let services = match Configured::new(spec.clone(), kinds).services(kinds) {
        Ok(services) => services,
        Err(why) => {
            problems
                .add(path, why.to_string())
                .help("for example, write `db: { store: { nodes: 3 } }`");
            return;
        }
    };

    for (name, service) in services {
        let description = service.kind_in(kinds).expect("it was found");
        if !description.has_own_processes() {
            problems
                .add(path.key(&name), format!("the target `{}` cannot be a service", service.kind))
                .help("a service must run as local processes");
        } else {
            check(problems, &path.key(&name), &service, kinds);
        }
    }
}

/// Asks the built-in store, which knows its valid values and their combinations. Any other target's
/// `check` is a program from the suite, and must wait until a cluster is about to start.
fn check_with_builtin_store(
    problems: &mut Problems,
    path: &Path,
    spec: &TargetSpec,
    kind: &Description,
    kinds: &KnownTargets,
) {
    let Some(output) = builtin_check::refusal(spec, kind, kinds) else { return };
    let (why, help) =
        output.split_once('\n').unwrap_or((&output, "`splitbrain list switches` explains each"));

    let at = if spec.set.is_empty() { path.clone() } else { path.key("set") };
    let problem = problems.add(at, format!("the target `{}` refuses these settings", kind.name()));
    problem.label(why.to_string()).help(help);
}

fn add_unknown_setting(problems: &mut Problems, path: Path, name: &str, kind: &Description) {
    let mut known = vec!["nodes"];
    known.extend(kind.general.set.keys().map(String::as_str));
    if kind.general.switches.is_some() {
        known.push("set");
    }

    let message = format!("the target `{}` has no setting `{name}`", kind.name());
    let problem = problems.add(path, message).label(one_of(&known));

    // A setting's description often gives the store's own name for it, such as `(appendfsync)`.
    let own_name = format!("({name})");
    let described = kind.general.set.iter().find(|(_, setting)| setting.about.contains(&own_name));
    problem.help = match described {
        Some((ours, _)) => Some(format!("this target calls it `{ours}`")),
        None if name == "spares" => Some(
            "give the target a `spare` command line, and declare `set: { spares: {} }` in it"
                .to_string(),
        ),
        None => similar(name, known, "`splitbrain list targets` explains each"),
    };
}

fn check_switches(problems: &mut Problems, path: &Path, spec: &TargetSpec, kind: &Description) {
    let Some(switches) = &kind.general.switches else {
        // A test's `set` can also change settings.
        for name in spec.set.keys() {
            add_unknown_setting(problems, path.key("set").name(name), name, kind);
        }
        return;
    };

    let known: Vec<&str> = switches.iter().map(String::as_str).collect();
    for name in spec.set.keys().filter(|name| !known.contains(&name.as_str())) {
        let problem = problems.add(
            path.key("set").name(name),
            format!("the target `{}` has no switch `{name}`", kind.name()),
        );
        if !known.is_empty() {
            problem.label(one_of(&known));
        }
        let names = known.iter().copied().chain(kind.general.set.keys().map(String::as_str));
        problem.help = similar(name, names, "`splitbrain list switches` explains each");
    }
}

/// Checks that the target supports a run's faults.
pub(super) fn check_faults(problems: &mut Problems, path: &Path, run: &Run, clusters: &Clusters) {
    for (path, spec) in all_faults(path, run) {
        let kind = &clusters.hit_by(spec).description;
        if let Some(refusal) = spec.fault.refusal(&spec.schedule, kind) {
            let message =
                format!("the target `{}` does not support this {}", kind.name(), spec.fault.kind());
            let help = refusal.help(kind);
            problems.add(path, message).label(refusal.reason).help(help);
        }
    }
}

/// Checks the placeholders in the faults' command lines.
pub(super) fn check_commands(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    known: &NameChecker<'_>,
) {
    for (path, spec) in all_faults(path, run) {
        for (key, line) in &spec.fault.needs().commands {
            problems
                .add_under(&path.key(key), mistakes::problem(line).into_iter().collect::<Vec<_>>());
            for problem in known.unknown_in(line, keys::FAULT) {
                problems
                    .add(path.key(key), problem)
                    .help("docs/reference/targets.md lists the names");
            }
        }
    }
}

/// If a fault damages files by role, checks that the target says which files have that role.
pub(super) fn check_files(problems: &mut Problems, path: &Path, run: &Run, clusters: &Clusters) {
    for (path, spec) in all_faults(path, run) {
        let description = &clusters.hit_by(spec).description;
        let Some(role) = spec.fault.needs().files else { continue };
        if description.launch.on_disk.contains_key(&role) {
            continue;
        }

        let name = role.name();
        let known: Vec<&str> = description.launch.on_disk.keys().map(|role| role.name()).collect();
        let message = format!(
            "the target `{}` does not specify which files hold its {name}",
            description.name()
        );
        problems
            .add(path.key("files"), message)
            .label(one_of(&known))
            .help("give a file name pattern, such as `\"wal/*\"`, or add `on-disk` to the target");
    }
}

/// Checks that the target has a spare node if a fault needs one.
pub(super) fn check_spares(problems: &mut Problems, path: &Path, run: &Run, spec: &TargetSpec) {
    // If the target can't start a spare, `check_faults` already rejected the fault.
    let can_have = spec.own.as_ref().is_none_or(|own| own.launch.spare.is_some());
    if spec.spares() > 0 || spec.settings.contains_key(SPARES) || !can_have {
        return;
    }

    for (path, FaultSpec { fault, .. }) in all_faults(path, run) {
        if !fault.needs().has(Feature::SpareNode) {
            continue;
        }
        problems
            .add(path, format!("`{}: {}` needs a spare node", fault.kind(), fault.describe()))
            .label("expected a target with a spare")
            .help(format!(
                "add one, for example `{}: {{ nodes: {}, spares: 1 }}`",
                spec.kind, spec.nodes
            ));
    }
}

/// Checks that a control differs from its canary in exactly one setting or switch.
pub(super) fn check_control(
    problems: &mut Problems,
    path: &Path,
    canary: &TargetSpec,
    control: &TargetSpec,
    kinds: &KnownTargets,
) {
    let canary = canary.with_defaults(kinds);
    let control = control.with_defaults(kinds);
    let label = format!("expected exactly one setting different from {canary}");
    if canary.kind != control.kind {
        problems
            .add(path.clone(), format!("the control differs too much from its canary: {control}"))
            .label(label);
        return;
    }

    let mut different = differing_keys(&canary.settings, &control.settings);
    different.extend(differing_keys(&canary.set, &control.set));
    if canary.nodes != control.nodes {
        different.push("`nodes`".to_string());
    }

    if different.is_empty() {
        problems
            .add(path.clone(), "the control has the same settings as its canary")
            .label(label)
            .help("turn on the safeguard that the canary lacks");
    } else if different.len() > 1 {
        let count = different.len();
        let names = different.join(", ");
        problems
            .add(path.clone(), format!("the control differs in {count} settings: {names}"))
            .label(label)
            .help("with several differences, the test cannot show which safeguard was missing");
    }
}

/// Returns the keys whose values differ between two maps, each in backquotes.
fn differing_keys(a: &BTreeMap<String, String>, b: &BTreeMap<String, String>) -> Vec<String> {
    let names: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
    let different = names.into_iter().filter(|name| a.get(*name) != b.get(*name));
    different.map(|name| format!("`{name}`")).collect()
}
