//! The `--name` mode, which tests a deployment that the user runs. It uses the collections
//! `NAME_pairs` and `NAME_lists`.
//!
//! There are no proxies in this mode, so we can use the official client library. As in an
//! application, a URL refers to the whole replica set unless it has `directConnection=true`. We
//! turn off the library's retries. It still retries a commit once, but the server executes a commit
//! at most once.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bson::{Document, doc};
use mongodb::error::{Error, ErrorKind, WriteFailure};
use mongodb::event::EventHandler;
use mongodb::event::sdam::SdamEvent;
use mongodb::options::{
    ClientOptions, FindOneOptions, ReadConcern, ReadPreference, ReturnDocument, SelectionCriteria,
    Tls,
};
use mongodb::{Client, ClientSession, Collection};
use serde_json::{Value as Json, json};
use splitbrain_drivers::url::{Identity, invalid, variable};
use splitbrain_drivers::{Consistency, OpError, Operation, Step, Store, Transaction, result};

use super::{CommandError, NO_MATCH, to_json};

/// The key that `prepare` writes.
const MARKER: &str = "splitbrain-prepared";

/// How long an operation waits for a primary. Nothing is sent during this wait, so giving up is a
/// definite failure, whereas hitting the operation's own timeout leaves the outcome unknown.
const SELECTION_TIMEOUT: Duration = Duration::from_millis(500);

const UNAUTHORIZED: i32 = 13;
const NOT_A_REPLICA_SET: i32 = 123;

const PRIMARY: SelectionCriteria = SelectionCriteria::ReadPreference(ReadPreference::Primary);

/// The deployment at the URLs that the requests carry.
pub struct Deployment {
    /// The value of `--name`.
    pub name: String,
}

pub struct Session {
    client: Client,
    pairs: Collection<Document>,
    lists: Collection<Document>,
    /// Whether the library sends everything to one server, even if that is a secondary.
    is_direct: bool,
    encrypted: bool,
    /// Why the library can't reach any server, or `None` if it can.
    outage: Arc<Mutex<Option<String>>>,
}

impl Store for Deployment {
    type Connection = Session;

    async fn connect(&self, url: &str) -> Result<Session, OpError> {
        let name = &self.name;
        let mut options = options(url).await?;
        let is_direct = options.direct_connection == Some(true);
        let encrypted = matches!(options.tls, Some(Tls::Enabled(_)));
        let outage = Arc::default();
        options.sdam_event_handler = Some(record_outages(Arc::clone(&outage)));

        let client = Client::with_options(options).map_err(|error| invalid(error.kind))?;
        let database = client.default_database();
        let database = database
            .ok_or_else(|| invalid("it names no database, as in mongodb://host/database"))?;
        let pairs = database.collection(&format!("{name}_pairs"));
        let lists = database.collection(&format!("{name}_lists"));
        let session = Session { client, pairs, lists, is_direct, encrypted, outage };

        // The library connects in the background, and logs in for the first command.
        loop {
            match session.find_marker().await {
                Ok(_) => return Ok(session),
                Err(error) if is_unsent(&error) => session.require_server()?,
                Err(error) => return Err(OpError::Failed(error.kind.to_string())),
            }
        }
    }

    async fn execute(&self, session: &mut Session, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Status {} => {
                session.require_primary().await?;
                return Ok(json!({ "role": "primary" }));
            }
            Operation::Identify {} => return Ok(json!(session.identify().await?)),
            Operation::Prepare {} => match session.require_primary().await {
                Ok(()) => session.create().await?,
                Err(OpError::Standby)
                    if session.find_marker().await.map_err(classify)?.is_some() => {}
                Err(error) => return Err(error),
            },
            Operation::Cleanup {} => {
                session.require_primary().await?;
                session.pairs.drop().await.map_err(classify)?;
                session.lists.drop().await.map_err(classify)?;
            }
            other => return session.read_or_write(other).await,
        }
        Ok(json!({}))
    }
}

impl Session {
    async fn identify(&mut self) -> Result<Identity, OpError> {
        let admin = self.client.database("admin");
        let any_server =
            SelectionCriteria::ReadPreference(ReadPreference::PrimaryPreferred { options: None });
        let ask = |command| admin.run_command(command).selection_criteria(any_server.clone());
        let hello = ask(doc! { "isMaster": 1 }).await.map_err(classify)?;
        let status = ask(doc! { "connectionStatus": 1 }).await.map_err(classify)?;

        let users = status.get_document("authInfo")?.get_array("authenticatedUsers")?;
        let user = users.first().and_then(|user| user.as_document()?.get_str("user").ok());
        Ok(Identity {
            isolation: None,
            // Only replica set members report their address.
            host: hello.get_str("me").unwrap_or("a standalone server or router").to_string(),
            database: self.pairs.namespace().db,
            user: user.unwrap_or("anonymous").to_string(),
            encrypted: self.encrypted,
        })
    }

