//! A driver for CouchDB. Each key is a document with a `value` field.
//!
//! A write must name the revision that it replaces, so `write` and `delete` read the document
//! first. For example, to write 5 to `k`, we read `k`, find revision `2-ab`, and put `{"_rev":
//! "2-ab", "value": 5}`. If two nodes both accept a successor to `2-ab`, the document ends up with
//! two conflicting revisions, and CouchDB picks one as the winner.
//!
//! We use one plain HTTP connection, because a connection pool would retry some requests.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use base64::prelude::{BASE64_STANDARD, Engine};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use splitbrain_drivers::{Consistency, OpError, Operation, Store, password, serve, usage};
use tokio::net::TcpStream;

const DATABASE: &str = "splitbrain";

/// The hash range that the database's only shard covers.
const SHARD: &str = "00000000-ffffffff";

#[derive(Default)]
struct CouchDb {
    is_cluster: bool,
    /// Whether clients read and replace all conflicting revisions, instead of just the winner.
    resolves_conflicts: bool,
    /// Whether the status 202 counts as an acknowledgement.
    trusts_accepted: bool,
    /// Query parameters, such as `r=3&w=3`.
    quorums: String,
}

/// A revision that no other revision has replaced.
#[derive(Deserialize)]
struct Leaf {
    #[serde(rename = "_rev")]
    revision: String,
    #[serde(default, rename = "_deleted")]
    is_deleted: bool,
    #[serde(default)]
    value: Json,
}

/// A revision and its ancestors, newest first.
#[derive(Deserialize)]
struct History {
    /// The newest revision's generation: the `N` in `N-HASH`.
    start: u64,
    ids: Vec<String>,
}

impl Leaf {
    /// Returns the sort key that CouchDB uses to pick the winner. A revision is `LENGTH-HASH`.
    fn rank(&self) -> Option<(u64, String)> {
        let (length, hash) = self.revision.split_once('-')?;
        Some((length.parse().ok()?, hash.to_string()))
    }
}

impl Store for CouchDb {
    type Connection = Node;

    async fn connect(&self, node: &str) -> Result<Node, OpError> {
        let stream = TcpStream::connect(node).await?;
        stream.set_nodelay(true)?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Node { sender, address: node.to_string() })
    }

    /// Executes an operation on a key's document. Concurrent writes leave a document with several
    /// current revisions, called leaves. CouchDB picks one as the winner, which `leaves` returns
    /// last.
    async fn execute(&self, node: &mut Node, operation: Operation) -> Result<Json, OpError> {
        match operation {
            Operation::Read { key, consistency, .. } => {
                let with_conflicts = false;
                let winner = self.leaves(node, &key, consistency, with_conflicts).await?.pop();
                Ok(json!({ "value": winner.map(|leaf| leaf.value) }))
            }
            // Returns all leaves with `resolves_conflicts`, and otherwise only the winner. The client
            // passes their revisions to `WriteSiblings` as `context`.
            Operation::ReadSiblings { key, consistency, .. } => {
                let leaves = self.leaves(node, &key, consistency, self.resolves_conflicts).await?;
                let (revisions, values): (Vec<_>, Vec<_>) =
                    leaves.into_iter().map(|leaf| (leaf.revision, leaf.value)).unzip();
                Ok(json!({ "values": values, "context": revisions.join(" ") }))
            }
            Operation::List { prefix, consistency, .. } => {
                self.list(node, &prefix, consistency).await
            }
            // CouchDB requires a write to name the revisions that it replaces.
            Operation::Write { key, value } => {
                let revisions = self.revisions(node, &key).await?;
                self.replace(node, &key, revisions, json!({ "value": value })).await
            }
            // Unlike `Write`, this replaces the revisions that the client read earlier.
            Operation::WriteSiblings { key, value, context } => {
                let context = context.unwrap_or_default();
                let revisions = context.split_whitespace().map(String::from).collect();
                self.replace(node, &key, revisions, json!({ "value": value })).await
            }
            Operation::Delete { key } => {
                let revisions = self.revisions(node, &key).await?;
                if revisions.is_empty() {
                    // Another node may still have the key, so this must not count as a delete.
                    return Err(OpError::absent());
                }
                self.replace(node, &key, revisions, json!({ "_deleted": true })).await
            }
            _ => Err(OpError::Failed("unsupported".to_string())),
        }
    }
}

