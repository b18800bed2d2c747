//! Assigns a cluster's addresses: where each process listens, and which addresses it uses to reach
//! the others.
//!
//! With the packet switch, nodes connect to each other's real addresses. Without it, we hand out
//! proxy addresses instead. For example, n1 and n3 each get a different address for n2, and both
//! proxies forward to n2's real peer port. That lets us cut off n1 from n2 without affecting n3.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use rand::TryRng as _;
use rand::rngs::SysRng;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Diagnostic;
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::private;
use splitbrain_results::{temporary, url_password};
use splitbrain_targets::description::HostPort;
use splitbrain_targets::{Endpoints, Port, ProcessRole, Target, Topology, template};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::linux::address::RunAddress;
use crate::linux::namespace::Namespace;
use crate::linux::sandbox;
use crate::network::Proxies;
use crate::placement::{Kind, Placement};

/// The client port of a replicated service that names none. Its nodes need the same port, so that one
/// address can move between them.
const SERVICE_PORT: u16 = 9900;

/// What the target's cluster shares with the clusters of its services.
pub(super) struct Site<'a> {
    pub(super) proxies: &'a Proxies,
    pub(super) placement: &'a Placement,
    /// The run's unique name.
    token: String,
    /// The password of every target that does not set its own.
    password: String,
    /// A path to the run directory that needs no quoting. It may be a symlink in `link_directory`.
    pub(super) root: PathBuf,
    pub(super) link_directory: Option<TempDir>,
    /// Whether nodes listen on their `client-port`, because some program may expect them there.
    pub(super) keeps_usual_ports: bool,
}

impl<'a> Site<'a> {
    pub(super) fn new(
        target: &Target,
        proxies: &'a Proxies,
        placement: &'a Placement,
        directory: &RunDirectory,
        token: String,
    ) -> anyhow::Result<Site<'a>> {
        let (root, link_directory) = plain_path(std::path::absolute(directory.path())?)?;
        let is_in_sandbox = sandbox::is_entered();
        let password = if is_in_sandbox { sandbox::PASSWORD.to_string() } else { password()? };
        url_password::exempt(&password);

        Ok(Site {
            proxies,
            placement,
            token: if is_in_sandbox { sandbox::TOKEN.into() } else { token },
            password,
            root,
            link_directory,
            keeps_usual_ports: !target.services().is_empty(),
        })
    }

    /// Returns a target's password, if it has one. A target that needs none gets its first service's,
    /// so that it can log in there.
    fn password_of(&self, target: &Target) -> Option<String> {
        if !target.description().mentions(|name| name == "cluster.password") {
            return target.services().values().find_map(|service| self.password_of(service));
        }
        Some(target.spec().password().unwrap_or_else(|| self.password.clone()))
    }
}

/// Allocates ports for a target's own processes, and opens the proxies between them. Returns the
/// topology, which holds each process's addresses and its directory below `directory`.
pub(super) async fn assign(
    target: &Target,
    site: &Site<'_>,
    directory: &Path,
) -> anyhow::Result<Topology> {
    let Site { proxies, placement, .. } = *site;
    let mut topology = Topology {
        token: site.token.clone(),
        password: site.password_of(target),
        offset: target.offset(),
        sidecars: target.sidecars(),
        kinds: target.kinds().map(|(node, kind)| (node, kind.name.clone())).collect(),
        server_names: server_names(target),
        ..Topology::default()
    };

    if placement.0 == Kind::Namespaces {
        make_namespaces(target, &topology, proxies).await?;
    }

    let mut nodes = BTreeMap::new();
    for node in target.own_processes() {
        nodes.insert(node, allocate_endpoints(target, &topology, site, node)?);
    }

    let mut peer_ports = BTreeMap::new();
    for (&node, endpoints) in &mut nodes {
        endpoints.folder = directory.join("nodes").join(topology.own_name(node).to_string());
        peer_ports.insert(node, open_ports(target, &topology, proxies, node, endpoints)?);
    }

    // Each peer port lists the address that each caller uses for it. Invert that, so that each
    // process knows where to reach the others.
    for (caller, endpoints) in &mut nodes {
        for (&acceptor, port) in &peer_ports {
            if let Some(&address) = port.dialled_by.get(caller) {
                endpoints.dial.insert(acceptor, address);
            }
        }
    }

    topology.nodes = nodes;
    Ok(topology)
}

