//! Decides the exit code for `splitbrain compare`, given a suite and its comparison with a
//! baseline.

use splitbrain_record::{Cause, RunResult, SuiteRecord};

use crate::measure::regression::Comparison;
use crate::{ExitCode, conclude};

/// Returns the exit code and the reason for it. The suite's own result counts too, and anything we
/// couldn't compare is treated as a gap in the suite's plan.
pub fn against_baseline(now: &SuiteRecord, comparison: &Comparison) -> (ExitCode, String) {
    let mut suite = now.clone();
    if let Some(why) = what_was_not_compared(comparison) {
        suite.plan.add_gap(Cause::Imprecise, why);
    }

    let suite = conclude(suite);
    let code = ExitCode::from_result(suite.result);
    match suite.result {
        RunResult::Fail => (code, suite.exit_reason),
        _ if comparison.worse().next().is_some() => {
            (ExitCode::Fail, "a measurement got worse than in the baseline".to_string())
        }
        RunResult::Pass => (code, "every run ended as expected, and none got worse".to_string()),
        _ => (code, suite.exit_reason),
    }
}

fn what_was_not_compared(comparison: &Comparison) -> Option<String> {
    let too_noisy = comparison.too_noisy();
    if comparison.compared.is_empty() {
        Some("nothing could be compared with the baseline".to_string())
    } else if !comparison.uncompared.is_empty() {
        Some("some tests could not be compared with the baseline".to_string())
    } else if comparison.busier.is_some() {
        Some("latencies were not compared, because the machine was busier".to_string())
    } else if !too_noisy.is_empty() {
        let measures = too_noisy.join(", ");
        Some(format!("too few runs to compare {measures}; add baselines, or use `run --repeat`"))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::regression::{MeasureChange, Significance};
    use crate::tests::sample_suite;

    fn suite(result: RunResult) -> SuiteRecord {
        let mut suite = sample_suite("release-gate");
        suite.runs[0].result = result;
        suite
    }

    fn comparison(significance: Significance) -> Comparison {
        let compared = MeasureChange {
            test: None,
            measure: "p99",
            before: String::new(),
            now: String::new(),
            change: 1.0,
            seen_from: 1.5,
            significance,
        };
        Comparison { compared: vec![compared], ..Comparison::default() }
    }

    #[test]
    fn passes_only_if_the_suite_passed_was_compared_and_is_no_worse() {
        let code = |result, comparison: &Comparison| against_baseline(&suite(result), comparison).0;
        let held = comparison(Significance::Held);
        assert_eq!(code(RunResult::Pass, &held), ExitCode::Pass);
        assert_eq!(code(RunResult::Pass, &comparison(Significance::Worse)), ExitCode::Fail);
        assert_eq!(code(RunResult::Undecided, &comparison(Significance::Worse)), ExitCode::Fail);
        assert_eq!(code(RunResult::Fail, &held), ExitCode::Fail);
        assert_eq!(code(RunResult::Undecided, &held), ExitCode::Undecided);
        assert_eq!(code(RunResult::Environment, &held), ExitCode::Environment);
        assert_eq!(code(RunResult::Pass, &Comparison::default()), ExitCode::Undecided);
        let blind = comparison(Significance::NotMeasured);
        assert_eq!(code(RunResult::Pass, &blind), ExitCode::Undecided);
        let missing = vec![("b".to_string(), "it was not run now".to_string())];
        let partly = Comparison { uncompared: missing, ..held.clone() };
        assert_eq!(code(RunResult::Pass, &partly), ExitCode::Undecided);
        let busier = Comparison { busier: Some((0.9, 0.1)), ..held.clone() };
        assert_eq!(code(RunResult::Pass, &busier), ExitCode::Undecided);
        let mut stopped = suite(RunResult::Pass);
        stopped.runs.pop();
        assert_eq!(against_baseline(&stopped, &held).0, ExitCode::Undecided);
    }
}
