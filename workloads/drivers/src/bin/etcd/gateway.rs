//! A connection to the v3 API's JSON gateway, with the settings that `etcdctl` would use.

use std::sync::Arc;

use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use serde_json::{Value as Json, json};
use splitbrain_drivers::OpError;
use splitbrain_drivers::tls::Files;
use splitbrain_drivers::url::{
    Identity, describe, failed, invalid, password, refuse_variables, variable,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::{Position, Url};

/// etcd returns these errors before it changes anything.
const DEFINITE: [&str; 2] = ["too many requests", "requested lease not found"];

/// Authentication errors, which etcd returns before it changes anything. They can occur in the
/// middle of a run, because tokens expire and a restart can invalidate them.
const LOGIN_ERRORS: [&str; 4] = [
    "permission denied",
    "invalid auth token",
    "user name is empty",
    "revision of auth store is old",
];

/// A connection to one member.
pub struct Member {
    sender: SendRequest<Full<Bytes>>,
    /// The host and the port.
    address: String,
    encrypted: bool,
    /// The user name, and the token that we got at login.
    login: Option<(String, String)>,
    needs_new_login: bool,
    /// What all our keys start with.
    pub prefix: String,
}

impl Member {
    /// Connects, and logs in if the URL or the environment names a user.
    pub async fn connect(url: &str, prefix: String) -> Result<Member, OpError> {
        let url = parse_endpoint(url)?;
        let mut member = Member {
            sender: open(&url).await?,
            address: url[Position::BeforeHost..Position::AfterPort].to_string(),
            encrypted: url.scheme() == "https",
            login: None,
            needs_new_login: false,
            prefix,
        };

        if let Some((user, password)) = login(&url)? {
            let body = json!({ "name": user, "password": password });
            member.login = match member.post("auth/authenticate", body).await {
                Ok(answer) => answer["token"].as_str().map(|token| (user, token.to_string())),
                // Continue without a login, like etcd's own client.
                Err(OpError::Unknown(why)) if why == "authentication is not enabled" => None,
                Err(error) => return Err(error),
            };
        }
        Ok(member)
    }

    /// Returns whether the next request needs a new connection.
    pub fn is_closed(&self) -> bool {
        self.needs_new_login || self.sender.is_closed()
    }

    /// Returns where we are connected, given the header of any response.
    pub fn identity(&self, header: &Json) -> Identity {
        // etcdctl prints IDs in hexadecimal.
        let id = |name| header[name].as_str().and_then(|id| id.parse::<u64>().ok()).unwrap_or(0);

        Identity {
            isolation: None,
            host: format!("member {:x}", id("member_id")),
            database: format!("{:x}", id("cluster_id")),
            user: self.login.as_ref().map_or("anonymous", |(user, _)| user).to_string(),
            encrypted: self.encrypted,
        }
    }

    /// Calls `/v3/PATH`, and returns the response.
    pub async fn post(&mut self, path: &str, body: Json) -> Result<Json, OpError> {
        let mut request = Request::post(format!("/v3/{path}")).header("Host", &self.address);
        if let Some((_, token)) = &self.login {
            request = request.header("Authorization", token);
        }
        let request = request.body(body.to_string().into())?;

        let broken = |error: hyper::Error| OpError::Unknown(describe(&error));
        self.sender.ready().await.map_err(broken)?;
        let (head, body) = self.sender.send_request(request).await.map_err(broken)?.into_parts();
        let body = body.collect().await.map_err(broken)?.to_bytes();
        let answer: Json = serde_json::from_slice(&body).unwrap_or_default();
        // A streaming call, such as renewing a lease, wraps its response in `result`.
        let has_header = answer["header"].is_object() || answer["result"].is_object();
        if head.status.is_success() && has_header {
            return Ok(answer);
        }

        let Some(error) = answer["message"].as_str() else {
            let start: String = String::from_utf8_lossy(&body).chars().take(200).collect();
            let why =
                format!("this is not a result from etcd's JSON gateway: {} {start:?}", head.status);
            return Err(OpError::Unknown(why));
        };
        Err(self.classify(error.trim_start_matches("etcdserver: ")))
    }

    /// Classifies an etcd error message. An authentication error also marks the connection as closed,
    /// so that we log in again.
    fn classify(&mut self, error: &str) -> OpError {
        if LOGIN_ERRORS.contains(&error) {
            self.needs_new_login = true;
            return OpError::Failed(format!("no access to the keys {}*: {error}", self.prefix));
        }

        let why = error.to_string();
        if DEFINITE.contains(&error) { OpError::Failed(why) } else { OpError::Unknown(why) }
    }
}

/// Parses an endpoint in the format of etcdctl's `--endpoints`. We also allow a login in it.
fn parse_endpoint(text: &str) -> Result<Url, OpError> {
    refuse_variables(&[
        "ETCDCTL_DISCOVERY_SRV",
        "ETCDCTL_AUTH_JWT_TOKEN",
        "ETCDCTL_INSECURE_SKIP_TLS_VERIFY",
    ])?;
    if text.rsplit('@').next().is_some_and(|address| address.contains(',')) {
        return Err(invalid("it lists several endpoints; give each its own --url"));
    }
    if text.contains("://") {
        return Url::parse(text).map_err(invalid);
    }

    // Without a scheme, etcdctl uses TLS if any setting asks for it.
    let wants_tls = variable("ETCDCTL_CACERT").or(variable("ETCDCTL_CERT")).is_some()
        || variable("ETCDCTL_INSECURE_TRANSPORT")
            .is_some_and(|value| ["false", "0"].contains(&&*value));
    Url::parse(&format!("{}://{text}", if wants_tls { "https" } else { "http" })).map_err(invalid)
}

async fn open(url: &Url) -> Result<SendRequest<Full<Bytes>>, OpError> {
    let is_supported = matches!(url.scheme(), "http" | "https") && url.query().is_none();
    let (host, port) = match url.host_str().zip(url.port_or_known_default()) {
        Some(address) if is_supported => address,
        _ => return Err(invalid("it must look like https://user@host:2379, without options")),
    };
    // An IPv6 address is in brackets.
    let host = host.trim_matches(['[', ']']);

    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    if url.scheme() == "http" {
        return speak_http(stream).await;
    }

    let files = Files {
        ca: variable("ETCDCTL_CACERT"),
        certificate: variable("ETCDCTL_CERT"),
        key: variable("ETCDCTL_KEY"),
    };
    let connector = TlsConnector::from(Arc::new(files.config()?));
    let host = ServerName::try_from(host.to_string()).map_err(invalid)?;
    speak_http(connector.connect(host, stream).await.map_err(failed)?).await
}

async fn speak_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Full<Bytes>>, OpError> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(failed)?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Returns the user and password from the URL, falling back to etcdctl's environment variables.
fn login(url: &Url) -> Result<Option<(String, String)>, OpError> {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let from_environment = password("ETCDCTL_PASSWORD");

    let (user, password) = match (url.username(), variable("ETCDCTL_USER")) {
        ("", None) => return Ok(None),
        // ETCDCTL_USER can be `user:password`, unless there is a separate password.
        ("", Some(login)) => match login.split_once(':').filter(|_| from_environment.is_none()) {
            Some((user, password)) => (user.to_string(), Some(password.to_string())),
            None => (login, from_environment),
        },
        (user, _) => (decode(user), url.password().map(decode).or(from_environment)),
    };
    let missing = || OpError::Failed("there is a user, but no password was given".to_string());
    Ok(Some((user, password.ok_or_else(missing)?)))
}
