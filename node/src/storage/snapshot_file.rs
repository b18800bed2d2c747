//! The snapshot file, and the thread that writes it.
//!
//! ```text
//!  0  "SPLITSNP"
//!  8  version    u32 little-endian, like all numbers
//! 12  node       u32
//! 16  cluster    u64
//! 24  received   u32   1 if it is valid without the log, as when another node sent it; else 0
//! 28  crc32c     u32   of bytes 0..28
//! 32  the image: see `single_leader/log/snapshot.rs`, with a version and a checksum of its own
//! ```
//!
//! We replace the file atomically. If the disk is full, the thread retries, and the log keeps
//! growing until it succeeds.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tracing::warn;

use super::wal::Identity;
use splitbrain_disk::Disk;

const MAGIC: &[u8; 8] = b"SPLITSNP";
const FORMAT_VERSION: u32 = 1;
/// The number of header bytes that the checksum covers.
const SUMMED: usize = 28;
const HEADER_BYTES: usize = 32;

/// The pause between two attempts on a full disk.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A snapshot that is on disk.
#[derive(Debug)]
pub(crate) struct SavedSnapshot {
    /// The number that was given to [`SnapshotFile::save`].
    pub(crate) number: u64,
    /// The image's size.
    pub(crate) bytes: u64,
}

pub(crate) type SaveResult = io::Result<SavedSnapshot>;

/// The snapshot file's contents.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotFileContent {
    /// `None` if there is no file.
    pub(crate) image: Option<Vec<u8>>,
    pub(crate) stands_alone: bool,
}

/// A handle to the writer thread. Dropping it stops the thread.
pub(crate) struct SnapshotFile {
    sender: Sender<Job>,
}

struct Job {
    number: u64,
    encode: Box<dyn FnOnce() -> Vec<u8> + Send>,
    stands_alone: bool,
    done: Sender<Result<(), Arc<io::Error>>>,
}

/// A snapshot that is queued or being written.
pub(crate) struct Saving(Receiver<Result<(), Arc<io::Error>>>);

impl Saving {
    /// Blocks until this snapshot, or a later one, is on disk.
    pub(crate) fn wait(self) -> Result<()> {
        let saved = || -> Result<()> { Ok(self.0.recv().context("an earlier snapshot failed")??) };
        saved().context("cannot save a snapshot that the log depends on")
    }
}

impl SnapshotFile {
    /// Reads the snapshot in a directory and starts the thread, which reports to `written`.
    pub(crate) fn open(
        disk: &Disk,
        dir: &Path,
        identity: Identity,
        written: impl Fn(SaveResult) + Send + 'static,
    ) -> Result<(SnapshotFile, SnapshotFileContent)> {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let path = dir.join("snapshot");
        let saved = read(&path, identity).with_context(|| format!("in {}", path.display()))?;
        // The rename may not be durable yet, if the last sync of the directory failed.
        disk.sync_dir(dir).with_context(|| format!("cannot sync {}", dir.display()))?;

        let (sender, jobs) = mpsc::channel();
        let writer = SnapshotWriter { disk: disk.clone(), path, identity, jobs };
        let body = move || writer.run(written);
        thread::Builder::new().name("snapshot".into()).spawn(body).context("cannot start")?;
        Ok((SnapshotFile { sender }, saved))
    }

    /// Queues a snapshot and returns immediately. After a disk failure, which is reported to
    /// `written`, we save no further snapshots.
    pub(crate) fn save(
        &self,
        number: u64,
        encode: impl FnOnce() -> Vec<u8> + Send + 'static,
        stands_alone: bool,
    ) -> Saving {
        let (done, saving) = mpsc::channel();
        let _ = self.sender.send(Job { number, encode: Box::new(encode), stands_alone, done });
        Saving(saving)
    }
}

/// The writer thread's state.
struct SnapshotWriter {
    disk: Disk,
    path: PathBuf,
    identity: Identity,
    jobs: Receiver<Job>,
}

/// The outcome of trying to write one snapshot.
enum WriteOutcome {
    /// The snapshot is on disk, or failed for some reason other than a full disk.
    Finished(io::Result<()>),
    /// This later snapshot was queued while the disk was full.
    Superseded(Job),
    /// The [`SnapshotFile`] was dropped while the disk was full.
    Stopped,
}

impl SnapshotWriter {
    /// Saves the queued snapshots until one fails or the [`SnapshotFile`] is dropped. Each result goes to
    /// `written`, and to the callers that wait for it.
    fn run(self, written: impl Fn(SaveResult)) {
        // The callers waiting for the current snapshot, or for one that it superseded.
        let mut waiting = Vec::new();
        let mut next = self.jobs.recv().ok();
        while let Some(Job { number, encode, stands_alone, done }) = next.take() {
            waiting.push(done);
            let image = encode();
            let result = match self.write_with_retries(stands_alone, &image) {
                WriteOutcome::Finished(result) => result,
                // A later snapshot was queued while the disk was full. We save that one instead.
                WriteOutcome::Superseded(later) => {
                    next = Some(later);
                    continue;
                }
                WriteOutcome::Stopped => return,
            };

            // An `io::Error` cannot be cloned, so the callers share a copy.
            let copy =
                |error: &io::Error| Arc::new(io::Error::new(error.kind(), error.to_string()));
            let outcome = result.as_ref().copied().map_err(copy);
            written(result.map(|()| SavedSnapshot { number, bytes: image.len() as u64 }));
            for done in waiting.drain(..) {
                // The receiver is gone if no caller is waiting, or if the process is exiting.
                let _ = done.send(outcome.clone());
            }

            if outcome.is_err() {
                return;
            }
            next = self.jobs.recv().ok();
        }
    }

