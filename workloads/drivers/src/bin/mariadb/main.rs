//! A driver for MariaDB and MySQL. The store's SQL files create the tables `pairs`, `lists` and
//! `promotions`. Transactions use the server's isolation level.
//!
//! A replica may return stale data, so each read also selects `@@read_only`. For example, if a
//! client sends a linearizable read to n2 while n1 is the primary, we see that n2 is read-only and
//! fail the read, unless `--reads any` allows it.

mod by_url;

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use mysql_async::prelude::{FromRow, Queryable, StatementLike};
use mysql_async::{Conn, Error, OptsBuilder, Params, Row, TxOpts, params};
use serde_json::{Value as Json, json};
use splitbrain_drivers::{
    Consistency, OpError, Operation, Step, Store, Transaction, integer, result, serve, usage,
};

const DUPLICATE_KEY: u16 = 1062;

/// Errors that the server returns before any change, or after a rollback: too many connections,
/// duplicate key, record changed, deadlock, read-only.
const DEFINITE_ERRORS: [u16; 5] = [1040, DUPLICATE_KEY, 1020, 1213, 1290];

/// Reads all keys with a prefix, one row per key. If there are none, it returns a single row with a
/// null value, so that we always get `@@read_only`.
const LIST: &str = "SELECT @@read_only, value FROM (SELECT 1) AS one
    LEFT JOIN pairs ON LEFT(name, CHAR_LENGTH(:name)) = :name ORDER BY name";

const READ: &str = "SELECT @@read_only, (SELECT value FROM pairs WHERE name = :name)";

const READ_LIST: &str = "SELECT @@read_only, (SELECT items FROM lists WHERE name = :name)";

const WRITE: &str =
    "INSERT INTO pairs VALUES (:name, :value) ON DUPLICATE KEY UPDATE value = :value";

const CREATE: &str = "INSERT INTO pairs VALUES (:name, :value)";

const APPEND: &str = "INSERT INTO lists VALUES (:name, :value)
    ON DUPLICATE KEY UPDATE items = CONCAT(items, ',', :value)";

const INCREMENT: &str = "INSERT INTO pairs VALUES (:name, :value)
    ON DUPLICATE KEY UPDATE value = value + :value";

const DELETE: &str = "DELETE FROM pairs WHERE name = :name";

const READ_FOR_UPDATE: &str = "SELECT value FROM pairs WHERE name = :name FOR UPDATE";

/// Every promotion adds a replicated row to `promotions`, and the highest row number serves as the
/// epoch.
const STATUS: &str = "SELECT @@read_only, (SELECT MAX(number) FROM promotions), @@gtid_current_pos";

const MYSQL_STATUS: &str =
    "SELECT @@read_only, (SELECT MAX(number) FROM promotions), @@global.gtid_executed";

/// Each change in group membership starts a new view, with the ID `PREFIX:NUMBER`. The number
/// serves as the epoch. This query must only use Performance Schema tables; otherwise, the group's
/// consistency level makes it wait.
const GROUP_STATUS: &str = "SELECT @@read_only, @@global.gtid_executed,
    (SELECT member_state FROM performance_schema.replication_group_members
        WHERE member_id = @@server_uuid),
    (SELECT view_id FROM performance_schema.replication_group_member_stats
        WHERE member_id = @@server_uuid)";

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
    server: Server,
    /// What we append to reads in a transaction: either nothing or `FOR UPDATE`.
    lock_clause: &'static str,
    /// Whether read-only servers may serve reads, except for final reads.
    reads_at_replicas: bool,
    /// The SQL clock function that single writes check their deadline against, or `None` for no
    /// deadline.
    deadline_clock: Option<&'static str>,
}

impl Store for Driver {
    type Connection = Conn;

    async fn connect(&self, node: &str) -> Result<Conn, OpError> {
        let (host, port) = node.split_once(':').expect("an address has a port");
        let options = OptsBuilder::default()
            .ip_or_hostname(host)
            .tcp_port(port.parse()?)
            .prefer_socket(false)
            .user(Some("splitbrain"))
            .pass(splitbrain_drivers::password())
            .db_name(Some("splitbrain"));
        Ok(Conn::new(options).await?)
    }