/// Returns the name that clients ask for at each node that has one.
fn server_names(target: &Target) -> BTreeMap<NodeId, String> {
    let listed = &target.description().client.server_names;
    let addresses = &target.description().external.addresses;

    let name = |index: usize| {
        let own = listed.get(index).filter(|_| listed.len() >= usize::from(target.nodes()));
        own.or(listed.first()).map(String::as_str).or(addresses.get(index).and_then(HostPort::name))
    };
    let nodes = target.initial_nodes().chain(target.spare_nodes()).enumerate();
    nodes.filter_map(|(index, node)| Some((node, name(index)?.to_string()))).collect()
}

/// Creates the network namespaces concurrently. A sidecar doesn't get one, because it runs in its
/// node's namespace.
async fn make_namespaces(
    target: &Target,
    topology: &Topology,
    proxies: &Proxies,
) -> anyhow::Result<()> {
    let mut pending = Vec::new();
    for node in target.own_processes() {
        if topology.parent(node) == node {
            // In a sandbox, the order of these calls decides which node gets which address.
            let address = RunAddress::take()?;
            pending.push((node, spawn_blocking(|| Namespace::with_address(address))));
        }
    }

    for (node, namespace) in pending {
        proxies.set_namespace(node, namespace.await??);
    }
    Ok(())
}

/// Allocates the client and peer ports for the process `node`, and registers it with the proxies
/// unless it is a sidecar. A sidecar shares its parent's network; any other process is its own
/// parent.
fn allocate_endpoints(
    target: &Target,
    topology: &Topology,
    site: &Site<'_>,
    node: NodeId,
) -> anyhow::Result<Endpoints> {
    let proxies = site.proxies;
    let description = target.description();
    let parent = topology.parent(node);
    let namespaces = proxies.namespaces();
    let allocator = namespaces.get(&parent).map_or(proxies.address(), Namespace::address);

    // An external cluster lists its nodes' addresses in order, starting with `n1`.
    let given = description.external.addresses.get(usize::from(node.0) - 1);
    let resolve =
        |it: &HostPort| it.resolve().with_context(|| format!("cannot find the address of {it}"));
    let given = given.map(resolve).transpose()?;
    let client = match given.or(usual_address(target, site, node)?) {
        Some(given) => given,
        None => allocator.port_at(description.launch.host, format!("{node} client"))?,
    };
    // Sidecars and services are numbered after the nodes and spares. They have no separate peer port.
    let peer = if target.is_node(node) && description.has_peer_port() {
        allocator.port_at(description.launch.host, format!("{node} peer"))?
    } else {
        client
    };

    let is_sidecar = parent != node;
    if !is_sidecar {
        proxies.add_node(node, peer, client);
    }
    Ok(Endpoints::at(client, peer))
}

/// Returns a local node's address on its `client-port`, or `None` if the node should get a free
/// port instead.
fn usual_address(
    target: &Target,
    site: &Site<'_>,
    node: NodeId,
) -> anyhow::Result<Option<SocketAddr>> {
    let description = target.description();
    let is_local_node = description.has_own_processes() && target.is_node(node);
    let is_replicated_service = target.spec().role == ProcessRole::Service && target.nodes() > 1;
    let shared = is_replicated_service.then_some(SERVICE_PORT);
    let port = description.containers.client_port(node).or(shared);
    let (Some(port), true) = (port, is_local_node) else { return Ok(None) };

    // A node that is never told its address can only listen on its usual port.
    let is_fixed = !description.mentions(|name| ["client", "client.port"].contains(&name));
    let ip = match site.proxies.namespaces().get(&node) {
        Some(namespace) if is_fixed || site.keeps_usual_ports => namespace.address().ip(),
        None if is_fixed && target.nodes() == 1 => Ipv4Addr::LOCALHOST,
        None if is_fixed => {
            site.placement.require_switch(&format!("`client-port: {port}` for several nodes"))?;
            return Ok(None);
        }
        _ => return Ok(None),
    };

    // Our own requests reach a node at the same address on this machine, so that must be free too.
    let address = SocketAddr::from((ip, port));
    let Err(error) = TcpListener::bind(address) else { return Ok(Some(address)) };
    let why = format!(
        "{} cannot keep its port {port}, which this machine refuses: {error}",
        target.name()
    );
    if is_fixed {
        bail!(Diagnostic::new(why, "free that port, or pass `{client}` to the node"));
    }
    tracing::warn!("{why}");
    Ok(None)
}

