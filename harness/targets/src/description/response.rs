//! A node's response to a request, in which pointers find values.

use reqwest::header::HeaderMap;
use serde::de::IgnoredAny;
use serde_json::Value as Json;
use splitbrain_results::secret;

use super::pointer::{self, Label};
use crate::template;

/// A complete response to a request: an HTTP response, or a command's or driver's output.
#[derive(Clone, Debug, Default)]
pub struct Response {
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
    use serde_json::json;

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
