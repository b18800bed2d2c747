//! A driver for Cassandra. Each key is a single-row partition.
//!
//! The client library's `Session` discovers the other nodes, connects to them and retries, none of
//! which we want. We therefore use the layer below it: a single connection that sends each
//! statement once. The node at the other end is the coordinator.
//!
//! For example, with `--writes quorum` and three replicas, a client on n1 sends one `UPDATE` to n1,
//! which waits for two replicas. If n1 responds `Unavailable`, the write failed. If it reports a
//! timeout, the outcome is unknown.

use std::sync::Arc;
use std::time::SystemTime;

use cdrs_tokio::authenticators::NoneAuthenticatorProvider;
use cdrs_tokio::cluster::{ConnectionManager, KeyspaceHolder, TcpConnectionManager};
use cdrs_tokio::compression::Compression;
use cdrs_tokio::consistency::Consistency as Level;
use cdrs_tokio::error::Error;
use cdrs_tokio::frame::message_error::ErrorType;
use cdrs_tokio::frame::message_query::BodyReqQuery;
use cdrs_tokio::frame::{Envelope, Flags, Version};
use cdrs_tokio::frame_encoding::ProtocolFrameEncodingFactory;
use cdrs_tokio::query::QueryParams;
use cdrs_tokio::transport::{CdrsTransport, TransportTcp};
use cdrs_tokio::types::ByName;
use cdrs_tokio::types::rows::Row;
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, serve, usage};

const USAGE: &str = "splitbrain-cassandra --replicas N --reads LEVEL --writes LEVEL \
    --lwt true|false --timestamps client|server --read-repair blocking|none --gc-grace SECONDS
LEVEL is one, quorum or all";

/// We use protocol version 4, because the library can't parse some of version 5's errors.
const PROTOCOL: Version = Version::V4;

/// The consistency level at which the coordinator reads only its own data. At `ONE`, it may ask
/// another node instead.
const NODE_LOCAL: u16 = 11;

struct Cassandra {
    reads: Level,
    writes: Level,
    /// Whether all operations use Paxos, regardless of `reads` and `writes`. Writes are then
    /// lightweight transactions, and reads use the level `SERIAL`.
    lwt: bool,
    /// Whether write timestamps come from the driver's clock instead of the coordinator's.
    client_timestamps: bool,
    /// The statements that create the keyspace and the table.
    schema: [String; 2],
}

impl Store for Cassandra {
    type Connection = TransportTcp;

    async fn connect(&self, node: &str) -> Result<TransportTcp, OpError> {
        let (keyspace, _) = tokio::sync::watch::channel(None);
        let queued_requests = 1;
        let no_delay = true;
        let manager = TcpConnectionManager::new(
            Arc::new(NoneAuthenticatorProvider),
            Arc::new(KeyspaceHolder::new(keyspace)),
            Box::new(ProtocolFrameEncodingFactory),
            Compression::None,
            queued_requests,
            no_delay,
            PROTOCOL,
        );
        Ok(manager.connection(None, None, node.parse()?).await?)
    }

    async fn execute(
        &self,
        node: &mut TransportTcp,
        operation: Operation,
    ) -> Result<Json, OpError> {
        match operation {
            Operation::Read { key, consistency, is_final } => {
                let row = send(node, &self.read_request(&key, consistency, is_final)).await?;
                Ok(json!({ "value": value(row.as_ref())? }))
            }
            Operation::Write { key, value } => self.write(node, &update(&key, value)).await,
            Operation::Delete { key } => {
                self.write(node, &format!("DELETE FROM splitbrain.kv WHERE key = {}", quote(&key)))
                    .await
            }
            // A compare-and-set is a lightweight transaction, which isn't atomic with respect to
            // plain writes. It's only safe if all writes are lightweight transactions.
            Operation::CompareAndSet { .. } if !self.lwt => {
                Err(OpError::Failed("a compare-and-set needs --lwt true".to_string()))
            }
            Operation::CompareAndSet { key, expect, value: new } => {
                // `json!` prints `None` as `null`, which in CQL matches an absent value.
                let cql = format!("{} IF value = {}", update(&key, new), json!(expect));
                let row = transaction(node, &cql).await?;
                Ok(if applied(&row)? {
                    json!({ "done": true })
                } else {
                    json!({ "done": false, "value": value(Some(&row))? })
                })
            }
            // A response to an OPTIONS request shows that the node is up. The `false` tells
            // `write_envelope` that the request isn't part of the handshake.
            Operation::Status {} => {
                node.write_envelope(&Envelope::new_req_options(PROTOCOL), false).await?;
                Ok(json!({}))
            }
            Operation::Prepare {} => self.prepare(node).await,
            other => Err(OpError::unsupported(other)),
        }
    }
}

impl Cassandra {
    /// Creates the schema, and succeeds when the cluster is ready for the load.
    async fn prepare(&self, node: &TransportTcp) -> Result<Json, OpError> {
        for cql in &self.schema {
            send(node, &query(cql, Level::One, None)).await?;
        }

        // This succeeds once the node sees every other node as up, and they all have the table.
        let cql = "SELECT value FROM splitbrain.kv WHERE key = 'prepare'";
        send(node, &query(cql, Level::All, None)).await?;

        // A node's first write is slow, because the JVM loads classes.
        self.write(node, &update("prepare", 0)).await
    }

