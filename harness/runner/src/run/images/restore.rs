//! Writes a crash image's files.
//!
//! ```text
//! image/image.json      describes the image
//!       history.jsonl   the operations up to the crash
//!       start.sh        starts the store on the image, without Splitbrain
//!       nodes/n1/data/  only if the run did not pass
//!       scratch/        only if the run did not pass
//! ```

use std::io::BufWriter;
use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_file_layer::recording::{Loss, replay};
use splitbrain_history::operation::{Outcome, Reason};
use splitbrain_history::{History, Micros, Operations, Timestamp, jsonl};
use splitbrain_record::{Crash, CrashImage};
use splitbrain_results::directory::{RunDirectory, write};
use splitbrain_results::sparse::{Links, copy};

use super::recorded::{Zero, read_json};
use super::{Imaging, Source};
use crate::run::evaluate::read_history;

/// Restores an image's node data into a new run's directory, and saves the history up to the crash.
pub(in crate::run) fn restore(
    image: &CrashImage,
    source: &Source,
    run: &RunDirectory,
) -> anyhow::Result<()> {
    let (Source::Recorded(origin) | Source::Saved(origin)) = source;
    let history = until(read_history(&RunDirectory::at(origin).history())?, image.at);

    run.image().create(0)?;
    write(&description(&run.image()), serde_json::to_vec_pretty(image)?)?;
    write(
        &run.image().history(),
        jsonl::write(&history, BufWriter::new(Vec::new()))?.into_inner()?,
    )?;
    write_data(image, source, run).context("cannot write the crash image")
}

/// Writes a second copy of the nodes' data for the user to inspect, since recovery modified the
/// first copy.
pub(in crate::run) fn keep_image(
    image: &CrashImage,
    source: &Source,
    run: &RunDirectory,
) -> anyhow::Result<()> {
    write_data(image, source, &run.image()).context("cannot keep the crash image")?;
    run.image().shrink_data().ok();
    Ok(run.erase_secrets()?)
}

/// If an earlier run started from a crash image, returns what we need to repeat it.
pub fn saved_image(run: &RunDirectory) -> anyhow::Result<Option<Imaging>> {
    let saved = run.image();
    if !saved.path().exists() {
        return Ok(None);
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

fn write_data(image: &CrashImage, source: &Source, to: &RunDirectory) -> anyhow::Result<()> {
    match source {
        Source::Recorded(recorded) => cut(image, &RunDirectory::at(recorded), to),
        Source::Saved(saved) => {
            for name in ["nodes", "scratch"].into_iter().filter(|name| saved.join(name).exists()) {
                copy(&saved.join(name), &to.path().join(name), Links::Keep)?;
            }
            Ok(())
        }
    }
}

fn cut(image: &CrashImage, recorded: &RunDirectory, to: &RunDirectory) -> anyhow::Result<()> {
    let zero = Zero::read(recorded)?;
    let time = zero.to_monotonic(image.at);
    let loss = match image.crash {
        Crash::Kill => Loss::Nothing,
        Crash::PowerFailure => Loss::Unsynced,
        Crash::TornWrite => Loss::Torn(image.seed),
        Crash::PosixPowerFailure => Loss::UnsyncedByPosix,
    };

    to.create(image.started.last().map_or(0, |node| node.0))?;
    for &node in &image.started {
        recorded.copy_configuration(node, zero.to_wall(image.at), to)?;
        replay(&recorded.recording_of(node), time, loss, &to.data(node))?;
    }

    if recorded.recording_of_scratch().exists() {
        replay(&recorded.recording_of_scratch(), time, Loss::Nothing, &to.scratch())?;
    }
    Ok(())
}

/// Returns the history as the clients would have recorded it after a crash: in-flight operations
/// end without a response.
fn until(history: History, crash: Micros) -> History {
    let mut operations = history.operations.into_vec();
    operations.retain(|operation| operation.invoked.at <= crash);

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
        operation.outcome = Outcome::Info(Reason::new("the cluster crashed"));
    }
    History { operations: Operations::in_order(operations), ..history }
}
