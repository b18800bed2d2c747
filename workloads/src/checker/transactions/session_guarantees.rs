//! The promises to sessions, of transactions on lists and registers (D. Terry and others, "Session guarantees
//! for weakly consistent replicated data", 1994).
//!
//! A list shows the order of its elements. Of the values of a register it is known that the first one is
//! older than all others, that each client wrote its own one after the other, and that who reads a value
//! again that it had seen replaced reads something old.
//!
//! [`crate::checker::sessions`] does the same for single operations of which each key has one writer.

use rustc_hash::{FxHashMap, FxHashSet};

use super::graph::{Dependency, Step};
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use super::paths::Sessions;
use crate::checker::search::is_time_over;
use crate::checker::support::time::NEVER;
use crate::operation::ClientId;
use crate::verdict::AnomalyKind;

/// So many pairs of a read and a writing session are compared for monotonic writes: some seconds.
const LOOKS_MAX: usize = 50_000_000;

/// Whether the sessions keep a promise.
pub(super) enum Promise {
    Kept,
    /// Why the read is older than it may be.
    Broken(Vec<Step>),
    Open,
}

pub(super) fn check(it: &Transactions<'_>, promise: AnomalyKind) -> Promise {
    let operations = it.history.operations.iter();
    let initial = operations.take_while(|it| it.client == ClientId::INITIAL).count() as Node;
    let sessions = Sessions::of(it);
    // Of each session and object, what its last compare-and-set had found.
    let mut found: FxHashMap<(u32, u32), Version> = FxHashMap::default();
    let mut replaced: FxHashMap<Version, Version> = FxHashMap::default();
    for node in &sessions.nodes {
        let session = sessions.places[*node as usize].0;
        for version in it.writes.get(*node) {
            let object = (session, it.versions[*version as usize].object);
            if let Some(read) = it.reads.get(*node).first().filter(|_| it.is_swap(*node)) {
                found.insert(object, *read);
            }
            // What the session wrote after that is newer, too.
            replaced.extend(found.get(&object).map(|found| (*version, *found)));
        }
    }
    let sessions = &Known { it, sessions, order: it.places(), initial, replaced };
    match promise {
        AnomalyKind::ReadYourWrites => sessions.read_their_writes(),
        AnomalyKind::MonotonicReads => sessions.never_go_back(),
        AnomalyKind::MonotonicWrites => sessions.see_writes_in_order(),
        _ => Promise::Open,
    }
}

struct Known<'a, 'h> {
    it: &'a Transactions<'h>,
    sessions: Sessions,
    /// The place of each version among those of its object.
    order: Vec<usize>,
    /// How many operations say what was there at first.
    initial: Node,
    /// Of what came of a compare-and-set, or was written by its client later, what that had found.
    replaced: FxHashMap<Version, Version>,
}

/// So many compare-and-sets are followed back from a version to an older one.
const SWAPS_MAX: usize = 100;

/// What a session has seen of the writes of another one: the last of them, by whom it was read, and of which
/// object.
#[derive(Clone, Copy)]
struct Seen {
    place: u32,
    version: Version,
    reader: Node,
    object: u32,
}

impl Known<'_, '_> {
    fn object(&self, version: Version) -> u32 {
        self.it.versions[version as usize].object
    }

    fn is_list(&self, version: Version) -> bool {
        self.it.objects[self.object(version) as usize].is_list
    }

    fn is_first(&self, version: Version) -> bool {
        let by = self.it.versions[version as usize].by;
        by == NO_TRANSACTION || by < self.initial
    }

