//! One client's HTTP connections and cookies.
//!
//! We never retry, follow no redirect by ourselves, ignore proxy settings in the environment, and
//! never share a connection between clients.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use reqwest::cookie::Jar;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Client, Request, RequestBuilder};
use rustls::ClientConfig;

use super::tls::Tls;
use crate::topology::Topology;

/// The connections of one client, with a pool for the nodes and one for any other server.
pub struct Connections {
    tls: Arc<Tls>,
    cookies: Arc<Jar>,
    limit: Duration,
    nodes: Client,
    others: OnceLock<Client>,
}

impl Connections {
    /// Creates empty pools. `limit` is the default timeout.
    pub fn new(tls: Arc<Tls>, limit: Duration) -> Connections {
        let cookies = Arc::new(Jar::default());
        let nodes = pool(&tls.nodes, &cookies, limit);
        Connections { tls, cookies, limit, nodes, others: OnceLock::new() }
    }

    /// Returns the client that builds requests.
    pub fn client(&self) -> &Client {
        &self.nodes
    }

    /// Assigns a request to the pool for its server. `base` is the URL of the node that it is for.
    pub fn route(&self, request: Request, base: &str, topology: &Topology) -> RequestBuilder {
        let client = if is_for_node(&request, base, topology) {
            &self.nodes
        } else {
            self.others.get_or_init(|| pool(&self.tls.others, &self.cookies, self.limit))
        };
        RequestBuilder::from_parts(client.clone(), request)
    }
}

/// Returns whether a request goes to `base`, or to any other port of the cluster.
pub(crate) fn is_for_node(request: &Request, base: &str, topology: &Topology) -> bool {
    let url = request.url();
    let host = url.host_str().unwrap_or_default();
    let address = format!("{host}:{}", url.port_or_known_default().unwrap_or_default());

    let is_base = base.split_once("://").is_some_and(|(_, own)| own == address);
    is_base || address.parse().is_ok_and(|address| topology.has_address(address))
}

fn pool(tls: &ClientConfig, cookies: &Arc<Jar>, limit: Duration) -> Client {
    // We decode a compressed response, but don't ask for one: it would cost the store CPU time, and
    // some servers then change their `ETag`.
    let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);

    Client::builder()
        .retry(reqwest::retry::never())
        .redirect(Policy::none())
        .no_proxy()
        // This decoder would drop every member after the first.
        .no_gzip()
        .http1_only()
        .tcp_nodelay(true)
        // A logical client runs one operation at a time, so one idle connection is enough.
        .pool_max_idle_per_host(1)
        .connect_timeout(limit)
        .timeout(limit)
        .default_headers(headers)
        .cookie_provider(cookies.clone())
        .tls_backend_preconfigured(tls.clone())
        .build()
        .expect("only loading certificates can fail, and they are loaded")
}