    async fn require_primary(&mut self) -> Result<(), OpError> {
        let admin = self.client.database("admin");
        match admin.run_command(doc! { "isMaster": 1 }).await {
            Ok(answer) if answer.get_bool("ismaster")? => Ok(()),
            Ok(_) => Err(OpError::Standby),
            Err(error) if is_unsent(&error) => self.require_server().and(Err(OpError::Standby)),
            Err(error) => Err(classify(error)),
        }
    }

    /// These writes also create the collections, which a transaction can't always do.
    async fn create(&mut self) -> Result<(), OpError> {
        for collection in [&self.lists, &self.pairs] {
            let mark = collection.update_one(doc! { "_id": MARKER }, doc! { "$set": { "v": 1 } });
            mark.upsert(true).await.map_err(classify)?;
        }
        Ok(())
    }

    async fn read_or_write(&mut self, operation: Operation) -> Result<Json, OpError> {
        let is_final = operation.is_final();
        let (step, consistency) = match operation {
            Operation::Read { key, consistency, .. } => (Step::Read(key), Some(consistency)),
            Operation::ReadList { key, consistency, .. } => {
                (Step::ReadList(key), Some(consistency))
            }
            Operation::List { prefix, .. } => return self.list(&prefix, is_final).await,
            Operation::Write { key, value } => (Step::Write(key, value), None),
            Operation::Append { key, value } => (Step::Append(key, value), None),
            Operation::Delete { key } => return self.delete(&key).await,
            Operation::Increment { key, by } => (Step::Increment(key, by), None),
            Operation::CompareAndSet { key, expect, value } => {
                return self.compare_and_set(&key, expect, value).await;
            }
            Operation::Transaction(request) => return self.transact(request).await,
            other => return Err(OpError::unsupported(other)),
        };
        let is_linearizable_read = consistency == Some(Consistency::Linearizable);

        // With `directConnection=true`, the library would also read from a secondary.
        if self.is_direct && is_linearizable_read {
            self.require_primary().await?;
        }

        // Final reads need the newest value, whatever the URL says. We ask the primary with read
        // concern `local`, which includes writes that haven't reached a majority yet.
        let needs_newest = is_final && is_linearizable_read;
        let read_options =
            if needs_newest { Some(local_read_at(ReadPreference::Primary)) } else { None };
        // `step` needs a session. Without causal consistency, ours behaves like the implicit
        // session that the library uses for a single operation.
        let session = self.client.start_session().causal_consistency(false).await;
        self.step(&mut session.map_err(classify)?, step, read_options, classify).await
    }

    /// Reads all keys with a prefix from the primary, in one batch.
    async fn list(&mut self, prefix: &str, is_final: bool) -> Result<Json, OpError> {
        if self.is_direct {
            self.require_primary().await?;
        }

        let range = doc! { "_id": { "$gte": prefix, "$lt": format!("{prefix}{}", char::MAX) } };
        let mut find = self.pairs.find(range).sort(doc! { "_id": 1 }).batch_size(i32::MAX as u32);
        if is_final {
            find = find.read_concern(ReadConcern::local());
        }

        let mut cursor = find.selection_criteria(PRIMARY).await.map_err(classify)?;
        let mut values = Vec::new();
        while cursor.advance().await.map_err(classify)? {
            values.push(to_json(cursor.deserialize_current()?.get("v")));
        }
        Ok(json!({ "values": values }))
    }

    async fn transact(&mut self, request: Transaction) -> Result<Json, OpError> {
        if self.is_direct {
            self.require_primary().await?;
        }

        // The transaction is aborted when its session is dropped.
        let mut session = self.client.start_session().await.map_err(aborted)?;
        let mut start = session.start_transaction().selection_criteria(PRIMARY);
        if self.client.read_concern() == Some(&ReadConcern::linearizable()) {
            // Transactions don't support `linearizable`, so use their strongest level, `snapshot`.
            start = start.read_concern(ReadConcern::snapshot());
        }
        start.await.map_err(aborted)?;

        let mut done = true;
        for (key, expected) in request.conditions {
            let found = self.step(&mut session, Step::Read(key), None, aborted).await?;
            done &= found == json!({ "value": expected });
        }

        let mut results = Vec::new();
        for step in if done { request.then } else { request.otherwise } {
            results.push(result(self.step(&mut session, step, None, aborted).await?));
        }

        // Any error leaves the outcome unknown, because it may come from the library's second
        // attempt.
        let commit = session.commit_transaction().await;
        commit.map_err(|error| OpError::Unknown(error.kind.to_string()))?;
        Ok(json!({ "done": done, "results": results }))
    }

