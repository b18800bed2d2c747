//! The suite file that `splitbrain init` writes: a target and no tests, with comments.

use serde_json::{Value as Json, json};
use splitbrain_runner::suite;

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
    &["status", "leader", "id", "role", "leader-roles", "epoch", "applied", "committed"],
    &["set"],
    &["driver", "http", "redirect", "fails"],
];

const HEADER: &str = "\
# Written by `splitbrain init`. docs/reference/keys.md explains every key.
# This suite has no `tests`, so `splitbrain run` uses the standard suite.
";

const CHECK_FAILS: &str = "\
# Please check: followers sent this response, and did not apply the write. If your store can also
# send it for a write that may still take effect, narrow it, or you will see false violations.
";

const ADD_FAILS: &str = "\
# List here the responses that mean the store definitely did nothing, such as
# fails: [{ status: 503, text: not leader }]
";

const ADD_OPERATIONS: &str = "\
# List here what the driver can do besides reads and writes, such as
# can: [compare-and-set]
";

/// Returns the file's text.
pub(super) fn render(target: &Json) -> String {
    let mut paragraphs: Vec<String> =
        PARAGRAPHS.iter().map(|keys| paragraph(target, keys)).collect();
    paragraphs.retain(|paragraph| !paragraph.is_empty());

    let mut body = paragraphs.join("\n");
    if target["driver"].is_string() {
        body += ADD_OPERATIONS;
    } else if target["http"].is_object() && target["fails"].is_null() {
        body += ADD_FAILS;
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

fn paragraph(target: &Json, keys: &[&str]) -> String {
    let mut text = String::new();
    for &key in keys.iter().filter(|key| !target[**key].is_null()) {
        if key == "fails" {
            text += CHECK_FAILS;
        }
        text += &suite::write(&json!({ key: target[key] }), &[]);
    }
    text
}

/// Returns the number of the first line in `text` that has this key.
pub(super) fn line_of(text: &str, key: &str) -> usize {
    let prefix = format!("{key}:");
    1 + text.lines().position(|line| line.trim_start().starts_with(&prefix)).unwrap_or(0)
}
