//! A driver for PostgreSQL. Its tables are `pairs` and `lists`; workloads/stores/postgres/target.yaml makes them.

use std::future::poll_fn;
use std::mem::take;
use std::sync::{Arc, Mutex};

use serde_json::{Value as Json, json};
use splitbrain_drivers::{
    Consistency, Operation, Step, Store, Transaction, Trouble, result, serve, usage,
};
use tokio::task::JoinSet;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSql, ToSql, Type};
use tokio_postgres::{AsyncMessage, Client, Config, GenericClient, IsolationLevel, NoTls, Row};

/// PostgreSQL says these before it changes anything, or after it has taken everything back.
const REFUSALS: [SqlState; 7] = [
    SqlState::READ_ONLY_SQL_TRANSACTION,
    SqlState::CANNOT_CONNECT_NOW,
    SqlState::T_R_SERIALIZATION_FAILURE,
    SqlState::T_R_DEADLOCK_DETECTED,
    SqlState::UNIQUE_VIOLATION,
    SqlState::TOO_MANY_CONNECTIONS,
    // A standby knows no serializable transactions.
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

/// The timeline grows with every promotion. A standby only has one while it receives from a primary.
/// `behind` is the usual question for the lag in seconds. A primary that acknowledges before it has
/// flushed is as far as it has inserted. Where a page of the log is full, that is behind the header of the
/// next one, and standbys call it the end of the full one.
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
    /// That of transactions with several steps.
    isolation: IsolationLevel,
    /// The `replay_lag` of each standby in seconds, by its name, as a primary said it last.
    replay_lags: Mutex<Json>,
}

impl Postgres {
    /// The status of a server. The lag of a standby is the longer of two: the one that it says itself, and
    /// the one in `pg_stat_replication` at the primary.
    async fn status(&self, client: &Client) -> Result<Json, Trouble> {
        let mut status: Json = serde_json::from_str(ask(client, STATUS, &[]).await?[0].get(0))?;
        let mut lags = self.replay_lags.lock().expect("nobody panics");
        match status["name"].as_str() {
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
    /// What the server has warned of since the last operation.
    warnings: Arc<Mutex<Vec<String>>>,
    /// Carries the messages. It ends with this connection, whatever the server still has to say.
    _carrier: JoinSet<()>,
}

impl Store for Postgres {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, Trouble> {
        let (host, port) = node.split_once(':').expect("an address has a port");
        let mut config = Config::new();
        config.host(host).port(port.parse()?).user("postgres").dbname("postgres");
        if let Some(password) = splitbrain_drivers::password() {
            config.password(password);
        }
        let (client, mut messages) = config.connect(NoTls).await?;
        let warnings = Arc::new(Mutex::new(Vec::new()));
        let (heard, mut carrier) = (warnings.clone(), JoinSet::new());
        carrier.spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| messages.poll_message(context)).await {
                if let AsyncMessage::Notice(notice) = message
                    && notice.severity() == "WARNING"
                {
                    heard.lock().expect("nobody panics").push(notice.message().to_string());
                }
            }
        });
        Ok(Connection { client, warnings, _carrier: carrier })
    }

    async fn carry_out(
        &self,
        connection: &mut Connection,
        operation: Operation,
    ) -> Result<Json, Trouble> {
        let answer = carry_out(self, &mut connection.client, operation).await?;
        // A commit whose wait for a standby was cancelled is a success with a warning.
        match take(&mut *connection.warnings.lock().expect("nobody panics")).pop() {
            Some(warning) => Err(Trouble::Unknown(warning)),
            None => Ok(answer),
        }
    }
}

