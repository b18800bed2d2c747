//! A target's request templates, and the matchers and pointers that interpret their responses.
//!
//! ```yaml
//! { POST: "/key/{key}", body: { value: "{value}" }, ok: { /header: present }, value: /old }
//! ```
//!
//! This request posts a JSON body. It succeeds if the response has a 2xx status and its `header`
//! field is `present`, and the result is then the response's `old` field.
//!
//! Clients, status probes and administrative requests all use these types.

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::{Client, Method, RequestBuilder};
use schemars::JsonSchema;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value as Json};
use splitbrain_config::{Either, from_json};
use splitbrain_history::operation::OpKind;

use super::pointer::HEADER;
use super::response::{Protocol, Response};
use super::unset::strip;
use crate::template::{self, Values};

/// The keys that select a request's kind. At most one can be given.
pub(super) const KINDS: [&str; 10] =
    ["GET", "POST", "PUT", "PATCH", "DELETE", "resp", "call", "command", "driver", "log"];

/// The HTTP status for a success without a body.
pub(crate) const NO_CONTENT: u16 = 204;

/// The HTTP status for a request that the server has not completed, and may never complete (RFC 9110,
/// section 15.3.3).
pub(crate) const ACCEPTED: u16 = 202;

/// A request to a node. Its strings are templates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Request {
    /// The path for a GET request. A full URL addresses another server.
    #[serde(rename = "GET")]
    pub get: Option<String>,
    /// The path for a POST request.
    #[serde(rename = "POST")]
    pub post: Option<String>,
    /// The path for a PUT request.
    #[serde(rename = "PUT")]
    pub put: Option<String>,
    /// The path for a PATCH request.
    #[serde(rename = "PATCH")]
    pub patch: Option<String>,
    /// The path for a DELETE request.
    #[serde(rename = "DELETE")]
    pub delete: Option<String>,
    /// A command in the Redis protocol, such as `SET {key} {value}`. A list of commands is sent at once,
    /// and the last reply is the response.
    #[serde(deserialize_with = "one_or_more")]
    #[schemars(with = "Either<String, Vec<String>>")]
    pub resp: Vec<String>,
    /// A gRPC method, such as `KV/Range`. `body` is its message, as JSON.
    pub call: Option<String>,
    /// A command to run instead. Its output is the response, and its exit code the status.
    pub command: Option<String>,
    /// A driver operation to send instead, such as `status`.
    pub driver: Option<String>,
    /// A string that must appear in the node's log since its last start.
    pub log: Option<String>,
    /// Headers for this request, in addition to the target's headers.
    pub headers: BTreeMap<String, String>,
    /// The body. A string is sent unchanged, and any other value as JSON.
    pub body: Option<Json>,
    /// Form fields, which are sent instead of a body.
    pub form: BTreeMap<String, String>,
    /// A matcher that a successful response must satisfy. The status must also be 2xx and not 202,
    /// unless the matcher has `status`. It replaces the target's `ok`.
    pub ok: ResponseCheck,
    /// Responses that mean that the operation did not and will not take effect.
    pub fails: Vec<ResponseCheck>,
    /// The response for an absent key. By default status 404, or a `value` that is `null`, empty or
    /// missing.
    pub absent: ResponseCheck,
    /// The response to a compare-and-set, lock or transaction that took effect. It distinguishes an
    /// applied operation from a refused one when both have a successful status.
    pub done: ResponseCheck,
    /// The error response to a refused operation, such as a compare-and-set that did not match. For
    /// a compare-and-set the default is status 412, or a 409 that shows a comparison.
    pub refused: ResponseCheck,
    /// A pointer to the value; by default the whole response. Append `:base64` to decode the value.
    pub value: Option<String>,
    /// A pointer to a list's values, such as `/kvs/*/value`; `*` matches every item. Append
    /// `:base64` to decode them.
    pub values: Option<String>,
    /// In `list` and `read-list`: a pointer to the next page's `{cursor}`, or to its URL if the request
    /// has no `{cursor}`. By default, the `Link` header names the next page.
    pub next: Option<String>,
    /// In `read`: a pointer to the value's version, such as `header:ETag`, for a compare-and-set that
    /// uses `{version}`.
    pub version: Option<String>,
    /// In `read-siblings`: a pointer to the context, which `write-siblings` sends back as `{context}`.
    pub context: Option<String>,
    /// A pointer to a lock's fencing token.
    pub token: Option<String>,
    /// A pointer to the group in the response to `owner`; `/group` by default.
    pub group: Option<String>,
    /// A pointer to a lock's holder.
    pub holder: Option<String>,
    /// A pointer to a transaction's step results, a watch's events or a poll's messages. `value` is
    /// relative to each result.
    pub results: Option<String>,
    /// A pointer to the key within each watch event.
    pub key: Option<String>,
    /// A pointer to the revision within each watch event.
    pub revision: Option<String>,
    /// A pointer to the oldest revision that can still be watched, for when a watch starts too far
    /// back.
    pub compacted: Option<String>,
    /// A pointer to the offset in the response to `send`, or within each polled message.
    pub offset: Option<String>,
    /// The keys that differ when a compare-and-set expects an absent key; `{}` if none do. Without
    /// `create`, these operations are never sent.
    pub create: Option<Box<Request>>,
    /// A request that is sent first, such as one that creates a lease. Its `value` becomes `{prepared}`.
    /// If its `done` does not hold, the operation is refused.
    pub prepare: Option<Box<Request>>,
    /// The JSON for a transaction's condition that `{key}` has `{value}`.
    pub condition: Option<Json>,
    /// The JSON for a transaction's condition that `{key}` is absent; by default `condition` with
    /// the value `null`.
    pub missing: Option<Json>,
    /// The JSON for each kind of transaction step: `read`, `write`, `delete`, `increment`, `append`
    /// and `read-list`.
    pub steps: BTreeMap<String, Json>,
}

