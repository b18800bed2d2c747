//! Learns how fast a node usually responds, so that we can tell when a response is overdue.
//!
//! We can't use `timeouts.status` for this, because it must allow for slow stores. A fast store's
//! paused leader would then appear to lead for that whole timeout. Instead, we wait twice the
//! node's median response time, but at least 300 ms. For example, a node that responds in 5 ms is
//! overdue after 300 ms, and a node that takes 1 s is overdue after 2 s.

use std::collections::VecDeque;
use std::time::Duration;

/// A response is never overdue sooner than this. Even a fast node needs tens of milliseconds on a
/// busy machine.
const OVERDUE_MIN: Duration = Duration::from_millis(300);

/// How many response times we keep. Taking their median ignores the one response that a pause
/// delays.
const WINDOW: usize = 5;

/// A node's latest response times.
#[derive(Debug, Default)]
pub(super) struct ResponseTimes(VecDeque<Duration>);

impl ResponseTimes {
    pub(super) fn record(&mut self, took: Duration) {
        self.0.push_front(took);
        self.0.truncate(WINDOW);
    }

    /// Returns how long we wait for a response before the node counts as not responding.
    pub(super) fn overdue_after(&self) -> Duration {
        let mut sorted = Vec::from(self.0.clone());
        sorted.sort();

        let median = sorted.get(sorted.len() / 2).copied().unwrap_or_default();
        OVERDUE_MIN.max(2 * median)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overdue_after(answers_ms: &[u64]) -> Duration {
        let mut times = ResponseTimes::default();
        answers_ms.iter().for_each(|ms| times.record(Duration::from_millis(*ms)));
        times.overdue_after()
    }

    #[test]
    fn only_a_node_that_is_usually_slow_gets_more_time() {
        assert_eq!(overdue_after(&[]), OVERDUE_MIN);
        assert_eq!(overdue_after(&[2, 3, 2, 1_900]), OVERDUE_MIN);
        assert_eq!(overdue_after(&[2, 2, 2, 2, 600, 600, 600]), Duration::from_millis(1_200));
    }
}
