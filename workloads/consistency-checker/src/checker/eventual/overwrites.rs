//! Which writes of a register must win over which others, according to the conflict rule.
//!
//! An acknowledged write `w` *overwrote* the value `v` if it is a compare-and-set from `v`, or if
//! it was sent after `v` was *seen*, that is, acknowledged or returned by a read:
//!
//! - under `last-writer-wins`, seen anywhere;
//! - under `any-concurrent` and `siblings`, seen at the node to which `w` was sent. This is
//!   happened-before (L. Lamport, "Time, clocks, and the ordering of events", 1978), so it also
//!   holds for a node that only coordinates. A node can forget in a restart, which shows as a failed
//!   or unanswered request, so nothing counts across such a request.
//!
//! Under `siblings`, a delete also loses to every write that is sent after it (add wins).
//! Under `regular`, a write is concurrent with all others until it is acknowledged, even if it was read.
//!
//! Under `eventual`, a read of the value of an unanswered compare-and-set proves that it took effect,
//! so the read has also seen the value that it replaced.
//!
//! Each time that `v` is seen opens a [`Window`], and the writes that are sent in it overwrote `v`.

use std::fmt;

use rustc_hash::FxHashMap;

use super::{is_acknowledged, is_rejected, observed, written};
use crate::checker::support::explanation;
use crate::checker::support::time::{LogicalTime, NEVER, begin, end};
use crate::history::level::{Conflicts, REGULAR};
use crate::history::{History, Operation};
use crate::operation::{ClientId, NodeId, Op, Value};

/// The number of consecutive unanswered compare-and-sets that are followed back from a read. The
/// limit keeps the time linear.
const CHAIN_MAX: usize = 4;

/// The unanswered compare-and-sets that lead from a version to a value that was read, last one first.
type Chain<'h> = [Option<&'h Operation>; CHAIN_MAX];

/// Where an operation was handled.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Site {
    Anywhere,
    Node(NodeId),
    /// The node of this client, in a history that does not name nodes.
    Client(ClientId),
}

impl Site {
    pub(super) fn of(operation: &Operation) -> Site {
        operation.node.map_or(Site::Client(operation.client), Site::Node)
    }
}

/// A conflict rule, applied to one history.
pub(super) struct Rule {
    conflicts: Conflicts,
    /// Whether only writes that were sent after the acknowledgement of a value overwrote it.
    after_acknowledgement: bool,
    /// The failed and unanswered requests of each site, by completion. Each entry has the
    /// completion, and the earliest invocation of this and the later entries.
    failures: FxHashMap<Site, Vec<(LogicalTime, LogicalTime)>>,
}

impl Rule {
    pub(super) fn new(history: &History, conflicts: Conflicts) -> Rule {
        let after_acknowledgement =
            history.header.consistency.is_some_and(|level| *level.spec == REGULAR);
        let mut failures: FxHashMap<Site, Vec<_>> = FxHashMap::default();
        for operation in &history.operations {
            let outcome = &operation.outcome;
            if operation.reply().is_none()
                && !outcome.is_unmet_condition()
                && !outcome.is_no_replica()
            {
                let gave_up = operation.completed.map_or(NEVER, |stamp| stamp.seq + 1);
                failures.entry(Site::of(operation)).or_default().push((gave_up, begin(operation)));
            }
        }
        for failures in failures.values_mut() {
            failures.sort_unstable();
            let mut earliest = NEVER;
            for (_, invoked) in failures.iter_mut().rev() {
                earliest = earliest.min(*invoked);
                *invoked = earliest;
            }
        }
        Rule { conflicts, after_acknowledgement, failures }
    }

    fn site(&self, operation: &Operation) -> Site {
        match self.conflicts {
            Conflicts::LastWriterWins => Site::Anywhere,
            Conflicts::AnyConcurrent | Conflicts::Siblings => Site::of(operation),
        }
    }

    /// Returns the window that `seen` opens for a version. It is a read of the version, or its write.
    fn window<'h>(&self, version: usize, seen: &'h Operation) -> Window<'h> {
        let add_wins = self.conflicts == Conflicts::Siblings && written(seen) == Some(None);
        let is_everywhere = add_wins || seen.client == ClientId::INITIAL;
        let site = if is_everywhere { Site::Anywhere } else { self.site(seen) };
        let failures = self.failures.get(&site).map_or(&[][..], Vec::as_slice);
        let next = failures.get(failures.partition_point(|(gave_up, _)| *gave_up < begin(seen)));
        let until = next.map_or(NEVER, |(_, invoked)| *invoked);
        Window { version, site, from: end(seen), until, seen: Some(seen), chain: Chain::default() }
    }
}

/// The writes that were sent to `site` strictly between `from` and `until` overwrote `version`.
#[derive(Clone, Copy)]
struct Window<'h> {
    version: usize,
    site: Site,
    from: LogicalTime,
    until: LogicalTime,
    seen: Option<&'h Operation>,
    chain: Chain<'h>,
}

/// A write that may have taken effect, or the initial absence.
pub(super) struct Version<'h> {
    pub(super) value: Option<Value>,
    /// The writer's invocation; 0 for the initial absence.
    pub(super) begin: LogicalTime,
    pub(super) writer: Option<&'h Operation>,
    /// Of the writes that overwrote it, the one that was acknowledged first.
    pub(super) overwrite: Option<Overwrite<'h>>,
    /// Of this version and the earlier ones with the same value, the one that was overwritten last.
    longest_lived: usize,
}

impl Version<'_> {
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
    /// The operation that saw it before `by` was sent, if that is neither of the two writes.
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

