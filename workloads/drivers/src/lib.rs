//! The code that all drivers share. A driver is a program that performs client operations on a
//! store, and talks to Splitbrain in JSON lines (see docs/guides/drivers.md):
//!
//! ```text
//! > {"id":8,"node":"127.1.2.3:7002","timeout_ms":1000,"read":{"key":"r0"}}
//! < {"id":8,"ok":true,"value":3}
//! ```
//!
//! A driver implements [`Store`] and calls [`serve`]. For the request above, we connect to the
//! address if necessary, pass the read to the store's client, and print the result. If there's no
//! result within 1000 ms, we report an unknown outcome and close the connection.
//!
//! Each address has its own connection, which executes one operation at a time. We follow
//! redirects, but never retry.

pub mod padding;
#[cfg(feature = "tls")]
pub mod tls;
pub mod url;
pub mod versions;

use std::collections::HashMap;
use std::error::Error;
use std::future::Future;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// A request from Splitbrain.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    Read {
        key: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Write {
        key: String,
        value: i64,
    },
    /// `expect` is `None` if the key must be absent.
    CompareAndSet {
        key: String,
        expect: Option<i64>,
        value: i64,
    },
    Delete {
        key: String,
    },
    /// Reads the values of all keys with a prefix, in key order.
    List {
        prefix: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Increment {
        key: String,
        by: i64,
    },
    /// Adds to a key's number, without returning the sum.
    Add {
        key: String,
        by: i64,
    },
    /// Reads a key's concurrent values: `{"values": [3, 5], "context": "..."}`.
    ReadSiblings {
        key: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    /// Replaces the values returned by the read that `context` came from, and keeps all others.
    /// Without a context, it replaces nothing.
    WriteSiblings {
        key: String,
        value: i64,
        context: Option<String>,
    },
    Append {
        key: String,
        value: i64,
    },
    ReadList {
        key: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    /// Returns the changes to keys with a prefix, starting at revision `from`, and waits at most
    /// `wait_ms` for them: `{"events": [{"revision": 7, "key": "w/1", "value": 3}]}`.
    Watch {
        prefix: String,
        from: u64,
        wait_ms: u64,
    },
    /// Appends a message to a log: `{"offset": 4}`.
    Send {
        log: String,
        value: i64,
    },
    /// Returns a log's next messages, starting at offset `from`: `{"messages": [{"offset": 4,
    /// "value": 3}]}`.
    Poll {
        log: String,
        from: u64,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Transaction(Transaction),
    /// Executes the write `op`, unless a write with the idempotency key `request` already took
    /// effect.
    Once {
        request: u64,
        op: Box<Operation>,
    },
    /// Acquires a lock if it's free: `{"done": true, "token": 7}`, or `{"done": false, "holder": 3,
    /// "token": 6}`. The lock must last for `ttl_ms` after the request was sent.
    Acquire {
        lock: String,
        holder: u32,
        ttl_ms: u64,
    },
    /// Resets a lock's time to live. `done` says whether the lock was still held with this token.
    Renew {
        lock: String,
        holder: u32,
        token: u64,
    },
    /// Frees a lock. `done` says whether it was still held with this token.
    Release {
        lock: String,
        holder: u32,
        token: u64,
    },
    /// Writes to a resource, unless it has seen a higher fencing token: `{"done": true}`.
    WriteGuarded {
        resource: String,
        value: i64,
        token: u64,
    },
    ReadGuarded {
        resource: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    /// Reads the node's status. The target description says which response fields to use.
    Status {},
    /// Returns the group that currently owns a key in a sharded store: `{"group": "g1"}`.
    Owner {
        key: String,
    },
    /// Asks the user's own database which host, database and user we connected to. See
    /// [`url::Identity`].
    Identify {},
    /// Performs one-time setup before the first operation, such as creating a table.
    Prepare {},
    /// Removes everything that `Prepare` and later operations created in the user's own database.
    Cleanup {},
    /// Forms a cluster from the comma-separated addresses in `members`.
    Initiate {
        members: String,
        election_timeout_ms: i64,
    },
    /// Makes one of `candidates` the leader. `candidates` is a comma-separated list of addresses or
    /// names.
    Promote {
        candidates: String,
    },
    /// Lists the members: `{"voters": ["127.0.0.1:7001"], "learners": []}`.
    Members {},
    AddMember {
        member: String,
    },
    /// Turns a non-voting member into a voter.
    PromoteLearner {
        member: String,
    },
    RemoveMember {
        member: String,
    },
}

impl Operation {
    /// Returns whether this is a final read. Final reads decide what was lost, so they need the
    /// newest value regardless of the driver's settings.
    pub fn is_final(&self) -> bool {
        match self {
            Operation::Read { is_final, .. }
            | Operation::List { is_final, .. }
            | Operation::Poll { is_final, .. }
            | Operation::ReadSiblings { is_final, .. }
            | Operation::ReadGuarded { is_final, .. }
            | Operation::ReadList { is_final, .. } => *is_final,
            _ => false,
        }
    }
}

/// A read's consistency level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Consistency {
    /// The newest value.
    #[default]
    Linearizable,
    /// The node's local state.
    Local,
    /// The local state, if it is at most this many milliseconds old.
    Bounded(u32),
    /// The local state, if it includes this position: the highest `seen` in any response to this
    /// client, or 0.
    Session(u64),
}

/// An atomic transaction: runs `then` if all conditions hold, and `otherwise` if not.
#[derive(Clone, Debug, Deserialize)]
pub struct Transaction {
    #[serde(default, rename = "if")]
    pub conditions: Vec<(String, Option<i64>)>,
    pub then: Vec<Step>,
    #[serde(default, rename = "else")]
    pub otherwise: Vec<Step>,
}

/// A transaction step.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    Read(String),
    ReadList(String),
    Write(String, i64),
    Delete(String),
    Increment(String, i64),
    Append(String, i64),
}

/// Prints the usage and exits with code 2.
pub fn usage(expected: &str) -> ! {
    eprintln!("usage: {expected}");
    std::process::exit(2);
}

/// Returns `{cluster.password}`, if the target uses it and it isn't empty.
pub fn password() -> Option<String> {
    url::variable("SPLITBRAIN_PASSWORD")
}

/// Converts an operation's response, such as `{"value": 3}`, to a transaction step's bare result,
/// such as `3`.
pub fn result(answer: Json) -> Json {
    match answer {
        Json::Object(named) => named.into_values().next().unwrap_or_default(),
        other => other,
    }
}

/// Parses a decimal integer. Anything else is [`OpError::Malformed`].
pub fn integer(bytes: &[u8]) -> Result<i64, OpError> {
    let text = String::from_utf8_lossy(bytes);
    text.parse().map_err(|_| OpError::Malformed(text.into_owned()))
}

/// Why an operation didn't return a result.
#[derive(Debug)]
pub enum OpError {
    /// The operation did not take effect, and never will.
    Failed(String),
    /// The store returned this text, which isn't a valid result for the operation.
    Malformed(String),
    /// The outcome is unknown. The connection will be closed.
    Unknown(String),
    /// The operation did not take effect, because the server doesn't accept writes. For a status
    /// request, this means the role `standby`.
    Standby,
    /// A local read went to a node that doesn't replicate the key.
    NoReplica,
    /// The operation did not take effect, and must be sent to the node `to`: a name such as `n2`,
    /// or an address that the node announces. If the target lacks `redirect: driver`, or no such
    /// node exists, the operation fails with `reason`.
    Redirect { to: String, reason: String },
}

impl OpError {
    /// Returns the failure for an operation that the driver doesn't support.
    pub fn unsupported(what: impl std::fmt::Debug) -> OpError {
        OpError::Failed(format!("this driver does not support {what:?}"))
    }

    /// Returns the error for a delete on a node that doesn't have the key. Another node may still
    /// have it, so if we acknowledged the delete, the value would later look resurrected.
    pub fn absent() -> OpError {
        OpError::Failed("absent".to_string())
    }
}

/// `?` makes the outcome unknown. A driver must report definite failures explicitly.
impl<E: Error> From<E> for OpError {
    fn from(error: E) -> OpError {
        OpError::Unknown(error.to_string())
    }
}

/// A store's client protocol.
pub trait Store: Send + Sync + 'static {
    /// A connection to one node.
    type Connection: Send;

    /// Returns the connection string for a node that Splitbrain has started at `address`.
    fn url(&self, address: &str) -> String {
        address.to_string()
    }

    /// Connects to the user's connection string, or to the one from [`Store::url`]. Must not write
    /// anything, so an error counts as a definite failure.
    fn connect(&self, node: &str)
    -> impl Future<Output = Result<Self::Connection, OpError>> + Send;

    /// Returns whether a connection can take another operation. If not, we open a new one first.
    fn is_usable(&self, _connection: &Self::Connection) -> bool {
        true
    }

    /// Executes an operation and returns its result fields, such as `{"value": 3}` or `{}`. See
    /// docs/guides/drivers.md.
    fn execute(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
    ) -> impl Future<Output = Result<Json, OpError>> + Send;

    /// Like [`Store::execute`], but for clients that pick a node themselves, based on their own
    /// metadata.
    fn execute_routed(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
        _route: &mut Route,
    ) -> impl Future<Output = Result<Json, OpError>> + Send {
        self.execute(connection, operation)
    }

    /// Executes an operation after following an [`OpError::Redirect`] with the given reason.
    fn execute_redirected(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
        _reason: &str,
    ) -> impl Future<Output = Result<Json, OpError>> + Send {
        self.execute(connection, operation)
    }
}

/// The most redirects that one operation may follow. Nodes that disagree can redirect in a circle.
const REDIRECTS_MAX: usize = 5;

/// An input line: an operation, and where to send it.
#[derive(Deserialize)]
struct OperationRequest {
    id: u64,
    node: String,
    /// The connection string to use instead of `node`, which then only identifies the client.
    url: Option<String>,
    #[serde(default)]
    nodes: Vec<Node>,
    timeout_ms: u64,
    #[serde(flatten)]
    operation: Operation,
}

/// A node that an operation can be redirected to.
#[derive(Deserialize)]
struct Node {
    name: String,
    addresses: Vec<String>,
    proxy: String,
}

/// The nodes that an operation can be sent to, and the last one that it visited.
pub struct Route {
    nodes: Vec<Node>,
    last: Option<String>,
}

impl Route {
    /// Returns this client's proxy address for a node, given the node's name or an address that it
    /// announces. The history records the last node that the operation visits.
    pub fn visit(&mut self, node: &str) -> Option<String> {
        let is_meant =
            |known: &&Node| known.name == node || known.addresses.iter().any(|own| own == node);
        let node = self.nodes.iter().find(is_meant)?;
        self.last = Some(node.name.clone());
        Some(node.proxy.clone())
    }
}

/// Serves requests from standard input until it closes.
pub async fn serve(store: impl Store) {
    url::enter_working_directory();
    let store = Arc::new(store);
    let mut clients = HashMap::new();
    let mut lines = BufReader::new(input()).lines();
    let (answers, unprinted) = mpsc::unbounded_channel();
    tokio::spawn(print_answers(unprinted));

    while let Ok(Some(line)) = lines.next_line().await {
        let request = parse_request(&line);
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms);

        // Each address gets its own task, so that a slow operation doesn't hold up other clients.
        let client = clients.entry(request.node.clone()).or_insert_with(|| {
            let (client, requests) = mpsc::unbounded_channel();
            tokio::spawn(serve_client(store.clone(), requests, answers.clone()));
            client
        });
        client.send((request, deadline)).expect("a client does not end");
    }
}

