//! Compares each canary with its control and its fault-free run.

use crate::record::{Purpose, RunRecord, RunResult};

/// Returns the runs with the result of each canary corrected by its control and fault-free run.
pub fn with_controls(runs: Vec<RunRecord>) -> Vec<RunRecord> {
    let decide = |run: &RunRecord| {
        if run.purpose != Purpose::Canary {
            return (run.result, run.why.clone());
        }
        let twins: Vec<&RunRecord> = runs
            .iter()
            .filter(|twin| match &twin.purpose {
                Purpose::Control { of } => *of == run.name,
                // Canaries of one weakened target share a fault-free run.
                Purpose::FaultFree { of } => {
                    let same = |canary: &&RunRecord| canary.name == *of;
                    runs.iter().find(same).is_some_and(|canary| {
                        canary.target == run.target && canary.workload == run.workload
                    })
                }
                Purpose::Test | Purpose::Canary => false,
            })
            .collect();
        with_twins(run, &twins)
    };
    let decisions: Vec<_> = runs.iter().map(decide).collect();
    let held = runs.into_iter().zip(decisions);
    held.map(|(run, (result, why))| RunRecord { result, why, ..run }).collect()
}

/// Holds a canary against its control and its fault-free run: what it found is the work of the faults
/// and of the switch that was off only if neither twin shows it.
fn with_twins(canary: &RunRecord, twins: &[&RunRecord]) -> (RunResult, String) {
    let own = (canary.result, canary.why.clone());
    if canary.result != RunResult::Pass {
        return own;
    }
    if let Some(twin) = twins.iter().find(|twin| twin.result != RunResult::Pass) {
        let part = match twin.purpose {
            Purpose::Control { .. } => "control",
            _ => "fault-free run",
        };
        let why = format!("{}, but its {part} {} did not pass", own.1, twin.name);
        return (RunResult::Undecided, why);
    }
    // Of a canary that is repeated only the first has a fault-free run, which speaks for all.
    let fault_free = twins.iter().find_map(|twin| match &twin.purpose {
        Purpose::FaultFree { of } => Some((*of == canary.name, &twin.name)),
        _ => None,
    });
    let control = twins.iter().any(|twin| matches!(twin.purpose, Purpose::Control { .. }));
    let passed = match (control, fault_free) {
        (true, Some((true, _))) => "control and fault-free run passed".to_string(),
        (true, Some((false, fault_free))) => {
            format!("control passed, and so did the fault-free run {fault_free}")
        }
        (false, Some((_, fault_free))) => format!("fault-free run {fault_free} passed"),
        (_, None) => "control passed".to_string(),
    };
    match twins {
        [] => own,
        _ => (RunResult::Pass, format!("{}; {passed}", own.1)),
    }
}
