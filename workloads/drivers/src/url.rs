//! The `--name NAME` mode, in which a driver tests a database that the user runs. Each request
//! carries a connection string, and the driver only touches tables or keys that start with the
//! name.
//!
//! For example, with `--name t1`, the PostgreSQL driver creates the tables `t1_pairs` and
//! `t1_lists` on `prepare`, runs the workload in them, and drops them on `cleanup`.
//!
//! Errors must never quote a connection string, because it can contain a password.

use std::error::Error;
use std::future::Future;
use std::marker::PhantomData;

use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::{OpError, Operation, Step, Store, Transaction, usage};

const STANDBY: &str = "this server is a standby or read-only";

/// PostgreSQL limits identifiers to 63 bytes, and we need room for a suffix.
const NAME_LENGTH_MAX: usize = 48;

/// What we're actually connected to, according to the server. Splitbrain prints this before the
/// first write.
#[derive(Serialize)]
pub struct Identity {
    /// The server's own address or name. Behind a proxy, this differs from the host in the URL.
    pub host: String,
    /// The database, or the cluster's ID if the store has no databases.
    pub database: String,
    pub user: String,
    /// Whether the connection uses TLS.
    pub encrypted: bool,
}

/// A connection to a database that the user runs.
pub trait Database: Sized + Send + 'static {
    /// Connects and logs in. Must not write anything.
    fn connect(url: &str, name: &str) -> impl Future<Output = Result<Self, OpError>> + Send;

    /// Returns whether the connection is known to be closed or unusable.
    fn is_closed(&self) -> bool {
        false
    }

    /// Asks the server who and where we are. Must not write anything.
    fn identify(&mut self) -> impl Future<Output = Result<Identity, OpError>> + Send;

    /// Fails with [`standby`] unless the server accepts writes. Must not write anything.
    fn require_primary(&mut self) -> impl Future<Output = Result<(), OpError>> + Send;

    /// Creates the tables or the marker key on a primary, unless they exist.
    fn create(&mut self) -> impl Future<Output = Result<(), OpError>> + Send;

    /// Returns whether the data from [`Database::create`] has reached a standby.
    fn has_arrived(&mut self) -> impl Future<Output = Result<bool, OpError>> + Send;

    /// Removes all tables or keys with our name from a primary.
    fn remove(&mut self) -> impl Future<Output = Result<(), OpError>> + Send;

    /// Executes a workload operation, like [`Store::execute`].
    fn execute(
        &mut self,
        operation: Operation,
    ) -> impl Future<Output = Result<Json, OpError>> + Send;
}

/// Returns `NAME` if the driver's arguments are `--name NAME`.
pub fn name() -> Option<String> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [option, name] = <[String; 2]>::try_from(args).ok()?;
    if option != "--name" {
        return None;
    }

    // The name ends up in SQL statements, so only allow plain identifiers.
    let is_plain = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '_');
    let is_identifier = name.starts_with(char::is_alphabetic) && name.chars().all(is_plain);
    if !is_identifier || name.len() > NAME_LENGTH_MAX {
        usage(&format!(
            "--name NAME, with a letter and then a-z, 0-9 or _, {NAME_LENGTH_MAX} at most"
        ));
    }
    Some(name)
}

/// Serves requests from standard input until it closes.
pub async fn serve<D: Database>(name: String) {
    // Certificate paths are relative to the user's working directory.
    if let Some(directory) = variable("SPLITBRAIN_CWD")
        && let Err(error) = std::env::set_current_dir(&directory)
    {
        eprintln!("cannot change to the directory {directory}: {error}");
    }

    crate::serve(Named::<D> { name, database: PhantomData }).await;
}

/// Returns an environment variable, unless it is empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the password to use if the connection string has none. `usual` is the environment
/// variable that the store's own client reads.
pub fn password(usual: &str) -> Option<String> {
    variable("SPLITBRAIN_PASSWORD").or_else(|| variable(usual))
}

