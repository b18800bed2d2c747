//! A driver for ZooKeeper. Each key is a znode.
//!
//! A server serves reads locally, so they can be stale. By default, we send `sync` before each
//! read, as the manual recommends. With `--reads plain`, we only do so before final reads.
//!
//! Locks follow the manual's recipe: each client creates an ephemeral sequential znode, and the
//! lowest number holds the lock. For example, if client 3 creates `/l0/3-0000000007` and client 4
//! then creates `/l0/4-0000000008`, client 3 holds `l0` with fencing token 7. Client 4 leaves the
//! queue at once or, with `--election`, waits for its turn.
//!
//! Each lock znode has its own session, which is only connected during `acquire` and `renew`. A
//! sleeping holder therefore sends no heartbeats, just like a paused process. Any client can resume
//! that session, at any server, to renew the lock.

mod election;

use std::collections::HashMap;
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use election::Election;
use serde_json::{Value as Json, json};
use splitbrain_drivers::padding::{self, padded};
use splitbrain_drivers::versions::{Versioned, Versions};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, integer, serve, usage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriteError, SessionInfo};

const USAGE: &str = "splitbrain-zookeeper [--reads sync|plain] [--tokens checked|ignored] \
    [--election recheck|assume] [--value-size BYTES]";

/// The token and the session from each lock's latest grant.
static LOCK_SESSIONS: LazyLock<Mutex<HashMap<String, (u64, SessionInfo)>>> =
    LazyLock::new(Mutex::default);

struct ZooKeeper {
    /// Whether we send `sync` before each read.
    sync: bool,
    /// Whether a resource rejects a write if it has already seen a newer fencing token.
    checks_tokens: bool,
    /// How clients wait for a lock, or `None` if they don't wait.
    election: Option<Election>,
    /// An absent znode has the version `None`.
    versions: Versions<Option<i32>>,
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
        // A server reads from its own copy. ZooKeeper's `sync` first makes it catch up with the leader.
        let syncs_reads = self.sync || operation.is_final();

        Ok(match operation {
            Operation::Read { key, consistency, .. }
            | Operation::ReadGuarded { resource: key, consistency, .. } => {
                let syncs_first = syncs_reads && consistency == Consistency::Linearizable;
                let current = read(session, &path(&key), syncs_first).await?;
                self.versions.record(&key, current);
                json!({ "value": current.value })
            }
            Operation::Write { key, value } => {
                write(session, &path(&key), padded(value)).await?;
                json!({})
            }
            Operation::CompareAndSet { key, expect, value } => {
                let path = path(&key);
                let current = read(session, &path, self.sync).await?;
                let write_if = |version| replace(session, &path, version, padded(value));
                self.versions.compare_and_set(&key, expect, current, write_if).await?
            }
            Operation::Acquire { lock, holder, ttl_ms } => {
                let ttl = Duration::from_millis(ttl_ms);
                acquire(connection, &lock, holder, ttl, self.election).await?
            }
            // A client holds a lock through an ephemeral znode (see `lock_node`). If the znode is
            // gone, the lock was lost, and `Renew` and `Release` respond with `done: false`.
            Operation::Renew { lock, holder, token } => {
                json!({ "done": renew(connection, &lock, holder, token).await? })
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
                return Err(OpError::unsupported(other));
            }
        })
    }
}

