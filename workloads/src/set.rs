//! The `set` workload: clients add unique elements, and occasionally read the whole set.
//!
//! Each element is a key. For example, adding 7 writes the value 7 to `s/0000000007`, and reading
//! the set lists the prefix `s/`. If the set has removes, or the store has no atomic list, we read
//! it key by key instead; see [`super::set_by_key`]. The key is then `s-0000000007`, because many
//! HTTP routers accept no `/` in a key, even if it is percent-encoded.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Value,
};
use splitbrain_history::seed::Seed;

use super::set_by_key::ByKeyGenerator;
use super::{Generator, Workload};
use crate::OutOfRange;

/// Without an element limit, we start a new set after this many elements, with the prefix `s1/` and
/// so on, because stores limit the response size.
const SET_SIZE: u32 = 50_000;

/// The `set` workload's parameters.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct SetSpec {
    /// The maximum number of whole-set reads during the load, up to 1000. A fixed number keeps the
    /// history's size linear. With 0, a set without removes is read only at the end, even with
    /// `by-key`.
    pub lists: u32,
    /// The maximum number of elements, from 1 to 1000000. Once all are added, clients only perform the
    /// remaining whole-set reads. By default there is no limit, and a new set begins after every 50000.
    pub elements: Option<u32>,
    /// The percentage of elements that are removed, up to 90; 0 by default. Some of those are added
    /// again. It needs the operation `delete`, and implies `by-key`.
    #[serde(skip_serializing_if = "is_zero")]
    pub removes: u8,
    /// Whether each element is read individually; `false` by default. This is automatic if the
    /// target has no `list`, with a `value-size` of 1000 or more, and with `disk-flip`, because a list
    /// does not show a damaged key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub by_key: bool,
}

fn is_zero(percentage: &u8) -> bool {
    *percentage == 0
}

impl SetSpec {
    /// See [`super::WorkloadSpec::adapted`].
    pub(super) fn adapted(&self, capabilities: &[Capability]) -> SetSpec {
        // Only a list that runs beside adds must be a snapshot.
        let needed = if self.lists == 0 { Capability::List } else { Capability::AtomicList };
        let by_key = self.is_by_key() || !capabilities.contains(&needed);
        SetSpec { by_key, ..self.clone() }
    }

    fn is_by_key(&self) -> bool {
        self.by_key || self.removes > 0
    }

    /// Returns the number of elements that share a prefix.
    fn size(&self) -> u32 {
        self.elements.unwrap_or(SET_SIZE)
    }

    /// Returns the key prefix for an element's set. Elements are numbered from 1.
    fn prefix(&self, element: u32) -> Key {
        let separator = if self.is_by_key() { '-' } else { '/' };
        match element.saturating_sub(1) / SET_SIZE {
            set if set == 0 || self.elements.is_some() => Key::new(format!("s{separator}")),
            set => Key::new(format!("s{set}{separator}")),
        }
    }

    /// Returns an element's key. It's zero-padded, so that keys sort numerically.
    pub(super) fn key(&self, element: u32) -> Key {
        Key::new(format!("{}{element:010}", self.prefix(element)))
    }

    pub(super) fn is_read_during_load(&self) -> bool {
        self.lists > 0 || self.removes > 0
    }
}

impl Default for SetSpec {
    fn default() -> Self {
        SetSpec { lists: 20, elements: None, removes: 0, by_key: false }
    }
}

/// The maximum set size. Listing a million elements takes about 8 MB, half of a history's maximum
/// line length.
const ELEMENTS_MAX: u32 = 1_000_000;

/// The maximum number of whole-set reads. Any more would dominate the history's size.
const LISTS_MAX: u32 = 1_000;

/// The number of adds before the first list.
const FIRST_LIST: f64 = 25.0;

/// The minimum number of adds between two lists. If adds and lists alternated and only two nodes
/// were reachable, one node could get all the adds and the other all the lists.
const BETWEEN_LISTS: f64 = 4.0;

impl Workload for SetSpec {
    fn describe(&self) -> String {
        let name = match self.elements {
            Some(limit) => format!("set, up to {}", counted(limit.into(), "element")),
            None => "set".to_string(),
        };
        match self.removes {
            0 if self.by_key => format!("{name}, read key by key"),
            0 => name,
            removes => format!("{name}, {removes} % removed"),
        }
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        super::in_ranges(&[
            ("elements", self.size(), 1, ELEMENTS_MAX, "one read returns all of them"),
            ("lists", self.lists, 0, LISTS_MAX, "each one returns the whole set"),
            ("removes", self.removes.into(), 0, 90, "some elements must stay"),
        ])
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        if self.is_by_key() {
            return Box::new(ByKeyGenerator::new(self, seed.stream("workload")));
        }

        // We don't know the run's duration here, so we space the lists geometrically, up to the
        // full set. Their total size is then a small multiple of the largest list, and even a short
        // run gets some.
        let span = (f64::from(self.size()) / FIRST_LIST).max(1.0);
        let ratio = span.powf(1.0 / f64::from(self.lists.saturating_sub(1).max(1)));
        Box::new(SetGenerator {
            spec: self.clone(),
            lists_left: self.lists,
            next_element: 1,
            failed: 0,
            list_at: FIRST_LIST,
            ratio,
        })
    }

    fn needs(&self) -> Vec<Capability> {
        if self.removes > 0 { vec![Capability::Delete] } else { Vec::new() }
    }

