//! The calls that change a file's contents. Each call holds the lock from when it reads the old
//! state until it has made the change, so a concurrent sync covers either the whole change or none
//! of it.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, getxattr};
use rustix::io::Errno;

use super::FaultyDisk;
use crate::extents::{self, Extent};
use crate::file_id::FileId;
use crate::journal::{Journal, SIZE_MAX};
use crate::orders::Fail;
use crate::pending::{Event, PAGE};

/// The maximum size of an extended attribute's value; see xattr(7).
const ATTRIBUTE_MAX: usize = 64 << 10;

impl FaultyDisk {
    /// Writes all bytes at an offset. The file must be open for reading too.
    pub fn write(&self, real: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        let (mut state, orders) = self.begin_change()?;
        let (file, length) = identify(real)?;
        let end = at + bytes.len() as u64;

        let preallocated = state.preallocated.get(&file).copied().unwrap_or(0);
        state.check_space(&orders, end > length.max(preallocated))?;
        if orders.fail == Some(Fail::Writes) {
            state.update_report(|report| report.failed_writes += 1)?;
            return Err(Errno::IO.into());
        }

        let allocates = allocates(real, at..end, length);
        let mut before = vec![0; end.min(length).saturating_sub(at) as usize];
        real.read_exact_at(&mut before, at)?;
        state.journal.write(Event::Writes {
            file,
            at,
            bytes: end - at,
            length,
            before,
            allocates,
        })?;
        real.write_all_at(bytes, at)
    }

    /// Truncates or extends a file, which must be open for reading and writing.
    pub fn set_len(&self, real: &File, to: u64) -> io::Result<()> {
        let (mut state, orders) = self.begin_change()?;
        let (file, length) = identify(real)?;
        state.check_space(&orders, to > length)?;

        if to > length {
            state.journal.write(growth(file, length, to))?;
        } else if to < length {
            state.preallocated.remove(&file);
            if let Some(tail) = read_for_undo(&mut state.journal, real, to..length)? {
                state.journal.write(Event::Resizes { file, length, to, tail })?;
            }
        }
        real.set_len(to)
    }

    /// Preallocates, zeroes or deallocates a range of bytes, as fallocate(2) does. Fails with `EOPNOTSUPP`
    /// for the modes that move data.
    pub fn allocate(&self, real: &File, mode: FallocateFlags, range: Range<u64>) -> io::Result<()> {
        let erasing = FallocateFlags::PUNCH_HOLE | FallocateFlags::ZERO_RANGE;
        if !(erasing | FallocateFlags::KEEP_SIZE).contains(mode) {
            return Err(Errno::OPNOTSUPP.into());
        }

        let (mut state, orders) = self.begin_change()?;
        let (file, length) = identify(real)?;
        let preallocated = state.preallocated.get(&file).copied().unwrap_or(0);
        let grows =
            range.end > length.max(preallocated) && !mode.contains(FallocateFlags::PUNCH_HOLE);
        state.check_space(&orders, grows)?;

        // Erasing is journaled like a write of zeros.
        if mode.intersects(erasing) {
            let erased =
                read_for_undo(&mut state.journal, real, range.start..range.end.min(length))?;
            for Extent { at, bytes: before } in erased.unwrap_or_default() {
                let bytes = before.len() as u64;
                state.journal.write(Event::Writes {
                    file,
                    at,
                    bytes,
                    length,
                    before,
                    allocates: true,
                })?;
            }
        }

        let keeps_size = mode.contains(FallocateFlags::KEEP_SIZE);
        if range.end > length && !keeps_size {
            state.journal.write(growth(file, length, range.end))?;
        }
        fallocate(real, mode, range.start, range.end - range.start)?;

        if grows && keeps_size {
            state.preallocated.insert(file, range.end);
        }
        Ok(())
    }

    /// Calls `change` to set or remove an extended attribute on the file at `path`, and journals
    /// the old value.
    pub fn change_attribute(
        &self,
        path: &Path,
        name: &OsStr,
        change: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut state, orders) = self.begin_change()?;
        state.check_space(&orders, false)?;

        let mut value = vec![0; ATTRIBUTE_MAX];
        let before = match getxattr(path, name, &mut value[..]) {
            Err(Errno::NODATA) => None,
            length => Some(value[..length?].to_vec()),
        };

        let file = FileId::from(&fs::metadata(path)?);
        state.journal.write(Event::SetsAttribute { file, name: name.into(), before })?;
        change()
    }
}

/// Returns a file's identity and length.
fn identify(real: &File) -> io::Result<(FileId, u64)> {
    let metadata = real.metadata()?;
    Ok((FileId::from(&metadata), metadata.len()))
}

fn growth(file: FileId, length: u64, to: u64) -> Event {
    Event::Resizes { file, length, to, tail: Vec::new() }
}

/// Returns whether writing to `range` needs a new block in a file of this length.
fn allocates(real: &File, range: Range<u64>, length: u64) -> bool {
    // lseek(2) reports preallocated space as data once it is cached, so a page of zeros counts as new.
    let is_hole = |offset: u64| {
        let page = offset / PAGE * PAGE;
        let mut bytes = vec![0; PAGE.min(length.saturating_sub(page)) as usize];
        real.read_exact_at(&mut bytes, page).is_ok() && extents::is_zeros(&bytes)
    };
    !range.is_empty() && (is_hole(range.end - 1) || is_hole(range.start))
}

/// Returns the data that a change is about to destroy. If the journal has no room for that data,
/// returns `None`, and this change and all earlier ones become durable immediately.
fn read_for_undo(
    journal: &mut Journal,
    real: &File,
    range: Range<u64>,
) -> io::Result<Option<Vec<Extent>>> {
    let extents = extents::read(real, range, SIZE_MAX.saturating_sub(journal.size()))?;
    if extents.is_none() {
        journal.make_all_durable()?;
    }
    Ok(extents)
}
