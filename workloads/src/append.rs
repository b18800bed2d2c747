//! The `append` workload: clients append unique elements to a few lists and read whole lists,
//! optionally in transactions.
//!
//! A read reveals the order of the appends. For example, if one client reads `[1, 2]` and another
//! reads `[2, 1]`, the store didn't agree on an order. We replace a full list with a new one, so
//! that reads stay short and the history grows linearly.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::level::Level;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    Capability, ClientId, Consistency, Key, Op, OpKind, Outcome, Step, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::{Generator, Workload};
use crate::OutOfRange;

/// The `append` workload's parameters.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct AppendSpec {
    /// The total number of lists, from 1 to 10000, named `l0`, `l1` and so on. Clients stop when
    /// all are full. Default: no limit.
    pub keys: Option<u32>,
    /// The number of lists in use at a time, from 1 to 100. Default: 4, so that transactions conflict.
    pub open: Option<u32>,
    /// The maximum number of elements per list, from 1 to 5000.
    pub elements: u32,
    /// The percentage of steps that are reads, up to 99.
    pub reads: u8,
    /// The maximum number of steps per transaction, from 1 to 16. With 1, clients issue single
    /// operations instead.
    pub steps: u8,
}

impl Default for AppendSpec {
    fn default() -> Self {
        AppendSpec { keys: None, open: None, elements: 100, reads: 40, steps: 1 }
    }
}

/// The maximum number of lists. We read each one on every node at the end, which takes time.
const KEYS_MAX: u32 = 10_000;

/// The maximum list length. The built-in store limits values to 64 KiB, or about 6,000 ten-digit
/// elements.
const ELEMENTS_MAX: u32 = 5_000;

const STEPS_MAX: u8 = 16;

/// The default and maximum for `open`.
const OPEN: u32 = 4;
const OPEN_MAX: u32 = 100;

impl Workload for AppendSpec {
    fn describe(&self) -> String {
        let steps = match self.steps {
            1 => String::new(),
            steps => format!(", transactions of up to {steps} steps"),
        };
        let lists = self.keys.map_or("lists".to_string(), |keys| counted(keys.into(), "list"));
        format!("append, {lists} of up to {}{steps}", counted(self.elements.into(), "element"))
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        let ranges = [
            ("keys", self.keys.unwrap_or(1), 1, KEYS_MAX, "each is read at the end"),
            ("open", self.open.unwrap_or(OPEN), 1, OPEN_MAX, "operations must conflict"),
            ("elements", self.elements, 1, ELEMENTS_MAX, "one value holds the whole list"),
            ("reads", u32::from(self.reads), 0, 99, "a run that appends nothing proves nothing"),
            (
                "steps",
                u32::from(self.steps),
                1,
                u32::from(STEPS_MAX),
                "a transaction is one request",
            ),
        ];
        super::in_ranges(&ranges)
    }

    fn needs(&self) -> Vec<Capability> {
        match self.steps {
            1 => vec![Capability::ListAppend],
            _ => vec![Capability::ListAppend, Capability::TransactionalAppend],
        }
    }

    fn kinds(&self) -> Vec<OpKind> {
        match (self.steps, self.reads) {
            (1, 0) => vec![OpKind::Append],
            (1, _) => vec![OpKind::Append, OpKind::ReadList],
            _ => vec![OpKind::Transaction],
        }
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        let open = self.open.unwrap_or(OPEN).min(self.keys.unwrap_or(u32::MAX));
        Box::new(AppendGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            open: (0..open).map(OpenList::new).collect(),
            changed: BTreeSet::new(),
            next_list: open,
            next_element: 1,
        })
    }

    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        written.iter().map(|key| Op::ReadList { key: key.clone(), consistency }).collect()
    }

    fn supports(&self, level: Level) -> bool {
        // The convergent levels are not defined for transactions.
        level.applies_to_lists() && (self.steps == 1 || !level.is_convergent())
    }
}

fn key(list: u32) -> Key {
    Key::new(format!("l{list}"))
}

/// A list in use.
struct OpenList {
    number: u32,
    /// The number of appends that were issued and have not failed.
    elements: u32,
}

impl OpenList {
    fn new(number: u32) -> Self {
        OpenList { number, elements: 0 }
    }
}

struct AppendGenerator {
    spec: AppendSpec,
    random: Stream,
    open: Vec<OpenList>,
    /// The lists that had an append acknowledged since the last `retire_keys` call.
    changed: BTreeSet<Key>,
    next_list: u32,
    /// Unique across lists, so that an element identifies one operation.
    next_element: i64,
}

impl AppendGenerator {
    /// Returns the next step, or `None` when every list is full.
    fn step(&mut self) -> Option<Step> {
        if self.open.is_empty() {
            return None;
        }

        let slot = self.random.random_range(0..self.open.len());
        let key = key(self.open[slot].number);
        if self.random.random_range(0..100) < self.spec.reads {
            return Some(Step::ReadList(key));
        }

        self.open[slot].elements += 1;
        if self.open[slot].elements == self.spec.elements {
            self.replace_full_list(slot);
        }

        let element = Value(self.next_element);
        self.next_element += 1;
        Some(Step::Append(key, element))
    }

