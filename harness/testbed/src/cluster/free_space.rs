//! Notices when the results disk, which also holds the nodes' data, is full.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::anyhow;
use splitbrain_record::Event;
use splitbrain_results::{secret, space};

use super::Cluster;
use crate::events::EventLog;
use crate::linux::sandbox;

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
}

impl Cluster {
    /// Waits until the results disk is nearly full, and returns the error to report.
    pub async fn runs_out_of_space(&self) -> anyhow::Error {
        space::poll(|| self.exits.space.check()).await
    }
}
