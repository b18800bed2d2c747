//! Compares a target's calls with the store's services, before we send any.
//!
//! For example, a pointer to `/kv/0/value` would find nothing in a response that has `kvs`, and every key
//! would seem absent.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value as Json;

use super::Schema;
use crate::description::{Description, Request};
use crate::template;

/// A call that the store's services don't have, or services that we can't learn.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct CallMistake {
    /// The target key to correct, such as `read` or `proto`.
    pub key: String,
    why: String,
}

impl CallMistake {
    pub(crate) fn new(key: &str, why: impl std::fmt::Display) -> CallMistake {
        CallMistake { key: key.to_string(), why: format!("{why:#}") }
    }
}

/// Compares a target's calls with its `.proto` file, if it names one.
pub fn check_proto(description: &Description) -> Result<(), CallMistake> {
    let Some(file) = &description.client.proto else { return Ok(()) };
    Schema::compile(file.as_ref()).map_err(|why| CallMistake::new("proto", why))?.check(description)
}

impl Schema {
    /// Fails at the first method or field that the store does not have.
    pub(crate) fn check(&self, description: &Description) -> Result<(), CallMistake> {
        for (path, request) in description.requests() {
            let parts = [Some(request), request.create.as_deref(), request.prepare.as_deref()];
            for part in parts.into_iter().flatten() {
                let checked = self.check_request(part);
                let checked = checked.with_context(|| format!("in `{}`", path.join(".")));
                checked.map_err(|why| CallMistake::new(path[path.len() - 1], why))?;
            }
        }
        self.check_status(description).map_err(|why| CallMistake::new("status", why))
    }

    fn check_status(&self, description: &Description) -> Result<()> {
        let status = &description.status;
        let call = status.request.as_ref().filter(|_| status.replicas.is_none());
        let Some(call) = call.and_then(|request| request.call.as_ref()) else { return Ok(()) };
        let output = self.method(call)?.output();
        let pointers = [
            &status.leader,
            &status.role,
            &status.id,
            &status.epoch,
            &status.applied,
            &status.committed,
        ];
        pointers.into_iter().flatten().try_for_each(|pointer| check_pointer(&output, pointer))
    }

    fn check_request(&self, request: &Request) -> Result<()> {
        let Some(call) = &request.call else { return Ok(()) };
        let method = self.method(call)?;
        if let Some(body) = &request.body {
            check_message(&method.input(), body, request)?;
        }

        // A watch sees a stream's messages one by one. Any other request sees a list of them.
        let is_list = method.is_server_streaming() && request.revision.is_none();
        for pointer in pointers(request) {
            let in_message = match pointer.trim_start_matches('/').split_once('/') {
                Some((_, rest)) if is_list => rest,
                None if is_list => "",
                _ => &pointer,
            };
            check_pointer(&method.output(), in_message)?;
        }
        Ok(())
    }
}

/// Returns a request's pointers into a successful response.
fn pointers(request: &Request) -> Vec<String> {
    let Request { values, next, version, context, token, holder, results, compacted, .. } = request;
    let own = [values, next, version, context, token, holder, results, compacted];
    let mut pointers: Vec<String> = own.into_iter().flatten().cloned().collect();

    let item = results.as_ref().map(|results| format!("{results}/0")).unwrap_or_default();
    let in_item = [&request.value, &request.key, &request.revision, &request.offset];
    pointers.extend(in_item.into_iter().flatten().map(|pointer| format!("{item}{pointer}")));

    let matchers = [&request.ok, &request.done, &request.absent, &request.refused];
    let tested = matchers.into_iter().flat_map(|matcher| matcher.0.keys());
    pointers.extend(tested.filter(|key| !["/code", "/error"].contains(&key.as_str())).cloned());
    pointers.retain(|pointer| pointer.starts_with('/'));
    pointers
}

fn check_pointer(message: &MessageDescriptor, pointer: &str) -> Result<()> {
    let path = pointer.trim_end_matches(":base64");
    let mut names = path.split('/').filter(|name| !name.is_empty());
    let mut message = message.clone();

    while let Some(name) = names.next().filter(|name| *name != "*" && !name.contains('{')) {
        let field = message.get_field_by_name(name).ok_or_else(|| no_field(&message, name));
        let field = field.with_context(|| format!("the pointer `{pointer}`"))?;
        if field.is_list() || field.is_map() {
            names.next();
        }

        match element(&field) {
            Kind::Message(inner) if !has_own_form(&inner) => message = inner,
            _ => break,
        }
    }
    Ok(())
}

