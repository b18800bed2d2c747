//! Decides between two probabilities of an event, with as few runs as the evidence allows.
//!
//! This is Wald's sequential probability ratio test ("Sequential Tests of Statistical Hypotheses",
//! Annals of Mathematical Statistics 16, 1945). Its error rates hold although we look at the result
//! after every run.

/// A test of whether an event has the `high` or the `low` probability.
#[derive(Clone, Copy, Debug)]
pub struct SequentialTest {
    low: f64,
    high: f64,
    /// The log-likelihood ratio at which we decide.
    bound: f64,
    /// The log-likelihood ratio for the observations so far.
    log_ratio: f64,
}

impl SequentialTest {
    /// Starts a test. Either decision is wrong with a probability below `error / (1 - error)`.
    pub fn new(low: f64, high: f64, error: f64) -> SequentialTest {
        SequentialTest { low, high, bound: ((1.0 - error) / error).ln(), log_ratio: 0.0 }
    }

    /// Adds one observation. Once the test reaches a decision, returns whether the probability is
    /// the high one.
    pub fn observe(&mut self, happened: bool) -> Option<bool> {
        let SequentialTest { low, high, .. } = *self;
        self.log_ratio += if happened { high / low } else { (1.0 - high) / (1.0 - low) }.ln();
        (self.log_ratio.abs() >= self.bound).then_some(self.log_ratio > 0.0)
    }
}
