//! Decides the exit code of `splitbrain compare` from a suite and its comparison with a baseline.

use splitbrain_record::{RunResult, SuiteRecord};

use crate::ExitCode;
use crate::measure::regression::Comparison;

/// Returns the exit code and its reason. A comparison never masks a failure of the suite itself.
pub fn against_baseline(now: &SuiteRecord, comparison: &Comparison) -> (ExitCode, &'static str) {
    let own = ExitCode::from_result(now.result);
    let is_worse = comparison.worse().count() > 0;
    match now.result {
        RunResult::Fail => (own, own.meaning()),
        _ if is_worse => {
            (ExitCode::Fail, "a result or a measurement got worse than in the baseline")
        }
        RunResult::Pass if comparison.lacks_samples() => {
            (ExitCode::Undecided, "undecided: nothing could be compared with the baseline")
        }
        RunResult::Pass if !comparison.uncompared.is_empty() => {
            (ExitCode::Undecided, "undecided: some runs of the baseline could not be compared")
        }
        RunResult::Pass if now.exit_code != 0 => {
            (ExitCode::Undecided, "undecided: the suite was stopped early")
        }
        RunResult::Pass => (own, "every run ended as expected, and none got worse"),
        _ => (own, own.meaning()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measure::regression::{MeasureChange, Significance};
    use crate::tests::sample_suite;

    fn suite(result: RunResult) -> SuiteRecord {
        SuiteRecord {
            result,
            exit_code: ExitCode::from_result(result) as u8,
            ..sample_suite("release-gate")
        }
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
        let stopped = SuiteRecord { exit_code: 130, ..suite(RunResult::Pass) };
        assert_eq!(against_baseline(&stopped, &held).0, ExitCode::Undecided);
    }
}
