//! The requests that are not part of a workload: status, setup and cleanup.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Error, Row};
use serde_json::{Value as Json, json};
use splitbrain_drivers::url::Identity;
use splitbrain_drivers::{OpError, Operation};

use super::{Driver, NO_SUCH_TABLE, Server, classify, require_primary};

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

const CREATE_TABLES: &str = "
    CREATE TABLE IF NOT EXISTS {pairs} (name VARBINARY(255) PRIMARY KEY, value BIGINT)
        ENGINE = InnoDB;
    CREATE TABLE IF NOT EXISTS {lists} (name VARBINARY(255) PRIMARY KEY, items LONGTEXT)
        ENGINE = InnoDB";

impl Driver {
    /// Executes a request for status, setup or cleanup, and rejects any other.
    pub async fn administer(
        &self,
        server: &mut Conn,
        operation: Operation,
    ) -> Result<Json, OpError> {
        match (operation, &self.name) {
            (Operation::Status {}, None) => {
                return match self.server {
                    Server::MariaDb | Server::MariaDbRing => mariadb_status(server).await,
                    Server::MySql => mysql_status(server).await,
                    Server::MySqlGroup => group_status(server).await,
                };
            }
            // An ordinary user may not see the replication state.
            (Operation::Status {}, Some(_)) => {
                require_primary(server).await?;
                return Ok(json!({ "role": "primary" }));
            }
            (Operation::Identify {}, _) => return identify(server).await,
            (Operation::Prepare {}, None) => {}
            (Operation::Prepare {}, Some(_)) => match require_primary(server).await {
                Ok(()) => self.run_statements(server, CREATE_TABLES).await?,
                Err(OpError::Standby) if self.has_tables(server).await? => {}
                Err(error) => return Err(error),
            },
            (Operation::Cleanup {}, Some(_)) => {
                require_primary(server).await?;
                self.run_statements(server, "DROP TABLE IF EXISTS {pairs}, {lists}").await?;
            }
            (other, _) => return Err(OpError::unsupported(other)),
        }
        Ok(json!({}))
    }

    async fn run_statements(&self, server: &mut Conn, statements: &str) -> Result<(), OpError> {
        for statement in statements.split(';') {
            server.query_drop(self.sql(statement)).await.map_err(classify)?;
        }
        Ok(())
    }

    async fn has_tables(&self, server: &mut Conn) -> Result<bool, OpError> {
        match server.query_drop(self.sql("SELECT 1 FROM {lists} LIMIT 1")).await {
            Ok(()) => Ok(true),
            Err(Error::Server(refusal)) if refusal.code == NO_SUCH_TABLE => Ok(false),
            Err(error) => Err(classify(error)),
        }
    }
}

async fn identify(server: &mut Conn) -> Result<Json, OpError> {
    let query = "SELECT CONCAT(@@hostname, ':', @@port), DATABASE(), CURRENT_USER()";
    let row = server.query_first(query).await.map_err(classify)?;
    let (host, database, user) = row.ok_or_else(|| OpError::Malformed("no row".to_string()))?;

    let cipher = server.query_first("SHOW SESSION STATUS LIKE 'Ssl_cipher'").await;
    let cipher: Option<(String, String)> = cipher.map_err(classify)?;
    let encrypted = cipher.is_some_and(|(_, cipher)| !cipher.is_empty());

    // InnoDB's REPEATABLE READ lets a transaction overwrite rows that changed after its snapshot.
    let query = "SHOW VARIABLES WHERE Variable_name IN ('tx_isolation', 'transaction_isolation')";
    let setting: Option<(String, String)> = server.query_first(query).await.map_err(classify)?;
    let is_serializable = setting.is_some_and(|(_, level)| level == "SERIALIZABLE");
    let isolation = Some(if is_serializable { "serializable" } else { "read-committed" });
    Ok(json!(Identity { host, database, user, encrypted, isolation }))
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
