//! Finds roughly the smallest value with which a plan still fails.
//!
//! We try the minimum first, because that often fails too, and then bisect. For example, if a plan
//! fails with 12 clients, we try 1. If that passes we try 6, and so on.
//!
//! We assume that every larger value also fails. Each step costs real runs, so we stop once we are
//! within 25% of the answer.

/// A bisection in progress.
#[derive(Clone, Debug)]
pub(super) struct Bisect {
    floor: u64,
    /// The smallest value known to fail.
    fails: u64,
    /// The largest value known to pass; `None` until the floor has passed.
    passes: Option<u64>,
    pending: Option<u64>,
}

impl Bisect {
    /// Starts a bisection between the minimum and a value that is known to fail.
    pub(super) fn new(floor: u64, fails: u64) -> Bisect {
        Bisect { floor, fails, passes: None, pending: None }
    }

    /// Returns the next value to try, or `None` when we are done.
    pub(super) fn propose(&mut self) -> Option<u64> {
        if self.pending.is_none() {
            self.pending = match self.passes {
                None => (self.floor < self.fails).then_some(self.floor),
                Some(passes) => {
                    let tolerance = (self.fails / 4).max(1);
                    let gap = self.fails.saturating_sub(passes);
                    (gap > tolerance).then(|| passes + gap / 2)
                }
            };
        }
        self.pending
    }

    /// Records whether the proposed value fails.
    pub(super) fn answer(&mut self, fails: bool) {
        let Some(number) = self.pending.take() else { return };
        if fails {
            self.fails = number;
        } else {
            self.passes = Some(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(floor: u64, from: u64, needed: u64) -> (u64, usize) {
        let mut bisect = Bisect::new(floor, from);
        let mut trials = 0;
        while let Some(number) = bisect.propose() {
            assert!((floor..from).contains(&number));
            trials += 1;
            bisect.answer(number >= needed);
        }
        (bisect.fails, trials)
    }

    #[test]
    fn ends_within_a_quarter_of_the_threshold_after_few_trials() {
        assert_eq!(search(1, 10, 1), (1, 1), "the floor is tried first");
        assert_eq!(search(1, 1, 1), (1, 0), "nothing to try");
        assert_eq!(search(5, 3, 3), (3, 0), "already below the floor");
        for needed in 2..=500 {
            let (found, trials) = search(1, 500, needed);
            assert!(found >= needed && found * 3 <= needed * 4 + 4, "{needed}: {found}");
            assert!(trials <= 10, "{needed}: {trials}");
        }
    }
}