/// Checks the template for a message. `request` has the templates for a transaction's parts.
fn check_message(message: &MessageDescriptor, template: &Json, request: &Request) -> Result<()> {
    let Json::Object(entries) = template else {
        let is_filled_later = template.as_str().is_some_and(|text| text.starts_with('{'));
        ensure!(
            is_filled_later || template.is_null(),
            "expected the fields of {}, got {template}",
            message.name()
        );
        return Ok(());
    };

    for (name, value) in entries {
        let field = message.get_field_by_name(name).or(message.get_field_by_json_name(name));
        let field = field.ok_or_else(|| no_field(message, name))?;
        let items: Vec<&Json> = match value {
            Json::Array(items) => items.iter().collect(),
            Json::Object(entries) if field.is_map() => entries.values().collect(),
            _ if value == "{conditions}" => {
                request.condition.iter().chain(&request.missing).collect()
            }
            _ if value == "{then}" || value == "{else}" => request.steps.values().collect(),
            single => vec![single],
        };

        for item in items {
            match element(&field) {
                Kind::Message(inner) if !has_own_form(&inner) => {
                    check_message(&inner, item, request)?
                }
                Kind::Bytes => check_bytes(name, item)?,
                _ => {}
            }
        }
    }
    Ok(())
}

/// Text that happens to be valid Base64 would reach the store as other bytes.
fn check_bytes(field: &str, template: &Json) -> Result<()> {
    let text = template::plain(template);
    let names = template::names(&text);
    let raw = ["key", "prefix", "after", "value", "expect", "holder"];

    if let Some(name) = raw.iter().find(|name| text.contains(&format!("{{{name}}}"))) {
        bail!("the field `{field}` holds bytes, so write `{{{name}:base64}}`");
    }
    let encoded = BASE64.encode(&text);
    ensure!(
        !names.is_empty() || BASE64.decode(&text).is_ok(),
        "the field `{field}` holds bytes, so write `{text}` in Base64: `{encoded}`"
    );
    Ok(())
}

/// Returns the type of a field's value, or of each of its items.
fn element(field: &FieldDescriptor) -> Kind {
    match field.kind() {
        Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
        kind => kind,
    }
}

/// Returns whether a message's JSON differs from its fields, as a timestamp's does.
fn has_own_form(message: &MessageDescriptor) -> bool {
    message.package_name() == "google.protobuf"
}

fn no_field(message: &MessageDescriptor, name: &str) -> anyhow::Error {
    let fields: Vec<String> = message.fields().map(|field| field.name().to_string()).collect();
    let fields = if fields.is_empty() { "none".to_string() } else { fields.join(", ") };
    anyhow!("{} has no field `{name}`; it has {fields}", message.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROTO: &str = r#"syntax = "proto3"; package kv.v1;
        service KV { rpc Get(Key) returns (Pairs); rpc Scan(Key) returns (stream Pairs); }
        message Key { bytes key = 1; repeated Key more = 2; }
        message Pairs { repeated Pair all_pairs = 1; map<string, Pair> named = 2; }
        message Pair { bytes value = 1; }"#;

    fn compile(text: &str) -> Result<Schema> {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("kv.proto"), text).unwrap();
        Schema::compile(&directory.path().join("kv.proto"))
    }

    fn mistake_in(read: &str) -> Option<String> {
        let description = Description::parse(&format!("grpc: {{ read: {{ {read} }} }}")).unwrap();
        compile(PROTO).unwrap().check(&description).err().map(|error| format!("{error:#}"))
    }

    #[test]
    fn a_call_that_matches_its_method_is_accepted() {
        for read in [
            "call: KV/Get, body: { key: '{key:base64}' }, value: '/all_pairs/0/value:base64'",
            "call: kv.v1.KV/Get, body: { more: [{ key: dA== }] }, value: /named/a/value",
            "call: KV/Scan, values: '/*/all_pairs/*/value'",
        ] {
            assert_eq!(mistake_in(read), None);
        }
    }

    #[test]
    fn a_mistake_is_named_with_what_would_be_right() {
        for (read, expected) in [
            (
                "call: KV/Range",
                "in `grpc.read`: there is no method `KV/Range`; the store has KV/Get, KV/Scan",
            ),
            (
                "call: KV/Get, body: { more: [{ name: a }] }",
                "Key has no field `name`; it has key, more",
            ),
            ("call: KV/Get, body: { key: '{key}' }", "write `{key:base64}`"),
            ("call: KV/Get, body: { key: t }", "in Base64: `dA==`"),
            ("call: KV/Get, value: /allPairs/0/value", "it has all_pairs, named"),
            ("call: KV/Scan, values: '/*/all_pairs/*/val'", "Pair has no field `val`"),
        ] {
            let mistake = mistake_in(read).unwrap_or_default();
            assert!(mistake.contains(expected), "{read}: {mistake}");
        }
    }

    #[test]
    fn a_broken_file_is_reported_with_its_line() {
        let error = compile("syntax = \"proto3\";\n\nmessage A { bytes a }").err().unwrap();
        assert!(error.to_string().contains("kv.proto:3: "), "{error}");
    }
}
