//! Why an operation did not succeed, as a code and the store's own message.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::InvalidResponse;

/// Why an operation failed or is indeterminate: a short kebab-case code such as `timeout` or
/// `no-leader`. A colon and the store's own message may follow, as in `status-503: no quorum`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "full", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Reason(pub Arc<str>);

impl Reason {
    /// A compare-and-set did not match or a lock was held, and the store did not return the current
    /// value or holder. Unlike other failures, this tells us something about the key.
    pub const MISMATCH: &str = "mismatch";

    /// A delete went to a node that does not have the key, although another node may have it.
    pub const ABSENT: &str = "absent";

    /// A local read went to a node that doesn't replicate the key. This counts as a response: we
    /// don't ask the node again, and leave it out when we compare replicas for that key.
    pub const NO_REPLICA: &str = "no-replica";

    /// The store turned the request away because it gets too many, as with HTTP status 429.
    pub const RATE_LIMITED: &str = "rate-limited";

    /// The request never reached a node, not even in part.
    pub const NOT_SENT: &str = "not-sent";

    /// No response came in time.
    pub const TIMEOUT: &str = "timeout";

    /// The response exceeded one of our own limits.
    pub const TOO_LARGE: &str = "response-too-large";

    /// A node redirected the request to an address that is none of the nodes'.
    pub const UNKNOWN_REDIRECT: &str = "unknown-redirect";

    /// The target or its driver has no request for this form of operation, so nothing was sent.
    pub const UNSUPPORTED: &str = "unsupported";

    /// Returns the reason for a response that reported success but can't be interpreted: `kind`'s
    /// name, a colon, and the response's first 200 characters.
    ///
    /// The outcome is [`Outcome::Info`](super::Outcome::Info), because we don't know the
    /// operation's effect. The `responses` checker reports the response itself as an anomaly.
    pub fn invalid_response(kind: InvalidResponse, text: &str) -> Self {
        Self::new(format!("{}: {text:.200}", kind.name()))
    }

    /// The inverse of [`Reason::invalid_response`]. Returns `None` for all other reasons.
    pub fn as_invalid_response(&self) -> Option<(InvalidResponse, &str)> {
        let (name, text) = self.0.split_once(": ")?;
        let mut kinds =
            [InvalidResponse::Value, InvalidResponse::Form, InvalidResponse::NotHttp].into_iter();
        Some((kinds.find(|kind| kind.name() == name)?, text))
    }

    /// Returns the reason without the message that it quotes.
    pub fn code(&self) -> &str {
        self.0.split_once(": ").map_or(&self.0, |(code, _)| code)
    }

    /// Returns the reason without the parts that vary between requests, so that reasons can be
    /// counted. For example, `status-500: request 7f3 failed` becomes `status-500: request # failed`.
    pub fn generalized(&self) -> Reason {
        let Some((code, message)) = self.0.split_once(": ") else { return self.clone() };
        if self.as_invalid_response().is_some() {
            return Reason::new(code);
        }

        // JSON needs no spaces, so its punctuation ends a word too.
        const SEPARATORS: [char; 7] = [' ', '"', ',', '{', '}', '[', ']'];
        let mut general = format!("{code}: ");
        for piece in message.split_inclusive(SEPARATORS) {
            let word = piece.trim_end_matches(SEPARATORS).trim_start_matches(':');
            if word.contains(|c: char| c.is_ascii_digit()) {
                general += &piece.replacen(word, "#", 1);
            } else {
                general += piece;
            }
        }
        Reason::new(general)
    }

    /// Creates a reason.
    pub fn new(text: impl AsRef<str>) -> Self {
        Self(Arc::from(text.as_ref()))
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::Reason;

    #[test]
    fn a_generalized_reason_loses_only_its_numbers() {
        for (reason, general) in [
            ("status-500: request 7f3-ab failed", "status-500: request # failed"),
            (
                r#"status-200: {"Err":{"leader":1,"at":"10.0.0.1:80"}}"#,
                r##"status-200: {"Err":{"leader":#,"at":"#"}}"##,
            ),
        ] {
            assert_eq!(Reason::new(reason).generalized(), Reason::new(general));
        }
    }
}
