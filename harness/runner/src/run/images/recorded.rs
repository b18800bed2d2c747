//! Turns a finished run's recordings into the cuts that are worth testing.
//!
//! A recorded run is an ordinary run whose file operations we saved, and a cut is a moment at which we
//! simulate a crash, such as "a power failure just before n2 syncs its log". We first verify that
//! the recordings reproduce the real data directories. Then we work out when it's safe to cut, and
//! pick one cut per class.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_file_layer::recording::{self, Change, Reader};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::serving::time_of;
use splitbrain_record::{CommandKind, CrashImage, Event, EventRecord, Phase};
use splitbrain_results::directory::{RunDirectory, write};
use splitbrain_targets::{Target, disk};
use splitbrain_testbed::FileCall;
use splitbrain_testbed::clock::{Clock, micros};
use splitbrain_testbed::linux::sandbox::with_outer_paths;

use super::classes::{self, Timeline};
use crate::run::evaluate::{read_events, read_history};
use crate::suite::plan::PlannedRun;

/// How long the last node to restart may wait, in addition to the time that the cluster's first
/// start took.
const HEAD_START: Duration = Duration::from_secs(2);

/// The page size, and the longest gap between two pieces of one `write`.
const PAGE: u64 = 4096;
const SPLIT_WRITE_MAX: Micros = Micros(200_000);

/// What a search can use from a recorded run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RecordedRun {
    /// One cut per class, covering all kinds of crash.
    pub cuts: Vec<Cut>,
    /// The file operations that the nodes repeat under load.
    pub operations: BTreeSet<FileOperation>,
    /// Why there are no cuts, if the workload is the reason.
    pub why_no_cuts: Option<String>,
}

/// A moment in a recorded run at which we can crash the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The resulting crash image.
    pub image: CrashImage,
    /// Three hashes that describe the moment, from coarsest to finest. The last one is its *class*.
    pub traits: [u64; 3],
    /// Whether we know what a kill would leave on disk. We don't while a node has memory-mapped
    /// changes.
    pub can_kill: bool,
}

impl Cut {
    /// Returns the cut's class. We expect the store to recover from all images in a class in the
    /// same way.
    pub fn class(&self) -> u64 {
        self.traits[2]
    }
}

/// A system call family applied to files that match a pattern, such as syncs on `wal/*.wal`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileOperation {
    /// The system call family.
    pub call: FileCall,
    /// The glob pattern, relative to the data directory.
    pub pattern: String,
}

/// The moment when a recorded run began, on two other clocks.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Zero {
    /// Time zero on the clock that the recordings use.
    monotonic: Duration,
    /// Time zero on the clock that file timestamps use.
    wall: SystemTime,
}

impl Zero {
    pub(super) fn read(recorded: &RunDirectory) -> anyhow::Result<Zero> {
        read_json(&clock_file(recorded))
    }

    pub(super) fn to_monotonic(self, at: Micros) -> Duration {
        self.monotonic + Duration::from_micros(at.0)
    }

    pub(super) fn to_wall(self, at: Micros) -> SystemTime {
        self.wall + Duration::from_micros(at.0)
    }

    /// Converts a change's timestamp to the run's clock. A cut at the returned time comes before
    /// the change.
    pub(super) fn to_run(self, time: Duration) -> Micros {
        micros(time.saturating_sub(self.monotonic))
    }
}

/// Prepares a recorded run's directory, and saves how the run's clock maps to the recordings' clock.
pub(in crate::run) fn save_clock(directory: &RunDirectory, clock: Clock) -> anyhow::Result<()> {
    // If we read the two clocks too far apart, an image could lack a write that its history shows
    // as acknowledged.
    let zero = loop {
        let before = clock.now();
        let monotonic = recording::now();
        if clock.now() - before <= Micros(2) {
            let elapsed = Duration::from_micros(before.0);
            break Zero { monotonic: monotonic - elapsed, wall: SystemTime::now() - elapsed };
        }
    };

    directory.recordings().create(0)?;
    write(&clock_file(directory), serde_json::to_vec(&zero)?)
}

impl RecordedRun {
    /// Reads the saved analysis for a finished run. The error says why its recordings can't be
    /// used.
    pub fn read(directory: &RunDirectory) -> Result<RecordedRun, String> {
        read_json(&cuts_file(directory))
            .unwrap_or_else(|_| Err("the run did not finish".to_string()))
    }

    /// Analyzes the recordings when the run ends, and saves the result for [`RecordedRun::read`].
    pub(super) fn save(
        plan: &PlannedRun,
        target: &Target,
        directory: &RunDirectory,
    ) -> anyhow::Result<()> {
        let recorded = RecordedRun::examine(plan, target, directory)
            .map_err(|error| with_outer_paths(format!("{error:#}")));
        write(&cuts_file(directory), serde_json::to_vec(&recorded)?)
    }