    fn read_request(&self, key: &str, consistency: Consistency, is_final: bool) -> Envelope {
        let cql = format!("SELECT value FROM splitbrain.kv WHERE key = {}", quote(key));
        match consistency {
            Consistency::Local => node_local(&cql),
            _ if self.lwt => query(&cql, Level::Serial, None),
            _ if is_final => query(&cql, Level::All, None),
            _ => query(&cql, self.reads, None),
        }
    }

    /// Executes an unconditional `UPDATE` or `DELETE`.
    async fn write(&self, node: &TransportTcp, cql: &str) -> Result<Json, OpError> {
        if self.lwt {
            // A lightweight transaction needs a condition, so we use one that always holds: no
            // workload writes this value, and an absent row doesn't have it either.
            let row = transaction(node, &format!("{cql} IF value != {}", i64::MIN)).await?;
            if !applied(&row)? {
                return Err(OpError::Malformed("a condition that always holds failed".to_string()));
            }
        } else {
            let now = SystemTime::UNIX_EPOCH.elapsed()?.as_micros() as i64;
            send(node, &query(cql, self.writes, self.client_timestamps.then_some(now))).await?;
        }
        Ok(json!({}))
    }
}

fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn update(key: &str, value: i64) -> String {
    format!("UPDATE splitbrain.kv SET value = {value} WHERE key = {}", quote(key))
}

/// Builds a request. `timestamp` is in microseconds since 1970; if it's `None`, the coordinator
/// picks one.
fn query(cql: &str, consistency: Level, timestamp: Option<i64>) -> Envelope {
    let query_params = QueryParams { consistency, timestamp, ..QueryParams::default() };
    let body = BodyReqQuery { query: cql.to_string(), query_params };
    Envelope::new_query(body, Flags::empty(), PROTOCOL)
}

/// Builds a request at the level [`NODE_LOCAL`]. The library doesn't know this level, so we patch
/// it into the encoded request.
fn node_local(cql: &str) -> Envelope {
    let mut request = query(cql, Level::One, None);
    // A QUERY body starts with the statement's length, the statement, and the consistency level.
    let level = size_of::<i32>() + cql.len();
    request.body[level..level + 2].copy_from_slice(&NODE_LOCAL.to_be_bytes());
    request
}

/// Sends a request, and returns the first result row.
///
/// Only `Unavailable` is a definite failure, because the coordinator counts the live replicas
/// before it sends them anything. After a timeout or a `WriteFailure`, some replicas may have the
/// write.
async fn send(node: &TransportTcp, request: &Envelope) -> Result<Option<Row>, OpError> {
    match node.write_envelope(request, false).await {
        Ok(answer) => Ok(answer.response_body()?.into_rows().and_then(|mut rows| rows.pop())),
        Err(Error::Server { body, .. }) => Err(match body.ty {
            ErrorType::Unavailable(_) => OpError::Failed(body.message),
            _ => OpError::Unknown(body.message),
        }),
        Err(error) => Err(error.into()),
    }
}

/// Executes a lightweight transaction, and returns the row that holds its outcome.
///
/// Every error leaves the outcome unknown, even `Unavailable`: the coordinator counts the live
/// replicas again before the commit, when a quorum has already accepted the proposal.
async fn transaction(node: &TransportTcp, cql: &str) -> Result<Row, OpError> {
    // Paxos runs at SERIAL by default. QUORUM only applies to the commit.
    match send(node, &query(cql, Level::Quorum, None)).await {
        Ok(row) => row.ok_or_else(|| OpError::Malformed("no row".to_string())),
        Err(OpError::Failed(why)) => Err(OpError::Unknown(why)),
        Err(error) => Err(error),
    }
}

fn applied(row: &Row) -> Result<bool, OpError> {
    row.r_by_name("[applied]").map_err(|error| OpError::Malformed(error.to_string()))
}

/// Returns the `value` column. A transaction's response omits this column if the row is absent.
fn value(row: Option<&Row>) -> Result<Option<i64>, OpError> {
    let Some(row) = row.filter(|row| row.contains_column("value")) else { return Ok(None) };
    row.by_name("value").map_err(|error| OpError::Malformed(error.to_string()))
}

/// Returns the statements that create the keyspace and the table.
fn schema(replicas: &str, read_repair: &str, gc_grace_seconds: &str) -> [String; 2] {
    let keyspace = format!(
        "CREATE KEYSPACE IF NOT EXISTS splitbrain \
         WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}"
    );
    // The fixed ID ensures that if two nodes create the table at once, it's the same table.
    let table = format!(
        "CREATE TABLE IF NOT EXISTS splitbrain.kv (key text PRIMARY KEY, value bigint) \
         WITH ID = '00000000-0000-4000-8000-000000000001' \
         AND read_repair = {} AND gc_grace_seconds = {gc_grace_seconds}",
        quote(read_repair)
    );
    [keyspace, table]
}

fn parse_level(name: &str) -> Level {
    match name {
        "one" => Level::One,
        "quorum" => Level::Quorum,
        "all" => Level::All,
        _ => usage(USAGE),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let option = |name: &str| match arguments.chunks(2).find(|pair| pair[0] == name) {
        Some([_, value]) => value.as_str(),
        _ => usage(USAGE),
    };

    let client_timestamps = match option("--timestamps") {
        "client" => true,
        "server" => false,
        _ => usage(USAGE),
    };
    let store = Cassandra {
        reads: parse_level(option("--reads")),
        writes: parse_level(option("--writes")),
        lwt: option("--lwt").parse().unwrap_or_else(|_| usage(USAGE)),
        client_timestamps,
        schema: schema(option("--replicas"), option("--read-repair"), option("--gc-grace")),
    };
    serve(store).await;
}
