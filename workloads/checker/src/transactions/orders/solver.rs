//! Chooses an order for the versions of a polygraph, or proves that every order closes a cycle.
//!
//! **Pruning** needs no guess: if one order of two versions closes a cycle, the other is forced, and its edges
//! may force more (C. Tan and others, "Cobra", 2020; K. Huang and others, "Efficient black-box checking of
//! snapshot isolation in databases", 2023).
//!
//! **The search** reads version orders off the topological order of the graph. If all their edges point
//! forward, they have no cycle. Otherwise it assigns only the pairs whose edges point backward. In a history
//! with times those are few, and close to each other.

use super::dag::Edge;
use super::polygraph::{Pair, Polygraph, Slot};
use super::trail::{Conflict, Reason, Trail};
use super::{OrderSearch, Refutation};
use crate::support::rows::Rows;

/// The extent of one round of pruning and search.
#[derive(Clone, Copy)]
pub(super) struct Effort {
    /// About how many pairs are pruned.
    pub(super) pairs: usize,
    /// The number of conflicts after which the search restarts.
    pub(super) conflicts: usize,
}

impl Effort {
    /// Prunes all pairs of a thousand transactions. Of a long history it prunes only those that the search
    /// finds violated, which is mostly enough.
    pub(super) const FIRST: Effort = Effort { pairs: 50_000, conflicts: 500 };
}

/// Why the solver ends without version orders.
enum Stop {
    Refuted(Refutation),
    OverBudget,
}

impl From<Refutation> for Stop {
    fn from(refutation: Refutation) -> Stop {
        Stop::Refuted(refutation)
    }
}

/// Solves a polygraph. `may_continue` gets the work so far, in edges visited, and can end the search.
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
    /// The objects that had a violated pair at the last look, or were never looked at.
    unchecked: Vec<u32>,
}

impl Solver<'_> {
    /// Prunes and searches in turn, each time with twice the effort.
    fn run(&mut self, first: Effort) -> Result<(), Stop> {
        let mut distance = first.pairs / self.polygraph.slot_count().max(1);
        let mut conflicts = first.conflicts;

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

    /// Returns the last known version of an object, and then the others in the current order.
    fn versions(&mut self, object: u32) -> Vec<Slot> {
        let mut slots = Vec::from_iter(self.polygraph.objects[object as usize].clone());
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

    /// Returns those of the versions `near` that must precede the version `later` of the same object,
    /// because the opposite order would close a cycle. That is so if the graph has a path from their writer
    /// to the writer of `later`, or to one of its readers. `near` includes `later` itself.
    ///
    /// In the graph, a transaction has a start and a commit, which at most levels are the same vertex.
    fn forced_before(&mut self, later: Slot, near: &[Slot]) -> Vec<Slot> {
        let polygraph = self.polygraph;
        let dag = &mut self.trail.dag;

        // The searches for ancestors can stop at `floor`: in topological order, no path from these
        // writers passes a vertex before the first of them.
        let starts = near.iter().map(|slot| dag.position(polygraph.start_of_writer(*slot)));
        let floor = starts.min().expect("a version is near itself");

        // The opposite order would add a ww edge from the commit of `later`'s writer to the start of
        // the other writer. That closes a cycle if this start is an ancestor of that commit.
        dag.clear_marks();
        dag.mark_ancestors(polygraph.commit_of_writer(later), floor);
        let precedes_writer: Vec<bool> =
            near.iter().map(|slot| dag.is_marked(polygraph.start_of_writer(*slot))).collect();

        // It would also add an rw edge from the start of each reader of `later` to the other writer's
        // commit. That closes a cycle if this commit is an ancestor of such a start. The marks from above
        // stay, but only affect versions that are forced already.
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

    /// Orders the versions `forced` before `later`, except where that follows by transitivity, which would
    /// only add edges. Returns whether it assigned any.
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

    /// Assigns violated pairs until none is left, and then returns `true`. Returns `false` once there have
    /// been `conflicts_max` conflicts.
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
                if self.is_violated(pair) {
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
            // There, undoing an assignment violates its pair, although no vertex moves.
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

    /// Returns whether a pair needs an assignment, because the topological order does not vouch for its edges.
    /// It never does if rw edges may point backward.
    fn is_violated(&self, pair: Pair) -> bool {
        let mut edges = self.polygraph.edges(pair);
        let has_backward_edge = edges.any(|edge| !self.trail.dag.is_forward(&edge));
        (has_backward_edge || self.polygraph.is_rw_single()) && self.trail.is_open(pair)
    }

    /// Finds a cycle with one rw edge, where those are not part of the graph. All neighbors must be assigned.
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
