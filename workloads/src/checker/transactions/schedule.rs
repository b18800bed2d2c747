//! A serial order of the transactions, found by doing them one after the other.
//!
//! It goes through time. A transaction is done when its end has come, or when another one needs it:
//!
//! - whoever read a version comes after its writer and before the writer of the next one;
//! - whoever ended before the last reader of a version began, and wrote the same object, comes before
//!   that version.
//!
//! Often nothing else is left to choose. Where a transaction cannot be done any more, an earlier choice was
//! wrong, and others are tried from the last one on (J. Wing and C. Gong, "Testing and verifying concurrent
//! objects", 1993). The order then explains every answer within the time of each transaction: the history
//! is strictly serializable, and this is the proof. If there is none, what was not read stands in the order
//! in which it was done here, which is a good guess ([`super::orders`]).

use rustc_hash::FxHashSet;

use super::links::Links;
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::checker::search::is_time_over;
use crate::checker::support::time::{LogicalTime, NEVER};

/// What is undone to try another choice: more than are open at once in most histories.
const BACK_MAX: usize = 256;

/// How many transactions are done in vain at one place before one is done that does not fit there, and in
/// the whole history: about a second.
const VAIN_MAX: usize = 20_000;
const VAIN_IN_ALL: usize = 5_000_000;

/// A longer chain of transactions that need each other is taken for a ring.
const CHAIN_MAX: usize = 256;

/// What doing all transactions one after the other gave.
pub(super) struct Schedule {
    /// The transactions, in the order in which they were done.
    pub(super) order: Vec<Node>,
    /// Whether that order explains every answer, each within the time of its transaction.
    pub(super) is_serial: bool,
}

struct Scheduler<'t, 'h> {
    transactions: &'t Transactions<'h>,
    /// Of each version the first end and the last beginning of those who wrote or read it.
    spans: &'t [(LogicalTime, LogicalTime)],
    is_done: Vec<bool>,
    /// What each object holds.
    held: Vec<Version>,
    /// How many of the readers of each version are not done.
    unread: Vec<u32>,
    /// Who is not done, by beginnings and by ends.
    by_begin: Links,
    by_end: Links,
    /// Of each object the versions that are not there yet, by the first who ended with them.
    versions: Links,
    schedule: Schedule,
    /// What the objects held before each write of those who were done.
    overwritten: Vec<Version>,
    /// Of those who were done last, what else could have been done instead, if that was asked.
    others: Vec<Option<Vec<Node>>>,
    /// What was done and what the objects hold, as one number.
    state: u64,
    /// States from which nothing leads on.
    dead: FxHashSet<u64>,
}

/// The first end and the last beginning of those who wrote or read each version: an object certainly
/// held it from the one to the other.
pub(super) fn spans(transactions: &Transactions<'_>) -> Vec<(LogicalTime, LogicalTime)> {
    let span = |(version, written): (Version, &super::objects::Written)| {
        let by = (written.by != NO_TRANSACTION).then_some(written.by);
        let seen = transactions.readers.get(version).iter().copied().chain(by);
        let (mut first_end, mut last_begin) = if by.is_none() { (0, 0) } else { (NEVER, 0) };
        for node in seen {
            first_end = first_end.min(transactions.ends[node as usize]);
            last_begin = last_begin.max(transactions.begins[node as usize]);
        }
        (first_end, last_begin)
    };
    (0..).zip(&transactions.versions).map(span).collect()
}

