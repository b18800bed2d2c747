//! Groups transactions into sessions, derives the dependencies that follow directly from reads and
//! sessions, and finds short paths and cycles among dependencies.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;
use splitbrain_history::OperationId;
use splitbrain_history::operation::ClientId;

use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::search::Budget;
use crate::support::rows::Rows;

/// The most start nodes that we try when looking for a shorter cycle.
const STARTS_MAX: usize = 16;

/// The transactions grouped by session.
pub(super) struct Sessions {
    /// All transactions, ordered by invocation.
    pub(super) nodes: Vec<Node>,
    /// Each transaction's position in its session, indexed by transaction.
    positions: Vec<SessionPosition>,
    /// Each session's transactions, in order.
    pub(super) members: Rows<Node>,
}

/// A transaction's session, and its index in that session.
#[derive(Clone, Copy, Default)]
pub(super) struct SessionPosition {
    pub(super) session: u32,
    pub(super) index: u32,
}

impl Sessions {
    pub(super) fn new(transactions: &Transactions<'_>) -> Sessions {
        let nodes: Vec<Node> = transactions.nodes().collect();

        // Sessions are numbered in the order in which their clients first appear.
        let mut next_of_client: FxHashMap<ClientId, SessionPosition> = FxHashMap::default();
        let mut positions = vec![SessionPosition::default(); transactions.is_included.len()];
        for node in &nodes {
            let new_session = SessionPosition { session: next_of_client.len() as u32, index: 0 };
            let next = next_of_client.entry(transactions.client(*node)).or_insert(new_session);
            positions[*node as usize] = *next;
            next.index += 1;
        }

        let members = nodes.iter().map(|node| (positions[*node as usize].session, *node));
        Sessions { members: Rows::collect(next_of_client.len(), members), nodes, positions }
    }

    #[inline]
    pub(super) fn position(&self, node: Node) -> SessionPosition {
        self.positions[node as usize]
    }

    pub(super) fn count(&self) -> u32 {
        self.members.len() as u32
    }

    /// Returns the dependency from each transaction to the next one in its session.
    pub(super) fn steps(&self) -> impl Iterator<Item = Step> {
        let pairs = (0..self.count()).flat_map(|session| self.members.get(session).windows(2));
        pairs.map(|pair| Step { from: pair[0], to: pair[1], how: Dependency::Session })
    }
}

impl Transactions<'_> {
    /// Returns the versions that a read contains: one for a register, one per element for a list.
    pub(super) fn shown_by(&self, read: Version, positions: &[usize]) -> &[Version] {
        let object = self.object_of(read);
        let last = positions[read as usize];
        let first = if object.is_list { 0 } else { last };
        &object.order[first..=last]
    }

    /// Returns a read's wr dependency, unless the reader wrote the version itself or it is the
    /// initial version.
    pub(super) fn read_step(&self, version: Version, reader: Node) -> Option<Step> {
        let from = self.writer(version);
        if from == NO_TRANSACTION || from == reader {
            return None;
        }
        Some(Step { from, to: reader, how: Dependency::Wr(version) })
    }

    /// Returns one session's wr dependencies. A list element only gets a dependency to its first
    /// reader, because session order implies the rest.
    pub(super) fn reads_of_session(&self, members: &[Node], positions: &[usize]) -> Vec<Step> {
        let mut steps = Vec::new();
        // For each list, how many of its versions the session has seen.
        let mut seen_counts: FxHashMap<u32, usize> = FxHashMap::default();

        for reader in members {
            for read in self.reads.get(*reader) {
                let shown = self.shown_by(*read, positions);
                let mut seen_before = 0;
                if self.is_list(*read) {
                    let seen = seen_counts.entry(self.object_index(*read)).or_default();
                    seen_before = *seen;
                    *seen = shown.len().max(seen_before);
                }

                let new = shown.get(seen_before..).unwrap_or_default();
                steps.extend(new.iter().filter_map(|version| self.read_step(*version, *reader)));
            }
        }
        steps
    }

    /// Returns the reads that prove the list element order in these steps.
    pub(super) fn readers_of_lists(&self, steps: &[Step]) -> Vec<OperationId> {
        let reader = |step: &Step| match step.how {
            Dependency::Ww(version) => self.object_of(version).read_by(),
            _ => None,
        };
        steps.iter().filter_map(reader).collect()
    }

    /// Returns the ww dependency between two versions, if two different transactions wrote them.
    pub(super) fn write_step(&self, earlier: Version, later: Version) -> Option<Step> {
        let from = self.writer(earlier);
        let to = self.writer(later);
        if from == NO_TRANSACTION || from == to {
            return None;
        }
        Some(Step { from, to, how: Dependency::Ww(later) })
    }
}

