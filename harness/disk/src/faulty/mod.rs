//! A disk with injected faults. Every call reads the fault orders and fails if one applies. It also
//! records its changes in the undo journal, so that a power failure can roll them back.
//!
//! For example, under the order `"full":"growth"`, appending to a file fails with `ENOSPC` and
//! increments `refused` in the report. Overwriting existing bytes still succeeds, and the old bytes
//! go into the journal.

mod contents;
mod names;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use parking_lot::{Mutex, MutexGuard};
use tracing::warn;

use super::damage;
use super::file_id::FileId;
use super::journal::{Journal, SIZE_MAX};
use super::loss::Loss;
use super::nofollow::Dir;
use super::orders::{DiskControl, Fail, NoSpaceMode, PowerFailure};
use super::pending::{Event, SyncCall};
use super::report::Report;
use super::undo::undo;

/// How often a stalled sync rereads the orders.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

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
    report_directory: PathBuf,
    /// For each file, the offset up to which space is preallocated past its end
    /// (`FALLOC_FL_KEEP_SIZE`).
    preallocated: BTreeMap<FileId, u64>,
}

impl FaultyDisk {
    /// Opens a data directory's journal. If the orders call for a power failure, simulates it
    /// first.
    pub fn open(orders: &Path, data: &Path) -> Result<FaultyDisk> {
        ensure!(orders.is_dir(), "expected a directory");
        fs::create_dir_all(data).with_context(|| format!("cannot create {}", data.display()))?;
        let data = std::path::absolute(data).context("no absolute path for the data")?;

        let journal = Journal::open(&data)?;
        let report = Report::read(orders).context("cannot read the report")?;
        let report_directory = orders.to_owned();
        let state = DiskState { journal, report, report_directory, preallocated: BTreeMap::new() };
        let mut disk = FaultyDisk { orders: orders.to_owned(), state: Mutex::new(state) };

        let cut = disk.read_orders().context("cannot read the orders")?.power_failure;
        let state = disk.state.get_mut();
        if let Some(cut) = cut
            && cut.number > state.report.power_failures
        {
            state.simulate_power_failure(cut)?;
        }
        Ok(disk)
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

        state.journal.make_all_durable()?;
        state.update_report(|report| report.synced_all = true)
    }

    /// Reads the orders, locks the state, and makes room in the journal.
    fn begin_change(&self) -> io::Result<(MutexGuard<'_, DiskState>, DiskControl)> {
        let orders = self.read_orders()?;
        let mut state = self.state.lock();
        if state.journal.size() > SIZE_MAX {
            state.journal.make_all_durable()?;
        }
        Ok((state, orders))
    }

    /// Returns whether a sync would now be stalled or delayed.
    pub fn holds_syncs(&self) -> bool {
        self.read_orders().is_ok_and(|orders| orders.stall_syncs || !orders.sync_delay().is_zero())
    }

    pub(crate) fn sync(
        &self,
        real: &fs::File,
        sync: fn(&fs::File) -> io::Result<()>,
    ) -> io::Result<()> {
        let file = FileId::from(&real.metadata()?);
        let upto = self.before_sync(Some(Event::SyncFailed { file }), || false)?;
        sync(real)?;
        self.state.lock().journal.write(Event::Synced { file, upto })
    }

