//! The proxies' state for one directed link: whether bytes may pass, and the link's counters.

use std::io;

use parking_lot::{Mutex, MutexGuard, RwLock};
use splitbrain_record::{Link, Party};
use tokio::sync::watch;

use super::socket_filter::SocketFilter;
use crate::network::cuts::Cuts;
use crate::network::link_profile::Shaper;
use crate::network::{CutAction, LinkEvidence};

/// The state of one directed link.
pub(super) struct LinkState {
    link: Link,
    /// Every write takes the read lock, so a cut waits for any writes in progress.
    cuts: RwLock<Cuts>,
    /// The cut's action, or `None` while the link is open.
    action: watch::Sender<Option<CutAction>>,
    /// The sockets that are connected to the link's sender.
    pub(super) filter: SocketFilter,
    shaper: Mutex<Shaper>,
    counters: Mutex<LinkEvidence>,
    /// Every connection over this link subscribes to this channel. We replace the channel when we
    /// close the connections.
    disconnects: Mutex<watch::Sender<Option<Disconnect>>>,
    /// Notifies half-open connections when the fault is healed.
    pub(super) half_open_ends: watch::Sender<()>,
}

/// How a fault breaks connections.
#[derive(Clone, Debug)]
pub(super) enum Disconnect {
    /// Both ends are reset.
    Reset,
    /// One end is reset. The other end receives nothing, until it sends something after the heal.
    HalfOpen {
        /// The party whose end is reset.
        by: Party,
        /// Signaled when the fault is healed.
        healed: watch::Receiver<()>,
    },
}

impl LinkState {
    pub(super) fn new(link: Link) -> LinkState {
        LinkState {
            link,
            cuts: RwLock::default(),
            action: watch::Sender::new(None),
            filter: SocketFilter::default(),
            shaper: Mutex::default(),
            counters: Mutex::default(),
            disconnects: Mutex::default(),
            half_open_ends: watch::Sender::new(()),
        }
    }

    pub(super) fn link(&self) -> Link {
        self.link
    }

    /// Runs one non-blocking write, or returns `None` if the link is cut.
    pub(super) fn pass(
        &self,
        write: impl FnOnce() -> io::Result<usize>,
    ) -> Option<io::Result<usize>> {
        let cuts = self.cuts.read();
        if cuts.action().is_some() {
            return None;
        }
        Some(write().inspect(|bytes| self.counters().count_passed(*bytes)))
    }

    pub(super) fn action(&self) -> Option<CutAction> {
        self.cuts.read().action()
    }

    pub(super) fn drops_packets(&self) -> bool {
        self.cuts.read().drops_packets()
    }

    /// Subscribes to [`LinkState::action`].
    pub(super) fn watch(&self) -> watch::Receiver<Option<CutAction>> {
        self.action.subscribe()
    }

    /// Adds or removes a cut.
    pub(super) fn change_cuts(&self, change: impl FnOnce(&mut Cuts)) {
        let mut cuts = self.cuts.write();
        change(&mut cuts);
        self.filter.set_dropping(cuts.drops_packets());
        self.action.send_replace(cuts.action());
    }

    pub(super) fn shaper(&self) -> MutexGuard<'_, Shaper> {
        self.shaper.lock()
    }

    pub(super) fn counters(&self) -> MutexGuard<'_, LinkEvidence> {
        self.counters.lock()
    }

    pub(super) fn evidence(&self) -> LinkEvidence {
        let counters = *self.counters();
        LinkEvidence { dropped: counters.dropped + self.filter.dropped(), ..counters }
    }

    /// Subscribes to faults that break this link's connections. A connection must keep the receiver
    /// until it is closed or half open.
    pub(super) fn disconnects(&self) -> watch::Receiver<Option<Disconnect>> {
        self.disconnects.lock().subscribe()
    }

    /// Tells every connection over this link to disconnect. The returned sender closes once they
    /// all have.
    pub(super) fn end(&self, how: Disconnect) -> watch::Sender<Option<Disconnect>> {
        let mut disconnects = self.disconnects.lock();
        let old = std::mem::replace(&mut *disconnects, watch::Sender::new(None));
        old.send_replace(Some(how));
        old
    }
}
