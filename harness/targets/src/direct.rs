//! The harness's own requests to a node: probes and administrative requests. They bypass the
//! proxies, so we can still read n1's status while a partition cuts it off from its peers and
//! clients.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value as Json, json};
use splitbrain_history::operation::{Key, NodeId, Outcome};
use splitbrain_results::secret;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::client::{advice, connections, curl, exchange};
use super::description::{Request, Response};
use super::names::Names;
use super::request_error::RequestError::{self, Permanent, Transient};
use super::resolved::Target;
use super::template;
use super::topology::Topology;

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
        let built = request.build_http()?;
        let is_for_node = connections::is_for_node(&built, &request.base(), topology);
        let words = curl::words(&built, self.description(), is_for_node)?;
        Some(words.iter().map(|word| secret::masked(word)).collect())
    }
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
    /// Runs a command, asks the driver, or sends an HTTP request. An empty request only connects.
    async fn execute(self) -> Result<Response, RequestError> {
        let answer = if let Some(command) = &self.request.command {
            self.run_command(command).await?
        } else if let Some(operation) = &self.request.driver {
            self.ask_driver(operation).await?
        } else if self.request.line().is_some() {
            self.send_http().await?
        } else if is_listening(self.address, self.limit).await {
            return Ok(Response::default());
        } else {
            return Err(Transient(format!("nothing is listening at {}", self.address)));
        };

        tracing::debug!("{}: status {}, {}", self.address, answer.status, answer.excerpt());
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

    fn base(&self) -> String {
        self.target.description().base(self.address)
    }

    /// Returns `None` if the request is not a valid HTTP request.
    fn build_http(&self) -> Option<reqwest::Request> {
        let headers = &self.target.description().client.headers;
        let values = |name: &str| self.http_value(name);
        let client = self.target.direct_connections.client();
        self.request.build(client, (&self.base(), headers), &values, self.limit)?.build().ok()
    }

    async fn send_http(&self) -> Result<Response, RequestError> {
        let invalid = || Permanent("its URL or one of its headers is not valid".to_string());
        let built = self.build_http().ok_or_else(invalid)?;

        let silent = || format!("no response within {} ms", self.limit.as_millis());
        let routed = self.target.direct_connections.route(built, &self.base(), self.names.topology);
        exchange::send(routed).await.map_err(|outcome| match outcome {
            Outcome::Fail(_) => advice::for_outcome(&outcome).map_or_else(invalid, Permanent),
            _ => Transient(advice::for_outcome(&outcome).unwrap_or_else(silent)),
        })
    }

    /// Returns a placeholder's value in an HTTP request.
    fn http_value(&self, name: &str) -> Option<Json> {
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
            return Transient(format!("status {status}: {text}"));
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
