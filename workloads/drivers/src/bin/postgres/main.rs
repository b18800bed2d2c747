//! A driver for PostgreSQL. The store's setup script creates the tables `pairs` and `lists`.
//!
//! A standby may return stale data, so each read also selects `pg_is_in_recovery()`. For example,
//! if n2 is a standby, a linearizable read on n2 fails, while a local read returns whatever n2 has
//! replayed so far.

mod by_url;
mod libpq;

use std::future::poll_fn;
use std::mem::take;
use std::sync::{Arc, Mutex};

use serde_json::{Value as Json, json};
use splitbrain_drivers::{
    Consistency, OpError, Operation, Step, Store, Transaction, result, serve, usage,
};
use tokio::task::JoinSet;
use tokio_postgres::error::SqlState;
use tokio_postgres::tls::TlsStream;
use tokio_postgres::types::{FromSql, ToSql, Type};
use tokio_postgres::{
    AsyncMessage, Client, Config, GenericClient, IsolationLevel, NoTls, Row, Socket,
};

/// Errors that PostgreSQL returns before any change, or after a rollback.
const DEFINITE_ERRORS: [SqlState; 7] = [
    SqlState::READ_ONLY_SQL_TRANSACTION,
    SqlState::CANNOT_CONNECT_NOW,
    SqlState::T_R_SERIALIZATION_FAILURE,
    SqlState::T_R_DEADLOCK_DETECTED,
    SqlState::UNIQUE_VIOLATION,
    SqlState::TOO_MANY_CONNECTIONS,
    // A standby does not support serializable transactions.
    SqlState::FEATURE_NOT_SUPPORTED,
];

const READ: &str = "SELECT pg_is_in_recovery(), (SELECT value FROM pairs WHERE key = $1)";

const READ_LIST: &str = "SELECT pg_is_in_recovery(), (SELECT items FROM lists WHERE key = $1)";

const LIST: &str = "SELECT pg_is_in_recovery(),
    ARRAY(SELECT value FROM pairs WHERE starts_with(key, $1) ORDER BY key)";

const WRITE: &str = "INSERT INTO pairs VALUES ($1, $2)
    ON CONFLICT (key) DO UPDATE SET value = excluded.value";

const INCREMENT: &str = "INSERT INTO pairs VALUES ($1, $2)
    ON CONFLICT (key) DO UPDATE SET value = pairs.value + excluded.value RETURNING value";

const APPEND: &str = "INSERT INTO lists VALUES ($1, ARRAY[$2])
    ON CONFLICT (key) DO UPDATE SET items = lists.items || excluded.items";

const DELETE: &str = "DELETE FROM pairs WHERE key = $1";

const CREATE: &str = "INSERT INTO pairs VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING value";

const SWAP: &str = "WITH
    old AS MATERIALIZED (SELECT value FROM pairs WHERE key = $1 FOR UPDATE),
    new AS (UPDATE pairs SET value = $2 FROM old WHERE key = $1 AND old.value = $3 RETURNING 1)
    SELECT EXISTS (SELECT FROM new), (SELECT value FROM old)";

/// The status query.
///
/// The timeline increases with every promotion, and a standby only reports it while streaming.
/// `behind` is the usual query for the lag in seconds. For a primary, we use the WAL insert
/// position, because it may acknowledge a write before flushing it. At a page boundary, the insert
/// position lies after the next page's header, whereas standbys report where the full page ends.
const STATUS: &str = "SELECT CASE
    WHEN pg_is_in_recovery() THEN json_build_object(
        'role', 'standby',
        'name', current_setting('cluster_name'),
        'timeline', (SELECT received_tli FROM pg_stat_wal_receiver WHERE status = 'streaming'),
        'received', pg_last_wal_receive_lsn() - '0/0',
        'applied', pg_last_wal_replay_lsn() - '0/0',
        'behind', CASE WHEN pg_last_wal_receive_lsn() = pg_last_wal_replay_lsn() THEN 0
            ELSE extract(epoch FROM now() - pg_last_xact_replay_timestamp()) END)
    ELSE (SELECT json_build_object(
        'role', 'primary',
        'replay_lags', (SELECT json_object_agg(application_name, extract(epoch FROM replay_lag))
            FROM pg_stat_replication),
        'timeline', ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int,
        'received', inserted - header,
        'applied', inserted - header)
        FROM (SELECT pg_current_wal_insert_lsn() - '0/0' AS inserted) AS place,
            LATERAL (SELECT CASE WHEN inserted % 8192 IN (24, 40) THEN inserted % 8192 ELSE 0 END
                AS header) AS page)
    END::text";