/// The versions of one register.
pub(super) struct Register<'h> {
    /// Sorted by value and invocation. The first is the initial absence.
    versions: Vec<Version<'h>>,
    /// The acknowledged writes, sorted by site and invocation. All are also under `Anywhere`.
    writes: Vec<(Site, &'h Operation)>,
    windows: Vec<Window<'h>>,
}

impl<'h> Register<'h> {
    /// Collects the versions from the operations of one key. None of them is overwritten.
    pub(super) fn new(operations: &[&'h Operation]) -> Self {
        let version = |value, begin, writer| Version {
            value,
            begin,
            writer,
            overwrite: None,
            longest_lived: 0,
        };
        let writers = operations.iter().filter(|write| !is_rejected(write));
        let written =
            writers.filter_map(|write| Some(version(written(write)?, begin(write), Some(*write))));
        let mut versions: Vec<_> = [version(None, 0, None)].into_iter().chain(written).collect();
        versions.sort_unstable_by_key(|version| (version.value, version.begin));
        for (index, version) in versions.iter_mut().enumerate() {
            version.longest_lived = index;
        }
        Register { versions, writes: Vec::new(), windows: Vec::new() }
    }

    /// Like [`Register::new`], and finds the write that overwrote each version.
    pub(super) fn under(rule: &Rule, operations: &[&'h Operation]) -> Self {
        let mut register = Register::new(operations);
        for write in operations.iter().filter(|write| is_acknowledged(write)) {
            register.writes.push((Site::Anywhere, write));
            register.writes.extend(
                Some((rule.site(write), *write)).filter(|(site, _)| *site != Site::Anywhere),
            );
        }
        register.writes.sort_unstable_by_key(|(site, write)| (*site, write.id));
        register.windows = register.open_windows(rule, operations);
        for window in &register.windows {
            let version = &register.versions[window.version];
            let (mut first, mut at) = (version.overwrite, version.overwritten_at());
            for write in register.sent_in(window) {
                if begin(write) > at {
                    break;
                }
                if end(write) < at {
                    (first, at) = (Some(register.overwrite(window, write)), end(write));
                }
            }
            register.versions[window.version].overwrite = first;
        }
        let versions = &mut register.versions;
        for index in 1..versions.len() {
            let (version, best) = (&versions[index], versions[index - 1].longest_lived);
            if versions[best].value == version.value
                && versions[best].overwritten_at() > version.overwritten_at()
            {
                versions[index].longest_lived = best;
            }
        }
        register
    }

    /// Returns the windows of all versions. Those that need no read come first, because their proofs
    /// are shorter.
    fn open_windows(&self, rule: &Rule, operations: &[&'h Operation]) -> Vec<Window<'h>> {
        let mut windows = vec![Window {
            version: 0,
            site: Site::Anywhere,
            from: 0,
            until: NEVER,
            seen: None,
            chain: Chain::default(),
        }];
        let writers = self
            .versions
            .iter()
            .enumerate()
            .filter_map(|(index, version)| Some((index, version.writer?)));
        windows.extend(writers.map(|(version, writer)| rule.window(version, writer)));
        for read in operations {
            let (mut value, mut chain) = (observed(read), Chain::default());
            while let Some(sources) = value.take().map(|value| self.sources(value, read)) {
                // If several writes have this value, the read does not tell which of them was seen.
                let version = sources.start;
                let [Version { writer: Some(writer), .. }] = self.versions[sources] else { break };
                if writer.id == read.id {
                    break;
                }
                if is_acknowledged(read) {
                    // A window that holds only this compare-and-set.
                    let (site, from, until) = (Site::Anywhere, begin(read) - 1, begin(read) + 1);
                    windows.push(Window { version, site, from, until, seen: None, chain });
                }
                windows.push(Window { chain, ..rule.window(version, read) });
                if let Op::CompareAndSet { expect, .. } = writer.op
                    && writer.reply().is_none()
                    && !rule.after_acknowledgement
                    && let Some(free) = chain.iter_mut().find(|swap| swap.is_none())
                {
                    *free = Some(writer);
                    value = Some(expect);
                }
            }
        }
        if rule.after_acknowledgement {
            for window in &mut windows {
                window.from = window.from.max(self.versions[window.version].writer.map_or(0, end));
            }
        }
        windows
    }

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

    /// Returns the indices of the versions with this value that were sent before `read` ended.
    fn sources(&self, value: Option<Value>, read: &Operation) -> std::ops::Range<usize> {
        let before = |time| {
            self.versions.partition_point(|version| (version.value, version.begin) < (value, time))
        };
        before(0)..before(end(read))
    }

    /// Returns the version that best explains why `read` returned `value`: the one that was
    /// overwritten last. Returns `None` if the value had not been sent.
    pub(super) fn source(
        &self,
        value: Option<Value>,
        read: &Operation,
    ) -> Option<(usize, &Version<'h>)> {
        let index = self.versions[self.sources(value, read)].last()?.longest_lived;
        Some((index, &self.versions[index]))
    }

    /// Returns every write of another value that overwrote a version. A write can occur twice.
    pub(super) fn overwrites(&self, version: usize) -> Vec<Overwrite<'h>> {
        let mut windows: Vec<Window<'h>> =
            self.windows.iter().filter(|window| window.version == version).copied().collect();
        windows.sort_by_key(|window| (window.site, window.from));
        let (mut overwrites, mut covered) = (Vec::new(), (Site::Anywhere, 0));
        for mut window in windows {
            // Skip the writes of earlier windows, or overlapping windows would take quadratic time.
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
