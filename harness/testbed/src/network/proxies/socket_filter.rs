//! Makes a proxy's sockets drop incoming packets, as a firewall would.
//!
//! With `IP_MINTTL` set to 255 (RFC 5082), the kernel discards every segment for a socket before
//! TCP sees it. For example, while `n1->n2` drops packets, we set this option on our sockets to n1.
//! Nothing that n1 sends is acknowledged, so its handshakes, keepalives and retransmissions time
//! out. This needs no privileges.

use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::sockopt::{KeepAlive, TcpKeepIdle};
use nix::sys::socket::{getsockopt, setsockopt};
use nix::{getsockopt_impl, libc, setsockopt_impl, sockopt_impl};
use parking_lot::Mutex;

/// How often we look for a dropped packet. The kernel can't notify us of one.
const DROP_INTERVAL: Duration = Duration::from_millis(10);

/// The `SO_MEMINFO` counters. The last one is `SK_MEMINFO_DROPS`.
type MemoryCounters = [u32; 9];

sockopt_impl!(
    /// The lowest time to live with which a socket accepts IPv4 packets.
    MinimumTtl,
    SetOnly,
    libc::IPPROTO_IP,
    libc::IP_MINTTL,
    usize
);
sockopt_impl!(
    /// The lowest hop limit with which a socket accepts IPv6 packets.
    MinimumHopCount,
    SetOnly,
    libc::IPPROTO_IPV6,
    libc::IPV6_MINHOPCOUNT,
    usize
);
sockopt_impl!(
    /// A socket's memory use and dropped packet count.
    MemoryInfo,
    GetOnly,
    libc::SOL_SOCKET,
    libc::SO_MEMINFO,
    MemoryCounters
);

/// The sockets that receive one link's packets.
#[derive(Clone, Default)]
pub(super) struct SocketFilter(Arc<Mutex<FilterState>>);

#[derive(Default)]
struct FilterState {
    is_dropping: bool,
    sockets: BTreeMap<u64, Socket>,
    last_number: u64,
    /// The total drops that we have collected from the sockets.
    dropped: u64,
}

struct Socket {
    descriptor: Arc<dyn AsFd + Send + Sync>,
    /// Whether the socket drops packets even while the link is open.
    always_drops: bool,
    /// The kernel's count of drops when it was last read; `None` while the socket accepts packets.
    counted: Option<u32>,
}

/// A guard that keeps a socket open and filtered until it is dropped.
pub(super) struct Filtered {
    filter: SocketFilter,
    number: u64,
}

impl SocketFilter {
    pub(super) fn add(&self, descriptor: Arc<dyn AsFd + Send + Sync>) -> Filtered {
        let mut state = self.0.lock();
        let mut socket = Socket { descriptor, always_drops: false, counted: None };
        // Do this even if the link is open, because an accepted socket inherits the option from its
        // listener.
        socket.set_dropping(state.is_dropping);

        state.last_number += 1;
        let number = state.last_number;
        state.sockets.insert(number, socket);
        Filtered { filter: self.clone(), number }
    }

    pub(super) fn set_dropping(&self, is_dropping: bool) {
        let mut state = self.0.lock();
        if state.is_dropping == is_dropping {
            return;
        }

        state.collect_drops();
        state.is_dropping = is_dropping;
        for socket in state.sockets.values_mut().filter(|socket| !socket.always_drops) {
            socket.set_dropping(is_dropping);
            socket.set_probing(!is_dropping);
        }
    }

    /// Returns the number of packets that were dropped so far.
    pub(super) fn dropped(&self) -> u64 {
        let mut state = self.0.lock();
        state.collect_drops();
        state.dropped
    }
}

impl FilterState {
    fn collect_drops(&mut self) {
        self.dropped += self.sockets.values_mut().map(Socket::new_drops).sum::<u64>();
    }
}

impl Socket {
    fn set_dropping(&mut self, is_dropping: bool) {
        if !is_dropping {
            self.counted = None;
        } else if self.counted.is_none() {
            self.counted = Some(self.drops());
        }

        // Only one option applies to the socket's address family. If neither works, the cut will
        // have no evidence.
        let minimum = if is_dropping { 255 } else { 0 };
        setsockopt(&self.descriptor, MinimumTtl, &minimum).ok();
        setsockopt(&self.descriptor, MinimumHopCount, &minimum).ok();
    }

    /// Sends keepalives, to find out whether the node gave up on the connection during a cut. The
    /// other node can't find that out for itself, because the proxy responds to its keepalives.
    fn set_probing(&self, is_probing: bool) {
        setsockopt(&self.descriptor, TcpKeepIdle, &1).ok();
        setsockopt(&self.descriptor, KeepAlive, &is_probing).ok();
    }

    fn drops(&self) -> u32 {
        getsockopt(&self.descriptor, MemoryInfo).map_or(0, |[.., drops]| drops)
    }

    fn new_drops(&mut self) -> u64 {
        let Some(before) = self.counted else { return 0 };
        let now = self.drops();
        self.counted = Some(now);
        now.wrapping_sub(before).into()
    }
}

impl Filtered {
    /// Makes this socket drop packets from now on, even while its link is open.
    pub(super) fn drop_always(&self) {
        let mut state = self.filter.0.lock();
        let socket = state.sockets.get_mut(&self.number).expect("only its guard removes a socket");
        socket.always_drops = true;
        socket.set_dropping(true);
        socket.set_probing(false);
    }

    /// Waits until this socket drops another packet.
    pub(super) async fn await_next_drop(&self) {
        let drops = || self.filter.0.lock().sockets[&self.number].drops();
        let before = drops();
        while drops() == before {
            tokio::time::sleep(DROP_INTERVAL).await;
        }
    }
}

impl Drop for Filtered {
    fn drop(&mut self) {
        let mut state = self.filter.0.lock();
        if let Some(mut socket) = state.sockets.remove(&self.number)
            && socket.counted.is_some()
        {
            state.dropped += socket.new_drops();
            socket.set_dropping(false);
        }
    }
}
