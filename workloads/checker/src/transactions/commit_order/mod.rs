//! Checks read uncommitted, read committed, monotonic atomic view, read atomic and causal
//! convergence, in polynomial time and without a search.
//!
//! Each of these levels requires a single commit order in which a writer comes before its readers,
//! and:
//!
//! ```text
//!   T3 read x from T1,  T2 also wrote x,  T2 is visible to T3     =>     T2 commits before T1
//! ```
//!
//! For example, suppose T1 and T2 both write x and y, and T3 reads x from T1 but y from T2. Under
//! read atomic, both writers are visible to T3, so each must commit before the other, which is a
//! cycle.
//!
//! The levels differ in which writers are visible ([`VisibleWriters`]). That never depends on the
//! order itself, so we can list all these dependencies, and an order exists if and only if they
//! have no cycle (R. Biswas and C. Enea, "On the complexity of checking transactional consistency",
//! 2019). We only list the dependencies that do not follow from others (L. Møldrup and A.
//! Pavlogiannis, "AWDIT: an optimal weak database isolation tester", 2025). For n register steps,
//! this takes O(n^1.5 log n) time, or O(n k log n) for the causal past with k sessions. If k is
//! large, [`repair`] usually needs far fewer dependencies.

mod repair;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use rustc_hash::FxHashMap;
use splitbrain_history::level::VisibleWriters;

use super::components::strongly_connected;
use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Overwrite, Transactions, Version};
use super::paths::{Paths, SessionPosition, Sessions};
use super::{Cycle, Holds};
use crate::support::rows::Rows;

/// How many vector clock entries we keep in memory (64 MB). With more sessions, we make several
/// passes.
const CLOCKS_MAX: usize = 1 << 24;

/// Up to this many sessions, vector clocks cost about as much as a few rounds of [`repair`].
const FEW_SESSIONS: usize = 256;

/// Checks that transactions overwrite each other in a single order (no G0).
pub(super) fn check_writes(transactions: &Transactions<'_>) -> Holds {
    let mut order = CommitOrder::new(transactions);
    order.add_overwrites();
    if let Some(steps) = find_cycle(transactions, &order.steps, None) {
        return order.refuted(steps, Vec::new());
    }

    // A store that installs writes at commit time may order a write before the uncommitted value
    // that its transaction had read. A store that writes in place may not, so such a cycle decides
    // nothing.
    order.add_reads_before_writes();
    if order.has_cycle(&[]) { Holds::Unknown } else { Holds::Yes }
}

/// Checks that a commit order exists in which no read misses a write that is `visible` to it. If
/// `sessions` is set, the order must respect session order. The result is only unknown if time runs
/// out.
///
/// The order exists if two kinds of dependencies together have no cycle. *Direct* dependencies are
/// the list element order, a writer before its readers, and session order. *Inferred* dependencies
/// follow from visibility: if T3 read x from T1, and T2 also wrote x and is visible to T3, then T2
/// precedes T1.
pub(super) fn check(
    transactions: &Transactions<'_>,
    visible: VisibleWriters,
    sessions: bool,
) -> Holds {
    let mut order = CommitOrder::new(transactions);
    // The stages are ww, then wr, then session dependencies. A proof uses as few stages as it can.
    let stages = order.add_direct_dependencies(sessions);

    // If no writer has to be visible, there is nothing to infer.
    if visible == VisibleWriters::None {
        return order.refute_if_cyclic(&stages).unwrap_or(Holds::Yes);
    }

    // The causal past can be computed only if the direct dependencies have no cycle.
    let is_causal = visible == VisibleWriters::CausalPast;
    if is_causal && let Some(refuted) = order.refute_if_cyclic(&stages) {
        return refuted;
    }

    let past = is_causal.then(|| order.causal_steps());
    let inferred = match &past {
        Some(past) => order.infer_from_past(past),
        None => order.infer_from_reads(visible, sessions),
    };
    if let Ok(inferred) = &inferred
        && !order.has_cycle(inferred)
    {
        return Holds::Yes;
    }

    // Either there is a cycle, or the inference stopped early. In both cases, first look for a
    // cycle with only direct dependencies, which is the simpler proof.
    if let Some(refuted) = order.refute_directly(&stages) {
        return refuted;
    }
    match inferred {
        Ok(inferred) => order.refute_with_inferred(inferred, past.as_ref(), sessions),
        // `missed` leads from a reader to a visible writer whose newer version it missed. The path
        // leads back to the reader.
        Err(Stop::Missed(missed)) => {
            let path = order.visibility_path(past.as_ref(), missed.to, missed.from);
            order.refuted([vec![missed], path].concat(), Vec::new())
        }
        Err(Stop::TimeOver) => Holds::Unknown,
    }
}

