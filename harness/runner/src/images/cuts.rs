//! Lists the cuts in a recorded run: every loss that the disk model offers, just before every file
//! operation and after the last one.
//!
//! Most operations are the same few over and over, so we also sort the cuts into *classes*, by their
//! loss, their operation and the file that the node used before. For example, kills just before an
//! append to `wal/3.wal` and to `wal/7.wal` are in one class. Within a class, cuts differ in their
//! *context*, such as whether a write was just acknowledged or the node is in a
//! [transition](super::transitions). Both only decide the order of the tests.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::{OsStr, OsString};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io;
use std::mem::discriminant;
use std::path::Path;
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_disk::{FileLoss, Loss};
use splitbrain_file_layer::recording::Replay;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::Crash;
use splitbrain_testbed::FileCall;

use super::file_names::pattern;
use super::operations::{Operation, Outline};
use super::timeline::Timeline;

/// An operation must occur this many times under load before a live fault can rely on seeing it
/// again.
const REPEATED_MIN: usize = 6;

/// How many cuts we keep from one recording. Beyond that, we thin out the largest groups.
const CUTS_MAX: usize = 200_000;

/// One crash at one moment in a recorded run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The moment's index.
    pub(super) moment: usize,
    pub(super) loss: Loss,
    /// The kind of crash.
    pub crash: Crash,
    /// A hash that similar cuts share.
    pub class: u64,
    /// A hash of the class, and of what else was going on.
    pub context: u64,
    /// The kind of rare transition that the node is in. Cuts with the same context share it.
    pub transition: Option<u64>,
}

/// What a search can use from a recorded run.
#[derive(Debug, Default)]
pub struct Cuts {
    /// The cuts by their context, each group in random order.
    pub groups: BTreeMap<u64, Vec<Cut>>,
    /// How many cuts there are, including any that we had no room for.
    pub count: u64,
    /// The file operations that the nodes repeat under load.
    pub operations: BTreeSet<FileOperation>,
}

/// A system call family applied to files that match a pattern, such as syncs on `wal/*.wal`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct FileOperation {
    /// The system call family.
    pub call: FileCall,
    /// The glob pattern, relative to the data directory.
    pub pattern: String,
}

/// The moment just before a node's operation, or after its last one.
pub(super) struct Moment {
    pub node: NodeId,
    /// The time on the recordings' clock.
    pub time: Duration,
    pub operation: Option<Operation>,
    /// Whether we know what a kill would leave. We don't while a node has changes in mapped memory.
    pub can_kill: bool,
}

/// One directory's recording.
pub(super) struct Track {
    pub replay: Replay,
    pub outline: Outline,
}

impl Track {
    /// Opens a recording, and replays it as far as the files that existed at its start.
    pub(super) fn open(path: &Path, setup_ended: Duration) -> io::Result<Track> {
        let outline = Outline::read(path)?;
        let mut replay = Replay::open(path, setup_ended)?;
        while replay.upcoming().is_some_and(|entry| Some(entry.at) <= outline.started) {
            replay.advance()?;
        }
        Ok(Track { replay, outline })
    }
}

/// What a node did before a moment.
#[derive(Clone, Copy, Default)]
struct Past {
    at: Micros,
    /// The kinds of the last operation, and of the last three distinct files, newest first.
    operation: u64,
    files: [u64; 3],
}

/// Walks through the recordings, and collects their moments and cuts.
pub(super) struct Cutter<'a> {
    timeline: &'a Timeline,
    /// The crashes that the store claims to survive.
    crashes: &'a [Crash],
    /// Set if the recording shows a recovery, whose context is the earlier crash.
    recovery: Option<Seed>,
    rng: Stream,
    pasts: BTreeMap<NodeId, Past>,
    kinds: HashMap<OsString, u64>,
    repetitions: BTreeMap<(FileCall, OsString), usize>,
    moments: Vec<Moment>,
    cuts: Cuts,
}

impl<'a> Cutter<'a> {
    pub(super) fn new(
        timeline: &'a Timeline,
        crashes: &'a [Crash],
        is_recovery: bool,
        seed: Seed,
    ) -> Self {
        Cutter {
            timeline,
            crashes,
            recovery: is_recovery.then_some(seed),
            rng: seed.stream("cuts"),
            pasts: BTreeMap::new(),
            kinds: HashMap::new(),
            repetitions: BTreeMap::new(),
            moments: Vec::new(),
            cuts: Cuts::default(),
        }
    }

    /// Replays all nodes' changes in the order they happened, until the last possible cut.
    pub(super) fn cut(
        mut self,
        tracks: &mut BTreeMap<NodeId, Track>,
    ) -> io::Result<(Vec<Moment>, Cuts)> {
        let end = self.timeline.zero.to_monotonic(self.timeline.period.end);
        let mut thinned_at = 0;

        while let Some((time, node)) = next_change(tracks).filter(|(time, _)| *time < end) {
            let replay = &tracks[&node].replay;
            let operation =
                replay.upcoming().and_then(|entry| Operation::new(&entry.change, replay.state()));
            if operation.is_some() && self.timeline.allows_cut(self.timeline.zero.to_run(time)) {
                self.add_moment(tracks, node, time, operation);
            }
            tracks.get_mut(&node).expect("it has a change").replay.advance()?;

            if self.cuts.count - thinned_at > CUTS_MAX as u64 {
                thinned_at = self.cuts.count;
                self.thin_out();
            }
        }

        // A node that changed nothing has nothing to lose.
        let writers: BTreeSet<NodeId> = self.moments.iter().map(|moment| moment.node).collect();
        for node in writers {
            self.add_moment(tracks, node, end, None);
        }

        self.thin_out();
        self.cuts.operations = self.repeated_operations();
        Ok((self.moments, self.cuts))
    }

