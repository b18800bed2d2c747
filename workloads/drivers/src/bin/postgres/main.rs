//! A driver for PostgreSQL. It uses the tables `pairs` and `lists`, which the store's setup script
//! creates. With `--name NAME`, it creates `NAME_pairs` and `NAME_lists` itself.
//!
//! A standby may return stale data, so each read also selects `pg_is_in_recovery()`. For example,
//! if n2 is a standby, a linearizable read on n2 fails, while a local read returns whatever n2 has
//! replayed so far.

mod administration;
mod libpq;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::mem::take;
use std::sync::{Arc, Mutex};

use serde_json::{Value as Json, json};
use splitbrain_drivers::{
    Consistency, OpError, Operation, Step, Store, Transaction, result, serve, url, usage,
};
use tokio::task::JoinSet;
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::tls::TlsStream;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{
    AsyncMessage, Client, GenericClient, IsolationLevel, Row, SimpleQueryMessage, Socket,
};

/// Errors that PostgreSQL returns before any change, or after a rollback.
const DEFINITE_ERRORS: [SqlState; 10] = [
    SqlState::CANNOT_CONNECT_NOW,
    SqlState::FEATURE_NOT_SUPPORTED,
    SqlState::INSUFFICIENT_PRIVILEGE,
    SqlState::INVALID_SCHEMA_NAME,
    SqlState::LOCK_NOT_AVAILABLE,
    SqlState::T_R_DEADLOCK_DETECTED,
    SqlState::T_R_SERIALIZATION_FAILURE,
    SqlState::TOO_MANY_CONNECTIONS,
    SqlState::UNDEFINED_TABLE,
    SqlState::UNIQUE_VIOLATION,
];

/// Detects a standby. This includes a read-only primary, which managed services use e.g. just
/// before a switchover.
const IS_STANDBY: &str = "pg_is_in_recovery() OR current_setting('transaction_read_only')::bool";

/// The server only checks for deadlocks after a second, and all clients would stall meanwhile. An
/// ordinary user can't shorten that delay, so we set a lock timeout instead.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '100ms'";

const READ: &str = "SELECT {is_standby}, (SELECT value FROM {pairs} WHERE key = $1)";

const READ_LIST: &str = "SELECT {is_standby}, (SELECT items FROM {lists} WHERE key = $1)";

const LIST: &str = "SELECT {is_standby},
    ARRAY(SELECT value FROM {pairs} WHERE starts_with(key, $1) ORDER BY key)";

const WRITE: &str = "INSERT INTO {pairs} VALUES ($1, $2)
    ON CONFLICT (key) DO UPDATE SET value = excluded.value";

const INCREMENT: &str = "INSERT INTO {pairs} VALUES ($1, $2)
    ON CONFLICT (key) DO UPDATE SET value = {pairs}.value + excluded.value RETURNING value";

const APPEND: &str = "INSERT INTO {lists} VALUES ($1, ARRAY[$2])
    ON CONFLICT (key) DO UPDATE SET items = {lists}.items || excluded.items";

const DELETE: &str = "DELETE FROM {pairs} WHERE key = $1";

const CREATE: &str = "INSERT INTO {pairs} VALUES ($1, $2) ON CONFLICT DO NOTHING RETURNING value";

const SWAP: &str = "WITH
    old AS MATERIALIZED (SELECT value FROM {pairs} WHERE key = $1 FOR UPDATE),
    new AS (UPDATE {pairs} SET value = $2 FROM old WHERE key = $1 AND old.value = $3 RETURNING 1)
    SELECT EXISTS (SELECT FROM new), (SELECT value FROM old)";

struct Postgres {
    /// The value of `--name`.
    name: Option<String>,
    /// The isolation level for multi-step transactions; `None` for the server's default.
    isolation: Option<IsolationLevel>,
    /// The `replay_lag` in seconds that a primary last reported, by standby name.
    replay_lags: Mutex<Json>,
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
                    && notice.parsed_severity() == Some(Severity::Warning)
                {
                    sink.lock()
                        .expect("no holder of this lock panics")
                        .push(notice.message().to_string());
                }
            }
        });
        Connection { client, warnings, _task: task }
    }

    /// Makes the server send warnings, which are the only sign of an unreplicated commit. We leave
    /// a setting alone if it allows them, because a pooler may lend our session to other clients.
    async fn enable_warnings(&self) -> Result<(), tokio_postgres::Error> {
        let shown = self.client.simple_query("SHOW client_min_messages").await?;
        let hides_warnings = |message: &SimpleQueryMessage| matches!(message, SimpleQueryMessage::Row(row) if row.get(0) == Some("error"));

        if shown.iter().any(hides_warnings) {
            self.client.batch_execute("SET client_min_messages = warning").await?;
        }
        Ok(())
    }

    /// Clears the server's warnings, and returns the last one.
    fn take_warning(&self) -> Option<String> {
        take(&mut *self.warnings.lock().expect("no holder of this lock panics")).pop()
    }
}

