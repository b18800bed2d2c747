//! A driver for MariaDB and MySQL. It uses the tables `pairs`, `lists` and `promotions`, which the
//! store's SQL files create. With `--name NAME`, it creates `NAME_pairs` and `NAME_lists` itself.
//! Transactions use the server's isolation level.
//!
//! A replica may return stale data, so each read also selects `@@read_only`. For example, if a
//! client sends a linearizable read to n2 while n1 is the primary, we see that n2 is read-only and
//! fail the read, unless `--reads any` allows it.

mod administration;
mod connection;
mod galera;

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Conn, Error, Params, TxOpts, params};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{
    Consistency, OpError, Operation, Step, Store, Transaction, integer, result, serve, url, usage,
};

const UNKNOWN_COMMAND: u16 = 1047;
const DUPLICATE_KEY: u16 = 1062;
const NO_SUCH_TABLE: u16 = 1146;
const LOCK_DEADLOCK: u16 = 1213;

/// Errors that the server returns before any change, or after a rollback: too many connections,
/// record changed, and database or table access denied.
const DEFINITE_ERRORS: [u16; 6] = [1040, 1020, 1044, 1142, DUPLICATE_KEY, NO_SUCH_TABLE];

/// The errors that a read-only server returns: statement prevented by a server option, read-only
/// transaction, and read-only mode.
const READ_ONLY_ERRORS: [u16; 3] = [1290, 1792, 1836];

/// Detects a replica. In MariaDB 12, `read_only` is a word such as `OFF` rather than a number, and
/// Aurora's replicas only set `innodb_read_only`.
const IS_STANDBY: &str = "CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF') OR @@innodb_read_only";

/// Reads all keys with a prefix, one row per key. If there are none, it returns a single row with a
/// null value, so that we always get `@@read_only`.
const LIST: &str = "SELECT {is_standby}, value FROM (SELECT 1) AS one
    LEFT JOIN {pairs} ON LEFT(name, CHAR_LENGTH(:name)) = :name ORDER BY name";

const READ: &str = "SELECT {is_standby}, (SELECT value FROM {pairs} WHERE name = :name)";

const READ_LIST: &str = "SELECT {is_standby}, (SELECT items FROM {lists} WHERE name = :name)";

const WRITE: &str =
    "INSERT INTO {pairs} VALUES (:name, :value) ON DUPLICATE KEY UPDATE value = :value";

const CREATE: &str = "INSERT INTO {pairs} VALUES (:name, :value)";

const APPEND: &str = "INSERT INTO {lists} VALUES (:name, :value)
    ON DUPLICATE KEY UPDATE items = CONCAT(items, ',', :value)";

const INCREMENT: &str = "INSERT INTO {pairs} VALUES (:name, :value)
    ON DUPLICATE KEY UPDATE value = value + :value";

const DELETE: &str = "DELETE FROM {pairs} WHERE name = :name";

const READ_FOR_UPDATE: &str = "SELECT value FROM {pairs} WHERE name = :name FOR UPDATE";

const USAGE: &str = "splitbrain-mariadb [--server mariadb|mariadb-ring|mysql|mysql-group] \
    [--transaction-reads plain|for-update] [--reads primary|any] [--writes plain|now|sysdate]";

/// How far in the future a write's deadline lies. See `write_before_deadline`.
const WRITE_DEADLINE: Duration = Duration::from_secs(1);

/// The supported servers, which differ in how they replicate and report their status.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Server {
    #[default]
    MariaDb,
    MariaDbRing,
    MySql,
    MySqlGroup,
}

#[derive(Default)]
struct Driver {
    /// The value of `--name`.
    name: Option<String>,
    server: Server,
    /// What we append to reads in a transaction: either nothing or `FOR UPDATE`.
    lock_clause: &'static str,
    /// Whether read-only servers may serve reads, except for final reads.
    reads_at_replicas: bool,
    /// The SQL clock function that single writes check their deadline against, or `None` for no
    /// deadline.
    deadline_clock: Option<&'static str>,
}

struct Connection {
    server: Conn,
    /// Whether the server was not ready for a statement. It may then have refused a rollback too,
    /// and the next operation would commit the open transaction.
    was_refused: bool,
}

impl Store for Driver {
    type Connection = Connection;

    fn url(&self, address: &str) -> String {
        format!("mysql://splitbrain@{address}/splitbrain?ssl-mode=DISABLED")
    }

    async fn connect(&self, url: &str) -> Result<Connection, OpError> {
        Ok(Connection { server: connection::connect(url).await?, was_refused: false })
    }

    fn is_usable(&self, connection: &Connection) -> bool {
        !connection.was_refused
    }