impl CouchDb {
    /// Returns the database's path. In a cluster, another node may serve a read even with `r=1`, so
    /// local reads go directly to the node's own shard copy.
    async fn database(&self, node: &mut Node, consistency: Consistency) -> Result<String, OpError> {
        if !self.is_cluster || consistency != Consistency::Local {
            return Ok(format!("/{DATABASE}"));
        }

        let name = node.get("/_node/_local").await?["name"].take();
        let shards = node.get(&format!("/_node/_local/_dbs/{DATABASE}")).await?;
        let replicas: Vec<Json> = serde_json::from_value(shards["by_range"][SHARD].clone())?;
        if !replicas.contains(&name) {
            return Err(OpError::NoReplica);
        }

        let suffix = String::from_utf8(serde_json::from_value(shards["shard_suffix"].clone())?)?;
        Ok(format!("/_node/_local/{}", encoded(&format!("shards/{SHARD}/{DATABASE}{suffix}"))))
    }

    /// Reads the winning values of all keys with a prefix.
    async fn list(
        &self,
        node: &mut Node,
        prefix: &str,
        consistency: Consistency,
    ) -> Result<Json, OpError> {
        let path = format!("{}/_all_docs", self.database(node, consistency).await?);
        let end = format!("{prefix}{}", char::MAX);
        let range = json!({ "start_key": prefix, "end_key": end, "include_docs": true });
        let (status, answer) = node.request(Method::POST, &path, Some(range)).await?;

        let rows = answer["rows"].as_array().ok_or_else(|| refusal(status, &answer))?;
        let values: Vec<_> = rows.iter().map(|row| &row["doc"]["value"]).collect();
        Ok(json!({ "values": values }))
    }

    /// Reads the winning revision or, with `all`, every leaf that isn't deleted. The winner comes
    /// last.
    async fn leaves(
        &self,
        node: &mut Node,
        key: &str,
        consistency: Consistency,
        all: bool,
    ) -> Result<Vec<Leaf>, OpError> {
        let database = self.database(node, consistency).await?;
        let which = if all { "open_revs=all&" } else { "" };
        let path = format!("{database}/{}?{which}{}", encoded(key), self.quorums);
        let documents = match node.request(Method::GET, &path, None).await? {
            (200, Json::Array(found)) => found.iter().map(|leaf| leaf["ok"].clone()).collect(),
            (200, winner) => vec![winner],
            (404, error) if error["reason"] == "missing" || error["reason"] == "deleted" => vec![],
            (status, error) => return Err(refusal(status, &error)),
        };

        let documents = Json::Array(documents);
        let mut leaves = Vec::<Leaf>::deserialize(&documents)
            .map_err(|_| OpError::Malformed(documents.to_string()))?;
        leaves.retain(|leaf| !leaf.is_deleted);
        leaves.sort_by_key(Leaf::rank);
        Ok(leaves)
    }

    /// Reads the revisions that a write to the key should replace.
    async fn revisions(&self, node: &mut Node, key: &str) -> Result<Vec<String>, OpError> {
        let leaves =
            self.leaves(node, key, Consistency::default(), self.resolves_conflicts).await?;
        Ok(leaves.into_iter().map(|leaf| leaf.revision).collect())
    }

    /// Writes `document` over a key's conflicting `revisions`. The document replaces the last
    /// revision, which is the winner, and the same request deletes the others. If `revisions` is
    /// empty, this creates the document.
    async fn replace(
        &self,
        node: &mut Node,
        key: &str,
        mut revisions: Vec<String>,
        mut document: Json,
    ) -> Result<Json, OpError> {
        let winner = revisions.pop();
        let losers = revisions;

        match winner {
            None => self.put(node, key, document).await?,
            Some(winner) if losers.is_empty() => {
                document["_rev"] = winner.into();
                self.put(node, key, document).await?;
            }
            // Ordinary updates would succeed or fail individually. Instead, we build each
            // revision's successor ourselves, and store them all in a way that can't conflict.
            Some(winner) => {
                let mut documents = vec![self.child_of(node, key, &winner, document).await?];
                for loser in losers {
                    let deletion = json!({ "_deleted": true });
                    documents.push(self.child_of(node, key, &loser, deletion).await?);
                }
                self.insert_revisions(node, documents).await?;
            }
        }
        Ok(json!({}))
    }