/// Why we stopped inferring dependencies early.
enum Stop {
    /// A read missed a visible version that is known to be newer than what it returned.
    Missed(Step),
    TimeOver,
}

/// A prefix of [`CommitOrder::steps`] that ends with the last dependency of some kind.
struct Stage {
    end: usize,
    has_sessions: bool,
}

/// A version that a transaction wrote. Sorts by object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ObjectWrite {
    object: u32,
    version: Version,
}

/// A version, and its writer's position.
#[derive(Clone, Copy)]
struct SessionWrite {
    position: SessionPosition,
    version: Version,
}

/// The constraints on the commit order.
struct CommitOrder<'t, 'h> {
    transactions: &'t Transactions<'h>,
    sessions: Sessions,
    /// Each version's index in its object's version order.
    positions: Vec<usize>,
    /// For each transaction, the objects that it wrote and their versions, sorted.
    writes: Rows<ObjectWrite>,
    /// The dependencies that need no inference.
    steps: Vec<Step>,
}

impl<'t, 'h> CommitOrder<'t, 'h> {
    /// Starts with the ww dependencies that follow from the list element order.
    fn new(transactions: &'t Transactions<'h>) -> Self {
        let sessions = Sessions::new(transactions);

        let mut writes: Vec<(Node, ObjectWrite)> = Vec::new();
        for node in &sessions.nodes {
            let first = writes.len();
            for version in transactions.writes.get(*node).iter().copied() {
                let object = transactions.object_index(version);
                writes.push((*node, ObjectWrite { object, version }));
            }
            writes[first..].sort_unstable();
        }

        CommitOrder {
            transactions,
            sessions,
            positions: transactions.positions(),
            writes: Rows::from_pairs(transactions.is_included.len(), &writes),
            steps: list_order_steps(transactions),
        }
    }

    /// Returns the last version of `object` that `node` wrote.
    fn last_write(&self, node: Node, object: u32) -> Option<Version> {
        let writes = self.writes.get(node);
        let end = writes.partition_point(|write| write.object <= object);
        writes[..end].last().filter(|write| write.object == object).map(|write| write.version)
    }

    /// Adds a dependency for each write that its own transaction saw overwritten.
    fn add_overwrites(&mut self) {
        let transactions = self.transactions;
        for Overwrite { reader, writer, object } in transactions.overwritten.iter().copied() {
            if let Some(version) = self.last_write(writer, object) {
                self.steps.push(Step {
                    from: reader,
                    to: writer,
                    how: Dependency::Overwritten(version),
                });
            }
        }
    }

    /// Adds wr dependencies for reads that are followed by a write to the same register in the same
    /// transaction.
    fn add_reads_before_writes(&mut self) {
        let transactions = self.transactions;
        for reader in self.sessions.nodes.iter().copied() {
            for read in transactions.reads.get(reader).iter().copied() {
                let object = transactions.object_index(read);
                let overwrite = Overwrite { reader, writer: transactions.writer(read), object };
                if !transactions.is_list(read)
                    && self.last_write(reader, object).is_some()
                    && transactions.overwritten.binary_search(&overwrite).is_err()
                {
                    self.steps.extend(transactions.read_step(read, reader));
                }
            }
        }
    }