    /// Writes a snapshot, retrying for as long as the disk is full.
    fn write_with_retries(&self, stands_alone: bool, image: &[u8]) -> WriteOutcome {
        loop {
            match write(&self.disk, &self.path, self.identity, stands_alone, image) {
                Err(error) if is_full(&error) => warn!(
                    "cannot save a snapshot: {error}; the log is kept, and the node tries again"
                ),
                result => return WriteOutcome::Finished(result),
            }

            match self.jobs.recv_timeout(AGAIN_AFTER) {
                // A later snapshot would overwrite this one anyway.
                Ok(later) => return WriteOutcome::Superseded(later),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return WriteOutcome::Stopped,
            }
        }
    }
}

/// Replaces the file atomically.
pub(crate) fn write(
    disk: &Disk,
    path: &Path,
    identity: Identity,
    stands_alone: bool,
    image: &[u8],
) -> io::Result<()> {
    disk.replace(path, &[&header(identity, stands_alone), image])
}

/// A full disk loses nothing: the old snapshot and the log are still there.
fn is_full(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

fn header(identity: Identity, stands_alone: bool) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
    bytes.extend_from_slice(&u32::from(identity.node).to_le_bytes());
    bytes.extend_from_slice(&identity.cluster.to_le_bytes());
    bytes.extend_from_slice(&u32::from(stands_alone).to_le_bytes());
    assert_eq!(bytes.len(), SUMMED);
    bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

pub(crate) fn read(path: &Path, identity: Identity) -> Result<SnapshotFileContent> {
    let mut bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(SnapshotFileContent::default());
        }
        Err(error) => return Err(error).context("cannot read it"),
    };

    let Some(head) = bytes.first_chunk::<HEADER_BYTES>() else {
        bail!("expected a snapshot of at least {HEADER_BYTES} bytes, got {}", bytes.len());
    };
    let stands_alone = head[24] == 1;
    check_header(head, identity, stands_alone)?;

    bytes.drain(..HEADER_BYTES);
    Ok(SnapshotFileContent { image: Some(bytes), stands_alone })
}

/// Checks that a header is intact, has our format version, and was written by this node.
fn check_header(head: &[u8; HEADER_BYTES], identity: Identity, stands_alone: bool) -> Result<()> {
    ensure!(&head[..8] == MAGIC, "expected a snapshot, got another file");
    let version = &head[8..12];
    ensure!(
        version == FORMAT_VERSION.to_le_bytes(),
        "expected snapshot format {FORMAT_VERSION}, got {version:?}; help: start the version of \
         splitbrain that wrote it"
    );

    let sum = crc32c::crc32c(&head[..SUMMED]);
    ensure!(head[SUMMED..] == sum.to_le_bytes(), "expected header checksum {sum:08x}");

    ensure!(
        head[..SUMMED] == header(identity, stands_alone)[..SUMMED],
        "the snapshot belongs to another cluster or another node; help: start this node with its \
         own data directory, or with an empty one"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: Identity = Identity { cluster: 7, node: 2 };

    fn open(dir: &Path) -> (SnapshotFile, SnapshotFileContent, Receiver<SaveResult>) {
        let (sender, written) = mpsc::channel();
        let report = move |result| drop(sender.send(result));
        let (file, stored) = SnapshotFile::open(&Disk::default(), dir, US, report).unwrap();
        (file, stored, written)
    }

    #[test]
    fn the_last_complete_snapshot_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let (file, before, written) = open(dir.path());
        assert_eq!(before, SnapshotFileContent::default());
        file.save(1, || vec![1], false);
        file.save(2, || vec![2, 2], true).wait().unwrap();
        let saved = written.try_iter().flatten().map(|saved| (saved.number, saved.bytes));
        assert_eq!(saved.collect::<Vec<_>>(), [(1, 1), (2, 2)]);
        fs::write(dir.path().join("snapshot.tmp"), "half").unwrap();
        assert_eq!(
            open(dir.path()).1,
            SnapshotFileContent { image: Some(vec![2, 2]), stands_alone: true }
        );
    }

    #[test]
    fn after_a_failure_no_later_snapshot_is_saved() {
        let dir = tempfile::tempdir().unwrap();
        let (file, _, written) = open(dir.path());
        fs::create_dir(dir.path().join("snapshot.tmp")).unwrap();
        file.save(1, Vec::new, false).wait().unwrap_err();
        written.try_recv().unwrap().unwrap_err();
        fs::remove_dir(dir.path().join("snapshot.tmp")).unwrap();
        file.save(2, Vec::new, false).wait().unwrap_err();
    }

    #[test]
    fn a_damaged_header_or_that_of_another_node_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("snapshot");
        write(&Disk::default(), &path, US, false, b"image").unwrap();
        read(&path, Identity { node: 3, ..US }).unwrap_err();
        let whole = fs::read(&path).unwrap();
        for at in 0..HEADER_BYTES {
            let mut changed = whole.clone();
            changed[at] ^= 0x20;
            for bytes in [&changed[..], &whole[..at]] {
                fs::write(&path, bytes).unwrap();
                read(&path, US).unwrap_err();
            }
        }
    }
}
