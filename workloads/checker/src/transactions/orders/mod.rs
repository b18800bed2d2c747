//! Decides whether some order of the versions avoids every forbidden cycle.
//!
//! The version order of a register is not recorded, and the problem is NP-complete (C. Papadimitriou, "The
//! serializability of concurrent database updates", 1979). The decision is exact; only the budget ends it.
//!
//! ```text
//! guess.rs       the orders of the schedule, and which of their pairs are certain
//! polygraph.rs   the edges of all orders
//! solver.rs      pruning and search, with trail.rs for its assignments and dag.rs for its graph
//! ```

mod dag;
mod guess;
mod polygraph;
mod solver;
#[cfg(test)]
mod tests;
mod trail;

use std::cell::Cell;

use splitbrain_history::OperationId;
use splitbrain_history::level::{Cycles, Order, RwEdges};
use splitbrain_history::verdict::AnomalyKind;

use self::polygraph::Polygraph;
use self::solver::Effort;
use super::classes;
use super::explain::Cycle;
use super::graph::{Step, rotated};
use super::objects::{Node, Transactions, Version};
use crate::search::Budget;

/// How many edges are visited in the time of one configuration of the general search.
const EDGES_PER_CONFIGURATION: u64 = 200;

/// The budget of an attempt at a stronger level.
const CONFIGURATIONS_PER_TRANSACTION: u64 = 5;

/// The work between two looks at the time limit.
const WORK_PER_LOOK: u64 = 100_000;

/// What the version orders must avoid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forbidden {
    cycles: Cycles,
    /// Whether a read has rw edges only if its transaction also writes the object.
    only_updates: bool,
}

impl Forbidden {
    /// What cursor stability forbids.
    pub(super) const LOST_UPDATES: Forbidden = Forbidden {
        cycles: Cycles { reads: true, rw_edges: RwEdges::Any, order: Order::Dependencies },
        only_updates: true,
    };

    /// Returns whether the rw edges of one read can be part of a forbidden cycle.
    fn counts_rw(self, transactions: &Transactions<'_>, reader: Node, read: Version) -> bool {
        if self.cycles.rw_edges == RwEdges::None {
            return false;
        }
        !self.only_updates
            || transactions.first_write(reader, transactions.object_index(read)).is_some()
    }
}

impl From<Cycles> for Forbidden {
    fn from(cycles: Cycles) -> Forbidden {
        Forbidden { cycles, only_updates: false }
    }
}

/// The result of the search for version orders.
pub(super) enum OrderSearch {
    /// Version orders without a forbidden cycle were found.
    Found,
    /// Every version order has a forbidden cycle.
    Impossible(Refutation),
    /// The budget ended first.
    OverBudget,
}

/// Why every version order has a forbidden cycle.
pub(super) struct Refutation {
    /// Transactions among which that is already so, sorted.
    nodes: Vec<Node>,
    /// `None` if pruning did not suffice, so that the proof has several cases.
    proof: Option<Proof>,
}

impl Refutation {
    fn new(mut nodes: Vec<Node>, proof: Option<Proof>) -> Refutation {
        nodes.sort_unstable();
        nodes.dedup();
        Refutation { nodes, proof }
    }
}

/// A cycle, and the proof of each version order that it needs.
struct Proof {
    /// Each depends only on those before it.
    orders: Vec<ForcedOrder>,
    steps: Vec<Step>,
}

/// Two versions of an object that can only have this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ForcedOrder {
    pub(super) earlier: Version,
    pub(super) later: Version,
    /// The dependencies from the writer of `earlier` to the writer of `later`, or to a reader of it.
    pub(super) path: Vec<Step>,
}

/// Searches for version orders of transactions that have been scheduled.
pub(super) struct Orders<'t, 'h> {
    transactions: &'t Transactions<'h>,
    positions: Vec<usize>,
}

impl<'t, 'h> Orders<'t, 'h> {
    pub(super) fn new(transactions: &'t Transactions<'h>) -> Self {
        Orders { transactions, positions: transactions.positions() }
    }

    /// Decides whether the versions of all transactions have an order without a forbidden cycle.
    pub(super) fn decide(&self, forbidden: Forbidden) -> OrderSearch {
        let mut nodes = self.transactions.schedule.clone();
        nodes.sort_unstable();
        if self.is_implied_by_real_time(&nodes, forbidden) {
            return OrderSearch::Found;
        }
        self.solve(&nodes, forbidden, self.transactions.budget)
    }

