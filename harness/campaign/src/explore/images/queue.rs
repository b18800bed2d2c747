//! Orders crash images, so that even a short search tests many different file operations.
//!
//! We go round the classes, and within each class round its contexts, until no cut is left. For
//! example, a crash before a snapshot's rename gets its first turn before the crashes between appends
//! to the log get their second.

use std::collections::{BTreeSet, HashMap};

use splitbrain_runner::images::Cut;

/// A cut, and the index of its recording.
#[derive(Clone, Copy)]
pub(super) struct Waiting {
    pub cut: Cut,
    pub origin: usize,
}

/// Items that wait in classes, and in contexts within those.
pub(super) struct Queue<T> {
    classes: Turns<Turns<Vec<T>>>,
    /// Breaks ties, so that searches with different seeds begin with different classes.
    pub seed: u64,
}

/// Groups that take turns. A group that is added late goes first, until it has caught up.
struct Turns<G> {
    /// Each group, and how many turns it has had.
    groups: HashMap<u64, (u64, G)>,
    /// The groups that have something left, by their turns.
    order: BTreeSet<(u64, u64)>,
}

impl<G> Default for Turns<G> {
    fn default() -> Self {
        Turns { groups: HashMap::new(), order: BTreeSet::new() }
    }
}

impl<G: Default> Turns<G> {
    fn refill(&mut self, key: u64) -> &mut G {
        let (turns, group) = self.groups.entry(key).or_default();
        self.order.insert((*turns, key));
        group
    }

    /// Takes something from the group that has had the fewest turns.
    fn take<R>(&mut self, mut take: impl FnMut(&mut G) -> Option<R>) -> Option<R> {
        loop {
            let (_, key) = self.order.pop_first()?;
            let (turns, group) = self.groups.get_mut(&key).expect("a group is never removed");
            if let Some(taken) = take(group) {
                *turns += 1;
                self.order.insert((*turns, key));
                return Some(taken);
            }
        }
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue { classes: Turns::default(), seed: 0 }
    }
}

impl<T> Queue<T> {
    pub(super) fn push(&mut self, class: u64, context: u64, items: impl IntoIterator<Item = T>) {
        self.classes.refill(class ^ self.seed).refill(context ^ self.seed).extend(items);
    }

    /// Counts a turn that a class had in an earlier session. The queue must still be empty.
    pub(super) fn count_earlier_turn(&mut self, class: u64) {
        self.classes.groups.entry(class ^ self.seed).or_default().0 += 1;
    }

    /// Removes and returns the next item.
    pub(super) fn pop(&mut self) -> Option<T> {
        self.classes.take(|contexts| contexts.take(Vec::pop))
    }

    /// Counts the classes that have not had a turn yet.
    pub(super) fn untried_classes(&self) -> usize {
        self.classes.order.range(..(1, 0)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_take_turns_and_so_do_their_contexts_until_nothing_is_left() {
        let mut queue = Queue::default();
        queue.push(1, 10, ["append", "append", "append"]);
        queue.push(1, 11, ["acknowledged append"]);
        queue.push(2, 20, ["rename"]);

        let order: Vec<_> = std::iter::from_fn(|| queue.pop()).collect();

        assert_eq!(order, ["append", "rename", "acknowledged append", "append", "append"]);
    }
}
