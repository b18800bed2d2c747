//! `GET /shards/owner/{key}` and `POST /shards/move`.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::State;
use axum::extract::rejection::BytesRejection;
use axum::http::HeaderMap;
use serde::Deserialize;

use super::Shared;
use super::error::ApiError;
use super::kv::{ApiResult, Key, ask, parse, path_key};
use crate::request::{Failure, FailureKind, Request};
use crate::settings::Model;
use crate::state::{Command, Query, Range, ShardCommand};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MoveBody {
    start: Arc<str>,
    end: Option<Arc<str>>,
    to: String,
}

/// `GET /shards/owner/{key}`
pub(super) async fn owner(
    State(shared): State<Arc<Shared>>,
    key: Key,
    headers: HeaderMap,
) -> ApiResult {
    require_shards(&shared)?;
    ask(&shared, &headers, Request::ReadLocal(Query::Owner { key: path_key(key)? })).await
}

/// `POST /shards/move`
pub(super) async fn move_range(
    State(shared): State<Arc<Shared>>,
    headers: HeaderMap,
    body: Result<Bytes, BytesRejection>,
) -> ApiResult {
    require_shards(&shared)?;
    let MoveBody { start, end, to } = parse(body, r#"{"start":"4000","end":"8000","to":"g1"}"#)?;
    let to = to.parse().map_err(|why| ApiError::bad_request(format!("to: {why}")))?;
    // The router overrides `freezes` according to its settings.
    let command = ShardCommand::Move { range: Range { start, end }, to, freezes: true };
    ask(&shared, &headers, Request::Write(Command::Shard(Box::new(command)).into())).await
}

fn require_shards(shared: &Shared) -> Result<(), ApiError> {
    if matches!(shared.model, Model::Sharded(_)) {
        return Ok(());
    }
    let message = "this cluster has no shards; help: start its nodes with --set shards=4";
    let failure = Failure::definite(FailureKind::Unsupported, message);
    Err(ApiError::failed(failure, &shared.advertised))
}