    async fn execute(&self, server: &mut Conn, operation: Operation) -> Result<Json, OpError> {
        if operation.is_final() && self.server == Server::MariaDb {
            // Makes a Galera node catch up before it reads. A server without Galera may not have this
            // variable, so an error is ignored.
            server.query_drop("SET wsrep_sync_wait = 1").await.ok();
        }

        let replica_may_answer = self.reads_at_replicas && !operation.is_final();
        let needs_primary = |level| level == Consistency::Linearizable && !replica_may_answer;

        // `read` returns a row with NULL if nothing is found, and `flatten` drops that row.
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let rows: Vec<Option<i64>> =
                    read(server, READ, key, needs_primary(consistency)).await?;
                json!({ "value": rows.into_iter().flatten().next() })
            }
            Operation::List { prefix, consistency, .. } => {
                let rows = read(server, LIST, prefix, needs_primary(consistency)).await?;
                json!({ "values": rows.into_iter().flatten().collect::<Vec<i64>>() })
            }
            Operation::ReadList { key, consistency, .. } => {
                let rows: Vec<Option<String>> =
                    read(server, READ_LIST, key, needs_primary(consistency)).await?;
                list(rows.into_iter().flatten().next())?
            }
            // With `--writes now` or `sysdate`, the statement is conditional on that SQL clock.
            // Under statement-based replication, each replica evaluates the condition again.
            Operation::Write { key, value } => match self.deadline_clock {
                Some(clock) => write_before_deadline(server, clock, key, value).await?,
                None => self.step(server, Step::Write(key, value)).await?,
            },
            Operation::Append { key, value } => self.step(server, Step::Append(key, value)).await?,
            Operation::Delete { key } => self.delete(server, key).await?,
            Operation::Increment { key, by } => self.increment(server, key, by).await?,
            Operation::CompareAndSet { key, expect, value } => {
                compare_and_set(server, key, expect, value).await?
            }
            Operation::Transaction(transaction) => self.transact(server, transaction).await?,
            Operation::Status {} => match self.server {
                Server::MariaDb | Server::MariaDbRing => mariadb_status(server).await?,
                Server::MySql => mysql_status(server).await?,
                Server::MySqlGroup => group_status(server).await?,
            },
            Operation::Prepare {} => json!({}),
            other => {
                return Err(OpError::Failed(format!("this driver does not support {other:?}")));
            }
        })
    }
}

impl Driver {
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
        // A read-only node must refuse even a transaction that only reads: its values may be stale.
        let read_only: Option<bool> = txn.query_first("SELECT @@read_only").await?;
        if read_only == Some(true) {
            return Err(OpError::Failed("this node is read-only".to_string()));
        }

        let mut conditions_hold = true;
        let mut absent = HashSet::new();
        for (key, expected) in request.conditions {
            let current = result(self.step(&mut txn, Step::Read(key.clone())).await?);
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
                    let is_created = create(&mut txn, key, value).await?;
                    if !is_created {
                        txn.rollback().await?;
                        return Err(OpError::Failed("created-meanwhile".to_string()));
                    }
                    results.push(Json::Null);
                }
                step => results.push(result(self.step(&mut txn, step).await?)),
            }
        }

        txn.commit().await.map_err(classify)?;
        Ok(json!({ "done": conditions_hold, "results": results }))
    }

    /// Executes one read or write. `server` is a connection or an open transaction; for an increment it
    /// must be a transaction.
    async fn step(&self, server: &mut impl Queryable, step: Step) -> Result<Json, OpError> {
        // `FOR UPDATE` with `--transaction-reads for-update`, and otherwise empty.
        let lock_clause = self.lock_clause;
        match step {
            Step::Read(key) => {
                let statement = format!("SELECT value FROM pairs WHERE name = :name {lock_clause}");
                let value = server.exec_first(statement, params! { "name" => key }).await;
                let value: Option<i64> = value.map_err(classify)?;
                Ok(json!({ "value": value }))
            }
            Step::ReadList(key) => {
                let statement = format!("SELECT items FROM lists WHERE name = :name {lock_clause}");
                let items = server.exec_first(statement, params! { "name" => key }).await;
                list(items.map_err(classify)?)
            }
            Step::Write(key, value) => {
                change(server, WRITE, params! { "name" => key, "value" => value }).await
            }
            Step::Append(key, value) => {
                change(server, APPEND, params! { "name" => key, "value" => value }).await
            }
            Step::Delete(key) => change(server, DELETE, params! { "name" => key }).await,
            Step::Increment(key, by) => {
                // MySQL has no `RETURNING`, so a second statement reads the sum. No other client can change
                // it in between: the row stays locked until the transaction ends.
                change(server, INCREMENT, params! { "name" => &key, "value" => by }).await?;
                let sum = server.exec_first(READ_FOR_UPDATE, params! { "name" => key });
                let sum: Option<i64> = sum.await.map_err(classify)?;
                Ok(json!({ "value": sum }))
            }
        }
    }
}

