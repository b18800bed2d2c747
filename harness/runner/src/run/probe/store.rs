//! Fills in a target description for `splitbrain init`. We start the store once, write and read a
//! value, and search the responses for the fields that the harness needs.
//!
//! For example, if we write 774411 and the read returns `{"node": {"value": 774411}}`, the value's
//! pointer is `/node/value`.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::{Value as Json, json};
use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::Role;
use splitbrain_targets::client::exchange::send;
use splitbrain_targets::client::http;
use splitbrain_targets::description::{Description, Request, Response};
use splitbrain_targets::{role, template};

use super::{cluster, driver};
use crate::run::by_hand::interactive::Endpoint;
use crate::run::pool::Pool;
use crate::suite;
use crate::suite::plan::{self, PlannedRun};

/// The value to write. It's unlikely to appear in a response by coincidence.
const MARKER: i64 = 774_411;

/// The request timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long the nodes get to elect a leader and accept writes.
const READY_WITHIN: Duration = Duration::from_secs(15);

/// Each status key in a target, with substrings that stores commonly use in that field's name.
const STATUS_FIELDS: [(&str, &[&str]); 5] = [
    ("leader", &["leader", "primary"]),
    ("role", &["role", "state"]),
    ("epoch", &["term", "epoch"]),
    ("applied", &["applied"]),
    ("committed", &["commit"]),
];

