//! Finds a serial order of the transactions by executing them one at a time.
//!
//! The scheduler advances through real time. It executes a transaction at its completion time, or
//! earlier if another one depends on it:
//!
//! - a reader follows the writer of its version and precedes the writer of the next one;
//! - a write that completed before the last reader of a version was invoked precedes that version.
//!
//! Often this leaves no choice. If a transaction cannot be executed, the scheduler backtracks (J.
//! Wing and C. Gong, "Testing and verifying concurrent objects", 1993). A complete order proves
//! strict serializability. Otherwise the order is a good first guess for [`super::orders`].

use rustc_hash::FxHashSet;

use super::dancing_links::DancingLinks;
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::checker::support::time::{LogicalTime, NEVER};

/// How far the scheduler backtracks: more transactions than are concurrent in most histories.
const BACK_MAX: usize = 256;

/// The limits of dead ends at one position and in the whole history (about a second). Beyond them
/// the scheduler forces a transaction that does not fit.
const DEAD_ENDS_MAX: usize = 20_000;
const DEAD_ENDS_TOTAL_MAX: usize = 5_000_000;

/// A longer chain of prerequisites is treated as a cycle.
const CHAIN_MAX: usize = 256;

/// The order that the scheduler found.
pub(super) struct Schedule {
    /// The transactions, in order of execution.
    pub(super) order: Vec<Node>,
    /// Whether this order explains every answer and respects real time.
    pub(super) is_serial: bool,
}

struct Scheduler<'t, 'h> {
    transactions: &'t Transactions<'h>,
    /// The result of [`spans`].
    spans: &'t [(LogicalTime, LogicalTime)],
    is_done: Vec<bool>,
    /// The current version of each object.
    held: Vec<Version>,
    /// For each version, the number of its readers that are not executed yet.
    unread: Vec<u32>,
    /// The remaining transactions, ordered by invocation and by completion.
    by_begin: DancingLinks,
    by_end: DancingLinks,
    /// For each object, the versions not yet installed, ordered by the start of their span.
    versions: DancingLinks,
    schedule: Schedule,
    /// The undo log: the version that each executed write replaced.
    overwritten: Vec<Version>,
    /// For each of the last executed transactions, the alternatives not yet tried, once computed.
    others: Vec<Option<Vec<Node>>>,
    /// A hash of the executed transactions and the current versions.
    state: u64,
    /// The hashes of states that are dead ends.
    dead: FxHashSet<u64>,
}