/// A graph for path searches, given by a successor function.
pub(super) struct Paths<'a> {
    /// If set, each transaction also has an edge to every later transaction in its session.
    pub(super) sessions: Option<&'a Sessions>,
    /// Appends a transaction's outgoing edges.
    pub(super) steps_from: &'a dyn Fn(Node, &mut Vec<Step>),
}

impl Paths<'_> {
    /// Finds a shortest non-empty path by breadth-first search. If `from` is `to`, that is a cycle.
    pub(super) fn shortest(&self, from: Node, to: Node) -> Option<Vec<Step>> {
        let mut reached_by: FxHashMap<Node, Step> = FxHashMap::default();
        // For each session, the index from which we have already reached all its transactions.
        let mut session_tails = FxHashMap::default();
        let mut queue = VecDeque::from([from]);
        let mut steps = Vec::new();

        while !reached_by.contains_key(&to) {
            let node = queue.pop_front()?;
            (self.steps_from)(node, &mut steps);
            self.add_session_steps(node, &mut session_tails, &mut steps);

            for step in steps.drain(..) {
                if let Entry::Vacant(entry) = reached_by.entry(step.to) {
                    entry.insert(step);
                    queue.push_back(step.to);
                }
            }
        }

        // Follow the steps back from `to`.
        let mut step = reached_by[&to];
        let mut path = vec![step];
        while step.from != from {
            step = reached_by[&step.from];
            path.push(step);
        }
        path.reverse();
        Some(path)
    }

    /// Appends the edges from `node` to the later transactions in its session. For each session,
    /// `tails` holds the index from which we have already reached all its transactions, and we skip
    /// those.
    fn add_session_steps(
        &self,
        node: Node,
        tails: &mut FxHashMap<u32, usize>,
        steps: &mut Vec<Step>,
    ) {
        let Some(sessions) = self.sessions else { return };
        let SessionPosition { session, index } = sessions.position(node);
        let members = sessions.members.get(session);
        let next = index as usize + 1;

        let tail = tails.entry(session).or_insert(members.len());
        for later in members.get(next..*tail).unwrap_or_default() {
            steps.push(Step { from: node, to: *later, how: Dependency::Session });
        }
        *tail = next.min(*tail);
    }

    /// Finds a short cycle, given a transaction on some cycle. Usually one wrong read is on all
    /// cycles, so we repeat the search from each transaction in the first cycle that we find.
    pub(super) fn short_cycle(&self, start: Node, budget: Budget<'_>) -> Vec<Step> {
        let mut best = self.shortest(start, start).expect("the transaction is on a cycle");
        for step in best.clone().iter().skip(1).take(STARTS_MAX) {
            if best.len() == 2 || budget.is_time_over() {
                break;
            }
            if let Some(cycle) = self.shortest(step.from, step.from)
                && cycle.len() < best.len()
            {
                best = cycle;
            }
        }

        // Begin at the earliest transaction.
        let first = (0..best.len()).min_by_key(|position| best[*position].from);
        best.rotate_left(first.unwrap_or(0));
        best
    }
}
