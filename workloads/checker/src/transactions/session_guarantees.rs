//! Session guarantees for transactions on lists and registers (D. Terry and others, "Session
//! guarantees for weakly consistent replicated data", 1994).
//!
//! A list shows the order of its elements. For a register, three things are known: the initial
//! value is the oldest, each client's writes are ordered, and a value that a session saw replaced
//! is old.
//!
//! This decides the levels of these names, and the workload `sessions` ([`crate::transactions::sessions`]).

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::OperationId;
use splitbrain_history::level::Guarantee;

use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, Version, VersionRead, count_initial};
use super::paths::{SessionPosition, Sessions};
use crate::support::time::NEVER;

/// The result of checking one session guarantee.
pub(super) struct GuaranteeResult {
    pub(super) violations: Vec<Violation>,
    /// Whether the guarantee holds if there are no violations.
    pub(super) is_complete: bool,
}

/// A violation of a session guarantee.
pub(super) enum Violation {
    /// `reader` got the version `read`, which is older than `missed`. Before, `by` of its session had written
    /// or read `seen`, which is `missed` or a later write of the same client.
    OldRead { reader: Node, read: Version, missed: Version, seen: Version, by: Node },
    /// A list has `element` after an element that its client appended later, in `later`.
    Swapped { element: Version, later: Node },
}

/// The operations of a [`Violation::OldRead`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct MissedWrite {
    pub(crate) reader: OperationId,
    /// The session's earlier write or read that the reader contradicts.
    pub(crate) by: OperationId,
    /// The write that `by` made or saw.
    pub(crate) seen: OperationId,
    /// The write that the reader should have returned.
    pub(crate) write: OperationId,
    /// The write that it returned instead; `None` if it found the key absent.
    pub(crate) older: Option<OperationId>,
}

impl Violation {
    /// Returns the violation as a cycle of dependencies.
    pub(super) fn steps(&self, txns: &Transactions<'_>) -> Vec<Step> {
        let mut steps = match *self {
            Violation::OldRead { reader, missed, seen, by, .. } => vec![
                Step { from: reader, to: txns.writer(missed), how: Dependency::Rw(missed) },
                Step { from: txns.writer(missed), to: txns.writer(seen), how: Dependency::Session },
                Step { from: txns.writer(seen), to: by, how: Dependency::Wr(seen) },
                Step { from: by, to: reader, how: Dependency::Session },
            ],
            Violation::Swapped { element, later } => vec![
                Step { from: txns.writer(element), to: later, how: Dependency::Session },
                Step { from: later, to: txns.writer(element), how: Dependency::Ww(element) },
            ],
        };

        // One transaction may have several of these roles.
        steps.retain(|step| step.from != step.to);
        steps
    }

    pub(super) fn missed_write(&self, txns: &Transactions<'_>) -> Option<MissedWrite> {
        let Violation::OldRead { reader, read, missed, seen, by } = *self else { return None };
        let older = txns.writer(read);
        Some(MissedWrite {
            reader: OperationId(reader),
            by: OperationId(by),
            seen: OperationId(txns.writer(seen)),
            write: OperationId(txns.writer(missed)),
            older: (older != NO_TRANSACTION).then_some(OperationId(older)),
        })
    }
}

/// How many pairs of a read and a writing session are compared in the time of one configuration of the
/// general search.
const COMPARISONS_PER_CONFIGURATION: u64 = 25;

/// The maximum length of a chain of compare-and-sets that is followed.
const SWAPS_MAX: usize = 100;

pub(super) fn check(txns: &Transactions<'_>, guarantee: Guarantee) -> GuaranteeResult {
    let sessions = Sessions::new(txns);
    let checker = SessionChecker {
        txns,
        replaced: replaced_by_compare_and_set(txns, &sessions),
        sessions,
        positions: txns.positions(),
        initial: count_initial(txns.history),
    };

    let mut result = match guarantee {
        Guarantee::ReadYourWrites => checker.read_your_writes(),
        Guarantee::MonotonicReads => checker.monotonic_reads(),
        Guarantee::MonotonicWrites => checker.monotonic_writes(),
    };

    // The values of such a cycle have no order, so it is not known which of them is older.
    result.is_complete &= !has_compare_and_set_cycle(txns);
    result
}

