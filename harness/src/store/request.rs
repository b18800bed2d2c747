//! One HTTP request as a target description writes it, and the questions to its answer.
//!
//! ```yaml
//! { POST: "/key/{key}", body: { value: "{value}" }, ok: { /header: present }, value: /old }
//! ```
//!
//! Used by clients, by the probes of a node's status, and for the requests of an operator. What is
//! asked of the parts of an answer stands with whoever asks.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::io;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use reqwest::{Client, Method, RequestBuilder};
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value as Json;
use splitbrain_workloads::operation::{Outcome, Reason};

use super::answer::malformed;
use super::description::strip;
use super::template::{self, Values};
use crate::config::from_json;
use crate::results::secret;

/// The keys that say what a request is. It has at most one of them.
pub(super) const KINDS: [&str; 8] =
    ["GET", "POST", "PUT", "PATCH", "DELETE", "command", "driver", "log"];

/// A request. Every text is a template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Request {
    /// The path, of the method that is used. A whole address leads to another server.
    #[serde(rename = "GET")]
    pub get: Option<String>,
    /// See `get`.
    #[serde(rename = "POST")]
    pub post: Option<String>,
    /// See `get`.
    #[serde(rename = "PUT")]
    pub put: Option<String>,
    /// See `get`.
    #[serde(rename = "PATCH")]
    pub patch: Option<String>,
    /// See `get`.
    #[serde(rename = "DELETE")]
    pub delete: Option<String>,
    /// A command instead of a request: its output is the answer, its exit code the status.
    pub command: Option<String>,
    /// What the driver is asked instead, such as `status`.
    pub driver: Option<String>,
    /// A text that must stand in the log of a node since its last start.
    pub log: Option<String>,
    /// Headers of this request alone.
    pub headers: BTreeMap<String, String>,
    /// A text is sent as it is, everything else as JSON.
    pub body: Option<Json>,
    /// A form, instead of a body.
    pub form: BTreeMap<String, String>,
    /// What an answer must say to be a success, besides a status of 2xx.
    pub ok: Check,
    /// Answers after which the operation certainly never happens.
    pub fails: Vec<Check>,
    /// The answer that a key is absent; status 404 by default.
    pub absent: Check,
    /// What tells that the request was done and not refused, where both are a success.
    pub done: Check,
    /// The answer that it was refused, where that is no success.
    pub refused: Check,
    /// Where the value stands; the whole answer by default.
    pub value: Option<String>,
    /// Where the values of a list stand; `*` is every item.
    pub values: Option<String>,
    /// Where the version of a value stands, for a compare-and-set by `{version}`.
    pub version: Option<String>,
    /// Where the fencing token of a lock stands.
    pub token: Option<String>,
    /// Where the holder of a lock stands.
    pub holder: Option<String>,
    /// Where the answers to the steps of a transaction stand; `value` leads on from each.
    pub results: Option<String>,
    /// The compare-and-set of a key that must be absent: what is different. Without it none is sent.
    pub create: Option<Box<Request>>,
    /// A condition of a transaction, on `{key}` and `{value}`.
    pub condition: Option<Json>,
    /// The condition that `{key}` is absent, where that is another one.
    pub missing: Option<Json>,
    /// The steps of a transaction by kind: `read`, `write`, `delete`, `increment`, `append` and
    /// `read-list`.
    pub steps: BTreeMap<String, Json>,
}

/// Reads a list of requests in which a text is short for `{ command: TEXT }`.
pub(super) fn steps<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Request>, D::Error> {
    struct Step(Request);
    struct StepVisitor;
    impl<'de> Visitor<'de> for StepVisitor {
        type Value = Request;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a command, or a request such as `{ POST: /join }`")
        }

        fn visit_str<E>(self, command: &str) -> Result<Request, E> {
            Ok(Request { command: Some(command.to_string()), ..Request::default() })
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Request, A::Error> {
            Request::deserialize(MapAccessDeserializer::new(map))
        }
    }
    impl<'de> Deserialize<'de> for Step {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Step, D::Error> {
            deserializer.deserialize_any(StepVisitor).map(Step)
        }
    }
    Ok(Vec::<Step>::deserialize(deserializer)?.into_iter().map(|step| step.0).collect())
}

