//! Works out which writes to a register must win over which others, according to the conflict rule.
//!
//! An acknowledged write `w` *overwrote* the value `v` if `w` is a compare-and-set from `v`, or if
//! `w` was sent after `v` was *seen* (acknowledged, or returned by a read). Where `v` must have
//! been seen depends on the rule:
//!
//! - Under `last-writer-wins`, anywhere.
//! - Under `any-concurrent` and `siblings`, at the node that `w` was sent to. This is
//!   happened-before (L. Lamport, "Time, clocks, and the ordering of events", 1978), so it also
//!   holds for a node that only coordinates. A node can forget what it saw when it restarts. A
//!   restart shows up as a request that fails or gets no response, so we disregard whatever the
//!   node saw before that request.
//!
//! Each time `v` is seen, a [`Window`] opens, and any write sent in that window overwrote `v`. For
//! example, suppose n1 acknowledges `x=1`, and a client then writes `x=2` to n2. Under
//! `last-writer-wins`, 2 overwrote 1. Under `any-concurrent`, it only did so if n2 had already
//! returned `x=1`.
//!
//! There are three special cases:
//!
//! - Under `siblings`, a delete also loses to every write that is sent after it (add wins).
//! - Under `regular`, a write is concurrent with all others until it is acknowledged, even if it
//!   was read.
//! - Under `eventual`, if a read returns the value from a compare-and-set that got no response, the
//!   compare-and-set must have taken effect. So the read has also seen the value that it replaced.

use std::fmt;

use rustc_hash::FxHashMap;
use splitbrain_history::level::{Conflicts, REGULAR};
use splitbrain_history::operation::{ClientId, NodeId, Op, Value};
use splitbrain_history::{History, Operation};

use super::possible::{PossibleWrite, possible_writes, possible_writes_with};
use super::{is_acknowledged, observed, written};
use crate::support::explanation;
use crate::support::time::{LogicalTime, NEVER, begin, end};

/// How many consecutive compare-and-sets with no response we follow back from a read. The limit
/// keeps the running time linear.
const CHAIN_MAX: usize = 4;

/// The compare-and-sets with no response that lead from a version to a value that was read, in
/// reverse order.
type Chain<'h> = [Option<&'h Operation>; CHAIN_MAX];

/// Where an operation was handled.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Site {
    Anywhere,
    Node(NodeId),
    /// Whichever node this client uses, in a history that does not name nodes.
    Client(ClientId),
}

impl Site {
    /// Returns the site that handled an operation.
    pub(super) fn handling(operation: &Operation) -> Site {
        operation.node.map_or(Site::Client(operation.client), Site::Node)
    }
}

/// A conflict rule, applied to one history.
pub(super) struct Rule {
    conflicts: Conflicts,
    /// Whether a value can only be overwritten by writes that were sent after it was acknowledged.
    after_acknowledgement: bool,
    /// Each site's requests that failed or got no response, in completion order.
    failures: FxHashMap<Site, Vec<Failure>>,
}

/// A request that failed or got no response. Its node may have restarted and forgotten what it had
/// seen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Failure {
    gave_up: LogicalTime,
    /// The earliest invocation among this failure and the same site's failures that ended later.
    first_invoked: LogicalTime,
}

/// Returns each site's failures, in completion order.
fn failures_by_site(history: &History) -> FxHashMap<Site, Vec<Failure>> {
    let mut by_site: FxHashMap<Site, Vec<Failure>> = FxHashMap::default();
    for operation in &history.operations {
        let outcome = &operation.outcome;
        if operation.reply().is_none() && !outcome.is_unmet_condition() && !outcome.is_no_replica()
        {
            let gave_up = operation.completed.map_or(NEVER, |stamp| stamp.seq + 1);
            let failure = Failure { gave_up, first_invoked: begin(operation) };
            by_site.entry(Site::handling(operation)).or_default().push(failure);
        }
    }

    for failures in by_site.values_mut() {
        failures.sort_unstable();
        let mut earliest = NEVER;
        for failure in failures.iter_mut().rev() {
            earliest = earliest.min(failure.first_invoked);
            failure.first_invoked = earliest;
        }
    }
    by_site
}

impl Rule {
    pub(super) fn new(history: &History, conflicts: Conflicts) -> Rule {
        let after_acknowledgement =
            history.header.consistency.is_some_and(|level| *level.spec == REGULAR);
        Rule { conflicts, after_acknowledgement, failures: failures_by_site(history) }
    }

