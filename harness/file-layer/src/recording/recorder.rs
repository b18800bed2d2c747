//! Appends the layer's changes to a recording.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use parking_lot::Mutex;
use rustix::fs::{lgetxattr, llistxattr};
use splitbrain_disk::is_zeros;
use splitbrain_disk::nofollow::{self, Access};

use super::file::{HEADER, encode};
use super::{Change, Entry, Inode, now};
use crate::belongs_to_layer;

/// The size at which we stop recording.
const SIZE_MAX: u64 = 1 << 30;

/// We record a pre-existing file as a series of writes with this many bytes each.
const CHUNK: usize = 1 << 20;

/// Writes a recording. The default recorder records nothing.
#[derive(Default)]
pub(crate) struct Recorder {
    root: PathBuf,
    output: Option<Mutex<Output>>,
}

/// The open recording. We hold its lock while making a change, so that changes are recorded in the
/// order they happen.
pub(crate) struct Output {
    root: PathBuf,
    file: File,
    size: u64,
}

impl Recorder {
    /// Opens the recording at `path`, and records that the program is starting. If the recording is
    /// new and the program sees `root` (`exists`), we first record the files that are already
    /// there.
    pub(crate) fn start(path: &Path, root: &Path, exists: bool) -> io::Result<Recorder> {
        let mut file = nofollow::open(path, Access::Append)?;
        let size = file.metadata()?.len();
        if size == 0 {
            file.write_all(HEADER)?;
        }

        let mut output = Output { root: root.into(), file, size };
        if size == 0 && exists {
            output.add_existing(root, &mut HashSet::new())?;
            output.add(Change::SyncAll)?;
        }
        output.add(Change::Start)?;
        Ok(Recorder { root: root.into(), output: Some(Mutex::new(output)) })
    }

    /// Makes a change and, if that succeeds, lets `record` add it to the recording.
    ///
    /// # Panics
    ///
    /// If we can't write the recording. That is our problem, so the program must not see it as an
    /// error.
    pub(crate) fn change<T>(
        &self,
        make: impl FnOnce() -> io::Result<T>,
        record: impl FnOnce(&mut Output, &T) -> io::Result<()>,
    ) -> io::Result<T> {
        let Some(output) = &self.output else { return make() };
        let mut output = output.lock();

        let made = make()?;
        if let Err(error) = record(&mut output, &made) {
            panic!("cannot record the changes in {}: {error}", self.root.display());
        }
        Ok(made)
    }

    /// Like [`Recorder::change`], for a change to one open file.
    pub(crate) fn change_file(
        &self,
        file: &File,
        make: impl FnOnce() -> io::Result<()>,
        change: impl FnOnce(Inode) -> Change,
    ) -> io::Result<()> {
        self.change(make, |output, ()| {
            let metadata = file.metadata()?;
            output.append(change(Inode(metadata.ino())), Some(&metadata), &[])
        })
    }
}

impl Output {
    pub(crate) fn add(&mut self, change: Change) -> io::Result<()> {
        self.append(change, None, &[])
    }

    pub(crate) fn add_write(
        &mut self,
        metadata: &Metadata,
        at: u64,
        bytes: &[u8],
        is_mapped: bool,
    ) -> io::Result<()> {
        let file = Inode(metadata.ino());
        let change = Change::Write { file, at, length: bytes.len() as u32, is_mapped };
        self.append(change, Some(metadata), bytes)
    }

    /// Records that the file at `path` was created.
    pub(crate) fn add_new(&mut self, path: &Path) -> io::Result<()> {
        let metadata = fs::symlink_metadata(path)?;
        let target = if metadata.is_symlink() { Some(fs::read_link(path)?.into()) } else { None };
        let path = Some(self.relative(path));
        let file = Inode(metadata.ino());
        let change = Change::Create { file, path, owner: (&metadata).into(), target };
        self.append(change, Some(&metadata), &[])
    }

    /// Converts a real path to the relative form that the recording uses.
    pub(crate) fn relative(&self, path: &Path) -> std::ffi::OsString {
        path.strip_prefix(&self.root).unwrap_or(path).into()
    }

    /// Records the changes that recreate `path` and everything below it. `seen` holds the inodes
    /// recorded so far, to detect hard links.
    fn add_existing(&mut self, path: &Path, seen: &mut HashSet<Inode>) -> io::Result<()> {
        let metadata = fs::symlink_metadata(path)?;
        let file = Inode(metadata.ino());
        if !seen.insert(file) {
            return self.add(Change::Link { file, path: self.relative(path) });
        }

        self.add_new(path)?;
        self.add_attributes(file, path)?;
        if metadata.is_file() {
            self.add_contents(&File::open(path)?, &metadata)?;
        } else if metadata.is_dir() {
            for entry in fs::read_dir(path)? {
                let path = entry?.path();
                if !belongs_to_layer(self.relative(&path).as_ref()) {
                    self.add_existing(&path, seen)?;
                }
            }
        }
        Ok(())
    }

    /// Records the extended attributes that a program can set; see xattr(7).
    fn add_attributes(&mut self, file: Inode, path: &Path) -> io::Result<()> {
        let mut names = vec![0_u8; llistxattr(path, &mut [0_u8; 0][..]).unwrap_or(0)];
        llistxattr(path, &mut names[..]).ok();

        for name in names.split(|byte| *byte == 0).filter(|name| name.starts_with(b"user.")) {
            let mut value = vec![0; lgetxattr(path, name, &mut [0_u8; 0][..])?];
            lgetxattr(path, name, &mut value[..])?;
            self.add(Change::SetAttribute {
                file,
                name: OsStr::from_bytes(name).into(),
                value: Some(value),
            })?;
        }
        Ok(())
    }

    fn add_contents(&mut self, contents: &File, metadata: &Metadata) -> io::Result<()> {
        let length = metadata.len();
        self.add(Change::SetLength { file: Inode(metadata.ino()), length })?;
        for at in (0..length).step_by(CHUNK) {
            let mut bytes = vec![0; CHUNK.min((length - at) as usize)];
            contents.read_exact_at(&mut bytes, at)?;
            if !is_zeros(&bytes) {
                self.add_write(metadata, at, &bytes, false)?;
            }
        }
        Ok(())
    }

    /// Appends an entry. `metadata` describes the changed file afterwards.
    fn append(
        &mut self,
        change: Change,
        metadata: Option<&Metadata>,
        bytes: &[u8],
    ) -> io::Result<()> {
        if self.size > SIZE_MAX {
            return Ok(());
        }

        let modified =
            metadata.and_then(|file| file.modified().ok()?.duration_since(UNIX_EPOCH).ok());
        let mut frames = encode(&Entry { at: now(), change, modified }, bytes);
        self.size += frames.len() as u64;
        if self.size > SIZE_MAX {
            frames.extend(encode(
                &Entry { at: now(), change: Change::Overflow, modified: None },
                &[],
            ));
        }
        self.file.write_all(&frames)
    }
}

impl Inode {
    pub(crate) fn from_file(file: &File) -> io::Result<Inode> {
        Ok(Inode(file.metadata()?.ino()))
    }
}
