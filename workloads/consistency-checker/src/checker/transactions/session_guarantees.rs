//! Session guarantees for transactions on lists and registers (D. Terry and others, "Session
//! guarantees for weakly consistent replicated data", 1994).
//!
//! A list shows the order of its elements. For a register, three things are known: the initial
//! value is the oldest, each client's writes are ordered, and a value that a session saw replaced
//! is old.
//!
//! This decides the levels of these names, and the workload `sessions` ([`crate::checker::sessions`]).

use rustc_hash::{FxHashMap, FxHashSet};

use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use super::paths::Sessions;
use crate::checker::support::time::NEVER;
use crate::history::OperationId;
use crate::history::level::Guarantee;
use crate::operation::ClientId;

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
pub(in crate::checker) struct MissedWrite {
    pub(in crate::checker) reader: OperationId,
    /// The session's earlier write or read that the reader contradicts.
    pub(in crate::checker) by: OperationId,
    /// The write that `by` made or saw.
    pub(in crate::checker) seen: OperationId,
    /// The write that the reader should have returned.
    pub(in crate::checker) write: OperationId,
    /// The write that it returned instead; `None` if it found the key absent.
    pub(in crate::checker) older: Option<OperationId>,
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

pub(super) fn check(txns: &Transactions<'_>, guarantee: Guarantee) -> GuaranteeResult {
    let operations = txns.history.operations.iter();
    let initial = operations.take_while(|op| op.client == ClientId::INITIAL).count() as Node;
    let sessions = Sessions::of(txns);
    // For each session and object, the version that its last compare-and-set replaced.
    let mut found: FxHashMap<(u32, u32), Version> = FxHashMap::default();
    let mut replaced: FxHashMap<Version, Version> = FxHashMap::default();
    for node in &sessions.nodes {
        let session = sessions.positions[*node as usize].0;
        for version in txns.writes.get(*node) {
            let object = (session, txns.versions[*version as usize].object);
            if let Some(read) = txns.reads.get(*node).first().filter(|_| txns.is_cas(*node)) {
                found.insert(object, *read);
            }
            // Later writes of the session are also newer than that version.
            replaced.extend(found.get(&object).map(|found| (*version, *found)));
        }
    }
    let sessions = &SessionChecker { txns, sessions, order: txns.positions(), initial, replaced };
    match guarantee {
        Guarantee::ReadYourWrites => sessions.read_your_writes(),
        Guarantee::MonotonicReads => sessions.monotonic_reads(),
        Guarantee::MonotonicWrites => sessions.monotonic_writes(),
    }
}

struct SessionChecker<'a, 'h> {
    txns: &'a Transactions<'h>,
    sessions: Sessions,
    /// The index of each version in its object's version order.
    order: Vec<usize>,
    /// The number of operations that set the initial state.
    initial: Node,
    /// Maps the result of a compare-and-set, and its client's later writes, to the version that it
    /// replaced.
    replaced: FxHashMap<Version, Version>,
}

/// The maximum length of a chain of compare-and-sets that is followed.
const SWAPS_MAX: usize = 100;

/// The latest write of another session that a session has read.
#[derive(Clone, Copy)]
struct ObservedWrite {
    position: u32,
    version: Version,
    reader: Node,
    object: u32,
}

impl SessionChecker<'_, '_> {
    fn object(&self, version: Version) -> u32 {
        self.txns.versions[version as usize].object
    }

    fn is_list(&self, version: Version) -> bool {
        self.txns.objects[self.object(version) as usize].is_list
    }

    fn is_first(&self, version: Version) -> bool {
        let by = self.txns.versions[version as usize].by;
        by == NO_TRANSACTION || by < self.initial
    }

    /// Returns the session that wrote a version, and the index of the write in it.
    fn writer(&self, version: Version) -> Option<(u32, u32)> {
        let by = self.txns.versions[version as usize].by;
        (!self.is_first(version)).then(|| self.sessions.positions[by as usize])
    }

