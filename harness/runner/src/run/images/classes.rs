//! Groups the moments in a recorded run into classes, and picks one crash point from
//! each.
//!
//! A recorded run has thousands of file operations, but most are the same few over and over. We expect a
//! store to recover from two crashes in the same way if they share these traits:
//!
//! 1. the kind of crash, and the operation that was about to happen, ignoring numbers in file
//!    names;
//! 2. the file that the node worked on before that;
//! 3. which kinds of files exist, which have unsynced changes, and whether a write was just
//!    acknowledged.
//!
//! For example, kills just before a write to `wal/3.wal` and to `wal/7.wal` share the first trait.
//! If the other two match as well, we only test one of them. A search tries a new first trait
//! before a new second or third one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::ops::Range;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use splitbrain_file_layer::recording::{Change, Reader};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{Crash, CrashImage};
use splitbrain_results::directory::RunDirectory;
use splitbrain_testbed::FileCall;

use super::directory_model::{DirectoryModel, Operation};
use super::recorded::{Cut, FileOperation, RecordedRun, Zero};

/// The maximum number of preceding operations that an image lists. The same limit applies to
/// unsynced changes.
const LISTED_MAX: usize = 6;

/// An operation must occur this many times under load before a live fault can rely on seeing it
/// again.
const REPEATED_MIN: usize = 6;

/// A sync counts as slow if it ends this long after the node's last file operation.
const SLOW_SYNC: Micros = Micros(100_000);

/// Everything that happened in a recorded run apart from the file operations.
pub(super) struct Timeline {
    pub zero: Zero,
    /// The times at which we may cut.
    pub period: Range<Micros>,
    /// The times at which we must not cut, because the user's commands were halfway through writing
    /// a note.
    pub half_written: Vec<Range<Micros>>,
    pub load_began: Micros,
    pub acknowledgements: BTreeSet<Micros>,
    /// Each task with its node.
    pub tasks: Vec<(NodeId, Range<Micros>)>,
    /// How long the last node to restart may wait for the others; `None` if all must start together.
    pub head_start: Option<Micros>,
}

impl Timeline {
    fn allows_cut(&self, at: Micros) -> bool {
        self.period.contains(&at) && !self.half_written.iter().any(|period| period.contains(&at))
    }
}

/// Returns one random cut per class, from the recordings for `nodes`.
pub(super) fn find(
    directory: &RunDirectory,
    nodes: &[NodeId],
    timeline: &Timeline,
    seed: Seed,
) -> anyhow::Result<RecordedRun> {
    let mut classes = Classes {
        timeline,
        first_starts: BTreeMap::new(),
        mapped: Vec::new(),
        rng: seed.stream("cuts"),
        chosen: BTreeMap::new(),
        operations: BTreeMap::new(),
    };

    let open = |node: &NodeId| Reader::open(&directory.recording_of(*node));
    for node in nodes {
        classes.note_processes(*node, open(node)?)?;
    }
    for node in nodes {
        classes.add_moments(*node, open(node)?)?;
    }

    classes.operations.retain(|_, count| *count >= REPEATED_MIN);
    Ok(RecordedRun {
        cuts: classes.chosen.into_values().map(|(_, cut)| cut).collect(),
        operations: classes.operations.into_keys().collect(),
        why_no_cuts: None,
    })
}

struct Classes<'a> {
    timeline: &'a Timeline,
    first_starts: BTreeMap<NodeId, Micros>,
    /// The periods in which some node may have had memory-mapped changes that the recording missed.
    mapped: Vec<Range<Micros>>,
    rng: Stream,
    /// For each class, how many moments we've seen so far, and the cut that we picked.
    chosen: BTreeMap<u64, (u32, Cut)>,
    operations: BTreeMap<FileOperation, usize>,
}

/// The moment just before one operation.
struct Moment<'a> {
    node: NodeId,
    at: Micros,
    operation: &'a Operation,
    directory: &'a DirectoryModel,
    past: &'a Past,
}

/// What a node did before a moment.
#[derive(Default)]
struct Past {
    operations: VecDeque<String>,
    /// When the last operation happened.
    at: Micros,
    /// The name patterns for the last two distinct files, oldest first.
    files: [String; 2],
}

