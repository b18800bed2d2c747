//! Fills in a target description for `splitbrain init`. We start the store, write and read at every
//! node, and search the responses for the fields that the harness needs.
//!
//! For example, if we write 774411 and the read returns `{"node": {"value": 774411}}`, the value's
//! pointer is `/node/value`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_results::secret;
use splitbrain_targets::description::{Protocol, Request, Response};
use splitbrain_targets::loading::VALUE_SIZE;
use splitbrain_targets::template::words;
use splitbrain_targets::value_size::{LARGE_VALUE, ValueSize};
use splitbrain_targets::{Target, Topology};
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::{DataDir, Testbed as _};
use tokio::time::sleep;

use super::status::Statuses;
use super::{cluster, driver, fields, followers};
use crate::pool::Pool;
use crate::suite::plan::PlannedRun;

/// The value to write. It's unlikely to appear in a response by coincidence.
const MARKER: &str = "774411";

/// The value sizes to try. Limits are often powers of two, and may apply to the whole request, so each
/// size leaves some room below one.
const VALUE_SIZES: [u32; 7] = [900, 1_900, 3_900, 7_500, 15_000, 30_000, LARGE_VALUE];

/// The request timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the nodes get to elect a leader and accept writes.
const READY_WITHIN: Duration = Duration::from_secs(15);

/// How long the nodes then get to agree on their leader.
const AGREED_WITHIN: Duration = Duration::from_secs(3);

/// How long we give followers to learn of the leader, and writes to take effect.
const SETTLE: Duration = Duration::from_millis(500);

/// How long we retry a large value, so that we don't take a lagging replica for a size limit.
const STORED_WITHIN: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Why a probe could not finish.
pub struct Unfinished {
    /// The target key that most likely needs correcting, such as `write`.
    pub key: &'static str,
    /// What went wrong.
    pub error: anyhow::Error,
}

/// What a probe saw that no target key describes.
#[derive(Default)]
pub struct Probed {
    /// Whether the local nodes accepted writes without keeping any file in `{data}`.
    pub is_data_empty: bool,
    /// The size of the largest padded value that we could read back, if any.
    pub largest_value: Option<u32>,
}

/// Starts `plan`'s cluster, and adds what we learn to `target`, the description that it came from.
/// After an error, `target` still has everything that we had learned by then.
pub fn probe(pool: &Pool, plan: &PlannedRun, target: &mut Json) -> Result<Probed, Unfinished> {
    let is_compose = target.get("compose").is_some();
    let key = if is_compose { "compose" } else { "run" };

    let inspected = cluster::with_running(pool, plan, async |run| {
        let topology = run.cluster.topology();
        let key = run.target.description().client.protocol().key();
        let nodes = run.cluster.client_nodes();
        let store = Store { target: &run.target, topology: &topology, key, nodes };
        let inspected = store.inspect(pool, target).await;

        let is_data_empty = !is_compose && !has_data(&run.cluster).await;
        Ok(inspected.map(|largest_value| Probed { is_data_empty, largest_value }))
    });
    inspected.map_err(|error| Unfinished { key, error })?
}

/// Returns whether any node has a file in its data directory.
async fn has_data(cluster: &Cluster) -> bool {
    for node in cluster.client_nodes() {
        let listing = cluster.list_data(node, DataDir::Live).await.ok().flatten();
        if listing.is_some_and(|listing| !listing.files.is_empty()) {
            return true;
        }
    }
    false
}

/// A running store.
struct Store<'a> {
    target: &'a Target,
    /// The target key that has the operations.
    key: &'static str,
    topology: &'a Topology,
    nodes: Vec<NodeId>,
}

/// A write that we could read back.
struct Success {
    node: NodeId,
    response: Response,
    /// The pointer to the value in the read's response.
    value: String,
}

