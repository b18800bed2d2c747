//! The requests that are not part of a workload: status, setup and cleanup.

use serde_json::{Value as Json, json};
use splitbrain_drivers::url::Identity;
use splitbrain_drivers::{OpError, Operation};
use tokio_postgres::Client;

use super::{Postgres, begin_at_any_server, classify};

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

const IDENTITY: &str = "SELECT
    coalesce(host(inet_server_addr()), 'local') || ':' || current_setting('port'),
    current_database()::text,
    current_user::text,
    coalesce((SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()), false)";

const CREATE_TABLES: &str = r#"
    CREATE TABLE IF NOT EXISTS {pairs} (key text COLLATE "C" PRIMARY KEY, value bigint);
    CREATE TABLE IF NOT EXISTS {lists} (key text PRIMARY KEY, items bigint[])"#;

impl Postgres {
    /// Executes a request for status, setup or cleanup, and rejects any other.
    pub async fn administer(
        &self,
        client: &mut Client,
        operation: Operation,
    ) -> Result<Json, OpError> {
        match (operation, &self.name) {
            (Operation::Status {}, None) => return self.status(client).await,
            // An ordinary user may not see the replication state.
            (Operation::Status {}, Some(_)) => {
                self.require_primary(client).await?;
                return Ok(json!({ "role": "primary" }));
            }
            (Operation::Identify {}, _) => return self.identify(client).await,
            (Operation::Prepare {}, None) => {}
            (Operation::Prepare {}, Some(_)) => match self.require_primary(client).await {
                Ok(()) => client.batch_execute(&self.sql(CREATE_TABLES)).await.map_err(classify)?,
                Err(OpError::Standby) if self.has_tables(client).await? => {}
                Err(error) => return Err(error),
            },
            (Operation::Cleanup {}, Some(_)) => {
                self.query(client, "DROP TABLE IF EXISTS {pairs}, {lists}", &[]).await?;
            }
            (other, _) => return Err(OpError::unsupported(other)),
        }
        Ok(json!({}))
    }

    /// Returns a server's status. For a standby's lag, we take the standby's own value or the
    /// primary's `pg_stat_replication` value, whichever is larger.
    async fn status(&self, client: &Client) -> Result<Json, OpError> {
        let mut status: Json =
            serde_json::from_str(self.query(client, STATUS, &[]).await?[0].get(0))?;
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

    async fn identify(&self, client: &mut Client) -> Result<Json, OpError> {
        let transaction = begin_at_any_server(client).await?;
        let row = self.query(&transaction, IDENTITY, &[]).await?.remove(0);
        let setting = self.query(&transaction, "SHOW default_transaction_isolation", &[]).await?;
        let isolation = match setting[0].get(0) {
            "serializable" => "serializable",
            "repeatable read" => "snapshot-isolation",
            _ => "read-committed",
        };
        Ok(json!(Identity {
            isolation: Some(isolation),
            host: row.get(0),
            database: row.get(1),
            user: row.get(2),
            encrypted: row.get(3),
        }))
    }

    async fn require_primary(&self, client: &Client) -> Result<(), OpError> {
        let rows = self.query(client, "SELECT {is_standby}", &[]).await?;
        if rows[0].get(0) { Err(OpError::Standby) } else { Ok(()) }
    }

    async fn has_tables(&self, client: &mut Client) -> Result<bool, OpError> {
        let transaction = begin_at_any_server(client).await?;
        let rows =
            self.query(&transaction, "SELECT to_regclass('{lists}') IS NOT NULL", &[]).await?;
        Ok(rows[0].get(0))
    }
}
