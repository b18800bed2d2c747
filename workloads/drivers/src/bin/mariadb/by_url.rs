//! The mode `--name`, with the tables `NAME_pairs` and `NAME_lists`.

use mysql_async::prelude::{FromValue, Queryable};
use mysql_async::{Conn, Error, Opts, OptsBuilder, Params, SslOpts, params};
use serde_json::{Value as Json, json};
use splitbrain_drivers::url::{Database, invalid, password, standby, steps, unsupported};
use splitbrain_drivers::{Consistency, OpError, Operation, Step, result, tls};
use url::Url;

use super::{APPEND, CREATE, DELETE, DUPLICATE_KEY, WRITE, list};

/// In MariaDB 12, `read_only` is a word. Aurora's replicas set only `innodb_read_only`.
const IS_STANDBY: &str = "CAST(@@read_only AS CHAR) NOT IN ('0', 'OFF') OR @@innodb_read_only";

const SWAP: &str = "UPDATE pairs SET value = :value WHERE name = :name AND value = :expect";

/// An option prevents the statement, the transaction is read-only, the server is.
const READ_ONLY_ERRORS: [u16; 3] = [1290, 1792, 1836];

/// No access to the database, no access to the table, no such table.
const REFUSALS: [u16; 3] = [1044, 1142, NO_SUCH_TABLE];

const NO_SUCH_TABLE: u16 = 1146;

pub struct Session {
    server: Conn,
    pairs: String,
    lists: String,
}

impl Database for Session {
    async fn connect(url: &str, name: &str) -> Result<Session, OpError> {
        let server =
            Conn::new(options(url)?).await.map_err(|error| OpError::Failed(cause(&error)))?;
        Ok(Session { server, pairs: format!("{name}_pairs"), lists: format!("{name}_lists") })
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

        // Most errors undo only their statement, and the next transaction would commit the others.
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

    /// Executes a statement that is written for the table `pairs` of the shipped store.
    async fn change_pair(&mut self, statement: &str, parameters: Params) -> Result<(), Error> {
        self.server.exec_drop(statement.replace("pairs", &self.pairs), parameters).await
    }
}

/// Parses a URL of the client library, which may also have `ssl-mode` and `ssl-ca` of MySQL's clients.
fn options(url: &str) -> Result<OptsBuilder, OpError> {
    let mut url = Url::parse(url).map_err(invalid)?;
    let mut pairs: Vec<(String, String)> = url.query_pairs().into_owned().collect();
    // Remove the options that the library does not know. If one is repeated, its last value counts.
    let mut remove = |wanted: &str| {
        pairs.extract_if(.., |(key, _)| key == wanted).last().map(|(_, value)| value)
    };
    let mode = remove("ssl-mode");
    let ca = remove("ssl-ca");
    url.query_pairs_mut().clear().extend_pairs(pairs);

    let parsed = Opts::from_url(url.as_str()).map_err(invalid)?;
    if parsed.db_name().is_none() {
        return Err(invalid("it names no database, as in mysql://user@host/database"));
    }
    let library_tls = parsed.ssl_opts();
    if library_tls.is_some_and(|tls| tls.accept_invalid_certs() || tls.skip_domain_validation()) {
        return Err(invalid("certificates are always verified; name the CA with ssl-ca=FILE"));
    }

    let uses_tls = wants_tls(mode.as_deref(), ca.is_some())? || library_tls.is_some();
    let tls = if uses_tls { Some(verified(ca.as_deref())?) } else { None };

    let password = parsed.pass().map(str::to_string).or_else(|| password("MYSQL_PWD"));
    Ok(OptsBuilder::from_opts(parsed)
        .pass(password)
        .ssl_opts(tls)
        // The library would otherwise switch to the socket of a local server, which may be another one.
        .prefer_socket(false)
        // Count matched rows, not changed ones, or a compare-and-set to the same value would seem refused.
        .client_found_rows(true)
        .init(vec!["SET autocommit = 1"]))
}

/// Whether the option `ssl-mode` asks for TLS. Without that option, naming a CA does.
fn wants_tls(mode: Option<&str>, names_ca: bool) -> Result<bool, OpError> {
    match mode.map(str::to_uppercase).as_deref() {
        None => Ok(names_ca),
        Some("DISABLED") => Ok(false),
        Some("REQUIRED" | "VERIFY_CA" | "VERIFY_IDENTITY") => Ok(true),
        Some(_) => {
            Err(invalid("ssl-mode must be DISABLED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY"))
        }
    }
}

fn verified(ca: Option<&str>) -> Result<SslOpts, OpError> {
    let roots = tls::roots(ca)?.iter().map(|root| root.to_vec().into()).collect();
    Ok(SslOpts::default().with_disable_built_in_roots(true).with_root_certs(roots))
}

/// Returns the innermost source of an error. The outer ones only repeat "Input/output error".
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