impl Store<'_> {
    /// Adds what we learn to `target`. Returns the size of the largest value that works.
    async fn inspect(&self, pool: &Pool, target: &mut Json) -> Result<Option<u32>, Unfinished> {
        let operations = match target["driver"].as_str() {
            Some(line) => {
                let tried = self.try_driver(pool, line).await;
                tried.map(|()| None).map_err(|error| Unfinished { key: "driver", error })
            }
            None => self.inspect_requests(target).await,
        };

        // Even if the operations don't work yet, the user won't have to find the status fields.
        let only_writer = *operations.as_ref().unwrap_or(&None);
        let status = self.inspect_status(target, only_writer).await;
        operations.and(status)?;

        // This comes last, because a large value may crash the store. A driver pads values itself.
        if target["driver"].is_string() {
            return Ok(None);
        }
        Ok(self.inspect_value_size(target).await)
    }

    /// Writes larger and larger values, and declares `value-size` if any works. Returns the largest
    /// size that does.
    async fn inspect_value_size(&self, target: &mut Json) -> Option<u32> {
        let mut largest = None;
        for size in VALUE_SIZES {
            if !self.stores_value(&target[self.key], size).await {
                break;
            }
            largest = Some(size);
        }

        let setting = match largest? {
            LARGE_VALUE => json!({ "about": "the number of bytes to which clients pad values" }),
            limit => json!({ "values": [ValueSize::up_to(limit).to_string()] }),
        };
        target["set"] = json!({ VALUE_SIZE: setting });
        largest
    }

    /// Returns whether some node accepts a value of this size, and returns it unchanged.
    async fn stores_value(&self, requests: &Json, size: u32) -> bool {
        let key = format!("splitbrain{size}");
        let value = "0".repeat(size as usize - MARKER.len()) + MARKER;
        let at = requests["read"]["value"].as_str().unwrap_or_default();

        let deadline = Instant::now() + STORED_WITHIN;
        while Instant::now() < deadline {
            for &node in &self.nodes {
                let write = self.call_with(node, &requests["write"], &key, &value).await;
                if !write.is_ok_and(|write| write.is_success()) {
                    continue;
                }

                let read = self.call(node, &requests["read"], &key).await;
                if read.is_ok_and(|read| fields::text(&read, at) == value) {
                    return true;
                }
            }
            sleep(RETRY_PAUSE).await;
        }
        false
    }

    async fn try_driver(&self, pool: &Pool, line: &str) -> anyhow::Result<()> {
        let command = words::split(line).context("the driver's command has an unclosed quote")?;
        let addresses: Vec<_> =
            self.nodes.iter().map(|node| self.topology.nodes[node].client).collect();

        let tried = driver::write_and_read(pool, &command, &addresses, READY_WITHIN).await?;
        tried.map_err(|driver::Defect { problem, log }| {
            let last_line = log.lines().next_back().map(|line| format!("\n  | {line}"));
            anyhow!(
                "the driver does not work with your store yet: {problem}{}",
                last_line.unwrap_or_default()
            )
        })
    }

    /// Finds out how to interpret the responses to reads and writes. Returns the leader, if it is
    /// the only node that accepts writes.
    async fn inspect_requests(&self, target: &mut Json) -> Result<Option<NodeId>, Unfinished> {
        let success = self.write_anywhere(&target[self.key]).await?;
        target[self.key]["read"]["value"] = json!(success.value);

        if let Ok(missing) = self.call(success.node, &target[self.key]["read"], "splitbrain0").await
            && missing.status != 404
            && let Some(matcher) = absence(&missing, &success.value)
        {
            target[self.key]["read"]["absent"] = matcher;
        }

        let refusals = self.refusals(&target[self.key], &success).await;
        if refusals.is_empty() {
            return Ok(None);
        }
        if refusals.iter().all(|refusal| [307, 308].contains(&refusal.status)) {
            target["redirect"] = json!("location");
        } else if let Some(matcher) = followers::matcher(&refusals, &success.response) {
            if matcher["code"] == "MOVED" {
                target["redirect"] = json!("/error");
            }
            target["fails"] = json!([matcher]);
        } else {
            return Ok(None);
        }
        Ok((refusals.len() + 1 == self.nodes.len()).then_some(success.node))
    }

    /// Writes the [`MARKER`] at each node in turn, until one of them returns it. Each node gets its
    /// own key, so that we know whose write it was.
    async fn write_anywhere(&self, requests: &Json) -> Result<Success, Unfinished> {
        let deadline = Instant::now() + READY_WITHIN;
        loop {
            let mut report = "no node returned the value that we sent it".to_string();
            let mut key = "write";

            for &node in &self.nodes {
                let name = format!("splitbrain{}", node.0);
                let write = self.call(node, &requests["write"], &name).await;
                let read = self.call(node, &requests["read"], &name).await;
                report += &format!(
                    "\n  {node}: the write of {MARKER} got {}, and the read got {}",
                    quote(&write),
                    quote(&read)
                );

                let Some(response) = write.ok().filter(Response::is_success) else { continue };
                key = "read";
                if let Some(value) = read.ok().as_ref().and_then(find_marker) {
                    return Ok(Success { node, response, value });
                }
            }

            if Instant::now() >= deadline {
                return Err(Unfinished { key, error: anyhow!(report) });
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Writes at the other nodes, and returns the responses to the writes that took no effect.
    async fn refusals(&self, requests: &Json, success: &Success) -> Vec<Response> {
        sleep(SETTLE).await;
        let mut sent = Vec::new();
        for &node in self.nodes.iter().filter(|node| **node != success.node) {
            let key = format!("splitbrain1{}", node.0);
            if let Ok(response) = self.call(node, &requests["write"], &key).await {
                sent.push((node, key, response));
            }
        }

        sleep(SETTLE).await;
        let mut refusals = Vec::new();
        for (node, key, response) in sent {
            let mut is_absent = true;
            for reader in [node, success.node] {
                let read = self.call(reader, &requests["read"], &key).await;
                is_absent &= read.is_ok_and(|read| find_marker(&read).is_none());
            }
            if is_absent {
                refusals.push(response);
            }
        }
        refusals
    }

    /// Adds the status fields to `target`, once the nodes agree on a leader. If they never do, the
    /// status only tells us that a node is up.
    async fn inspect_status(
        &self,
        target: &mut Json,
        only_writer: Option<NodeId>,
    ) -> Result<(), Unfinished> {
        let Some(request) = target.get("status").cloned() else { return Ok(()) };
        let node_of = &|name: &str| self.topology.node_of(name);

        let deadline = Instant::now() + AGREED_WITHIN;
        while Instant::now() < deadline {
            let mut responses = BTreeMap::new();
            for &node in &self.nodes {
                let status = self.call(node, &request, "").await;
                responses
                    .insert(node, status.map_err(|error| Unfinished { key: "status", error })?);
            }

            if let Some(keys) = (Statuses { responses, node_of, only_writer }).keys() {
                for (key, value) in keys {
                    target[key] = value;
                }
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Sends one of the target's requests to a node. We replace `{key}` with `key`, and any other
    /// placeholder with the [`MARKER`].
    async fn call(&self, node: NodeId, request: &Json, key: &str) -> anyhow::Result<Response> {
        self.call_with(node, request, key, MARKER).await
    }

    /// Like [`Store::call`], with another `{value}`.
    async fn call_with(
        &self,
        node: NodeId,
        request: &Json,
        key: &str,
        value: &str,
    ) -> anyhow::Result<Response> {
        let request: Request = splitbrain_config::from_json(request)?;
        let values = |name: &str| match name {
            "key" => Some(json!(key)),
            "value" => Some(json!(value)),
            _ => Some(json!(MARKER)),
        };
        let response = self.target.send(&request, self.topology, node, &values, TIMEOUT).await;
        response.map_err(|why| anyhow!("{node} did not respond to {}: {why}", request.title()))
    }
}

/// Returns the pointer to the [`MARKER`] in a response.
fn find_marker(read: &Response) -> Option<String> {
    let mut pointers =
        fields::pointers(read).into_iter().flat_map(|at| [at.clone(), at + ":base64"]);
    pointers.find(|at| fields::text(read, at) == MARKER)
}

/// Returns a matcher for the response to a read of a missing key, unless it simply has no `value`.
fn absence(missing: &Response, value: &str) -> Option<Json> {
    let has_error = fields::pointers(missing)
        .iter()
        .any(|at| fields::is_named(at, &["err"]) && !fields::text(missing, at).is_empty());
    if missing.is_success() && !has_error && fields::text(missing, value).is_empty() {
        return None;
    }
    followers::matcher(std::slice::from_ref(missing), &Response::new(200, MARKER.to_string()))
}

fn quote(response: &anyhow::Result<Response>) -> String {
    match response {
        Ok(Response { protocol, status, text, .. }) => {
            let masked = secret::masked(text);
            let words: Vec<&str> = masked.split_whitespace().collect();
            let status =
                if *protocol == Protocol::Http { format!("{status} ") } else { String::new() };
            format!("{status}`{:.150}`", words.join(" "))
        }
        Err(why) => format!("no response ({why})"),
    }
}
