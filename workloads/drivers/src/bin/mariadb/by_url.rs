//! The `--name` mode, which tests a database that the user runs. It uses the tables `NAME_pairs`
//! and `NAME_lists`.

use std::path::PathBuf;

use mysql_async::prelude::{FromValue, Queryable};
use mysql_async::{
    ClientIdentity, Conn, DriverError, Error, Opts, OptsBuilder, Params, SslOpts, params,
};
use serde_json::{Value as Json, json};
use splitbrain_drivers::url::{
    Database, Identity, invalid, password, standby, steps, unsupported, variable,
};
use splitbrain_drivers::{Consistency, OpError, Operation, Step, result, tls};
use url::Url;

use super::{APPEND, CREATE, DELETE, DUPLICATE_KEY, WRITE, list};

/// Detects a replica. In MariaDB 12, `read_only` is a word such as `OFF` rather than a number, and
/// Aurora's replicas only set `innodb_read_only`.
const IS_STANDBY: &str = "CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF') OR @@innodb_read_only";

const SWAP: &str = "UPDATE pairs SET value = :value WHERE name = :name AND value = :expect";

/// The errors that a read-only server returns: statement prevented by a server option, read-only
/// transaction, and read-only mode.
const READ_ONLY_ERRORS: [u16; 3] = [1290, 1792, 1836];

/// Database access denied, table access denied, and no such table.
const REFUSALS: [u16; 3] = [1044, 1142, NO_SUCH_TABLE];

const NO_SUCH_TABLE: u16 = 1146;

pub struct Session {
    server: Conn,
    pairs: String,
    lists: String,
}

impl Database for Session {
    async fn connect(url: &str, name: &str) -> Result<Session, OpError> {
        let (options, mode) = options(url)?;
        let connected = match Conn::new(options.clone()).await {
            Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
                if mode == TlsMode::Preferred =>
            {
                Conn::new(options.ssl_opts(None)).await
            }
            connected => connected,
        };

        let server = connected.map_err(|error| OpError::Failed(cause(&error)))?;
        Ok(Session { server, pairs: format!("{name}_pairs"), lists: format!("{name}_lists") })
    }

    async fn identify(&mut self) -> Result<Identity, OpError> {
        let query = "SELECT CONCAT(@@hostname, ':', @@port), DATABASE(), CURRENT_USER()";
        let row = self.server.query_first(query).await.map_err(classify)?;
        let (host, database, user) = row.ok_or_else(|| OpError::Malformed("no row".to_string()))?;

        let cipher = self.server.query_first("SHOW SESSION STATUS LIKE 'Ssl_cipher'").await;
        let cipher: Option<(String, String)> = cipher.map_err(classify)?;
        let encrypted = cipher.is_some_and(|(_, cipher)| !cipher.is_empty());
        Ok(Identity { host, database, user, encrypted })
    }

    async fn require_primary(&mut self) -> Result<(), OpError> {
        let is_standby = self.server.query_first(format!("SELECT {IS_STANDBY}")).await;
        if is_standby.map_err(classify)? == Some(false) { Ok(()) } else { Err(standby()) }
    }

    async fn create(&mut self) -> Result<(), OpError> {
        for (table, column) in [(&self.pairs, "value BIGINT"), (&self.lists, "items LONGTEXT")] {
            let statement = format!(
                "CREATE TABLE IF NOT EXISTS {table} (name VARBINARY(255) PRIMARY KEY, {column})
                ENGINE = InnoDB"
            );
            self.server.query_drop(statement).await.map_err(classify)?;
        }
        Ok(())
    }

    async fn has_arrived(&mut self) -> Result<bool, OpError> {
        match self.server.query_drop(format!("SELECT 1 FROM {} LIMIT 1", self.lists)).await {
            Ok(()) => Ok(true),
            Err(Error::Server(refusal)) if refusal.code == NO_SUCH_TABLE => Ok(false),
            Err(error) => Err(classify(error)),
        }
    }

    async fn remove(&mut self) -> Result<(), OpError> {
        let statement = format!("DROP TABLE IF EXISTS {}, {}", self.pairs, self.lists);
        self.server.query_drop(statement).await.map_err(classify)
    }

