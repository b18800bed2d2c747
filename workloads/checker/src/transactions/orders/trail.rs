//! Tracks which version pairs the solver has ordered and why, and what it learned from orders that
//! failed.
//!
//! This is conflict-driven clause learning (J. Marques-Silva and K. Sakallah, "GRASP", 1999). A
//! pair is a literal, and a cycle is a conflict. For example, if guessing "`x=1` before `x=2`" and
//! then "`y=1` before `y=2`" closes a cycle, we record the two pairs as a *nogood*. We then undo
//! the second guess, and the nogood forces "`y=2` before `y=1`".

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::dag::{self, Dag, Edge};
use super::polygraph::{Pair, Polygraph};
use super::{ForcedOrder, Proof, Refutation};
use crate::transactions::objects::Node;

/// Why a pair has its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// The earlier version is the last version with a known order.
    Known,
    /// The opposite order would close a cycle.
    Cycle,
    /// The opposite order would complete the nogood with this index.
    Nogood(usize),
    /// The solver guessed the order.
    Decision,
}

/// Why the assignments cannot all hold.
pub(super) enum Conflict {
    Cycle(Vec<Edge>),
    /// All pairs in the nogood with this index hold.
    Nogood(usize),
}

#[derive(Clone, Copy)]
struct Assignment {
    pair: Pair,
    reason: Reason,
    /// The number of decisions up to and including this assignment. An assignment at level 0 is
    /// proven.
    level: u32,
}

/// What a conflict or an assignment follows from.
#[derive(Clone, Default)]
struct Premises {
    /// The assignments, as indices into the trail.
    assignments: BTreeSet<u32>,
    nogoods: Vec<usize>,
    /// The transactions in the cycles that were used.
    nodes: Vec<Node>,
}

/// Pairs that cannot all hold.
struct Nogood {
    pairs: Vec<Pair>,
    /// What the nogood follows from. These assignments are all at level 0, so they are never
    /// undone.
    premises: Premises,
}

/// The assignments in the order they were made, and the resulting graph.
pub(super) struct Trail<'p> {
    polygraph: &'p Polygraph<'p>,
    pub(super) dag: Dag,
    assignments: Vec<Assignment>,
    indices: FxHashMap<Pair, u32>,
    nogoods: Vec<Nogood>,
    /// For each pair, the nogoods that contain it, by index.
    occurrences: FxHashMap<Pair, Vec<usize>>,
}

impl<'p> Trail<'p> {
    /// Creates a trail with no assignments.
    ///
    /// # Errors
    ///
    /// Fails if the known edges have a cycle.
    pub(super) fn new(polygraph: &'p Polygraph<'p>) -> Result<Self, Refutation> {
        let dag = Dag::new(&polygraph.known, &polygraph.schedule).map_err(|cycle| {
            let steps = polygraph.steps(&cycle);
            let nodes = steps.iter().map(|step| step.from).collect();
            Refutation::new(nodes, Some(Proof { orders: Vec::new(), steps }))
        })?;

        Ok(Trail {
            polygraph,
            dag,
            assignments: Vec::new(),
            indices: FxHashMap::default(),
            nogoods: Vec::new(),
            occurrences: FxHashMap::default(),
        })
    }

    /// Returns the index of the assignment that gave a pair this order.
    pub(super) fn index(&self, pair: Pair) -> Option<u32> {
        self.indices.get(&pair).copied()
    }

    pub(super) fn holds(&self, pair: Pair) -> bool {
        self.indices.contains_key(&pair)
    }

    /// Returns whether two versions are still unordered, in either direction.
    pub(super) fn is_open(&self, pair: Pair) -> bool {
        !self.holds(pair) && !self.holds(pair.reversed())
    }

    /// Returns the number of conflicts so far.
    pub(super) fn conflicts(&self) -> usize {
        self.nogoods.len()
    }

    /// Returns whether an order would close a cycle.
    pub(super) fn closes_cycle(&mut self, pair: Pair) -> bool {
        self.polygraph.edges(pair).any(|edge| self.dag.closes_cycle(&edge))
    }

    /// Gives a pair its order. If that leads to a conflict, learns from it and undoes decisions.
    ///
    /// # Errors
    ///
    /// Fails if a conflict does not depend on any decision.
    pub(super) fn assign(&mut self, pair: Pair, reason: Reason) -> Result<(), Refutation> {
        self.propagate(pair, reason).or_else(|conflict| self.recover(conflict))
    }

    /// Learns from a conflict, and from any conflicts that follow, until none is left. Fails like
    /// [`Trail::assign`].
    pub(super) fn recover(&mut self, mut conflict: Conflict) -> Result<(), Refutation> {
        loop {
            let (pair, reason) = self.learn(&conflict)?;
            match self.propagate(pair, reason) {
                Ok(()) => return Ok(()),
                Err(next) => conflict = next,
            }
        }
    }

