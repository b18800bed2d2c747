//! The `--name` mode, which tests a database that the user runs. It uses the tables `NAME_pairs`
//! and `NAME_lists`.

use serde_json::{Value as Json, json};
use splitbrain_drivers::url::{Database, Identity, describe, failed, standby, steps, unsupported};
use splitbrain_drivers::{Consistency, OpError, Operation, Step, result};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, GenericClient, IsolationLevel, Row};

use super::{APPEND, CREATE, Connection, DELETE, SWAP, WRITE, libpq};

/// Detects a standby. This includes a read-only primary, which managed services use e.g. just
/// before a switchover.
const IS_STANDBY: &str = "pg_is_in_recovery() OR current_setting('transaction_read_only')::bool";

/// The server only checks for deadlocks after a second, and all clients would stall meanwhile. An
/// ordinary user can't shorten that delay, so we set a lock timeout instead.
const LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '100ms'";

const IDENTITY: &str = "SELECT
    coalesce(host(inet_server_addr()), 'local') || ':' || current_setting('port'),
    current_database()::text,
    current_user::text,
    coalesce((SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()), false)";

pub struct Session {
    connection: Connection,
    tables: Tables,
}

struct Tables {
    pairs: String,
    lists: String,
}

impl Database for Session {
    async fn connect(url: &str, name: &str) -> Result<Session, OpError> {
        let connection = libpq::connect(url).await?;

        // Discard login warnings (e.g. about a collation), so that we don't blame them on the first
        // operation.
        connection.client.check_connection().await.map_err(failed)?;
        connection.take_warning();

        let tables = Tables { pairs: format!("{name}_pairs"), lists: format!("{name}_lists") };
        Ok(Session { connection, tables })
    }

    fn is_closed(&self) -> bool {
        self.connection.client.is_closed()
    }

    async fn identify(&mut self) -> Result<Identity, OpError> {
        let transaction = begin_at_any_server(&mut self.connection.client).await?;
        let row = query(&transaction, IDENTITY, &[]).await?.remove(0);
        Ok(Identity {
            host: row.get(0),
            database: row.get(1),
            user: row.get(2),
            encrypted: row.get(3),
        })
    }

    async fn require_primary(&mut self) -> Result<(), OpError> {
        require_primary(&self.connection.client).await
    }

    async fn create(&mut self) -> Result<(), OpError> {
        let Tables { pairs, lists } = &self.tables;
        let statements = format!(
            "CREATE TABLE IF NOT EXISTS {pairs} (key text PRIMARY KEY, value bigint);
            CREATE TABLE IF NOT EXISTS {lists} (key text PRIMARY KEY, items bigint[])"
        );
        self.connection.client.batch_execute(&statements).await.map_err(classify)
    }

    async fn has_arrived(&mut self) -> Result<bool, OpError> {
        let transaction = begin_at_any_server(&mut self.connection.client).await?;
        let exists = "SELECT to_regclass($1) IS NOT NULL";
        Ok(query(&transaction, exists, &[&self.tables.lists]).await?[0].get(0))
    }

    async fn remove(&mut self) -> Result<(), OpError> {
        let Tables { pairs, lists } = &self.tables;
        let statement = format!("DROP TABLE IF EXISTS {pairs}, {lists}");
        self.connection.client.batch_execute(&statement).await.map_err(classify)
    }

    async fn execute(&mut self, operation: Operation) -> Result<Json, OpError> {
        let answer = self.tables.execute(&mut self.connection.client, operation).await?;
        // If a commit's wait for a standby is cancelled, the server reports success with a warning.
        // The write may not be replicated, so its outcome is unknown.
        match self.connection.take_warning() {
            Some(warning) => Err(OpError::Unknown(warning)),
            None => Ok(answer),
        }
    }
}