/// Returns, for each version, the first completion and the last invocation among its writer and
/// readers. The object certainly held the version between these times.
pub(super) fn spans(transactions: &Transactions<'_>) -> Vec<(LogicalTime, LogicalTime)> {
    let span = |(version, written): (Version, &super::objects::VersionInfo)| {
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

/// Executes all transactions one at a time.
pub(super) fn schedule(
    transactions: &Transactions<'_>,
    spans: &[(LogicalTime, LogicalTime)],
) -> Schedule {
    let txns = transactions;
    let count = txns.is_included.len();
    let by = |times: &[LogicalTime]| {
        let nodes = (0..count as Node).filter(|node| txns.is_included[*node as usize]);
        let mut nodes: Vec<(u32, Node)> = nodes.map(|node| (0, node)).collect();
        nodes.sort_unstable_by_key(|(_, node)| times[*node as usize]);
        DancingLinks::of(1, count, &nodes)
    };
    let later = (0..).zip(&txns.versions).filter(|(_, written)| written.by != NO_TRANSACTION);
    let mut versions: Vec<(u32, Version)> =
        later.map(|(version, written)| (written.object, version)).collect();
    versions.sort_unstable_by_key(|(_, version)| spans[*version as usize].0);
    let unread = (0..txns.versions.len() as Version).map(|version| txns.readers.get(version).len());
    let mut scheduler = Scheduler {
        transactions,
        spans,
        is_done: vec![false; count],
        held: txns.objects.iter().map(|object| object.order[0]).collect(),
        unread: unread.map(|readers| readers as u32).collect(),
        by_begin: by(&txns.begins),
        by_end: by(&txns.ends),
        versions: DancingLinks::of(txns.objects.len(), txns.versions.len(), &versions),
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
        // The length of the longest valid order so far, and its last transactions.
        let (mut furthest, mut last) = (0, Vec::new());
        let (mut dead_ends, mut total) = (0, 0);
        while let Some(next) = self.by_end.first(0) {
            let needed = if self.dead.contains(&self.state) { None } else { self.needed(next) };
            if let Some(node) = needed {
                self.perform(node);
                self.others.push(None);
                continue;
            }
            let reached = self.schedule.order.len();
            if reached > furthest {
                (furthest, dead_ends) = (reached, 0);
                let since = reached - self.others.len().min(BACK_MAX);
                last = self.schedule.order[since..].to_vec();
                self.others.drain(..self.others.len() - last.len());
            }
            (dead_ends, total) = (dead_ends + 1, total + 1);
            if dead_ends > DEAD_ENDS_MAX
                || total > DEAD_ENDS_TOTAL_MAX
                || self.transactions.budget.is_time_over()
                || !self.try_another()
            {
                // Give up here: restore the longest valid order, and force the next transaction.
                while self.others.pop().is_some() {
                    self.undo();
                }
                last.drain(..).for_each(|node| self.perform(node));
                let next = self.by_end.first(0).expect("a transaction is left");
                self.schedule.is_serial = false;
                self.perform(next);
                furthest = self.schedule.order.len();
                self.dead.clear();
            }
        }
    }

    /// Returns `node` if it can be executed now, or else a prerequisite of it that can.
    fn needed(&self, node: Node) -> Option<Node> {
        let now = self.transactions.ends[node as usize];
        let mut at = node;
        for _ in 0..CHAIN_MAX {
            match self.check_ready(at) {
                Ok(()) => return Some(at),
                Err(Some(other)) if self.transactions.begins[other as usize] < now => at = other,
                Err(_) => return None,
            }
        }
        None
    }

    /// Backtracks to the last choice with an alternative and takes that. Returns `false` if there
    /// is none.
    fn try_another(&mut self) -> bool {
        loop {
            self.dead.insert(self.state);
            let Some(others) = self.others.pop() else { return false };
            let undone = self.undo();
            // Executing a read-only transaction early is never wrong, so it has no alternative.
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

    /// Returns the other transactions that can be executed now, the earliest completion last.
    fn others_than(&self, node: Node) -> Vec<Node> {
        let txns = self.transactions;
        let now = self.by_end.first(0).map_or(NEVER, |next| txns.ends[next as usize]);
        let open = std::iter::successors(self.by_begin.first(0), |node| self.by_begin.after(*node));
        let open = open.take_while(|open| txns.begins[*open as usize] < now);
        let mut others: Vec<Node> =
            open.filter(|open| *open != node && self.check_ready(*open).is_ok()).collect();
        others.sort_unstable_by_key(|node| std::cmp::Reverse(txns.ends[*node as usize]));
        others
    }

    /// Checks whether a transaction can be executed now. If not, the error is a remaining
    /// transaction that must precede it, if there is one.
    fn check_ready(&self, node: Node) -> Result<(), Option<Node>> {
        let txns = self.transactions;
        let is_open =
            |other: Node| other != NO_TRANSACTION && other != node && !self.is_done[other as usize];
        let by =
            |version: Version| Some(txns.versions[version as usize].by).filter(|by| is_open(*by));
        for version in txns.reads.get(node) {
            if self.held[txns.versions[*version as usize].object as usize] != *version {
                return Err(by(*version));
            }
        }
        let writes = txns.writes.get(node);
        for (at, version) in writes.iter().enumerate() {
            let object = txns.versions[*version as usize].object;
            let is_same = |own: &&Version| txns.versions[**own as usize].object == object;
            let own = writes[..at].iter().rfind(is_same);
            let held = own.copied().unwrap_or(self.held[object as usize]);
            if !self.follows(*version, held) {
                let order = &txns.objects[object as usize].order;
                let next = if held == order[0] { order[1] } else { held + 1 };
                return Err(if next < *version { by(next) } else { None });
            }
            if own.is_some() {
                continue;
            }
            if let Some(first) = self.versions.first(object)
                && !txns.objects[object as usize].is_list
                && self.spans[first as usize].0 < self.spans[*version as usize].1
                && let Some(by) = by(first)
            {
                return Err(Some(by));
            }
            if self.unread[held as usize] > 0
                && let Some(reader) = txns.readers.get(held).iter().find(|reader| is_open(**reader))
            {
                return Err(Some(*reader));
            }
        }
        Ok(())
    }

    /// Whether `version` can directly follow `held`. A list element must follow its predecessor.
    fn follows(&self, version: Version, held: Version) -> bool {
        let txns = self.transactions;
        let object = &txns.objects[txns.versions[version as usize].object as usize];
        match object.order.get(1).filter(|_| object.known > 1 && !object.is_incompatible) {
            Some(first) if version == *first => held == object.order[0],
            Some(_) => held + 1 == version || held.min(version) >= object.order[object.known - 1],
            None => true,
        }
    }

    fn perform(&mut self, node: Node) {
        let txns = self.transactions;
        txns.reads.get(node).iter().for_each(|version| self.unread[*version as usize] -= 1);
        for version in txns.writes.get(node) {
            let object = txns.versions[*version as usize].object as usize;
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

    /// Undoes the last executed transaction.
    fn undo(&mut self) -> Node {
        let txns = self.transactions;
        let node = self.schedule.order.pop().expect("a transaction was executed");
        self.state ^= mixed(!node);
        self.is_done[node as usize] = false;
        self.by_end.put_back(node);
        self.by_begin.put_back(node);
        for version in txns.writes.get(node).iter().rev() {
            self.versions.put_back(*version);
            let old = self.overwritten.pop().expect("every write is in the undo log");
            self.held[txns.versions[*version as usize].object as usize] = old;
            self.state ^= mixed(old) ^ mixed(*version);
        }
        txns.reads.get(node).iter().for_each(|version| self.unread[*version as usize] += 1);
        node
    }
}

/// Hashes a number (S. Vigna, "SplitMix64", 2015).
fn mixed(number: u32) -> u64 {
    let mut mixed = (u64::from(number) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
