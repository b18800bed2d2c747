//! Connects the clients that run the user's commands.

use std::net::SocketAddr;
use std::sync::Arc;

use super::Cluster;
use crate::command_client::CommandClient;
use crate::target::Topology;

impl Cluster {
    /// Adds a client with its own proxies. Also returns the topology as that client sees it, in which
    /// `{n1.client}` and the description's `ports` are the proxies' addresses.
    pub fn command_client(&self) -> anyhow::Result<(Arc<CommandClient>, Topology)> {
        // As for a remote host, serializing copies exactly the parts that placeholders need.
        let mut view: Topology = serde_json::from_str(&serde_json::to_string(&*self.topology)?)?;

        // A database at `urls` is not behind our network.
        let mut proxies = Vec::new();
        if self.target.description().external.urls.is_empty() {
            for (&process, endpoints) in &mut view.nodes {
                let mut addresses: Vec<&mut SocketAddr> = vec![&mut endpoints.client];
                addresses.extend(endpoints.ports.values_mut().map(|port| &mut port.listen));

                for address in addresses {
                    let proxy =
                        self.proxies.command_proxy(self.topology.parent(process), *address)?;
                    *address = proxy.addr();
                    proxies.push(proxy);
                }
            }
        }

        let client = Arc::new(CommandClient::new(proxies));
        self.command_clients.lock().push(client.clone());
        Ok((client, view))
    }
}
