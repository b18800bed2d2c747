//! Works out how to recognize a follower's refusal.
//!
//! For example, if two followers respond with `503 {"error": "not the leader, try n2"}`, the
//! matcher is `{ status: 503, text: "not the leader, try" }`. It must be as narrow as we can make
//! it, because the same status often also means a timeout, after which the write may still happen.

use serde_json::{Value as Json, json};
use splitbrain_targets::description::{Protocol, Response};

use super::fields;

/// Returns a matcher for `fails` that accepts all `refusals` but not the leader's `success`, or
/// `None` if we can't tell them apart.
pub(super) fn matcher(refusals: &[Response], success: &Response) -> Option<Json> {
    let first = refusals.first()?;
    if refusals.iter().any(|other| other.status != first.status) {
        return None;
    }

    // Only HTTP has statuses of its own.
    let mut matcher = match first.protocol {
        Protocol::Http => json!({ "status": first.status }),
        _ if first.is_success() => json!({}),
        _ => json!({ "code": first.find("/code") }),
    };

    let mut phrases = Vec::new();
    for pointer in fields::pointers(first).iter().filter(|at| first.find(at).is_string()) {
        phrases.extend(constant_phrases(&fields::text(first, pointer)));
    }
    phrases.retain(|phrase| {
        refusals.iter().all(|other| other.text.contains(phrase)) && !success.text.contains(phrase)
    });
    if let Some(phrase) = phrases.into_iter().max_by_key(String::len) {
        if matcher["code"] != phrase {
            matcher["text"] = json!(phrase);
        }
        return Some(matcher);
    }

    (first.status != success.status).then_some(matcher)
}

/// Splits a message at the words that may differ next time, such as `n2` or `10.0.0.2:80`.
fn constant_phrases(message: &str) -> Vec<String> {
    let words: Vec<&str> = message.lines().next().unwrap_or_default().split(' ').collect();
    let phrases = words.split(|word| word.contains(|c: char| c.is_ascii_digit()));
    phrases.map(|phrase| phrase.join(" ")).filter(|phrase| !phrase.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matcher_for(status: u16, body: &str) -> Option<Json> {
        let success = Response::new(200, r#"{"result":"stored"}"#.into());
        matcher(&[Response::new(status, body.into())], &success)
    }

    #[test]
    fn the_matcher_does_not_depend_on_who_leads() {
        let expected = json!({ "status": 503, "text": "is not the leader, try" });
        let body = r#"{"error":"n1 is not the leader, try 10.0.0.2:80","leader":"n2"}"#;
        assert_eq!(matcher_for(503, body), Some(expected));
        assert_eq!(matcher_for(421, ""), Some(json!({ "status": 421 })));
    }

    #[test]
    fn a_response_that_looks_like_a_success_is_not_a_refusal() {
        assert_eq!(matcher_for(200, r#"{"result":"stored"}"#), None);
    }
}