    /// Replaces the list in a slot with a new one, or removes the slot if we've reached the list
    /// limit.
    fn replace_full_list(&mut self, slot: usize) {
        if self.spec.keys.is_none_or(|keys| self.next_list < keys) {
            self.open[slot] = OpenList::new(self.next_list);
            self.next_list += 1;
        } else {
            self.open.swap_remove(slot);
        }
    }
}

impl Generator for AppendGenerator {
    fn next(&mut self, _client: ClientId) -> Option<Op> {
        if self.spec.steps == 1 {
            return Some(match self.step()? {
                Step::Append(key, value) => Op::Append { key, value },
                step => {
                    let consistency = Consistency::Linearizable;
                    Op::ReadList { key: step.key().clone(), consistency }
                }
            });
        }

        let count = self.random.random_range(1..=self.spec.steps);
        let then: Vec<Step> = (0..count).map_while(|_| self.step()).collect();
        (!then.is_empty()).then(|| Op::transaction(then))
    }

    /// Replaces the longest lists that changed since the previous call, but at most half of all
    /// open lists. We skip this if the number of lists is limited, since we'd run out too early.
    fn retire_keys(&mut self) {
        if self.spec.keys.is_some() {
            return;
        }

        let changed = std::mem::take(&mut self.changed);
        let half = self.open.len().div_ceil(2);
        self.open.sort_by_key(|list| Reverse(list.elements));

        let candidates = self.open.iter_mut().filter(|list| changed.contains(&key(list.number)));
        for list in candidates.take(half) {
            *list = OpenList::new(self.next_list);
            self.next_list += 1;
        }
    }

    /// A failed append doesn't count towards its list's length. Otherwise, nodes that reject every
    /// request would use up the lists before any fault is injected.
    fn completed(&mut self, _client: ClientId, op: &Op, outcome: &Outcome) {
        let lists: Vec<&Key> = match op {
            Op::Append { key, .. } => vec![key],
            Op::Transaction(transaction) => {
                let steps = transaction.then.iter();
                steps.filter(|step| matches!(step, Step::Append(..))).map(Step::key).collect()
            }
            _ => return,
        };

        match outcome {
            Outcome::Ok(_) => self.changed.extend(lists.into_iter().cloned()),
            Outcome::Fail(_) => {
                for list in &mut self.open {
                    let failed =
                        lists.iter().filter(|refused| ***refused == key(list.number)).count();
                    list.elements -= failed as u32;
                }
            }
            Outcome::Info(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use splitbrain_history::operation::Reply;

    use super::*;

    #[test]
    fn half_of_the_lists_live_through_a_fault_that_stops_all_writes() {
        let mut generator = AppendSpec { elements: 1000, ..Default::default() }.generator(Seed(1));
        let lists_in_use = |generator: &mut dyn Generator| {
            let mut lists = HashSet::new();
            for _ in 0..200 {
                let op = generator.next(ClientId(0)).unwrap();
                generator.completed(ClientId(0), &op, &Outcome::Ok(Reply::Written));
                lists.insert(op.key().clone());
            }
            lists
        };

        let before = lists_in_use(&mut *generator);
        generator.retire_keys();
        generator.retire_keys();
        let after = lists_in_use(&mut *generator);

        assert_eq!(before.intersection(&after).count(), before.len() / 2);
    }

    #[test]
    fn elements_are_unique_and_lists_end_when_they_are_full() {
        let spec = AppendSpec { keys: Some(6), elements: 10, ..Default::default() };
        let mut generator = spec.generator(Seed(1));
        let (mut elements, mut lists) = (HashSet::new(), HashMap::new());
        while let Some(op) = generator.next(ClientId(0)) {
            if let Op::Append { key, value } = op {
                assert!(elements.insert(value));
                *lists.entry(key).or_insert(0) += 1;
            }
        }
        assert_eq!(lists.len(), 6);
        assert!(lists.values().all(|count| *count == 10), "{lists:?}");
    }

    #[test]
    fn failed_appends_do_not_fill_a_list() {
        let spec = AppendSpec { keys: Some(1), open: None, elements: 3, reads: 0, steps: 1 };
        let mut generator = spec.generator(Seed(1));
        let refused = Outcome::Fail(splitbrain_history::operation::Reason::new("not-leader"));
        for _ in 0..10 {
            let op = generator.next(ClientId(0)).expect("the list has room");
            generator.completed(ClientId(0), &op, &refused);
        }
        assert_eq!(std::iter::from_fn(|| generator.next(ClientId(0))).count(), 3);
    }

    #[test]
    fn transactions_mix_reads_and_appends_up_to_their_size() {
        let spec = AppendSpec { steps: 4, ..Default::default() };
        let mut generator = spec.generator(Seed(1));
        let mut sizes = HashSet::new();
        for _ in 0..200 {
            let Some(Op::Transaction(transaction)) = generator.next(ClientId(0)) else {
                panic!("expected a transaction")
            };
            sizes.insert(transaction.then.len());
        }
        assert_eq!(sizes, HashSet::from([1, 2, 3, 4]));
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        insta::assert_snapshot!(
            AppendSpec { keys: Some(0), ..Default::default() }.validate().unwrap_err().to_string(),
            @"keys: expected 1 to 10000 (each is read at the end), got 0"
        );
        assert!(AppendSpec { steps: 17, ..Default::default() }.validate().is_err());
    }
}
