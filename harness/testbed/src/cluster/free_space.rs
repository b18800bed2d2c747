//! Notices when the results disk, which also holds the nodes' data, is full.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::anyhow;
use splitbrain_record::Event;
use splitbrain_results::{secret, space};

use super::Cluster;
use crate::clock::tick;
use crate::events::EventLog;
use crate::linux::sandbox;

/// The time between two checks of a disk that could fill up soon, and of any other disk.
const INTERVAL_WHEN_TIGHT: Duration = Duration::from_millis(20);
const INTERVAL: Duration = Duration::from_millis(200);

/// Remembers whether the disk was ever full, because a node may exit as a result even after space
/// is freed.
pub(super) struct FreeSpace {
    directory: PathBuf,
    events: Arc<EventLog>,
    first_error: OnceLock<String>,
}

impl FreeSpace {
    pub(super) fn new(directory: &Path, events: Arc<EventLog>) -> FreeSpace {
        FreeSpace { directory: directory.into(), events, first_error: OnceLock::new() }
    }

    /// Fails if the disk is full now or was during an earlier call. We record the first failure
    /// immediately, so that it appears in the event log before its consequences.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let on_disk = space::require_to_continue(&self.directory);
        if let Err(error) = on_disk.and_then(|()| sandbox::require_free_memory()) {
            self.first_error.get_or_init(|| {
                let message = secret::masked(&format!("{error:#}"));
                self.events.emit(Event::Aborted(message.clone()));
                message
            });
        }
        self.first_error.get().map_or(Ok(()), |message| Err(anyhow!("{message}")))
    }

    fn interval(&self) -> Duration {
        // A sandbox also has small file systems in memory.
        let is_tight = sandbox::is_entered() || space::time_to_fill(&self.directory) < INTERVAL;
        if is_tight { INTERVAL_WHEN_TIGHT } else { INTERVAL }
    }
}

impl Cluster {
    /// Waits until the results disk is nearly full, and returns the error to report.
    pub async fn runs_out_of_space(&self) -> anyhow::Error {
        loop {
            tick(self.exits.space.interval()).await;
            if let Err(error) = self.exits.space.check() {
                return error;
            }
        }
    }
}