    fn site(&self, operation: &Operation) -> Site {
        match self.conflicts {
            Conflicts::LastWriterWins => Site::Anywhere,
            Conflicts::AnyConcurrent | Conflicts::Siblings => Site::handling(operation),
        }
    }

    /// Returns the window that `seen` opens for a version. `seen` is the operation that read or
    /// wrote the version.
    fn window<'h>(&self, version: usize, seen: &'h Operation) -> Window<'h> {
        let add_wins = self.conflicts == Conflicts::Siblings && written(seen) == Some(None);
        let is_everywhere = add_wins || seen.client == ClientId::INITIAL;
        let site = if is_everywhere { Site::Anywhere } else { self.site(seen) };

        // The window closes at the site's next failure.
        let failures = self.failures.get(&site).map_or(&[][..], Vec::as_slice);
        let next = failures.partition_point(|failure| failure.gave_up < begin(seen));
        let until = failures.get(next).map_or(NEVER, |failure| failure.first_invoked);
        Window { version, site, from: end(seen), until, seen: Some(seen), chain: Chain::default() }
    }
}

/// A period in which writes overwrite `version`. It covers the writes sent to `site` strictly
/// between `from` and `until`.
#[derive(Clone, Copy)]
struct Window<'h> {
    version: usize,
    site: Site,
    from: LogicalTime,
    until: LogicalTime,
    seen: Option<&'h Operation>,
    chain: Chain<'h>,
}

impl<'h> Window<'h> {
    /// Returns a window for `version` that contains `write` and no other write.
    fn holding_only(write: &Operation, version: usize, chain: Chain<'h>) -> Self {
        // The bounds are exclusive.
        let from = begin(write) - 1;
        let until = begin(write) + 1;
        Window { version, site: Site::Anywhere, from, until, seen: None, chain }
    }
}

/// A write that may have taken effect, or the initial absence.
pub(super) struct Version<'h> {
    pub(super) value: Option<Value>,
    /// The writer's invocation; 0 for the initial absence.
    pub(super) begin: LogicalTime,
    /// The earliest time at which this version can exist. A compare-and-set may have to wait for
    /// its expected value.
    possible_from: LogicalTime,
    pub(super) writer: Option<&'h Operation>,
    /// The earliest acknowledged write that overwrote this version.
    pub(super) overwrite: Option<Overwrite<'h>>,
    /// The index of the version that was overwritten last, among this version and earlier versions
    /// with the same value.
    longest_lived: usize,
}

impl<'h> Version<'h> {
    const INITIAL_ABSENCE: Self = Version {
        value: None,
        begin: 0,
        possible_from: 0,
        writer: None,
        overwrite: None,
        longest_lived: 0,
    };

    fn new(PossibleWrite { write, value, from }: PossibleWrite<'h>) -> Self {
        Version {
            value,
            begin: begin(write),
            possible_from: from,
            writer: Some(write),
            ..Version::INITIAL_ABSENCE
        }
    }

    /// Returns the time from which no read may return this version.
    pub(super) fn overwritten_at(&self) -> LogicalTime {
        self.overwrite.map_or(NEVER, |overwrite| end(overwrite.by))
    }
}

/// The proof that one write overwrote another.
#[derive(Clone, Copy)]
pub(super) struct Overwrite<'h> {
    /// The overwritten write; `None` for the initial absence.
    writer: Option<&'h Operation>,
    /// The operation that saw the overwritten value before `by` was sent, unless that is one of the
    /// two writes.
    seen: Option<&'h Operation>,
    chain: Chain<'h>,
    pub(super) by: &'h Operation,
}

impl<'h> Overwrite<'h> {
    pub(super) fn operations(self) -> impl Iterator<Item = &'h Operation> {
        [self.writer].into_iter().chain(self.chain).chain([self.seen, Some(self.by)]).flatten()
    }
}

impl fmt::Display for Overwrite<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(writer) = self.writer else { return f.write_str(&explanation::changed(self.by)) };
        write!(f, "{}; ", explanation::changed(writer))?;
        for swap in self.chain.into_iter().rev().flatten() {
            write!(f, "{}; ", explanation::changed(swap))?;
        }
        if let Some(seen) = self.seen {
            write!(f, "{}; ", explanation::saw(seen))?;
        }
        write!(f, "then {}", explanation::later(self.by))
    }
}

/// One register's versions.
pub(super) struct Register<'h> {
    /// Sorted by value, then by `possible_from`. The first version is the initial absence.
    versions: Vec<Version<'h>>,
    /// The acknowledged writes, sorted by site and invocation. Each is also listed under
    /// `Anywhere`.
    writes: Vec<(Site, &'h Operation)>,
    windows: Vec<Window<'h>>,
}

