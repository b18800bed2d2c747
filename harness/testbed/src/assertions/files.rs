//! The files that processes write their assertions to.
//!
//! Older SDKs truncate their file when they start. So we give each process start its own file, and
//! a restart can't erase an earlier failure. For example, a node writes to `assertions/1/sdk.jsonl`
//! at first, and to `assertions/2/sdk.jsonl` after a restart. We read every `.jsonl` file below
//! these directories.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use splitbrain_results::directory::ASSERTIONS;
use splitbrain_results::logs;
use splitbrain_results::nofollow::{self, Access, Dir};

/// The name of an assertion file.
pub const FILE: &str = "sdk.jsonl";

/// The script behind `ANTITHESIS_STOP_FAULTS`. It sleeps briefly, to give us time to read its
/// request before it returns.
const STOP_FAULTS: &str = r#"#!/bin/sh
# Asks Splitbrain to heal all faults, and to inject none for $1 seconds.
echo "{\"splitbrain_stop_faults\": ${1:?usage: stop-faults SECONDS}}" >>"$ANTITHESIS_OUTPUT_DIR/stop-faults.jsonl"
sleep 0.3
"#;

/// Limits on how deep we search a process's directory, and how many files we follow.
const DEPTH_MAX: usize = 4;
const FILES_MAX: usize = 1_000;

/// Writes the `ANTITHESIS_STOP_FAULTS` script into a directory.
pub fn write_stop_faults(directory: &Path) -> io::Result<()> {
    let (_, path) = stop_faults_variable(directory);
    std::fs::write(&path, STOP_FAULTS)?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o755))
}

/// Returns the environment variable that points to the script from [`write_stop_faults`].
pub fn stop_faults_variable(directory: &Path) -> (String, String) {
    ("ANTITHESIS_STOP_FAULTS".to_string(), directory.join("stop-faults").display().to_string())
}

/// Returns the environment variables that make SDKs and scripts write their assertions into
/// `directory`, which must be absolute.
pub fn environment(directory: &Path) -> [(String, String); 2] {
    [("ANTITHESIS_OUTPUT_DIR", directory), ("ANTITHESIS_SDK_LOCAL_OUTPUT", &directory.join(FILE))]
        .map(|(name, path)| (name.to_string(), path.display().to_string()))
}

fn directory_of(start: usize) -> PathBuf {
    Path::new(ASSERTIONS).join(start.to_string())
}

/// Creates the assertion file for a node's next start. Returns the file's directory, relative to
/// the node's directory.
pub(crate) fn create_for_start(node: &Dir) -> io::Result<PathBuf> {
    let starts = node.create_dir_all(Path::new(ASSERTIONS))?.subdirectories()?.len();
    let directory = directory_of(starts + 1);
    let created = node.create_dir_all(&directory)?;
    let file = created.file(FILE, Access::Append)?;

    // A node that runs as another user owns its directory, and must be able to write here too.
    let owner = node.as_file().metadata()?;
    if owner.uid() != file.metadata()?.uid() {
        fchown(&file, Some(owner.uid()), None)?;
        fchown(created.as_file(), Some(owner.uid()), None)?;
    }
    Ok(directory)
}

/// Identifies a file on another machine or in a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemoteFile {
    /// Which start of the node wrote the file, counting from 1.
    start: usize,
    /// The file's index within that start. We don't use its name, because we can't trust it.
    file: usize,
}

/// New bytes from a remote file.
pub(crate) type Chunk = (RemoteFile, Vec<u8>);

impl RemoteFile {
    /// Appends bytes to our copy of the file.
    pub(crate) fn append(self, node: &Dir, bytes: &[u8]) -> io::Result<()> {
        // `NodeTails` stops at the first missing directory.
        for earlier in 1..self.start {
            node.create_dir_all(&directory_of(earlier))?;
        }

        let name = if self.file == 0 { FILE.to_string() } else { format!("{}.jsonl", self.file) };
        node.create_dir_all(&directory_of(self.start))?
            .file(&name, Access::Append)?
            .write_all(bytes)
    }
}

/// Follows one node's assertion files, across all its restarts.
pub(crate) struct NodeTails {
    node: PathBuf,
    tails: Vec<Tails>,
}

impl NodeTails {
    pub(crate) fn new(node: PathBuf) -> NodeTails {
        NodeTails { node, tails: Vec::new() }
    }

