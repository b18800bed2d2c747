//! Error responses: a status, a code, a message, and whether the failure is definite.

use std::net::SocketAddr;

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
    /// Whether the request definitely had no effect and never will.
    definite: bool,
    /// The node that the client should ask instead, with its address if known.
    leader: Option<(NodeId, Option<SocketAddr>)>,
}

impl ApiError {
    /// An error for a request that definitely had no effect.
    fn definite(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        ApiError {
            status,
            error: code.into(),
            message: message.into(),
            definite: true,
            leader: None,
        }
    }

    pub(super) fn bad_request(message: impl ToString) -> Self {
        // The message may quote a large body, and errors don't count against the memory budget.
        let shortened: String = message.to_string().chars().take(1024).collect();
        ApiError::definite(StatusCode::BAD_REQUEST, "bad-request", shortened)
    }

    pub(super) fn overloaded(message: impl Into<String>) -> Self {
        ApiError::definite(StatusCode::SERVICE_UNAVAILABLE, "overloaded", message)
    }

    /// A timeout. It is indefinite for a write, which may still take effect.
    pub(super) fn timeout(is_write: bool) -> Self {
        let message = "the request timed out before its outcome was known".to_string();
        let status = StatusCode::GATEWAY_TIMEOUT;
        ApiError { status, error: "timeout".into(), message, definite: !is_write, leader: None }
    }

    /// Marks the error as raised after the request ran. For a write, that makes the error
    /// indefinite.
    pub(super) fn after_execution(self, is_write: bool) -> Self {
        ApiError { definite: !is_write, ..self }
    }

    pub(super) fn stopping(is_write: bool) -> Self {
        let message = "the node is stopping".to_string();
        let status = StatusCode::SERVICE_UNAVAILABLE;
        ApiError { status, error: "stopping".into(), message, definite: !is_write, leader: None }
    }

    /// Converts a failure that the replica reported. If the failure names a leader, we look up the
    /// leader's address.
    pub(super) fn failed(failure: Failure, advertised: &AdvertisedAddresses) -> Self {
        let leader_address = failure.leader.and_then(|leader| {
            let known = advertised.lock();
            known.get(&leader).map(|advertised| advertised.clients)
        });

        ApiError {
            status: failure_status(failure.kind, leader_address),
            error: json!(failure.kind),
            message: failure.message.to_string(),
            definite: failure.definite,
            leader: failure.leader.map(|leader| (leader, leader_address)),
        }
    }
}

fn failure_status(kind: FailureKind, leader_address: Option<SocketAddr>) -> StatusCode {
    match kind {
        FailureKind::NotLeader if leader_address.is_some() => StatusCode::TEMPORARY_REDIRECT,
        FailureKind::NotLeader => StatusCode::MISDIRECTED_REQUEST,
        FailureKind::ForwardLost => StatusCode::BAD_GATEWAY,
        FailureKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        FailureKind::Unsupported => StatusCode::NOT_IMPLEMENTED,
        FailureKind::NoReplica => StatusCode::MISDIRECTED_REQUEST,
        FailureKind::BadRequest => StatusCode::BAD_REQUEST,
        FailureKind::PositionLost => StatusCode::GONE,
        FailureKind::ConfigurationRefused | FailureKind::ChangeInProgress => StatusCode::CONFLICT,
        FailureKind::NoLeader
        | FailureKind::LeadershipLost
        | FailureKind::NotEnoughReplicas
        | FailureKind::QuorumMissed
        | FailureKind::TooStale
        | FailureKind::Learner
        | FailureKind::Overloaded => StatusCode::SERVICE_UNAVAILABLE,
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let (status, code) = match refusal {
            Refusal::NotANumber => (StatusCode::CONFLICT, "not-a-number"),
            Refusal::Overflow => (StatusCode::CONFLICT, "overflow"),
            Refusal::NotAList => (StatusCode::CONFLICT, "not-a-list"),
            Refusal::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too-large"),
            Refusal::KeyReused { .. } => (StatusCode::UNPROCESSABLE_ENTITY, "key-reused"),
            Refusal::TooManyLocks => (StatusCode::SERVICE_UNAVAILABLE, "too-many-locks"),
            Refusal::QuotaExceeded => (StatusCode::INSUFFICIENT_STORAGE, "quota-exceeded"),
            Refusal::WrongType => (StatusCode::CONFLICT, "wrong-type"),
            Refusal::TooManySiblings => (StatusCode::CONFLICT, "too-many-siblings"),
            Refusal::Busy | Refusal::NotPrepared => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
            Refusal::StaleToken { .. } => (StatusCode::CONFLICT, "stale-token"),
        };
        ApiError::definite(status, code, explain(refusal))
    }
}

/// The message that tells a client why its command was refused.
fn explain(refusal: Refusal) -> String {
    match refusal {
        Refusal::NotANumber => String::from(
            "the value of the key is not an integer of 64 bits; help: write an integer first",
        ),
        Refusal::Overflow => String::from("the sum does not fit into an integer of 64 bits"),
        Refusal::NotAList => {
            String::from("the key holds no JSON array of strings; help: put one first")
        }
        Refusal::TooLarge => format!(
            "expected values of at most {VALUE_BYTES_MAX} bytes, and results of at most \
             {RESULTS_BYTES_MAX} bytes"
        ),
        Refusal::KeyReused { first } => format!(
            "entry {first} had this idempotency key and another request; help: take a new key for \
             every request, and the same one only to send a request again"
        ),
        Refusal::TooManyLocks => format!(
            "expected at most {LOCKS_MAX} locks at a time; help: release one, or wait until one \
             expires"
        ),
        Refusal::QuotaExceeded => {
            format!("the store holds its maximum of {} MiB; help: delete keys", QUOTA_BYTES >> 20)
        }
        Refusal::WrongType => String::from(
            "values, counters (/add) and sequences (/increment) cannot share a key; help: use \
             another key",
        ),
        Refusal::TooManySiblings => String::from(
            "the siblings of the key are too large; help: read them, and write one value with the \
             context of that read",
        ),
        Refusal::Busy | Refusal::NotPrepared => String::from(
            "a key stayed locked by a transaction, or its range is being moved; help: try again \
             later",
        ),
        Refusal::StaleToken { token, greatest } => format!(
            "the resource has seen token {greatest}, got {token}; help: the lock has gone to \
             another holder; acquire it again"
        ),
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
                   /shards, /promote, /status, /metrics or /health";
    ApiError::definite(StatusCode::NOT_FOUND, "not-found", message)
}

pub(super) async fn no_such_method() -> ApiError {
    let message = "this path does not support this method; help: see node/http-api.md";
    ApiError::definite(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", message)
}