    pub(crate) fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        // After a failure the directory changes stay pending, and a later sync writes them.
        let upto = self.before_sync(None, || false)?;
        fs::File::open(dir)?.sync_all()?;
        let dir = std::path::absolute(dir)?.into();
        self.state.lock().journal.write(Event::NamesSynced { dir, upto })
    }

    /// Simulates syncing a file or directory on ext4 or XFS, where a sync may also make other files'
    /// names and truncations durable. No real sync takes place.
    ///
    /// Fails if the orders say so, or with `EINTR` if the sync is stalled and `is_over` returns
    /// true.
    pub fn sync_journal(
        &self,
        real: &fs::File,
        call: SyncCall,
        is_over: impl Fn() -> bool,
    ) -> io::Result<()> {
        let file = FileId::from(&real.metadata()?);
        let upto = self.before_sync(Some(Event::SyncFailed { file }), is_over)?;
        self.state.lock().journal.write(Event::Committed { file, upto, call })
    }

    /// Simulates syncfs(2), which makes all earlier changes durable. Fails like [`Self::sync_journal`].
    pub fn sync_everything(&self, is_over: impl Fn() -> bool) -> io::Result<()> {
        let upto = self.before_sync(None, is_over)?;
        self.state.lock().journal.write(Event::WrittenBack { upto })
    }

    /// Simulates the kernel's periodic writeback, which flushes the changes before event `old`.
    /// Returns the next event's number.
    pub fn write_back(&self, old: u64) -> io::Result<u64> {
        let is_busy = self.read_orders()?.stall_syncs;
        let mut state = self.state.lock();
        let upto = state.journal.next();
        if !is_busy && !state.journal.pending().is_empty() {
            state.journal.write(Event::WrittenBack { upto: old })?;
        }
        Ok(upto)
    }

    /// Stalls, delays or fails a sync as the orders say. Returns the number of the first event that
    /// the sync doesn't have to cover.
    fn before_sync(&self, failed: Option<Event>, is_over: impl Fn() -> bool) -> io::Result<u64> {
        let orders = self.wait_while_stalled(is_over)?;

        let delay = orders.sync_delay();
        if !delay.is_zero() {
            thread::sleep(delay);
            self.state.lock().update_report(|report| {
                report.late_syncs += 1;
                report.late_ms += delay.as_millis() as u64;
            })?;
        }

        if orders.fail == Some(Fail::Syncs) {
            self.state.lock().update_report(|report| report.failed_syncs += 1)?;
            if let Some(failed) = failed {
                self.state.lock().journal.write(failed)?;
            }
            return Err(Errno::EIO.into());
        }

        Ok(self.state.lock().journal.next())
    }

    /// Blocks while the orders stall syncs, then returns the new orders. Fails with `EINTR` if
    /// `is_over` returns true while we are waiting.
    fn wait_while_stalled(&self, is_over: impl Fn() -> bool) -> io::Result<DiskControl> {
        let mut orders = self.read_orders()?;
        if orders.stall_syncs {
            self.state.lock().update_report(|report| report.stalled_syncs += 1)?;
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
            state.update_report(|report| report.unsynced_bytes = unsynced)?;
        }
        Ok(())
    }
}

impl DiskState {
    /// Changes the report and writes it to its file.
    fn update_report(&mut self, update: impl FnOnce(&mut Report)) -> io::Result<()> {
        update(&mut self.report);
        self.report.write(&self.report_directory)
    }

    /// Fails with `ENOSPC` if the disk is full.
    fn check_space(&mut self, orders: &DiskControl, grows: bool) -> io::Result<()> {
        match orders.full {
            Some(NoSpaceMode::Writes) => {}
            Some(NoSpaceMode::Growth) if grows => {}
            _ => return Ok(()),
        }
        self.update_report(|report| report.refused += 1)?;
        Err(Errno::ENOSPC.into())
    }

    /// Undoes the changes that are not durable, and adds the loss to the report.
    fn simulate_power_failure(&mut self, cut: PowerFailure) -> Result<()> {
        let torn = cut.torn.map(|seed| Loss::Torn { seed, only_contents: cut.only_contents });
        let loss = undo(&mut self.journal, torn.unwrap_or(Loss::Everything))?;

        // The record only helps to explain a failure, so the node starts without it too.
        let recorded = Dir::open(&self.report_directory)
            .and_then(|to| damage::record(self.journal.data(), &loss.files, &to));
        if let Err(error) = recorded {
            warn!("FAULTY DISK: cannot record which bytes were lost: {error}");
        }

        let report = &mut self.report;
        report.power_failures = cut.number;
        report.lost_bytes += loss.bytes;
        report.lost_files = loss.files.keys().map(|file| file.display().to_string()).collect();
        report.lost_names += loss.names;
        report.kept_sectors += loss.kept_sectors;
        report.write(&self.report_directory).context("cannot write the report")?;

        warn!(
            "FAULTY DISK: simulated a power failure; {} bytes and {} names that were not synced \
             are lost, {} unsynced sectors had reached the disk",
            loss.bytes, loss.names, loss.kept_sectors
        );
        Ok(())
    }
}
