//! A driver for NATS JetStream's key-value buckets.
//!
//! By default, any replica serves reads, as in buckets that the client libraries create. With
//! `--reads leader`, only the bucket's leader does. Final reads always go to the leader, because a
//! lagging replica would report keys as absent.

use std::error::Error;
use std::iter::successors;

use async_nats::ConnectOptions;
use async_nats::jetstream::kv::{Operation as Change, Store as Bucket, UpdateError};
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{Config, DiscardPolicy, Info, LastRawMessageErrorKind};
use async_nats::jetstream::{self, Context, ErrorCode};
use serde_json::{Value as Json, json};
use splitbrain_drivers::padding::{self, padded};
use splitbrain_drivers::versions::{Versioned, Versions};
use splitbrain_drivers::{OpError, Operation, Store, integer, serve, usage};

const USAGE: &str = "splitbrain-nats [--reads any|leader] [--value-size BYTES]";

const BUCKET: &str = "splitbrain";

/// The errors with which a server refuses an update: the key has another revision, or another
/// update to the key is still in flight. The client library only recognizes the first.
const CONFLICTS: [ErrorCode; 2] =
    [ErrorCode::STREAM_WRONG_LAST_SEQUENCE, ErrorCode::STREAM_WRONG_LAST_SEQUENCE_CONSTANT];

struct Nats {
    /// Whether any replica may serve reads.
    direct: bool,
    /// A version is a revision.
    versions: Versions<u64>,
}

struct Connection {
    /// The server that we're connected to, by name.
    server: String,
    jetstream: Context,
    /// Opened on first use, because the driver connects before the bucket exists.
    bucket: Option<Bucket>,
}

impl Store for Nats {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, OpError> {
        let options = splitbrain_drivers::password().map(ConnectOptions::with_token);
        // Connecting to discovered servers would bypass our proxies.
        let client = options.unwrap_or_default().ignore_discovered_servers().connect(node).await?;
        let server = client.server_info().server_name;
        Ok(Connection { server, jetstream: jetstream::new(client), bucket: None })
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let Connection { server, jetstream, bucket } = connection;
        match operation {
            Operation::Prepare {} => self.prepare(jetstream).await,
            Operation::Status {} => {
                let stream = jetstream.get_stream(format!("KV_{BUCKET}")).await?;
                Ok(status(stream.cached_info(), server))
            }
            Operation::Promote { candidates } => promote(jetstream, &candidates).await,
            other => {
                let bucket = match bucket {
                    Some(bucket) => bucket,
                    None => bucket.insert(jetstream.get_key_value(BUCKET).await?),
                };
                execute_in_bucket(bucket, other, &self.versions).await
            }
        }
    }
}

/// Executes a workload operation.
async fn execute_in_bucket(
    bucket: &Bucket,
    operation: Operation,
    versions: &Versions<u64>,
) -> Result<Json, OpError> {
    Ok(match operation {
        Operation::Read { key, is_final: true, .. } => {
            json!({ "value": read_at_leader(bucket, &key).await? })
        }
        Operation::Read { key, .. } => {
            let current = read(bucket, &key).await?;
            versions.record(&key, current);
            json!({ "value": current.value })
        }
        Operation::Write { key, value } => {
            bucket.put(key, padded(value).into()).await?;
            json!({})
        }
        Operation::Delete { key } => {
            bucket.delete(key).await?;
            json!({})
        }
        Operation::CompareAndSet { key, expect, value } => {
            let current = read(bucket, &key).await?;
            let write_if = |revision| update(bucket, &key, value, revision);
            versions.compare_and_set(&key, expect, current, write_if).await?
        }
        other => return Err(OpError::unsupported(other)),
    })
}

