//! The service level after the last heal, relative to that before the first fault.
//!
//! For each second after the heal, the level is the smaller of two ratios: throughput now to
//! throughput before, and median latency before to median latency now. So 80 % means at least 80 %
//! of the throughput and at most 125 % of the latency.

use splitbrain_workloads::history::{History, Micros};

use super::Window;
use super::latency::latency;
use crate::record::FaultRecord;

/// The length of a sample in microseconds. In a shorter one, single operations would dominate.
const SECOND: u64 = 1_000_000;

/// The time between the starts of two samples.
const STEP: u64 = SECOND / 4;

/// The minimum number of operations before the first fault.
const OPERATIONS_MIN: usize = 20;

/// The service level in one second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ServiceLevel {
    /// The time from the last heal to the start of this second.
    pub after: Micros,
    /// 1.0 means the same as before the first fault.
    pub share: f64,
}

/// Returns the service level after the last heal, or the reason why there is nothing to compare. The level
/// is the throughput or the speed (1 / median latency), whichever is worse, as a share of that before the
/// first fault. It is sampled in overlapping windows of one second, one every `STEP`, until the load ends.
pub fn restored(
    history: &History,
    load: Window,
    faults: &[FaultRecord],
) -> Result<Vec<ServiceLevel>, &'static str> {
    let active: Vec<Window> = faults.iter().filter_map(Window::from_fault).collect();
    let first_fault = active.iter().map(|window| window.from).min().ok_or("no fault was active")?;
    let last_heal = active.iter().map(|window| window.to).max().unwrap_or(first_fault);
    // After a heal, TCP may still wait to retransmit. `ended` includes that backoff.
    let healed = faults.iter().filter_map(FaultRecord::ended).fold(last_heal, Micros::max);

    let successes = collect_successes(history);
    let baseline = Window { from: load.from, to: first_fault };
    let before = completed_in(&successes, baseline);
    if baseline.length().0 < SECOND || before.len() < OPERATIONS_MIN {
        return Err("the first fault began before the service could be measured");
    }
    let rate_before = before.len() as f64 / baseline.length().0 as f64;
    let latency_before = median_latency(before);

    let starts = (0..).map(|step| Micros(healed.0.saturating_add(step * STEP)));
    let mut levels = Vec::new();
    for from in starts.take_while(|from| from.0.saturating_add(SECOND) <= load.to.0) {
        let sample = completed_in(&successes, Window { from, to: Micros(from.0 + SECOND) });
        let throughput = sample.len() as f64 / SECOND as f64 / rate_before;
        let speed =
            if sample.is_empty() { 0.0 } else { latency_before / median_latency(sample).max(1.0) };
        levels.push(ServiceLevel { after: from - healed, share: throughput.min(speed) });
    }

    if levels.is_empty() {
        return Err("the load ended with the last fault, or with the backoff of TCP after it");
    }
    Ok(levels)
}

/// A successful operation of the load.
struct Success {
    /// The time of its completion.
    completed: Micros,
    /// Its latency.
    latency: Micros,
}

/// Returns the successful operations of the load, ordered by completion.
fn collect_successes(history: &History) -> Vec<Success> {
    let mut successes: Vec<Success> = history
        .operations
        .iter()
        .filter_map(|op| Some(Success { completed: op.completed?.at, latency: latency(op)? }))
        .collect();
    successes.sort_unstable_by_key(|success| success.completed);
    successes
}

/// Returns the part of the ordered `successes` that completed in `window`.
fn completed_in(successes: &[Success], window: Window) -> &[Success] {
    let first = successes.partition_point(|success| success.completed < window.from);
    let end = successes.partition_point(|success| success.completed < window.to);
    &successes[first..end.max(first)]
}

/// Returns the upper median in microseconds. `successes` must not be empty.
fn median_latency(successes: &[Success]) -> f64 {
    let mut latencies: Vec<Micros> = successes.iter().map(|success| success.latency).collect();
    latencies.sort_unstable();
    latencies[latencies.len() / 2].0 as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{HistoryBuilder, fault};

    /// Ten writes per second for 2 s; from 3 s on, `later` writes per second of `latency` ms each.
    fn history(later: u64, latency: u64) -> History {
        let mut builder = HistoryBuilder::new("register", 3);
        let mut value = 0;
        let mut write = |at: u64, latency: u64| {
            value += 1;
            builder.write(1, 1, "r0", value, at, at + latency * 1000);
        };
        (0..20).for_each(|index| write(index * 100_000, 10));
        (0..3 * later).for_each(|index| write(3_000_000 + index * SECOND / later, latency));
        builder.history()
    }

    fn best(later: u64, latency: u64) -> f64 {
        let load = Window { from: Micros(0), to: Micros(6_000_000) };
        let faults = [fault(1, "kill", &[1], 2_000_000, 3_000_000)];
        let seconds = restored(&history(later, latency), load, &faults).unwrap();
        seconds.iter().map(|second| second.share).fold(0.0, f64::max)
    }

    #[test]
    fn lower_throughput_and_higher_latency_reduce_the_level() {
        assert!((best(10, 10) - 1.0).abs() < 0.01);
        assert!((best(5, 10) - 0.5).abs() < 0.01);
        assert!((best(10, 40) - 0.25).abs() < 0.01);
    }

    #[test]
    fn the_level_needs_operations_before_and_after_the_faults() {
        let of = |to: u64, begins: u64| {
            let load = Window { from: Micros(0), to: Micros(to) };
            restored(&history(10, 10), load, &[fault(1, "kill", &[1], begins, 3_000_000)])
        };
        assert!(of(3_500_000, 2_000_000).is_err());
        assert!(of(6_000_000, 500_000).is_err());
        assert!(of(6_000_000, 2_000_000).is_ok());
    }
}
