//! Builds the dependency graph between transactions, and searches it for cycles (A. Adya, "Weak
//! Consistency", 1999).
//!
//! ```text
//!   ww  T1 wrote a version of x, T2 the next one
//!   wr  T1 wrote a version of x, T2 read it
//!   rw  T1 read a version of x, T2 wrote the next one (an anti-dependency)
//! ```
//!
//! For example, if T1 wrote x and y, and T2 saw the new x but the old y, then T1 precedes T2 (wr)
//! and T2 precedes T1 (rw). That is a G-single cycle.
//!
//! Session order and real-time order are dependencies too. We don't store them as edges, because
//! they relate each transaction to all later ones.
//!
//! Versions whose order is unknown ([`super::orders`]) follow all versions whose order is known. So
//! the last known version's writer and readers precede all the unknown versions' writers.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;
use splitbrain_history::level::{Cycles, Order, RwEdges};
use splitbrain_history::operation::ClientId;

use super::components::strongly_connected;
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::support::rows::Rows;
use crate::support::time::NEVER;

/// The reason why one transaction (the source) must precede another (the target).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dependency {
    /// The target wrote this version, and the source wrote an earlier one.
    Ww(Version),
    /// The source wrote this version, and the target read it.
    Wr(Version),
    /// An anti-dependency: the target wrote this version, and the source read an earlier one.
    Rw(Version),
    /// One client ran the source and then the target.
    Session,
    /// The source wrote the same object and was visible to `reader`, but `reader` read the target's
    /// version `read`.
    Superseded { reader: Node, read: Version },
    /// After its last write to a register, the source read this version, which the target wrote.
    Overwritten(Version),
    /// The source completed before the target was invoked.
    RealTime,
}

/// An edge in a cycle or path: `from` must precede `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(super) from: Node,
    pub(super) to: Node,
    pub(super) how: Dependency,
}

impl Step {
    /// Whether this is an anti-dependency.
    pub(super) fn is_rw(&self) -> bool {
        matches!(self.how, Dependency::Rw(_))
    }
}

/// A stored edge, packed because there are millions.
#[derive(Clone, Copy, Debug)]
struct Edge {
    to: Node,
    /// The version, shifted left by two bits, and the kind in the low bits.
    label: u32,
}

const WW: u32 = 0;
const WR: u32 = 1;
const RW: u32 = 2;

impl Edge {
    #[inline]
    fn new(to: Node, kind: u32, version: Version) -> Edge {
        Edge { to, label: version << 2 | kind }
    }

    /// Returns [`WW`], [`WR`] or [`RW`].
    #[inline]
    fn kind(self) -> u32 {
        self.label & 3
    }

    fn dependency(self) -> Dependency {
        let version = self.label >> 2;
        match self.kind() {
            WR => Dependency::Wr(version),
            RW => Dependency::Rw(version),
            _ => Dependency::Ww(version),
        }
    }
}

/// How many versions with unknown order get an edge from the last known version. The rest follows
/// from the assumed order, and adding more edges would be quadratic.
const JOINED_MAX: usize = 64;

/// The most edges that a cycle search may visit. This takes a few seconds.
const EDGES_MAX: u64 = 10_000_000;

/// How many start nodes we try when looking for a short cycle. More could only shorten the cycle.
pub(super) const STARTS_MAX: usize = 64;

/// The most edges that we may visit while trying further start nodes for a shorter cycle.
const EDGES_FOR_SHORTER_MAX: u64 = 1_000_000;

/// A view of the dependencies that can be part of a cycle, under the schedule's version orders. All
/// levels share the underlying [`Dependencies`].
pub(super) struct Graph<'t, 'h> {
    transactions: &'t Transactions<'h>,
    nodes: &'t [Node],
    sessions: &'t FxHashMap<ClientId, Vec<Node>>,
    positions: &'t [u32],
    edges: &'t Rows<Edge>,
}