impl Store for Postgres {
    type Connection = Connection;

    fn url(&self, address: &str) -> String {
        format!("postgres://postgres@{address}/postgres?sslmode=disable")
    }

    async fn connect(&self, url: &str) -> Result<Connection, OpError> {
        let connection = libpq::connect(url).await?;
        connection.enable_warnings().await.map_err(url::failed)?;

        // Discard login warnings (e.g. about a collation), so that we don't blame them on the first
        // operation. They have arrived, because `connect` ends with a query.
        connection.take_warning();
        Ok(connection)
    }

    fn is_usable(&self, connection: &Connection) -> bool {
        !connection.client.is_closed()
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let answer = self.dispatch(&mut connection.client, operation).await?;
        // If a commit's wait for a standby is cancelled, the server reports success with a warning.
        // The write may not be replicated, so its outcome is unknown.
        match connection.take_warning() {
            Some(warning) => Err(OpError::Unknown(warning)),
            None => Ok(answer),
        }
    }
}

impl Postgres {
    async fn dispatch(&self, client: &mut Client, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Read { key, consistency, .. } => {
                let row = self.read_alone(client, READ, key, consistency).await?;
                Ok(value(&row))
            }
            Operation::ReadList { key, consistency, .. } => {
                let row = self.read_alone(client, READ_LIST, key, consistency).await?;
                Ok(values(&row))
            }
            Operation::List { prefix, consistency, .. } => {
                let row = self.read_alone(client, LIST, prefix, consistency).await?;
                Ok(values(&row))
            }
            Operation::Write { key, value } => self.step(client, Step::Write(key, value)).await,
            Operation::Delete { key } => self.step(client, Step::Delete(key)).await,
            Operation::Increment { key, by } => self.step(client, Step::Increment(key, by)).await,
            Operation::Append { key, value } => self.step(client, Step::Append(key, value)).await,
            // `CREATE` only inserts the key if it's absent, and returns a row if it did.
            Operation::CompareAndSet { key, expect: None, value } => {
                let inserted = self.query(client, CREATE, &[&key, &value]).await?;
                Ok(json!({ "done": !inserted.is_empty() }))
            }
            // `SWAP` always returns one row: whether it wrote, and the value that it found.
            Operation::CompareAndSet { key, expect: Some(expect), value } => {
                let row = self.query(client, SWAP, &[&key, &value, &expect]).await?.remove(0);
                Ok(json!({ "done": row.get::<_, bool>(0), "value": row.get::<_, Option<i64>>(1) }))
            }
            Operation::Transaction(request) => self.transact(client, request).await,
            other => self.administer(client, other).await,
        }
    }

    /// Fills in a statement's placeholders.
    fn sql(&self, statement: &str) -> String {
        let prefix = self.name.as_ref().map_or(String::new(), |name| format!("{name}_"));
        statement
            .replace("{pairs}", &format!("{prefix}pairs"))
            .replace("{lists}", &format!("{prefix}lists"))
            .replace("{is_standby}", IS_STANDBY)
    }

    /// Executes a statement, in its own transaction unless one is open.
    async fn query(
        &self,
        client: &impl GenericClient,
        statement: &str,
        parameters: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, OpError> {
        // The first parameter is the key, the others are values.
        let types = [Type::TEXT, Type::INT8, Type::INT8];
        let typed: Vec<_> = parameters.iter().copied().zip(types).collect();
        client.query_typed(&self.sql(statement), &typed).await.map_err(classify)
    }

    /// Executes a read that is not part of a transaction. A linearizable read fails on a standby.
    async fn read_alone(
        &self,
        client: &mut Client,
        statement: &str,
        key: String,
        consistency: Consistency,
    ) -> Result<Row, OpError> {
        if consistency == Consistency::Linearizable {
            return self.read(client, statement, key, true).await;
        }
        self.read(&begin_at_any_server(client).await?, statement, key, false).await
    }

    async fn read(
        &self,
        client: &impl GenericClient,
        statement: &str,
        key: String,
        needs_primary: bool,
    ) -> Result<Row, OpError> {
        let row = self.query(client, statement, &[&key]).await?.remove(0);
        let is_standby: bool = row.get(0);
        if is_standby && needs_primary { Err(OpError::Standby) } else { Ok(row) }
    }

    /// Executes a single write, or one transaction step.
    async fn step(&self, client: &impl GenericClient, step: Step) -> Result<Json, OpError> {
        // Our own standbys may serve the transactions that they accept, so that we can test them.
        // For the user's database, we test only the primary.
        let needs_primary = self.name.is_some();
        let written = |_| json!({});

        match step {
            Step::Read(key) => Ok(value(&self.read(client, READ, key, needs_primary).await?)),
            Step::ReadList(key) => {
                Ok(values(&self.read(client, READ_LIST, key, needs_primary).await?))
            }
            Step::Write(key, value) => {
                self.query(client, WRITE, &[&key, &value]).await.map(written)
            }
            Step::Append(key, value) => {
                self.query(client, APPEND, &[&key, &value]).await.map(written)
            }
            Step::Delete(key) => self.query(client, DELETE, &[&key]).await.map(written),
            Step::Increment(key, by) => {
                let sum: i64 = self.query(client, INCREMENT, &[&key, &by]).await?[0].get(0);
                Ok(json!({ "value": sum }))
            }
        }
    }

    async fn transact(&self, client: &mut Client, request: Transaction) -> Result<Json, OpError> {
        let mut builder = client.build_transaction();
        if let Some(level) = self.isolation {
            builder = builder.isolation_level(level);
        }
        // The transaction rolls back when dropped.
        let transaction = builder.start().await.map_err(classify)?;
        if self.name.is_some() {
            transaction.batch_execute(LOCK_TIMEOUT).await.map_err(classify)?;
        }

        let mut done = true;
        for (key, expected) in request.conditions {
            let found: Option<i64> = self.read(&transaction, READ, key, true).await?.get(1);
            done &= found == expected;
        }

        let mut results = Vec::new();
        for step in if done { request.then } else { request.otherwise } {
            results.push(result(self.step(&transaction, step).await?));
        }

        transaction.commit().await.map_err(classify)?;
        Ok(json!({ "done": done, "results": results }))
    }
}

