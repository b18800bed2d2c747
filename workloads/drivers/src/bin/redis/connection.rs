//! Connects to a URL in the way that `redis-cli -u` does.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use percent_encoding::percent_decode_str;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, ConnectionAddr, ConnectionInfo,
    IntoConnectionInfo, TlsCertificates,
};
use splitbrain_drivers::url::{failed, invalid, password};
use splitbrain_drivers::{OpError, tls};
use url::Url;

/// A connection to one server.
pub struct Connection {
    pub redis: MultiplexedConnection,
    pub encrypted: bool,
}

/// Connects and logs in.
pub async fn connect(url: &str) -> Result<Connection, OpError> {
    let config =
        AsyncConnectionConfig::new().set_response_timeout(None).set_connection_timeout(None);
    let client = client(url)?;
    let redis = client.get_multiplexed_async_connection_with_config(&config).await;
    let encrypted = matches!(client.get_connection_info().addr(), ConnectionAddr::TcpTls { .. });
    Ok(Connection { redis: redis.map_err(failed)?, encrypted })
}

/// Checks once that the store has the commands that surround even a read. Other stores speak this protocol
/// too, and without `MULTI`, the client library would panic.
pub async fn require_transactions(redis: &mut MultiplexedConnection) -> Result<(), OpError> {
    static IS_CHECKED: AtomicBool = AtomicBool::new(false);
    if IS_CHECKED.load(Ordering::Relaxed) {
        return Ok(());
    }

    for name in ["MULTI", "HELLO", "DISCARD"] {
        match redis::cmd(name).exec_async(redis).await {
            Err(error) if error.code().is_none() => return Err(error.into()),
            Err(error) if error.to_string().to_lowercase().contains("unknown command") => {
                redis::cmd("DISCARD").exec_async(redis).await.ok();
                return Err(OpError::Failed(format!(
                    "this driver needs the command {name}, which the store lacks; describe the \
                     store's own commands in `resp` instead"
                )));
            }
            _ => {}
        }
    }
    IS_CHECKED.store(true, Ordering::Relaxed);
    Ok(())
}

/// Parses a URL as `redis-cli -u` does. The URL's options correspond to the flags `--cacert`,
/// `--cert` and `--key`.
fn client(text: &str) -> Result<Client, OpError> {
    let url = Url::parse(text).map_err(invalid)?;
    let options: HashMap<_, _> = url.query_pairs().into_owned().collect();
    // The library would silently ignore any other option, even `ssl=true`. Only Unix socket URLs,
    // which have no host, take more options.
    let is_known = |key: &String| ["cacert", "cert", "key", "protocol"].contains(&key.as_str());
    if url.has_host() && !options.keys().all(is_known) {
        return Err(invalid(
            "its options are cacert, cert, key and protocol; for TLS, use rediss://",
        ));
    }

    let info = with_login(url.into_connection_info().map_err(invalid)?, text)?;
    if !options.contains_key("cacert") && !options.contains_key("cert") {
        return Client::open(info).map_err(invalid);
    }

    let read = |option: &str| {
        let read = |path| {
            std::fs::read(path)
                .map_err(|error| OpError::Failed(format!("cannot read {path}: {error}")))
        };
        options.get(option).map(read).transpose()
    };
    // The library would accept a CA file without certificates.
    tls::roots(options.get("cacert").map(String::as_str))?;
    let client_tls = read("cert")?.zip(read("key")?.or(read("cert")?));
    let client_tls =
        client_tls.map(|(client_cert, client_key)| ClientTlsConfig { client_cert, client_key });
    let certificates = TlsCertificates { client_tls, root_cert: read("cacert")? };
    Client::build_with_tls(info, certificates).map_err(invalid)
}

/// Sets the user and the password. To redis-cli, `redis://word@host` has a password and no user.
fn with_login(info: ConnectionInfo, url: &str) -> Result<ConnectionInfo, OpError> {
    let login =
        url.split_once("://").and_then(|(_, rest)| rest.split('/').next()?.rsplit_once('@'));
    let mut settings = info.redis_settings().clone();

    if let Some((word, _)) = login.filter(|(login, _)| !login.is_empty() && !login.contains(':')) {
        let password = percent_decode_str(word).decode_utf8_lossy();
        settings = settings.set_username("default").set_password(password);
    } else if settings.password().is_none() {
        match password("REDISCLI_AUTH") {
            Some(password) => settings = settings.set_password(password),
            // The library would skip the login, and so act as the user `default`.
            None if settings.username().is_some() => {
                return Err(OpError::Failed(
                    "the URL has a user, but no password was given".to_string(),
                ));
            }
            None => {}
        }
    }
    Ok(info.set_redis_settings(settings))
}
