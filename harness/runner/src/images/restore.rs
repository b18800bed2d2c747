//! Writes a crash image's files.
//!
//! ```text
//! image/image.json      describes the image
//!       history.jsonl   the operations up to the crash
//!       start.sh        starts the store on the image, without Splitbrain
//!       nodes/n1/data/  only if the run did not pass
//!       scratch/        only if the run did not pass
//! ```

use std::fs::{self, File};
use std::io::BufWriter;
use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_history::operation::{Op, Outcome, Reason};
use splitbrain_history::{History, Micros, Operation, OperationId, Origin, Timestamp, jsonl};
use splitbrain_record::{CrashImage, Diagnostic, Examination};
use splitbrain_results::directory::{RunDirectory, write_masked};
use splitbrain_results::input;
use splitbrain_results::sparse::{Links, copy};
use splitbrain_results::withheld::Missing;
use splitbrain_testbed::linux::sandbox;

use super::timeline::read_json;
use super::{Imaging, Source};
use crate::evaluate::read_history;
use crate::suite::plan::CrashedDirectory;

/// We keep the reads from this long before a crash, because they may have seen a write that was not
/// acknowledged yet. The recorded run has judged the older ones.
const RECENT: Micros = Micros(2_000_000);

/// A store recovers in memory if it has this many files, and at most this many bytes. Otherwise a disk
/// is cheaper, because preallocated space costs nothing there.
const MANY_FILES: usize = 100;
const IN_MEMORY_MAX: u64 = 256 << 20;

/// The most that such a store can write, so that a recovery that runs away can't exhaust the memory.
const TMPFS_SIZE: u64 = 4 * IN_MEMORY_MAX;

/// Prepares a new run's directory for an image: the history up to the crash, and the nodes' files.
/// Recorded directories follow later, because the sandbox writes them.
pub(crate) fn restore(
    image: &CrashImage,
    source: &Source,
    run: &RunDirectory,
) -> anyhow::Result<()> {
    let history = match source {
        Source::Recorded(data) if image.examination == Examination::LoneStart => {
            until(&data.history, Micros(0))
        }
        Source::Recorded(data) => until(&data.history, image.at),
        Source::Saved(saved) => read_history(&RunDirectory::at(saved).history())?,
    };

    run.image().create(0)?;
    write_masked(&description(&run.image()), serde_json::to_vec_pretty(image)?)?;
    write_masked(
        &run.image().history(),
        jsonl::write(&history, BufWriter::new(Vec::new()))?.into_inner()?,
    )?;
    copy_files(image, source, run).context("cannot write the crash image")
}

/// Writes a second copy of the nodes' data for the user to inspect, since recovery modified the
/// first copy.
pub(crate) fn keep_image(
    image: &CrashImage,
    source: &Source,
    run: &RunDirectory,
) -> anyhow::Result<()> {
    copy_files(image, source, &run.image()).context("cannot keep the crash image")?;
    if let Source::Recorded(data) = source {
        for crashed in &data.directories {
            write_directory(crashed, &input::open(&crashed.recording)?, &run.image(), false)?;
        }
    }
    Ok(())
}

/// If an earlier run started from a crash image, returns what we need to repeat it.
pub fn saved_image(run: &RunDirectory) -> anyhow::Result<Option<Imaging>> {
    let saved = run.image();
    if !saved.path().exists() {
        return Ok(None);
    }

    // A recovery from a part of the image would say nothing about the failure.
    if let Some(Missing { path, reason }) =
        run.missing_files().into_iter().find(Missing::is_in_image)
    {
        let path = run.path().join(path);
        anyhow::bail!(Diagnostic::new(
            format!("{} was left out of the archive, because {reason}", path.display()),
            "replay this crash image on the machine that found it, or run the test again",
        ));
    }

    let image: CrashImage = read_json(&description(&saved))?;
    anyhow::ensure!(
        saved.node(image.node).exists(),
        "{} has no data, because that run passed",
        saved.path().display()
    );
    Ok(Some(Imaging::Recover(Box::new(image), Source::Saved(std::path::absolute(saved.path())?))))
}

fn description(image: &RunDirectory) -> PathBuf {
    image.path().join("image.json")
}

fn copy_files(image: &CrashImage, source: &Source, to: &RunDirectory) -> anyhow::Result<()> {
    match source {
        Source::Recorded(data) => {
            to.create(image.started.last().map_or(0, |node| node.0))?;
            for &node in &image.started {
                RunDirectory::at(&data.recorded).copy_configuration(node, data.crashed, to)?;
            }
        }
        Source::Saved(saved) => {
            for name in ["nodes", "scratch"].into_iter().filter(|name| saved.join(name).exists()) {
                copy(&saved.join(name), &to.path().join(name), Links::Keep)?;
            }
        }
    }
    Ok(())
}

/// Writes one of an image's directories into `run`. If it `is_temporary`, it may only exist inside
/// this sandbox. Creating a thousand files on a disk takes longer than most recoveries.
pub(crate) fn write_directory(
    crashed: &CrashedDirectory,
    recording: &File,
    run: &RunDirectory,
    is_temporary: bool,
) -> anyhow::Result<()> {
    let path = crashed.node.map_or_else(|| run.scratch(), |node| run.data(node));
    if is_temporary
        && crashed.node.is_some()
        && crashed.tree.paths() >= MANY_FILES
        && crashed.tree.size() <= IN_MEMORY_MAX
    {
        fs::create_dir(&path)?;
        sandbox::move_to_memory(&path, TMPFS_SIZE)?;
    }
    crashed
        .tree
        .save(recording, &path)
        .with_context(|| format!("cannot write the crash image to {}", path.display()))
}

/// Returns the history as the clients would have recorded it after a crash: in-flight operations
/// end without a response.
fn until(history: &History, crash: Micros) -> History {
    let is_needed = |operation: &&Operation| {
        let is_read =
            matches!(operation.op, Op::Read { .. } | Op::List { .. } | Op::ReadList { .. });
        !operation.is_final() && (!is_read || operation.invoked.at + RECENT > crash)
    };
    let sent = history.operations.iter().take_while(|operation| operation.invoked.at <= crash);

    // An earlier audit's writes are now part of the load.
    let mut operations = Vec::new();
    for (id, operation) in (0..).zip(sent.filter(is_needed)) {
        operations.push(Operation {
            id: OperationId(id),
            origin: Origin::LOAD,
            ..operation.clone()
        });
    }

    let stamps = operations
        .iter()
        .flat_map(|operation| operation.completed.into_iter().chain([operation.invoked]));
    let next_seq =
        stamps.filter(|stamp| stamp.at <= crash).map(|stamp| stamp.seq + 1).max().unwrap_or(0);

    let open = operations
        .iter_mut()
        .filter(|operation| operation.completed.is_none_or(|end| end.at > crash));
    for (operation, seq) in open.zip(next_seq..) {
        operation.completed = Some(Timestamp { seq, at: crash });
        operation.outcome = Outcome::Info(Reason::new(super::CUT_OFF));
    }

    // Close the gaps in the sequence numbers.
    let kept = history.translated(history.header.kind.clone(), operations).into_truncated();
    History { complete: true, ..kept }
}
