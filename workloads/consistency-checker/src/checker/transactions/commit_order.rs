//! Read uncommitted, read committed, monotonic atomic view, read atomic and causal convergence, in
//! polynomial time and without a search.
//!
//! Each of these levels asks for one order of all commits in which a writer comes before its readers, and:
//!
//! ```text
//!   T3 read x from T1,  T2 also wrote x,  T2 is visible to T3     =>     T2 commits before T1
//! ```
//!
//! The levels differ in what is [`VisibleWriters`]. That never depends on the order itself, so all such
//! dependencies can be listed, and an order exists exactly if they have no cycle (R. Biswas and C. Enea,
//! "On the complexity of checking transactional consistency", 2019). Only those are listed that do not
//! follow from others (L. Møldrup and A. Pavlogiannis, "AWDIT: an optimal weak database isolation tester",
//! 2025): for n steps of registers this takes O(n^1.5 log n) time, and for the causal past O(n k log n)
//! with k sessions.

use rustc_hash::FxHashMap;

use super::components::strongly_connected;
use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use super::paths::{Paths, Sessions};
use super::{Cycle, Holds};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::checker::support::rows::Rows;
use crate::history::level::VisibleWriters;

/// The number of vector clock entries in memory: 64 MB. More sessions take several passes.
const CLOCKS_MAX: usize = 1 << 24;

/// Checks that transactions overwrite each other in one order (no G0).
pub(super) fn check_writes(transactions: &Transactions<'_>) -> Holds {
    let mut order = CommitOrder::of(transactions);
    for (from, to, object) in &transactions.overwritten {
        let version = order.written(*to, *object).filter(|_| !is_seeded(Bug::AllowsDirtyWrites));
        let how = version.map(Dependency::Overwritten);
        order.steps.extend(how.map(|how| Step { from: *from, to: *to, how }));
    }
    if let Some(steps) = cycle(transactions, &order.steps, None) {
        return order.refuted(steps, Vec::new());
    }
    // A store that installs writes at the commit may order a write before the uncommitted value that its
    // transaction had read. One that writes in place may not, so such a cycle decides nothing.
    for reader in &order.sessions.nodes {
        for read in transactions.reads.get(*reader) {
            let object = transactions.versions[*read as usize].object;
            let overwritten = (*reader, transactions.writer(*read), object);
            if !transactions.object_of(*read).is_list
                && order.written(*reader, object).is_some()
                && transactions.overwritten.binary_search(&overwritten).is_err()
            {
                order.steps.extend(transactions.read_step(*read, *reader));
            }
        }
    }
    if order.has_cycle(&[]) { Holds::Unknown } else { Holds::Yes }
}

