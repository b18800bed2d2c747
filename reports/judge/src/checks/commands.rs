//! Creates a check for each command in the user's workload. Any nonzero exit code breaks the check,
//! regardless of what the command printed.

use splitbrain_record::{
    AssertionState, Cause, Check, CheckName, CommandKind, CommandStats, Execution, ExecutionEnd,
    Incident, Outcome, Reporter, units,
};

use crate::facts::Facts;
use crate::wording;

/// The maximum number of failed tests to name in a message.
const TESTS_MAX: usize = 3;

/// Returns whether `code` is what a shell exits with when it can't find or execute a program.
pub(super) fn could_not_run(code: u16) -> bool {
    matches!(code, 126 | 127)
}

/// Returns a check for each command that ran or should have run.
pub(crate) fn checks(run: &Facts<'_>) -> Vec<Check> {
    let mut checks = Vec::new();
    for CommandStats { name, executions, ok, .. } in stats(run) {
        let mut outcomes: Vec<_> = problems(&name, run).map(|(_, outcome)| outcome).collect();
        if outcomes.is_empty() && ok > 0 {
            let all = units::counted(executions, "execution");
            outcomes.push(Outcome::Held(format!("in {ok} of {all}")));
        } else if outcomes.is_empty() && executions == 0 {
            outcomes.extend(never_ran(&name, run));
        }

        for outcome in outcomes {
            checks.push(Check::new(CheckName::Command(name.clone()), "exit code 0", outcome));
        }
    }
    checks
}

/// Returns the outcome for a command that never ran, or `None` if the seed passed it over. It picks
/// among the drivers, the `first_` commands and the final commands, so the report covers those for
/// the suite as a whole.
fn never_ran(name: &str, run: &Facts<'_>) -> Option<Outcome> {
    let (_, kind) = run.commands.iter().find(|(command, _)| command == name)?;
    if kind.is_driver() || *kind == CommandKind::First || run.load.is_none() {
        return None;
    }

    // A `finally_` command may assume that every other command ran to completion.
    let unfinished =
        run.executions.iter().filter(|other| !matches!(other.end, ExecutionEnd::Exited(_)));
    let worst = unfinished.min_by_key(|other| other.end.is_cut_short());
    Some(match worst.filter(|_| *kind == CommandKind::Finally && !run.is_cut_short()) {
        Some(other) if other.end.is_cut_short() && has_eventually(run, other) => {
            Outcome::NotApplicable(format!("{} was killed", other.name))
        }
        Some(other) => {
            let help = "a check that must always run needs the prefix `eventually_`";
            Outcome::Unknown(
                Cause::TooLittleLoad,
                format!("{name} did not run, because {} did not finish; {help}", other.name),
            )
        }
        None if run.is_cut_short() => Facts::not_reached(),
        None if kind.is_final() && run.executions.iter().any(|other| other.kind.is_final()) => {
            return None;
        }
        None => Outcome::Unknown(Cause::TooLittleLoad, format!("{name} never ran")),
    })
}

/// Returns whether an `eventually_` command examined the healed store in place of an unfinished execution.
/// Starting the same command again doesn't count, because that would cure whatever it was stuck on.
fn has_eventually(run: &Facts<'_>, unfinished: &Execution) -> bool {
    run.executions.iter().any(|execution| {
        execution.kind == CommandKind::Eventually
            && execution.name != unfinished.name
            && matches!(execution.end, ExecutionEnd::Exited(_))
    })
}

/// Returns whether an execution evaluated an "always" assertion.
fn has_asserted(execution: &Execution, run: &Facts<'_>) -> bool {
    run.assertions.iter().any(|(_, report)| {
        report.reporter == Reporter::Execution(execution.number)
            && report.state == AssertionState::Held
    })
}

/// Returns a command's first failure, followed by its first undecided execution. We need both,
/// since the failure may turn out to be a known bug.
fn problems<'a>(name: &str, run: &Facts<'a>) -> impl Iterator<Item = (&'a Execution, Outcome)> {
    let own = run.executions.iter().filter(|execution| execution.name == name);
    let all = own.filter_map(|execution| Some((*execution, problem(execution, run)?)));
    let (failed, undecided): (Vec<_>, Vec<_>) = all.partition(|(_, outcome)| outcome.is_broken());
    failed.into_iter().take(1).chain(undecided.into_iter().take(1))
}

