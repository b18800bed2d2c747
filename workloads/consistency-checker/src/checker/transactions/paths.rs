//! Sessions, the dependencies that reads and sessions give directly, and short paths and cycles among
//! dependencies. Shared by [`super::commit_order`] and [`super::client_order`].

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Object, Transactions, Version};
use crate::checker::search::Budget;
use crate::checker::support::rows::Rows;
use crate::history::OperationId;
use crate::operation::ClientId;

/// The maximum number of start nodes tried for a shorter cycle.
const STARTS_MAX: usize = 16;

/// The transactions grouped by session.
pub(super) struct Sessions {
    /// All transactions, ordered by invocation.
    pub(super) nodes: Vec<Node>,
    /// For each transaction: its session and its index in that session.
    pub(super) positions: Vec<(u32, u32)>,
    /// The transactions of each session, in order.
    pub(super) members: Rows<Node>,
}

impl Sessions {
    pub(super) fn of(transactions: &Transactions<'_>) -> Sessions {
        let count = transactions.is_included.len();
        let nodes = (0..count as Node).filter(|node| transactions.is_included[*node as usize]);
        let nodes: Vec<Node> = nodes.collect();
        let mut next: FxHashMap<ClientId, (u32, u32)> = FxHashMap::default();
        let mut positions = vec![(0, 0); count];
        for node in &nodes {
            let new = (next.len() as u32, 0);
            let client = transactions.history.operations[*node as usize].client;
            let position = next.entry(client).or_insert(new);
            positions[*node as usize] = *position;
            position.1 += 1;
        }
        let members = nodes.iter().map(|node| (positions[*node as usize].0, *node));
        Sessions { members: Rows::collect(next.len(), members), nodes, positions }
    }

    pub(super) fn count(&self) -> u32 {
        self.members.len() as u32
    }

    /// Returns the dependency from each transaction to the next one of its session.
    pub(super) fn steps(&self) -> impl Iterator<Item = Step> {
        let pairs = (0..self.count()).flat_map(|session| self.members.get(session).windows(2));
        pairs.map(|pair| Step { from: pair[0], to: pair[1], how: Dependency::Session })
    }
}

impl<'h> Transactions<'h> {
    pub(super) fn writer(&self, version: Version) -> Node {
        self.versions[version as usize].by
    }

    pub(super) fn object_of(&self, version: Version) -> &Object<'h> {
        &self.objects[self.versions[version as usize].object as usize]
    }

    /// Returns the versions that a read contains: one for a register, one per element for a list.
    pub(super) fn shown_by(&self, read: Version, positions: &[usize]) -> &[Version] {
        let (object, position) = (self.object_of(read), positions[read as usize]);
        &object.order[if object.is_list { 0 } else { position }..=position]
    }

    /// Returns the wr dependency of a read, unless the reader wrote the version itself or it is
    /// initial.
    pub(super) fn read_step(&self, version: Version, reader: Node) -> Option<Step> {
        let from = self.writer(version);
        let step = Step { from, to: reader, how: Dependency::Wr(version) };
        (from != NO_TRANSACTION && from != reader).then_some(step)
    }

    /// Returns the wr dependencies of one session. A list element gets one only to its first
    /// reader, because session order implies the rest.
    pub(super) fn reads_of_session(&self, members: &[Node], positions: &[usize]) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut seen: FxHashMap<u32, usize> = FxHashMap::default();
        for reader in members {
            for read in self.reads.get(*reader) {
                let mut shown = self.shown_by(*read, positions);
                if self.object_of(*read).is_list {
                    let seen = seen.entry(self.versions[*read as usize].object).or_default();
                    let known = std::mem::replace(seen, shown.len().max(*seen));
                    shown = shown.get(known..).unwrap_or_default();
                }
                steps.extend(shown.iter().filter_map(|version| self.read_step(*version, *reader)));
            }
        }
        steps
    }

    /// Returns the reads that prove the order of the list elements in these steps.
    pub(super) fn readers_of_lists(&self, steps: &[Step]) -> Vec<OperationId> {
        let reader = |step: &Step| match step.how {
            Dependency::Ww(version) => self.object_of(version).read_by(),
            _ => None,
        };
        steps.iter().filter_map(reader).collect()
    }

    /// Returns the ww dependency between two versions, if two different transactions wrote them.
    pub(super) fn write_step(&self, earlier: Version, later: Version) -> Option<Step> {
        let (from, to) = (self.writer(earlier), self.writer(later));
        (from != NO_TRANSACTION && from != to).then_some(Step {
            from,
            to,
            how: Dependency::Ww(later),
        })
    }
}

/// A graph for path searches, given by a successor function.
pub(super) struct Paths<'a> {
    /// If set, each transaction also has an edge to every later one of its session.
    pub(super) sessions: Option<&'a Sessions>,
    /// Appends the outgoing edges of a transaction.
    pub(super) steps_from: &'a dyn Fn(Node, &mut Vec<Step>),
}

impl Paths<'_> {
    /// Finds a shortest non-empty path by breadth-first search.
    pub(super) fn shortest(&self, from: Node, to: Node) -> Option<Vec<Step>> {
        let mut reached: FxHashMap<Node, Step> = FxHashMap::default();
        // For each session, the index from which all its transactions are already reached.
        let mut reached_from: FxHashMap<u32, usize> = FxHashMap::default();
        let (mut queue, mut steps) = (VecDeque::from([from]), Vec::new());
        while !reached.contains_key(&to) {
            let node = queue.pop_front()?;
            (self.steps_from)(node, &mut steps);
            if let Some(sessions) = self.sessions {
                let (session, position) = sessions.positions[node as usize];
                let (members, next) = (sessions.members.get(session), position as usize + 1);
                let end = reached_from.entry(session).or_insert(members.len());
                let later = members.get(next..*end).unwrap_or_default().iter();
                steps.extend(later.map(|to| Step {
                    from: node,
                    to: *to,
                    how: Dependency::Session,
                }));
                *end = next.min(*end);
            }
            for step in steps.drain(..) {
                reached.entry(step.to).or_insert_with(|| {
                    queue.push_back(step.to);
                    step
                });
            }
        }
        let back = |step: &Step| (step.from != from).then(|| reached[&step.from]);
        let mut path: Vec<Step> = std::iter::successors(Some(reached[&to]), back).collect();
        path.reverse();
        Some(path)
    }

    /// Finds a short cycle, given a transaction on some cycle. Usually one wrong read is on all
    /// cycles, so the search is repeated from each transaction of the first cycle found.
    pub(super) fn short_cycle(&self, start: Node, budget: Budget<'_>) -> Vec<Step> {
        let mut best = self.shortest(start, start).expect("the transaction is on a cycle");
        for step in best.clone().iter().skip(1).take(STARTS_MAX) {
            if best.len() == 2 || budget.is_time_over() {
                break;
            }
            let cycle = self.shortest(step.from, step.from);
            best = cycle.filter(|cycle| cycle.len() < best.len()).unwrap_or(best);
        }
        let first = (0..best.len()).min_by_key(|position| best[*position].from);
        best.rotate_left(first.unwrap_or(0));
        best
    }
}
