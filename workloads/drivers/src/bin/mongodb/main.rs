//! A driver for a MongoDB replica set, version 4.2 or later. Each key is a document's `_id` in the
//! collection `pairs` or `lists`. For example, writing 5 to `k` upserts `{_id: "k", v: 5}` into
//! `pairs`.
//!
//! We speak OP_MSG ourselves (see "MongoDB Wire Protocol" in the manual). A client library would
//! retry reads and writes, and would bypass our proxies by connecting to the addresses that the
//! members announce. For a deployment that the user runs, see `library.rs`.

mod library;

use std::cmp::Reverse;
use std::time::Duration;

use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, Timestamp, Uuid, doc};
use serde_json::{Value as Json, json};
use splitbrain_drivers::padding::{self, padding};
use splitbrain_drivers::{
    Consistency, OpError, Operation, Step, Store, Transaction, result, serve, url, usage,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const USAGE: &str = "splitbrain-mongodb --write-concern default|majority|NUMBER \
    --journal default|true|false --read-concern local|majority|snapshot|linearizable \
    --read-preference primary|nearest --causal true|false [--value-size BYTES]";

const DATABASE: &str = "splitbrain";
const PAIRS: &str = "pairs";
const LISTS: &str = "lists";

/// The error for a write that a deposed primary may have matched against old data.
const NO_MATCH: &str = "unconfirmed-no-match";

const OP_MSG: i32 = 2013;

/// Where an OP_MSG's body starts: after five 32-bit fields and one byte for the section's kind.
const BODY_OFFSET: usize = 21;

/// The server's `maxMessageSizeBytes`.
const MESSAGE_MAX: usize = 48_000_000;

/// The server-side time limit for reads. It ends reads that are still waiting for other members
/// long after their client gave up.
const READ_TIME_MAX_MS: i32 = 10_000;

/// How long a promotion waits for each node's status.
const CANDIDATE_TIMEOUT: Duration = Duration::from_secs(1);

// Error codes.
const ALREADY_INITIALIZED: i64 = 23;
const NAMESPACE_EXISTS: i64 = 48;
const NOT_WRITABLE_PRIMARY: i64 = 10107;
const NOT_PRIMARY_NO_SECONDARY_OK: i64 = 13435;
const NOT_PRIMARY_OR_SECONDARY: i64 = 13436;

/// The settings that all clients share.
struct MongoDb {
    /// Empty for the server's default.
    write_concern: Document,
    read_concern: String,
    /// Whether secondaries may serve reads.
    reads_nearest: bool,
    /// Whether session reads wait until the node has caught up with what the session has seen.
    is_causal: bool,
}

/// A connection with its logical session.
struct Connection {
    stream: TcpStream,
    session: Uuid,
    /// The session's latest transaction number.
    transaction: i64,
    /// The `operationTime` from the latest response.
    operation_time: Option<Timestamp>,
}

/// The fields that make a command part of a transaction.
struct TransactionFields {
    /// The session ID and transaction number, sent with every command.
    ids: Document,
    /// Fields that we only send with the first command; `None` afterwards.
    start: Option<Document>,
}

impl TransactionFields {
    fn for_next_step(&mut self) -> Document {
        let mut fields = self.ids.clone();
        if let Some(start) = self.start.take() {
            fields.extend(start);
        }
        fields
    }
}

/// Why a command didn't return a result.
enum CommandError {
    /// The command or one of its writes failed, or the write concern was not satisfied.
    Server { code: i64, name: String, message: String, is_write_concern: bool },
    /// We got no usable response, and must close the connection.
    Connection(String),
    /// A write matched no document, but a linearizable read did not confirm that there is none.
    NoMatch,
}

impl<E: std::error::Error> From<E> for CommandError {
    fn from(error: E) -> CommandError {
        CommandError::Connection(error.to_string())
    }
}

impl CommandError {
    fn from_document(error: &Document, is_write_concern: bool) -> CommandError {
        let code = number(error.get("code")).unwrap_or_default();
        let name = error.get_str("codeName").map_or(format!("error {code}"), str::to_string);
        let message = error.get_str("errmsg").unwrap_or_default().to_string();
        CommandError::Server { code, name, message, is_write_concern }
    }

    fn has_code(&self, wanted: i64) -> bool {
        matches!(self, CommandError::Server { code, .. } if *code == wanted)
    }

    /// Returns whether the node rejected the command up front because it isn't the primary. We
    /// check the message too, since `NotWritablePrimary` can also interrupt a running command.
    fn is_not_primary(&self) -> bool {
        let CommandError::Server { code, message, is_write_concern: false, .. } = self else {
            return false;
        };
        [NOT_PRIMARY_NO_SECONDARY_OK, NOT_PRIMARY_OR_SECONDARY].contains(code)
            || (*code == NOT_WRITABLE_PRIMARY
                && ["not primary", "not master"].contains(&&**message))
    }

    /// Classifies an error from a single operation or a commit.
    fn outcome(self) -> OpError {
        let is_definite = self.is_not_primary();
        match self {
            CommandError::NoMatch => OpError::Failed(NO_MATCH.to_string()),
            CommandError::Server { name, .. } if is_definite => OpError::Failed(name),
            CommandError::Server { name, .. } | CommandError::Connection(name) => {
                OpError::Unknown(name)
            }
        }
    }

    /// Classifies an error in a transaction that we haven't tried to commit yet.
    fn aborted(self) -> OpError {
        match self {
            CommandError::Server { name, .. } => OpError::Failed(name),
            CommandError::NoMatch => self.outcome(),
            // Report an unknown outcome, because only that closes the connection.
            CommandError::Connection(why) => OpError::Unknown(why),
        }
    }

    /// Converts an error from an administrative command, keeping the message for the user.
    fn explained(self) -> OpError {
        match self {
            CommandError::NoMatch => self.outcome(),
            CommandError::Server { name, message, .. } => {
                OpError::Failed(format!("{name}: {message}"))
            }
            CommandError::Connection(why) => OpError::Unknown(why),
        }
    }
}

impl Connection {
    /// Sends a command and returns its response, or the error that the response reports. Also
    /// remembers the response's `operationTime`.
    async fn command(
        &mut self,
        database: &str,
        mut command: Document,
    ) -> Result<Document, CommandError> {
        command.insert("$db", database);
        self.write_message(command).await?;
        let answer = self.read_message().await?;

        self.operation_time = answer.get_timestamp("operationTime").ok();
        if number(answer.get("ok")) != Some(1) {
            return Err(CommandError::from_document(&answer, false));
        }
        // An unsatisfied write concern and a failed write are both reported with `ok: 1`.
        if let Ok(error) = answer.get_document("writeConcernError") {
            return Err(CommandError::from_document(error, true));
        }
        if let Some(error) = documents(answer.get("writeErrors")).next() {
            return Err(CommandError::from_document(error, false));
        }
        Ok(answer)
    }

    /// Sends an OP_MSG with one section, which holds `command`.
    async fn write_message(&mut self, command: Document) -> Result<(), CommandError> {
        let body = command.to_vec()?;
        // The length, the request ID, `responseTo`, the opcode and the flags; then the section's kind.
        let header =
            [(BODY_OFFSET + body.len()) as i32, 1, 0, OP_MSG, 0].map(i32::to_le_bytes).concat();
        self.stream.write_all(&[&header[..], &[0], &body].concat()).await?;
        Ok(())
    }

    /// Receives an OP_MSG, and returns the document in its first section.
    async fn read_message(&mut self) -> Result<Document, CommandError> {
        let length = self.stream.read_u32_le().await? as usize;
        if !(BODY_OFFSET..=MESSAGE_MAX).contains(&length) {
            return Err(CommandError::Connection(format!("a message of {length} bytes")));
        }

        // The length includes its own four bytes, which we already read.
        let mut rest = vec![0; length - 4];
        self.stream.read_exact(&mut rest).await?;
        let answer = Document::from_reader(&rest[BODY_OFFSET - 4..])?;
        Ok(answer)
    }

    async fn admin(&mut self, command: Document) -> Result<Document, OpError> {
        self.command("admin", command).await.map_err(CommandError::explained)
    }

    /// Returns the `v` field from all matching documents, in key order.
    async fn find(
        &mut self,
        collection: &str,
        id: impl Into<Bson>,
        options: Document,
    ) -> Result<Vec<Json>, CommandError> {
        let mut command = doc! {
            "find": collection,
            "filter": { "_id": id.into() },
            "sort": { "_id": 1 },
            "projection": { "v": 1 },
            "batchSize": i32::MAX,
        };
        command.extend(options);

        let answer = self.command(DATABASE, command).await?;
        let cursor = answer.get_document("cursor")?;
        if cursor.get_i64("id")? != 0 {
            return Err(CommandError::Connection("the result exceeds one batch".to_string()));
        }
        Ok(documents(cursor.get("firstBatch")).map(|found| to_json(found.get("v"))).collect())
    }

    async fn update(
        &mut self,
        collection: &str,
        update: Document,
        options: Document,
    ) -> Result<Document, CommandError> {
        let mut command = doc! { "update": collection, "updates": [update] };
        command.extend(options);
        self.command(DATABASE, command).await
    }

    /// Executes one step. `options` holds either its read or write concern, or its transaction
    /// fields.
    async fn step(&mut self, step: Step, options: Document) -> Result<Json, CommandError> {
        let upsert =
            |key: String, change| doc! { "q": { "_id": key }, "u": change, "upsert": true };

        // The key is a document's `_id`, and the value is its `v` field. `find` returns a list with
        // that value, or an empty list if the key is absent.
        match step {
            Step::Read(key) => Ok(json!({ "value": self.find(PAIRS, key, options).await?.pop() })),
            Step::ReadList(key) => {
                let list = self.find(LISTS, key, options).await?.pop();
                Ok(json!({ "values": list.unwrap_or(json!([])) }))
            }
            Step::Write(key, value) => {
                self.update(PAIRS, upsert(key, doc! { "$set": fields(value) }), options).await?;
                Ok(json!({}))
            }
            Step::Append(key, value) => {
                self.update(LISTS, upsert(key, doc! { "$push": { "v": value } }), options).await?;
                Ok(json!({}))
            }
            Step::Delete(key) => self.remove(&key, options).await.map(|_| json!({})),
            Step::Increment(key, by) => self.increment(key, by, options).await,
        }
    }

    /// Deletes a key, and returns whether it existed.
    async fn remove(&mut self, key: &str, options: Document) -> Result<bool, CommandError> {
        let mut command =
            doc! { "delete": PAIRS, "deletes": [{ "q": { "_id": key }, "limit": 1 }] };
        command.extend(options);
        Ok(number(self.command(DATABASE, command).await?.get("n")) == Some(1))
    }

    async fn delete(&mut self, key: String, options: Document) -> Result<Json, CommandError> {
        if !self.remove(&key, options).await? && self.current_value(&key).await?.is_some() {
            return Err(CommandError::NoMatch);
        }
        Ok(json!({}))
    }

    /// Reads a key after a write that changed nothing. Such a write doesn't wait for a majority, so a
    /// deposed primary acknowledges it too.
    async fn current_value(&mut self, key: &str) -> Result<Option<Json>, CommandError> {
        let options =
            doc! { "readConcern": { "level": "linearizable" }, "maxTimeMS": READ_TIME_MAX_MS };
        match self.find(PAIRS, key, options).await {
            Ok(mut values) => Ok(values.pop()),
            Err(CommandError::Server { .. }) => Err(CommandError::NoMatch),
            Err(error) => Err(error),
        }
    }

    /// Adds `by` to a key's value, and responds with the sum.
    async fn increment(
        &mut self,
        key: String,
        by: i64,
        options: Document,
    ) -> Result<Json, CommandError> {
        let mut command = doc! {
            "findAndModify": PAIRS,
            "query": { "_id": key },
            "update": { "$inc": { "v": by } },
            "upsert": true,
            "new": true,
        };
        command.extend(options);

        let answer = self.command(DATABASE, command).await?;
        Ok(json!({ "value": to_json(answer.get_document("value")?.get("v")) }))
    }

    async fn compare_and_set(
        &mut self,
        key: String,
        expect: Option<i64>,
        value: i64,
        options: Document,
    ) -> Result<Json, CommandError> {
        let update = match expect {
            Some(old) => doc! { "q": { "_id": &key, "v": old }, "u": { "$set": fields(value) } },
            None => {
                doc! { "q": { "_id": &key }, "u": { "$setOnInsert": fields(value) }, "upsert": true }
            }
        };

        let answer = self.update(PAIRS, update, options).await?;
        let done = match expect {
            Some(_) => number(answer.get("n")) == Some(1),
            None => answer.contains_key("upserted"),
        };
        if !done && self.current_value(&key).await? == expect.map(Json::from) {
            return Err(CommandError::NoMatch);
        }
        Ok(json!({ "done": done }))
    }

    /// Returns a redirect to the member that this node regards as the primary.
    async fn redirect(&mut self) -> OpError {
        let reason = "NotWritablePrimary".to_string();
        match self.admin(doc! { "isMaster": 1 }).await {
            Ok(answer) => match answer.get_str("primary") {
                Ok(primary) => OpError::Redirect { to: primary.to_string(), reason },
                Err(_) => OpError::Failed(reason),
            },
            Err(error) => error,
        }
    }

    async fn status(&mut self) -> Result<Json, OpError> {
        let status = self.admin(doc! { "replSetGetStatus": 1 }).await?;
        let own = documents(status.get("members")).find(|member| member.contains_key("self"));
        Ok(json!({
            "role": own.and_then(|own| own.get_str("stateStr").ok()),
            "term": number(status.get("term")),
            "applied": oplog_position(&status, "appliedOpTime"),
            "committed": oplog_position(&status, "lastCommittedOpTime"),
        }))
    }

    /// Initiates a replica set from the comma-separated addresses in `members`, and waits until
    /// they all replicate. Also creates the collections, because a transaction can't do so in
    /// MongoDB 4.2.
    ///
    /// This fails until the node becomes the primary, but is safe to retry, since `ensure` accepts
    /// "already done" errors.
    async fn initiate(&mut self, members: &str, election_timeout_ms: i64) -> Result<(), OpError> {
        let members =
            (0..).zip(members.split(',')).map(|(id, host)| doc! { "_id": id, "host": host });
        let members: Vec<Document> = members.collect();
        let member_count = members.len() as i32;

        // Keep the ratio between MongoDB's defaults, which are 10 s and 2 s.
        let settings = doc! {
            "electionTimeoutMillis": election_timeout_ms,
            "heartbeatIntervalMillis": election_timeout_ms / 5,
        };
        let config = doc! { "_id": "rs", "members": members, "settings": settings };
        self.ensure("admin", doc! { "replSetInitiate": config }, ALREADY_INITIALIZED).await?;

        if !self.admin(doc! { "isMaster": 1 }).await?.get_bool("ismaster")? {
            // The first election would otherwise wait for the election timeout.
            self.admin(doc! { "replSetStepUp": 1 }).await?;
        }

        for name in [PAIRS, LISTS] {
            let create = doc! { "create": name, "writeConcern": { "w": member_count } };
            self.ensure(DATABASE, create, NAMESPACE_EXISTS).await?;
        }

        // Require every member's acknowledgement, so that we wait for any that are still in their
        // initial sync.
        let concern = doc! { "writeConcern": { "w": member_count } };
        let write = self.step(Step::Increment("prepared".to_string(), 1), concern).await;
        write.map(drop).map_err(CommandError::explained)
    }

    /// Sends a setup command. The error code `already_done` counts as success.
    async fn ensure(
        &mut self,
        database: &str,
        command: Document,
        already_done: i64,
    ) -> Result<(), OpError> {
        match self.command(database, command).await {
            Err(error) if !error.has_code(already_done) => Err(error.explained()),
            _ => Ok(()),
        }
    }

    /// Returns the replica set's configuration and members.
    async fn config(&mut self) -> Result<(Document, Vec<Document>), OpError> {
        let answer = self.admin(doc! { "replSetGetConfig": 1 }).await?;
        let config = answer.get_document("config")?;
        Ok((config.clone(), documents(config.get("members")).cloned().collect()))
    }

    async fn members(&mut self) -> Result<Json, OpError> {
        let (_, members) = self.config().await?;
        let hosts = |votes: i64| -> Vec<&str> {
            let chosen = members.iter().filter(|member| number(member.get("votes")) == Some(votes));
            chosen.filter_map(|member| member.get_str("host").ok()).collect()
        };
        Ok(json!({ "voters": hosts(1), "learners": hosts(0) }))
    }

    /// Installs a new configuration version, as `rs.add` and `rs.remove` do.
    async fn reconfigure(
        &mut self,
        change: impl FnOnce(&mut Vec<Document>),
    ) -> Result<(), OpError> {
        let (mut config, mut members) = self.config().await?;
        change(&mut members);
        config.insert("members", members);
        config.insert("version", config.get_i32("version")? + 1);
        config.remove("term");
        self.admin(doc! { "replSetReconfig": config }).await.map(drop)
    }

    async fn add_member(&mut self, host: &str) -> Result<(), OpError> {
        self.reconfigure(|members| push_learner(members, host)).await
    }

    /// Gives a member a vote, if it has finished its initial sync.
    async fn promote_learner(&mut self, host: &str) -> Result<(), OpError> {
        let status = self.admin(doc! { "replSetGetStatus": 1 }).await?;
        let member = documents(status.get("members")).find(|member| has(member, "name", host));
        if !member.is_some_and(|member| has(member, "stateStr", "SECONDARY")) {
            return Err(OpError::Failed(format!("{host} is not a secondary yet")));
        }
        self.reconfigure(|members| give_vote(members, host)).await
    }

    /// Removes a member. A primary can't remove itself, so it steps down and leaves that to its
    /// successor.
    async fn remove_member(&mut self, host: &str) -> Result<(), OpError> {
        if has(&self.admin(doc! { "isMaster": 1 }).await?, "me", host) {
            self.admin(doc! { "replSetStepDown": 10 }).await?;
            return Err(OpError::Failed("the primary has stepped down first".to_string()));
        }
        self.reconfigure(|members| members.retain(|member| !has(member, "host", host))).await
    }
}

impl MongoDb {
    fn write_options(&self) -> Document {
        if self.write_concern.is_empty() {
            return Document::new();
        }
        doc! { "writeConcern": self.write_concern.clone() }
    }

    /// Returns the read command's fields that say which member may respond, and how recent its data
    /// must be. Local and final reads override the driver's settings.
    fn read_options(&self, consistency: Consistency, is_final: bool) -> Document {
        let (level, is_nearest) = match consistency {
            Consistency::Local => ("local", true),
            _ if is_final => ("linearizable", false),
            _ => (self.read_concern.as_str(), self.reads_nearest),
        };
        let mut options = doc! { "maxTimeMS": READ_TIME_MAX_MS };
        let mut concern = doc! { "level": level };

        // A causal read waits until the member reaches `seen`, the latest timestamp in any response
        // to this client. `seen` is 0 if the client has none yet.
        if let Consistency::Session(seen @ 1..) = consistency
            && self.is_causal
        {
            let time = unpack_timestamp(seen);
            concern.insert("afterClusterTime", time);
            // A node rejects a time later than its own cluster time, so we send it as the cluster
            // time too. Without access control, the signature is all zeros.
            let hash = Binary { subtype: BinarySubtype::Generic, bytes: vec![0; 20] };
            let signature = doc! { "hash": hash, "keyId": 0_i64 };
            options.insert("$clusterTime", doc! { "clusterTime": time, "signature": signature });
        }

        options.insert("readConcern", concern);
        if is_nearest {
            options.insert("$readPreference", doc! { "mode": "nearest" });
        }
        options
    }

    /// Starts an election on the secondary with the most recent data (the first one, if tied). A
    /// secondary that is further behind wouldn't get the votes.
    async fn promote(&self, candidates: &str) -> Result<(), OpError> {
        let mut secondaries = Vec::new();
        for address in candidates.split(',') {
            let ask = async {
                let mut node = self.connect(address).await?;
                Ok::<_, OpError>((node.status().await?, node))
            };
            if let Ok(Ok((status, node))) = timeout(CANDIDATE_TIMEOUT, ask).await
                && status["role"] == "SECONDARY"
            {
                secondaries.push((status["applied"].as_u64(), node));
            }
        }

        let latest = secondaries.into_iter().min_by_key(|(applied, _)| Reverse(*applied));
        let (_, mut node) = latest.ok_or(OpError::Failed("no secondary responds".to_string()))?;
        node.admin(doc! { "replSetStepUp": 1 }).await.map(drop)
    }

    /// Executes a workload operation outside a transaction.
    async fn read_or_write(
        &self,
        node: &mut Connection,
        operation: Operation,
    ) -> Result<Json, OpError> {
        let is_final = operation.is_final();
        let read = |consistency| self.read_options(consistency, is_final);
        let write = self.write_options();

        let outcome = match operation {
            Operation::Read { key, consistency, .. } => {
                node.step(Step::Read(key), read(consistency)).await
            }
            Operation::ReadList { key, consistency, .. } => {
                node.step(Step::ReadList(key), read(consistency)).await
            }
            Operation::List { prefix, consistency, .. } => {
                let range = doc! { "$gte": &prefix, "$lt": format!("{prefix}{}", char::MAX) };
                let values = node.find(PAIRS, range, read(consistency)).await;
                values.map(|values| json!({ "values": values }))
            }
            Operation::Write { key, value } => node.step(Step::Write(key, value), write).await,
            Operation::Append { key, value } => node.step(Step::Append(key, value), write).await,
            Operation::Delete { key } => node.delete(key, write).await,
            Operation::Increment { key, by } => node.step(Step::Increment(key, by), write).await,
            Operation::CompareAndSet { key, expect, value } => {
                node.compare_and_set(key, expect, value, write).await
            }
            other => {
                return Err(OpError::unsupported(other));
            }
        };

        let mut answer = match outcome {
            Ok(answer) => answer,
            // If the client reads from a secondary, redirect its writes to the primary.
            Err(error) if self.reads_nearest && error.is_not_primary() => {
                return Err(node.redirect().await);
            }
            Err(error) => return Err(error.outcome()),
        };

        // The client passes this timestamp back in a session read.
        if let Some(time) = node.operation_time {
            answer["seen"] = pack_timestamp(time).into();
        }
        Ok(answer)
    }

    /// Runs a transaction: the `then` steps if all conditions hold, and `otherwise` if not.
    async fn transact(&self, node: &mut Connection, request: Transaction) -> Result<Json, OpError> {
        // Transaction numbers must increase within a session. Using a new number also aborts any
        // earlier transaction that's still open.
        node.transaction += 1;
        let ids = doc! {
            "lsid": { "id": node.session },
            "txnNumber": node.transaction,
            "autocommit": false,
        };
        // Transactions don't support `linearizable`, so use their strongest level, `snapshot`.
        let level = self.read_concern.replace("linearizable", "snapshot");
        let start = doc! { "startTransaction": true, "readConcern": { "level": level } };
        let mut fields = TransactionFields { ids, start: Some(start) };

        let mut conditions_hold = true;
        for (key, expected) in request.conditions {
            let found = node.step(Step::Read(key), fields.for_next_step()).await;
            conditions_hold &=
                found.map_err(CommandError::aborted)? == json!({ "value": expected });
        }

        let mut results = Vec::new();
        for step in if conditions_hold { request.then } else { request.otherwise } {
            let answer = node.step(step, fields.for_next_step()).await;
            results.push(result(answer.map_err(CommandError::aborted)?));
        }

        // `for_next_step` moves `start` into the first command. If we sent no command, the server
        // has no transaction to commit.
        let has_started = fields.start.is_none();
        if has_started {
            let mut commit = doc! { "commitTransaction": 1 };
            commit.extend(fields.ids);
            commit.extend(self.write_options());
            node.command("admin", commit).await.map_err(CommandError::outcome)?;
        }
        Ok(json!({ "done": conditions_hold, "results": results }))
    }
}

/// Packs a timestamp into one number that sorts the same way, with the seconds in the upper half.
fn pack_timestamp(Timestamp { time, increment }: Timestamp) -> u64 {
    u64::from(time) << 32 | u64::from(increment)
}

/// Reverses [`pack_timestamp`].
fn unpack_timestamp(packed: u64) -> Timestamp {
    Timestamp { time: (packed >> 32) as u32, increment: packed as u32 }
}

impl Store for MongoDb {
    type Connection = Connection;

    async fn connect(&self, node: &str) -> Result<Connection, OpError> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        let mut connection =
            Connection { stream, session: Uuid::new(), transaction: 0, operation_time: None };
        // A proxy accepts the connection even if its node is down.
        connection.admin(doc! { "ping": 1 }).await?;
        Ok(connection)
    }

    async fn execute(&self, node: &mut Connection, operation: Operation) -> Result<Json, OpError> {
        let done = |()| json!({});
        match operation {
            Operation::Transaction(transaction) => self.transact(node, transaction).await,
            Operation::Status {} => node.status().await,
            Operation::Initiate { members, election_timeout_ms } => {
                node.initiate(&members, election_timeout_ms).await.map(done)
            }
            Operation::Promote { candidates } => self.promote(&candidates).await.map(done),
            Operation::Members {} => node.members().await,
            Operation::AddMember { member } => node.add_member(&member).await.map(done),
            Operation::PromoteLearner { member } => node.promote_learner(&member).await.map(done),
            Operation::RemoveMember { member } => node.remove_member(&member).await.map(done),
            other => self.read_or_write(node, other).await,
        }
    }
}

