//! The target keys for clients.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use splitbrain_config::Either;
use splitbrain_history::operation::{Capability, OpKind};

use super::conformance::Configuration;
use super::request::{Request, ResponseCheck};
use super::response::Protocol;
use crate::template;

/// How clients send operations and read the responses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct ClientSpec {
    /// The HTTP request for each operation. `read` and `write` are required, unless there is a
    /// `driver`.
    pub http: BTreeMap<OpKind, Request>,
    /// Instead of `http`: the command in the Redis protocol for each operation, such as `GET {key}`, or a
    /// request with `resp`.
    #[serde(deserialize_with = "super::request::resp_operations")]
    #[schemars(with = "BTreeMap<OpKind, Either<String, Request>>")]
    pub resp: BTreeMap<OpKind, Request>,
    /// Instead of `http`: the gRPC request for each operation, with `call` and `body`.
    pub grpc: BTreeMap<OpKind, Request>,
    /// The `.proto` file with the gRPC services. Without it, the server must offer reflection.
    pub proto: Option<String>,
    /// Headers, or gRPC metadata, sent with every request.
    pub headers: BTreeMap<String, String>,
    /// The request that each client sends first. Its `value` becomes `{login}`. With `resp`, it begins
    /// every connection.
    pub login: Option<Request>,
    /// Whether clients use TLS. They verify the certificate of every server that Splitbrain did not
    /// start.
    pub tls: bool,
    /// A PEM file with certificates to trust in addition to the system's: an issuer's, or a server's own.
    pub ca_certificate: Option<String>,
    /// The host names that clients ask for, and accept in certificates: one for all nodes, or one for
    /// each. By default, the names in `addresses`.
    pub server_names: Vec<String>,
    /// A PEM file with the client certificate and its key.
    pub certificate: Option<String>,
    /// The header that carries an idempotency key.
    pub once: Option<String>,
    /// The value of `{consistency}` for each read level: `linearizable`, `local`, `session` and
    /// `bounded`.
    pub consistency: BTreeMap<String, Json>,
    /// A matcher that every successful response must satisfy, unless its request has its own `ok`.
    pub ok: ResponseCheck,
    /// Responses that mean that the operation did not and will not take effect.
    pub fails: Vec<ResponseCheck>,
    /// The response to a local read at a node that doesn't replicate the key. That node is left out
    /// when comparing the key's replicas. It must differ from the response for an absent key.
    pub no_replica: ResponseCheck,
    /// A pointer to the reason in an error response; by default `/error` or `/message`.
    pub reason: Option<String>,
    /// How clients follow redirects: a pointer to the node that a failed response names, `location`
    /// for a 307 or 308 response's header, or `driver`.
    pub redirect: Option<String>,
    /// Which clients move to the leader.
    pub routing: Routing,
    /// A pointer to the node's position in a response. Session reads send it back as `{seen}`.
    pub seen: Option<String>,
    /// Whether each run's keys get a unique prefix. On by default with `compose`, `addresses` and
    /// `urls`.
    pub key_prefix: Option<bool>,
    /// The command line for a driver, which executes the operations and replaces the requests; see
    /// docs/guides/drivers.md.
    pub driver: Option<String>,
    /// The driver's capabilities in addition to reads and writes.
    pub can: Vec<Capability>,
    /// The configurations that `splitbrain driver conform` tests; see docs/guides/drivers.md.
    pub conformance: Vec<Configuration>,
}

impl ClientSpec {
    /// Returns the request for each operation, whatever their protocol.
    pub fn requests(&self) -> &BTreeMap<OpKind, Request> {
        match self.protocol() {
            Protocol::Http => &self.http,
            Protocol::Resp => &self.resp,
            Protocol::Grpc => &self.grpc,
        }
    }

    /// Returns the protocol of the operations.
    pub fn protocol(&self) -> Protocol {
        if !self.resp.is_empty() {
            Protocol::Resp
        } else if !self.grpc.is_empty() {
            Protocol::Grpc
        } else {
            Protocol::Http
        }
    }

    /// Returns whether any request carries the token from `login`.
    pub(crate) fn sends_login(&self) -> bool {
        let in_headers = self.headers.values().flat_map(|header| template::names(header));
        in_headers
            .chain(self.requests().values().flat_map(Request::names))
            .any(|name| name == "login")
    }
}

/// Which clients move to the leader, if the store has one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Routing {
    /// If followers refuse writes, all clients except one per node move. Otherwise none do.
    #[default]
    Mixed,
    /// None: every client stays at one node.
    Stay,
}