/// Converts a row from `READ` to a response.
fn value(row: &Row) -> Json {
    json!({ "value": row.get::<_, Option<i64>>(1) })
}

/// Converts a row from `READ_LIST` or `LIST` to a response.
fn values(row: &Row) -> Json {
    json!({ "values": row.get::<_, Option<Vec<i64>>>(1).unwrap_or_default() })
}

/// Starts a transaction for one read. We set the isolation level explicitly, because the default
/// may be `serializable`, which a standby rejects.
async fn begin_at_any_server(
    client: &mut Client,
) -> Result<tokio_postgres::Transaction<'_>, OpError> {
    let builder = client.build_transaction().isolation_level(IsolationLevel::ReadCommitted);
    builder.start().await.map_err(classify)
}

fn classify(error: tokio_postgres::Error) -> OpError {
    let Some(refusal) = error.as_db_error() else {
        return OpError::Unknown(url::describe(&error));
    };

    // The message is translated, and the code is shared with other errors.
    let is_serializable_at_standby = *refusal.code() == SqlState::FEATURE_NOT_SUPPORTED
        && refusal.routine() == Some("GetSerializableTransactionSnapshot");
    if is_serializable_at_standby || *refusal.code() == SqlState::READ_ONLY_SQL_TRANSACTION {
        OpError::Standby
    } else if DEFINITE_ERRORS.contains(refusal.code()) {
        OpError::Failed(refusal.message().to_string())
    } else {
        OpError::Unknown(format!("{}: {}", refusal.code().code(), refusal.message()))
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let name = url::name();
    let args = url::arguments();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let isolation = match args[..] {
        [] if name.is_some() => None,
        [] | ["--isolation", "serializable"] => Some(IsolationLevel::Serializable),
        ["--isolation", "repeatable-read"] => Some(IsolationLevel::RepeatableRead),
        ["--isolation", "read-committed"] => Some(IsolationLevel::ReadCommitted),
        _ => usage("splitbrain-postgres [--isolation serializable|repeatable-read|read-committed]"),
    };
    serve(Postgres { name, isolation, replay_lags: Mutex::default() }).await;
}