/// A [`Graph`]'s nodes and edges.
pub(super) struct Dependencies {
    /// The transactions that can be part of a cycle, ordered by invocation.
    nodes: Vec<Node>,
    sessions: FxHashMap<ClientId, Vec<Node>>,
    /// Each transaction's index in `nodes`. Meaningless for transactions that aren't in `nodes`.
    positions: Vec<u32>,
    /// The outgoing edges, by index in `nodes`.
    edges: Rows<Edge>,
}

/// A cycle search's scratch memory and remaining budget. All start nodes share it, because clearing
/// it for each would be quadratic.
pub(super) struct SearchMemory {
    /// The number of edges that may still be visited.
    edges_left: u64,
    /// For each node index, the ID of the last component that contained the node.
    component_of: Vec<u32>,
    /// The current component's ID.
    component: u32,
    /// For each [`Graph::visit_index`], the edge by which the latest search reached the node.
    reached: Vec<Predecessor>,
    /// The current breadth-first search's ID.
    round: u32,
}

/// A transaction that a breadth-first search has reached.
#[derive(Clone, Copy, PartialEq)]
struct Visit {
    node: Node,
    /// Whether anti-dependencies are barred from here on: as the next edge ([`RwEdges::Apart`]), or
    /// entirely ([`RwEdges::One`]).
    is_rw_barred: bool,
}

/// The edge by which a search reached a transaction.
#[derive(Clone, Copy)]
struct Predecessor {
    round: u32,
    from: Visit,
    how: Dependency,
}

/// A cycle search's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CycleSearch {
    Acyclic,
    Cycle(Vec<Step>),
    /// The search exceeded its budget.
    OverBudget,
}

impl Dependencies {
    fn new(transactions: &Transactions<'_>) -> Dependencies {
        let nodes = candidates(transactions);
        let mut sessions: FxHashMap<ClientId, Vec<Node>> = FxHashMap::default();
        let mut positions = vec![0; transactions.is_included.len()];
        for (position, node) in (0..).zip(&nodes) {
            sessions.entry(transactions.client(*node)).or_default().push(*node);
            positions[*node as usize] = position;
        }

        let is_candidate = |node: Node| nodes.get(positions[node as usize] as usize) == Some(&node);
        let mut edges: Vec<(u32, Edge)> = Vec::new();
        for object in transactions.objects_used_by(&nodes) {
            transactions.each_dependency(object, |from, edge| {
                if is_candidate(from) && is_candidate(edge.to) {
                    edges.push((positions[from as usize], edge));
                }
            });
        }

        let edges = Rows::from_pairs(nodes.len(), &edges);
        Dependencies { nodes, sessions, positions, edges }
    }
}

impl<'t, 'h> Graph<'t, 'h> {
    pub(super) fn new(transactions: &'t Transactions<'h>) -> Graph<'t, 'h> {
        let Dependencies { nodes, sessions, positions, edges } =
            transactions.dependencies.get_or_init(|| Dependencies::new(transactions));
        Graph { transactions, nodes, sessions, positions, edges }
    }

    /// The transactions that can be part of a cycle, ordered by invocation.
    pub(super) fn nodes(&self) -> &[Node] {
        self.nodes
    }

    /// Returns a transaction's index in [`Graph::nodes`].
    #[inline]
    fn position(&self, node: Node) -> u32 {
        self.positions[node as usize]
    }

    fn edges(&self, from: Node) -> &[Edge] {
        self.edges.get(self.position(from))
    }

    /// Creates the scratch memory for a cycle search.
    pub(super) fn new_search(&self) -> SearchMemory {
        let nowhere = Visit { node: NO_TRANSACTION, is_rw_barred: false };
        let unreached = Predecessor { round: 0, from: nowhere, how: Dependency::Session };
        SearchMemory {
            edges_left: EDGES_MAX,
            component_of: vec![0; self.nodes.len()],
            component: 0,
            reached: vec![unreached; 2 * self.nodes.len()],
            round: 0,
        }
    }

