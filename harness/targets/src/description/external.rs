//! The target keys for an external cluster.

use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{DeserializeFromStr, SerializeDisplay};
use splitbrain_history::InvalidValue;

use super::Kubernetes;

/// The keys for nodes that another program starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct External {
    /// The client addresses of an external cluster, which splitbrain does not start, such as
    /// `db1.example:6379` or `[::1]:6379`.
    pub addresses: Vec<HostPort>,
    /// Instead of `addresses`: a connection string for each node, to which the driver connects directly.
    pub urls: Vec<String>,
    /// Instead of `addresses`: pods that run on Kubernetes.
    pub kubernetes: Option<Kubernetes>,
    /// The command that starts an external node.
    pub start: Option<String>,
    /// The command that kills an external node.
    pub kill: Option<String>,
    /// The command that pauses an external node.
    pub pause: Option<String>,
    /// The command that resumes an external node.
    pub resume: Option<String>,
    /// The command that prints an ID for an external node's current process, such as a container
    /// ID, on its standard output. It prints nothing if the node has no process. A changed ID
    /// proves a kill.
    pub process: Option<String>,
    /// The command that succeeds only while an external node is paused.
    pub paused: Option<String>,
    /// The command that prints an external node's log.
    pub logs: Option<String>,
}

/// A host name or an IP address, and a port.
#[derive(Clone, Debug, PartialEq, Eq, SerializeDisplay, DeserializeFromStr, JsonSchema)]
#[schemars(with = "String", inline)]
pub enum HostPort {
    /// An IP address.
    Address(SocketAddr),
    /// A name, which we resolve at the start of each run.
    Named(String, u16),
}

impl HostPort {
    /// Returns the host's name, if it has one.
    pub fn name(&self) -> Option<&str> {
        match self {
            HostPort::Address(_) => None,
            HostPort::Named(name, _) => Some(name),
        }
    }

    /// Returns whether the host is certainly this machine.
    pub fn is_loopback(&self) -> bool {
        match self {
            HostPort::Address(address) => address.ip().is_loopback(),
            HostPort::Named(name, _) => name == "localhost",
        }
    }

    /// Blocks while it looks up the name. Among several addresses, it prefers one that accepts connections.
    pub fn resolve(&self) -> io::Result<SocketAddr> {
        let mut all: Vec<SocketAddr> = self.to_string().to_socket_addrs()?.collect();
        all.sort_by_key(SocketAddr::is_ipv6);

        let accepts =
            |it: &&SocketAddr| TcpStream::connect_timeout(it, Duration::from_secs(2)).is_ok();
        let open = if all.len() > 1 { all.iter().find(accepts) } else { None };
        open.or(all.first()).copied().ok_or(io::ErrorKind::NotFound.into())
    }
}

impl FromStr for HostPort {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<HostPort, InvalidValue> {
        let named = || {
            let (name, port) = text.rsplit_once(':')?;
            let is_name = name.contains(|c: char| c.is_ascii_alphabetic())
                && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
            Some(HostPort::Named(name.to_lowercase(), port.parse().ok().filter(|_| is_name)?))
        };
        let expected = "a host and a port, such as `db1.example:6379` or `[::1]:6379`";
        let address = text.parse().ok().map(HostPort::Address);
        address.or_else(named).ok_or_else(|| InvalidValue::new(expected, text))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HostPort::Address(address) => address.fmt(f),
            HostPort::Named(name, port) => write!(f, "{name}:{port}"),
        }
    }
}