    /// Turns `document` into a new revision that follows `parent`, including its full revision
    /// history.
    async fn child_of(
        &self,
        node: &mut Node,
        key: &str,
        parent: &str,
        mut document: Json,
    ) -> Result<Json, OpError> {
        let path = format!("/{DATABASE}/{}?rev={parent}&revs=true&{}", encoded(key), self.quorums);
        let mut history = History::deserialize(&node.get(&path).await?["_revisions"])?;

        let mut hasher = DefaultHasher::new();
        (parent, document.to_string()).hash(&mut hasher);
        history.ids.insert(0, format!("{:032x}", hasher.finish()));

        document["_id"] = key.into();
        document["_revisions"] = json!({ "start": history.start + 1, "ids": history.ids });
        Ok(document)
    }

    /// Stores revisions the way the replicator does, so that none can be rejected as a conflict.
    ///
    /// Ordinary updates succeed or fail individually. A write could then take effect while a value
    /// that it should replace survives, and the checkers would report that value as resurrected.
    async fn insert_revisions(&self, node: &mut Node, documents: Vec<Json>) -> Result<(), OpError> {
        let path = format!("/{DATABASE}/_bulk_docs?{}", self.quorums);
        let body = json!({ "new_edits": false, "docs": documents });
        match node.request(Method::POST, &path, Some(body)).await? {
            (201, errors) if errors == json!([]) => Ok(()),
            (202, _) if self.trusts_accepted => Ok(()),
            (202, _) => Err(OpError::Unknown("202 accepted".to_string())),
            (status, error) => Err(OpError::Unknown(reason(status, &error))),
        }
    }

    async fn put(&self, node: &mut Node, key: &str, document: Json) -> Result<(), OpError> {
        let path = format!("/{DATABASE}/{}?{}", encoded(key), self.quorums);
        match node.request(Method::PUT, &path, Some(document)).await? {
            (200 | 201, _) => Ok(()),
            (202, _) if self.trusts_accepted => Ok(()),
            (202, _) => Err(OpError::Unknown("202 accepted".to_string())),
            // A conflict is only definite on a single node. In a cluster, one replica may have
            // accepted the write, and its response got lost.
            (409, error) if !self.is_cluster => Err(refusal(409, &error)),
            (status, error) => Err(OpError::Unknown(reason(status, &error))),
        }
    }
}

/// A connection to one node.
struct Node {
    sender: SendRequest<Full<Bytes>>,
    address: String,
}

impl Node {
    /// Sends one request, and returns the response's status and body.
    async fn request(
        &mut self,
        method: Method,
        path: &str,
        body: Option<Json>,
    ) -> Result<(u16, Json), OpError> {
        let login = format!("splitbrain:{}", password().unwrap_or_default());
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("Host", &self.address)
            .header("Authorization", format!("Basic {}", BASE64_STANDARD.encode(login)))
            .header("Accept", "application/json")
            .header("Content-Type", "application/json")
            .body(body.map(|body| body.to_string()).unwrap_or_default().into())?;

        self.sender.ready().await?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        Ok((head.status.as_u16(), serde_json::from_slice(&body)?))
    }

    async fn get(&mut self, path: &str) -> Result<Json, OpError> {
        match self.request(Method::GET, path, None).await? {
            (200, answer) => Ok(answer),
            (status, error) => Err(refusal(status, &error)),
        }
    }
}

fn encoded(segment: &str) -> String {
    utf8_percent_encode(segment, NON_ALPHANUMERIC).to_string()
}

fn reason(status: u16, answer: &Json) -> String {
    format!("{status} {}", answer["error"].as_str().unwrap_or_default())
}

/// Converts an error response to a definite failure. Only use this if nothing can have changed.
fn refusal(status: u16, answer: &Json) -> OpError {
    OpError::Failed(reason(status, answer))
}

/// Applies the first option in `args` to `store`, and returns the remaining arguments.
fn apply_option<'a>(store: &mut CouchDb, args: &'a [&'a str]) -> &'a [&'a str] {
    match args {
        ["--cluster", rest @ ..] => {
            store.is_cluster = true;
            rest
        }
        ["--conflicts", how @ ("ignore" | "resolve"), rest @ ..] => {
            store.resolves_conflicts = *how == "resolve";
            rest
        }
        ["--accepted", outcome @ ("ok" | "unknown"), rest @ ..] => {
            store.trusts_accepted = *outcome == "ok";
            rest
        }
        ["--quorums", quorums, rest @ ..] => {
            store.quorums = quorums.to_string();
            rest
        }
        _ => usage(
            "splitbrain-couchdb [--conflicts ignore|resolve] [--cluster] \
             [--accepted ok|unknown] [--quorums r=N&w=N]",
        ),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();

    let mut store = CouchDb::default();
    let mut rest = &args[..];
    while !rest.is_empty() {
        rest = apply_option(&mut store, rest);
    }
    serve(store).await;
}
