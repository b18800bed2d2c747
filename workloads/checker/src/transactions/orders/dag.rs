//! A directed acyclic graph that maintains a topological order while edges are added and removed.
//!
//! When a new edge contradicts the order, we move its source and the source's ancestors in front of
//! its target (A. Marchetti-Spaccamela, U. Nanni and H. Rohnert, "Maintaining a topological order
//! under edge insertions", 1996). For example, given the order a, b, c and no edges, adding c->a
//! changes the order to c, a, b.
//!
//! Every search stays between the edge's two ends in the order, so its cost does not grow with the
//! history's length.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rustc_hash::FxHashMap;

use crate::support::rows::Rows;
use crate::transactions::graph::Dependency;

/// A vertex's index.
pub(super) type Vertex = u32;

/// An edge: `from` must precede `to`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    pub(super) from: Vertex,
    pub(super) to: Vertex,
    /// The dependency, or `None` for a helper edge, such as the edge from a start to its commit.
    pub(super) how: Option<Dependency>,
    /// The index of the assignment that added the edge; `None` if the edge holds under every
    /// version order.
    pub(super) assignment: Option<u32>,
}

impl Edge {
    pub(super) fn is_rw(&self) -> bool {
        matches!(self.how, Some(Dependency::Rw(_)))
    }

    /// Returns the edge's weight when searching for a short cycle. An assigned edge weighs more,
    /// because a report must also explain its version order.
    fn cost(&self) -> u32 {
        match (self.assignment, self.how) {
            (Some(_), _) => 3,
            (None, Some(_)) => 1,
            (None, None) => 0,
        }
    }
}

/// The cheapest path found so far from a vertex to where the backward search started.
struct Path {
    cost: u32,
    first: Edge,
}

/// The graph and its order.
pub(super) struct Dag {
    /// The initial edges, by target.
    known: Rows<Edge>,
    /// The edges that were added later, by target.
    added: Vec<Vec<Edge>>,
    /// The added edges' targets, oldest first.
    targets: Vec<Vertex>,
    order: Vec<Vertex>,
    /// Each vertex's index in `order`.
    positions: Vec<u32>,
    /// For each vertex, the last search that marked it.
    marks: Vec<u64>,
    search: u64,
    /// The vertices that have moved in the order since the caller last emptied this.
    pub(super) moved: Vec<Vertex>,
    /// The number of edges visited and vertices moved so far.
    pub(super) work: u64,
}

impl Dag {
    /// Sorts a graph, staying as close to the order `preferred` as its edges allow. `preferred`
    /// must list every vertex.
    ///
    /// # Errors
    ///
    /// Returns a cycle, if there is one.
    pub(super) fn new(edges: &[Edge], preferred: &[Vertex]) -> Result<Dag, Vec<Edge>> {
        let count = preferred.len();
        let mut dag = Dag {
            known: Rows::collect(count, edges.iter().map(|edge| (edge.to, *edge))),
            added: vec![Vec::new(); count],
            targets: Vec::new(),
            order: Vec::with_capacity(count),
            positions: vec![0; count],
            marks: vec![0; count],
            search: 0,
            moved: Vec::new(),
            work: 0,
        };

        if let Err(edge) = dag.sort(preferred) {
            return Err(dag.cycle(edge, u32::MAX).expect("the edge leads back to an open vertex"));
        }

        for (position, vertex) in (0..).zip(&dag.order) {
            dag.positions[*vertex as usize] = position;
        }
        Ok(dag)
    }

    /// Fills `self.order` so that each vertex comes after its predecessors. Uses a depth-first
    /// search along incoming edges, taking roots in the `preferred` order. If there is a cycle, the
    /// error is one of its edges.
    fn sort(&mut self, preferred: &[Vertex]) -> Result<(), Edge> {
        #[derive(Clone, Copy, PartialEq)]
        enum Visit {
            New,
            /// The vertex is on the stack, so an edge from it closes a cycle.
            Open,
            Done,
        }
        let mut visits = vec![Visit::New; preferred.len()];
        let mut stack = Vec::new();

        for root in preferred {
            if visits[*root as usize] == Visit::New {
                stack.push((*root, self.known.get(*root).iter()));
            }

            while let Some((vertex, edges)) = stack.last_mut() {
                visits[*vertex as usize] = Visit::Open;
                let Some(edge) = edges.next() else {
                    visits[*vertex as usize] = Visit::Done;
                    self.order.push(*vertex);
                    stack.pop();
                    continue;
                };

                match visits[edge.from as usize] {
                    Visit::New => stack.push((edge.from, self.known.get(edge.from).iter())),
                    Visit::Open => return Err(*edge),
                    Visit::Done => {}
                }
            }
        }
        Ok(())
    }

    pub(super) fn position(&self, vertex: Vertex) -> u32 {
        self.positions[vertex as usize]
    }

    /// Returns whether an edge's source comes before its target in the current order.
    pub(super) fn is_forward(&self, edge: &Edge) -> bool {
        self.position(edge.from) < self.position(edge.to)
    }

