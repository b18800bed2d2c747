//! The clusters that run alongside the target's own: its services, and the user's commands.
//!
//! Each is a [`Cluster`] on this machine, with its own target description, status and driver. They
//! all share the run's network, event log and process numbering. A service gets its own directory,
//! in which its nodes are `n1` to `nN`. For example, the first node of the service `db` may be n4
//! in the run:
//!
//! ```text
//! services/db/nodes/n1 -> nodes/n4
//! ```

use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Diagnostic;
use splitbrain_targets::{Routes, Target, Topology};

use super::Cluster;
use super::addresses::{self, Site};
use crate::placement::Kind;

/// A service whose addresses have been assigned.
pub(super) struct Service {
    pub(super) name: String,
    pub(super) target: Arc<Target>,
    pub(super) topology: Topology,
    /// The service's own services.
    pub(super) services: Vec<Service>,
}

/// Returns the directory that a service sees as its run directory.
pub(super) fn directory(site: &Site<'_>, name: &str) -> PathBuf {
    site.root.join("services").join(name)
}

fn cannot_link(link: &Path, error: &std::io::Error) -> Diagnostic {
    Diagnostic::new(
        format!("cannot create the symbolic link {}: {error}", link.display()),
        "services and commands need symbolic links; use --out on a file system that has them",
    )
}

impl Service {
    /// Assigns a service's addresses, and creates its directory.
    pub(super) async fn assign(
        name: &str,
        target: Arc<Target>,
        site: &Site<'_>,
    ) -> anyhow::Result<Service> {
        check_network(name, &target, site)?;

        let directory = directory(site, name);
        let mut topology = addresses::assign(&target, site, &directory).await?;
        std::fs::create_dir_all(directory.join("nodes"))?;
        for (process, endpoints) in &topology.nodes {
            symlink(Path::new("../../../nodes").join(process.to_string()), &endpoints.folder)
                .map_err(|error| cannot_link(&endpoints.folder, &error))?;
        }
        let mut services = Vec::new();
        for (inner, target) in target.services() {
            let service =
                Box::pin(Service::assign(&format!("{name}.{inner}"), target.clone(), site)).await?;
            services.push(Service { name: inner.clone(), ..service });
        }
        connect(site, &mut topology, &mut services, true)?;

        Ok(Service { name: name.to_string(), target, topology, services })
    }

    pub(super) fn runs_commands(&self) -> bool {
        self.target.spec().runs_commands()
    }
}

/// Checks that a service can run on the target's network.
fn check_network(name: &str, service: &Target, site: &Site<'_>) -> anyhow::Result<()> {
    let description = service.description();
    if site.placement.0 == Kind::Namespaces
        && let Some(why) = description.needs_shared_network()
    {
        let message = format!("the service `{name}` needs this machine's network, because {why}");
        bail!(Diagnostic::new(message, "add `links: proxies` to the target"));
    }
    if let Some(what) = description.needs_own_networks() {
        site.placement.require_switch(&format!("{what} in the service `{name}`"))?;
    }
    Ok(())
}

/// Opens the proxies that let the target's processes reach the services, and the commands reach
/// everything. With the packet switch, they all use the real addresses instead.
pub(super) fn connect(
    site: &Site<'_>,
    main: &mut Topology,
    services: &mut [Service],
    has_proxies: bool,
) -> anyhow::Result<()> {
    if site.placement.0 == Kind::Namespaces {
        return Ok(());
    }

    let servers = services.iter().filter(|service| !service.runs_commands());
    let mut ports: Vec<_> = servers.flat_map(|service| all_ports(&service.topology)).collect();
    for caller in main.nodes.keys().copied().collect::<Vec<_>>() {
        let dialler = main.parent(caller);
        let routes = route(&ports, |node, port| site.proxies.port_to(dialler, node, port))?;
        main.nodes.entry(caller).and_modify(|endpoints| endpoints.routes = routes);
    }

    ports.extend(all_ports(main).filter(|_| has_proxies));
    for service in services.iter_mut().filter(|service| service.runs_commands()) {
        let commands = service.topology.first();
        let routes =
            route(&ports, |node, port| site.proxies.port_for_commands(commands, node, port))?;
        service.topology.nodes.entry(commands).and_modify(|endpoints| endpoints.routes = routes);
    }
    Ok(())
}

fn all_ports(topology: &Topology) -> impl Iterator<Item = (NodeId, SocketAddr)> {
    topology.nodes.keys().flat_map(|process| topology.ports_of(*process))
}

fn route<E>(
    ports: &[(NodeId, SocketAddr)],
    open: impl Fn(NodeId, SocketAddr) -> Result<SocketAddr, E>,
) -> Result<Routes, E> {
    ports.iter().map(|&(node, port)| Ok((port, open(node, port)?))).collect()
}

impl Cluster {
    /// Returns the cluster that a process belongs to.
    pub(super) fn owner(&self, process: NodeId) -> &Cluster {
        self.with_services()
            .find(|cluster| cluster.topology.nodes.contains_key(&process))
            .unwrap_or(self)
    }

    /// Returns this cluster, and then its services and theirs.
    pub(super) fn with_services(&self) -> std::vec::IntoIter<&Cluster> {
        let mut all = vec![self];
        all.extend(self.services.values().flat_map(|service| service.with_services()));
        all.into_iter()
    }

    /// Returns the target and the addresses that a process is started with.
    pub fn origin_of(&self, process: NodeId) -> (&Target, &Topology) {
        let owner = self.owner(process);
        (&owner.target, &owner.topology)
    }

    /// Returns the services other than the user's commands, with their names.
    pub(super) fn servers(&self) -> impl Iterator<Item = (&String, &Arc<Cluster>)> {
        self.services.iter().filter(|(_, service)| !service.target.spec().runs_commands())
    }

    /// Starts this service, and waits until it has a leader if it needs one.
    pub(super) async fn launch_as_service(&self, name: &str) -> anyhow::Result<()> {
        let launched = async {
            Box::pin(self.launch_all()).await?;
            self.start_polling().await;
            self.await_service().await
        };
        launched.await.with_context(|| format!("the service `{name}` did not start"))
    }

    async fn await_service(&self) -> anyhow::Result<()> {
        let limit = self.target.description().timeouts().start;
        let mut status = self.status();
        let is_ready = tokio::select! {
            ready = tokio::time::timeout(limit, status.wait_for(|status| status.is_ready())) => ready.is_ok(),
            exit = self.exit_before_ready() => bail!(exit),
        };
        if is_ready {
            return Ok(());
        }

        let silent = self.status().borrow().silent_nodes();
        match silent.first() {
            Some(node) => bail!(self.why_not_ready(*node).await),
            None => bail!("its nodes did not agree on a leader within {} s", limit.as_secs()),
        }
    }

    /// Gives the services time to recover from the faults. If a service doesn't recover, it will
    /// show in the processes that use it.
    pub async fn settle_services(&self) {
        for (_, service) in self.servers() {
            let limit = service.target.description().timeouts().settle;
            tokio::time::timeout(limit, service.status().wait_for(|status| status.is_ready()))
                .await
                .ok();
        }
    }
}