    /// Whether one version is certainly older than another one of the same object.
    fn is_older(&self, one: Version, other: Version) -> bool {
        if self.is_list(one) {
            return self.order[one as usize] < self.order[other as usize];
        }
        let mut at = other;
        for _ in 0..SWAPS_MAX {
            match (self.writer(one), self.writer(at)) {
                (None, later) => return later.is_some(),
                (Some((by, one)), Some((also_by, other))) if by == also_by && one < other => {
                    return true;
                }
                _ => {}
            }
            // A compare-and-set orders its value after the one that it replaced.
            let Some(found) = self.replaced.get(&at) else { return false };
            if *found == one {
                return true;
            }
            at = *found;
        }
        false
    }

    /// Returns the writes of a transaction that succeeded. One of unknown outcome may take effect
    /// at any later time.
    fn writes(&self, node: Node) -> &[Version] {
        match self.txns.ends[node as usize] {
            NEVER => &[],
            _ => self.txns.writes.get(node),
        }
    }

    fn read_your_writes(&self) -> GuaranteeResult {
        let txns = self.txns;
        // For each session and object: the last write with the read before it, and the last read.
        let mut own: FxHashMap<(u32, u32), (Version, Option<Version>)> = FxHashMap::default();
        let mut last: FxHashMap<(u32, u32), Version> = FxHashMap::default();
        let mut violations = Vec::new();
        let mut is_open = false;
        for node in &self.sessions.nodes {
            let session = self.sessions.positions[*node as usize].0;
            for version in txns.reads.get(*node) {
                let key = (session, self.object(*version));
                if let Some((missed, replaced)) = own.get(&key) {
                    if self.is_older(*version, *missed) {
                        violations.push(Violation::OldRead {
                            reader: *node,
                            read: *version,
                            missed: *missed,
                            seen: *missed,
                            by: txns.writer(*missed),
                        });
                        continue;
                    }
                    // This guarantee alone does not rule out that the value was written again.
                    is_open |= !self.is_list(*version) && *replaced == Some(*version);
                }
                last.insert(key, *version);
            }
            for version in self.writes(*node) {
                let key = (session, self.object(*version));
                let is_last = |(before, _): &(Version, _)| !self.is_older(*version, *before);
                if own.get(&key).is_none_or(is_last) {
                    own.insert(key, (*version, last.get(&key).copied()));
                }
            }
        }
        GuaranteeResult { violations, is_complete: !is_open }
    }

    fn monotonic_reads(&self) -> GuaranteeResult {
        let txns = self.txns;
        // For each session: the last read of each object, and the values that it saw replaced.
        let mut last: FxHashMap<(u32, u32), (Version, Node)> = FxHashMap::default();
        let mut replaced: FxHashSet<(u32, Version)> = FxHashSet::default();
        // For each session and object, the last value read from each writer.
        let mut newest: FxHashMap<(u32, u32, u32), (Version, Node)> = FxHashMap::default();
        let mut violations = Vec::new();
        for node in &self.sessions.nodes {
            let session = self.sessions.positions[*node as usize].0;
            for version in txns.reads.get(*node) {
                let object = self.object(*version);
                let of_writer = self.writer(*version).map(|(by, _)| (session, object, by));
                let before = last.get(&(session, object)).copied();
                let is_old = |(newer, _): &(Version, Node)| self.is_older(*version, *newer);
                let newer = of_writer.and_then(|key| newest.get(&key).copied()).filter(is_old);
                let is_again = replaced.contains(&(session, *version));
                let newer = newer.or(before.filter(|earlier| is_again || is_old(earlier)));
                if let Some((seen, by)) = newer.filter(|(newer, _)| newer != version) {
                    violations.push(Violation::OldRead {
                        reader: *node,
                        read: *version,
                        missed: seen,
                        seen,
                        by,
                    });
                    continue;
                }
                if let Some((before, _)) = before.filter(|(before, _)| before != version)
                    && !self.is_list(before)
                {
                    replaced.insert((session, before));
                }
                last.insert((session, object), (*version, *node));
                if let Some(key) = of_writer {
                    newest.insert(key, (*version, *node));
                }
            }
        }
        GuaranteeResult { violations, is_complete: true }
    }