/// Whether compare-and-sets replaced each other's values in a cycle, such as 2 by 3 and 3 by 2.
fn has_compare_and_set_cycle(txns: &Transactions<'_>) -> bool {
    let mut replaced: FxHashMap<Version, Version> = FxHashMap::default();
    for node in txns.nodes().filter(|node| txns.is_cas(*node)) {
        if let Some(written) = txns.writes.get(node).first()
            && let Some(read) = txns.reads.get(node).first()
        {
            replaced.insert(*written, *read);
        }
    }

    // A walk ends at a version that an earlier walk has visited, which keeps the time linear.
    let mut visited_from: FxHashMap<Version, Version> = FxHashMap::default();
    for start in replaced.keys().copied() {
        let mut version = start;
        while let Some(older) = replaced.get(&version) {
            match visited_from.insert(version, start) {
                Some(walk) if walk == start => return true,
                Some(_) => break,
                None => version = *older,
            }
        }
    }
    false
}

/// Maps a written version to one that is certainly older: the version that was replaced by the latest
/// compare-and-set of the same session and object, up to and including this write.
///
/// For example, if a session swaps x from 1 to 2 and then writes 3, both 2 and 3 map to 1.
fn replaced_by_compare_and_set(
    txns: &Transactions<'_>,
    sessions: &Sessions,
) -> FxHashMap<Version, Version> {
    // For each session and object, the version that its last compare-and-set replaced.
    let mut last_replaced: FxHashMap<SessionObject, Version> = FxHashMap::default();
    let mut replaced = FxHashMap::default();

    for node in sessions.nodes.iter().copied() {
        let session = sessions.position(node).session;
        for version in txns.writes.get(node) {
            let key = SessionObject { session, object: txns.object_index(*version) };
            if txns.is_cas(node)
                && let Some(read) = txns.reads.get(node).first()
            {
                last_replaced.insert(key, *read);
            }

            // Later writes of the session are also newer than that version.
            if let Some(older) = last_replaced.get(&key) {
                replaced.insert(*version, *older);
            }
        }
    }
    replaced
}

/// The key for what one session did with one object.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct SessionObject {
    session: u32,
    object: u32,
}

/// The newest version that a session wrote to an object.
struct OwnWrite {
    version: Version,
    /// The version that the session had last read before.
    read_before: Option<Version>,
}

/// A version, and the index of its writer in the writer's session.
#[derive(Clone, Copy)]
struct IndexedWrite {
    index: u32,
    version: Version,
}

/// The writes of one object by each session, in session order.
type WritesBySession = FxHashMap<u32, Vec<IndexedWrite>>;

/// A write that a session has read.
#[derive(Clone, Copy)]
struct ObservedWrite {
    /// The index of the writer in its session.
    index: u32,
    object: u32,
    read: VersionRead,
}

/// The latest writes of one session that a session has read. Two suffice to know the latest one
/// outside of any given object.
#[derive(Default)]
struct LatestObserved {
    latest: Option<ObservedWrite>,
    /// The latest one of another object than that of `latest`.
    of_other_object: Option<ObservedWrite>,
}

impl LatestObserved {
    fn record(&mut self, new: ObservedWrite) {
        match self.latest {
            Some(latest) if latest.index >= new.index => {
                let is_later = self.of_other_object.is_none_or(|other| other.index < new.index);
                if latest.object != new.object && is_later {
                    self.of_other_object = Some(new);
                }
            }
            Some(latest) if latest.object == new.object => self.latest = Some(new),
            previous => {
                self.of_other_object = previous;
                self.latest = Some(new);
            }
        }
    }

    /// Returns the latest observed write of another object than this one.
    fn outside_of(&self, object: u32) -> Option<ObservedWrite> {
        let both = [self.latest, self.of_other_object].into_iter().flatten();
        both.filter(|write| write.object != object).max_by_key(|write| write.index)
    }
}

/// What each session has read of the writes of each session.
#[derive(Default)]
struct Observations {
    /// By reading session and writing session.
    latest: FxHashMap<(u32, u32), LatestObserved>,
    /// For each session and list, the position at which its last read ended.
    list_ends: FxHashMap<SessionObject, usize>,
}

