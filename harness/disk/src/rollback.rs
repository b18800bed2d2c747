//! Undoes the pending changes that a [`Loss`] discards. Live power failures and crash images both
//! come from here.
//!
//! Each 512-byte sector keeps a prefix of its writes, and so does the metadata log. For example,
//! after unsynced writes A and then B to the same sector, that sector may hold both writes, only A,
//! or neither, but never only B. The next sector makes its own choice.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::ops::Range;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use super::file_id::FileId;
use super::loss::{FileLoss, Loss, SECTOR};
use super::pending::{DirectoryChange, FileChange, PAGE, PageWrite, Pending};

/// A file that can be rolled back, either a real one or one in memory.
pub(super) trait Contents {
    fn length(&self) -> io::Result<u64>;
    fn resize(&mut self, length: u64) -> io::Result<()>;
    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<()>;
    fn write(&mut self, bytes: &[u8], at: u64) -> io::Result<()>;
    fn set_attribute(&mut self, name: &OsStr, value: Option<&[u8]>) -> io::Result<()>;
}

/// One crash's choice of the changes that survive.
pub(super) struct Rollback {
    loss: Loss,
    rng: Xoshiro256PlusPlus,
    /// The metadata log survives before this event.
    logged: u64,
    /// How many bytes we have rolled back.
    pub lost_bytes: u64,
    /// How many sectors have kept an unsynced write.
    pub kept_sectors: u64,
}

/// What has survived in one file so far. We visit its changes newest first.
struct Survivors {
    /// The sectors with a write that survived. Their earlier writes survive too.
    sectors: BTreeSet<u64>,
    /// Whether a change of length survived.
    has_length: bool,
    /// The lowest length to which a surviving truncation cut the file. Older bytes beyond it are gone
    /// for good.
    truncated_to: u64,
    /// The only page that loses anything, if the loss singles one out.
    lost_page: Option<u64>,
    /// The ranges whose writes did not survive. They may overlap.
    lost: Vec<Range<u64>>,
}

impl Rollback {
    pub(super) fn new(pending: &Pending, loss: Loss) -> Rollback {
        let seed = if let Loss::Torn { seed, .. } = loss { seed } else { 0 };
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);

