//! The harness's own requests to a node: probes and administrative requests. They bypass the
//! proxies, so we can still read n1's status while a partition cuts it off from its peers and
//! clients.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value as Json, json};
use splitbrain_history::operation::{Key, NodeId, Outcome, Reason};
use splitbrain_results::secret;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::client::advice;
use super::client::connections::Server;
use super::description::{Request, Response};
use super::names::Names;
use super::request_error::RequestError::{self, Permanent, Transient};
use super::resolved::Target;
use super::template;
use super::topology::Topology;
use crate::client::CallMistake;

/// How long a proxy may take to close a connection when nothing listens behind it.
const PROXY_CLOSE_DELAY: Duration = Duration::from_millis(50);

impl Target {
    /// Sends a probe or an administrative request directly to a node. If the response is
    /// unexpected, the error quotes it.
    pub(super) async fn ask(
        &self,
        request: &Request,
        topology: &Topology,
        node: NodeId,
        member: Option<NodeId>,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        self.ask_about(None, request, topology, node, member, limit).await
    }

    /// Sends a probe or an administrative request directly to `node`. `key` is the value of `{key}`, and
    /// `member` is the node that joins or leaves, if the request is about one.
    pub(super) async fn ask_about(
        &self,
        key: Option<&Key>,
        request: &Request,
        topology: &Topology,
        node: NodeId,
        member: Option<NodeId>,
        limit: Duration,
    ) -> Result<Response, RequestError> {
        let names =
            Names { topology, node, spec: self.spec(), member, routes: None, is_inside: false };
        let endpoints = &topology.nodes[&node];
        // A `log` request sends nothing. It succeeds if its text is in the node's log.
        if let Some(text) = &request.log {
            if !endpoints.logged(&names.text(text)) {
                return Err(Transient(format!("{text:?} is not in its log")));
            }
            return Ok(Response::default());
        }

        let address = endpoints.client;
        DirectRequest { target: self, request, names, address, key, limit }.execute().await
    }

    /// Returns a command line that sends `step` to a node, or `None` if that needs the driver.
    pub fn step_as_command(
        &self,
        step: &Request,
        topology: &Topology,
        node: NodeId,
    ) -> Option<Vec<String>> {
        let names = Names {
            topology,
            node,
            spec: self.spec(),
            member: None,
            routes: None,
            is_inside: false,
        };
        if let Some(command) = &step.command {
            return names.words(command).ok();
        }

        let address = topology.nodes[&node].client;
        let limit = self.description().timeouts().command;
        let request =
            DirectRequest { target: self, request: step, names, address, key: None, limit };
        let values = |name: &str| request.value(name);
        let server = self.server(topology, node);
        let headers = &self.description().client.headers;
        self.direct_connections.prepare(step, server, headers, &values, limit).ok()?.as_curl(server)
    }

    /// Sends a request straight to a node, with these values for its placeholders. Unlike a probe, it
    /// succeeds with any response.
    pub async fn send(
        &self,
        request: &Request,
        topology: &Topology,
        node: NodeId,
        values: &(dyn Fn(&str) -> Option<Json> + Sync),
        limit: Duration,
    ) -> Result<Response, RequestError> {
        let server = self.server(topology, node);
        let headers = &self.description().client.headers;
        let sent = match self.direct_connections.prepare(request, server, headers, values, limit) {
            Ok(outgoing) => self.direct_connections.send(outgoing, server, None).await,
            Err(outcome) => Err(outcome),
        };

        let outcome = match sent {
            Ok(response) => return Ok(response),
            Err(outcome) => outcome,
        };
        let is_closed = matches!(&outcome, Outcome::Info(reason) if reason.code() == "connection-lost")
            && request.line().is_none_or(|(_, path)| path.starts_with('/'))
            && !is_listening(server.address, limit).await;
        Err(if is_closed { not_listening(server.address) } else { error_for(&outcome, limit) })
    }

    /// Compares the target's gRPC calls with the services that a node reports. Returns `None` if
    /// the node can't say yet.
    pub async fn check_calls(&self, topology: &Topology) -> Option<Result<(), CallMistake>> {
        let description = self.description();
        if description.requests().iter().all(|(_, request)| request.call.is_none()) {
            return Some(Ok(()));
        }

        let node = self.initial_nodes().find(|node| self.has_clients(*node));
        let server = self.server(topology, node.unwrap_or(topology.first()));
        let limit = description.timeouts().command;
        let schema = self.direct_connections.schema(server, limit).await;
        match schema.map_err(|outcome| error_for(&outcome, limit)) {
            Ok(schema) => Some(schema.check(description)),
            Err(Permanent(why)) => Some(Err(CallMistake::new("proto", why))),
            Err(_) => None,
        }
    }

    fn server<'a>(&'a self, topology: &'a Topology, node: NodeId) -> Server<'a> {
        let address = topology.nodes[&node].client;
        Server { description: self.description(), topology, node, address }
    }
}