/// The reads so far that kept monotonic reads, as far as later ones are compared with them.
#[derive(Default)]
struct EarlierReads {
    /// The last read of each session and object.
    last: FxHashMap<SessionObject, VersionRead>,
    /// For each reading session and object, and each writing session: the last read of one of its writes.
    last_by_writer: FxHashMap<(SessionObject, u32), VersionRead>,
    /// For each session, the values of registers that it saw replaced.
    seen_replaced: FxHashSet<(u32, Version)>,
}

struct SessionChecker<'a, 'h> {
    txns: &'a Transactions<'h>,
    sessions: Sessions,
    /// The index of each version in its object's version order.
    positions: Vec<usize>,
    /// The number of operations that set the initial state.
    initial: Node,
    /// Maps the result of a compare-and-set, and its client's later writes, to the version that it
    /// replaced.
    replaced: FxHashMap<Version, Version>,
}

impl SessionChecker<'_, '_> {
    /// Returns the key for the session of `node` and the object of `version`.
    fn key(&self, node: Node, version: Version) -> SessionObject {
        let session = self.sessions.position(node).session;
        SessionObject { session, object: self.txns.object_index(version) }
    }

    /// Returns every read, ordered by the invocation of its transaction.
    fn reads(&self) -> impl Iterator<Item = VersionRead> {
        self.sessions.nodes.iter().flat_map(move |reader| self.reads_of(*reader))
    }

    fn reads_of(&self, reader: Node) -> impl Iterator<Item = VersionRead> {
        self.txns
            .reads
            .get(reader)
            .iter()
            .map(move |version| VersionRead { version: *version, reader })
    }

    /// Returns the position of a version's writer; `None` if the version is part of the initial state.
    fn writer_position(&self, version: Version) -> Option<SessionPosition> {
        let writer = self.txns.writer(version);
        if writer == NO_TRANSACTION || writer < self.initial {
            return None;
        }
        Some(self.sessions.position(writer))
    }

    /// Whether `version` is certainly older than `other`, of the same object.
    fn is_older(&self, version: Version, other: Version) -> bool {
        // The versions of a list are its elements: those of its longest read in that order, and then those
        // that were never read, whose order among each other is only assumed.
        if self.txns.is_list(version) {
            return self.positions[version as usize] < self.positions[other as usize];
        }

        // A version without a writing session is part of the initial state, which precedes all writes.
        let Some(writer) = self.writer_position(version) else {
            return self.writer_position(other).is_some();
        };

        // A session's writes are ordered, and a compare-and-set orders its value after the one that it
        // replaced. So walk back from `other` through ever older versions. It is newer than `version` if
        // the walk reaches `version`, or a write that the session of `version` made after it.
        let mut ancestor = other;
        for _ in 0..SWAPS_MAX {
            if let Some(ancestor_writer) = self.writer_position(ancestor)
                && ancestor_writer.session == writer.session
                && ancestor_writer.index > writer.index
            {
                return true;
            }

            match self.replaced.get(&ancestor).copied() {
                None => return false,
                Some(replaced) if replaced == version => return true,
                Some(replaced) => ancestor = replaced,
            }
        }
        false
    }

    /// Returns the writes of a transaction that succeeded. One of unknown outcome may take effect
    /// at any later time.
    fn acknowledged_writes(&self, node: Node) -> &[Version] {
        match self.txns.ends[node as usize] {
            NEVER => &[],
            _ => self.txns.writes.get(node),
        }
    }

