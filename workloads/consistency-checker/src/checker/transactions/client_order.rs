//! Causal memory and PRAM: each client has its own order of all writes and of its own reads that explains
//! its answers (M. Ahamad and others, "Causal memory: definitions, implementation, and programming",
//! 1995). Two clients may order concurrent writes differently.
//!
//! | level | what the order of each client keeps |
//! |---|---|
//! | `pram` | the order in which each client wrote |
//! | `causal-memory` | also that a write comes after all that its writer had read, and so on |
//!
//! A client's order is built backwards, in time linear in the history. A transaction of another
//! client is placed as soon as all its successors are placed; placing it late is never worse,
//! because fewer reads then follow it. Placing a read *pins* its register: no other write of that
//! register can be placed before the write that was read. If nothing can be placed, the remaining
//! transactions have a cycle, a "bad pattern" of A. Bouajjani and others, "On verifying causal
//! consistency" (2017).

use rustc_hash::{FxHashMap, FxHashSet};

use super::graph::{Dependency, Step};
use super::objects::{Node, Transactions, Version};
use super::paths::{Paths, Sessions};
use super::{Cycle, Holds};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::rows::Rows;
use crate::history::OperationId;

/// The limit of sessions times transactions when a report only lists the levels: about a second.
const WORK_OF_REPORT: usize = 1 << 25;

/// The time of a transaction that is not placed yet. A time counts the transactions placed earlier.
const UNPLACED: u32 = u32::MAX;

/// Checks causal memory, or PRAM if not `is_causal`. The result is unknown only if time runs out.
pub(super) fn check(transactions: &Transactions<'_>, is_causal: bool) -> Holds {
    let (sessions, positions) = (Sessions::of(transactions), transactions.positions());
    let reads_of =
        |session| transactions.reads_of_session(sessions.members.get(session), &positions);
    let mut shared: Vec<Step> = sessions.steps().collect();
    if is_causal {
        shared.extend((0..sessions.count()).flat_map(reads_of));
    } else {
        // A compare-and-set comes after what it replaced, for every client.
        for node in sessions.nodes.iter().filter(|node| transactions.is_cas(**node)) {
            let reads = transactions.reads.get(*node).iter();
            let reads = reads.filter(|_| !transactions.writes.get(*node).is_empty());
            shared.extend(reads.filter_map(|read| transactions.read_step(*read, *node)));
        }
    }
    let shared = Edges::of(transactions, shared);
    let mut versions = vec![0; transactions.objects.len()];
    let writes = sessions.nodes.iter().flat_map(|node| transactions.writes.get(*node));
    writes.for_each(|own| versions[transactions.versions[*own as usize].object as usize] += 1);
    let mut work = 0;
    for session in 0..sessions.count() {
        let members = sessions.members.get(session);
        if members.iter().all(|node| transactions.reads.get(*node).is_empty()) {
            continue;
        }
        work += sessions.nodes.len();
        if transactions.budget.is_time_over()
            || transactions.budget.is_brief() && work > WORK_OF_REPORT
        {
            return Holds::Unknown;
        }
        let longest = longest_reads(transactions, members);
        let mut own = if is_causal { Vec::new() } else { reads_of(session) };
        for (read, _) in longest.values() {
            let pairs = transactions.shown_by(*read, &positions).windows(2);
            own.extend(pairs.filter_map(|pair| transactions.write_step(pair[0], pair[1])));
        }
        let own = Edges::of(transactions, own);
        let waits = shared.successors.iter().zip(&own.successors).map(|(one, two)| one + two);
        let mut order = ClientOrder {
            transactions,
            sessions: &sessions,
            positions: &positions,
            session,
            edges: [&shared, &own],
            waits: waits.collect(),
            times: vec![UNPLACED; transactions.is_included.len()],
            now: 0,
            unplaced_versions: versions.clone(),
            pinned: vec![None; versions.len()],
            pins: Vec::new(),
            ready: Vec::new(),
            blocked: FxHashMap::default(),
        };
        if let Err(stuck) = order.build() {
            let mut cycle = order.explain(stuck);
            let lists = cycle.all_steps().filter_map(|step| match step.how {
                Dependency::Ww(version) => {
                    longest.get(&transactions.versions[version as usize].object)
                }
                _ => None,
            });
            cycle.witnesses = lists.map(|(_, reader)| OperationId(*reader)).collect();
            return Holds::No(cycle);
        }
    }
    Holds::Yes
}