/// What an answer must say: `status` is its status or one of several, `text` stands in its body, and
/// a JSON pointer (RFC 6901) leads to a value, to anything (`*`) or to nothing (an empty text). All must
/// hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Check(pub BTreeMap<String, Json>);

impl Check {
    /// Whether anything is asked.
    pub(super) fn is_given(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether it looks into a JSON body.
    pub(super) fn needs_json(&self) -> bool {
        self.0.iter().any(|(place, wanted)| place.starts_with('/') && wanted.as_str() != Some(""))
    }

    /// Whether an answer has something else than a boolean where this check compares with one.
    pub(super) fn finds_wrong_type(&self, answer: &Response) -> bool {
        let is_wrong = |found: Json| !["", "true", "false"].contains(&&*template::plain(&found));
        self.0.iter().any(|(place, wanted)| wanted.is_boolean() && is_wrong(answer.find(place)))
    }

    /// Whether an answer says all of it.
    pub(super) fn holds(&self, answer: &Response) -> bool {
        self.0.iter().all(|(place, wanted)| match (place.as_str(), wanted) {
            ("status", Json::Array(several)) => several.contains(&answer.status.into()),
            ("status", one) => one.as_u64() == Some(answer.status.into()),
            ("text", wanted) => answer.text.contains(&template::plain(wanted)),
            (pointer, wanted) => {
                let found = answer.find(pointer);
                match wanted.as_str() {
                    Some("*") => !found.is_null(),
                    _ => template::plain(&found) == template::plain(wanted),
                }
            }
        })
    }
}

/// An answer that was read to its end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) text: String,
    /// `null` when the text is no JSON.
    pub(crate) json: Json,
    /// Whether only the end of the connection ended the body, so that it may be cut off.
    pub(crate) is_close_delimited: bool,
}

impl Response {
    pub(crate) fn new(status: u16, text: String) -> Response {
        let json = serde_json::from_str(&text).unwrap_or_default();
        Response { status, text, json, is_close_delimited: false }
    }

    /// The beginning of its text without secrets, for messages.
    pub(crate) fn excerpt(&self) -> String {
        format!("{:.300}", secret::masked(&self.text))
    }

    /// What a pointer leads to, `null` for nothing; a list, if it has a `*`. The empty pointer leads
    /// to the whole answer, be it no JSON.
    pub(crate) fn find(&self, pointer: &str) -> Json {
        match pointer {
            "" if self.json.is_null() => Json::String(self.text.trim().to_string()),
            _ => find(&self.json, pointer),
        }
    }

    /// Whether the body is a JSON document.
    pub(super) fn is_json(&self) -> bool {
        !self.json.is_null() || self.text.trim() == "null"
    }

    /// Whether the body begins like a JSON object but is none. Several objects in a row are fine.
    pub(super) fn is_broken_json(&self) -> bool {
        let rest = self.text.trim_start().strip_prefix('{');
        let mut documents = serde_json::Deserializer::from_str(&self.text).into_iter::<Json>();
        !self.is_json()
            && rest.is_some_and(|rest| rest.trim_start().starts_with('"'))
            && documents.any(|document| document.is_err())
    }

    /// Whether the body reports an error. Some stores send those with status 200, and others have a
    /// field `error` in every answer, which is `false`, `0` or empty after a success. `{}` is an error:
    /// JavaScript serializes its exceptions like that.
    pub(super) fn is_an_error(&self) -> bool {
        let begins = self.text.trim_start().get(..5);
        let error = template::plain(&self.find("/error"));
        begins.is_some_and(|word| word.eq_ignore_ascii_case("error"))
            || !["", "false", "0", "[]"].contains(&error.as_str())
    }
}