/// Returns standard input. Tokio's own `stdin` hands every read to another thread, which a pipe doesn't need.
fn input() -> Box<dyn AsyncRead + Unpin> {
    match std::io::stdin().as_fd().try_clone_to_owned().and_then(pipe::Receiver::from_owned_fd) {
        Ok(pipe) => Box::new(pipe),
        Err(_) => Box::new(tokio::io::stdin()),
    }
}

/// Prints responses, batching all that are ready into one write so that Splitbrain only wakes up
/// once.
async fn print_answers(mut answers: mpsc::UnboundedReceiver<Json>) {
    let mut batch = Vec::new();
    let mut lines = Vec::new();
    while answers.recv_many(&mut batch, 64).await > 0 {
        for answer in batch.drain(..) {
            serde_json::to_writer(&mut lines, &answer).expect("a vector accepts every write");
            lines.push(b'\n');
        }
        if std::io::stdout().write_all(&lines).is_err() {
            // Splitbrain has exited.
            std::process::exit(1);
        }
        lines.clear();
    }
}

fn parse_request(line: &str) -> OperationRequest {
    serde_json::from_str(line).unwrap_or_else(|error| {
        // A connection string can contain a password.
        let shown = if line.contains("\"url\"") { "a request" } else { line };
        panic!("cannot parse {shown}: {error}")
    })
}