    /// Executes a step. `read_options` replaces the URL's options for reads. `classify` decides whether an
    /// error is a definite failure, which depends on whether the step is part of a transaction.
    async fn step(
        &self,
        session: &mut ClientSession,
        step: Step,
        read_options: Option<FindOneOptions>,
        classify: fn(Error) -> OpError,
    ) -> Result<Json, OpError> {
        let value = |found: Option<Document>| found.map(|found| to_json(found.get("v")));

        let answer = match step {
            Step::Read(key) => {
                let find = self.pairs.find_one(doc! { "_id": key }).with_options(read_options);
                find.session(session).await.map(|found| json!({ "value": value(found) }))
            }
            Step::ReadList(key) => {
                let find = self.lists.find_one(doc! { "_id": key }).with_options(read_options);
                let found = find.session(session).await;
                found.map(|found| json!({ "values": value(found).unwrap_or(json!([])) }))
            }
            Step::Write(key, new) => {
                let set = self.pairs.update_one(doc! { "_id": key }, doc! { "$set": { "v": new } });
                set.upsert(true).session(session).await.map(|_| json!({}))
            }
            Step::Append(key, new) => {
                let push =
                    self.lists.update_one(doc! { "_id": key }, doc! { "$push": { "v": new } });
                push.upsert(true).session(session).await.map(|_| json!({}))
            }
            Step::Delete(key) => {
                self.pairs.delete_one(doc! { "_id": key }).session(session).await.map(|_| json!({}))
            }
            Step::Increment(key, by) => {
                let add = self
                    .pairs
                    .find_one_and_update(doc! { "_id": key }, doc! { "$inc": { "v": by } });
                let add = add.upsert(true).return_document(ReturnDocument::After);
                add.session(session).await.map(|found| json!({ "value": value(found) }))
            }
        };
        answer.map_err(classify)
    }

    async fn compare_and_set(
        &self,
        key: &str,
        expect: Option<i64>,
        value: i64,
    ) -> Result<Json, OpError> {
        let done = if let Some(old) = expect {
            let set = doc! { "$set": { "v": value } };
            let update = self.pairs.update_one(doc! { "_id": key, "v": old }, set);
            update.await.map_err(classify)?.matched_count == 1
        } else {
            let create = doc! { "$setOnInsert": { "v": value } };
            let update = self.pairs.update_one(doc! { "_id": key }, create).upsert(true);
            update.await.map_err(classify)?.upserted_id.is_some()
        };

        if !done {
            self.confirm(key, |current| current != expect.map(Json::from)).await?;
        }
        Ok(json!({ "done": done }))
    }

    async fn delete(&self, key: &str) -> Result<Json, OpError> {
        if self.pairs.delete_one(doc! { "_id": key }).await.map_err(classify)?.deleted_count == 0 {
            self.confirm(key, |current| current.is_none()).await?;
        }
        Ok(json!({}))
    }

    /// Fails unless a key's current value explains why a write changed nothing. Such a write doesn't wait
    /// for a majority, so a deposed primary acknowledges it too.
    async fn confirm(
        &self,
        key: &str,
        explains: impl FnOnce(Option<Json>) -> bool,
    ) -> Result<(), OpError> {
        let read = self.pairs.find_one(doc! { "_id": key }).selection_criteria(PRIMARY);
        let read = read.read_concern(ReadConcern::linearizable());
        let is_confirmed = match read.max_time(Duration::from_secs(1)).await {
            Ok(found) => explains(found.map(|found| to_json(found.get("v")))),
            // A standalone server can't be deposed.
            Err(error) => {
                matches!(&*error.kind, ErrorKind::Command(why) if why.code == NOT_A_REPLICA_SET)
            }
        };
        if is_confirmed { Ok(()) } else { Err(OpError::Failed(NO_MATCH.to_string())) }
    }

    async fn find_marker(&self) -> Result<Option<Document>, Error> {
        let anywhere = local_read_at(ReadPreference::PrimaryPreferred { options: None });
        self.pairs.find_one(doc! { "_id": MARKER }).with_options(anywhere).await
    }

