//! Connects the way libpq does, so that a connection string reaches the same database as in `psql`.
//!
//! For example, given `host=a,b target_session_attrs=primary`, we log in to `a`, taking the user
//! from `PGUSER` and the password from `~/.pgpass`. If `a` turns out to be a standby, we move on to
//! `b`.
//!
//! The rules come from the PostgreSQL manual's libpq chapter: "Connection Strings", "Environment
//! Variables", "The Password File" and "SSL Support". We don't link libpq itself, because users
//! would have to install either libpq or Perl (to build OpenSSL). `scripts/dev/compare-clients.py`
//! compares us with `psql`.

mod certificate;
mod options;
mod password_file;

use std::time::Duration;

use splitbrain_drivers::OpError;
use splitbrain_drivers::url::{describe, failed, invalid, variable};
use tokio::time::timeout;
use tokio_postgres::config::{ChannelBinding, SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use self::options::{Options, Server, TlsMode};
use crate::Connection;

/// Connects to the first server in a connection string that satisfies its `target_session_attrs`.
pub async fn connect(text: &str) -> Result<Connection, OpError> {
    let options = Options::parse(text, variable)?;
    let servers = options.servers()?;
    let seconds = options.number("connect_timeout")?.filter(|seconds| *seconds > 0);
    let limit = seconds.map_or(Duration::MAX, |seconds| Duration::from_secs(seconds.into()));

    let mut errors = Vec::new();
    for requirement in requirements(options.get("target_session_attrs"))? {
        for server in &servers {
            let Ok(login) = timeout(limit, log_in(&options, server)).await else {
                errors.push(format!("{} did not respond within connect_timeout", server.host));
                continue;
            };
            match login? {
                Ok(connection) if satisfies(&connection.client, requirement).await? => {
                    return Ok(connection);
                }
                Ok(_) => {
                    errors.push(format!("{} does not match target_session_attrs", server.host))
                }
                Err(error) if is_unreachable(&error) => errors.push(describe(&error)),
                // libpq doesn't try the next server after one has rejected the login.
                Err(error) => return Err(failed(error)),
            }
        }
    }

    errors.dedup();
    Err(OpError::Failed(errors.join("; ")))
}

/// Returns the SQL conditions for a `target_session_attrs` value, in order of preference.
fn requirements(attributes: Option<&str>) -> Result<&'static [&'static str], OpError> {
    Ok(match attributes.unwrap_or("any") {
        "any" => &["true"],
        "read-write" => &["NOT current_setting('transaction_read_only')::bool"],
        "read-only" => &["current_setting('transaction_read_only')::bool"],
        "primary" => &["NOT pg_is_in_recovery()"],
        "standby" => &["pg_is_in_recovery()"],
        "prefer-standby" => &["pg_is_in_recovery()", "true"],
        other => return Err(invalid(format!("target_session_attrs cannot be `{other}`"))),
    })
}

async fn satisfies(client: &Client, requirement: &str) -> Result<bool, OpError> {
    // Set the isolation level explicitly: the default may be `serializable`, which a standby
    // rejects.
    let query = format!("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT WHERE {requirement}; COMMIT");
    let messages = client.simple_query(&query).await.map_err(failed)?;
    Ok(messages.iter().any(|message| matches!(message, tokio_postgres::SimpleQueryMessage::Row(_))))
}

/// Returns whether the server is down or still starting, so that the next one should be tried.
fn is_unreachable(error: &tokio_postgres::Error) -> bool {
    // The client library doesn't expose its error kinds, so we match on the message.
    error.code() == Some(&SqlState::CANNOT_CONNECT_NOW)
        || error.to_string().starts_with("error connecting to server")
}

/// Logs in to one server. The outer error means that the options are invalid.
async fn log_in(
    options: &Options,
    server: &Server,
) -> Result<Result<Connection, tokio_postgres::Error>, OpError> {
    let mut config = config(options, server)?;
    let mode = if server.is_unix_socket() { TlsMode::Disable } else { options.tls_mode()? };
    let tls = MakeRustlsConnect::new(certificate::config(options, mode)?);

    // If the server rejects the login, `prefer` retries without TLS, and `allow` retries with it.
    // libpq also drops TLS after a failed handshake, but we don't: our handshake can fail where
    // OpenSSL's wouldn't, and we'd then be less secure than psql.
    let (first, fallback) = match mode {
        TlsMode::Disable => (SslMode::Disable, None),
        TlsMode::Allow => (SslMode::Disable, Some(SslMode::Require)),
        TlsMode::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull => (SslMode::Require, None),
    };
    let mut attempt = config.ssl_mode(first).connect(tls.clone()).await;
    if let (Err(error), Some(fallback)) = (&attempt, fallback)
        && error.as_db_error().is_some()
        && let Ok(connected) = config.ssl_mode(fallback).connect(tls).await
    {
        attempt = Ok(connected);
    }

    Ok(attempt.map(|(client, messages)| Connection::new(client, messages)))
}

/// Returns the client library's settings for one server, except for TLS.
fn config(options: &Options, server: &Server) -> Result<Config, OpError> {
    let user = match options.get("user") {
        Some(user) => user.to_string(),
        None => whoami::username().map_err(|_| invalid("it names no user"))?,
    };
    let database = options.get("dbname").unwrap_or(&user);

    let mut config = Config::new();
    config.host(&server.host).port(server.port).user(&user).dbname(database);
    if let Some(address) = server.address {
        config.hostaddr(address);
    }

    let from_file = || password_file::look_up(&options.file("passfile")?, server, database, &user);
    if let Some(password) = options.get("password").map(String::from).or_else(from_file) {
        config.password(password);
    }

    if let Some(settings) = options.get("options") {
        config.options(settings);
    }
    if let Some(name) = options.get("application_name").or(options.get("fallback_application_name"))
    {
        config.application_name(name);
    }
    config.channel_binding(match options.get("channel_binding") {
        Some("disable") => ChannelBinding::Disable,
        Some("prefer") | None => ChannelBinding::Prefer,
        Some("require") => ChannelBinding::Require,
        Some(other) => return Err(invalid(format!("channel_binding cannot be `{other}`"))),
    });
    config.ssl_negotiation(match options.get("sslnegotiation") {
        Some("postgres") | None => SslNegotiation::Postgres,
        Some("direct") if options.tls_mode()? >= TlsMode::Require => SslNegotiation::Direct,
        Some("direct") => {
            return Err(invalid("sslnegotiation=direct needs sslmode=require or stricter"));
        }
        Some(other) => return Err(invalid(format!("sslnegotiation cannot be `{other}`"))),
    });

    set_timeouts(&mut config, options)?;
    Ok(config)
}

fn set_timeouts(config: &mut Config, options: &Options) -> Result<(), OpError> {
    // Zero always means the system's default.
    let positive = |key| Ok::<_, OpError>(options.number(key)?.filter(|number| *number > 0));

    config.keepalives(options.number("keepalives")? != Some(0));
    if let Some(seconds) = positive("keepalives_idle")? {
        config.keepalives_idle(Duration::from_secs(seconds.into()));
    }
    if let Some(seconds) = positive("keepalives_interval")? {
        config.keepalives_interval(Duration::from_secs(seconds.into()));
    }
    if let Some(count) = positive("keepalives_count")? {
        config.keepalives_retries(count);
    }
    if let Some(milliseconds) = positive("tcp_user_timeout")? {
        config.tcp_user_timeout(Duration::from_millis(milliseconds.into()));
    }
    Ok(())
}
