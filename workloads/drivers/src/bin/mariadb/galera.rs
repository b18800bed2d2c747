//! The two errors that need care on a Galera node.
//!
//! For example, n1 sends a commit to the group, and then loses its group connection while a
//! conflicting transaction aborts the commit. Galera reports a deadlock, although n2 and n3 may
//! apply the write.

use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use splitbrain_drivers::OpError;

/// Our reason for error 1047, "WSREP has not yet prepared node for application use". A node outside
/// the primary component returns it before it executes a statement.
pub const NOT_READY: &str = "not-ready";

/// Our reason for error 1213, which is also Galera's error for a conflict between two nodes.
pub const DEADLOCK: &str = "deadlock";

/// Checks that a deadlock was a rollback, which it is unless a Galera node has lost its group. An
/// error is an unknown outcome, and so closes the connection with its changed setting.
pub async fn confirm_rollback(server: &mut Conn) -> Result<(), OpError> {
    let wsrep_on: Option<(String, String)> =
        server.query_first("SHOW VARIABLES LIKE 'wsrep_on'").await?;
    if wsrep_on.is_none_or(|(_, value)| value != "ON") {
        return Ok(());
    }

    // `wsrep_cluster_status` lags behind the group connection. A causal read doesn't, because it
    // needs a round trip through the group.
    for statement in [
        "SET @sync_wait = @@wsrep_sync_wait, wsrep_sync_wait = 1",
        "SELECT 1",
        "SET wsrep_sync_wait = @sync_wait",
    ] {
        server.query_drop(statement).await?;
    }
    Ok(())
}