/// Deserializes a list of requests, each as [`step`] does.
pub(crate) fn steps<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Request>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Step(#[serde(deserialize_with = "step")] Request);
    Ok(Vec::<Step>::deserialize(deserializer)?.into_iter().map(|step| step.0).collect())
}

/// Deserializes a request. A plain string is short for `{ command: STRING }`.
pub(crate) fn step<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Request, D::Error> {
    deserializer.deserialize_any(ShortForm {
        expected: "a command, or a request such as `{ POST: /join }`",
        expand: |command| Request { command: Some(command), ..Request::default() },
    })
}

/// Deserializes the operations in `resp`. A plain string is short for `{ resp: STRING }`.
pub(super) fn resp_operations<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<OpKind, Request>, D::Error> {
    struct Operation(Request);
    impl<'de> Deserialize<'de> for Operation {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let expected = "a command such as `GET {key}`, or a request such as `{ resp: [MULTI, \"{then}\", EXEC] }`";
            let expand = |command| Request { resp: vec![command], ..Request::default() };
            deserializer.deserialize_any(ShortForm { expected, expand }).map(Operation)
        }
    }

    let operations = BTreeMap::<OpKind, Operation>::deserialize(deserializer)?;
    Ok(operations.into_iter().map(|(kind, Operation(request))| (kind, request)).collect())
}

/// Reads a request, or a string that stands for one.
struct ShortForm {
    expected: &'static str,
    expand: fn(String) -> Request,
}

impl<'de> Visitor<'de> for ShortForm {
    type Value = Request;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E>(self, text: &str) -> Result<Request, E> {
        Ok((self.expand)(text.to_string()))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Request, A::Error> {
        Request::deserialize(MapAccessDeserializer::new(map))
    }
}

fn one_or_more<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    let commands = match Json::deserialize(deserializer)? {
        Json::Array(several) => several,
        Json::Null => Vec::new(),
        one => vec![one],
    };
    let expected = "expected a command or a list of commands; quote one that begins with `{`";
    let as_text = |command: &Json| command.as_str().map(String::from);
    commands.iter().map(as_text).collect::<Option<_>>().ok_or_else(|| D::Error::custom(expected))
}

/// Conditions on a response, which must all hold. `status` is a status or a list of them, `text` must
/// appear in the body, `code` is a gRPC status or the first word of a RESP error, and a JSON pointer (RFC 6901) must lead to the given value, to any non-empty
/// value (`*`), or to none (an empty string).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct ResponseCheck(pub BTreeMap<String, Json>);

