//! Checks session guarantees for transactions on lists and registers (D. Terry and others, "Session
//! guarantees for weakly consistent replicated data", 1994).
//!
//! To tell that a read went back in time, we need to know which versions are older. A list shows
//! its element order. For a register, we know three things: the initial value is the oldest, each
//! client's writes are ordered, and a value that a session saw replaced is old. For example, if c1
//! writes `x=1` and then `x=2`, and c2 reads 2 and then 1, that violates monotonic reads.
//!
//! This module decides the levels named after the guarantees, and the `sessions` workload
//! ([`crate::transactions::sessions`]).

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
    /// Whether finding no violations proves that the guarantee holds.
    pub(super) is_complete: bool,
}

/// A session guarantee violation.
pub(super) enum Violation {
    /// `reader` got the version `read`, which is older than `missed`. Earlier in its session, `by`
    /// had written or read `seen`, which is either `missed` or a later write from the same client.
    OldRead { reader: Node, read: Version, missed: Version, seen: Version, by: Node },
    /// A list has `element` after an element that the same client appended later, in the
    /// transaction `later`.
    Swapped { element: Version, later: Node },
}

/// The operations involved in a [`Violation::OldRead`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct MissedWrite {
    pub(crate) reader: OperationId,
    /// The session's earlier write or read that the reader contradicts.
    pub(crate) by: OperationId,
    /// The write that `by` made or saw.
    pub(crate) seen: OperationId,
    /// The write that the reader should have returned.
    pub(crate) write: OperationId,
    /// The write that the reader returned instead; `None` if it found the key absent.
    pub(crate) older: Option<OperationId>,
}

impl Violation {
    /// Returns the violation as a dependency cycle.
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

/// How many (read, writing session) pairs we can compare in the time that the general search takes
/// for one configuration.
const COMPARISONS_PER_CONFIGURATION: u64 = 25;

/// The longest compare-and-set chain that we follow.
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

    // The values in a compare-and-set cycle have no order, so we can't tell which is older.
    result.is_complete &= !has_compare_and_set_cycle(txns);
    result
}

/// Whether compare-and-sets replaced each other's values in a cycle, such as 2 with 3 and 3 with 2.
fn has_compare_and_set_cycle(txns: &Transactions<'_>) -> bool {
    let mut replaced: FxHashMap<Version, Version> = FxHashMap::default();
    for node in txns.nodes().filter(|node| txns.is_cas(*node)) {
        if let Some(written) = txns.writes.get(node).first()
            && let Some(read) = txns.reads.get(node).first()
        {
            replaced.insert(*written, *read);
        }
    }

    // A walk stops at any version that an earlier walk visited, which keeps the time linear.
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

/// Maps each written version to a version that is certainly older: whatever the session's latest
/// compare-and-set on that object replaced, up to and including this write.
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

            // The session's later writes are also newer than that version.
            if let Some(older) = last_replaced.get(&key) {
                replaced.insert(*version, *older);
            }
        }
    }
    replaced
}

/// A map key for what one session did with one object.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct SessionObject {
    session: u32,
    object: u32,
}

/// The newest version that a session wrote to an object.
struct OwnWrite {
    version: Version,
    /// The last version that the session read before this write.
    read_before: Option<Version>,
}

/// A version, and its writer's index in the writer's session.
#[derive(Clone, Copy)]
struct IndexedWrite {
    index: u32,
    version: Version,
}

/// Each session's writes to one object, in session order.
type WritesBySession = FxHashMap<u32, Vec<IndexedWrite>>;

/// A write that a session has read.
#[derive(Clone, Copy)]
struct ObservedWrite {
    /// The writer's index in its session.
    index: u32,
    object: u32,
    read: VersionRead,
}

/// The latest writes that one session has read from another session. Keeping two is enough to know
/// the latest write outside any given object.
#[derive(Default)]
struct LatestObserved {
    latest: Option<ObservedWrite>,
    /// The latest write to a different object than `latest`.
    latest_elsewhere: Option<ObservedWrite>,
}

impl LatestObserved {
    fn record(&mut self, new: ObservedWrite) {
        match self.latest {
            Some(latest) if latest.index >= new.index => {
                let is_later = self.latest_elsewhere.is_none_or(|other| other.index < new.index);
                if latest.object != new.object && is_later {
                    self.latest_elsewhere = Some(new);
                }
            }
            Some(latest) if latest.object == new.object => self.latest = Some(new),
            previous => {
                self.latest_elsewhere = previous;
                self.latest = Some(new);
            }
        }
    }

    /// Returns the latest observed write to any object other than `object`.
    fn outside_of(&self, object: u32) -> Option<ObservedWrite> {
        let both = [self.latest, self.latest_elsewhere].into_iter().flatten();
        both.filter(|write| write.object != object).max_by_key(|write| write.index)
    }
}

/// Which of each session's writes every session has read.
#[derive(Default)]
struct Observations {
    /// The latest observed writes, by reading session and writing session.
    latest: FxHashMap<(u32, u32), LatestObserved>,
    /// For each session and list, the position at which its last read ended.
    list_ends: FxHashMap<SessionObject, usize>,
}

/// The earlier reads that satisfied monotonic reads. We only keep the reads that later reads are
/// compared with.
#[derive(Default)]
struct EarlierReads {
    /// The last read for each session and object.
    last: FxHashMap<SessionObject, VersionRead>,
    /// For each reading session, object and writing session, the last read that saw one of that
    /// writer's writes.
    last_by_writer: FxHashMap<(SessionObject, u32), VersionRead>,
    /// For each session, the register values that it saw replaced.
    seen_replaced: FxHashSet<(u32, Version)>,
}

