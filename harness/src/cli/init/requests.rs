//! The requests that `splitbrain init` is given, or takes from a shipped target.

use serde_json::{Value as Json, json};
use splitbrain_record::Diagnostic;
use splitbrain_targets::description::{Description, Protocol, to_json};

use crate::cli::failure::Failure;

/// Parses `GET /keys/{key}` as HTTP, `KV/Range {"key": ...}` as gRPC, and `GET {key}` as the Redis protocol.
pub(super) fn parse_request(line: &str) -> Result<(Protocol, Json), Failure> {
    let (first, rest) = first_word(line);
    let is_path =
        rest.starts_with('/') || rest.starts_with("http://") || rest.starts_with("https://");
    let is_method =
        ["GET", "POST", "PUT", "PATCH", "DELETE"].contains(&first.to_uppercase().as_str());

    if is_method && is_path {
        Ok((Protocol::Http, parse_http(&first.to_uppercase(), rest)))
    } else if first.contains('/') && !first.contains('{') {
        Ok((Protocol::Grpc, parse_call(first, rest)?))
    } else if first.starts_with(char::is_alphabetic) && !is_path {
        Ok((Protocol::Resp, json!({ "resp": line.trim() })))
    } else {
        let forms = r#"`GET /keys/{key}`, `GET {key}` or `KV/Range {"key":"{key}"}`"#;
        Err(Failure::usage(format!("expected a request such as {forms}, got `{line}`")))
    }
}

fn parse_http(method: &str, rest: &str) -> Json {
    let (path, body) = first_word(rest);
    let mut request = json!({ method: path });
    match serde_json::from_str::<Json>(body) {
        // A map is easier to edit than text. But a string would lose its quotes, and a float its digits.
        Ok(json) if !json.is_string() && !json.is_null() && !has_float(&json) => {
            request["body"] = json;
        }
        Ok(_) => {
            request["body"] = json!(body);
            request["headers"] = json!({ "content-type": "application/json" });
        }
        Err(_) if body.is_empty() => {}
        Err(_) => request["body"] = json!(body),
    }
    request
}

fn parse_call(method: &str, body: &str) -> Result<Json, Failure> {
    if body.is_empty() {
        return Ok(json!({ "call": method }));
    }
    let body: Json = serde_json::from_str(body)
        .map_err(|why| Failure::usage(format!("the message for {method} is not JSON: {why}")))?;
    Ok(json!({ "call": method, "body": body }))
}

/// Returns the keys with which a shipped target talks to its store, without those that start it.
pub(super) fn protocol_of_shipped(name: &str) -> Result<Json, Failure> {
    let kinds = splitbrain_targets::kinds()?;
    let shipped = kinds.get(name).ok_or_else(|| {
        Diagnostic::new(
            format!("--like: there is no target `{name}`"),
            "`splitbrain list targets` prints them",
        )
    });
    let shipped = shipped.map_err(Failure::usage)?;

    let mut protocol = Description { client: shipped.client.clone(), ..Description::default() };
    protocol.client.conformance.clear();
    // A command would need the shipped store's programs.
    if shipped.status.request.as_ref().is_some_and(|status| status.command.is_none()) {
        protocol.status = shipped.status.clone();
    }

    let used = protocol.used_settings();
    let settings = shipped.general.set.iter().filter(|(name, _)| used.contains(*name));
    let mut keys = to_json(&protocol);
    let defaults: Json = settings.map(|(name, setting)| (name, json!(setting.default))).collect();
    if defaults != json!({}) {
        keys["set"] = defaults;
    }
    Ok(keys)
}

/// Splits a text into its first word and the rest.
fn first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

fn has_float(json: &Json) -> bool {
    match json {
        Json::Array(items) => items.iter().any(has_float),
        Json::Object(map) => map.values().any(has_float),
        other => other.is_f64(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_shows_its_protocol() {
        let protocol = |line| parse_request(line).ok().map(|(protocol, _)| protocol);

        assert_eq!(protocol("get /kv/{key}"), Some(Protocol::Http));
        assert_eq!(protocol("GET {key}"), Some(Protocol::Resp));
        assert_eq!(protocol(r#"kv.v1.KV/Get {"key":"{key}"}"#), Some(Protocol::Grpc));
        assert_eq!(
            [protocol("/kv/{key}"), protocol("HEAD /kv"), protocol("KV/Get key")],
            [None; 3]
        );
    }

    #[test]
    fn a_body_is_sent_as_it_was_typed() {
        let body = |line| parse_request(line).ok().unwrap().1["body"].clone();

        assert_eq!(body(r#"POST /read "{key}""#), r#""{key}""#);
        assert_eq!(body(r#"PUT /a {"v": 3.10}"#), r#"{"v": 3.10}"#);
        assert_eq!(body("put  /a  {value}"), "{value}");
        assert_eq!(body(r#"PUT /a {"v": "{value}"}"#), json!({ "v": "{value}" }));
        assert_eq!(body("GET /a"), Json::Null);
    }
}
