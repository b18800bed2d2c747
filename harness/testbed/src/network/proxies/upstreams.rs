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
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout_at;

use super::SharedState;
use crate::clock::{next_tick, tick};
use crate::linux::namespace::Namespace;
use crate::network::diag::SockDiag;

/// How often we check a closed port.
const CLOSED_INTERVAL: Duration = Duration::from_millis(10);

/// How often we check an open port. A kill or a refused connection also triggers a check.
const OPEN_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes' real ports. A port that we don't track counts as open.
#[derive(Default)]
pub(super) struct Upstreams {
    ports: Mutex<BTreeMap<SocketAddr, Port>>,
    has_closed_port: watch::Sender<bool>,
}

struct Port {
    is_open: watch::Sender<bool>,
    /// The socket table to look for the listener in, if the port is on this machine.
    table: Option<SockDiag>,
    namespace: Option<Namespace>,
}

impl Default for Port {
    fn default() -> Port {
        Port { is_open: watch::Sender::new(true), table: None, namespace: None }
    }
}

/// Sets a flag, and wakes its receivers only if that changes it.
fn set(flag: &watch::Sender<bool>, value: bool) {
    flag.send_if_modified(|known| std::mem::replace(known, value) != value);
}

impl Upstreams {
    /// Subscribes to whether a node is listening on this address.
    pub(super) fn watch(&self, address: SocketAddr) -> watch::Receiver<bool> {
        self.ports.lock().entry(address).or_default().is_open.subscribe()
    }

    pub(super) fn follow(
        &self,
        address: SocketAddr,
        table: SockDiag,
        namespace: Option<Namespace>,
    ) {
        let mut ports = self.ports.lock();
        let port = ports.entry(address).or_default();
        port.table = Some(table);
        port.namespace = namespace;
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.ports.lock().keys().copied().collect()
    }

    /// Checks all tracked ports now.
    pub(super) fn refresh(&self) -> io::Result<()> {
        self.look_up(true)
    }

    fn look_up(&self, includes_open: bool) -> io::Result<()> {
        let mut ports = self.ports.lock();
        for (address, port) in ports.iter_mut() {
            let address =
                port.namespace.as_ref().map_or(*address, |namespace| namespace.locate(*address));
            let SocketAddr::V4(address) = address else { continue };
            let Some(table) = &mut port.table else { continue };

            if includes_open || !*port.is_open.borrow() {
                let is_open = table.listens(address)?;
                set(&port.is_open, is_open);
            }
        }

        set(&self.has_closed_port, ports.values().any(|port| !*port.is_open.borrow()));
        Ok(())
    }
}

/// Checks the tracked ports regularly, for as long as the proxies exist.
pub(super) async fn poll(shared: Weak<SharedState>) {
    let subscribed = shared.upgrade().map(|shared| shared.upstreams.has_closed_port.subscribe());
    let Some(mut has_closed_port) = subscribed else { return };

    let mut open_ports_due = Instant::now() + OPEN_INTERVAL;
    loop {
        let port_closes = has_closed_port.wait_for(|has_closed| *has_closed);
        let is_any_closed = timeout_at(open_ports_due.into(), port_closes).await.is_ok();
        if is_any_closed {
            tick(CLOSED_INTERVAL).await;
        }
        let Some(shared) = shared.upgrade() else { return };

        let now = Instant::now();
        let includes_open = now >= open_ports_due;
        if includes_open {
            open_ports_due = next_tick(now, OPEN_INTERVAL);
        }
        if let Err(error) = shared.upstreams.look_up(includes_open) {
            let why = format!("cannot tell whether the nodes are listening: {error}");
            shared.exhausted.get_or_init(|| why);
            return;
        }
    }
}