    fn monotonic_writes(&self) -> GuaranteeResult {
        let txns = self.txns;
        let mut violations = Vec::from_iter(self.swapped());
        // With one object, an old value after a newer one violates monotonic reads instead.
        if txns.objects.len() == 1 {
            return GuaranteeResult { violations, is_complete: true };
        }

        let mut writes: FxHashMap<u32, FxHashMap<u32, Vec<(u32, Version)>>> = FxHashMap::default();
        for node in &self.sessions.nodes {
            let (session, position) = self.sessions.positions[*node as usize];
            for version in self.writes(*node) {
                let of_object = writes.entry(self.object(*version)).or_default();
                of_object.entry(session).or_default().push((position, *version));
            }
        }
        // For each session and writer: the last write seen, and the last one seen of another
        // object.
        let mut seen: FxHashMap<(u32, u32), [Option<ObservedWrite>; 2]> = FxHashMap::default();
        let mut looked: FxHashMap<(u32, u32), usize> = FxHashMap::default();
        let mut looks = txns.budget.work(COMPARISONS_PER_CONFIGURATION);
        for node in &self.sessions.nodes {
            let session = self.sessions.positions[*node as usize].0;
            // A transaction reads everything at once.
            for version in txns.reads.get(*node) {
                let object = self.object(*version);
                let position = self.order[*version as usize];
                let from = match self.is_list(*version) {
                    true => looked.insert((session, object), position).unwrap_or(0).min(position),
                    false => position,
                };
                for version in &txns.objects[object as usize].order[from..=position] {
                    let Some((writer, position)) = self.writer(*version) else { continue };
                    let new = ObservedWrite { position, version: *version, reader: *node, object };
                    let [first, second] = seen.entry((session, writer)).or_default();
                    match first {
                        Some(old) if old.position >= position => {
                            let is_new = old.object != object;
                            if is_new && second.is_none_or(|second| second.position < position) {
                                *second = Some(new);
                            }
                        }
                        Some(old) if old.object == object => *first = Some(new),
                        _ => (*second, *first) = (*first, Some(new)),
                    }
                }
            }
            for version in txns.reads.get(*node) {
                let object = self.object(*version);
                let theirs = writes.get(&object);
                looks = looks.saturating_sub(1 + theirs.map_or(0, FxHashMap::len) as u64);
                if looks == 0 || txns.budget.is_time_over() {
                    return GuaranteeResult { violations, is_complete: false };
                }
                for (writer, theirs) in theirs.into_iter().flatten() {
                    let seen = seen.get(&(session, *writer)).into_iter().flatten().flatten();
                    let Some(seen) =
                        seen.filter(|seen| seen.object != object).max_by_key(|seen| seen.position)
                    else {
                        continue;
                    };
                    let earlier = theirs.partition_point(|(position, _)| *position < seen.position);
                    let Some((_, missed)) = earlier.checked_sub(1).map(|last| theirs[last]) else {
                        continue;
                    };
                    if self.is_older(*version, missed) {
                        violations.push(Violation::OldRead {
                            reader: *node,
                            read: *version,
                            missed,
                            seen: seen.version,
                            by: seen.reader,
                        });
                    }
                }
            }
        }
        GuaranteeResult { violations, is_complete: true }
    }

    /// Finds two elements of one client that a list has in the opposite order.
    fn swapped(&self) -> Option<Violation> {
        for object in
            self.txns.objects.iter().filter(|object| object.is_list && !object.is_incompatible)
        {
            let mut newest: FxHashMap<u32, (u32, Node)> = FxHashMap::default();
            for (at, version) in object.order.iter().enumerate() {
                let by = self.txns.versions[*version as usize].by;
                let Some((writer, position)) = self.writer(*version) else { continue };
                if let Some((_, later)) =
                    newest.get(&writer).filter(|(newest, _)| *newest > position)
                    && self.writes(by).contains(version)
                {
                    return Some(Violation::Swapped { element: *version, later: *later });
                }
                // Elements beyond the longest read were never seen, so their order is unknown.
                if at < object.known
                    && newest.get(&writer).is_none_or(|(newest, _)| *newest < position)
                {
                    newest.insert(writer, (position, by));
                }
            }
        }
        None
    }
}