    /// Checks that no read returns an older version than its session's newest acknowledged write of the
    /// object.
    fn read_your_writes(&self) -> GuaranteeResult {
        let mut own_writes: FxHashMap<SessionObject, OwnWrite> = FxHashMap::default();
        let mut last_reads: FxHashMap<SessionObject, Version> = FxHashMap::default();
        let mut violations = Vec::new();
        let mut is_complete = true;

        for node in self.sessions.nodes.iter().copied() {
            for read in self.reads_of(node) {
                let key = self.key(node, read.version);
                if let Some(own) = own_writes.get(&key) {
                    if self.is_older(read.version, own.version) {
                        let by = self.txns.writer(own.version);
                        violations.push(old_read(read, own.version, own.version, by));
                        continue;
                    }

                    // For example, the session read x=1, wrote x=2, and now reads x=1 again. That proves
                    // no violation, because this guarantee alone allows the write of 1 to be ordered after
                    // that of 2. But it rules out a pass.
                    if !self.txns.is_list(read.version) && own.read_before == Some(read.version) {
                        is_complete = false;
                    }
                }
                last_reads.insert(key, read.version);
            }

            for version in self.acknowledged_writes(node).iter().copied() {
                let key = self.key(node, version);
                // The session's last write is not always its newest: a list may have its appends in
                // another order.
                let has_newer_write =
                    own_writes.get(&key).is_some_and(|own| self.is_older(version, own.version));
                if !has_newer_write {
                    let read_before = last_reads.get(&key).copied();
                    own_writes.insert(key, OwnWrite { version, read_before });
                }
            }
        }
        GuaranteeResult { violations, is_complete }
    }

    /// Checks that no read returns an older version than its session has read before.
    fn monotonic_reads(&self) -> GuaranteeResult {
        let mut earlier = EarlierReads::default();
        let mut violations = Vec::new();

        for read in self.reads() {
            if let Some(newer) = self.find_read_of_newer_version(read, &earlier)
                && newer.version != read.version
            {
                violations.push(old_read(read, newer.version, newer.version, newer.reader));
            } else {
                self.record_read(read, &mut earlier);
            }
        }
        GuaranteeResult { violations, is_complete: true }
    }

    /// Returns an earlier read of the same session and object whose version counts as newer than that of
    /// `read`. It tries the last read of a write by the same writing session, and then the last read of
    /// all.
    fn find_read_of_newer_version(
        &self,
        read: VersionRead,
        earlier: &EarlierReads,
    ) -> Option<VersionRead> {
        let key = self.key(read.reader, read.version);
        if let Some(writer) = self.writer_position(read.version)
            && let Some(of_same_writer) = earlier.last_by_writer.get(&(key, writer.session))
            && self.is_older(read.version, of_same_writer.version)
        {
            return Some(*of_same_writer);
        }

        // A value that the session saw replaced is old, even if the order of the writes is unknown.
        let last = *earlier.last.get(&key)?;
        let was_seen_replaced = earlier.seen_replaced.contains(&(key.session, read.version));
        (was_seen_replaced || self.is_older(read.version, last.version)).then_some(last)
    }

    /// Adds a read to those with which later reads are compared.
    fn record_read(&self, read: VersionRead, earlier: &mut EarlierReads) {
        let key = self.key(read.reader, read.version);
        let previous = earlier.last.insert(key, read);
        if let Some(writer) = self.writer_position(read.version) {
            earlier.last_by_writer.insert((key, writer.session), read);
        }

        // The register has changed, so the previous value is old from now on.
        if let Some(previous) = previous
            && previous.version != read.version
            && !self.txns.is_list(previous.version)
        {
            earlier.seen_replaced.insert((key.session, previous.version));
        }
    }

    /// Checks that a session that saw a write of any session also sees the earlier writes of that session.
    /// For example, if one client wrote x and then y, a client that has read this y must not read an older
    /// x. A list must also have the appends of each session in their order.
    fn monotonic_writes(&self) -> GuaranteeResult {
        let txns = self.txns;
        let mut violations = Vec::from_iter(self.find_swapped_appends());
        // With one object, an old value after a newer one violates monotonic reads instead.
        if txns.objects.len() == 1 {
            return GuaranteeResult { violations, is_complete: true };
        }

        let writes = self.writes_by_object();
        let mut observations = Observations::default();
        let mut comparisons_left = txns.budget.work(COMPARISONS_PER_CONFIGURATION);

        for node in self.sessions.nodes.iter().copied() {
            // A transaction reads everything at once, so record all its reads before checking any.
            for read in self.reads_of(node) {
                self.observe(read, &mut observations);
            }

            for read in self.reads_of(node) {
                // The read is compared with the writes of each session that wrote its object.
                let by_session = writes.get(&txns.object_index(read.version));
                let comparisons = 1 + by_session.map_or(0, FxHashMap::len) as u64;
                comparisons_left = comparisons_left.saturating_sub(comparisons);
                if comparisons_left == 0 || txns.budget.is_time_over() {
                    return GuaranteeResult { violations, is_complete: false };
                }

                for (session, its_writes) in by_session.into_iter().flatten() {
                    violations.extend(self.find_missed(read, *session, its_writes, &observations));
                }
            }
        }
        GuaranteeResult { violations, is_complete: true }
    }

