//! Validates a target and its settings, its support for the faults of a run, and the control of a
//! canary.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::{Path, Problems, one_of, similar};
use crate::faults::Feature;
use crate::store::KnownTargets;
use crate::store::description::keys::{self, Scope};
use crate::store::description::{Description, Quantity, Setting};
use crate::store::loading::like;
use crate::store::loading::problems::{self, NameChecker};
use crate::store::loading::spec::{SPARES, TargetSpec};
use crate::store::target;
use crate::store::template::operators;
use crate::suite::Run;
use crate::suite::fault::FaultSpec;
use crate::suite::limits;

pub(super) fn check(problems: &mut Problems, path: &Path, spec: &TargetSpec, kinds: &KnownTargets) {
    let Some(kind) = spec.kind_in(kinds) else {
        let names: Vec<String> = kinds.iter().map(Description::name).collect();
        if spec.kind.is_empty() || like::is_yaml(spec.kind.as_ref()) {
            let (message, help) = match spec.kind.as_str() {
                "" => (
                    "the target has no name".to_string(),
                    "write for example `target: { store: { nodes: 3 } }`",
                ),
                file => (
                    format!("there is no file `{file}`"),
                    "its path is relative to the directory of the suite; `splitbrain init` writes one",
                ),
            };
            problems.add(path.name(&spec.kind), message).help(help);
            return;
        }
        let problem = problems
            .add(path.name(&spec.kind), format!("unknown target `{}`", spec.kind))
            .label(one_of(&Vec::from_iter(names.iter().map(String::as_str))));
        problem.help = similar(
            &spec.kind,
            names.iter().map(String::as_str),
            match spec.kind.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
                true => "docs/targets.md says how to test a cluster that you start yourself",
                false => {
                    "describe your own store in a file and name that: `splitbrain init` writes one"
                }
            },
        );
        return;
    };
    // A description has its keys right here; the settings of a named target are one level below.
    let target = path;
    let path = if spec.own.is_some() { path.clone() } else { path.key(&spec.kind) };
    let before = problems.0.len();
    let size = format!("a cluster of {} nodes is out of range", spec.nodes);
    let range = 1..=limits::NODES_MAX;
    if let Some(problem) = problems.range(path.key("nodes"), size, spec.nodes, range) {
        problem.help("each node is a process on this machine");
    }
    let switches = kind.general.switches.as_deref().unwrap_or_default();
    if spec.own.is_some() && problems.0.len() == before {
        problems.add_under(target, problems::problems(&spec.with_defaults(kinds), kind, switches));
    }
    let known = NameChecker { description: kind, spec, switches };
    for (name, value) in spec.all_settings() {
        for problem in known.unknown_in(&value, Scope::Setting) {
            problems.add(path.key(&name), problem).help("docs/targets.md explains settings");
        }
    }
    for (name, value) in &spec.settings {
        let Some(setting) = kind.general.set.get(name) else {
            add_unknown_setting(problems, path.name(name), name, kind);
            continue;
        };
        let values: Vec<&str> = setting.values.iter().map(String::as_str).collect();
        if !values.is_empty() && !value.is_empty() && !values.contains(&value.as_str()) {
            problems
                .add(path.key(name), format!("unknown {name} `{value}`"))
                .label(one_of(&values))
                .help =
                similar(value, values.iter().copied(), "`splitbrain list targets` explains each");
        }
        // A setting whose default is a number takes only numbers.
        let is_number = |text: &str| text.parse::<u64>().is_ok();
        if values.is_empty() && is_number(&setting.default) && !is_number(value) {
            problems
                .add(path.key(name), format!("`{name}` is not a number: `{value}`"))
                .label(format!("expected a whole number, such as {}", setting.default))
                .help(meaning(name, setting));
        }
        check_nodes(problems, &path.key(name), (name, value), setting, spec);
    }
    check_switches(problems, &path, spec, kind);
    // A suite may be untrusted, so run only a `check` command that ships with the program.
    let is_ours = kind.general.check.is_some()
        && kinds.iter().any(|ours| ours.general.check == kind.general.check);
    if problems.0.len() == before && is_ours {
        run_check_command(problems, &path, &spec.with_defaults(kinds), kind);
    }
}

fn meaning(name: &str, setting: &Setting) -> String {
    match &*setting.about {
        "" => "`splitbrain list targets` explains each".to_string(),
        about => format!("`{name}` says {about}"),
    }
}

