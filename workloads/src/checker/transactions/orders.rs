//! Searches for version orders without a forbidden cycle.
//!
//! The version order of a register is not recorded, so the search assumes one and looks for a
//! cycle. To break a cycle, one pair of its versions must be swapped. If all its pairs have a known
//! order, the level is violated. Pairs are tried with backtracking (M. Davis, G. Logemann and D.
//! Loveland, "A machine program for theorem-proving", 1962).
//!
//! The problem is NP-complete (C. Papadimitriou, "The serializability of concurrent database
//! updates", 1979), so the search has a limit. In practice the order of nearly all pairs follows
//! from real time, or from a transaction that read one version and wrote the other.

use rustc_hash::FxHashSet;

use super::graph::{CycleSearch, Dependency, Graph, Step};
use super::objects::{NO_TRANSACTION, Node, Object, Transactions, Version};
use crate::checker::search::is_time_over;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::time::LogicalTime;
use crate::history::OperationId;
use crate::history::level::{Cycles, Order, RwEdges};
use crate::operation::Op;

/// The budget of one search, in nodes of all graphs that it builds: about a second.
const NODES_MAX: usize = 5_000_000;

/// The budget of the searches for all levels of one history.
pub(super) const NODES_IN_ALL: usize = 3 * NODES_MAX;

/// The budget when a report only lists the levels that hold. Verdicts do not depend on it.
pub(super) const NODES_OF_REPORT: usize = 1_000_000;

/// The maximum number of pairs tried for one level, so that a small history never takes minutes.
const TRIES_MAX: usize = 200;

/// The search gives up on a cycle with more pairs of unknown order than this.
const OPEN_MAX: usize = 64;

/// The result of the search for version orders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OrderSearch {
    /// Version orders without a forbidden cycle were found.
    Found,
    /// Every version order has a forbidden cycle, such as this one.
    Impossible(Vec<Step>),
    /// The search exceeded its budget.
    OverBudget,
}

/// Searches for version orders without `cycles`, and also returns the transactions that prove a
/// violation.
///
/// The search starts from the schedule's orders, so that its result does not depend on earlier
/// searches. The objects keep the last orders tried.
pub(super) fn decide(
    transactions: &mut Transactions<'_>,
    spans: &[(LogicalTime, LogicalTime)],
    cycles: Cycles,
) -> (OrderSearch, FxHashSet<Node>) {
    if is_time_over() {
        return (OrderSearch::OverBudget, FxHashSet::default());
    }
    transactions.order_by_schedule();
    let positions = transactions.positions();
    let (decided, witnesses) = (FxHashSet::default(), FxHashSet::default());
    let least = if transactions.is_budget_low { 0 } else { 2 * transactions.is_included.len() };
    let nodes_max = NODES_MAX.min(transactions.nodes_left).max(least);
    let nodes_left = nodes_max;
    let mut search =
        Search { transactions, spans, cycles, positions, decided, witnesses, nodes_left, tries: 0 };
    if Graph::of(search.transactions).cost > search.nodes_left {
        return (OrderSearch::OverBudget, search.witnesses);
    }
    let found = search.improve_greedily();
    let decided = search.backtrack(Some(found));
    let Search { witnesses, nodes_left, transactions, .. } = search;
    transactions.nodes_left = transactions.nodes_left.saturating_sub(nodes_max - nodes_left);
    (decided, witnesses)
}

struct Search<'s, 'h> {
    transactions: &'s mut Transactions<'h>,
    spans: &'s [(LogicalTime, LogicalTime)],
    cycles: Cycles,
    /// The index of each version in its object's version order.
    positions: Vec<usize>,
    /// The pairs of versions whose order the current branch has fixed.
    decided: FxHashSet<(Version, Version)>,
    /// The transactions of all cycles that closed a branch. Together they prove the violation.
    witnesses: FxHashSet<Node>,
    nodes_left: usize,
    tries: usize,
}

