//! Tracks when we last heard from each peer, and when it reconnects.
//!
//! A link's sending end never receives anything, so it needs this to detect a half-open connection
//! (RFC 793, section 3.4). `listen.rs` writes it, and `link.rs` reads it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::types::NodeId;

#[derive(Debug)]
pub(crate) struct Liveness {
    since: Instant,
    /// When the last frame arrived, by [`Liveness::now`]; 0 for never.
    heard: AtomicU64,
    /// The number of connections that the peer has opened.
    dialled: watch::Sender<u64>,
}

impl Default for Liveness {
    fn default() -> Self {
        let (dialled, _) = watch::channel(0);
        Liveness { since: Instant::now(), heard: AtomicU64::new(0), dialled }
    }
}

impl Liveness {
    pub(super) fn on_frame(&self) {
        self.heard.store(self.now(), Relaxed);
    }

    pub(super) fn dialled(&self) {
        self.dialled.send_modify(|count| *count += 1);
    }

    pub(super) fn watch_dials(&self) -> watch::Receiver<u64> {
        self.dialled.subscribe()
    }

    pub(super) fn heard(&self) -> u64 {
        self.heard.load(Relaxed)
    }

    /// Microseconds since this value was created; never 0.
    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.since.elapsed().as_micros()).unwrap_or(u64::MAX).max(1)
    }
}

/// Each peer's liveness. We never remove entries, but `listen.rs` limits their number.
#[derive(Clone, Debug, Default)]
pub(crate) struct LivenessTable(Arc<Mutex<BTreeMap<NodeId, Arc<Liveness>>>>);

impl LivenessTable {
    pub(crate) fn get_or_insert(&self, node: NodeId) -> Arc<Liveness> {
        let mut liveness = self.0.lock();
        Arc::clone(liveness.entry(node).or_default())
    }
}
