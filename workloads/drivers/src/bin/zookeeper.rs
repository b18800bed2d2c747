//! A driver for ZooKeeper. A key is a node of the tree, and its value the data of that node.
//!
//! The asked server answers reads itself, perhaps with old data. By default the driver sends `sync`
//! before each read, as the manual advises who needs the newest value. With `--reads plain` it does so only
//! before the last reads of a run.

use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, Operation, Store, Trouble, integer, serve, usage};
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

    async fn connect(&self, node: &str) -> Result<Connection, Trouble> {
        let session = Client::connector().with_fail_eagerly().connect(node).await?;
        Ok(Connection { node: node.to_string(), session })
    }

    async fn carry_out(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, Trouble> {
        let session = &connection.session;
        let sync = self.sync || operation.is_final();
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let sync = sync && consistency == Consistency::Linearizable;
                let held = read(session, &path(&key), sync).await?;
                json!({ "value": held.map(|(value, _)| value) })
            }
            Operation::Write { key, value } => {
                let (path, data) = (path(&key), value.to_string());
                // Nothing deletes a key, so it exists for certain if it cannot be created.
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
                let held = read(session, &path, self.sync).await?;
                let value = held.map(|(value, _)| value);
                if value != expect {
                    return Ok(json!({ "done": false, "value": value }));
                }
                let done = match held {
                    Some((_, version)) => set(session, &path, &data, Some(version)).await?,
                    None => create(session, &path, &data).await?,
                };
                json!({ "done": done })
            }
            Operation::Status {} => status(&connection.node).await?,
            other => return Err(Trouble::Failed(format!("this driver does not know {other:?}"))),
        })
    }
}

fn path(key: &str) -> String {
    format!("/{key}")
}

/// What a key holds, and its version.
async fn read(session: &Client, path: &str, sync: bool) -> Result<Option<(i64, i32)>, Trouble> {
    if sync {
        session.sync("/").await?;
    }
    match session.get_data(path).await {
        Ok((data, stat)) => Ok(Some((integer(&data)?, stat.version))),
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Replaces what a key holds; `false` if there is no such key, or not in this version.
async fn set(
    session: &Client,
    path: &str,
    data: &str,
    version: Option<i32>,
) -> Result<bool, Trouble> {
    match session.set_data(path, data.as_bytes(), version).await {
        Ok(_) => Ok(true),
        Err(Error::NoNode | Error::BadVersion) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Makes a key; `false` if there is one.
async fn create(session: &Client, path: &str, data: &str) -> Result<bool, Trouble> {
    let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
    match session.create(path, data.as_bytes(), &options).await {
        Ok(_) => Ok(true),
        Err(Error::NodeExists) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// What the command `srvr` says: whether the node leads, and the last transaction that it has. The
/// upper half of that number is the epoch.
async fn status(node: &str) -> Result<Json, Trouble> {
    let mut stream = TcpStream::connect(node).await?;
    stream.write_all(b"srvr").await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    let line = |name| answer.lines().find_map(|line| line.strip_prefix(name));
    let (Some(role), Some(last)) = (line("Mode: "), line("Zxid: 0x")) else {
        return Err(Trouble::Failed(answer));
    };
    let last = u64::from_str_radix(last, 16)?;
    Ok(json!({ "role": role, "epoch": last >> 32, "last": last }))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let sync = match words[..] {
        [] | ["--reads", "sync"] => true,
        ["--reads", "plain"] => false,
        _ => usage("splitbrain-zookeeper [--reads sync|plain]"),
    };
    serve(ZooKeeper { sync }).await;
}
