//! A check for each command of the user's workload. As for user checks, only exit code 1 breaks it.

use splitbrain_record::{
    Cause, Check, CheckName, CommandKind, CommandStats, Execution, ExecutionEnd, Incident, Outcome,
    units,
};

use super::check_crash::is_crash_report;
use crate::facts::Facts;
use crate::wording;

/// Returns a check for each command that ran or had to.
pub(crate) fn checks(run: &Facts<'_>) -> Vec<Check> {
    let mut checks = Vec::new();
    for CommandStats { name, executions, ok, .. } in stats(run) {
        let mut outcomes = Vec::from_iter(problems(&name, run).map(|(_, outcome)| outcome));
        if outcomes.is_empty() && ok > 0 {
            let all = units::counted(executions, "execution");
            outcomes.push(Outcome::Held(format!("in {ok} of {all}")));
        } else if outcomes.is_empty() && is_skipped(&name, run) {
            outcomes.push(Outcome::NotApplicable("a command was killed".into()));
        }

        // The seed decides which commands run, so the report lists the others for the whole suite.
        for outcome in outcomes {
            checks.push(Check::new(CheckName::Command(name.clone()), "exit code 0", outcome));
        }
    }
    checks
}

/// A `finally_` command may assume that every command ran to its end.
fn is_skipped(name: &str, run: &Facts<'_>) -> bool {
    run.commands.contains(&(name.to_string(), CommandKind::Finally))
        && run.executions.iter().any(|execution| execution.end == ExecutionEnd::Killed)
}

/// Returns a command's first failure, and then its first execution without a verdict. The second still counts
/// if the first is a known bug.
fn problems<'a>(name: &str, run: &Facts<'a>) -> impl Iterator<Item = (&'a Execution, Outcome)> {
    let own = run.executions.iter().filter(|execution| execution.name == name);
    let all = own.filter_map(|execution| Some((*execution, problem(execution, run)?)));
    let (failed, undecided): (Vec<_>, Vec<_>) = all.partition(|(_, outcome)| outcome.is_broken());
    failed.into_iter().take(1).chain(undecided.into_iter().take(1))
}

/// Returns the outcome of an execution, unless it succeeded or we killed it.
fn problem(execution: &Execution, run: &Facts<'_>) -> Option<Outcome> {
    let name = &execution.name;
    let when = || wording::when(execution.ended, &run.faults);

    Some(match execution.end {
        ExecutionEnd::Exited(0) | ExecutionEnd::Killed => return None,
        ExecutionEnd::TimedOut => {
            let took = units::duration(execution.ended - execution.began);
            let help = "if it is only slow, raise `timeout` in `commands`";
            Outcome::Unknown(
                Cause::Interrupted,
                format!("{name} did not exit, and was killed after {took}; {help}"),
            )
        }
        ExecutionEnd::Exited(code) if execution.kind == CommandKind::First => Outcome::Unknown(
            Cause::Setup,
            format!("{name} exited with code {code}, so the load never began"),
        ),
        ExecutionEnd::Exited(1) if is_crash_report(&execution.output) => {
            let help = "an uncaught exception says nothing about the store, so fix the command, or catch the error if a fault caused it";
            Outcome::Unknown(Cause::CheckerLimit, format!("{name} crashed {}; {help}", when()))
        }
        ExecutionEnd::Exited(1) => Outcome::broken(format!("{name} exited with code 1 {}", when())),
        ExecutionEnd::Exited(code) => {
            let help = "expected 0, or 1 for a failed assertion";
            Outcome::Unknown(
                Cause::CheckerLimit,
                format!("{name} exited with code {code} {}; {help}", when()),
            )
        }
    })
}

/// Returns the execution that decided each check that did not hold.
pub(crate) fn incidents(run: &Facts<'_>) -> Vec<Incident> {
    let worst = names(run).into_iter().filter_map(|name| problems(name, run).next());
    worst.map(|(execution, _)| incident(execution)).collect()
}

pub(super) fn incident(execution: &Execution) -> Incident {
    Incident {
        check: CheckName::Command(execution.name.clone()),
        at: execution.ended,
        process: execution.name.clone(),
        location: None,
        details: None,
        directory: execution.directory(),
        output: execution.output.clone(),
    }
}

/// Counts the executions of each command.
pub(crate) fn stats(run: &Facts<'_>) -> Vec<CommandStats> {
    let mut all = Vec::new();
    for name in names(run) {
        let own = || run.executions.iter().filter(|execution| execution.name == name);
        all.push(CommandStats {
            name: name.to_string(),
            executions: own().count() as u64,
            ok: own().filter(|execution| execution.succeeded()).count() as u64,
            killed: own().filter(|execution| execution.end == ExecutionEnd::Killed).count() as u64,
            longest: own().map(|execution| execution.ended - execution.began).max(),
        });
    }
    all
}

fn names<'a>(run: &Facts<'a>) -> Vec<&'a str> {
    let mut names = Vec::from_iter(run.commands.iter().map(|(name, _)| name.as_str()));
    // A single command line is both a driver and a final command.
    names.dedup();
    names
}
