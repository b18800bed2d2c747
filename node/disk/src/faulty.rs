//! A disk with faults. Every call reads the fault orders, fails if one applies, and records in the
//! undo journal the changes that a power failure would undo.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use parking_lot::Mutex;
use tracing::warn;

use super::journal::Journal;
use super::open_options;
use super::orders::{DiskControl, Fail, NoSpaceMode, PowerCut};
use super::pending::{DirectoryChange, Event, UnlinkedFile};
use super::report::Report;
use super::undo::undo;

/// How often a stalled sync reads the orders again.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the offset after the last byte between `from` and `to` that is not zero, or `from`. Stores
/// preallocate large logs, and truncate them at every start.
fn end_of_data(file: &fs::File, from: u64, mut to: u64) -> io::Result<u64> {
    static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

    let mut buffer = ZEROS.to_vec();
    while to > from {
        let block = &mut buffer[..ZEROS.len().min((to - from) as usize)];
        to -= block.len() as u64;
        file.read_exact_at(block, to)?;

        if *block != ZEROS[..block.len()] {
            let last = block.iter().rposition(|byte| *byte != 0).expect("the block has data");
            return Ok(to + last as u64 + 1);
        }
    }
    Ok(from)
}

/// The disk under one data directory.
#[derive(Debug)]
pub struct FaultyDisk {
    orders: PathBuf,
    state: Mutex<DiskState>,
}

#[derive(Debug)]
struct DiskState {
    journal: Journal,
    report: Report,
}

impl FaultyDisk {
    /// Opens the journal of a data directory. If a power failure is ordered, simulates it first.
    pub fn open(orders: &Path, data: &Path) -> Result<FaultyDisk> {
        ensure!(orders.is_dir(), "expected a directory");
        fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
        let data = std::path::absolute(data).context("no absolute path for the data")?;

        let journal = Journal::open(&data)?;
        let report = Report::read(orders).context("cannot read the report")?;
        let mut state = DiskState { journal, report };

        let cut = DiskControl::read(orders).context("cannot read the orders")?.power_cut;
        warn!("FAULTY DISK: the disk faults of this node are controlled by {}", orders.display());
        if let Some(cut) = cut
            && cut.number > state.report.power_cuts
        {
            state.simulate_power_cut(cut, orders, &data)?;
        }

        Ok(FaultyDisk { orders: orders.to_owned(), state: Mutex::new(state) })
    }

    /// Reads the orders, and carries out `sync-all`. The caller must not hold the lock on `state`.
    fn read_orders(&self) -> io::Result<DiskControl> {
        let orders = DiskControl::read(&self.orders)?;
        if orders.sync_all {
            self.sync_all_once()?;
        }
        Ok(orders)
    }

    fn sync_all_once(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.report.synced_all {
            return Ok(());
        }

        let upto = state.journal.next();
        state.journal.write(Event::WrittenBack { upto })?;
        state.journal.write(Event::JournalSynced { upto })?;

        state.report.synced_all = true;
        state.report.write(&self.orders)
    }

    /// Changes the report and writes it to its file.
    fn update_report(&self, update: impl FnOnce(&mut Report)) -> io::Result<()> {
        let mut state = self.state.lock();
        update(&mut state.report);
        state.report.write(&self.orders)
    }

    /// Fails with `ENOSPC` if the disk is full.
    fn check_space(&self, orders: &DiskControl, grows: bool) -> io::Result<()> {
        match orders.full {
            Some(NoSpaceMode::Writes) => {}
            Some(NoSpaceMode::Growth) if grows => {}
            _ => return Ok(()),
        }
        self.update_report(|report| report.refused += 1)?;
        Err(Errno::ENOSPC.into())
    }

    /// Writes to an open file and journals the bytes that it overwrites.
    pub fn write(&self, real: &fs::File, inode: u64, bytes: &[u8], at: u64) -> io::Result<()> {
        let orders = self.read_orders()?;
        let end = at + bytes.len() as u64;
        self.check_space(&orders, end > real.metadata()?.len())?;
        if orders.fail == Some(Fail::Writes) {
            self.update_report(|report| report.failed_writes += 1)?;
            return Err(Errno::EIO.into());
        }

        // The lock is held during the write, so that a sync covers all of it or none, and no other
        // write changes the old bytes in between.
        let mut state = self.state.lock();
        let length = real.metadata()?.len();
        let mut before = vec![0; end.min(length).saturating_sub(at) as usize];
        real.read_exact_at(&mut before, at)?;

        let bytes_written = bytes.len() as u64;
        let event = Event::Writes { inode, at, bytes: bytes_written, length, before };
        state.journal.write(event)?;
        real.write_all_at(bytes, at)
    }

