//! The graph of dependencies: which transaction must come before which, and how that is known
//! (A. Adya, "Weak Consistency", 1999).
//!
//! ```text
//!   ww  T1 wrote a version of x, T2 the next one
//!   wr  T1 wrote a version of x, T2 read it
//!   rw  T1 read a version of x, T2 wrote the next one: T1 missed it
//! ```
//!
//! Besides, transactions are ordered by their session, or by real time if one ended before the other
//! began. Nobody stores that: it is a relation of each with all later ones.
//!
//! Versions of which no order is known ([`super::orders`]) all come behind those of which it is, so
//! whoever wrote or read the last known one comes before each of their writers.

use std::cell::OnceCell;
use std::ops::Range;

use rustc_hash::FxHashMap;

use super::components::strongly_connected;
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::checker::search::is_time_over;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::rows::Rows;
use crate::checker::support::time::{LogicalTime, NEVER};
use crate::history::level::{Cycles, Missed, Order};
use crate::operation::ClientId;

/// How one transaction is known to come before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::checker) enum Dependency {
    /// It wrote a version before this one.
    Ww(Version),
    /// It wrote this version, which the other one read.
    Wr(Version),
    /// It missed this version.
    Rw(Version),
    /// One client made both, this one first.
    Session,
    /// It wrote the same object and was visible to `reader`, which read this version of the other one.
    Superseded { reader: Node, read: Version },
    /// After its last write of a register it read a value of the other one, whose version is this.
    Overwritten(Version),
    /// It ended before the other one began.
    RealTime,
}

/// One dependency of a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::checker) struct Step {
    pub(super) from: Node,
    pub(super) to: Node,
    pub(super) how: Dependency,
}

/// An edge, packed: there are millions.
#[derive(Clone, Copy, Debug)]
struct Edge {
    to: Node,
    /// A version, and below it one of the kinds.
    label: u32,
}

const WW: u32 = 0;
const WR: u32 = 1;
const RW: u32 = 2;

/// Of the versions without a known order, so many are joined to the last known one. Each further pair
/// follows from the order that is taken for theirs, and pairs grow with the square.
const JOINED_MAX: usize = 64;

/// What a search for a cycle may cost, counted in edges that are looked at: some seconds.
const EDGES_MAX: u64 = 10_000_000;

/// A search for a short cycle begins at so many transactions at most. A cycle exists wherever it
/// begins; more beginnings only make it shorter.
pub(super) const BEGINNINGS_MAX: usize = 64;

/// What these may cost, counted as above.
const SHORTER_MAX: u64 = 1_000_000;

/// The dependencies of a history that may be part of a cycle, for one order of the versions. The
/// transactions keep them, as they are the same for all levels.
pub(super) struct Graph<'t, 'h> {
    transactions: &'t Transactions<'h>,
    nodes: &'t [Node],
    sessions: &'t FxHashMap<ClientId, Vec<Node>>,
    places: &'t [u32],
    edges: &'t Rows<Edge>,
    /// What it costs to make it and to look at it once.
    pub(super) cost: usize,
}

/// What a graph is made of.
pub(super) struct Dependencies {
    /// The transactions that may be part of a cycle, by their beginnings, and those of each client.
    nodes: Vec<Node>,
    sessions: FxHashMap<ClientId, Vec<Node>>,
    /// Where each transaction stands in `nodes`, if it does.
    places: Vec<u32>,
    /// Of each place.
    edges: Rows<Edge>,
    /// How many transactions and versions were looked at to find them.
    cost: usize,
}

/// The memory of a search for cycles, and what it may still cost. All beginnings of a search share it:
/// there may be a million, and each may reach a million transactions.
pub(super) struct Search {
    /// Edges that may still be looked at.
    left: u64,
    /// By place: the last set of transactions that led to one another and had this one.
    inside: Vec<u32>,
    sets: u32,
    /// By place and state: how the last beginning that came there did.
    reached: Vec<Reached>,
    beginnings: u32,
}

#[derive(Clone, Copy)]
struct Reached {
    beginning: u32,
    from: (Node, u8),
    how: Dependency,
}

/// Whether there is a cycle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Nothing,
    Cycle(Vec<Step>),
    /// To find out takes too long.
    TooLarge,
}