impl Search<'_, '_> {
    /// Greedy first phase: swaps one pair in every component at once, and repeats while that helps.
    /// Components are mostly independent, so handling them one by one would take quadratic time.
    /// Returns the last search result.
    fn improve_greedily(&mut self) -> CycleSearch {
        let mut reordered: FxHashSet<(Version, Version)> = FxHashSet::default();
        loop {
            let nodes = Graph::of(self.transactions).cost;
            self.nodes_left = self.nodes_left.saturating_sub(nodes);
            let found: Vec<CycleSearch> = Graph::of(self.transactions).find(self.cycles).collect();
            let before = reordered.len();
            for found in &found {
                let CycleSearch::Cycle(steps) = found else { continue };
                let open = self.open(steps);
                // Swap only if the budget allows another search afterwards.
                if open.len() > OPEN_MAX || self.nodes_left < nodes || is_time_over() {
                    continue;
                }
                let mut new = open.into_iter().filter(|pair| !reordered.contains(pair));
                let pair = new.clone().find(|pair| self.are_neighbors(*pair)).or(new.next());
                if let Some((one, two)) = pair {
                    // Move `two` in front of the versions between them as well.
                    while !self.are_neighbors((one, two)) {
                        self.swap(self.before(two), two);
                    }
                    self.swap(one, two);
                    reordered.extend([(one, two), (two, one)]);
                }
            }
            if reordered.len() == before {
                return found.into_iter().next().unwrap_or(CycleSearch::Acyclic);
            }
        }
    }

    /// Decides by backtracking over pairs. `found` is the search result for the current orders, if
    /// known.
    fn backtrack(&mut self, mut found: Option<CycleSearch>) -> OrderSearch {
        let mut added = Vec::new();
        let decided = loop {
            self.tries += 1;
            let steps = match found.take().unwrap_or_else(|| self.find_cycle()) {
                CycleSearch::Acyclic => break OrderSearch::Found,
                CycleSearch::OverBudget => break OrderSearch::OverBudget,
                CycleSearch::Cycle(steps) => steps,
            };
            let open = self.open(&steps);
            if open.is_empty() {
                self.witnesses.extend(steps.iter().map(|step| step.from));
                break OrderSearch::Impossible(steps);
            }
            // Only adjacent versions can be swapped without affecting others.
            let mut neighbors = open.iter().filter(|pair| self.are_neighbors(**pair));
            let Some((one, two)) = neighbors.next().copied().filter(|_| open.len() <= OPEN_MAX)
            else {
                break OrderSearch::OverBudget;
            };
            self.swap(one, two);
            self.decided.insert((two, one));
            match self.backtrack(None) {
                OrderSearch::Impossible(_) => {}
                other => break other,
            }
            self.decided.remove(&(two, one));
            self.swap(two, one);
            self.decided.insert((one, two));
            added.push((one, two));
        };
        for pair in added {
            self.decided.remove(&pair);
        }
        decided
    }

    /// Searches for a cycle within the remaining budget.
    fn find_cycle(&mut self) -> CycleSearch {
        let nodes = Graph::of(self.transactions).cost;
        if self.nodes_left < nodes || self.tries > TRIES_MAX || is_time_over() {
            return CycleSearch::OverBudget;
        }
        self.nodes_left -= nodes;
        Graph::of(self.transactions).find(self.cycles).next().unwrap_or(CycleSearch::Acyclic)
    }

    /// Returns the pairs of versions in a cycle that may be swapped.
    fn open(&self, steps: &[Step]) -> Vec<(Version, Version)> {
        let pairs = steps.iter().filter_map(|step| self.transactions.pair(step, &self.positions));
        let is_open = |pair: &(Version, Version)| {
            !self.decided.contains(pair)
                && !self.transactions.is_known(*pair, &self.positions, self.spans, self.cycles)
        };
        pairs.filter(is_open).collect()
    }

    fn are_neighbors(&self, (one, two): (Version, Version)) -> bool {
        self.positions[one as usize] + 1 == self.positions[two as usize]
    }

    /// Returns the predecessor of a version in the assumed order.
    fn before(&self, version: Version) -> Version {
        let object = self.transactions.versions[version as usize].object as usize;
        self.transactions.objects[object].order[self.positions[version as usize] - 1]
    }

    /// Swaps two adjacent versions.
    fn swap(&mut self, one: Version, two: Version) {
        let object = self.transactions.versions[one as usize].object;
        let (first, second) = (self.positions[one as usize], self.positions[two as usize]);
        assert_eq!(first + 1, second, "only adjacent versions are swapped");
        self.transactions.reorder(object, first..second + 1, &[two, one]);
        self.transactions.reordered.push(object);
        self.positions.swap(one as usize, two as usize);
    }
}

