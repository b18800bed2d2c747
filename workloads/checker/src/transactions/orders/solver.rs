//! Chooses an order for a polygraph's versions, or proves that every order closes a cycle.
//!
//! **Pruning** needs no guessing: if ordering two versions one way closes a cycle, the other order
//! is forced, and its edges may force more (C. Tan and others, "Cobra", 2020; K. Huang and others,
//! "Efficient black-box checking of snapshot isolation in databases", 2023). For example, if T1
//! wrote `x=1`, T2 wrote `x=2`, and the graph already has a path from T1 to T2, then 1 must precede
//! 2.
//!
//! **The search** reads version orders off the graph's topological order. If all their edges point
//! forward, they have no cycle. Otherwise, it only assigns the *violated* pairs, whose edges point
//! backward. In a history with times, there are few of those, and they are close together.

use super::dag::Edge;
use super::polygraph::{Pair, Polygraph, Slot};
use super::trail::{Conflict, Reason, Trail};
use super::{OrderSearch, Refutation};
use crate::support::rows::Rows;

/// A long history has conflicts all along its length, even if each is easy. So it gets
/// [`Effort::conflicts`] for each stretch of this many versions, before we pay for pruning it all.
const SLOTS_PER_STRETCH: usize = 25_000;

/// How much effort to spend on one round of pruning and search.
#[derive(Clone, Copy)]
pub(super) struct Effort {
    /// Roughly how many pairs to prune.
    pub(super) pairs: usize,
    /// The number of conflicts after which the search restarts.
    pub(super) conflicts: usize,
}

impl Effort {
    /// Enough to prune all pairs for a thousand transactions. In a long history, we only prune the
    /// pairs that the search finds violated, which is usually enough.
    pub(super) const FIRST: Effort = Effort { pairs: 50_000, conflicts: 500 };
}

/// Why the solver stopped without finding version orders.
enum Stop {
    Refuted(Refutation),
    OverBudget,
}

impl From<Refutation> for Stop {
    fn from(refutation: Refutation) -> Stop {
        Stop::Refuted(refutation)
    }
}

/// Solves a polygraph. `may_continue` is given the work so far, measured in edges visited, and can
/// stop the search.
pub(super) fn solve(
    polygraph: &Polygraph<'_>,
    effort: Effort,
    may_continue: &dyn Fn(u64) -> bool,
) -> OrderSearch {
    let trail = match Trail::new(polygraph) {
        Ok(trail) => trail,
        Err(refutation) => return OrderSearch::Impossible(refutation),
    };
    let mut solver = Solver {
        polygraph,
        trail,
        may_continue,
        objects_by_vertex: polygraph.objects_by_vertex(),
        unchecked: (0..polygraph.objects.len() as u32).collect(),
    };

    match solver.run(effort) {
        Ok(()) => OrderSearch::Found,
        Err(Stop::Refuted(refutation)) => OrderSearch::Impossible(refutation),
        Err(Stop::OverBudget) => OrderSearch::OverBudget,
    }
}

struct Solver<'p> {
    polygraph: &'p Polygraph<'p>,
    trail: Trail<'p>,
    may_continue: &'p dyn Fn(u64) -> bool,
    objects_by_vertex: Rows<u32>,
    /// The objects that had a violated pair when we last checked, or that we haven't checked yet.
    unchecked: Vec<u32>,
}

