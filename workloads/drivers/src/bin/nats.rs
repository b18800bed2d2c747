//! A driver for the key-value buckets of NATS JetStream.
//!
//! By default any replica answers reads, as in every bucket that the client libraries make. With
//! `--reads leader` only the leader of the bucket does. It always answers the last reads of a run: a replica
//! that is behind says that keys are absent.

use async_nats::ConnectOptions;
use async_nats::jetstream::kv::{Operation as Change, Store as Bucket, UpdateErrorKind};
use async_nats::jetstream::stream::{Config, DiscardPolicy, Info, LastRawMessageErrorKind};
use async_nats::jetstream::{self, Context};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Operation, Store, Trouble, integer, serve, usage};

const BUCKET: &str = "splitbrain";

struct Nats {
    /// Whether any replica may answer reads.
    direct: bool,
}

struct Connection {
    /// The name of the server at the other end.
    server: String,
    jetstream: Context,
    /// Not before the first operation: a node also answers when there is no bucket yet.
    bucket: Option<Bucket>,
}

impl Store for Nats {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, Trouble> {
        let options = splitbrain_drivers::password().map(ConnectOptions::with_token);
        // Other servers would be reached past the proxies.
        let client = options.unwrap_or_default().ignore_discovered_servers().connect(node).await?;
        let server = client.server_info().server_name;
        Ok(Connection { server, jetstream: jetstream::new(client), bucket: None })
    }

    async fn carry_out(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, Trouble> {
        let Connection { server, jetstream, bucket } = connection;
        match operation {
            Operation::Prepare {} => return self.prepare(jetstream).await,
            Operation::Status {} => {
                let stream = jetstream.get_stream(format!("KV_{BUCKET}")).await?;
                return Ok(status(stream.cached_info(), server));
            }
            _ => {}
        }
        let bucket = match bucket {
            Some(bucket) => bucket,
            None => bucket.insert(jetstream.get_key_value(BUCKET).await?),
        };
        Ok(match operation {
            Operation::Read { key, is_final, .. } => {
                let held = match is_final {
                    true => read_at_leader(bucket, &key).await?,
                    false => read(bucket, &key).await?.0,
                };
                json!({ "value": held })
            }
            Operation::Write { key, value } => {
                bucket.put(key, value.to_string().into()).await?;
                json!({})
            }
            Operation::Delete { key } => {
                bucket.delete(key).await?;
                json!({})
            }
            // A bucket compares revisions and not values.
            Operation::CompareAndSet { key, expect, value } => {
                let (held, revision) = read(bucket, &key).await?;
                if held != expect {
                    return Ok(json!({ "done": false, "value": held }));
                }
                match bucket.update(key, value.to_string().into(), revision).await {
                    Ok(_) => json!({ "done": true }),
                    Err(error) if error.kind() == UpdateErrorKind::WrongLastRevision => {
                        json!({ "done": false })
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            other => return Err(Trouble::Failed(format!("this driver does not know {other:?}"))),
        })
    }
}

/// What the leader of the bucket says of it and of a server.
fn status(bucket: &Info, server: &str) -> Json {
    let last = bucket.state.last_sequence;
    let cluster = bucket.cluster.as_ref();
    let mut replicas = cluster.iter().flat_map(|cluster| &cluster.replicas);
    let behind = match replicas.find(|replica| replica.name == server) {
        Some(replica) if !replica.current => replica.lag.unwrap_or(0).max(1),
        _ => 0,
    };
    let leader = cluster.and_then(|cluster| cluster.leader.as_ref());
    json!({ "leader": leader, "last": last, "applied": last.saturating_sub(behind) })
}

impl Nats {
    /// Makes the bucket, as a client library does, on all three nodes.
    async fn prepare(&self, jetstream: &Context) -> Result<Json, Trouble> {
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

/// What a key holds, and its revision; 0 if there was never anything.
async fn read(bucket: &Bucket, key: &str) -> Result<(Option<i64>, u64), Trouble> {
    let Some(entry) = bucket.entry(key).await? else { return Ok((None, 0)) };
    match entry.operation {
        Change::Put => Ok((Some(integer(&entry.value)?), entry.revision)),
        Change::Delete | Change::Purge => Ok((None, entry.revision)),
    }
}

/// What the leader says that a key holds, also where any replica may answer.
async fn read_at_leader(bucket: &Bucket, key: &str) -> Result<Option<i64>, Trouble> {
    let subject = format!("{}{key}", bucket.prefix);
    let message = match bucket.stream.get_last_raw_message_by_subject(&subject).await {
        Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => return Ok(None),
        message => message?,
    };
    // Only a mark of a deletion has this header.
    if message.headers.get("KV-Operation").is_some() {
        return Ok(None);
    }
    Ok(Some(integer(&message.payload)?))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let direct = match words[..] {
        [] | ["--reads", "any"] => true,
        ["--reads", "leader"] => false,
        _ => usage("splitbrain-nats [--reads any|leader]"),
    };
    serve(Nats { direct }).await;
}
