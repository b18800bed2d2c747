//! Error responses: a status, a code, a message, and whether the failure is definite.

use std::net::SocketAddr;
use std::sync::PoisonError;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::redirect::LeaderAddress;
use crate::request::{Failure, FailureKind};
use crate::state::{LOCKS_MAX, QUOTA_BYTES, RESULTS_BYTES_MAX, Refusal, VALUE_BYTES_MAX};
use crate::transport::AdvertisedAddresses;
use crate::types::NodeId;

#[derive(Debug)]
pub(super) struct ApiError {
    status: StatusCode,
    error: serde_json::Value,
    message: String,
    /// Whether the request certainly had no effect and never will.
    definite: bool,
    /// The node that the client should ask instead, with its address if known.
    leader: Option<(NodeId, Option<SocketAddr>)>,
}

impl ApiError {
    pub(super) fn bad_request(message: impl Into<String>) -> Self {
        // The message may quote a large body, and errors are not charged to the memory budget.
        let message = message.into().chars().take(1024).collect();
        ApiError {
            status: StatusCode::BAD_REQUEST,
            error: "bad-request".into(),
            message,
            definite: true,
            leader: None,
        }
    }

    pub(super) fn overloaded(message: impl Into<String>) -> Self {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        ApiError {
            status,
            error: "overloaded".into(),
            message: message.into(),
            definite: true,
            leader: None,
        }
    }

    /// A write may still take effect.
    pub(super) fn timeout(is_write: bool) -> Self {
        let message = "the request timed out before its outcome was known".to_string();
        let status = StatusCode::GATEWAY_TIMEOUT;
        ApiError { status, error: "timeout".into(), message, definite: !is_write, leader: None }
    }

    /// The same error for a request that has taken effect, if it is a write.
    pub(super) fn after_execution(self, is_write: bool) -> Self {
        ApiError { definite: !is_write, ..self }
    }

    pub(super) fn stopping(is_write: bool) -> Self {
        let message = "the node is stopping".to_string();
        let status = StatusCode::SERVICE_UNAVAILABLE;
        ApiError { status, error: "stopping".into(), message, definite: !is_write, leader: None }
    }
}

impl ApiError {
    pub(super) fn failed(failure: Failure, advertised: &AdvertisedAddresses) -> Self {
        let address = failure.leader.and_then(|leader| {
            let known = advertised.lock().unwrap_or_else(PoisonError::into_inner);
            known.get(&leader).map(|advertised| advertised.clients)
        });
        let status = match failure.kind {
            FailureKind::NotLeader if address.is_some() => StatusCode::TEMPORARY_REDIRECT,
            FailureKind::NotLeader => StatusCode::MISDIRECTED_REQUEST,
            FailureKind::ForwardLost => StatusCode::BAD_GATEWAY,
            FailureKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            FailureKind::Unsupported => StatusCode::NOT_IMPLEMENTED,
            FailureKind::NoReplica => StatusCode::MISDIRECTED_REQUEST,
            FailureKind::BadRequest => StatusCode::BAD_REQUEST,
            FailureKind::PositionLost => StatusCode::GONE,
            FailureKind::ConfigurationRefused | FailureKind::ChangeInProgress => {
                StatusCode::CONFLICT
            }
            FailureKind::NoLeader
            | FailureKind::LeadershipLost
            | FailureKind::NotEnoughReplicas
            | FailureKind::QuorumMissed
            | FailureKind::TooStale
            | FailureKind::Learner
            | FailureKind::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
        };
        ApiError {
            status,
            error: json!(failure.kind),
            message: failure.message.to_string(),
            definite: failure.definite,
            leader: failure.leader.map(|leader| (leader, address)),
        }
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let conflict = StatusCode::CONFLICT;
        let (status, error, message) = match refusal {
            Refusal::NotANumber => {
                let message = "the value of the key is not an integer of 64 bits; help: write an \
                               integer first";
                (conflict, "not-a-number", message.to_string())
            }
            Refusal::Overflow => (
                conflict,
                "overflow",
                "the sum does not fit into an integer of 64 bits".to_string(),
            ),
            Refusal::NotAList => {
                let message = "the key holds no JSON array of strings; help: put one first";
                (conflict, "not-a-list", message.to_string())
            }
            Refusal::TooLarge => {
                let message = format!(
                    "expected values of at most {VALUE_BYTES_MAX} bytes, and results of at most \
                     {RESULTS_BYTES_MAX} bytes"
                );
                (StatusCode::PAYLOAD_TOO_LARGE, "too-large", message)
            }
            Refusal::KeyReused { first } => {
                let message = format!(
                    "entry {first} had this idempotency key and another request; help: take a new \
                     key for every request, and the same one only to send a request again"
                );
                (StatusCode::UNPROCESSABLE_ENTITY, "key-reused", message)
            }
            Refusal::TooManyLocks => {
                let message = format!(
                    "expected at most {LOCKS_MAX} locks at a time; help: release one, or wait \
                     until one expires"
                );
                (StatusCode::SERVICE_UNAVAILABLE, "too-many-locks", message)
            }
            Refusal::QuotaExceeded => {
                let message = format!(
                    "the store holds its maximum of {} MiB; help: delete keys",
                    QUOTA_BYTES >> 20
                );
                (StatusCode::INSUFFICIENT_STORAGE, "quota-exceeded", message)
            }
            Refusal::WrongType => {
                let message = "values, counters (/add) and sequences (/increment) cannot share a \
                               key; help: use another key";
                (conflict, "wrong-type", message.to_string())
            }
            Refusal::TooManySiblings => {
                let message = "the siblings of the key are too large; help: read them, and write \
                               one value with the context of that read";
                (conflict, "too-many-siblings", message.to_string())
            }
            Refusal::Busy | Refusal::NotPrepared => {
                let message = "a key stayed locked by a transaction, or its range is being moved; \
                               help: try again later";
                (StatusCode::SERVICE_UNAVAILABLE, "busy", message.to_string())
            }
            Refusal::StaleToken { token, greatest } => {
                let message = format!(
                    "the resource has seen token {greatest}, got {token}; help: the lock has gone \
                     to another holder; acquire it again"
                );
                (conflict, "stale-token", message)
            }
        };
        ApiError { status, error: error.into(), message, definite: true, leader: None }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut body = json!({
            "error": self.error,
            "message": self.message,
            "definite": self.definite,
        });
        let Some((leader, address)) = self.leader else {
            return (self.status, Json(body)).into_response();
        };
        body["leader"] = leader.to_string().into();
        let mut response = (self.status, Json(body)).into_response();
        if let Some(address) = address {
            response.extensions_mut().insert(LeaderAddress(address));
        }
        response
    }
}

pub(super) async fn no_such_page() -> ApiError {
    let message = "unknown path; expected /kv, /compare-and-set, /increment, /append, \
                   /transaction, /statement, /lock, /resource, /siblings, /add, /members, \
                   /shards, /promote, /status, /metrics or /health"
        .to_string();
    ApiError {
        status: StatusCode::NOT_FOUND,
        error: "not-found".into(),
        message,
        definite: true,
        leader: None,
    }
}

pub(super) async fn no_such_method() -> ApiError {
    let message = "this path does not support this method; help: see docs/http-api.md".to_string();
    let status = StatusCode::METHOD_NOT_ALLOWED;
    ApiError { status, error: "method-not-allowed".into(), message, definite: true, leader: None }
}