/// Does all transactions one after the other.
pub(super) fn schedule(
    transactions: &Transactions<'_>,
    spans: &[(LogicalTime, LogicalTime)],
) -> Schedule {
    let it = transactions;
    let count = it.takes_part.len();
    let by = |places: &[LogicalTime]| {
        let nodes = (0..count as Node).filter(|node| it.takes_part[*node as usize]);
        let mut nodes: Vec<(u32, Node)> = nodes.map(|node| (0, node)).collect();
        nodes.sort_unstable_by_key(|(_, node)| places[*node as usize]);
        Links::of(1, count, &nodes)
    };
    let later = (0..).zip(&it.versions).filter(|(_, written)| written.by != NO_TRANSACTION);
    let mut versions: Vec<(u32, Version)> =
        later.map(|(version, written)| (written.object, version)).collect();
    versions.sort_unstable_by_key(|(_, version)| spans[*version as usize].0);
    let unread = (0..it.versions.len() as Version).map(|it| transactions.readers.get(it).len());
    let mut scheduler = Scheduler {
        transactions,
        spans,
        is_done: vec![false; count],
        held: it.objects.iter().map(|object| object.order[0]).collect(),
        unread: unread.map(|readers| readers as u32).collect(),
        by_begin: by(&it.begins),
        by_end: by(&it.ends),
        versions: Links::of(it.objects.len(), it.versions.len(), &versions),
        schedule: Schedule { order: Vec::with_capacity(count), is_serial: true },
        overwritten: Vec::new(),
        others: Vec::new(),
        state: 0,
        dead: FxHashSet::default(),
    };
    scheduler.work();
    scheduler.schedule
}

impl Scheduler<'_, '_> {
    fn work(&mut self) {
        // The furthest that was reached, and what was done last there.
        let (mut furthest, mut last) = (0, Vec::new());
        let (mut vain, mut in_all) = (0, 0);
        while let Some(next) = self.by_end.first(0) {
            let needed = if self.dead.contains(&self.state) { None } else { self.needed(next) };
            if let Some(node) = needed {
                self.perform(node);
                self.others.push(None);
                continue;
            }
            let reached = self.schedule.order.len();
            if reached > furthest {
                (furthest, vain) = (reached, 0);
                let since = reached - self.others.len().min(BACK_MAX);
                last = self.schedule.order[since..].to_vec();
                self.others.drain(..self.others.len() - last.len());
            }
            (vain, in_all) = (vain + 1, in_all + 1);
            if vain > VAIN_MAX || in_all > VAIN_IN_ALL || is_time_over() || !self.try_another() {
                // The order that came furthest, and then one that does not fit.
                while self.others.pop().is_some() {
                    self.undo();
                }
                last.drain(..).for_each(|node| self.perform(node));
                let next = self.by_end.first(0).expect("somebody did not fit in");
                self.schedule.is_serial = false;
                self.perform(next);
                furthest = self.schedule.order.len();
                self.dead.clear();
            }
        }
    }

    /// Who can be done now and comes before a transaction, or that one itself.
    fn needed(&self, node: Node) -> Option<Node> {
        let now = self.transactions.ends[node as usize];
        let mut at = node;
        for _ in 0..CHAIN_MAX {
            match self.before(at) {
                Ok(()) => return Some(at),
                Err(Some(other)) if self.transactions.begins[other as usize] < now => at = other,
                Err(_) => return None,
            }
        }
        None
    }

    /// Goes back to the last choice that has another one, and takes that; says whether there was any.
    fn try_another(&mut self) -> bool {
        loop {
            self.dead.insert(self.state);
            let Some(others) = self.others.pop() else { return false };
            let undone = self.undo();
            // Whoever only reads and can be done now may as well be done now.
            if self.transactions.writes.get(undone).is_empty() {
                continue;
            }
            let mut others = others.unwrap_or_else(|| self.others_than(undone));
            if let Some(other) = others.pop() {
                self.perform(other);
                self.others.push(Some(others));
                return true;
            }
        }
    }

    /// Who else can be done now, the first to end last.
    fn others_than(&self, node: Node) -> Vec<Node> {
        let it = self.transactions;
        let now = self.by_end.first(0).map_or(NEVER, |next| it.ends[next as usize]);
        let open = std::iter::successors(self.by_begin.first(0), |it| self.by_begin.after(*it));
        let open = open.take_while(|open| it.begins[*open as usize] < now);
        let mut others: Vec<Node> =
            open.filter(|open| *open != node && self.before(*open).is_ok()).collect();
        others.sort_unstable_by_key(|node| std::cmp::Reverse(it.ends[*node as usize]));
        others
    }

