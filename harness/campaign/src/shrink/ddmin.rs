//! Delta debugging, which finds a minimal subset of a list that still causes a failure.
//!
//! For example, suppose a run has faults 1 to 4, and only fault 3 matters. We try [1, 2], which
//! passes, and then [3, 4], which fails. We split that in turn, and find that [3] fails on its own.
//! Finally, we check that the empty list passes.
//!
//! This is ddmin from Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input",
//! IEEE Transactions on Software Engineering 28 (2002), written as a state machine that the caller
//! drives. If all answers are right, the result is 1-minimal: no single element can be removed.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

/// The state of delta debugging.
#[derive(Clone, Debug)]
pub(super) struct Ddmin<T> {
    /// The smallest subset known to fail.
    smallest: Vec<T>,
    /// The subsets to try before any others.
    hints: VecDeque<Vec<T>>,
    /// How many chunks we split `smallest` into.
    granularity: usize,
    /// The next test's index. We first test each chunk alone, and then each chunk's complement.
    next: usize,
    /// All subsets proposed so far, so that we never propose one twice.
    tested: BTreeSet<Vec<T>>,
    /// The subset that is waiting for an answer.
    pending: Option<Subset<T>>,
}

/// A subset to try.
#[derive(Clone, Debug)]
struct Subset<T> {
    elements: Vec<T>,
    /// The granularity to continue with if this subset fails.
    granularity: usize,
}

impl<T: Clone + Ord> Ddmin<T> {
    /// Starts from a list that is known to fail.
    pub(super) fn new(all: Vec<T>) -> Ddmin<T> {
        Ddmin {
            smallest: all,
            hints: VecDeque::new(),
            granularity: 2,
            next: 0,
            tested: BTreeSet::new(),
            pending: None,
        }
    }

    /// Tries these subsets first, until one fails. A wrong hint costs only one test.
    pub(super) fn with_hints(self, mut hints: Vec<Vec<T>>) -> Ddmin<T> {
        hints.retain(|hint| hint.len() < self.smallest.len());
        Ddmin { hints: hints.into(), ..self }
    }

    /// Returns the next subset to try, or `None` when we are done. Keeps returning the same subset
    /// until it is answered.
    pub(super) fn propose(&mut self) -> Option<Vec<T>> {
        while self.pending.is_none() {
            let subset = self.next_subset()?;
            if self.tested.insert(subset.elements.clone()) {
                self.pending = Some(subset);
            }
        }
        self.pending.as_ref().map(|subset| subset.elements.clone())
    }

    /// Records whether the proposed subset fails.
    pub(super) fn answer(&mut self, fails: bool) {
        let Some(subset) = self.pending.take() else { return };
        if fails {
            self.smallest = subset.elements;
            self.granularity = subset.granularity;
            self.next = 0;
            self.hints.clear();
        }
    }

    /// Returns the next subset of `smallest` to try: first each chunk alone, then everything but
    /// each chunk, and then the same again with twice as many chunks. Returns `None` once we have
    /// tried single-element chunks. The subset may have been tested before.
    ///
    /// `smallest` is the smallest list known to fail, and `granularity` is how many chunks we split
    /// it into. Each subset comes with the granularity to continue with if it fails too.
    fn next_subset(&mut self) -> Option<Subset<T>> {
        if let Some(elements) = self.hints.pop_front() {
            return Some(Subset { elements, granularity: 2 });
        }

        let length = self.smallest.len();
        // The original ddmin assumes that the empty input passes, but a run without faults can fail.
        if length == 1 && !self.tested.contains(&Vec::new()) {
            return Some(Subset { elements: Vec::new(), granularity: 2 });
        }
        if length <= 1 {
            return None;
        }

        loop {
            let chunks = self.granularity.min(length);
            let index = self.next;
            self.next += 1;

            if index < chunks {
                let elements = self.smallest[self.chunk(index, chunks)].to_vec();
                return Some(Subset { elements, granularity: 2 });
            }

            // The next `chunks` indices stand for the complements. We skip them if there are only
            // two chunks, because each chunk is then the other's complement.
            if index < 2 * chunks && chunks > 2 {
                let Range { start, end } = self.chunk(index - chunks, chunks);
                let elements = [&self.smallest[..start], &self.smallest[end..]].concat();
                return Some(Subset { elements, granularity: (chunks - 1).max(2) });
            }

            if chunks == length {
                return None;
            }
            self.granularity = (chunks * 2).min(length);
            self.next = 0;
        }
    }

    /// Returns the range that chunk `index` covers when we split `smallest` into `chunks` pieces.
    fn chunk(&self, index: usize, chunks: usize) -> Range<usize> {
        let length = self.smallest.len();
        index * length / chunks..(index + 1) * length / chunks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Minimizes `0..all` with an oracle. Returns the result and the number of tests.
    fn search(all: u32, fails: impl Fn(&[u32]) -> bool) -> (Vec<u32>, usize) {
        let mut ddmin = Ddmin::new((0..all).collect());
        let mut tested = 0;
        while let Some(subset) = ddmin.propose() {
            tested += 1;
            ddmin.answer(fails(&subset));
        }
        (ddmin.smallest, tested)
    }

    #[test]
    fn one_culprit_is_found_in_logarithmically_many_tests() {
        for culprit in 0..32 {
            let (smallest, tested) = search(32, |subset| subset.contains(&culprit));
            assert_eq!(smallest, [culprit]);
            assert!(tested <= 11, "{culprit}: {tested}");
        }
    }

    #[test]
    fn several_culprits_far_apart_are_all_kept_and_nothing_else() {
        let needed = [3, 17, 28];
        let (smallest, tested) = search(30, |subset| needed.iter().all(|one| subset.contains(one)));
        assert_eq!(smallest, needed);
        assert!(tested < 90, "{tested}");
    }

    #[test]
    fn when_everything_is_needed_everything_is_kept() {
        let (smallest, tested) = search(8, |subset| subset.len() == 8);
        assert_eq!(smallest.len(), 8);
        assert!(tested <= 8 * 8 + 3 * 8, "the published bound: {tested}");
    }

    #[test]
    fn a_failure_that_needs_no_element_shrinks_to_the_empty_list() {
        assert_eq!(search(9, |_| true).0, Vec::<u32>::new());
        assert_eq!(search(1, |subset| subset.len() == 1).0, [0]);
        assert_eq!(search(0, |_| true), (Vec::new(), 0));
    }

    #[test]
    fn no_subset_is_proposed_twice_and_a_pending_one_is_repeated() {
        let mut ddmin = Ddmin::new((0..12).collect());
        let mut tested = BTreeSet::new();
        while let Some(subset) = ddmin.propose() {
            assert_eq!(ddmin.propose().as_ref(), Some(&subset));
            assert!(tested.insert(subset.clone()), "{subset:?} twice");
            ddmin.answer(subset.contains(&2) && subset.contains(&9));
        }
        assert_eq!(ddmin.smallest, [2, 9]);
    }
}