impl Solver<'_> {
    /// Alternates between pruning and searching, doubling the effort each time.
    fn run(&mut self, first: Effort) -> Result<(), Stop> {
        let mut distance = first.pairs / self.polygraph.slot_count().max(1);
        let stretches = self.polygraph.slot_count().div_ceil(SLOTS_PER_STRETCH).max(1);
        let mut conflicts = first.conflicts.saturating_mul(stretches);

        loop {
            while distance > 0 && self.prune(distance)? {}
            if self.search(conflicts)? {
                // The search looked only at the objects that had changed.
                self.unchecked = (0..self.polygraph.objects.len() as u32).collect();
                assert!(self.violated_pairs().is_empty(), "the order explains every object");
                return Ok(());
            }

            self.trail.backtrack(0);
            distance = distance.saturating_mul(2).max(4);
            conflicts = conflicts.saturating_mul(2);
        }
    }

    fn expect_budget(&self) -> Result<(), Stop> {
        if (self.may_continue)(self.trail.dag.work) { Ok(()) } else { Err(Stop::OverBudget) }
    }

    /// Returns an object's last known version, followed by its other versions in the current order.
    fn versions(&mut self, object: u32) -> Vec<Slot> {
        let mut slots: Vec<_> = self.polygraph.objects[object as usize].clone().collect();
        let dag = &mut self.trail.dag;
        slots[1..].sort_by_key(|slot| dag.position(self.polygraph.commit_of_writer(*slot)));
        dag.work += slots.len() as u64;
        slots
    }

    /// Assigns the forced pairs among versions that are at most `distance` apart in the current order.
    /// Returns whether there were any.
    fn prune(&mut self, distance: usize) -> Result<bool, Stop> {
        let mut has_assigned = false;
        for object in 0..self.polygraph.objects.len() as u32 {
            let versions = self.versions(object);
            let (known, open) = versions.split_first().expect("an object has a known version");

            // The last known version precedes all others.
            for later in open.iter().take(distance) {
                let pair = Pair { earlier: *known, later: *later };
                if self.trail.is_open(pair) {
                    self.trail.assign(pair, Reason::Known)?;
                    has_assigned = true;
                }
            }

            for (index, later) in open.iter().enumerate() {
                self.expect_budget()?;
                let end = index.saturating_add(distance).min(open.len() - 1);
                let near = &open[index.saturating_sub(distance)..=end];
                let forced = self.forced_before(*later, near);
                has_assigned |= self.assign_forced(&forced, *later)?;
            }
        }
        Ok(has_assigned)
    }

    /// Returns the versions in `near` that must precede `later`, a version of the same object,
    /// because the opposite order would close a cycle. That is the case if the graph has a path
    /// from their writer to `later`'s writer, or to one of its readers. `near` includes `later`
    /// itself.
    ///
    /// In the graph, a transaction has a start and a commit, which at most levels are the same
    /// vertex.
    fn forced_before(&mut self, later: Slot, near: &[Slot]) -> Vec<Slot> {
        let polygraph = self.polygraph;
        let dag = &mut self.trail.dag;

        // The ancestor searches can stop at `floor`, because in topological order, no path from
        // these writers passes through a vertex before the first of them.
        let starts = near.iter().map(|slot| dag.position(polygraph.start_of_writer(*slot)));
        let floor = starts.min().expect("a version is near itself");

        // The opposite order would add a ww edge from the commit of `later`'s writer to the other
        // writer's start. That closes a cycle if this start is an ancestor of that commit.
        dag.clear_marks();
        dag.mark_ancestors(polygraph.commit_of_writer(later), floor);
        let precedes_writer: Vec<bool> =
            near.iter().map(|slot| dag.is_marked(polygraph.start_of_writer(*slot))).collect();

        // It would also add an rw edge from the start of each transaction that read `later` to the
        // other writer's commit. That closes a cycle if this commit is an ancestor of any such
        // start. The marks from above remain, but only affect versions that are already forced.
        for reader in polygraph.starts_of_readers(later) {
            dag.mark_ancestors(reader, floor);
        }

        let mut forced = Vec::new();
        for (slot, precedes_writer) in near.iter().copied().zip(precedes_writer) {
            let precedes_reader = dag.is_marked(polygraph.commit_of_writer(slot));
            if slot != later && (precedes_writer || precedes_reader) {
                forced.push(slot);
            }
        }
        forced
    }

    /// Orders the `forced` versions before `later`, skipping pairs that follow by transitivity,
    /// since they would only add edges. Returns whether it assigned any.
    fn assign_forced(&mut self, forced: &[Slot], later: Slot) -> Result<bool, Stop> {
        let mut has_assigned = false;
        for (index, earlier) in forced.iter().copied().enumerate().rev() {
            let pair = Pair { earlier, later };
            let mut between = forced[index + 1..].iter();
            let is_implied = between.any(|next| self.trail.holds(Pair { earlier, later: *next }));

            if !is_implied && self.trail.is_open(pair) {
                self.trail.assign(pair, Reason::Cycle)?;
                has_assigned = true;
            }
        }
        Ok(has_assigned)
    }

    /// Assigns violated pairs until none is left, and then returns `true`. Returns `false` after
    /// `conflicts_max` conflicts.
    fn search(&mut self, conflicts_max: usize) -> Result<bool, Stop> {
        while self.trail.conflicts() < conflicts_max {
            self.expect_budget()?;
            let violated = self.violated_pairs();
            if violated.is_empty() {
                match self.single_rw_cycle() {
                    Some(cycle) => self.trail.recover(Conflict::Cycle(cycle))?,
                    None => return Ok(true),
                }
            }

            // Forced pairs come first, since a guess that contradicts them would have to be undone.
            for pair in &violated {
                self.assign_if_forced(*pair)?;
            }
            for pair in violated {
                self.assign_if_forced(pair)?;
                // A conflict may just have undone a known pair. As a guess, it could be reversed,
                // so it waits for the next round.
                if self.is_violated(pair) && !self.polygraph.is_known(pair.earlier) {
                    self.trail.assign(pair, Reason::Decision)?;
                }
            }
        }
        Ok(false)
    }

    /// Assigns a violated pair if only one of its orders is possible.
    fn assign_if_forced(&mut self, pair: Pair) -> Result<(), Stop> {
        if !self.is_violated(pair) {
            return Ok(());
        }
        self.expect_budget()?;

        if self.polygraph.is_known(pair.earlier) {
            self.trail.assign(pair, Reason::Known)?;
        } else if self.trail.closes_cycle(pair) {
            self.trail.assign(pair.reversed(), Reason::Cycle)?;
        } else if self.trail.closes_cycle(pair.reversed()) {
            self.trail.assign(pair, Reason::Cycle)?;
        }
        Ok(())
    }

    /// Returns the violated pairs among neighbors in the current version orders.
    fn violated_pairs(&mut self) -> Vec<Pair> {
        let mut objects = std::mem::take(&mut self.unchecked);
        for vertex in self.trail.dag.moved.drain(..) {
            objects.extend(self.objects_by_vertex.get(vertex));
        }
        if self.polygraph.is_rw_single() {
            // In this mode, undoing an assignment violates its pair even though no vertex moves.
            objects = (0..self.polygraph.objects.len() as u32).collect();
        }
        objects.sort_unstable();
        objects.dedup();

        let mut violated = Vec::new();
        for object in objects {
            let before = violated.len();
            let neighbors = self.neighbors(object);
            violated.extend(neighbors.into_iter().filter(|pair| self.is_violated(*pair)));
            if violated.len() > before {
                self.unchecked.push(object);
            }
        }
        violated
    }

    fn neighbors(&mut self, object: u32) -> Vec<Pair> {
        let versions = self.versions(object);
        versions.windows(2).map(|slots| Pair { earlier: slots[0], later: slots[1] }).collect()
    }

    /// Returns whether a pair needs an assignment, because the topological order does not vouch for
    /// its edges. If rw edges may point backward, the order never vouches for them.
    fn is_violated(&self, pair: Pair) -> bool {
        let mut edges = self.polygraph.edges(pair);
        let has_backward_edge = edges.any(|edge| !self.trail.dag.is_forward(&edge));
        (has_backward_edge || self.polygraph.is_rw_single()) && self.trail.is_open(pair)
    }

    /// Finds a cycle with one rw edge, for when rw edges are not part of the graph. All neighbors
    /// must be assigned.
    fn single_rw_cycle(&mut self) -> Option<Vec<Edge>> {
        if !self.polygraph.is_rw_single() {
            return None;
        }

        let mut edges = self.polygraph.known_rw.clone();
        for object in 0..self.polygraph.objects.len() as u32 {
            for pair in self.neighbors(object) {
                let assignment = self.trail.index(pair);
                edges.extend(self.polygraph.edges(pair).map(|edge| Edge { assignment, ..edge }));
            }
        }

        let closing = edges.into_iter().find(|edge| self.trail.dag.closes_cycle(edge))?;
        self.trail.dag.cycle(closing, u32::MAX)
    }
}