impl Dependencies {
    fn of(transactions: &Transactions<'_>) -> Dependencies {
        let nodes = suspects(transactions);
        let mut sessions: FxHashMap<ClientId, Vec<Node>> = FxHashMap::default();
        let mut places = vec![0; transactions.takes_part.len()];
        for (place, node) in (0..).zip(&nodes) {
            let client = transactions.history.operations[*node as usize].client;
            sessions.entry(client).or_default().push(*node);
            places[*node as usize] = place;
        }
        let is_suspect = |node: Node| nodes.get(places[node as usize] as usize) == Some(&node);
        let of_node = |node: &Node| {
            let both = [transactions.reads.get(*node), transactions.writes.get(*node)].concat();
            both.into_iter().map(|version| transactions.versions[version as usize].object)
        };
        let mut objects: Vec<u32> = nodes.iter().flat_map(of_node).collect();
        objects.sort_unstable();
        objects.dedup();
        let mut edges: Vec<(u32, Edge)> = Vec::new();
        // A place in the schedule is passed a lot faster.
        let mut cost = nodes.len() + transactions.done.len() / 64;
        for object in objects {
            let all = 0..transactions.objects[object as usize].order.len();
            cost += all.len();
            transactions.each_dependency(object, all, |from, edge| {
                if is_suspect(from) && is_suspect(edge.to) {
                    edges.push((places[from as usize], edge));
                }
            });
        }
        let edges = Rows::of(nodes.len(), &edges);
        Dependencies { nodes, sessions, places, edges, cost }
    }
}

impl<'t, 'h> Graph<'t, 'h> {
    pub(super) fn of(transactions: &'t Transactions<'h>) -> Graph<'t, 'h> {
        let Dependencies { nodes, sessions, places, edges, cost } =
            transactions.dependencies.get_or_init(|| Dependencies::of(transactions));
        Graph { transactions, nodes, sessions, places, edges, cost: *cost }
    }

    /// The transactions that may be part of a cycle, by their beginnings.
    pub(super) fn nodes(&self) -> &[Node] {
        self.nodes
    }

    fn edges(&self, from: Node) -> &[Edge] {
        self.edges.get(self.places[from as usize])
    }

    /// The memory of a search that has not begun.
    pub(super) fn search(&self) -> Search {
        let nowhere = Reached { beginning: 0, from: (NO_TRANSACTION, 0), how: Dependency::Session };
        let reached = vec![nowhere; 2 * self.nodes.len()];
        let inside = vec![0; self.nodes.len()];
        Search { left: EDGES_MAX, inside, sets: 0, reached, beginnings: 0 }
    }

    /// Looks for a cycle that a level forbids in each set of transactions that lead to one another, and
    /// gives what it found where that is not nothing.
    pub(super) fn find(&self, cycles: Cycles) -> impl Iterator<Item = Found> {
        let mut search = None;
        let found = self.tangles(cycles).into_iter().map(move |component| {
            self.shortest(cycles, &component, search.get_or_insert_with(|| self.search()))
        });
        found.filter(|found| *found != Found::Nothing)
    }

    /// The sets of transactions among which there may be a cycle that a level forbids.
    fn tangles(&self, cycles: Cycles) -> Vec<Vec<Node>> {
        match cycles.missed {
            // A cycle that misses one write at most is also one that misses any number.
            Missed::One => self.tangled(Cycles { missed: Missed::Any, ..cycles }),
            _ => self.tangled(cycles),
        }
    }