    /// Starts a new search, with no vertices marked.
    pub(super) fn clear_marks(&mut self) {
        self.search += 1;
    }

    pub(super) fn is_marked(&self, vertex: Vertex) -> bool {
        self.marks[vertex as usize] == self.search
    }

    /// Marks a vertex's ancestors, going no further back than position `floor`.
    pub(super) fn mark_ancestors(&mut self, vertex: Vertex, floor: u32) {
        let mut stack = vec![vertex];
        while let Some(vertex) = stack.pop() {
            for edge in self.known.get(vertex).iter().chain(&self.added[vertex as usize]) {
                self.work += 1;
                let from = edge.from as usize;
                if self.positions[from] >= floor && self.marks[from] != self.search {
                    self.marks[from] = self.search;
                    stack.push(edge.from);
                }
            }
        }
    }

    /// Returns whether an edge would close a cycle.
    pub(super) fn closes_cycle(&mut self, edge: &Edge) -> bool {
        if self.is_forward(edge) {
            return false;
        }

        self.clear_marks();
        self.mark_ancestors(edge.from, self.position(edge.to));
        self.is_marked(edge.to)
    }

    /// Adds an edge and returns `true`, unless it would close a cycle.
    pub(super) fn add(&mut self, edge: Edge) -> bool {
        if self.closes_cycle(&edge) {
            return false;
        }

        if !self.is_forward(&edge) {
            // `closes_cycle` already marked the source's ancestors.
            self.marks[edge.from as usize] = self.search;
            self.move_marked_to_front(self.position(edge.to), self.position(edge.from));
        }

        self.added[edge.to as usize].push(edge);
        self.targets.push(edge.to);
        true
    }

    /// Moves the marked vertices in positions `first..=last` in front of the other vertices in that
    /// range.
    fn move_marked_to_front(&mut self, first: u32, last: u32) {
        let range = first as usize..=last as usize;
        let vertices = self.order[range.clone()].iter().copied();
        let (marked, others): (Vec<_>, Vec<_>) =
            vertices.partition(|vertex| self.is_marked(*vertex));

        for (position, vertex) in range.zip(marked.iter().chain(&others)) {
            self.order[position] = *vertex;
            self.positions[*vertex as usize] = position as u32;
        }

        self.work += u64::from(last - first);
        self.moved.extend(marked);
    }

    /// Removes the edges added by all assignments from index `first` on. The order is unchanged.
    pub(super) fn remove_from(&mut self, first: u32) {
        while let Some(target) = self.targets.last() {
            let edges = &mut self.added[*target as usize];
            if edges.pop_if(|edge| edge.assignment >= Some(first)).is_none() {
                break;
            }
            self.targets.pop();
        }
    }

    /// Returns the cheapest cycle that starts with the edge `closing`, if there is one (E.
    /// Dijkstra, 1959).
    ///
    /// The cycle's other edges are either initial edges, or were added by an assignment whose index
    /// is below `limit`. An assignment is the solver's choice of order for two versions, and
    /// assignments are numbered as they are made. So `limit` gives us the graph as it was at an
    /// earlier time.
    pub(super) fn cycle(&mut self, closing: Edge, limit: u32) -> Option<Vec<Edge>> {
        // Edges point forward in the topological order, so the cycle has no vertex before this position.
        let floor = self.position(closing.to);

        // The search follows incoming edges from `closing.from` until it reaches `closing.to`. For
        // each vertex, `paths` holds the cost and first edge of the cheapest path from there to
        // `closing.from`.
        let mut paths = FxHashMap::from_iter([(closing.from, Path { cost: 0, first: closing })]);
        let mut queue = BinaryHeap::from([Reverse((0, closing.from))]);

        loop {
            let Reverse((cost, vertex)) = queue.pop()?;
            if vertex == closing.to {
                break;
            }
            // A cheaper path was found after this entry was queued.
            if cost > paths[&vertex].cost {
                continue;
            }

            for edge in self.known.get(vertex).iter().chain(&self.added[vertex as usize]) {
                self.work += 1;
                let new_cost = cost + edge.cost();
                let is_early_enough = edge.assignment.is_none_or(|index| index < limit);
                let is_usable = is_early_enough && self.position(edge.from) >= floor;
                if is_usable && paths.get(&edge.from).is_none_or(|best| new_cost < best.cost) {
                    paths.insert(edge.from, Path { cost: new_cost, first: *edge });
                    queue.push(Reverse((new_cost, edge.from)));
                }
            }
        }

        let mut cycle = vec![closing];
        let mut vertex = closing.to;
        while vertex != closing.from {
            let edge = paths[&vertex].first;
            cycle.push(edge);
            vertex = edge.to;
        }
        Some(cycle)
    }
}

/// Returns a cycle's total weight.
pub(super) fn cost(cycle: &[Edge]) -> u32 {
    cycle.iter().map(Edge::cost).sum()
}
