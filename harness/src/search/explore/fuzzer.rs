//! A coverage-guided fuzzer for fault plans.
//!
//! ```text
//!   generate a plan, or mutate one from the corpus  ->  run it  ->  cluster states
//!        ^                                                               |
//!        +-------- a plan that reached new states joins the corpus <-----+
//! ```
//!
//! It works like Zalewski's AFL, with states of the cluster (roles, epochs, log positions) in place
//! of the branches of a program. It is pure: the same feedback leads to the same plans.

use std::collections::BTreeMap;

use rand::RngExt;
use splitbrain_workloads::seed::Seed;

use super::mutate;
use crate::faults::AnyFault;
use crate::suite::plan::{PlannedFault, PlannedRun};

/// The number of mutated plans in ten. The rest are new, so that the search can leave the
/// neighborhood of its first finds.
const MUTATED_OF_TEN: u32 = 7;

/// The state of the search.
#[derive(Clone, Debug)]
pub(super) struct Fuzzer {
    /// The plan without faults from which all plans derive.
    pub(super) base: PlannedRun,
    pub(super) seed: Seed,
    candidates: Vec<AnyFault>,
    /// Each state with the count of runs at the time it was first reached.
    reached: BTreeMap<String, u64>,
    corpus: Vec<CorpusEntry>,
    runs: u64,
}

/// The faults of a plan that reached new states.
#[derive(Clone, Debug)]
struct CorpusEntry {
    faults: Vec<PlannedFault>,
    new_states: usize,
}

impl Fuzzer {
    /// Returns a fuzzer that adds faults from `candidates`, which must not be empty, to `base`.
    pub(super) fn new(base: PlannedRun, candidates: Vec<AnyFault>, seed: Seed) -> Fuzzer {
        Fuzzer { base, seed, candidates, reached: BTreeMap::new(), corpus: Vec::new(), runs: 0 }
    }

    /// Returns the plan for the run with this number.
    pub(super) fn propose(&self, number: u64) -> PlannedRun {
        let name = format!("explored-{number:04}");
        let seed = self.seed.child(&name);
        let mut rng = seed.stream("explore");
        let total: usize = self.corpus.iter().map(|entry| entry.new_states).sum();
        let faults = if total > 0 && rng.random_range(0..10) < MUTATED_OF_TEN {
            // Each entry is weighted by the number of states that it discovered.
            let (ticket, mut sum) = (rng.random_range(0..total), 0);
            let entry = self.corpus.iter().find(|entry| {
                sum += entry.new_states;
                ticket < sum
            });
            let faults = entry.map(|entry| entry.faults.clone()).unwrap_or_default();
            mutate::mutate(&self.base, &self.candidates, faults, &mut rng)
        } else {
            mutate::generate(&self.base, &self.candidates, &mut rng)
        };
        PlannedRun {
            name,
            seed,
            faults: mutate::normalize(&self.base, faults),
            ..self.base.clone()
        }
    }

    /// Records the states that a plan reached, and returns the new ones.
    pub(super) fn learn(&mut self, plan: &PlannedRun, states: &[String]) -> Vec<String> {
        self.runs += 1;
        let mut new = Vec::new();
        for state in states {
            if !self.reached.contains_key(state) {
                self.reached.insert(state.clone(), self.runs);
                new.push(state.clone());
            }
        }
        if !new.is_empty() {
            self.corpus.push(CorpusEntry { faults: plan.faults.clone(), new_states: new.len() });
        }
        new
    }

    pub(super) fn states(&self) -> usize {
        self.reached.len()
    }

    pub(super) fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns the last run that reached a new state.
    pub(super) fn last_new(&self) -> Option<u64> {
        self.reached.values().max().copied()
    }

    /// Counts the states by their number of elections and the roles of the nodes.
    pub(super) fn states_by_roles(&self) -> BTreeMap<String, usize> {
        let mut counts = BTreeMap::new();
        for state in self.reached.keys() {
            *counts.entry(crate::testbed::status::states::roles_of(state)).or_default() += 1;
        }
        counts
    }
}
