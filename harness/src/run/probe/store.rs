//! Completes the description of an HTTP store for `splitbrain init`: starts the store once, writes
//! and reads a value, and searches the responses for the fields that the harness needs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::{Value as Json, json};
use splitbrain_reports::record::Role;
use splitbrain_workloads::seed::Seed;
use tokio::sync::{oneshot, watch};

use crate::config::usage::usage;
use crate::results::directory::SuiteDirectory;
use crate::run::RunContext;
use crate::run::batch::{Targets, listener};
use crate::run::by_hand::interactive::{Endpoint, serve};
use crate::run::pool::Pool;
use crate::store::client::exchange::send;
use crate::store::client::http;
use crate::store::description::Description;
use crate::store::description::request::{Request, Response};
use crate::store::{self, role, template};
use crate::suite::plan::PlannedRun;
use crate::suite::{self, plan};

/// The value to write. It is unlikely to occur in a response for another reason.
const MARKER: i64 = 774_411;

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The time that the nodes get to elect a leader and accept writes.
const READY_WITHIN: Duration = Duration::from_secs(15);

/// Each status key of a description, with substrings of the names that stores use for that field.
const STATUS_FIELDS: [(&str, &[&str]); 5] = [
    ("leader", &["leader", "primary"]),
    ("role", &["role", "state"]),
    ("epoch", &["term", "epoch"]),
    ("applied", &["applied"]),
    ("committed", &["commit"]),
];

