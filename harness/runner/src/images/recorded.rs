//! A run whose file operations we saved, and from which we can build crash images.
//!
//! Opening it replays the recordings once. That lists the cuts, such as "a power failure just before
//! n2 syncs its log", and verifies that the recordings reproduce the real data directories.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use splitbrain_disk::Loss;
use splitbrain_disk::memory::MemoryDisk;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Crash, CrashImage, Event, EventRecord, Examination, ExecutionEnd};
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::description::Description;

use super::cuts::{Cut, Cuts, Cutter, Moment, Track, hash};
use super::damage;
use super::operations::{Operation, WRITEBACK};
use super::timeline::{Timeline, executions};
use crate::evaluate::{read_events, read_history};
use crate::suite::plan::{CrashedDirectory, ImageData, PlannedRun};

/// The most preceding operations that an image lists. The same limit applies to damaged files.
const LISTED_MAX: usize = 6;

/// A recorded run that has been replayed and verified.
pub struct RecordedRun {
    /// Whether the user's only writer ended without being stopped. Such a command may not expect to
    /// run a second time.
    pub has_finished_writing: bool,
    directory: RunDirectory,
    nodes: BTreeMap<NodeId, Track>,
    scratch: Option<Track>,
    history: Arc<History>,
    timeline: Timeline,
    moments: Vec<Moment>,
    /// The image that the run started from, if it shows a recovery.
    earlier: Option<CrashImage>,
    is_embedded: bool,
}

impl RecordedRun {
    /// Opens a finished run, and lists its cuts for these kinds of crash.
    ///
    /// # Errors
    ///
    /// If the run did not finish, or its recordings are incomplete.
    pub fn open(
        plan: &PlannedRun,
        description: &Description,
        directory: &RunDirectory,
        crashes: &[Crash],
    ) -> anyhow::Result<(RecordedRun, Cuts)> {
        let events = read_events(&directory.events())?;
        check_usable(&events)?;
        let history = read_history(&directory.history())?;
        let timeline = Timeline::read(plan, description, directory, &events, &history)?;

        // What a `first_` command prepared stands for files that have long been on disk.
        let is_embedded = plan.target.runs_commands();
        let setup_ended = if is_embedded {
            timeline.zero.to_monotonic(timeline.period.start)
        } else {
            Duration::ZERO
        };
        let mut nodes = BTreeMap::new();
        for node in plan.recorded_processes() {
            let track = Track::open(&directory.recording_of(node), setup_ended);
            nodes.insert(node, track.with_context(|| format!("cannot read {node}'s recording"))?);
        }

        let cutter =
            Cutter::new(&timeline, crashes, plan.image().is_some(), plan.seed.child(&plan.name()));
        let (moments, cuts) = cutter.cut(&mut nodes)?;
        for (node, track) in &mut nodes {
            track.replay.verify(&directory.data(*node))?;
        }

        let mut scratch = None;
        if plan.workload.is_commands() {
            let track =
                scratch.insert(Track::open(&directory.recording_of_scratch(), Duration::MAX)?);
            track.replay.verify(&directory.scratch())?;
        }

        let has_finished_writing = executions(&events).any(|writer| {
            writer.kind.is_only_driver() && matches!(writer.end, ExecutionEnd::Exited(_))
        });
        let recorded = RecordedRun {
            has_finished_writing,
            directory: directory.clone(),
            nodes,
            scratch,
            history: Arc::new(history),
            timeline,
            moments,
            earlier: plan.image().cloned(),
            is_embedded,
        };
        Ok((recorded, cuts))
    }

    /// Returns whether any write was acknowledged while we could cut.
    pub fn has_acknowledgements(&self) -> bool {
        let Timeline { period, .. } = &self.timeline;
        self.timeline.acknowledged(period.end) > self.timeline.acknowledged(period.start)
    }

    /// Returns whether a node wrote through a shared mapping.
    pub fn has_mapped_writes(&self) -> bool {
        self.nodes.values().any(|track| !track.outline.mapped.is_empty())
    }

    /// Returns a plain kill at the same moment as `cut`, if we know what that would leave.
    pub fn kill_at(&self, cut: Cut) -> Option<Cut> {
        self.moments[cut.moment].can_kill.then_some(Cut {
            loss: Loss::Nothing,
            crash: Crash::Kill,
            ..cut
        })
    }

