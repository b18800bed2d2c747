//! A node's response to a request, in which pointers find values.

use reqwest::header::HeaderMap;
use serde::de::IgnoredAny;
use serde_json::{Value as Json, json};
use splitbrain_results::secret;

use super::pointer::{self, Label};
use crate::template;

/// The protocols in which a target can describe requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1 or HTTP/2.
    #[default]
    Http,
    /// The Redis protocol.
    Resp,
    /// gRPC.
    Grpc,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Protocol; 3] = [Protocol::Http, Protocol::Resp, Protocol::Grpc];

    /// Returns the target key that has the operations.
    pub fn key(self) -> &'static str {
        match self {
            Protocol::Http => "http",
            Protocol::Resp => "resp",
            Protocol::Grpc => "grpc",
        }
    }
}

/// A complete response to a request, or a command's or driver's output.
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// How it arrived. Only HTTP has statuses of its own; we give the others 200, 401 or 500.
    pub protocol: Protocol,
    /// The status code.
    pub status: u16,
    /// The body.
    pub text: String,
    /// Whether the body is one JSON document.
    pub(crate) is_json: bool,
    /// Whether only the closed connection marked the body's end, in which case it may be truncated.
    pub(crate) is_close_delimited: bool,
    /// The headers of an HTTP response.
    pub(crate) headers: HeaderMap,
    /// The request's URL, to which the response's links are relative.
    pub(crate) url: Option<reqwest::Url>,
}

impl Response {
    /// Creates a response from its status code and body.
    pub fn new(status: u16, text: String) -> Response {
        let is_json = serde_json::from_str::<IgnoredAny>(&text).is_ok();
        Response { status, text, is_json, ..Response::default() }
    }

    /// Creates a success from a document that we have made of a reply.
    pub(crate) fn document(protocol: Protocol, text: String) -> Response {
        Response { protocol, status: 200, text, is_json: true, ..Response::default() }
    }

    /// Creates an error that has a code instead of a status.
    pub(crate) fn error(protocol: Protocol, code: &str, error: &str) -> Response {
        let status = if code == "UNAUTHENTICATED" { 401 } else { 500 };
        let text = json!({ "code": code, "error": error }).to_string();
        Response { status, ..Response::document(protocol, text) }
    }

    /// Returns whether the status is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the whole document. In a RESP reply, `INFO` text and lists of pairs become fields.
    pub fn fields(&self) -> Json {
        let whole = self.find("");
        if self.protocol == Protocol::Resp { as_fields(whole) } else { whole }
    }

    /// Quotes the response in a message.
    pub fn summary(&self) -> String {
        match self.protocol {
            Protocol::Http => format!("status {}: {}", self.status, self.excerpt()),
            Protocol::Resp | Protocol::Grpc => self.excerpt(),
        }
    }

    /// Returns the body's first 300 characters with secrets masked, for error messages.
    pub(crate) fn excerpt(&self) -> String {
        format!("{:.300}", secret::masked(&self.text))
    }

    /// Returns a header's value; `None` if it is missing or not ASCII.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the value at a pointer: `null` if there is none, and a list if the pointer has a
    /// `*`. The empty pointer returns the whole body, even if it is not JSON.
    pub fn find(&self, pointer: &str) -> Json {
        self.lookup(pointer).unwrap_or_default()
    }

    /// Like [`Response::find`], but tells a missing value from `null`.
    pub(crate) fn lookup(&self, pointer: &str) -> Option<Json> {
        if let Some(name) = pointer.strip_prefix(pointer::HEADER) {
            return self.header(name).map(Json::from);
        }

        let body = self.text.trim();
        if self.protocol == Protocol::Resp {
            let in_fields = || pointer::find(&self.fields().to_string(), pointer);
            return pointer::find(body, pointer).or_else(in_fields);
        }
        if pointer.is_empty() && (!self.is_json || body == "null") {
            return Some(Json::from(body));
        }
        if self.is_json { pointer::find(body, pointer) } else { None }
    }

    /// Whether the body might be truncated, because neither its framing nor its content proves that
    /// it is complete. For example, `12` could be the start of `123`.
    pub(crate) fn may_be_truncated(&self) -> bool {
        let is_enclosed = self.is_json && self.text.trim_start().starts_with(['{', '[']);
        self.is_close_delimited && !is_enclosed
    }

    /// Whether the body starts like a JSON object but doesn't parse. Several objects in a row are
    /// fine.
    pub(crate) fn is_broken_json(&self) -> bool {
        let rest = self.text.trim_start().strip_prefix('{');
        let mut documents =
            serde_json::Deserializer::from_str(&self.text).into_iter::<IgnoredAny>();
        !self.is_json
            && rest.is_some_and(|rest| rest.trim_start().starts_with('"'))
            && documents.any(|document| document.is_err())
    }

