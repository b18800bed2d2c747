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
use super::objects::{Node, Transactions, Version, VersionRead};
use super::paths::{Paths, Sessions};
use super::{Cycle, Holds};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::rows::Rows;
use crate::history::OperationId;

/// The limit of sessions times transactions when a report only lists the levels: about a second.
const WORK_OF_REPORT: usize = 1 << 25;

/// The time of a transaction that is not placed yet. A time counts the transactions placed earlier.
const UNPLACED: u32 = u32::MAX;

/// Checks causal memory. The result is unknown only if time runs out.
pub(super) fn check_causal_memory(transactions: &Transactions<'_>) -> Holds {
    SharedOrder::new(transactions, true).check_clients()
}

/// Checks PRAM. The result is unknown only if time runs out.
pub(super) fn check_pram(transactions: &Transactions<'_>) -> Holds {
    SharedOrder::new(transactions, false).check_clients()
}

/// What the orders of all clients have in common.
struct SharedOrder<'t, 'h> {
    transactions: &'t Transactions<'h>,
    /// Whether the reads of one client constrain the orders of the others.
    is_causal: bool,
    sessions: Sessions,
    /// The index of each version in its object's version order.
    positions: Vec<usize>,
    /// The dependencies that every order must keep.
    edges: Edges,
    /// For each object, the number of versions that transactions wrote.
    version_counts: Vec<usize>,
}

impl<'t, 'h> SharedOrder<'t, 'h> {
    /// Collects the dependencies that the order of every client must keep: session order, and for
    /// causal memory (`is_causal`) that each write precedes its readers.
    fn new(transactions: &'t Transactions<'h>, is_causal: bool) -> Self {
        let sessions = Sessions::new(transactions);
        let positions = transactions.positions();

        let mut steps: Vec<Step> = sessions.steps().collect();
        if is_causal {
            for session in 0..sessions.count() {
                steps.extend(
                    transactions.reads_of_session(sessions.members.get(session), &positions),
                );
            }
        } else {
            // Under PRAM, a read constrains only the order of its own client. But a compare-and-set
            // comes after what it replaced for every client.
            for node in sessions.nodes.iter().copied() {
                let has_swapped =
                    transactions.is_cas(node) && !transactions.writes.get(node).is_empty();
                if has_swapped {
                    let reads = transactions.reads.get(node).iter();
                    steps.extend(reads.filter_map(|read| transactions.read_step(*read, node)));
                }
            }
        }
        let edges = Edges::new(transactions, steps);

        let mut version_counts = vec![0; transactions.objects.len()];
        for version in sessions.nodes.iter().flat_map(|node| transactions.writes.get(*node)) {
            version_counts[transactions.object_index(*version) as usize] += 1;
        }

        SharedOrder { transactions, is_causal, sessions, positions, edges, version_counts }
    }

    /// Checks that every client that read something has an order.
    fn check_clients(&self) -> Holds {
        let budget = self.transactions.budget;
        let mut work = 0;

        for session in 0..self.sessions.count() {
            let members = self.sessions.members.get(session);
            if members.iter().all(|node| self.transactions.reads.get(*node).is_empty()) {
                continue;
            }

            work += self.sessions.nodes.len();
            if budget.is_time_over() || budget.is_brief() && work > WORK_OF_REPORT {
                return Holds::Unknown;
            }
            if let Some(cycle) = self.refute_client(session) {
                return Holds::No(cycle);
            }
        }
        Holds::Yes
    }

    /// Tries to build the order of one client, and returns the cycle that prevents it.
    fn refute_client(&self, session: u32) -> Option<Cycle> {
        let members = self.sessions.members.get(session);
        let longest = longest_reads(self.transactions, members);
        let own_edges = self.edges_of_client(members, &longest);

        let mut order = ClientOrder::new(self, session, &own_edges);
        let conflict = order.build().err()?;
        let mut cycle = ConflictProver::new(&order).explain(conflict);

        // The client's longest read of a list proves the order of its elements.
        let list_reads = cycle.all_steps().filter_map(|step| match step.how {
            Dependency::Ww(version) => longest.get(&self.transactions.object_index(version)),
            _ => None,
        });
        cycle.witnesses = list_reads.map(|read| OperationId(read.reader)).collect();
        Some(cycle)
    }

