//! Orders crash images by novelty, so that a short search still tests many different file
//! operations.
//!
//! For example, once we have tested a crash before a log sync, a crash before a snapshot rename
//! goes ahead of another log sync in a different situation.

use std::collections::{HashMap, HashSet};

use splitbrain_runner::run::images::Cut;

/// The cuts that are waiting to be tested, each with its recording's index.
#[derive(Default)]
pub(super) struct Queue {
    waiting: Vec<(Cut, usize)>,
    /// The classes that are waiting or were already tried.
    classes: HashSet<u64>,
    /// How many cuts we tried with each trait.
    tried: HashMap<u64, u32>,
}

impl Queue {
    /// Adds a cut, unless we already have its class.
    pub(super) fn push(&mut self, cut: Cut, recorded: usize) {
        if self.classes.insert(cut.class()) {
            self.waiting.push((cut, recorded));
        }
    }

    /// Replaces a waiting cut in the same class, if there is one.
    pub(super) fn replace(&mut self, cut: &Cut, recorded: usize) {
        if let Some(waiting) =
            self.waiting.iter_mut().find(|(other, _)| other.class() == cut.class())
        {
            *waiting = (cut.clone(), recorded);
        }
    }

    /// Removes and returns the cut that differs most from the cuts that we already tried.
    pub(super) fn pop(&mut self) -> Option<(Cut, usize)> {
        let tries = |cut: &Cut| {
            [0, 1].map(|level| self.tried.get(&cut.traits[level]).copied().unwrap_or(0))
        };
        let rank = |(_, (cut, _)): &(usize, &(Cut, usize))| {
            let [coarse, fine] = tries(cut);
            // The class is a hash, so it breaks ties at random.
            (fine, coarse, cut.class())
        };

        let (index, _) = self.waiting.iter().enumerate().min_by_key(rank)?;
        let (cut, recorded) = self.waiting.swap_remove(index);
        self.mark_tried(&cut);
        Some((cut, recorded))
    }

    pub(super) fn mark_tried(&mut self, cut: &Cut) {
        self.classes.insert(cut.class());
        for value in cut.traits {
            *self.tried.entry(value).or_default() += 1;
        }
    }

    /// Returns whether we already know a cut with the same operation and the same preceding file.
    pub(super) fn knows_operation(&self, cut: &Cut) -> bool {
        self.tried.contains_key(&cut.traits[1])
            || self.waiting.iter().any(|(other, _)| other.traits[1] == cut.traits[1])
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::crash_image;

    use super::*;

    #[test]
    fn new_operations_come_before_new_surroundings_and_no_class_comes_twice() {
        let cut = |traits| Cut { image: crash_image(), traits, can_kill: true };
        let mut queue = Queue::default();
        queue.mark_tried(&cut([1, 10, 100]));

        for traits in [[1, 10, 100], [1, 10, 101], [1, 11, 110], [2, 20, 200], [2, 20, 200]] {
            queue.push(cut(traits), 0);
        }

        let order = Vec::from_iter(std::iter::from_fn(|| queue.pop()).map(|(cut, _)| cut.class()));
        assert_eq!(order, [200, 110, 101]);
    }
}