/// Checks that a commit order exists in which no read misses a write that is visible to it. With
/// `sessions`, it must respect session order. The result is unknown only if time runs out.
pub(super) fn check(
    transactions: &Transactions<'_>,
    visible: VisibleWriters,
    sessions: bool,
) -> Holds {
    let mut order = CommitOrder::of(transactions);
    let written = order.steps.len();
    order.add_reads();
    let read = order.steps.len();
    if sessions {
        order.steps.extend(order.sessions.steps());
    }

    // One kind of dependency is added at a time, so that a cycle is named after the fewest kinds it needs.
    let stages = [(written, None), (read, None), (order.steps.len(), Some(&order.sessions))];
    let refute_directly = || {
        let cycle =
            |(end, sessions): &(usize, _)| cycle(transactions, &order.steps[..*end], *sessions);
        let steps = stages[..2 + usize::from(sessions)].iter().find_map(cycle)?;
        Some(order.refuted(steps, Vec::new()))
    };

    // The causal past exists only without such cycles. The other levels look for them only after a failure.
    let is_causal = visible == VisibleWriters::CausalPast;
    if (is_causal || visible == VisibleWriters::None) && order.has_cycle(&[]) {
        return refute_directly().expect("the last stage has all dependencies");
    }

    let past = is_causal.then(|| order.causal_steps());
    let inferred = match (visible, &past) {
        (VisibleWriters::None, _) => return Holds::Yes,
        (_, Some(past)) => order.infer_from_past(past),
        _ => order.infer_from_reads(visible, sessions),
    };
    if inferred.as_ref().is_ok_and(|inferred| !order.has_cycle(inferred)) {
        return Holds::Yes;
    }
    if let Some(refuted) = refute_directly() {
        return refuted;
    }

    let path = |from: Node, reader: Node| match &past {
        Some(past) => {
            let steps_from = &|node, steps: &mut Vec<Step>| steps.extend(past.get(node));
            let paths = Paths { sessions: Some(&order.sessions), steps_from };
            paths.shortest(from, reader).expect("the writer is in the causal past of the reader")
        }
        None => vec![order.direct_step(from, reader)],
    };
    let mut inferred = match inferred {
        Ok(inferred) => inferred,
        Err(Stop::TimeOver) => return Holds::Unknown,
        Err(Stop::Missed(missed)) => {
            return order
                .refuted([vec![missed], path(missed.to, missed.from)].concat(), Vec::new());
        }
    };
    inferred.splice(0..0, order.steps.iter().copied());
    let steps = cycle(transactions, &inferred, sessions.then_some(&order.sessions));
    let steps = steps.expect("the dependencies have a cycle");
    let reasons = steps.iter().filter_map(|step| match step.how {
        Dependency::Superseded { reader, .. } => Some(path(step.from, reader)),
        _ => None,
    });
    let reasons = reasons.collect();
    order.refuted(steps, reasons)
}

/// The reason why the inference of dependencies ended early.
enum Stop {
    /// A read missed a visible version that is known to be newer than what it returned.
    Missed(Step),
    TimeOver,
}

struct CommitOrder<'t, 'h> {
    transactions: &'t Transactions<'h>,
    sessions: Sessions,
    /// The index of each version in its object's version order.
    positions: Vec<usize>,
    /// For each transaction, the objects that it wrote and their versions, sorted.
    writes: Rows<(u32, Version)>,
    /// The dependencies that need no inference.
    steps: Vec<Step>,
}

impl<'t, 'h> CommitOrder<'t, 'h> {
    /// Starts with the ww dependencies that the order of list elements gives.
    fn of(transactions: &'t Transactions<'h>) -> Self {
        let sessions = Sessions::of(transactions);
        let mut writes: Vec<(Node, (u32, Version))> = Vec::new();
        for node in &sessions.nodes {
            let first = writes.len();
            let own = transactions.writes.get(*node).iter();
            writes.extend(
                own.map(|own| (*node, (transactions.versions[*own as usize].object, *own))),
            );
            writes[first..].sort_unstable();
        }
        let mut steps = Vec::new();
        let lists =
            transactions.objects.iter().filter(|object| object.is_list && !object.is_incompatible);
        for list in lists.filter(|_| !is_seeded(Bug::IgnoresListOrder)) {
            // Elements that no read saw come after the last one that some read saw.
            for (position, later) in list.order.iter().enumerate().skip(1) {
                steps.extend(
                    transactions.write_step(list.order[position.min(list.known) - 1], *later),
                );
            }
        }
        let writes = Rows::of(transactions.is_included.len(), &writes);
        CommitOrder { transactions, sessions, positions: transactions.positions(), writes, steps }
    }

    /// Returns the last version of `object` that `node` wrote.
    fn written(&self, node: Node, object: u32) -> Option<Version> {
        let writes = self.writes.get(node);
        let last = writes[..writes.partition_point(|(other, _)| *other <= object)].last()?;
        (last.0 == object).then_some(last.1)
    }