    async fn execute(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let outcome = self.dispatch(&mut connection.server, operation).await;
        match &outcome {
            Err(OpError::Failed(why)) if why == galera::NOT_READY => connection.was_refused = true,
            Err(OpError::Failed(why)) if why == galera::DEADLOCK => {
                galera::confirm_rollback(&mut connection.server).await?;
            }
            _ => {}
        }
        outcome
    }
}

impl Driver {
    async fn dispatch(&self, server: &mut Conn, operation: Operation) -> Result<Json, OpError> {
        if operation.is_final() && self.server == Server::MariaDb {
            // Makes a Galera node catch up before it reads. A server without Galera may not have this
            // variable, so an error is ignored.
            server.query_drop("SET wsrep_sync_wait = 1").await.ok();
        }

        // A read-only replica still accepts writes from an administrator, and they would break it.
        // Our own nodes have an ordinary user.
        if self.name.is_some() && is_single_write(&operation) {
            require_primary(server).await?;
        }

        let replica_may_answer = self.reads_at_replicas && !operation.is_final();
        let needs_primary = |level| level == Consistency::Linearizable && !replica_may_answer;

        // `read` returns a row with NULL if nothing is found, and `flatten` drops that row.
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let rows: Vec<Option<i64>> =
                    self.read(server, READ, key, needs_primary(consistency)).await?;
                json!({ "value": rows.into_iter().flatten().next() })
            }
            Operation::List { prefix, consistency, .. } => {
                let rows = self.read(server, LIST, prefix, needs_primary(consistency)).await?;
                json!({ "values": rows.into_iter().flatten().collect::<Vec<i64>>() })
            }
            Operation::ReadList { key, consistency, .. } => {
                let rows: Vec<Option<String>> =
                    self.read(server, READ_LIST, key, needs_primary(consistency)).await?;
                list(rows.into_iter().flatten().next())?
            }
            // With `--writes now` or `sysdate`, the statement is conditional on that SQL clock.
            // Under statement-based replication, each replica evaluates the condition again.
            Operation::Write { key, value } => match self.deadline_clock {
                Some(clock) => self.write_before_deadline(server, clock, key, value).await?,
                None => self.step(server, Step::Write(key, value)).await?,
            },
            Operation::Append { key, value } => self.step(server, Step::Append(key, value)).await?,
            Operation::Delete { key } => self.delete(server, key).await?,
            Operation::Increment { key, by } => self.increment(server, key, by).await?,
            Operation::CompareAndSet { key, expect, value } => {
                self.compare_and_set(server, key, expect, value).await?
            }
            Operation::Transaction(transaction) => self.transact(server, transaction).await?,
            other => self.administer(server, other).await?,
        })
    }

    /// Fills in a statement's placeholders.
    fn sql(&self, statement: &str) -> String {
        let prefix = self.name.as_ref().map_or(String::new(), |name| format!("{name}_"));
        statement
            .replace("{pairs}", &format!("{prefix}pairs"))
            .replace("{lists}", &format!("{prefix}lists"))
            .replace("{is_standby}", IS_STANDBY)
    }

    async fn delete(&self, server: &mut Conn, key: String) -> Result<Json, OpError> {
        let answer = self.step(server, Step::Delete(key)).await?;
        // Another server in the ring may have the row. Whether the statement deletes it there
        // depends on the binary log format.
        if self.server == Server::MariaDbRing && server.affected_rows() == 0 {
            return Err(OpError::Unknown("no row was changed".to_string()));
        }
        Ok(answer)
    }

    /// Increments a key. This needs a transaction, because a second statement reads the sum.
    async fn increment(&self, server: &mut Conn, key: String, by: i64) -> Result<Json, OpError> {
        let mut txn = server.start_transaction(TxOpts::default()).await.map_err(classify)?;
        let sum = self.step(&mut txn, Step::Increment(key, by)).await?;
        txn.commit().await.map_err(classify)?;
        Ok(sum)
    }

    /// Runs a transaction: the `then` steps if all conditions hold, and `otherwise` if not.
    async fn transact(&self, server: &mut Conn, request: Transaction) -> Result<Json, OpError> {
        let mut txn = server.start_transaction(TxOpts::default()).await.map_err(classify)?;
        let outcome = self.run_steps(&mut txn, request).await;
        match outcome {
            Ok(_) => txn.commit().await.map_err(classify)?,
            // An unknown outcome closes the connection, which also ends the transaction.
            Err(OpError::Unknown(_)) => {}
            // The server would refuse a rollback too, so `execute` gives up the connection.
            Err(OpError::Failed(ref why)) if why == galera::NOT_READY => {}
            // Most errors only undo the failing statement, and keep the locks.
            Err(_) => txn.rollback().await?,
        }
        outcome
    }

    async fn run_steps(
        &self,
        txn: &mut impl Queryable,
        request: Transaction,
    ) -> Result<Json, OpError> {
        // A read-only node must refuse even a transaction that only reads: its values may be stale.
        require_primary(txn).await?;

        let mut conditions_hold = true;
        let mut absent = HashSet::new();
        for (key, expected) in request.conditions {
            let current = result(self.step(txn, Step::Read(key.clone())).await?);
            conditions_hold &= current == json!(expected);
            if current.is_null() {
                absent.insert(key);
            }
        }

        let mut results = Vec::new();
        for step in if conditions_hold { request.then } else { request.otherwise } {
            // If a condition found the key absent, the first write to it must create its row.
            let creates_row = match &step {
                Step::Write(key, _) => absent.remove(key),
                _ => false,
            };
            match step {
                // Reading an absent row may not have locked it, so another client may have inserted it
                // since. Unlike an ordinary write, `create` notices that.
                Step::Write(key, value) if creates_row => {
                    let is_created = self.create(txn, key, value).await?;
                    if !is_created {
                        return Err(OpError::Failed("created-meanwhile".to_string()));
                    }
                    results.push(Json::Null);
                }
                step => results.push(result(self.step(txn, step).await?)),
            }
        }

        Ok(json!({ "done": conditions_hold, "results": results }))
    }

    /// Executes one read or write. `server` is a connection or an open transaction; for an increment it
    /// must be a transaction.
    async fn step(&self, server: &mut impl Queryable, step: Step) -> Result<Json, OpError> {
        // `FOR UPDATE` with `--transaction-reads for-update`, and otherwise empty.
        let lock_clause = self.lock_clause;
        match step {
            Step::Read(key) => {
                let statement =
                    format!("SELECT value FROM {{pairs}} WHERE name = :name {lock_clause}");
                let value =
                    server.exec_first(self.sql(&statement), params! { "name" => key }).await;
                let value: Option<i64> = value.map_err(classify)?;
                Ok(json!({ "value": value }))
            }
            Step::ReadList(key) => {
                let statement =
                    format!("SELECT items FROM {{lists}} WHERE name = :name {lock_clause}");
                let items =
                    server.exec_first(self.sql(&statement), params! { "name" => key }).await;
                list(items.map_err(classify)?)
            }
            Step::Write(key, value) => {
                self.change(server, WRITE, params! { "name" => key, "value" => value }).await
            }
            Step::Append(key, value) => {
                self.change(server, APPEND, params! { "name" => key, "value" => value }).await
            }
            Step::Delete(key) => self.change(server, DELETE, params! { "name" => key }).await,
            Step::Increment(key, by) => {
                // MySQL has no `RETURNING`, so a second statement reads the sum. No other client can change
                // it in between: the row stays locked until the transaction ends.
                self.change(server, INCREMENT, params! { "name" => &key, "value" => by }).await?;
                let sum = server.exec_first(self.sql(READ_FOR_UPDATE), params! { "name" => key });
                let sum: Option<i64> = sum.await.map_err(classify)?;
                Ok(json!({ "value": sum }))
            }
        }
    }

    async fn compare_and_set(
        &self,
        server: &mut Conn,
        name: String,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let mut txn = server.start_transaction(TxOpts::default()).await.map_err(classify)?;
        let current = txn.exec_first(self.sql(READ_FOR_UPDATE), params! { "name" => &name }).await;
        let current: Option<i64> = current.map_err(classify)?;

        let answer = if current != expect {
            json!({ "done": false, "value": current })
        } else if current.is_none() {
            json!({ "done": self.create(&mut txn, name, value).await? })
        } else {
            self.change(&mut txn, WRITE, params! { name, value }).await?;
            json!({ "done": true })
        };

        txn.commit().await.map_err(classify)?;
        Ok(answer)
    }

    /// Inserts a row that we read as absent, and returns `false` if someone else created it meanwhile.
    /// Below `REPEATABLE-READ`, `FOR UPDATE` doesn't lock an absent row, so we rely on the primary key
    /// to detect this.
    async fn create(
        &self,
        server: &mut impl Queryable,
        name: String,
        value: i64,
    ) -> Result<bool, OpError> {
        match server.exec_drop(self.sql(CREATE), params! { name, value }).await {
            Ok(()) => Ok(true),
            Err(Error::Server(refusal)) if refusal.code == DUPLICATE_KEY => Ok(false),
            Err(error) => Err(classify(error)),
        }
    }

    async fn change(
        &self,
        server: &mut impl Queryable,
        statement: &str,
        parameters: Params,
    ) -> Result<Json, OpError> {
        server.exec_drop(self.sql(statement), parameters).await.map_err(classify)?;
        Ok(json!({}))
    }

    /// Writes with a statement that does nothing once the SQL function `clock` has passed a deadline. With
    /// `binlog_format=STATEMENT`, every replica evaluates that condition again.
    async fn write_before_deadline(
        &self,
        server: &mut Conn,
        clock: &str,
        name: String,
        value: i64,
    ) -> Result<Json, OpError> {
        let deadline = (SystemTime::UNIX_EPOCH.elapsed()? + WRITE_DEADLINE).as_secs_f64();
        let statement = format!(
        "INSERT INTO {{pairs}} SELECT :name, :value FROM DUAL WHERE UNIX_TIMESTAMP({clock}) < :deadline
        ON DUPLICATE KEY UPDATE value = :value"
    );
        self.change(server, &statement, params! { name, value, deadline }).await?;
        match server.affected_rows() {
            // Either the deadline passed, or the row already had this value.
            0 => Err(OpError::Unknown("no row was changed".to_string())),
            _ => Ok(json!({})),
        }
    }

    /// Returns each row's second column. With `needs_primary`, this fails on a read-only server.
    async fn read<T>(
        &self,
        server: &mut Conn,
        statement: &str,
        name: String,
        needs_primary: bool,
    ) -> Result<Vec<Option<T>>, OpError>
    where
        (bool, Option<T>): FromRow + Send + 'static,
    {
        let rows: Vec<(bool, Option<T>)> =
            server.exec(self.sql(statement), params! { "name" => name }).await.map_err(classify)?;
        if needs_primary && rows.iter().any(|(read_only, _)| *read_only) {
            return Err(OpError::Standby);
        }
        Ok(rows.into_iter().map(|(_, value)| value).collect())
    }
}

