//! The dependency graph of transactions, and the search for cycles in it (A. Adya, "Weak
//! Consistency", 1999).
//!
//! ```text
//!   ww  T1 wrote a version of x, T2 the next one
//!   wr  T1 wrote a version of x, T2 read it
//!   rw  T1 read a version of x, T2 wrote the next one (an anti-dependency)
//! ```
//!
//! Session order and real-time order are dependencies too. They are not stored as edges, because
//! they relate each transaction to all later ones.
//!
//! Versions whose order is unknown ([`super::orders`]) follow all versions whose order is known. So
//! the writer and the readers of the last known version precede each of their writers.

use rustc_hash::FxHashMap;

use super::components::strongly_connected;
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::rows::Rows;
use crate::checker::support::time::{LogicalTime, NEVER};
use crate::history::level::{Cycles, Order, RwEdges};
use crate::operation::ClientId;

/// The reason why one transaction (the source) must precede another (the target).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::checker) enum Dependency {
    /// The source wrote a version before this one, which the target wrote.
    Ww(Version),
    /// The source wrote this version, and the target read it.
    Wr(Version),
    /// An anti-dependency: the source read a version before this one, which the target wrote.
    Rw(Version),
    /// One client ran the source and then the target.
    Session,
    /// The source wrote the same object and was visible to `reader`, which read the target's
    /// version `read`.
    Superseded { reader: Node, read: Version },
    /// After its last write of a register, the source read this version of the target.
    Overwritten(Version),
    /// The source completed before the target was invoked.
    RealTime,
}

/// An edge of a cycle or path: `from` must precede `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::checker) struct Step {
    pub(super) from: Node,
    pub(super) to: Node,
    pub(super) how: Dependency,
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

/// How many versions of unknown order get an edge from the last known version. The rest follows
/// from the assumed order, and more edges would grow quadratically.
const JOINED_MAX: usize = 64;

/// The limit of edges that a cycle search may visit: a few seconds.
const EDGES_MAX: u64 = 10_000_000;

/// The number of start nodes tried for a short cycle. More starts could only shorten the cycle.
pub(super) const STARTS_MAX: usize = 64;

/// The limit of edges that these further starts may visit.
const SHORTER_MAX: u64 = 1_000_000;

/// A view of the dependencies that can be part of a cycle, under the version orders of the schedule. All
/// levels share the underlying [`Dependencies`].
pub(super) struct Graph<'t, 'h> {
    transactions: &'t Transactions<'h>,
    nodes: &'t [Node],
    sessions: &'t FxHashMap<ClientId, Vec<Node>>,
    positions: &'t [u32],
    edges: &'t Rows<Edge>,
}

/// The nodes and edges of a [`Graph`].
pub(super) struct Dependencies {
    /// The transactions that can be part of a cycle, ordered by invocation.
    nodes: Vec<Node>,
    sessions: FxHashMap<ClientId, Vec<Node>>,
    /// The index of each transaction in `nodes`. Meaningless for other transactions.
    positions: Vec<u32>,
    /// The outgoing edges, by index in `nodes`.
    edges: Rows<Edge>,
}

/// The scratch memory and remaining budget of a cycle search. All start nodes share it, because
/// clearing it for each would be quadratic.
pub(super) struct Search {
    /// The number of edges that may still be visited.
    left: u64,
    /// By node index: the number of the last component that contained the node.
    inside: Vec<u32>,
    sets: u32,
    /// By node index and state: the edge by which the latest search reached the node.
    reached: Vec<Predecessor>,
    starts: u32,
}

#[derive(Clone, Copy)]
struct Predecessor {
    round: u32,
    from: (Node, u8),
    how: Dependency,
}

/// The result of a cycle search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CycleSearch {
    Acyclic,
    Cycle(Vec<Step>),
    /// The search exceeded its budget.
    OverBudget,
}