    async fn execute(&mut self, operation: Operation) -> Result<Json, OpError> {
        if operation.is_final() {
            // Makes a Galera node catch up before it reads. A server without Galera may not have this
            // variable, so an error is ignored.
            self.server.query_drop("SET wsrep_sync_wait = 1").await.ok();
        }
        if !matches!(operation, Operation::Read { .. } | Operation::ReadList { .. }) {
            // A read-only replica still accepts writes from an administrator, and they would break it.
            self.require_primary().await?;
        }

        // `step` requires a consistency level, but ignores it for writes.
        const LATEST: Consistency = Consistency::Linearizable;
        match operation {
            Operation::Read { key, consistency, .. } => {
                self.step(Step::Read(key), consistency).await
            }
            Operation::ReadList { key, consistency, .. } => {
                self.step(Step::ReadList(key), consistency).await
            }
            Operation::Write { key, value } => self.step(Step::Write(key, value), LATEST).await,
            Operation::Append { key, value } => self.step(Step::Append(key, value), LATEST).await,
            Operation::Delete { key } => self.step(Step::Delete(key), LATEST).await,
            Operation::CompareAndSet { key, expect, value } => {
                Ok(json!({ "done": self.compare_and_set(key, expect, value).await? }))
            }
            Operation::Transaction(request) => self.transact(steps(request)?).await,
            other => Err(unsupported(other)),
        }
    }
}

impl Session {
    async fn transact(&mut self, steps: Vec<Step>) -> Result<Json, OpError> {
        self.server.query_drop("START TRANSACTION").await.map_err(classify)?;
        let outcome = self.execute_and_commit(steps).await;

        // Most errors only undo the failing statement. Without a rollback, the next transaction
        // would commit the earlier ones.
        if matches!(outcome, Err(OpError::Failed(_) | OpError::Malformed(_))) {
            self.server.query_drop("ROLLBACK").await?;
        }
        outcome
    }

    async fn execute_and_commit(&mut self, steps: Vec<Step>) -> Result<Json, OpError> {
        let mut results = Vec::new();
        for step in steps {
            results.push(result(self.step(step, Consistency::Linearizable).await?));
        }

        self.server.query_drop("COMMIT").await.map_err(classify)?;
        Ok(json!({ "done": true, "results": results }))
    }

    async fn step(&mut self, step: Step, consistency: Consistency) -> Result<Json, OpError> {
        let changed = match step {
            Step::Read(key) => {
                let source = format!("value FROM {}", self.pairs);
                let value: Option<i64> = self.read(&source, key, consistency).await?;
                return Ok(json!({ "value": value }));
            }
            Step::ReadList(key) => {
                let source = format!("items FROM {}", self.lists);
                return list(self.read(&source, key, consistency).await?);
            }
            Step::Write(name, value) => self.change_pair(WRITE, params! { name, value }).await,
            Step::Delete(name) => self.change_pair(DELETE, params! { name }).await,
            Step::Append(name, value) => {
                let statement = APPEND.replace("lists", &self.lists);
                self.server.exec_drop(statement, params! { name, value }).await
            }
            other => return Err(unsupported(other)),
        };

        changed.map_err(classify)?;
        Ok(json!({}))
    }

    async fn read<T: FromValue + Send + 'static>(
        &mut self,
        source: &str,
        name: String,
        consistency: Consistency,
    ) -> Result<Option<T>, OpError> {
        let statement = format!("SELECT {IS_STANDBY}, (SELECT {source} WHERE name = :name)");
        let row = self.server.exec_first(statement, params! { name }).await.map_err(classify)?;
        let (is_standby, value): (bool, Option<T>) = row.expect("there is always one row");
        if is_standby && consistency == Consistency::Linearizable {
            return Err(standby());
        }
        Ok(value)
    }

    async fn compare_and_set(
        &mut self,
        name: String,
        expect: Option<i64>,
        value: i64,
    ) -> Result<bool, OpError> {
        let changed = match expect {
            Some(expect) => self.change_pair(SWAP, params! { name, expect, value }).await,
            None => self.change_pair(CREATE, params! { name, value }).await,
        };
        match changed {
            Ok(()) => Ok(self.server.affected_rows() == 1),
            Err(Error::Server(refusal)) if refusal.code == DUPLICATE_KEY => Ok(false),
            Err(error) => Err(classify(error)),
        }
    }

    /// Executes a statement written for the shipped target's `pairs` table, using our own table
    /// instead.
    async fn change_pair(&mut self, statement: &str, parameters: Params) -> Result<(), Error> {
        self.server.exec_drop(statement.replace("pairs", &self.pairs), parameters).await
    }
}

/// An `ssl-mode` value. The client library always checks the host name along with the chain, so
/// `VERIFY_CA` is as strict as `VERIFY_IDENTITY`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TlsMode {
    Disabled,
    Preferred,
    Required,
    Verified,
}