    /// Adds the wr dependencies and, if `sessions` is set, the session dependencies. Returns where
    /// each kind ends, starting with the ww dependencies.
    fn add_direct_dependencies(&mut self, sessions: bool) -> Vec<Stage> {
        let mut stages = vec![Stage { end: self.steps.len(), has_sessions: false }];

        self.add_reads();
        stages.push(Stage { end: self.steps.len(), has_sessions: false });

        if sessions {
            self.steps.extend(self.sessions.steps());
            stages.push(Stage { end: self.steps.len(), has_sessions: true });
        }
        stages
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

    /// Returns whether the direct and `inferred` dependencies together have a cycle.
    fn has_cycle(&self, inferred: &[Step]) -> bool {
        let edges = self.steps.iter().chain(inferred).map(|step| (step.from, step.to));
        !strongly_connected(&Rows::collect(self.transactions.is_included.len(), edges)).is_empty()
    }

    /// Like [`CommitOrder::refute_directly`], but takes only one pass if there is no cycle.
    fn refute_if_cyclic(&self, stages: &[Stage]) -> Option<Holds> {
        if !self.has_cycle(&[]) {
            return None;
        }
        Some(self.refute_directly(stages).expect("the last stage has all dependencies"))
    }

    /// Looks for a cycle among the direct dependencies. We add one kind of dependency at a time, so
    /// that a cycle is named after the fewest kinds it needs.
    fn refute_directly(&self, stages: &[Stage]) -> Option<Holds> {
        for stage in stages {
            let sessions = stage.has_sessions.then_some(&self.sessions);
            if let Some(steps) = find_cycle(self.transactions, &self.steps[..stage.end], sessions) {
                return Some(self.refuted(steps, Vec::new()));
            }
        }
        None
    }

    /// Finds the cycle that the `inferred` dependencies close, and the reason for each inferred
    /// dependency in it.
    fn refute_with_inferred(
        &self,
        mut inferred: Vec<Step>,
        past: Option<&Rows<Step>>,
        sessions: bool,
    ) -> Holds {
        inferred.splice(0..0, self.steps.iter().copied());
        let cycle = find_cycle(self.transactions, &inferred, sessions.then_some(&self.sessions));
        let steps = cycle.expect("the dependencies have a cycle");

        let mut reasons = Vec::new();
        for step in &steps {
            if let Dependency::Superseded { reader, .. } = step.how {
                reasons.push(self.visibility_path(past, step.from, reader));
            }
        }
        self.refuted(steps, reasons)
    }

    /// Returns the dependencies that make `writer` visible to `reader`: a path through the causal
    /// `past`, or a single step for levels that don't use the causal past.
    fn visibility_path(&self, past: Option<&Rows<Step>>, writer: Node, reader: Node) -> Vec<Step> {
        let Some(past) = past else { return vec![self.direct_step(writer, reader)] };

        let steps_from = &|node, steps: &mut Vec<Step>| steps.extend(past.get(node));
        let paths = Paths { sessions: Some(&self.sessions), steps_from };
        paths.shortest(writer, reader).expect("the writer is in the causal past of the reader")
    }

    fn refuted(&self, steps: Vec<Step>, reasons: Vec<Vec<Step>>) -> Holds {
        let witnesses = self.transactions.readers_of_lists(&steps);
        Holds::No(Cycle { witnesses, ..Cycle::from_reads(steps, reasons) })
    }

    /// Infers the dependency that follows if version `visible` is visible to a reader of version
    /// `read`.
    fn infer(&self, visible: Version, reader: Node, read: Version) -> Result<Option<Step>, Stop> {
        let object = self.transactions.object_of(read);
        let from = self.transactions.writer(visible);
        let to = self.transactions.writer(read);
        if from == to || from == reader || from == NO_TRANSACTION || object.is_incompatible {
            return Ok(None);
        }

        // If the two versions' order is still open, the read decides it.
        let visible_position = self.positions[visible as usize];
        let read_position = self.positions[read as usize];
        if visible_position.min(read_position) >= object.known {
            return Ok(Some(Step { from, to, how: Dependency::Superseded { reader, read } }));
        }

        if visible_position < read_position {
            Ok(None)
        } else {
            Err(Stop::Missed(Step { from: reader, to: from, how: Dependency::Rw(visible) }))
        }
    }

    /// Infers dependencies for the levels without a causal past. A reader must not miss writes from
    /// a transaction that it read from, nor (if the level says so) earlier writes from its own
    /// session. Each dependency orders such a write before the version that the reader got instead.
    ///
    /// Under `VisibleWriters::ReadFrom` (read atomic), a transaction that one read saw is visible
    /// to all the reader's reads. Otherwise, it is only visible to later reads.
    ///
    /// Stops with an error if time runs out, or if a visible write is known to be newer than the
    /// version that was read, which is a violation in itself.
    fn infer_from_reads(&self, visible: VisibleWriters, sessions: bool) -> Result<Vec<Step>, Stop> {
        // Only read atomic with `sessions` makes the session's earlier writes visible.
        let sees_session = sessions && visible == VisibleWriters::ReadFrom;
        let mut inference = ReadInference {
            order: self,
            is_visible_to_all_reads: visible == VisibleWriters::ReadFrom,
            last_compared: vec![NO_TRANSACTION; self.transactions.is_included.len()],
            last_of_session: FxHashMap::default(),
            reads: Vec::new(),
            steps: Vec::new(),
        };

        for reader in self.sessions.nodes.iter().copied() {
            // Only check the time limit occasionally.
            if reader % 256 == 255 && self.transactions.budget.is_time_over() {
                return Err(Stop::TimeOver);
            }

            inference.load_reads(reader);
            if sees_session {
                inference.compare_with_session(reader)?;
            }
            // It takes a second read to miss a write from the transaction that the first read saw.
            if inference.reads.len() >= 2 {
                inference.compare_repeated_reads(reader)?;
                inference.compare_with_writers(reader)?;
            }
        }
        Ok(inference.steps)
    }

    /// Returns the wr or session dependency that makes `from` directly visible to `reader`.
    fn direct_step(&self, from: Node, reader: Node) -> Step {
        let transactions = self.transactions;
        let reads = transactions.reads.get(reader).iter();
        let mut shown = reads.flat_map(|read| transactions.shown_by(*read, &self.positions));

        let how = match shown.find(|version| transactions.writer(**version) == from) {
            Some(version) => Dependency::Wr(*version),
            None => Dependency::Session,
        };
        Step { from, to: reader, how }
    }

    /// Returns the wr and session dependencies, indexed by their source.
    fn causal_steps(&self) -> Rows<Step> {
        let mut steps: Vec<Step> = Vec::new();
        for session in 0..self.sessions.count() {
            let members = self.sessions.members.get(session);
            steps.extend(self.transactions.reads_of_session(members, &self.positions));
        }
        steps.retain(|step| match step.how {
            Dependency::Wr(read) => !self.transactions.object_of(read).is_incompatible,
            _ => true,
        });

        steps.extend(self.sessions.steps());
        by_source(self.transactions, &steps)
    }

    /// Infers the dependencies for causal convergence: a write in a reader's causal past precedes
    /// the version that the reader got for the same object. `past` holds the causal order's edges,
    /// which are the wr and session dependencies.
    fn infer_from_past(&self, past: &Rows<Step>) -> Result<Vec<Step>, Stop> {
        let sessions = self.sessions.count() as usize;
        if sessions > FEW_SESSIONS {
            // Very stale reads make repairs slow, so stop at about the cost of the clocks.
            let work_max = past.len().saturating_mul(sessions) / 2;
            if let Some(steps) = repair::infer(self, past, work_max)? {
                return Ok(steps);
            }
        }
        self.infer_with_clocks(past)
    }

    /// Infers the dependencies from every reader's whole causal past.
    fn infer_with_clocks(&self, past: &Rows<Step>) -> Result<Vec<Step>, Stop> {
        let order =
            topological_order(past).expect("cycles of reads and sessions were found before");
        let writes = self.writes_by_object();

        // A transaction's causal past is a vector clock with one entry per session. Each pass
        // covers `width` sessions: as many as fit in memory, but at least 8 if there are that many.
        let session_count = self.sessions.count();
        let width = (CLOCKS_MAX / past.len().max(1)).max(8).min(session_count.max(1) as usize);
        let mut clocks = VectorClocks { first_session: 0, width, entries: Vec::new() };
        let mut steps = Vec::new();

        for first_session in (0..session_count).step_by(width) {
            clocks.first_session = first_session;
            clocks.compute(&self.sessions, past, &order);

            for (index, object) in (0..).zip(&self.transactions.objects) {
                let by_session = clocks.group_by_session(writes.get(index));
                for version in &object.order {
                    // Only check the time limit occasionally.
                    if version % 1024 == 0 && self.transactions.budget.is_time_over() {
                        return Err(Stop::TimeOver);
                    }
                    self.infer_for_version(*version, &by_session, &clocks, &mut steps)?;
                }
            }
        }
        Ok(steps)
    }

    /// Returns each object's writes, sorted by session and then by index in the session.
    fn writes_by_object(&self) -> Rows<SessionWrite> {
        let sessions = &self.sessions;
        let members = (0..sessions.count()).flat_map(|session| sessions.members.get(session));
        let writes = members.flat_map(|node| {
            let position = sessions.position(*node);
            let writes = self.writes.get(*node).iter();
            writes
                .map(move |write| (write.object, SessionWrite { position, version: write.version }))
        });
        Rows::collect(self.transactions.objects.len(), writes)
    }

    /// Adds dependencies to `steps` that order other writes to the same object before `version`,
    /// because a reader of `version` had those writes in its causal past. `by_session` holds each
    /// session's writes to the object, in order. Only a session's last such write needs a
    /// dependency, since its other writes precede that one. Fails if one of these writes is known
    /// to be newer than `version`, which means that the reader missed it.
    fn infer_for_version(
        &self,
        version: Version,
        by_session: &[&[SessionWrite]],
        clocks: &VectorClocks,
        steps: &mut Vec<Step>,
    ) -> Result<(), Stop> {
        let writer = self.transactions.writer(version);
        let readers = self.transactions.readers.get(version);
        if readers.is_empty() {
            return Ok(());
        }

        for writes in by_session {
            // A clock counts how many transactions from the session are in the causal past. Only
            // the reader that saw the most matters.
            let session = writes[0].position.session;
            let seen = readers.iter().map(|reader| (clocks.get(*reader, session), *reader));
            let (seen_by_reader, reader) = seen.max().expect("the version has a reader");
            let seen_by_writer = clocks.get(writer, session);
            if seen_by_reader <= seen_by_writer {
                continue;
            }

            let seen_count = writes.partition_point(|write| write.position.index < seen_by_reader);
            let Some(last_seen) = writes[..seen_count].last() else { continue };

            // A write in `writer`'s causal past already precedes `version`.
            let is_in_past_of_writer = last_seen.position.index < seen_by_writer;
            if !is_in_past_of_writer {
                steps.extend(self.infer(last_seen.version, reader, version)?);
            }
        }
        Ok(())
    }
}

/// One read in a transaction. Sorts by object, and then in step order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ObjectRead {
    object: u32,
    /// The index among the transaction's reads.
    index: usize,
    version: Version,
}