impl Dependencies {
    fn of(transactions: &Transactions<'_>) -> Dependencies {
        let nodes = candidates(transactions);
        let mut sessions: FxHashMap<ClientId, Vec<Node>> = FxHashMap::default();
        let mut positions = vec![0; transactions.is_included.len()];
        for (position, node) in (0..).zip(&nodes) {
            let client = transactions.history.operations[*node as usize].client;
            sessions.entry(client).or_default().push(*node);
            positions[*node as usize] = position;
        }
        let is_candidate = |node: Node| nodes.get(positions[node as usize] as usize) == Some(&node);
        let of_node = |node: &Node| {
            let both = [transactions.reads.get(*node), transactions.writes.get(*node)].concat();
            both.into_iter().map(|version| transactions.versions[version as usize].object)
        };
        let mut objects: Vec<u32> = nodes.iter().flat_map(of_node).collect();
        objects.sort_unstable();
        objects.dedup();
        let mut edges: Vec<(u32, Edge)> = Vec::new();
        for object in objects {
            transactions.each_dependency(object, |from, edge| {
                if is_candidate(from) && is_candidate(edge.to) {
                    edges.push((positions[from as usize], edge));
                }
            });
        }
        let edges = Rows::of(nodes.len(), &edges);
        Dependencies { nodes, sessions, positions, edges }
    }
}

impl<'t, 'h> Graph<'t, 'h> {
    pub(super) fn of(transactions: &'t Transactions<'h>) -> Graph<'t, 'h> {
        let Dependencies { nodes, sessions, positions, edges } =
            transactions.dependencies.get_or_init(|| Dependencies::of(transactions));
        Graph { transactions, nodes, sessions, positions, edges }
    }

    /// The transactions that can be part of a cycle, ordered by invocation.
    pub(super) fn nodes(&self) -> &[Node] {
        self.nodes
    }

    fn edges(&self, from: Node) -> &[Edge] {
        self.edges.get(self.positions[from as usize])
    }

    /// Creates the scratch memory for a cycle search.
    pub(super) fn search(&self) -> Search {
        let nowhere = Predecessor { round: 0, from: (NO_TRANSACTION, 0), how: Dependency::Session };
        let reached = vec![nowhere; 2 * self.nodes.len()];
        let inside = vec![0; self.nodes.len()];
        Search { left: EDGES_MAX, inside, sets: 0, reached, starts: 0 }
    }