impl Tables {
    async fn execute(&self, client: &mut Client, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Read { key, consistency, .. } => {
                self.read(client, Step::Read(key), consistency).await
            }
            Operation::ReadList { key, consistency, .. } => {
                self.read(client, Step::ReadList(key), consistency).await
            }
            Operation::Write { key, value } => self.step(client, Step::Write(key, value)).await,
            Operation::Append { key, value } => self.step(client, Step::Append(key, value)).await,
            Operation::Delete { key } => self.step(client, Step::Delete(key)).await,
            // `CREATE` only inserts the key if it's absent, and returns a row if it did.
            Operation::CompareAndSet { key, expect: None, value } => {
                let created = query(client, &self.with_own_table(CREATE), &[&key, &value]).await?;
                Ok(json!({ "done": !created.is_empty() }))
            }
            // `SWAP` always returns one row: whether it wrote, and the value that it found.
            Operation::CompareAndSet { key, expect: Some(expect), value } => {
                let rows =
                    query(client, &self.with_own_table(SWAP), &[&key, &value, &expect]).await?;
                let done: bool = rows[0].get(0);
                let held: Option<i64> = rows[0].get(1);
                Ok(json!({ "done": done, "value": held }))
            }
            Operation::Transaction(request) => self.transact(client, steps(request)?).await,
            other => Err(unsupported(other)),
        }
    }

    async fn read(
        &self,
        client: &mut Client,
        step: Step,
        consistency: Consistency,
    ) -> Result<Json, OpError> {
        if consistency == Consistency::Linearizable {
            return self.step(client, step).await;
        }
        let transaction = begin_at_any_server(client).await?;
        let (answer, _) = self.step_at_any_server(&transaction, step).await?;
        Ok(answer)
    }

    async fn transact(&self, client: &mut Client, steps: Vec<Step>) -> Result<Json, OpError> {
        // The transaction rolls back when dropped.
        let transaction = client.transaction().await.map_err(classify)?;
        transaction.batch_execute(LOCK_TIMEOUT).await.map_err(classify)?;

        let mut results = Vec::new();
        for step in steps {
            results.push(result(self.step(&transaction, step).await?));
        }

        transaction.commit().await.map_err(classify)?;
        Ok(json!({ "done": true, "results": results }))
    }

    /// Executes a step, failing if the server is a standby.
    async fn step(&self, client: &impl GenericClient, step: Step) -> Result<Json, OpError> {
        let (answer, is_standby) = self.step_at_any_server(client, step).await?;
        if is_standby { Err(standby()) } else { Ok(answer) }
    }

    /// Executes a step, and also returns whether the server is a standby.
    async fn step_at_any_server(
        &self,
        client: &impl GenericClient,
        step: Step,
    ) -> Result<(Json, bool), OpError> {
        let select = |column: &str, table: &str| {
            format!("SELECT (SELECT {column} FROM {table} WHERE key = $1), {IS_STANDBY}")
        };

        // A standby rejects writes, so a successful write must have reached the primary.
        let written = (json!({}), false);

        match step {
            Step::Read(key) => {
                let rows = query(client, &select("value", &self.pairs), &[&key]).await?;
                let value: Option<i64> = rows[0].get(0);
                let is_standby: bool = rows[0].get(1);
                Ok((json!({ "value": value }), is_standby))
            }
            Step::ReadList(key) => {
                let rows = query(client, &select("items", &self.lists), &[&key]).await?;
                let values: Option<Vec<i64>> = rows[0].get(0);
                let is_standby: bool = rows[0].get(1);
                Ok((json!({ "values": values.unwrap_or_default() }), is_standby))
            }
            Step::Write(key, value) => {
                query(client, &self.with_own_table(WRITE), &[&key, &value]).await?;
                Ok(written)
            }
            Step::Append(key, value) => {
                query(client, &APPEND.replace("lists", &self.lists), &[&key, &value]).await?;
                Ok(written)
            }
            Step::Delete(key) => {
                query(client, &self.with_own_table(DELETE), &[&key]).await?;
                Ok(written)
            }
            other => Err(unsupported(other)),
        }
    }

    /// Rewrites a statement to use this session's table instead of `pairs`.
    fn with_own_table(&self, statement: &str) -> String {
        statement.replace("pairs", &self.pairs)
    }
}

async fn require_primary(client: &Client) -> Result<(), OpError> {
    let rows = query(client, &format!("SELECT {IS_STANDBY}"), &[]).await?;
    if rows[0].get(0) { Err(standby()) } else { Ok(()) }
}

/// Starts a transaction for one read. We set the isolation level explicitly, because the default
/// may be `serializable`, which a standby rejects.
async fn begin_at_any_server(
    client: &mut Client,
) -> Result<tokio_postgres::Transaction<'_>, OpError> {
    let builder = client.build_transaction().isolation_level(IsolationLevel::ReadCommitted);
    builder.start().await.map_err(classify)
}

/// Executes a statement. The first parameter is the key, the others are values.
async fn query(
    client: &impl GenericClient,
    statement: &str,
    parameters: &[&(dyn ToSql + Sync)],
) -> Result<Vec<Row>, OpError> {
    let types = [Type::TEXT, Type::INT8, Type::INT8];
    let typed: Vec<_> = parameters.iter().copied().zip(types).collect();
    client.query_typed(statement, &typed).await.map_err(classify)
}

fn classify(error: tokio_postgres::Error) -> OpError {
    let Some(refusal) = error.as_db_error() else {
        return OpError::Unknown(describe(&error));
    };

    // The message is translated, and the code is shared with other errors.
    let is_serializable_at_standby = *refusal.code() == SqlState::FEATURE_NOT_SUPPORTED
        && refusal.routine() == Some("GetSerializableTransactionSnapshot");
    match *refusal.code() {
        SqlState::READ_ONLY_SQL_TRANSACTION => standby(),
        SqlState::INSUFFICIENT_PRIVILEGE
        | SqlState::INVALID_SCHEMA_NAME
        | SqlState::LOCK_NOT_AVAILABLE
        | SqlState::UNDEFINED_TABLE => OpError::Failed(refusal.message().to_string()),
        _ if is_serializable_at_standby => standby(),
        _ => super::classify(error),
    }
}