struct Postgres {
    /// The isolation level for multi-step transactions.
    isolation: IsolationLevel,
    /// The `replay_lag` in seconds that a primary last reported, by standby name.
    replay_lags: Mutex<Json>,
}

impl Postgres {
    /// Returns a server's status. For a standby's lag, we take the standby's own value or the
    /// primary's `pg_stat_replication` value, whichever is larger.
    async fn status(&self, client: &Client) -> Result<Json, OpError> {
        let mut status: Json = serde_json::from_str(query(client, STATUS, &[]).await?[0].get(0))?;
        let mut lags = self.replay_lags.lock().expect("no holder of this lock panics");

        match status["name"].as_str() {
            // Only standbys report a name, so this is a primary.
            None => *lags = status["replay_lags"].take(),
            Some(standby) if lags[standby].as_f64() > status["behind"].as_f64() => {
                status["behind"] = lags[standby].clone();
            }
            Some(_) => {}
        }
        Ok(status)
    }
}

struct Connection {
    client: Client,
    /// The server's warnings since the last operation.
    warnings: Arc<Mutex<Vec<String>>>,
    /// The connection's I/O task. Dropping it closes the connection at once.
    _task: JoinSet<()>,
}

impl Connection {
    fn new<T>(client: Client, mut messages: tokio_postgres::Connection<Socket, T>) -> Connection
    where
        T: TlsStream + Unpin + Send + 'static,
    {
        let warnings = Arc::new(Mutex::new(Vec::new()));
        let sink = warnings.clone();

        let mut task = JoinSet::new();
        task.spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| messages.poll_message(context)).await {
                if let AsyncMessage::Notice(notice) = message
                    && notice.severity() == "WARNING"
                {
                    sink.lock()
                        .expect("no holder of this lock panics")
                        .push(notice.message().to_string());
                }
            }
        });
        Connection { client, warnings, _task: task }
    }

    /// Clears the server's warnings, and returns the last one.
    fn take_warning(&self) -> Option<String> {
        take(&mut *self.warnings.lock().expect("no holder of this lock panics")).pop()
    }
}

impl Store for Postgres {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, OpError> {
        let (host, port) = node.split_once(':').expect("an address has a port");
        let mut config = Config::new();
        config.host(host).port(port.parse()?).user("postgres").dbname("postgres");
        if let Some(password) = splitbrain_drivers::password() {
            config.password(password);
        }
        let (client, messages) = config.connect(NoTls).await?;
        Ok(Connection::new(client, messages))
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let answer = execute(self, &mut connection.client, operation).await?;
        // If a commit's wait for a standby is cancelled, the server reports success with a warning.
        // The write may not be replicated, so its outcome is unknown.
        match connection.take_warning() {
            Some(warning) => Err(OpError::Unknown(warning)),
            None => Ok(answer),
        }
    }
}

async fn execute(
    postgres: &Postgres,
    client: &mut Client,
    operation: Operation,
) -> Result<Json, OpError> {
    Ok(match operation {
        Operation::Read { key, consistency, .. } => {
            let value: Option<i64> = read(client, READ, key, consistency).await?;
            json!({ "value": value })
        }
        Operation::ReadList { key, consistency, .. } => {
            let values: Option<Vec<i64>> = read(client, READ_LIST, key, consistency).await?;
            json!({ "values": values.unwrap_or_default() })
        }
        Operation::List { prefix, consistency, .. } => {
            let values: Vec<i64> = read(client, LIST, prefix, consistency).await?;
            json!({ "values": values })
        }
        Operation::Write { key, value } => execute_step(client, Step::Write(key, value)).await?,
        Operation::Delete { key } => execute_step(client, Step::Delete(key)).await?,
        Operation::Increment { key, by } => execute_step(client, Step::Increment(key, by)).await?,
        Operation::Append { key, value } => execute_step(client, Step::Append(key, value)).await?,
        // `CREATE` only inserts the key if it's absent, and returns a row if it did.
        Operation::CompareAndSet { key, expect: None, value } => {
            let inserted = query(client, CREATE, &[&key, &value]).await?;
            json!({ "done": !inserted.is_empty() })
        }
        // `SWAP` always returns one row: whether it wrote, and the value that it found.
        Operation::CompareAndSet { key, expect: Some(expect), value } => {
            let row = query(client, SWAP, &[&key, &value, &expect]).await?.remove(0);
            json!({ "done": row.get::<_, bool>(0), "value": row.get::<_, Option<i64>>(1) })
        }
        Operation::Status {} => postgres.status(client).await?,
        Operation::Transaction(request) => transact(client, postgres.isolation, request).await?,
        Operation::Prepare {} => json!({}),
        other => return Err(OpError::Failed(format!("this driver does not support {other:?}"))),
    })
}