    /// Adds the wr dependencies.
    fn add_reads(&mut self) {
        let transactions = self.transactions;
        for reader in &self.sessions.nodes {
            let reads = transactions.reads.get(*reader).iter();
            let reads = reads.filter(|read| !transactions.object_of(**read).is_incompatible);
            self.steps.extend(reads.filter_map(|read| transactions.read_step(*read, *reader)));
        }
    }

    /// Returns whether the dependencies have a cycle, together with the `inferred` ones.
    fn has_cycle(&self, inferred: &[Step]) -> bool {
        let edges = self.steps.iter().chain(inferred).map(|step| (step.from, step.to));
        !strongly_connected(&Rows::collect(self.transactions.is_included.len(), edges)).is_empty()
    }

    fn refuted(&self, steps: Vec<Step>, reasons: Vec<Vec<Step>>) -> Holds {
        let witnesses = self.transactions.readers_of_lists(&steps);
        Holds::No(Cycle { witnesses, ..Cycle::of_reads(steps, reasons) })
    }

    /// Infers the dependency that follows if version `visible` is visible to a reader of version
    /// `read`.
    fn infer(&self, visible: Version, reader: Node, read: Version) -> Result<Option<Step>, Stop> {
        let object = self.transactions.object_of(read);
        let (from, to) = (self.transactions.writer(visible), self.transactions.writer(read));
        if from == to || from == reader || from == NO_TRANSACTION || object.is_incompatible {
            return Ok(None);
        }
        let [place_visible, place_read] =
            [visible, read].map(|version| self.positions[version as usize]);
        if place_visible.min(place_read) >= object.known {
            return Ok(Some(Step { from, to, how: Dependency::Superseded { reader, read } }));
        }
        match place_visible < place_read {
            true => Ok(None),
            false => {
                Err(Stop::Missed(Step { from: reader, to: from, how: Dependency::Rw(visible) }))
            }
        }
    }

