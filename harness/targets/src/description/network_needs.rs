//! Works out what a target needs from the network between its nodes.
//!
//! For example, a store that uses `{others.peer}` connects to its peers' real addresses, so it
//! would bypass our proxies and needs a network namespace per node. A store that names
//! `127.0.0.1:6379` expects to find something there, so its nodes must share the machine's network.

use std::collections::BTreeSet;

use super::{Description, Links};
use crate::template;

/// Ways to write the loopback address, each followed by the colon before a port.
const LOCALHOST: [&str; 4] = ["127.0.0.1:", "localhost:", "[::1]:", "::1:"];

/// A placeholder that expands to peers' real addresses, where we can't put a proxy.
pub(crate) struct RealAddress<'a> {
    /// The key whose command line contains the placeholder.
    pub key: &'static str,
    pub name: &'a str,
    /// What the user could write instead to make proxies work.
    pub(crate) advice: String,
}

impl Description {
    /// Describes the part of the target that only works if each node has its own network, if there
    /// is one.
    pub fn needs_own_networks(&self) -> Option<String> {
        if self.launch.links == Links::Namespaces {
            return Some("`links: namespaces`".to_string());
        }
        if self.mentions(|name| name.ends_with(".ipv6")) {
            return Some("a placeholder with `.ipv6`".to_string());
        }
        self.real_addresses().first().map(|address| format!("`{{{}}}`", address.name))
    }

    /// Returns why the nodes must share the machine's network, if they must.
    pub fn needs_shared_network(&self) -> Option<String> {
        if self.launch.links == Links::Proxies {
            return Some("the target has `links: proxies`".to_string());
        }
        if let Some(host) = self.launch.host {
            return Some(format!("the target has `host: {host}`"));
        }
        // We forward a service's usual port from each node's localhost.
        if self.needs_own_networks().is_some() || self.has_services() {
            return None;
        }
        self.localhost_with_port().map(|host| format!("the target names a port at {host}"))
    }

    /// Returns the loopback name if the target mentions a port on localhost. In its own namespace,
    /// a node wouldn't find other nodes or the machine's services there.
    fn localhost_with_port(&self) -> Option<&'static str> {
        let text = self.text_without_prose();
        let is_port =
            |rest: &str| rest.starts_with(|first: char| first == '{' || first.is_ascii_digit());
        LOCALHOST.into_iter().find(|host| text.split(host).skip(1).any(is_port))?.strip_suffix(':')
    }

    /// Returns the localhost ports that the target hardcodes. If a placeholder completes the
    /// number, as in `700{id}`, the leading digits (700) stand for that whole family of ports.
    pub fn fixed_local_ports(&self) -> BTreeSet<u16> {
        let text = self.text_without_prose();
        LOCALHOST
            .into_iter()
            .flat_map(|host| text.split(host).skip(1))
            .filter_map(|rest| rest.split(|next: char| !next.is_ascii_digit()).next()?.parse().ok())
            .filter(|port| *port != 0)
            .collect()
    }

    fn text_without_prose(&self) -> String {
        let mut keys = self.own_keys();
        for prose in ["about", "install"] {
            keys[prose].take();
        }
        keys.to_string()
    }

    /// Returns the placeholders in the nodes' command lines that expand to peers' real addresses.
    pub(crate) fn real_addresses(&self) -> Vec<RealAddress<'_>> {
        let kind_commands = self.launch.kinds.iter().map(|kind| ("kinds", &kind.run));
        let lines = [("run", &self.launch.run), ("spare", &self.launch.spare)]
            .into_iter()
            .chain(kind_commands);

        let mut found = Vec::new();
        for (key, line) in lines {
            for name in line.iter().flat_map(|line| template::names(line)) {
                if let Some(advice) = self.proxied_form(name) {
                    found.push(RealAddress { key, name, advice });
                }
            }
        }
        found
    }

    /// If this placeholder expands to peers' real addresses, returns what to write instead to use
    /// proxies.
    fn proxied_form(&self, name: &str) -> Option<String> {
        let (nodes, rest) = name.split_once('.')?;
        let is_kind = self.launch.kinds.iter().any(|kind| kind.name == nodes);
        if !is_kind && !["all", "others", "previous", "next"].contains(&nodes) {
            return None;
        }

        match rest.rsplit('.').next()? {
            "client" | "peer" => Some("`dial` instead of `client` or `peer`".to_string()),
            last if self.launch.ports.iter().any(|port| port == last) => {
                Some(format!("`{{{name}.dial}}`"))
            }
            _ => None,
        }
    }
}
