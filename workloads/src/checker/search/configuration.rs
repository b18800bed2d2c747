//! What the search may believe at one moment, and the set of all of that: a state, the open calls
//! that took effect, and how many never-answered calls of each class that took.
//!
//! The set keeps only the best: of two configurations with the same state and the same calls, one
//! that used no more of any class can do whatever the other can, since a never-answered call is
//! never obliged to happen. `search` fills and walks it.

use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::space::StateId;
use crate::checker::support::bugs::{Bug, is_seeded};

/// Index of a class: never-answered calls that ask the same.
pub(super) type ClassId = u32;

/// Some of the open calls, by their slots.
pub(super) type Slots = u128;

/// The classes of the never-answered calls that took effect, sorted, one entry for each call.
pub(super) type Used = Rc<[ClassId]>;

/// One thing that may be so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Configuration {
    pub(super) state: StateId,
    /// Open calls that took effect.
    pub(super) done: Slots,
    pub(super) used: Used,
    /// How it was reached, if that is written down.
    pub(super) trail: Trail,
}

/// The last step on the way to a configuration, as an index of [`Steps`]; zero is none.
pub(super) type Trail = u32;

/// The steps on the way to all configurations, each with the one before it and the index of its call.
/// Grows with the history and with the search, so it is written down only for whoever asks.
#[derive(Debug, Default)]
pub(super) struct Steps(Option<Vec<(Trail, usize)>>);

impl Steps {
    /// Steps that are written down.
    pub(super) fn written() -> Self {
        // So that no step has the index zero.
        Steps(Some(vec![(0, usize::MAX)]))
    }

    /// One more step.
    #[inline]
    pub(super) fn push(&mut self, before: Trail, call: usize) -> Trail {
        let Some(steps) = &mut self.0 else { return 0 };
        steps.push((before, call));
        Trail::try_from(steps.len() - 1).unwrap_or(0)
    }