    /// Returns the dependencies that only one client's order must keep: those of its reads, unless
    /// they are shared, and the order of the elements in its `longest` reads.
    fn edges_of_client(&self, members: &[Node], longest: &FxHashMap<u32, VersionRead>) -> Edges {
        let transactions = self.transactions;
        let mut steps = if self.is_causal {
            Vec::new()
        } else {
            transactions.reads_of_session(members, &self.positions)
        };

        for read in longest.values() {
            let pairs = transactions.shown_by(read.version, &self.positions).windows(2);
            steps.extend(pairs.filter_map(|pair| transactions.write_step(pair[0], pair[1])));
        }
        Edges::new(transactions, steps)
    }
}

/// Returns, for each list that a session read, the last version that it saw and the reader.
fn longest_reads(transactions: &Transactions<'_>, members: &[Node]) -> FxHashMap<u32, VersionRead> {
    let mut longest: FxHashMap<u32, VersionRead> = FxHashMap::default();
    for reader in members.iter().copied() {
        let versions = transactions.reads.get(reader).iter().copied();
        for version in versions.filter(|version| transactions.is_list(*version)) {
            // The versions of a list are numbered in its order.
            let read = VersionRead { version, reader };
            let entry = longest.entry(transactions.object_index(version)).or_insert(read);
            *entry = read.max(*entry);
        }
    }
    longest
}

/// Dependencies, indexed for building an order backwards.
struct Edges {
    steps: Vec<Step>,
    predecessors: Rows<Node>,
    /// The number of outgoing dependencies of each transaction.
    successor_counts: Vec<u32>,
}

impl Edges {
    fn new(transactions: &Transactions<'_>, steps: Vec<Step>) -> Edges {
        let count = transactions.is_included.len();
        let mut successor_counts = vec![0; count];
        for step in &steps {
            successor_counts[step.from as usize] += 1;
        }

        let predecessors = Rows::collect(count, steps.iter().map(|step| (step.to, step.from)));
        Edges { steps, predecessors, successor_counts }
    }
}

/// The reason why no order exists for a client.
enum OrderConflict {
    /// This transaction cannot be placed at this time, and leads to a cycle.
    Stuck { node: Node, time: u32 },
    /// A read missed a write that comes before it. The step is the anti-dependency.
    MissedWrite(Step),
    /// Two reads pin one register to different versions, which gives this cycle.
    TwoPins([Step; 2]),
}

/// The order of one client while it is built, from the last transaction to the first.
struct ClientOrder<'a, 'h> {
    transactions: &'a Transactions<'h>,
    sessions: &'a Sessions,
    /// The index of each version in its object's version order.
    positions: &'a [usize],
    session: u32,
    /// The shared dependencies, and those of this client.
    edges: [&'a Edges; 2],
    /// For each transaction, the number of successors that are not placed yet.
    unplaced_successors: Vec<u32>,
    /// For each transaction, the time at which it was placed, or [`UNPLACED`].
    times: Vec<u32>,
    now: u32,
    /// By object.
    unplaced_versions: Vec<usize>,
    /// For each register, the version that must be placed next and its reader.
    pinned: Vec<Option<VersionRead>>,
    /// All pins so far, by object.
    pins: Vec<(u32, VersionRead)>,
    /// Transactions of other clients whose successors are placed.
    ready: Vec<Node>,
    /// Ready transactions that wait for a pin, by register.
    blocked: FxHashMap<u32, Vec<Node>>,
}

impl<'a, 'h> ClientOrder<'a, 'h> {
    fn new(shared: &'a SharedOrder<'a, 'h>, session: u32, own_edges: &'a Edges) -> Self {
        let counts = shared.edges.successor_counts.iter().zip(&own_edges.successor_counts);
        ClientOrder {
            transactions: shared.transactions,
            sessions: &shared.sessions,
            positions: &shared.positions,
            session,
            edges: [&shared.edges, own_edges],
            unplaced_successors: counts.map(|(shared, own)| shared + own).collect(),
            times: vec![UNPLACED; shared.transactions.is_included.len()],
            now: 0,
            unplaced_versions: shared.version_counts.clone(),
            pinned: vec![None; shared.version_counts.len()],
            pins: Vec::new(),
            ready: Vec::new(),
            blocked: FxHashMap::default(),
        }
    }

    /// Whether a transaction is of another client, and all its successors are placed.
    fn is_ready(&self, node: Node) -> bool {
        self.unplaced_successors[node as usize] == 0
            && self.sessions.position(node).session != self.session
    }

    fn is_placed(&self, node: Node) -> bool {
        self.times[node as usize] != UNPLACED
    }

