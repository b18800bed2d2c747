//! The `--name` mode, which tests a server that the user runs. It uses these keys:
//!
//! ```text
//! NAME:pair:KEY   a string
//! NAME:list:KEY   a list
//! NAME:keys       the set of all keys that we wrote, so that we never scan the user's keys
//! ```
//!
//! We get the server's role from HELLO, because ROLE and INFO are in the ACL category `@dangerous`,
//! which ordinary users can't run.

use std::collections::HashMap;

use percent_encoding::percent_decode_str;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Client, ClientTlsConfig, Cmd, ConnectionAddr, ConnectionInfo,
    IntoConnectionInfo, Pipeline, RedisError, TlsCertificates, Value, cmd, from_redis_value_ref,
    pipe,
};
use serde_json::{Value as Json, json};
use splitbrain_drivers::url::{
    Database, Identity, failed, invalid, password, standby, steps, unsupported,
};
use splitbrain_drivers::{Consistency, OpError, Operation, Step, result, tls};
use url::Url;

/// The pair that `prepare` writes.
const MARKER: &str = "splitbrain-prepared";

/// How many keys the cleanup removes per command.
const BATCH: usize = 500;

pub struct Session {
    redis: MultiplexedConnection,
    encrypted: bool,
    name: String,
}

impl Database for Session {
    async fn connect(url: &str, name: &str) -> Result<Session, OpError> {
        let config =
            AsyncConnectionConfig::new().set_response_timeout(None).set_connection_timeout(None);
        let client = client(url)?;
        let redis = client.get_multiplexed_async_connection_with_config(&config).await;
        let encrypted =
            matches!(client.get_connection_info().addr(), ConnectionAddr::TcpTls { .. });
        Ok(Session { redis: redis.map_err(failed)?, encrypted, name: name.to_string() })
    }

    async fn identify(&mut self) -> Result<Identity, OpError> {
        let info = cmd("CLIENT").arg("INFO").query_async::<String>(&mut self.redis).await;
        let info = info.map_err(classify)?;
        let field = |name: &str| {
            let value = info.split_whitespace().find_map(|field| field.strip_prefix(name));
            value.unwrap_or("unknown").to_string()
        };

        let encrypted = self.encrypted;
        Ok(Identity {
            host: field("laddr="),
            database: field("db="),
            user: field("user="),
            encrypted,
        })
    }

    async fn require_primary(&mut self) -> Result<(), OpError> {
        let hello = cmd("HELLO").query_async(&mut self.redis).await.map_err(classify)?;
        let mode = field(&hello, "mode")?;
        if mode != "standalone" {
            let why = format!("this server is in {mode} mode, but a master or replica is needed");
            return Err(OpError::Failed(why));
        }
        if is_master(&hello)? { Ok(()) } else { Err(standby()) }
    }

    async fn create(&mut self) -> Result<(), OpError> {
        self.step(Step::Write(MARKER.to_string(), 1), Consistency::Linearizable).await.map(drop)
    }

    async fn has_arrived(&mut self) -> Result<bool, OpError> {
        let marker = self.step(Step::Read(MARKER.to_string()), Consistency::Local).await?;
        Ok(!marker["value"].is_null())
    }

    async fn remove(&mut self) -> Result<(), OpError> {
        let index = self.index_key();
        loop {
            let some = cmd("SRANDMEMBER").arg(&index).arg(BATCH).take();
            let keys: Vec<String> = some.query_async(&mut self.redis).await.map_err(classify)?;
            if keys.is_empty() {
                return Ok(());
            }

            // Redis removes the set itself along with its last member.
            let mut removal = pipe();
            removal.atomic().del(&keys).srem(&index, &keys);
            removal.exec_async(&mut self.redis).await.map_err(classify)?;
        }
    }

    async fn execute(&mut self, operation: Operation) -> Result<Json, OpError> {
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
                self.compare_and_set(key, expect, value).await
            }
            Operation::Transaction(request) => {
                let answers = self.transact(&steps(request)?, LATEST).await?;
                let results: Vec<Json> = answers.into_iter().map(result).collect();
                Ok(json!({ "done": true, "results": results }))
            }
            other => Err(unsupported(other)),
        }
    }
}

impl Session {
    /// Uses WATCH, because an ordinary user may not be allowed to run scripts.
    async fn compare_and_set(
        &mut self,
        key: String,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let pair = self.pair_key(&key);
        let mut watch = pipe();
        watch.cmd("WATCH").arg(&pair).ignore().get(&pair).cmd("HELLO");
        let (held, hello): (Option<i64>, Value) =
            watch.query_async(&mut self.redis).await.map_err(classify)?;
        if !is_master(&hello)? {
            return Err(standby());
        }

        if held == expect {
            self.step(Step::Write(key, value), Consistency::Linearizable).await?;
        } else {
            cmd("UNWATCH").exec_async(&mut self.redis).await?;
        }
        Ok(json!({ "done": held == expect, "value": held }))
    }