impl ResponseCheck {
    /// Returns whether there is any condition.
    pub(crate) fn is_given(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns whether a condition needs a JSON body.
    pub(crate) fn needs_json(&self) -> bool {
        self.0.iter().any(|(key, wanted)| key.starts_with('/') && wanted.as_str() != Some(""))
    }

    /// Returns whether the response has a non-boolean where this matcher expects a boolean.
    pub(crate) fn finds_wrong_type(&self, answer: &Response) -> bool {
        let is_wrong = |found: Json| !["", "true", "false"].contains(&&*template::plain(&found));
        self.0.iter().any(|(key, wanted)| wanted.is_boolean() && is_wrong(answer.find(key)))
    }

    /// Returns whether the response has any of the fields that this matcher tests.
    pub(crate) fn finds_a_field(&self, answer: &Response) -> bool {
        self.0.keys().any(|key| answer.lookup(key).is_some())
    }

    /// Returns whether an HTTP response is a success, using this matcher as `ok`. By default we
    /// require a 2xx status other than 202, and no error in the body. A condition on the status replaces the first
    /// rule, and a condition on the body replaces the second.
    pub(crate) fn accepts(&self, answer: &Response) -> bool {
        let checks_status = self.0.contains_key("status");
        let checks_body = self.0.keys().any(|key| key != "status" && !key.starts_with(HEADER));
        let is_completed = (200..300).contains(&answer.status) && answer.status != ACCEPTED;

        self.holds(answer)
            && (checks_status || is_completed)
            && (checks_body || !answer.is_an_error())
    }

    /// Returns whether the response meets all conditions.
    pub fn holds(&self, answer: &Response) -> bool {
        self.0.iter().all(|(key, wanted)| match (key.as_str(), wanted) {
            ("status", Json::Array(several)) => several.contains(&answer.status.into()),
            ("status", single) => single.as_u64() == Some(answer.status.into()),
            ("text", wanted) => answer.text.contains(&template::plain(wanted)),
            ("code", wanted) => template::is_same(&answer.find("/code"), wanted),
            (pointer, wanted) => {
                let found = answer.find(pointer);
                match wanted.as_str() {
                    Some("*") => !template::plain(&found).is_empty(),
                    _ => template::is_same(&found, wanted),
                }
            }
        })
    }
}

/// Expands a URL template, which is either a full URL or a path below `base`.
fn expand_url(template: &str, base: &str, values: Values<'_>) -> String {
    let mut origin = base.to_string();
    let mut path = template;
    if let Some(rest) = template.strip_prefix("http://").or(template.strip_prefix("https://")) {
        path = rest.trim_start_matches(|c| c != '/' && c != '?');
        let (login, address) = split_before_host(&template[..template.len() - path.len()]);
        // The colon in an address such as `{admin}` must not be encoded.
        origin = template::url(login, values, "") + &template::text(address, values);
    }

    // Don't encode `{consistency}`, because it is already URL syntax, such as `a&b=1`.
    origin + &template::url(path, values, "consistency")
}

/// Splits `scheme://user:password@host` at the `@`. Without a login, the first part is empty.
fn split_before_host(origin: &str) -> (&str, &str) {
    origin.split_at(origin.rfind('@').unwrap_or(0))
}

impl Request {
    /// Returns the HTTP method and the path, if this is an HTTP request.
    pub fn line(&self) -> Option<(Method, &str)> {
        let lines = [
            (Method::GET, &self.get),
            (Method::POST, &self.post),
            (Method::PUT, &self.put),
            (Method::PATCH, &self.patch),
            (Method::DELETE, &self.delete),
        ];
        lines.into_iter().find_map(|(method, path)| Some((method, path.as_deref()?)))
    }

    /// Returns which of the `KINDS` keys are set.
    pub fn kinds(&self) -> Vec<&'static str> {
        let Request { get, post, put, patch, delete, resp, call, command, driver, log, .. } = self;
        let resp = &resp.first().cloned();
        let given = [get, post, put, patch, delete, resp, call, command, driver, log];
        KINDS
            .into_iter()
            .zip(given)
            .filter_map(|(kind, value)| value.as_ref().map(|_| kind))
            .collect()
    }

    /// Returns the protocol in which we send this request, unless it is a command, a driver's operation
    /// or a search in the log.
    pub fn protocol(&self) -> Option<Protocol> {
        if !self.resp.is_empty() {
            Some(Protocol::Resp)
        } else if self.call.is_some() {
            Some(Protocol::Grpc)
        } else {
            self.line().map(|_| Protocol::Http)
        }
    }

    /// Returns a short title for the request, for messages.
    pub fn title(&self) -> String {
        if !self.resp.is_empty() || self.call.is_some() {
            return self.call.clone().unwrap_or_else(|| self.resp.join("; "));
        }

        match (self.line(), &self.command, &self.driver, &self.log) {
            (Some((method, path)), ..) => format!("{method} {path}"),
            (_, Some(command), ..) => command.clone(),
            (_, _, Some(operation), _) => format!("driver: {operation}"),
            (_, _, _, Some(text)) => format!("log: {text}"),
            _ => "a connection".to_string(),
        }
    }

