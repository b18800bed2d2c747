//! The check `controls`. A canary's anomaly is attributed to its faults and its disabled protection only if
//! its control and its fault-free run pass.

use splitbrain_record::{
    Cause, Check, CheckName, Expectation, Outcome, Purpose, RunRecord, RunResult,
};

use crate::workloads::extended;

/// Returns the runs of a suite, with the check added to each canary that has such runs.
pub fn with_controls(runs: Vec<RunRecord>) -> Vec<RunRecord> {
    let add_check = |run: &RunRecord| match check(run, &runs) {
        Some(check) => extended(run, &Expectation::default(), &[check]),
        None => run.clone(),
    };
    runs.iter().map(add_check).collect()
}

fn check(canary: &RunRecord, runs: &[RunRecord]) -> Option<Check> {
    let check = |outcome| Check::new(CheckName::Controls, "all pass", outcome);

    let mut passed = Vec::new();
    for run in runs {
        let kind = match &run.purpose {
            Purpose::Control { of } if *of == canary.name => "control",
            Purpose::FaultFree { of, shared_with }
                if *of == canary.name || shared_with.contains(&canary.name) =>
            {
                "fault-free run"
            }
            _ => continue,
        };
        if run.result != RunResult::Pass {
            let why = format!("its {kind} {} did not pass", run.name);
            return Some(check(Outcome::Unknown(Cause::ControlFailed, why)));
        }
        passed.push(kind);
    }

    passed.sort_unstable();
    (!passed.is_empty()).then(|| check(Outcome::Held(format!("{} passed", passed.join(" and ")))))
}
