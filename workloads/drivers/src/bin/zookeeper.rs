//! A driver for ZooKeeper. Each key is a znode.
//!
//! A server serves reads locally, so they can be stale. By default the driver sends `sync` before
//! each read, as the manual recommends. With `--reads plain` it does so only before final reads.

use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, integer, serve, usage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Acls, Client, CreateMode, Error};

struct ZooKeeper {
    /// Whether a read begins with `sync`.
    sync: bool,
}

struct Connection {
    node: String,
    session: Client,
}

impl Store for ZooKeeper {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, OpError> {
        let session = Client::connector().with_fail_eagerly().connect(node).await?;
        Ok(Connection { node: node.to_string(), session })
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let session = &connection.session;
        let sync = self.sync || operation.is_final();
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let sync = sync && consistency == Consistency::Linearizable;
                let current = read(session, &path(&key), sync).await?;
                json!({ "value": current.map(|(value, _)| value) })
            }
            Operation::Write { key, value } => {
                let (path, data) = (path(&key), value.to_string());
                // Keys are never deleted, so the key exists if it cannot be created.
                if !set(session, &path, &data, None).await?
                    && !create(session, &path, &data).await?
                {
                    set(session, &path, &data, None).await?;
                }
                json!({})
            }
            // ZooKeeper compares versions and not values.
            Operation::CompareAndSet { key, expect, value } => {
                let (path, data) = (path(&key), value.to_string());
                let current = read(session, &path, self.sync).await?;
                let value = current.map(|(value, _)| value);
                if value != expect {
                    return Ok(json!({ "done": false, "value": value }));
                }
                let done = match current {
                    Some((_, version)) => set(session, &path, &data, Some(version)).await?,
                    None => create(session, &path, &data).await?,
                };
                json!({ "done": done })
            }
            Operation::Status {} => status(&connection.node).await?,
            other => return Err(OpError::Failed(format!("this driver does not know {other:?}"))),
        })
    }
}

fn path(key: &str) -> String {
    format!("/{key}")
}

/// Returns a key's value and version.
async fn read(session: &Client, path: &str, sync: bool) -> Result<Option<(i64, i32)>, OpError> {
    if sync {
        session.sync("/").await?;
    }
    match session.get_data(path).await {
        Ok((data, stat)) => Ok(Some((integer(&data)?, stat.version))),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Replaces a key's value. Returns `false` if the key is absent or has another version.
async fn set(
    session: &Client,
    path: &str,
    data: &str,
    version: Option<i32>,
) -> Result<bool, OpError> {
    match session.set_data(path, data.as_bytes(), version).await {
        Ok(_) => Ok(true),
        Err(Error::NoNode | Error::BadVersion) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Creates a key. Returns `false` if it already exists.
async fn create(session: &Client, path: &str, data: &str) -> Result<bool, OpError> {
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    match session.create(path, data.as_bytes(), &options).await {
        Ok(_) => Ok(true),
        Err(Error::NodeExists) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the role and the last zxid from the command `srvr`. The upper 32 bits of a zxid are the
/// epoch.
async fn status(node: &str) -> Result<Json, OpError> {
    let mut stream = TcpStream::connect(node).await?;
    stream.write_all(b"srvr").await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let line = |name| answer.lines().find_map(|line| line.strip_prefix(name));
    let (Some(role), Some(last)) = (line("Mode: "), line("Zxid: 0x")) else {
        return Err(OpError::Failed(answer));
    };
    let last = u64::from_str_radix(last, 16)?;
    Ok(json!({ "role": role, "epoch": last >> 32, "last": last }))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let sync = match args[..] {
        [] | ["--reads", "sync"] => true,
        ["--reads", "plain"] => false,
        _ => usage("splitbrain-zookeeper [--reads sync|plain]"),
    };
    serve(ZooKeeper { sync }).await;
}
