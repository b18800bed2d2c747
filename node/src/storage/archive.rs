//! `lost+found`: JSON Lines files with the data that a replica discarded.
//!
//! They serve as evidence for operators and tools. The node itself only counts their lines.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use splitbrain_disk::Disk;

#[derive(Clone, Debug)]
pub(crate) struct Archive {
    disk: Disk,
    dir: PathBuf,
}

impl Archive {
    /// Opens or creates the directory, and counts the lines in it.
    pub(crate) fn open(disk: &Disk, dir: &Path) -> Result<(Self, u64)> {
        let context = || format!("cannot open {}", dir.display());
        fs::create_dir_all(dir).with_context(context)?;
        let lines = count_lines(dir).with_context(context)?;
        Ok((Archive { disk: disk.clone(), dir: dir.to_owned() }, lines))
    }

    /// Writes a file, and returns when it is on disk.
    pub(crate) fn write(&self, name: &str, lines: &[u8]) -> Result<()> {
        let path = self.dir.join(name);
        self.write_durably(&path, lines)
            .with_context(|| format!("cannot archive truncated entries in {}", path.display()))
    }

    fn write_durably(&self, path: &Path, lines: &[u8]) -> io::Result<()> {
        let file = self.disk.create(path)?;
        file.write_all_at(lines, 0)?;
        file.sync_all()?;
        self.disk.sync_dir(&self.dir)
    }
}

/// Counts the lines in all files in a directory.
fn count_lines(dir: &Path) -> io::Result<u64> {
    let mut lines = 0;
    for entry in fs::read_dir(dir)? {
        let bytes = fs::read(entry?.path())?;
        lines += bytes.iter().filter(|byte| **byte == b'\n').count();
    }
    Ok(lines as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_all_files_are_counted_at_the_next_start() {
        let dir = tempfile::tempdir().unwrap();
        let (archive, _) = Archive::open(&Disk::default(), dir.path()).unwrap();
        archive.write("a.jsonl", b"1\n2\n").unwrap();
        archive.write("b.jsonl", b"3\n").unwrap();
        assert_eq!(Archive::open(&Disk::default(), dir.path()).unwrap().1, 3);
    }
}