/// Writes a key if it has this revision, and returns whether it did.
async fn update(bucket: &Bucket, key: &str, value: i64, revision: u64) -> Result<bool, OpError> {
    match bucket.update(key, padded(value).into(), revision).await {
        Ok(_) => Ok(true),
        Err(error) if is_conflict(&error) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

fn is_conflict(error: &UpdateError) -> bool {
    let mut causes = successors(error.source(), |&cause| cause.source());
    let refusal = causes.find_map(|cause| cause.downcast_ref::<jetstream::Error>());
    refusal.is_some_and(|refusal| CONFLICTS.contains(&refusal.error_code()))
}

/// Asks the bucket's leader to hand over to `server`. Before version 2.11, the leader chooses its own successor.
async fn promote(jetstream: &Context, server: &str) -> Result<Json, OpError> {
    let stream = jetstream.get_stream(format!("KV_{BUCKET}")).await?;
    if status(stream.cached_info(), server)["leader"] == server {
        return Ok(json!({}));
    }

    let request = if jetstream.client().is_server_compatible(2, 11, 0) {
        json!({ "placement": { "preferred": server } })
    } else {
        json!({})
    };
    match jetstream.request(format!("STREAM.LEADER.STEPDOWN.KV_{BUCKET}"), &request).await? {
        Response::<Json>::Ok(_) => Ok(json!({})),
        Response::Err { error } => Err(OpError::Failed(error.to_string())),
    }
}

/// Returns a server's status, as reported by the bucket's leader.
fn status(bucket: &Info, server: &str) -> Json {
    let cluster = bucket.cluster.as_ref();
    let mut replicas = cluster.iter().flat_map(|cluster| &cluster.replicas);
    let leader = cluster.and_then(|cluster| cluster.leader.as_deref());

    let lag = match replicas.find(|replica| replica.name == server) {
        Some(replica) if replica.current => Some(0),
        Some(replica) => Some(replica.lag.unwrap_or(0).max(1)),
        // The leader doesn't list itself. For any other unlisted server, the lag is unknown.
        None if leader == Some(server) => Some(0),
        None => None,
    };
    json!({ "leader": leader, "lag": lag })
}

impl Nats {
    /// Creates the bucket with three replicas, configured as a client library would.
    async fn prepare(&self, jetstream: &Context) -> Result<Json, OpError> {
        let config = Config {
            name: format!("KV_{BUCKET}"),
            subjects: vec![format!("$KV.{BUCKET}.>")],
            max_messages_per_subject: 1,
            discard: DiscardPolicy::New,
            allow_rollup: true,
            deny_delete: true,
            allow_direct: self.direct,
            num_replicas: 3,
            ..Config::default()
        };
        jetstream.create_stream(config).await?;
        Ok(json!({}))
    }
}

/// Returns a key's value and revision. The revision is 0 if the key never existed.
async fn read(bucket: &Bucket, key: &str) -> Result<Versioned<u64>, OpError> {
    let Some(entry) = bucket.entry(key).await? else {
        return Ok(Versioned { value: None, version: 0 });
    };
    let value = match entry.operation {
        Change::Put => Some(integer(&entry.value)?),
        Change::Delete | Change::Purge => None,
    };
    Ok(Versioned { value, version: entry.revision })
}

/// Reads a key at the leader, even if the bucket allows reads at any replica.
async fn read_at_leader(bucket: &Bucket, key: &str) -> Result<Option<i64>, OpError> {
    let subject = format!("{}{key}", bucket.prefix);
    let message = match bucket.stream.get_last_raw_message_by_subject(&subject).await {
        Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => return Ok(None),
        message => message?,
    };
    // Only delete markers have this header.
    if message.headers.get("KV-Operation").is_some() {
        return Ok(None);
    }
    Ok(Some(integer(&message.payload)?))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args = padding::take_option(std::env::args().skip(1).collect());
    let args: Vec<&str> = args.iter().map(String::as_str).collect();

    let mut store = Nats { direct: true, versions: Versions::default() };
    for option in args.chunks(2) {
        match option {
            ["--reads", reads @ ("any" | "leader")] => store.direct = *reads == "any",
            _ => usage(USAGE),
        }
    }
    serve(store).await;
}