    /// Infers dependencies from the transactions that each reader read from, and from its session.
    fn infer_from_reads(&self, visible: VisibleWriters, sessions: bool) -> Result<Vec<Step>, Stop> {
        let transactions = self.transactions;
        let is_atomic = visible == VisibleWriters::ReadFrom || is_seeded(Bug::SeesLaterReads);
        let sees_session =
            sessions && visible == VisibleWriters::ReadFrom && !is_seeded(Bug::ForgetsOwnSession);
        let mut steps = Vec::new();
        // For each transaction, the last reader that was compared with it.
        let mut compared = vec![NO_TRANSACTION; transactions.is_included.len()];
        let mut last_of_session: FxHashMap<(u32, u32), Version> = FxHashMap::default();
        // (object, index among the transaction's reads, version)
        let mut reads: Vec<(u32, usize, Version)> = Vec::new();
        for reader in self.sessions.nodes.iter().copied() {
            if reader % 256 == 255 && self.transactions.budget.is_time_over() {
                return Err(Stop::TimeOver);
            }
            let own = transactions.reads.get(reader).iter().copied().enumerate();
            reads.clear();
            let object = |read: Version| transactions.versions[read as usize].object;
            reads.extend(own.clone().map(|(at, read)| (object(read), at, read)));
            reads.sort_unstable();
            if sees_session {
                let session = self.sessions.positions[reader as usize].0;
                for (object, _, read) in &reads {
                    if let Some(last) = last_of_session.get(&(session, *object)) {
                        steps.extend(self.infer(*last, reader, *read)?);
                    }
                }
                let writes = self.writes.get(reader).iter();
                last_of_session.extend(writes.map(|(object, own)| ((session, *object), *own)));
            }
            if reads.len() < 2 {
                continue;
            }
            // With these, a writer needs to be compared only with the next read of each object.
            for pair in reads.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
                steps.extend(self.infer(pair[0].2, reader, pair[1].2)?);
            }
            for (at, read) in own {
                let since = if is_atomic { 0 } else { at + 1 };
                for shown in transactions.shown_by(read, &self.positions) {
                    let writer = transactions.writer(*shown);
                    if writer == NO_TRANSACTION
                        || transactions.object_of(read).is_incompatible
                        || std::mem::replace(&mut compared[writer as usize], reader) == reader
                    {
                        continue;
                    }
                    let mut compare = |object: u32, version: Option<Version>| {
                        let next = reads.partition_point(|read| (read.0, read.1) < (object, since));
                        let next = reads.get(next).filter(|read| read.0 == object);
                        if let Some((version, (_, _, read))) = version.zip(next) {
                            steps.extend(self.infer(version, reader, *read)?);
                        }
                        Ok(())
                    };
                    // Iterating over the shorter list gives the bound of n^1.5.
                    let writes = self.writes.get(writer);
                    if writes.len() <= reads.len() {
                        writes.iter().try_for_each(|write| compare(write.0, Some(write.1)))?;
                    } else {
                        let mut objects = reads.iter().map(|read| read.0);
                        objects
                            .try_for_each(|object| compare(object, self.written(writer, object)))?;
                    }
                }
            }
        }
        Ok(steps)
    }

    /// Returns the wr or session dependency that makes `from` directly visible to `reader`.
    fn direct_step(&self, from: Node, reader: Node) -> Step {
        let transactions = self.transactions;
        let reads = transactions.reads.get(reader).iter();
        let mut shown = reads.flat_map(|read| transactions.shown_by(*read, &self.positions));
        let read = shown.find(|version| transactions.writer(**version) == from);
        Step {
            from,
            to: reader,
            how: read.map_or(Dependency::Session, |read| Dependency::Wr(*read)),
        }
    }

    /// Returns the wr and session dependencies, indexed by their source.
    fn causal_steps(&self) -> Rows<Step> {
        let mut steps: Vec<Step> = Vec::new();
        for session in 0..self.sessions.count() {
            let members = self.sessions.members.get(session);
            steps.extend(self.transactions.reads_of_session(members, &self.positions));
        }
        steps.retain(|step| {
            !matches!(step.how, Dependency::Wr(read) if self.transactions.object_of(read).is_incompatible)
        });
        steps.extend(self.sessions.steps());
        by_start(self.transactions, &steps)
    }

    /// Infers dependencies from the causal past of each reader. In each session only the last
    /// visible write of the object matters, and only if it does not already precede the write that
    /// was read.
    fn infer_from_past(&self, past: &Rows<Step>) -> Result<Vec<Step>, Stop> {
        let (transactions, sessions) = (self.transactions, &self.sessions);
        let order = topological_order(past);
        // For each object: (session, index in the session, version) of each write, sorted.
        let members = (0..sessions.count()).flat_map(|session| sessions.members.get(session));
        let writes = members.flat_map(|node| {
            let (session, position) = sessions.positions[*node as usize];
            self.writes
                .get(*node)
                .iter()
                .map(move |(object, own)| (*object, (session, position, *own)))
        });
        let writes = Rows::collect(transactions.objects.len(), writes);
        let width = (CLOCKS_MAX / past.len().max(1)).max(8).min(sessions.count().max(1) as usize);
        let (mut steps, mut clocks) = (Vec::new(), Vec::new());
        for first in (0..sessions.count()).step_by(width) {
            self.fill_clocks(&mut clocks, past, &order, first, width);
            let clock = |node: Node, session: u32| match node {
                NO_TRANSACTION => 0,
                _ => clocks[node as usize * width + (session - first) as usize],
            };
            for (index, object) in (0..).zip(&transactions.objects) {
                let writes = writes.get(index);
                let bound = |session: u32| writes.partition_point(|write| write.0 < session);
                let writes = &writes[bound(first)..bound(first + width as u32)];
                let by_session: Vec<_> = writes.chunk_by(|one, two| one.0 == two.0).collect();
                for read in &object.order {
                    if read % 1024 == 0 && self.transactions.budget.is_time_over() {
                        return Err(Stop::TimeOver);
                    }
                    let (writer, readers) =
                        (transactions.writer(*read), transactions.readers.get(*read));
                    if readers.is_empty() {
                        continue;
                    }
                    for writes in &by_session {
                        let session = writes[0].0;
                        let seen = readers.iter().map(|reader| (clock(*reader, session), *reader));
                        let (seen, reader) = seen.max().expect("the version has a reader");
                        let known = clock(writer, session);
                        if seen <= known {
                            continue;
                        }
                        let visible = &writes[..writes.partition_point(|write| write.1 < seen)];
                        if let Some(last) = visible.last().filter(|write| write.1 >= known) {
                            steps.extend(self.infer(last.2, reader, *read)?);
                        }
                    }
                }
            }
        }
        Ok(steps)
    }

    /// Vector clocks: for each transaction and each of `width` sessions from `first` on, how many
    /// transactions of the session are in its causal past.
    fn fill_clocks(
        &self,
        clocks: &mut Vec<u32>,
        past: &Rows<Step>,
        order: &[Node],
        first: u32,
        width: usize,
    ) {
        clocks.clear();
        clocks.resize(past.len() * width, 0);
        let mut passed_on = vec![0; width];
        for node in order.iter().filter(|node| !past.get(**node).is_empty()) {
            passed_on.copy_from_slice(&clocks[*node as usize * width..][..width]);
            if is_seeded(Bug::ForgetsIndirectPast) {
                passed_on.fill(0);
            }
            let (session, position) = self.sessions.positions[*node as usize];
            if let Some(own) =
                session.checked_sub(first).and_then(|at| passed_on.get_mut(at as usize))
            {
                *own = position + 1;
            }
            for step in past.get(*node) {
                let clock = &mut clocks[step.to as usize * width..][..width];
                clock.iter_mut().zip(&passed_on).for_each(|(to, from)| *to = (*to).max(*from));
            }
        }
    }
}