/// Parses a URL, with the TLS options and defaults of `mysql --no-defaults`.
fn options(url: &str) -> Result<(OptsBuilder, TlsMode), OpError> {
    let mut url = Url::parse(url).map_err(invalid)?;
    let mut pairs: Vec<(String, String)> = url.query_pairs().into_owned().collect();
    // Take out the options that the library doesn't know. If an option is repeated, the last value
    // wins.
    let [mode, ca, certificate, key] =
        ["ssl-mode", "ssl-ca", "ssl-cert", "ssl-key"].map(|wanted| {
            pairs.extract_if(.., |(key, _)| key == wanted).last().map(|(_, value)| value)
        });
    // The library's other options could contradict `ssl-mode`.
    if let Some((key, _)) = pairs.iter().find(|(key, _)| key != "socket") {
        let known = "ssl-mode, ssl-ca, ssl-cert, ssl-key and socket";
        return Err(invalid(format!("`{key}` is not supported; the options are {known}")));
    }
    url.query_pairs_mut().clear().extend_pairs(pairs);

    let parsed = Opts::from_url(url.as_str()).map_err(invalid)?;
    if parsed.db_name().is_none() || parsed.user().is_none() {
        return Err(invalid("it needs a user and a database, as in mysql://user@host/database"));
    }
    let port = match variable("MYSQL_TCP_PORT").filter(|_| url.port().is_none()) {
        Some(port) => port.parse().map_err(|_| invalid("MYSQL_TCP_PORT is not a port"))?,
        None => parsed.tcp_port(),
    };
    // To `mysql`, localhost without a port means the Unix socket.
    let means_socket = url.host_str() == Some("localhost") && url.port().is_none();
    let socket =
        parsed.socket().map(String::from).or(variable("MYSQL_UNIX_PORT").filter(|_| means_socket));
    if means_socket && socket.is_none() {
        return Err(invalid("localhost without a port is ambiguous; add the port, or socket=FILE"));
    }

    let mode = if socket.is_some() { TlsMode::Disabled } else { tls_mode(mode, ca.is_some())? };
    let identity = certificate.map(|certificate| {
        let key = PathBuf::from(key.as_ref().unwrap_or(&certificate));
        ClientIdentity::new(PathBuf::from(certificate).into(), key.into())
    });
    let tls = tls_options(mode, ca.as_deref())?.map(|tls| tls.with_client_identity(identity));

    let password = parsed.pass().map(str::to_string).or_else(|| password("MYSQL_PWD"));
    let builder = OptsBuilder::from_opts(parsed)
        .tcp_port(port)
        .socket(socket)
        .pass(password)
        .ssl_opts(tls)
        // Otherwise, the library would switch to a local Unix socket, which may belong to a
        // different server.
        .prefer_socket(false)
        // Count matched rows rather than changed rows. Otherwise, a compare-and-set to the same
        // value would look like a mismatch.
        .client_found_rows(true)
        .init(vec!["SET autocommit = 1"]);
    Ok((builder, mode))
}

fn tls_mode(name: Option<String>, names_ca: bool) -> Result<TlsMode, OpError> {
    match name.map(|name| name.to_uppercase()).as_deref() {
        None if names_ca => Ok(TlsMode::Verified),
        Some("DISABLED") => Ok(TlsMode::Disabled),
        Some("PREFERRED") | None => Ok(TlsMode::Preferred),
        Some("REQUIRED") => Ok(TlsMode::Required),
        Some("VERIFY_CA" | "VERIFY_IDENTITY") => Ok(TlsMode::Verified),
        Some(_) => Err(invalid(
            "ssl-mode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY",
        )),
    }
}

fn tls_options(mode: TlsMode, ca: Option<&str>) -> Result<Option<SslOpts>, OpError> {
    let options = SslOpts::default();
    Ok(match mode {
        TlsMode::Disabled => None,
        TlsMode::Preferred | TlsMode::Required => {
            Some(options.with_danger_accept_invalid_certs(true))
        }
        TlsMode::Verified => {
            let roots = tls::roots(ca)?.iter().map(|root| root.to_vec().into()).collect();
            Some(options.with_disable_built_in_roots(true).with_root_certs(roots))
        }
    })
}

/// Returns an error's innermost source. The outer errors only repeat "Input/output error".
fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

fn classify(error: Error) -> OpError {
    match &error {
        Error::Server(refusal) if READ_ONLY_ERRORS.contains(&refusal.code) => standby(),
        Error::Server(refusal) if REFUSALS.contains(&refusal.code) => {
            OpError::Failed(refusal.message.clone())
        }
        _ => super::classify(error),
    }
}