/// Opens the proxies in front of the process `node`, and adds the target's extra ports to
/// `endpoints`. Returns the peer port, with the address that each caller dials.
fn open_ports(
    target: &Target,
    topology: &Topology,
    proxies: &Proxies,
    node: NodeId,
    endpoints: &mut Endpoints,
) -> anyhow::Result<Port> {
    let launch = &target.description().launch;
    // A sidecar shares its parent's links, and any other process is its own parent. So a call only
    // crosses a link if the caller has a different parent. We list each of those callers with its
    // parent.
    let parent = topology.parent(node);
    let callers: Vec<(NodeId, NodeId)> = target
        .own_processes()
        .map(|caller| (caller, topology.parent(caller)))
        .filter(|(_, callers_parent)| *callers_parent != parent)
        .collect();

    let peer = open_port(proxies, parent, endpoints.peer, &callers)?;
    endpoints.advertised = Some(peer.advertised);

    let namespaces = proxies.namespaces();
    let namespace = namespaces.get(&parent);
    // Make the client port inside the namespace reachable for the harness's own requests.
    if namespace.is_some() {
        open_port(proxies, parent, endpoints.client, &callers)?;
    }

    let allocator = namespace.map_or(proxies.address(), Namespace::address);
    for name in &launch.ports {
        let listen = allocator.port_at(launch.host, format!("{node} {name}"))?;
        endpoints.ports.insert(name.clone(), open_port(proxies, parent, listen, &callers)?);
    }
    Ok(peer)
}

/// Opens the proxies in front of `acceptor`'s port `listen`. `callers` are the processes that may
/// connect, each paired with the node it belongs to.
fn open_port(
    proxies: &Proxies,
    acceptor: NodeId,
    listen: SocketAddr,
    callers: &[(NodeId, NodeId)],
) -> anyhow::Result<Port> {
    let mut port = Port { listen, advertised: listen, dialled_by: BTreeMap::new() };
    let has_namespace = proxies.namespaces().contains_key(&acceptor);
    if has_namespace {
        proxies.open_admin_port(acceptor, listen)?;
    } else {
        port.advertised = proxies.advertised_port_to(acceptor, listen)?;
    }

    for &(process, dialler) in callers {
        let dial =
            if has_namespace { listen } else { proxies.port_to(dialler, acceptor, listen)? };
        port.dialled_by.insert(process, dial);
    }
    Ok(port)
}

/// Returns 128 random bits in hexadecimal. We don't derive them from the seed, because reports
/// publish the seed.
pub(super) fn password() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    SysRng.try_fill_bytes(&mut bytes).context("cannot get random bytes from the kernel")?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}

/// Returns a path to `directory` that needs no quoting: either the real path, or a symlink in a
/// temporary directory.
///
/// Targets put `{folder}` into configuration files of any syntax, into `LD_PRELOAD` and into shell
/// variables, and a store's scripts may pass it on. No quoting would be right in all of these
/// places.
fn plain_path(directory: PathBuf) -> anyhow::Result<(PathBuf, Option<TempDir>)> {
    if template::is_plain(&directory) {
        return Ok((directory, None));
    }

    let (link, holder) = link_temporarily(&directory)
        .map_err(temporary::unusable)
        .with_context(|| format!("cannot create a temporary link to {}", directory.display()))?;
    Ok((link, Some(holder)))
}

/// Returns a link to `directory` whose path needs no quoting, and the temporary directory that holds it.
fn link_temporarily(directory: &Path) -> std::io::Result<(PathBuf, TempDir)> {
    let temporary = std::env::temp_dir();
    let is_usable = temporary.is_absolute() && template::is_plain(&temporary);
    let parent = if is_usable { temporary.as_path() } else { Path::new("/tmp") };

    let holder = tempfile::Builder::new().prefix("splitbrain-").tempdir_in(parent)?;
    std::fs::set_permissions(holder.path(), Permissions::from_mode(private::directory_mode()))?;

    let link = holder.path().join("run");
    symlink(directory, &link)?;
    Ok((link, holder))
}
