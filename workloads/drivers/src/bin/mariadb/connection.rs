//! Connects to a URL in the way that `mysql --no-defaults` does.

use std::path::PathBuf;

use mysql_async::{ClientIdentity, Conn, DriverError, Error, Opts, OptsBuilder, SslOpts};
use splitbrain_drivers::url::{invalid, password, variable};
use splitbrain_drivers::{OpError, tls};
use url::Url;

/// Connects and logs in.
pub async fn connect(url: &str) -> Result<Conn, OpError> {
    let (options, mode) = options(url)?;
    let connected = match Conn::new(options.clone()).await {
        Err(Error::Driver(DriverError::NoClientSslFlagFromServer))
            if mode == TlsMode::Preferred =>
        {
            Conn::new(options.ssl_opts(None)).await
        }
        connected => connected,
    };
    connected.map_err(|error| OpError::Failed(cause(&error)))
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
