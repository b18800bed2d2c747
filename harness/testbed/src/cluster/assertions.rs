//! Follows every node's assertion files.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_record::Reporter;
use tokio::task::spawn_blocking;

use super::Cluster;
use crate::assertions::{Assertions, Writer};

/// How often we read the files. An assertion's timestamp can be late by this much.
const INTERVAL: Duration = Duration::from_millis(100);

impl Cluster {
    /// Returns the run's assertion reader.
    pub fn assertions(&self) -> Arc<Assertions> {
        self.assertions.clone()
    }

    /// Reads the nodes' assertions as they are written. [`Cluster::stop`] reads the rest.
    pub async fn watch_assertions(&self) -> Infallible {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.read_assertions(false).await;
        }
    }

    /// Reads the nodes' new assertions. Set `have_exited` if the nodes are gone and their files are
    /// complete.
    pub async fn read_assertions(&self, have_exited: bool) {
        let assertions = self.assertions();
        let files = self.assertion_files.clone();
        let read = move || {
            for (node, tails) in files.lock().iter_mut() {
                for (_, tail) in tails.all() {
                    let state = if have_exited { Writer::Killed } else { Writer::Running };
                    assertions.read(tail, Reporter::Node(*node), state);
                }
            }
        };
        spawn_blocking(read).await.expect("reading does not panic");
    }
}
