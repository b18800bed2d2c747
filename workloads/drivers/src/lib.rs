//! The common part of all drivers: the JSON lines protocol of docs/guides/drivers.md.
//!
//! A driver implements [`Store`] and calls [`serve`]. Each address has its own connection, which
//! executes one operation at a time. Nothing is retried, but redirects are followed.

#[cfg(feature = "tls")]
pub mod tls;
pub mod url;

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

/// A request from splitbrain.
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
    /// Adds to a key's number. The answer has no sum.
    Add {
        key: String,
        by: i64,
    },
    /// Reads all concurrent values of a key: `{"values": [3, 5], "context": "..."}`.
    ReadSiblings {
        key: String,
        #[serde(default)]
        consistency: Consistency,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    /// Replaces the values of the read that returned `context`, and keeps all others. Without a
    /// context it replaces none.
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
    /// Returns the changes of the keys with a prefix from a revision on, after at most `wait_ms`:
    /// `{"events": [{"revision": 7, "key": "w/1", "value": 3}]}`.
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
    /// Returns the first messages of a log from an offset on: `{"messages": [{"offset": 4, "value": 3}]}`.
    Poll {
        log: String,
        from: u64,
        #[serde(default, rename = "final")]
        is_final: bool,
    },
    Transaction(Transaction),
    /// Executes the write `op`, unless one with the idempotency key `request` has taken effect.
    Once {
        request: u64,
        op: Box<Operation>,
    },
    /// Takes a lock if it is free: `{"done": true, "token": 7}`, or `{"done": false, "holder": 3,
    /// "token": 6}`. The lock must last for `ttl_ms` from the time at which the request was sent.
    Acquire {
        lock: String,
        holder: u32,
        ttl_ms: u64,
    },
    /// Restarts the time to live. `done` says whether the lock was still held with this token.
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
    /// Writes to a resource, unless it has seen a greater token: `{"done": true}`.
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
    /// Reads the node's status. The target description has pointers into the answer.
    Status {},
    /// Returns the group of a sharded store that owns a key now: `{"group": "g1"}`.
    Owner {
        key: String,
    },
    /// Asks a database that the user runs for our host, database and user. See [`url::Identity`].
    Identify {},
    /// Performs one-time setup before the first operation, such as creating a table.
    Prepare {},
    /// Removes what `Prepare` and all later operations have created in a database of the user's.
    Cleanup {},
    /// Forms a cluster of `members`, which are addresses separated by commas.
    Initiate {
        members: String,
        election_timeout_ms: i64,
    },
    /// Makes one of `candidates` the leader. They are addresses or names, separated by commas.
    Promote {
        candidates: String,
    },
    /// Lists the members: `{"voters": ["127.0.0.1:7001"], "learners": []}`.
    Members {},
    AddMember {
        member: String,
    },
    /// Gives a vote to a member that has none.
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

/// The consistency level of a read.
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
    /// The local state, if it includes this position: the highest `seen` in the client's answers, or 0.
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

/// One step of a transaction.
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

/// Returns `{cluster.password}`, if the description uses it.
pub fn password() -> Option<String> {
    std::env::var("SPLITBRAIN_PASSWORD").ok()
}

/// Converts an operation's answer, such as `{"value": 3}`, to the bare result of a transaction
/// step.
pub fn result(answer: Json) -> Json {
    match answer {
        Json::Object(named) => named.into_values().next().unwrap_or_default(),
        other => other,
    }
}

/// Writes an integer with leading zeros, so that it takes at least `size` bytes. [`integer`] reads it.
pub fn padded(value: i64, size: usize) -> String {
    let digits = value.unsigned_abs().to_string();
    let sign = if value < 0 { "-" } else { "" };
    format!("{sign}{}{digits}", "0".repeat(size.saturating_sub(digits.len())))
}

/// Parses a decimal integer. Anything else is [`OpError::Malformed`].
pub fn integer(bytes: &[u8]) -> Result<i64, OpError> {
    let text = String::from_utf8_lossy(bytes);
    text.parse().map_err(|_| OpError::Malformed(text.into_owned()))
}

/// The reason why an operation has no result.
#[derive(Debug)]
pub enum OpError {
    /// The operation did not take effect, and never will.
    Failed(String),
    /// The store returned this text, which is not a valid result of the operation.
    Malformed(String),
    /// The outcome is unknown. The connection will be closed.
    Unknown(String),
    /// A local read went to a node that is not a replica of the key.
    NoReplica,
    /// The operation did not take effect, and must be sent to the node `to`: a name such as `n2`, or
    /// an address that the node announces. If the description lacks `redirect: driver`, or no such
    /// node exists, the operation fails with `reason`.
    Redirect { to: String, reason: String },
}

impl OpError {
    /// Returns the failure of a delete at a node that does not have the key. Another node may have
    /// it and keep it, so an acknowledgement would make its value look resurrected.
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

/// The client protocol of a store.
pub trait Store: Send + Sync + 'static {
    /// A connection to one node.
    type Connection: Send;

    /// Connects to a node. An error counts as a definite failure, because nothing was sent.
    fn connect(&self, node: &str)
    -> impl Future<Output = Result<Self::Connection, OpError>> + Send;

    /// Returns whether a connection can take another operation. If not, it is replaced first.
    fn is_usable(&self, _connection: &Self::Connection) -> bool {
        true
    }

    /// Executes an operation and returns the result fields of docs/guides/drivers.md, such as `{"value":
    /// 3}` or `{}`.
    fn execute(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
    ) -> impl Future<Output = Result<Json, OpError>> + Send;

    /// Like [`Store::execute`], for a client that chooses the node by itself, from metadata that it keeps.
    fn execute_routed(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
        _route: &mut Route,
    ) -> impl Future<Output = Result<Json, OpError>> + Send {
        self.execute(connection, operation)
    }

    /// Executes an operation at the node that an [`OpError::Redirect`] with this reason named.
    fn execute_redirected(
        &self,
        connection: &mut Self::Connection,
        operation: Operation,
        _reason: &str,
    ) -> impl Future<Output = Result<Json, OpError>> + Send {
        self.execute(connection, operation)
    }
}

/// The number of redirects that one operation follows. Nodes that disagree can redirect in a circle.
const REDIRECTS_MAX: usize = 5;

/// A line of the input: an operation, and where to send it.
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

/// A node to which an operation can be redirected.
#[derive(Deserialize)]
struct Node {
    name: String,
    addresses: Vec<String>,
    proxy: String,
}

/// The nodes that an operation can be sent to, and the one that it was sent to last.
pub struct Route {
    nodes: Vec<Node>,
    last: Option<String>,
}

impl Route {
    /// Returns the address of this client's proxy to a node, which is given by its name or by an address
    /// that it announces. The history will name that node, unless the operation visits another one later.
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
    let store = Arc::new(store);
    let mut clients = HashMap::new();
    let mut lines = BufReader::new(input()).lines();
    let (answers, unprinted) = mpsc::unbounded_channel();
    tokio::spawn(print_answers(unprinted));

    while let Ok(Some(line)) = lines.next_line().await {
        let request = parse_request(&line);
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms);

        // Each address has its own task, so that a slow operation holds up no other client.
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

/// Prints all responses that are ready with one write, so that Splitbrain wakes up once for them.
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

/// Executes the requests of one client in order, each until its deadline, and prints each answer as a line
/// of JSON. A request goes to the address `node`, unless it has a connection string in `url`.
async fn serve_client<S: Store>(
    store: Arc<S>,
    mut requests: mpsc::UnboundedReceiver<(OperationRequest, Instant)>,
    answers: mpsc::UnboundedSender<Json>,
) {
    let mut connections = HashMap::new();
    while let Some((request, deadline)) = requests.recv().await {
        let OperationRequest { id, node, url, nodes, operation, .. } = request;
        let address = url.unwrap_or(node);
        // `nodes` are the nodes to which the operation may be redirected.
        let mut route = Route { nodes, last: None };
        let outcome = execute_with_redirects(
            &*store,
            &mut connections,
            address,
            operation,
            &mut route,
            deadline,
        )
        .await;

        let mut answer = outcome.unwrap_or_else(error_answer);
        answer["id"] = id.into();
        // If the operation was sent on to other nodes, name the last of them.
        if let Some(last) = route.last {
            answer["by"] = last.into();
        }
        answers.send(answer).ok();
    }
}

/// Executes an operation at `address`, and then at each node that it is redirected to. A redirect after
/// `REDIRECTS_MAX` others is returned as the error. `connections` has the client's connection to each
/// address, if it is open.
async fn execute_with_redirects<S: Store>(
    store: &S,
    connections: &mut HashMap<String, Option<S::Connection>>,
    mut address: String,
    operation: Operation,
    route: &mut Route,
    deadline: Instant,
) -> Result<Json, OpError> {
    let mut redirects = 0;
    let mut redirect_reason: Option<String> = None;
    loop {
        let connection = connections.entry(address.clone()).or_insert(None);
        let operation = operation.clone();
        let redirect = redirect_reason.as_deref();
        let outcome =
            connect_and_execute(store, &address, connection, operation, route, redirect, deadline)
                .await;

        match outcome {
            Err(OpError::Redirect { to, reason }) if redirects < REDIRECTS_MAX => {
                // The client reaches each node through a proxy, whose address `visit` returns. A redirect
                // to an unknown node cannot be followed, and counts as a refusal.
                let Some(proxy) = route.visit(&to) else { return Err(OpError::Failed(reason)) };
                address = proxy;
                redirect_reason = Some(reason);
                redirects += 1;
            }
            Err(OpError::Unknown(why)) => {
                // Close the connection: a late answer would be mistaken for that of the next operation.
                *connection = None;
                return Err(OpError::Unknown(why));
            }
            outcome => return outcome,
        }
    }
}

/// Converts an error to its answer. A redirect that was not followed is a definite failure.
fn error_answer(error: OpError) -> Json {
    match error {
        OpError::Failed(why) | OpError::Redirect { reason: why, .. } => json!({ "failed": why }),
        OpError::Malformed(text) => json!({ "malformed": text }),
        OpError::NoReplica => json!({ "no_replica": true }),
        OpError::Unknown(why) => json!({ "unknown": why }),
    }
}

/// Executes one operation at `node`, connecting first if necessary, and returns the answer for the harness.
/// If another node has redirected the operation here, `redirect` is the reason that it gave. Otherwise the
/// store's client may choose another node of `route` by itself.
async fn connect_and_execute<S: Store>(
    store: &S,
    node: &str,
    connection: &mut Option<S::Connection>,
    operation: Operation,
    route: &mut Route,
    redirect: Option<&str>,
    deadline: Instant,
) -> Result<Json, OpError> {
    // Close a connection that is no longer usable, so that a new one is opened.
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

    // Unlike a timeout while connecting, this one leaves open whether the operation took effect.
    let mut answer =
        timed_outcome.unwrap_or_else(|_| Err(OpError::Unknown("timeout".to_string())))?;
    answer["ok"] = true.into();
    Ok(answer)
}

/// Converts an error of [`Store::connect`] to a definite failure, because nothing was sent.
fn connect_failure(error: OpError, operation: &Operation) -> OpError {
    let (OpError::Failed(why) | OpError::Unknown(why) | OpError::Malformed(why)) = error else {
        return error;
    };

    OpError::Failed(match operation {
        // The user reads this when a cluster does not start.
        Operation::Status {}
        | Operation::Identify {}
        | Operation::Prepare {}
        | Operation::Cleanup {}
        | Operation::Initiate { .. } => format!("cannot connect: {why}"),
        // The reason that splitbrain itself uses for this case.
        _ => "not-sent".to_string(),
    })
}
