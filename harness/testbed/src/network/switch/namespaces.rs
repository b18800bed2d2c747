//! The switch between the network namespaces on one machine.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, NetworkFinding};

use super::abstract_sockets::Decoys;
use super::refusals::Refusals;
use super::{Station, Switch};
use crate::clock::tick;
use crate::linux::namespace::Namespace;
use crate::network::diag::SockDiag;
use crate::network::{LinkChange, LinkEvidence, Links, ReplyBreakpoints};

/// How often we check for refused connections.
const REFUSALS_INTERVAL: Duration = Duration::from_millis(500);

/// A switch with one port for each namespace.
pub struct NamespaceSwitch {
    switch: Switch,
    socket_tables: Mutex<Vec<SockDiag>>,
    refusals: Arc<Mutex<Refusals>>,
    namespaces: BTreeMap<NodeId, Namespace>,
    decoys: Mutex<Decoys>,
}

impl NamespaceSwitch {
    /// Connects the namespaces until the result is dropped. Must be called inside an async runtime.
    pub fn start(namespaces: &BTreeMap<NodeId, Namespace>) -> io::Result<NamespaceSwitch> {
        let mut ports = Vec::new();
        let mut stations = Vec::new();
        let mut socket_tables = Vec::new();
        for (&node, namespace) in namespaces {
            stations.push(Station {
                node,
                port: ports.len(),
                mac: namespace.mac(),
                diverted: Vec::new(),
            });
            ports.push(namespace.port()?);
            socket_tables.push(SockDiag::inside(namespace)?);
        }

        let refusals = Arc::new(Mutex::new(Refusals::open(namespaces)?));
        tokio::spawn(watch(Arc::downgrade(&refusals)));

        let switch = Switch::start(ports, stations)?;
        Ok(NamespaceSwitch {
            switch,
            socket_tables: Mutex::new(socket_tables),
            refusals,
            namespaces: namespaces.clone(),
            decoys: Mutex::default(),
        })
    }
}

async fn watch(refusals: Weak<Mutex<Refusals>>) {
    // We can ignore errors here. If one persists, the final update in `findings` reports it.
    while refusals.upgrade().is_some_and(|refusals| refusals.lock().update().is_ok()) {
        tick(REFUSALS_INTERVAL).await;
    }
}

#[async_trait]
impl Links for NamespaceSwitch {
    async fn change(&self, links: &[Link], change: LinkChange) -> anyhow::Result<()> {
        self.switch.change(links, change).await
    }

    fn traffic(&self, link: Link) -> Option<LinkEvidence> {
        self.switch.traffic(link)
    }

    fn backoff(&self) -> anyhow::Result<Duration> {
        let mut longest = Duration::ZERO;
        for table in self.socket_tables.lock().iter_mut() {
            longest = longest.max(table.backoff(|_| true)?);
        }
        Ok(longest)
    }

    fn check(&self) -> anyhow::Result<()> {
        self.switch.check()?;
        self.decoys.lock().check()
    }

    fn nodes_started(&self) -> anyhow::Result<()> {
        *self.decoys.lock() = Decoys::place(&self.namespaces)?;
        Ok(())
    }

    fn watch_requests(&self, breakpoints: &Arc<ReplyBreakpoints>) {
        self.switch.watch_requests(breakpoints);
    }

    fn findings(&self) -> anyhow::Result<Vec<NetworkFinding>> {
        let mut refusals = self.refusals.lock();
        refusals.update()?;
        Ok([refusals.findings(), self.switch.findings()?].concat())
    }
}
