//! Compares each canary with its control and its fault-free run.
//!
//! The anomaly of a canary is attributed to its faults and its disabled protection only if both of
//! these runs pass.

use super::result::Decision;
use crate::record::{Purpose, RunRecord, RunResult};

/// Returns the runs of a suite, with each passing canary made undecided if a control did not pass.
pub fn with_controls(mut runs: Vec<RunRecord>) -> Vec<RunRecord> {
    for index in 0..runs.len() {
        if runs[index].purpose == Purpose::Canary && runs[index].result == RunResult::Pass {
            let decision = decide(&runs[index], &runs);
            runs[index].result = decision.result;
            runs[index].why = decision.why;
        }
    }
    runs
}

/// Decides a canary that passed on its own, by the results of its control and its fault-free run.
fn decide(canary: &RunRecord, runs: &[RunRecord]) -> Decision {
    let mut has_control = false;
    let mut fault_free = None;
    for run in runs {
        let kind = match &run.purpose {
            Purpose::Control { of } if *of == canary.name => {
                has_control = true;
                "control"
            }
            Purpose::FaultFree { of, .. } if is_fault_free_run_of(canary, run, runs) => {
                let is_own = *of == canary.name;
                fault_free.get_or_insert(FaultFreeRun { name: &run.name, is_own });
                "fault-free run"
            }
            _ => continue,
        };
        if run.result != RunResult::Pass {
            let why = format!("{}, but its {kind} {} did not pass", canary.why, run.name);
            return Decision::new(RunResult::Undecided, why);
        }
    }

    let passed = describe_passed(has_control, fault_free);
    Decision::new(RunResult::Pass, format!("{}{passed}", canary.why))
}

/// The fault-free run with which a canary is compared.
struct FaultFreeRun<'a> {
    /// The name of the run.
    name: &'a str,
    /// Whether it was planned for this canary, and not for another one that shares it.
    is_own: bool,
}

/// Returns whether `run` is the fault-free run of `canary`: its own, or one that it shares.
fn is_fault_free_run_of(canary: &RunRecord, run: &RunRecord, runs: &[RunRecord]) -> bool {
    let Purpose::FaultFree { of, shared_with } = &run.purpose else { return false };
    if let Some(others) = shared_with {
        return *of == canary.name || others.contains(&canary.name);
    }

    // Older versions did not record the sharing, which needs at least the same target and workload.
    let owner = runs.iter().find(|other| other.name == *of);
    owner.is_some_and(|owner| owner.target == canary.target && owner.workload == canary.workload)
}

/// Names the runs that passed, as a suffix for the reason of the canary's result.
fn describe_passed(has_control: bool, fault_free: Option<FaultFreeRun<'_>>) -> String {
    match fault_free {
        Some(FaultFreeRun { is_own: true, .. }) if has_control => {
            "; control and fault-free run passed".to_string()
        }
        Some(FaultFreeRun { name, .. }) if has_control => {
            format!("; control passed, and so did the fault-free run {name}")
        }
        Some(FaultFreeRun { name, .. }) => format!("; fault-free run {name} passed"),
        None if has_control => "; control passed".to_string(),
        None => String::new(),
    }
}