    /// Undoes all but the first `level` decisions, along with everything that followed from them.
    pub(super) fn backtrack(&mut self, level: u32) {
        let kept = self.assignments.partition_point(|assignment| assignment.level <= level);
        for assignment in self.assignments.drain(kept..) {
            self.indices.remove(&assignment.pair);
        }
        self.dag.remove_from(kept as u32);
    }

    /// Assigns a pair, and everything that the nogoods then force.
    fn propagate(&mut self, pair: Pair, reason: Reason) -> Result<(), Conflict> {
        let mut next = self.assignments.len();
        self.push(pair, reason)?;

        while let Some(assignment) = self.assignments.get(next) {
            next += 1;
            let nogoods = self.occurrences.get(&assignment.pair).cloned();
            for nogood in nogoods.into_iter().flatten() {
                self.apply_nogood(nogood)?;
            }
        }
        Ok(())
    }

    /// If all but one pair in a nogood hold, reverses the remaining pair.
    fn apply_nogood(&mut self, nogood: usize) -> Result<(), Conflict> {
        let pairs = &self.nogoods[nogood].pairs;
        self.dag.work += pairs.len() as u64;

        let mut missing = pairs.iter().copied().filter(|pair| !self.holds(*pair));
        match (missing.next(), missing.next()) {
            (None, _) => Err(Conflict::Nogood(nogood)),
            (Some(last), None) if self.is_open(last) => {
                self.push(last.reversed(), Reason::Nogood(nogood))
            }
            _ => Ok(()),
        }
    }

    /// Records one assignment, and adds its edges.
    fn push(&mut self, pair: Pair, reason: Reason) -> Result<(), Conflict> {
        let index = self.assignments.len() as u32;
        let level = self.assignments.last().map_or(0, |last| last.level);
        let is_guess = reason == Reason::Decision;
        self.assignments.push(Assignment { pair, reason, level: level + u32::from(is_guess) });
        self.indices.insert(pair, index);

        for edge in self.polygraph.edges(pair) {
            let edge = Edge { assignment: Some(index), ..edge };
            let fits = if edge.is_rw() && self.polygraph.is_rw_single() {
                !self.dag.closes_cycle(&edge)
            } else {
                self.dag.add(edge)
            };

            if !fits {
                let cycle = self.dag.cycle(edge, index + 1);
                return Err(Conflict::Cycle(cycle.expect("the edge closes a cycle")));
            }
        }
        Ok(())
    }

    /// Learns from a conflict, as a SAT solver does. An assignment orders a pair of versions, and
    /// its level is the number of guesses up to and including it.
    ///
    /// We record a nogood: a set of assignments that cannot all hold, only one of which is at the
    /// highest level. We then backtrack to the highest level among the other assignments, where
    /// they force that one to be reversed. Returns the reversed pair, for the caller to assign. If
    /// the conflict depends on no guess, the error is the refutation.
    fn learn(&mut self, conflict: &Conflict) -> Result<(Pair, Reason), Refutation> {
        let mut premises = Premises::default();
        self.add_conflict(conflict, &mut premises);

        // The premises are the assignments that cause the conflict. Replace the latest premise with
        // the assignments that forced it, until it is the only one at its level (the first unique
        // implication point).
        let (last, level_of_others) = loop {
            let mut latest_first = premises.assignments.iter().rev().copied();
            let last = latest_first.next();
            let level_of_others = latest_first.next().map_or(0, |second| self.level(second));

            match last {
                Some(last) if self.level(last) > level_of_others => break (last, level_of_others),
                Some(last) if level_of_others > 0 => {
                    premises.assignments.remove(&last);
                    self.add_reason(last, &mut premises);
                }
                // Any premises that are left are at level 0, so the conflict depends on no guess.
                _ => return Err(self.refute(conflict, premises)),
            }
        };

        let forced = self.assignments[last as usize].pair.reversed();
        let nogood = self.add_nogood(premises);
        self.backtrack(level_of_others);
        Ok((forced, Reason::Nogood(nogood)))
    }

    fn level(&self, index: u32) -> u32 {
        self.assignments[index as usize].level
    }

    /// Records that the assignments in `premises` above level 0 cannot all hold. Returns the
    /// nogood's index.
    fn add_nogood(&mut self, mut premises: Premises) -> usize {
        let proven = self.assignments.partition_point(|assignment| assignment.level == 0);
        let guessed = premises.assignments.split_off(&(proven as u32));
        let pairs: Vec<Pair> =
            guessed.iter().map(|index| self.assignments[*index as usize].pair).collect();
        premises.nodes.sort_unstable();
        premises.nodes.dedup();

        let nogood = self.nogoods.len();
        for pair in &pairs {
            self.occurrences.entry(*pair).or_default().push(nogood);
        }
        self.nogoods.push(Nogood { pairs, premises });
        nogood
    }