impl Classes<'_> {
    /// Notes when a node first started, and when it had files memory-mapped. The kernel only writes
    /// back mapped changes later, so they may be as old as the process.
    fn note_processes(&mut self, node: NodeId, mut recording: Reader) -> anyhow::Result<()> {
        let mut started = Micros(0);
        while let Some(entry) = recording.next_entry()? {
            let at = self.timeline.zero.to_run(entry.at);
            match entry.change {
                Change::Start => {
                    started = at;
                    self.first_starts.entry(node).or_insert(at);
                }
                Change::Write { is_mapped: true, .. } => {
                    self.mapped.pop_if(|period| period.start == started);
                    self.mapped.push(started..at + Micros(1));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn add_moments(&mut self, node: NodeId, mut recording: Reader) -> anyhow::Result<()> {
        let mut directory = DirectoryModel::default();
        let mut past = Past::default();

        while let Some(entry) = recording.next_entry()? {
            let at = self.timeline.zero.to_run(entry.at);
            let has_started = self.first_starts.get(&node).is_some_and(|start| *start < at);

            if has_started && let Some(operation) = directory.describe(&entry.change) {
                if self.timeline.allows_cut(at) {
                    self.add(&Moment {
                        node,
                        at,
                        operation: &operation,
                        directory: &directory,
                        past: &past,
                    });
                }
                past.add(at, operation);
            }
            directory.apply(&entry.change);
        }
        Ok(())
    }

    /// Counts this moment once for each kind of crash that would leave a different state here than
    /// at neighboring moments.
    fn add(&mut self, moment: &Moment<'_>) {
        let Moment { at, operation, directory, past, .. } = *moment;
        if let Some(call) = operation.call.filter(|_| at > self.timeline.load_began) {
            *self
                .operations
                .entry(FileOperation { call, pattern: operation.pattern.clone() })
                .or_default() += 1;
        }

        let is_sync = operation.call == Some(FileCall::Sync);
        let is_write = matches!(operation.call, Some(FileCall::Write | FileCall::Truncate));
        let is_after_acknowledgement =
            self.timeline.acknowledgements.range(past.at..at).next().is_some();
        let unsynced = directory.unsynced_files();
        let can_lose = !unsynced.is_empty() || directory.has_uncommitted_names();
        let context = hash((directory.shape(), self.is_in_task(moment)));

        // A sync doesn't change what survives a kill, and a write doesn't change what survives a
        // power failure. But each acknowledgement means there's more to lose.
        let acknowledged = is_after_acknowledgement && (is_sync || is_write);
        if self.can_kill(at) && !is_sync {
            self.count(moment, Crash::Kill, hash((context, acknowledged)));
        }
        if (can_lose || !self.can_kill(at)) && (!is_write || acknowledged) {
            self.count(moment, Crash::PowerFailure, hash((context, &unsynced, acknowledged)));
        }
        if is_sync && !unsynced.is_empty() {
            self.count(moment, Crash::TornWrite, hash(&unsynced));
        }

        let names = if is_sync { directory.committed_unsynced_names() } else { BTreeSet::new() };
        if !names.is_empty() {
            self.count(moment, Crash::PosixPowerFailure, hash(names));
        }
    }

    /// Adds a moment to its class. Every moment in a class is equally likely to be picked
    /// (reservoir sampling).
    fn count(&mut self, moment: &Moment<'_>, crash: Crash, surroundings: u64) {
        let Moment { at, operation, past, .. } = *moment;

        // A store that acknowledges too early is only vulnerable until its sync finishes, which is
        // usually immediately.
        let is_slow_sync = crash == Crash::PowerFailure
            && operation.call == Some(FileCall::Sync)
            && at - past.at > SLOW_SYNC;
        let is_exposed =
            is_slow_sync && self.timeline.acknowledgements.range(past.at..at).next().is_some();

        let first = hash((crash, operation.verb, &operation.pattern, is_exposed));
        let second = hash((first, past.file_before(&operation.pattern)));
        let traits = [first, second, hash((second, surroundings))];

        let count = self.chosen.get(&traits[2]).map_or(0, |(count, _)| *count) + 1;
        if self.rng.random_ratio(1, count) {
            let cut = Cut {
                image: self.image(moment, crash),
                traits,
                can_kill: self.can_kill(moment.at),
            };
            self.chosen.insert(traits[2], (count, cut));
        } else {
            self.chosen.entry(traits[2]).and_modify(|(known, _)| *known = count);
        }
    }

    fn image(&mut self, moment: &Moment<'_>, crash: Crash) -> CrashImage {
        let Moment { node, at, operation, directory, past } = *moment;
        let started = self.first_starts.iter().filter(|(_, start)| **start < at);
        let started = Vec::from_iter(started.map(|(node, _)| *node));

        // A node that restarts late must catch up from the others, and they must manage without its
        // data.
        let any = *started.choose(&mut self.rng).expect("the node itself has started");
        let late = if self.rng.random_ratio(1, 4) { node } else { any };
        let head_start = self.timeline.head_start.filter(|_| at > self.timeline.load_began);

        let mut unsynced = directory.describe_unsynced(crash == Crash::PosixPowerFailure);
        if unsynced.len() > LISTED_MAX {
            let more = unsynced.split_off(LISTED_MAX).len();
            unsynced.push(format!("{more} more"));
        }

        CrashImage {
            crash,
            at,
            node,
            operation: operation.text.clone(),
            preceding: past.operations.iter().cloned().collect(),
            unsynced,
            is_in_task: self.is_in_task(moment),
            load_began: self.timeline.load_began.min(at),
            started,
            late: head_start.map(|time| (late, time)),
            seed: self.rng.random::<u32>().into(),
        }
    }

    fn can_kill(&self, at: Micros) -> bool {
        !self.mapped.iter().any(|period| period.contains(&at))
    }

    fn is_in_task(&self, moment: &Moment<'_>) -> bool {
        self.timeline
            .tasks
            .iter()
            .any(|(node, period)| *node == moment.node && period.contains(&moment.at))
    }
}

impl Past {
    fn add(&mut self, at: Micros, operation: Operation) {
        if self.operations.len() == LISTED_MAX {
            self.operations.pop_front();
        }
        self.operations.push_back(operation.text);
        self.at = at;

        if operation.pattern != self.files[1] {
            self.files.swap(0, 1);
            self.files[1] = operation.pattern;
        }
    }

    /// Returns the most recent file pattern that differs from `pattern`.
    fn file_before(&self, pattern: &str) -> &str {
        &self.files[usize::from(self.files[1] != pattern)]
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
