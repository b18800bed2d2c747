//! Finds a serial order of the transactions by executing them one at a time.
//!
//! The scheduler advances through real time. It executes a transaction at its completion time, or
//! earlier if another transaction depends on it:
//!
//! - A reader follows its version's writer, and precedes the next version's writer.
//! - A write that completed before a version's last reader was invoked precedes that version.
//!
//! For example, if T2 completes first but read `x=1` from T1, which is still running, we execute T1
//! and then T2.
//!
//! These rules often leave no choice. If a transaction cannot be executed, the scheduler backtracks
//! (J. Wing and C. Gong, "Testing and verifying concurrent objects", 1993). A complete order proves
//! strict serializability. Otherwise, the order is a good first guess for [`super::orders`].

use rustc_hash::FxHashSet;

use super::dancing_links::DancingLinks;
use super::objects::{NO_TRANSACTION, Node, Transactions, Version};
use crate::support::time::{LogicalTime, NEVER};

/// How far the scheduler backtracks. Most histories have fewer concurrent transactions than this.
const BACK_MAX: usize = 256;

/// The most dead ends to allow at one position, and in the whole history (about a second). Beyond
/// these limits, the scheduler forces a transaction that does not fit.
const DEAD_ENDS_MAX: usize = 20_000;
const DEAD_ENDS_TOTAL_MAX: usize = 5_000_000;

/// We treat any prerequisite chain longer than this as a cycle.
const CHAIN_MAX: usize = 256;

/// The order that the scheduler found.
pub(super) struct Schedule {
    /// The transactions, in order of execution.
    pub(super) order: Vec<Node>,
    /// Whether this order explains every response and respects real time.
    pub(super) is_serial: bool,
}

/// The first completion and the last invocation among a version's writer and readers. The object
/// certainly held the version between these times.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) first_end: LogicalTime,
    pub(super) last_begin: LogicalTime,
}

/// The furthest point that the scheduler has reached, and how hard it has tried to get past it.
#[derive(Default)]
struct Frontier {
    /// The longest valid order's length so far.
    length: usize,
    /// The last transactions in the longest valid order, which backtracking may undo.
    tail: Vec<Node>,
    /// The dead ends since we last found a longer order. `dead_ends_total` covers the whole
    /// history.
    dead_ends: usize,
    dead_ends_total: usize,
}

struct Scheduler<'t, 'h> {
    transactions: &'t Transactions<'h>,
    /// The result of [`spans`].
    spans: &'t [Span],
    is_done: Vec<bool>,
    /// Each object's current version.
    held: Vec<Version>,
    /// For each version, how many of its readers we haven't executed yet.
    unread: Vec<u32>,
    /// The remaining transactions, ordered by invocation and by completion.
    by_begin: DancingLinks,
    by_end: DancingLinks,
    /// For each object, the versions not yet installed, ordered by when their span starts.
    uninstalled: DancingLinks,
    schedule: Schedule,
    /// The undo log: the version that each executed write replaced.
    overwritten: Vec<Version>,
    /// For each recently executed transaction, the alternatives that we haven't tried yet, once
    /// they are computed.
    alternatives: Vec<Option<Vec<Node>>>,
    /// A hash over the executed transactions and the current versions.
    state: u64,
    /// The hashes of states that are dead ends.
    dead: FxHashSet<u64>,
}

/// Returns each version's span.
pub(super) fn spans(txns: &Transactions<'_>) -> Vec<Span> {
    (0..txns.versions.len() as Version).map(|version| span(txns, version)).collect()
}

fn span(txns: &Transactions<'_>, version: Version) -> Span {
    // An initial version exists before all events.
    let mut span = match txns.writer(version) {
        NO_TRANSACTION => Span { first_end: 0, last_begin: 0 },
        by => Span { first_end: txns.ends[by as usize], last_begin: txns.begins[by as usize] },
    };

    for reader in txns.readers.get(version) {
        span.first_end = span.first_end.min(txns.ends[*reader as usize]);
        span.last_begin = span.last_begin.max(txns.begins[*reader as usize]);
    }
    span
}

