//! The search's configurations. Each consists of a state, the open calls that have taken effect,
//! and how many unanswered calls (calls that never got a response) it has used from each class.
//!
//! A [`Frontier`] only keeps configurations that no other configuration dominates. Unanswered calls
//! never have to take effect, so a configuration that used fewer of them can do everything that an
//! otherwise equal configuration can. For example, if two configurations both hold 2, but only one
//! used up an unanswered `write 1`, we keep the other, which can still use that write later.

use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::space::StateId;

/// Identifies a class of unanswered calls with the same input.
pub(super) type ClassId = u32;

/// A bit set of open calls, by slot.
pub(super) type Slots = u128;

/// The class of each unanswered call that has taken effect, sorted.
pub(super) type UsedCalls = Rc<[ClassId]>;

/// One possible outcome of the events so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Configuration {
    pub(super) state: StateId,
    /// Open calls that took effect.
    pub(super) done: Slots,
    pub(super) used: UsedCalls,
    /// The path to this configuration, if paths are recorded.
    pub(super) trail: PathIndex,
}

impl Configuration {
    /// Returns whether the open call in `slot` has taken effect.
    #[inline]
    pub(super) fn is_done(&self, slot: usize) -> bool {
        self.done & (1 << slot) != 0
    }

    /// Returns the subset of `slots` whose calls have not taken effect.
    #[inline]
    pub(super) fn pending_among(&self, slots: Slots) -> Slots {
        slots & !self.done
    }
}

/// The index in [`PathLog`] of a path's last step; zero is the empty path.
pub(super) type PathIndex = u32;

/// The paths to all configurations, as (previous step, call) pairs. The log grows with the search,
/// so we only record it when we need a witness.
#[derive(Debug, Default)]
pub(super) struct PathLog(Option<Vec<(PathIndex, usize)>>);

impl PathLog {
    /// Returns a log that records steps. The default log does not.
    pub(super) fn recording() -> Self {
        // Reserve index zero for the empty path.
        PathLog(Some(vec![(0, usize::MAX)]))
    }

    /// Extends the path `before` by a call.
    #[inline]
    pub(super) fn push(&mut self, before: PathIndex, call: usize) -> PathIndex {
        let Some(steps) = &mut self.0 else { return 0 };
        steps.push((before, call));
        PathIndex::try_from(steps.len() - 1).unwrap_or(0)
    }

    /// Returns a path's calls, in order.
    pub(super) fn calls(&self, mut trail: PathIndex) -> Vec<usize> {
        let mut calls = Vec::new();
        while let Some((before, call)) = self.0.as_ref().and_then(|steps| steps.get(trail as usize))
            && trail != 0
        {
            calls.push(*call);
            trail = *before;
        }
        calls.reverse();
        calls
    }
}

/// A set of configurations in which none dominates another. Given the same state and the same
/// updates, one configuration dominates another if it has used no more unanswered calls from any
/// class, and has completed at least the same reads.
#[derive(Debug)]
pub(super) struct Frontier {
    /// The open read-only calls.
    reads: Slots,
    /// The configurations, by their state and their completed updates.
    best: FxHashMap<(StateId, Slots), Vec<Variant>>,
    len: usize,
    /// How many variant pairs we compared. With many unanswered calls, this is most of a search's
    /// work.
    pub(super) comparisons: usize,
}

/// The fields that distinguish configurations with the same state and updates.
#[derive(Clone, Debug)]
struct Variant {
    completed_reads: Slots,
    used: UsedCalls,
    trail: PathIndex,
}

impl Variant {
    fn dominates(&self, other: &Variant) -> bool {
        other.completed_reads & !self.completed_reads == 0 && is_subset(&self.used, &other.used)
    }
}

impl Frontier {
    pub(super) fn new(reads: Slots) -> Frontier {
        Frontier { reads, best: FxHashMap::default(), len: 0, comparisons: 0 }
    }

    /// Inserts a configuration unless another dominates it. Returns whether it was inserted.
    pub(super) fn insert(&mut self, configuration: &Configuration) -> bool {
        let completed_updates = configuration.done & !self.reads;
        let variants = self.best.entry((configuration.state, completed_updates)).or_default();

        let new = Variant {
            completed_reads: configuration.done & self.reads,
            used: configuration.used.clone(),
            trail: configuration.trail,
        };
        self.comparisons += variants.len();
        if variants.iter().any(|old| old.dominates(&new)) {
            return false;
        }

        let before = variants.len();
        variants.retain(|old| !new.dominates(old));
        variants.push(new);
        self.len = self.len + variants.len() - before;
        true
    }

