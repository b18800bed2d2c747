//! Tracks whether the nodes are listening on their ports, so that a proxy refuses connections
//! whenever its node would.
//!
//! The kernel has no event for this, and a probing connection would show up in the store's logs. So
//! we poll each port in the socket table, which takes microseconds. For example, when a restarted
//! n1 opens its port, we notice within about 10 ms, and its proxies start accepting again.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::SharedState;
use crate::network::diag::SockDiag;

/// How often we check a closed port.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// We only check an open port once in this many rounds. A kill or a refused connection also
/// triggers a check.
const OPEN_PORT_ROUNDS: u64 = 10;

/// The nodes' real ports. A port that we don't track counts as open.
#[derive(Default)]
pub(super) struct Upstreams(Mutex<BTreeMap<SocketAddr, Port>>);

struct Port {
    is_open: watch::Sender<bool>,
    /// The socket table to look for the listener in, if the port is on this machine.
    table: Option<SockDiag>,
}

impl Default for Port {
    fn default() -> Port {
        Port { is_open: watch::Sender::new(true), table: None }
    }
}

impl Port {
    fn set_open(&self, is_open: bool) {
        self.is_open.send_if_modified(|known| std::mem::replace(known, is_open) != is_open);
    }
}

impl Upstreams {
    /// Subscribes to whether a node is listening on this address.
    pub(super) fn watch(&self, address: SocketAddr) -> watch::Receiver<bool> {
        self.0.lock().entry(address).or_default().is_open.subscribe()
    }

    pub(super) fn follow(&self, address: SocketAddr, table: SockDiag) {
        self.0.lock().entry(address).or_default().table = Some(table);
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.0.lock().keys().copied().collect()
    }

    /// Checks all tracked ports now.
    pub(super) fn refresh(&self) -> io::Result<()> {
        self.look_up(true)
    }

    fn look_up(&self, includes_open: bool) -> io::Result<()> {
        for (address, port) in self.0.lock().iter_mut() {
            let SocketAddr::V4(address) = address else { continue };
            let Some(table) = &mut port.table else { continue };

            if includes_open || !*port.is_open.borrow() {
                let is_open = table.listens(*address)?;
                port.set_open(is_open);
            }
        }
        Ok(())
    }
}

/// Checks the tracked ports regularly, for as long as the proxies exist.
pub(super) async fn poll(shared: Weak<SharedState>) {
    for round in 1_u64.. {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };

        let includes_open = round.is_multiple_of(OPEN_PORT_ROUNDS);
        if let Err(error) = shared.upstreams.look_up(includes_open) {
            let why = format!("cannot tell whether the nodes are listening: {error}");
            shared.exhausted.get_or_init(|| why);
            return;
        }
    }
}