impl Transactions<'_> {
    /// Marks every object as reordered, and drops the cached graph.
    pub(super) fn invalidate_orders(&mut self) {
        self.reordered = (0..self.objects.len() as u32).collect();
        self.dependencies.take();
        self.back.take();
    }

    /// Sorts the versions of unknown order as the schedule wrote them.
    pub(super) fn order_by_schedule(&mut self) {
        let mut reordered = std::mem::take(&mut self.reordered);
        reordered.sort_unstable();
        reordered.dedup();
        for object in reordered {
            let Object { order, known, .. } = &self.objects[object as usize];
            let unknown = *known..order.len();
            let mut order = order[unknown.clone()].to_vec();
            let schedule_index = |version: &Version| {
                self.schedule_index[self.versions[*version as usize].by as usize]
            };
            order.sort_by_key(|version| (schedule_index(version), *version));
            self.reorder(object, unknown, &order);
        }
    }

    /// Whether a transaction is a compare-and-set.
    pub(super) fn is_cas(&self, node: Node) -> bool {
        matches!(self.history.operations[node as usize].op, Op::CompareAndSet { .. })
    }

    /// Returns the index of each version in its object's version order.
    pub(super) fn positions(&self) -> Vec<usize> {
        let mut positions = vec![0; self.versions.len()];
        for object in &self.objects {
            for (position, version) in object.order.iter().enumerate() {
                positions[*version as usize] = position;
            }
        }
        positions
    }

    /// Returns the further transactions that prove the version order of a cycle: the longest read
    /// of a list, or for a register those that used one version and completed before others used
    /// the next.
    pub(super) fn witnesses(
        &self,
        steps: &[Step],
        positions: &[usize],
        spans: &[(LogicalTime, LogicalTime)],
    ) -> Vec<OperationId> {
        let mut witnesses = Vec::new();
        for step in steps {
            let Some((one, two)) = self.pair(step, positions) else { continue };
            let object = &self.objects[self.versions[two as usize].object as usize];
            if object.is_list {
                if matches!(step.how, Dependency::Ww(_)) {
                    witnesses.extend(object.read_by());
                }
                continue;
            }
            let then = self.versions[two as usize].by;
            if positions[one as usize] < object.known || self.reads.get(then).contains(&one) {
                continue;
            }
            let of = |version: Version| {
                let by = self.versions[version as usize].by;
                self.readers.get(version).iter().copied().chain([by])
            };
            let ended = of(one).find(|node| self.ends[*node as usize] == spans[one as usize].0);
            let began = of(two).find(|node| self.begins[*node as usize] == spans[two as usize].1);
            // Without its writer, a value would be a phantom.
            let writers = [one, two].map(|version| self.versions[version as usize].by);
            let all = writers.into_iter().chain(ended).chain(began);
            witnesses.extend(all.filter(|node| *node != NO_TRANSACTION).map(OperationId));
        }
        witnesses
    }

    /// Returns the (earlier, later) versions that a ww or rw dependency assumes.
    pub(super) fn pair(&self, step: &Step, positions: &[usize]) -> Option<(Version, Version)> {
        let (later, theirs) = match step.how {
            Dependency::Ww(version) => (version, self.writes.get(step.from)),
            Dependency::Rw(version) => (version, self.reads.get(step.from)),
            Dependency::Wr(_)
            | Dependency::Superseded { .. }
            | Dependency::Overwritten(_)
            | Dependency::Session
            | Dependency::RealTime => return None,
        };
        let object = self.versions[later as usize].object;
        let is_before = |version: &&Version| {
            self.versions[**version as usize].object == object
                && positions[**version as usize] < positions[later as usize]
        };
        let earlier =
            theirs.iter().filter(is_before).max_by_key(|version| positions[**version as usize]);
        earlier.map(|earlier| (*earlier, later))
    }

    /// Whether two versions must be in this order, because the opposite order alone would close a
    /// cycle.
    pub(super) fn is_known(
        &self,
        (one, two): (Version, Version),
        positions: &[usize],
        spans: &[(LogicalTime, LogicalTime)],
        cycles: Cycles,
    ) -> bool {
        let written = self.versions[one as usize];
        let (by, then) = (written.by, self.versions[two as usize].by);
        if positions[one as usize] < self.objects[written.object as usize].known
            || by == NO_TRANSACTION
            || is_seeded(Bug::KnowsEveryOrder)
        {
            return true;
        }
        if cycles.reads && self.reads.get(then).contains(&one) {
            return true;
        }
        match cycles.order {
            Order::Dependencies => false,
            Order::Sessions => {
                let client = |node: Node| self.history.operations[node as usize].client;
                client(by) == client(then) && self.begins[by as usize] < self.begins[then as usize]
            }
            Order::RealTime if cycles.rw_edges == RwEdges::None => {
                self.ends[by as usize] < self.begins[then as usize]
            }
            Order::RealTime => spans[one as usize].0 < spans[two as usize].1,
        }
    }
}