    /// Builds a cut's image, unless `is_wanted` rejects its digest. Fails if a recording can no
    /// longer be read.
    pub fn image(
        &self,
        cut: Cut,
        examination: Examination,
        is_wanted: impl FnOnce(u64) -> bool,
    ) -> io::Result<Option<(CrashImage, ImageData)>> {
        let moment = &self.moments[cut.moment];
        let at = self.timeline.zero.to_run(moment.time);
        let is_alone = examination == Examination::LoneStart;
        let started = if is_alone { vec![moment.node] } else { self.started_nodes(moment.time) };

        let mut tracks: Vec<_> =
            started.iter().map(|node| (Some(*node), &self.nodes[node])).collect();
        if !is_alone && let Some(scratch) = &self.scratch {
            tracks.push((None, scratch));
        }

        let mut disks = Vec::new();
        let mut directories = Vec::new();
        for (node, track) in tracks {
            let disk =
                track.replay.disk_at(moment.time.max(track.outline.started.unwrap_or_default()))?;
            let tree = disk.crash(loss_at(node, moment, cut))?;
            directories.push(CrashedDirectory {
                node,
                tree,
                recording: track.replay.path().into(),
            });
            disks.push(disk);
        }

        // The commands' acknowledgements are in the scratch directory.
        let has_history = !is_alone && self.scratch.is_none();
        let acknowledged = has_history.then(|| self.timeline.acknowledged(at));
        let trees: Vec<_> =
            directories.iter().map(|crashed| (crashed.node, crashed.tree.digest())).collect();
        let digest = hash((trees, acknowledged));
        if !is_wanted(digest) {
            return Ok(None);
        }

        let image = CrashImage {
            crash: cut.crash,
            at,
            node: moment.node,
            operation: moment.operation.as_ref().map(Operation::text),
            preceding: self.preceding(cut),
            damage: self.damage(cut, &disks, &directories)?,
            assumption: (cut.crash != Crash::Kill)
                .then(|| damage::assumption(cut.loss).to_string()),
            earlier: self.earlier.clone().map(Box::new),
            is_embedded: self.is_embedded,
            is_in_task: examination == Examination::Audit
                && self.timeline.is_in_task(moment.node, at),
            load_began: self.timeline.load_began.min(at),
            late: self
                .late_node(moment, &started)
                .filter(|_| !is_alone && at > self.timeline.load_began),
            started,
            examination,
        };
        let data = ImageData {
            digest,
            directories,
            recorded: self.directory.path().into(),
            history: self.history.clone(),
            crashed: self.timeline.zero.to_wall(at),
        };
        Ok(Some((image, data)))
    }

    fn started_nodes(&self, time: Duration) -> Vec<NodeId> {
        let had_started = |node| self.earlier.iter().any(|earlier| earlier.started.contains(node));
        let started = self
            .nodes
            .iter()
            .filter(|(node, track)| track.outline.started < Some(time) || had_started(*node));
        started.map(|(node, _)| *node).collect()
    }

    /// A node that restarts late must catch up from the others, and they must manage without its data.
    fn late_node(&self, moment: &Moment, started: &[NodeId]) -> Option<(NodeId, Micros)> {
        let mut rng = Seed(hash(moment.time)).stream("late");
        let late = if rng.random_ratio(1, 4) { moment.node } else { *started.choose(&mut rng)? };
        if late.0 > self.history.header.nodes {
            // A service must start before the nodes.
            return None;
        }
        Some((late, self.timeline.head_start?))
    }

    /// Returns the node's last operations before a cut, oldest first.
    fn preceding(&self, cut: Cut) -> Vec<String> {
        let node = self.moments[cut.moment].node;
        let own = self.moments[..cut.moment].iter().rev().filter(|moment| moment.node == node);

        let mut listed: Vec<Operation> = Vec::new();
        let operations = own.filter_map(|moment| moment.operation.as_ref());
        for earlier in
            operations.filter(|operation| operation.verb != WRITEBACK).take(2 * LISTED_MAX)
        {
            if !listed.last_mut().is_some_and(|later| later.absorb(earlier)) {
                listed.push(earlier.clone());
            }
        }
        listed.iter().take(LISTED_MAX).rev().map(Operation::text).collect()
    }

    /// Lists what the nodes lost, starting with the one that was about to change its files.
    fn damage(
        &self,
        cut: Cut,
        disks: &[MemoryDisk],
        directories: &[CrashedDirectory],
    ) -> io::Result<Vec<String>> {
        let moment = &self.moments[cut.moment];
        let mut all = Vec::new();
        for (disk, crashed) in disks.iter().zip(directories) {
            let loss = loss_at(crashed.node, moment, cut);
            let Some(node) =
                crashed.node.filter(|node| *node == moment.node || loss != Loss::Nothing)
            else {
                continue;
            };

            let whose = if self.nodes.len() > 1 { format!("{node}'s ") } else { String::new() };
            let own = damage::describe(disk, loss, &crashed.tree)?
                .into_iter()
                .map(|text| format!("{whose}{text}"));
            let place = if node == moment.node { 0 } else { all.len() };
            all.splice(place..place, own);
        }

        if all.len() > LISTED_MAX + 1 {
            let more = all.split_off(LISTED_MAX).len();
            all.push(format!("{more} more files differ"));
        }
        Ok(all)
    }
}

/// Returns what a node, or the scratch directory, loses at a cut.
fn loss_at(node: Option<NodeId>, moment: &Moment, cut: Cut) -> Loss {
    let is_spared = node.is_none() || (cut.loss.file().is_some() && node != Some(moment.node));
    if is_spared { Loss::Nothing } else { cut.loss }
}

fn check_usable(events: &[EventRecord]) -> anyhow::Result<()> {
    for record in events {
        match &record.event {
            Event::Interrupted => bail!("the run was interrupted"),
            Event::Aborted(why) | Event::InstrumentFailed { why, .. } => bail!("{why}"),
            Event::KeysOutsideData { file } => {
                bail!("the store keeps data in {file}, outside `{{data}}`")
            }
            _ => {}
        }
    }
    Ok(())
}