impl ZooKeeper {
    /// Writes to a resource guarded by a fencing token. The resource's znode holds the last write
    /// as `TOKEN/VALUE`. If we check tokens and that write had a higher one, this writes nothing
    /// and returns `false`.
    async fn write_guarded(
        &self,
        session: &Client,
        path: &str,
        value: i64,
        token: u64,
    ) -> Result<bool, OpError> {
        let data = format!("{token}/{value}");

        // Retry if another client wrote in between. A failed attempt has no effect, so this loop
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

/// Joins a lock's queue, and leaves it again unless this client is first or wins the election.
async fn acquire(
    connection: &Connection,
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

    let grant = (token, session.into_session());
    LOCK_SESSIONS.lock().expect("nothing panics under it").insert(lock.to_string(), grant);
    Ok(json!({ "done": true, "token": token }))
}

/// Creates this client's znode in a lock's queue, and returns its token.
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

/// Leaves a lock's queue and returns the first entry. If this client is first, it stays in the
/// queue, and we return `None`.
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

        // Only leave if the first znode still exists. Otherwise, we could be first for a moment,
        // and another client could see us as the holder of a lock that we report as denied.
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

/// A client's znode in a lock's queue. Entries are ordered by token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueueEntry {
    token: u64,
    holder: u32,
}

impl QueueEntry {
    /// Parses a znode name, `HOLDER-TOKEN`.
    fn parse(name: &str) -> Option<QueueEntry> {
        let (holder, token) = name.split_once('-')?;
        Some(QueueEntry { token: token.parse().ok()?, holder: holder.parse().ok()? })
    }
}

/// Returns a lock's queue, from the first entry up to this client's own `token`.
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

/// Resets the lock session's timeout by reconnecting, which the leader must confirm. Returns
/// whether the lock's znode still exists.
async fn renew(
    connection: &Connection,
    lock: &str,
    holder: u32,
    token: u64,
) -> Result<bool, OpError> {
    let latest = LOCK_SESSIONS.lock().expect("nothing panics under it").get(lock).cloned();
    let resumed = match latest {
        Some((granted, session)) if granted == token => {
            let connector = Client::connector().with_fail_eagerly().with_detached();
            connector.with_session(session).connect(&connection.node).await.map_err(OpError::from)
        }
        _ => Err(OpError::Unknown("no-session".to_string())),
    };

    // Check the znode with a write, which unlike a read needs a majority. The znode alone isn't
    // enough, though: it outlives an expired session for a moment.
    if !set(&connection.session, &lock_node(lock, holder, token), "", None).await? {
        return Ok(false);
    }
    resumed.map(|_| true)
}

fn lock_node(lock: &str, holder: u32, token: u64) -> String {
    format!("/{lock}/{holder}-{token:010}")
}

/// Returns a key's znode path. We replace `/`, since nested znodes would need parents.
fn path(key: &str) -> String {
    format!("/{}", key.replace('/', ":"))
}

/// Returns a key's value, without any token prefix, and its version.
async fn read(session: &Client, path: &str, sync: bool) -> Result<Versioned<Option<i32>>, OpError> {
    if sync {
        session.sync("/").await?;
    }
    match session.get_data(path).await {
        Ok((data, stat)) => {
            let value = data.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            Ok(Versioned { value: Some(integer(value)?), version: Some(stat.version) })
        }
        Err(Error::NoNode) => Ok(Versioned { value: None, version: None }),
        Err(error) => Err(error.into()),
    }
}

/// Sets a key's value, creating the key if necessary.
async fn write(session: &Client, path: &str, data: String) -> Result<(), OpError> {
    // Keys are never deleted, so if we can't create the key, it must exist.
    if !set(session, path, &data, None).await? && !create(session, path, &data).await? {
        set(session, path, &data, None).await?;
    }
    Ok(())
}

/// Writes a key if it has this version, or is absent for `None`. Returns whether it did.
async fn replace(
    session: &Client,
    path: &str,
    version: Option<i32>,
    data: String,
) -> Result<bool, OpError> {
    match version {
        Some(_) => set(session, path, &data, version).await,
        None => create(session, path, &data).await,
    }
}

/// Replaces a key's value. Returns `false` if the key is absent or has a different version.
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

/// Returns the role and the last zxid, using the `srvr` command. A zxid's upper 32 bits are the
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
    let args = padding::take_option(std::env::args().skip(1).collect());
    let args: Vec<&str> = args.iter().map(String::as_str).collect();

    let mut store = ZooKeeper {
        sync: true,
        checks_tokens: true,
        election: None,
        versions: Versions::default(),
    };
    for option in args.chunks(2) {
        match option {
            ["--reads", reads @ ("sync" | "plain")] => store.sync = *reads == "sync",
            ["--tokens", tokens @ ("checked" | "ignored")] => {
                store.checks_tokens = *tokens == "checked";
            }
            ["--election", "recheck"] => store.election = Some(Election::Recheck),
            ["--election", "assume"] => store.election = Some(Election::Assume),
            _ => usage(USAGE),
        }
    }
    serve(store).await;
}