    /// If the library can't reach any server, fails with the reason.
    fn require_server(&self) -> Result<(), OpError> {
        let outage = self.outage.lock().expect("no holder of this lock panics");
        outage.clone().map_or(Ok(()), |why| Err(OpError::Failed(why)))
    }
}

/// Returns options that read a server's newest data, even if it hasn't reached a majority yet.
fn local_read_at(server: ReadPreference) -> FindOneOptions {
    FindOneOptions::builder()
        .selection_criteria(SelectionCriteria::ReadPreference(server))
        .read_concern(ReadConcern::local())
        .build()
}

/// Parses a URL, turns off the library's retries, and fills in a missing password and CA file.
async fn options(url: &str) -> Result<ClientOptions, OpError> {
    let Ok(mut options) = ClientOptions::parse(url).await else {
        return Err(explain_invalid(url).await);
    };
    options.retry_reads = Some(false);
    options.retry_writes = Some(false);
    options.server_selection_timeout = Some(SELECTION_TIMEOUT);

    if let Some(login) = &mut options.credential
        && login.username.is_some()
        && login.password.as_deref().is_none_or(str::is_empty)
    {
        login.password = variable("SPLITBRAIN_PASSWORD");
    }

    if let Some(Tls::Enabled(tls)) = &mut options.tls {
        // Default to the system's CA file. The library would use roots that are compiled into it.
        tls.ca_file_path = tls.ca_file_path.take().or_else(|| openssl_probe::probe().cert_file);
    }
    Ok(options)
}

/// Explains why a URL is invalid. The library's errors quote parts of the URL, so we replace the
/// login first, to avoid leaking a password.
async fn explain_invalid(url: &str) -> OpError {
    let Some((scheme, rest)) = url.split_once("://") else {
        return invalid("it must start with mongodb:// or mongodb+srv://");
    };
    let without_login = match rest.rsplit_once('@') {
        Some((_, address)) => format!("{scheme}://user:password@{address}"),
        None => url.to_string(),
    };
    match ClientOptions::parse(without_login).await {
        Ok(_) => {
            invalid("special characters in the user name and password must be percent-encoded")
        }
        Err(error) => invalid(error.kind),
    }
}

/// Records why no server is reachable. The library's own error dumps the whole topology, which
/// makes the cause hard to find.
fn record_outages(outage: Arc<Mutex<Option<String>>>) -> EventHandler<SdamEvent> {
    EventHandler::callback(move |event| {
        let SdamEvent::TopologyDescriptionChanged(change) = event else { return };
        let servers = change.new_description.servers();
        // This is `None` if at least one server has no error.
        let errors: Option<Vec<String>> = servers
            .iter()
            .map(|(address, server)| Some(format!("{address}: {}", server.error()?.kind)))
            .collect();

        *outage.lock().expect("no holder of this lock panics") = errors.map(|errors| {
            if errors.is_empty() {
                "no server belongs to the URL's replica set".to_string()
            } else {
                errors.join("; ")
            }
        });
    })
}

fn is_unsent(error: &Error) -> bool {
    matches!(*error.kind, ErrorKind::ServerSelection { .. })
}

fn is_not_primary(error: &Error) -> bool {
    let (code, message) = match &*error.kind {
        ErrorKind::Command(refusal) => (refusal.code, &refusal.message),
        ErrorKind::Write(WriteFailure::WriteError(refusal)) => (refusal.code, &refusal.message),
        _ => return false,
    };
    let refusal = doc! { "code": code, "errmsg": message };
    CommandError::from_document(&refusal, false).is_not_primary()
}

/// Classifies an error from a single operation, outside a transaction.
fn classify(error: Error) -> OpError {
    let is_refused = match &*error.kind {
        ErrorKind::Command(refusal) => refusal.code == UNAUTHORIZED,
        ErrorKind::InvalidArgument { .. } | ErrorKind::Authentication { .. } => true,
        _ => false,
    };
    if is_refused || is_unsent(&error) || is_not_primary(&error) {
        aborted(error)
    } else {
        OpError::Unknown(error.kind.to_string())
    }
}

/// Classifies an error from an operation that we know had no effect, e.g. because it never
/// committed.
fn aborted(error: Error) -> OpError {
    match &*error.kind {
        _ if is_not_primary(&error) => OpError::Standby,
        ErrorKind::ServerSelection { .. } => OpError::Failed("no suitable server".to_string()),
        ErrorKind::Command(refusal) if refusal.code != UNAUTHORIZED => {
            OpError::Failed(refusal.code_name.clone())
        }
        other => OpError::Failed(other.to_string()),
    }
}