/// Executes one client's requests in order, each with its own deadline, and queues the responses
/// for printing. A request goes to the address `node`, unless it has a connection string in `url`.
async fn serve_client<S: Store>(
    store: Arc<S>,
    mut requests: mpsc::UnboundedReceiver<(OperationRequest, Instant)>,
    answers: mpsc::UnboundedSender<Json>,
) {
    let mut connections = HashMap::new();
    while let Some((request, deadline)) = requests.recv().await {
        let OperationRequest { id, node, url, nodes, operation, .. } = request;
        let is_users_url = url.is_some();
        let is_status = matches!(operation, Operation::Status {});
        let url = url.unwrap_or_else(|| store.url(&node));
        // `nodes` are the nodes to which the operation may be redirected.
        let mut route = Route { nodes, last: None };
        let outcome =
            execute_with_redirects(&*store, &mut connections, url, operation, &mut route, deadline)
                .await;

        // Behind a load balancer or a DNS name, only a new connection reaches the new primary.
        if is_users_url && matches!(outcome, Err(OpError::Standby)) {
            connections.clear();
        }

        let mut answer = match outcome {
            Err(OpError::Standby) if is_status => json!({ "ok": true, "role": "standby" }),
            outcome => outcome.unwrap_or_else(error_answer),
        };
        answer["id"] = id.into();
        // If the operation was sent on to other nodes, report the last one.
        if let Some(last) = route.last {
            answer["by"] = last.into();
        }
        answers.send(answer).ok();
    }
}