    /// Returns the files for each start so far, with the start's number.
    pub(crate) fn all(&mut self) -> impl Iterator<Item = (usize, &mut Tails)> {
        let next = (self.tails.len() + 1..).map(|start| self.node.join(directory_of(start)));
        self.tails.extend(next.take_while(|path| path.is_dir()).map(|path| Tails::new(&path)));
        (1..).zip(&mut self.tails)
    }

    /// Returns the next unread chunk from any file, so that it can be copied to the harness's
    /// machine.
    pub(crate) fn next_chunk(&mut self) -> Option<Chunk> {
        self.all().find_map(|(start, tails)| {
            let mut files = tails.all().iter_mut().enumerate();
            files.find_map(|(file, tail)| {
                Some((RemoteFile { start, file }, tail.chunks(true).next()?))
            })
        })
    }
}

/// Follows all `.jsonl` files below a directory.
pub struct Tails {
    directory: PathBuf,
    /// [`FILE`] comes first, followed by the other files in the order we found them.
    files: Vec<Tail>,
}

impl Tails {
    /// Follows a directory, which need not exist yet.
    pub fn new(directory: &Path) -> Tails {
        Tails { directory: directory.into(), files: vec![Tail::new(directory.join(FILE))] }
    }

    pub(super) fn all(&mut self) -> &mut [Tail] {
        self.discover(&self.directory.clone(), 0);
        &mut self.files
    }

    fn discover(&mut self, directory: &Path, depth: usize) {
        for entry in directory.read_dir().into_iter().flatten().flatten() {
            let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
            if kind.is_dir() && depth < DEPTH_MAX {
                self.discover(&path, depth + 1);
            } else if kind.is_file()
                && path.extension().is_some_and(|extension| extension == "jsonl")
                && self.files.len() < FILES_MAX
                && self.files.iter().all(|known| known.path != path)
            {
                self.files.push(Tail::new(path));
            }
        }
    }
}

/// Follows one file, like `tail -F`.
pub(super) struct Tail {
    path: PathBuf,
    offset: u64,
    /// The last bytes before `offset`. If they change, a child process has truncated the file.
    last: Vec<u8>,
}

impl Tail {
    const LAST_MAX: usize = 4096;

    fn new(path: PathBuf) -> Tail {
        Tail { path, offset: 0, last: Vec::new() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the new lines in chunks of bounded size. We stop at the file's current length, so a
    /// fast writer can't keep us here forever. If `is_complete` is set, the last line needs no
    /// newline.
    pub(super) fn chunks(&mut self, is_complete: bool) -> impl Iterator<Item = Vec<u8>> {
        let length = self.path.metadata().map_or(0, |file| file.len());
        if self.offset > 0
            && self.read(self.offset - self.last.len() as u64, self.offset) != self.last
        {
            self.offset = 0;
        }

        std::iter::from_fn(move || {
            if self.offset >= length {
                return None;
            }

            let mut chunk = logs::next_chunk(&self.path, self.offset);
            if chunk.is_empty() && is_complete {
                chunk = self.read(self.offset, length.min(self.offset + logs::CHUNK));
            }
            if chunk.is_empty() {
                return None;
            }

            self.offset += chunk.len() as u64;
            self.last = chunk[chunk.len().saturating_sub(Self::LAST_MAX)..].to_vec();
            Some(chunk)
        })
    }

    /// Returns the bytes in a range, or nothing if the file has shrunk.
    fn read(&self, from: u64, to: u64) -> Vec<u8> {
        let mut bytes = vec![0; (to - from) as usize];
        let read = nofollow::open(&self.path, Access::Read)
            .and_then(|file| file.read_exact_at(&mut bytes, from));
        if read.is_ok() { bytes } else { Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_waits_for_whole_lines_and_rereads_a_truncated_file() {
        let directory = tempfile::tempdir().unwrap();
        let mut tail = Tail::new(directory.path().join("sdk.jsonl"));

        for (contents, is_complete, expected) in [
            ("a\nb", false, "a\n"),
            ("a\nbb\n", false, "bb\n"),
            ("longer\n", false, "longer\n"),
            ("c\nd", true, "c\nd"),
        ] {
            std::fs::write(&tail.path, contents).unwrap();
            assert_eq!(tail.chunks(is_complete).collect::<Vec<_>>().concat(), expected.as_bytes());
        }
    }
}
