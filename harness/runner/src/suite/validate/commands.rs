//! Validates the user's own workload, and the test keys that depend on it.

use splitbrain_config::units::Time;
use splitbrain_config::{Path, Problems, one_of};
use splitbrain_record::{CheckName, Diagnostic};
use splitbrain_targets::description::{Description, keys};
use splitbrain_targets::loading::NameChecker;
use splitbrain_targets::loading::mistakes;
use splitbrain_workloads::{CommandsSpec, WorkloadSpec};

use crate::suite::template::{self, TestCommand};
use crate::suite::{Run, limits};

pub(super) const ADD_ALONGSIDE: &str = "add a built-in workload, as in `alongside: [register]`";

/// Checks the run at `path`. `names` has its target's placeholders.
pub(super) fn check(problems: &mut Problems, path: &Path, run: &Run, names: &NameChecker<'_>) {
    if let Some(index) = run.alongside.iter().position(WorkloadSpec::is_commands) {
        problems
            .add(path.key("alongside").index(index), "`commands` must be the test's `workload`")
            .help("swap it with the built-in workload");
    }
    let WorkloadSpec::Commands(spec) = &run.workload else {
        return check_references(problems, path, run, &[]);
    };

    let spec_path = path.key("workload").key("commands");
    check_parameters(problems, &spec_path, spec, names);
    if run.built_in_workload().is_none() {
        check_needs_no_history(problems, path, run);
    }

    // We only know which commands are in the containers once they've started.
    let description = names.description;
    if spec.is_in_containers(description.containers.compose.is_some()) {
        return check_containers(problems, &spec_path, spec, description);
    }

    // Only an application can make its own load.
    let has_load = |commands: &[TestCommand]| {
        description.is_application() || commands.iter().any(|command| command.kind.is_in_load())
    };
    let commands = template::commands(spec).and_then(|commands| {
        if has_load(&commands) { Ok(commands) } else { Err(template::no_load(spec)) }
    });

    match commands {
        Ok(commands) => check_references(problems, path, run, &commands),
        Err(Diagnostic { message, help }) => {
            let key = if spec.run.is_some() && spec.directory.is_dir() { "run" } else { "in" };
            problems.add(spec_path.key(key), message).help(help);
        }
    }
}

fn check_containers(
    problems: &mut Problems,
    path: &Path,
    spec: &CommandsSpec,
    description: &Description,
) {
    let members = description.containers.nodes.iter().chain(&description.containers.dependencies);
    let members: Vec<_> = members.map(String::as_str).collect();

    match spec.service() {
        Some(service) if !members.contains(&service) => {
            problems
                .add(path.key("in"), format!("the target has no Compose service `{service}`"))
                .help("list it in the target's `dependencies`");
        }
        None if spec.run.is_some() => {
            problems
                .add(path.key("in"), "`run` needs one container")
                .help("write `in: service:NAME`");
        }
        _ => {}
    }
}

fn check_parameters(
    problems: &mut Problems,
    path: &Path,
    spec: &CommandsSpec,
    names: &NameChecker<'_>,
) {
    let variables = spec.env.iter().map(|(name, text)| (path.key("env").key(name), text));
    for (path, text) in variables.chain(spec.run.iter().map(|line| (path.key("run"), line))) {
        for problem in names.unknown_in(text, keys::WORKLOAD) {
            problems.add(path.clone(), problem).help("docs/reference/targets.md lists the names");
        }
    }
    problems.add_under(
        &path.key("run"),
        spec.run.as_deref().and_then(mistakes::problem).into_iter().collect::<Vec<_>>(),
    );

    if spec.repeat && spec.run.is_none() {
        problems
            .add(path.name("repeat"), "`repeat` has no effect without `run`")
            .help("remove it; the prefix of a file says whether it repeats");
    }

    let Some(timeout) = &spec.timeout else { return };
    match timeout.parse::<Time>() {
        Ok(timeout) => {
            let message = format!("a timeout of {timeout} is out of range");
            problems.range(
                path.key("timeout"),
                message,
                timeout,
                limits::TIMEOUT_MIN..=limits::DURATION_MAX,
            );
        }
        Err(error) => {
            _ = problems.add(path.key("timeout"), error.to_string()).help("for example, write `2m`")
        }
    }
}

fn check_needs_no_history(problems: &mut Problems, path: &Path, run: &Run) {
    let lacks_proof = run.possible_faults().any(|spec| spec.fault.needs().client_evidence);
    for (key, is_used, subject) in [
        ("liveness", run.liveness.is_some(), "`liveness`"),
        ("backup", run.backup.is_some(), "`backup`"),
        ("faults", lacks_proof, "a `command` fault without `proof`"),
    ] {
        if is_used {
            let message = format!("{subject} needs a history, but your commands record none");
            problems.add(path.key(key), message).help(ADD_ALONGSIDE);
        }
    }
}

/// Checks that `expect` names a command that exists.
fn check_references(problems: &mut Problems, path: &Path, run: &Run, commands: &[TestCommand]) {
    let help = |names: &[&str]| {
        if names.is_empty() {
            "this needs the workload `commands`".to_string()
        } else {
            one_of(names)
        }
    };

    let all: Vec<_> = commands.iter().map(|command| command.name.as_str()).collect();
    if let Some(CheckName::Command(name)) = run.expect.check()
        && !all.contains(&name.as_str())
    {
        problems
            .add(path.key("expect"), format!("the workload has no command `{name}`"))
            .help(help(&all));
    }
}