        let logged = match loss {
            Loss::Everything | Loss::ByPosix | Loss::Names => pending.committed(),
            Loss::Torn { only_contents: false, .. } => {
                let mut ends: Vec<u64> = pending.uncommitted().chain([u64::MAX]).collect();
                ends.sort_unstable();
                ends[rng.random_range(0..ends.len())]
            }
            _ => u64::MAX,
        };
        Rollback { loss, rng, logged, lost_bytes: 0, kept_sectors: 0 }
    }

    /// Returns the directory changes to undo, newest first.
    pub(super) fn lost_names(&self, pending: &Pending) -> Vec<DirectoryChange> {
        let first = if self.loss == Loss::ByPosix { 0 } else { self.logged };
        pending.names_since(first).iter().rev().map(|(_, change)| change.clone()).collect()
    }

    /// Returns whether this file can lose anything.
    pub(super) fn affects(&self, file: FileId) -> bool {
        match self.loss {
            Loss::Nothing => false,
            Loss::File(victim, _) => victim == file,
            Loss::AllBut(spared) => spared != file,
            _ => true,
        }
    }

    /// Undoes the lost changes to a file that this crash affects. Returns the ranges whose writes
    /// were lost.
    pub(super) fn undo_file(
        &mut self,
        pending: &Pending,
        id: FileId,
        file: &mut impl Contents,
    ) -> io::Result<Vec<Range<u64>>> {
        let pages = pending.writes(id).map(|write| write.at / PAGE);
        let lost_page = match self.loss {
            Loss::File(_, FileLoss::FirstPage) => pages.min(),
            Loss::File(_, FileLoss::InnerPage(page)) => Some(page),
            Loss::File(_, FileLoss::LastPage | FileLoss::Tail) => pages.max(),
            _ => None,
        };
        let mut survivors = Survivors {
            sectors: BTreeSet::new(),
            has_length: false,
            truncated_to: u64::MAX,
            lost_page,
            lost: Vec::new(),
        };

        for (number, change) in pending.changes(id).iter().rev() {
            let is_logged = *number < self.logged;
            match change {
                FileChange::Write(write) => self.undo_write(file, write, &mut survivors)?,
                FileChange::Growth { length } => {
                    survivors.has_length |= is_logged && self.keeps_growth();
                    if !survivors.has_length {
                        let written_back = lost_page.unwrap_or(0) * PAGE;
                        let tail = written_back.max(*length)..file.length()?;
                        if !tail.is_empty() {
                            file.resize(tail.start)?;
                            survivors.lost.push(tail);
                        }
                    }
                }
                FileChange::Resize { to, .. } if is_logged => {
                    survivors.has_length = true;
                    survivors.truncated_to = survivors.truncated_to.min(*to);
                }
                FileChange::Resize { length, to, tail } => {
                    self.lost_bytes += length.saturating_sub(*to);
                    survivors.sectors.retain(|sector| (sector + 1) * SECTOR <= *to.min(length));
                    file.resize(*length)?;
                    tail.iter().try_for_each(|extent| file.write(&extent.bytes, extent.at))?;
                }
                FileChange::Attribute { .. } if is_logged => {}
                FileChange::Attribute { name, before } => {
                    self.lost_bytes += name.len() as u64;
                    file.set_attribute(name, before.as_deref())?;
                }
            }
        }
        Ok(survivors.lost)
    }

    fn keeps_growth(&mut self) -> bool {
        match self.loss {
            Loss::Contents => true,
            Loss::File(_, part) => !matches!(part, FileLoss::Data | FileLoss::Tail),
            Loss::Torn { only_contents, .. } => only_contents || self.rng.random(),
            _ => false,
        }
    }

    fn keeps_sector(&mut self) -> bool {
        match self.loss {
            Loss::Names => true,
            Loss::Torn { .. } => self.rng.random(),
            _ => false,
        }
    }

    /// Restores the old bytes in each sector in which the write does not survive.
    fn undo_write(
        &mut self,
        file: &mut impl Contents,
        write: &PageWrite,
        survivors: &mut Survivors,
    ) -> io::Result<()> {
        let end = survivors.truncated_to.min(write.at + write.bytes);
        if end <= write.at || survivors.lost_page.is_some_and(|page| page != write.at / PAGE) {
            return Ok(());
        }

        // `before` is shorter than the write if the write extended the file.
        let index = |offset: u64| write.before.len().min((offset - write.at) as usize);
        for sector in write.at / SECTOR..end.div_ceil(SECTOR) {
            if survivors.sectors.contains(&sector) {
                continue;
            }
            if self.keeps_sector() {
                survivors.sectors.insert(sector);
                self.kept_sectors += 1;
                continue;
            }

            let from = write.at.max(sector * SECTOR);
            let to = end.min((sector + 1) * SECTOR);
            let changed = put_back(file, from, to, &write.before[index(from)..index(to)])?;
            self.lost_bytes += changed;
            survivors.lost.extend((changed > 0).then_some(from..to));
        }
        Ok(())
    }
}

/// Restores the old bytes, padded with zeros. Returns how many bytes changed.
fn put_back(file: &mut impl Contents, from: u64, to: u64, before: &[u8]) -> io::Result<u64> {
    let length = file.length()?;
    // Bytes past the file's end need no undo.
    let size = to.min(length).saturating_sub(from) as usize;
    let mut now = vec![0; size];
    file.read(&mut now, from)?;

    let mut old = before.to_vec();
    old.resize(size, 0);
    let different = now.iter().zip(&old).filter(|(now, old)| now != old).count();
    if different > 0 {
        file.write(&old, from)?;
    }
    Ok(different as u64)
}