    /// Searches each strongly connected component for a forbidden cycle.
    pub(super) fn find(&self, cycles: Cycles) -> impl Iterator<Item = CycleSearch> {
        let mut search = None;
        let found = self.candidate_components(cycles).into_iter().map(move |component| {
            self.shortest(cycles, &component, search.get_or_insert_with(|| self.new_search()))
        });
        found.filter(|found| *found != CycleSearch::Acyclic)
    }

    /// Returns the components that can contain a forbidden cycle.
    fn candidate_components(&self, cycles: Cycles) -> Vec<Vec<Node>> {
        match cycles.rw_edges {
            // A cycle with one anti-dependency is also a cycle with any number of them.
            RwEdges::One => self.components(Cycles { rw_edges: RwEdges::Any, ..cycles }),
            _ => self.components(cycles),
        }
    }

    /// Returns the strongly connected components formed by the edges that `cycles` may use.
    pub(super) fn components(&self, cycles: Cycles) -> Vec<Vec<Node>> {
        let mut expanded = ExpandedGraph::new(self, cycles);
        expanded.add_dependencies(cycles);
        match cycles.order {
            Order::Dependencies => {}
            Order::Sessions => expanded.add_sessions(),
            Order::RealTime => expanded.add_real_time(),
        }

        let edges = Rows::from_pairs(expanded.vertex_count as usize, &expanded.edges);
        let components = strongly_connected(&edges);
        components.iter().map(|component| expanded.transactions_of(component)).collect()
    }

    /// Finds a short cycle in the class `cycles` within one strongly connected component. We search
    /// from each node in turn and keep the shortest cycle, until further tries aren't worth the
    /// cost.
    pub(super) fn shortest(
        &self,
        cycles: Cycles,
        component: &[Node],
        search: &mut SearchMemory,
    ) -> CycleSearch {
        // A dependency that contradicts real time forms a two-step cycle, and needs no search.
        if let Some(pair) = component.iter().find_map(|node| self.cycle_back_in_time(cycles, *node))
        {
            return CycleSearch::Cycle(pair);
        }

        // Mark the component's nodes with a new ID, so that the searches stay within it.
        search.component += 1;
        for node in component {
            search.component_of[self.position(*node) as usize] = search.component;
        }

        let is_single_rw = cycles.rw_edges == RwEdges::One;
        let edges_at_first = search.edges_left;
        let mut best: Option<Vec<Step>> = None;
        for (tried, start) in component.iter().enumerate() {
            // Always try the first start node, even if time is up.
            if search.edges_left == 0 || (tried > 0 && self.transactions.budget.is_time_over()) {
                return best.map_or(CycleSearch::OverBudget, CycleSearch::Cycle);
            }
            let edges_visited = edges_at_first - search.edges_left;
            let has_tried_enough = tried >= STARTS_MAX || edges_visited > EDGES_FOR_SHORTER_MAX;
            if has_tried_enough && best.is_some() {
                break;
            }

            let Some(steps) = self.cycle_through(cycles, *start, search) else { continue };
            if best.as_ref().is_none_or(|best| steps.len() < best.len()) {
                best = Some(steps);
            }
            // No cycle is shorter than two steps. For cycles with one anti-dependency (G-single),
            // we take the first one we find.
            if best.as_ref().is_some_and(|best| best.len() == 2 || is_single_rw) {
                break;
            }
        }

        match best {
            Some(steps) => CycleSearch::Cycle(steps),
            // We form the components for G-single with any number of anti-dependencies, so a
            // component may have no cycle with exactly one. We know that for sure once we have
            // tried every start node within the budget.
            None if is_single_rw && search.edges_left > 0 => CycleSearch::Acyclic,
            None => CycleSearch::OverBudget,
        }
    }