/// What a pointer leads to from a value; see [`Response::find`]. Behind it may stand `:base64`.
pub(super) fn find(json: &Json, pointer: &str) -> Json {
    if let Some(pointer) = pointer.strip_suffix(":base64") {
        return decoded(find(json, pointer));
    }
    let Some((before, after)) = pointer.split_once("/*") else {
        return json.pointer(pointer).cloned().unwrap_or_default();
    };
    match json.pointer(before) {
        Some(Json::Array(items)) => items.iter().map(|item| find(item, after)).collect(),
        Some(Json::Object(map)) => map.values().map(|item| find(item, after)).collect(),
        _ => Json::Null,
    }
}

fn decoded(json: Json) -> Json {
    match json {
        Json::Array(items) => items.into_iter().map(decoded).collect(),
        Json::String(text) => match BASE64.decode(&text) {
            Ok(bytes) => Json::String(String::from_utf8_lossy(&bytes).into_owned()),
            // Whoever reads a number in it finds none.
            Err(_) => Json::String(text),
        },
        other => other,
    }
}

/// A pointer with values in it, such as `/{key}`.
pub(super) fn pointer(template: &str, values: Values<'_>) -> String {
    let escaped = |name: &str| {
        let value = template::plain(&values(name)?);
        Some(Json::String(value.replace('~', "~0").replace('/', "~1")))
    };
    template::text(template, &escaped)
}

impl Request {
    /// The method and the path, of the first method that is given.
    pub(super) fn line(&self) -> Option<(Method, &str)> {
        let lines = [
            (Method::GET, &self.get),
            (Method::POST, &self.post),
            (Method::PUT, &self.put),
            (Method::PATCH, &self.patch),
            (Method::DELETE, &self.delete),
        ];
        lines.into_iter().find_map(|(method, path)| Some((method, path.as_deref()?)))
    }

    /// Those of [`KINDS`] that it has.
    pub(super) fn kinds(&self) -> Vec<&'static str> {
        let Request { get, post, put, patch, delete, command, driver, log, .. } = self;
        let given = KINDS.into_iter().zip([get, post, put, patch, delete, command, driver, log]);
        given.filter_map(|(kind, value)| value.as_ref().map(|_| kind)).collect()
    }

    /// The request as it is written, for messages.
    pub(crate) fn title(&self) -> String {
        match (self.line(), &self.command, &self.driver, &self.log) {
            (Some((method, path)), ..) => format!("{method} {path}"),
            (_, Some(command), ..) => command.clone(),
            (_, _, Some(operation), _) => format!("driver: {operation}"),
            (_, _, _, Some(text)) => format!("log: {text}"),
            _ => "a connection".to_string(),
        }
    }

    /// The same with whatever it does not say as another request says it.
    pub(super) fn over(&self, base: &Request) -> Request {
        let said = |request: &Request| {
            let mut json = serde_json::to_value(request).expect("plain data");
            strip(&mut json);
            json.as_object().cloned().unwrap_or_default()
        };
        let (mut whole, own) = (said(&Request { create: None, ..base.clone() }), said(self));
        if self.line().is_some() {
            whole.retain(|key, _| !KINDS.contains(&key.as_str()));
        }
        whole.extend(own);
        from_json(&Json::Object(whole)).expect("two requests make one")
    }

    /// The names of all places in what is sent.
    pub(crate) fn names(&self) -> Vec<&str> {
        let texts = self.headers.values().chain(self.form.values()).chain(&self.command);
        let texts = texts.flat_map(|text| template::names(text));
        let path = self.line().map_or_else(Vec::new, |(_, path)| template::names(path));
        let json = self.body.iter().chain(&self.condition).chain(&self.missing);
        let json = json.chain(self.steps.values()).flat_map(template::names_in);
        texts.chain(path).chain(json).collect()
    }

    /// What is sent; `None` if it is no request over HTTP.
    pub(crate) fn build(
        &self,
        client: &Client,
        (base, headers): (&str, &BTreeMap<String, String>),
        values: Values<'_>,
        limit: Duration,
    ) -> Option<RequestBuilder> {
        let (method, path) = self.line()?;
        let path = template::url(path, values, "consistency");
        let url = if path.starts_with("http") { path } else { format!("{base}{path}") };
        let mut request = client.request(method, url).timeout(limit);
        for (name, value) in headers.iter().chain(&self.headers) {
            let value = template::text(value, values);
            if !value.is_empty() {
                request = request.header(name, value);
            }
        }
        if !self.form.is_empty() {
            let encode = |text: &str| template::url(text, values, "");
            let pairs = self.form.iter().map(|(name, text)| format!("{name}={}", encode(text)));
            request = request
                .header("content-type", "application/x-www-form-urlencoded")
                .body(pairs.collect::<Vec<_>>().join("&"));
        }
        Some(match &self.body {
            None => request,
            Some(Json::String(text)) => request.body(template::text(text, values)),
            Some(json) => request.json(&template::json(json, values)),
        })
    }
}

