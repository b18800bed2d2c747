//! Tries a step again if it has missed.
//!
//! For example, a power failure has no effect if the node happens to have synced everything. Rather
//! than leave the run undecided, we repeat that step after the others.

use std::collections::BTreeSet;

use splitbrain_faults::Injection;
use splitbrain_faults::schedule::{FaultPlan, PlannedFault};
use splitbrain_judge::ongoing;
use splitbrain_record::{FaultEnding, FaultId, OnData, Purpose, RequiredEvidence, StepId};

use crate::run::phases::load::after_faults::{Ending, await_outcome};
use crate::run::shared::context::Run;
use crate::run::shared::history::{ended_now, with_history};
use crate::run::shared::injection::{heal, inject_plan};

/// How many times we repeat a step at most.
const RETRIES_MAX: u8 = 3;

/// Waits for the faults and the recovery, and repeats the steps that have missed.
pub(super) async fn complete_faults(
    run: &Run<'_>,
    injection: &mut Injection,
) -> anyhow::Result<()> {
    let retries = if may_retry(run) { RETRIES_MAX } else { 0 };
    let mut ids = (run.plan.faults.len() as u32 + 1..).map(FaultId);

    for retry in 1.. {
        let ending = await_outcome(run, injection.ended(), injection.failed()).await;
        if ending != Ending::Recovered
            || retry > retries
            || ongoing::has_crashed(&run.events.records())
        {
            break;
        }

        // All faults have ended, so this only records them.
        heal(&run.events, injection).await?;
        let missed = missed_steps(run).await?;
        if missed.is_empty() {
            break;
        }

        let planned = run.plan.faults.iter();
        let again = planned.filter(|fault| fault.step.is_some_and(|step| missed.contains(&step)));
        let faults =
            again.zip(&mut ids).map(|(fault, id)| PlannedFault { id, retry, ..fault.clone() });
        *injection =
            inject_plan(run, &FaultPlan { faults: faults.collect(), ..run.plan.fault_plan() });
    }
    Ok(())
}

/// Returns whether a step means the same when it runs again after the others, and does no more harm.
fn may_retry(run: &Run<'_>) -> bool {
    let plan = run.plan;
    let is_lasting = |planned: &PlannedFault| {
        planned.fault.kind().ending() == FaultEnding::Lasting
            || planned.fault.needs().data.is_some_and(OnData::is_destructive)
    };
    // A search would rather spend the time on its next plan.
    let is_in_search = plan.evidence == RequiredEvidence::AnyFault;

    plan.purpose == Purpose::Test
        && plan.has_steps()
        && !plan.faults.iter().any(is_lasting)
        && !is_in_search
        && !plan.is_recorded()
        && !run.target.description().is_external()
}

/// Returns the steps that have missed for any workload.
async fn missed_steps(run: &Run<'_>) -> anyhow::Result<BTreeSet<StepId>> {
    let mut missed = BTreeSet::new();
    for workload in run.workloads() {
        let events = workload.events.records();
        let judge = move |history| ongoing::missed_steps(&events, &ended_now(history));
        missed.extend(with_history(workload, judge).await?);
    }
    Ok(missed)
}
