//! The ways in which a crash can lose pending changes.
//!
//! With `n` unsynced sectors, a power failure can leave 2^n disks behind. We offer the extreme ones,
//! where a mistake in ordering shows most plainly. For example, a program that renames a file without
//! syncing it survives losing everything and losing nothing, but not losing just the data.

use std::collections::BTreeSet;

use super::file_id::FileId;
use super::pending::{FileChange, PAGE, PageWrite, Pending};

/// A drive writes a sector atomically.
pub(super) const SECTOR: u64 = 512;

/// Among many unsynced files, we single out this many of the oldest, and as many of the newest.
const SINGLED_OUT: usize = 32;

/// We also lose the pages in the middle of a file, one at a time, if it has at most this many
/// unsynced page writes.
const FEW_WRITES: usize = 16;

/// Which of the unsynced changes a crash loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// None of them, as when only the program crashes.
    Nothing,
    /// All of them.
    Everything,
    /// All of them, and each directory change whose own directory was not synced.
    ByPosix,
    /// The names and lengths. Overwritten bytes survive.
    Names,
    /// The written bytes. Names and truncations survive.
    Data,
    /// Like `Data`, but all lengths survive, so appended bytes read as zeros.
    Contents,
    /// Like `Data`, but this file keeps everything.
    AllBut(FileId),
    /// Part of what was written to one file.
    File(FileId, FileLoss),
    /// Random sectors, and a random suffix of the metadata log.
    Torn {
        /// Selects what survives.
        seed: u64,
        /// Whether all names and lengths survive.
        only_contents: bool,
    },
}

impl Loss {
    /// Returns the file that this loss singles out, if any.
    pub fn file(self) -> Option<FileId> {
        match self {
            Loss::File(file, _) | Loss::AllBut(file) => Some(file),
            _ => None,
        }
    }
}

/// What one file loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FileLoss {
    /// All its unsynced bytes.
    Data,
    /// Its first unsynced page.
    FirstPage,
    /// The unsynced page with this index, which lies between the first and the last.
    InnerPage(u64),
    /// Its last unsynced page.
    LastPage,
    /// Its last unsynced page, and the length that this page added.
    Tail,
}

impl Pending {
    /// Lists the losses that may leave different disks right now. `seed` selects the torn one.
    pub(super) fn losses(&self, seed: u64) -> Vec<Loss> {
        let mut written: Vec<FileId> =
            self.files().filter(|file| self.writes(*file).next().is_some()).collect();
        let has_data = !written.is_empty();
        let has_grown = written.iter().any(|file| self.has_grown(*file));
        let has_metadata = self.uncommitted().next().is_some();
        let has_committed_names =
            self.names_since(0).len() > self.names_since(self.committed()).len();

        let whole_disk = [
            (Loss::Nothing, true),
            (Loss::Everything, has_data || has_metadata),
            (Loss::ByPosix, has_committed_names),
            (
                Loss::Names,
                (has_metadata || has_grown)
                    && written.iter().any(|file| self.has_overwritten(*file)),
            ),
            (Loss::Data, has_data && has_metadata),
            (Loss::Contents, has_grown),
            (
                Loss::Torn { seed, only_contents: false },
                written.iter().any(|file| self.spans(*file, SECTOR)),
            ),
        ];
        let mut losses: Vec<Loss> =
            whole_disk.into_iter().filter(|(_, differs)| *differs).map(|(loss, _)| loss).collect();

        if written.len() > 2 * SINGLED_OUT {
            written.drain(SINGLED_OUT..written.len() - SINGLED_OUT);
        }
        for &file in &written {
            let spans_pages = self.spans(file, PAGE);
            let parts = [
                (FileLoss::Data, written.len() > 1),
                (FileLoss::FirstPage, spans_pages),
                (FileLoss::LastPage, spans_pages),
                (FileLoss::Tail, spans_pages && self.has_grown(file)),
            ];
            let differing = parts.into_iter().filter(|(_, differs)| *differs);
            losses.extend(differing.map(|(part, _)| Loss::File(file, part)));
            losses.extend(
                self.inner_pages(file)
                    .into_iter()
                    .map(|page| Loss::File(file, FileLoss::InnerPage(page))),
            );
            losses.extend((written.len() > 2).then_some(Loss::AllBut(file)));
        }
        losses
    }

    /// Returns the event numbers in the uncommitted part of the metadata log, in no particular order.
    pub(super) fn uncommitted(&self) -> impl Iterator<Item = u64> {
        let names = self.names_since(self.committed()).iter().map(|(number, _)| *number);
        let recent = self.files().flat_map(|file| {
            self.changes(file).iter().rev().take_while(|(number, _)| *number >= self.committed())
        });
        names.chain(recent.filter(|(_, change)| change.is_logged()).map(|(number, _)| *number))
    }

    pub(super) fn writes(&self, file: FileId) -> impl Iterator<Item = &PageWrite> {
        self.changes(file).iter().filter_map(|(_, change)| match change {
            FileChange::Write(write) => Some(write),
            _ => None,
        })
    }

    fn inner_pages(&self, file: FileId) -> BTreeSet<u64> {
        if self.writes(file).nth(FEW_WRITES).is_some() {
            return BTreeSet::new();
        }

        let mut pages: BTreeSet<u64> = self.writes(file).map(|write| write.at / PAGE).collect();
        pages.pop_first();
        pages.pop_last();
        pages
    }

    fn has_grown(&self, file: FileId) -> bool {
        self.changes(file).iter().any(|(_, change)| matches!(change, FileChange::Growth { .. }))
    }

    /// Returns whether some of a file's unsynced bytes may lie within its durable length.
    fn has_overwritten(&self, file: FileId) -> bool {
        self.changes(file).iter().any(|(_, change)| match change {
            FileChange::Write(write) => !write.before.is_empty(),
            other => matches!(other, FileChange::Resize { .. }),
        })
    }

    /// Returns whether a file's unsynced bytes lie in several blocks of this size.
    fn spans(&self, file: FileId, size: u64) -> bool {
        let mut offsets =
            self.writes(file).flat_map(|write| [write.at, write.at + write.bytes - 1]);
        offsets.next().is_some_and(|first| offsets.any(|other| other / size != first / size))
    }
}