/// The state of [`CommitOrder::infer_from_reads`], which processes one reader at a time.
struct ReadInference<'o, 't, 'h> {
    order: &'o CommitOrder<'t, 'h>,
    /// Whether a writer is also visible to reads that precede the first read that saw it.
    is_visible_to_all_reads: bool,
    /// For each transaction, the last reader that was compared with it.
    last_compared: Vec<Node>,
    /// For each session and object, the last version that the session wrote.
    last_of_session: FxHashMap<(u32, u32), Version>,
    /// The current reader's reads, sorted.
    reads: Vec<ObjectRead>,
    /// The dependencies inferred so far.
    steps: Vec<Step>,
}

impl ReadInference<'_, '_, '_> {
    fn load_reads(&mut self, reader: Node) {
        let transactions = self.order.transactions;
        self.reads.clear();
        for (index, version) in transactions.reads.get(reader).iter().copied().enumerate() {
            self.reads.push(ObjectRead {
                object: transactions.object_index(version),
                index,
                version,
            });
        }
        self.reads.sort_unstable();
    }

    /// Compares each read with the session's last write to the same object, and then records the
    /// reader's writes.
    fn compare_with_session(&mut self, reader: Node) -> Result<(), Stop> {
        let order = self.order;
        let session = order.sessions.position(reader).session;
        for read in &self.reads {
            if let Some(last) = self.last_of_session.get(&(session, read.object)) {
                self.steps.extend(order.infer(*last, reader, read.version)?);
            }
        }

        for write in order.writes.get(reader) {
            self.last_of_session.insert((session, write.object), write.version);
        }
        Ok(())
    }

    /// Orders the versions that successive reads on one object saw. With these dependencies, we
    /// only need to compare a writer with each object's next read.
    fn compare_repeated_reads(&mut self, reader: Node) -> Result<(), Stop> {
        for pair in self.reads.windows(2).filter(|pair| pair[0].object == pair[1].object) {
            self.steps.extend(self.order.infer(pair[0].version, reader, pair[1].version)?);
        }
        Ok(())
    }

    /// Compares the reads with the writes from each transaction that the reader read from.
    fn compare_with_writers(&mut self, reader: Node) -> Result<(), Stop> {
        let order = self.order;
        let transactions = order.transactions;

        for (index, read) in transactions.reads.get(reader).iter().copied().enumerate() {
            if transactions.object_of(read).is_incompatible {
                continue;
            }

            let since = if self.is_visible_to_all_reads { 0 } else { index + 1 };
            for shown in transactions.shown_by(read, &order.positions) {
                let writer = transactions.writer(*shown);
                if writer != NO_TRANSACTION && self.last_compared[writer as usize] != reader {
                    self.last_compared[writer as usize] = reader;
                    self.compare_with_writer(writer, reader, since)?;
                }
            }
        }
        Ok(())
    }

    /// For each object that `writer` wrote and `reader` read, infers that this write precedes the
    /// version that was read. `self.reads` holds `reader`'s reads, and `writer` is only visible to
    /// reads whose index in the transaction is at least `since`.
    fn compare_with_writer(
        &mut self,
        writer: Node,
        reader: Node,
        since: usize,
    ) -> Result<(), Stop> {
        let order = self.order;
        let writes = order.writes.get(writer);

        // Both branches match each written object with its first read from `since` on. Later reads
        // need no dependency, because `compare_repeated_reads` orders their versions after the
        // first read's version. Iterating over the shorter list keeps the whole check within
        // O(n^1.5 log n) time.
        if writes.len() <= self.reads.len() {
            for write in writes {
                if let Some(read) = self.next_read(write.object, since) {
                    self.steps.extend(order.infer(write.version, reader, read)?);
                }
            }
        } else {
            for object in self.reads.iter().map(|read| read.object) {
                if let Some(written) = order.last_write(writer, object)
                    && let Some(read) = self.next_read(object, since)
                {
                    self.steps.extend(order.infer(written, reader, read)?);
                }
            }
        }
        Ok(())
    }

    /// Returns the version seen by the first read of `object` at or after index `since`.
    fn next_read(&self, object: u32, since: usize) -> Option<Version> {
        let next = self.reads.partition_point(|read| (read.object, read.index) < (object, since));
        self.reads.get(next).filter(|read| read.object == object).map(|read| read.version)
    }
}

