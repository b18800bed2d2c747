//! Decides whether some version order avoids every forbidden cycle.
//!
//! A register's version order is not recorded. For example, if T1 wrote `x=1` and T2 wrote `x=2`,
//! either could have come first, and we can only report a violation if both orders lead to a
//! forbidden cycle.
//!
//! The problem is NP-complete (C. Papadimitriou, "The serializability of concurrent database
//! updates", 1979). The search is exact, and only gives up when the budget runs out.
//!
//! ```text
//! guess.rs       the schedule's orders, and which of their pairs are certain
//! polygraph.rs   the edges for all orders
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

/// How many edges we can visit in the time that the general search takes for one configuration.
const EDGES_PER_CONFIGURATION: u64 = 200;

/// The budget, per transaction, for trying a stronger level.
const CONFIGURATIONS_PER_TRANSACTION: u64 = 5;

/// How much work we do between time limit checks.
const WORK_PER_LOOK: u64 = 100_000;

/// What the version orders must avoid.
#[derive(Clone, Copy, Debug)]
pub(super) struct Forbidden {
    cycles: Cycles,
    /// Whether a read only gets rw edges if its transaction also writes the object.
    only_updates: bool,
}

impl Forbidden {
    /// What cursor stability forbids.
    pub(super) const LOST_UPDATES: Forbidden = Forbidden {
        cycles: Cycles { reads: true, rw_edges: RwEdges::Any, order: Order::Dependencies },
        only_updates: true,
    };

    /// Returns whether one read's rw edges can be part of a forbidden cycle.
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

/// The result of searching for version orders.
pub(super) enum OrderSearch {
    /// We found version orders without a forbidden cycle.
    Found,
    /// Every version order has a forbidden cycle.
    Impossible(Refutation),
    /// The budget ran out first.
    OverBudget,
}

/// Why every version order has a forbidden cycle.
pub(super) struct Refutation {
    /// A set of transactions that already has a forbidden cycle under every version order, sorted.
    nodes: Vec<Node>,
    /// The proof; `None` if pruning wasn't enough, so that the proof has several cases.
    proof: Option<Proof>,
}

impl Refutation {
    fn new(mut nodes: Vec<Node>, proof: Option<Proof>) -> Refutation {
        nodes.sort_unstable();
        nodes.dedup();
        Refutation { nodes, proof }
    }
}

/// A cycle, and a proof for each version order that it needs.
struct Proof {
    /// The version orders. Each depends only on the orders before it.
    orders: Vec<ForcedOrder>,
    steps: Vec<Step>,
}

/// Two versions of one object that can only have this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ForcedOrder {
    pub(super) earlier: Version,
    pub(super) later: Version,
    /// The dependencies that lead from `earlier`'s writer to `later`'s writer, or to one of its
    /// readers.
    pub(super) path: Vec<Step>,
}

/// Searches for version orders, once the transactions have been scheduled.
pub(super) struct Orders<'t, 'h> {
    transactions: &'t Transactions<'h>,
    positions: Vec<usize>,
}

impl<'t, 'h> Orders<'t, 'h> {
    pub(super) fn new(transactions: &'t Transactions<'h>) -> Self {
        Orders { transactions, positions: transactions.positions() }
    }

    /// Decides whether all transactions' versions can be ordered without a forbidden cycle.
    pub(super) fn decide(&self, forbidden: Forbidden) -> OrderSearch {
        let mut nodes = self.transactions.schedule.clone();
        nodes.sort_unstable();
        if self.is_implied_by_real_time(&nodes, forbidden) {
            return OrderSearch::Found;
        }
        self.solve(&nodes, forbidden, self.transactions.budget)
    }

    /// Tries strong snapshot isolation first, if that implies the level. Most stores with snapshots
    /// satisfy it, and real time forces so many pairs that we can decide it in roughly linear time.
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

        // Only check the budget occasionally, because doing so calls the observer.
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

    /// Tries to find a refutation among just these few transactions.
    fn refute(&self, nodes: &[Node], forbidden: Forbidden) -> Option<Refutation> {
        match self.solve(nodes, forbidden, self.transactions.budget.brief()) {
            OrderSearch::Impossible(refutation) => Some(refutation),
            OrderSearch::Found | OrderSearch::OverBudget => None,
        }
    }

    /// Turns a refutation, which shows that every version order has a forbidden cycle, into a
    /// counterexample with as few transactions as possible. We name it after a cycle class (G0, G1c
    /// and so on) that no version order avoids, choosing the most severe class if it fits the cycle
    /// that we show.
    pub(super) fn explain(&self, refutation: Refutation, forbidden: Forbidden) -> Cycle {
        let minimal = self.minimize(refutation, forbidden);
        // Cursor stability forbids only lost updates, so there is no class to choose.
        if forbidden.only_updates {
            return self.counterexample(minimal, AnomalyKind::LostUpdate);
        }

        // Find the forbidden cycle classes that these transactions cannot avoid, the most severe
        // first.
        let mut refuted: Vec<(Cycles, Refutation)> = Vec::new();
        for class in classes::within(forbidden.cycles) {
            if let Some(refutation) = self.refute(&minimal.nodes, class.into()) {
                refuted.push((class, refutation));
            }
        }
        // These searches have a small budget, so they may all give up. In that case, use the widest
        // class's name.
        let Some(most_severe) = refuted.first().map(|(class, _)| *class) else {
            return self.counterexample(minimal, classes::anomaly(forbidden.cycles));
        };

        // Prefer a refutation that is a single cycle (it has a `proof`) to a proof by cases. It is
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