    /// Finds a dependency from `node` to a transaction that completed before `node` was invoked.
    /// Such a pair can join a long history into one component, which would be slow to search.
    fn cycle_back_in_time(&self, cycles: Cycles, node: Node) -> Option<Vec<Step>> {
        if cycles.order != Order::RealTime {
            return None;
        }

        let txns = self.transactions;
        let edge = self.edges(node).iter().find(|edge| {
            txns.ends[edge.to as usize] < txns.begins[node as usize]
                && (edge.kind() != RW || cycles.rw_edges != RwEdges::None)
                && (edge.kind() != WR || cycles.reads)
        })?;

        Some(rotated(vec![
            Step { from: node, to: edge.to, how: edge.dependency() },
            Step { from: edge.to, to: node, how: Dependency::RealTime },
        ]))
    }

    /// Finds a shortest cycle in the class `cycles` through `start`, by breadth-first search within
    /// the component that `search` has marked. The visited edges are charged to `search`.
    fn cycle_through(
        &self,
        cycles: Cycles,
        start: Node,
        search: &mut SearchMemory,
    ) -> Option<Vec<Step>> {
        // If no two anti-dependencies may be adjacent, the cycle cannot both begin and end with one, so
        // none may come first. That loses no cycle: each has another kind of edge, and the caller also
        // starts from the other nodes.
        let first = Visit { node: start, is_rw_barred: cycles.rw_edges == RwEdges::Apart };
        let mut queue = VecDeque::from([first]);
        let mut later = LaterTransactions::new(self, cycles.order);
        // Giving this search a new ID makes everything that earlier searches reached count as
        // unreached.
        search.round += 1;

        while let Some(from) = queue.pop_front() {
            let successors = self.successors(cycles, from, &mut later);
            let work = self.edges(from.node).len() + successors.len();
            search.edges_left = search.edges_left.saturating_sub(work as u64);

            for (to, how) in successors {
                let component = search.component_of[self.position(to.node) as usize];
                let reached = &mut search.reached[self.visit_index(to)];
                // Skip nodes that are outside the component, or that this search already reached.
                if component != search.component || reached.round == search.round {
                    continue;
                }

                *reached = Predecessor { round: search.round, from, how };
                if to.node == start {
                    return Some(self.trace_cycle(first, to, search));
                }
                queue.push_back(to);
            }
        }
        None
    }

    /// Returns the steps that can continue a cycle in the class `cycles`: the stored edges that the
    /// class allows, plus session or real-time edges.
    ///
    /// A class allows either no anti-dependencies (rw edges), `One`, any number that are `Apart`
    /// (never two in a row), or `Any`. To enforce this, `is_rw_barred` marks the targets whose next
    /// step must not be an anti-dependency.
    fn successors(
        &self,
        cycles: Cycles,
        from: Visit,
        later: &mut LaterTransactions<'_, '_, '_>,
    ) -> Vec<(Visit, Dependency)> {
        // After a non-rw edge, an rw edge is allowed again, unless the cycle may have only one and
        // has already used it.
        let stays_barred = from.is_rw_barred && cycles.rw_edges == RwEdges::One;

        let mut successors = Vec::new();
        for edge in self.edges(from.node) {
            let is_rw_barred = match (edge.kind(), cycles.rw_edges) {
                (WW, _) => stays_barred,
                (WR, _) if cycles.reads => stays_barred,
                (RW, RwEdges::Any) => false,
                (RW, RwEdges::One | RwEdges::Apart) if !from.is_rw_barred => true,
                // The class does not allow this edge here.
                _ => continue,
            };
            successors.push((Visit { node: edge.to, is_rw_barred }, edge.dependency()));
        }

        later.each_after(from.node, stays_barred, |node, how| {
            successors.push((Visit { node, is_rw_barred: stays_barred }, how));
        });
        successors
    }

    /// Returns an index for a visit. Each transaction has two, one for each way it can be reached.
    fn visit_index(&self, visit: Visit) -> usize {
        2 * self.position(visit.node) as usize + usize::from(visit.is_rw_barred)
    }

