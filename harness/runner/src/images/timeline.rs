//! Everything that happened in a recorded run apart from the nodes' file operations: when we may
//! cut it, and what had been acknowledged by then.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use splitbrain_file_layer::recording::{self, Change, Reader};
use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_judge::measure::serving::time_of;
use splitbrain_record::{Event, EventRecord, Execution, Phase};
use splitbrain_results::directory::{RunDirectory, write};
use splitbrain_results::input;
use splitbrain_targets::description::Description;
use splitbrain_testbed::clock::{Clock, micros};

use super::transitions::{self, Transition};
use crate::suite::plan::PlannedRun;

/// How long the last node to restart may wait, in addition to the time that the cluster's first
/// start took.
const HEAD_START: Duration = Duration::from_secs(2);

/// The page size, and the longest gap between two pieces of one `write`.
const PAGE: u64 = 4096;
const SPLIT_WRITE_MAX: Micros = Micros(200_000);

/// A recorded run's events, as far as crash images depend on them.
pub(super) struct Timeline {
    pub zero: Zero,
    /// The times at which we may cut.
    pub period: Range<Micros>,
    /// The times at which we must not cut, because the user's commands were halfway through writing
    /// a note.
    pub half_written: Vec<Range<Micros>>,
    pub load_began: Micros,
    /// When writes were acknowledged, in order.
    pub acknowledgements: Vec<Micros>,
    /// Each task with its node.
    pub tasks: Vec<(NodeId, Range<Micros>)>,
    pub transitions: Vec<Transition>,
    /// How long the last node to restart may wait for the others; `None` if all must start together.
    pub head_start: Option<Micros>,
}

impl Timeline {
    pub(super) fn read(
        plan: &PlannedRun,
        description: &Description,
        directory: &RunDirectory,
        events: &[EventRecord],
        history: &History,
    ) -> anyhow::Result<Timeline> {
        let zero: Zero = read_json(&clock_file(directory))?;
        let (mut acknowledgements, half_written) = if plan.workload.is_commands() {
            (notes(directory, zero)?, half_written(directory, zero)?)
        } else {
            let writes = history
                .operations
                .iter()
                .filter(|write| write.op.is_acknowledged_write(&write.outcome));
            (writes.filter_map(|write| Some(write.completed?.at)).collect(), Vec::new())
        };
        acknowledgements.sort_unstable();

        let behind = description.launch.snapshots.as_ref().map(|snapshots| snapshots.behind());
        let members: Vec<NodeId> = NodeId::first(plan.target.nodes).collect();
        Ok(Timeline {
            zero,
            transitions: transitions::find(events, &members, &acknowledgements, behind),
            period: period(plan, description, events, history).context("the load never ended")?,
            load_began: time_of(events, Phase::Load).context("the load never began")?,
            acknowledgements,
            half_written,
            tasks: events.iter().filter_map(task).collect(),
            head_start: head_start(description, events),
        })
    }

    pub(super) fn allows_cut(&self, at: Micros) -> bool {
        self.period.contains(&at) && !self.half_written.iter().any(|period| period.contains(&at))
    }

    /// Counts the acknowledgements up to a crash at this time.
    pub(super) fn acknowledged(&self, at: Micros) -> usize {
        self.acknowledgements.partition_point(|time| *time <= at)
    }

    /// Returns the kind of transition that a node is in, if any.
    pub(super) fn transition(&self, node: NodeId, at: Micros) -> Option<u64> {
        let mut own = self.transitions.iter().filter(|transition| transition.node == node);
        own.rfind(|transition| transition.period.contains(&at)).map(|transition| transition.kind)
    }

    pub(super) fn is_in_task(&self, node: NodeId, at: Micros) -> bool {
        self.tasks.iter().any(|(other, period)| *other == node && period.contains(&at))
    }
}

/// Returns the times at which we may cut. That leaves out setup steps: we can't tell how much of one
/// took effect, so we could neither repeat nor skip it.
fn period(
    plan: &PlannedRun,
    description: &Description,
    events: &[EventRecord],
    history: &History,
) -> Option<Range<Micros>> {
    if plan.workload.is_commands() {
        let writers = || executions(events).filter(|execution| execution.kind.is_in_load());
        return Some(
            writers().map(|writer| writer.began).min()?
                ..writers().map(|writer| writer.ended).max()?,
        );
    }
    if let Some(image) = plan.image() {
        return Some(image.at..history.operations.last()?.invoked.at);
    }

    let has_setup =
        !description.launch.after.is_empty() || !description.launch.after_each.is_empty();
    let first = if has_setup { time_of(events, Phase::Ready)? } else { Micros(0) };
    Some(first..time_of(events, Phase::CloseClients)?)
}

pub(super) fn executions(events: &[EventRecord]) -> impl Iterator<Item = &Execution> {
    events.iter().filter_map(|record| match &record.event {
        Event::Executed(execution) => Some(execution),
        _ => None,
    })
}

/// Restarting a node late is only interesting if the others can elect a leader without it.
fn head_start(description: &Description, events: &[EventRecord]) -> Option<Micros> {
    let leaders = events.iter().filter_map(|record| match &record.event {
        Event::Led(leadership) => Some(leadership.node),
        _ => None,
    });
    let may_be_late = leaders.collect::<BTreeSet<_>>().len() > 1
        && description.general.leaders.is_one()
        && !description.is_sharded()
        && !description.launch.one_by_one.at_restarts();

    let first_start = time_of(events, Phase::Ready).unwrap_or_default();
    may_be_late.then_some(first_start + micros(HEAD_START))
}

/// The moment when a recorded run began, on two other clocks.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Zero {
    /// Time zero on the clock that the recordings use.
    pub monotonic: Duration,
    /// Time zero on the clock that file timestamps use.
    pub wall: SystemTime,
}

impl Zero {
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
pub(crate) fn save_clock(directory: &RunDirectory, clock: Clock) -> anyhow::Result<()> {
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

fn task(record: &EventRecord) -> Option<(NodeId, Range<Micros>)> {
    let Event::FaultEnded(fault) = &record.event else { return None };
    let period = fault.requested?..fault.heal_requested?;
    fault.is_task().then_some((*fault.victims.first()?, period))
}

/// Returns when the user's commands changed the scratch directory, where they note acknowledgements.
fn notes(directory: &RunDirectory, zero: Zero) -> anyhow::Result<Vec<Micros>> {
    let mut times = Vec::new();
    let mut scratch = Reader::open(&directory.recording_of_scratch())?;
    while let Some(entry) = scratch.next_entry()? {
        if matches!(
            entry.change,
            Change::Create { .. } | Change::Write { .. } | Change::Rename { .. }
        ) {
            times.push(zero.to_run(entry.at));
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

pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<T> {
    let read = || anyhow::Ok(serde_json::from_str(&input::read_to_string(path)?)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}
