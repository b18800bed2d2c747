//! Says what to change in a target whose requests keep getting a certain outcome.

use splitbrain_history::operation::{InvalidResponse, Outcome, Reason};

/// The reason code for a request that we didn't send, because of the server's certificate.
pub(super) const UNTRUSTED_CERTIFICATE: &str = "untrusted-certificate";

/// The reason code for any other error in a TLS handshake.
pub(super) const TLS_HANDSHAKE: &str = "tls-handshake";

/// The reason code for a compare-and-set that was refused after we sent a weak ETag.
pub(super) const WEAK_ETAG: &str = "weak-etag";

/// The reason code for a request that does not fit the store's gRPC services. No retry can help.
pub const MISTAKE: &str = "invalid-request";

const OTHER_PROTOCOL: &str = "the server speaks neither HTTP/1.1 nor plain HTTP/2; if it speaks gRPC \
    or the Redis protocol, describe its operations in `grpc` or `resp`, and if it needs TLS, add `tls: true`";

/// Returns the outcome for a request that we didn't send, because of a mistake in the target.
pub(super) fn mistake(why: impl std::fmt::Display) -> Outcome {
    Outcome::Fail(Reason::new(format!("{MISTAKE}: {why}")))
}

/// Returns the next step for a user whose request always has this outcome, if we know one.
pub fn for_outcome(outcome: &Outcome) -> Option<String> {
    let (Outcome::Fail(reason) | Outcome::Info(reason)) = outcome else { return None };
    let message = reason.0.split_once(": ").map_or("", |(_, message)| message);
    match reason.code() {
        MISTAKE => Some(message.to_string()),
        _ if matches!(outcome.as_invalid(), Some((InvalidResponse::NotHttp, _))) => Some(OTHER_PROTOCOL.to_string()),
        "status-415" => Some(
            "the server rejects the content type; set it in `headers`, or if the server speaks gRPC, \
             describe its operations in `grpc`"
                .to_string(),
        ),
        Reason::UNKNOWN_REDIRECT => Some(format!(
            "{message} is none of the nodes; make the store advertise `{{client}}`, or `{{node}}` with its port"
        )),
        "not-logged-in" if !message.is_empty() => Some(format!("`login` got the error \"{message}\"")),
        UNTRUSTED_CERTIFICATE => Some(for_certificate(message)),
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

fn for_certificate(problem: &str) -> String {
    format!(
        "the server's certificate is not trusted ({problem}); give its issuer's certificate in \
         `ca-certificate`, and a node's host name in `server-names`"
    )
}
