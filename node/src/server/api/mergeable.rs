//! The handlers for siblings and counters, which exist with `leaders=many` and `leaders=none`.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::HeaderMap;
use serde::Deserialize;

use super::Shared;
use super::error::ApiError;
use super::kv::{
    ApiResult, Key, ParsedQuery, ask, idempotency_key, parse, path_key, query_parameters,
};
use super::operations::IncrementBody;
use crate::request::{MergeableRequest, Request};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadParameters {
    #[serde(default)]
    consistency: Consistency,
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Consistency {
    /// As for `/kv`: the strongest read that the settings offer.
    #[default]
    Linearizable,
    Local,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WriteBody {
    value: String,
    context: Option<String>,
}

/// `GET /siblings/{key}`
pub(super) async fn read_siblings(
    State(shared): State<Arc<Shared>>,
    key: Key,
    parameters: ParsedQuery<ReadParameters>,
    headers: HeaderMap,
) -> ApiResult {
    let parameters = query_parameters(parameters)?;
    let key = path_key(key)?;
    let local = parameters.consistency == Consistency::Local;
    ask(&shared, &headers, Request::Mergeable(MergeableRequest::ReadSiblings { key, local })).await
}

/// `PUT /siblings/{key}`
pub(super) async fn write_siblings(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let key = path_key(key)?;
    let body: WriteBody = parse(body, r#"{"value":"7","context":null}"#)?;
    let value = body.value.into();
    let context = body.context.unwrap_or_default().into();
    write(&shared, &headers, MergeableRequest::WriteSiblings { key, value, context }).await
}

/// `POST /add/{key}`
pub(super) async fn add(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let key = path_key(key)?;
    let IncrementBody { by } = parse(body, r#"{"by":1}"#)?;
    write(&shared, &headers, MergeableRequest::Add { key, by }).await
}

async fn write(shared: &Shared, headers: &HeaderMap, request: MergeableRequest) -> ApiResult {
    if idempotency_key(headers)?.is_some() {
        return Err(ApiError::bad_request("idempotency-key: does not work with this path"));
    }
    ask(shared, headers, Request::Mergeable(request)).await
}
