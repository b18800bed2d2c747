//! Connection strings, and the option `--name NAME` for a database that the user runs.
//!
//! With a name, a driver touches only tables or keys that start with it, and manages them itself.
//! For example, with `--name t1`, the PostgreSQL driver creates the tables `t1_pairs` and
//! `t1_lists` on `prepare`, runs the workload in them, and drops them on `cleanup`.
//!
//! Errors must never quote a connection string, because it can contain a password.

use std::error::Error;

use serde::Serialize;

use crate::{OpError, usage};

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
    /// The consistency level that the server's isolation level guarantees, such as `serializable`.
    pub isolation: Option<&'static str>,
}

/// Returns the driver's arguments, without `--name NAME`.
pub fn arguments() -> Vec<String> {
    let mut args = std::env::args().skip(1);
    let before: Vec<String> = args.by_ref().take_while(|arg| arg != "--name").collect();
    before.into_iter().chain(args.skip(1)).collect()
}

/// Returns `NAME` if the driver's arguments include `--name NAME`.
pub fn name() -> Option<String> {
    let mut args = std::env::args().skip_while(|arg| arg != "--name");
    args.next()?;
    let name = args.next().unwrap_or_default();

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

/// Changes to the user's working directory, which the paths of certificates are relative to.
pub(crate) fn enter_working_directory() {
    if let Some(directory) = variable("SPLITBRAIN_CWD")
        && let Err(error) = std::env::set_current_dir(&directory)
    {
        eprintln!("cannot change to the directory {directory}: {error}");
    }
}

/// Returns an environment variable, unless it is empty. Without `--name`, we see only the password,
/// because a variable such as `PGHOSTADDR` is meant for the user's database and not for our nodes.
pub fn variable(variable: &str) -> Option<String> {
    if name().is_none() && variable != "SPLITBRAIN_PASSWORD" {
        return None;
    }
    std::env::var(variable).ok().filter(|value| !value.is_empty())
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

/// Returns a definite failure that names the error and its sources.
pub fn failed(error: impl Error) -> OpError {
    OpError::Failed(describe(&error))
}

/// Returns the failure for a connection string that cannot be used.
pub fn invalid(why: impl std::fmt::Display) -> OpError {
    OpError::Failed(format!("the connection string is invalid: {why}"))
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