/// Executes all transactions one at a time.
pub(super) fn schedule(txns: &Transactions<'_>, spans: &[Span]) -> Schedule {
    let count = txns.is_included.len();
    let versions = 0..txns.versions.len() as Version;
    let mut scheduler = Scheduler {
        transactions: txns,
        spans,
        is_done: vec![false; count],
        held: txns.objects.iter().map(|object| object.order[0]).collect(),
        unread: versions.map(|version| txns.readers.get(version).len() as u32).collect(),
        by_begin: link_transactions(txns, &txns.begins),
        by_end: link_transactions(txns, &txns.ends),
        uninstalled: link_versions(txns, spans),
        schedule: Schedule { order: Vec::with_capacity(count), is_serial: true },
        overwritten: Vec::new(),
        alternatives: Vec::new(),
        state: 0,
        dead: FxHashSet::default(),
    };

    scheduler.run();
    scheduler.schedule
}

/// Links all transactions into a single list (list 0), ordered by `times`.
fn link_transactions(txns: &Transactions<'_>, times: &[LogicalTime]) -> DancingLinks {
    let mut nodes: Vec<(u32, Node)> = txns.nodes().map(|node| (0, node)).collect();
    nodes.sort_unstable_by_key(|(_, node)| times[*node as usize]);
    DancingLinks::new(1, txns.is_included.len(), &nodes)
}

/// Links the written versions into one list per object, ordered by when their span starts.
fn link_versions(txns: &Transactions<'_>, spans: &[Span]) -> DancingLinks {
    let mut versions: Vec<(u32, Version)> = (0..)
        .zip(&txns.versions)
        .filter(|(_, written)| written.by != NO_TRANSACTION)
        .map(|(version, written)| (written.object, version))
        .collect();
    versions.sort_unstable_by_key(|(_, version)| spans[*version as usize].first_end);
    DancingLinks::new(txns.objects.len(), txns.versions.len(), &versions)
}

impl Scheduler<'_, '_> {
    /// Repeatedly works toward executing the remaining transaction that completes first, until none
    /// is left.
    fn run(&mut self) {
        let mut frontier = Frontier::default();

        while let Some(next) = self.by_end.first(0) {
            if !self.dead.contains(&self.state)
                && let Some(node) = self.find_executable(next)
            {
                self.execute(node);
                self.alternatives.push(None);
                continue;
            }

            self.record_dead_end(&mut frontier);
            let is_over_budget = frontier.dead_ends > DEAD_ENDS_MAX
                || frontier.dead_ends_total > DEAD_ENDS_TOTAL_MAX
                || self.transactions.budget.is_time_over();
            if is_over_budget || !self.backtrack() {
                self.force_next(&mut frontier);
            }
        }
    }

    /// Counts a dead end. If the order is the longest so far, it becomes the frontier, and all but
    /// its last [`BACK_MAX`] choices become final.
    fn record_dead_end(&mut self, frontier: &mut Frontier) {
        let length = self.schedule.order.len();
        if length > frontier.length {
            let revocable = self.alternatives.len().min(BACK_MAX);
            self.alternatives.drain(..self.alternatives.len() - revocable);

            frontier.length = length;
            frontier.tail = self.schedule.order[length - revocable..].to_vec();
            frontier.dead_ends = 0;
        }

        frontier.dead_ends += 1;
        frontier.dead_ends_total += 1;
    }

    /// Gives up at the frontier: restores the longest valid order, and executes the next
    /// transaction even though it does not fit.
    fn force_next(&mut self, frontier: &mut Frontier) {
        while self.alternatives.pop().is_some() {
            self.undo();
        }
        for node in frontier.tail.drain(..) {
            self.execute(node);
        }

        let next = self.by_end.first(0).expect("a transaction is left");
        self.schedule.is_serial = false;
        self.force_unanswered_writers(next);
        self.execute(next);

        frontier.length = self.schedule.order.len();
        self.dead.clear();
    }

