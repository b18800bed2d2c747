//! Builds a run's first event from its plan and target.

use chrono::{SecondsFormat, Utc};
use splitbrain_history::operation::Capability;
use splitbrain_judge as judge;
use splitbrain_record::{Check, Day, KnownBug, RunSetup, TargetRecord};
use splitbrain_targets::Target;
use splitbrain_targets::description::Description;
use splitbrain_testbed::Placement;
use splitbrain_testbed::clock::micros;
use splitbrain_workloads::WorkloadSpec;

use crate::run::shared::demands::convergence_timeout;
use crate::run::shared::demands::planned_restart;
use crate::suite::plan::PlannedRun;

/// Returns the directory name for an additional workload's files.
pub(super) fn subdirectory(workload: &WorkloadSpec) -> String {
    format!("alongside-{}", workload.name())
}

/// Returns the setup event for a run that starts now, describing what's tested and by which
/// criteria. If the run has several workloads, the clients and rate are the first workload's share.
pub fn setup(plan: &PlannedRun, target: &Target, record: TargetRecord) -> RunSetup {
    let mut record = record;
    record.sidecars.extend(plan.processes().names());
    RunSetup {
        spares: target.spares(),
        guarantees_progress: target.guarantees_progress(),
        invariants: target.invariants(),
        ..described_setup(plan, target.description(), record)
    }
}

/// Returns the checks that don't apply to this plan and target. The store doesn't have to be
/// installed.
pub fn not_applicable(plan: &PlannedRun, description: &Description) -> Vec<Check> {
    let record = TargetRecord { nodes: plan.target.nodes, ..TargetRecord::default() };
    judge::not_applicable(&described_setup(plan, description, record))
}

/// Returns the target's `bugs` that could appear in this plan.
pub(super) fn recognized_bugs(plan: &PlannedRun, description: &Description) -> Vec<KnownBug> {
    let mut bugs = description.general.bugs.clone();
    bugs.retain(|bug| bug.applies_to(&plan.id.test.to_string()));
    bugs
}

/// Returns the part of the setup that we know without opening the target.
fn described_setup(plan: &PlannedRun, description: &Description, record: TargetRecord) -> RunSetup {
    let now = chrono::Local::now();
    let first_workload = plan.by_workload().remove(0);
    let placement = Placement::choose(description);

    RunSetup {
        id: plan.id.clone(),
        purpose: plan.purpose.clone(),
        began: now.to_rfc3339_opts(SecondsFormat::Millis, false),
        day: Day(now.with_timezone(&Utc).date_naive()),
        target: TargetRecord { network: placement.path(), ..record },
        spares: 0,
        is_external: !placement.owns_nodes(),
        has_balancer: description
            .external
            .kubernetes
            .as_ref()
            .is_some_and(|pods| pods.service.is_some()),
        leaders: description.general.leaders,
        has_crash_strings: !description.launch.crash.is_empty(),
        reads_locally: description.capabilities().contains(&Capability::LocalRead),
        guarantees_progress: description.admin.progress == Some(true),
        expects_progress: plan.progress,
        invariants: Vec::new(),
        workload: plan.workload.clone(),
        alongside: plan.alongside.iter().map(subdirectory).collect(),
        is_alongside: false,
        clients: first_workload.clients,
        rate: first_workload.rate.per_second(),
        by_hand: false,
        image: plan.image().cloned(),
        is_recorded: plan.is_recorded(),
        duration: micros(plan.duration.duration()),
        listed_faults: plan.listed_faults(),
        draw: plan.draw.clone(),
        timeout: micros(plan.timeout.duration()),
        settle_bound: micros(description.timeouts().settle),
        convergence_timeout: convergence_timeout(plan, description),
        restart: planned_restart(plan, description),
        needs_operator: description.admin.final_write == Some(false),
        faults: plan.faults.len(),
        evidence: plan.evidence,
        has_backup: first_workload.backup.is_some(),
        expectation: plan.expect.clone(),
        may_break: plan.may_break.clone(),
        gates: first_workload.gates.iter().copied().collect(),
        liveness: plan.liveness.map(|bound| micros(bound.duration())),
        checks: plan.checks.keys().cloned().collect(),
        required_assertions: plan.required_assertions.clone(),
        known: plan.known.clone(),
        bugs: recognized_bugs(plan, description),
    }
}