    /// Tries strong snapshot isolation, if that implies the level. Most stores with snapshots keep it, and
    /// real time forces so many pairs that it is decided in about linear time.
    fn is_implied_by_real_time(&self, nodes: &[Node], forbidden: Forbidden) -> bool {
        let stronger = Cycles { reads: true, rw_edges: RwEdges::Apart, order: Order::RealTime };
        let is_implied =
            stronger != forbidden.cycles && classes::includes(stronger, forbidden.cycles);
        if !is_implied || self.transactions.history.header.lacks_real_time {
            return false;
        }

        let budget = self.transactions.budget;
        let linear =
            budget.limited(budget.at_once, CONFIGURATIONS_PER_TRANSACTION * nodes.len() as u64);
        matches!(self.solve(nodes, stronger.into(), linear), OrderSearch::Found)
    }

    fn solve(&self, nodes: &[Node], forbidden: Forbidden, budget: Budget<'_>) -> OrderSearch {
        if budget.is_time_over() {
            return OrderSearch::OverBudget;
        }

        // The budget is checked only now and then, because that calls the observer.
        let next_look = Cell::new(WORK_PER_LOOK);
        let may_continue = |work: u64| {
            if work < next_look.get() {
                return true;
            }
            next_look.set(work + WORK_PER_LOOK);
            work < budget.work(EDGES_PER_CONFIGURATION) && !budget.is_time_over()
        };

        let polygraph = Polygraph::new(self.transactions, &self.positions, nodes, forbidden);
        solver::solve(&polygraph, Effort::FIRST, &may_continue)
    }

    /// Tries to refute a few transactions by themselves.
    fn refute(&self, nodes: &[Node], forbidden: Forbidden) -> Option<Refutation> {
        match self.solve(nodes, forbidden, self.transactions.budget.brief()) {
            OrderSearch::Impossible(refutation) => Some(refutation),
            OrderSearch::Found | OrderSearch::OverBudget => None,
        }
    }

    /// Turns a refutation, which shows that every version order has a forbidden cycle, into a
    /// counterexample of as few transactions as possible. It is named after a class of cycles (G0, G1c and
    /// so on) that no order of their versions avoids: the most severe one, if that fits the cycle that is
    /// shown.
    pub(super) fn explain(&self, refutation: Refutation, forbidden: Forbidden) -> Cycle {
        let minimal = self.minimize(refutation, forbidden);
        // Cursor stability forbids only lost updates, so there is no class to choose.
        if forbidden.only_updates {
            return self.counterexample(minimal, AnomalyKind::LostUpdate);
        }

        // Find the forbidden classes of cycles that these transactions cannot avoid, the most severe
        // first.
        let mut refuted: Vec<(Cycles, Refutation)> = Vec::new();
        for class in classes::within(forbidden.cycles) {
            if let Some(refutation) = self.refute(&minimal.nodes, class.into()) {
                refuted.push((class, refutation));
            }
        }
        // These searches have a small budget, so all may give up. Then the widest class gives the name.
        let Some(most_severe) = refuted.first().map(|(class, _)| *class) else {
            return self.counterexample(minimal, classes::anomaly(forbidden.cycles));
        };

        // Prefer a refutation that is one cycle (it has a `proof`) to one by case distinction. It is
        // easier to follow, even if it needs a wider class.
        let clearest = refuted.iter().position(|(_, refutation)| refutation.proof.is_some());
        let (class, refutation) = refuted.swap_remove(clearest.unwrap_or(0));

        let class_shown = match &refutation.proof {
            Some(proof) => classes::classify(&proof.steps),
            None => class,
        };
        let fits_most_severe = classes::includes(most_severe, class_shown);
        let kind = classes::anomaly(if fits_most_severe { most_severe } else { class });
        self.counterexample(refutation, kind)
    }

    /// Drops each transaction that the refutation can do without.
    fn minimize(&self, mut refutation: Refutation, forbidden: Forbidden) -> Refutation {
        for node in refutation.nodes.clone() {
            let mut others = refutation.nodes.clone();
            others.retain(|other| *other != node);
            if others.len() < refutation.nodes.len()
                && let Some(smaller) = self.refute(&others, forbidden)
            {
                refutation = smaller;
            }
        }
        refutation
    }

    fn counterexample(&self, refutation: Refutation, kind: AnomalyKind) -> Cycle {
        let last = refutation.nodes.last().copied();
        let witnesses = refutation.nodes.into_iter().map(OperationId).collect();
        let mut cycle = Cycle { witnesses, ..Cycle::named(kind) };
        let Some(Proof { orders, steps }) = refutation.proof else {
            return Cycle { is_by_cases: true, reader: last, ..cycle };
        };

        cycle.steps = rotated(steps);
        cycle.orders = orders;
        if self.transactions.both_updated(&cycle.steps).is_some() {
            cycle.kind = AnomalyKind::LostUpdate;
        }

        let steps: Vec<Step> = cycle.all_steps().copied().collect();
        cycle.witnesses.extend(self.transactions.readers_of_lists(&steps));
        cycle
    }
}