    /// Truncates or extends a file.
    pub fn set_len(&self, real: &fs::File, inode: u64, to: u64) -> io::Result<()> {
        self.check_space(&self.read_orders()?, to > real.metadata()?.len())?;

        let mut state = self.state.lock();
        let length = real.metadata()?.len();
        if to < length {
            let mut tail = vec![0; (end_of_data(real, to, length)? - to) as usize];
            real.read_exact_at(&mut tail, to)?;
            state.journal.write(Event::Cuts { inode, length, to, tail })?;
        } else if to > length {
            let before = Vec::new();
            state.journal.write(Event::Writes { inode, at: to, bytes: 0, length, before })?;
        }

        real.set_len(to)
    }

    pub(crate) fn sync(&self, inode: u64, real: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let failed = Event::SyncFailed { inode };
        let upto = self.before_sync(Some(failed), || false)?;
        real()?;
        self.state.lock().journal.write(Event::Synced { inode, upto })
    }

    pub(crate) fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // After a failure the directory changes stay pending, and a later sync writes them.
        let upto = self.before_sync(None, || false)?;
        fs::File::open(dir)?.sync_all()?;
        let dir = std::path::absolute(dir)?;
        self.state.lock().journal.write(Event::NamesSynced { dir, upto })
    }

    /// Simulates the sync of a file or a directory (`None`) on a journaling file system, which also
    /// makes all earlier directory changes and truncations durable. Nothing is really synced.
    ///
    /// Fails as ordered, or with `EINTR` if the sync is stalled and `is_over` returns true.
    pub fn sync_journal(&self, inode: Option<u64>, is_over: impl Fn() -> bool) -> io::Result<()> {
        let failed = inode.map(|inode| Event::SyncFailed { inode });
        let upto = self.before_sync(failed, is_over)?;
        let mut state = self.state.lock();
        if let Some(inode) = inode {
            state.journal.write(Event::Synced { inode, upto })?;
        }
        state.journal.write(Event::JournalSynced { upto })
    }

    /// Simulates syncfs(2), which makes all earlier changes durable. Fails like [`Self::sync_journal`].
    pub fn sync_everything(&self, is_over: impl Fn() -> bool) -> io::Result<()> {
        let upto = self.before_sync(None, is_over)?;
        let mut state = self.state.lock();
        state.journal.write(Event::WrittenBack { upto })?;
        state.journal.write(Event::JournalSynced { upto })
    }

    /// Simulates the kernel's periodic writeback of all directory changes and of the bytes written
    /// before event `old`. Returns the number of the next event.
    pub fn write_back(&self, old: u64) -> io::Result<u64> {
        let is_busy = self.read_orders()?.stall_syncs;
        let mut state = self.state.lock();
        let upto = state.journal.next();
        if !is_busy && !state.journal.pending().is_empty() {
            state.journal.write(Event::WrittenBack { upto: old })?;
            state.journal.write(Event::JournalSynced { upto })?;
        }
        Ok(upto)
    }

    /// Stalls, delays or fails a sync as ordered. Returns the first event that the sync need not
    /// cover.
    fn before_sync(&self, failed: Option<Event>, is_over: impl Fn() -> bool) -> io::Result<u64> {
        let orders = self.wait_while_stalled(is_over)?;

        let delay = orders.sync_delay();
        if !delay.is_zero() {
            thread::sleep(delay);
            self.update_report(|report| {
                report.late_syncs += 1;
                report.late_ms += delay.as_millis() as u64;
            })?;
        }

        if orders.fail == Some(Fail::Syncs) {
            self.update_report(|report| report.failed_syncs += 1)?;
            if let Some(failed) = failed {
                self.state.lock().journal.write(failed)?;
            }
            return Err(Errno::EIO.into());
        }

        Ok(self.state.lock().journal.next())
    }

    /// Blocks while the orders stall syncs, and returns the first orders that do not. Fails with
    /// `EINTR` if `is_over` returns true before that.
    fn wait_while_stalled(&self, is_over: impl Fn() -> bool) -> io::Result<DiskControl> {
        let mut orders = self.read_orders()?;
        if orders.stall_syncs {
            self.update_report(|report| report.stalled_syncs += 1)?;
        }

        while orders.stall_syncs {
            self.report_unsynced_bytes()?;
            if is_over() {
                return Err(Errno::EINTR.into());
            }
            thread::sleep(POLL_INTERVAL);
            orders = self.read_orders()?;
        }
        Ok(orders)
    }

    /// Writes the number of unsynced bytes to the report, if it has changed.
    fn report_unsynced_bytes(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        let unsynced = state.journal.pending().bytes();
        if state.report.unsynced_bytes != unsynced {
            state.report.unsynced_bytes = unsynced;
            state.report.write(&self.orders)?;
        }
        Ok(())
    }

    pub(crate) fn create(&self, path: &Path) -> io::Result<fs::File> {
        if path.exists() {
            self.remove(path)?;
        }
        self.add(path, |path| open_options().create_new(true).open(path))
    }

    /// Creates a file, directory or link with `make`.
    pub fn add<T>(&self, path: &Path, make: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        self.check_space(&self.read_orders()?, true)?;
        let path = std::path::absolute(path)?;
        let mut state = self.state.lock();
        state.journal.write(Event::Names(DirectoryChange::Created { path: path.clone() }))?;
        make(&path)
    }

    /// Renames a file or directory, and keeps what it replaces so that it can be restored.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let from = std::path::absolute(from)?;
        let to = std::path::absolute(to)?;

        let mut state = self.state.lock();
        let replaced = state.keep(&to)?;
        let change = DirectoryChange::Renamed { from: from.clone(), to: to.clone(), replaced };
        state.journal.write(Event::Names(change))?;

        if let Some(kept) = replaced {
            let kept_path = state.journal.path_of(kept);
            if fs::symlink_metadata(&to)?.is_dir() {
                // A directory cannot be hard-linked.
                fs::rename(&to, kept_path)?;
            } else {
                fs::hard_link(&to, kept_path)?;
            }
        }

        fs::rename(from, to)
    }

    /// Removes a file or an empty directory.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        let path = std::path::absolute(path)?;
        let mut state = self.state.lock();
        let Some(kept) = state.keep(&path)? else {
            return Err(io::ErrorKind::NotFound.into());
        };

        let change = DirectoryChange::Removed { path: path.clone(), kept };
        state.journal.write(Event::Names(change))?;
        fs::rename(path, state.journal.path_of(kept))
    }
}

