//! Gives each of a test's final commands its own run.
//!
//! A final command may change the store, so a run executes only one. For example, if the test `kill`
//! passes with `finally_drain.py`, we repeat it as `kill-final-2` with `eventually_count.py`.

use splitbrain_record::{Event, Purpose, RunId, RunResult, RunRole};
use splitbrain_runner::evaluate::read_events;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_workloads::WorkloadSpec;

use crate::campaign::Campaign;

/// Returns a plan for each final command that a finished test passed over. A test that failed needs none. We
/// skip the numbers whose names are taken.
pub(super) fn remaining(
    plan: &PlannedRun,
    campaign: &Campaign<'_>,
    is_taken: &dyn Fn(&RunId) -> bool,
) -> anyhow::Result<Vec<PlannedRun>> {
    let WorkloadSpec::Commands(spec) = &plan.workload else { return Ok(Vec::new()) };
    let is_complete = spec.final_command.is_some() || plan.purpose != Purpose::Test;
    let passed = campaign.record(&plan.name()).filter(|run| run.result == RunResult::Pass);
    let Some(record) = passed.filter(|_| !is_complete) else { return Ok(Vec::new()) };

    let events = read_events(&campaign.runs.run(&record.directory).events())?;
    let found = events.iter().filter_map(|record| match &record.event {
        Event::Commands(commands) => Some(commands),
        _ => None,
    });
    let has_run =
        |name: &str| record.commands.iter().any(|stats| stats.name == name && stats.executions > 0);
    let passed_over = found.flatten().filter(|(name, kind)| kind.is_final() && !has_run(name));

    let ids = (2..).map(|number| RunId { role: RunRole::Final(number), ..plan.id.clone() });
    let mut plans = Vec::new();
    for (id, (command, _)) in ids.filter(|id| !is_taken(id)).zip(passed_over) {
        let mut spec = spec.clone();
        spec.final_command = Some(command.clone());
        plans.push(PlannedRun {
            id,
            workload: WorkloadSpec::Commands(spec),
            observes: None,
            ..plan.clone()
        });
    }
    Ok(plans)
}