    /// Places the client's transactions from last to first, and before each all others that can be.
    fn build(&mut self) -> Result<(), OrderConflict> {
        let transactions = self.transactions;
        let sessions = self.sessions;
        self.ready = sessions.nodes.iter().copied().filter(|node| self.is_ready(*node)).collect();

        for node in sessions.members.get(self.session).iter().copied().rev() {
            self.place_others();
            if self.unplaced_successors[node as usize] > 0 || self.blocking_register(node).is_some()
            {
                return Err(OrderConflict::Stuck { node, time: self.now });
            }

            self.place(node);
            for version in transactions.reads.get(node).iter().copied() {
                self.pin(VersionRead { version, reader: node })?;
            }
        }

        self.place_others();
        match sessions.nodes.iter().copied().find(|node| !self.is_placed(*node)) {
            Some(node) => Err(OrderConflict::Stuck { node, time: self.now }),
            None => Ok(()),
        }
    }

    /// Returns a register that `node` writes and that is pinned to another version.
    fn blocking_register(&self, node: Node) -> Option<u32> {
        for version in self.transactions.writes.get(node) {
            let object = self.transactions.object_index(*version);
            if self.pinned[object as usize].is_some_and(|pin| pin.version != *version) {
                return Some(object);
            }
        }
        None
    }

    fn place_others(&mut self) {
        while let Some(node) = self.ready.pop() {
            match self.blocking_register(node) {
                Some(object) => self.blocked.entry(object).or_default().push(node),
                None => self.place(node),
            }
        }
    }

    /// Places a transaction, which releases the pins of its writes and may make its predecessors ready.
    fn place(&mut self, node: Node) {
        self.times[node as usize] = self.now;
        self.now += 1;

        for version in self.transactions.writes.get(node) {
            let object = self.transactions.object_index(*version);
            self.unplaced_versions[object as usize] -= 1;
            if self.pinned[object as usize].take().is_some() {
                self.ready.extend(self.blocked.remove(&object).unwrap_or_default());
            }
        }

        for edges in self.edges {
            for predecessor in edges.predecessors.get(node).iter().copied() {
                self.unplaced_successors[predecessor as usize] -= 1;
                if self.is_ready(predecessor) {
                    self.ready.push(predecessor);
                }
            }
        }
    }

    /// Requires that no write comes between a version and its reader, which was just placed.
    fn pin(&mut self, read: VersionRead) -> Result<(), OrderConflict> {
        let transactions = self.transactions;
        if self.positions[read.version as usize] < transactions.object_of(read.version).known {
            return self.check_newer_versions_placed(read);
        }

        let object = transactions.object_index(read.version);
        match self.pinned[object as usize] {
            _ if is_seeded(Bug::ReadsKeepNoValue) => {}
            Some(other) if other.version == read.version => {}
            Some(other) => {
                return Err(OrderConflict::TwoPins([
                    self.pin_step(transactions.writer(other.version), read),
                    self.pin_step(transactions.writer(read.version), other),
                ]));
            }
            None => {
                self.pinned[object as usize] = Some(read);
                self.pins.push((object, read));
            }
        }
        Ok(())
    }

    /// Checks a read of a version of known order. All versions after it are known to be newer, so none
    /// of them may come before the reader.
    fn check_newer_versions_placed(&self, read: VersionRead) -> Result<(), OrderConflict> {
        let transactions = self.transactions;
        let position = self.positions[read.version as usize];
        if self.unplaced_versions[transactions.object_index(read.version) as usize] <= position {
            return Ok(());
        }

        let newer = &transactions.object_of(read.version).order[position + 1..];
        let unplaced = newer.iter().find(|version| !self.is_placed(transactions.writer(**version)));
        let missed = *unplaced.expect("a newer version is not placed");

        let to = transactions.writer(missed);
        Err(OrderConflict::MissedWrite(Step { from: read.reader, to, how: Dependency::Rw(missed) }))
    }

    /// Returns the dependency by which a pin orders the writer `from` before the pinned version.
    fn pin_step(&self, from: Node, pin: VersionRead) -> Step {
        let how = Dependency::Superseded { reader: pin.reader, read: pin.version };
        Step { from, to: self.transactions.writer(pin.version), how }
    }
}

/// Turns the conflict of a [`ClientOrder`] into a cycle.
struct ConflictProver<'o, 'a, 'h> {
    order: &'o ClientOrder<'a, 'h>,
    /// The dependencies, by source.
    steps: Rows<Step>,
    /// The pins of each register, in the order in which they were set.
    pins: Rows<VersionRead>,
}

