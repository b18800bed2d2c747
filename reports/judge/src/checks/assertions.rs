//! Creates a check for each "always" or "unreachable" assertion that a node or a command evaluated.

use std::collections::BTreeSet;

use splitbrain_history::Micros;
use splitbrain_record::{
    Assertion, AssertionCoverage, AssertionState, Cause, Check, CheckName, Execution, Incident,
    Outcome, Reporter, RunRecord, process_name,
};

use super::commands;
use crate::facts::Facts;
use crate::wording;

/// Returns the failed assertions in the order they failed, followed by the assertions that held.
pub(crate) fn checks(run: &Facts<'_>) -> Vec<Check> {
    let check = |name, outcome| Check::new(name, "it never fails", outcome);

    let mut checks = Vec::new();
    for incident in incidents(run) {
        let what =
            format!("failed in {} {}", incident.process, wording::when(incident.at, &run.faults));
        checks.push(check(incident.check, Outcome::broken(what)));
    }
    for message in &messages(run, AssertionState::Held) - &messages(run, AssertionState::Failed) {
        checks.push(check(CheckName::Assertion(message), Outcome::Held("it held".to_string())));
    }

    // A line that we couldn't parse may have reported a failure.
    if let Some(why) = run.malformed_assertion {
        let outcome = Outcome::Unknown(Cause::CheckerLimit, why.to_string());
        checks.push(Check::new(CheckName::AssertionLines, "every line can be read", outcome));
    }
    checks
}

/// Returns the first failure of each assertion.
pub(crate) fn incidents(run: &Facts<'_>) -> Vec<Incident> {
    let failed = run.assertions.iter().filter(|(_, report)| report.state == AssertionState::Failed);
    failed.map(|(at, report)| incident(*at, report, run)).collect()
}

fn incident(at: Micros, report: &Assertion, run: &Facts<'_>) -> Incident {
    let Assertion { message, reporter, location, details, .. } = report.clone();
    let check = CheckName::Assertion(message);

    let (process, directory) = match reporter {
        Reporter::Node(node) => {
            (process_name(&run.setup.target.sidecars, node), format!("nodes/{node}"))
        }
        Reporter::Execution(number) => {
            if let Some(execution) = run.executions.iter().find(|other| other.number == number) {
                return Incident {
                    check,
                    at,
                    location,
                    details,
                    exit_code: None,
                    ..commands::incident(execution)
                };
            }
            // The event log was cut off before the command finished.
            (format!("command {number}"), Execution::PARENT.to_string())
        }
    };
    Incident {
        check,
        at,
        process,
        location,
        details,
        exit_code: None,
        directory,
        output: Vec::new(),
    }
}

/// Returns which assertions held in this run, and which were expected to.
pub(crate) fn coverage(run: &Facts<'_>) -> AssertionCoverage {
    AssertionCoverage {
        awaited: messages(run, AssertionState::Awaited),
        required: run.setup.required_assertions.clone(),
        held: &messages(run, AssertionState::Held) | &messages(run, AssertionState::Reached),
    }
}

fn messages(run: &Facts<'_>, state: AssertionState) -> BTreeSet<String> {
    let reports = run.assertions.iter().filter(|(_, report)| report.state == state);
    reports.map(|(_, report)| report.message.clone()).collect()
}

/// Returns the assertion coverage of all workloads in these runs.
pub fn assertion_coverage(runs: &[RunRecord]) -> AssertionCoverage {
    AssertionCoverage::sum(runs.iter().flat_map(RunRecord::workloads).map(|run| &run.assertions))
}
