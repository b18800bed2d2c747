//! The suite file that `splitbrain init` writes: a target and no tests, with comments.

use serde_json::{Value as Json, json};
use splitbrain_runner::suite;
use splitbrain_targets::description::Protocol;

/// The target's keys, in the order and the paragraphs in which a person would write them.
const PARAGRAPHS: [&[&str]; 4] = [
    &[
        "like",
        "compose",
        "containers",
        "dependencies",
        "client-port",
        "run",
        "ports",
        "one-by-one",
        "nodes",
        "leaders",
    ],
    &[
        "status",
        "leader",
        "id",
        "role",
        "leader-roles",
        "epoch",
        "applied",
        "committed",
        "lag",
        "invariants",
    ],
    &["set"],
    &[
        "driver",
        "can",
        "proto",
        "http",
        "resp",
        "grpc",
        "headers",
        "login",
        "tls",
        "consistency",
        "once",
        "seen",
        "ok",
        "reason",
        "no-replica",
        "redirect",
        "routing",
        "fails",
    ],
];

const HEADER: &str = "\
# Written by `splitbrain init`. docs/reference/keys.md explains every key.
# This suite has no `tests`, so `splitbrain run` uses the standard suite.
";

const CHECK_FAILS: &str = "\
# Please check: these responses must mean that a write was not applied. If your store can also send
# one for a write that may still take effect, narrow it, or you will see false violations.
";

const ADD_FAILS: &str = "\
# List here the responses that mean the store definitely did nothing, such as
";

const SIZES: &str = "# The cluster sizes at which your store works, the usual one first.\n";

const ADD_OPERATIONS: &str = "\
# List here what the driver can do besides reads and writes, such as
# can: [compare-and-set]
# Faults can aim at the leader if the driver returns each node's status:
# status: { driver: status }
# leader: /leader
";

/// Returns the file's text.
pub(super) fn render(target: &Json) -> String {
    let mut paragraphs: Vec<String> =
        PARAGRAPHS.iter().map(|keys| paragraph(target, keys)).collect();
    paragraphs.retain(|paragraph| !paragraph.is_empty());

    let mut body = paragraphs.join("\n");
    if target["driver"].is_string() && target["can"].is_null() {
        body += ADD_OPERATIONS;
    } else if let Some(protocol) = protocol_of(target).filter(|_| target["fails"].is_null()) {
        let example = match protocol {
            Protocol::Http => "status: 503, text: not leader",
            Protocol::Resp => "code: READONLY",
            Protocol::Grpc => "code: UNAVAILABLE, text: not leader",
        };
        body += &format!("{ADD_FAILS}# fails: [{{ {example} }}]\n");
    }

    if let Some(sizes) = target["explore"]["guarantees"][0]["nodes"].as_array() {
        let sizes: Vec<String> = sizes.iter().map(Json::to_string).collect();
        body += &format!("\n{SIZES}explore: {{ guarantees: [nodes: [{}]] }}\n", sizes.join(", "));
    }

    // Nodes that have not joined each other look the same, so only the user can weaken the guarantee.
    let level = if target["leaders"] == "many" { "# consistency: eventual\n" } else { "" };
    let mut text = format!("{HEADER}suite: standard\n{level}target:\n");
    for line in body.lines() {
        text += format!("  {line}").trim_end();
        text.push('\n');
    }
    text
}

/// Returns the protocol of a target's operations, unless a driver sends them.
pub(super) fn protocol_of(target: &Json) -> Option<Protocol> {
    Protocol::ALL.into_iter().find(|protocol| target[protocol.key()].is_object())
}

fn paragraph(target: &Json, keys: &[&str]) -> String {
    let mut text = String::new();
    for &key in keys.iter().filter(|key| !target[**key].is_null()) {
        if key == "fails" {
            text += CHECK_FAILS;
        }
        text += &suite::write(&json!({ key: with_short_commands(key, &target[key]) }), &[]);
    }
    text
}

/// Writes an operation that is only a command as that command.
fn with_short_commands(key: &str, value: &Json) -> Json {
    let mut value = value.clone();
    for request in
        value.as_object_mut().filter(|_| key == "resp").into_iter().flat_map(|it| it.values_mut())
    {
        let command = request["resp"].clone();
        if [json!({ "resp": command }), json!({ "resp": command, "value": "" })].contains(request) {
            *request = command;
        }
    }
    value
}

/// Returns the number of the first line in `text` that has this key.
pub(super) fn line_of(text: &str, key: &str) -> Option<usize> {
    let prefix = format!("{key}:");
    Some(1 + text.lines().position(|line| line.trim_start().starts_with(&prefix))?)
}