    /// The sets of transactions that lead to one another, each with its nodes.
    pub(super) fn tangled(&self, cycles: Cycles) -> Vec<Vec<Node>> {
        // Behind an anti-dependency, a node is another one, from which no second one leads.
        let states = if cycles.missed == Missed::Apart { 2 } else { 1 };
        let nodes = self.nodes.len() as u32;
        let place = |node: &Node| self.places[*node as usize];
        let mut edges: Vec<(u32, u32)> = Vec::new();
        for from in 0..nodes {
            for edge in self.edges.get(from) {
                for state in 0..states {
                    let next = match (edge.label & 3, cycles.missed) {
                        (WW, _) => 0,
                        (WR, _) if cycles.reads => 0,
                        (RW, Missed::Any) => 0,
                        (RW, Missed::Apart) if state == 0 && !is_seeded(Bug::AllowsLongFork) => 1,
                        _ => continue,
                    };
                    edges.push((states * from + state, states * place(&edge.to) + next));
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
                    session.windows(2).for_each(|pair| order(place(&pair[0]), place(&pair[1])));
                }
            }
            Order::RealTime => {
                // Each end is a node: it comes after its transaction and before the next end, and
                // before all that begin until then.
                let ends = &self.transactions.ends;
                let mut ended: Vec<Node> = self.nodes.to_vec();
                ended.retain(|node| ends[*node as usize] != NEVER);
                ended.sort_unstable_by_key(|node| ends[*node as usize]);
                let mut begun = self.nodes.iter().peekable();
                let begins = |node: &Node| self.transactions.begins[*node as usize];
                while begun
                    .next_if(|it| ended.first().is_none_or(|end| begins(it) < ends[*end as usize]))
                    .is_some()
                {}
                for (at, node) in ended.iter().enumerate() {
                    let end = count + at as u32;
                    edges.extend((0..states).map(|state| (states * place(node) + state, end)));
                    if let Some(next) = ended.get(at + 1) {
                        edges.push((end, end + 1));
                        while let Some(later) =
                            begun.next_if(|it| begins(it) < ends[*next as usize])
                        {
                            edges.push((end, states * place(later)));
                        }
                    }
                }
                if let Some(last) = ended.len().checked_sub(1) {
                    edges.extend(begun.map(|later| (count + last as u32, states * place(later))));
                }
                count += ended.len() as u32;
            }
        }
        let components = strongly_connected(&Rows::of(count as usize, &edges));
        // Without the ends, and each transaction once.
        let members = components.into_iter().map(|component| {
            let places = component.into_iter().map(|it| it / states).filter(|place| *place < nodes);
            let mut nodes: Vec<Node> = places.map(|place| self.nodes[place as usize]).collect();
            nodes.sort_unstable();
            nodes.dedup();
            nodes
        });
        members.collect()
    }

    /// A short cycle among transactions that lead to one another.
    pub(super) fn shortest(
        &self,
        cycles: Cycles,
        component: &[Node],
        search: &mut Search,
    ) -> Found {
        if let Some(pair) = component.iter().find_map(|node| self.back_in_time(cycles, *node)) {
            return Found::Cycle(pair);
        }
        search.sets += 1;
        for node in component {
            search.inside[self.places[*node as usize] as usize] = search.sets;
        }
        let mut best: Option<Vec<Step>> = None;
        let left = search.left;
        for (tried, node) in component.iter().enumerate() {
            if search.left == 0 || tried > 0 && is_time_over() {
                return best.map_or(Found::TooLarge, Found::Cycle);
            }
            let is_enough = tried >= BEGINNINGS_MAX || left - search.left > SHORTER_MAX;
            if is_enough && best.is_some() {
                break;
            }
            let Some(steps) = self.from(cycles, *node, search) else { continue };
            if best.as_ref().is_none_or(|best| steps.len() < best.len()) {
                best = Some(steps);
            }
            if best.as_ref().is_some_and(|best| best.len() == 2 || cycles.missed == Missed::One) {
                break;
            }
        }
        match best {
            Some(steps) => Found::Cycle(steps),
            // That there is none with a single anti-dependency is known when all were tried.
            None if cycles.missed == Missed::One && search.left > 0 => Found::Nothing,
            None => Found::TooLarge,
        }
    }

    /// A transaction that must come before one that had ended when it began. In a long history such
    /// pairs tie everything between them together, and to search that would take long.
    fn back_in_time(&self, cycles: Cycles, node: Node) -> Option<Vec<Step>> {
        if cycles.order != Order::RealTime {
            return None;
        }
        let it = self.transactions;
        let back = |edge: &&Edge| {
            it.ends[edge.to as usize] < it.begins[node as usize]
                && (edge.label & 3 != RW || cycles.missed != Missed::None)
                && (edge.label & 3 != WR || cycles.reads)
        };
        let edge = self.edges(node).iter().find(back)?;
        let (to, how) = (edge.to, dependency(edge.label));
        let back = Step { from: to, to: node, how: Dependency::RealTime };
        Some(turned(vec![Step { from: node, to, how }, back]))
    }

