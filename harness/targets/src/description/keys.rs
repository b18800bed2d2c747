//! Assigns a scope to each key in a target description. The scope determines which placeholders the
//! key can use.
//!
//! For example, `run` is expanded once per node, so it can use `{client}`. A client's `read`
//! request is expanded once per operation, so it can use `{key}`.
//!
//! [`scope`] decides this for every key. A key that it doesn't list can only use settings, so no
//! placeholder is silently ignored.

use serde_json::Value as Json;
use splitbrain_history::operation::OpKind;

/// The context in which a template is expanded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Not expanded: documentation, or a patch that is checked after it is applied.
    Prose,
    /// A setting's value.
    Setting,
    /// Expanded once, when the target is opened, except for the listed names, which get values
    /// later.
    Constant(&'static [&'static str]),
    /// A command that runs before any node exists.
    BeforeCluster,
    /// Expanded for one node. The listed names are available too.
    Node(&'static [&'static str]),
    /// A client's request for one kind of operation, or for any if `None`.
    Client(Option<OpKind>),
    /// A transaction's condition or step.
    Step,
    /// An entry in `consistency`.
    Consistency,
}

/// The scope for fault commands.
pub const FAULT: Scope = Scope::Node(&["pid"]);

/// The scope for the user's own workload.
pub const WORKLOAD: Scope = Scope::Node(&["scratch"]);

/// The scope for the user's checks.
pub const CHECK: Scope = Scope::Node(&["run"]);

/// Returns whether this request key holds something that we send to the store.
fn is_sent(key: &str) -> bool {
    ["GET", "POST", "PUT", "PATCH", "DELETE", "resp", "headers", "body", "form"].contains(&key)
}

/// Returns the scope for the string at `path` in a target description, which decides the
/// placeholders that it can use. In the patterns below, `_` is a name or a list index, and `key` is
/// a key within a request.
///
/// `Prose` is not expanded, `Constant` is expanded once with the settings, `Node` for each node,
/// and `Client` for each operation; [`Scope`] explains the others. A list such as `["folder"]`
/// names additional placeholders that are allowed.
pub fn scope(path: &[&str]) -> Scope {
    match path {
        [
            "name" | "like" | "about" | "package" | "install" | "include" | "refuses" | "when",
            ..,
        ]
        | ["conformance" | "copies" | "explore" | "known", ..]
        | ["set", _, "about"] => Scope::Prose,
        ["set", ..] => Scope::Setting,
        ["version" | "check"] => Scope::BeforeCluster,
        ["disk"] => Scope::Constant(&["folder"]),
        ["run" | "first" | "spare" | "console" | "backup" | "driver"]
        | ["sidecars" | "env" | "vars" | "files" | "before" | "after" | "after-each" | "urls", _]
        | ["kinds", _, "run"] => Scope::Node(&[]),
        ["restore", "save"] | ["restore", "before" | "after", _] => Scope::Node(&["backup"]),
        ["restore", "after", _, key, ..] => scope_in_node_request(key, &["timeout-ms", "backup"]),
        ["process" | "paused"] | ["kubernetes", "url"] => Scope::Node(&[]),
        // Fault commands are like `Node`, plus `{pid}`.
        ["start" | "kill" | "pause" | "resume" | "logs"]
        | ["tasks", _, "steps", _]
        | ["tasks", _, "observe"] => FAULT,
        ["tasks", _, "steps", _, "command"] | ["tasks", _, "observe", "command"] => {
            Scope::Node(&["timeout-ms", "pid"])
        }
        ["add" | "promote-learner" | "remove", key, ..] => {
            scope_in_node_request(key, &["timeout-ms", "member"])
        }
        ["owner", key, ..] => scope_in_node_request(key, &["timeout-ms", "key"]),
        ["ready" | "status" | "promote" | "members", key, ..]
        | ["after" | "after-each", _, key, ..]
        | ["tasks", _, "steps", _, key, ..]
        | ["tasks", _, "observe", key, ..]
        | ["kinds", _, "ready" | "status", key, ..] => scope_in_node_request(key, &["timeout-ms"]),
        ["http" | "resp" | "grpc", kind, "create" | "prepare", key, ..]
        | ["http" | "resp" | "grpc", kind, key, ..] => {
            scope_in_client_request(key, serde_json::from_value(Json::from(*kind)).ok())
        }
        ["resp", kind] => {
            scope_in_client_request("resp", serde_json::from_value(Json::from(*kind)).ok())
        }
        ["login", key, ..] => scope_in_client_request(key, None),
        ["headers", _] => Scope::Client(None),
        ["consistency", ..] => Scope::Consistency,
        _ => Scope::Constant(&[]),
    }
}

/// Returns the scope for a key in a probe or an administrative request. `more` lists additional
/// placeholders that it can use.
fn scope_in_node_request(key: &str, more: &'static [&'static str]) -> Scope {
    if is_sent(key) || ["command", "log"].contains(&key) {
        Scope::Node(more)
    } else {
        Scope::Constant(&[])
    }
}

/// Returns the scope for a key in a client's request for this kind of operation.
fn scope_in_client_request(key: &str, kind: Option<OpKind>) -> Scope {
    match key {
        "value" | "values" | "context" | "token" | "holder" | "results" => Scope::Client(kind),
        "condition" | "missing" | "steps" => Scope::Step,
        key if is_sent(key) => Scope::Client(kind),
        _ => Scope::Constant(&[]),
    }
}

/// Returns the scope for the keys (rather than the values) in the map at `path`. Keys only share
/// their values' scope inside JSON that we send to the store.
fn scope_of_keys(path: &[&str]) -> Scope {
    let is_json = |key: &&str| ["body", "condition", "missing", "steps"].contains(key);
    match scope(path) {
        Scope::Prose => Scope::Prose,
        scope if path.iter().any(is_json) => scope,
        _ => Scope::Constant(&[]),
    }
}

/// Returns whether the string at `path`, which has this `scope`, is a command line.
pub(crate) fn is_command_line(path: &[&str], scope: Scope) -> bool {
    let is_data = matches!(path, ["env" | "vars" | "files" | "kubernetes", ..] | [.., "log"])
        || path.iter().any(|key| is_sent(key));
    matches!(scope, Scope::Node(_) | Scope::BeforeCluster) && !is_data
}

/// Calls `visit` for every string in a target description, including map keys.
pub fn visit(description: &mut Json, visit: &mut dyn FnMut(&[&str], Scope, &mut String)) {
    visit_at(&[], description, visit);
}

fn visit_at(path: &[&str], json: &mut Json, visit: &mut dyn FnMut(&[&str], Scope, &mut String)) {
    // A service has its own placeholders.
    if matches!(path, ["services", _]) {
        return;
    }

    match json {
        Json::String(text) => visit(path, scope(path), text),
        Json::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                visit_at(&[path, &[&index.to_string()]].concat(), item, visit);
            }
        }
        Json::Object(map) => {
            for (mut key, mut value) in std::mem::take(map) {
                visit_at(&[path, &[&key]].concat(), &mut value, visit);
                visit(path, scope_of_keys(path), &mut key);
                map.insert(key, value);
            }
        }
        _ => {}
    }
}