    /// Returns this request with its unset keys taken from `base`.
    pub fn over(&self, base: &Request) -> Request {
        let mut whole = Request { create: None, ..base.clone() }.given_keys();
        // If this request has its own method, drop the method from `base`.
        if self.protocol().is_some() {
            whole.retain(|key, _| !KINDS.contains(&key.as_str()));
        }

        whole.extend(self.given_keys());
        from_json(&Json::Object(whole)).expect("two requests make one")
    }

    /// Serializes the request without its unset keys.
    fn given_keys(&self) -> Map<String, Json> {
        let mut json = serde_json::to_value(self).expect("plain data");
        strip(&mut json);
        json.as_object().cloned().unwrap_or_default()
    }

    /// Returns the placeholder names in everything that this request sends.
    pub fn names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        let commands = self.command.iter().chain(&self.resp);
        for text in self.headers.values().chain(self.form.values()).chain(commands) {
            names.extend(template::names(text));
        }
        if let Some((_, path)) = self.line() {
            names.extend(template::names(path));
        }

        let conditions = self.condition.iter().chain(&self.missing);
        for json in self.body.iter().chain(conditions).chain(self.steps.values()) {
            names.extend(template::names_in(json));
        }
        names.extend(self.prepare.iter().flat_map(|prepare| prepare.names()));
        names
    }

    /// Builds the HTTP request from a node's base URL and the target-wide headers, filling in
    /// placeholders from `values`. For a gRPC call, it has neither its path nor its body yet. Returns
    /// `None` for any other kind of request.
    pub(crate) fn build(
        &self,
        client: &Client,
        (base, headers): (&str, &BTreeMap<String, String>),
        values: Values<'_>,
        limit: Duration,
    ) -> Option<RequestBuilder> {
        let (method, path) = self.line().or(self.call.as_ref().map(|_| (Method::POST, "/")))?;
        let url = expand_url(path, base, values);
        let mut request = client.request(method, url).timeout(limit);

        for (name, value) in headers.iter().chain(&self.headers) {
            let value = template::text(value, values);
            // Omit a header that expands to nothing, such as a placeholder without a value.
            if !value.is_empty() {
                request = request.header(name, value);
            }
        }

        if !self.form.is_empty() {
            // Passing an empty name means that every placeholder gets encoded.
            let encode = |text: &str| template::url(text, values, "");
            let pairs = self.form.iter().map(|(name, text)| format!("{name}={}", encode(text)));
            request = request
                .header("content-type", "application/x-www-form-urlencoded")
                .body(pairs.collect::<Vec<_>>().join("&"));
        }
        Some(match self.body.as_ref().filter(|_| self.call.is_none()) {
            None => request,
            Some(Json::String(text)) => request.body(template::text(text, values)),
            Some(json) => request.json(&template::Exact(&template::json(json, values))),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_star_does_not_match_an_empty_string() {
        let check = ResponseCheck([("/leader".to_string(), Json::from("*"))].into());

        assert!(check.holds(&Response::new(200, r#"{"leader":"n1"}"#.into())));
        assert!(!check.holds(&Response::new(200, r#"{"leader":""}"#.into())));
    }

    fn check(check: Json, answer: &Response) -> bool {
        serde_json::from_value::<ResponseCheck>(check).unwrap().holds(answer)
    }

    #[test]
    fn a_check_needs_status_text_and_all_pointers_to_match() {
        let answer = Response::new(503, r#"{"error":{"code":"14"},"kvs":[]}"#.to_string());
        assert!(check(json!({ "status": [500, 503], "text": "code", "/error/code": 14 }), &answer));
        assert!(!check(json!({ "status": 503, "/error/code": 15 }), &answer));
        assert!(check(json!({ "/header": "", "/kvs": "*" }), &answer));
        assert!(check(json!({}), &answer));
    }

    #[test]
    fn status_202_is_a_success_only_if_the_target_says_so() {
        let accepted = Response::new(ACCEPTED, String::new());

        assert!(!ResponseCheck::default().accepts(&accepted));
        assert!(
            ResponseCheck([("status".to_string(), json!([200, 202]))].into()).accepts(&accepted)
        );
    }

    #[test]
    fn values_are_encoded_everywhere_in_a_url_but_in_its_address() {
        let url = |template| expand_url(template, "http://node", &|_| Some("a:1".into()));

        assert_eq!(url("/{key}?{consistency}"), "http://node/a%3A1?a:1");
        assert_eq!(url("http://{admin}/{key}"), "http://a:1/a%3A1");
        assert_eq!(url("https://me:{word}@{admin}?{key}"), "https://me:a%3A1@a:1?a%3A1");
    }
}
