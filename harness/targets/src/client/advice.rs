//! Says what to change in a target whose requests keep getting a certain outcome.

use splitbrain_history::operation::{Outcome, Reason};

/// The reason code for a request that we didn't send, because of the server's certificate.
pub(super) const UNTRUSTED_CERTIFICATE: &str = "untrusted-certificate";

/// The reason code for any other error in a TLS handshake.
pub(super) const TLS_HANDSHAKE: &str = "tls-handshake";

/// The reason code for a compare-and-set that was refused after we sent a weak ETag.
pub(super) const WEAK_ETAG: &str = "weak-etag";

/// Returns the next step for a user whose HTTP request always has this outcome, if we know one.
pub fn for_outcome(outcome: &Outcome) -> Option<String> {
    let (Outcome::Fail(reason) | Outcome::Info(reason)) = outcome else { return None };
    match reason.code() {
        UNTRUSTED_CERTIFICATE => Some(for_certificate(reason)),
        TLS_HANDSHAKE => Some(format!(
            "{reason}; check that the server speaks TLS 1.2 or 1.3, with an RSA, P-256, P-384 or Ed25519 key"
        )),
        WEAK_ETAG => Some(
            "the store's ETag begins with `W/`, and such a weak tag never satisfies `If-Match`; point \
             `version` at a strong tag or a revision"
                .to_string(),
        ),
        "not-logged-in" => Some(
            "that response is to `login`, so correct that request; if it is a success, such as a \
             redirect that sets a cookie, describe it there with `ok`"
                .to_string(),
        ),
        "status-202" => Some(
            "status 202 only says that the request was accepted; if the store guarantees to keep \
             such a write, add `ok: { status: [200, 202] }` to the target"
                .to_string(),
        ),
        "status-409" => Some(
            "status 409 may be any conflict; if the store sends it only for a value that does not \
             match, add `refused: { status: 409 }` to the request"
                .to_string(),
        ),
        _ => None,
    }
}

fn for_certificate(reason: &Reason) -> String {
    let problem = reason.0.split_once(": ").map_or("", |(_, problem)| problem);
    format!(
        "the server's certificate is not trusted ({problem}); give its issuer's certificate in \
         `ca-certificate`, and a node's host name in `server-names`"
    )
}