    fn add_moment(
        &mut self,
        tracks: &BTreeMap<NodeId, Track>,
        node: NodeId,
        time: Duration,
        operation: Option<Operation>,
    ) {
        let Track { replay, outline } = &tracks[&node];
        let (class, context) = self.classify(outline, node, time, operation.as_ref());
        let transition = self.timeline.transition(node, self.timeline.zero.to_run(time));
        let mut mapped = tracks.values().flat_map(|track| &track.outline.mapped);
        let can_kill = !mapped.any(|period| period.contains(&time));

        for loss in losses(tracks, node, self.rng.random()) {
            let crash = crash_of(loss, can_kill);
            if !self.crashes.contains(&crash) {
                continue;
            }

            let name = loss.file().and_then(|file| replay.state().disk.name(file));
            let part =
                if let Loss::File(_, part) = loss { Some(discriminant(&part)) } else { None };
            let victim = (name.map(|name| self.kind_of(outline, name)), part);
            let class = hash((class, discriminant(&loss)));
            let context = hash((class, context, victim, transition));

            let cut = Cut { moment: self.moments.len(), loss, crash, class, context, transition };
            self.cuts.groups.entry(context).or_default().push(cut);
            self.cuts.count += 1;
        }
        self.moments.push(Moment { node, time, operation, can_kill });
    }

    /// Returns a moment's class and context, and adds it to its node's past.
    fn classify(
        &mut self,
        outline: &Outline,
        node: NodeId,
        time: Duration,
        operation: Option<&Operation>,
    ) -> (u64, u64) {
        let timeline = self.timeline;
        let at = timeline.zero.to_run(time);
        let Some(operation) = operation else { return (0, 0) };
        if let Some(call) = operation.call.filter(|_| at > timeline.load_began) {
            *self.repetitions.entry((call, operation.name.clone())).or_default() += 1;
        }

        let file = self.kind_of(outline, &operation.name);
        let kind = hash((operation.verb, operation.is_on_header(), file));
        let past = self.pasts.entry(node).or_default();
        if file != past.files[0] {
            past.files = [file, past.files[0], past.files[1]];
        }

        // Until its first acknowledgement, a recovery depends on the crash before it.
        let acknowledged = timeline.acknowledged(at);
        let recovery =
            self.recovery.filter(|_| acknowledged == timeline.acknowledged(timeline.period.start));
        let context = hash((
            kind,
            past.operation,
            past.files,
            acknowledged > timeline.acknowledged(past.at),
            recovery.map(|seed| seed.0),
        ));

        past.at = at;
        past.operation = kind;

        // What follows a recovery mostly repeats the first recording, so one class is enough for it.
        let is_after_recovery = self.recovery.is_some() && recovery.is_none();
        (if is_after_recovery { 0 } else { hash((kind, past.files[1])) }, context)
    }

    fn kind_of(&mut self, outline: &Outline, name: &OsStr) -> u64 {
        *self.kinds.entry(name.into()).or_insert_with(|| hash(outline.kind_of(name)))
    }

    /// Shuffles each group, and shortens the longest ones until all fit into [`CUTS_MAX`].
    fn thin_out(&mut self) {
        let groups = &mut self.cuts.groups;
        let mut longest = CUTS_MAX;
        while longest > 1
            && groups.values().map(|cuts| cuts.len().min(longest)).sum::<usize>() > CUTS_MAX
        {
            longest /= 2;
        }

        for cuts in groups.values_mut() {
            cuts.shuffle(&mut self.rng);
            cuts.truncate(longest);
        }
        while groups.len() > CUTS_MAX {
            groups.pop_last();
        }
    }

    fn repeated_operations(&self) -> BTreeSet<FileOperation> {
        let mut counts: BTreeMap<FileOperation, usize> = BTreeMap::new();
        for ((call, name), count) in &self.repetitions {
            let pattern = pattern(&name.to_string_lossy());
            *counts.entry(FileOperation { call: *call, pattern }).or_default() += count;
        }

        counts.retain(|_, count| *count >= REPEATED_MIN);
        counts.into_keys().collect()
    }
}

fn next_change(tracks: &BTreeMap<NodeId, Track>) -> Option<(Duration, NodeId)> {
    tracks.iter().filter_map(|(node, track)| Some((track.replay.upcoming()?.at, *node))).min()
}

/// Returns what `node` can lose now. A power failure hits the others too, so it may matter even if
/// this node has synced everything.
fn losses(tracks: &BTreeMap<NodeId, Track>, node: NodeId, seed: u64) -> Vec<Loss> {
    let of = |track: &Track| track.replay.state().disk.losses(seed);
    let mut losses = of(&tracks[&node]);
    if !losses.contains(&Loss::Everything)
        && tracks.values().any(|track| of(track).contains(&Loss::Everything))
    {
        losses.push(Loss::Everything);
    }
    losses
}

/// Returns the mildest crash that can cause a loss. Even with changes in mapped memory, a power
/// failure may keep just what we saw.
fn crash_of(loss: Loss, can_kill: bool) -> Crash {
    match loss {
        Loss::Nothing if can_kill => Crash::Kill,
        Loss::Nothing
        | Loss::Everything
        | Loss::Names
        | Loss::Data
        | Loss::AllBut(_)
        | Loss::File(_, FileLoss::Data) => Crash::PowerFailure,
        Loss::Contents | Loss::File(..) | Loss::Torn { .. } => Crash::TornWrite,
        Loss::ByPosix => Crash::PosixPowerFailure,
    }
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
