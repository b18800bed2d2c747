//! Learns how fast a node answers, and from that when an answer is overdue.
//!
//! `timeouts.status` must allow for slow stores. If it also decided when a node counts as silent, a
//! paused leader of a fast store would seem to lead for that long.

use std::collections::VecDeque;
use std::time::Duration;

/// No answer is overdue before this. A fast node needs some tens of milliseconds on a busy machine.
const OVERDUE_MIN: Duration = Duration::from_millis(300);

/// The number of answers that are kept. Their median ignores the one answer that a pause delays.
const WINDOW: usize = 5;

/// The durations of a node's latest answers.
#[derive(Debug, Default)]
pub(super) struct ResponseTimes(VecDeque<Duration>);

impl ResponseTimes {
    pub(super) fn record(&mut self, took: Duration) {
        self.0.push_front(took);
        self.0.truncate(WINDOW);
    }

    /// Returns the time without an answer after which the node counts as silent.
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
