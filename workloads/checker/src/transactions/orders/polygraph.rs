//! A polygraph holds the dependencies between transactions under all version orders at once. It has
//! the known edges and, for each pair of versions, the edges for both orders (C. Papadimitriou,
//! "The serializability of concurrent database updates", 1979).
//!
//! ```text
//!   "a before b":   writer of a --ww--> writer of b      each reader of a --rw--> writer of b
//! ```
//!
//! For example, suppose T1 wrote `x=1`, T2 wrote `x=2`, and T3 read `x=1`. The edge T1->T3 is
//! known. Ordering 1 before 2 adds T1->T2 and T3->T2, while ordering 2 before 1 adds T2->T1.
//!
//! For snapshot isolation, a transaction has two vertices: its start and its commit. An rw edge
//! leads from a start to a commit, and every other edge from a commit to a start. So no cycle can
//! have two rw edges in a row.

use std::ops::Range;

use rustc_hash::FxHashMap;
use splitbrain_history::level::{Order, RwEdges};

use super::Forbidden;
use super::dag::{Edge, Vertex};
use crate::support::rows::Rows;
use crate::support::time::NEVER;
use crate::transactions::graph::{Dependency, Step};
use crate::transactions::objects::{Node, Transactions, Version};

/// A transaction's index within the polygraph.
type Member = u32;

/// A version's index within the polygraph.
pub(super) type Slot = u32;

/// One order of two versions of the same object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Pair {
    pub(super) earlier: Slot,
    pub(super) later: Slot,
}

impl Pair {
    pub(super) fn reversed(self) -> Pair {
        Pair { earlier: self.later, later: self.earlier }
    }
}

/// A version whose successor is not known.
struct OpenVersion {
    version: Version,
    /// The version's writer; `None` for an initial version, or a known version that no member
    /// wrote.
    writer: Option<Member>,
    /// Whether this is the last version with a known order, which precedes the other open versions.
    is_known: bool,
}

/// A write whose position in the version order is not known.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OpenWrite {
    object: u32,
    member: Member,
    version: Version,
}

/// The polygraph for a set of transactions.
pub(super) struct Polygraph<'m> {
    /// The polygraph's transactions, ordered by invocation.
    members: &'m [Node],
    forbidden: Forbidden,
    /// The edges that hold under every version order.
    pub(super) known: Vec<Edge>,
    /// The known rw edges, if [`Polygraph::is_rw_single`]. In that case, they are not in `known`.
    pub(super) known_rw: Vec<Edge>,
    /// All vertices, in schedule order.
    pub(super) schedule: Vec<Vertex>,
    /// The slots of each object that has versions with unknown order. The first slot is the
    /// object's last known version.
    pub(super) objects: Vec<Range<Slot>>,
    versions: Vec<OpenVersion>,
    /// For each slot, the readers whose rw edges count.
    readers: Rows<Member>,
}

impl<'m> Polygraph<'m> {
    /// Builds the polygraph for the transactions in `members`, which must be sorted. It has the
    /// edges that hold under every version order, and the versions whose order the solver must
    /// choose. The running time depends only on `members`. `positions` comes from
    /// [`Transactions::positions`].
    pub(super) fn new(
        transactions: &Transactions<'_>,
        positions: &[usize],
        members: &'m [Node],
        forbidden: Forbidden,
    ) -> Self {
        let mut polygraph = Polygraph {
            members,
            forbidden,
            known: Vec::new(),
            known_rw: Vec::new(),
            schedule: Vec::new(),
            objects: Vec::new(),
            versions: Vec::new(),
            readers: Rows::default(),
        };
        let index: FxHashMap<Node, Member> = members.iter().copied().zip(0..).collect();
        let writer = |version: Version| index.get(&transactions.writer(version)).copied();

        polygraph.add_members(transactions);
        polygraph.add_writes(transactions, positions, &writer);
        polygraph.add_reads(transactions, positions, &writer);
        match forbidden.cycles.order {
            Order::Dependencies => {}
            Order::Sessions => polygraph.add_sessions(transactions),
            Order::RealTime => polygraph.add_real_time(transactions),
        }
        polygraph
    }

    fn add_members(&mut self, transactions: &Transactions<'_>) {
        let mut members: Vec<_> = (0..self.members.len() as Member).collect();
        members.sort_unstable_by_key(|member| {
            transactions.schedule_index[self.members[*member as usize] as usize]
        });

        for member in members {
            let start = self.start(member);
            let commit = self.commit(member);
            self.schedule.push(start);
            if start != commit {
                self.schedule.push(commit);
                self.known.push(edge(start, commit, None));
            }
        }
    }