/// Fails if any of these environment variables is set. Use this for variables that we don't
/// support, but that change where or how securely the store's own client connects.
pub fn refuse_variables(names: &[&str]) -> Result<(), OpError> {
    match names.iter().find(|name| variable(name).is_some_and(|value| value != "false")) {
        Some(name) => {
            Err(OpError::Failed(format!("Splitbrain cannot honor the variable {name}; unset it")))
        }
        None => Ok(()),
    }
}

/// Returns the error for a server that doesn't accept writes. This error makes us reconnect,
/// because behind a load balancer or a DNS name, only a new connection reaches the new primary.
pub fn standby() -> OpError {
    OpError::Failed(STANDBY.to_string())
}

/// Returns a definite failure that names the error and its sources.
pub fn failed(error: impl Error) -> OpError {
    OpError::Failed(describe(&error))
}

/// Returns the failure for a connection string that cannot be used.
pub fn invalid(why: impl std::fmt::Display) -> OpError {
    OpError::Failed(format!("the connection string is invalid: {why}"))
}

/// Returns the failure for an operation or step that this mode doesn't support.
pub fn unsupported(what: impl std::fmt::Debug) -> OpError {
    OpError::Failed(format!("with --name, this driver does not support {what:?}"))
}

/// Formats an error and its sources on one line.
pub fn describe(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |&error| error.source()) {
        // Some errors quote their source.
        let cause = source.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text.replace('\n', " ")
}

/// Returns a transaction's steps, or an error if it has conditions.
pub fn steps(transaction: Transaction) -> Result<Vec<Step>, OpError> {
    if !transaction.conditions.is_empty() {
        return Err(unsupported("conditions"));
    }
    Ok(transaction.then)
}

struct Named<D> {
    name: String,
    database: PhantomData<fn() -> D>,
}

struct Connection<D> {
    database: D,
    /// Whether the next operation needs a new connection.
    is_spent: bool,
}

impl<D: Database> Connection<D> {
    async fn is_primary(&mut self) -> Result<bool, OpError> {
        let outcome = self.database.require_primary().await;
        self.is_spent = outcome.is_err();
        match outcome {
            Ok(()) => Ok(true),
            Err(OpError::Failed(why)) if why == STANDBY => Ok(false),
            // Asking for the role changes nothing, so this is a definite failure.
            Err(OpError::Unknown(why)) => Err(OpError::Failed(why)),
            Err(error) => Err(error),
        }
    }

    /// Handles status, setup and cleanup requests, and passes everything else to the database.
    async fn execute(&mut self, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Status {} => {
                let role = if self.is_primary().await? { "primary" } else { "standby" };
                return Ok(json!({ "role": role }));
            }
            Operation::Identify {} => return Ok(json!(self.database.identify().await?)),
            Operation::Prepare {} => {
                if self.is_primary().await? {
                    self.database.create().await?;
                } else if !self.database.has_arrived().await? {
                    let why = "the connection is read-only";
                    return Err(OpError::Failed(why.to_string()));
                }
            }
            Operation::Cleanup {} => {
                if !self.is_primary().await? {
                    return Err(standby());
                }
                self.database.remove().await?;
            }
            other => return self.database.execute(other).await,
        }
        Ok(json!({}))
    }
}

impl<D: Database> Store for Named<D> {
    type Connection = Connection<D>;

    async fn connect(&self, url: &str) -> Result<Connection<D>, OpError> {
        match D::connect(url, &self.name).await {
            Ok(database) => Ok(Connection { database, is_spent: false }),
            // rustls only says "UnknownIssuer" for the most common mistake, so spell it out.
            Err(OpError::Failed(why)) => {
                Err(OpError::Failed(why.replace("UnknownIssuer", "no trusted CA has signed it")))
            }
            Err(error) => Err(error),
        }
    }

    fn is_usable(&self, connection: &Connection<D>) -> bool {
        !connection.is_spent && !connection.database.is_closed()
    }

    async fn execute(
        &self,
        connection: &mut Connection<D>,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let outcome = connection.execute(operation).await;
        connection.is_spent |= matches!(&outcome, Err(OpError::Failed(why)) if why == STANDBY);
        outcome
    }
}
