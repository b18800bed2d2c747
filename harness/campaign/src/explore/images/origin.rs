//! A recorded run that a search keeps, in order to cut images from it.

use std::fs;
use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Crash, FaultKind};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::sparse::{Links, copy, on_disk};
use splitbrain_runner::images::{Cuts, RecordedRun};
use splitbrain_runner::suite::plan::PlannedRun;

use crate::campaign::trial::Recording;
use crate::campaign::{Files, FinishedRun};
use crate::plans::space::Space;
use crate::subject::Variant;

/// The subdirectory where a search keeps its recordings while it runs. No test can have its name.
const RECORDINGS: &str = ".recordings";

/// A recorded run whose images we can test.
pub(super) struct Origin {
    pub run: RecordedRun,
    pub plan: PlannedRun,
    /// The index of the guarantee that the run tested.
    pub variant: usize,
    /// The run's size on disk, in bytes.
    pub size: u64,
    salt: u64,
}

impl Origin {
    /// Takes over a finished run. Also returns its cuts, and what the log keeps about it. `files`
    /// says whether the campaign needs the run's directory.
    pub(super) fn open(
        run: &FinishedRun,
        space: &Space,
        is_posix: bool,
        files: Files,
    ) -> anyhow::Result<(Origin, Cuts, Recording)> {
        let mut variants = space.subject.variants.iter().enumerate();
        let (index, variant) = variants
            .find(|(_, variant)| run.trial.has_part(&variant.name))
            .expect("it has a guarantee");

        // If a store has its own disk layer, that layer follows POSIX rules in live faults too, so
        // we keep these crashes.
        let mut crashes = space.crashes(&run.plan, variant);
        if !is_posix && variant.description.launch.disk.is_none() {
            crashes.retain(|crash| *crash != Crash::PosixPowerFailure);
        }

        let mut gaps: Vec<String> = missing_snapshot(run, space, variant).into_iter().collect();
        let directory = RunDirectory::at(&set_aside(&run.directory, files)?);
        let opened = RecordedRun::open(&run.plan, &variant.description, &directory, &crashes);
        for node in NodeId::first(run.plan.target.nodes) {
            fs::remove_dir_all(directory.data(node)).ok();
        }
        let (recorded, cuts) = opened?;

        if run.plan.image().is_none() {
            gaps.extend(limits(&recorded, &run.plan, variant, &crashes));
        }

        let origin = Origin {
            run: recorded,
            plan: run.plan.clone(),
            variant: index,
            size: on_disk(directory.path()),
            salt: Seed(run.plan.target.nodes.into()).child(&variant.name).0,
        };
        let recording = Recording {
            classes: cuts.groups.values().map(|group| origin.salted(group[0].class)).collect(),
            operations: cuts.operations.clone(),
            images: cuts.count,
            gaps,
        };
        Ok((origin, cuts, recording))
    }

    /// Makes a hash specific to this guarantee and cluster size, since recovery depends on both.
    pub(super) fn salted(&self, hash: u64) -> u64 {
        hash ^ self.salt
    }
}

/// Says what a recording's images cannot show.
fn limits(
    recorded: &RecordedRun,
    plan: &PlannedRun,
    variant: &Variant,
    crashes: &[Crash],
) -> Vec<String> {
    let mut limits = Vec::new();
    if recorded.has_mapped_writes() {
        let consequence = if crashes == [Crash::Kill] {
            "we can't tell what a kill would leave"
        } else {
            "the images only have those changes once they were synced or written back"
        };
        limits.push(format!("some files were changed through a shared mapping, so {consequence}"));
    }

    if recorded.has_finished_writing {
        limits.push(
            "the writer exited, and may not expect to run twice, so no recovery was crashed"
                .to_string(),
        );
    } else if variant.base.target.runs_commands() {
        limits.push(format!("only the writer's first {} were recorded", plan.duration));
    }
    if plan.workload.is_commands() && !recorded.has_acknowledgements() {
        limits.push(
            "the writer reported no commit, so the check could not notice a lost one".to_string(),
        );
    }
    limits
}

/// Says so if a cluster's recording was meant to contain a snapshot transfer, but has none.
fn missing_snapshot(run: &FinishedRun, space: &Space, variant: &Variant) -> Option<String> {
    let text = variant.description.launch.snapshots.as_ref()?.log.as_ref()?;
    let has_outage = run
        .record
        .faults
        .iter()
        .any(|fault| fault.kind == FaultKind::Kill && fault.end_wait.is_some());

    // A recording may have a spare node as well.
    let wanted = space.subject.with_snapshots(variant);
    let settings = &run.plan.target.settings;
    let is_meant_to = has_outage
        && run.plan.target.nodes == wanted.nodes
        && wanted.settings.iter().all(|(name, value)| settings.get(name) == Some(value));

    let has_transfer = NodeId::first(run.plan.target.nodes).any(|node| run.has_logged(node, text));
    (is_meant_to && !has_transfer)
        .then(|| format!("{} has no snapshot transfer: no node logged `{text}`", run.trial.name))
}

/// Deletes a search's recordings, which may be large.
pub(crate) fn remove_recordings(directory: &SuiteDirectory) {
    fs::remove_dir_all(directory.path().join(RECORDINGS)).ok();
}

/// Moves a recorded run to where the campaign won't delete it, and returns the new path. If `files`
/// says to keep the run, we leave a copy behind, minus the recording data.
fn set_aside(recorded: &RunDirectory, files: Files) -> anyhow::Result<PathBuf> {
    let path = std::path::absolute(recorded.path())?;
    let new_path =
        path.with_file_name(RECORDINGS).join(path.file_name().expect("a run has a name"));

    fs::create_dir_all(path.with_file_name(RECORDINGS))?;
    fs::rename(&path, &new_path).with_context(|| format!("cannot move {}", path.display()))?;
    if files == Files::Remove {
        fs::create_dir(&path)?;
    } else {
        copy(&new_path, &path, Links::Keep)?;
        recorded.recordings().remove()?;
    }
    Ok(new_path)
}