    /// Reconstructs the cycle from the edges that the search recorded.
    fn trace_cycle(&self, first: Visit, last: Visit, search: &SearchMemory) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut to = last;
        loop {
            let Predecessor { from, how, .. } = search.reached[self.visit_index(to)];
            steps.push(Step { from: from.node, to: to.node, how });
            if from == first {
                break;
            }
            to = from;
        }

        steps.reverse();
        rotated(steps)
    }
}

/// The state in which every edge except an anti-dependency enters a transaction in an
/// [`ExpandedGraph`].
const PLAIN: u32 = 0;

/// The state in which an anti-dependency enters a transaction, when two anti-dependencies must not
/// be adjacent.
const AFTER_RW: u32 = 1;

/// A plain graph for finding components, with explicit edges for session order or real time.
///
/// To forbid adjacent anti-dependencies, each transaction has a second state that rw edges enter
/// and no rw edge leaves. Each state is a vertex. After them come the completion vertices that
/// encode real time.
struct ExpandedGraph<'g, 't, 'h> {
    graph: &'g Graph<'t, 'h>,
    /// The number of states per transaction.
    states: u32,
    vertex_count: u32,
    edges: Vec<(u32, u32)>,
}

impl<'g, 't, 'h> ExpandedGraph<'g, 't, 'h> {
    fn new(graph: &'g Graph<'t, 'h>, cycles: Cycles) -> Self {
        let states = if cycles.rw_edges == RwEdges::Apart { 2 } else { 1 };
        let vertex_count = states * graph.nodes.len() as u32;
        ExpandedGraph { graph, states, vertex_count, edges: Vec::new() }
    }

    #[inline]
    fn vertex(&self, node: Node, state: u32) -> u32 {
        self.states * self.graph.position(node) + state
    }

    fn add_from_every_state(&mut self, from: Node, to_vertex: u32) {
        for state in 0..self.states {
            self.edges.push((self.vertex(from, state), to_vertex));
        }
    }

    fn add_dependencies(&mut self, cycles: Cycles) {
        let graph = self.graph;
        for from in graph.nodes.iter().copied() {
            for edge in graph.edges(from) {
                match (edge.kind(), cycles.rw_edges) {
                    (WR, _) if !cycles.reads => {}
                    (WW | WR, _) | (RW, RwEdges::Any) => {
                        self.add_from_every_state(from, self.vertex(edge.to, PLAIN));
                    }
                    (RW, RwEdges::Apart) => {
                        self.edges.push((self.vertex(from, PLAIN), self.vertex(edge.to, AFTER_RW)));
                    }
                    _ => {}
                }
            }
        }
    }

    fn add_sessions(&mut self) {
        let graph = self.graph;
        for session in graph.sessions.values() {
            for pair in session.windows(2) {
                self.add_from_every_state(pair[0], self.vertex(pair[1], PLAIN));
            }
        }
    }

    /// Adds real-time order: a path from each transaction to all transactions invoked after it
    /// completed.
    ///
    /// Direct edges would need quadratic space, so each completion gets its own vertex. That vertex
    /// has an edge from its transaction, an edge to the next completion, and an edge to each
    /// transaction that was invoked between these two completions.
    ///
    /// If rw edges must not be adjacent, a transaction has two vertices: one that rw edges enter,
    /// and `PLAIN` for all other edges. Real-time edges leave from both.
    fn add_real_time(&mut self) {
        let graph = self.graph;
        let Transactions { begins, ends, .. } = graph.transactions;

        let mut completed: Vec<Node> = graph.nodes.to_vec();
        completed.retain(|node| ends[*node as usize] != NEVER);
        completed.sort_unstable_by_key(|node| ends[*node as usize]);
        let Some(first_end) = completed.first().map(|node| ends[*node as usize]) else { return };

        // The nodes are ordered by invocation. A node invoked before the first completion follows
        // no other node.
        let invoked = graph.nodes.iter().copied();
        let mut invoked = invoked.skip_while(|node| begins[*node as usize] < first_end).peekable();

        for (index, node) in completed.iter().enumerate() {
            let completion = self.vertex_count + index as u32;
            self.add_from_every_state(*node, completion);

            let next_end = completed.get(index + 1).map(|next| ends[*next as usize]);
            if next_end.is_some() {
                self.edges.push((completion, completion + 1));
            }

            let is_before_next =
                |node: &Node| next_end.is_none_or(|end| begins[*node as usize] < end);
            while let Some(later) = invoked.next_if(is_before_next) {
                self.edges.push((completion, self.vertex(later, PLAIN)));
            }
        }
        self.vertex_count += completed.len() as u32;
    }

