//! Decides whether an error status says that a compare-and-set found another value.
//!
//! A mismatch is an observation, and the checkers hold the store to it. Status 412 is one. But 409 means
//! any conflict (RFC 9110, section 15.5.10), and many stores send it when they abort a request without
//! comparing.

use crate::description::{Request, Response};

pub(super) const CONFLICT: u16 = 409;
const PRECONDITION_FAILED: u16 = 412;

/// Returns whether the response to a compare-and-set is a mismatch. `has_value` says whether the response
/// has the key's value.
pub(super) fn is_mismatch(request: &Request, response: &Response, has_value: bool) -> bool {
    match response.status {
        PRECONDITION_FAILED => true,
        CONFLICT => has_value || request.done.finds_a_field(response),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn a_conflict_is_a_mismatch_only_if_it_shows_a_comparison() {
        let is_mismatch = |request: Json, status, body: &str| {
            let request = splitbrain_config::from_json(&request).unwrap();
            is_mismatch(&request, &Response::new(status, body.to_string()), false)
        };
        let done = || json!({ "done": { "/swapped": true } });

        assert!(is_mismatch(done(), CONFLICT, r#"{"swapped":false}"#));
        assert!(!is_mismatch(done(), CONFLICT, r#"{"message":"aborted"}"#));
        assert!(!is_mismatch(json!({}), CONFLICT, ""));
        assert!(is_mismatch(json!({}), PRECONDITION_FAILED, ""));
    }
}
