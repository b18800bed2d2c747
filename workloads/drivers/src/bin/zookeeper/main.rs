//! A driver for ZooKeeper. Each key is a znode.
//!
//! A server serves reads locally, so they can be stale. By default the driver sends `sync` before
//! each read, as the manual recommends. With `--reads plain` it does so only before final reads.
//!
//! Locks follow the recipe in the manual: each client creates an ephemeral sequential node, such as
//! `/l0/3-0000000007`, and the lowest number holds the lock. That number is the fencing token. Each
//! node has its own session, which is connected only during `acquire` and `renew`. So a sleeping holder
//! sends no heartbeats, like a paused process.
//!
//! A client that is not the first leaves the queue at once. With `--election` it waits for its turn.

mod election;

use std::time::Duration;

use election::Election;
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, integer, padded, serve, usage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriteError, SessionInfo};

const USAGE: &str = "splitbrain-zookeeper [--reads sync|plain] [--tokens checked|ignored] \
    [--election recheck|assume] [--value-size BYTES]";

struct ZooKeeper {
    /// Whether a read begins with `sync`.
    sync: bool,
    /// Whether a resource refuses a write whose token is older than one that it has seen.
    checks_tokens: bool,
    /// `None` if a client does not wait for a lock.
    election: Option<Election>,
    /// The number of bytes to which values are padded.
    value_size: usize,
}

struct Connection {
    node: String,
    session: Client,
    /// The session of the lock that this client acquired last.
    lock_session: Option<SessionInfo>,
}

impl Store for ZooKeeper {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, OpError> {
        let session = Client::connector().with_fail_eagerly().connect(node).await?;
        Ok(Connection { node: node.to_string(), session, lock_session: None })
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let session = &connection.session;
        // A server reads from its own copy. ZooKeeper's `sync` first makes it catch up with the leader.
        let syncs_reads = self.sync || operation.is_final();

        Ok(match operation {
            Operation::Read { key, consistency, .. }
            | Operation::ReadGuarded { resource: key, consistency, .. } => {
                let syncs_first = syncs_reads && consistency == Consistency::Linearizable;
                let current = read(session, &path(&key), syncs_first).await?;
                json!({ "value": current.map(|(value, _)| value) })
            }
            Operation::Write { key, value } => {
                write(session, &path(&key), padded(value, self.value_size)).await?;
                json!({})
            }
            Operation::CompareAndSet { key, expect, value } => {
                self.compare_and_set(session, &path(&key), expect, value).await?
            }
            Operation::Acquire { lock, holder, ttl_ms } => {
                let ttl = Duration::from_millis(ttl_ms);
                acquire(connection, &lock, holder, ttl, self.election).await?
            }
            // A lock is held through an ephemeral znode, whose path `lock_node` builds. If that is gone,
            // the lock was lost, and `Renew` and `Release` answer with `done: false`.
            Operation::Renew { lock, holder, token } => {
                json!({ "done": renew(connection, &lock_node(&lock, holder, token)).await? })
            }
            Operation::Release { lock, holder, token } => {
                match session.delete(&lock_node(&lock, holder, token), None).await {
                    Ok(()) => json!({ "done": true }),
                    Err(Error::NoNode) => json!({ "done": false }),
                    Err(error) => return Err(error.into()),
                }
            }
            Operation::WriteGuarded { resource, value, token } => {
                json!({ "done": self.write_guarded(session, &path(&resource), value, token).await? })
            }
            Operation::Status {} => status(&connection.node).await?,
            other => {
                return Err(OpError::Failed(format!("this driver does not support {other:?}")));
            }
        })
    }
}

impl ZooKeeper {
    /// Reads the key first, because ZooKeeper compares versions and not values.
    async fn compare_and_set(
        &self,
        session: &Client,
        path: &str,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let current = read(session, path, self.sync).await?;
        let found = current.map(|(found, _)| found);
        if found != expect {
            return Ok(json!({ "done": false, "value": found }));
        }

        let data = padded(value, self.value_size);
        let done = match current {
            Some((_, version)) => set(session, path, &data, Some(version)).await?,
            None => create(session, path, &data).await?,
        };
        Ok(json!({ "done": done }))
    }

    /// Writes to a resource that a fencing token guards. Its znode holds `TOKEN/VALUE` of the last write.
    /// Returns `false`, and writes nothing, if tokens are checked and that write had a greater one.
    async fn write_guarded(
        &self,
        session: &Client,
        path: &str,
        value: i64,
        token: u64,
    ) -> Result<bool, OpError> {
        let data = format!("{token}/{value}");

        // Try again if another client wrote in between. Such an attempt has no effect, so this loop
        // writes at most once.
        loop {
            let is_written = match session.get_data(path).await {
                Ok((old, stat)) => {
                    let before_slash = old.split(|byte| *byte == b'/').next().unwrap_or_default();
                    let stored_token = integer(before_slash)?.unsigned_abs();
                    if self.checks_tokens && stored_token > token {
                        return Ok(false);
                    }
                    set(session, path, &data, Some(stat.version)).await?
                }
                Err(Error::NoNode) => create(session, path, &data).await?,
                Err(error) => return Err(error.into()),
            };

            if is_written {
                return Ok(true);
            }
        }
    }
}

/// Joins the queue of a lock, and leaves it again unless this client is the first, or wins the election.
async fn acquire(
    connection: &mut Connection,
    lock: &str,
    holder: u32,
    ttl: Duration,
    election: Option<Election>,
) -> Result<Json, OpError> {
    let connector = Client::connector().with_fail_eagerly().with_detached();
    let session = connector.with_session_timeout(ttl).connect(&connection.node).await?;
    if session.session_timeout() < ttl {
        return Err(OpError::Failed("the time to live is above maxSessionTimeout".to_string()));
    }

    let token = join_queue(&session, lock, holder).await?;
    let has_won = match election {
        Some(election) => election.wins(&session, lock, token).await?,
        None => false,
    };
    if !has_won && let Some(first) = leave_unless_first(&session, lock, holder, token).await? {
        return Ok(json!({ "done": false, "holder": first.holder, "token": first.token }));
    }

    connection.lock_session = Some(session.into_session());
    Ok(json!({ "done": true, "token": token }))
}

