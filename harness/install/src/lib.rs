//! Installs stores and their drivers into the user's data directory, without root.
//!
//! A shipped suite says what it needs through its targets' `package` and `driver`. [`Plan::new`]
//! turns that into [`Step`]s without changing anything, and an [`Installer`] executes them. The
//! last step for each store starts it, and only then does the store count as installed (see
//! [`installed`](splitbrain_targets::installed)).
//!
//! For example, `splitbrain install etcd@3.6` looks up the newest 3.6.x release, unpacks it, and
//! starts and stops an etcd cluster. If the cluster doesn't come up, we remove the directory again.
//!
//! - `recipe` reads each store's `install.yaml`, which says where its programs come from.
//! - `debian` and `registry` download them, and `unpack` puts a package together.
//! - `drivers` builds the drivers from the embedded sources.
//! - `tools` finds the package managers, and `runner` runs them under the reaper.

mod debian;
mod drivers;
mod plan;
mod recipe;
mod registry;
mod runner;
mod tools;
mod unpack;

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_record::Diagnostic;

pub use self::plan::{Plan, Scope, Step};
pub use self::runner::Interrupted;

use splitbrain_runner::pool::Pool;
use splitbrain_runner::probe::cluster;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::installed::Installation;

use self::runner::Runner;

/// Executes a plan's steps. When dropped, it removes any store that has not passed its check.
pub struct Installer<'a> {
    pool: &'a Pool,
    runner: Runner<'a>,
    data: PathBuf,
    /// The store that we just unpacked, which the next step will check.
    on_trial: Option<Installation>,
    _lock: File,
}

impl<'a> Installer<'a> {
    /// Creates and locks the data directory. If another installation holds the lock, we call
    /// `on_wait` and wait. `on_output` receives the running tool's latest output line.
    ///
    /// # Errors
    ///
    /// Fails if the directory cannot be written, or with [`Interrupted`] after a signal.
    pub fn new(
        pool: &'a Pool,
        data: &Path,
        on_wait: &dyn Fn(),
        on_output: &'a dyn Fn(&str),
    ) -> anyhow::Result<Installer<'a>> {
        let lock = lock(data, pool, on_wait)?;
        let runner = Runner::new(pool, data, on_output)?;
        Ok(Installer { pool, runner, data: data.into(), on_trial: None, _lock: lock })
    }

    /// Returns the file that holds the running tool's output.
    pub fn log(&self) -> PathBuf {
        self.runner.log()
    }

    /// Executes one step. Returns the store's name and version if this step completed its
    /// installation.
    ///
    /// # Errors
    ///
    /// [`Interrupted`] after a signal, a usage error for an unknown version, or the reason why the
    /// step failed.
    pub fn execute(&mut self, step: &Step) -> anyhow::Result<Option<String>> {
        if self.pool.signals.is_interrupted() {
            bail!(Interrupted);
        }

        match step {
            Step::Tool(tool) => tool.install(&self.runner, &self.data)?,
            Step::Drivers(names) => drivers::build(names, &self.runner, &self.data)?,
            Step::Unpack(request) => {
                assert!(self.on_trial.is_none(), "a check follows each unpacked store");
                self.on_trial = unpack::unpack(request, &self.runner, &self.data)?;
                if let Some(installation) = &self.on_trial {
                    installation.begin_trial();
                }
            }
            Step::Check(run) => return self.check(run).map(Some),
        }
        Ok(None)
    }

    /// Starts and stops a cluster to check that the store works, and then commits the installation.
    fn check(&mut self, run: &PlannedRun) -> anyhow::Result<String> {
        let started = cluster::identify(self.pool, run);
        if self.pool.signals.is_interrupted() {
            bail!(Interrupted);
        }
        let store = started?;

        if let Some(installation) = &self.on_trial {
            let directory = installation.directory.display();
            installation.commit().with_context(|| format!("cannot write to {directory}"))?;
        }
        self.on_trial = None;
        Ok(store)
    }
}

impl Drop for Installer<'_> {
    fn drop(&mut self) {
        // This only frees space: without its manifest, a directory is not an installation.
        if let Some(installation) = &self.on_trial {
            fs::remove_dir_all(&installation.directory).ok();
        }
    }
}

/// Locks the data directory, so that a second installer can't remove the files that we are
/// unpacking.
fn lock(data: &Path, pool: &Pool, on_wait: &dyn Fn()) -> anyhow::Result<File> {
    let unwritable = |error| {
        let help = "set XDG_DATA_HOME to a directory that you can write to";
        Diagnostic::new(format!("cannot write to {}: {error}", data.display()), help)
    };
    fs::create_dir_all(data).map_err(unwritable)?;
    let file = File::create(data.join("lock")).map_err(unwritable)?;

    // We poll, because a blocking lock would ignore Ctrl-C.
    let announcement = Once::new();
    while !pool.signals.is_interrupted() {
        match file.try_lock() {
            Ok(()) => return Ok(file),
            Err(TryLockError::Error(error)) => bail!(unwritable(error)),
            Err(TryLockError::WouldBlock) => announcement.call_once(on_wait),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    bail!(Interrupted)
}

/// Creates an empty directory, replacing anything that an earlier attempt left there.
fn create_empty(directory: &Path) -> anyhow::Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)
            .with_context(|| format!("cannot remove {}", directory.display()))?;
    }
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))
}