/// Executes a statement, in its own transaction unless one is open.
async fn query(
    client: &impl GenericClient,
    statement: &str,
    parameters: &[&(dyn ToSql + Sync)],
) -> Result<Vec<Row>, OpError> {
    // The first parameter is the key, the others are values.
    let types = [Type::TEXT, Type::INT8, Type::INT8];
    let typed: Vec<_> = parameters.iter().copied().zip(types).collect();
    client.query_typed(statement, &typed).await.map_err(classify)
}

/// Executes a read. A linearizable read fails on a standby.
async fn read<T: for<'a> FromSql<'a>>(
    client: &impl GenericClient,
    statement: &str,
    key: String,
    consistency: Consistency,
) -> Result<T, OpError> {
    let row = query(client, statement, &[&key]).await?.remove(0);
    let is_standby: bool = row.get(0);
    if is_standby && consistency == Consistency::Linearizable {
        return Err(OpError::Failed("this node is a standby".to_string()));
    }
    Ok(row.get(1))
}

/// Executes a single write, or one transaction step.
async fn execute_step(client: &impl GenericClient, step: Step) -> Result<Json, OpError> {
    // At this level, `read` also accepts a standby's response. Only transactions read here, and we
    // leave it to the standby to reject transactions that write or are serializable.
    const ANY: Consistency = Consistency::Local;

    Ok(match step {
        Step::Read(key) => {
            let value: Option<i64> = read(client, READ, key, ANY).await?;
            json!({ "value": value })
        }
        Step::ReadList(key) => {
            let values: Option<Vec<i64>> = read(client, READ_LIST, key, ANY).await?;
            json!({ "values": values.unwrap_or_default() })
        }
        Step::Write(key, value) => {
            query(client, WRITE, &[&key, &value]).await?;
            json!({})
        }
        Step::Append(key, value) => {
            query(client, APPEND, &[&key, &value]).await?;
            json!({})
        }
        Step::Delete(key) => {
            query(client, DELETE, &[&key]).await?;
            json!({})
        }
        Step::Increment(key, by) => {
            let sum: i64 = query(client, INCREMENT, &[&key, &by]).await?[0].get(0);
            json!({ "value": sum })
        }
    })
}

async fn transact(
    client: &mut Client,
    isolation: IsolationLevel,
    request: Transaction,
) -> Result<Json, OpError> {
    let started = client.build_transaction().isolation_level(isolation).start();
    // The transaction rolls back when dropped.
    let transaction = started.await.map_err(classify)?;

    let mut done = true;
    for (key, expected) in request.conditions {
        let value: Option<i64> = read(&transaction, READ, key, Consistency::Linearizable).await?;
        done &= value == expected;
    }

    let mut results = Vec::new();
    for step in if done { request.then } else { request.otherwise } {
        results.push(result(execute_step(&transaction, step).await?));
    }

    transaction.commit().await.map_err(classify)?;
    Ok(json!({ "done": done, "results": results }))
}

fn classify(error: tokio_postgres::Error) -> OpError {
    match error.as_db_error() {
        Some(refusal) if DEFINITE_ERRORS.contains(refusal.code()) => {
            OpError::Failed(refusal.message().to_string())
        }
        Some(other) => OpError::Unknown(format!("{}: {}", other.code().code(), other.message())),
        None => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    if let Some(name) = splitbrain_drivers::url::name() {
        return splitbrain_drivers::url::serve::<by_url::Session>(name).await;
    }

    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let isolation = match args[..] {
        [] | ["--isolation", "serializable"] => IsolationLevel::Serializable,
        ["--isolation", "repeatable-read"] => IsolationLevel::RepeatableRead,
        ["--isolation", "read-committed"] => IsolationLevel::ReadCommitted,
        _ => usage("splitbrain-postgres [--isolation serializable|repeatable-read|read-committed]"),
    };
    serve(Postgres { isolation, replay_lags: Mutex::default() }).await;
}