/// For each transaction, and each of `width` sessions starting at `first_session`, counts how many
/// transactions from that session are in its causal past.
struct VectorClocks {
    first_session: u32,
    width: usize,
    /// `width` entries for each transaction.
    entries: Vec<u32>,
}

impl VectorClocks {
    #[inline]
    fn get(&self, node: Node, session: u32) -> u32 {
        if node == NO_TRANSACTION {
            return 0;
        }
        self.entries[node as usize * self.width + (session - self.first_session) as usize]
    }

    /// Computes the vector clocks, each a row with `width` entries. In topological `order`, every
    /// transaction passes its clock on to its successors in `past`, which keep the maximum of each
    /// entry.
    fn compute(&mut self, sessions: &Sessions, past: &Rows<Step>, order: &[Node]) {
        let width = self.width;
        self.entries.clear();
        self.entries.resize(past.len() * width, 0);

        let mut passed_on = vec![0; width];
        for node in order.iter().filter(|node| !past.get(**node).is_empty()) {
            passed_on.copy_from_slice(&self.entries[*node as usize * width..][..width]);

            // The successors' past also includes the transaction itself. It only has an entry if
            // these clocks cover its session.
            let SessionPosition { session, index } = sessions.position(*node);
            if let Some(column) = session.checked_sub(self.first_session)
                && let Some(entry) = passed_on.get_mut(column as usize)
            {
                *entry = index + 1;
            }

            for step in past.get(*node) {
                let clock = &mut self.entries[step.to as usize * width..][..width];
                clock.iter_mut().zip(&passed_on).for_each(|(to, from)| *to = (*to).max(*from));
            }
        }
    }