/// Executes an operation at `url`, following up to `REDIRECTS_MAX` redirects. A further
/// redirect is returned as an error. `connections` holds the client's open connections, by URL.
async fn execute_with_redirects<S: Store>(
    store: &S,
    connections: &mut HashMap<String, Option<S::Connection>>,
    mut url: String,
    operation: Operation,
    route: &mut Route,
    deadline: Instant,
) -> Result<Json, OpError> {
    let mut redirects = 0;
    let mut redirect_reason: Option<String> = None;
    loop {
        let connection = connections.entry(url.clone()).or_insert(None);
        let operation = operation.clone();
        let redirect = redirect_reason.as_deref();
        let outcome =
            connect_and_execute(store, &url, connection, operation, route, redirect, deadline)
                .await;

        match outcome {
            Err(OpError::Redirect { to, reason }) if redirects < REDIRECTS_MAX => {
                // The client reaches each node through a proxy, whose address `visit` returns. We
                // can't follow a redirect to an unknown node, so that counts as a definite failure.
                let Some(proxy) = route.visit(&to) else { return Err(OpError::Failed(reason)) };
                url = store.url(&proxy);
                redirect_reason = Some(reason);
                redirects += 1;
            }
            Err(OpError::Unknown(why)) => {
                // Close the connection, or a late response would be mistaken for the next
                // operation's.
                *connection = None;
                return Err(OpError::Unknown(why));
            }
            outcome => return outcome,
        }
    }
}

/// Converts an error to a response. A redirect that we didn't follow is a definite failure.
fn error_answer(error: OpError) -> Json {
    match error {
        OpError::Failed(why) | OpError::Redirect { reason: why, .. } => json!({ "failed": why }),
        OpError::Standby => json!({ "failed": "this server is a standby or read-only" }),
        OpError::Malformed(text) => json!({ "malformed": text }),
        OpError::NoReplica => json!({ "no_replica": true }),
        OpError::Unknown(why) => json!({ "unknown": why }),
    }
}

/// Executes one operation at `node`, connecting first if necessary, and returns the response for
/// the harness. If another node redirected the operation here, `redirect` is the reason that it
/// gave. Otherwise, the store's client may pick a different node from `route`.
async fn connect_and_execute<S: Store>(
    store: &S,
    node: &str,
    connection: &mut Option<S::Connection>,
    operation: Operation,
    route: &mut Route,
    redirect: Option<&str>,
    deadline: Instant,
) -> Result<Json, OpError> {
    // Drop an unusable connection, so that we open a new one below.
    connection.take_if(|connection| !store.is_usable(connection));
    if connection.is_none() {
        let attempt = timeout_at(deadline, store.connect(node)).await;
        let connected = attempt.unwrap_or_else(|_| Err(OpError::Failed("timeout".to_string())));
        *connection = Some(connected.map_err(|error| connect_failure(error, &operation))?);
    }
    let connected = connection.as_mut().expect("it is connected");

    let timed_outcome = match redirect {
        Some(reason) => {
            timeout_at(deadline, store.execute_redirected(connected, operation, reason)).await
        }
        None => timeout_at(deadline, store.execute_routed(connected, operation, route)).await,
    };

    // Unlike a connect timeout, a timeout here leaves the outcome unknown.
    let mut answer =
        timed_outcome.unwrap_or_else(|_| Err(OpError::Unknown("timeout".to_string())))?;
    answer["ok"] = true.into();
    Ok(answer)
}

/// Converts a [`Store::connect`] error to a definite failure, because nothing was sent.
fn connect_failure(error: OpError, operation: &Operation) -> OpError {
    let (OpError::Failed(why) | OpError::Unknown(why) | OpError::Malformed(why)) = error else {
        return error;
    };

    OpError::Failed(match operation {
        // The user sees this message when a cluster doesn't start.
        Operation::Status {}
        | Operation::Identify {}
        | Operation::Prepare {}
        | Operation::Cleanup {}
        | Operation::Initiate { .. } => {
            // rustls only says "UnknownIssuer" for the most common mistake, so spell it out.
            format!(
                "cannot connect: {}",
                why.replace("UnknownIssuer", "no trusted CA has signed it")
            )
        }
        // Splitbrain's own clients use the same reason for this case.
        _ => "not-sent".to_string(),
    })
}