    async fn step(&mut self, step: Step, consistency: Consistency) -> Result<Json, OpError> {
        Ok(self.transact(&[step], consistency).await?.remove(0))
    }

    /// Executes steps between MULTI and EXEC, and returns their responses.
    async fn transact(
        &mut self,
        steps: &[Step],
        consistency: Consistency,
    ) -> Result<Vec<Json>, OpError> {
        let transaction = self.transaction(steps)?;
        let replies: Option<Vec<Value>> =
            transaction.query_async(&mut self.redis).await.map_err(classify)?;
        let replies = replies.ok_or_else(|| OpError::Failed("conflict".to_string()))?;
        let Some((hello, replies)) = replies.split_first() else {
            return Err(OpError::Malformed("an empty reply to EXEC".to_string()));
        };

        if consistency == Consistency::Linearizable && !is_master(hello)? {
            // If there were writes, the replica executed them, which `replica-read-only no` allows.
            let only_reads =
                steps.iter().all(|step| matches!(step, Step::Read(_) | Step::ReadList(_)));
            let written = OpError::Unknown("a replica has accepted the write".to_string());
            return Err(if only_reads { standby() } else { written });
        }
        steps.iter().zip(replies).map(|(step, reply)| answer(step, reply)).collect()
    }

    /// Builds a MULTI/EXEC transaction. The first reply comes from HELLO and gives the server's
    /// role. One reply per step follows.
    fn transaction(&self, steps: &[Step]) -> Result<Pipeline, OpError> {
        let mut transaction = pipe();
        transaction.atomic().cmd("HELLO");

        let mut written = Vec::new();
        for step in steps {
            transaction.add_command(match step {
                Step::Read(key) => Cmd::get(self.pair_key(key)),
                Step::ReadList(key) => Cmd::lrange(self.list_key(key), 0, -1),
                Step::Delete(key) => Cmd::del(self.pair_key(key)),
                Step::Write(key, value) => {
                    written.push(self.pair_key(key));
                    Cmd::set(self.pair_key(key), value)
                }
                Step::Append(key, value) => {
                    written.push(self.list_key(key));
                    Cmd::rpush(self.list_key(key), value)
                }
                other => return Err(unsupported(other)),
            });
        }

        // Record every key that we write in the index, so that the cleanup doesn't have to scan the
        // user's keys.
        if !written.is_empty() {
            transaction.sadd(self.index_key(), written).ignore();
        }
        Ok(transaction)
    }

    fn pair_key(&self, key: &str) -> String {
        format!("{}:pair:{key}", self.name)
    }

    fn list_key(&self, key: &str) -> String {
        format!("{}:list:{key}", self.name)
    }

    fn index_key(&self) -> String {
        format!("{}:keys", self.name)
    }
}

fn answer(step: &Step, reply: &Value) -> Result<Json, OpError> {
    let answer = match step {
        Step::Read(_) => {
            from_redis_value_ref(reply).map(|value: Option<i64>| json!({ "value": value }))
        }
        Step::ReadList(_) => {
            from_redis_value_ref(reply).map(|values: Vec<i64>| json!({ "values": values }))
        }
        _ => Ok(json!({})),
    };
    answer.map_err(|error| OpError::Malformed(error.to_string()))
}

fn is_master(hello: &Value) -> Result<bool, OpError> {
    Ok(field(hello, "role")? == "master")
}

fn field(hello: &Value, name: &str) -> Result<String, OpError> {
    let fields: HashMap<String, Value> = from_redis_value_ref(hello)?;
    Ok(from_redis_value_ref(fields.get(name).unwrap_or(&Value::Nil))?)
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

fn classify(error: RedisError) -> OpError {
    // Only an aborted transaction had no effect: an error during EXEC does not undo the other commands.
    let is_aborted = error.code() == Some("EXECABORT");
    let text = error.to_string();
    let refusals = error.clone().into_server_errors().unwrap_or_default();
    match refusals.first() {
        Some((_, first)) if is_aborted && first.code() == "READONLY" => standby(),
        Some((_, first)) if is_aborted => {
            OpError::Failed(format!("{} {}", first.code(), first.details().unwrap_or_default()))
        }
        _ => OpError::Unknown(text),
    }
}