struct SessionChecker<'a, 'h> {
    txns: &'a Transactions<'h>,
    sessions: Sessions,
    /// Each version's index in its object's version order.
    positions: Vec<usize>,
    /// The number of operations that set the initial state.
    initial: Node,
    /// Maps a compare-and-set's result, and its client's later writes, to the version that it
    /// replaced.
    replaced: FxHashMap<Version, Version>,
}

impl SessionChecker<'_, '_> {
    /// Returns the map key for `node`'s session and `version`'s object.
    fn key(&self, node: Node, version: Version) -> SessionObject {
        let session = self.sessions.position(node).session;
        SessionObject { session, object: self.txns.object_index(version) }
    }

    /// Returns every read, ordered by when its transaction was invoked.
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

    /// Returns the position of a version's writer; `None` if the version is part of the initial
    /// state.
    fn writer_position(&self, version: Version) -> Option<SessionPosition> {
        let writer = self.txns.writer(version);
        if writer == NO_TRANSACTION || writer < self.initial {
            return None;
        }
        Some(self.sessions.position(writer))
    }

    /// Whether `version` is certainly older than `other`. Both must belong to the same object.
    fn is_older(&self, version: Version, other: Version) -> bool {
        // A list's versions are its elements: first the elements in its longest read, in that
        // order, and then the elements that were never read, whose relative order is only assumed.
        if self.txns.is_list(version) {
            return self.positions[version as usize] < self.positions[other as usize];
        }

        // A version without a writing session is part of the initial state, which precedes all writes.
        let Some(writer) = self.writer_position(version) else {
            return self.writer_position(other).is_some();
        };

        // A session's writes are ordered, and a compare-and-set orders its value after the value
        // that it replaced. So walk back from `other` through older and older versions. `other` is
        // newer if the walk reaches `version`, or a later write from the session that wrote
        // `version`.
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

    /// Returns a transaction's writes, if it succeeded. A transaction with an unknown outcome may
    /// take effect at any later time.
    fn acknowledged_writes(&self, node: Node) -> &[Version] {
        match self.txns.ends[node as usize] {
            NEVER => &[],
            _ => self.txns.writes.get(node),
        }
    }

    /// Checks that no read returns a version older than its session's newest acknowledged write to
    /// the object.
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

                    // For example, the session read x=1, wrote x=2, and now reads x=1 again. That
                    // doesn't prove a violation, because this guarantee alone allows writing 1 to
                    // be ordered after writing 2. But it does rule out a pass.
                    if !self.txns.is_list(read.version) && own.read_before == Some(read.version) {
                        is_complete = false;
                    }
                }
                last_reads.insert(key, read.version);
            }

            for version in self.acknowledged_writes(node).iter().copied() {
                let key = self.key(node, version);
                // The session's last write is not always its newest, because a list may have its
                // appends in a different order.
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

    /// Checks that no read returns a version older than one its session already read.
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

    /// Returns an earlier read from the same session and object that saw a newer version than
    /// `read` did. We try the last read that saw a write from the same writing session, and then
    /// the last read overall.
    fn find_read_of_newer_version(
        &self,
        read: VersionRead,
        earlier: &EarlierReads,
    ) -> Option<VersionRead> {
        let key = self.key(read.reader, read.version);
        if let Some(writer) = self.writer_position(read.version)
            && let Some(previous_write) = earlier.last_by_writer.get(&(key, writer.session))
            && self.is_older(read.version, previous_write.version)
        {
            return Some(*previous_write);
        }

        // A value that the session saw replaced is old, even if the write order is unknown.
        let last = *earlier.last.get(&key)?;
        let was_seen_replaced = earlier.seen_replaced.contains(&(key.session, read.version));
        (was_seen_replaced || self.is_older(read.version, last.version)).then_some(last)
    }

    /// Records a read, so that we can compare later reads with it.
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

    /// Checks that a session that saw a write also sees the same writer's earlier writes. For
    /// example, if one client wrote x and then y, a client that has read this y must not read an
    /// older x. A list must also have each session's appends in order.
    fn monotonic_writes(&self) -> GuaranteeResult {
        let txns = self.txns;
        let mut violations: Vec<_> = self.find_swapped_appends().into_iter().collect();
        // With only one object, reading an old value after a newer one violates monotonic reads
        // instead.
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
                // Compare the read with the writes from each session that wrote its object.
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

    /// Returns each object's acknowledged writes.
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

    /// Records the writes that a read shows to its session. For a list, we start where the
    /// session's last read of that list ended.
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

    /// Checks whether a read missed one of the `writes` that the session `writer` made to its
    /// object, even though the reader's session saw a later write from `writer` to another object.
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

    /// Finds two elements that one session appended in one order, and that a list has in the
    /// opposite order. An `index` is a transaction's place in its session, and a `position` is an
    /// element's place in its list.
    fn find_swapped_appends(&self) -> Option<Violation> {
        let txns = self.txns;
        for list in txns.objects.iter().filter(|object| object.is_list && !object.is_incompatible) {
            // For each session, its latest append among the elements so far.
            let mut latest: FxHashMap<u32, IndexedWrite> = FxHashMap::default();

            for (position, version) in list.order.iter().copied().enumerate() {
                let Some(SessionPosition { session, index }) = self.writer_position(version) else {
                    continue;
                };

                // `before` comes earlier in the list, so the session must not have appended it
                // later. An append with an unknown outcome is exempt, because it may take effect at
                // any later time.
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