    /// A shortest cycle from a transaction, by a breadth-first search.
    fn from(&self, cycles: Cycles, start: Node, search: &mut Search) -> Option<Vec<Step>> {
        // Behind an anti-dependency there may be no other: at once, or at all. One that comes around
        // to the start must be told from one that leaves it.
        let first = u8::from(cycles.missed == Missed::Apart);
        search.beginnings += 1;
        let beginning = search.beginnings;
        let mut queue = std::collections::VecDeque::from([(start, first)]);
        let mut later = Later::new(self, cycles.order);
        while let Some((node, state)) = queue.pop_front() {
            let mut ways: Vec<(Node, u8, Dependency)> = Vec::new();
            for edge in self.edges(node) {
                search.left = search.left.saturating_sub(1);
                let next = match (edge.label & 3, cycles.missed, state) {
                    (WW, Missed::One, _) => state,
                    (WR, Missed::One, _) if cycles.reads => state,
                    (WW, ..) => 0,
                    (WR, ..) if cycles.reads => 0,
                    (RW, Missed::Any, _) => 0,
                    (RW, Missed::One | Missed::Apart, 0) => 1,
                    _ => continue,
                };
                ways.push((edge.to, next, dependency(edge.label)));
            }
            let next = if cycles.missed == Missed::One { state } else { 0 };
            later.of(node, next, |to, how| ways.push((to, next, how)));
            search.left = search.left.saturating_sub(ways.len() as u64);
            for (to, next, how) in ways {
                let place = self.places[to as usize] as usize;
                let reached = &mut search.reached[2 * place + usize::from(next)];
                if search.inside[place] != search.sets || reached.beginning == beginning {
                    continue;
                }
                *reached = Reached { beginning, from: (node, state), how };
                if to != start {
                    queue.push_back((to, next));
                    continue;
                }
                return Some(self.way_back(start, (to, next), first, search));
            }
        }
        None
    }

    /// The steps of a cycle that a search came around.
    fn way_back(&self, start: Node, end: (Node, u8), first: u8, search: &Search) -> Vec<Step> {
        let (mut steps, mut at) = (Vec::new(), end);
        loop {
            let place = self.places[at.0 as usize] as usize;
            let Reached { from, how, .. } = search.reached[2 * place + usize::from(at.1)];
            steps.push(Step { from: from.0, to: at.0, how });
            at = from;
            if at == (start, first) {
                break;
            }
        }
        steps.reverse();
        turned(steps)
    }
}

