//! The scope of each key of a description, which determines the placeholders that it can have.
//!
//! [`scope`] decides this for every key. An unlisted key can have only settings, so no placeholder
//! is silently ignored.

use serde_json::Value as Json;
use splitbrain_history::operation::OpKind;

use super::services;

/// The context in which a template is expanded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Not expanded: documentation, or a patch that is checked after it is applied.
    Prose,
    /// The value of a setting.
    Setting,
    /// Expanded once, when the target is opened, except for the listed names, which get values
    /// later.
    Constant(&'static [&'static str]),
    /// A command that runs before any node exists.
    BeforeCluster,
    /// Expanded for one node, with the listed names in addition.
    Node(&'static [&'static str]),
    /// A client's request for one kind of operation, or for any if `None`.
    Client(Option<OpKind>),
    /// A condition or a step of a transaction.
    Step,
    /// An entry of `consistency`.
    Consistency,
}

/// The scope of the commands of faults.
pub const FAULT: Scope = Scope::Node(&["pid"]);

/// The scope of the user's own workload.
pub const WORKLOAD: Scope = Scope::Node(&["scratch"]);

/// The scope of the user's checks.
pub const CHECK: Scope = Scope::Node(&["run"]);

/// Returns whether a key of a request holds a part of what is sent over HTTP.
fn is_sent(key: &str) -> bool {
    ["GET", "POST", "PUT", "PATCH", "DELETE", "headers", "body", "form"].contains(&key)
}

/// Returns the scope of the string at a path of keys in a description, which decides the placeholders that
/// it can have. In the patterns, `_` is a name or a position in a list, and `key` is a key of a request.
///
/// `Prose` is not expanded, `Constant` is expanded once with the settings, `Node` for each node, and
/// `Client` for each operation; [`Scope`] explains the others. A list such as `["folder"]` has further
/// placeholders that are allowed.
pub fn scope(path: &[&str]) -> Scope {
    match path {
        [
            "name" | "like" | "about" | "package" | "install" | "include" | "refuses" | "when",
            ..,
        ]
        | ["conformance" | "copies" | "explore", ..]
        | ["set", _, "about"] => Scope::Prose,
        ["set", ..] => Scope::Setting,
        ["version" | "check"] => Scope::BeforeCluster,
        ["disk"] => Scope::Constant(&["folder"]),
        ["run" | "first" | "spare" | "console" | "backup" | "driver"]
        | ["sidecars" | "env" | "vars" | "files" | "before" | "after" | "after-each" | "urls", _]
        | ["tasks", _, "steps", _]
        | ["tasks", _, "observe"]
        | ["services" | "kinds", _, "run"] => Scope::Node(&[]),
        ["process" | "paused"] | ["kubernetes", "url"] => Scope::Node(&[]),
        // The commands of faults: like `Node`, with `{pid}` in addition.
        ["start" | "kill" | "pause" | "resume" | "logs"] => FAULT,
        ["add" | "promote-learner" | "remove", key, ..] => {
            scope_in_node_request(key, &["timeout-ms", "member"])
        }
        ["owner", key, ..] => scope_in_node_request(key, &["timeout-ms", "key"]),
        ["ready" | "status" | "promote" | "members", key, ..]
        | ["after" | "after-each", _, key, ..]
        | ["tasks", _, "steps", _, key, ..]
        | ["tasks", _, "observe", key, ..]
        | ["kinds", _, "ready" | "status", key, ..]
        | ["services", _, "ready", key, ..] => scope_in_node_request(key, &["timeout-ms"]),
        ["http", kind, "create", key, ..] | ["http", kind, key, ..] => {
            scope_in_client_request(key, serde_json::from_value(Json::from(*kind)).ok())
        }
        ["login", key, ..] => scope_in_client_request(key, None),
        ["headers", _] => Scope::Client(None),
        ["consistency", ..] => Scope::Consistency,
        _ => Scope::Constant(&[]),
    }
}

/// Returns the scope of a key of a probe or an administrative request, which can also have `more` names.
fn scope_in_node_request(key: &str, more: &'static [&'static str]) -> Scope {
    if is_sent(key) || ["command", "log"].contains(&key) {
        Scope::Node(more)
    } else {
        Scope::Constant(&[])
    }
}

/// Returns the scope of a key of a client's request for a kind of operation.
fn scope_in_client_request(key: &str, kind: Option<OpKind>) -> Scope {
    match key {
        "value" | "values" | "context" | "token" | "holder" | "results" => Scope::Client(kind),
        "condition" | "missing" | "steps" => Scope::Step,
        key if is_sent(key) => Scope::Client(kind),
        _ => Scope::Constant(&[]),
    }
}

/// Returns the scope of the keys of the map at a path. Only keys in JSON that is sent share the
/// scope of their values.
fn scope_of_keys(path: &[&str]) -> Scope {
    let is_json = |key: &&str| ["body", "condition", "missing", "steps"].contains(key);
    match scope(path) {
        Scope::Prose => Scope::Prose,
        scope if path.iter().any(is_json) => scope,
        _ => Scope::Constant(&[]),
    }
}

/// Returns whether the string at a path, which has this scope, is a command line.
pub(crate) fn is_command_line(path: &[&str], scope: Scope) -> bool {
    let is_data = matches!(path, ["env" | "vars" | "files" | "kubernetes", ..] | [.., "log"])
        || path.iter().any(|key| is_sent(key));
    matches!(scope, Scope::Node(_) | Scope::BeforeCluster) && !is_data
}

/// Calls `visit` for every string of a description, including the keys of maps.
pub fn visit(description: &mut Json, visit: &mut dyn FnMut(&[&str], Scope, &mut String)) {
    visit_at(&[], description, visit);
}

fn visit_at(path: &[&str], json: &mut Json, visit: &mut dyn FnMut(&[&str], Scope, &mut String)) {
    // A service that is a target has placeholders of its own.
    if matches!(path, ["services", name] if name.parse::<usize>().is_err())
        && services::is_target(json)
    {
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