/// Returns, for each list that a session read, the last version that it saw and the reader.
fn longest_reads(
    transactions: &Transactions<'_>,
    members: &[Node],
) -> FxHashMap<u32, (Version, Node)> {
    let mut longest: FxHashMap<u32, (Version, Node)> = FxHashMap::default();
    for reader in members {
        let reads = transactions.reads.get(*reader).iter();
        for read in reads.filter(|read| transactions.object_of(**read).is_list) {
            // The versions of a list are numbered in its order.
            let object = transactions.versions[*read as usize].object;
            let entry = longest.entry(object).or_insert((*read, *reader));
            *entry = (*entry).max((*read, *reader));
        }
    }
    longest
}

struct Edges {
    steps: Vec<Step>,
    predecessors: Rows<Node>,
    /// The number of outgoing dependencies of each transaction.
    successors: Vec<u32>,
}

impl Edges {
    fn of(transactions: &Transactions<'_>, steps: Vec<Step>) -> Edges {
        let mut successors = vec![0; transactions.is_included.len()];
        steps.iter().for_each(|step| successors[step.from as usize] += 1);
        let back = steps.iter().map(|step| (step.to, step.from));
        Edges { predecessors: Rows::collect(successors.len(), back), successors, steps }
    }
}

/// The reason why no order exists for a client.
enum OrderConflict {
    /// This transaction cannot be placed at this time, and leads to a cycle.
    At(Node, u32),
    /// A cycle of two pins, or one read that missed a write which comes before it.
    Steps(Vec<Step>),
}

struct ClientOrder<'a, 'h> {
    transactions: &'a Transactions<'h>,
    sessions: &'a Sessions,
    /// The index of each version in its object's version order.
    positions: &'a [usize],
    session: u32,
    edges: [&'a Edges; 2],
    /// For each transaction, the number of successors that are not placed yet.
    waits: Vec<u32>,
    times: Vec<u32>,
    now: u32,
    /// By object.
    unplaced_versions: Vec<usize>,
    /// For each register, the version that must be placed next and its reader.
    pinned: Vec<Option<(Version, Node)>>,
    /// All pins so far, by object.
    pins: Vec<(u32, (Version, Node))>,
    /// Transactions of other clients whose successors are placed.
    ready: Vec<Node>,
    /// Ready transactions that wait for a pin, by register.
    blocked: FxHashMap<u32, Vec<Node>>,
}

impl ClientOrder<'_, '_> {
    fn object(&self, version: Version) -> usize {
        self.transactions.versions[version as usize].object as usize
    }

    fn is_own(&self, node: Node) -> bool {
        self.sessions.positions[node as usize].0 == self.session
    }

    fn build(&mut self) -> Result<(), OrderConflict> {
        let (transactions, sessions) = (self.transactions, self.sessions);
        let is_ready = |node: &Node| self.waits[*node as usize] == 0 && !self.is_own(*node);
        self.ready = sessions.nodes.iter().copied().filter(is_ready).collect();
        for reader in sessions.members.get(self.session).iter().copied().rev() {
            self.place_others();
            if self.waits[reader as usize] > 0 || self.blocking(reader).is_some() {
                return Err(OrderConflict::At(reader, self.now));
            }
            self.position(reader);
            transactions.reads.get(reader).iter().try_for_each(|read| self.pin(reader, *read))?;
        }
        self.place_others();
        let unplaced = sessions.nodes.iter().find(|node| self.times[**node as usize] == UNPLACED);
        unplaced.map_or(Ok(()), |node| Err(OrderConflict::At(*node, self.now)))
    }

    /// Returns a register that `node` writes and that is pinned to another version.
    fn blocking(&self, node: Node) -> Option<u32> {
        let mut writes = self.transactions.writes.get(node).iter();
        let is_blocked =
            |own: &&Version| self.pinned[self.object(**own)].is_some_and(|pin| pin.0 != **own);
        writes.find(is_blocked).map(|own| self.object(*own) as u32)
    }

    fn place_others(&mut self) {
        while let Some(node) = self.ready.pop() {
            match self.blocking(node) {
                Some(object) => self.blocked.entry(object).or_default().push(node),
                None => self.position(node),
            }
        }
    }

    fn position(&mut self, node: Node) {
        self.times[node as usize] = self.now;
        self.now += 1;
        for own in self.transactions.writes.get(node) {
            let object = self.object(*own);
            self.unplaced_versions[object] -= 1;
            if self.pinned[object].take().is_some() {
                self.ready.extend(self.blocked.remove(&(object as u32)).unwrap_or_default());
            }
        }
        for edges in self.edges {
            for before in edges.predecessors.get(node) {
                self.waits[*before as usize] -= 1;
                if self.waits[*before as usize] == 0 && !self.is_own(*before) {
                    self.ready.push(*before);
                }
            }
        }
    }