    /// Adds the writes made by the members (this polygraph's transactions). An object's first
    /// `known` versions have a certain order, so each gets a ww edge from the previous version's
    /// writer. Every other version gets a slot instead, which is the number that the solver knows
    /// it by.
    ///
    /// `writer` returns the member that wrote a version, if any did.
    fn add_writes(
        &mut self,
        transactions: &Transactions<'_>,
        positions: &[usize],
        writer: &dyn Fn(Version) -> Option<Member>,
    ) {
        let mut open: Vec<OpenWrite> = Vec::new();
        for (member, node) in (0..).zip(self.members) {
            for version in transactions.writes.get(*node).iter().copied() {
                let object = transactions.object_of(version);
                let position = positions[version as usize];
                // This list's reads contradict each other, so it has no version order.
                if object.is_incompatible {
                    continue;
                }

                if position >= object.known {
                    open.push(OpenWrite {
                        object: transactions.object_index(version),
                        member,
                        version,
                    });
                } else if let Some(before) = writer(object.order[position - 1]) {
                    self.known.extend(self.dependency(before, member, Dependency::Ww(version)));
                }
            }
        }

        self.add_slots(transactions, open, writer);
    }

    /// Gives each written object a range of slots: its last known version, followed by the writes.
    fn add_slots(
        &mut self,
        transactions: &Transactions<'_>,
        mut open: Vec<OpenWrite>,
        writer: &dyn Fn(Version) -> Option<Member>,
    ) {
        // The unread elements that one transaction appended to a list are adjacent.
        open.sort_unstable();
        open.dedup_by_key(|write| (write.object, write.member));

        for writes in open.chunk_by(|write, next| write.object == next.object) {
            let first = self.versions.len() as Slot;
            let object = &transactions.objects[writes[0].object as usize];
            let version = object.order[object.known - 1];
            self.versions.push(OpenVersion { version, writer: writer(version), is_known: true });

            for OpenWrite { member, version, .. } in writes.iter().copied() {
                self.versions.push(OpenVersion { version, writer: Some(member), is_known: false });
            }
            self.objects.push(first..self.versions.len() as Slot);
        }
    }

    /// Adds the reads made by the members (this polygraph's transactions). A read gets a wr edge
    /// from its writer, and an rw edge to the next version's writer, but only if the forbidden
    /// cycles can use those edges. `writer` returns the member that wrote a version, if any did.
    fn add_reads(
        &mut self,
        transactions: &Transactions<'_>,
        positions: &[usize],
        writer: &dyn Fn(Version) -> Option<Member>,
    ) {
        let versions = self.versions.iter().map(|open| open.version);
        let slots: FxHashMap<Version, Slot> = versions.zip(0..).collect();
        let mut readers: Vec<(Slot, Member)> = Vec::new();

        for (member, node) in (0..).zip(self.members) {
            for version in transactions.reads.get(*node).iter().copied() {
                let object = transactions.object_of(version);
                // This list's reads contradict each other, so it has no version order.
                if object.is_incompatible {
                    continue;
                }

                if self.forbidden.cycles.reads
                    && let Some(source) = writer(version)
                {
                    self.known.extend(self.dependency(source, member, Dependency::Wr(version)));
                }
                if !self.forbidden.counts_rw(transactions, *node, version) {
                    continue;
                }

                // Only the first `known` versions have a certain order. If the next version is not
                // among them, the rw edge depends on the order that the solver chooses, so we store
                // the reader under the version's slot. A version that the solver does not order has
                // no slot, and its readers get no rw edge.
                let next = object.order[..object.known].get(positions[version as usize] + 1);
                match next {
                    Some(next) => self.add_known_rw(member, writer(*next), *next),
                    None => readers.extend(slots.get(&version).map(|slot| (*slot, member))),
                }
            }
        }

        self.readers = Rows::from_pairs(self.versions.len(), &readers);
    }

    fn add_known_rw(&mut self, reader: Member, writer: Option<Member>, version: Version) {
        let edge = writer.and_then(|to| self.dependency(reader, to, Dependency::Rw(version)));
        if self.is_rw_single() {
            self.known_rw.extend(edge);
        } else {
            self.known.extend(edge);
        }
    }

    fn add_sessions(&mut self, transactions: &Transactions<'_>) {
        let mut last_of_client = FxHashMap::default();
        for (member, node) in (0..).zip(self.members) {
            if let Some(last) = last_of_client.insert(transactions.client(*node), member) {
                self.known.extend(self.dependency(last, member, Dependency::Session));
            }
        }
    }

    /// Encodes real time in linear space. Each completion is a vertex that follows its transaction and the
    /// completion before it. Each transaction follows the last completion before its invocation.
    fn add_real_time(&mut self, transactions: &Transactions<'_>) {
        let ends = self.members.iter().map(|node| transactions.ends[*node as usize]);
        let mut ends: Vec<_> = ends.zip(0..).filter(|(end, _)| *end != NEVER).collect();
        ends.sort_unstable();

        let first = self.schedule.len() as Vertex;
        for (completion, (_, member)) in (first..).zip(&ends) {
            self.schedule.push(completion);
            self.known.push(edge(self.commit(*member), completion, None));
            if completion > first {
                self.known.push(edge(completion - 1, completion, None));
            }
        }

        for (member, node) in (0..).zip(self.members) {
            let begin = transactions.begins[*node as usize];
            let completed = ends.partition_point(|(end, _)| *end < begin) as Vertex;
            if completed > 0 {
                let how = Some(Dependency::RealTime);
                self.known.push(edge(first + completed - 1, self.start(member), how));
            }
        }
    }