/// Creates this client's node in the queue of a lock, and returns its token.
async fn join_queue(session: &Client, lock: &str, holder: u32) -> Result<u64, OpError> {
    let prefix = format!("/{lock}/{holder}-");
    let options = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
    let (_, sequence) = match session.create(&prefix, &[], &options).await {
        // The lock has no parent node yet.
        Err(Error::NoNode) => {
            create(session, &path(lock), "").await?;
            session.create(&prefix, &[], &options).await?
        }
        created => created?,
    };
    Ok(sequence.into_i64().unsigned_abs())
}

/// Leaves the queue of a lock and returns its first entry, or `None` if that is this client's own.
async fn leave_unless_first(
    session: &Client,
    lock: &str,
    holder: u32,
    token: u64,
) -> Result<Option<QueueEntry>, OpError> {
    loop {
        let first = queue_up_to(session, lock, token).await?[0];
        if first.token == token {
            return Ok(None);
        }

        // Leave only while the first node exists. Otherwise this client could be the first for a moment,
        // and be reported to another as the holder of a lock that it was denied.
        let mut leave = session.new_multi_writer();
        leave.add_check_version(&lock_node(lock, first.holder, first.token), -1)?;
        leave.add_delete(&lock_node(lock, holder, token), None)?;
        match leave.commit().await {
            Ok(_) => return Ok(Some(first)),
            Err(MultiWriteError::OperationFailed { index: 0, source: Error::NoNode }) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// A client's node in the queue of a lock. Entries are ordered by their tokens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueueEntry {
    token: u64,
    holder: u32,
}

impl QueueEntry {
    /// Parses the name of a node, `HOLDER-TOKEN`.
    fn parse(name: &str) -> Option<QueueEntry> {
        let (holder, token) = name.split_once('-')?;
        Some(QueueEntry { token: token.parse().ok()?, holder: holder.parse().ok()? })
    }
}

/// Returns the queue of a lock, from the first entry up to this client's own `token`.
async fn queue_up_to(session: &Client, lock: &str, token: u64) -> Result<Vec<QueueEntry>, OpError> {
    let children = session.list_children(&path(lock)).await?;
    let mut queue: Vec<QueueEntry> =
        children.iter().filter_map(|name| QueueEntry::parse(name)).collect();
    queue.sort_unstable();

    let Some(own) = queue.iter().position(|entry| entry.token == token) else {
        return Err(OpError::Unknown("session-expired".to_string()));
    };
    queue.truncate(own + 1);
    Ok(queue)
}

/// Restarts the timeout of a lock's session by reconnecting it, which the leader must confirm. Returns
/// whether the node of the lock still exists.
async fn renew(connection: &Connection, node: &str) -> Result<bool, OpError> {
    let info = connection.lock_session.clone();
    let info = info.ok_or_else(|| OpError::Unknown("no-session".to_string()))?;
    let connector = Client::connector().with_fail_eagerly().with_detached();
    let resumed = connector.with_session(info).connect(&connection.node).await;

    // Unlike a read, a write needs a majority. An expired session keeps its node for a moment.
    if !set(&connection.session, node, "", None).await? {
        return Ok(false);
    }
    resumed.map(|_| true).map_err(OpError::from)
}

fn lock_node(lock: &str, holder: u32, token: u64) -> String {
    format!("/{lock}/{holder}-{token:010}")
}

/// Returns the path of a key's znode. A `/` in the key would need a parent.
fn path(key: &str) -> String {
    format!("/{}", key.replace('/', ":"))
}

/// Returns a key's value, without a token before it, and its version.
async fn read(session: &Client, path: &str, sync: bool) -> Result<Option<(i64, i32)>, OpError> {
    if sync {
        session.sync("/").await?;
    }
    match session.get_data(path).await {
        Ok((data, stat)) => {
            let value = data.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            Ok(Some((integer(value)?, stat.version)))
        }
        Err(Error::NoNode) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Replaces the value of a key, or creates the key.
async fn write(session: &Client, path: &str, data: String) -> Result<(), OpError> {
    // Keys are never deleted, so the key exists if it cannot be created.
    if !set(session, path, &data, None).await? && !create(session, path, &data).await? {
        set(session, path, &data, None).await?;
    }
    Ok(())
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
    let Some((role, zxid)) = line("Mode: ").zip(line("Zxid: 0x")) else {
        return Err(OpError::Failed(answer));
    };
    let last = u64::from_str_radix(zxid, 16)?;
    Ok(json!({ "role": role, "epoch": last >> 32, "last": last }))
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();

    let mut store = ZooKeeper { sync: true, checks_tokens: true, election: None, value_size: 0 };
    for option in args.chunks(2) {
        match option {
            ["--reads", reads @ ("sync" | "plain")] => store.sync = *reads == "sync",
            ["--tokens", tokens @ ("checked" | "ignored")] => {
                store.checks_tokens = *tokens == "checked";
            }
            ["--election", "recheck"] => store.election = Some(Election::Recheck),
            ["--election", "assume"] => store.election = Some(Election::Assume),
            ["--value-size", bytes] => {
                store.value_size = bytes.parse().unwrap_or_else(|_| usage(USAGE))
            }
            _ => usage(USAGE),
        }
    }
    serve(store).await;
}
