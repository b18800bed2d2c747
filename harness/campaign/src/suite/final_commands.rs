//! Gives each of a test's final commands its own run.
//!
//! A final command may change the store, so a run executes only one. For example, if the test `kill`
//! passes with `finally_drain.py`, we repeat it as `kill-final-2` with `eventually_count.py`.

use splitbrain_record::{Event, Purpose, RunResult};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_workloads::WorkloadSpec;

use crate::campaign::FinishedRun;

/// How much of a test's name we keep, so that the whole name has at most 64 characters.
const NAME_MAX: usize = 54;

/// Returns the name of the test's first run, if `run` is named like one of its later runs.
pub(super) fn first_run(run: &str) -> Option<&str> {
    let (first, number) = run.rsplit_once("-final-")?;
    number.parse::<u32>().is_ok().then_some(first)
}

/// Returns a plan for each final command that a run passed over. A test that failed needs none.
pub(super) fn remaining(run: &FinishedRun) -> Vec<PlannedRun> {
    let FinishedRun { plan, record, events, .. } = run;
    let WorkloadSpec::Commands(spec) = &plan.workload else { return Vec::new() };
    let is_complete = spec.final_command.is_some() || plan.purpose != Purpose::Test;
    if is_complete || record.result != RunResult::Pass {
        return Vec::new();
    }

    let found = events.iter().filter_map(|record| match &record.event {
        Event::Commands(commands) => Some(commands),
        _ => None,
    });
    let has_run =
        |name: &str| record.commands.iter().any(|stats| stats.name == name && stats.executions > 0);
    let passed_over = found.flatten().filter(|(name, kind)| kind.is_final() && !has_run(name));

    let mut plans = Vec::new();
    for (number, (command, _)) in (2..).zip(passed_over) {
        let mut spec = spec.clone();
        spec.final_command = Some(command.clone());
        let name = format!("{:.NAME_MAX$}-final-{number}", plan.name);
        plans.push(PlannedRun { name, workload: WorkloadSpec::Commands(spec), ..plan.clone() });
    }
    plans
}