    /// Whether only cycles with at most one rw edge are forbidden. If so, rw edges are not part of
    /// the graph, but each must still not close a cycle.
    pub(super) fn is_rw_single(&self) -> bool {
        self.forbidden.cycles.rw_edges == RwEdges::One
    }

    fn vertices_per_member(&self) -> u32 {
        let is_split = self.forbidden.cycles.rw_edges == RwEdges::Apart;
        if is_split { 2 } else { 1 }
    }

    fn start(&self, member: Member) -> Vertex {
        member * self.vertices_per_member()
    }

    fn commit(&self, member: Member) -> Vertex {
        self.start(member + 1) - 1
    }

    /// Returns the edge of a dependency; `None` if a transaction would depend on itself.
    fn dependency(&self, from: Member, to: Member, how: Dependency) -> Option<Edge> {
        if from == to {
            return None;
        }
        Some(match how {
            Dependency::Rw(_) => edge(self.start(from), self.commit(to), Some(how)),
            _ => edge(self.commit(from), self.start(to), Some(how)),
        })
    }

    /// Returns the edges that hold if two versions have this order.
    pub(super) fn edges(&self, pair: Pair) -> impl Iterator<Item = Edge> {
        let later = self.version(pair.later);
        let to = self.open_writer(pair.later);

        let writer = self.versions[pair.earlier as usize].writer;
        let ww = writer.and_then(|from| self.dependency(from, to, Dependency::Ww(later)));
        let readers = self.readers.get(pair.earlier).iter();
        let rw = readers.filter_map(move |from| self.dependency(*from, to, Dependency::Rw(later)));
        ww.into_iter().chain(rw)
    }

    pub(super) fn version(&self, slot: Slot) -> Version {
        self.versions[slot as usize].version
    }

    /// Whether a version precedes all of its object's other versions in the polygraph.
    pub(super) fn is_known(&self, slot: Slot) -> bool {
        self.versions[slot as usize].is_known
    }

    pub(super) fn slot_count(&self) -> usize {
        self.versions.len()
    }

    fn open_writer(&self, slot: Slot) -> Member {
        self.versions[slot as usize].writer.expect("a member wrote each version of unknown order")
    }

    /// Returns the start vertex for the transaction that wrote a version with unknown order.
    pub(super) fn start_of_writer(&self, slot: Slot) -> Vertex {
        self.start(self.open_writer(slot))
    }

    /// Returns the commit vertex for the transaction that wrote a version with unknown order.
    pub(super) fn commit_of_writer(&self, slot: Slot) -> Vertex {
        self.commit(self.open_writer(slot))
    }

    pub(super) fn starts_of_readers(&self, slot: Slot) -> impl Iterator<Item = Vertex> {
        self.readers.get(slot).iter().map(|reader| self.start(*reader))
    }

    /// Returns, for each vertex, the objects whose edges can begin or end there, as indices into
    /// `objects`.
    pub(super) fn objects_by_vertex(&self) -> Rows<u32> {
        let mut pairs = Vec::new();
        for (object, slots) in (0..).zip(&self.objects) {
            for slot in slots.clone() {
                let writer = self.versions[slot as usize].writer.into_iter();
                let writer_events =
                    writer.flat_map(|writer| self.start(writer)..=self.commit(writer));
                let vertices = writer_events.chain(self.starts_of_readers(slot));
                pairs.extend(vertices.map(|vertex| (vertex, object)));
            }
        }
        Rows::from_pairs(self.schedule.len(), &pairs)
    }

    /// Returns the transactions that wrote two versions.
    pub(super) fn writers(&self, pair: Pair) -> impl Iterator<Item = Node> {
        let writers = [pair.earlier, pair.later].map(|slot| self.versions[slot as usize].writer);
        writers.into_iter().flatten().map(|member| self.members[member as usize])
    }

    /// Returns a vertex's transaction; `None` for a completion.
    fn node(&self, vertex: Vertex) -> Option<Node> {
        self.members.get((vertex / self.vertices_per_member()) as usize).copied()
    }

    /// Translates a cycle of edges into steps between transactions. Consecutive session steps, or
    /// real-time steps, are merged into one.
    pub(super) fn steps(&self, cycle: &[Edge]) -> Vec<Step> {
        let last_source = cycle.iter().rev().find_map(|edge| self.node(edge.from));
        let mut from = last_source.expect("completions alone form no cycle");
        let mut steps: Vec<Step> = Vec::new();

        for edge in cycle {
            from = self.node(edge.from).unwrap_or(from);
            let Some(how) = edge.how else { continue };
            let to = self.node(edge.to).expect("a dependency leads to a transaction");

            let is_transitive = matches!(how, Dependency::Session | Dependency::RealTime);
            match steps.last_mut() {
                Some(last) if is_transitive && last.how == how => last.to = to,
                _ => steps.push(Step { from, to, how }),
            }
        }
        steps
    }
}

fn edge(from: Vertex, to: Vertex, how: Option<Dependency>) -> Edge {
    Edge { from, to, how, assignment: None }
}