impl<'h> Register<'h> {
    /// Collects the versions from one key's operations, without marking any as overwritten.
    pub(super) fn new(operations: &[&'h Operation]) -> Self {
        Register::from_writes(possible_writes(operations))
    }

    fn from_writes(writes: Vec<PossibleWrite<'h>>) -> Self {
        let mut versions = vec![Version::INITIAL_ABSENCE];
        versions.extend(writes.into_iter().map(Version::new));

        versions.sort_unstable_by_key(|version| (version.value, version.possible_from));
        for (index, version) in versions.iter_mut().enumerate() {
            version.longest_lived = index;
        }
        Register { versions, writes: Vec::new(), windows: Vec::new() }
    }

    /// Like [`Register::new`], but also finds the write that overwrote each version.
    pub(super) fn with_overwrites(rule: &Rule, operations: &[&'h Operation]) -> Self {
        let mut register = Register::new(operations);
        register.find_overwrites(rule, operations);
        register
    }

    /// Rebuilds this register on the assumption that no compare-and-set found an overwritten value.
    pub(super) fn without_stale_swaps(&self, rule: &Rule, operations: &[&'h Operation]) -> Self {
        let id = |writer: Option<&Operation>| writer.map(|writer| writer.id);
        let times: FxHashMap<_, _> = self
            .versions
            .iter()
            .map(|version| (id(version.writer), version.overwritten_at()))
            .collect();

        let writes = possible_writes_with(operations, |writer| times[&id(writer)]);
        let mut register = Register::from_writes(writes);
        register.find_overwrites(rule, operations);
        register
    }

    /// Sets [`Version::overwrite`] of all versions.
    fn find_overwrites(&mut self, rule: &Rule, operations: &[&'h Operation]) {
        for &write in operations.iter().filter(|write| is_acknowledged(write)) {
            self.writes.push((Site::Anywhere, write));
            let site = rule.site(write);
            if site != Site::Anywhere {
                self.writes.push((site, write));
            }
        }
        self.writes.sort_unstable_by_key(|(site, write)| (*site, write.id));

        self.windows = self.open_windows(rule, operations);
        for window in &self.windows {
            let overwrite = self.first_overwrite(window);
            self.versions[window.version].overwrite = overwrite;
        }

        self.find_longest_lived();
    }

    /// Returns the earliest acknowledged overwrite of a window's version: either a write sent in
    /// the window, or the overwrite that we already knew about.
    fn first_overwrite(&self, window: &Window<'h>) -> Option<Overwrite<'h>> {
        let version = &self.versions[window.version];
        let mut first = version.overwrite;
        let mut overwritten_at = version.overwritten_at();

        for write in self.sent_in(window) {
            // The writes are in invocation order, so no later write can end earlier.
            if begin(write) > overwritten_at {
                break;
            }
            if end(write) < overwritten_at {
                first = Some(self.overwrite(window, write));
                overwritten_at = end(write);
            }
        }
        first
    }

    /// Sets [`Version::longest_lived`] of all versions.
    fn find_longest_lived(&mut self) {
        let versions = &mut self.versions;
        for index in 1..versions.len() {
            let best = versions[index - 1].longest_lived;
            if versions[best].value == versions[index].value
                && versions[best].overwritten_at() > versions[index].overwritten_at()
            {
                versions[index].longest_lived = best;
            }
        }
    }

    /// Returns the windows of all versions. A version is one write's value, and a window is a
    /// period after the version was acknowledged or read. Any write sent in that period to the
    /// window's `site` (one node, or anywhere) overwrote the version. Windows that need no read
    /// come first, because their proofs are shorter.
    fn open_windows(&self, rule: &Rule, operations: &[&'h Operation]) -> Vec<Window<'h>> {
        // Every write overwrote version 0, the initial absence.
        let mut windows = vec![Window {
            version: 0,
            site: Site::Anywhere,
            from: 0,
            until: NEVER,
            seen: None,
            chain: Chain::default(),
        }];

        for (index, version) in self.versions.iter().enumerate() {
            if let Some(writer) = version.writer {
                windows.push(rule.window(index, writer));
            }
        }
        for &read in operations {
            self.open_read_windows(rule, read, &mut windows);
        }

        // Under `regular`, a write is concurrent with all others until it is acknowledged, even if
        // it was read. So none of its windows opens before then.
        if rule.after_acknowledgement {
            for window in &mut windows {
                let acknowledged = self.versions[window.version].writer.map_or(0, end);
                window.from = window.from.max(acknowledged);
            }
        }
        windows
    }

    /// Adds the windows that a read or a compare-and-set opens. Writes sent during these windows
    /// overwrite the version that `read` returned.
    ///
    /// A read can reveal more than that. If `cas 1->2` got no response, a read of 2 proves that it
    /// took effect, so the read has seen 1 as well. Then 1 gets windows too, and so on. `chain`
    /// collects these compare-and-sets for the proof.
    fn open_read_windows(&self, rule: &Rule, read: &'h Operation, windows: &mut Vec<Window<'h>>) {
        let Some(mut value) = observed(read) else { return };
        let mut chain: Chain<'h> = Chain::default();

        while let Some((version, writer)) = self.only_write_seen(value, read) {
            // A successful compare-and-set is also a write, so it overwrote the version itself.
            let has_swapped = is_acknowledged(read);
            if has_swapped {
                windows.push(Window::holding_only(read, version, chain));
            }
            windows.push(Window { chain, ..rule.window(version, read) });

            // If the writer is a compare-and-set with no response, continue with the value that it
            // replaced. Skip this under `regular`, where a write only counts once it is
            // acknowledged.
            let Op::CompareAndSet { expect, .. } = writer.op else { return };
            if writer.reply().is_some() || rule.after_acknowledgement {
                return;
            }
            // The chain has a fixed capacity, which limits how far back this goes.
            let Some(free) = chain.iter_mut().find(|swap| swap.is_none()) else { return };
            *free = Some(writer);
            value = expect;
        }
    }

    /// Returns the index and writer of the version that `read` saw when it returned `value`.
    /// Returns `None` unless exactly one version fits, and an operation other than `read` wrote it.
    fn only_write_seen(
        &self,
        value: Option<Value>,
        read: &Operation,
    ) -> Option<(usize, &'h Operation)> {
        let sources = self.sources(value, read);
        let version = sources.start;
        let [Version { writer: Some(writer), .. }] = self.versions[sources] else { return None };
        (writer.id != read.id).then_some((version, writer))
    }

    /// Returns the acknowledged writes that were sent in a window, in invocation order.
    fn sent_in(&self, window: &Window<'h>) -> impl Iterator<Item = &'h Operation> {
        let Window { site, from, until, .. } = *window;
        let first = self.writes.partition_point(|(at, write)| (*at, begin(write)) <= (site, from));
        let writes = self.writes[first..].iter();
        writes
            .take_while(move |(at, write)| *at == site && begin(write) < until)
            .map(|(_, write)| *write)
    }

    fn overwrite(&self, window: &Window<'h>, by: &'h Operation) -> Overwrite<'h> {
        let writer = self.versions[window.version].writer;
        let seen = window.seen.filter(|seen| writer.is_some_and(|writer| writer.id != seen.id));
        Overwrite { writer, seen, chain: window.chain, by }
    }

    /// Returns the index range for the versions with this value that can exist before `read` ends.
    fn sources(&self, value: Option<Value>, read: &Operation) -> std::ops::Range<usize> {
        let before = |time| {
            self.versions
                .partition_point(|version| (version.value, version.possible_from) < (value, time))
        };
        before(0)..before(end(read))
    }

    /// Returns the version that best explains why `read` returned `value`, which is the version
    /// that was overwritten last. Returns `None` if no write could have produced the value in time.
    pub(super) fn source(
        &self,
        value: Option<Value>,
        read: &Operation,
    ) -> Option<(usize, &Version<'h>)> {
        let index = self.versions[self.sources(value, read)].last()?.longest_lived;
        Some((index, &self.versions[index]))
    }

    /// Returns every write that overwrote a version with a different value. A write can appear
    /// twice.
    pub(super) fn overwrites(&self, version: usize) -> Vec<Overwrite<'h>> {
        let mut windows: Vec<Window<'h>> =
            self.windows.iter().filter(|window| window.version == version).copied().collect();
        windows.sort_by_key(|window| (window.site, window.from));

        let mut overwrites = Vec::new();
        // The site and invocation time of the last write that we visited.
        let mut covered = (Site::Anywhere, 0);
        for mut window in windows {
            // Skip writes that earlier windows covered, or overlapping windows would take quadratic
            // time.
            window.from = covered.max((window.site, window.from)).1;
            for write in self.sent_in(&window) {
                covered = (window.site, begin(write));
                if written(write) != Some(self.versions[version].value) {
                    overwrites.push(self.overwrite(&window, write));
                }
            }
        }
        overwrites
    }
}