    /// Whether the body reports an error, as some stores do with status 200. A mistake here only
    /// turns an outcome into unknown, and never accuses the store.
    pub(crate) fn is_an_error(&self) -> bool {
        let body = self.text.trim_start();
        let mut is_error = body.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("error"));

        if self.is_json && body.starts_with('{') {
            pointer::for_each_child(body, &mut |label, value| {
                is_error |= matches!(label, Label::Name(name) if is_error_field(name, value));
            });
        }
        is_error
    }
}

/// Makes objects of a list such as `["term", "4"]`, of lines such as `term:4`, and of `id=1,lag=0`.
fn as_fields(reply: Json) -> Json {
    let is_name = |item: &Json| item.as_str().is_some_and(|it| it.starts_with(char::is_alphabetic));
    let in_line = |text: &str| {
        let pairs: Option<Vec<_>> = text.split(',').map(|pair| pair.split_once('=')).collect();
        pairs.map_or_else(|| Json::from(text), Json::from_iter)
    };

    match reply {
        Json::Array(items) if items.len() % 2 == 0 && items.iter().step_by(2).all(is_name) => {
            let field = |pair: &[Json]| (template::plain(&pair[0]), as_fields(pair[1].clone()));
            items.chunks(2).map(field).collect()
        }
        Json::Array(items) => items.into_iter().map(as_fields).collect(),
        Json::String(text) if text.contains('\n') => {
            let pairs = text.lines().filter_map(|line| line.split_once(':'));
            pairs.map(|(name, value)| (name.trim(), in_line(value.trim()))).collect()
        }
        other => other,
    }
}

/// Returns whether a top-level field reports an error: `error`, the `Err` of a Rust `Result`, or
/// GraphQL's `errors`. Some stores send such a field in every response, and leave it empty on success.
fn is_error_field(name: &str, value: &str) -> bool {
    /// A longer value is not empty, so we needn't parse it.
    const EMPTY_MAX: usize = 64;

    let empty_values: &[&str] = match name.to_ascii_lowercase().as_str() {
        // `{}` counts as an error here, because that is how JavaScript serializes exceptions.
        "error" | "err" => &["", "false", "0", "[]"],
        "errors" => &["", "false", "0", "[]", "{}"],
        _ => return false,
    };
    if value.len() > EMPTY_MAX {
        return true;
    }

    let value = serde_json::from_str(value).unwrap_or_default();
    !empty_values.contains(&template::plain(&value).as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(body: &str) -> Response {
        Response::new(200, body.to_string())
    }

    #[test]
    fn the_empty_pointer_finds_any_body() {
        assert_eq!(response(" 7\n").find(""), json!(7));
        assert_eq!(response("done").find(""), json!("done"));
        assert_eq!(response(r#"{"value":7} and more"#).find("/value"), Json::Null);
    }

    #[test]
    fn a_resp_reply_has_fields_as_well_as_items() {
        let reply = |json: Json| Response::document(Protocol::Resp, json.to_string());
        let info = reply(json!("# Replication\r\nrole:master\r\nslave0:ip=::1,lag=0\r\n"));
        let pairs = reply(json!(["state", "Leader", "log", ["term", 4]]));

        assert_eq!([info.find("/role"), info.find("/slave0/ip")], ["master", "::1"]);
        assert_eq!([pairs.find("/state"), pairs.find("/1")], ["Leader", "Leader"]);
        assert_eq!(pairs.find("/log/term"), 4);
        assert_eq!(reply(Json::Null).lookup(""), Some(Json::Null));
    }

    #[test]
    fn a_missing_value_differs_from_null() {
        assert_eq!(response(r#"{"value":null}"#).lookup("/value"), Some(Json::Null));
        assert_eq!(response(r#"{"code":10}"#).lookup("/value"), None);
    }

    #[test]
    fn a_header_is_found_in_any_letter_case() {
        let mut response = response("");
        response.headers.insert("etag", "\"7\"".parse().unwrap());

        assert_eq!(response.find("header:ETag"), json!("\"7\""));
        assert_eq!(response.lookup("header:not a name"), None);
    }

    #[test]
    fn an_error_field_counts_unless_it_is_empty() {
        let errors = [
            "Error: database is locked",
            r#"{"error":{}}"#,
            r#"{"Err":{"ForwardToLeader":{"leader_id":1}}}"#,
            r#"{"data":null,"errors":[{"message":"no leader"}]}"#,
        ];
        for body in errors {
            assert!(response(body).is_an_error(), "{body}");
        }

        for body in ["done", r#"{"Err":null}"#, r#"{"errors":{ }}"#, r#"{"Ok":{"error":1}}"#] {
            assert!(!response(body).is_an_error(), "{body}");
        }
    }
}
