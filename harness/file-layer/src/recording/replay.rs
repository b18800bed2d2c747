//! Replays a recording on a [`MemoryDisk`].
//!
//! We go through the recording once, and keep checkpoints along the way. They share most of their
//! memory. To get the disk at some moment, we then only replay the changes since the last checkpoint.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::bail;
use rustix::fs::FallocateFlags;
use splitbrain_disk::memory::MemoryDisk;
use splitbrain_disk::{FileId, Loss};

use super::file::invalid;
use super::{Change, Entry, Inode, Reader};
use crate::belongs_to_layer;
use crate::write_back::WriteBack;

/// When we have this many checkpoints, we drop every second one, and take them half as often.
const CHECKPOINTS_MAX: usize = 128;

/// The recorded directory at one moment.
#[derive(Clone)]
pub struct State {
    /// The files, and what is unsynced.
    pub disk: MemoryDisk,
    files: Arc<HashMap<Inode, FileId>>,
    write_back: WriteBack,
    /// The last change's time, and the next change's offset in the recording.
    at: Duration,
    position: u64,
}

/// A recording that is being replayed.
pub struct Replay {
    path: PathBuf,
    reader: Reader,
    upcoming: Option<Entry>,
    state: State,
    /// Changes before this time are durable at once.
    setup_ended: Duration,
    checkpoints: Vec<State>,
    /// The number of changes between checkpoints, and since the last one.
    interval: usize,
    since_checkpoint: usize,
}

impl Replay {
    /// Opens a recording. No crash loses the changes before `setup_ended`.
    pub fn open(path: &Path, setup_ended: Duration) -> io::Result<Replay> {
        let mut reader = Reader::open(path)?;
        let state = State {
            disk: MemoryDisk::new(File::open(path)?),
            files: Arc::default(),
            write_back: WriteBack::default(),
            at: Duration::ZERO,
            position: reader.position(),
        };

        Ok(Replay {
            path: path.into(),
            upcoming: reader.next_entry()?,
            reader,
            checkpoints: vec![state.clone()],
            state,
            setup_ended,
            interval: 16,
            since_checkpoint: 0,
        })
    }

    /// Returns the recording's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the next change, or `None` at the end.
    pub fn upcoming(&self) -> Option<&Entry> {
        self.upcoming.as_ref()
    }

    /// Returns the directory just before the next change.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Applies the next change. Fails if the recording is incomplete.
    pub fn advance(&mut self) -> io::Result<()> {
        let Some(entry) = self.upcoming.take() else { return Ok(()) };
        self.state.apply(&entry, &mut self.reader, self.setup_ended)?;
        self.upcoming = self.reader.next_entry()?;

        // The files that existed at the start can be large, so we never replay them again.
        self.since_checkpoint += 1;
        if self.since_checkpoint >= self.interval || entry.change == Change::Start {
            self.since_checkpoint = 0;
            self.checkpoints.push(self.state.clone());
        }
        if self.checkpoints.len() > CHECKPOINTS_MAX {
            self.checkpoints = self.checkpoints.drain(..).step_by(2).collect();
            self.interval *= 2;
        }
        Ok(())
    }

    /// Returns the disk with all changes before the time `cut`.
    pub fn disk_at(&self, cut: Duration) -> io::Result<MemoryDisk> {
        let earlier = self.checkpoints.partition_point(|state| state.at < cut);
        let mut state = self.checkpoints[earlier.saturating_sub(1)].clone();

        let mut reader = Reader::open(&self.path)?;
        reader.seek(state.position)?;
        while let Some(entry) = reader.next_entry()?.filter(|entry| entry.at < cut) {
            state.apply(&entry, &mut reader, self.setup_ended)?;
        }
        Ok(state.disk)
    }

    /// Replays the rest, and compares the result byte for byte with the `real` directory. An image
    /// from an incomplete recording could make a correct store look broken.
    ///
    /// # Errors
    ///
    /// If they differ, which means that a process outside the layer changed a file.
    pub fn verify(&mut self, real: &Path) -> anyhow::Result<()> {
        while self.upcoming.is_some() {
            self.advance()?;
        }

        let tree = self.state.disk.crash(Loss::Nothing)?;
        if let Some(path) = tree.first_mismatch(&File::open(&self.path)?, real, belongs_to_layer)? {
            bail!("a process outside the node has changed {}", path.display());
        }
        Ok(())
    }
}

impl State {
    /// Returns the file that has this inode number now.
    pub fn file(&self, inode: Inode) -> io::Result<FileId> {
        self.files
            .get(&inode)
            .copied()
            .ok_or_else(|| invalid("a process outside the node has created a file"))
    }

    /// Applies the entry that `reader` has just returned.
    fn apply(
        &mut self,
        entry: &Entry,
        reader: &mut Reader,
        setup_ended: Duration,
    ) -> io::Result<()> {
        self.change(&entry.change, reader)?;
        if let Some((inode, time)) = entry.change.file().zip(entry.modified) {
            self.disk.set_modified(self.file(inode)?, UNIX_EPOCH + time);
        }
        if entry.at < setup_ended {
            self.disk.sync_all();
        }

        self.at = entry.at;
        self.position = reader.position();
        Ok(())
    }

    fn change(&mut self, change: &Change, reader: &mut Reader) -> io::Result<()> {
        match change {
            Change::Create { file, path, owner, target } => {
                let created = self.disk.create(path.as_deref(), *owner, target.clone())?;
                Arc::make_mut(&mut self.files).insert(*file, created);
            }
            Change::Link { file, path } => self.disk.link(self.file(*file)?, path)?,
            Change::Remove { path } => self.disk.remove(path)?,
            Change::Rename { from, to } => self.disk.rename(from, to)?,
            Change::Exchange { from, to } => self.disk.exchange(from, to)?,

            Change::Write { file, at, length, .. } => {
                let (bytes, recorded) = reader.bytes(*length)?;
                self.disk.write(self.file(*file)?, &bytes, *at, recorded)?;
            }
            Change::SetLength { file, length } => self.disk.set_len(self.file(*file)?, *length)?,
            Change::Allocate { file, mode, range } => {
                let mode = FallocateFlags::from_bits_retain(*mode);
                self.disk.allocate(self.file(*file)?, mode, range.clone())?;
            }
            Change::SetOwner { file, owner } => self.disk.set_owner(self.file(*file)?, *owner),
            Change::SetAttribute { file, name, value } => {
                self.disk.set_attribute(self.file(*file)?, name, value.as_deref())?;
            }

            Change::Sync { file, call } => self.disk.sync(self.file(*file)?, *call),
            Change::SyncAll => self.disk.sync_all(),
            Change::WriteBack => self.write_back.commit(|old| self.disk.write_back(old)),
            Change::Start | Change::SetTimes { .. } => {}
            Change::Overflow => {
                return Err(invalid("it has reached its limit of 1 GiB; write less data"));
            }
        }
        Ok(())
    }
}