    /// Returns whether a configuration is present, and has not been replaced by a better one.
    pub(super) fn contains(&self, configuration: &Configuration) -> bool {
        let completed_updates = configuration.done & !self.reads;
        let Some(variants) = self.best.get(&(configuration.state, completed_updates)) else {
            return false;
        };

        let completed_reads = configuration.done & self.reads;
        variants.iter().any(|variant| {
            variant.completed_reads == completed_reads && variant.used == configuration.used
        })
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the distinct states, sorted.
    pub(super) fn states(&self) -> Vec<StateId> {
        let mut states: Vec<StateId> = self.best.keys().map(|(state, _)| *state).collect();
        states.sort_unstable();
        states.dedup();
        states
    }

    /// Returns the configurations, sorted so that those that used the fewest unanswered calls come
    /// first.
    pub(super) fn into_configurations(self) -> Vec<Configuration> {
        let mut all = Vec::with_capacity(self.len);
        for ((state, done), variants) in self.best {
            all.extend(variants.into_iter().map(|variant| Configuration {
                state,
                done: done | variant.completed_reads,
                used: variant.used,
                trail: variant.trail,
            }));
        }

        // Sort, so that the verdict does not depend on the hash map's order.
        all.sort_unstable_by(|a, b| {
            (a.used.len(), a.state, a.done, &a.used).cmp(&(b.used.len(), b.state, b.done, &b.used))
        });
        all
    }
}

/// Returns whether the sorted multiset `small` is contained in `large`.
fn is_subset(small: &[ClassId], large: &[ClassId]) -> bool {
    if small.len() > large.len() {
        return false;
    }
    let mut large = large.iter();
    small.iter().all(|class| large.any(|other| other == class))
}

/// Returns the intersection of two sorted multisets.
fn intersection(left: &[ClassId], right: &[ClassId]) -> Vec<ClassId> {
    let mut common = Vec::new();
    let mut rest = right;
    for class in left {
        rest = &rest[rest.partition_point(|other| other < class)..];
        if rest.first() == Some(class) {
            common.push(*class);
            rest = &rest[1..];
        }
    }
    common
}

/// Returns the unanswered calls that all configurations have used.
pub(super) fn shared(configurations: &[Configuration]) -> Vec<ClassId> {
    let Some((first, others)) = configurations.split_first() else { return Vec::new() };
    let mut shared = first.used.to_vec();
    for other in others {
        if shared.is_empty() {
            break;
        }
        shared = intersection(&shared, &other.used);
    }
    shared
}

/// Returns how often `class` occurs in the sorted multiset `used`.
#[inline]
pub(super) fn occurrences(used: &[ClassId], class: ClassId) -> usize {
    let end = used.partition_point(|other| *other <= class);
    end - used[..end].partition_point(|other| *other < class)
}

/// Adds one occurrence of `class` to the sorted multiset `used`.
pub(super) fn with_class(used: &[ClassId], class: ClassId) -> UsedCalls {
    let (before, after) = used.split_at(used.partition_point(|other| *other <= class));
    before.iter().chain([&class]).chain(after).copied().collect()
}

/// Removes the multiset `shared` from `used`.
pub(super) fn without(used: &[ClassId], shared: &[ClassId]) -> UsedCalls {
    let mut shared = shared.iter().peekable();
    used.iter().filter(|class| shared.next_if(|other| other == class).is_none()).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration(done: Slots, used: &[ClassId]) -> Configuration {
        Configuration { state: 1, done, used: used.into(), trail: 0 }
    }

    /// The call in slot 0 is read-only.
    const READS: Slots = 1;

    #[test]
    fn the_configuration_that_used_fewer_stays() {
        let mut frontier = Frontier::new(READS);
        assert!(frontier.insert(&configuration(0, &[1, 2, 2])));
        assert!(!frontier.insert(&configuration(0, &[1, 2, 2, 3])));
        assert!(frontier.insert(&configuration(0, &[1, 1])), "neither is a part of the other");
        assert!(frontier.insert(&configuration(0, &[2])));
        assert_eq!(frontier.len(), 2);
        assert!(!frontier.contains(&configuration(0, &[1, 2, 2])));
    }

    #[test]
    fn the_configuration_with_more_completed_reads_stays() {
        let mut frontier = Frontier::new(READS);
        assert!(frontier.insert(&configuration(0b100, &[1])));
        assert!(frontier.insert(&configuration(0b101, &[1])));
        assert!(frontier.insert(&configuration(0b001, &[1])), "another change was done");
        assert_eq!(frontier.len(), 2);
    }

    #[test]
    fn calls_that_all_configurations_used_are_factored_out() {
        let all = [&[1, 2, 2, 5][..], &[2, 2, 5, 7], &[2]].map(|used| configuration(0, used));
        assert_eq!(shared(&all[..2]), [2, 2, 5]);
        assert_eq!(shared(&all), [2]);
        assert_eq!(*without(&[1, 2, 2, 5], &[2, 5]), [1, 2]);
    }
}
