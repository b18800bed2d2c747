//! Validates the user's own workload, and the keys of a run that depend on having one.

use splitbrain_record::{CheckName, CommandKind, Diagnostic};
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::config::{Path, Problems, one_of};
use splitbrain_testbed::target::description::keys;
use splitbrain_testbed::target::loading::problems::NameChecker;
use splitbrain_testbed::target::template::operators;
use splitbrain_workloads::{CommandsSpec, WorkloadSpec};

use crate::faults::AnyFault;
use crate::suite::template::{self, Command};
use crate::suite::{Run, limits};

pub(super) const ADD_ALONGSIDE: &str = "add a built-in workload, as in `alongside: [register]`";

/// Checks the run at `path`. `names` has the placeholders of its target.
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

    match template::commands(spec) {
        Ok(commands) => check_references(problems, path, run, &commands),
        Err(Diagnostic { message, help }) => {
            let key = if spec.run.is_some() && spec.directory.is_dir() { "run" } else { "in" };
            problems.add(spec_path.key(key), message).help(help);
        }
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
        Vec::from_iter(spec.run.as_deref().and_then(operators::problem)),
    );

    match spec.timeout.parse::<Time>() {
        Ok(timeout) => {
            let message = format!("a timeout of {timeout} is out of range");
            problems.range(
                path.key("timeout"),
                message,
                timeout,
                limits::TIMEOUT_MIN..=limits::DURATION_MAX,
            );
        }
        Err(error) => _ = problems.add(path.key("timeout"), error).help("for example, write `2m`"),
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

/// Checks that faults and `expect` name commands that exist.
fn check_references(problems: &mut Problems, path: &Path, run: &Run, commands: &[Command]) {
    let has = |kind| commands.iter().any(|command| command.kind == kind);
    let help = |names: &[&str]| {
        if names.is_empty() {
            "this needs the workload `commands`".to_string()
        } else {
            one_of(names)
        }
    };

    let all = Vec::from_iter(commands.iter().map(|command| command.name.as_str()));
    if let Some(CheckName::Command(name)) = run.expect.check()
        && !all.contains(&name.as_str())
    {
        problems
            .add(path.key("expect"), format!("the workload has no command `{name}`"))
            .help(help(&all));
    }

    let drivers = commands.iter().filter(|command| command.kind.is_driver());
    let drivers = Vec::from_iter(drivers.map(|command| command.name.as_str()));
    for (index, spec) in run.possible_faults().enumerate() {
        let AnyFault::Client(fault) = &spec.fault else { continue };
        let path = if index < run.faults.len() {
            path.key("faults").index(index)
        } else {
            path.key("mix")
        };

        if !drivers.iter().any(|name| fault.matches(name)) {
            problems.add(path, "the fault `client` matches no driver command").help(help(&drivers));
        } else if fault.kills() && has(CommandKind::Finally) && !has(CommandKind::Eventually) {
            problems
                .add(path, "`finally_` commands do not run after a command was killed")
                .help("name the final check `eventually_NAME`, which always runs");
        }
    }
}