async fn carry_out(
    postgres: &Postgres,
    client: &mut Client,
    operation: Operation,
) -> Result<Json, Trouble> {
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
        Operation::Write { key, value } => step(client, Step::Write(key, value)).await?,
        Operation::Delete { key } => step(client, Step::Delete(key)).await?,
        Operation::Increment { key, by } => step(client, Step::Increment(key, by)).await?,
        Operation::Append { key, value } => step(client, Step::Append(key, value)).await?,
        Operation::CompareAndSet { key, expect: None, value } => {
            json!({ "done": !ask(client, CREATE, &[&key, &value]).await?.is_empty() })
        }
        Operation::CompareAndSet { key, expect: Some(expect), value } => {
            let row = ask(client, SWAP, &[&key, &value, &expect]).await?.remove(0);
            json!({ "done": row.get::<_, bool>(0), "value": row.get::<_, Option<i64>>(1) })
        }
        Operation::Status {} => postgres.status(client).await?,
        Operation::Transaction(asked) => transact(client, postgres.isolation, asked).await?,
        Operation::Prepare {} => json!({}),
    })
}

/// Carries out a statement, in a transaction of its own if there is none.
async fn ask(
    client: &impl GenericClient,
    statement: &str,
    parameters: &[&(dyn ToSql + Sync)],
) -> Result<Vec<Row>, Trouble> {
    // The first parameter is the key, the others are values.
    let types = [Type::TEXT, Type::INT8, Type::INT8];
    let typed: Vec<_> = parameters.iter().copied().zip(types).collect();
    client.query_typed(statement, &typed).await.map_err(trouble)
}

/// Reads something. Only a primary has the newest values.
async fn read<T: for<'a> FromSql<'a>>(
    client: &impl GenericClient,
    statement: &str,
    key: String,
    consistency: Consistency,
) -> Result<T, Trouble> {
    let row = ask(client, statement, &[&key]).await?.remove(0);
    match row.get(0) {
        true if consistency == Consistency::Linearizable => {
            Err(Trouble::Failed("this node is a standby".to_string()))
        }
        _ => Ok(row.get(1)),
    }
}

async fn step(client: &impl GenericClient, step: Step) -> Result<Json, Trouble> {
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
            ask(client, WRITE, &[&key, &value]).await?;
            json!({})
        }
        Step::Append(key, value) => {
            ask(client, APPEND, &[&key, &value]).await?;
            json!({})
        }
        Step::Delete(key) => {
            ask(client, DELETE, &[&key]).await?;
            json!({})
        }
        Step::Increment(key, by) => {
            let sum: i64 = ask(client, INCREMENT, &[&key, &by]).await?[0].get(0);
            json!({ "value": sum })
        }
    })
}

async fn transact(
    client: &mut Client,
    isolation: IsolationLevel,
    asked: Transaction,
) -> Result<Json, Trouble> {
    let started = client.build_transaction().isolation_level(isolation).start();
    // It is rolled back when it is dropped.
    let transaction = started.await.map_err(trouble)?;
    let mut done = true;
    for (key, expected) in asked.conditions {
        let value: Option<i64> = read(&transaction, READ, key, Consistency::Linearizable).await?;
        done &= value == expected;
    }
    let mut results = Vec::new();
    for one in if done { asked.then } else { asked.otherwise } {
        results.push(result(step(&transaction, one).await?));
    }
    transaction.commit().await.map_err(trouble)?;
    Ok(json!({ "done": done, "results": results }))
}

fn trouble(error: tokio_postgres::Error) -> Trouble {
    match error.as_db_error() {
        Some(refusal) if REFUSALS.contains(refusal.code()) => {
            Trouble::Failed(refusal.message().to_string())
        }
        Some(other) => Trouble::Unknown(format!("{}: {}", other.code().code(), other.message())),
        None => error.into(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let isolation = match words[..] {
        [] | ["--isolation", "serializable"] => IsolationLevel::Serializable,
        ["--isolation", "repeatable-read"] => IsolationLevel::RepeatableRead,
        ["--isolation", "read-committed"] => IsolationLevel::ReadCommitted,
        _ => usage("splitbrain-postgres [--isolation serializable|repeatable-read|read-committed]"),
    };
    serve(Postgres { isolation, replay_lags: Mutex::default() }).await;
}