    /// Returns the acknowledged writes of each object.
    fn writes_by_object(&self) -> FxHashMap<u32, WritesBySession> {
        let mut writes: FxHashMap<u32, WritesBySession> = FxHashMap::default();
        for node in self.sessions.nodes.iter().copied() {
            let SessionPosition { session, index } = self.sessions.position(node);
            for version in self.acknowledged_writes(node).iter().copied() {
                let by_session = writes.entry(self.txns.object_index(version)).or_default();
                by_session.entry(session).or_default().push(IndexedWrite { index, version });
            }
        }
        writes
    }

    /// Records the writes that a read shows to its session. For a list, they begin where the session's
    /// last read of it ended.
    fn observe(&self, read: VersionRead, observations: &mut Observations) {
        let key = self.key(read.reader, read.version);
        let object = self.txns.object_of(read.version);
        let last = self.positions[read.version as usize];
        let first = if object.is_list {
            observations.list_ends.insert(key, last).unwrap_or(0).min(last)
        } else {
            last
        };

        for version in object.order[first..=last].iter().copied() {
            let Some(writer) = self.writer_position(version) else { continue };
            let read = VersionRead { version, ..read };
            let write = ObservedWrite { index: writer.index, object: key.object, read };
            observations.latest.entry((key.session, writer.session)).or_default().record(write);
        }
    }

    /// Checks whether a read missed one of the `writes` that the session `writer` made to its object,
    /// although the reader's session has seen a later write of `writer` to another object.
    fn find_missed(
        &self,
        read: VersionRead,
        writer: u32,
        writes: &[IndexedWrite],
        observations: &Observations,
    ) -> Option<Violation> {
        let SessionObject { session, object } = self.key(read.reader, read.version);
        let seen = observations.latest.get(&(session, writer))?.outside_of(object)?;

        let earlier_count = writes.partition_point(|write| write.index < seen.index);
        let missed = writes[..earlier_count].last()?.version;
        if !self.is_older(read.version, missed) {
            return None;
        }
        Some(old_read(read, missed, seen.read.version, seen.read.reader))
    }

    /// Finds two elements that one session appended in one order, and that a list has in the opposite
    /// order. An `index` is the place of a transaction in its session, and a `position` that of an element
    /// in its list.
    fn find_swapped_appends(&self) -> Option<Violation> {
        let txns = self.txns;
        for list in txns.objects.iter().filter(|object| object.is_list && !object.is_incompatible) {
            // For each session, its latest append among the elements so far.
            let mut latest: FxHashMap<u32, IndexedWrite> = FxHashMap::default();

            for (position, version) in list.order.iter().copied().enumerate() {
                let Some(SessionPosition { session, index }) = self.writer_position(version) else {
                    continue;
                };

                // `before` stands earlier in the list, so the session must not have appended it later.
                // An append of unknown outcome is exempt, because it may take effect at any later time.
                let before = latest.get(&session).copied();
                if let Some(before) = before
                    && before.index > index
                    && self.acknowledged_writes(txns.writer(version)).contains(&version)
                {
                    let later = txns.writer(before.version);
                    return Some(Violation::Swapped { element: version, later });
                }

                // Elements beyond the longest read were never seen, so their order is unknown.
                if position < list.known && before.is_none_or(|before| before.index < index) {
                    latest.insert(session, IndexedWrite { index, version });
                }
            }
        }
        None
    }
}

/// Creates a [`Violation::OldRead`].
fn old_read(read: VersionRead, missed: Version, seen: Version, by: Node) -> Violation {
    Violation::OldRead { reader: read.reader, read: read.version, missed, seen, by }
}