/// Parses a list, which is stored as comma-separated numbers.
fn list(items: Option<String>) -> Result<Json, OpError> {
    let items = items.iter().flat_map(|items| items.split(','));
    let values: Result<Vec<i64>, _> = items.map(|item| integer(item.as_bytes())).collect();
    Ok(json!({ "values": values? }))
}

async fn compare_and_set(
    server: &mut Conn,
    name: String,
    expect: Option<i64>,
    value: i64,
) -> Result<Json, OpError> {
    let mut txn = server.start_transaction(TxOpts::default()).await.map_err(classify)?;
    let current = txn.exec_first(READ_FOR_UPDATE, params! { "name" => &name }).await;
    let current: Option<i64> = current.map_err(classify)?;

    let answer = if current != expect {
        json!({ "done": false, "value": current })
    } else if current.is_none() {
        json!({ "done": create(&mut txn, name, value).await? })
    } else {
        change(&mut txn, WRITE, params! { name, value }).await?;
        json!({ "done": true })
    };

    txn.commit().await.map_err(classify)?;
    Ok(answer)
}

/// Inserts a row that we read as absent, and returns `false` if someone else created it meanwhile.
/// Below `REPEATABLE-READ`, `FOR UPDATE` doesn't lock an absent row, so we rely on the primary key
/// to detect this.
async fn create(server: &mut impl Queryable, name: String, value: i64) -> Result<bool, OpError> {
    match server.exec_drop(CREATE, params! { name, value }).await {
        Ok(()) => Ok(true),
        Err(Error::Server(refusal)) if refusal.code == DUPLICATE_KEY => Ok(false),
        Err(error) => Err(classify(error)),
    }
}

async fn change(
    server: &mut impl Queryable,
    statement: impl StatementLike + '_,
    parameters: Params,
) -> Result<Json, OpError> {
    server.exec_drop(statement, parameters).await.map_err(classify)?;
    Ok(json!({}))
}

/// Writes with a statement that does nothing once the SQL function `clock` has passed a deadline. With
/// `binlog_format=STATEMENT`, every replica evaluates that condition again.
async fn write_before_deadline(
    server: &mut Conn,
    clock: &str,
    name: String,
    value: i64,
) -> Result<Json, OpError> {
    let deadline = (SystemTime::UNIX_EPOCH.elapsed()? + WRITE_DEADLINE).as_secs_f64();
    let statement = format!(
        "INSERT INTO pairs SELECT :name, :value FROM DUAL WHERE UNIX_TIMESTAMP({clock}) < :deadline
        ON DUPLICATE KEY UPDATE value = :value"
    );
    change(server, statement, params! { name, value, deadline }).await?;
    match server.affected_rows() {
        // Either the deadline passed, or the row already had this value.
        0 => Err(OpError::Unknown("no row was changed".to_string())),
        _ => Ok(json!({})),
    }
}

/// Returns each row's second column. With `needs_primary`, this fails on a read-only server.
async fn read<T>(
    server: &mut Conn,
    statement: &str,
    name: String,
    needs_primary: bool,
) -> Result<Vec<Option<T>>, OpError>
where
    (bool, Option<T>): FromRow + Send + 'static,
{
    let rows: Vec<(bool, Option<T>)> =
        server.exec(statement, params! { "name" => name }).await.map_err(classify)?;
    if needs_primary && rows.iter().any(|(read_only, _)| *read_only) {
        return Err(OpError::Failed("this node is read-only".to_string()));
    }
    Ok(rows.into_iter().map(|(_, value)| value).collect())
}

