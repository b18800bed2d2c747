//! The operations that read and write in one step: increment, append, transaction.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::HeaderMap;
use serde::Deserialize;

use super::Shared;
use super::error::ApiError;
use super::kv::{ApiResult, Key, parse, path_key, write};
use crate::state::{Command, Statement, Transaction};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IncrementBody {
    pub(super) by: i64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AppendBody {
    value: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StatementBody {
    statement: String,
}

/// `POST /increment/{key}`
pub(super) async fn increment(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let key = path_key(key)?;
    let IncrementBody { by } = parse(body, r#"{"by":1}"#)?;
    write(&shared, &headers, Command::Increment { key, by }).await
}

/// `POST /append/{key}`
pub(super) async fn append(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let key = path_key(key)?;
    let body: AppendBody = parse(body, r#"{"value":"7"}"#)?;
    let value = body.value.into();
    write(&shared, &headers, Command::Append { key, value }).await
}

/// `POST /transaction`
pub(super) async fn transaction(
    State(shared): State<Arc<Shared>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let example = r#"{"compare":[{"key":"a","value":"1"}],"success":[{"get":{"key":"a"}}]}"#;
    let transaction: Transaction = parse(body, example)?;
    write(&shared, &headers, Command::Transaction(transaction)).await
}

/// `POST /statement`
pub(super) async fn statement(
    State(shared): State<Arc<Shared>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    let StatementBody { statement } = parse(body, r#"{"statement":"set k = now()"}"#)?;
    let statement: Statement =
        statement.parse().map_err(|error| ApiError::bad_request(format!("statement: {error}")))?;
    write(&shared, &headers, Command::Statement(statement)).await
}