    /// Adds the assignments that a conflict consists of.
    fn add_conflict(&self, conflict: &Conflict, premises: &mut Premises) {
        match conflict {
            Conflict::Cycle(cycle) => {
                premises.nodes.extend(self.polygraph.steps(cycle).iter().map(|step| step.from));
                for index in cycle.iter().filter_map(|edge| edge.assignment) {
                    self.add_assignment(index, premises);
                }
            }
            Conflict::Nogood(nogood) => {
                premises.nogoods.push(*nogood);
                let pairs = self.nogoods[*nogood].pairs.iter();
                for index in pairs.filter_map(|pair| self.index(*pair)) {
                    self.add_assignment(index, premises);
                }
            }
        }
    }

    fn add_assignment(&self, index: u32, premises: &mut Premises) {
        let Assignment { pair, reason, .. } = self.assignments[index as usize];
        premises.nodes.extend(self.polygraph.writers(pair));
        if reason != Reason::Known {
            premises.assignments.insert(index);
        }
    }

    /// Adds what an assignment follows from.
    fn add_reason(&mut self, index: u32, premises: &mut Premises) {
        let conflict = match self.assignments[index as usize].reason {
            Reason::Cycle => Conflict::Cycle(self.cycle_of_opposite(index)),
            Reason::Nogood(nogood) => Conflict::Nogood(nogood),
            Reason::Known | Reason::Decision => return,
        };
        self.add_conflict(&conflict, premises);
    }

    /// Returns the cycle that forced an assignment. We rarely need these cycles, so we don't store
    /// them.
    fn cycle_of_opposite(&mut self, index: u32) -> Vec<Edge> {
        let opposite = self.assignments[index as usize].pair.reversed();
        let cycles = self.polygraph.edges(opposite).filter_map(|edge| self.dag.cycle(edge, index));
        cycles.min_by_key(|cycle| dag::cost(cycle)).expect("the opposite order closed a cycle")
    }

    /// Builds the refutation for a conflict that depends on no guess. To collect all transactions that it
    /// needs, follows its `premises` back to their own premises. A premise is an assignment (the order of
    /// two versions) or a nogood (assignments that an earlier conflict has shown to be incompatible).
    fn refute(&mut self, conflict: &Conflict, mut premises: Premises) -> Refutation {
        // `premises` serves as the work list, and these sets track what we already followed.
        let mut assignments = BTreeSet::new();
        let mut nogoods = BTreeSet::new();
        loop {
            if let Some(nogood) = premises.nogoods.pop() {
                if nogoods.insert(nogood) {
                    let earlier = self.nogoods[nogood].premises.clone();
                    premises.assignments.extend(earlier.assignments);
                    premises.nogoods.extend(earlier.nogoods);
                    premises.nodes.extend(earlier.nodes);
                }
            } else if let Some(index) = premises.assignments.pop_last() {
                if assignments.insert(index) {
                    self.add_reason(index, &mut premises);
                }
            } else {
                break;
            }
        }

        // A nogood stands for a case distinction, so if we used one, we can't show the proof as a
        // single cycle.
        let proof = match conflict {
            Conflict::Cycle(cycle) if nogoods.is_empty() => Some(self.prove(cycle, assignments)),
            _ => None,
        };
        Refutation::new(premises.nodes, proof)
    }

    /// Builds a proof that needs no search: each of `assignments` with its cycle, followed by
    /// `cycle`.
    fn prove(&mut self, cycle: &[Edge], mut assignments: BTreeSet<u32>) -> Proof {
        assignments.retain(|index| self.assignments[*index as usize].reason == Reason::Cycle);
        let mut orders: Vec<(Pair, Vec<Edge>)> = Vec::new();
        for index in assignments.iter().copied() {
            orders.push((self.assignments[index as usize].pair, self.cycle_of_opposite(index)));
        }

        // Both orders of the last pair close a cycle. The cycle with more rw edges is the anomaly
        // that a user expects to see, so we use the other as the reason for the order.
        let mut cycle = cycle.to_vec();
        let last = assignments.last().copied();
        let rw_edges = |cycle: &[Edge]| cycle.iter().filter(|edge| edge.is_rw()).count();
        if let Some((pair, opposite)) = orders.last_mut()
            && cycle[0].assignment == last
            && cycle[1..].iter().all(|edge| edge.assignment != last)
            && rw_edges(opposite) > rw_edges(&cycle)
        {
            *pair = pair.reversed();
            std::mem::swap(opposite, &mut cycle);
        }

        let orders = orders.iter().map(|(pair, opposite)| self.forced_order(*pair, opposite));
        Proof { orders: orders.collect(), steps: self.polygraph.steps(&cycle) }
    }

    /// Explains a pair by the cycle that its opposite order closes, without the closing step.
    fn forced_order(&self, pair: Pair, opposite: &[Edge]) -> ForcedOrder {
        ForcedOrder {
            earlier: self.polygraph.version(pair.earlier),
            later: self.polygraph.version(pair.later),
            path: self.polygraph.steps(opposite).split_off(1),
        }
    }
}