/// Explains why a request got no response.
fn error_for(outcome: &Outcome, limit: Duration) -> RequestError {
    let (Outcome::Fail(reason) | Outcome::Info(reason)) = outcome else {
        unreachable!("it is an error")
    };
    let why = advice::for_outcome(outcome).unwrap_or_else(|| match reason.code() {
        Reason::TIMEOUT => format!("no response within {} ms", limit.as_millis()),
        "connection-lost" => "the connection was closed without a response".to_string(),
        "invalid-url-or-header" => "its URL or one of its headers is not valid".to_string(),
        _ => reason.to_string(),
    });

    // A node that is starting may refuse a login or reflection for a moment.
    let may_pass = matches!(outcome, Outcome::Info(_))
        || ["no-reflection", "not-logged-in"].contains(&reason.code());
    if may_pass { Transient(why) } else { Permanent(why) }
}

fn not_listening(address: SocketAddr) -> RequestError {
    Transient(format!("nothing is listening at {address}"))
}

/// A request to one node, with its placeholder values.
struct DirectRequest<'a> {
    target: &'a Target,
    request: &'a Request,
    names: Names<'a>,
    /// The node's real listen address for clients.
    address: SocketAddr,
    /// The value of `{key}`.
    key: Option<&'a Key>,
    limit: Duration,
}

impl DirectRequest<'_> {
    /// Runs a command, asks the driver, or sends a request. An empty request only connects.
    async fn execute(self) -> Result<Response, RequestError> {
        let answer = if let Some(command) = &self.request.command {
            self.run_command(command).await?
        } else if let Some(operation) = &self.request.driver {
            self.ask_driver(operation).await?
        } else if self.request.protocol().is_some() {
            let Names { topology, node, .. } = self.names;
            self.target
                .send(self.request, topology, node, &|name| self.value(name), self.limit)
                .await?
        } else if is_listening(self.address, self.limit).await {
            return Ok(Response::default());
        } else {
            return Err(not_listening(self.address));
        };

        tracing::debug!("{}: {}", self.address, answer.summary());
        if self.is_success(&answer) { Ok(answer) } else { Err(self.error_for(&answer)) }
    }

    async fn run_command(&self, command: &str) -> Result<Response, RequestError> {
        let Some(launcher) = &self.names.topology.commands else {
            return Err(Permanent("no command can be run".into()));
        };

        let line = match self.key {
            Some(key) => command.replace("{key}", key.as_str()),
            None => command.to_string(),
        };
        let words = self.names.words(&line).map_err(|error| Permanent(error.to_string()))?;
        let program = self.target.programs.find(&words[0]);
        program.map_err(|missing| Permanent(secret::masked(&missing.message)))?;

        let ended = launcher.run(&words, self.limit).await;
        let (status, text) = ended.map_err(|error| Transient(format!("{error:#}")))?;
        Ok(Response::new(status, text))
    }

    async fn ask_driver(&self, operation: &str) -> Result<Response, RequestError> {
        let Some(driver) = &self.names.topology.driver else {
            return Err(Permanent("the target has no `driver`".into()));
        };

        let values = |name: &str| self.names.value(name).map(Json::String);
        let mut parameters = match &self.request.body {
            Some(body) => template::json(body, &values),
            None => json!({}),
        };
        if let (Some(key), Some(named)) = (self.key, parameters.as_object_mut()) {
            named.insert("key".to_string(), json!(key));
        }

        driver.query(self.address, operation, parameters, self.limit).await
    }

    /// Returns a placeholder's value in a request.
    fn value(&self, name: &str) -> Option<Json> {
        match name {
            "key" => self.key.map(|key| key.as_str().into()),
            "timeout-ms" => Some(Json::from(self.limit.as_millis().max(1) as u64)),
            name => self.names.value(name).map(Json::String),
        }
    }

    /// Returns whether a response satisfies `ok`. Unless `ok` has its own condition on the status,
    /// a command must also exit with 0, and any other response must have a 2xx status.
    fn is_success(&self, answer: &Response) -> bool {
        let Request { ok, command, .. } = self.request;
        let has_good_status = if command.is_some() {
            answer.status == 0
        } else {
            (200..300).contains(&answer.status)
        };
        (ok.0.contains_key("status") || has_good_status) && ok.holds(answer)
    }

    /// Builds an error that quotes an unsuccessful response.
    fn error_for(&self, answer: &Response) -> RequestError {
        let status = answer.status;
        let text = answer.excerpt();
        if self.request.command.is_none() {
            return Transient(answer.summary());
        }

        match status {
            // The shell's exit codes for a command that it cannot execute or find.
            126 | 127 => Permanent(format!("exit code {status}: {text}")),
            _ if text.is_empty() => Transient(format!("exit code {status} and no output")),
            _ => Transient(format!("exit code {status}: {text}")),
        }
    }
}

/// Returns whether a node accepts connections at an address.
async fn is_listening(address: SocketAddr, limit: Duration) -> bool {
    let Ok(Ok(stream)) = timeout(limit, TcpStream::connect(address)).await else { return false };

    // We may have reached a proxy rather than the node. It closes the connection if the node is
    // down.
    let mut first_byte = [0];
    let peeked = timeout(PROXY_CLOSE_DELAY, stream.peek(&mut first_byte)).await;
    match peeked {
        Ok(received) => received.is_ok_and(|bytes| bytes > 0),
        Err(_) => true,
    }
}