    /// Searches each strongly connected component for a forbidden cycle.
    pub(super) fn find(&self, cycles: Cycles) -> impl Iterator<Item = CycleSearch> {
        let mut search = None;
        let found = self.candidate_components(cycles).into_iter().map(move |component| {
            self.shortest(cycles, &component, search.get_or_insert_with(|| self.search()))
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

    /// Returns the strongly connected components of the edges that `cycles` may use.
    pub(super) fn components(&self, cycles: Cycles) -> Vec<Vec<Node>> {
        // To forbid adjacent anti-dependencies, each node has a second state that an rw edge enters
        // and no rw edge leaves.
        let states = if cycles.rw_edges == RwEdges::Apart { 2 } else { 1 };
        let nodes = self.nodes.len() as u32;
        let position = |node: &Node| self.positions[*node as usize];
        let mut edges: Vec<(u32, u32)> = Vec::new();
        for from in 0..nodes {
            for edge in self.edges.get(from) {
                for state in 0..states {
                    let next = match (edge.label & 3, cycles.rw_edges) {
                        (WW, _) => 0,
                        (WR, _) if cycles.reads => 0,
                        (RW, RwEdges::Any) => 0,
                        (RW, RwEdges::Apart) if state == 0 && !is_seeded(Bug::AllowsLongFork) => 1,
                        _ => continue,
                    };
                    edges.push((states * from + state, states * position(&edge.to) + next));
                }
            }
        }
        let mut count = states * nodes;
        let mut order = |from: u32, to: u32| {
            edges.extend((0..states).map(|state| (states * from + state, states * to)));
        };
        match cycles.order {
            Order::Dependencies => {}
            Order::Sessions => {
                for session in self.sessions.values() {
                    session
                        .windows(2)
                        .for_each(|pair| order(position(&pair[0]), position(&pair[1])));
                }
            }
            Order::RealTime => {
                // Encode real time in linear space: each completion is a node that follows its
                // transaction and precedes the next completion and all transactions invoked before
                // that one.
                let ends = &self.transactions.ends;
                let mut ended: Vec<Node> = self.nodes.to_vec();
                ended.retain(|node| ends[*node as usize] != NEVER);
                ended.sort_unstable_by_key(|node| ends[*node as usize]);
                let mut begun = self.nodes.iter().peekable();
                let begins = |node: &Node| self.transactions.begins[*node as usize];
                while begun
                    .next_if(|node| {
                        ended.first().is_none_or(|end| begins(node) < ends[*end as usize])
                    })
                    .is_some()
                {}
                for (at, node) in ended.iter().enumerate() {
                    let end = count + at as u32;
                    edges.extend((0..states).map(|state| (states * position(node) + state, end)));
                    if let Some(next) = ended.get(at + 1) {
                        edges.push((end, end + 1));
                        while let Some(later) =
                            begun.next_if(|node| begins(node) < ends[*next as usize])
                        {
                            edges.push((end, states * position(later)));
                        }
                    }
                }
                if let Some(last) = ended.len().checked_sub(1) {
                    edges
                        .extend(begun.map(|later| (count + last as u32, states * position(later))));
                }
                count += ended.len() as u32;
            }
        }
        let components = strongly_connected(&Rows::of(count as usize, &edges));
        // Drop the completion nodes, and merge the two states of a transaction.
        let members = components.into_iter().map(|component| {
            let positions = component
                .into_iter()
                .map(|index| index / states)
                .filter(|position| *position < nodes);
            let mut nodes: Vec<Node> =
                positions.map(|position| self.nodes[position as usize]).collect();
            nodes.sort_unstable();
            nodes.dedup();
            nodes
        });
        members.collect()
    }

    /// Finds a short cycle within one component.
    pub(super) fn shortest(
        &self,
        cycles: Cycles,
        component: &[Node],
        search: &mut Search,
    ) -> CycleSearch {
        if let Some(pair) = component.iter().find_map(|node| self.back_in_time(cycles, *node)) {
            return CycleSearch::Cycle(pair);
        }
        search.sets += 1;
        for node in component {
            search.inside[self.positions[*node as usize] as usize] = search.sets;
        }
        let mut best: Option<Vec<Step>> = None;
        let left = search.left;
        for (tried, node) in component.iter().enumerate() {
            if search.left == 0 || tried > 0 && self.transactions.budget.is_time_over() {
                return best.map_or(CycleSearch::OverBudget, CycleSearch::Cycle);
            }
            let is_enough = tried >= STARTS_MAX || left - search.left > SHORTER_MAX;
            if is_enough && best.is_some() {
                break;
            }
            let Some(steps) = self.from(cycles, *node, search) else { continue };
            if best.as_ref().is_none_or(|best| steps.len() < best.len()) {
                best = Some(steps);
            }
            if best.as_ref().is_some_and(|best| best.len() == 2 || cycles.rw_edges == RwEdges::One)
            {
                break;
            }
        }
        match best {
            Some(steps) => CycleSearch::Cycle(steps),
            // Only after trying every start node is it certain that no G-single cycle exists.
            None if cycles.rw_edges == RwEdges::One && search.left > 0 => CycleSearch::Acyclic,
            None => CycleSearch::OverBudget,
        }
    }

    /// Finds a dependency of `node` on a transaction that completed before `node` was invoked. Such
    /// a pair can join a long history into one component, which would be slow to search.
    fn back_in_time(&self, cycles: Cycles, node: Node) -> Option<Vec<Step>> {
        if cycles.order != Order::RealTime {
            return None;
        }
        let txns = self.transactions;
        let back = |edge: &&Edge| {
            txns.ends[edge.to as usize] < txns.begins[node as usize]
                && (edge.label & 3 != RW || cycles.rw_edges != RwEdges::None)
                && (edge.label & 3 != WR || cycles.reads)
        };
        let edge = self.edges(node).iter().find(back)?;
        let (to, how) = (edge.to, dependency(edge.label));
        let back = Step { from: to, to: node, how: Dependency::RealTime };
        Some(rotated(vec![Step { from: node, to, how }, back]))
    }

    /// Finds a shortest cycle through `start` by breadth-first search.
    fn from(&self, cycles: Cycles, start: Node, search: &mut Search) -> Option<Vec<Step>> {
        // State 1 means that no anti-dependency may follow: directly (`Apart`) or at all (`One`).
        // The search starts in that state for `Apart`, so the cycle cannot both begin and end with
        // one.
        let first = u8::from(cycles.rw_edges == RwEdges::Apart);
        search.starts += 1;
        let round = search.starts;
        let mut queue = std::collections::VecDeque::from([(start, first)]);
        let mut later = Successors::new(self, cycles.order);
        while let Some((node, state)) = queue.pop_front() {
            let mut successors: Vec<(Node, u8, Dependency)> = Vec::new();
            for edge in self.edges(node) {
                search.left = search.left.saturating_sub(1);
                let next = match (edge.label & 3, cycles.rw_edges, state) {
                    (WW, RwEdges::One, _) => state,
                    (WR, RwEdges::One, _) if cycles.reads => state,
                    (WW, ..) => 0,
                    (WR, ..) if cycles.reads => 0,
                    (RW, RwEdges::Any, _) => 0,
                    (RW, RwEdges::One | RwEdges::Apart, 0) => 1,
                    _ => continue,
                };
                successors.push((edge.to, next, dependency(edge.label)));
            }
            let next = if cycles.rw_edges == RwEdges::One { state } else { 0 };
            later.of(node, next, |to, how| successors.push((to, next, how)));
            search.left = search.left.saturating_sub(successors.len() as u64);
            for (to, next, how) in successors {
                let position = self.positions[to as usize] as usize;
                let reached = &mut search.reached[2 * position + usize::from(next)];
                if search.inside[position] != search.sets || reached.round == round {
                    continue;
                }
                *reached = Predecessor { round, from: (node, state), how };
                if to != start {
                    queue.push_back((to, next));
                    continue;
                }
                return Some(self.trace_cycle(start, (to, next), first, search));
            }
        }
        None
    }

    /// Reconstructs the cycle from the edges that the search recorded.
    fn trace_cycle(&self, start: Node, end: (Node, u8), first: u8, search: &Search) -> Vec<Step> {
        let (mut steps, mut at) = (Vec::new(), end);
        loop {
            let position = self.positions[at.0 as usize] as usize;
            let Predecessor { from, how, .. } = search.reached[2 * position + usize::from(at.1)];
            steps.push(Step { from: from.0, to: at.0, how });
            at = from;
            if at == (start, first) {
                break;
            }
        }
        steps.reverse();
        rotated(steps)
    }
}

impl Transactions<'_> {
    /// Calls `each` with the source and edge of every dependency of an object.
    fn each_dependency(&self, object: u32, mut each: impl FnMut(Node, Edge)) {
        assert!(self.versions.len() < 1 << 30, "a version fits beside the kind of an edge");
        let writer = |version: Version| self.versions[version as usize].by;
        let mut push = |from: Node, to: Node, kind: u32, version: Version| {
            if from != to && from != NO_TRANSACTION && to != NO_TRANSACTION {
                each(from, Edge { to, label: version << 2 | kind });
            }
        };
        let object = &self.objects[object as usize];
        if object.is_incompatible {
            return;
        }
        for (position, version) in object.order.iter().copied().enumerate() {
            let readers = self.readers.get(version);
            readers.iter().for_each(|reader| push(writer(version), *reader, WR, version));
            // The last known version precedes all versions of unknown order.
            let next = if position + 1 == object.known { JOINED_MAX } else { 1 };
            for next in object.order[position + 1..].iter().take(next) {
                push(writer(version), writer(*next), WW, *next);
                readers.iter().for_each(|reader| push(*reader, writer(*next), RW, *next));
            }
        }
    }

    /// Adds an edge to the difference array if it points backwards in the schedule.
    fn count_backward_edge(&self, back: &mut [i32], from: Node, to: Node) {
        let [from, to] = [from, to].map(|node| self.schedule_index[node as usize] as usize);
        if to < from {
            back[to] += 1;
            back[from + 1] -= 1;
        }
    }

    /// Computes the difference array of backward edges: +1 where one's span begins, -1 after its
    /// end.
    fn backward_edges(&self) -> Vec<i32> {
        let Transactions { done, begins, ends, .. } = self;
        let mut back = vec![0; done.len() + 1];
        for object in 0..self.objects.len() as u32 {
            self.each_dependency(object, |from, edge| {
                self.count_backward_edge(&mut back, from, edge.to);
            });
        }
        let mut last_of: FxHashMap<ClientId, Node> = FxHashMap::default();
        let count = self.is_included.len() as Node;
        for node in (0..count).filter(|node| self.is_included[*node as usize]) {
            let client = self.history.operations[node as usize].client;
            if let Some(last) = last_of.insert(client, node) {
                self.count_backward_edge(&mut back, last, node);
            }
        }
        // The scheduled transactions that were invoked later than all before them.
        let mut latest: Vec<Node> = Vec::new();
        for node in done {
            let begin = |node: &Node| begins[*node as usize];
            let end = ends[*node as usize];
            if latest.last().is_some_and(|latest| end < begin(latest)) {
                let later = latest[latest.partition_point(|latest| begin(latest) <= end)];
                self.count_backward_edge(&mut back, *node, later);
            }
            if latest.last().is_none_or(|latest| begin(latest) < begin(node)) {
                latest.push(*node);
            }
        }
        back
    }
}

/// Returns the transactions that can be part of a cycle, ordered by invocation. Usually there are
/// few.
///
/// Every cycle has an edge that points backwards in the trial schedule. Only transactions that such
/// an edge spans can be in a cycle.
fn candidates(transactions: &Transactions<'_>) -> Vec<Node> {
    let Transactions { done, begins, .. } = transactions;
    let back = transactions.backward_edges();
    let mut over = 0;
    let is_candidate = |(node, change): (&Node, &i32)| {
        over += change;
        (over > 0).then_some(*node)
    };
    let mut candidates: Vec<Node> = done.iter().zip(&back).filter_map(is_candidate).collect();
    candidates.sort_unstable_by_key(|node| begins[*node as usize]);
    candidates
}

/// Rotates a cycle to begin at its first anti-dependency, or else at its earliest transaction.
pub(super) fn rotated(mut steps: Vec<Step>) -> Vec<Step> {
    let missed = steps.iter().position(|step| matches!(step.how, Dependency::Rw(_)));
    let first = (0..steps.len()).min_by_key(|position| steps[*position].from);
    steps.rotate_left(missed.or(first).unwrap_or(0));
    steps
}

fn dependency(label: u32) -> Dependency {
    match label & 3 {
        WR => Dependency::Wr(label >> 2),
        RW => Dependency::Rw(label >> 2),
        _ => Dependency::Ww(label >> 2),
    }
}

/// Enumerates the successors by session or real-time order. Each is returned once per state, which
/// keeps a search linear.
struct Successors<'g, 't, 'h> {
    graph: &'g Graph<'t, 'h>,
    order: Order,
    /// For each session (`None` for real time) and state: the index from which all were returned.
    given: FxHashMap<(Option<ClientId>, u8), usize>,
}

impl<'g, 't, 'h> Successors<'g, 't, 'h> {
    fn new(graph: &'g Graph<'t, 'h>, order: Order) -> Self {
        Successors { graph, order, given: FxHashMap::default() }
    }

    fn of(&mut self, node: Node, state: u8, mut each: impl FnMut(Node, Dependency)) {
        let txns = self.graph.transactions;
        let begins = |other: &Node| -> LogicalTime { txns.begins[*other as usize] };
        let (all, session, after, how) = match self.order {
            Order::Dependencies => return,
            Order::Sessions => {
                let client = txns.history.operations[node as usize].client;
                let begin = txns.begins[node as usize];
                (self.graph.sessions[&client].as_slice(), Some(client), begin, Dependency::Session)
            }
            Order::RealTime => {
                (self.graph.nodes, None, txns.ends[node as usize], Dependency::RealTime)
            }
        };
        let given = self.given.entry((session, state)).or_insert(all.len());
        let from = all.partition_point(|other| begins(other) <= after);
        for other in all.get(from..*given).unwrap_or_default() {
            each(*other, how);
        }
        *given = from.min(*given);
    }
}