/// Converts an entry in a status's `optimes` to a log position, since the oplog has no index. The
/// difference between two positions is roughly a time in microseconds.
fn oplog_position(status: &Document, name: &str) -> Option<u64> {
    let optime = status.get_document("optimes").ok()?.get_document(name).ok()?;
    let Timestamp { time, increment } = optime.get_timestamp("ts").ok()?;
    Some(u64::from(time) * 1_000_000 + u64::from(increment))
}

/// Adds a non-voting member, with the next free ID.
fn push_learner(members: &mut Vec<Document>, host: &str) {
    let last = members.iter().filter_map(|member| number(member.get("_id"))).max();
    let id = last.unwrap_or_default() + 1;
    members.push(doc! { "_id": id, "host": host, "votes": 0, "priority": 0 });
}

fn give_vote(members: &mut [Document], host: &str) {
    for member in members.iter_mut().filter(|member| has(member, "host", host)) {
        member.extend(doc! { "votes": 1, "priority": 1 });
    }
}

/// Returns a number of any BSON type as an integer.
fn number(value: Option<&Bson>) -> Option<i64> {
    match *value? {
        Bson::Int32(number) => Some(number.into()),
        Bson::Int64(number) => Some(number),
        Bson::Double(number) => Some(number as i64),
        _ => None,
    }
}

