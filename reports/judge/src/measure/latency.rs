//! Latency of successful operations, as quantiles.
//!
//! We measure latency from an operation's arrival, so it includes the wait for a free client.
//! Otherwise an overloaded store would look faster (Gil Tene's *coordinated omission*). For
//! example, an operation that waits 90 ms for a client and then takes 10 ms has a latency of 100
//! ms. Final reads are excluded.
//!
//! The histogram has three significant digits, so a quantile is off by at most 0.1 %. The maximum
//! is exact.

use hdrhistogram::Histogram;
use splitbrain_history::operation::Outcome;
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::LatencyRecord;

/// A histogram of latencies.
#[derive(Clone, Debug)]
pub struct Latencies {
    histogram: Histogram<u64>,
    longest: Option<Micros>,
}

impl Latencies {
    /// Creates an empty histogram.
    pub fn new() -> Latencies {
        let mut histogram = Histogram::new(3).expect("three significant digits are allowed");
        histogram.auto(true);
        Latencies { histogram, longest: None }
    }

    /// Records one latency.
    pub fn add(&mut self, latency: Micros) {
        // The histogram grows as needed, and stays under 1 MiB even for the largest value.
        self.histogram.record(latency.0.max(1)).expect("an automatic histogram grows");
        self.longest = self.longest.max(Some(latency));
    }

    /// Returns the quantile `share` (0 to 1), or `None` if the histogram is empty.
    pub fn quantile(&self, share: f64) -> Option<Micros> {
        let longest = self.longest?;
        // The histogram returns a bucket's upper end, which may exceed the maximum.
        Some(Micros(self.histogram.value_at_quantile(share)).min(longest))
    }

    /// Returns the median, the 99th percentile and the maximum.
    pub fn record(&self) -> LatencyRecord {
        LatencyRecord { p50: self.quantile(0.5), p99: self.quantile(0.99), max: self.longest }
    }
}

impl Default for Latencies {
    fn default() -> Self {
        Latencies::new()
    }
}

/// Returns an operation's latency, or `None` if it did not succeed or is a final read.
pub fn latency(operation: &Operation) -> Option<Micros> {
    if !operation.is_load() || !matches!(operation.outcome, Outcome::Ok(_)) {
        return None;
    }
    let took = operation.completed?.at.0.saturating_sub(operation.invoked.at.0);
    Some(Micros(took + operation.origin.waited().0))
}

/// Summarizes the latencies of all operations in a history.
pub fn summarize(history: &History) -> LatencyRecord {
    let mut latencies = Latencies::new();
    history.operations.iter().filter_map(latency).for_each(|latency| latencies.add(latency));
    latencies.record()
}

#[cfg(test)]
mod tests {
    use splitbrain_history::Operations;
    use splitbrain_record::testing::HistoryBuilder;

    use super::*;

    #[test]
    fn one_slow_operation_does_not_blur_the_fast_ones() {
        let mut latencies = Latencies::new();
        for latency in 0..1000 {
            latencies.add(Micros(900 + latency));
        }
        latencies.add(Micros(566_000));
        let p50 = latencies.quantile(0.5).unwrap().0;
        assert!((1395..=1405).contains(&p50), "{p50}");
        assert_eq!(latencies.record().max, Some(Micros(566_000)));
    }

    #[test]
    fn quantiles_of_a_thousand_steps_are_within_a_thousandth() {
        let mut latencies = Latencies::new();
        for step in 1..=1_000 {
            latencies.add(Micros(step * 1_000));
        }
        let p50 = latencies.quantile(0.5).unwrap().0;
        let p99 = latencies.quantile(0.99).unwrap().0;
        assert!(p50.abs_diff(500_000) <= 500, "{p50}");
        assert!(p99.abs_diff(990_000) <= 990, "{p99}");
        assert_eq!(latencies.record().max, Some(Micros(1_000_000)));
    }

    #[test]
    fn an_empty_histogram_has_no_quantiles() {
        assert_eq!(Latencies::new().record(), LatencyRecord::default());
    }

    #[test]
    fn latency_includes_the_wait_for_a_client_and_excludes_failures() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 5_000, 7_000);
        builder.write_unknown(1, 2, "r0", 2, 5_000, 905_000, "timeout");
        builder.read_failed(2, 3, "r0", 5_000, 605_000, "no-leader");
        builder.final_read(0, 1, "r0", Some(1), 1_000_000, 1_500_000);
        let mut history = builder.history();
        let mut operations = history.operations.into_vec();
        operations[0].origin = splitbrain_history::Origin::Load(Micros(30_000));
        history.operations = Operations::new(operations).unwrap();
        let took = Some(Micros(32_000));
        assert_eq!(summarize(&history), LatencyRecord { p50: took, p99: took, max: took });
    }
}
