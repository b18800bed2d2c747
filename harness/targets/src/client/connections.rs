//! One client's connections. They send a request once, over HTTP, RESP or gRPC, and return its response
//! as a status and a JSON document.
//!
//! We never retry, follow no redirect by ourselves, ignore proxy settings in the environment, and
//! never share a connection between clients.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::cookie::Jar;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, RequestBuilder, Url};
use rustls::ClientConfig;
use splitbrain_history::operation::{NodeId, Outcome, Reason};

use super::grpc::{self, Schema};
use super::outgoing::Outgoing;
use super::stream::{self, Watch};
use super::tls::Tls;
use super::{exchange, resp};
use crate::description::{Description, Response};
use crate::topology::Topology;

/// How long we keep an unused connection. The harness's own connections outlive a run's nodes.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// What all of a target's clients know about its protocols.
pub(crate) struct Protocols {
    tls: Tls,
    /// The HTTP version on the client port, once a node has responded.
    http: OnceLock<HttpVersion>,
    /// The gRPC services, from `proto` or from the first node that we ask.
    pub(crate) schema: OnceLock<Schema>,
    /// reqwest needs a client to build a request. This one sends none.
    pub(super) builder: Client,
}

impl Protocols {
    /// Reads a target's certificates and its `.proto` file.
    pub(crate) fn new(description: &Description) -> anyhow::Result<Protocols> {
        let tls = Tls::new(description)?;
        let schema = OnceLock::new();
        if let Some(file) = &description.client.proto {
            let compiled = Schema::compile(file.as_ref())?;
            schema.get_or_init(|| compiled).check(description)?;
        }

        let builder = HttpVersion::One.configure(&tls.nodes).build()?;
        Ok(Protocols { tls, http: OnceLock::new(), schema, builder })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum HttpVersion {
    One,
    Two,
}

impl HttpVersion {
    fn configure(self, tls: &ClientConfig) -> ClientBuilder {
        let (builder, protocol) = match self {
            HttpVersion::One => (Client::builder().http1_only(), "http/1.1"),
            HttpVersion::Two => (Client::builder().http2_prior_knowledge(), "h2"),
        };
        let mut tls = tls.clone();
        tls.alpn_protocols = vec![protocol.into()];

        // We decode a compressed response, but don't ask for one: it would cost the store CPU time, and
        // some servers then change their `ETag`.
        let headers = [(ACCEPT_ENCODING, HeaderValue::from_static("identity"))];
        builder
            .retry(reqwest::retry::never())
            .redirect(Policy::none())
            .no_proxy()
            // This decoder would drop every member after the first.
            .no_gzip()
            .tcp_nodelay(true)
            .default_headers(HeaderMap::from_iter(headers))
            .tls_backend_preconfigured(tls)
    }
}

/// The node that a request is for.
#[derive(Clone, Copy)]
pub(crate) struct Server<'a> {
    pub(crate) description: &'a Description,
    pub(crate) topology: &'a Topology,
    pub(crate) node: NodeId,
    /// Where we connect: the node's client address, or a proxy in front of it.
    pub(crate) address: SocketAddr,
}

impl Server<'_> {
    /// Returns the URL that a request's path is relative to.
    pub(crate) fn base(&self) -> String {
        let scheme = if self.description.client.tls { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Returns the name to send in the TLS handshake and the `Host` header, if the node has one.
    fn name(&self) -> Option<&str> {
        self.topology.server_names.get(&self.node).map(String::as_str)
    }

    /// Returns whether a URL leads to this node, or to any other port of the cluster.
    pub(crate) fn is_in_cluster(&self, url: &Url) -> bool {
        address_in(url).is_some_and(|it| it == self.address || self.topology.has_address(it))
    }
}

fn address_in(url: &Url) -> Option<SocketAddr> {
    let ip = url.host_str()?.trim_matches(['[', ']']).parse().ok()?;
    Some(SocketAddr::new(ip, url.port_or_known_default()?))
}

/// The connections that no request is using. A request takes one, and returns it only after a whole
/// response. So a late response can't be taken for the next one, and a dead connection is replaced.
struct Idle<K, C>(Mutex<HashMap<K, (C, Instant)>>);

impl<K: Eq + Hash, C> Idle<K, C> {
    fn new() -> Self {
        Idle(Mutex::default())
    }

    fn take(&self, key: &K) -> Option<C> {
        self.0.lock().remove(key).map(|(connection, _)| connection)
    }

    fn keep(&self, key: K, connection: C) {
        let now = Instant::now();
        let mut idle = self.0.lock();
        idle.retain(|_, (_, since)| now.duration_since(*since) < IDLE_MAX);
        idle.insert(key, (connection, now));
    }
}

/// One client's connections and cookies.
pub(crate) struct Connections {
    pub(crate) protocols: Arc<Protocols>,
    cookies: Arc<Jar>,
    /// A server outside the cluster has no address here.
    http: Idle<(Option<SocketAddr>, HttpVersion), Client>,
    resp: Idle<SocketAddr, resp::Connection>,
}

impl Connections {
    pub(crate) fn new(protocols: Arc<Protocols>) -> Connections {
        Connections { protocols, cookies: Arc::default(), http: Idle::new(), resp: Idle::new() }
    }

    /// Sends a request once, and reads its response. With `watch`, the response is a stream.
    ///
    /// # Errors
    ///
    /// An unknown outcome if there was no response. Behind a proxy, even a refused connection proves
    /// nothing, so the caller asks the proxy whether the request was sent.
    pub(crate) async fn send(
        &self,
        outgoing: Outgoing,
        server: Server<'_>,
        watch: Option<Watch<'_>>,
    ) -> Result<Response, Outcome> {
        match outgoing {
            Outgoing::Http(request) => self.send_http(request, server, watch).await,
            Outgoing::Grpc(call) => {
                let schema = self.schema(server, call.limit()).await?;
                let (request, method) = call.encode(schema)?;
                let receive = async |request| grpc::receive(request, &method, watch).await;
                self.with_pool(request, server, HttpVersion::Two, receive).await
            }
            Outgoing::Resp(pipeline) => {
                let timed_out = Outcome::Info(Reason::new(Reason::TIMEOUT));
                let sent = self.send_resp(&pipeline, server);
                tokio::time::timeout(pipeline.limit, sent).await.unwrap_or(Err(timed_out))
            }
        }
    }

    /// Returns the gRPC services. If we don't know them yet, we ask `server`.
    pub(crate) async fn schema(
        &self,
        server: Server<'_>,
        limit: Duration,
    ) -> Result<&Schema, Outcome> {
        if let Some(known) = self.protocols.schema.get() {
            return Ok(known);
        }

        let call = |path: String, message: Vec<u8>| async move {
            let url = format!("{}{path}", server.base());
            let request = self.protocols.builder.post(url).timeout(limit).build();
            let request = grpc::framed(request.map_err(|_| exchange::invalid_request())?, &message);
            self.with_pool(request, server, HttpVersion::Two, grpc::receive_one).await
        };
        let reflected = Schema::reflect(call).await?;
        Ok(self.protocols.schema.get_or_init(|| reflected))
    }

    async fn send_resp(
        &self,
        pipeline: &resp::Pipeline,
        server: Server<'_>,
    ) -> Result<Response, Outcome> {
        let mut connection = match self.resp.take(&server.address) {
            Some(idle) if idle.is_usable() => idle,
            _ => {
                let tls = server.description.client.tls.then_some(&self.protocols.tls.nodes);
                resp::Connection::open(server.address, tls, server.name(), &pipeline.login).await?
            }
        };

        let response = connection.send(&pipeline.commands).await?;
        self.resp.keep(server.address, connection);
        Ok(response)
    }

    /// Speaks HTTP/1.1, unless the nodes' client port speaks only HTTP/2.
    async fn send_http(
        &self,
        request: reqwest::Request,
        server: Server<'_>,
        watch: Option<Watch<'_>>,
    ) -> Result<Response, Outcome> {
        let is_to_client_port = address_in(request.url()) == Some(server.address);
        let known =
            if is_to_client_port { self.protocols.http.get() } else { Some(&HttpVersion::One) };
        let limit = request.timeout().copied().unwrap_or_default();

        let receive = async |request| match watch {
            Some(watch) => stream::receive_http(request, watch).await,
            None => exchange::send(request).await,
        };
        let version = known.copied().unwrap_or(HttpVersion::One);
        let result = self.with_pool(request, server, version, receive).await;
        if known.is_some() {
            return result;
        }

        if result.is_ok() {
            self.protocols.http.get_or_init(|| HttpVersion::One);
        } else if is_rejected(&result) && self.speaks_only_http2(server, limit).await {
            self.protocols.http.get_or_init(|| HttpVersion::Two);
            return Err(exchange::connection_lost());
        }
        result
    }

    /// We ask three times, since a server that speaks both versions may just be starting or dying.
    async fn speaks_only_http2(&self, server: Server<'_>, limit: Duration) -> bool {
        let ask = |version| async move {
            let request = self.protocols.builder.request(Method::OPTIONS, server.base());
            let request =
                request.timeout(limit).build().map_err(|_| exchange::invalid_request())?;
            self.with_pool(request, server, version, exchange::send).await
        };
        ask(HttpVersion::Two).await.is_ok()
            && is_rejected(&ask(HttpVersion::One).await)
            && ask(HttpVersion::Two).await.is_ok()
    }

    /// Assigns a request to a connection to its server, and lets `receive` send it.
    async fn with_pool<T, F: Future<Output = Result<T, Outcome>>>(
        &self,
        mut request: reqwest::Request,
        server: Server<'_>,
        version: HttpVersion,
        receive: impl FnOnce(RequestBuilder) -> F,
    ) -> Result<T, Outcome> {
        let address = address_in(request.url()).filter(|_| server.is_in_cluster(request.url()));
        let name = server.name().filter(|_| address == Some(server.address));
        if name.is_some() {
            request.url_mut().set_host(name).map_err(|_| exchange::invalid_request())?;
        }

        let pool = self.http.take(&(address, version)).unwrap_or_else(|| {
            let Tls { nodes, others } = &self.protocols.tls;
            let mut builder = version.configure(if address.is_some() { nodes } else { others });
            if let Some(name) = name {
                builder = builder.resolve(name, server.address);
            }
            let builder = builder.cookie_provider(self.cookies.clone());
            builder.build().expect("only loading certificates can fail, and they are loaded")
        });

        let received = receive(RequestBuilder::from_parts(pool.clone(), request)).await?;
        self.http.keep((address, version), pool);
        Ok(received)
    }
}

/// Returns whether the server may have turned a request away because of its HTTP version.
fn is_rejected(result: &Result<Response, Outcome>) -> bool {
    matches!(result, Err(Outcome::Info(reason)) if reason.code() != Reason::TIMEOUT)
}
