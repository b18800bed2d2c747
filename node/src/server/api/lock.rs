//! Locks with fencing tokens, and the resources that check them.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::HeaderMap;
use serde::Deserialize;

use super::Shared;
use super::consistency::ReadParameters;
use super::error::ApiError;
use super::kv::{ApiResult, Key, ParsedQuery, parse, path_key, query_parameters, read, write};
use crate::state::{Command, LockCommand, Query, ResourceWrite, checked_ttl};

const TOKEN_HEADER: &str = "fencing-token";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AcquireBody {
    holder: String,
    ttl_ms: u64,
}

/// Identifies a lock's holder, in a renewal's body or a release's query parameters.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Holder {
    holder: String,
    token: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResourceBody {
    value: String,
}

/// `GET /lock/{name}`
pub(super) async fn read_lock(
    State(shared): State<Arc<Shared>>,
    name: Key,
    parameters: ParsedQuery<ReadParameters>,
    headers: HeaderMap,
) -> ApiResult {
    let name = path_key(name)?;
    read(&shared, &headers, Query::Lock { name }, parameters).await
}

/// `POST /lock/{name}`
pub(super) async fn acquire(
    State(shared): State<Arc<Shared>>,
    name: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let name = path_key(name)?;
    let body: AcquireBody = parse(body, r#"{"holder":"a","ttl_ms":10000}"#)?;
    let holder = body.holder.into();
    let ttl_ms = checked_ttl(body.ttl_ms).map_err(ApiError::bad_request)?;
    write(&shared, &headers, Command::Lock(LockCommand::Acquire { name, holder, ttl_ms })).await
}

/// `PUT /lock/{name}`
pub(super) async fn renew(
    State(shared): State<Arc<Shared>>,
    name: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let name = path_key(name)?;
    let Holder { holder, token } = parse(body, r#"{"holder":"a","token":12}"#)?;
    let holder = holder.into();
    write(&shared, &headers, Command::Lock(LockCommand::Renew { name, holder, token })).await
}

/// `DELETE /lock/{name}?holder=a&token=12`
pub(super) async fn release(
    State(shared): State<Arc<Shared>>,
    name: Key,
    parameters: ParsedQuery<Holder>,
    headers: HeaderMap,
) -> ApiResult {
    let name = path_key(name)?;
    let Holder { holder, token } = query_parameters(parameters)?;
    let holder = holder.into();
    write(&shared, &headers, Command::Lock(LockCommand::Release { name, holder, token })).await
}

/// `GET /resource/{name}`
pub(super) async fn read_resource(
    State(shared): State<Arc<Shared>>,
    name: Key,
    parameters: ParsedQuery<ReadParameters>,
    headers: HeaderMap,
) -> ApiResult {
    let name = path_key(name)?;
    read(&shared, &headers, Query::Resource { name }, parameters).await
}

/// `PUT /resource/{name}`
pub(super) async fn write_resource(
    State(shared): State<Arc<Shared>>,
    name: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let name = path_key(name)?;
    let token = Some(fencing_token(&headers)?);
    let ResourceBody { value } = parse(body, r#"{"value":"7"}"#)?;
    let value = value.into();
    write(&shared, &headers, Command::Resource(ResourceWrite { name, value, token })).await
}

fn fencing_token(headers: &HeaderMap) -> Result<u64, ApiError> {
    let header = headers.get(TOKEN_HEADER).and_then(|header| header.to_str().ok());
    header.and_then(|text| text.parse().ok()).ok_or_else(|| {
        let message =
            format!("{TOKEN_HEADER}: expected the token of the writer's lock as a header");
        ApiError::bad_request(message)
    })
}