/// Converts a stored value. Anything that this driver cannot have written becomes a string.
fn to_json(value: Option<&Bson>) -> Json {
    match value {
        Some(Bson::Int64(number)) => json!(number),
        Some(Bson::Array(items)) => items.iter().map(|item| to_json(Some(item))).collect(),
        other => json!(format!("{other:?}")),
    }
}

/// Returns the fields that a write sets. `$inc` needs `v` to be a number, so padding has its own field.
fn fields(value: i64) -> Document {
    match padding(value) {
        Some(padding) => doc! { "v": value, "padding": padding },
        None => doc! { "v": value },
    }
}

/// Returns the documents in an array.
fn documents(array: Option<&Bson>) -> impl Iterator<Item = &Document> {
    array.and_then(Bson::as_array).into_iter().flatten().filter_map(Bson::as_document)
}

fn has(document: &Document, field: &str, value: &str) -> bool {
    document.get_str(field).is_ok_and(|found| found == value)
}

fn apply_option(store: &mut MongoDb, option: &str, value: &str) {
    match (option, value) {
        ("--write-concern" | "--journal", "default") => {}
        ("--write-concern", "majority") => {
            store.write_concern.insert("w", "majority");
        }
        ("--write-concern", members) => {
            let members: i32 = members.parse().unwrap_or_else(|_| usage(USAGE));
            store.write_concern.insert("w", members);
        }
        ("--journal", "true" | "false") => {
            store.write_concern.insert("j", value == "true");
        }
        ("--read-concern", "local" | "majority" | "snapshot" | "linearizable") => {
            store.read_concern = value.to_string();
        }
        ("--read-preference", "primary" | "nearest") => store.reads_nearest = value == "nearest",
        ("--causal", "true" | "false") => store.is_causal = value == "true",
        _ => usage(USAGE),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    if let Some(name) = url::name() {
        return serve(library::Deployment { name }).await;
    }

    let args = padding::take_option(std::env::args().skip(1).collect());
    let mut store = MongoDb {
        write_concern: Document::new(),
        read_concern: "local".to_string(),
        reads_nearest: false,
        is_causal: false,
    };
    for pair in args.chunks(2) {
        let [option, value] = pair else { usage(USAGE) };
        apply_option(&mut store, option, value);
    }
    serve(store).await;
}