impl<'o, 'a, 'h> ConflictProver<'o, 'a, 'h> {
    fn new(order: &'o ClientOrder<'a, 'h>) -> Self {
        let steps = order.edges.iter().flat_map(|edges| &edges.steps);
        ConflictProver {
            order,
            steps: Rows::collect(order.times.len(), steps.map(|step| (step.from, *step))),
            pins: Rows::from_pairs(order.pinned.len(), &order.pins),
        }
    }

    /// Finds the cycle, and for each pin in it the path that orders the other write before the
    /// reader.
    fn explain(&self, mut conflict: OrderConflict) -> Cycle {
        loop {
            match self.prove(conflict) {
                Ok(cycle) => return cycle,
                Err(earlier) => conflict = earlier,
            }
        }
    }

    /// Turns the conflict that ended the building of a client's order into a cycle of dependencies, with
    /// the paths that justify its steps. If such a path does not exist, the order had a conflict earlier,
    /// which is returned as the error so that the caller can prove that one instead.
    fn prove(&self, conflict: OrderConflict) -> Result<Cycle, OrderConflict> {
        let steps = match conflict {
            // The order is built backwards, each transaction after its successors. At step `time` of
            // that, `node` could not be placed, so following its unplaced successors leads to a cycle.
            OrderConflict::Stuck { node, time } => self.cycle_after(node, time),
            // `missed` leads from a reader to the writer that it missed, and the path leads back.
            OrderConflict::MissedWrite(missed) => {
                [vec![missed], self.path_to_reader(missed.to, missed.from)?].concat()
            }
            // Two reads saw different versions of one register, and each requires the other version to
            // precede its own. These two steps are a cycle already.
            OrderConflict::TwoPins(steps) => steps.to_vec(),
        };

        // A `Superseded` step says: `step.from` wrote a register before `reader` read the value of
        // `step.to` there, so `step.from` precedes `step.to`. Its reason is the path from `step.from` to
        // `reader`, which may have such steps too.
        let mut unproven = steps.clone();
        let mut proven = FxHashSet::default();
        let mut reasons = Vec::new();
        while let Some(step) = unproven.pop() {
            if let Dependency::Superseded { reader, .. } = step.how
                && proven.insert((step.from, reader))
            {
                let reason = self.path_to_reader(step.from, reader)?;
                unproven.extend(&reason);
                reasons.push(reason);
            }
        }

        reasons.reverse();
        Ok(Cycle::from_reads(steps, reasons))
    }

    /// Finds a cycle by following successors from a transaction that could not be placed at `time`.
    fn cycle_after(&self, mut node: Node, time: u32) -> Vec<Step> {
        let mut visited = FxHashSet::default();
        let mut next = Vec::new();
        while visited.insert(node) {
            next.clear();
            self.collect_steps(time, node, &mut next);
            node = next.first().expect("a successor keeps it from being placed").to;
        }

        let steps_from = &|from, found: &mut Vec<Step>| self.collect_steps(time, from, found);
        let paths = Paths { sessions: Some(self.order.sessions), steps_from };
        paths.short_cycle(node, self.order.transactions.budget)
    }

    /// Returns the path that orders `writer` before `reader`. Without such a path, a cycle already
    /// existed when the reader was placed.
    fn path_to_reader(&self, writer: Node, reader: Node) -> Result<Vec<Step>, OrderConflict> {
        let time = self.order.times[reader as usize];
        let steps_from = &|from, found: &mut Vec<Step>| self.collect_steps(time, from, found);
        let paths = Paths { sessions: Some(self.order.sessions), steps_from };
        paths.shortest(writer, reader).ok_or(OrderConflict::Stuck { node: writer, time })
    }

    /// Appends the outgoing dependencies of `node` among the transactions that were not yet placed at
    /// `time`, including those of pins.
    fn collect_steps(&self, time: u32, node: Node, found: &mut Vec<Step>) {
        let was_unplaced = |node: Node| self.order.times[node as usize] >= time;
        if !was_unplaced(node) {
            return;
        }

        let writes = self.order.transactions.writes.get(node).iter();
        let pins = writes.filter_map(|version| self.last_pin_before(time, *version));
        let pin_steps = pins.map(|pin| self.order.pin_step(node, pin));

        let steps = self.steps.get(node).iter().copied().chain(pin_steps);
        found.extend(steps.filter(|step| was_unplaced(step.to) && step.to != node));
    }

    /// Returns the last pin that was set on the register of `version` before `time`.
    fn last_pin_before(&self, time: u32, version: Version) -> Option<VersionRead> {
        let pins = self.pins.get(self.order.transactions.object_index(version));
        let count = pins.partition_point(|pin| self.order.times[pin.reader as usize] < time);
        pins[..count].last().copied()
    }
}