    /// Executes the remaining transactions without a response that `reader` read from. They never
    /// complete, so they would otherwise remain until the end, and be tried at every dead end.
    fn force_unanswered_writers(&mut self, reader: Node) {
        let txns = self.transactions;
        for version in txns.reads.get(reader) {
            if let Some(writer) = self.remaining_writer(*version, reader)
                && txns.ends[writer as usize] == NEVER
            {
                self.execute(writer);
            }
        }
    }

    /// Returns `node` if it can be executed now, or else one of its prerequisites that can.
    fn find_executable(&self, node: Node) -> Option<Node> {
        let txns = self.transactions;
        let now = txns.ends[node as usize];

        let mut candidate = node;
        for _ in 0..CHAIN_MAX {
            match self.check_ready(candidate) {
                Ok(()) => return Some(candidate),
                Err(Some(prerequisite)) if txns.begins[prerequisite as usize] < now => {
                    candidate = prerequisite;
                }
                Err(_) => return None,
            }
        }
        None
    }

    /// Backtracks to the last choice that has an alternative, and takes the alternative. Returns
    /// `false` if there is none.
    fn backtrack(&mut self) -> bool {
        loop {
            self.dead.insert(self.state);
            let Some(untried) = self.alternatives.pop() else { return false };
            let undone = self.undo();

            // Executing a read-only transaction early is never wrong, so it has no alternative.
            if self.transactions.writes.get(undone).is_empty() {
                continue;
            }

            let mut untried = untried.unwrap_or_else(|| self.alternatives_to(undone));
            if let Some(alternative) = untried.pop() {
                self.execute(alternative);
                self.alternatives.push(Some(untried));
                return true;
            }
        }
    }

    /// Returns the other transactions that can be executed now, with the earliest completion last.
    fn alternatives_to(&self, node: Node) -> Vec<Node> {
        let txns = self.transactions;
        let now = self.by_end.first(0).map_or(NEVER, |next| txns.ends[next as usize]);

        let remaining =
            std::iter::successors(self.by_begin.first(0), |node| self.by_begin.after(*node));
        let mut alternatives: Vec<Node> = remaining
            .take_while(|other| txns.begins[*other as usize] < now)
            .filter(|other| *other != node && self.check_ready(*other).is_ok())
            .collect();

        alternatives.sort_unstable_by_key(|node| std::cmp::Reverse(txns.ends[*node as usize]));
        alternatives
    }

    /// Checks whether a transaction can be executed now. If not, the error is a remaining
    /// transaction that must precede it, if there is one.
    fn check_ready(&self, node: Node) -> Result<(), Option<Node>> {
        let txns = self.transactions;
        for version in txns.reads.get(node) {
            if self.held[txns.object_index(*version) as usize] != *version {
                return Err(self.remaining_writer(*version, node));
            }
        }

        let writes = txns.writes.get(node);
        for (index, version) in writes.iter().copied().enumerate() {
            let object = txns.object_index(version);
            let own_previous =
                writes[..index].iter().rfind(|own| txns.object_index(**own) == object);

            if let Some(previous) = own_previous {
                self.check_successor(node, version, *previous)?;
            } else {
                let held = self.held[object as usize];
                self.check_successor(node, version, held)?;
                self.check_replaceable(node, version, held)?;
            }
        }
        Ok(())
    }

    /// Checks that the known version order lets `node` write `version` directly after `held`. Fails like
    /// [`Scheduler::check_ready`].
    fn check_successor(
        &self,
        node: Node,
        version: Version,
        held: Version,
    ) -> Result<(), Option<Node>> {
        if self.can_follow(version, held) {
            return Ok(());
        }

        // Apart from the initial version, a list's known versions have consecutive numbers.
        let order = &self.transactions.object_of(version).order;
        let next = if held == order[0] { order[1] } else { held + 1 };
        Err(if next < version { self.remaining_writer(next, node) } else { None })
    }