impl DiskState {
    /// Undoes the changes that are not durable, and adds the loss to the report.
    fn simulate_power_cut(&mut self, cut: PowerCut, orders: &Path, data: &Path) -> Result<()> {
        let loss = undo(&mut self.journal, data, cut.torn, cut.only_contents)?;

        let report = &mut self.report;
        report.power_cuts = cut.number;
        report.lost_bytes += loss.bytes;
        report.lost_files = loss.files;
        report.lost_names += loss.names;
        report.kept_sectors += loss.kept_sectors;
        report.write(orders).context("cannot write the report")?;

        warn!(
            "FAULTY DISK: simulated a power failure; {} bytes and {} names that were not synced \
             are lost, {} unsynced sectors had reached the disk",
            loss.bytes, loss.names, loss.kept_sectors
        );
        Ok(())
    }

    /// Reserves a number under which the file at `path`, if any, is kept for the undo.
    fn keep(&self, path: &Path) -> io::Result<Option<UnlinkedFile>> {
        match fs::symlink_metadata(path) {
            Ok(found) if found.is_dir() && fs::read_dir(path)?.next().is_some() => {
                Err(Errno::ENOTEMPTY.into())
            }
            Ok(found) if found.nlink() > 1 && !found.is_dir() => Ok(Some(self.journal.keep(0))),
            Ok(found) => Ok(Some(self.journal.keep(found.ino()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
