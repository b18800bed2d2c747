//! The `--name` mode, which tests an etcd cluster that the user runs. All our keys are under
//! `NAME/`:
//!
//! ```text
//! NAME/pair/KEY = 3
//! NAME/list/KEY = 3,5,8
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use serde_json::{Value as Json, json};
use splitbrain_drivers::tls::Files;
use splitbrain_drivers::url::{
    Database, Identity, describe, failed, invalid, password, refuse_variables, steps, unsupported,
    variable,
};
use splitbrain_drivers::{Consistency, OpError, Operation, Step, integer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use url::{Position, Url};

use super::{DEFINITE, created_at, encoded};

/// The pair that `prepare` writes.
const MARKER: &str = "splitbrain-prepared";

/// Authentication errors, which etcd returns before it changes anything. They can occur in the
/// middle of a run, because tokens expire and a restart can invalidate them.
const LOGIN_ERRORS: [&str; 4] = [
    "permission denied",
    "invalid auth token",
    "user name is empty",
    "revision of auth store is old",
];

pub struct Session {
    sender: SendRequest<Full<Bytes>>,
    /// The host and the port.
    address: String,
    encrypted: bool,
    /// The user name, and the token that we got at login.
    login: Option<(String, String)>,
    needs_new_login: bool,
    name: String,
}

impl Database for Session {
    async fn connect(url: &str, name: &str) -> Result<Session, OpError> {
        let url = parse_endpoint(url)?;
        let mut session = Session {
            sender: open(&url).await?,
            address: url[Position::BeforeHost..Position::AfterPort].to_string(),
            encrypted: url.scheme() == "https",
            login: None,
            needs_new_login: false,
            name: name.to_string(),
        };

        if let Some((user, password)) = login(&url)? {
            let body = json!({ "name": user, "password": password });
            session.login = match session.post("auth/authenticate", body).await {
                Ok(answer) => answer["token"].as_str().map(|token| (user, token.to_string())),
                // Continue without a login, like etcd's own client.
                Err(OpError::Unknown(why)) if why == "authentication is not enabled" => None,
                Err(error) => return Err(error),
            };
        }
        Ok(session)
    }

    fn is_closed(&self) -> bool {
        self.needs_new_login || self.sender.is_closed()
    }

    async fn identify(&mut self) -> Result<Identity, OpError> {
        let marker = json!({ "key": encoded(&self.pair_key(MARKER)), "serializable": true });
        let header = self.post("kv/range", marker).await?["header"].take();
        // etcdctl prints IDs in hexadecimal.
        let id = |name| header[name].as_str().and_then(|id| id.parse::<u64>().ok()).unwrap_or(0);

        Ok(Identity {
            host: format!("member {:x}", id("member_id")),
            database: format!("{:x}", id("cluster_id")),
            user: self.login.as_ref().map_or("anonymous", |(user, _)| user).to_string(),
            encrypted: self.encrypted,
        })
    }

    /// Every member accepts writes, so this only checks the login.
    async fn require_primary(&mut self) -> Result<(), OpError> {
        self.has_arrived().await.map(drop)
    }

    async fn create(&mut self) -> Result<(), OpError> {
        self.post("kv/put", put(&self.pair_key(MARKER), "1")).await.map(drop)
    }

    async fn has_arrived(&mut self) -> Result<bool, OpError> {
        Ok(self.get(&self.pair_key(MARKER), Consistency::Local).await?.is_some())
    }

    async fn remove(&mut self) -> Result<(), OpError> {
        // `0` is the character after `/`.
        let first = encoded(&format!("{}/", self.name));
        let end = encoded(&format!("{}0", self.name));
        self.post("kv/deleterange", json!({ "key": first, "range_end": end })).await.map(drop)
    }

    async fn execute(&mut self, operation: Operation) -> Result<Json, OpError> {
        Ok(match operation {
            Operation::Read { key, consistency, .. } => {
                let text = self.get(&self.pair_key(&key), consistency).await?;
                json!({ "value": number(text.as_deref())? })
            }
            Operation::ReadList { key, consistency, .. } => {
                let text = self.get(&self.list_key(&key), consistency).await?;
                json!({ "values": numbers(text.as_deref())? })
            }
            Operation::Write { key, value } => {
                self.post("kv/put", put(&self.pair_key(&key), &value.to_string())).await?;
                json!({})
            }
            Operation::Delete { key } => {
                self.post("kv/deleterange", json!({ "key": encoded(&self.pair_key(&key)) }))
                    .await?;
                json!({})
            }
            Operation::Append { key, value } => {
                self.transact(vec![Step::Append(key, value)]).await?;
                json!({})
            }
            Operation::CompareAndSet { key, expect, value } => {
                self.compare_and_set(&self.pair_key(&key), expect, value).await?
            }
            Operation::Transaction(request) => {
                json!({ "done": true, "results": self.transact(steps(request)?).await? })
            }
            other => return Err(unsupported(other)),
        })
    }
}

impl Session {
    /// Writes `value` if the key holds `expect`, where `None` means absent. Otherwise, the same
    /// transaction reads the key's current value.
    async fn compare_and_set(
        &mut self,
        key: &str,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let condition = match expect {
            Some(old) => {
                let old = encoded(&old.to_string());
                json!({ "key": encoded(key), "target": "VALUE", "result": "EQUAL", "value": old })
            }
            // Revision 0 means that the key is absent.
            None => created_at(key, 0),
        };
        let body = json!({
            "compare": [condition],
            "success": [{ "request_put": put(key, &value.to_string()) }],
            "failure": [range(key)],
        });

        let answer = self.post("kv/txn", body).await?;
        if answer["succeeded"] == true {
            return Ok(json!({ "done": true }));
        }
        let held = text(&answer["responses"][0]["response_range"]["kvs"][0])?;
        Ok(json!({ "done": false, "value": number(held.as_deref())? }))
    }

    /// Runs an optimistic transaction: we read all keys at one revision, execute the steps in the
    /// driver, and write the results unless a key changed meanwhile. We can't send the steps
    /// directly, because etcd has no append, and rejects two writes to the same key in one
    /// transaction.
    async fn transact(&mut self, steps: Vec<Step>) -> Result<Vec<Json>, OpError> {
        let keys: Vec<String> =
            steps.iter().map(|step| self.key(step)).collect::<Result<_, _>>()?;
        let reads: Vec<Json> = keys.iter().map(|key| range(key)).collect();
        let snapshot = self.post("kv/txn", json!({ "success": reads })).await?;

        // `apply_step` collects each key's new value in `written`, where later steps see it.
        let mut conditions = Vec::new();
        let mut written: BTreeMap<&str, String> = BTreeMap::new();
        let mut results = Vec::new();
        for (index, (step, key)) in steps.iter().zip(&keys).enumerate() {
            let entry = &snapshot["responses"][index]["response_range"]["kvs"][0];
            conditions.push(unchanged(key, entry));
            results.push(apply_step(step, key, text(entry)?, &mut written)?);
        }
        // All reads come from one revision, so a read-only transaction needs no conflict check.
        if written.is_empty() {
            return Ok(results);
        }

        let puts: Vec<Json> =
            written.iter().map(|(key, text)| json!({ "request_put": put(key, text) })).collect();
        let answer = self.post("kv/txn", json!({ "compare": conditions, "success": puts })).await?;
        if answer["succeeded"] != true {
            return Err(OpError::Failed("conflict".to_string()));
        }
        Ok(results)
    }

    async fn get(
        &mut self,
        key: &str,
        consistency: Consistency,
    ) -> Result<Option<String>, OpError> {
        let is_local = consistency != Consistency::Linearizable;
        let body = json!({ "key": encoded(key), "serializable": is_local });
        text(&self.post("kv/range", body).await?["kvs"][0])
    }

    async fn post(&mut self, path: &str, body: Json) -> Result<Json, OpError> {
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
        if head.status.is_success() && answer["header"].is_object() {
            return Ok(answer);
        }

        let Some(error) = answer["message"].as_str() else {
            let start: String = String::from_utf8_lossy(&body).chars().take(200).collect();
            let why = format!(
                "this is not a response from etcd's JSON gateway: {} {start:?}",
                head.status
            );
            return Err(OpError::Unknown(why));
        };
        Err(self.classify(error.trim_start_matches("etcdserver: ")))
    }

    /// Classifies an etcd error message. An authentication error also marks the session as closed,
    /// so that we log in again.
    fn classify(&mut self, error: &str) -> OpError {
        if LOGIN_ERRORS.contains(&error) {
            self.needs_new_login = true;
            return OpError::Failed(format!("no access to the keys {}/: {error}", self.name));
        }

        let why = error.to_string();
        if DEFINITE.contains(&error) { OpError::Failed(why) } else { OpError::Unknown(why) }
    }

    fn key(&self, step: &Step) -> Result<String, OpError> {
        match step {
            Step::Read(key) | Step::Write(key, _) => Ok(self.pair_key(key)),
            Step::ReadList(key) | Step::Append(key, _) => Ok(self.list_key(key)),
            other => Err(unsupported(other)),
        }
    }

    fn pair_key(&self, key: &str) -> String {
        format!("{}/pair/{key}", self.name)
    }

    fn list_key(&self, key: &str) -> String {
        format!("{}/list/{key}", self.name)
    }
}

/// Executes a step and returns its result. `stored` is the key's value in the snapshot, and
/// `written` holds the transaction's writes so far.
fn apply_step<'k>(
    step: &Step,
    key: &'k str,
    stored: Option<String>,
    written: &mut BTreeMap<&'k str, String>,
) -> Result<Json, OpError> {
    let held = written.get(key).cloned().or(stored);
    Ok(match step {
        Step::Write(_, value) => {
            written.insert(key, value.to_string());
            Json::Null
        }
        Step::Append(_, value) => {
            let start = held.map(|items| items + ",").unwrap_or_default();
            written.insert(key, format!("{start}{value}"));
            Json::Null
        }
        Step::ReadList(_) => json!(numbers(held.as_deref())?),
        _ => json!(number(held.as_deref())?),
    })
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

fn put(key: &str, text: &str) -> Json {
    json!({ "key": encoded(key), "value": encoded(text) })
}

fn range(key: &str) -> Json {
    json!({ "request_range": { "key": encoded(key) } })
}

/// Returns the condition that a key is unchanged since we read `entry`. A null `entry` means that
/// the key was absent.
fn unchanged(key: &str, entry: &Json) -> Json {
    let revision = entry["mod_revision"].as_str().unwrap_or("0");
    json!({ "key": encoded(key), "target": "MOD", "result": "EQUAL", "mod_revision": revision })
}

/// Returns an entry's value, or `None` if the key is absent.
fn text(entry: &Json) -> Result<Option<String>, OpError> {
    if entry.is_null() {
        return Ok(None);
    }
    let bytes = entry["value"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok());
    let bytes = bytes.ok_or_else(|| OpError::Malformed(entry.to_string()))?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

fn number(text: Option<&str>) -> Result<Option<i64>, OpError> {
    text.map(|text| integer(text.as_bytes())).transpose()
}

fn numbers(text: Option<&str>) -> Result<Vec<i64>, OpError> {
    text.iter().flat_map(|text| text.split(',')).map(|item| integer(item.as_bytes())).collect()
}