    fn kinds(&self) -> Vec<OpKind> {
        let mut kinds = vec![OpKind::Write];
        if self.is_read_during_load() {
            kinds.push(if self.is_by_key() { OpKind::Read } else { OpKind::List });
        }
        if self.removes > 0 {
            kinds.push(OpKind::Delete);
        }
        kinds
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        if self.is_by_key() {
            return written.iter().map(|key| Op::Read { key: key.clone(), consistency }).collect();
        }

        let prefixes: BTreeSet<&str> =
            written.iter().filter_map(|key| key.as_str().split_inclusive('/').next()).collect();
        prefixes
            .into_iter()
            .map(|prefix| Op::List { prefix: Key::new(prefix), consistency })
            .collect()
    }

    fn supports(&self, level: Level) -> bool {
        self.is_by_key() || level.applies_to_sets()
    }
}

struct SetGenerator {
    spec: SetSpec,
    lists_left: u32,
    next_element: u32,
    /// How many adds definitely failed. These don't count towards the set's size.
    failed: u32,
    /// The number of adds at which the next list is due.
    list_at: f64,
    /// The factor by which `list_at` grows with each list.
    ratio: f64,
}

impl Generator for SetGenerator {
    fn completed(&mut self, _client: ClientId, op: &Op, outcome: &Outcome) {
        self.failed += u32::from(!op.is_read() && matches!(outcome, Outcome::Fail(_)));
    }

    fn next(&mut self, _client: ClientId) -> Option<Op> {
        let added = self.next_element - 1;
        let full = Some(added - self.failed) == self.spec.elements;

        // We only replace failed adds after the last list, so that a suite can predict when the
        // writes pause.
        let has_tried_all = self.spec.elements.is_some_and(|elements| added >= elements);
        if self.lists_left > 0 && (has_tried_all || f64::from(added) >= self.list_at) {
            self.lists_left -= 1;
            self.list_at = (self.list_at * self.ratio).max(f64::from(added) + BETWEEN_LISTS);
            let prefix = self.spec.prefix(added);
            return Some(Op::List { prefix, consistency: Consistency::Linearizable });
        }
        if full {
            return None;
        }

        let element = self.next_element;
        self.next_element += 1;
        Some(Op::Write { key: self.spec.key(element), value: Value(i64::from(element)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the set's size at each list, and the total number of adds.
    fn lists_of(spec: &SetSpec) -> (Vec<u32>, u32) {
        let mut generator = spec.generator(Seed(1));
        let (mut lists, mut added) = (Vec::new(), 0);
        while let Some(op) = generator.next(ClientId(0)) {
            match op {
                Op::Write { value, .. } => {
                    added += 1;
                    assert_eq!(value, Value(i64::from(added)));
                }
                Op::List { .. } => lists.push(added),
                other => panic!("the set workload does not {other}"),
            }
        }
        (lists, added)
    }

    #[test]
    fn lists_are_spaced_geometrically_and_have_linear_total_size() {
        let (lists, added) = lists_of(&SetSpec { elements: Some(50_000), ..Default::default() });
        assert_eq!(added, 50_000);
        assert!((18..=20).contains(&lists.len()), "{lists:?}");
        assert!(lists.iter().filter(|size| **size < 5_000).count() >= 10, "{lists:?}");
        assert!(lists.iter().sum::<u32>() < 4 * 50_000, "{lists:?}");
    }

    #[test]
    fn the_generator_terminates_for_any_parameters() {
        for (lists, elements) in [(0, 10), (1, 1), (1, 100), (1000, 30), (1000, 3000)] {
            let (seen, added) =
                lists_of(&SetSpec { lists, elements: Some(elements), ..Default::default() });
            assert_eq!(added, elements);
            assert!(seen.len() <= lists as usize);
        }
    }

    #[test]
    fn the_remaining_lists_are_read_when_the_set_is_full() {
        let (seen, _) =
            lists_of(&SetSpec { lists: 1000, elements: Some(30), ..Default::default() });
        assert_eq!(seen.len(), 1000);
        assert_eq!(seen[..2], [25, 29]);
        assert_eq!(seen[2..], [30; 998]);
    }

    #[test]
    fn keys_sort_like_their_elements() {
        let mut generator = SetSpec::default().generator(Seed(1));
        let keys: Vec<Key> =
            (0..20).map(|_| generator.next(ClientId(0)).expect("not full").key().clone()).collect();
        assert!(keys.is_sorted());
        assert_eq!(keys[16].as_str(), "s/0000000017");
    }

    #[test]
    fn a_set_is_read_key_by_key_if_the_target_has_no_list() {
        let set = SetSpec::default();
        assert_eq!(set.adapted(&[Capability::AtomicList]), set);
        assert!(set.adapted(&[Capability::List]).by_key);
        assert!(!SetSpec { lists: 0, ..set.clone() }.adapted(&[Capability::List]).by_key);
        assert_eq!(set.adapted(&[]).describe(), "set, read key by key");
    }

    #[test]
    fn a_full_set_is_followed_by_another_and_both_are_read() {
        let spec = SetSpec { lists: 0, ..Default::default() };
        let mut generator = spec.generator(Seed(1));
        let written = (0..=SET_SIZE).map(|_| generator.next(ClientId(0)).unwrap().key().clone());

        let reads = spec.final_reads(&written.collect(), Consistency::Local);
        assert_eq!(reads.iter().map(Op::to_string).collect::<Vec<_>>(), ["list s/*", "list s1/*"]);
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        insta::assert_snapshot!(
            SetSpec { elements: Some(0), ..Default::default() }.validate().unwrap_err().to_string(),
            @"elements: expected 1 to 1000000 (one read returns all of them), got 0"
        );
        assert!(SetSpec { lists: 1001, ..Default::default() }.validate().is_err());
    }
}