    /// Requires that no write comes between a version and its reader, which was just placed.
    fn pin(&mut self, reader: Node, read: Version) -> Result<(), OrderConflict> {
        let (transactions, index) = (self.transactions, self.object(read));
        let (object, position) = (&transactions.objects[index], self.positions[read as usize]);
        // All other versions are known to be newer, so none of them may come before the reader.
        if position < object.known {
            if self.unplaced_versions[index] <= position {
                return Ok(());
            }
            let newer = object.order[position + 1..].iter().map(|newer| Step {
                from: reader,
                to: transactions.writer(*newer),
                how: Dependency::Rw(*newer),
            });
            let missed = newer.into_iter().find(|step| self.times[step.to as usize] == UNPLACED);
            return Err(OrderConflict::Steps(vec![missed.expect("a newer version is not placed")]));
        }
        match self.pinned[index] {
            _ if is_seeded(Bug::ReadsKeepNoValue) => {}
            Some((version, _)) if version == read => {}
            Some(other) => {
                let [one, two] = [other.0, read].map(|version| transactions.writer(version));
                let steps = vec![self.pin_step(one, (read, reader)), self.pin_step(two, other)];
                return Err(OrderConflict::Steps(steps));
            }
            None => {
                self.pinned[index] = Some((read, reader));
                self.pins.push((index as u32, (read, reader)));
            }
        }
        Ok(())
    }

    fn pin_step(&self, from: Node, (read, reader): (Version, Node)) -> Step {
        let how = Dependency::Superseded { reader, read };
        Step { from, to: self.transactions.writer(read), how }
    }

    /// Finds the cycle, and for each pin in it the path that orders the other write before the
    /// reader.
    fn explain(&self, mut stuck: OrderConflict) -> Cycle {
        let steps = self.edges.iter().flat_map(|edges| &edges.steps).map(|step| (step.from, *step));
        let steps = Rows::collect(self.times.len(), steps);
        let pins = Rows::of(self.pinned.len(), &self.pins);
        // The dependencies among the transactions that were not yet placed at `time`.
        let steps_at = |time: u32, node: Node, found: &mut Vec<Step>| {
            let writes = self.transactions.writes.get(node).iter();
            let pinned = writes.filter_map(|own| {
                let pins = pins.get(self.object(*own) as u32);
                let set = pins.partition_point(|(_, reader)| self.times[*reader as usize] < time);
                Some(self.pin_step(node, *pins[..set].last()?))
            });
            let is_unplaced = |node: Node| self.times[node as usize] >= time;
            let all = steps.get(node).iter().copied().chain(pinned);
            found.extend(
                all.filter(|step| is_unplaced(node) && is_unplaced(step.to) && step.to != node),
            );
        };
        let sessions = Some(self.sessions);
        // Without such a path, a cycle already existed when the reader was placed.
        let path = |from: Node, reader: Node| {
            let time = self.times[reader as usize];
            let paths = Paths { sessions, steps_from: &|node, found| steps_at(time, node, found) };
            paths.shortest(from, reader).ok_or(OrderConflict::At(from, time))
        };
        let prove = |stuck: OrderConflict| {
            let steps = match stuck {
                OrderConflict::Steps(steps) => match steps[..] {
                    [missed] => [steps, path(missed.to, missed.from)?].concat(),
                    _ => steps,
                },
                OrderConflict::At(mut node, time) => {
                    let (mut visited, mut next) = (FxHashSet::default(), Vec::new());
                    while visited.insert(node) {
                        next.clear();
                        steps_at(time, node, &mut next);
                        node = next.first().expect("a successor keeps it from being placed").to;
                    }
                    let steps_from = &|node, found: &mut Vec<Step>| steps_at(time, node, found);
                    Paths { sessions, steps_from }.short_cycle(node, self.transactions.budget)
                }
            };
            let (mut unproven, mut reasons) = (steps.clone(), Vec::new());
            let mut proven = FxHashSet::default();
            while let Some(step) = unproven.pop() {
                if let Dependency::Superseded { reader, .. } = step.how
                    && proven.insert((step.from, reader))
                {
                    let reason = path(step.from, reader)?;
                    unproven.extend(&reason);
                    reasons.push(reason);
                }
            }
            reasons.reverse();
            Ok(Cycle::of_reads(steps, reasons))
        };
        loop {
            match prove(stuck) {
                Ok(cycle) => return cycle,
                Err(earlier) => stuck = earlier,
            }
        }
    }
}