fn is_single_write(operation: &Operation) -> bool {
    use Operation::{Append, CompareAndSet, Delete, Increment, Write};
    matches!(
        operation,
        Write { .. } | Append { .. } | Delete { .. } | Increment { .. } | CompareAndSet { .. }
    )
}

async fn require_primary(server: &mut impl Queryable) -> Result<(), OpError> {
    let is_standby = server.query_first(format!("SELECT {IS_STANDBY}")).await;
    if is_standby.map_err(classify)? == Some(false) { Ok(()) } else { Err(OpError::Standby) }
}

/// Parses a list, which is stored as comma-separated numbers.
fn list(items: Option<String>) -> Result<Json, OpError> {
    let items = items.iter().flat_map(|items| items.split(','));
    let values: Result<Vec<i64>, _> = items.map(|item| integer(item.as_bytes())).collect();
    Ok(json!({ "values": values? }))
}

fn classify(error: Error) -> OpError {
    match &error {
        Error::Server(refusal) if READ_ONLY_ERRORS.contains(&refusal.code) => OpError::Standby,
        Error::Server(refusal) if refusal.code == UNKNOWN_COMMAND => {
            OpError::Failed(galera::NOT_READY.to_string())
        }
        Error::Server(refusal) if refusal.code == LOCK_DEADLOCK => {
            OpError::Failed(galera::DEADLOCK.to_string())
        }
        Error::Server(refusal) if DEFINITE_ERRORS.contains(&refusal.code) => {
            OpError::Failed(refusal.message.clone())
        }
        _ => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args = url::arguments();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let mut driver = Driver { name: url::name(), ..Driver::default() };
    for option in args.chunks(2) {
        match option {
            ["--server", "mariadb"] => driver.server = Server::MariaDb,
            ["--server", "mariadb-ring"] => driver.server = Server::MariaDbRing,
            ["--server", "mysql"] => driver.server = Server::MySql,
            ["--server", "mysql-group"] => driver.server = Server::MySqlGroup,
            ["--transaction-reads", "plain"] => driver.lock_clause = "",
            ["--transaction-reads", "for-update"] => driver.lock_clause = "FOR UPDATE",
            ["--reads", "primary"] => driver.reads_at_replicas = false,
            ["--reads", "any"] => driver.reads_at_replicas = true,
            ["--writes", "plain"] => driver.deadline_clock = None,
            ["--writes", "now"] => driver.deadline_clock = Some("NOW(6)"),
            ["--writes", "sysdate"] => driver.deadline_clock = Some("SYSDATE(6)"),
            _ => usage(USAGE),
        }
    }
    serve(driver).await;
}
