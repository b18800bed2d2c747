//! Decides whether an error status says that a compare-and-set found another value.
//!
//! A mismatch is an observation, and the checkers hold the store to it. Status 412 always is one. But
//! 409 means any conflict (RFC 9110, section 15.5.10), and many stores send it when they abort a
//! request without comparing.

use std::sync::atomic::{AtomicBool, Ordering};

use splitbrain_history::operation::Value;

use super::versions::Versions;
use crate::description::{Request, Response};

pub(super) const CONFLICT: u16 = 409;
const PRECONDITION_FAILED: u16 = 412;

/// What a store's clients have learned together about its conflicts.
#[derive(Default)]
pub(crate) struct Conflicts {
    /// Whether the store has reported a mismatch with status 412. The preflight check causes a
    /// mismatch before the load begins.
    swap_gets_412: AtomicBool,
    create_gets_412: AtomicBool,
    /// The versions with which we can cause a conflict.
    pub(super) versions: Versions,
}

impl Conflicts {
    /// Returns whether the response to a compare-and-set from `expect` is a mismatch. `has_value` says
    /// whether the response has the key's value.
    pub(super) fn is_mismatch(
        &self,
        request: &Request,
        expect: Option<Value>,
        response: &Response,
        has_value: bool,
    ) -> bool {
        let gets_412 = if expect.is_some() { &self.swap_gets_412 } else { &self.create_gets_412 };
        if response.status == PRECONDITION_FAILED {
            gets_412.store(true, Ordering::Relaxed);
            return true;
        }
        if response.status != CONFLICT {
            return false;
        }

        // A bare 409 is a mismatch only if the store has no other way to report one. With `{version}`,
        // our own read has already compared the value.
        let shows_comparison = has_value || request.done.finds_a_field(response);
        let has_other_way = request.value.is_some()
            || request.done.is_given()
            || request.names().contains(&"version")
            || gets_412.load(Ordering::Relaxed);
        shows_comparison || !has_other_way
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn is_mismatch(conflicts: &Conflicts, request: Json, status: u16, body: &str) -> bool {
        let request = splitbrain_config::from_json(&request).unwrap();
        let response = Response::new(status, body.to_string());
        conflicts.is_mismatch(&request, Some(Value(1)), &response, false)
    }

    #[test]
    fn a_conflict_without_the_usual_fields_observes_nothing() {
        let conflicts = Conflicts::default();
        let done = || json!({ "done": { "/swapped": true } });

        assert!(is_mismatch(&conflicts, done(), CONFLICT, r#"{"swapped":false}"#));
        assert!(!is_mismatch(&conflicts, done(), CONFLICT, r#"{"message":"aborted"}"#));
        assert!(!is_mismatch(&conflicts, json!({ "value": "/value" }), CONFLICT, "{}"));
        assert!(!is_mismatch(&conflicts, json!({ "PUT": "/?v={version}" }), CONFLICT, ""));
    }

    #[test]
    fn a_bare_conflict_is_a_mismatch_until_the_store_sends_412() {
        let conflicts = Conflicts::default();

        assert!(is_mismatch(&conflicts, json!({}), CONFLICT, ""));
        assert!(is_mismatch(&conflicts, json!({}), PRECONDITION_FAILED, ""));
        assert!(!is_mismatch(&conflicts, json!({}), CONFLICT, ""));
    }
}