/// Each target key that we searched for, with its JSON pointer if we found one.
pub type Pointers = Vec<(&'static str, Option<String>)>;

/// What a probe found out.
#[derive(Default)]
pub struct Findings {
    /// The HTTP response fields that we searched for.
    pub pointers: Pointers,
    /// Why the target's driver could not write and read a key; `None` if it could, or if there is no driver.
    pub driver_error: Option<String>,
}

/// Fills in the `target` description for `splitbrain init`. Starts the store, locates the read
/// value and the status fields in its responses, and adds those JSON pointers to `target`. If the
/// target has a driver, we try that instead of HTTP reads.
pub fn probe(pool: &Pool, target: &mut Json) -> anyhow::Result<Findings> {
    let plan = plan_without_faults(target)?;
    cluster::with_running(pool, &plan, async |_, nodes| inspect(pool, target, nodes).await)
}

/// Returns the first run in `target`'s [`first_suite`], without its faults.
fn plan_without_faults(target: &Json) -> anyhow::Result<PlannedRun> {
    let kinds = splitbrain_targets::kinds()?;
    let suite = suite::parse("suite.yaml", &first_suite(target), &kinds)?;
    let plan = plan::expand(&suite, &kinds, Seed(1), None).map_err(usage)?.swap_remove(0);
    Ok(PlannedRun { faults: Vec::new(), ..plan })
}

/// Searches the running `nodes`' responses for pointers, and adds them to `target`.
async fn inspect(pool: &Pool, target: &mut Json, nodes: &[Endpoint]) -> anyhow::Result<Findings> {
    let mut findings = Findings::default();
    if target.get("like").is_some() {
        return Ok(findings);
    }

    let client = http::client(TIMEOUT, &Description::default())?;
    let leader = nodes.iter().find(|node| node.is_leader);
    let node = leader.or(nodes.first()).context("there is no node")?;

    match target["driver"].as_str() {
        Some(line) => {
            let command =
                shlex::split(line).context("the driver's command has an unclosed quote")?;
            let addresses: Vec<_> = nodes.iter().map(|node| node.address).collect();
            let tried = driver::write_and_read(pool, &command, &addresses, READY_WITHIN).await?;
            findings.driver_error = tried.err();
        }
        None => findings.pointers = inspect_reads(&client, node, target).await?,
    }

    if target["status"].is_object() {
        findings.pointers.extend(inspect_status(&client, node, nodes, target).await?);
    }
    Ok(findings)
}

/// Finds out where a read response holds its value, and how it indicates a missing key.
async fn inspect_reads(
    client: &reqwest::Client,
    node: &Endpoint,
    target: &mut Json,
) -> anyhow::Result<Pointers> {
    let value = find_value_pointer(client, node, target).await?;
    let missing = call(client, node, &target["http"]["read"], "splitbrain-none").await?;
    target["http"]["read"]["value"] = json!(value);
    let mut pointers = vec![("value", Some(value))];

    let error = find(&missing.json, &|key, value| value.is_string() && key.contains("err"));
    if missing.status != 404
        && let Some(pointer) = error
    {
        let message = template::plain(&missing.find(&pointer));
        pointers.push(("absent", Some(format!("{pointer}: {message}"))));
        target["http"]["read"]["absent"] = json!({ pointer: message });
    }
    Ok(pointers)
}

/// Writes the [`MARKER`] and reads it back, retrying while the store gets ready. Returns the JSON
/// pointer to the marker in the read response, or the empty pointer if the marker is the whole
/// body.
async fn find_value_pointer(
    client: &reqwest::Client,
    node: &Endpoint,
    target: &Json,
) -> anyhow::Result<String> {
    let is_marker = |value: &Json| template::plain(value).trim() == MARKER.to_string();
    let deadline = Instant::now() + READY_WITHIN;

    loop {
        let write = call(client, node, &target["http"]["write"], "splitbrain").await?;
        let read = call(client, node, &target["http"]["read"], "splitbrain").await?;
        if is_marker(&read.find("")) {
            return Ok(String::new());
        }
        if let Some(pointer) = find(&read.json, &|_, value| is_marker(value)) {
            return Ok(pointer);
        }

        anyhow::ensure!(
            Instant::now() < deadline,
            "{MARKER} was written, and this was read: {:.300}\nThe response to the write was {}: {:.300}",
            read.text,
            write.status,
            write.text
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Guesses where `node`'s status holds the [`STATUS_FIELDS`], such as the leader and the epoch,
/// based on the field names. Adds the JSON pointers that we find to `target`, and returns them.
///
/// If there are several `nodes` and they all claim to lead, `target` gets `leaders: many` and no
/// pointers.
async fn inspect_status(
    client: &reqwest::Client,
    node: &Endpoint,
    nodes: &[Endpoint],
    target: &mut Json,
) -> anyhow::Result<Pointers> {
    let status = call(client, node, &target["status"], "").await?.json;
    let mut fields = Pointers::new();
    for (field, names) in STATUS_FIELDS {
        let is_named = |key: &str| names.iter().any(|name| key.to_lowercase().contains(name));
        let pointer = find(&status, &|key, value| !value.is_object() && is_named(key));
        fields.push((field, pointer));
    }

    let mut all_lead = nodes.len() > 1;
    for member in nodes {
        let response = call(client, member, &target["status"], "").await.unwrap_or_default();
        all_lead &= claims_to_lead(member, &response, &fields);
    }
    if all_lead {
        target["leaders"] = json!("many");
        return Ok(Pointers::new());
    }

    for (field, pointer) in &fields {
        if let Some(pointer) = pointer {
            target[*field] = json!(pointer);
        }
    }
    Ok(fields)
}

/// Returns whether a node's status says that it's the leader, either by naming itself in `leader`
/// or through its `role`.
fn claims_to_lead(node: &Endpoint, status: &Response, fields: &Pointers) -> bool {
    fields
        .iter()
        .filter(|(field, _)| ["leader", "role"].contains(field))
        .filter_map(|(_, pointer)| pointer.as_ref())
        .map(|pointer| template::plain(&status.find(pointer)))
        .any(|text| text == node.name || role::parse(&text, &[]) == Role::Leader)
}

/// Sends one of the target's requests to a node. We replace `{key}` with `key`, and any other
/// placeholder with the [`MARKER`].
async fn call(
    client: &reqwest::Client,
    node: &Endpoint,
    request: &Json,
    key: &str,
) -> anyhow::Result<Response> {
    let base = format!("http://{}", node.address);
    let request: Request = splitbrain_config::from_json(request).map_err(anyhow::Error::msg)?;
    let values =
        |name: &str| Some(if name == "key" { json!(key) } else { json!(MARKER.to_string()) });
    let built = request.build(client, (&base, &Default::default()), &values, TIMEOUT);

    let response = send(built.context("there is no request")?).await;
    response.map_err(|outcome| anyhow::anyhow!("{} got no response: {outcome:?}", node.name))
}

/// Returns the JSON pointer to the first entry whose key and value match. Direct children take
/// precedence over nested entries.
fn find(json: &Json, matches: &dyn Fn(&str, &Json) -> bool) -> Option<String> {
    let children: Vec<(String, &Json)> = match json {
        Json::Object(map) => map.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Json::Array(items) => (0..).zip(items).map(|(i, item)| (format!("{i}"), item)).collect(),
        _ => return None,
    };

    if let Some((key, _)) = children.iter().find(|(key, value)| matches(key, value)) {
        return Some(pointer_to(key));
    }
    children.iter().find_map(|(key, value)| Some(pointer_to(key) + &find(value, matches)?))
}

/// Returns the JSON pointer to a direct child (RFC 6901).
fn pointer_to(key: &str) -> String {
    format!("/{}", key.replace('~', "~0").replace('/', "~1"))
}

/// Returns a starter suite for `target`, with one fault-free test, one kill test and two partition
/// tests. They don't use compare-and-set, because `splitbrain init` only asks how to read and write
/// a key.
pub fn first_suite(target: &Json) -> String {
    // A few random victims might all be followers, and losing a follower doesn't test much.
    let has_leader = !target["leader"].is_null() && target["leaders"] != "many";
    let victim = if has_leader { "leader" } else { "random" };
    let partition = if target["nodes"] == 1 {
        // One node has no links to cut.
        String::new()
    } else {
        format!(
            "  - name: node-cut-off\n    \
             workload: {{ register: {{ compare-and-sets: 0 }} }}\n    \
             faults: [{{ partition: {{ isolate: {victim}, at: 3s, for: 4s }} }}]\n  \
             # Clients wait longer here, to see how a node responds after its own timeouts.\n  \
             - name: late-answers\n    \
             duration: 16s\n    \
             timeout: 8s\n    \
             workload: {{ register: {{ compare-and-sets: 0 }} }}\n    \
             faults: [{{ partition: {{ isolate: {victim}, at: 2s, for: 12s }} }}]\n"
        )
    };
    let advice = if target["driver"].is_string() {
        "  # List here what the driver can do besides reads and writes, such as\n  \
         # can: [compare-and-set]\n"
    } else {
        "  # List here the responses that mean the store definitely did nothing, such as\n  \
         # fails: [{ status: 503, text: not leader }]\n"
    };
    let consistency = if target["leaders"] == "many" { "consistency: eventual\n" } else { "" };

    format!(
        "# Written by `splitbrain init`. docs/reference/keys.md explains every key.\n\
         # `splitbrain schema --help` says how an editor completes and checks them.\n\
         suite: first\n\
         target:\n{}{advice}\
         {consistency}defaults: {{ clients: 9, rate: 200, duration: 10s, timeout: 1s }}\n\
         tests:\n  \
         - name: nothing-breaks\n    \
         workload: {{ register: {{ compare-and-sets: 0 }} }}\n  \
         - name: nodes-killed\n    \
         workload: {{ register: {{ compare-and-sets: 0 }} }}\n    \
         faults: [{{ kill: {{ node: {victim}, every: 3s, for: 1s }} }}]\n{partition}",
        target_as_yaml(target)
    )
}

/// Returns the lines below `target:` in a suite. The values are written as JSON, which is valid YAML.
fn target_as_yaml(target: &Json) -> String {
    let keys = "like compose services dependencies client-port run driver nodes leaders status leader role epoch applied committed";

    let mut yaml = String::new();
    for key in keys.split(' ') {
        if let Some(value) = target.get(key) {
            yaml += &format!("  {key}: {value}\n");
        }
    }

    if let Some(http) = target.get("http") {
        yaml += "  http:\n";
        for (op, request) in http.as_object().into_iter().flatten() {
            yaml += &format!("    {op}: {request}\n");
        }
    }
    yaml
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pointer_leads_to_a_key_with_a_slash() {
        let answer = serde_json::json!({ "keys": { "/a~b": 7 } });
        let pointer = find(&answer, &|_, value| value == 7).unwrap();
        assert_eq!(answer.pointer(&pointer), Some(&Json::from(7)));
    }
}