/// Sends a request, and reads the whole answer.
///
/// # Errors
///
/// The outcome of an operation that got no answer. It is always indefinite: behind a proxy of ours
/// even a refused connection says nothing by itself, and the caller, who can ask the proxy, turns it
/// into "not sent" where that is proven.
pub(crate) async fn send(request: RequestBuilder) -> Result<Response, Outcome> {
    let response = request.send().await.map_err(|error| indefinite(&error))?;
    let status = response.status().as_u16();
    // RFC 9112, section 6.3.
    let is_close_delimited = response.content_length().is_none()
        && !response.headers().contains_key(reqwest::header::TRANSFER_ENCODING);
    let url = tracing::enabled!(tracing::Level::DEBUG).then(|| response.url().to_string());
    let bytes = response.bytes().await.map_err(|error| indefinite(&error))?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let answer = Response::new(status, text);
    if let Some(url) = url {
        tracing::debug!("{}: status {status}, {}", secret::masked(&url), answer.excerpt());
    }
    Ok(Response { is_close_delimited, ..answer })
}

fn indefinite(error: &reqwest::Error) -> Outcome {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    // hyper reports a broken header as a parse error, and a broken chunk of a body as invalid input.
    let is_broken_chunk = |cause: &io::Error| {
        cause.kind() == io::ErrorKind::InvalidInput && cause.raw_os_error().is_none()
    };
    let unparsable = causes.find(|cause| {
        cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse)
            || (error.is_decode() && cause.downcast_ref().is_some_and(is_broken_chunk))
    });
    if let Some(cause) = unparsable {
        return malformed(&format!("bytes that are not HTTP ({cause})"));
    }
    let reason = if error.is_timeout() { "timeout" } else { "connection-lost" };
    Outcome::Info(Reason::new(reason))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(check: Json, answer: &Response) -> bool {
        serde_json::from_value::<Check>(check).unwrap().holds(answer)
    }

    #[test]
    fn a_check_looks_at_status_text_and_places_and_all_must_hold() {
        let answer = Response::new(503, r#"{"error":{"code":"14"},"kvs":[]}"#.to_string());
        assert!(answer.is_an_error());
        assert!(Response::new(200, "Error: database is locked".to_string()).is_an_error());
        assert!(!Response::new(200, "done".to_string()).is_an_error());
        assert!(check(json!({ "status": [500, 503], "text": "code", "/error/code": 14 }), &answer));
        assert!(!check(json!({ "status": 503, "/error/code": 15 }), &answer));
        assert!(check(json!({ "/header": "", "/kvs": "*" }), &answer));
        assert!(check(json!({}), &answer));
    }

    #[test]
    fn a_star_leads_to_every_item_of_a_list_or_map() {
        let answer = Response::new(200, r#"{"kvs":[{"v":"1"},{}],"all":{"b":2,"a":1}}"#.into());
        assert_eq!(answer.find("/kvs/*/v"), json!(["1", null]));
        assert_eq!(answer.find("/all/*"), json!([1, 2]));
        assert_eq!(answer.find("/none/*"), Json::Null);
        assert_eq!(Response::new(200, " 7\n".into()).find(""), json!(7));
        assert_eq!(Response::new(200, "done".into()).find(""), json!("done"));
        assert_eq!(pointer("/{key}", &|_| Some(json!("s/1"))), "/s~11");
    }
}