    /// Checks that no other transaction must be executed before `node` replaces an object's current
    /// version, `held`, with `version`. If one must, the error is that transaction. The error is
    /// never `None`; it is only an `Option` to match the caller's return type.
    fn check_replaceable(
        &self,
        node: Node,
        version: Version,
        held: Version,
    ) -> Result<(), Option<Node>> {
        let txns = self.transactions;
        let object = txns.object_index(version);

        // Another version of the register must be written first if one of its users (its writer or
        // a reader) ended before one of `version`'s users began. The unwritten versions
        // (`uninstalled`) are sorted by the earliest such end, so we only have to test the first.
        if let Some(earliest) = self.uninstalled.first(object)
            && !txns.objects[object as usize].is_list
            && self.spans[earliest as usize].first_end < self.spans[version as usize].last_begin
            && let Some(writer) = self.remaining_writer(earliest, node)
        {
            return Err(Some(writer));
        }

        // All the current version's readers must see it before it is replaced.
        if self.unread[held as usize] > 0 {
            let mut readers = txns.readers.get(held).iter().copied();
            if let Some(reader) = readers.find(|reader| self.is_remaining(*reader, node)) {
                return Err(Some(reader));
            }
        }
        Ok(())
    }

    /// Whether `node` is a transaction other than `except` that hasn't been executed yet.
    fn is_remaining(&self, node: Node, except: Node) -> bool {
        node != NO_TRANSACTION && node != except && !self.is_done[node as usize]
    }

    /// Returns a version's writer, unless it was already executed or is `except`.
    fn remaining_writer(&self, version: Version, except: Node) -> Option<Node> {
        let writer = self.transactions.writer(version);
        if self.is_remaining(writer, except) { Some(writer) } else { None }
    }

    /// Whether `version` can directly follow `held`. A list element must follow its predecessor.
    fn can_follow(&self, version: Version, held: Version) -> bool {
        let object = self.transactions.object_of(version);
        if object.known <= 1 || object.is_incompatible {
            return true;
        }
        if version == object.order[1] {
            return held == object.order[0];
        }

        // After the last known version, any order is possible.
        let last_known = object.order[object.known - 1];
        held + 1 == version || held.min(version) >= last_known
    }

    fn execute(&mut self, node: Node) {
        let txns = self.transactions;
        for version in txns.reads.get(node) {
            self.unread[*version as usize] -= 1;
        }

        for version in txns.writes.get(node) {
            let object = txns.object_index(*version) as usize;
            let old = std::mem::replace(&mut self.held[object], *version);
            self.overwritten.push(old);
            self.state ^= hash(old) ^ hash(*version);
            self.uninstalled.take(*version);
        }

        self.by_begin.take(node);
        self.by_end.take(node);
        self.is_done[node as usize] = true;
        // Taking the complement keeps transaction numbers distinct from version numbers.
        self.state ^= hash(!node);
        self.schedule.order.push(node);
    }

    /// Undoes the last executed transaction.
    fn undo(&mut self) -> Node {
        let txns = self.transactions;
        let node = self.schedule.order.pop().expect("a transaction was executed");
        self.state ^= hash(!node);
        self.is_done[node as usize] = false;
        self.by_end.put_back(node);
        self.by_begin.put_back(node);

        for version in txns.writes.get(node).iter().rev() {
            self.uninstalled.put_back(*version);
            let old = self.overwritten.pop().expect("every write is in the undo log");
            self.held[txns.object_index(*version) as usize] = old;
            self.state ^= hash(old) ^ hash(*version);
        }

        for version in txns.reads.get(node) {
            self.unread[*version as usize] += 1;
        }
        node
    }
}

/// Hashes a number (S. Vigna, "SplitMix64", 2015).
fn hash(number: u32) -> u64 {
    let mut mixed = (u64::from(number) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
