//! Records a real node's inputs and effects (`--record-inputs`), and checks that a fresh replica
//! turns those inputs into the same effects, byte for byte (`--replay-inputs`).
//!
//! This shows that a replica has no hidden inputs, so the simulation tests the same program that
//! runs for real. For example, a replica that read the system clock directly would produce
//! different timestamps on replay, and the replay would fail at that batch.
//!
//! ```text
//! "SPLITREC"  version u32  then frames: length u32, crc32c u32, postcard   (little-endian)
//! ```
//!
//! The first frame holds the settings and the [`Startup`], and each later frame holds a [`Batch`].
//! A killed process can leave an incomplete frame at the end.

use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::codec;
use crate::replica::{Effect, Input, Open, Replica, Startup};
use crate::settings::{Bug, Model};
use crate::types::Now;

const MAGIC: &[u8; 8] = b"SPLITREC";
const VERSION: u32 = 5;

/// We stop recording at this size, so as not to fill the disk.
const BYTES_MAX: u64 = 4 << 30;

/// The maximum number of recordings. A node writes a new file each time it starts.
const FILES_MAX: u32 = 9999;

#[derive(Debug, Serialize, Deserialize)]
struct RecordedSettings {
    profile: String,
    /// `name=value` for every switch.
    switches: Vec<String>,
    bugs: Vec<String>,
}

impl RecordedSettings {
    fn new(profile: &str, model: &Model) -> Self {
        let mut switches = Vec::new();
        for (name, value) in model.values() {
            switches.push(format!("{name}={}", value.as_str().unwrap_or_default()));
        }
        let bugs = model.bugs().rows().map(|row| row.name.to_string()).collect();

        RecordedSettings { profile: profile.to_string(), switches, bugs }
    }

    fn resolve(&self) -> Result<Model> {
        let parsed: Result<Vec<Bug>, _> = self.bugs.iter().map(|bug| bug.parse()).collect();
        let bugs = parsed?;
        Ok(Model::resolve(&self.profile, &self.switches, &bugs)?)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Batch {
    inputs: Vec<(Now, Input)>,
    finished: Now,
    effects: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct Recorder {
    file: File,
    bytes: u64,
    inputs: Vec<(Now, Input)>,
}

impl Recorder {
    /// Starts a new recording in a directory.
    pub(crate) fn create(
        dir: &Path,
        profile: &str,
        model: &Model,
        startup: &Startup,
    ) -> Result<Self> {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let path = next_path(dir)?;

        let start = frame(&(RecordedSettings::new(profile, model), startup))?;
        let head = [&MAGIC[..], &VERSION.to_le_bytes()[..], &start[..]].concat();

        let context = || format!("cannot write {}", path.display());
        let mut file = File::create_new(&path).with_context(context)?;
        file.write_all(&head).with_context(context)?;
        Ok(Recorder { file, bytes: head.len() as u64, inputs: Vec::new() })
    }

    pub(crate) fn input(&mut self, now: Now, input: &Input) {
        self.inputs.push((now, input.clone()));
    }

    /// Writes a batch. Returns whether to keep recording.
    pub(crate) fn finish_batch(&mut self, finished: Now, effects: &[Effect]) -> Result<bool> {
        let inputs = std::mem::take(&mut self.inputs);
        let frame = frame(&Batch { inputs, finished, effects: codec::encode(&effects) })?;
        self.file.write_all(&frame).context("cannot write the recording")?;

        self.bytes += frame.len() as u64;
        if self.bytes > BYTES_MAX {
            warn!("the recording has reached its maximum of {} bytes and ends here", self.bytes);
        }
        Ok(self.bytes <= BYTES_MAX)
    }
}

/// Returns the first unused name among `0001.rec`, `0002.rec`, ...
fn next_path(dir: &Path) -> Result<PathBuf> {
    let mut paths = (1..=FILES_MAX).map(|number| dir.join(format!("{number:04}.rec")));
    paths.find(|path| !path.exists()).with_context(|| {
        format!("{} already has {FILES_MAX} recordings; help: delete some", dir.display())
    })
}

fn frame(body: &impl Serialize) -> Result<Vec<u8>> {
    let body = codec::encode(body);
    u32::try_from(body.len()).context("a frame of the recording exceeds 4 GiB")?;
    Ok(codec::frame(&body))
}

/// Removes the first frame and returns its body; `None` if there is no complete one.
fn take_frame<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, after) = rest.split_first_chunk::<4>()?;
    let (checksum, after) = after.split_first_chunk::<4>()?;
    let (body, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
        return None;
    }

    *rest = after;
    Some(body)
}

/// Statistics from a successful replay.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplayCounts {
    batches: usize,
    inputs: usize,
    effect_bytes: usize,
    torn_bytes: usize,
}

impl fmt::Display for ReplayCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ReplayCounts { batches, inputs, effect_bytes, torn_bytes } = self;
        write!(
            f,
            "same result as recorded: {effect_bytes} bytes of effects from {inputs} inputs in \
             {batches} batches"
        )?;
        if *torn_bytes > 0 {
            write!(
                f,
                "; the last {torn_bytes} bytes of the recording are incomplete and were ignored"
            )?;
        }
        Ok(())
    }
}

/// Replays a recording. Fails if the file is not a recording in this format version, or if any
/// effect differs.
pub(crate) fn replay(path: &Path, open: Open) -> Result<ReplayCounts> {
    let file = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    replay_bytes(&file, open).with_context(|| format!("in {}", path.display()))
}

