//! The files to which processes write their assertions.
//!
//! Older SDKs truncate their file when they start. Each process start therefore has its own, so that a
//! restart cannot erase the failure before it. A node's files are `assertions/1/sdk.jsonl` and so on.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::results::logs;
use crate::results::nofollow::{self, Access, Dir};

/// The name of an assertion file.
pub const FILE: &str = "sdk.jsonl";

/// The subdirectory for the assertion files in a node's directory.
pub(crate) const OF_NODE: &str = "assertions";

/// Returns the variables that make SDKs and scripts write to the file in an absolute `directory`.
pub fn environment(directory: &Path) -> [(String, String); 2] {
    [("ANTITHESIS_OUTPUT_DIR", directory), ("ANTITHESIS_SDK_LOCAL_OUTPUT", &directory.join(FILE))]
        .map(|(name, path)| (name.to_string(), path.display().to_string()))
}

fn directory_of(start: usize) -> PathBuf {
    Path::new(OF_NODE).join(start.to_string())
}

/// Creates the file for a node's next start, and returns its directory relative to the node's.
pub(crate) fn create_for_start(node: &Dir) -> io::Result<PathBuf> {
    let starts = node.create_dir_all(Path::new(OF_NODE))?.subdirectories()?.len();
    let directory = directory_of(starts + 1);
    let file = node.create_dir_all(&directory)?.file(FILE, Access::Append)?;

    // Under root, a node may switch to any other user.
    if nix::unistd::geteuid().is_root() {
        file.set_permissions(Permissions::from_mode(0o666))?;
    }
    Ok(directory)
}

/// Appends lines from another machine or a container to the copy of their file.
pub(crate) fn append(node: &Dir, start: usize, lines: &[u8]) -> io::Result<()> {
    // `NodeTails` stops at the first missing directory.
    for earlier in 1..start {
        node.create_dir_all(&directory_of(earlier))?;
    }
    node.create_dir_all(&directory_of(start))?.file(FILE, Access::Append)?.write_all(lines)
}

/// Follows the files of all starts of one node.
pub(crate) struct NodeTails {
    node: PathBuf,
    tails: Vec<Tail>,
}

impl NodeTails {
    pub(crate) fn new(node: PathBuf) -> NodeTails {
        NodeTails { node, tails: Vec::new() }
    }

    /// Returns each start so far with its number.
    pub(crate) fn all(&mut self) -> impl Iterator<Item = (usize, &mut Tail)> {
        let next = (self.tails.len() + 1..).map(|start| self.node.join(directory_of(start)));
        self.tails.extend(next.take_while(|path| path.is_dir()).map(|path| Tail::new(&path)));
        (1..).zip(&mut self.tails)
    }
}

/// Follows one file, like `tail -F`.
pub struct Tail {
    path: PathBuf,
    offset: u64,
    /// The last bytes before `offset`. If they change, a child process has truncated the file.
    last: Vec<u8>,
}

impl Tail {
    const LAST_MAX: usize = 4096;

    /// Follows the file in `directory`, which need not exist yet.
    pub fn new(directory: &Path) -> Tail {
        Tail { path: directory.join(FILE), offset: 0, last: Vec::new() }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the new lines in chunks of bounded size. It stops at the file's present length, however fast
    /// the file grows. With `is_complete`, the last line needs no newline.
    pub(crate) fn chunks(&mut self, is_complete: bool) -> impl Iterator<Item = Vec<u8>> {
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

    /// Returns the bytes in a range, or none if the file has become shorter.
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
        let mut tail = Tail::new(directory.path());

        for (contents, is_complete, expected) in [
            ("a\nb", false, "a\n"),
            ("a\nbb\n", false, "bb\n"),
            ("longer\n", false, "longer\n"),
            ("c\nd", true, "c\nd"),
        ] {
            std::fs::write(tail.path(), contents).unwrap();
            assert_eq!(Vec::from_iter(tail.chunks(is_complete)).concat(), expected.as_bytes());
        }
    }
}