/// Checks that the cluster has the nodes that a setting counts or names.
fn check_nodes(
    problems: &mut Problems,
    path: &Path,
    (name, value): (&str, &str),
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

/// Runs the target's own `check` command, which knows the valid values and their combinations.
fn run_check_command(problems: &mut Problems, path: &Path, spec: &TargetSpec, kind: &Description) {
    let Err(why) = target::check(spec, kind) else { return };
    let (why, help) = match why.split_once("; help: ") {
        Some((why, help)) => (why, help),
        None => (why.as_str(), "`splitbrain list switches` explains each"),
    };
    let at = if spec.set.is_empty() { path.clone() } else { path.key("set") };
    let problem = problems.add(at, format!("the target `{}` refuses these settings", kind.name()));
    problem.label(why.to_string()).help(help);
}

fn add_unknown_setting(problems: &mut Problems, path: Path, name: &str, kind: &Description) {
    let mut known = vec!["nodes"];
    known.extend(kind.general.set.keys().map(String::as_str));
    known.extend(kind.general.switches.is_some().then_some("set"));
    problems
        .add(path, format!("the target `{}` has no setting `{name}`", kind.name()))
        .label(one_of(&known))
        .help = similar(name, known.iter().copied(), "`splitbrain list targets` explains each");
}

fn check_switches(problems: &mut Problems, path: &Path, spec: &TargetSpec, kind: &Description) {
    let Some(switches) = &kind.general.switches else {
        // The `set` of a run also changes settings.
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

/// Returns every fault of a run, including those of its mix, with its path.
pub(super) fn all_faults<'r>(
    path: &Path,
    run: &'r Run,
) -> impl Iterator<Item = (Path, &'r FaultSpec)> {
    let (own, drawn) = (path.key("faults"), path.key("mix").key("faults"));
    let own = run.faults.iter().enumerate().map(move |(index, spec)| (own.index(index), spec));
    let of_mix = run.mix.iter().flat_map(|mix| &mix.faults).enumerate();
    own.chain(of_mix.map(move |(index, spec)| (drawn.index(index), spec)))
        .map(|(path, spec)| (path.key(spec.fault.kind()), spec))
}

/// Checks that the target supports the faults of a run.
pub(super) fn check_faults(problems: &mut Problems, path: &Path, run: &Run, kind: &Description) {
    for (path, spec) in all_faults(path, run) {
        if let Some(refusal) = spec.fault.refusal(&spec.schedule, kind) {
            let message =
                format!("the target `{}` does not support this {}", kind.name(), spec.fault.kind());
            let help = refusal.help(kind);
            problems.add(path, message).label(refusal.reason).help(help);
        }
    }
}

/// Checks the template names in the command lines of faults.
pub(super) fn check_commands(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    known: &NameChecker<'_>,
) {
    for (path, spec) in all_faults(path, run) {
        for (key, line) in &spec.fault.needs().commands {
            problems.add_under(&path.key(key), Vec::from_iter(operators::problem(line)));
            for problem in known.unknown_in(line, keys::FAULT) {
                problems.add(path.key(key), problem).help("docs/targets.md lists the names");
            }
        }
    }
}

/// Checks that the description names the files that faults damage by their role.
pub(super) fn check_files(
    problems: &mut Problems,
    path: &Path,
    run: &Run,
    description: &Description,
) {
    for (path, spec) in all_faults(path, run) {
        let Some(role) =
            spec.fault.needs().files.filter(|role| !description.launch.on_disk.contains_key(role))
        else {
            continue;
        };
        let (name, known) = (
            role.name(),
            one_of(&Vec::from_iter(description.launch.on_disk.keys().map(|role| role.name()))),
        );
        let message = format!(
            "the target `{}` does not say which files its {name} is in",
            description.name()
        );
        problems
            .add(path.key("files"), message)
            .label(known)
            .help("give a pattern of their names, such as `\"wal/*\"`, or add `on-disk` to the description");
    }
}

/// Checks that the target has a spare node if a fault needs one.
pub(super) fn check_spares(problems: &mut Problems, path: &Path, run: &Run, spec: &TargetSpec) {
    // If the target cannot start a spare, `check_faults` has refused the fault.
    let can_have = spec.own.as_ref().is_none_or(|own| own.launch.spare.is_some());
    if spec.spares() > 0 || spec.settings.contains_key(SPARES) || !can_have {
        return;
    }
    for (path, FaultSpec { fault, .. }) in
        all_faults(path, run).filter(|(_, spec)| spec.fault.needs().has(Feature::SpareNode))
    {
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
    let (canary, control) = (canary.with_defaults(kinds), control.with_defaults(kinds));
    if canary.kind != control.kind {
        problems
            .add(path.clone(), format!("the control differs too much from its canary: {control}"))
            .label(format!("expected exactly one setting different from {canary}"));
        return;
    }
    let differ = |a: &BTreeMap<String, String>, b: &BTreeMap<String, String>| {
        let names: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
        let different = names.into_iter().filter(|name| a.get(*name) != b.get(*name));
        different.map(|name| format!("`{name}`")).collect::<Vec<_>>()
    };
    let mut different = differ(&canary.settings, &control.settings);
    different.extend(differ(&canary.set, &control.set));
    different.extend((canary.nodes != control.nodes).then(|| "`nodes`".to_string()));
    if different.is_empty() {
        problems
            .add(path.clone(), "the control has the same settings as its canary")
            .label(format!("expected exactly one setting different from {canary}"))
            .help("turn on the protection that the canary lacks");
    } else if different.len() > 1 {
        let (count, names) = (different.len(), different.join(", "));
        problems
            .add(path.clone(), format!("the control differs in {count} settings: {names}"))
            .label(format!("expected exactly one setting different from {canary}"))
            .help("with several differences, the run cannot show which protection was missing");
    }
}