fn by_start(transactions: &Transactions<'_>, steps: &[Step]) -> Rows<Step> {
    Rows::collect(transactions.is_included.len(), steps.iter().map(|step| (step.from, *step)))
}

/// Returns the smallest strongly connected component, sorted, or `None` if there is no cycle.
fn smallest_component(transactions: &Transactions<'_>, steps: &[Step]) -> Option<Vec<Node>> {
    let edges = steps.iter().map(|step| (step.from, step.to));
    let components = strongly_connected(&Rows::collect(transactions.is_included.len(), edges));
    let mut smallest = components.into_iter().min_by_key(Vec::len)?;
    smallest.sort_unstable();
    Some(smallest)
}

fn cycle(
    transactions: &Transactions<'_>,
    steps: &[Step],
    sessions: Option<&Sessions>,
) -> Option<Vec<Step>> {
    let component = smallest_component(transactions, steps)?;
    let rows = by_start(transactions, steps);
    let steps_from = &|node, steps: &mut Vec<Step>| {
        if component.binary_search(&node).is_ok() {
            steps.extend(rows.get(node));
        }
    };
    Some(Paths { sessions, steps_from }.short_cycle(component[0], transactions.budget))
}

/// Sorts an acyclic graph topologically (A. Kahn, 1962).
fn topological_order(steps: &Rows<Step>) -> Vec<Node> {
    let nodes = 0..steps.len() as Node;
    let mut waits = vec![0_u32; steps.len()];
    nodes.clone().flat_map(|node| steps.get(node)).for_each(|step| waits[step.to as usize] += 1);
    let mut order: Vec<Node> = nodes.filter(|node| waits[*node as usize] == 0).collect();
    let mut done = 0;
    while let Some(node) = order.get(done).copied() {
        done += 1;
        for step in steps.get(node) {
            waits[step.to as usize] -= 1;
            if waits[step.to as usize] == 0 {
                order.push(step.to);
            }
        }
    }
    assert_eq!(order.len(), steps.len(), "cycles of reads and sessions were found before");
    order
}