/// Each key of the description that was searched for, with its JSON pointer if it was found.
pub type Pointers = Vec<(&'static str, Option<String>)>;

/// Starts the store that `target` describes, and adds the JSON pointers that it finds to `target`.
pub fn probe(pool: &Pool, target: &mut Json) -> anyhow::Result<Pointers> {
    let kinds = store::kinds()?;
    let suite = suite::parse("suite.yaml", &first_suite(target), &kinds)?;
    let plan = plan::expand(&suite, &kinds, Seed(1), None).map_err(usage)?.swap_remove(0);
    let plan = PlannedRun { faults: Vec::new(), ..plan };
    let targets = Targets::open(std::slice::from_ref(&plan), 1)?;
    let directory = tempfile::TempDir::with_prefix("splitbrain-init-");
    let mut directory = directory.context("cannot create a temporary directory")?;
    let (stop, interrupt) = watch::channel(false);
    let context = RunContext {
        target: targets.of(&plan).0.clone(),
        processes: pool.worker().clone(),
        directory: SuiteDirectory::at(directory.path()).run("init"),
        listener: listener(Arc::new(())),
        interrupt,
        prompt: None,
    };
    let (ready, endpoints) = oneshot::channel();
    let cluster = serve(&plan, context, Box::new(|nodes| drop(ready.send(nodes.to_vec()))));
    let inspection = async {
        let pointers = async { inspect(target, &endpoints.await?).await }.await;
        stop.send_replace(true);
        pointers
    };
    let (served, pointers) = pool.block_on(async { tokio::join!(cluster, inspection) })?;
    // The error refers to logs in the directory.
    directory.disable_cleanup(served.is_err());
    served.context("the store did not start")?;
    pointers
}

async fn inspect(target: &mut Json, nodes: &[Endpoint]) -> anyhow::Result<Pointers> {
    if target.get("like").is_some() {
        return Ok(Pointers::new());
    }
    let client = http::client(TIMEOUT, &Description::default())?;
    let node = nodes.iter().find(|node| node.is_leader).or(nodes.first());
    let node = node.context("there is no node")?;
    let call = async |node: &Endpoint, request: &Json, key: &str| -> anyhow::Result<Response> {
        let base = format!("http://{}", node.address);
        let request: Request = crate::config::from_json(request).map_err(anyhow::Error::msg)?;
        let values =
            |name: &str| Some(if name == "key" { json!(key) } else { json!(MARKER.to_string()) });
        let built = request.build(&client, (&base, &Default::default()), &values, TIMEOUT);
        let response = send(built.context("there is no request")?).await;
        response.map_err(|outcome| anyhow::anyhow!("{} got no answer: {outcome:?}", node.name))
    };
    let is_marker = |value: &Json| template::plain(value).trim() == MARKER.to_string();
    let deadline = Instant::now() + READY_WITHIN;
    let value = loop {
        let write = call(node, &target["http"]["write"], "splitbrain").await?;
        let read = call(node, &target["http"]["read"], "splitbrain").await?;
        let whole_body = is_marker(&read.find("")).then(String::new);
        if let Some(pointer) = whole_body.or_else(|| find(&read.json, &|_, value| is_marker(value)))
        {
            break pointer;
        }
        anyhow::ensure!(
            Instant::now() < deadline,
            "{MARKER} was written, and this was read: {:.300}\nThe answer to the write was {}: {:.300}",
            read.text,
            write.status,
            write.text
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    let missing = call(node, &target["http"]["read"], "splitbrain-none").await?;
    target["http"]["read"]["value"] = json!(value);
    let mut pointers = vec![("value", Some(value))];
    let error = find(&missing.json, &|key, value| value.is_string() && key.contains("err"));
    if let Some(pointer) = error.filter(|_| missing.status != 404) {
        let message = template::plain(&missing.find(&pointer));
        pointers.push(("absent", Some(format!("{pointer}: {message}"))));
        target["http"]["read"]["absent"] = json!({ pointer: message });
    }
    if target["status"].is_object() {
        let status = call(node, &target["status"], "").await?.json;
        let fields = STATUS_FIELDS.map(|(field, names)| {
            let is_named = |key: &str| names.iter().any(|name| key.to_lowercase().contains(name));
            (field, find(&status, &|key, value| !value.is_object() && is_named(key)))
        });
        let mut all_lead = nodes.len() > 1;
        for node in nodes {
            let status = call(node, &target["status"], "").await.unwrap_or_default();
            let roles = fields.iter().filter(|(field, _)| ["leader", "role"].contains(field));
            let mut roles =
                roles.filter_map(|(_, at)| Some(template::plain(&status.find(at.as_ref()?))));
            all_lead &= roles.any(|text| text == node.name || role::of(&text, &[]) == Role::Leader);
        }
        if all_lead {
            target["leaders"] = json!("many");
            return Ok(pointers);
        }
        for (field, pointer) in fields {
            if let Some(pointer) = &pointer {
                target[field] = json!(pointer);
            }
            pointers.push((field, pointer));
        }
    }
    Ok(pointers)
}

/// Returns the JSON pointer of the first entry whose key and value match. Direct children win over
/// nested ones.
fn find(json: &Json, matches: &dyn Fn(&str, &Json) -> bool) -> Option<String> {
    let children: Vec<(String, &Json)> = match json {
        Json::Object(map) => map.iter().map(|(key, value)| (key.clone(), value)).collect(),
        Json::Array(items) => (0..).zip(items).map(|(i, item)| (format!("{i}"), item)).collect(),
        _ => return None,
    };
    let direct = children.iter().find(|(key, value)| matches(key, value));
    direct.map(|(key, _)| format!("/{key}")).or_else(|| {
        children.iter().find_map(|(key, value)| Some(format!("/{key}{}", find(value, matches)?)))
    })
}

/// Returns a suite for `target` with a run without faults, one with kills and one with a partition.
pub fn first_suite(target: &Json) -> String {
    let keys = "like compose services client-port run nodes leaders status leader role epoch applied committed";
    let line = |key: &str| Some(format!("  {key}: {}\n", target.get(key)?));
    let requests = target["http"].as_object().into_iter().flatten();
    let requests = requests.map(|(op, request)| format!("    {op}: {request}\n"));
    let lines = keys
        .split(' ')
        .filter_map(line)
        .chain(target.get("http").map(|_| "  http:\n".to_string()))
        .chain(requests);
    let partition = match target["nodes"] == 1 {
        // One node has no links to cut.
        true => "",
        false => {
            "  - name: node-cut-off\n    \
             workload: { register: { compare-and-sets: 0 } }\n    \
             faults: [{ partition: { isolate: random, at: 3s, for: 4s } }]\n"
        }
    };
    let consistency = match target["leaders"] == "many" {
        true => "consistency: eventual\n",
        false => "",
    };
    format!(
        "# Written by `splitbrain init`. docs/targets.md explains every key of `target`.\n\
         # `splitbrain schema --help` says how an editor completes and checks them.\n\
         suite: first\n\
         target:\n{}  \
         # List here what the store answers when it has certainly done nothing, such as\n  \
         # fails: [{{ status: 503, text: not leader }}]\n\
         {consistency}defaults: {{ clients: 9, rate: 200, duration: 10s, timeout: 1s }}\n\
         runs:\n  \
         - name: nothing-breaks\n    \
         workload: {{ register: {{ compare-and-sets: 0 }} }}\n  \
         - name: nodes-killed\n    \
         workload: {{ register: {{ compare-and-sets: 0 }} }}\n    \
         faults: [{{ kill: {{ node: random, every: 3s, for: 1s }} }}]\n{partition}",
        lines.collect::<String>()
    )
}
