//! Assigns the addresses of a cluster: where each process listens, and where it connects to the others.
//!
//! On a switch, nodes connect to each other's real addresses. Otherwise they are given those of proxies.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rand::TryRng as _;
use rand::rngs::SysRng;
use splitbrain_workloads::operation::NodeId;
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::results::directory::RunDirectory;
use crate::store::{Endpoints, Port, Target, Topology, template};
use crate::testbed::local::namespace::Namespace;
use crate::testbed::network::Proxies;
use crate::testbed::placement::{Kind, Placement};

/// Allocates the ports of every process, and opens the proxies between them.
pub(super) async fn assign(
    target: &Target,
    proxies: &Proxies,
    directory: &RunDirectory,
    token: String,
    placement: &Placement,
) -> anyhow::Result<Topology> {
    let description = target.description();
    let (members, has_peer_port) = (target.nodes() + target.spares(), description.has_peer_port());
    let (root, link_directory) = plain_path(std::path::absolute(directory.path())?)?;
    let password =
        description.mentions(|name| name == "cluster.password").then(password).transpose()?;
    let sidecars = target.sidecars();
    let kinds = target.kinds().map(|(node, kind)| (node, kind.name.clone())).collect();
    let mut topology =
        Topology { token, password, link_directory, sidecars, kinds, ..Topology::default() };

    if placement.0 == Kind::Namespaces {
        let owners =
            NodeId::first(target.processes()).filter(|node| topology.owner(*node) == *node);
        let pending: Vec<_> = owners.map(|node| (node, spawn_blocking(Namespace::make))).collect();
        for (node, namespace) in pending {
            proxies.set_namespace(node, namespace.await??);
        }
    }
    let namespaces = proxies.namespaces();

    let mut nodes = BTreeMap::new();
    for node in NodeId::first(target.processes()) {
        let owner = topology.owner(node);
        let namespace = namespaces.get(&owner);
        let address = namespace.map_or(proxies.address(), Namespace::address);
        let client = match description.external.addresses.get(usize::from(node.0) - 1) {
            Some(given) => *given,
            None => address.port_at(description.launch.host, format!("{node} client"))?,
        };
        let has_one_port = !has_peer_port || node.0 > members;
        let peer = if has_one_port {
            client
        } else {
            address.port_at(description.launch.host, format!("{node} peer"))?
        };
        // The links of a sidecar are those of its node.
        if owner == node {
            proxies.add_node(node, peer, client);
        }
        nodes.insert(node, Endpoints::at(client, peer));
    }
    let mut dials = Vec::new();
    for (&node, endpoints) in &mut nodes {
        endpoints.folder = root.join(directory.node(node).strip_prefix(directory.path())?);
        let owner = topology.owner(node);
        let callers = NodeId::first(target.processes()).map(|other| (other, topology.owner(other)));
        let callers: Vec<_> = callers.filter(|(_, of)| *of != owner).collect();
        let peer = open_port(proxies, owner, endpoints.peer, &callers)?;
        endpoints.advertised = Some(peer.advertised);
        dials.push((node, peer.dialled_by));
        let namespace = namespaces.get(&owner);
        if namespace.is_some() {
            open_port(proxies, owner, endpoints.client, &callers)?;
        }
        let address = namespace.map_or(proxies.address(), Namespace::address);
        for name in &description.launch.ports {
            let listen = address.port_at(description.launch.host, format!("{node} {name}"))?;
            endpoints.ports.insert(name.clone(), open_port(proxies, owner, listen, &callers)?);
        }
    }
    for (node, endpoints) in &mut nodes {
        let own = dials.iter().filter_map(|(other, by)| Some((*other, *by.get(node)?)));
        endpoints.dial = own.collect();
    }
    topology.nodes = nodes;
    Ok(topology)
}

/// Opens the proxies in front of the port `listen` of the node `acceptor`. `callers` are the
/// processes that may connect, each with the node that it belongs to.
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

/// Returns 128 random bits in hexadecimal. They do not come from the seed, which reports publish.
pub(super) fn password() -> anyhow::Result<String> {
    let mut bytes = [0; 16];
    SysRng.try_fill_bytes(&mut bytes).context("the kernel gives no random bytes")?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}

/// Returns a path to `directory` that needs no quoting: its own, or a link in a temporary directory.
///
/// Descriptions put `{folder}` into configuration files of any syntax, into `LD_PRELOAD` and into shell
/// variables, and the scripts of stores pass it on. No quoting would be right in all of these places.
fn plain_path(directory: PathBuf) -> anyhow::Result<(PathBuf, Option<TempDir>)> {
    if template::is_plain(&directory) {
        return Ok((directory, None));
    }
    let temporary =
        Some(std::env::temp_dir()).filter(|path| path.is_absolute() && template::is_plain(path));
    let link = || -> std::io::Result<_> {
        let parent = temporary.as_deref().unwrap_or(Path::new("/tmp"));
        let holder = tempfile::Builder::new().prefix("splitbrain-").tempdir_in(parent)?;
        // Some stores run as a user of their own.
        std::fs::set_permissions(holder.path(), Permissions::from_mode(0o755))?;
        let link = holder.path().join("run");
        symlink(&directory, &link)?;
        Ok((link, Some(holder)))
    };
    link().with_context(|| format!("cannot make a temporary link to {}", directory.display()))
}