    /// Whether a transaction can be done now.
    ///
    /// # Errors
    ///
    /// Somebody who must be done before it, if anybody is left.
    fn before(&self, node: Node) -> Result<(), Option<Node>> {
        let it = self.transactions;
        let is_open =
            |other: Node| other != NO_TRANSACTION && other != node && !self.is_done[other as usize];
        let by =
            |version: Version| Some(it.versions[version as usize].by).filter(|by| is_open(*by));
        for version in it.reads.get(node) {
            if self.held[it.versions[*version as usize].object as usize] != *version {
                return Err(by(*version));
            }
        }
        let writes = it.writes.get(node);
        for (at, version) in writes.iter().enumerate() {
            let object = it.versions[*version as usize].object;
            let is_same = |own: &&Version| it.versions[**own as usize].object == object;
            let own = writes[..at].iter().rfind(is_same);
            let held = own.copied().unwrap_or(self.held[object as usize]);
            if !self.follows(*version, held) {
                let order = &it.objects[object as usize].order;
                let next = if held == order[0] { order[1] } else { held + 1 };
                return Err(if next < *version { by(next) } else { None });
            }
            if own.is_some() {
                continue;
            }
            if let Some(first) = self.versions.first(object)
                && !it.objects[object as usize].is_list
                && self.spans[first as usize].0 < self.spans[*version as usize].1
                && let Some(by) = by(first)
            {
                return Err(Some(by));
            }
            if self.unread[held as usize] > 0
                && let Some(reader) = it.readers.get(held).iter().find(|reader| is_open(**reader))
            {
                return Err(Some(*reader));
            }
        }
        Ok(())
    }

    /// Whether a version can follow another one. One of a list comes right behind the one before it.
    fn follows(&self, version: Version, held: Version) -> bool {
        let it = self.transactions;
        let object = &it.objects[it.versions[version as usize].object as usize];
        match object.order.get(1).filter(|_| object.known > 1 && !object.is_torn) {
            Some(first) if version == *first => held == object.order[0],
            Some(_) => held + 1 == version || held.min(version) >= object.order[object.known - 1],
            None => true,
        }
    }

    fn perform(&mut self, node: Node) {
        let it = self.transactions;
        it.reads.get(node).iter().for_each(|version| self.unread[*version as usize] -= 1);
        for version in it.writes.get(node) {
            let object = it.versions[*version as usize].object as usize;
            let old = std::mem::replace(&mut self.held[object], *version);
            self.overwritten.push(old);
            self.state ^= mixed(old) ^ mixed(*version);
            self.versions.take(*version);
        }
        self.by_begin.take(node);
        self.by_end.take(node);
        self.is_done[node as usize] = true;
        self.state ^= mixed(!node);
        self.schedule.order.push(node);
    }

    /// Undoes what was done last.
    fn undo(&mut self) -> Node {
        let it = self.transactions;
        let node = self.schedule.order.pop().expect("something was done");
        self.state ^= mixed(!node);
        self.is_done[node as usize] = false;
        self.by_end.put_back(node);
        self.by_begin.put_back(node);
        for version in it.writes.get(node).iter().rev() {
            self.versions.put_back(*version);
            let old = self.overwritten.pop().expect("every write has left something");
            self.held[it.versions[*version as usize].object as usize] = old;
            self.state ^= mixed(old) ^ mixed(*version);
        }
        it.reads.get(node).iter().for_each(|version| self.unread[*version as usize] += 1);
        node
    }
}

/// A number that looks random (S. Vigna, "SplitMix64", 2015).
fn mixed(number: u32) -> u64 {
    let mut mixed = (u64::from(number) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
