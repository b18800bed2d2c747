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
            (runs[index].result, runs[index].why) = decide(&runs[index], &runs);
        }
    }
    runs
}

fn decide(canary: &RunRecord, runs: &[RunRecord]) -> Decision {
    // Canaries with the same target and workload share one fault-free run.
    let is_alike = |name: &String| {
        let other = runs.iter().find(|run| run.name == *name);
        other
            .is_some_and(|other| other.target == canary.target && other.workload == canary.workload)
    };
    let (mut has_control, mut fault_free) = (false, None);
    for run in runs {
        let kind = match &run.purpose {
            Purpose::Control { of } if *of == canary.name => {
                has_control = true;
                "control"
            }
            Purpose::FaultFree { of } if is_alike(of) => {
                fault_free.get_or_insert((*of == canary.name, &run.name));
                "fault-free run"
            }
            _ => continue,
        };
        if run.result != RunResult::Pass {
            let why = format!("{}, but its {kind} {} did not pass", canary.why, run.name);
            return (RunResult::Undecided, why);
        }
    }
    let passed = match (has_control, fault_free) {
        (true, Some((true, _))) => "; control and fault-free run passed".to_string(),
        (true, Some((false, name))) => {
            format!("; control passed, and so did the fault-free run {name}")
        }
        (true, None) => "; control passed".to_string(),
        (false, Some((_, name))) => format!("; fault-free run {name} passed"),
        (false, None) => String::new(),
    };
    (RunResult::Pass, format!("{}{passed}", canary.why))
}