/// Returns an execution's outcome, or `None` if it succeeded or we cut it short.
fn problem(execution: &Execution, run: &Facts<'_>) -> Option<Outcome> {
    let name = &execution.name;
    let took = || units::duration(execution.ended - execution.began);

    Some(match execution.end {
        _ if execution.succeeded() => return None,
        ExecutionEnd::Killed | ExecutionEnd::Stopped => return None,
        ExecutionEnd::Stuck if has_eventually(run, execution) => return None,
        ExecutionEnd::Stuck => {
            let help = "give its requests a timeout, check the store in an `eventually_` command, or \
                        raise `timeout` in `commands`";
            Outcome::Unknown(
                Cause::NoResponse,
                format!("{name} hung, and had not exited after {}; {help}", took()),
            )
        }
        // A command line that runs forever reports through assertions, just like a driver that runs
        // forever.
        ExecutionEnd::TimedOut
            if execution.kind == CommandKind::Line && has_asserted(execution, run) =>
        {
            return None;
        }
        ExecutionEnd::TimedOut => {
            let help = "if it is only slow, raise `timeout` in `commands`";
            Outcome::Unknown(
                Cause::NoResponse,
                format!("{name} did not finish within {}; {help}", took()),
            )
        }
        ExecutionEnd::Exited(code) => failure(execution, code, run),
    })
}

/// Returns the outcome for a nonzero exit code or a test that didn't pass. This counts as a
/// failure, unless the command never got to test the store.
fn failure(execution: &Execution, code: u16, run: &Facts<'_>) -> Outcome {
    let exit = format!("{} exited with code {code}", execution.name);
    let when = wording::when(execution.ended, &run.faults);
    let setup_error = |why: &str| Outcome::Unknown(Cause::Setup, format!("{exit}{why}"));

    if could_not_run(code) {
        setup_error(", which means that a program could not be run")
    } else if execution.kind == CommandKind::First {
        setup_error(", so the load never began")
    } else if run.activity.is_empty() && run.setup.image.is_none() {
        setup_error(" before any command had reached the store")
    } else if !execution.failed_tests.is_empty() {
        Outcome::broken(format!("{exit} {when}: {} failed", listed(&execution.failed_tests)))
    } else if !execution.broken_tests.is_empty() {
        let tests = listed(&execution.broken_tests);
        Outcome::Unknown(
            Cause::CheckerLimit,
            format!("{exit} {when}: no test failed, but the setup or teardown of {tests} did"),
        )
    } else {
        Outcome::broken(format!("{exit} {when}"))
    }
}

fn listed(tests: &[String]) -> String {
    match tests.split_at_checked(TESTS_MAX) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => tests.join(", "),
    }
}

/// For each check that did not hold, returns the execution that decided it.
pub(crate) fn incidents(run: &Facts<'_>) -> Vec<Incident> {
    let worst = names(run).into_iter().filter_map(|name| problems(name, run).next());
    worst.map(|(execution, _)| incident(execution)).collect()
}

pub(super) fn incident(execution: &Execution) -> Incident {
    let tests = Some(&execution.failed_tests).filter(|tests| !tests.is_empty());
    Incident {
        check: CheckName::Command(execution.name.clone()),
        at: execution.ended,
        process: execution.name.clone(),
        location: None,
        details: tests.map(|tests| format!("Failed: {}", listed(tests))),
        exit_code: if let ExecutionEnd::Exited(code) = execution.end { Some(code) } else { None },
        directory: execution.directory(),
        output: execution.output.clone(),
    }
}

/// Counts each command's executions.
pub(crate) fn stats(run: &Facts<'_>) -> Vec<CommandStats> {
    let mut all = Vec::new();
    for name in names(run) {
        let own = || run.executions.iter().filter(|execution| execution.name == name);
        all.push(CommandStats {
            name: name.to_string(),
            executions: own().count() as u64,
            ok: own().filter(|execution| execution.succeeded()).count() as u64,
            killed: own().filter(|execution| execution.end.is_cut_short()).count() as u64,
            longest: own().map(|execution| execution.ended - execution.began).max(),
        });
    }
    all
}

fn names<'a>(run: &Facts<'a>) -> Vec<&'a str> {
    let mut names: Vec<_> = run.commands.iter().map(|(name, _)| name.as_str()).collect();
    // A repeated command line is both a driver and a final command.
    names.dedup();
    names
}