    /// Returns the transactions of some vertices, sorted. Drops the completion vertices, and merges
    /// each transaction's two states.
    fn transactions_of(&self, vertices: &[u32]) -> Vec<Node> {
        let positions = vertices.iter().map(|vertex| (vertex / self.states) as usize);
        let mut nodes: Vec<Node> =
            positions.filter_map(|position| self.graph.nodes.get(position).copied()).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

impl Transactions<'_> {
    /// Returns the objects that these transactions read or wrote, sorted.
    fn objects_used_by(&self, nodes: &[Node]) -> Vec<u32> {
        let mut objects = Vec::new();
        for node in nodes {
            let versions = self.reads.get(*node).iter().chain(self.writes.get(*node));
            objects.extend(versions.map(|version| self.object_index(*version)));
        }
        objects.sort_unstable();
        objects.dedup();
        objects
    }

    /// Calls `each` with the source and edge of every ww, wr and rw dependency that follows from an
    /// object's version order. A list whose reads contradict each other has no such order, so it
    /// has no dependencies.
    fn each_dependency(&self, object: u32, mut each: impl FnMut(Node, Edge)) {
        assert!(self.versions.len() < 1 << 30, "a version fits beside the kind of an edge");
        let object = &self.objects[object as usize];
        if object.is_incompatible {
            return;
        }

        let mut emit = |from: Node, to: Node, kind: u32, version: Version| {
            if from != to && from != NO_TRANSACTION && to != NO_TRANSACTION {
                each(from, Edge::new(to, kind, version));
            }
        };

        for (position, version) in object.order.iter().copied().enumerate() {
            let writer = self.writer(version);
            let readers = self.readers.get(version);
            for reader in readers {
                emit(writer, *reader, WR, version);
            }

            // Only the first `object.known` versions have a certain order; for the rest, the order
            // is assumed. The last certain version precedes all the rest, so it gets edges to many
            // of them.
            let is_last_known = position + 1 == object.known;
            let successor_count = if is_last_known { JOINED_MAX } else { 1 };
            for next in object.order[position + 1..].iter().copied().take(successor_count) {
                let next_writer = self.writer(next);
                emit(writer, next_writer, WW, next);
                for reader in readers {
                    emit(*reader, next_writer, RW, next);
                }
            }
        }
    }

    /// Adds an edge to the difference array if it points backwards in the schedule.
    fn count_backward_edge(&self, differences: &mut [i32], from: Node, to: Node) {
        let from_index = self.schedule_index[from as usize] as usize;
        let to_index = self.schedule_index[to as usize] as usize;
        if to_index < from_index {
            differences[to_index] += 1;
            differences[from_index + 1] -= 1;
        }
    }

    /// Computes the difference array of backward edges: +1 where an edge's span begins, and -1
    /// after it ends.
    fn backward_edges(&self) -> Vec<i32> {
        let mut differences = vec![0; self.schedule.len() + 1];
        for object in 0..self.objects.len() as u32 {
            self.each_dependency(object, |from, edge| {
                self.count_backward_edge(&mut differences, from, edge.to);
            });
        }

        let mut last_of_client: FxHashMap<ClientId, Node> = FxHashMap::default();
        for node in self.nodes() {
            if let Some(previous) = last_of_client.insert(self.client(node), node) {
                self.count_backward_edge(&mut differences, previous, node);
            }
        }

        self.count_backward_real_time(&mut differences);
        differences
    }

    /// Counts a real-time edge from each transaction to the first transaction in the schedule that
    /// was invoked after it completed. That edge spans its other backward real-time edges.
    fn count_backward_real_time(&self, differences: &mut [i32]) {
        let begin = |node: &Node| self.begins[*node as usize];
        // The scheduled transactions that were invoked later than all their predecessors in the
        // schedule.
        let mut latest: Vec<Node> = Vec::new();

        for node in &self.schedule {
            let end = self.ends[*node as usize];
            if latest.last().is_some_and(|last| end < begin(last)) {
                let invoked_later = latest[latest.partition_point(|other| begin(other) <= end)];
                self.count_backward_edge(differences, *node, invoked_later);
            }

            if latest.last().is_none_or(|last| begin(last) < begin(node)) {
                latest.push(*node);
            }
        }
    }
}

/// Returns the transactions that can be part of a cycle, ordered by invocation. Usually there are
/// only a few.
///
/// Every cycle has an edge that points backward in the trial schedule, so a transaction can only be
/// in a cycle if such an edge spans it.
fn candidates(transactions: &Transactions<'_>) -> Vec<Node> {
    let mut candidates = Vec::new();
    let mut spanning_edges = 0;
    for (node, difference) in transactions.schedule.iter().zip(transactions.backward_edges()) {
        spanning_edges += difference;
        if spanning_edges > 0 {
            candidates.push(*node);
        }
    }

    candidates.sort_unstable_by_key(|node| transactions.begins[*node as usize]);
    candidates
}

/// Rotates a cycle to begin at its first anti-dependency, or else at its earliest transaction.
pub(super) fn rotated(mut steps: Vec<Step>) -> Vec<Step> {
    let missed = steps.iter().position(Step::is_rw);
    let first = (0..steps.len()).min_by_key(|position| steps[*position].from);
    steps.rotate_left(missed.or(first).unwrap_or(0));
    steps
}

/// Enumerates a transaction's successors in session or real-time order. Each is returned once per
/// [`Visit::is_rw_barred`] value, which keeps a search linear.
struct LaterTransactions<'g, 't, 'h> {
    graph: &'g Graph<'t, 'h>,
    order: Order,
    /// For each session (`None` for real time) and `is_rw_barred` value, the index from which we
    /// have already returned all transactions.
    returned_from: FxHashMap<(Option<ClientId>, bool), usize>,
}