impl Transactions<'_> {
    /// Gives the dependencies that come from versions at some places of an object, and whose they are.
    fn each_dependency(&self, object: u32, places: Range<usize>, mut each: impl FnMut(Node, Edge)) {
        assert!(self.versions.len() < 1 << 30, "a version fits beside the kind of an edge");
        let writer = |version: Version| self.versions[version as usize].by;
        let mut push = |from: Node, to: Node, kind: u32, version: Version| {
            if from != to && from != NO_TRANSACTION && to != NO_TRANSACTION {
                each(from, Edge { to, label: version << 2 | kind });
            }
        };
        let object = &self.objects[object as usize];
        if object.is_torn {
            return;
        }
        for place in places {
            let version = object.order[place];
            let readers = self.readers.get(version);
            readers.iter().for_each(|reader| push(writer(version), *reader, WR, version));
            // All others come behind the last one of which the order is known.
            let next = if place + 1 == object.known { JOINED_MAX } else { 1 };
            for next in object.order[place + 1..].iter().take(next) {
                push(writer(version), writer(*next), WW, *next);
                readers.iter().for_each(|reader| push(*reader, writer(*next), RW, *next));
            }
        }
    }

    /// Lets the versions at some places of an object, whose order is not known, stand in another one.
    pub(super) fn reorder(&mut self, object: u32, places: Range<usize>, order: &[Version]) {
        // The last one whose order is known leads to others as well, and so does the one before these.
        let known = self.objects[object as usize].known;
        let around = [known - 1..known, known.max(places.start - 1)..places.end];
        let count = |it: &Self, back: &mut Vec<i32>, change: i32| {
            for places in around.clone() {
                it.each_dependency(object, places, |from, edge| {
                    it.hold(back, from, edge.to, change)
                });
            }
        };
        self.dependencies.take();
        let mut back = self.back.take();
        back.iter_mut().for_each(|back| count(self, back, -1));
        self.objects[object as usize].order[places].copy_from_slice(order);
        back.iter_mut().for_each(|back| count(self, back, 1));
        self.back = back.map(OnceCell::from).unwrap_or_default();
    }

    /// Counts a dependency over all places of the schedule over which it leads back, if it does.
    fn hold(&self, back: &mut [i32], from: Node, to: Node, change: i32) {
        let [from, to] = [from, to].map(|node| self.done_at[node as usize] as usize);
        if to < from {
            back[to] += change;
            back[from + 1] -= change;
        }
    }

    /// How many dependencies begin to lead back over each place of the schedule, or cease to.
    fn leading_back(&self) -> Vec<i32> {
        let Transactions { done, begins, ends, .. } = self;
        let mut back = vec![0; done.len() + 1];
        for (object, it) in (0..).zip(&self.objects) {
            self.each_dependency(object, 0..it.order.len(), |from, edge| {
                self.hold(&mut back, from, edge.to, 1);
            });
        }
        let mut last_of: FxHashMap<ClientId, Node> = FxHashMap::default();
        let count = self.takes_part.len() as Node;
        for node in (0..count).filter(|node| self.takes_part[*node as usize]) {
            let client = self.history.operations[node as usize].client;
            if let Some(last) = last_of.insert(client, node) {
                self.hold(&mut back, last, node, 1);
            }
        }
        // Whoever began last of all that were done until then.
        let mut latest: Vec<Node> = Vec::new();
        for node in done {
            let begin = |node: &Node| begins[*node as usize];
            let end = ends[*node as usize];
            if latest.last().is_some_and(|latest| end < begin(latest)) {
                let later = latest[latest.partition_point(|latest| begin(latest) <= end)];
                self.hold(&mut back, *node, later, 1);
            }
            if latest.last().is_none_or(|latest| begin(latest) < begin(node)) {
                latest.push(*node);
            }
        }
        back
    }
}

/// The transactions that may be part of a cycle, by their beginnings: mostly few.
///
/// All were done in some order. A cycle leads back in it somewhere, and whatever lies between its first
/// transaction and its last one lies between the ends of such a dependency.
fn suspects(transactions: &Transactions<'_>) -> Vec<Node> {
    let Transactions { done, begins, back, .. } = transactions;
    let back = back.get_or_init(|| transactions.leading_back());
    let mut over = 0;
    let is_suspect = |(node, change): (&Node, &i32)| {
        over += change;
        (over > 0).then_some(*node)
    };
    let mut suspects: Vec<Node> = done.iter().zip(back).filter_map(is_suspect).collect();
    suspects.sort_unstable_by_key(|node| begins[*node as usize]);
    suspects
}

/// A cycle from where it is told: from whoever missed something, or else from the first transaction.
fn turned(mut steps: Vec<Step>) -> Vec<Step> {
    let missed = steps.iter().position(|step| matches!(step.how, Dependency::Rw(_)));
    let first = (0..steps.len()).min_by_key(|place| steps[*place].from);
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

/// Those that come later by their session or by time. Each is given once for each state, so a search
/// looks at all of them once.
struct Later<'g, 't, 'h> {
    graph: &'g Graph<'t, 'h>,
    order: Order,
    /// For each session, or for all, and for each state: from where on all were given.
    given: FxHashMap<(Option<ClientId>, u8), usize>,
}

impl<'g, 't, 'h> Later<'g, 't, 'h> {
    fn new(graph: &'g Graph<'t, 'h>, order: Order) -> Self {
        Later { graph, order, given: FxHashMap::default() }
    }

    fn of(&mut self, node: Node, state: u8, mut each: impl FnMut(Node, Dependency)) {
        let it = self.graph.transactions;
        let begins = |other: &Node| -> LogicalTime { it.begins[*other as usize] };
        let (all, session, after, how) = match self.order {
            Order::Dependencies => return,
            Order::Sessions => {
                let client = it.history.operations[node as usize].client;
                let begin = it.begins[node as usize];
                (self.graph.sessions[&client].as_slice(), Some(client), begin, Dependency::Session)
            }
            Order::RealTime => {
                (self.graph.nodes, None, it.ends[node as usize], Dependency::RealTime)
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