    /// Returns the writes of each session that these clocks cover. `writes` must be sorted by
    /// session.
    fn group_by_session<'w>(&self, writes: &'w [SessionWrite]) -> Vec<&'w [SessionWrite]> {
        let start_of =
            |session: u32| writes.partition_point(|write| write.position.session < session);
        let start = start_of(self.first_session);
        let end = start_of(self.first_session + self.width as u32);

        let covered = &writes[start..end];
        covered.chunk_by(|write, next| write.position.session == next.position.session).collect()
    }
}

/// Returns the ww dependencies that follow from the list element order.
fn list_order_steps(transactions: &Transactions<'_>) -> Vec<Step> {
    let mut steps = Vec::new();
    for list in
        transactions.objects.iter().filter(|object| object.is_list && !object.is_incompatible)
    {
        for (position, later) in list.order.iter().enumerate().skip(1) {
            // Elements that no read saw come after the last element that some read saw.
            let earlier = list.order[position.min(list.known) - 1];
            steps.extend(transactions.write_step(earlier, *later));
        }
    }
    steps
}

fn by_source(transactions: &Transactions<'_>, steps: &[Step]) -> Rows<Step> {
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

/// Finds a short cycle in the smallest component. With `sessions`, it may skip ahead in a session.
fn find_cycle(
    transactions: &Transactions<'_>,
    steps: &[Step],
    sessions: Option<&Sessions>,
) -> Option<Vec<Step>> {
    let component = smallest_component(transactions, steps)?;
    let rows = by_source(transactions, steps);
    let steps_from = &|node, steps: &mut Vec<Step>| {
        if component.binary_search(&node).is_ok() {
            steps.extend(rows.get(node));
        }
    };
    Some(Paths { sessions, steps_from }.short_cycle(component[0], transactions.budget))
}

/// Sorts a graph topologically (A. Kahn, 1962), preferring the transaction that was invoked first.
/// Returns `None` if there is a cycle.
fn topological_order(steps: &Rows<Step>) -> Option<Vec<Node>> {
    let nodes = 0..steps.len() as Node;
    let mut predecessors_left = vec![0_u32; steps.len()];
    for step in nodes.clone().flat_map(|node| steps.get(node)) {
        predecessors_left[step.to as usize] += 1;
    }

    let mut order = Vec::with_capacity(steps.len());
    // Only the transactions up to `newest` enter the heap, which keeps it small.
    let mut ready = BinaryHeap::new();
    for newest in nodes {
        if predecessors_left[newest as usize] == 0 {
            ready.push(Reverse(newest));
        }

        while let Some(Reverse(node)) = ready.pop() {
            order.push(node);
            for step in steps.get(node) {
                predecessors_left[step.to as usize] -= 1;
                if predecessors_left[step.to as usize] == 0 && step.to <= newest {
                    ready.push(Reverse(step.to));
                }
            }
        }
    }

    (order.len() == steps.len()).then_some(order)
}
