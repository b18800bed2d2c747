//! Decides from repeated runs whether a plan still fails, when the failure is not deterministic.
//!
//! A sequential test weighs a required failure rate against a much lower one.
//! For example, if the original plan always fails, we accept a candidate after one
//! failure, and reject it after two passes. Ruling out a failure rate of 25% takes about ten runs.

use splitbrain_judge::measure::sequential_test::SequentialTest;

/// A smaller plan must reach this fraction of the original failure rate. With 1, we would reject a
/// plan as good as the original half the time.
const REQUIRED_SHARE: f64 = 0.8;

/// The upper limit for the required rate.
const REQUIRED_MAX: f64 = 0.9;

/// The lower limit for the required rate. Below it, one test would take hundreds of runs.
const REQUIRED_MIN: f64 = 0.05;

/// The ratio between the required rate and the alternative hypothesis's rate.
const RATE_RATIO: f64 = 6.0;

/// The nominal probability of each error: rejecting a good plan, which makes the result larger, and
/// accepting a bad one, which the final measurement reveals. By Wald's bounds the real
/// probabilities are below `ERROR / (1 - ERROR)`, or 18 %.
const ERROR: f64 = 0.15;

/// We reject a plan after this many runs. The test can otherwise take a long time if the true rate
/// lies between the two hypotheses.
const RUNS_MAX: u32 = 100;

/// Tests whether one plan fails often enough.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequiredRate {
    test: SequentialTest,
    runs: u32,
}

impl RequiredRate {
    /// Starts a test against the original plan's failure rate, from 0 to 1.
    pub(super) fn new(original: f64) -> RequiredRate {
        let required = (original * REQUIRED_SHARE).clamp(REQUIRED_MIN, REQUIRED_MAX);
        RequiredRate { test: SequentialTest::new(required / RATE_RATIO, required, ERROR), runs: 0 }
    }

    /// Adds one run's outcome. Once the test reaches a decision, returns whether the plan fails
    /// often enough.
    pub(super) fn observe(&mut self, failed: bool) -> Option<bool> {
        self.runs += 1;
        self.test.observe(failed).or((self.runs >= RUNS_MAX).then_some(false))
    }
}

#[cfg(test)]
mod tests {
    use rand::RngExt;
    use splitbrain_history::seed::Seed;

    use super::*;

    /// Returns the fraction of tests that accept a plan with failure rate `rate`, and the mean
    /// number of runs per test.
    fn accepted(original: f64, rate: f64) -> (f64, f64) {
        let mut rng = Seed(11).stream("trials");
        let (mut accepted, mut runs) = (0.0, 0.0);
        for _ in 0..2000 {
            let mut test = RequiredRate::new(original);
            let answer = loop {
                if let Some(answer) = test.observe(rng.random_bool(rate)) {
                    break answer;
                }
            };
            accepted += f64::from(u8::from(answer));
            runs += f64::from(test.runs);
        }
        (accepted / 2000.0, runs / 2000.0)
    }

    #[test]
    fn a_deterministic_plan_is_decided_in_one_or_two_runs() {
        assert_eq!(RequiredRate::new(1.0).observe(true), Some(true));
        let mut never = RequiredRate::new(1.0);
        assert_eq!(never.observe(false), None);
        assert_eq!(never.observe(false), Some(false));
    }

    #[test]
    fn error_rates_stay_within_walds_bound() {
        for original in [1.0, 0.7, 0.5, 0.25, 0.1] {
            let required = (original * REQUIRED_SHARE).min(REQUIRED_MAX);
            let (good, runs) = accepted(original, required);
            // Wald's bound plus three standard deviations for 2000 samples.
            let bound = ERROR / (1.0 - ERROR) + 0.026;
            assert!(good >= 1.0 - bound, "{original}: {good} believed");
            let (too_rare, _) = accepted(original, required / RATE_RATIO);
            assert!(too_rare <= bound, "{original}: {too_rare} believed");
            assert!(runs < 4.0 / original, "{original}: {runs} runs");
        }
    }

    #[test]
    fn a_test_ends_after_the_maximum_of_runs() {
        let mut test = RequiredRate::new(0.0);
        for _ in 1..RUNS_MAX {
            // Keep the evidence balanced, so that only the limit can end the test.
            test.test = RequiredRate::new(0.0).test;
            assert_eq!(test.observe(false), None);
        }
        test.test = RequiredRate::new(0.0).test;
        assert_eq!(test.observe(false), Some(false));
    }
}