async fn mariadb_status(server: &mut Conn) -> Result<Json, OpError> {
    let row: Option<(bool, Option<u64>, String)> = server.query_first(STATUS).await?;
    let (read_only, promotions, position) = row.expect("there is always one row");
    let replica: Option<Row> = server.query_first("SHOW SLAVE STATUS").await?;
    let column = |name: &str| replica.as_ref()?.get::<Option<String>, _>(name)?;

    let applied = sequence_number(&position);
    let received = column("Gtid_IO_Pos").and_then(|position| sequence_number(&position));
    let role = role(read_only, column("Slave_IO_Running").as_deref() == Some("Yes"));
    Ok(json!({
        "role": role,
        "promotions": unless_alone(role, promotions),
        "applied": applied,
        "received": received.max(applied),
        "behind": column("Seconds_Behind_Master"),
    }))
}

async fn mysql_status(server: &mut Conn) -> Result<Json, OpError> {
    let row: Option<(bool, Option<u64>, String)> = server.query_first(MYSQL_STATUS).await?;
    let (read_only, promotions, executed) = row.expect("there is always one row");
    let replica: Option<Row> = server.query_first("SHOW REPLICA STATUS").await?;
    let column = |name: &str| replica.as_ref()?.get::<Option<String>, _>(name)?;

    let role = role(read_only, column("Replica_IO_Running").as_deref() == Some("Yes"));
    Ok(json!({
        "role": role,
        "promotions": unless_alone(role, promotions),
        "applied": count_gtids(&executed)?,
        "behind": column("Seconds_Behind_Source"),
    }))
}

async fn group_status(server: &mut Conn) -> Result<Json, OpError> {
    let row: Option<(bool, String, Option<String>, Option<String>)> =
        server.query_first(GROUP_STATUS).await?;
    let (read_only, executed, state, view) = row.expect("there is always one row");

    let role = role(read_only, state.as_deref() == Some("ONLINE"));
    let view = view.and_then(|id| id.rsplit(':').next()?.parse::<u64>().ok());
    Ok(json!({
        "role": role,
        "view": unless_alone(role, view),
        "applied": count_gtids(&executed)?,
    }))
}

fn role(read_only: bool, replicates: bool) -> &'static str {
    match (read_only, replicates) {
        (false, _) => "primary",
        (true, true) => "replica",
        (true, false) => "alone",
    }
}

/// Returns the epoch, except for a read-only server that does not replicate.
fn unless_alone(role: &str, epoch: Option<u64>) -> Option<u64> {
    if role == "alone" { None } else { epoch }
}

/// Returns the sequence number from a MariaDB GTID, which has the form `domain-server-number`.
fn sequence_number(position: &str) -> Option<u64> {
    position.rsplit('-').next()?.parse().ok()
}

/// Counts the transactions in a MySQL GTID set, such as `UUID:1-30:32,UUID:1-5`. We can't use the
/// last number as the position, because each source has its own numbering, and Group Replication
/// leaves gaps.
fn count_gtids(set: &str) -> Result<u64, OpError> {
    let mut count = 0;
    for interval in set.split(',').flat_map(|source| source.split(':').skip(1)) {
        let (first, last) = interval.split_once('-').unwrap_or((interval, interval));
        count += last.parse::<u64>()? - first.parse::<u64>()? + 1;
    }
    Ok(count)
}

fn classify(error: Error) -> OpError {
    match &error {
        Error::Server(refusal) if DEFINITE_ERRORS.contains(&refusal.code) => {
            OpError::Failed(refusal.message.clone())
        }
        _ => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    // With `--name NAME`, the driver tests a database that the user runs, and has no other options.
    if let Some(name) = splitbrain_drivers::url::name() {
        return splitbrain_drivers::url::serve::<by_url::Session>(name).await;
    }

    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let mut driver = Driver::default();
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