fn replay_bytes(file: &[u8], open: Open) -> Result<ReplayCounts> {
    let mut rest = strip_header(file)?;
    let start = take_frame(&mut rest)
        .context("expected the start of a node, but the file has no complete record")?;
    let (settings, startup): (RecordedSettings, Startup) =
        postcard::from_bytes(start).context("the start of the node")?;
    let mut replica = open(&startup, &settings.resolve()?)?;

    let mut counts = ReplayCounts::default();
    while let Some(body) = take_frame(&mut rest) {
        let number = counts.batches + 1;
        let batch: Batch = postcard::from_bytes(body).with_context(|| format!("batch {number}"))?;

        counts.batches = number;
        counts.inputs += batch.inputs.len();
        counts.effect_bytes += batch.effects.len();
        replay_batch(&mut *replica, batch, number)?;
    }
    Ok(ReplayCounts { torn_bytes: rest.len(), ..counts })
}

/// Checks the magic bytes and the version, and returns the frames that follow.
fn strip_header(file: &[u8]) -> Result<&[u8]> {
    let parts = file.strip_prefix(MAGIC).and_then(|rest| rest.split_first_chunk::<4>());
    let (version, frames) =
        parts.context("expected a recording, which begins with SPLITREC, got other bytes")?;

    let version = u32::from_le_bytes(*version);
    ensure!(
        version == VERSION,
        "expected version {VERSION} of a recording, got {version}; \
         help: replay it with the version of splitbrain that wrote it"
    );
    Ok(frames)
}

/// Passes a batch's inputs to the replica. Fails if the effects differ from the recorded ones.
fn replay_batch(replica: &mut dyn Replica, batch: Batch, number: usize) -> Result<()> {
    for (now, input) in batch.inputs {
        replica.step(now, input);
    }
    let effects = replica.finish(batch.finished);

    let bytes = codec::encode(&effects);
    ensure!(
        bytes == batch.effects,
        "the effects differ from the recording in batch {number} at {:.6} s: expected {} bytes of \
         effects, got {} that differ from byte {} on: {effects:?}",
        batch.finished.as_secs_f64(),
        batch.effects.len(),
        bytes.len(),
        bytes.iter().zip(&batch.effects).take_while(|(got, recorded)| got == recorded).count(),
    );

    // We must run the jobs, because a later `Input::Computed` tells the replica that they finished.
    for effect in effects {
        if let Effect::Compute { job, .. } = effect {
            job.run();
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Request;
    use crate::server::args::open;
    use crate::state::Command;
    use crate::types::NodeId;

    /// Records a single-node cluster that saves a snapshot every 5 entries, while the file claims
    /// that it does so every `claimed` entries.
    fn recording(claimed: u64) -> Vec<u8> {
        let dir = tempfile::tempdir().unwrap();
        let settings = |entries| {
            Model::resolve("raft", &[format!("snapshot-entries={entries}")], &[]).unwrap()
        };
        let startup =
            Startup { me: NodeId(1), initial_peers: Some(Vec::new()), ..Startup::default() };
        let mut recorder =
            Recorder::create(dir.path(), "raft", &settings(claimed), &startup).unwrap();
        let mut replica = open(&startup, &settings(5)).unwrap();
        let mut inputs = Vec::new();
        for id in 0..40 {
            let now = replica.next_timer();
            let request = Request::Write(Command::Increment { key: "k".into(), by: 1 }.into());
            inputs.extend([Input::Tick, Input::Request { id, request, deadline: Now::MAX }]);
            for input in inputs.drain(..) {
                recorder.input(now, &input);
                replica.step(now, input);
            }
            let effects = replica.finish(now);
            recorder.finish_batch(now, &effects).unwrap();
            inputs.extend(effects.iter().filter_map(|effect| match *effect {
                Effect::Persist { token, .. } => Some(Input::Flushed(token)),
                Effect::Save { number, .. } => Some(Input::Saved { number, bytes: 9 }),
                _ => None,
            }));
        }
        fs::read(dir.path().join("0001.rec")).unwrap()
    }

    #[test]
    fn a_replay_gives_the_same_effects_and_reports_an_incomplete_end() {
        let file = recording(5);
        let whole = replay_bytes(&file, open).unwrap();
        assert!(
            whole.inputs >= 100 && whole.effect_bytes > 2000 && whole.torn_bytes == 0,
            "{whole:?}"
        );
        let cut = replay_bytes(&file[..file.len() - 3], open).unwrap();
        assert_eq!(cut.batches, whole.batches - 1);
        assert!(cut.torn_bytes > 0);
    }

    #[test]
    fn different_effects_are_reported_with_their_batch() {
        let error = replay_bytes(&recording(6), open).unwrap_err().to_string();
        assert!(error.contains("in batch ") && error.contains("bytes of effects"), "{error}");
    }

    #[test]
    fn another_version_or_another_kind_of_file_is_refused() {
        let error = replay_bytes(b"SPLITREC\x09\0\0\0", open).unwrap_err().to_string();
        assert!(error.contains("expected version 5 of a recording, got 9"), "{error}");
        let error = replay_bytes(b"SPLITLOG....", open).unwrap_err().to_string();
        assert!(error.contains("SPLITREC"), "{error}");
    }
}