impl<'g, 't, 'h> LaterTransactions<'g, 't, 'h> {
    fn new(graph: &'g Graph<'t, 'h>, order: Order) -> Self {
        LaterTransactions { graph, order, returned_from: FxHashMap::default() }
    }

    /// Calls `each` with the transactions that follow `node` in its session or in real time,
    /// skipping any that an earlier call with the same `is_rw_barred` returned. A search can only
    /// reach each transaction once per flag value, so skipping repeats keeps it linear.
    fn each_after(
        &mut self,
        node: Node,
        is_rw_barred: bool,
        mut each: impl FnMut(Node, Dependency),
    ) {
        let txns = self.graph.transactions;
        // `node`'s successors are the transactions in `session` (or in all sessions, if that is
        // `None`) that were invoked after the time `after`.
        let (session, after, how) = match self.order {
            Order::Dependencies => return,
            Order::Sessions => {
                (Some(txns.client(node)), txns.begins[node as usize], Dependency::Session)
            }
            Order::RealTime => (None, txns.ends[node as usize], Dependency::RealTime),
        };
        let by_invocation = match session {
            Some(client) => self.graph.sessions[&client].as_slice(),
            None => self.graph.nodes,
        };

        // The successors start at `first`. Earlier calls already returned everything from `end` on.
        let first = by_invocation.partition_point(|other| txns.begins[*other as usize] <= after);
        let end = self.returned_from.entry((session, is_rw_barred)).or_insert(by_invocation.len());
        for other in by_invocation.get(first..*end).unwrap_or_default() {
            each(*other, how);
        }
        *end = first.min(*end);
    }
}