    /// Who wrote a version: the session and the place in it.
    fn writer(&self, version: Version) -> Option<(u32, u32)> {
        let by = self.it.versions[version as usize].by;
        (!self.is_first(version)).then(|| self.sessions.places[by as usize])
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
            // A compare-and-set puts its value behind the one that it found.
            let Some(found) = self.replaced.get(&at) else { return false };
            if *found == one {
                return true;
            }
            at = *found;
        }
        false
    }

    /// What was certainly written: one of unknown outcome may have come at any later time.
    fn writes(&self, node: Node) -> &[Version] {
        match self.it.ends[node as usize] {
            NEVER => &[],
            _ => self.it.writes.get(node),
        }
    }

    fn read_their_writes(&self) -> Promise {
        let it = self.it;
        // Of each session and object the last write, what was read before it, and what was read last.
        let mut own: FxHashMap<(u32, u32), (Version, Option<Version>)> = FxHashMap::default();
        let mut last: FxHashMap<(u32, u32), Version> = FxHashMap::default();
        let mut is_open = false;
        for node in &self.sessions.nodes {
            let session = self.sessions.places[*node as usize].0;
            for version in it.reads.get(*node) {
                let key = (session, self.object(*version));
                if let Some((missed, replaced)) = own.get(&key) {
                    if self.is_older(*version, *missed) {
                        let by = it.versions[*missed as usize].by;
                        return Promise::Broken(vec![
                            Step { from: *node, to: by, how: Dependency::Rw(*missed) },
                            Step { from: by, to: *node, how: Dependency::Session },
                        ]);
                    }
                    // It may have been written again, as far as this promise goes.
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
        if is_open { Promise::Open } else { Promise::Kept }
    }

    fn never_go_back(&self) -> Promise {
        let it = self.it;
        // Of each session and object the last read, and of each session the values that it saw replaced.
        let mut last: FxHashMap<(u32, u32), (Version, Node)> = FxHashMap::default();
        let mut replaced: FxHashSet<(u32, Version)> = FxHashSet::default();
        // Of each session and object the last value of each writer.
        let mut newest: FxHashMap<(u32, u32, u32), (Version, Node)> = FxHashMap::default();
        for node in &self.sessions.nodes {
            let session = self.sessions.places[*node as usize].0;
            for version in it.reads.get(*node) {
                let object = self.object(*version);
                let of_writer = self.writer(*version).map(|(by, _)| (session, object, by));
                let before = last.get(&(session, object)).copied();
                let is_old = |(newer, _): &(Version, Node)| self.is_older(*version, *newer);
                let newer = of_writer.and_then(|key| newest.get(&key).copied()).filter(is_old);
                let is_again = replaced.contains(&(session, *version));
                let newer = newer.or(before.filter(|it| is_again || is_old(it)));
                if let Some((newer, reader)) = newer.filter(|(newer, _)| newer != version) {
                    return Promise::Broken(self.missed(*node, newer, newer, reader));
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
        Promise::Kept
    }

    fn see_writes_in_order(&self) -> Promise {
        let it = self.it;
        if let Some(steps) = self.swapped() {
            return Promise::Broken(steps);
        }
        // Who sees an old value after a newer one of the same object breaks monotonic reads.
        if it.objects.len() == 1 {
            return Promise::Kept;
        }
        let mut writes: FxHashMap<u32, FxHashMap<u32, Vec<(u32, Version)>>> = FxHashMap::default();
        for node in &self.sessions.nodes {
            let (session, place) = self.sessions.places[*node as usize];
            for version in self.writes(*node) {
                let of_object = writes.entry(self.object(*version)).or_default();
                of_object.entry(session).or_default().push((place, *version));
            }
        }
        // Of each session and writer the last write that was seen, and the last one of another object.
        let mut seen: FxHashMap<(u32, u32), [Option<Seen>; 2]> = FxHashMap::default();
        let mut looked: FxHashMap<(u32, u32), usize> = FxHashMap::default();
        let mut looks = LOOKS_MAX;
        for node in &self.sessions.nodes {
            let session = self.sessions.places[*node as usize].0;
            // A transaction reads everything at once.
            for version in it.reads.get(*node) {
                let object = self.object(*version);
                let place = self.order[*version as usize];
                let from = match self.is_list(*version) {
                    true => looked.insert((session, object), place).unwrap_or(0).min(place),
                    false => place,
                };
                for version in &it.objects[object as usize].order[from..=place] {
                    let Some((writer, place)) = self.writer(*version) else { continue };
                    let new = Seen { place, version: *version, reader: *node, object };
                    let [first, second] = seen.entry((session, writer)).or_default();
                    match first {
                        Some(old) if old.place >= place => {
                            let is_new = old.object != object;
                            if is_new && second.is_none_or(|second| second.place < place) {
                                *second = Some(new);
                            }
                        }
                        Some(old) if old.object == object => *first = Some(new),
                        _ => (*second, *first) = (*first, Some(new)),
                    }
                }
            }
            for version in it.reads.get(*node) {
                let object = self.object(*version);
                let theirs = writes.get(&object);
                looks = looks.saturating_sub(1 + theirs.map_or(0, FxHashMap::len));
                if looks == 0 || is_time_over() {
                    return Promise::Open;
                }
                for (writer, theirs) in theirs.into_iter().flatten() {
                    let seen = seen.get(&(session, *writer)).into_iter().flatten().flatten();
                    let Some(seen) =
                        seen.filter(|seen| seen.object != object).max_by_key(|it| it.place)
                    else {
                        continue;
                    };
                    let earlier = theirs.partition_point(|(place, _)| *place < seen.place);
                    let Some((_, missed)) = earlier.checked_sub(1).map(|last| theirs[last]) else {
                        continue;
                    };
                    if self.is_older(*version, missed) {
                        return Promise::Broken(self.missed(
                            *node,
                            missed,
                            seen.version,
                            seen.reader,
                        ));
                    }
                }
            }
        }
        Promise::Kept
    }

    /// Two elements that one client appended to a list in another order than the one that was read.
    fn swapped(&self) -> Option<Vec<Step>> {
        for object in self.it.objects.iter().filter(|object| object.is_list && !object.is_torn) {
            let mut newest: FxHashMap<u32, (u32, Node)> = FxHashMap::default();
            for (at, version) in object.order.iter().enumerate() {
                let by = self.it.versions[*version as usize].by;
                let Some((writer, place)) = self.writer(*version) else { continue };
                if let Some((_, later)) = newest.get(&writer).filter(|(newest, _)| *newest > place)
                    && self.writes(by).contains(version)
                {
                    return Some(vec![
                        Step { from: by, to: *later, how: Dependency::Session },
                        Step { from: *later, to: by, how: Dependency::Ww(*version) },
                    ]);
                }
                // Nobody saw what comes behind the longest read.
                if at < object.known
                    && newest.get(&writer).is_none_or(|(newest, _)| *newest < place)
                {
                    newest.insert(writer, (place, by));
                }
            }
        }
        None
    }

    /// That a read missed a write, although its session had seen that or a later one before.
    fn missed(&self, node: Node, missed: Version, seen: Version, reader: Node) -> Vec<Step> {
        let by = |version: Version| self.it.versions[version as usize].by;
        let (missed_by, seen_by) = (by(missed), by(seen));
        let steps = [
            Step { from: node, to: missed_by, how: Dependency::Rw(missed) },
            Step { from: missed_by, to: seen_by, how: Dependency::Session },
            Step { from: seen_by, to: reader, how: Dependency::Wr(seen) },
            Step { from: reader, to: node, how: Dependency::Session },
        ];
        steps.into_iter().filter(|step| step.from != step.to).collect()
    }
}