    /// The calls on the way to a configuration, the first one first.
    pub(super) fn calls(&self, mut trail: Trail) -> Vec<usize> {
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

/// Configurations of which none is worse than another. One is as good as another with its state and its
/// changes done if it used no never-answered call more often, and every open call that looks has done so
/// in it that has in the other: such a call asks for something and gives nothing.
#[derive(Debug)]
pub(super) struct Frontier {
    /// The open calls that look.
    looks: Slots,
    best: FxHashMap<(StateId, Slots), Vec<Variant>>,
    len: usize,
}

/// What sets configurations with one state and the same changes apart.
#[derive(Clone, Debug)]
struct Variant {
    looked: Slots,
    used: Used,
    trail: Trail,
}

impl Variant {
    fn is_as_good_as(&self, other: &Variant) -> bool {
        other.looked & !self.looked == 0 && is_part(&self.used, &other.used)
    }
}

impl Frontier {
    pub(super) fn new(looks: Slots) -> Frontier {
        Frontier { looks, best: FxHashMap::default(), len: 0 }
    }

    /// Takes a configuration in, unless one that is as good is there. Gives whether it did.
    pub(super) fn insert(&mut self, it: &Configuration) -> bool {
        let variants = self.best.entry((it.state, it.done & !self.looks)).or_default();
        let looked = it.done & self.looks;
        let new = Variant { looked, used: it.used.clone(), trail: it.trail };
        if variants.iter().any(|old| old.is_as_good_as(&new)) {
            return false;
        }
        let before = variants.len();
        variants.retain(|old| !new.is_as_good_as(old));
        variants.push(new);
        self.len = self.len + variants.len() - before;
        true
    }

    /// Whether it still is there, and has not been replaced by a better one.
    pub(super) fn contains(&self, it: &Configuration) -> bool {
        let variants = self.best.get(&(it.state, it.done & !self.looks));
        let looked = it.done & self.looks;
        variants
            .is_some_and(|all| all.iter().any(|one| one.looked == looked && one.used == it.used))
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The states of all configurations, each once, in order.
    pub(super) fn states(&self) -> Vec<StateId> {
        let mut states: Vec<StateId> = self.best.keys().map(|(state, _)| *state).collect();
        states.sort_unstable();
        states.dedup();
        states
    }

    pub(super) fn into_configurations(self) -> Vec<Configuration> {
        let mut all = Vec::with_capacity(self.len);
        for ((state, done), variants) in self.best {
            all.extend(variants.into_iter().map(|it| Configuration {
                state,
                done: done | it.looked,
                used: it.used,
                trail: it.trail,
            }));
        }
        // The order of a hash map is not the same on every machine; that of a verdict must be.
        all.sort_unstable_by(|a, b| {
            let key = |it: &Configuration| (it.used.len(), it.state, it.done);
            (key(a), &a.used).cmp(&(key(b), &b.used))
        });
        all
    }
}

/// Whether each class is in `small` no more often than in `large`; both are sorted.
fn is_part(small: &[ClassId], large: &[ClassId]) -> bool {
    let (small, large) =
        if is_seeded(Bug::KeepsTheWorse) { (large, small) } else { (small, large) };
    if small.len() > large.len() {
        return false;
    }
    let mut large = large.iter();
    small.iter().all(|class| large.any(|other| other == class))
}

/// What is in both, each class as often as in the one in which it is less often.
fn in_both(one: &[ClassId], other: &[ClassId]) -> Vec<ClassId> {
    let mut rest = other;
    let is_there = |class: &&ClassId| {
        let at = rest.partition_point(|other| other < *class);
        let is_there = rest.get(at) == Some(*class);
        rest = &rest[at + usize::from(is_there)..];
        is_there
    };
    one.iter().filter(is_there).copied().collect()
}

/// What all configurations have used, as often as all have.
pub(super) fn shared(configurations: &[Configuration]) -> Vec<ClassId> {
    let Some((first, others)) = configurations.split_first() else { return Vec::new() };
    let mut shared = first.used.to_vec();
    for other in others {
        if shared.is_empty() {
            break;
        }
        shared = in_both(&shared, &other.used);
    }
    shared
}

/// Takes what is shared out of what was used.
pub(super) fn without(used: &[ClassId], shared: &[ClassId]) -> Used {
    let mut shared = shared.iter().peekable();
    used.iter().filter(|class| shared.next_if(|other| other == class).is_none()).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configuration(done: Slots, used: &[ClassId]) -> Configuration {
        Configuration { state: 1, done, used: used.into(), trail: 0 }
    }

    /// The call of slot 0 looks.
    const LOOKS: Slots = 1;

    #[test]
    fn the_configuration_that_used_fewer_stays() {
        let mut frontier = Frontier::new(LOOKS);
        assert!(frontier.insert(&configuration(0, &[1, 2, 2])));
        assert!(!frontier.insert(&configuration(0, &[1, 2, 2, 3])));
        assert!(frontier.insert(&configuration(0, &[1, 1])), "neither is a part of the other");
        assert!(frontier.insert(&configuration(0, &[2])));
        assert_eq!(frontier.len(), 2);
        assert!(!frontier.contains(&configuration(0, &[1, 2, 2])));
    }

    #[test]
    fn the_configuration_in_which_more_calls_have_looked_stays() {
        let mut frontier = Frontier::new(LOOKS);
        assert!(frontier.insert(&configuration(0b100, &[1])));
        assert!(frontier.insert(&configuration(0b101, &[1])));
        assert!(frontier.insert(&configuration(0b001, &[1])), "another change was done");
        assert_eq!(frontier.len(), 2);
    }

    #[test]
    fn what_all_have_used_is_taken_out_as_often_as_all_have() {
        let all = [&[1, 2, 2, 5][..], &[2, 2, 5, 7], &[2]].map(|used| configuration(0, used));
        assert_eq!(shared(&all[..2]), [2, 2, 5]);
        assert_eq!(shared(&all), [2]);
        assert_eq!(*without(&[1, 2, 2, 5], &[2, 5]), [1, 2]);
    }
}