    fn examine(
        plan: &PlannedRun,
        target: &Target,
        directory: &RunDirectory,
    ) -> anyhow::Result<RecordedRun> {
        let events = read_events(&directory.events())?;
        for record in &events {
            match &record.event {
                Event::Interrupted => bail!("the run was interrupted"),
                Event::Aborted(why) | Event::InstrumentFailed { why, .. } => bail!("{why}"),
                Event::KeysOutsideData { file } => {
                    bail!("the store keeps data in {file}, outside `{{data}}`")
                }
                Event::Commands(commands)
                    if commands.iter().all(|(_, kind)| *kind != CommandKind::Eventually) =>
                {
                    let why = "an image needs an `eventually_` command that checks it";
                    return Ok(RecordedRun {
                        why_no_cuts: Some(why.to_string()),
                        ..RecordedRun::default()
                    });
                }
                _ => {}
            }
        }

        let nodes = Vec::from_iter(target.initial_nodes());
        for node in &nodes {
            verify(&directory.recording_of(*node), &directory.data(*node))?;
        }
        if plan.workload.is_commands() {
            verify(&directory.recording_of_scratch(), &directory.scratch())?;
        }

        let timeline = timeline(plan, target, directory, &events)?;
        classes::find(directory, &nodes, &timeline, plan.seed)
    }
}

/// Checks that a recording reproduces the `real` directory.
fn verify(recording: &Path, real: &Path) -> anyhow::Result<()> {
    ensure!(recording.exists(), "no file layer has recorded {}", real.display());
    disk::settle(real)?;
    recording::verify(recording, real, &recording.with_extension("replayed"))
}

/// Collects everything that happened apart from the nodes' file operations.
fn timeline(
    plan: &PlannedRun,
    target: &Target,
    directory: &RunDirectory,
    events: &[EventRecord],
) -> anyhow::Result<Timeline> {
    let zero = Zero::read(directory)?;
    let load_began = time_of(events, Phase::Load).context("the load never began")?;
    let load_ended = time_of(events, Phase::CloseClients).context("the load never ended")?;

    // Don't cut during setup. We can't tell how much of a setup step took effect, so we could
    // neither repeat nor skip it.
    let description = target.description();
    let launch = &description.launch;
    let has_setup =
        plan.workload.is_commands() || !launch.after.is_empty() || !launch.after_each.is_empty();
    let first_cut = if has_setup { load_began } else { Micros(0) };

    // Restarting a node late is only interesting if the others can elect a leader without it.
    let leaders = events.iter().filter_map(|record| match &record.event {
        Event::Led(leadership) => Some(leadership.node),
        _ => None,
    });
    let may_be_late = BTreeSet::from_iter(leaders).len() > 1
        && description.general.leaders.is_one()
        && !description.is_sharded()
        && !launch.one_by_one.at_restarts();
    let first_start = time_of(events, Phase::Ready).unwrap_or_default();

    Ok(Timeline {
        zero,
        period: first_cut..load_ended,
        load_began,
        acknowledgements: acknowledgements(plan, directory, zero)?,
        half_written: if plan.workload.is_commands() {
            half_written(directory, zero)?
        } else {
            Vec::new()
        },
        tasks: events.iter().filter_map(task).collect(),
        head_start: may_be_late.then_some(first_start + micros(HEAD_START)),
    })
}

fn task(record: &EventRecord) -> Option<(NodeId, Range<Micros>)> {
    let Event::FaultEnded(fault) = &record.event else { return None };
    let period = fault.requested?..fault.heal_requested?;
    fault.is_task().then_some((*fault.victims.first()?, period))
}

/// Returns the times at which writes were acknowledged. The user's commands record theirs in the
/// scratch directory.
fn acknowledgements(
    plan: &PlannedRun,
    directory: &RunDirectory,
    zero: Zero,
) -> anyhow::Result<BTreeSet<Micros>> {
    if !plan.workload.is_commands() {
        let history = read_history(&directory.history())?;
        let writes = history
            .operations
            .iter()
            .filter(|write| write.op.is_acknowledged_write(&write.outcome));
        return Ok(writes.filter_map(|write| Some(write.completed?.at)).collect());
    }

    let mut times = BTreeSet::new();
    let mut scratch = Reader::open(&directory.recording_of_scratch())?;
    while let Some(entry) = scratch.next_entry()? {
        if matches!(
            entry.change,
            Change::Create { .. } | Change::Write { .. } | Change::Rename { .. }
        ) {
            times.insert(zero.to_run(entry.at));
        }
    }
    Ok(times)
}

/// Returns the periods in which the scratch directory may have held a partial `write`. The kernel
/// splits writes at page boundaries, and the user's check would mistake half a line for a lost
/// write.
fn half_written(directory: &RunDirectory, zero: Zero) -> anyhow::Result<Vec<Range<Micros>>> {
    let mut periods = Vec::new();
    let mut last_writes = HashMap::new();

    let mut scratch = Reader::open(&directory.recording_of_scratch())?;
    while let Some(entry) = scratch.next_entry()? {
        let Change::Write { file, at: offset, length, .. } = entry.change else { continue };
        let now = zero.to_run(entry.at);

        if let Some((end, then)) = last_writes.insert(file, (offset + u64::from(length), now))
            && end == offset
            && end.is_multiple_of(PAGE)
            && now - then < SPLIT_WRITE_MAX
        {
            periods.push(then..now + Micros(1));
        }
    }
    Ok(periods)
}

fn clock_file(recorded: &RunDirectory) -> PathBuf {
    recorded.recordings().path().join("clock.json")
}

fn cuts_file(recorded: &RunDirectory) -> PathBuf {
    recorded.recordings().path().join("cuts.json")
}

pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(path)?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}
