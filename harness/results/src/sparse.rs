//! Copies and shrinks data directories as sparse files.
//!
//! Stores often preallocate large files, and keeping them for every failed run would fill the disk
//! with zeros. For example, a 64 MB log may hold only a few entries at its start. We turn the
//! remaining zeros into a hole, so the file reads the same but takes almost no space.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, fchown, symlink};
use std::path::Path;

use anyhow::Context as _;
use rustix::fs::{FallocateFlags, SeekFrom, fallocate, seek};
use rustix::io::Errno;

use super::nofollow::{Access, Dir};

/// How many bytes we read at a time. This spans several blocks on any file system.
const BLOCK: usize = 64 << 10;

/// The unit of `st_blocks`, on every file system.
const BLOCK_UNIT: u64 = 512;

/// How a copy handles symbolic links. We never follow them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    /// Copy links as links, because the copy may have to replace the original.
    Keep,
    /// Skip links, because the original comes from another machine.
    Skip,
}

/// Copies a directory. Sockets, FIFOs and devices are left out. Fails if `from` is a link or `to`
/// exists.
pub fn copy(from: &Path, to: &Path, links: Links) -> anyhow::Result<()> {
    let copied = Dir::open(from).and_then(|source| {
        fs::create_dir(to)?;
        copy_tree(&source, &Dir::open(to)?, links)
    });
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

/// Recursively copies the directory entries that `is_wanted` accepts.
pub(super) fn copy_some(
    from: &Dir,
    to: &Dir,
    is_wanted: impl Fn(&OsStr, &fs::Metadata) -> bool,
) -> io::Result<()> {
    for (name, kind) in from.list()? {
        if is_wanted(name.as_ref(), &from.entry(&name)?.metadata()?) {
            copy_entry(from, to, name.as_ref(), kind, Links::Keep)?;
        }
    }
    copy_attributes(from.as_file(), to.as_file())
}

fn copy_tree(from: &Dir, to: &Dir, links: Links) -> io::Result<()> {
    for (name, kind) in from.list()? {
        copy_entry(from, to, name.as_ref(), kind, links)?;
    }
    copy_attributes(from.as_file(), to.as_file())
}

fn copy_entry(
    from: &Dir,
    to: &Dir,
    name: &Path,
    kind: fs::FileType,
    links: Links,
) -> io::Result<()> {
    if kind.is_dir() {
        copy_tree(&from.dir(name)?, &to.create_dir_all(name)?, links)
    } else if kind.is_file() {
        copy_file(&from.file(name, Access::Read)?, &to.file(name, Access::Create)?)
    } else if kind.is_symlink() && links == Links::Keep {
        symlink(fs::read_link(from.entry(name)?.path())?, to.entry(name)?.path()).map_err(|error| {
            let what = format!("cannot create the symbolic link {}: {error}", name.display());
            io::Error::new(error.kind(), what)
        })
    } else {
        Ok(())
    }
}

/// Copies one file to the same relative path in another directory, creating parent directories as
/// needed.
pub fn copy_into(from: &Dir, to: &Dir, file: &Path) -> io::Result<()> {
    let folders: Vec<&Path> = file.ancestors().skip(1).collect();
    for folder in folders.into_iter().rev() {
        if to.dir(folder).is_err() {
            copy_attributes(from.dir(folder)?.as_file(), to.create_dir_all(folder)?.as_file())?;
        }
    }

    let source = from.file(file, Access::Read)?;
    to.replace(file, |copy| copy_file(&source, copy))
}

/// Opens a file so that we can damage it. If it has other hard links, we first replace it with a
/// private copy, because those links may be outside the run directory.
pub fn open_unshared(dir: &Dir, file: &Path) -> io::Result<File> {
    if dir.entry(file)?.metadata()?.nlink() > 1 {
        copy_into(dir, dir, file)?;
    }
    dir.file(file, Access::Update)
}

fn copy_file(source: &File, copy: &File) -> io::Result<()> {
    copy.set_len(source.metadata()?.len())?;
    for_each_data_block(source, |offset, bytes| copy.write_all_at(bytes, offset))?;
    copy_attributes(source, copy)
}

/// Copies the original's owner and permissions, because a store may run as another user. Drops the
/// setuid and setgid bits.
fn copy_attributes(from: &File, to: &File) -> io::Result<()> {
    let metadata = from.metadata()?;
    // Only root can change the owner, but other users only copy their own files anyway.
    fchown(to, Some(metadata.uid()), Some(metadata.gid())).ok();
    to.set_permissions(Permissions::from_mode(metadata.mode() & 0o1777))
}

/// Frees the space taken up by zeros in a directory's files, without changing their contents.
pub(crate) fn shrink(dir: &Dir) -> io::Result<()> {
    for (name, kind) in dir.list()? {
        if kind.is_dir() {
            shrink(&dir.dir(name)?)?;
        } else if kind.is_file() && dir.entry(&name)?.metadata()?.nlink() == 1 {
            shrink_file(&dir.file(name, Access::Update)?)?;
        }
    }
    Ok(())
}

/// Returns a directory's disk usage in bytes. Unreadable entries aren't counted.
pub fn on_disk(folder: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(folder) else { return 0 };

    let mut bytes = 0;
    for entry in entries.flatten() {
        // This does not follow links.
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += metadata.blocks() * BLOCK_UNIT;
        if metadata.is_dir() {
            bytes += on_disk(&entry.path());
        }
    }
    bytes
}

/// Punches a hole into every gap between the blocks that have data.
fn shrink_file(file: &File) -> io::Result<()> {
    let mut data_end = 0;
    for_each_data_block(file, |offset, bytes| {
        punch_hole(file, data_end, offset)?;
        data_end = offset + bytes.len() as u64;
        Ok(())
    })?;
    punch_hole(file, data_end, file.metadata()?.len())
}

fn punch_hole(file: &File, from: u64, to: u64) -> io::Result<()> {
    if from < to {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(file, flags, from, to - from)?;
    }
    Ok(())
}

/// Calls `take` with the offset and bytes of every block that is not all zeros.
pub fn for_each_data_block(
    file: &File,
    mut take: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut block = vec![0; BLOCK];
    let zeros = vec![0; BLOCK];
    let mut offset = 0;
    loop {
        // Skip holes: some stores preallocate a terabyte.
        offset = match seek(file, SeekFrom::Data(offset)) {
            Err(Errno::NXIO) => return Ok(()),
            offset => offset?,
        };

        let length = file.read_at(&mut block, offset)?;
        if length == 0 {
            return Ok(());
        }
        if block[..length] != zeros[..length] {
            take(offset, &block[..length])?;
        }
        offset += length as u64;
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    const LENGTH: usize = 8 << 20;

    /// Creates a directory with a file that is almost all zeros.
    fn reserved(folder: &Path) -> (PathBuf, Vec<u8>) {
        let mut bytes = vec![0; LENGTH];
        bytes[..5].copy_from_slice(b"first");
        bytes[LENGTH / 2 + 7..][..6].copy_from_slice(b"second");
        let from = folder.join("from");
        fs::create_dir_all(from.join("log")).unwrap();
        fs::write(from.join("log/1"), &bytes).unwrap();
        fs::write(from.join("empty"), "").unwrap();
        (from, bytes)
    }

    fn assert_small(folder: &Path, bytes: &[u8]) {
        let file = folder.join("log/1");
        assert!(fs::read(&file).unwrap() == bytes, "the contents are the same");
        assert!(fs::read(folder.join("empty")).unwrap().is_empty());
        let space = on_disk(folder);
        assert!(space <= 4 * BLOCK as u64, "{space} bytes on disk");
    }

    #[test]
    fn a_copy_has_the_same_contents_and_is_sparse() {
        let folder = tempfile::tempdir().unwrap();
        let (from, bytes) = reserved(folder.path());
        let to = folder.path().join("to");
        copy(&from, &to, Links::Keep).unwrap();
        assert_small(&to, &bytes);
        assert!(copy(&from, &to, Links::Keep).is_err(), "nothing is mixed with what is there");
    }

    #[test]
    fn shrink_frees_zeros_and_keeps_the_contents() {
        let folder = tempfile::tempdir().unwrap();
        let (from, bytes) = reserved(folder.path());
        // Preallocated and never written.
        let more = File::create(from.join("log/2")).unwrap();
        fallocate(&more, FallocateFlags::empty(), 0, LENGTH as u64).unwrap();
        shrink(&Dir::open(&from).unwrap()).unwrap();
        assert_small(&from, &bytes);
        let more = more.metadata().unwrap();
        assert_eq!((more.len(), more.blocks()), (LENGTH as u64, 0));
    }
}
